//! Tests what streaming readers see between the start of a node's shutdown and the closing of its listener.

use std::time::Instant;

use serde_json::{Value, json};
use tidegate_client::NewTopic;
use tidegate_storage::io::Faulty;
use tidegate_tests::http::{self, Request};
use tidegate_tests::live::{Socket, Stream};
use tidegate_tests::wait::TIMEOUT;
use tidegate_types::Limits;

use crate::node::TestNode;

/// The next frame, which must have this `op`. Pings do not count.
#[track_caller]
fn expect(mut frame: impl FnMut() -> anyhow::Result<Value>, op: &str) -> Value {
    let begun = Instant::now();
    let mut frames = std::iter::repeat_with(|| frame().unwrap()).take_while(|_| begun.elapsed() < TIMEOUT);

    let next = frames.find(|frame| frame["op"] != "ping").expect("a frame");
    assert_eq!(next["op"], op, "{next}");
    next
}

/// A stopping node ends streams cleanly and closes sockets with 1012. It answers a new request for events with 200,
/// not 503.
#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_sends_its_clients_away() {
    let node = TestNode::start(Faulty::new(), Limits::default()).await.unwrap();
    node.client().unwrap().create_topic("t", &NewTopic::default()).await.unwrap();
    let mut events = Stream::open(node.address(), "/v1/topics/t/stream", "").unwrap();
    let mut socket = Socket::open(node.address(), false).unwrap();
    let begun = Instant::now();
    while events.frame().unwrap()["op"] != "caught_up" {
        assert!(begun.elapsed() < TIMEOUT);
    }
    socket.send(&json!({"op": "hello"})).unwrap();
    expect(|| socket.frame(), "ready");

    node.broker().drain();
    assert_eq!((events.frame().unwrap()["op"].as_str(), events.line().ok()), (Some("reconnect"), None));
    expect(|| socket.frame(), "reconnect");
    assert_eq!(expect(|| socket.frame(), "close")["code"], 1012);
    let again = Request::get("/v1/topics/t/stream").header("accept", "text/event-stream").send(node.address()).unwrap();
    assert_eq!(
        (again.status, again.header("content-type"), again.text().as_str()),
        (200, Some("text/event-stream"), "retry: 1000\n: draining\n\n")
    );
    assert_eq!(http::get(node.address(), "/v1/topics/t/stream?format=ndjson").unwrap().code(), "draining");
    drop((events, socket));
    node.stop().await.unwrap();
}
