//! Recovery when a node restarts with an old copy of its data directory or with corrupt data, and when a majority
//! of the nodes is lost.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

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
