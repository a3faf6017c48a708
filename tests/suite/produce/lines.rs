//! Streams of lines over real connections: each line is written when it arrives, however the stream continues or ends.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

use tidegate_tests::http::{self, Answer, Request, connect, read_answer};
use tidegate_tests::process::Process;

use crate::topic::{create_topic, log_end};

struct Sending(TcpStream);

impl Sending {
    fn begin(address: SocketAddr, headers: &[(&str, &str)]) -> Self {
        let request =
            Request::new("POST", "/v1/topics/t/records/stream").length("").header("transfer-encoding", "chunked");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(name, value));
        let mut stream = connect(address).unwrap();
        stream.write_all(&request.bytes(address)).unwrap();
        Self(stream)
    }

    fn send(&mut self, text: &str) {
        write!(self.0, "{:x}\r\n{text}\r\n", text.len()).unwrap();
    }

    /// Ends the body properly.
    fn end(mut self) -> Answer {
        self.0.write_all(b"0\r\n\r\n").unwrap();
        self.answer()
    }

    /// Ends the request as a disconnected client does, but still reads the node's response.
    fn break_off(self) -> Answer {
        self.0.shutdown(Shutdown::Write).unwrap();
        self.answer()
    }

    fn answer(mut self) -> Answer {
        read_answer(&mut self.0, false).unwrap()
    }
}

fn start(partitions: u32, arguments: &[&str]) -> (tempfile::TempDir, Process) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_with(&data.path().join("data"), arguments).unwrap();
    let topic = format!(r#"{{"name":"t","partitions":{partitions}}}"#);
    create_topic(node.address(), topic);
    (data, node)
}

/// The values from `offset` on. Waits until there is at least one.
fn values(node: &Process, offset: u64) -> Vec<serde_json::Value> {
    let target = format!("/v1/topics/t/partitions/0/records?offset={offset}&max_wait_ms=30000&max_records=10000");
    let records = http::get(node.address(), &target).unwrap().json()["records"].clone();
    let value = |record: &serde_json::Value| {
        record.get("value").or(record.get("text")).or(record.get("base64")).cloned().unwrap()
    };
    records.as_array().unwrap().iter().map(value).collect()
}

/// The fields of the problem that describe the stream: status, code, number of written records, and the line to
/// continue at.
fn account(response: &Answer) -> (u16, String, Option<u64>, Option<u64>) {
    let problem = response.json();
    assert_eq!(problem["in_doubt"], false, "{}", response.text());
    (response.status, response.code(), problem["committed_records"].as_u64(), problem["line"].as_u64())
}

/// Whether the operating system sends keep-alive probes on the node's side of the connection.
fn is_kept_alive(stream: &TcpStream) -> bool {
    let client = stream.local_addr().unwrap().port();
    let node = stream.peer_addr().unwrap().port();
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let of_node = |line: &&str| {
        let mut addresses = line.split_whitespace().skip(1);
        let mut is_port =
            |port: u16| addresses.next().is_some_and(|address| address.ends_with(&format!(":{port:04X}")));
        is_port(node) && is_port(client)
    };
    let timer = table.lines().find(of_node).and_then(|line| line.split_whitespace().nth(5)).unwrap().to_owned();
    timer.starts_with("02:")
}

/// A line can be read while its stream is still open. A stream may be idle for longer than other bodies, and a line may
/// arrive in parts.
#[test]
fn lines_are_written_as_they_arrive() {
    let (_data, node) = start(1, &["--set", "limit.body.idle.timeout.ms=300"]);
    let mut stream = Sending::begin(node.address(), &[]);
    stream.send("{\"value\":1}\n{\"val");
    assert_eq!(values(&node, 0), [1]);
    // Another body that is idle for the same time is refused.
    let mut other = connect(node.address()).unwrap();
    other.write_all(&Request::json("/v1/topics/t/records", "{").length("100").bytes(node.address())).unwrap();
    assert_eq!(read_answer(&mut other, false).unwrap().code(), "request-timeout");
    assert!(is_kept_alive(&stream.0));
    stream.send("ue\":2}\n");
    assert_eq!(values(&node, 1), [2]);
    stream.send("{\"value\":3}");
    let response = stream.end();
    assert_eq!((response.status, &response.json()["committed_records"]), (200, &3.into()), "{}", response.text());
    assert_eq!(values(&node, 0), [1, 2, 3]);
}

/// Lines without a key go to one partition and keep their order, whatever else is written.
#[test]
fn lines_without_a_key_stay_in_order() {
    let (_data, node) = start(2, &[]);
    let mut stream = Sending::begin(node.address(), &[]);
    stream.send("{\"value\":1}\n");
    assert_eq!(values(&node, 0), [1]);
    for _ in 0..256 {
        // After this many records without a key, the node changes to the next partition.
        let other = Request::json("/v1/topics/t/records?acks=none", r#"{"records":[{"value":0}]}"#);
        assert_eq!(other.send(node.address()).unwrap().status, 202);
    }
    stream.send("{\"value\":2}\n");
    let response = stream.end();
    assert_eq!(response.json()["last"].as_array().map(Vec::len), Some(1), "{}", response.text());
}

/// If a stream breaks off, its complete lines are written, and the rest is not.
#[test]
fn a_broken_stream_keeps_whole_lines() {
    let (_data, node) = start(1, &[]);
    let mut stream = Sending::begin(node.address(), &[]);
    // The last line would be a valid record, but its line feed is missing.
    stream.send("{\"value\":1}\n{\"value\":2}\n{\"value\":3}");
    assert_eq!(account(&stream.break_off()), (400, "malformed-body".to_owned(), Some(2), Some(3)));
    assert_eq!(values(&node, 0), [1, 2]);
}

/// With an `Idempotency-Key`, lines are written in pieces: when a piece is full, or at the proper end of the body. So
/// an interrupted stream can be sent again, and each line is written once.
#[test]
fn broken_streams_with_a_key_can_be_repeated() {
    let (_data, node) = start(1, &[]);
    let lines: String = (0..1_500).map(|n| format!("{{\"value\":{n}}}\n")).collect();
    let key = [("idempotency-key", "k")];
    let mut stream = Sending::begin(node.address(), &key);
    stream.send(&lines);
    assert_eq!(account(&stream.break_off()), (400, "malformed-body".to_owned(), Some(1_000), Some(1_001)));
    assert_eq!(log_end(&node), 1_000);
    let mut again = Sending::begin(node.address(), &key);
    again.send(&lines);
    let response = again.end();
    assert_eq!((response.status, &response.json()["committed_records"]), (200, &1_500.into()), "{}", response.text());
    assert_eq!(values(&node, 0), (0..1_500).collect::<Vec<_>>());
}

/// A shutdown ends streams at once, and the responses tell which lines were written.
#[test]
fn a_shutdown_ends_streams() {
    let (_data, node) = start(1, &[]);
    let mut streams: Vec<_> =
        [&[][..], &[("idempotency-key", "k")]].iter().map(|headers| Sending::begin(node.address(), headers)).collect();
    streams.iter_mut().for_each(|stream| stream.send("{\"value\":1}\n{\"value\":2}"));
    assert_eq!(values(&node, 0), [1]);
    node.terminate().unwrap();
    let accounts: Vec<_> = streams.into_iter().map(|stream| account(&stream.answer())).collect();
    let draining = |status, written, line| (status, "draining".to_owned(), Some(written), Some(line));
    assert_eq!(accounts, [draining(504, 1, 2), draining(503, 0, 1)]);
    assert!(node.wait().unwrap().0.success());
}

/// Lines of text become records, whatever they contain.
#[test]
fn lines_of_text_are_records() {
    let (_data, node) = start(1, &[]);
    let mut stream = connect(node.address()).unwrap();
    let body = b"started {\"a\":\r\n\n\xff\n  tail";
    let request = Request::new("POST", "/v1/topics/t/records/stream")
        .header("content-type", "text/plain; charset=utf-8")
        .body(body);
    stream.write_all(&request.bytes(node.address())).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.contains("\"committed_records\":4"), "{response}");
    assert_eq!(values(&node, 0), ["started {\"a\":", "", "/w==", "  tail"]);
}
