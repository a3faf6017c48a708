//! Recovery when a node restarts with an old copy of its data directory, with corrupt data, or with a gap in its
//! history, and when a majority of the nodes is lost.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_tests::http::{Request, metric};
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process;

use super::{command, fault, must, others, place, shift, values, write};

fn write_all(nodes: &Nodes, node: u8, numbers: std::ops::Range<u64>) {
    numbers.for_each(|n| write(nodes, node, "t", &json!(n)));
}

/// The store generations that a node last saved. They are read from the write-ahead log of its metadata store.
fn saved_generations(nodes: &Nodes, node: u8) -> Option<BTreeMap<String, u64>> {
    let files = fs::read_dir(nodes.data(node).join("metadata")).ok()?.flatten().map(|entry| entry.path());
    let bytes =
        fs::read(files.filter(|path| path.extension().is_some_and(|extension| extension == "log")).max()?).ok()?;

    let text = String::from_utf8_lossy(&bytes);
    let start = text[..text.rfind(r#""count":"#)?].rfind('\u{1}')? + 1;
    let generations: BTreeMap<String, Value> =
        serde_json::Deserializer::from_str(&text[start..]).into_iter().next()?.ok()?;
    generations.into_iter().map(|(store, generation)| Some((store, generation["count"].as_u64()?))).collect()
}

/// The logs of the leader are put back from a copy. It starts with one other node, while the third stays away at first.
#[test]
fn older_logs_of_one_node_lose_nothing() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[1, 2, 3]], &json!({}));
    write_all(&nodes, 2, 0..3);
    nodes.snapshot(1).unwrap();
    nodes.healthy().unwrap();
    write_all(&nodes, 2, 3..10);
    nodes.same_metadata().unwrap();

    nodes.kill_all().unwrap();
    let store = nodes.data(1).join("metadata");
    let current_store = nodes.data(1).with_extension("metadata");
    fs::rename(&store, &current_store).unwrap();
    nodes.restore(1).unwrap();
    fs::remove_dir_all(&store).unwrap();
    fs::rename(&current_store, &store).unwrap();

    nodes.start(1).unwrap();
    nodes.start(2).unwrap();
    assert_eq!(values(&nodes, 1, "t"), (0..10).collect::<Vec<_>>());
    nodes.start_all().unwrap();
    shift(&nodes, "t", &[&[1, 2, 3]]);
    assert_eq!(values(&nodes, 1, "t"), (0..10).collect::<Vec<_>>());
}

/// The restored node led the partition and the quorum. The second node went down after the copy, and the metadata had
/// not changed in between. Only the third node has the later records, and it stays away at first.
#[test]
fn an_older_copy_of_one_node_loses_nothing() {
    let mut nodes = Nodes::new(3).unwrap();
    let restored = nodes.start_all().unwrap();
    let [second, third] = others(restored);
    place(&nodes, "t", &[&[restored, second, third]], &json!({}));
    write_all(&nodes, second, 0..3);
    nodes.snapshot(restored).unwrap();

    let copied = nodes
        .until("generations exist", || saved_generations(&nodes, restored).filter(|generations| generations.len() == 3))
        .unwrap();
    let is_later =
        |generations: &BTreeMap<_, _>| copied.iter().all(|(store, count)| generations.get(store) > Some(count));
    nodes.until("the second node has later counters", || saved_generations(&nodes, second).filter(is_later)).unwrap();
    nodes.kill(second).unwrap();
    write_all(&nodes, third, 3..10);
    must(&nodes, third, "PUT", "/v1/topics/later", &json!({"replication_factor": 1}));

    nodes.kill_all().unwrap();
    nodes.restore(restored).unwrap();
    nodes.start(restored).unwrap();
    nodes.start(second).unwrap();
    let why = format!("the metadata store of node {restored} is an older copy, so the election waits for node {third}");
    for node in [restored, second] {
        let says_why = || {
            nodes.at.call(node, "GET", "/readyz", &Value::Null).ok().filter(|response| response.text().contains(&why))
        };
        nodes.until("the node names the copy", says_why).unwrap();
    }

    // Without store generations, the election would begin 4.8 s after the start.
    let named_at = Instant::now();
    let has_waited = || {
        assert_eq!(nodes.at.call(second, "GET", "/readyz", &Value::Null).unwrap().code(), "starting");
        (named_at.elapsed() > Duration::from_secs(6)).then_some(())
    };
    nodes.until("the two have waited", has_waited).unwrap();

    nodes.start_all().unwrap();
    nodes.same_metadata().unwrap();
    must(&nodes, restored, "GET", "/v1/topics/later", &Value::Null);
    shift(&nodes, "t", &[&[restored, second, third]]);
    assert_eq!(values(&nodes, restored, "t"), (0..10).collect::<Vec<_>>());
}

/// All nodes are put back from copies of different times, so the latest one knows that both others are old.
#[test]
fn older_copies_of_all_nodes_elect_a_controller() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[1, 2, 3]], &json!({}));
    for node in 1..=3 {
        write(&nodes, node, "t", &json!(node));
        nodes.snapshot(node).unwrap();
        nodes.kill(node).unwrap();
        nodes.start_all().unwrap();
    }

    nodes.kill_all().unwrap();
    (1..=3).for_each(|node| nodes.restore(node).unwrap());
    nodes.start_all().unwrap();
    assert_eq!(values(&nodes, 1, "t"), [1, 2, 3]);
}

/// The older copy and a node that has missed the same changes are a majority. The third node starts a moment after
/// them.
#[test]
fn an_older_copy_and_a_lagging_voter_elect_no_controller() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[1, 2, 3]], &json!({}));
    write_all(&nodes, 1, 0..3);
    nodes.snapshot(2).unwrap();
    nodes.healthy().unwrap();
    nodes.kill(1).unwrap();
    write_all(&nodes, 2, 3..10);

    nodes.kill_all().unwrap();
    nodes.restore(2).unwrap();
    nodes.start_all().unwrap();
    assert_eq!(values(&nodes, 1, "t"), (0..10).collect::<Vec<_>>());
    nodes.same_metadata().unwrap();
}

/// The list of epochs of the first replica says that its last record is of a later epoch.
#[test]
fn a_wrong_epoch_wins_no_election() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[1, 2, 3]], &json!({}));
    write_all(&nodes, 1, 0..3);
    shift(&nodes, "t", &[&[2, 1, 3]]);
    shift(&nodes, "t", &[&[1, 2, 3]]);
    let epoch = must(&nodes, 1, "GET", "/v1/topics/t", &Value::Null)["partitions"][0]["leader_epoch"].take();

    nodes.kill_all().unwrap();
    fs::write(nodes.data(1).join("t-0/leader-epoch-checkpoint"), format!("0\n1\n{epoch} 0\n")).unwrap();
    nodes.start(1).unwrap();
    nodes.start(2).unwrap();
    assert_eq!(fault(&nodes, 2, "replica-damaged")["node_id"], 1);

    nodes.start_all().unwrap();
    write_all(&nodes, 1, 3..4);
    assert_eq!(values(&nodes, 1, "t"), [0, 1, 2, 3]);
}

/// The last batch of the leader has a later epoch than it was written in. A new replica does not take it.
#[test]
fn a_wrong_epoch_is_not_copied() {
    /// The position of the leader epoch in a batch.
    const EPOCH_AT: u64 = 12;
    let nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[1, 2]], &json!({}));
    write_all(&nodes, 1, 0..1);
    shift(&nodes, "t", &[&[2, 1]]);
    shift(&nodes, "t", &[&[1, 2]]);

    let epoch = must(&nodes, 1, "GET", "/v1/topics/t", &Value::Null)["partitions"][0]["leader_epoch"].as_u64().unwrap();
    let segment = |node| nodes.data(node).join("t-0/00000000000000000000.log");
    let file = fs::File::options().write(true).open(segment(1)).unwrap();
    file.write_all_at(&u32::try_from(epoch).unwrap().to_be_bytes(), EPOCH_AT).unwrap();

    shift(&nodes, "t", &[&[1, 2, 3]]);
    assert_eq!(fs::read(segment(3)).unwrap()[..16], fs::read(segment(2)).unwrap()[..16]);
}

/// Node 3 stops at the end of an epoch. Compaction removes the records on both sides of that end, and node 4 copies the
/// log and leads.
#[test]
fn a_copy_of_a_compacted_log_knows_where_epochs_end() {
    let mut nodes = Nodes::new(4).unwrap();
    nodes.set_all("log.cleaner.backoff.ms", "100").start_all().unwrap();
    let config = json!({"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "min.insync.replicas": "1"});
    place(&nodes, "t", &[&[3, 1]], &config);
    let send =
        |nodes: &Nodes| must(nodes, 1, "POST", "/v1/topics/t/records", &json!({"records": [{"key": "k", "value": 1}]}));
    (0..3).for_each(|_| _ = send(&nodes));
    nodes.signal(3, Signal::TERM).unwrap();
    nodes.ended(3).unwrap();

    // Compaction keeps the last batch of a segment, so the border must be within one.
    (0..3).for_each(|_| _ = send(&nodes));
    must(&nodes, 1, "PATCH", "/v1/topics/t", &json!({"config": {"segment.ms": "100"}}));
    let is_compacted = || {
        send(&nodes);
        must(&nodes, 1, "GET", "/v1/topics/t/partitions/0/records?offset=0", &Value::Null)["records"][0]["offset"]
            .as_u64()
            .filter(|it| *it > 4)
    };
    nodes.until("the border is compacted", is_compacted).unwrap();
    must(
        &nodes,
        1,
        "POST",
        "/v1/reassignments",
        &json!({"partitions": [{"topic": "t", "partition": 0, "replicas": [4, 3]}]}),
    );
    nodes
        .shows(1, "/v1/topics/t", |topic| {
            topic["partitions"][0]["in_sync_replicas"].as_array().is_some_and(|it| it.len() == 2)
        })
        .unwrap();
    must(&nodes, 1, "POST", "/v1/nodes/1/drain", &Value::Null);
    nodes.shows(1, "/v1/topics/t", |topic| topic["partitions"][0]["leader"] == 4).unwrap();
    must(&nodes, 1, "POST", "/v1/nodes/1/undrain", &Value::Null);

    nodes.start_all().unwrap();
    nodes.shows(1, "/v1/topics/t", |topic| topic["partitions"][0]["replicas"] == json!([4, 3])).unwrap();
}

/// The controller stays up, and finds that a follower has lost entries which it had acknowledged.
#[test]
fn an_older_copy_of_a_follower_ends_no_other_node() {
    let mut nodes = Nodes::new(3).unwrap();
    let [restored, other] = others(nodes.start_all().unwrap());
    nodes.snapshot(restored).unwrap();
    place(&nodes, "t", &[&[restored, other]], &json!({}));
    write_all(&nodes, other, 0..3);

    nodes.kill(restored).unwrap();
    nodes.restore(restored).unwrap();
    nodes.start_all().unwrap();
    nodes.same_metadata().unwrap();
    shift(&nodes, "t", &[&[restored, other]]);
    assert_eq!(values(&nodes, restored, "t"), [0, 1, 2]);
}

/// One restarted replica of two does not lead on its own word. Health names the other node, and a person can go on
/// without it.
#[test]
fn one_restarted_replica_waits_for_a_second_replica() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[1, 2]], &json!({}));
    write_all(&nodes, 1, 0..3);
    nodes.kill_all().unwrap();
    nodes.start(1).unwrap();
    nodes.start(3).unwrap();
    nodes
        .until("health names node 2", || {
            (fault(&nodes, 3, "no-leader")["detail"] == "the leader election waits for node 2").then_some(())
        })
        .unwrap();
    let refused = nodes.at.call(
        3,
        "POST",
        "/v1/topics/t/records?acks=leader&timeout_ms=2000",
        &json!({"records": [{"value": 3}]}),
    );
    assert_eq!(refused.unwrap().code(), "leader-unavailable");

    assert_eq!(command(&nodes, 3, "partition elect t 0 --unclean").0, 0);
    nodes.start_all().unwrap();
    assert_eq!(values(&nodes, 3, "t"), [0, 1, 2]);
}

/// The leader's damage is found by a read, and a follower's by the scan. Both replicas are re-replicated.
#[test]
fn wrong_bytes_are_repaired() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set(2, "log.scan.backoff.ms", "100").start_all().unwrap();
    place(&nodes, "t", &[&[1, 2, 3]], &json!({}));
    let written: Vec<_> = (0..10).map(|n| json!(format!("value-{n}"))).collect();
    written.iter().for_each(|value| write(&nodes, 1, "t", value));

    for node in [1, 2] {
        let segment = nodes.data(node).join("t-0/00000000000000000000.log");
        let find = || fs::read(&segment).ok()?.windows(7).position(|bytes| bytes == b"value-5");
        let position = nodes.until("the record is in its segment", find).unwrap();
        fs::File::options().write(true).open(&segment).unwrap().write_all_at(b"V", position as u64).unwrap();

        if node == 1 {
            let page = must(&nodes, 1, "GET", "/v1/topics/t/partitions/0/records?offset=0", &Value::Null);
            assert_eq!(page["records"][5]["value"], "value-5");
        }
        let is_discarded =
            || metric(nodes.at.client(node), "tidegate_replicas_discarded_total").ok().filter(|count| *count >= 1.0);
        nodes.until("the replica is given up", is_discarded).unwrap();
        nodes.until("the record is whole again", find).unwrap();
        nodes.healthy().unwrap();
    }
    shift(&nodes, "t", &[&[2, 1, 3]]);
    assert_eq!(values(&nodes, 2, "t"), written);
}

/// The leader removes a value and its tombstone while a follower is down.
#[test]
fn a_replica_that_has_missed_a_tombstone_forgets_the_key() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("log.cleaner.backoff.ms", "100").start_all().unwrap();
    let config = json!({"cleanup.policy": "compact", "delete.retention.ms": "1", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"});
    place(&nodes, "t", &[&[1, 2, 3]], &config);
    let send =
        |nodes: &Nodes, record: Value| must(nodes, 1, "POST", "/v1/topics/t/records", &json!({"records": [record]}));
    let has_key = |nodes: &Nodes, node| {
        must(nodes, node, "GET", "/v1/topics/t/partitions/0/records?offset=0", &Value::Null)
            .to_string()
            .contains("anna")
    };
    send(&nodes, json!({"key": "anna", "value": "secret"}));

    nodes.signal(3, Signal::TERM).unwrap();
    nodes.ended(3).unwrap();
    send(&nodes, json!({"key": "anna", "tombstone": true}));
    let is_gone = || {
        send(&nodes, json!({"key": "other", "value": 1}));
        (!has_key(&nodes, 1)).then_some(())
    };
    nodes.until("the tombstone is removed", is_gone).unwrap();

    nodes.start_all().unwrap();
    shift(&nodes, "t", &[&[3, 1, 2]]);
    assert!(!has_key(&nodes, 3));
}

/// The batch of the first request is deleted before the partition moves.
#[test]
fn a_new_replica_knows_the_idempotency_keys_of_its_leader() {
    let nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[1]], &json!({}));
    let request = Request::json("/v1/topics/t/records", json!({"records": [{"value": 1}]}).to_string())
        .header("idempotency-key", "k");
    let send = || {
        nodes
            .until("it is written", || request.send(nodes.at.client(3)).ok().filter(|response| response.status == 200))
            .unwrap()
    };
    send();

    must(&nodes, 1, "POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 1}));
    shift(&nodes, "t", &[&[2]]);
    send();
    assert_eq!(must(&nodes, 2, "GET", "/v1/topics/t", &Value::Null)["partitions"][0]["latest_offset"], 1);
}

/// Each request is sent again after each change, in each form of body. The records with keys spread over all
/// partitions.
#[test]
fn added_partitions_repeat_no_request() {
    let nodes = Nodes::running(3).unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 2}));
    let keyed = Vec::from_iter((0..7).map(|key| json!({"key": key.to_string(), "value": 1})));
    let forms = [
        Request::json("/v1/topics/t/records", json!({"records": keyed}).to_string()),
        Request::json("/v1/topics/t/raw", "1"),
        Request::json("/v1/topics/t/values", "[1]"),
        Request::new("POST", "/v1/topics/t/values").header("content-type", "application/x-ndjson").body("1\n"),
    ];

    for (round, partitions) in (1..).zip([2, 3, 7]) {
        must(&nodes, 1, "PATCH", "/v1/topics/t", &json!({"partitions": partitions}));
        for (key, (form, request)) in
            (0..5 * round).flat_map(|key| forms.iter().enumerate().map(move |form| (key, form)))
        {
            let request = request.clone().header("idempotency-key", format!("{form}-{key}"));
            let send = || request.send(nodes.at.client(round)).ok().filter(|response| response.status == 200);
            nodes.until("it is written", send).unwrap();
        }

        let topic = must(&nodes, round, "GET", "/v1/topics/t", &Value::Null);
        let written: u64 =
            topic["partitions"].as_array().unwrap().iter().map(|it| it["latest_offset"].as_u64().unwrap()).sum();
        assert_eq!(written, 50 * u64::from(round));
    }
}

/// Two of three nodes are lost. The third goes on alone with its records, and the others join it with empty
/// directories.
#[test]
fn one_node_brings_back_a_lost_majority() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[1, 2, 3]], &json!({}));
    place(&nodes, "elsewhere", &[&[1]], &json!({}));
    write_all(&nodes, 1, 0..3);
    nodes.same_metadata().unwrap();
    nodes.kill_all().unwrap();

    let data = nodes.data(3).display().to_string();
    let (code, plan, _) = process::run(&["log", "repair", "--quorum", &data]).unwrap();
    assert!(code != Some(0) && plan.contains("without a replica here: elsewhere-0"), "{plan}");
    assert_eq!(process::run(&["log", "repair", "--quorum", &data, "--yes"]).unwrap().0, Some(0));
    nodes.start(3).unwrap();
    nodes.shows(3, "/readyz", |_| true).unwrap();

    for node in [1, 2] {
        fs::remove_dir_all(nodes.data(node)).unwrap();
        nodes.start(node).unwrap();
        nodes.logs(node, "tidegate cluster replace").unwrap();
        must(&nodes, 3, "POST", &format!("/v1/nodes/{node}/replace"), &json!({}));
    }
    write_all(&nodes, 3, 3..4);
    assert_eq!(values(&nodes, 3, "t"), [0, 1, 2, 3]);

    // The only copy is gone, so the partition waits for a person.
    nodes
        .until("the loss is known", || {
            (fault(&nodes, 3, "no-leader")["detail"] == "no replica has all records").then_some(())
        })
        .unwrap();
    assert_eq!(command(&nodes, 3, "partition elect elsewhere 0 --unclean").0, 0);
    nodes.healthy().unwrap();
    nodes.same_metadata().unwrap();
}
