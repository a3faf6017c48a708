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

    assert!(backup(&new, &["restore", path]).contains("the queue q, because one of that name is in use"));
    restored.until(&json!({"leased": 3}));
}

/// The dead letters of a restored queue still need the rights of the user that has set it up.
#[test]
fn a_restore_gives_a_queue_no_further_rights() {
    let node = start();
    let ann = node.admin.user("ann", &["allow all group q", "allow all topic *"]).unwrap();
    Queue::create(&ann, "q", &json!({}));
    assert_eq!(Queue::named(&ann, "q").call("PATCH", "", &json!({"runs_as": "User:admin"})).status, 403);

    let (_folder, new) = restored(&node, |_| {});
    assert_eq!(Queue::named(&new.admin, "q").must("GET", "", &NULL)["runs_as"], "User:ann");
}

/// Makes a backup, lets `more` change its folder, and restores it on a new node.
fn restored(node: &Guarded, more: impl FnOnce(&str)) -> (tempfile::TempDir, Guarded) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    backup(node, &["create", path]);
    more(path);

    let new = Guarded::start(&[]).unwrap();
    backup(&new, &["restore", path]);
    (folder, new)
}

/// A run that leaves out the dead-letter topic keeps the last positions. A deleted topic does not stop the restore.
#[test]
fn positions_are_saved_only_with_their_records() {
    let node = start();
    node.admin.must("PUT", "/v1/topics/gone", &json!({})).unwrap();
    let queue = Queue::create(&node.admin, "q", &json!({"topics": ["t", "gone"]}));
    node.admin.must("DELETE", "/v1/topics/gone", &NULL).unwrap();
    fill(&node.admin, 1);

    let (_folder, new) = restored(&node, |path| {
        queue.settle("reject", &queue.next());
        queue.until(&json!({"dead": 1}));
        assert!(backup(&node, &["create", path, "t"]).contains("queue q, because the topic q.dlq"));
    });
    assert_eq!(values(&Queue::named(&new.admin, "q").ready()), json!([0]));
}

/// A worker that starts with the first open topic must find the queue, or it would create one that begins elsewhere.
#[test]
fn a_queue_is_there_before_its_topics_open() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    fill(&node.admin, 3);
    queue.settle("ack", &queue.next());
    node.admin.must("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 1})).unwrap();

    let (_folder, new) = restored(&node, |_| {});
    let restored = Queue::named(&new.admin, "q");
    assert_eq!(values(&restored.ready()), json!([1, 2]));
    restored.until(&json!({"totals/lost": 0}));

    let trail = || new.admin.call("GET", "/v1/topics/__audit/partitions/0/records?offset=0", &NULL).unwrap().text();
    tidegate_tests::wait::until("the events are written", || trail().contains("seekQueue"));
    assert!(trail().find("ensureQueue").unwrap() < trail().find("finishRestore").unwrap());
}
