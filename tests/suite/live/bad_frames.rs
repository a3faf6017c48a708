//! Invalid WebSocket frames get the documented error or close code, and affect no other socket.

use std::io::Write as _;

use super::*;

const TEXT: u8 = 0x81;
const BINARY: u8 = 0x82;

/// A frame of RFC 6455 with this first byte, and a mask of zeros.
fn raw(first: u8, payload: &[u8]) -> Vec<u8> {
    let length = match u8::try_from(payload.len()) {
        Ok(short @ ..126) => vec![0x80 | short],
        _ => [&[0xff][..], &(payload.len() as u64).to_be_bytes()].concat(),
    };
    [&[first][..], &length, &[0; 4], payload].concat()
}

/// What follows `hello` and subscription 1, and the code and reason of the close.
fn violations() -> Vec<(&'static str, Vec<u8>, u16, &'static str)> {
    let text = |json: &str| raw(TEXT, json.as_bytes());
    let produce = text(r#"{"op":"produce","id":1,"topic":"t","partition":1,"records":[{"value":1}]}"#);
    vec![
        ("no JSON", text("{"), 4400, "invalid-frame"),
        ("no object", text(r#"["ping"]"#), 4400, "malformed-body"),
        ("an unknown op", text(r#"{"op":"subscibe"}"#), 4400, "invalid-frame"),
        ("a wrong type", text(r#"{"op":"credit","sub":"1"}"#), 4400, "malformed-body"),
        ("a negative credit", text(r#"{"op":"credit","sub":1,"bytes":-1}"#), 4400, "malformed-body"),
        ("an unknown field", text(r#"{"op":"credit","sub":1,"byte":1}"#), 4400, "unknown-field"),
        ("a missing field", text(r#"{"op":"credit"}"#), 4400, "validation-failed"),
        ("a credit overflow", text(r#"{"op":"credit","sub":1,"records":9007199254740991}"#), 4400, "invalid-frame"),
        ("the largest credit", text(r#"{"op":"credit","sub":1,"bytes":18446744073709551615}"#), 4400, "invalid-frame"),
        ("a sub in use", text(r#"{"op":"subscribe","sub":1,"topic":"t"}"#), 4400, "invalid-frame"),
        ("an id in use", produce.repeat(2), 4400, "invalid-frame"),
        ("a second hello", text(r#"{"op":"hello"}"#), 4400, "invalid-frame"),
        ("binary on the text protocol", raw(BINARY, br#"{"op":"ping"}"#), 4400, "invalid-frame"),
        ("invalid UTF-8", raw(TEXT, b"\xff"), 1007, "malformed-body"),
        ("no mask", vec![TEXT, 0], 1002, "invalid-frame"),
        ("an oversized frame", raw(TEXT, &vec![b' '; (4 << 20) + 1]), 1009, "body-too-large"),
        (
            "fragments without an end",
            [raw(1, b" "), raw(0, &vec![b' '; 1 << 20]).repeat(5)].concat(),
            1009,
            "body-too-large",
        ),
        ("a fragment, then only a ping", [raw(1, b" "), raw(0x89, b"")].concat(), 4408, "request-timeout"),
    ]
}

#[track_caller]
fn assert_closes(mut socket: Socket, (what, bytes, code, reason): (&str, Vec<u8>, u16, &str)) {
    socket.inner.get_mut().write_all(&bytes).unwrap();
    if code == 4400 {
        assert_eq!(expect(&mut socket, "error")["problem"]["code"], reason, "{what}");
    }
    assert_eq!(expect(&mut socket, "close"), json!({"op": "close", "code": code, "reason": reason}), "{what}");
}

/// A client that breaks the protocol loses its socket, and the node keeps nothing of it.
#[test]
fn violations_close_the_socket() {
    let site = Site::with(2, &[("TIDEGATE_LIMIT_BODY_IDLE_TIMEOUT_MS", "4000")]);
    let open = |is_binary| Socket::open(site.node.address(), is_binary).unwrap();
    let mut bystander = site.subscribe(&json!({"partitions": [0]}));
    let silent = open(false);
    for (offset, row) in (0..).zip(violations()) {
        assert_closes(site.subscribe(&json!({"partitions": [0]})), row);
        site.fill(0, 1);
        assert_eq!(offsets(&expect(&mut bystander, "records")), [offset]);
    }
    assert_closes(open(false), ("a frame before hello", raw(TEXT, br#"{"op":"ping"}"#), 4400, "invalid-frame"));
    assert_closes(
        open(false),
        ("tiny messages", raw(TEXT, br#"{"op":"hello","max_message_bytes":1}"#), 4400, "validation-failed"),
    );
    assert_closes(open(true), ("text on the binary protocol", raw(TEXT, br#"{"op":"hello"}"#), 4400, "invalid-frame"));
    assert_closes(open(true), ("a wrong length", raw(BINARY, b"\xff\xff\xff\xff{}"), 4400, "invalid-frame"));
    assert_closes(silent, ("no hello", Vec::new(), 4408, "request-timeout"));
    for (series, value) in
        [("tidegate_live_subscriptions", 1), ("tidegate_connections", 2), ("tidegate_in_flight_bytes", 0)]
    {
        http::await_metric(site.node.address(), series, value).unwrap();
    }
}

/// A request that cannot be carried out gets a problem. The socket and its subscription go on.
#[test]
fn failures_leave_the_socket_open() {
    let site = Site::new(2);
    let mut socket = site.subscribe(&json!({"partitions": [0]}));
    let subscribe = |fields: Value| merged(json!({"op": "subscribe", "sub": 2, "topic": "t"}), &fields);
    let produce = |fields: Value| merged(json!({"op": "produce", "topic": "t", "records": [{"value": 1}]}), &fields);
    let twice = json!({"partition": 0, "offset": 0});
    for (frame, code) in [
        (subscribe(json!({"topic": "x".repeat(50_000)})), "topic-not-found"),
        (subscribe(json!({"partitions": [2]})), "partition-not-found"),
        (subscribe(json!({"partitions": []})), "validation-failed"),
        (subscribe(json!({"from": {"offsets": [twice, twice]}})), "validation-failed"),
        (subscribe(json!({"from": {"offset": u64::MAX}})), "offset-out-of-range"),
        (subscribe(json!({"from": {"cursor": ""}})), "invalid-cursor"),
        (subscribe(json!({"max_records": 0})), "validation-failed"),
        (subscribe(json!({"filter": "nothing"})), "validation-failed"),
        (produce(json!({"records": null})), "validation-failed"),
        (produce(json!({"records": [{"value": 1}, {"valu": 1}]})), "unknown-field"),
        (produce(json!({"producer": {"id": "p", "epoch": 0, "seq": 0}})), "validation-failed"),
        (produce(json!({"partition": 2})), "partition-not-found"),
        (json!({"op": "join", "sub": 2, "group": "", "member_id": "m", "topics": ["t"]}), "validation-failed"),
        (json!({"op": "ack", "sub": 1, "cursor": ""}), "validation-failed"),
        (json!({"op": "seek", "sub": 1, "to": {"offsets": [{"partition": 1, "offset": 0}]}}), "validation-failed"),
        (json!({"op": "pause", "sub": 2}), "validation-failed"),
    ] {
        let error = ask(&mut socket, &merged(frame, &json!({"id": 7})), "error");
        assert!(
            error["id"] == 7 && error["problem"]["code"] == code && error["sub"] != 1 && socket.largest <= 32_768,
            "{code}: {error}"
        );
    }
    site.fill(0, 1);
    assert_eq!(offsets(&expect(&mut socket, "records")), [0]);
}

/// Pages of other sites get no socket, nor do clients of other protocols.
#[test]
fn handshakes_are_checked() {
    let site = Site::new(1);
    let upgrade = Request::get("/v1/ws")
        .header("connection", "upgrade")
        .header("upgrade", "websocket")
        .header("sec-websocket-version", "13");
    let whole = upgrade.clone().header("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA==");
    for (request, code) in [
        (whole.clone().header("origin", "https://elsewhere.example"), "origin-not-allowed"),
        (whole.header("sec-websocket-protocol", "mqtt"), "malformed-header"),
        (upgrade, "malformed-header"),
        (Request::get("/v1/ws"), "malformed-header"),
    ] {
        assert_eq!(request.send(site.node.address()).unwrap().code(), code);
    }
}
