//! Following one key. The tests in `routes.rs` run these checks on each kind of node.

use std::io::Write as _;
use std::time::Instant;

use tidegate_tests::http::{self, Request};
use tidegate_tests::live::Stream;

use super::*;
use crate::live::next;

/// Reads frames until they contain `count` records. Returns the values, and the cursor after them.
fn receive(count: usize, mut frame: impl FnMut() -> anyhow::Result<Value>) -> (Value, String) {
    let begun = Instant::now();
    let mut received = Vec::new();
    loop {
        let frame = next(&mut frame);
        assert!(frame["op"] != "gap" && frame["op"] != "error" && begun.elapsed() < wait::TIMEOUT, "{frame}");
        received.extend(records(&frame).iter().map(|record| record["value"].clone()));
        if received.len() >= count {
            return (received.into(), frame["cursor"].as_str().unwrap().to_owned());
        }
    }
}

/// A long poll is not ended by a record of `other`, which is in the same partition as `key`.
pub(super) fn check_long_poll(caller: &Caller, key: &str, other: &str) {
    let end = put(caller, key, 1);
    let empty = get(caller, &format!("/keys/{key}/records?offset={end}&max_wait_ms=20"));
    assert_fields(&empty.json(), &json!({"records": [], "caught_up": true, "key_end": end}));

    let poll = Request::get(&format!("{TOPIC}/keys/{key}/records?offset={end}&max_wait_ms=50000"));
    let mut connection = http::connect(caller.address).unwrap();
    connection.write_all(&poll.bytes(caller.address)).unwrap();
    put(caller, other, 0);
    let end = put(caller, key, 2);

    let page = http::read_answer(&mut connection, false).unwrap();
    assert_eq!((values_of(&page), &page.json()["key_end"]), (json!([2]), &json!(end)));
}

/// Streams and sockets deliver a key's old and new records once, and each way of reading resumes from their cursors.
pub(super) fn check_subscriptions(caller: &Caller, key: &str, other: &str) {
    let write = |value| {
        put(caller, other, 0);
        put(caller, key, value);
    };
    let stream = |start: &str| Stream::open(caller.address, &format!("{TOPIC}/stream?key={key}&{start}"), "").unwrap();
    let subscribe = |from: Value| {
        let mut socket = open_socket(caller);
        ask(&mut socket, &json!({"op": "subscribe", "sub": 1, "topic": "t", "key": key, "from": from}), "ok");
        socket
    };

    write(1);
    write(2);
    let mut events = stream("at=earliest");
    let mut socket = subscribe(json!({"at": "earliest"}));
    let mut last = stream("tail=1");
    assert_eq!(receive(2, || events.frame()).0, json!([1, 2]));
    assert_eq!(receive(2, || socket.frame()).0, json!([1, 2]));
    assert_eq!(receive(1, || last.frame()).0, json!([2]));
    let mut last_match = stream("tail=1&filter=value%3D%3D1");
    assert_eq!(receive(1, || last_match.frame()).0, json!([1]));

    write(3);
    let received = [receive(1, || events.frame()), receive(1, || socket.frame())];
    write(4);
    for (new, cursor) in received {
        assert_eq!(new, json!([3]));
        let mut events = stream(&format!("cursor={cursor}"));
        let mut socket = subscribe(json!({"cursor": cursor}));
        assert_eq!(receive(1, || events.frame()).0, json!([4]));
        assert_eq!(receive(1, || socket.frame()).0, json!([4]));
        assert_eq!(values_of(&get(caller, &format!("/keys/{key}/records?cursor={cursor}"))), json!([4]));
    }
}
