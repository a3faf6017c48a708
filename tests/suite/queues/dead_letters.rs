//! Dead letters, and records that their topic has deleted.

use serde_json::json;
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::wait;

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

#[test]
fn aborted_records_do_not_count_as_lost_in_a_trim() {
    lose_aborted_records(&start(), |admin| {
        admin.must("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 7})).unwrap();
    });
}

#[test]
fn aborted_records_do_not_count_as_lost_to_retention() {
    let node = Guarded::start(&["--set", "log.retention.check.interval.ms=100"]).unwrap();
    node.admin.must("PUT", "/v1/topics/t", &json!({"partitions": 1})).unwrap();
    lose_aborted_records(&node, |admin| {
        admin.must("PATCH", "/v1/topics/t", &json!({"config": {"retention.ms": "1", "queue.hold.ms": "0"}})).unwrap();
        wait::until("retention has deleted the records", || {
            admin.must("GET", "/v1/topics/t/partitions/0/offsets", &NULL).unwrap()["earliest_offset"] == 7
        });
        admin.must("PATCH", "/v1/topics/t", &json!({"config": {"retention.ms": "-1"}})).unwrap();
    });
}

/// `delete` deletes one committed record, five aborted ones and their transaction marker.
fn lose_aborted_records(node: &Guarded, delete: impl FnOnce(&Caller)) {
    let queue = Queue::create(&node.admin, "q", &json!({"paused": true}));
    fill(&node.admin, 1);
    queue.until(&json!({"unread": 1}));

    let begun = node.admin.must("POST", "/v1/transactions", &json!({})).unwrap();
    let path = format!("/v1/transactions/{}", begun["transaction_id"].as_str().unwrap());
    let step = json!({"produce": [{"topic": "t", "records": vec![json!({"value": 0}); 5]}]});
    node.admin.must("PUT", &format!("{path}/steps/0"), &step).unwrap();
    node.admin.must("POST", &format!("{path}/abort"), &NULL).unwrap();
    wait::until("the marker is written", || {
        node.admin.must("GET", "/v1/topics/t/partitions/0/offsets", &NULL).unwrap()["latest_offset"] == 7
    });
    delete(&node.admin);

    produce(&node.admin, &json!([{"value": "kept"}]));
    queue.must("PATCH", "", &json!({"paused": false}));
    assert_eq!(queue.next()["value"], "kept");
    assert_eq!(queue.must("GET", "", &NULL)["status"]["totals"]["lost"], 1);
}

/// The third dead letter is discarded, so no page has it.
#[test]
fn dead_letters_are_paged_and_searched_from_either_end() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    produce(&node.admin, &(0..5).map(|n| json!({"key": format!("customer-{n}"), "value": n})).collect());
    for (count, error) in (1..).zip(["no route", "busy", "no route", "no route", "busy"]) {
        queue.must("POST", "/settle", &json!({"reject": [{"receipt": queue.next()["receipt"], "error": error}]}));
        queue.until(&json!({"dead": count}));
    }
    queue.must("POST", "/discard", &json!({"offsets": [2]}));

    for (query, expected, next_offset) in [
        ("max_records=2", json!([0, 1]), Some(3)),
        ("newest_first=true&max_records=2", json!([4, 3]), Some(1)),
        ("newest_first=true&max_records=2&offset=1", json!([1, 0]), None),
        ("newest_first=true&search=route", json!([3, 0]), None),
        ("search=customer-4", json!([4]), None),
        ("search=nowhere", json!([]), None),
    ] {
        let page = queue.must("GET", &format!("/records?state=dead&{query}"), &NULL);
        let letters = page["records"].as_array().unwrap();
        assert_eq!((values(letters), page["next_offset"].as_u64()), (expected, next_offset), "{query}");
        assert!(letters.iter().all(|letter| letter["dead_at"].is_u64()), "{page}");
    }
}
