//! What readers in a cluster receive when the log that their cursor refers to has changed.

use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_tests::guarded::Caller;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process;

use super::{place, shift, write};
use crate::live::history::{remove_a_tombstone, table_config, until_removed, without_other};

/// The replica that has removed the tombstone is gone. Its successor knows of the removal, and so do the nodes without
/// a replica.
#[test]
fn all_nodes_know_of_a_removed_tombstone() {
    let mut nodes = Nodes::new(3).unwrap().with_long_sessions();
    nodes.set(1, "log.cleaner.backoff.ms", "20").start_all().unwrap();
    place(&nodes, "t", &[&[1]], &table_config());
    let caller = |node| Caller::anonymous(nodes.at.client(node));
    caller(1).write(0, "gone other").unwrap();
    let away = caller(3).stream("at=state").unwrap().end();

    remove_a_tombstone(&caller(1));
    shift(&nodes, "t", &[&[2]]);
    for node in 1..=3 {
        let resumed = nodes.until("the stream is read", || caller(node).stream(&away).ok()).unwrap();
        assert_eq!(without_other(resumed.events), ["compaction 0: 2 to 2"], "node {node}");
    }
}

/// Node 2 never compacts, so it has a deleted value. A reader that gets the value there must find its tombstone on
/// node 1.
#[test]
fn no_replica_has_a_value_whose_tombstone_is_removed() {
    let mut nodes = Nodes::new(3).unwrap().with_long_sessions();
    nodes.set(1, "log.cleaner.backoff.ms", "20").set(2, "log.cleaner.backoff.ms", "3600000").start_all().unwrap();
    let mut config = table_config();
    config["min.insync.replicas"] = json!("1");
    place(&nodes, "t", &[&[1, 2]], &config);
    let leader = Caller::anonymous(nodes.at.client(1));
    let send = |record| {
        leader.must("POST", "/v1/topics/t/records", &json!({"records": [record]})).unwrap()["results"][0]["offset"]
            .take()
    };
    leader.write(0, "gone").unwrap();
    let tombstone = send(json!({"key": "gone", "tombstone": true}));

    for _ in 0..3 {
        until_removed(&leader, &send(json!({"key": "other", "value": "other"})));
    }
    assert_eq!(without_other(leader.stream("at=earliest").unwrap().events), ["null"]);

    // Node 2 misses no record: the segment for the next compaction is written before it stops.
    let set_ratio =
        |ratio| leader.must("PATCH", "/v1/topics/t", &json!({"config": {"min.cleanable.dirty.ratio": ratio}}));
    set_ratio("1").unwrap();
    for _ in 0..3 {
        std::thread::sleep(Duration::from_millis(30));
        leader.write(0, "other").unwrap();
    }
    nodes.signal(2, Signal::TERM).unwrap();
    nodes.ended(2).unwrap();

    // An offline replica holds no tombstone back.
    set_ratio("0").unwrap();
    let is_removed = || {
        let response =
            leader.call("GET", &format!("/v1/topics/t/partitions/0/records/{tombstone}"), &Value::Null).ok()?;
        (response.status == 404).then_some(())
    };
    nodes.until("the tombstone is removed", is_removed).unwrap();

    nodes.start_all().unwrap();
    shift(&nodes, "t", &[&[2]]);
    let read = nodes.until("the stream is read", || leader.stream("at=earliest").ok()).unwrap();
    assert_eq!(without_other(read.events), [""; 0]);
}

/// Node 2 has compacted the tombstone, so it has no deleted value.
#[test]
fn a_replica_that_has_compacted_is_not_re_replicated() {
    let mut nodes = Nodes::new(3).unwrap().with_long_sessions();
    nodes.set_all("log.cleaner.backoff.ms", "20").start_all().unwrap();
    place(&nodes, "t", &[&[1, 2]], &table_config());
    let leader = Caller::anonymous(nodes.at.client(1));
    leader.write(0, "gone other").unwrap();
    remove_a_tombstone(&leader);

    nodes.signal(2, Signal::TERM).unwrap();
    nodes.ended(2).unwrap();
    nodes.start_all().unwrap();
    shift(&nodes, "t", &[&[2]]);
    assert!(!nodes.log(2).contains("re-replicating"));
}

/// All nodes are lost, and an older copy of one goes on. The reader has seen epochs that the copy does not know.
#[test]
fn a_recovery_from_an_older_copy_is_a_gap() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[3]], &json!({}));
    write(&nodes, 3, "t", &json!("kept"));
    nodes.snapshot(3).unwrap();

    shift(&nodes, "t", &[&[1]]);
    write(&nodes, 1, "t", &json!("lost"));
    let reader = Caller::anonymous(nodes.at.client(3));
    let away = nodes.until("the stream is read", || reader.stream("").ok()).unwrap().end();

    nodes.kill_all().unwrap();
    nodes.restore(3).unwrap();
    let (code, ..) = process::run(&["log", "repair", "--quorum", nodes.data(3).to_str().unwrap(), "--yes"]).unwrap();
    assert_eq!(code, Some(0));
    nodes.start(3).unwrap();
    write(&nodes, 3, "t", &json!("new"));

    let resumed = nodes.until("the stream is read", || reader.stream(&away).ok()).unwrap();
    assert!(resumed.events[0].starts_with("truncation") && resumed.events[1] == "new", "{resumed:?}");
}
