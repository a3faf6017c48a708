//! Quotas of users and rates of tokens. The rates are so low that no machine is too slow to exceed them.

use std::io::Write as _;

use serde_json::{Value, json};
use tidegate_tests::http::{self, Request};
use tidegate_tests::live::{Socket, Stream};

use super::{Caller, NULL, follow, node_with, read, until, write};

fn set(admin: &Caller, principal: &str, rate: &Value) {
    admin.must("PUT", "/v1/security/quotas", &json!({"principal": principal, "rate": rate})).unwrap();
}

/// The quota that refuses a caller within 100 requests, and its `Retry-After`.
fn refusal(caller: &Caller) -> Option<(String, u64)> {
    let response =
        (0..100).map(|_| caller.call("GET", "/v1/limits", &NULL).unwrap()).find(|response| response.status == 429)?;
    Some((response.json()["quota"].as_str()?.to_owned(), response.header("retry-after")?.parse().ok()?))
}

/// Each quota refuses its own user at once, and says for how long. A changed quota starts over.
#[test]
fn quotas_refuse_their_users() {
    let node = node_with(&["t"], &[]);
    let [alice, bob] = ["alice", "bob"].map(|name| node.admin.user(name, &["allow all topic t"]).unwrap());
    let large = "x".repeat(100_000);
    set(&node.admin, "User:alice", &json!({"bytes_in_per_second": 100}));
    assert_eq!([&alice, &alice, &bob].map(|caller| write(caller, "t", &large)), [200, 429, 200]);
    assert!(matches!(refusal(&alice), Some((quota, 900..=1_001)) if quota == "bytes_in_per_second"));
    assert_eq!(node.admin.must("GET", "/v1/topics/t", &NULL).unwrap()["partitions"][0]["latest_offset"], 3);

    set(&node.admin, "User:bob", &json!({"bytes_in_per_second": 1}));
    assert_eq!([0, 1].map(|_| write(&bob, "t", &large[..1_000])), [200, 429]);
    set(&node.admin, "User:bob", &json!({}));

    for (rate, target) in [(100, "records"), (101, "batches")] {
        set(&node.admin, "User:alice", &json!({"bytes_out_per_second": rate}));
        assert!(alice.send(Request::get(&format!("/v1/topics/t/partitions/0/{target}"))).unwrap().body.len() > 200_000);
        assert!(matches!(refusal(&alice), Some((quota, 1_800..)) if quota == "bytes_out_per_second"), "{target}");
    }
    set(&node.admin, "User:alice", &json!({}));
    assert_eq!(refusal(&alice), None);
    set(&node.admin, "User:*", &json!({"requests_per_second": 1}));
    assert_eq!((refusal(&bob), refusal(&node.admin)), (Some(("requests_per_second".to_owned(), 1)), None));
}

/// Sockets and streams count as in flight, also for the token that has minted theirs. Frames count as requests.
#[test]
fn sockets_count_in_the_rates_of_tokens() {
    let node = node_with(&["t"], &[]);
    let parent = node.admin.mint(&json!({"rate": {"in_flight": 2}})).unwrap();
    let child = parent.mint(&json!({"rate": {"in_flight": 100}})).unwrap();
    let mut socket = child.socket().unwrap();
    let _stream =
        Stream::open(child.address, "/v1/topics/t/stream", &format!("authorization: Bearer {}\r\n", child.token))
            .unwrap();
    for (token, answer) in [(child.token.as_str(), "ok"), ("wrong", "error")] {
        socket.send(&json!({"op": "auth", "token": token})).unwrap();
        until(&mut socket, &[answer]);
        assert_eq!([&child, &parent, &node.admin].map(|caller| read(caller, "t")), [429, 429, 200]);
    }
    let mut third = Socket::open(child.address, false).unwrap();
    third.send(&json!({"op": "hello", "token": child.token})).unwrap();
    assert_eq!(
        (&third.frame().unwrap()["problem"]["quota"], &third.frame().unwrap()["code"]),
        (&json!("in_flight"), &json!(1013))
    );
    drop(socket);
    assert!((0..10_000).any(|_| read(&child, "t") == 200));

    let mut socket = node.admin.mint(&json!({"rate": {"bytes_in_per_second": 10}})).unwrap().socket().unwrap();
    for (id, answer) in ["produced", "error"].into_iter().enumerate() {
        socket
            .send(&json!({"op": "produce", "id": id, "topic": "t", "records": [{"value": "x".repeat(10_000)}]}))
            .unwrap();
        assert_eq!(until(&mut socket, &[answer])["id"], id);
    }
}

/// A subscription beyond its rate gets no records for a while, and its socket still answers and still ends with its
/// token.
#[test]
fn subscriptions_are_slowed_down() {
    let node = node_with(&["t"], &[]);
    let slow = node.admin.mint(&json!({"rate": {"bytes_out_per_second": 1_000}})).unwrap();
    let path = slow.token_path().unwrap();
    let mut slow = slow.socket().unwrap();
    let mut free = node.admin.socket().unwrap();
    follow(&mut slow, 0, "t");
    follow(&mut free, 0, "t");
    write(&node.admin, "t", &"x".repeat(30_000));
    until(&mut slow, &["records"]);
    until(&mut free, &["records"]);
    write(&node.admin, "t", "second");
    until(&mut free, &["records"]);
    slow.send(&json!({"op": "ping", "t": 1})).unwrap();
    until(&mut slow, &["pong"]);
    node.admin.must("DELETE", &path, &NULL).unwrap();
    assert_eq!(until(&mut slow, &["error"])["problem"]["reason"], "revoked");
}

/// A stream that waits for its rate, and an upload that waits for its client, end with their token. Only bytes that
/// arrive are counted.
#[test]
fn waiting_streams_end_with_their_token() {
    let node = node_with(&["t"], &[]);
    let slow =
        node.admin.mint(&json!({"rate": {"bytes_out_per_second": 1_000, "bytes_in_per_second": 1_000}})).unwrap();
    let path = slow.token_path().unwrap();
    let header = format!("authorization: Bearer {}\r\n", slow.token);
    let mut upload = http::connect(slow.address).unwrap();
    let head = "POST /v1/topics/t/records/stream HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/x-ndjson\r\ncontent-length: 9000000";
    write!(upload, "{head}\r\n{header}\r\n{{\"value\":1}}\n").unwrap();
    node.admin.must("GET", "/v1/topics/t/partitions/0/records?offset=1&max_wait_ms=50000", &NULL).unwrap();
    let mut stream = Stream::open(slow.address, "/v1/topics/t/stream?format=ndjson", &header).unwrap();
    write(&node.admin, "t", &"x".repeat(900_000));
    while stream.frame().unwrap()["op"] != "records" {}
    node.admin.must("DELETE", &path, &NULL).unwrap();
    assert_eq!(stream.frame().unwrap()["problem"]["reason"], "revoked");
    let problem = http::read_answer(&mut upload, false).unwrap().json();
    assert_eq!((&problem["reason"], &problem["side_effects"]), (&json!("revoked"), &json!("possible")), "{problem}");
}
