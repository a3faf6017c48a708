//! Sockets, streams and long polls are closed when their credential stops being valid or their permission is removed.

use std::time::Instant;

use serde_json::json;
use tidegate_tests::http;
use tidegate_tests::live::{Socket, Stream};
use tokio_tungstenite::tungstenite::{ClientRequestBuilder, client};

use super::{Caller, NULL, audited, follow, node_with, shown, until, write};

fn closes(socket: &mut Socket, code: &str) -> u64 {
    let error = until(socket, &["error"]);
    assert_eq!(error["problem"]["code"], code, "{error}");
    until(socket, &["close"])["code"].as_u64().unwrap()
}

fn until_a_fetch_waits(admin: &Caller) {
    let waits = "tidegate_waiting_requests{api=\"fetch\"} ";
    let is_waiting = |page: String| page.lines().any(|line| line.strip_prefix(waits).is_some_and(|count| count != "0"));
    assert!((0..10_000).any(|_| is_waiting(admin.call("GET", "/metrics", &NULL).unwrap().text())));
}

fn stream(caller: &Caller, topic: &str) -> Stream {
    let mut stream = Stream::open(
        caller.address,
        &format!("/v1/topics/{topic}/stream"),
        &format!("authorization: Bearer {}\r\n", caller.token),
    )
    .unwrap();
    while stream.frame().unwrap()["op"] != "caught_up" {}
    stream
}

/// Revoking a token closes its 500 sockets before another record reaches one. The 500 sockets of another token go on.
#[test]
fn revocation_closes_only_the_sockets_of_its_token() {
    // The test and the node each hold a file for each socket.
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    rustix::process::setrlimit(
        rustix::process::Resource::Nofile,
        rustix::process::Rlimit { current: files.maximum, ..files },
    )
    .unwrap();
    let node = node_with(&["t"], &[]);
    let tokens =
        [0, 1].map(|_| node.admin.mint(&json!({"scope": {"actions": ["read"], "topics": [{"name": "t"}]}})).unwrap());
    let [mut revoked, mut kept] =
        tokens.each_ref().map(|token| Vec::from_iter((0..500).map(|_| token.socket().unwrap())));
    revoked.iter_mut().chain(&mut kept).for_each(|socket| follow(socket, 0, "t"));
    write(&node.admin, "t", "before");
    revoked.iter_mut().chain(&mut kept).for_each(|socket| _ = until(socket, &["records"]));
    let path = tokens[0].token_path().unwrap();
    let begun = Instant::now();
    node.admin.must("DELETE", &path, &NULL).unwrap();
    write(&node.admin, "t", "after");
    revoked.iter_mut().for_each(|socket| assert_eq!(closes(socket, "unauthenticated"), 4401));
    eprintln!("500 of 1000 sockets were closed {:?} after the revocation was sent", begun.elapsed());
    kept.iter_mut().for_each(|socket| assert_eq!(until(socket, &["records"])["records"][0]["value"], "after"));
}

/// A subscription, a member, a stream and a long poll end when their permission is removed, and get no later record.
#[test]
fn readers_end_with_their_permission() {
    let node = node_with(&["a", "b"], &[]);
    let alice = node.admin.user("alice", &["allow read topic a", "allow read topic b", "allow read group g"]).unwrap();
    let mut socket = alice.socket().unwrap();
    let mut member = alice.socket().unwrap();
    let mut events = stream(&alice, "a");
    follow(&mut socket, 0, "a");
    follow(&mut socket, 1, "b");
    member.send(&json!({"op": "join", "sub": 0, "group": "g", "member_id": "m", "topics": ["a"]})).unwrap();
    until(&mut member, &["assign"]);
    let poller = alice.clone();
    let poll = std::thread::spawn(move || {
        poller.call("GET", "/v1/topics/a/partitions/0/records?offset=1&max_wait_ms=50000", &NULL).unwrap()
    });
    until_a_fetch_waits(&node.admin);

    node.admin.alter("remove", "alice", &["allow read topic a"]).unwrap();
    write(&node.admin, "a", "after");
    let error = until(&mut socket, &["error"]);
    assert_eq!((&error["sub"], &error["problem"]["code"]), (&json!(0), &json!("forbidden")));
    assert_eq!((closes(&mut member, "forbidden"), poll.join().unwrap().status), (4403, 403));
    assert!(events.frame().unwrap()["problem"]["code"] == "forbidden" && events.frame().is_err());
    write(&node.admin, "b", "still");
    assert_eq!(until(&mut socket, &["records"])["topic"], "b");
    node.admin.alter("add", "alice", &["deny read topic *"]).unwrap();
    assert_eq!(closes(&mut socket, "forbidden"), 4403);
    audited(&node.admin, 1, &json!({"operation": "openSocket", "principal": "User:alice", "outcome": "forbidden"}));
}

/// A socket is told before its token ends. With a new token it goes on, with the permissions of that one; without one
/// it is closed.
#[test]
fn sockets_renew_their_tokens() {
    let node = node_with(&["a", "b"], &[]);
    let other = node.admin.user("other", &["allow all topic *"]).unwrap();
    let wide = node.admin.mint(&json!({})).unwrap();
    let narrow = node.admin.mint(&json!({"scope": {"actions": ["read"], "topics": [{"name": "a"}]}})).unwrap();
    let short = node.admin.mint(&json!({"expires_in_ms": 8_000})).unwrap();
    let mut renewed = short.socket().unwrap();
    let mut left = short.socket().unwrap();
    let mut events = stream(&short, "a");
    for (id, (token, answer)) in
        [("wrong", "error"), (&other.token, "error"), (&wide.token, "ok")].into_iter().enumerate()
    {
        renewed.send(&json!({"op": "auth", "id": id, "token": token})).unwrap();
        assert_eq!(until(&mut renewed, &[answer])["id"], id);
    }
    follow(&mut renewed, 0, "a");
    follow(&mut renewed, 1, "b");
    assert!(until(&mut left, &["token_expiring"])["in_ms"].as_u64().unwrap() <= 4_000);
    assert_eq!(closes(&mut left, "unauthenticated"), 4401);
    assert_eq!(events.frame().unwrap()["problem"]["reason"], "expired");
    renewed.send(&json!({"op": "auth", "token": narrow.token})).unwrap();
    assert_eq!(until(&mut renewed, &["error"])["sub"], 1);
    write(&node.admin, "a", "later");
    assert_eq!(until(&mut renewed, &["records"])["topic"], "a");
}

/// The handshake takes a token as a subprotocol, which is not repeated, or a ticket. A client without one may send only
/// a small `hello`.
#[test]
fn handshakes_take_subprotocols_and_tickets() {
    let node = node_with(&["t"], &[]);
    let admin = &node.admin;
    let address = node.admin.address;
    let open = |query: &str, token: Option<&str>| {
        let request = ClientRequestBuilder::new(format!("ws://{address}/v1/ws{query}").parse().unwrap());
        let request = token.into_iter().fold(request, |it, token| it.with_sub_protocol(format!("bearer.{token}")));
        let (inner, response) =
            client(request.with_sub_protocol("tidegate.v1.json"), http::connect(address).unwrap()).ok()?;
        assert_eq!(response.headers()["sec-websocket-protocol"], "tidegate.v1.json");
        let mut socket = Socket::of(inner, false);
        socket.send(&json!({"op": "hello"})).unwrap();
        Some(socket.frame().unwrap()["op"].clone())
    };
    let ticket = admin.must("POST", "/v1/security/tickets", &json!({"path": "/v1/ws"})).unwrap();
    let query = format!("?ticket={}", ticket["ticket"].as_str().unwrap());
    let opened =
        [open("", Some(&admin.token)), open(&query, None), open(&query, None), open("", Some("wrong")), open("", None)];
    assert_eq!(opened, [Some(json!("ready")), Some(json!("ready")), None, None, Some(json!("error"))]);
    let mut large = Socket::open(address, false).unwrap();
    large.send(&json!({"op": "hello", "token": admin.token, "client": "x".repeat(70_000)})).unwrap();
    assert_eq!(large.frame().unwrap()["code"], 1009);
}

/// The member has not got the records of its refused poll, so it gets no time to process them.
#[test]
fn a_refused_poll_leaves_only_the_session_timeout() {
    let node = node_with(&["a"], &[]);
    let alice = node.admin.user("alice", &["allow read topic a", "allow read group g"]).unwrap();
    let join = json!({"topics": ["a"], "session_timeout_ms": 6_000, "max_poll_interval_ms": 600_000});
    let cursor = alice.must("PUT", "/v1/groups/g/members/m", &join).unwrap()["cursor"].take();
    let body = json!({"cursor": cursor, "max_wait_ms": 50_000});
    let poll = std::thread::spawn(move || alice.call("POST", "/v1/groups/g/members/m/poll", &body).unwrap());
    until_a_fetch_waits(&node.admin);

    node.admin.alter("remove", "alice", &["allow read topic a"]).unwrap();
    write(&node.admin, "a", "after");
    assert_eq!(poll.join().unwrap().status, 403);
    shown(&node.admin, "/v1/groups/g", |group| group["state"] == "empty");
}
