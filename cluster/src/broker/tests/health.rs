//! Tests the node's health report when a disk fails, a log is damaged, or the disk is full.

use super::*;
use crate::faults::{Availability, FaultKind};
use crate::partition::{Assignment, RoleChange};

/// The kind and partition of each fault, the worst first.
fn found(node: &Node) -> Vec<(FaultKind, Option<String>)> {
    node.broker
        .health()
        .faults
        .iter()
        .map(|fault| (fault.kind, fault.partition.as_ref().map(ToString::to_string)))
        .collect()
}

/// Whether each partition of the topic can be used.
fn availability(node: &Node, topic: &str) -> Vec<Availability> {
    node.gateway
        .describe_topic(topic)
        .now_or_never()
        .unwrap()
        .unwrap()
        .partitions
        .iter()
        .map(|partition| partition.availability)
        .collect()
}

/// When a client gets the error of a failed write, the node's health already has the cause with the path. Other topics
/// are not affected. When the topic is deleted, the fault disappears.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_is_reported() {
    let node = Node::start(Faulty::new()).await;
    let bad = node.topic("bad", &[]).await;
    let good = node.topic("good", &[]).await;
    assert!(node.broker.health().is_healthy());
    node.disk.set_plan(FaultPlan {
        fail_at: Some((node.disk.steps() + 1, std::io::ErrorKind::Other)),
        ..FaultPlan::default()
    });
    assert_eq!(node.produce(&bad, &["lost"]).await.unwrap_err().code(), ErrorCode::WriteTimeout);
    assert_eq!(found(&node), [(FaultKind::PartitionReadOnly, Some("bad-0".to_owned()))]);
    let detail = &node.gateway.describe_cluster().health.faults[0].detail;
    assert!(detail.contains("sync /data/bad-0/00000000000000000000.log"), "{detail}");
    assert_eq!(
        (availability(&node, "bad"), availability(&node, "good")),
        (vec![Availability::ReadOnly], vec![Availability::Online])
    );
    assert!(node.broker.topic_health(&good).is_healthy() && !node.broker.topic_health(&bad).is_healthy());
    node.gateway.delete_topic("bad").await.unwrap();
    assert!(node.broker.health().is_healthy());
    node.stop().await;
}

/// A partition that cannot be opened at the start is offline; the others are not. When its files are repaired, it is
/// opened without a restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_is_reported() {
    let node = Node::start(Faulty::new()).await;
    let topics = [node.topic("bad", &[]).await, node.topic("good", &[]).await];
    for topic in &topics {
        node.produce(topic, &["a", "b"]).await.unwrap();
    }
    let metadata = Path::new("/data/bad-0/partition.metadata");
    let aside = Path::new("/data/bad-0/aside");
    node.disk.rename(metadata, aside).unwrap();
    let node = node.crash(Crash::KeepAll).await;
    assert_eq!(found(&node), [(FaultKind::PartitionOffline, Some("bad-0".to_owned()))]);
    assert_eq!(
        (availability(&node, "bad"), availability(&node, "good")),
        (vec![Availability::Offline], vec![Availability::Online])
    );
    assert_eq!(node.gateway.describe_cluster().offline_partitions, 1);
    node.broker.inner.partitions.reopen_failed().await;
    assert_eq!(
        (found(&node).len(), node.produce(&topics[0], &["no"]).await.is_err()),
        (1, true),
        "nothing has changed"
    );
    node.disk.rename(aside, metadata).unwrap();
    node.broker.inner.partitions.reopen_failed().await;
    assert!(node.broker.health().is_healthy());
    assert_eq!(node.produce(&topics[0], &["c"]).await.unwrap().base_offset.get(), 2);
    assert_eq!(node.read_all(&topics[0]).await, ["a", "b", "c"]);
    node.stop().await;
}

/// After a disk error a partition accepts records again as soon as the disk works, not before. No acknowledged record
/// is lost, even if the power is cut later.
#[tokio::test(flavor = "multi_thread")]
async fn a_partition_recovers_without_a_restart() {
    let soon = |config: &mut BrokerConfig| config.repair_backoff = Duration::from_millis(60);
    let node = Node::start_as(Faulty::new(), SharedMetadata::new(), soon).await;
    let topic = node.topic("t", &[]).await;
    node.produce(&topic, &["kept"]).await.unwrap();
    let failure = Failure { on: Some(Operation::Sync), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
    node.disk.set_plan(FaultPlan { seed: 1, failures: vec![failure], ..FaultPlan::default() });
    assert_eq!(node.produce(&topic, &["in doubt"]).await.unwrap_err().code(), ErrorCode::WriteTimeout);
    let until = async |has_come: &dyn Fn() -> bool| {
        let come = async {
            while !has_come() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(LONG, come).await.unwrap();
    };
    until(&|| node.broker.health().faults[0].detail.contains("could not be rewritten")).await;
    assert_eq!(node.produce(&topic, &["refused"]).await.unwrap_err().code(), ErrorCode::StorageFailed);
    assert_eq!(node.read_all(&topic).await, ["kept"]);
    node.disk.set_plan(FaultPlan { seed: 1, ..FaultPlan::default() });
    until(&|| node.broker.health().is_healthy()).await;
    let next = node.produce(&topic, &["next"]).await.unwrap().base_offset.get();
    let read = node.read_all(&topic).await;
    assert!(read == ["kept", "next"] || read == ["kept", "in doubt", "next"], "{read:?}");
    assert_eq!(next + 1, read.len() as u64);
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!(node.read_all(&topic).await, read);
    node.stop().await;
}

/// A full disk is reported before a write fails, and only as long as it is full.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_reported() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.disk.set_plan(FaultPlan { capacity: Some(node.disk.used() + 10), ..FaultPlan::default() });
    node.broker.inner.partitions.check_disk().await;
    assert_eq!(found(&node), [(FaultKind::DiskFull, None)]);
    assert_eq!(node.produce(&topic, &["no"]).await.unwrap_err().code(), ErrorCode::StorageFull);
    assert_eq!(
        (node.broker.topic_health(&topic).fault_count, availability(&node, "t")),
        (1, vec![Availability::Online])
    );
    node.disk.set_plan(FaultPlan::default());
    node.broker.inner.partitions.check_disk().await;
    assert!(node.broker.health().is_healthy());
    node.stop().await;
}

/// With `durability=replicated`, a record is read before its sync. That sync fails, and another record takes the
/// offset.
#[tokio::test(flavor = "multi_thread")]
async fn records_that_a_failed_sync_loses_end_the_epoch() {
    let soon = |config: &mut BrokerConfig| config.repair_backoff = Duration::from_millis(60);
    for seed in 0..20 {
        let node = Node::start_as(Faulty::new(), SharedMetadata::new(), soon).await;
        let topic = node.topic("t", &[("durability", "replicated")]).await;
        let partition = PartitionIndex::new(0);
        let read = node.produce(&topic, &["read"]).await.unwrap().base_offset;
        let position = node.gateway.open_log(&topic, partition).await.unwrap().position(read.next());

        let failure = Failure { on: Some(Operation::Sync), skip: 0, times: 1, kind: std::io::ErrorKind::Other };
        node.disk.set_plan(FaultPlan { seed, failures: vec![failure], ..FaultPlan::default() });
        node.broker.partitions().leading(&topic, partition).unwrap().with_log(|log| drop(log.sync())).await.unwrap();
        let written = async {
            while node.produce(&topic, &["next"]).await.is_err() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(LONG, written).await.unwrap();

        let resumed = node.gateway.open_log(&topic, partition).await.unwrap().resume_at(position).unwrap();
        let is_lost = node.read_all(&topic).await[0] == "next";
        node.stop().await;
        if is_lost {
            return assert_eq!(resumed, read);
        }
    }
    panic!("no failed sync has lost the record");
}

/// The runtime has one thread, so the test sees the new role before the node's own resignation has any effect.
#[tokio::test]
async fn a_leader_that_steps_down_without_a_fault_is_found_by_the_next_scan() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.produce(&topic, &["v"]).await.unwrap();
    let registry = node.broker.partitions();
    let mut scanned = None;
    assert!(registry.resignations(&mut scanned).is_empty() && scanned.is_some());

    let partition = registry.leading(&topic, PartitionIndex::new(0)).unwrap();
    let epoch = partition.epoch();
    let role = RoleChange::Following { leader: None, epoch };
    partition.retire(Assignment::all_in_sync(role, &[]));
    until("the leader steps down", partition.watch().wait_for(|now| now.role == role)).await.unwrap();

    // A failed proposal must be repeated, although no role has changed since the last scan.
    for _ in 0..2 {
        assert_eq!(registry.resignations(&mut scanned), [((topic.id, PartitionIndex::new(0)), epoch)]);
    }
    node.stop().await;
}
