//! Live streams on a real node: WebSocket, server-sent events and NDJSON.

mod bad_frames;
pub(crate) mod history;
mod members;
mod resume;
mod selection;
mod sockets;
mod typescript;

use serde_json::{Value, json};
use tidegate_tests::guarded::Caller;
use tidegate_tests::http::{self, Request};
use tidegate_tests::live::{Socket, Stream};
use tidegate_tests::process::Process;

/// A node with the topic `t`.
pub(crate) struct Site {
    pub(crate) node: Process,
    data: tempfile::TempDir,
}

impl Site {
    pub(crate) fn new(partitions: u32) -> Self {
        Self::with(partitions, &[])
    }

    pub(crate) fn with(partitions: u32, environment: &[(&str, &str)]) -> Self {
        let data = tempfile::tempdir().unwrap();
        let site = Self { node: Process::start_in(data.path(), &[], environment).unwrap(), data };
        site.call("PUT", "/v1/topics/t", &json!({"partitions": partitions}));
        site
    }

    #[track_caller]
    pub(crate) fn call(&self, method: &str, target: &str, body: &Value) -> Value {
        let response = Request::new(method, target).body(body.to_string()).send(self.node.address()).unwrap();
        assert!(response.status < 300, "{method} {target}: {}", response.text());
        response.json()
    }

    pub(crate) fn caller(&self) -> Caller {
        Caller::anonymous(self.node.address())
    }

    pub(crate) fn get(&self, target: &str) -> Value {
        http::get(self.node.address(), target).unwrap().json()
    }

    pub(crate) fn produce(&self, records: impl IntoIterator<Item = Value>) {
        self.call("POST", "/v1/topics/t/records", &json!({"records": Vec::from_iter(records)}));
    }

    pub(crate) fn fill(&self, partition: u32, count: u64) {
        self.produce((0..count).map(|number| json!({"partition": partition, "value": number})));
    }

    fn socket(&self) -> Socket {
        let mut socket = Socket::open(self.node.address(), false).unwrap();
        ask(&mut socket, &json!({"op": "hello"}), "ready");
        socket
    }

    /// A socket with subscription 1 to `t`, which has these additional fields.
    fn subscribe(&self, fields: &Value) -> Socket {
        let mut socket = self.socket();
        ask(&mut socket, &merged(json!({"op": "subscribe", "sub": 1, "topic": "t"}), fields), "ok");
        socket
    }

    fn stream(&self, query: &str) -> Stream {
        Stream::open(self.node.address(), &format!("/v1/topics/t/stream?{query}"), "").unwrap()
    }
}

pub(crate) fn merged(mut frame: Value, fields: &Value) -> Value {
    frame.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    frame
}

/// The next frame but for pings. Fails if only pings come for a minute.
pub(crate) fn next(mut frame: impl FnMut() -> anyhow::Result<Value>) -> Value {
    let begun = std::time::Instant::now();
    let mut frames = std::iter::repeat_with(|| frame().unwrap()).take_while(|_| begun.elapsed().as_secs() < 60);
    frames.find(|frame| frame["op"] != "ping").expect("a frame")
}

/// The next frame, which has this `op`. `caught_up` is passed over.
#[track_caller]
pub(crate) fn expect(socket: &mut Socket, op: &str) -> Value {
    let frame = std::iter::repeat_with(|| next(|| socket.frame()))
        .find(|frame| frame["op"] == op || frame["op"] != "caught_up")
        .unwrap();
    assert_eq!(frame["op"], op, "{frame}");
    frame
}

#[track_caller]
pub(crate) fn ask(socket: &mut Socket, frame: &Value, op: &str) -> Value {
    socket.send(frame).unwrap();
    expect(socket, op)
}

/// The node has nothing to send: a whole round lies between the two responses.
#[track_caller]
pub(crate) fn assert_quiet(socket: &mut Socket) {
    for t in 0..2 {
        assert_eq!(ask(socket, &json!({"op": "ping", "t": t}), "pong")["t"], t);
    }
}

fn until_caught_up(mut frame: impl FnMut() -> anyhow::Result<Value>) -> Vec<Value> {
    std::iter::repeat_with(|| next(&mut frame)).take_while(|frame| frame["op"] != "caught_up").collect()
}

pub(crate) fn records(frame: &Value) -> &[Value] {
    frame["records"].as_array().map_or(&[], Vec::as_slice)
}

fn offsets(frame: &Value) -> Vec<u64> {
    records(frame).iter().map(|record| record["offset"].as_u64().unwrap()).collect()
}

/// No message and no event exceeds its default size. A record that does not fit is named, unless the client asks for
/// more.
#[test]
fn frames_keep_their_size() {
    let site = Site::new(1);
    let sizes: Vec<usize> = (31_000..33_000).chain(58_000..60_200).step_by(37).chain([10; 3_000]).collect();
    sizes.chunks(16).for_each(|sizes| site.produce(sizes.iter().map(|size| json!({"text": "x".repeat(*size)}))));
    let check = |frames: Vec<Value>, fitting: usize| {
        assert_eq!(frames.iter().flat_map(offsets).collect::<Vec<_>>(), Vec::from_iter(0..sizes.len() as u64));
        for (record, size) in frames.iter().flat_map(records).zip(&sizes) {
            let Some(href) = record["omitted"]["href"].as_str() else { continue };
            assert!(*size > fitting && http::get(site.node.address(), href).unwrap().body.len() == *size, "{record}");
        }
    };
    let mut socket =
        site.subscribe(&json!({"from": {"at": "earliest"}, "credit": {"records": 9_000, "bytes": 9_000_000}}));
    let mut events = site.stream("at=earliest");
    let mut large = site.stream("at=earliest&max_event_bytes=70000");
    check(until_caught_up(|| socket.frame()), 31_500);
    check(until_caught_up(|| events.frame()), 58_500);
    check(until_caught_up(|| large.frame()), usize::MAX);
    assert!(socket.largest <= 32_768 && events.largest <= 60_000 && large.largest <= 70_000);
}

/// A quiet stream has heartbeats. Line breaks in a value do not break its frame. Added partitions are read from their
/// start.
#[test]
fn streams_follow_their_topic() {
    let site = Site::new(1);
    let lines = Stream::open(site.node.address(), "/v1/topics/t/stream", "accept: application/x-ndjson\r\n").unwrap();
    let mut streams = [site.stream(""), lines];
    streams.iter_mut().for_each(|stream| _ = until_caught_up(|| stream.frame()));
    assert_eq!((streams[0].line().unwrap().as_str(), &streams[1].frame().unwrap()["op"]), (":", &json!("ping")));
    let before = streams[0].id.clone();
    site.call("PATCH", "/v1/topics/t", &json!({"partitions": 2}));
    Request::json("/v1/topics/t/partitions/1/records", "{\"records\":[{\"value\":[1,\r\n\n2]}]}")
        .send(site.node.address())
        .unwrap();
    for stream in &mut streams {
        assert_eq!(next(|| stream.frame())["records"][0]["value"], json!([1, 2]));
    }
    assert_eq!(expect(&mut site.subscribe(&json!({"from": {"cursor": before}})), "records")["partition"], 1);
    for (cursor, expected) in [(&before, 1), (&streams[0].id, 0)] {
        assert_eq!(
            site.get(&format!("/v1/topics/t/partitions/1/records?cursor={cursor}"))["records"]
                .as_array()
                .unwrap()
                .len(),
            expected
        );
    }
    site.call("DELETE", "/v1/topics/t", &json!({}));
    assert_eq!(next(|| streams[0].frame())["problem"]["code"], "topic-not-found");
    site.call("PUT", "/v1/topics/t", &json!({"partitions": 1}));
    assert_eq!(site.get(&format!("/v1/topics/t/stream?cursor={before}"))["code"], "invalid-cursor");
}

/// Wrong requests for a stream are refused before it begins.
#[test]
fn wrong_streams_are_refused() {
    let site = Site::new(257);
    for (query, code) in [
        ("", "validation-failed"),
        ("partitions=0&at=earliest&tail=1", "validation-failed"),
        ("partitions=0&offset=1", "offset-out-of-range"),
        ("partitions=0&cursor=x", "invalid-cursor"),
        ("partitions=0&max_event_bytes=9", "validation-failed"),
        ("partitions=0&filter=1%2B", "validation-failed"),
        ("partitions=0&header=plain", "validation-failed"),
        ("format=ndjson&key_partition_only=true", "validation-failed"),
        ("partitions=0&key=a&key_partition_only=true", "validation-failed"),
        ("partitions=257", "partition-not-found"),
        ("partitions=a", "malformed-parameter"),
        ("key=a&key=b", "malformed-parameter"),
        ("partition=0", "unknown-parameter"),
    ] {
        assert_eq!(site.get(&format!("/v1/topics/t/stream?follow=false&{query}"))["code"], code, "{query}");
    }
    assert_eq!(site.stream("partitions=1-256").frame().unwrap()["op"], "ok");
}
