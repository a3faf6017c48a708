//! Queues in a backup.

use serde_json::json;
use tidegate_tests::guarded::Guarded;
use tidegate_tests::process;

use super::{NULL, Queue, fill, produce, start, values};

/// Returns the messages of a command that succeeds.
fn backup(node: &Guarded, words: &[&str]) -> String {
    let server = format!("http://{}", node.admin.address);
    let access = ["--server", &server, "--token", &node.admin.token, "--without-accounts"];
    let (code, _, messages) = process::run(&[&["backup"], words, &access].concat()).unwrap();
    assert_eq!(code, Some(0), "{messages}");
    messages
}

/// Finished records stay finished, open ones come again, delays hold, and dead letters can be redriven.
#[test]
fn a_restored_queue_goes_on() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"max_deliveries": 3, "filter": "value != 5"}));
    Queue::create(&node.admin, "hooks", &json!({"push": {"url": "http://127.0.0.1:9/a"}, "from": "latest"}));
    fill(&node.admin, 6);
    let bad = json!({"value": 7, "headers": [{"name": "tg-priority", "value": "bad"}]});
    produce(&node.admin, &json!([{"value": 6, "delay_ms": 3_600_000}, bad]));
    let records = queue.ready();
    queue.until(&json!({"dead": 1}));
    queue.must("POST", "/discard", &NULL);
    for (kind, record) in ["ack", "nack", "ack", "reject"].into_iter().zip(&records) {
        assert_eq!(queue.settle(kind, record), "ok");
    }
    queue.until(&json!({"dead": 1, "dying": 0}));

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    backup(&node, &["create", path]);
    let new = Guarded::start(&["--set", "push.allowed.networks=127.0.0.1/32"]).unwrap();
    let messages = backup(&new, &["restore", path]);
    assert!(messages.contains("queue q is restored") && messages.contains("rotate-secret hooks"), "{messages}");
    assert_eq!(Queue::named(&new.admin, "hooks").must("GET", "", &NULL)["paused"], true);

    let restored = Queue::named(&new.admin, "q");
    restored.until(&json!({"unread": 0, "ready": 2, "timed": 1, "dead": 1, "totals/dead": 0, "totals/skipped": 0}));
    assert_eq!(restored.must("GET", "", &NULL)["max_deliveries"], 3);
    assert_eq!(values(&restored.ready()), json!([1, 4]));
    restored.must("POST", "/redrive", &NULL);
    assert_eq!(restored.next()["value"], 3);

    assert!(backup(&new, &["restore", path]).contains("queue q exists, and stays as it is"));
    restored.until(&json!({"leased": 3}));
}
