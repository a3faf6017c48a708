//! What a worker may do, and with whose rights a queue acts by itself.

use serde_json::json;
use tidegate_tests::endpoint::Endpoint;

use super::{NULL, Queue, fill, start};

/// A right on the queue alone shows no record, key or error.
#[test]
fn records_need_the_right_on_their_topic() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"order": "key"}));
    super::produce(&node.admin, &json!([{"key": "secret", "value": 1}, {"key": "secret", "value": 2}]));
    queue.until(&json!({"waiting": 1}));

    let stranger = Queue::named(&node.admin.user("stranger", &["allow all group q"]).unwrap(), "q");
    for (method, rest) in [("POST", "/receive"), ("POST", "/next"), ("GET", "/records"), ("POST", "/redrive")] {
        assert_eq!(stranger.call(method, rest, &NULL).status, 403, "{rest}");
    }
    assert_eq!(stranger.call("PATCH", "", &json!({"push": {"url": "http://127.0.0.1:9"}})).status, 403);
    assert_eq!(stranger.call("PATCH", "", &json!({"dead_letter_topic": "mine"})).status, 403);
    assert!(!stranger.call("GET", "", &NULL).text().contains("secret"));

    let worker = Queue::named(&node.admin.user("worker", &["allow read group q", "allow read topic t"]).unwrap(), "q");
    assert_eq!(worker.settle("reject", &worker.next()), "ok");
    assert_eq!(worker.call("GET", "/records?state=dead", &NULL).status, 403);
    assert_eq!(worker.call("PATCH", "", &json!({"paused": true})).status, 403);
}

/// Pushes stop when their principal loses a right, and go on when it has it again.
#[test]
fn a_queue_runs_with_the_rights_of_its_creator() {
    let node = start();
    let endpoint = Endpoint::start(|_| Some((204, &[]))).unwrap();
    let rights = ["allow all group q", "allow all topic q.dlq", "allow read topic t"];
    Queue::create(&node.admin.user("ann", &rights).unwrap(), "q", &json!({"push": {"url": endpoint.url()}}));
    let queue = Queue::named(&node.admin, "q");
    node.admin.alter("remove", "ann", &rights[2..]).unwrap();

    fill(&node.admin, 1);
    queue.until(&json!({"stalls/0/cause": "push", "ready": 1}));
    assert_eq!(endpoint.requests().len(), 0);

    node.admin.alter("add", "ann", &rights[2..]).unwrap();
    queue.until(&json!({"totals/acknowledged": 1, "stalls": []}));
}
