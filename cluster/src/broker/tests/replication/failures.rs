//! Tests failure scenarios that have lost or changed acknowledged records in other systems. The sources are Jepsen's
//! analysis of Redpanda 21.10.1, and Kafka's KIP-966.

use super::super::*;
use super::cluster::{Cluster, FIRST, offset_of, until};
use super::world::{A, B, C, id};
use crate::ProduceOptions;

/// Redpanda 21.10.1 returned different records for one offset. A leader that does not know that it was replaced
/// acknowledges nothing, shows only replicated records, and does not call a later leader's offsets invalid. It still
/// has a follower with the same old metadata.
#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_leader_acknowledges_and_shows_nothing_new() {
    let cluster = Cluster::start(3, &[]).await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    cluster.shared.isolate(&[A, C]);
    cluster.cut(&[(B, A)]);
    cluster.fence(A);
    let pending = cluster.write_to_leader(A, "stale", Acks::All).await;
    cluster.until(C, "C has the record", |now| now.log_end.get() == 2).await;
    for node in [A, C] {
        assert_eq!(cluster.fetch(node, 0).await.unwrap(), ["m1"]);
    }
    cluster.shared.isolate(&[A]);
    for (offset, value) in (1..).zip(["m2", "m3", "m4"]) {
        assert_eq!(cluster.write(B, value).await, Ok(offset));
    }
    assert_eq!(cluster.fetch(C, 1).await.unwrap(), ["m2", "m3", "m4"]);
    assert_eq!(
        (cluster.fetch(A, 1).await, cluster.fetch(A, 3).await),
        (Ok(Vec::new()), Err(ErrorCode::LeaderUnavailable))
    );
    assert_eq!(cluster.converged().await, ["m1", "m2", "m3", "m4"]);
    assert_eq!(pending.wait(LONG).await.unwrap_err().code(), ErrorCode::WriteTimeout);
    cluster.stop().await;
}

/// A follower with old metadata calls the same leader in an earlier epoch. Its log is long enough, but has another
/// record.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_of_an_earlier_epoch_does_not_count() {
    let cluster = Cluster::start(3, &[]).await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    cluster.cut(&[(B, A)]);
    // C reports the next record only when its sync has ended.
    cluster.disks[C].set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
    cluster.write_to_leader(A, "stale", Acks::Leader).await.detach();
    until("C has got the record", cluster.way(C, A).subscribe().wait_for(|way| way.batches == 2)).await.unwrap();
    cluster.shared.isolate(&[C]);
    cluster.elect(B).await;
    cluster.until(A, "A has truncated", |now| now.log_end.get() == 1).await;
    cluster.cut(&[]);
    cluster.elect(A).await;
    let pending = cluster.write_to_leader(A, "m2", Acks::All).await;
    cluster.until(B, "B has the record", |now| now.log_end.get() == 2).await;
    cluster.disks[C].set_plan(FaultPlan::default());
    cluster.until_called(C, A, 3).await;
    assert_eq!(cluster.partition(A, FIRST).offsets().high_watermark.get(), 1);
    assert_eq!(cluster.converged().await, ["m1", "m2"]);
    assert_eq!(pending.wait(LONG).await.unwrap().base_offset.get(), 1);
    cluster.stop().await;
}

/// KIP-966: the last in-sync replica loses its unsynced records, or its disk, and returns first. The follower that left
/// last is elected.
#[tokio::test(flavor = "multi_thread")]
async fn the_last_running_replica_is_not_trusted_after_a_loss() {
    for (durability, is_wiped) in [("replicated", false), ("fsync", true)] {
        let mut cluster = Cluster::start(3, &[("durability", durability)]).await;
        assert_eq!(cluster.write(A, "m1").await, Ok(0));
        cluster.shared.isolate(&[B, C]);
        cluster.cut(&[(C, A)]);
        cluster.fence(C);
        assert_eq!(cluster.write(A, "m2").await, Ok(1));
        cluster.cut(&[(C, A), (B, A)]);
        cluster.fence(B);
        cluster.crash(A).await;
        if is_wiped {
            cluster.disks[A] = Faulty::new();
        }
        cluster.restart(A).await;
        assert_eq!(
            (cluster.partition(A, FIRST).offsets().log_end, cluster.state().leader),
            (Offset::ZERO, None),
            "{durability}"
        );
        let faults =
            Vec::from_iter(cluster.brokers[A].health().faults.into_iter().map(|fault| (fault.kind, fault.detail)));
        assert_eq!(faults, [(crate::FaultKind::NoLeader, "the leader election waits for node 2".to_owned())]);
        assert_eq!(cluster.converged().await, ["m1", "m2"]);
        assert_eq!(cluster.state().leader, Some(id(B)));
        cluster.stop().await;
    }
}

/// A replica that a move has removed does not count towards the minimum, although its node has not noticed the move.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_replica_does_not_count() {
    let mut cluster = Cluster::start(3, &[]).await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    cluster.shared.isolate(&[C]);
    cluster
        .shared
        .decide(Command::Reassign { moves: vec![((cluster.topic.id, FIRST), vec![id(A), id(B)])], throttle: None });
    cluster.crash(B).await;
    cluster.until_in_sync(A, &[A]).await;
    assert_eq!(cluster.write(A, "m2").await, Err(ErrorCode::NotEnoughReplicas));
    cluster.stop().await;
}

/// The followers copy and sync a record while the leader syncs it. Nobody gets it or its acknowledgement before the
/// leader's sync. If the leader loses it in a power cut, all logs still end the same.
#[tokio::test(flavor = "multi_thread")]
async fn followers_copy_during_the_leaders_sync() {
    for loses_power in [false, true] {
        let mut cluster = Cluster::start(3, &[]).await;
        assert_eq!(cluster.write(A, "m1").await, Ok(0));
        cluster.disks[A].set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
        let sent = cluster.submit(A, "m2", ProduceOptions::default());
        let are_copied =
            |now: &crate::partition::PartitionOffsets| now.followers.is_some_and(|all| all.slowest_end.get() == 2);
        let offsets = cluster.until(A, "the followers have reported their syncs", are_copied).await;
        assert_eq!((offsets.synced_end.get(), offsets.high_watermark.get()), (1, 1));
        assert_eq!(cluster.fetch(B, 0).await.unwrap(), ["m1"]);

        if loses_power {
            cluster.crash(A).await;
            assert!(offset_of(sent).await.is_err());
            cluster.restart(A).await;
        } else {
            cluster.disks[A].set_plan(FaultPlan::default());
            assert_eq!(offset_of(sent).await, Ok(1));
        }
        assert_eq!(cluster.converged().await, ["m1", "m2"]);
        assert_eq!(cluster.write(A, "m3").await, Ok(2));
        cluster.stop().await;
    }
}

/// A new replica copies an idle log before the leader knows of the move. It joins the in-sync replicas without another
/// append.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_joins_a_leader_that_learns_of_it_late() {
    let cluster = Cluster::start(3, &[]).await;
    let reassign = async |replicas: &[usize]| {
        let moves = vec![((cluster.topic.id, FIRST), replicas.iter().copied().map(id).collect())];
        cluster.shared.decide(Command::Reassign { moves, throttle: None });
        cluster.brokers[C].partitions().wait_for_version(cluster.brokers[C].metadata().version).await;
    };
    reassign(&[A, B]).await;
    cluster.until_in_sync(A, &[A, B]).await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));

    cluster.shared.isolate(&[A]);
    reassign(&[A, B, C]).await;
    cluster.until(C, "C has the record", |now| now.high_watermark.get() == 1).await;
    cluster.until_called(C, A, 2).await;

    cluster.shared.isolate(&[]);
    cluster.until_in_sync(A, &[A, B, C]).await;
    cluster.stop().await;
}

/// B was offline when the compaction began, and is back before the tombstone is removed. It has not compacted it.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_returns_during_a_compaction_keeps_the_tombstone() {
    let mut cluster = Cluster::start(2, &[("cleanup.policy", "compact"), ("min.insync.replicas", "1")]).await;
    cluster.write(A, "a").await.unwrap();
    let last = tidegate_storage::Removal { epoch: cluster.state().leader_epoch, offset: Offset::ZERO };
    let leader = cluster.brokers[A].clone();
    let topic = Arc::clone(&cluster.topic);
    let may_remove = || leader.clone().announce_horizon(Arc::clone(&topic), FIRST, Offset::MAX, last);

    cluster.crash(B).await;
    cluster.until_in_sync(A, &[A]).await;
    assert!(may_remove().await);

    cluster.restart(B).await;
    cluster.until_in_sync(A, &[A, B]).await;
    assert!(!may_remove().await);

    // The run also removes a later record without a key.
    let keyless = tidegate_storage::Removal { offset: Offset::new(5).unwrap(), ..last };
    assert!(!leader.announce_horizon(topic, FIRST, Offset::ZERO.next(), keyless).await);
    cluster.stop().await;
}
