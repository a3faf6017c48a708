//! A node loses the directory of a partition, or its list of leader epochs is wrong.

use std::fs;
use std::path::PathBuf;

use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_tests::http::metric;
use tidegate_tests::nodes::Nodes;

use super::{fault, must, place, shift, values, write};

fn stop(nodes: &mut Nodes, node: u8) {
    nodes.signal(node, Signal::TERM).unwrap();
    nodes.ended(node).unwrap();
}

fn epochs_file(nodes: &Nodes, node: u8, topic: &str) -> PathBuf {
    nodes.data(node).join(format!("{topic}-0/leader-epoch-checkpoint"))
}

fn segment(nodes: &Nodes, node: u8, topic: &str) -> Option<Vec<u8>> {
    fs::read(nodes.data(node).join(format!("{topic}-0/00000000000000000000.log"))).ok()
}

/// Replaces the last entry of a list of epochs.
fn change_last_epoch(nodes: &Nodes, node: u8, topic: &str, change: impl FnOnce(u64, u64) -> String) {
    let path = epochs_file(nodes, node, topic);
    let text = fs::read_to_string(&path).unwrap();
    let (before, last) = text.trim_end().rsplit_once('\n').unwrap();
    let (epoch, start) = last.split_once(' ').unwrap();
    fs::write(path, format!("{before}\n{}\n", change(epoch.parse().unwrap(), start.parse().unwrap()))).unwrap();
}

/// Node 1 dies as the leader, with a record that nobody has copied. When it returns, node 2 leads with a wrong list of
/// epochs.
#[test]
fn wrong_epochs_of_a_leader_make_no_replicas_differ() {
    const TOPICS: [&str; 3] = ["late", "early", "lost"];
    // Node 1 takes records without the others until its session ends.
    let mut nodes = Nodes::new(3).unwrap().with_long_sessions();
    nodes.start_all().unwrap();
    for topic in TOPICS {
        place(&nodes, topic, &[&[1, 2, 3]], &json!({}));
        (0..2).for_each(|n| write(&nodes, 1, topic, &json!(n)));
    }

    // Otherwise node 2 could be fenced, and would later not form a majority with node 3.
    nodes.signal(3, rustix::process::Signal::STOP).unwrap();
    nodes.kill(2).unwrap();
    nodes.kill(3).unwrap();
    for topic in TOPICS {
        let target = format!("/v1/topics/{topic}/partitions/0/records?acks=leader");
        must(&nodes, 1, "POST", &target, &json!({"records": [{"value": "not copied"}]}));
    }
    nodes.kill(1).unwrap();
    nodes.start(2).unwrap();
    nodes.start(3).unwrap();
    for topic in TOPICS {
        (2..5).for_each(|n| write(&nodes, 3, topic, &json!(n)));
    }

    stop(&mut nodes, 2);
    change_last_epoch(&nodes, 2, "late", |epoch, start| format!("{epoch} {}", start + 1));
    change_last_epoch(&nodes, 2, "early", |epoch, start| format!("{epoch} {}", start - 1));
    fs::remove_file(epochs_file(&nodes, 2, "lost")).unwrap();
    nodes.start(2).unwrap();
    must(&nodes, 3, "POST", "/v1/nodes/3/drain", &Value::Null);
    for topic in TOPICS {
        nodes.shows(3, &format!("/v1/topics/{topic}"), |topic| topic["partitions"][0]["leader"] == 2).unwrap();
    }

    nodes.start(1).unwrap();
    nodes.shows(1, "/readyz", |_| true).unwrap();
    nodes.shows(1, "/v1/cluster", |cluster| cluster["under_replicated_partitions"] == 0).unwrap();
    must(&nodes, 3, "POST", "/v1/nodes/3/undrain", &Value::Null);
    for topic in TOPICS {
        shift(&nodes, topic, &[&[1, 2, 3]]);
        assert_eq!(values(&nodes, 1, topic), [0, 1, 2, 3, 4], "{topic}");
    }
}

/// The last epoch of a follower's list is one that has not begun, with and without records. Or the list is an older
/// one.
#[test]
fn a_follower_with_wrong_epochs_gets_in_sync() {
    const TOPICS: [&str; 3] = ["future", "empty", "older"];
    let mut nodes = Nodes::running(3).unwrap();
    let mut older = Vec::new();
    for topic in TOPICS {
        place(&nodes, topic, &[&[1, 2, 3]], &json!({}));
        write(&nodes, 1, topic, &json!(0));
        older = fs::read(epochs_file(&nodes, 3, topic)).unwrap();
        shift(&nodes, topic, &[&[2, 1, 3]]);
        (1..3).for_each(|n| write(&nodes, 2, topic, &json!(n)));
    }

    stop(&mut nodes, 3);
    change_last_epoch(&nodes, 3, "future", |_, start| format!("99 {start}"));
    let text = fs::read_to_string(epochs_file(&nodes, 3, "empty")).unwrap();
    let entries: Vec<_> = text.lines().skip(2).chain(["99 3"]).collect();
    fs::write(epochs_file(&nodes, 3, "empty"), format!("0\n{}\n{}\n", entries.len(), entries.join("\n"))).unwrap();
    fs::write(epochs_file(&nodes, 3, "older"), older).unwrap();

    nodes.start_all().unwrap();
    for topic in TOPICS {
        shift(&nodes, topic, &[&[3, 1, 2]]);
        assert_eq!(values(&nodes, 3, topic), [0, 1, 2], "{topic}");
    }
}

/// The steps of the guide: the operator removes the file, and the node reads the epochs from the log.
#[test]
fn the_only_replica_in_sync_has_wrong_epochs() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[2, 1]], &json!({"min.insync.replicas": "1"}));
    write(&nodes, 2, "t", &json!(0));
    nodes.kill(2).unwrap();
    (1..3).for_each(|n| write(&nodes, 1, "t", &json!(n)));

    nodes.kill(1).unwrap();
    change_last_epoch(&nodes, 1, "t", |epoch, start| format!("{epoch} {}", start + 1));
    nodes.start(1).unwrap();
    nodes.start(2).unwrap();
    assert_eq!(fault(&nodes, 3, "replica-damaged")["node_id"], 1);

    stop(&mut nodes, 1);
    fs::remove_file(epochs_file(&nodes, 1, "t")).unwrap();
    nodes.start(1).unwrap();
    nodes.healthy().unwrap();
    shift(&nodes, "t", &[&[2, 1]]);
    assert_eq!(values(&nodes, 2, "t"), [0, 1, 2]);
}

/// The remaining batches do not show where the epochs of a compacted log begin.
#[test]
fn a_compacted_log_without_its_epochs_is_re_replicated() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("log.cleaner.backoff.ms", "100").start_all().unwrap();
    place(
        &nodes,
        "t",
        &[&[1, 2, 3]],
        &json!({"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"}),
    );
    let is_compacted = || {
        must(&nodes, 1, "POST", "/v1/topics/t/records", &json!({"records": [{"key": "k", "value": 1}]}));
        nodes.log(3).contains("compacted partition=t-0").then_some(())
    };
    nodes.until("node 3 has compacted the log", is_compacted).unwrap();

    stop(&mut nodes, 3);
    fs::remove_file(epochs_file(&nodes, 3, "t")).unwrap();
    nodes.start_all().unwrap();
    let is_discarded =
        || metric(nodes.at.client(3), "tidegate_replicas_discarded_total").ok().filter(|count| *count >= 1.0);
    nodes.until("the replica is given up", is_discarded).unwrap();
    nodes.healthy().unwrap();
}

/// The journal has records of both partitions.
#[test]
fn a_killed_follower_copies_its_lost_directories() {
    const TOPICS: [&str; 2] = ["removed", "emptied"];
    let mut nodes = Nodes::running(3).unwrap();
    for topic in TOPICS {
        place(&nodes, topic, &[&[1, 2, 3]], &json!({}));
    }
    for n in 0..5 {
        TOPICS.iter().for_each(|topic| write(&nodes, 1, topic, &json!(n)));
    }

    nodes.kill(3).unwrap();
    TOPICS.iter().for_each(|topic| fs::remove_dir_all(nodes.data(3).join(format!("{topic}-0"))).unwrap());
    fs::create_dir(nodes.data(3).join("emptied-0")).unwrap();
    nodes.start_all().unwrap();
    for topic in TOPICS {
        nodes.until("the log is copied", || segment(&nodes, 3, topic).filter(|bytes| !bytes.is_empty())).unwrap();
        shift(&nodes, topic, &[&[3, 1, 2]]);
        assert_eq!(values(&nodes, 3, topic), [0, 1, 2, 3, 4], "{topic}");
    }
}

/// Neither the journal nor a saved offset shows that the logs had a record.
#[test]
fn a_lost_only_replica_does_not_begin_again() {
    const TOPICS: [&str; 2] = ["removed", "emptied"];
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("journal.bytes", "0").start_all().unwrap();
    TOPICS.iter().for_each(|topic| place(&nodes, topic, &[&[3]], &json!({})));
    TOPICS.iter().for_each(|topic| write(&nodes, 3, topic, &json!(0)));

    nodes.kill(3).unwrap();
    fs::remove_dir_all(nodes.data(3).join("removed-0")).unwrap();
    fs::write(nodes.data(3).join("emptied-0/00000000000000000000.log"), "").unwrap();
    nodes.start(3).unwrap();
    nodes.shows(3, "/readyz", |_| true).unwrap();

    for topic in TOPICS {
        let target = format!("/v1/topics/{topic}/partitions/0/records?timeout_ms=300");
        let response = nodes.at.call(3, "POST", &target, &json!({"records": [{"value": 1}]})).unwrap();
        assert!(response.status >= 500, "{topic}: {}", response.text());
    }
    let has_fault = |cluster: &Value, topic: &str, code: &str| {
        cluster["health"]["faults"]
            .as_array()
            .is_some_and(|faults| faults.iter().any(|it| it["topic"] == topic && it["code"] == code))
    };
    nodes
        .shows(3, "/v1/cluster", |it| {
            has_fault(it, "removed", "no-leader") && has_fault(it, "emptied", "partition-offline")
        })
        .unwrap();
}
