//! Dead letters, and records that their topic has deleted.

use serde_json::json;

use super::{NULL, Queue, fill, header, produce, start, values};

/// A redrive writes nothing to the topic, and each dead letter is chosen once.
#[test]
fn dead_letters_are_redriven_or_discarded_once() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"max_deliveries": 2, "backoff": {"first_ms": 0}}));
    produce(&node.admin, &json!([{"key": "k", "value": 0, "headers": [{"name": "own", "value": "kept"}]}]));
    let failed = [(); 2].map(|()| {
        let record = queue.next();
        queue.must("POST", "/settle", &json!({"nack": [{"receipt": record["receipt"], "error": "no route"}]}));
        record
    });
    queue.until(&json!({"dead": 1}));
    produce(&node.admin, &json!([{"value": 1}]));
    queue.settle("reject", &queue.next());
    queue.until(&json!({"dead": 2, "totals/dead": 2}));

    let letters = queue.records("GET", "/records?state=dead", &NULL);
    let names = ["own", "tg-reason", "__dlq.errors.message", "__dlq.errors.delivery.count", "__dlq.errors.topic"];
    assert_eq!(names.map(|name| header(&letters[0], name)), ["kept", "failures", "no route", "2", "t"]);

    let choose = |choice, body| queue.must("POST", choice, &body)["count"].take();
    assert_eq!(choose("/discard", json!({"offsets": [1]})), 1);
    assert_eq!([(); 2].map(|()| choose("/redrive", json!({}))), [1, 0]);
    assert_eq!(queue.call("POST", "/redrive", &json!({"offsets": [2]})).code(), "offset-out-of-range");

    let redriven = queue.ready();
    assert_eq!(
        (values(&redriven), &redriven[0]["id"], &redriven[0]["delivery"]),
        (json!([0]), &failed[0]["id"], &json!(1))
    );
    assert_eq!(node.admin.must("GET", "/v1/topics/t/partitions/0/offsets", &NULL).unwrap()["latest_offset"], 2);
}

/// The record stays, its key waits, and the queue says why, until the topic is there again.
#[test]
fn a_missing_dead_letter_topic_loses_nothing() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"order": "key"}));
    produce(&node.admin, &json!([{"key": "k", "value": 0}, {"key": "k", "value": 1}]));
    node.admin.must("DELETE", "/v1/topics/q.dlq", &NULL).unwrap();
    queue.settle("reject", &queue.next());
    queue.until(&json!({"dead_lettering": 1, "blocked": 1, "stalls/0/cause": "dead-letters"}));

    node.admin.must("PUT", "/v1/topics/q.dlq", &json!({"partitions": 1})).unwrap();
    assert_eq!(queue.next()["value"], 1);
    queue.until(&json!({"dead": 1, "stalls": []}));
}

/// A trim wins. The open records that it deletes have a count and a dead letter, which no redrive delivers.
#[test]
fn deleted_records_are_counted() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    fill(&node.admin, 5);
    queue.settle("ack", &queue.next());
    node.admin.must("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 4})).unwrap();

    queue.until(&json!({"totals/lost": 3, "dead": 1}));
    let report = queue.records("GET", "/records?state=dead", &NULL).remove(0);
    assert!(header(&report, "__dlq.errors.message").starts_with("3 unfinished records"), "{report}");
    queue.must("POST", "/redrive", &NULL);
    assert_eq!(values(&queue.ready()), json!([4]));
}

/// Another queue gets each dead letter, whatever has ended its record.
#[test]
fn dead_letters_can_be_worked_on() {
    let node = start();
    Queue::create(&node.admin, "q", &json!({"on_expiry": "dead_letter"}));
    let reader = Queue::create(&node.admin, "reader", &json!({"topics": ["q.dlq"]}));
    for name in ["expires-at", "deliver-at", "priority"] {
        let value = if name == "expires-at" { "1" } else { "soon" };
        produce(&node.admin, &json!([{"value": 0, "headers": [{"name": format!("tg-{name}"), "value": value}]}]));
        assert_eq!(header(&reader.next(), &format!("tg-original-{name}")), value);
    }
}

#[test]
fn dead_letters_are_neither_passed_in_a_circle_nor_compacted() {
    let node = start();
    Queue::create(&node.admin, "q", &json!({}));
    let reader = Queue::create(&node.admin, "reader", &json!({"topics": ["q.dlq"]}));
    let compact = json!({"config": {"cleanup.policy": "compact"}});
    let responses = [
        reader.call("PATCH", "", &json!({"dead_letter_topic": "t"})),
        node.admin.call("PATCH", "/v1/topics/q.dlq", &compact).unwrap(),
    ];
    assert_eq!(responses.map(|response| response.json()["errors"][0]["code"].take()), ["cycle", "compacted-topic"]);
}

#[test]
fn nothing_makes_a_dead_letter_topic_compacted() {
    let node = start();
    let call = |method, body| node.admin.call(method, "/v1/topics/dead", &body).unwrap();
    let policy = || call("GET", NULL).json()["config"]["cleanup.policy"]["value"].take();
    call("PUT", json!({}));
    Queue::create(&node.admin, "q", &json!({"dead_letter_topic": "dead"}));

    node.admin.must("PATCH", "/v1/cluster/config", &json!({"config": {"log.cleanup.policy": "compact"}})).unwrap();
    let after_default = policy();

    call("PATCH", json!({"config": {"cleanup.policy": null}}));
    let after_reset = policy();

    call("DELETE", NULL);
    call("PUT", json!({"config": {"cleanup.policy": "compact"}}));
    call("PUT", json!({}));
    assert_eq!([after_default, after_reset, policy()], ["delete"; 3]);
}

/// A second queue writes three dead letters in the meantime, one after the other.
#[test]
fn a_paused_queue_writes_no_dead_letters() {
    let node = start();
    let [paused, running] = ["q", "other"].map(|name| Queue::create(&node.admin, name, &json!({})));
    fill(&node.admin, 3);
    let record = paused.next();
    paused.must("PATCH", "", &json!({"paused": true}));
    paused.settle("reject", &record);

    for count in 1..=3 {
        running.settle("reject", &running.next());
        running.until(&json!({"dead": count}));
    }
    assert_eq!(paused.must("GET", "", &NULL)["status"]["dead"], 0);

    paused.must("PATCH", "", &json!({"paused": false}));
    paused.until(&json!({"dead": 1}));
}
