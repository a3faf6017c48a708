//! Delays, expiry and priorities.

use serde_json::{Value, json};
use tidegate_tests::http::Request;

use super::{NULL, Queue, header, produce, start, values};

fn now_ms() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap()
}

/// A waiting worker gets a delayed record when it is due, also after a crash. Plain readers see it at once.
#[test]
fn no_record_is_early() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    let due = now_ms() + 2_000;
    produce(&node.admin, &json!([{"value": "far", "delay_ms": 3_600_000}, {"value": "near", "deliver_at": due}]));
    queue.until(&json!({"unread": 0}));

    let node = node.restart(&[]).unwrap();
    let queue = Queue::named(&node.admin, "q");
    assert_eq!(queue.next()["value"], "near");
    assert!(now_ms() >= due);

    let delayed = queue.records("GET", "/records?state=delayed", &NULL);
    assert_eq!(delayed[0]["due_at"].to_string(), header(&delayed[0], "tg-deliver-at"));
    let page = node.admin.must("GET", "/v1/topics/t/partitions/0/records?offset=0", &NULL).unwrap();
    assert_eq!(values(page["records"].as_array().unwrap()), json!(["far", "near"]));
}

/// The repetition of a request has the same delay, but a later due time.
#[test]
fn a_repeated_produce_with_a_delay_is_written_once() {
    let node = start();
    let as_json = Request::json("/v1/topics/t/records", r#"{"records":[{"value":1,"delay_ms":9000,"ttl_ms":9000}]}"#);
    let raw = Request::json("/v1/topics/t/raw?delay_ms=9000&priority=9", "1");
    for (request, key) in [(as_json, "json"), (raw, "raw")] {
        let send = || node.admin.send(request.clone().header("idempotency-key", key)).unwrap();
        let first = send();
        let sent = now_ms();
        tidegate_tests::wait::until("the clock has moved", || now_ms() > sent + 1);
        let second = send();
        assert_eq!((second.status, second.json()), (200, first.json()), "{key}");
    }
}

/// An expired record is counted or becomes a dead letter, and plain readers can skip it.
#[test]
fn no_record_is_delivered_after_its_expiry() {
    let node = start();
    produce(&node.admin, &json!([{"value": "old", "deliver_at": 1, "ttl_ms": 1}, {"value": "new", "ttl_ms": 600_000}]));
    let counting = Queue::create(&node.admin, "counting", &json!({}));
    let keeping = Queue::create(&node.admin, "keeping", &json!({"on_expiry": "dead_letter"}));

    assert_eq!([&counting, &keeping].map(|queue| values(&queue.ready())), [json!(["new"]), json!(["new"])]);
    counting.until(&json!({"totals/expired": 1, "dead": 0}));
    keeping.until(&json!({"dead": 1}));
    let page = node.admin.must("GET", "/v1/topics/t/partitions/0/records?offset=0&skip_expired=true", &NULL).unwrap();
    assert_eq!(values(page["records"].as_array().unwrap()), json!(["new"]));

    keeping.must("POST", "/redrive", &NULL);
    assert_eq!(keeping.next()["value"], "old");
}

#[test]
fn the_highest_priority_goes_first() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"order": "priority"}));
    produce(&node.admin, &json!([{"value": 0, "priority": 0}, {"value": 4}, {"value": 9, "priority": 9}]));
    assert_eq!(values(&queue.ready()), json!([9, 4, 0]));
}

/// Bad fields are refused. Headers that any producer can set make a dead letter with the reason.
#[test]
fn bad_times_are_never_delivered() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    for fields in [
        json!({"delay_ms": 2_592_000_001_u64}),
        json!({"deliver_at": now_ms() + 2_600_000_000}),
        json!({"delay_ms": 1, "deliver_at": 1}),
        json!({"priority": 10}),
        json!({"delay_ms": -1}),
    ] {
        let records = json!({"records": [crate::live::merged(json!({"value": 1}), &fields)]});
        let response = node.admin.call("POST", "/v1/topics/t/records", &records).unwrap();
        assert!(matches!(response.status, 400 | 422), "{fields}: {}", response.text());
    }

    let headers = [("tg-deliver-at", "tomorrow"), ("tg-priority", "high"), ("tg-deliver-at", "9000000000000000")];
    let record = |(name, value)| json!({"value": 1, "headers": [{"name": name, "value": value}]});
    produce(&node.admin, &Value::from_iter(headers.map(record)));
    queue.until(&json!({"dead": 3, "ready": 0, "delayed": 0}));
    let letters = queue.records("GET", "/records?state=dead", &NULL);
    for (letter, words) in letters.iter().zip(["tg-deliver-at", "tg-priority", "queue.hold.ms"]) {
        assert!(header(letter, "__dlq.errors.message").contains(words), "{letter}");
    }
}
