//! The permissions that a worker needs, and whose permissions a queue uses for its background work.

use serde_json::{Value, json};
use tidegate_tests::endpoint::Endpoint;
use tidegate_tests::wait;

use super::{NULL, Queue, fill, produce, start, values};

/// A permission on the queue alone shows no record, key or error.
#[test]
fn records_need_the_permission_on_their_topic() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"order": "key"}));
    super::produce(&node.admin, &json!([{"key": "secret", "value": 1}, {"key": "secret", "value": 2}]));
    queue.until(&json!({"blocked": 1}));

    let stranger = Queue::named(&node.admin.user("stranger", &["allow all group q"]).unwrap(), "q");
    for (method, rest) in [
        ("POST", "/receive"),
        ("POST", "/next"),
        ("GET", "/records"),
        ("POST", "/redrive"),
        ("GET", "/jobs/t-0@0"),
        ("POST", "/jobs/t-0@0/cancel"),
        ("POST", "/failed/dead-letter"),
    ] {
        assert_eq!(stranger.call(method, rest, &NULL).status, 403, "{rest}");
    }
    for rest in
        ["/jobs/t-0@0/cancel", "/jobs/t-0@0/retry", "/jobs/t-0@0/resend", "/failed/retry", "/failed/dead-letter"]
    {
        assert_eq!(stranger.call("POST", rest, &NULL).status, 403, "{rest}");
    }
    assert_eq!(stranger.call("GET", "/jobs/t-0@0", &NULL).status, 403);
    assert_eq!(stranger.call("PATCH", "", &json!({"filter": "true"})).status, 403);
    assert_eq!(stranger.call("PATCH", "", &json!({"push": {"url": "http://127.0.0.1:9"}})).status, 403);
    assert_eq!(stranger.call("PATCH", "", &json!({"dead_letter_topic": "mine"})).status, 403);
    assert!(!stranger.call("GET", "", &NULL).text().contains("secret"));

    let worker = Queue::named(&node.admin.user("worker", &["allow read group q", "allow read topic t"]).unwrap(), "q");
    assert_eq!(worker.settle("reject", &worker.next()), "ok");
    assert_eq!(worker.call("GET", "/records?state=dead", &NULL).status, 403);
    assert_eq!(worker.call("PATCH", "", &json!({"paused": true})).status, 403);
}

/// The queue has read a record under its old filter that the token's filter, which is the new one, does not match.
#[test]
fn a_changed_filter_gives_a_token_no_foreign_record() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"filter": "value != 1"}));
    fill(&node.admin, 3);
    queue.until(&json!({"ready": 2, "unread": 0}));
    queue.must("PATCH", "", &json!({"filter": "value >= 1"}));

    let scope =
        json!({"actions": ["read"], "topics": [{"name": "t"}], "groups": [{"name": "q"}], "filter": "value >= 1"});
    let worker = Queue::named(&node.admin.mint(&json!({"scope": scope})).unwrap(), "q");
    assert_eq!(values(&worker.records("POST", "/receive", &json!({"max_records": 10}))), json!([2]));
    assert_eq!(worker.call("GET", "/jobs/t-0@0", &NULL).status, 403);
    queue.until(&json!({"dead": 1}));
}

/// Pushes stop when their principal loses a permission, and go on when it has it again.
#[test]
fn a_queue_runs_with_the_permissions_of_its_creator() {
    let node = start();
    let endpoint = Endpoint::start(|_| Some((204, &[]))).unwrap();
    let permissions = ["allow all group q", "allow all topic q.dlq", "allow read topic t"];
    Queue::create(&node.admin.user("ann", &permissions).unwrap(), "q", &json!({"push": {"url": endpoint.url()}}));
    let queue = Queue::named(&node.admin, "q");
    node.admin.alter("remove", "ann", &permissions[2..]).unwrap();

    fill(&node.admin, 1);
    queue.until(&json!({"stalls/0/cause": "push", "ready": 1}));
    assert_eq!(endpoint.requests().len(), 0);

    node.admin.alter("add", "ann", &permissions[2..]).unwrap();
    queue.until(&json!({"totals/acknowledged": 1, "stalls": []}));
}

/// One record uses up a quota for many minutes. The next one follows when the quota is removed.
#[test]
fn pushes_and_dead_letters_count_in_the_quotas_of_their_user() {
    for (status, quota, end) in [(204, "bytes_out_per_second", "acknowledged"), (422, "bytes_in_per_second", "dead")] {
        let node = start();
        let user = node.admin.user("ann", &["allow all topic *", "allow all group *"]).unwrap();
        let endpoint = Endpoint::start(move |_| Some((status, &[]))).unwrap();
        let settings = json!({"max_deliveries": 1, "push": {"url": endpoint.url()}});
        Queue::create(&user, "q", &settings);
        let set_quota = |rate: Value| {
            node.admin.must("PUT", "/v1/security/quotas", &json!({"principal": "User:ann", "rate": rate})).unwrap()
        };
        let queue = Queue::named(&node.admin, "q");
        let total = format!("totals/{end}");

        set_quota(json!({quota: 100}));
        produce(&node.admin, &json!([{"value": "x".repeat(100_000)}]));
        queue.until(&json!({&total: 1}));
        fill(&node.admin, 1);
        wait::until("the queue reports the quota", || queue.call("GET", "", &NULL).text().contains(quota));
        queue.until(&json!({&total: 1}));

        set_quota(json!({}));
        queue.until(&json!({&total: 2}));
    }
}

/// The dead-letter topic refuses the record because of its size.
#[test]
fn a_dead_letter_that_is_not_written_uses_no_quota() {
    let node = start();
    let user = node.admin.user("ann", &["allow all topic *", "allow all group *"]).unwrap();
    user.must("PUT", "/v1/topics/dead", &json!({"partitions": 1})).unwrap();
    let endpoint = Endpoint::start(|_| Some((422, &[]))).unwrap();
    Queue::create(
        &user,
        "q",
        &json!({"max_deliveries": 1, "dead_letter_topic": "dead", "push": {"url": endpoint.url()}}),
    );
    user.must("PATCH", "/v1/topics/dead", &json!({"config": {"max.message.bytes": "2000"}})).unwrap();
    let quota = json!({"principal": "User:ann", "rate": {"bytes_in_per_second": 100}});
    node.admin.must("PUT", "/v1/security/quotas", &quota).unwrap();

    produce(&node.admin, &json!([{"value": "x".repeat(100_000)}]));
    let queue = Queue::named(&node.admin, "q");
    wait::until("the write fails", || queue.call("GET", "", &NULL).text().contains("cannot be written to"));
    fill(&user, 1);
}

/// The skipped record uses up the quota for many minutes.
#[test]
fn records_that_a_filter_skips_count_in_the_quota_of_its_user() {
    let node = start();
    let user = node.admin.user("ann", &["allow all topic *", "allow all group *"]).unwrap();
    Queue::create(&user, "q", &json!({"filter": "size(text) < 100"}));
    let set_quota = |rate: Value| {
        node.admin.must("PUT", "/v1/security/quotas", &json!({"principal": "User:ann", "rate": rate})).unwrap()
    };
    let queue = Queue::named(&node.admin, "q");

    set_quota(json!({"bytes_out_per_second": 100}));
    produce(&node.admin, &json!([{"text": "a"}, {"text": "x".repeat(100_000)}]));
    queue.until(&json!({"ready": 1}));
    produce(&node.admin, &json!([{"text": "b"}]));
    wait::until("the queue reports the quota", || queue.call("GET", "", &NULL).text().contains("skipped records"));

    set_quota(json!({}));
    queue.until(&json!({"ready": 2}));
}
