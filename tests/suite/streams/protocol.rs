//! Our promises where the protocol is silent, or where its other servers behave differently.

use serde_json::json;
use tidegate_tests::live::Stream;

use super::*;

#[test]
fn values_keep_their_bytes() {
    let node = Node::start(&[]);
    let caller = &node.caller;
    must(caller, "PUT", "json", &[JSON], r#"[12345678901234567890, {"b": 1.0,"a":"\u00e9"}]"#);
    assert_eq!(read(caller, "json"), r#"[12345678901234567890,{"b": 1.0,"a":"\u00e9"}]"#);

    let offset = must(caller, "PUT", "a/b", &[], "Hello");
    let mut events = Stream::open(caller.address, &format!("/v1/stream/a%2Fb?offset={offset}&live=sse"), "").unwrap();
    must(caller, "POST", "a/b", &[CLOSE], " world\r\n!");
    let text = std::io::read_to_string(&mut events.lines).unwrap();
    assert!(text.contains("event: data\ndata:  world\ndata:!\n\nevent: control\n"), "{text}");
    assert_eq!(read(caller, "a/b"), "Hello world\r\n!");
}

/// Even the offset of an identical stream is refused, and a waiting reader learns of a deletion at once.
#[test]
fn an_offset_belongs_to_one_stream() {
    let node = Node::start(&[]);
    let caller = &node.caller;
    let [old, other] = ["s", "other"].map(|name| must(caller, "PUT", name, &[], "a"));
    let mut events = Stream::open(caller.address, &format!("/v1/stream/s?offset={old}&live=sse"), "").unwrap();
    must(caller, "DELETE", "s", &[], "");
    assert_eq!(read(caller, &format!("s?offset={old}")), "404 stream-not-found");

    let new = must(caller, "PUT", "s", &[], "a");
    must(caller, "POST", "s", &[], "successor");
    assert!(!std::io::read_to_string(&mut events.lines).unwrap().contains("successor"));
    let changed = format!("{}{}", &new[..31], if new.ends_with('0') { 1 } else { 0 });
    for offset in [&old, &other, &changed, &"0".repeat(32), &format!("0000ffff{}", &new[8..])] {
        assert_eq!(read(caller, &format!("s?offset={offset}&live=long-poll")), "410 stream-offset-gone", "{offset}");
    }
    assert_eq!(read(caller, &format!("s?offset={new}")), "successor");
}

#[test]
fn an_invalid_request_writes_nothing() {
    let node = Node::start(&[]);
    let caller = &node.caller;
    assert_eq!(send(caller, "PUT", "s", &["stream-ttl: 01"], "").status, 400);
    assert_eq!(caller.must("GET", "/v1/topics", &NULL).unwrap()["items"], json!([]));

    must(caller, "PUT", "s", &[JSON], "1");
    let written = || caller.must("GET", "/v1/topics/streams/keys", &NULL).unwrap();
    let before = written();
    let long = format!("stream-seq: {}", "a".repeat(256));
    let many = format!("[{}1]", "1,".repeat(400_000));
    for (method, name, headers, body, expected) in [
        ("PUT", "new", &["stream-forked-from: /v1/stream/s"][..], "", "400 malformed-header"),
        ("PUT", "new", &["stream-ttl: 1", "stream-ttl: 2"], "", "400 malformed-header"),
        ("PUT", "new", &["content-type: text"], "", "400 malformed-header"),
        ("PUT", "new", &[JSON], "{", "400 malformed-body"),
        ("PUT", "a%00b", &[], "", "400 malformed-parameter"),
        ("PUT", &"n".repeat(769), &[], "", "400 malformed-parameter"),
        ("PUT", "__ds/subscriptions/a", &[], "", "404 route-not-found"),
        ("POST", "s", &[JSON, &long], "1", "400 malformed-header"),
        ("POST", "s", &[JSON, CLOSE], "[]", "400 malformed-body"),
        ("POST", "s", &[JSON], &many, "413 record-too-large"),
        ("POST", "s", &[CLOSE], "text", "409 stream-conflict"),
    ] {
        let response = send(caller, method, name, headers, body);
        assert_eq!(format!("{} {}", response.status, response.code()), expected, "{method} {headers:?}");
    }
    assert_eq!(written(), before);
}

/// TanStack AI's adapter fails if a duplicate has no offset. `IdempotentProducer` repeats a request without end after a
/// 409 that expects an earlier sequence.
#[test]
fn producers_get_what_their_clients_need() {
    let node = Node::start(&[]);
    let caller = &node.caller;
    must(caller, "PUT", "s", &[], "");
    let first = produce(caller, "s", "p", 0, "a");
    let again = produce(caller, "s", "p", 0, "a");
    assert_eq!((again.status, again.header("stream-next-offset")), (204, first.header("stream-next-offset")));

    must(caller, "POST", "s", &[CLOSE], "");
    let closed = produce(caller, "s", "p", 1, "b");
    assert_eq!((closed.status, closed.header("producer-expected-seq")), (409, Some("1")));
}

/// A page can end within an append. Only the last page is up to date and closed.
#[test]
fn a_long_stream_is_read_in_pages() {
    let node = Node::start(&[]);
    let caller = &node.caller;
    let all = Vec::from_iter(0..25_000);
    must(caller, "PUT", "s", &[JSON, CLOSE], &json!(all).to_string());

    let mut received = Vec::new();
    let mut offset = "-1".to_owned();
    while received.len() < all.len() {
        let page = send(caller, "GET", &format!("s?offset={offset}"), &[], "");
        received.extend(serde_json::from_slice::<Vec<u32>>(&page.body).unwrap());
        offset = page.header("stream-next-offset").unwrap().to_owned();
        let flags = ["stream-up-to-date", "stream-closed"].map(|name| page.header(name).is_some());
        assert_eq!(flags, [received.len() == all.len(); 2]);
    }
    assert_eq!(received, all);
}

/// Other origins are refused by default. A stream of HTML cannot run scripts on the console's origin.
#[test]
fn browsers_need_an_allowed_origin() {
    let origin = "origin: https://app.example";
    assert_eq!(send(&Node::start(&[]).caller, "PUT", "s", &[origin], "").status, 403);

    let node = Node::start(&["--set=cors.origins=https://app.example"]);
    must(&node.caller, "PUT", "s", &[origin, "content-type: text/html", CLOSE], "<script></script>");
    let page = send(&node.caller, "GET", "s", &[origin], "");
    assert!(page.header("content-security-policy").unwrap().starts_with("sandbox"));
    let exposed = page.header("access-control-expose-headers").unwrap();
    for name in ["next-offset", "up-to-date", "closed", "cursor", "sse-data-encoding"] {
        assert!(exposed.contains(&format!("stream-{name}")), "{name}");
    }
}
