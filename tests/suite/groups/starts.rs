//! A group skips no record silently: where it begins in a topic, and where it continues after records or topics were
//! deleted.

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_storage::Store;
use tidegate_storage::io::RealIo;
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::process::Process;
use tidegate_types::NodeId;

use crate::groups::Member;

fn send(node: &Process, method: &str, target: &str, body: &Value) -> Value {
    let response = Request::new(method, target).header("content-type", "application/json").body(body.to_string());
    let response = response.send(node.address()).unwrap();
    assert!(response.status < 300, "{method} {target}: {} {}", response.status, response.text());
    response.json()
}

fn get(node: &Process, target: &str) -> Answer {
    http::get(node.address(), target).unwrap()
}

fn start(data: &tempfile::TempDir) -> Process {
    let node = Process::start(data.path()).unwrap();
    send(&node, "PUT", "/v1/topics/orders", &json!({"partitions": 1}));
    node
}

/// Writes `count` records to a partition.
fn produce(node: &Process, topic: &str, partition: u32, count: usize) {
    let records = vec![json!({"value": 1}); count];
    send(node, "POST", &format!("/v1/topics/{topic}/partitions/{partition}/records"), &json!({"records": records}));
}

/// The records of a response: `TOPIC-PARTITION@OFFSET`.
fn places(response: &Value) -> Vec<String> {
    let place =
        |record: &Value| format!("{}-{}@{}", record["topic"].as_str().unwrap(), record["partition"], record["offset"]);
    response["records"].as_array().unwrap().iter().map(place).collect()
}

/// A waiting poll returns the records of new partitions and new topics, from the first one on. If the client ends
/// without acknowledging them, the next one gets them, although it begins at the end. (Kafka's consumer with `latest`
/// skips what was written before it found the partition, and finds new topics after about 10 seconds.)
#[test]
fn new_partitions_are_read_from_their_start() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    produce(&node, "orders", 0, 3);
    let subscription = json!({"topics": ["orders"], "topic_regex": "logs-.*|__.*", "offset_reset": "latest"});
    let mut member = Member::join(&node, "g", "m", &subscription);
    let mut waits_for = |change: &(dyn Fn() + Sync), expected: &str| {
        std::thread::scope(|scope| {
            // The new partition can arrive before its record.
            let poll = scope.spawn(|| (0..2).map(|_| places(&member.poll(25_000))).find(|places| !places.is_empty()));
            change();
            assert_eq!(poll.join().unwrap().unwrap(), [expected]);
        });
    };
    waits_for(
        &|| {
            send(&node, "PATCH", "/v1/topics/orders", &json!({"partitions": 2}));
            produce(&node, "orders", 1, 1);
        },
        "orders-1@0",
    );
    waits_for(
        &|| {
            send(&node, "PUT", "/v1/topics/logs-a", &json!({"partitions": 1}));
            produce(&node, "logs-a", 0, 1);
        },
        "logs-a-0@0",
    );
    let again = Member::join(&node, "g", "m", &subscription).poll(25_000);
    assert_eq!(places(&again), ["logs-a-0@0"], "the first record of 'orders-1' was acknowledged by the second poll");

    // The group has no member while the topic grows.
    let member = Member::join(&node, "g", "m", &subscription);
    member.leave();
    send(&node, "PATCH", "/v1/topics/orders", &json!({"partitions": 3}));
    produce(&node, "orders", 2, 1);
    let mut later = Member::join(&node, "g", "later", &subscription);
    assert!(places(&later.poll(25_000)).contains(&"orders-2@0".to_owned()));
}

/// If records were deleted before the group has read them, the group continues with the earliest record that is left,
/// and the response names the gap. (Kafka's consumer with `latest` also skips the records that were written since,
/// without a word.)
#[test]
fn deleted_records_are_reported() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    let trim =
        |before: u64| send(&node, "POST", "/v1/topics/orders/partitions/0/trim", &json!({"before_offset": before}));
    let mut member = Member::join(&node, "g", "m", &json!({"topics": ["orders"]}));
    produce(&node, "orders", 0, 10);
    trim(8);
    let gap = |from: u64, to: u64| json!([{"topic": "orders", "partition": 0, "from_offset": from, "to_offset": to, "reason": "retention"}]);
    let response = member.poll(25_000);
    assert_eq!(
        (places(&response), &response["skipped"]),
        (vec!["orders-0@8".to_owned(), "orders-0@9".to_owned()], &gap(0, 8))
    );
    // All records are deleted, and the client is another one.
    member.poll(0);
    member.leave();
    produce(&node, "orders", 0, 10);
    trim(20);
    produce(&node, "orders", 0, 1);
    let mut later = Member::join(&node, "g", "later", &json!({"topics": ["orders"]}));
    let response = later.poll(25_000);
    assert_eq!(places(&response), ["orders-0@20"]);
    let response = later.poll(0);
    assert_eq!((places(&response), &response["skipped"]), (Vec::new(), &json!([])), "a gap is reported once");
}

/// A topic that is deleted and created again is another topic: members read it from its start. (In Kafka too, if the
/// consumer begins at `earliest`. With `latest` it skips what was written before it found the topic.)
#[test]
fn a_topic_that_was_created_again_is_read_from_its_start() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    let mut member = Member::join(&node, "g", "m", &json!({"topics": ["orders"]}));
    produce(&node, "orders", 0, 5);
    assert_eq!(places(&member.poll(25_000)).len(), 5);
    member.poll(0);
    send(&node, "DELETE", "/v1/topics/orders", &json!({}));
    send(&node, "PUT", "/v1/topics/orders", &json!({"partitions": 1}));
    produce(&node, "orders", 0, 2);
    let mut seen = Vec::new();
    while seen.is_empty() {
        seen = places(&member.poll(25_000));
    }
    assert_eq!(seen, ["orders-0@0", "orders-0@1"]);
}

/// A topic that is created while the group has no members is read from its start by the next one, even if that begins
/// at the end: a topic that was created again, and one that matches the expression.
#[test]
fn topics_are_not_missed_while_a_group_has_no_members() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    let subscription = json!({"topics": ["orders"], "topic_regex": "logs-.*", "offset_reset": "latest"});
    send(&node, "PUT", "/v1/topics/other", &json!({"partitions": 1}));
    produce(&node, "other", 0, 3);
    let mut member = Member::join(&node, "g", "m", &subscription);
    produce(&node, "orders", 0, 5);
    assert_eq!(places(&member.poll(25_000)).len(), 5);
    member.leave();
    send(&node, "DELETE", "/v1/topics/orders", &json!({}));
    for topic in ["orders", "logs-a"] {
        send(&node, "PUT", &format!("/v1/topics/{topic}"), &json!({"partitions": 1}));
        produce(&node, topic, 0, 1);
    }
    // An older topic begins at the end, as the subscription says.
    let subscription = json!({"topics": ["orders", "other"], "topic_regex": "logs-.*", "offset_reset": "latest"});
    let mut seen = places(&Member::join(&node, "g", "later", &subscription).poll(25_000));
    seen.sort();
    assert_eq!(seen, ["logs-a-0@0", "orders-0@0"]);
}

/// A member is away while its topics are created. Another member keeps the group from being empty.
#[test]
fn a_group_awaits_the_topics_of_a_member_that_has_left() {
    let data = tempfile::tempdir().unwrap();
    let mut node = start(&data);
    let subscription = json!({"topics": ["orders", "later"], "topic_regex": "logs-.*", "offset_reset": "latest"});
    Member::join(&node, "g", "m", &subscription).leave();
    send(&node, "DELETE", "/v1/topics/orders", &json!({}));
    Member::join(&node, "g", "other", &json!({"topics": ["other"]}));
    node.restart(data.path()).unwrap();

    for topic in ["later", "logs-a", "orders", "foreign"] {
        send(&node, "PUT", &format!("/v1/topics/{topic}"), &json!({"partitions": 2}));
        produce(&node, topic, 1, 1);
    }
    let exported = tidegate_tests::http::Request::get("/v1/groups/g/offsets").send(node.address()).unwrap().json();
    assert_eq!(exported["offsets"].as_array().unwrap().len(), 6);

    let mut seen = places(&Member::join(&node, "g", "m", &subscription).poll(0));
    seen.sort();
    assert_eq!(seen, ["later-1@0", "logs-a-1@0", "orders-1@0"]);
}

/// Imported offsets can be older than a partition, so the partitions that they lack are read from their start.
#[test]
fn offsets_can_be_set_for_some_partitions() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    send(&node, "PATCH", "/v1/topics/orders", &json!({"partitions": 2}));
    produce(&node, "orders", 0, 3);
    produce(&node, "orders", 1, 3);
    send(
        &node,
        "PUT",
        "/v1/groups/g/offsets",
        &json!({"offsets": [{"topic": "orders", "partition": 0, "next_offset": 1}]}),
    );
    assert_eq!(get(&node, "/v1/groups/g/lag").json()["records"], 5);
    let mut member = Member::join(&node, "g", "m", &json!({"topics": ["orders"], "offset_reset": "latest"}));
    let mut seen = places(&member.poll(25_000));
    seen.sort();
    assert_eq!(seen, ["orders-0@1", "orders-0@2", "orders-1@0", "orders-1@1", "orders-1@2"]);
}

/// A group without members has an added partition in its lag, its metrics, its export and its resets, and then reads
/// it.
#[test]
fn groups_without_members_know_added_partitions() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    let subscription = json!({"topics": ["orders"]});
    Member::join(&node, "left", "m", &subscription).leave();
    send(
        &node,
        "POST",
        "/v1/groups/reset/offsets/reset",
        &json!({"topics": ["orders"], "at": "latest", "dry_run": false}),
    );
    send(&node, "PATCH", "/v1/topics/orders", &json!({"partitions": 2}));
    produce(&node, "orders", 1, 2);

    for group in ["left", "reset"] {
        assert_eq!(get(&node, &format!("/v1/groups/{group}/lag")).json()["records"], 2, "{group}");
        let series = format!(r#"tidegate_group_lag_records{{group="{group}",topic="orders"}}"#);
        http::await_metric(node.address(), &series, 2).unwrap();

        let (_, exported, _) =
            tidegate_tests::process::run(&["group", "export", group, "--server", &node.url()]).unwrap();
        assert_eq!(exported, "orders,0,0\norders,1,0", "{group}");
        let plan = send(&node, "POST", &format!("/v1/groups/{group}/offsets/reset"), &json!({"at": "latest"}));
        assert_eq!(plan["offsets"][1]["expected_next_offset"], 0, "{group}");

        assert_eq!(
            places(&Member::join(&node, group, "m", &subscription).poll(0)),
            ["orders-1@0", "orders-1@1"],
            "{group}"
        );
    }
}

/// A topic that is created again between a reset and the first member is read from its start.
#[test]
fn topics_are_not_missed_after_a_reset() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    send(
        &node,
        "POST",
        "/v1/groups/g/offsets/reset",
        &json!({"topics": ["orders"], "at": "earliest", "dry_run": false}),
    );
    send(&node, "DELETE", "/v1/topics/orders", &json!({}));
    send(&node, "PUT", "/v1/topics/orders", &json!({"partitions": 1}));
    produce(&node, "orders", 0, 1);

    assert_eq!(places(&Member::join(&node, "g", "m", &json!({"topics": ["orders"]})).poll(0)), ["orders-0@0"]);
}

/// A running group can lose the offsets of a topic that it has dropped, but not those of a topic that it reads.
#[test]
fn offsets_of_a_dropped_topic_can_be_deleted() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    send(&node, "PUT", "/v1/topics/dropped", &json!({"partitions": 2}));
    Member::join(&node, "g", "m", &json!({"topics": ["orders", "dropped"]})).leave();
    Member::join(&node, "g", "m", &json!({"topic_regex": "ord.*"}));
    produce(&node, "dropped", 1, 5);
    produce(&node, "orders", 0, 1);
    let series = r#"tidegate_group_lag_records{group="g",topic="dropped"}"#;
    http::await_metric(node.address(), series, 5).unwrap();

    for (target, status) in [
        ("g/offsets?topic=orders", 409),
        ("g/offsets?topic=unknown", 404),
        ("unknown/offsets?topic=dropped", 404),
        ("g/offsets", 400),
        ("g/offsets?topic=dropped", 204),
        ("g/offsets?topic=dropped", 204),
    ] {
        let response = Request::new("DELETE", &format!("/v1/groups/{target}")).send(node.address()).unwrap();
        assert_eq!(response.status, status, "{target}: {}", response.text());
    }
    assert!(!get(&node, "/metrics").text().contains(series));

    node.kill().unwrap();
    let node = Process::start(data.path()).unwrap();
    assert_eq!(get(&node, "/v1/groups/g/lag").json()["records"], 1);
}

/// Replays and empties the journal of a node that does not run.
pub(crate) fn empty_journal(data: &std::path::Path) {
    Store::open(Arc::new(RealIo), data, NodeId::new(1), uuid::Uuid::nil()).unwrap();
}

/// Flips a bit in the first segment of a partition, within `text`. The journal is emptied first, because a start would
/// repair the segment.
pub(crate) fn damage(data: &std::path::Path, partition: &str, text: &str) {
    empty_journal(data);
    let path = data.join(partition).join("00000000000000000000.log");
    let mut bytes = std::fs::read(&path).unwrap();
    let at = bytes.windows(text.len()).position(|bytes| bytes == text.as_bytes()).unwrap();
    bytes[at] ^= 0x10;
    std::fs::write(&path, bytes).unwrap();
}

/// A closed partition has an unknown lag. After a repair has cut its log, new records take offsets that groups have
/// committed. The groups read them: from a cursor, from a commit by hand, and from their start at the end.
#[test]
fn records_that_replace_lost_ones_are_read() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    for number in 0..6 {
        send(&node, "POST", "/v1/topics/orders/records", &json!({"records": [{"text": format!("record {number}")}]}));
    }
    let mut member = Member::join(&node, "cursor", "m", &json!({"topics": ["orders"], "offset_reset": "earliest"}));
    member.poll(0);
    let cursor = member.poll(0)["cursor"].clone();
    Member::join(&node, "latest", "m", &json!({"topics": ["orders"]})).leave();
    send(
        &node,
        "PUT",
        "/v1/groups/by-hand/offsets",
        &json!({"offsets": [{"topic": "orders", "partition": 0, "next_offset": 6}]}),
    );
    node.kill().unwrap();
    damage(data.path(), "orders-0", "record 3");

    let lag = |node: &Process, group: &str| {
        Request::get(&format!("/v1/groups/{group}/lag")).send(node.address()).unwrap().json()
    };
    let node = Process::start(data.path()).unwrap();
    let unknown = json!({"records": 0, "unavailable_partitions": 1, "partitions": [{"topic": "orders", "partition": 0, "next_offset": 6}]});
    assert_eq!(lag(&node, "by-hand"), unknown);
    node.kill().unwrap();
    assert_eq!(
        tidegate_tests::process::run(&["log", "repair", data.path().to_str().unwrap(), "--yes"]).unwrap().0,
        Some(0)
    );
    let node = Process::start(data.path()).unwrap();
    produce(&node, "orders", 0, 2);
    node.kill().unwrap();

    let node = Process::start(data.path()).unwrap();
    let polled = send(&node, "POST", "/v1/groups/cursor/members/m/poll", &json!({"cursor": cursor, "max_wait_ms": 0}));
    assert_eq!(places(&polled), ["orders-0@3", "orders-0@4"]);
    send(&node, "POST", "/v1/groups/cursor/members/m/leave", &json!({"cursor": polled["cursor"]}));
    produce(&node, "orders", 0, 2);
    for (group, unread) in [("cursor", 2), ("latest", 4), ("by-hand", 4)] {
        assert_eq!(lag(&node, group)["records"], unread, "{group}");
        assert_eq!(
            places(&Member::join(&node, group, "m", &json!({"topics": ["orders"]})).poll(0)).len(),
            unread,
            "{group}"
        );
    }
}

/// If the state of some groups cannot be read, there is no list that lacks them.
#[test]
fn lists_of_groups_are_complete() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    Member::join(&node, "my-group", "m", &json!({"topics": ["orders"]})).leave();
    node.kill().unwrap();
    damage(data.path(), "__consumer_offsets-12", "my-group");
    let node = Process::start(data.path()).unwrap();
    assert_eq!(Request::get("/v1/groups").send(node.address()).unwrap().code(), "corrupt-log");
}

/// A reset returns a plan and changes nothing, unless the request says so. New offsets stay within the partition.
#[test]
fn resets_are_planned() {
    let data = tempfile::tempdir().unwrap();
    let node = start(&data);
    let records: Vec<_> = (0..10).map(|number| json!({"value": 1, "timestamp": 1_000 * number})).collect();
    send(&node, "POST", "/v1/topics/orders/records", &json!({"records": records}));
    send(&node, "POST", "/v1/topics/orders/partitions/0/trim", &json!({"before_offset": 2}));
    let reset = |body: &Value| send(&node, "POST", "/v1/groups/g/offsets/reset", body);
    assert_eq!(reset(&json!({"topics": ["orders"], "offset": 5, "dry_run": false}))["applied"], true);
    for (body, after) in [
        (json!({"at": "earliest"}), 2),
        (json!({"at": "latest"}), 10),
        (json!({"offset": 0}), 2),
        (json!({"offset": 50}), 10),
        (json!({"timestamp": 6_500}), 7),
        (json!({"timestamp": 99_000}), 10),
        (json!({"tail": 1}), 9),
        (json!({"shift_by": 3}), 8),
        (json!({"shift_by": -40}), 2),
    ] {
        let change = json!({"topic": "orders", "partition": 0, "expected_next_offset": 5, "next_offset": after});
        assert_eq!(reset(&body), json!({"applied": false, "offsets": [change]}), "{body}");
    }
    let plan = json!({"offsets": reset(&json!({"shift_by": -1}))["offsets"]});
    for _ in 0..2 {
        send(&node, "PUT", "/v1/groups/g/offsets", &plan);
    }
    assert_eq!(
        Request::get("/v1/groups/g/offsets").send(node.address()).unwrap().json()["offsets"][0]["next_offset"],
        4
    );
}
