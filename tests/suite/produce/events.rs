//! CloudEvents and webhooks: events of the official SDKs come back as they were, and batches are written completely or
//! not at all.

use std::process::Command;

use serde_json::json;
use tidegate_tests::http::{self, Request};
use tidegate_tests::oracle::{self, root};
use tidegate_tests::process::Process;

use crate::topic::create_topic;

/// Runs a program that sends events to a node with an SDK, and compares what the SDK reads from the responses.
fn try_sdk(command: &mut Command, script: &str) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let output = command.arg(root().join("tests/clients").join(script)).arg(node.url()).output().unwrap();
    let said = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(output.status.success() && said[0].ends_with("events are the same\n"), "{said:?}");
}

/// The Python SDK reads each event as it was sent, in all modes. The signature of a webhook fits the stored value.
#[test]
fn python_sdk() {
    try_sdk(&mut Command::new(oracle::program("python").unwrap()), "cloud_events.py");
}

/// The JavaScript SDK reads each event as it was sent, in both of its modes.
#[test]
fn javascript_sdk() {
    let Some(folder) = oracle::node_folder().unwrap() else { return };
    try_sdk(Command::new(folder.join("bin/node")).env("NODE_PATH", folder.join("node_modules")), "cloud_events.js");
}

/// A batch becomes one record for each event, or none if one event is invalid. A repeated request is written once.
#[test]
fn batches_are_written_whole() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    create_topic(node.address(), r#"{"name":"t","partitions":1}"#);
    let event =
        |id: &str| format!(r#"{{"specversion":"1.0", "id":"{id}","source":"/s","type":"t","partitionkey":"k{id}"}}"#);
    let send = |events: &[String], key: &str| {
        let request = Request::new("POST", "/v1/topics/t/raw")
            .header("content-type", "application/cloudevents-batch+json; charset=UTF-8");
        request.header("idempotency-key", key).body(format!("[{}]", events.join(","))).send(node.address()).unwrap()
    };
    let refused = send(&[event("1"), event("")], "a");
    assert_eq!((refused.status, &refused.json()["errors"][0]["pointer"]), (422, &json!("/1/id")), "{}", refused.text());
    let empty = send(&[], "b");
    assert_eq!((empty.status, &empty.json()["results"]), (200, &json!([])));
    for is_repeated in [false, true] {
        let response = send(&[event("1"), event("2")], "c");
        assert_eq!(
            (response.status, response.json()["results"].as_array().unwrap().len()),
            (200, 2),
            "{}",
            response.text()
        );
        assert_eq!(response.header("idempotency-replayed").is_some(), is_repeated);
    }
    assert_eq!(send(&[event("1"), event("3")], "c").code(), "idempotency-key-reused");
    let page = http::get(node.address(), "/v1/topics/t/partitions/0/records?offset=0").unwrap().json();
    let found: Vec<_> =
        page["records"].as_array().unwrap().iter().map(|record| (&record["key"], &record["value"]["id"])).collect();
    assert_eq!(found, [(&json!("k1"), &json!("1")), (&json!("k2"), &json!("2"))]);
    let one = http::get(node.address(), "/v1/topics/t/partitions/0/records/1").unwrap();
    assert_eq!((one.text(), one.header("content-type")), (event("2"), Some("application/cloudevents+json")));
}

/// A batch can be larger than a record batch and have any number of events. It is checked completely before an event is
/// written.
#[test]
fn large_batches_are_written_whole() {
    const COUNT: usize = 25_000;
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    create_topic(node.address(), r#"{"name":"t","partitions":1}"#);
    let events = |last: &str| {
        let event = |id: &str| {
            format!(r#"{{"specversion":"1.0","id":"{id}","source":"/sensors/7","type":"org.example.measured"}}"#)
        };
        let all: Vec<String> = (1..COUNT).map(|n| event(&n.to_string())).chain([event(last)]).collect();
        let request =
            Request::new("POST", "/v1/topics/t/raw").header("content-type", "application/cloudevents-batch+json");
        request.header("idempotency-key", "k").body(format!("[{}]", all.join(",")))
    };
    let refused = events("").send(node.address()).unwrap();
    assert_eq!((refused.status, &refused.json()["side_effects"]), (422, &json!("none")), "{}", refused.text());
    for is_repeated in [false, true] {
        let response = events("last").send(node.address()).unwrap();
        let offsets = response.json()["results"]
            .as_array()
            .unwrap()
            .iter()
            .map(|result| result["offset"].as_u64().unwrap())
            .collect::<Vec<_>>();
        assert!(offsets.into_iter().eq(0..COUNT as u64));
        assert_eq!(response.header("idempotency-replayed").is_some(), is_repeated);
    }
    let end = http::get(node.address(), "/v1/topics/t/partitions/0/offsets").unwrap().json();
    assert_eq!(end["latest_offset"], COUNT);
}

/// A sender that reads each response as an event, as Knative does, gets none: it would take other content for a
/// failure.
#[test]
fn responses_can_be_empty() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    create_topic(node.address(), r#"{"name":"t","partitions":1}"#);
    let post = |target: &str| Request::json(target, "{}").header("Prefer", "reply");
    let event = |request: Request| {
        let attributes = [("Ce-Specversion", "1.0"), ("Ce-Id", "1"), ("Ce-Source", "/s"), ("Ce-Type", "t")];
        attributes.into_iter().fold(request, |request, (name, value)| request.header(name, value))
    };
    for (request, status, is_empty) in [
        (event(post("/v1/topics/t/raw")), 204, true),
        (event(post("/v1/topics/t/raw?acks=none")), 202, true),
        (post("/v1/topics/t/raw"), 200, false),
        (event(post("/v1/topics/none/raw")), 404, false),
    ] {
        let response = request.send(node.address()).unwrap();
        assert_eq!((response.status, response.body.is_empty()), (status, is_empty), "{}", response.text());
    }
}
