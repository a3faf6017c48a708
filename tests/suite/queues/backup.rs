//! Backing up and restoring queues.

use serde_json::json;
use tidegate_tests::endpoint::Endpoint;
use tidegate_tests::guarded::Guarded;
use tidegate_tests::process;

use super::{NULL, Queue, fill, produce, start, values};

/// Returns the messages of a command that succeeds.
pub(super) fn backup(node: &Guarded, words: &[&str]) -> String {
    try_backup(node, words).unwrap()
}

fn try_backup(node: &Guarded, words: &[&str]) -> Result<String, String> {
    let server = format!("http://{}", node.admin.address);
    let access = ["--server", &server, "--token", &node.admin.token, "--without-accounts"];
    let (code, _, messages) = process::run(&[&["backup"], words, &access].concat()).unwrap();
    if code == Some(0) { Ok(messages) } else { Err(messages) }
}

/// Finished records stay finished, open ones come again, delays hold, and dead letters can be redriven.
#[test]
fn a_restored_queue_goes_on() {
    let node = start();
    let queue = Queue::create(
        &node.admin,
        "q",
        &json!({"max_deliveries": 3, "filter": "value != 5", "backoff": {"first_ms": 0}}),
    );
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
    queue.until(&json!({"dead": 1, "dead_lettering": 0}));

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    backup(&node, &["create", path]);
    let new = Guarded::start(&["--set", "push.allowed.networks=127.0.0.1/32"]).unwrap();
    let messages = backup(&new, &["restore", path]);
    assert!(messages.contains("queue q is restored") && messages.contains("rotate-secret hooks"), "{messages}");
    assert!(messages.contains("not restored: the credential of queue hooks"), "{messages}");
    assert_eq!(Queue::named(&new.admin, "hooks").must("GET", "", &NULL)["paused"], true);

    let restored = Queue::named(&new.admin, "q");
    restored.until(&json!({"unread": 0, "ready": 2, "delayed": 1, "dead": 1, "totals/dead": 0, "totals/skipped": 0}));
    assert_eq!(restored.must("GET", "", &NULL)["max_deliveries"], 3);
    assert_eq!(values(&restored.ready()), json!([1, 4]));
    restored.must("POST", "/redrive", &NULL);
    assert_eq!(restored.next()["value"], 3);

    assert!(backup(&new, &["restore", path]).contains("queue q keeps its present state"));
    restored.until(&json!({"leased": 3}));
}

/// The dead letters of a restored queue still need the permissions of the user that has set it up.
#[test]
fn a_restore_gives_a_queue_no_further_permissions() {
    let node = start();
    let ann = node.admin.user("ann", &["allow all group q", "allow all topic *"]).unwrap();
    Queue::create(&ann, "q", &json!({}));
    assert_eq!(Queue::named(&ann, "q").call("PATCH", "", &json!({"runs_as": "User:admin"})).status, 403);

    let (_folder, new) = restored(&node, |_| {});
    assert_eq!(Queue::named(&new.admin, "q").must("GET", "", &NULL)["runs_as"], "User:ann");
}

/// The producer chooses partitions as the default partitioner would not, and moves each key to the other old partition.
#[test]
fn keys_keep_their_order_across_added_partitions_and_a_restore() {
    let node = Guarded::start(&[]).unwrap();
    node.admin.must("PUT", "/v1/topics/t", &json!({"partitions": 2})).unwrap();
    let write = |round: u32| {
        let record = |key: u32| json!({"key": key.to_string(), "partition": (key + round) % 2, "value": round});
        produce(&node.admin, &(0..20).map(record).collect());
    };
    write(0);
    node.admin.must("PATCH", "/v1/topics/t", &json!({"partitions": 3})).unwrap();
    write(1);

    let (_folder, new) = restored(&node, |_| {});
    for admin in [&node.admin, &new.admin] {
        let first_of_each_key = Queue::create(admin, "q", &json!({"order": "key"})).ready();
        assert_eq!(values(&first_of_each_key), json!(vec![0; 20]));
    }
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
    tidegate_tests::wait::until("the events are written", || trail().contains("finishRestore"));
    assert!(trail().find("importQueue").unwrap() < trail().find("finishRestore").unwrap());
}

fn backed_up(node: &Guarded) -> (tempfile::TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap().to_owned();
    backup(node, &["create", &path]);
    (folder, path)
}

/// Header values are not in a backup. The restore prints a command that sets them and keeps the other push settings.
#[test]
fn a_restored_queue_waits_for_its_headers() {
    let node = start();
    let endpoint = Endpoint::start(|_| Some((204, &[]))).unwrap();
    let url = endpoint.url();
    let push = json!({
        "url": url, "concurrency": 3, "headers": {"X-Key": "old secret"}, "disable_after_ms": 60_000,
        "attempts_topic": "attempts",
    });
    let mut expected = Queue::create(&node.admin, "q", &json!({"push": push})).must("GET", "", &NULL)["push"].take();
    let (folder, path) = backed_up(&node);
    let files = std::fs::read_dir(&path).unwrap().filter_map(|it| std::fs::read_to_string(it.unwrap().path()).ok());
    let saved = String::from_iter(files);
    assert!(saved.contains("x-key") && !saved.contains("old secret"), "{saved}");

    let new = Guarded::start(&["--set", "push.allowed.networks=127.0.0.1/32"]).unwrap();
    let messages = backup(&new, &["restore", &path]);
    let queue = Queue::named(&new.admin, "q");
    assert_eq!(queue.must("GET", "", &NULL)["paused"], true);
    assert!(messages.contains("not restored: the push headers of queue q"), "{messages}");
    assert!(messages.contains("before you resume the queue, set them"), "{messages}");
    let names = std::mem::replace(&mut expected["header_names"], json!([]));
    assert_eq!(queue.must("GET", "", &NULL)["push"], expected);

    let file = folder.path().join("header");
    std::fs::write(&file, "new secret\n").unwrap();
    let advice = messages.split('`').find_map(|it| it.strip_prefix("tidegate ").filter(|it| it.contains("--push ")));
    let command = advice.unwrap().replace("URL", &url).replace("FILE", file.to_str().unwrap());
    let command = format!("{command} --server http://{} --token {}", new.admin.address, new.admin.token);
    let (code, _, errors) = process::run(&Vec::from_iter(command.split(' '))).unwrap();
    assert_eq!(code, Some(0), "{errors}");
    expected["header_names"] = names;
    assert_eq!(queue.must("PATCH", "", &json!({"paused": false}))["push"], expected);

    fill(&new.admin, 1);
    assert_eq!(endpoint.until_requests(1)[0].headers["x-key"], "new secret");
}

#[test]
fn a_restored_topic_repeats_no_push() {
    let node = start();
    let endpoint = Endpoint::start(|_| Some((204, &[]))).unwrap();
    let queue = Queue::create(&node.admin, "q", &json!({"push": {"url": endpoint.url()}}));
    fill(&node.admin, 3);
    queue.until(&json!({"totals/acknowledged": 3}));
    let (_folder, path) = backed_up(&node);

    node.admin.must("DELETE", "/v1/topics/t", &NULL).unwrap();
    let messages = backup(&node, &["restore", &path, "t"]);
    fill(&node.admin, 1);
    endpoint.until_requests(4);
    queue.until(&json!({"unread": 0, "ready": 0, "leased": 0}));
    assert_eq!(endpoint.requests().len(), 4);
    assert!(messages.contains("not restored: the dead letters of queue q"), "{messages}");
}

/// The open records are 15,000 ranges, and their snapshot has several parts. The state also survives a restart.
#[test]
fn many_scattered_open_records_are_restored_exactly() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    let pair = [json!({"value": 0}), json!({"value": 1, "delay_ms": 3_600_000})];
    for _ in 0..15 {
        produce(&node.admin, &pair.iter().cycle().take(2_000).cloned().collect());
        let receipts = Vec::from_iter(queue.ready().into_iter().map(|mut job| job["receipt"].take()));
        queue.must("POST", "/settle", &json!({"ack": receipts}));
    }

    let (_folder, new) = restored(&node, |_| {});
    let new = new.restart(&[]).unwrap();
    Queue::named(&new.admin, "q").until(&json!({"unread": 0, "ready": 0, "delayed": 15_000}));
    assert_eq!(queue.must("GET", "/snapshot", &NULL)["part_count"], 2);
}

#[test]
fn the_parts_of_an_import_count_once_and_in_their_order() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    fill(&node.admin, 2);
    queue.until(&json!({"ready": 2}));
    let data = queue.must("GET", "/snapshot", &NULL)["data"].take();
    let import = |part: u32, data: &serde_json::Value| {
        let sources = json!([{"index": 0, "topic": "t", "partition": 0}]);
        queue.call("PUT", "/snapshot", &json!({"import_id": 1, "part": part, "sources": sources, "data": data})).status
    };
    assert_eq!(import(0, &data), 422, "the queue is not paused");

    queue.must("PATCH", "", &json!({"paused": true}));
    assert_eq!([import(1, &data), import(0, &json!("AQk=")), import(0, &json!("AQ=="))], [409, 422, 204]);
    assert_eq!([1, 1, 0, 3].map(|part| import(part, &data)), [204, 204, 204, 409]);
    queue.until(&json!({"ready": 2, "unread": 0}));
}

#[test]
fn a_restore_says_what_is_impossible_before_it_changes_anything() {
    let node = start();
    Queue::create(&node.admin, "q", &json!({}));
    fill(&node.admin, 1);
    let (_folder, path) = backed_up(&node);
    let later = Queue::create(&node.admin, "later", &json!({}));
    node.admin.must("DELETE", "/v1/topics/t", &NULL).unwrap();
    assert!(try_backup(&node, &["restore", &path, "t"]).unwrap_err().contains("tidegate queue pause later"));

    later.must("PATCH", "", &json!({"paused": true}));
    assert!(backup(&node, &["restore", &path, "t", "--dry-run"]).contains("not restored: the state of queue later"));

    node.admin.must("DELETE", "/v1/queues/q", &NULL).unwrap();
    node.admin.must("PUT", "/v1/groups/q/members/m", &json!({"topics": ["q.dlq"]})).unwrap();
    assert!(try_backup(&node, &["restore", &path, "t"]).unwrap_err().contains("queue q has the same name as a group"));
    assert_eq!(node.admin.call("GET", "/v1/topics/t", &NULL).unwrap().status, 404);
}

#[test]
fn no_offsets_are_committed_under_the_name_of_a_queue() {
    let node = start();
    Queue::create(&node.admin, "q", &json!({}));
    let offsets = json!({"offsets": [{"topic": "t", "partition": 0, "next_offset": 0}]});
    assert_eq!(node.admin.call("PUT", "/v1/groups/q/offsets", &offsets).unwrap().code(), "name-in-use");
}

#[test]
fn later_defaults_of_the_cluster_delete_no_restored_records() {
    let node = start();
    let (_folder, path) = backed_up(&node);
    node.admin.must("DELETE", "/v1/topics/t", &NULL).unwrap();
    node.admin.must("PATCH", "/v1/cluster/config", &json!({"config": {"log.cleanup.policy": "compact"}})).unwrap();

    backup(&node, &["restore", &path]);
    assert_eq!(node.admin.must("GET", "/v1/topics/t", &NULL).unwrap()["config"]["cleanup.policy"]["value"], "delete");
}

#[test]
fn a_later_backup_keeps_the_state_in_a_deleted_topic() {
    let node = start();
    node.admin.must("PUT", "/v1/topics/other", &json!({})).unwrap();
    let queue = Queue::create(&node.admin, "q", &json!({"topics": ["t", "other"]}));
    fill(&node.admin, 2);
    queue.settle("ack", &queue.next());
    let (_folder, path) = backed_up(&node);

    node.admin.must("DELETE", "/v1/topics/t", &NULL).unwrap();
    backup(&node, &["create", &path]);
    backup(&node, &["restore", &path, "t"]);
    assert_eq!(values(&queue.ready()), json!([1]));
}

/// A restored queue that is still paused keeps the cancellations and dead letters of its operator.
#[test]
fn a_repeated_restore_keeps_what_an_operator_has_finished() {
    let node = start();
    fill(&node.admin, 1);
    let cases =
        [("cancelled", "/jobs/t-0@0/cancel", "totals/cancelled"), ("dead", "/failed/dead-letter", "dead_lettering")];
    for (name, ..) in cases {
        let queue = Queue::create(&node.admin, name, &json!({"backoff": {"first_ms": 3_600_000}}));
        assert_eq!(queue.settle("nack", &queue.next()), "ok");
        queue.must("PATCH", "", &json!({"paused": true}));
    }

    let (folder, new) = restored(&node, |_| {});
    for (name, action, count) in cases {
        let queue = Queue::named(&new.admin, name);
        queue.until(&json!({"delayed": 1}));
        queue.must("POST", action, &NULL);
        queue.until(&json!({count: 1}));
    }

    let messages = backup(&new, &["restore", folder.path().to_str().unwrap()]);
    for (name, ..) in cases {
        assert!(messages.contains(&format!("queue {name} keeps its present state")), "{messages}");
        Queue::named(&new.admin, name).until(&json!({"delayed": 0}));
    }
}
