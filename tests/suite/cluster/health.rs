//! Every node reports the faults of all nodes, the cluster reacts to them, and an offline partition affects no other.

use std::time::Duration;

use serde_json::{Value, json};
use tidegate_tests::disk::{ChangedSyncs, Disk};
use tidegate_tests::live::{Socket, Stream};
use tidegate_tests::nodes::Nodes;

use super::{command, fault, must, others, place, values, write};

#[test]
fn a_leader_with_a_full_disk_hands_over() {
    let mut nodes = Nodes::new(3).unwrap();
    let Some(disks) = Disk::for_nodes(&mut nodes, 1) else { return };
    nodes.start_all().unwrap();
    place(&nodes, "t", &[&[1, 2, 3]], &json!({}));

    let filler = disks[0].fill(32 << 20).unwrap();
    (1..=3).for_each(|node| assert_eq!(fault(&nodes, node, "disk-full")["node_id"], 1));
    write(&nodes, 2, "t", &json!("while it is full"));
    assert!(command(&nodes, 3, "cluster health").1.contains("disk-full on node 1"));

    drop(filler);
    nodes.healthy().unwrap();
    assert_eq!(values(&nodes, 1, "t"), ["while it is full"]);
}

/// Its supervisor then starts it again.
#[test]
fn a_node_whose_metadata_store_fails_ends() {
    let mut nodes = Nodes::new(3).unwrap();
    let [failing, other] = others(nodes.start_all().unwrap());
    let Some(errors) = ChangedSyncs::of(nodes.pid(failing), "fdatasync", "error=EIO") else { return };
    must(&nodes, other, "PATCH", "/v1/cluster/config", &json!({"config": {"num.partitions": "2"}}));

    assert!(!nodes.ended(failing).unwrap().success());
    nodes.logs(failing, "the metadata store has failed").unwrap();
    drop(errors);
    nodes.start_all().unwrap();
    nodes.same_metadata().unwrap();
}

#[test]
fn replicas_that_lack_a_rack_are_named() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("broker.rack", "a").set(3, "broker.rack", "b").start_all().unwrap();
    place(&nodes, "t", &[&[1, 3], &[1, 2]], &json!({}));
    assert_eq!(
        must(&nodes, 1, "GET", "/v1/cluster", &Value::Null)["partitions_lacking_racks"],
        json!([{"topic": "t", "partition": 1}])
    );
    assert!(command(&nodes, 1, "cluster status").1.contains("fewer racks"));
}

/// Clients give up on their writes, which still wait in the node.
#[test]
fn writes_to_an_offline_partition_leave_room_for_others() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("limit.in.flight.bytes", "16777216").set_all("limit.body.bytes", "1048576").start_all().unwrap();
    place(&nodes, "down", &[&[3]], &json!({}));
    place(&nodes, "well", &[&[2]], &json!({}));
    nodes.kill(3).unwrap();
    fault(&nodes, 1, "no-leader");

    let body = json!({"records": [{"value": "x".repeat(500_000)}]});
    let send = || {
        nodes
            .at
            .call_within(Duration::from_millis(200), 1, "POST", "/v1/topics/down/records?timeout_ms=120000", &body)
            .ok()
    };
    nodes.until("a write is refused", send).unwrap();
    must(&nodes, 1, "POST", "/v1/topics/well/records", &body);
}

/// Streams and members that begin before and during the outage get the other partition, and then the rest of both, each
/// record once.
#[test]
fn live_readers_go_on_beside_an_offline_partition() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[2], &[3]], &json!({}));
    let send = |nodes: &Nodes, partition: u8, value: &str| {
        must(
            nodes,
            1,
            "POST",
            &format!("/v1/topics/t/partitions/{partition}/records"),
            &json!({"records": [{"value": value}]}),
        );
    };
    let address = nodes.at.client(1);
    send(&nodes, 1, "old");
    let mut before = Stream::open(address, "/v1/topics/t/stream", "").unwrap();

    nodes.kill(3).unwrap();
    fault(&nodes, 1, "no-leader");
    let mut during = Stream::open(address, "/v1/topics/t/stream", "").unwrap();
    // It shares the log with the stream before.
    let mut second = Stream::open(address, "/v1/topics/t/stream", "").unwrap();
    let mut member = Socket::open(address, false).unwrap();
    member.send(&json!({"op": "hello"})).unwrap();
    member.send(&json!({"op": "join", "sub": 1, "group": "g", "member_id": "m", "topics": ["t"], "offset_reset": "earliest"})).unwrap();
    // A new group at the end needs each partition. It is refused after the longest wait for a leader, which the readers
    // outlast.
    let at_end = nodes.at.call(1, "PUT", "/v1/groups/late/members/m", &json!({"topics": ["t"]})).unwrap();
    assert_eq!(at_end.code(), "leader-unavailable");
    send(&nodes, 0, "during");
    for stream in [&mut before, &mut during, &mut second] {
        assert_eq!(next_values(1, || stream.frame()), ["during"]);
    }
    assert_eq!(next_values(1, || member.frame()), ["during"]);

    nodes.start_all().unwrap();
    send(&nodes, 1, "after");
    let mut resumed =
        Stream::open(address, "/v1/topics/t/stream", &format!("Last-Event-ID: {}\r\n", during.id)).unwrap();
    for stream in [&mut before, &mut during, &mut second, &mut resumed] {
        assert_eq!(next_values(1, || stream.frame()), ["after"]);
    }
    assert_eq!(next_values(2, || member.frame()), ["old", "after"]);
}

/// Records without a key avoid the offline partition, and a fetch of both partitions returns the other one.
#[test]
fn requests_for_a_whole_topic_go_on_beside_an_offline_partition() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[3], &[2]], &json!({}));
    nodes.kill(3).unwrap();
    fault(&nodes, 1, "no-leader");
    assert_eq!(
        must(&nodes, 1, "POST", "/v1/topics/t/records", &json!({"records": [{"value": 1}]}))["results"][0]["partition"],
        1
    );

    let at = |ends: [u64; 2]| json!([0, 1].map(|n| json!({"topic": "t", "partition": n, "next_offset": ends[n]})));
    let page = must(&nodes, 1, "POST", "/v1/fetch", &json!({"partitions": at([7, 0])}));
    assert_eq!((&page["partitions"], &page["caught_up"]), (&at([7, 1]), &json!(false)));
}

/// The only replica of one partition cannot be opened.
#[test]
fn live_readers_go_on_beside_a_closed_log() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[3], &[2]], &json!({}));
    nodes.kill(3).unwrap();
    std::fs::write(nodes.data(3).join("t-0/partition.metadata"), "damaged").unwrap();
    nodes.start(3).unwrap();
    fault(&nodes, 1, "partition-offline");
    nodes.shows(1, "/v1/topics/t", |topic| topic["partitions"][0]["leader"] == 3).unwrap();

    let mut stream = Stream::open(nodes.at.client(1), "/v1/topics/t/stream", "").unwrap();
    must(&nodes, 1, "POST", "/v1/topics/t/partitions/1/records", &json!({"records": [{"value": "new"}]}));
    assert_eq!(next_values(1, || stream.frame()), ["new"]);
}

/// Reads frames until they have had `count` records. No error and no gap may come before.
#[track_caller]
fn next_values(count: usize, mut next: impl FnMut() -> anyhow::Result<Value>) -> Vec<Value> {
    let mut values = Vec::new();
    while values.len() < count {
        let frame = next().unwrap();
        assert!(frame["op"] != "error" && frame["op"] != "gap", "{frame}");
        values.extend(frame["records"].as_array().into_iter().flatten().map(|record| record["value"].clone()));
    }
    values
}
