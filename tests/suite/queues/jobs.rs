//! Looking up and changing single jobs, and unblocking the jobs that are waiting for a retry.

use serde_json::{Value, json};

use super::{NULL, Queue, fill, header, produce, start, values};

/// Cancels, retries or resends a job. Returns the job's previous state, and whether the request changed it.
#[track_caller]
fn change(queue: &Queue, job: &str, action: &str) -> Value {
    let response = queue.must("POST", &format!("/jobs/{job}/{action}"), &NULL);
    json!([response["before"]["state"], response["changed"]])
}

fn id_of(record: &Value) -> &str {
    record["id"].as_str().unwrap()
}

#[test]
fn a_job_is_found_by_its_id_and_by_its_position() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"order": "key", "backoff": {"first_ms": 600_000}}));
    produce(&node.admin, &json!([{"key": "k", "value": 0}, {"key": "k", "value": 1}]));
    let record = queue.next();
    queue.until(&json!({"blocked": 1}));
    assert_eq!(["t-0@0", "t-0@1"].map(|job| queue.job(job)["state"].take()), ["leased", "blocked"]);

    queue.must("POST", "/settle", &json!({"nack": [{"receipt": record["receipt"], "error": "busy"}]}));
    let job = queue.job(id_of(&record));
    assert_eq!(job, queue.job("t-0@0"));
    assert_eq!(
        json!([job["id"], job["state"], job["failures"], job["error"]]),
        json!([record["id"], "delayed", 1, "busy"])
    );

    for missing in ["t-0@2", "t-1@0", "other-0@0", "0000000000000000-0-0", "x"] {
        assert_eq!(queue.call("GET", &format!("/jobs/{missing}"), &NULL).code(), "record-not-found", "{missing}");
    }
}

/// The jobs are unread, blocked, delayed and leased when they are cancelled. None is delivered after a crash.
#[test]
fn a_cancelled_job_is_not_delivered_and_frees_its_key() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"order": "key", "paused": true}));
    produce(&node.admin, &(0..4).map(|n| json!({"key": "k", "value": n})).collect());
    produce(&node.admin, &json!([{"value": 4, "delay_ms": 600_000}]));
    queue.until(&json!({"unread": 5}));
    assert_eq!(change(&queue, "t-0@0", "cancel"), json!(["unread", true]));

    queue.must("PATCH", "", &json!({"paused": false}));
    let leased = queue.ready();
    assert_eq!(values(&leased), json!([1]));
    for (job, state) in [("t-0@2", "blocked"), ("t-0@4", "delayed"), (id_of(&leased[0]), "leased")] {
        assert_eq!(change(&queue, job, "cancel"), json!([state, true]));
        assert_eq!(change(&queue, job, "cancel"), json!(["finished", false]));
    }
    assert_eq!(queue.settle("ack", &leased[0]), "finished");

    let node = node.restart(&[]).unwrap();
    let queue = Queue::named(&node.admin, "q");
    assert_eq!(values(&queue.ready()), json!([3]));
    queue.until(&json!({"totals/cancelled": 4, "delayed": 0, "blocked": 0}));
}

/// A retry ends a producer's delay and a backoff. A resend applies only to a finished job.
#[test]
fn a_job_is_made_due_and_resent() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"backoff": {"first_ms": 600_000}}));
    produce(&node.admin, &json!([{"value": 0, "delay_ms": 600_000}, {"value": 1}]));
    let other = queue.next();
    assert_eq!(change(&queue, id_of(&other), "resend"), json!(["leased", false]));
    queue.settle("ack", &other);

    for delivery in [1, 2] {
        assert_eq!(change(&queue, "t-0@0", "retry"), json!(["delayed", true]));
        let record = queue.next();
        assert_eq!(json!([record["value"], record["delivery"]]), json!([0, delivery]));
        queue.settle("nack", &record);
    }

    assert_eq!(change(&queue, id_of(&other), "retry"), json!(["finished", false]));
    assert_eq!(change(&queue, id_of(&other), "resend"), json!(["finished", true]));
    assert_eq!(queue.next()["id"], other["id"]);
}

/// The handle of a dead job names its dead letter, but only for a caller who may read the dead-letter topic.
#[test]
fn a_dead_job_is_redriven_or_discarded() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    fill(&node.admin, 2);
    let records = queue.ready();
    records.iter().for_each(|record| assert_eq!(queue.settle("reject", record), "ok"));
    queue.until(&json!({"dead": 2, "dead_lettering": 0}));

    let worker = Queue::named(&node.admin.user("worker", &["allow read group q", "allow read topic t"]).unwrap(), "q");
    assert_eq!([&queue, &worker].map(|it| it.job("t-0@0")["state"].take()), ["dead", "finished"]);
    assert_eq!(change(&worker, "t-0@0", "cancel"), json!(["finished", false]));

    assert_eq!(change(&queue, "t-0@0", "cancel"), json!(["dead", true]));
    assert_eq!(change(&queue, id_of(&records[1]), "retry"), json!(["dead", true]));
    assert_eq!(queue.next()["id"], records[1]["id"]);
    assert_eq!(queue.job("t-0@1")["state"], "leased");
    queue.until(&json!({"dead": 0, "ready": 0}));
}

/// The job that its producer has delayed is not affected.
#[test]
fn all_failed_jobs_are_retried_or_dead_lettered() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"backoff": {"first_ms": 600_000}}));
    produce(&node.admin, &json!([{"value": 0}, {"value": 1}, {"value": 2, "delay_ms": 600_000}]));
    for (action, counts) in [("/failed/retry", [2, 2]), ("/failed/dead-letter", [2, 0])] {
        let records = queue.ready();
        assert_eq!(values(&records), json!([0, 1]));
        records.iter().for_each(|record| assert_eq!(queue.settle("nack", record), "ok"));
        assert_eq!([(); 2].map(|()| queue.must("POST", action, &NULL)["count"].take()), counts);
    }

    queue.until(&json!({"dead": 2, "delayed": 1}));
    let letters = queue.records("GET", "/records?state=dead", &NULL);
    assert_eq!(header(&letters[0], "__dlq.errors.delivery.count"), "2");
}

/// A delay that the worker has chosen is not changed.
#[test]
fn a_changed_backoff_applies_to_waiting_jobs() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"backoff": {"first_ms": 600_000}}));
    fill(&node.admin, 2);
    let records = queue.ready();
    let nacks = json!([{"receipt": records[0]["receipt"], "delay_ms": 600_000}, {"receipt": records[1]["receipt"]}]);
    queue.must("POST", "/settle", &json!({"nack": nacks}));
    queue.until(&json!({"delayed": 2}));

    queue.must("PATCH", "", &json!({"backoff": {"first_ms": 0}}));
    assert_eq!(queue.next()["value"], 1);
    assert_eq!(queue.job("t-0@0")["state"], "delayed");
}

#[test]
fn a_trimmed_job_frees_its_key() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"order": "key", "backoff": {"first_ms": 600_000}}));
    produce(&node.admin, &json!([{"key": "k", "value": "bad"}]));
    queue.settle("nack", &queue.next());

    node.admin.must("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 1})).unwrap();
    produce(&node.admin, &json!([{"key": "k", "value": "good"}]));
    assert_eq!(queue.next()["value"], "good");
    queue.until(&json!({"totals/lost": 1, "delayed": 0}));
}
