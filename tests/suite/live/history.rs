//! Every kind of reader is notified when the log that its position refers to has changed (see
//! `docs/decisions/cursors-and-streams.md`).

use std::time::{Duration, Instant};

use tidegate_tests::process::{self, copy_directory};
use tidegate_tests::reading::events;

use super::*;

/// The configs of a topic whose tombstones are removed by the second compaction.
fn table_config() -> Value {
    json!({"cleanup.policy": "compact", "segment.ms": "20", "delete.retention.ms": "0", "min.cleanable.dirty.ratio": "0"})
}

/// A node whose topic `t` is such a topic, with the keys `gone` and `other`.
pub(crate) fn table() -> Site {
    let site = Site::with(1, &[("TIDEGATE_LOG_CLEANER_BACKOFF_MS", "20")]);
    site.call("PATCH", "/v1/topics/t", &json!({"config": table_config()}));
    site.caller().write(0, "gone other").unwrap();
    site
}

/// Writes the key `other` until compaction has removed the record at `offset`.
fn until_removed(caller: &Caller, offset: &Value) {
    let begun = Instant::now();
    while caller.call("GET", &format!("/v1/topics/t/partitions/0/records/{offset}"), &Value::Null).unwrap().status
        != 404
    {
        assert!(begun.elapsed() < Duration::from_secs(90), "offset {offset} is still there");
        caller.write(0, "other").unwrap();
    }
}

/// Deletes the key `gone`, and waits until its tombstone is removed.
pub(crate) fn remove_a_tombstone(caller: &Caller) {
    let written =
        caller.must("POST", "/v1/topics/t/records", &json!({"records": [{"key": "gone", "tombstone": true}]})).unwrap();
    until_removed(caller, &written["results"][0]["offset"]);
}

pub(crate) fn without_other(mut events: Vec<String>) -> Vec<String> {
    events.retain(|event| event != "other");
    events
}

/// The status, reason and next offset of a fetch.
pub(crate) fn fetch(site: &Site, query: &str) -> Value {
    let response = site.get(&format!("/v1/topics/t/partitions/0/records?{query}"));
    json!([response["status"], response["reason"], response["next_offset"]])
}

/// The first gap of a member on a socket. No record may come before it.
fn gap_of_socket_member(site: &Site, group: &str) -> Vec<String> {
    let mut socket = site.socket();
    ask(&mut socket, &json!({"op": "join", "sub": 1, "group": group, "member_id": "m", "topics": ["t"]}), "ok");
    expect(&mut socket, "assign");
    events(&expect(&mut socket, "gap"))
}

/// A tombstone is written and removed while its readers are away, or have no credit. Each gets one gap, also after a
/// restart.
#[test]
fn a_removed_tombstone_is_a_gap() {
    const GAP: [&str; 1] = ["compaction 0: 2 to 2"];
    let mut site = table();
    let away = site.caller().stream("at=state").unwrap().end();
    let mut slow = site.subscribe(&json!({"credit": {"records": 0}}));
    for group in ["polls", "socket"] {
        site.caller().consume(group).unwrap();
    }

    remove_a_tombstone(&site.caller());
    assert_eq!(events(&ask(&mut slow, &json!({"op": "credit", "sub": 1, "records": 9}), "gap")), GAP);
    site.node.restart(site.data.path()).unwrap();

    let caller = site.caller();
    let gaps_after = |cursor: &String| without_other(caller.stream(&format!("cursor={cursor}")).unwrap().events);
    let resumed = caller.stream(&away).unwrap();
    assert_eq!(without_other(resumed.events), GAP);
    assert_eq!(gaps_after(&resumed.cursors[0]), GAP, "the frame before the gap leads to it");
    assert!(gaps_after(&resumed.cursors[1]).is_empty(), "the gap is reported once");
    assert_eq!(fetch(&site, &away), json!([416, "compacted", 2]));
    assert_eq!(without_other(caller.consume("polls").unwrap()), GAP);
    assert_eq!(gap_of_socket_member(&site, "socket"), GAP);
}

/// A topic becomes compacted. No later record replaces those without a key.
#[test]
fn removed_records_without_a_key_are_a_gap() {
    let site = Site::with(1, &[("TIDEGATE_LOG_CLEANER_BACKOFF_MS", "20")]);
    let away = site.caller().stream("").unwrap().end();
    site.fill(0, 1);
    site.call("PATCH", "/v1/topics/t", &json!({"config": table_config()}));
    until_removed(&site.caller(), &json!(0));

    assert_eq!(without_other(site.caller().stream(&away).unwrap().events), ["compaction 0: 0 to 0"]);
}

/// Values that later ones have replaced are no gap. Neither are tombstones that were removed before a reader began.
#[test]
fn other_compaction_is_no_gap() {
    let site = table();
    let caller = site.caller();
    let away = caller.stream("at=state").unwrap().end();
    caller.write(0, "other early").unwrap();
    until_removed(&caller, &json!(2));
    assert_eq!(without_other(caller.stream(&away).unwrap().events), ["early"]);

    // This reader keeps the encoded value of the deleted key in the node's cache.
    let mut holder = site.subscribe(&json!({"from": {"at": "earliest"}, "credit": {"records": 1}}));
    assert_eq!(events(&expect(&mut holder, "records")), ["gone"]);
    remove_a_tombstone(&caller);

    for at in ["state", "earliest"] {
        let mut socket = site.subscribe(&json!({"from": {"at": at}, "credit": {"records": 1}}));
        let first = expect(&mut socket, "records");
        let rest = caller.stream(&format!("cursor={}", first["cursor"].as_str().unwrap())).unwrap();
        assert_eq!(without_other([events(&first), rest.events].concat()), ["early"], "{at}");
    }
    site.call("POST", "/v1/groups/new/offsets/reset", &json!({"topics": ["t"], "at": "earliest", "dry_run": false}));
    assert_eq!(without_other(caller.consume("new").unwrap()), ["early"]);
}

/// A repair removes records that were read, and others take their offsets.
#[test]
fn lost_records_are_a_gap() {
    const GAP: &str = "truncation 0: 3 to 1";
    let mut site = Site::new(1);
    site.caller().write(0, "first second third").unwrap();
    let away = site.caller().stream("").unwrap().end();
    for group in ["polls", "socket"] {
        site.caller().consume(group).unwrap();
    }
    let cached = ["records/1", "records?offset=1&max_records=1"].map(|path| {
        let request = Request::get(&format!("/v1/topics/t/partitions/0/{path}"));
        let tag = request.send(site.node.address()).unwrap().header("etag").unwrap().to_owned();
        request.header("if-none-match", tag)
    });

    site.node.kill().unwrap();
    crate::groups::starts::damage(site.data.path(), "t-0", "second");
    process::run(&["log", "repair", site.data.path().to_str().unwrap(), "--yes"]).unwrap();
    site.node = Process::start(site.data.path()).unwrap();
    site.caller().write(0, "x y z").unwrap();

    let seen = json!({
        "caches": cached.map(|request| request.send(site.node.address()).unwrap().status),
        "fetch": fetch(&site, &away),
        "offsets": site.get("/v1/groups/polls/offsets")["offsets"][0]["next_offset"],
        "export": process::run(&["group", "export", "polls", "--server", &site.node.url()]).map(|(_, out, _)| out).unwrap(),
        "polls": site.caller().consume("polls").unwrap(),
    });
    let polls = [GAP, "x", "y", "z"];
    assert_eq!(
        seen,
        json!({"caches": [200, 200], "fetch": [416, "truncated", 1], "offsets": 1, "export": "t,0,1", "polls": polls})
    );
    assert_eq!(gap_of_socket_member(&site, "socket"), [GAP]);
}

/// A sole node goes back to a copy of its directory. Its start must not use the epoch that the original has used after
/// the copy.
#[test]
fn an_older_copy_of_a_sole_node_is_a_gap() {
    let mut site = Site::new(1);
    site.caller().write(0, "kept").unwrap();
    site.node.kill().unwrap();
    let copy = tempfile::tempdir().unwrap();
    copy_directory(site.data.path(), copy.path());

    site.node = Process::start(site.data.path()).unwrap();
    site.caller().write(0, "lost").unwrap();
    let away = site.caller().stream("").unwrap().end();

    // Epochs count the seconds of the clock.
    std::thread::sleep(Duration::from_secs(1));
    site.node.restart(copy.path()).unwrap();
    site.caller().write(0, "x y").unwrap();
    assert_eq!(site.caller().stream(&away).unwrap().events, ["truncation 0: 2 to 1", "x", "y"]);
}

/// A new topic with the same name refuses the cursors of the old one.
#[test]
fn another_topic_refuses_the_cursor() {
    let site = Site::new(1);
    let away = site.caller().stream("").unwrap().end();
    site.call("DELETE", "/v1/topics/t", &Value::Null);
    site.call("PUT", "/v1/topics/t", &json!({}));

    assert!(site.caller().stream(&away).unwrap_err().to_string().contains("invalid-cursor"));
}
