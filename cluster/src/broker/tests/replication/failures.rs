//! Tests failure scenarios that have lost or changed acknowledged records in other systems. The sources are Jepsen's
//! analyses of Kafka 0.8 and Redpanda 21.10.1, and Kafka's KIP-966.

use super::super::*;
use super::cluster::{Cluster, FIRST, offset_of, until};
use super::world::{A, B, C, id};
use crate::{DuplicateStatus, ProduceOptions};

/// Kafka 0.8: the followers are cut off one after the other, and then the leader fails. The leader alone acknowledges
/// nothing, and shows nothing that only it has.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_alone_acknowledges_nothing() {
    let mut cluster = Cluster::start(3, &[]).await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    cluster.set_lag_max("1000").await;
    cluster.cut(&[(C, A)]);
    assert_eq!(cluster.write(A, "m2").await, Ok(1));
    cluster.cut(&[(C, A), (B, A)]);
    let pending = cluster.write_to_leader(A, "m3", Acks::All).await;
    cluster.until_in_sync(A, &[A]).await;
    assert_eq!(cluster.write(A, "m4").await, Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(cluster.fetch(A, 0).await.unwrap(), ["m1", "m2"]);
    cluster.crash(A).await;
    assert_eq!(
        (pending.wait(LONG).await.unwrap_err().code(), cluster.state().leader),
        (ErrorCode::WriteTimeout, Some(id(B)))
    );
    cluster.restart(A).await;
    assert_eq!(cluster.converged().await, ["m1", "m2"]);
    cluster.stop().await;
}

/// Redpanda 21.10.1 wrote duplicates: a new leader knows the producers, also after its own restart, and repeats the
/// first offsets.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_recognises_retries() {
    let mut cluster = Cluster::start(3, &[]).await;
    for sequence in 0..3 {
        assert_eq!(offset_of(cluster.submit_numbered(A, sequence)).await, Ok(sequence.try_into().unwrap()));
    }
    cluster.crash(C).await;
    cluster.restart(C).await;
    // B learned the producer's state through replication, and C loaded it from disk.
    for leader in [B, C] {
        cluster.converged().await;
        cluster.elect(leader).await;
        let again = cluster.submit_numbered(A, 1).wait(LONG).await.unwrap();
        assert_eq!((again.base_offset.get(), again.origin), (1, DuplicateStatus::Replayed));
    }
    assert_eq!(cluster.converged().await, ["0", "1", "2"]);
    cluster.stop().await;
}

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

/// All nodes lose their power right after an acknowledgement, and the leader loses its disk.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_records_are_on_the_disks_of_the_followers() {
    let mut cluster = Cluster::start(3, &[]).await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    for node in [B, C] {
        cluster.disks[node].set_plan(FaultPlan { sync_delay: Duration::from_millis(300), ..FaultPlan::default() });
    }
    assert_eq!(cluster.write(A, "m2").await, Ok(1));
    let disks =
        [Faulty::new(), cluster.disks[B].after_crash(Crash::LoseAll), cluster.disks[C].after_crash(Crash::LoseAll)];
    for node in [A, B, C] {
        cluster.crash(node).await;
    }
    cluster.disks = disks.into();
    for node in [A, B, C] {
        cluster.restart(node).await;
    }
    assert_eq!(cluster.converged().await, ["m1", "m2"]);
    cluster.stop().await;
}

/// A follower leaves the in-sync replicas if its disk stalls, or if it does not reach the leader, although it reaches
/// the controller. The high watermark then goes on. The follower joins again afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_stands_still_leaves() {
    for is_stalled in [true, false] {
        let cluster = Cluster::start(3, &[]).await;
        assert_eq!(cluster.write(A, "m1").await, Ok(0));
        cluster.set_lag_max("1000").await;
        if is_stalled {
            cluster.disks[C].set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
        } else {
            cluster.cut(&[(C, A)]);
        }
        let written = cluster.write(A, "m2").await;
        let in_sync = cluster.state().in_sync;
        let readiness = cluster.gateway(C).readiness();
        cluster.disks[C].set_plan(FaultPlan::default());
        assert_eq!((written, in_sync, readiness.lagging_replicas), (Ok(1), vec![id(A), id(B)], 1));
        assert_eq!(cluster.converged().await, ["m1", "m2"]);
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

/// A leader whose disk stalls resigns, although its node is online. The appends behind the stalled one go to the next
/// leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stands_still_resigns() {
    let cluster = Cluster::start(3, &[]).await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    cluster.set_lag_max("1000").await;
    cluster.disks[A].set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
    let stalled = cluster.submit(A, "stalled", ProduceOptions { acks: Acks::Leader, ..ProduceOptions::default() });
    assert_eq!(offset_of(stalled).await, Ok(1));
    let start = std::time::Instant::now();
    let written = cluster.write(A, "m2").await;
    let pause = start.elapsed();
    cluster.disks[A].set_plan(FaultPlan::default());
    assert_eq!((written, cluster.converged().await), (Ok(2), ["m1", "stalled", "m2"].map(str::to_owned).into()));
    assert!(pause < crate::partition::HAND_OVER_MAX, "the followers have waited for a hand-over: {pause:?}");
    assert!(cluster.brokers[A].health().is_healthy());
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

/// A follower whose disk has stalled is elected before it has left the in-sync replicas. It gives the partition back.
#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_follower_does_not_stay_leader() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.set_lag_max("1000").await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    cluster.disks[B].set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
    cluster.write_to_leader(A, "m2", Acks::Leader).await.detach();
    until("B has got the record", cluster.way(B, A).subscribe().wait_for(|way| way.batches == 2)).await.unwrap();
    cluster.shared.move_leadership(FIRST, B);
    let written = cluster.write(C, "m3").await;
    cluster.disks[B].set_plan(FaultPlan::default());
    assert_eq!((written, cluster.state().leader), (Ok(2), Some(id(A))));
    cluster.stop().await;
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
