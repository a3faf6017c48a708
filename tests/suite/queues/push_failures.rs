//! How a queue retries pushes that fail, and when it gives up on a record or on the endpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};
use tidegate_tests::endpoint::{Endpoint, Pushed, Reply};
use tidegate_tests::wait::{self, TIMEOUT};

use super::push::DONE;
use super::{ALLOW_PUSHES, NULL, Queue, fill, header, produce, start, values};

/// An endpoint that accepts all records except those with the value `bad`.
fn refusing(reply: Reply) -> Endpoint {
    Endpoint::start(move |pushed| if pushed.records()[0]["value"] == "bad" { reply } else { DONE }).unwrap()
}

/// A batch that fails is taken apart at no cost, so only the bad records become dead letters. Each attempt has the same
/// id.
#[test]
fn a_bad_record_takes_no_other_with_it() {
    let node = start();
    let has = |pushed: &Pushed, value: u64| pushed.records().iter().any(|record| record["value"] == value);
    let endpoint = Endpoint::start(move |pushed| match () {
        () if has(pushed, 1) => Some((400, &[])),
        () if has(pushed, 2) => Some((500, &[("tidegate-retry", "never")])),
        () => DONE,
    })
    .unwrap();
    fill(&node.admin, 5);
    let push = json!({"url": endpoint.url(), "max_records": 10});
    let queue =
        Queue::create(&node.admin, "q", &json!({"push": push, "max_deliveries": 3, "backoff": {"first_ms": 0}}));
    queue.until(&json!({"totals/acknowledged": 3, "dead": 2}));

    let mut letters = queue.records("GET", "/records?state=dead", &NULL);
    letters.sort_by_key(|letter| letter["offset"].as_u64());
    assert_eq!(values(&letters), json!([1, 2]));
    assert_eq!(header(&letters[0], "__dlq.errors.message"), "the endpoint returned 400");

    let alone = endpoint.requests().into_iter().filter(|pushed| values(&pushed.records()) == json!([1]));
    assert_eq!(Value::from_iter(alone.map(|it| it.headers["webhook-id"].clone())), json!(vec![&letters[0]["id"]; 3]));
}

/// More records fail than the queue sends at a time. They get a 404, or no response.
#[test]
fn bad_records_do_not_hold_up_good_ones() {
    let node = start();
    produce(&node.admin, &json!(vec![json!({"value": "bad"}); 20]));
    fill(&node.admin, 20);

    let replies: [(&str, Reply); 2] = [("missing", Some((404, &[]))), ("silent", None)];
    for (name, reply) in replies {
        let endpoint = refusing(reply);
        let queue = Queue::create(&node.admin, name, &json!({"push": {"url": endpoint.url(), "timeout_ms": 500}}));
        queue.until(&json!({"totals/acknowledged": 20}));
    }
}

/// A 500 could be an outage until the endpoint accepts another record.
#[test]
fn a_server_error_counts_only_while_other_records_are_accepted() {
    let node = start();
    let endpoint = refusing(Some((500, &[])));
    let queue = Queue::create(&node.admin, "q", &json!({"push": {"url": endpoint.url()}, "max_deliveries": 1}));
    produce(&node.admin, &json!([{"value": "bad"}]));
    wait::until("the record has failed three times", || {
        queue.must("POST", "/failed/retry", &NULL);
        endpoint.requests().len() > 3
    });
    assert_eq!(queue.job("t-0@0")["failures"], 0);

    wait::until("the record is a dead letter", || {
        fill(&node.admin, 1);
        queue.must("POST", "/failed/retry", &NULL);
        queue.must("GET", "", &NULL)["status"]["dead"] == 1
    });
    assert_eq!(values(&queue.records("GET", "/records?state=dead", &NULL)), json!(["bad"]));
}

#[test]
fn a_long_pause_is_a_stall() {
    let node = start();
    let endpoint = Endpoint::start(|_| Some((429, &[("retry-after", "3600")]))).unwrap();
    fill(&node.admin, 1);
    let queue = Queue::create(&node.admin, "q", &json!({"push": {"url": endpoint.url()}}));
    queue.until(&json!({"stalls/0/cause": "push", "leased": 0}));
    assert_eq!(queue.job("t-0@0")["failures"], 0);
    assert_eq!(endpoint.requests().len(), 1);
}

#[test]
fn status_410_pauses_the_queue() {
    let node = start();
    let endpoint = Endpoint::start(|_| Some((410, &[]))).unwrap();
    let queue = Queue::create(&node.admin, "q", &json!({"push": {"url": endpoint.url()}}));
    fill(&node.admin, 1);
    wait::until("it is paused", || queue.must("GET", "", &NULL)["paused"] == true);
    let status = queue.until(&json!({"stalls/0/cause": "push"}));
    assert!(status["stalls"].to_string().contains("returned 410"), "{status}");

    queue.must("DELETE", "/push", &NULL);
    queue.must("PATCH", "", &json!({"paused": false}));
    assert_eq!(queue.next()["delivery"], 1);
    queue.until(&json!({"stalls": []}));
}

/// The queue has only three keys, and all their records get a redirect. The stall outlasts a restart, and the failures
/// cost no delivery.
#[test]
fn an_endpoint_that_keeps_failing_is_disabled() {
    let node = start();
    let is_up = Arc::new(AtomicBool::new(false));
    let shared = Arc::clone(&is_up);
    let endpoint = Endpoint::start(move |_| if shared.load(Ordering::Relaxed) { DONE } else { Some((308, &[])) });
    let endpoint = endpoint.unwrap();
    produce(&node.admin, &(0..9).map(|n| json!({"key": format!("k{}", n % 3), "value": n})).collect());
    let push = json!({"url": endpoint.url(), "disable_after_ms": 1_000});
    let queue = Queue::create(&node.admin, "q", &json!({"push": push, "order": "key", "max_deliveries": 1}));
    wait::until("it is paused", || queue.must("GET", "", &NULL)["paused"] == true);
    queue.until(&json!({"leased": 0}));

    let node = node.restart(&ALLOW_PUSHES).unwrap();
    let queue = Queue::named(&node.admin, "q");
    let status = queue.until(&json!({"stalls/0/cause": "push"}));
    assert!(status["stalls"].to_string().contains("has accepted no record since"), "{status}");

    is_up.store(true, Ordering::Relaxed);
    queue.must("POST", "/failed/retry", &NULL);
    queue.must("PATCH", "", &json!({"paused": false}));
    queue.until(&json!({"totals/acknowledged": 9, "totals/dead": 0, "stalls": []}));
}

/// The queue stores the time once the endpoint has failed for a minute.
#[test]
#[ignore = "make test-long"]
fn a_restart_does_not_reset_the_time_until_an_endpoint_is_disabled() {
    let node = start();
    let endpoint = Endpoint::start(|_| Some((500, &[]))).unwrap();
    fill(&node.admin, 1);
    let queue = Queue::create(&node.admin, "q", &json!({"push": {"url": endpoint.url()}}));
    let since = wait::poll(2 * TIMEOUT, || queue.must("GET", "", &NULL)["status"]["push"]["failing_since"].as_i64());
    let since = since.expect("the queue reports the failures");
    queue.until(&json!({"stalls/0/cause": "push"}));

    let node = node.restart(&ALLOW_PUSHES).unwrap();
    let queue = Queue::named(&node.admin, "q");
    queue.until(&json!({"push/failing_since": since, "stalls/0/cause": "push"}));
}
