//! Streams together with restarts, compaction, compression, queues and the other writers.

use serde_json::json;
use tidegate_tests::kafka::Client;
use tidegate_tests::process::run;
use tidegate_tests::wait;

use super::*;
use crate::disk::erasure::contains;
use crate::kafka::records as kafka;

const TOPIC: &str = "/v1/topics/streams";

fn with_topic(config: &Value) -> Node {
    let node = Node::start(&[]);
    let config = crate::live::merged(json!({"key.index": "streams"}), config);
    node.caller.must("PUT", TOPIC, &json!({"partitions": 1, "config": config})).unwrap();
    node
}

/// The states are read back from compressed batches, without the memory of the process that wrote them.
#[test]
fn streams_and_producers_survive_a_kill() {
    let mut node = with_topic(&json!({"compression.type": "zstd"}));
    let start = must(&node.caller, "PUT", "s", &[], "");
    must(&node.caller, "PUT", "closed", &[CLOSE], "all");
    for (id, seq) in [("p", 0), ("p", 1), ("q", 0)] {
        assert_eq!(produce(&node.caller, "s", id, seq, id).status, 200);
    }

    node.process.restart(node.data.path()).unwrap();
    let caller = &Caller::anonymous(node.process.address());
    assert_eq!([1, 3, 2].map(|seq| produce(caller, "s", "p", seq, "!").status), [204, 409, 200]);
    assert_eq!(read(caller, &format!("s?offset={start}")), "ppq!");
    assert_eq!(send(caller, "POST", "closed", &[], "more").code(), "stream-closed");
}

/// No request asks for the expired stream. Its name, its messages and its producer all leave the disk.
#[test]
fn an_expired_stream_is_erased() {
    let node = with_topic(&json!({"max.compaction.lag.ms": "300", "delete.retention.ms": "300"}));
    let caller = &node.caller;
    let start = must(caller, "PUT", "kept", &[], "a");
    must(caller, "PUT", "secret-name", &["stream-ttl: 3"], "secret-value");
    assert_eq!(produce(caller, "secret-name", "secret-producer", 0, "b").status, 200);
    assert!(contains(node.data.path(), "secret-"));

    wait::until("the stream is erased", || {
        must(caller, "POST", "kept", &[], ".");
        !contains(node.data.path(), "secret-")
    });
    assert!(read(caller, &format!("kept?offset={start}")).starts_with('.'));
    must(caller, "PUT", "secret-name", &[], "");
    assert_eq!(produce(caller, "secret-name", "secret-producer", 0, "c").status, 200);
}

#[test]
fn the_topic_s_idle_time_is_the_default_and_the_maximum() {
    let node = with_topic(&json!({"key.idle.ms": "1000"}));
    let caller = &node.caller;
    assert_eq!(send(caller, "PUT", "s", &["stream-ttl: 2"], "").status, 400);
    must(caller, "PUT", "s", &[], "a");
    wait::until("the stream expires", || send(caller, "HEAD", "s", &[], "").status == 404);
}

/// A queue gets each finished stream once, and Kafka's consumers get all records.
#[test]
fn workers_see_the_streams_as_one_topic() {
    let node = with_topic(&json!({}));
    let caller = &node.caller;
    let queue = json!({"topics": ["streams"], "filter": r#"headers["tg-event"] == "close""#});
    caller.must("PUT", "/v1/queues/finished", &queue).unwrap();
    for name in ["open", "done"] {
        must(caller, "PUT", name, &[], "a");
    }
    must(caller, "POST", "done", &[CLOSE], "b");

    let jobs = caller.must("POST", "/v1/queues/finished/receive", &json!({"max_wait_ms": 20_000})).unwrap();
    assert_eq!(Vec::from_iter(jobs["records"].as_array().unwrap().iter().map(|job| &job["key"])), ["done"]);
    let page = caller.must("GET", &format!("{TOPIC}/partitions/0/records"), &NULL).unwrap();
    let texts = Vec::from_iter(page["records"].as_array().unwrap().iter().map(|record| &record["text"]));
    assert_eq!(texts, ["", "a", "", "a", "b", ""]);
}

/// Their records would lack the stream's state. The key of a producer's index entry names no records.
#[test]
fn other_writers_are_refused() {
    let node = Node::start(&[]);
    let caller = &node.caller;
    caller.must("PUT", "/v1/topics/t", &json!({"partitions": 1, "config": {"key.index": "streams"}})).unwrap();
    let created = Request::new("PUT", "/v1/topics/t/streams/a/b");
    assert_eq!(caller.send(created).unwrap().status, 201);

    let records = json!([{"key": "a/b", "value": 1}]);
    for (method, target, body) in [
        ("POST", "/v1/topics/t/records", json!({"records": records})),
        ("POST", "/v1/transactions/execute", json!({"produce": [{"topic": "t", "records": records}]})),
        ("DELETE", "/v1/topics/t/keys/a%2Fb", NULL),
        ("POST", "/v1/topics/t/partitions/0/trim", json!({"before_offset": 1})),
        ("PATCH", "/v1/topics/t", json!({"config": {"key.index": "history"}})),
    ] {
        assert_eq!(caller.call(method, target, &body).unwrap().status, 422, "{method} {target}");
    }
    let mut client = Client::connect(node.process.kafka_address()).unwrap();
    assert_eq!(kafka::produce(&mut client, 0, kafka::batch_of(&[(Some("a/b"), 1)]).into_bytes()), Err(87));

    let (code, _, error) = run(&["key", "delete", "t", "a/b", "--server", &node.process.url()]).unwrap();
    assert_eq!(code, Some(0), "{error}");
    assert_eq!(caller.call("GET", "/v1/topics/t/streams/a/b", &NULL).unwrap().code(), "stream-not-found");

    caller.must("PUT", TOPIC, &json!({})).unwrap();
    assert_eq!(send(caller, "PUT", "s", &[], "").code(), "no-key-index");
}
