//! Failures of replicas, including those from Jepsen's analyses and Kafka's KIP-101 and KIP-966.

use tidegate_cluster::{DuplicateStatus, FaultKind};
use tidegate_storage::io::{self, Operation};

use super::*;
use crate::workloads::Workload;

pub const ALL: &[Workload] = scenarios![
    a_leader_alone_acknowledges_nothing,
    a_new_leader_recognises_retries,
    a_follower_that_stands_still_leaves,
    a_leader_that_stands_still_resigns,
    a_stalled_follower_does_not_stay_leader,
    a_leader_with_a_failed_log_resigns,
    a_restarted_follower_keeps_acknowledged_records,
    a_returning_leader_removes_what_was_not_replicated,
    a_replaced_leader_acknowledges_and_shows_nothing_new,
    a_follower_of_an_earlier_epoch_does_not_count,
    the_last_running_replica_is_not_trusted_after_a_loss,
    followers_copy_during_the_leaders_sync,
    the_new_leader_of_an_empty_log_removes_a_silent_follower,
];

/// Kafka 0.8: the followers are cut off one after the other, and then the leader fails. The leader alone acknowledges
/// nothing, and shows nothing that only it has.
async fn a_leader_alone_acknowledges_nothing() {
    start(&[B, C, D], &[]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    configure("replica.lag.time.max.ms", 1_000).await;
    cut(D, B);
    assert_eq!(write(B, "m2").await, Ok(1));

    cut(C, B);
    let pending = submit(A, "m3");
    until_stored(B, "m3").await;
    until("only B is in sync", || state().in_sync == [B]).await;
    until_applied().await;
    assert_eq!(write(B, "m4").await, Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(read(B, 0).await.unwrap(), ["m1", "m2"]);

    cut_power(B).await;
    assert_eq!((offset_of(pending).await, state().leader), (Err(ErrorCode::WriteTimeout), Some(C)));
    restart(B);
    assert_eq!(converged().await, ["m1", "m2"]);
}

/// Redpanda 21.10.1 wrote duplicates: a new leader knows the producers, also after its own restart, and repeats the
/// first offsets.
async fn a_new_leader_recognises_retries() {
    start(&[B, C, D], &[]).await;
    for sequence in 0..3 {
        assert_eq!(offset_of(submit_numbered(B, sequence)).await, Ok(sequence as u64));
    }
    cut_power(D).await;
    restart(D);

    // C learned the producer's state through replication, and D loaded it from disk.
    for leader in [C, D] {
        converged().await;
        elect(leader).await;
        let again = submit_numbered(B, 1).await.unwrap().unwrap();
        assert_eq!((again.base_offset.get(), again.origin), (1, DuplicateStatus::Replayed));
    }
    assert_eq!(converged().await, ["0", "1", "2"]);
}

/// A follower leaves the in-sync replicas if its disk stalls, or if it does not reach the leader, although it reaches
/// the controller. The high watermark then goes on. The follower joins again afterwards.
async fn a_follower_that_stands_still_leaves() {
    for is_stalled in [true, false] {
        start(&[B, C, D], &[]).await;
        assert_eq!(write(B, "m1").await, Ok(0));
        configure("replica.lag.time.max.ms", 1_000).await;
        if is_stalled {
            stall_syncs(D);
        } else {
            cut(D, B);
        }
        assert_eq!((write(B, "m2").await, state().in_sync), (Ok(1), vec![B, C]));
        until("D reports its lag", || gateway_of(D).readiness().lagging_replicas == 1).await;
        assert_eq!(converged().await, ["m1", "m2"]);
        finish_case().await;
    }
}

/// A leader whose disk stalls resigns, although its node is online. The appends behind the stalled one go to the next
/// leader.
async fn a_leader_that_stands_still_resigns() {
    start(&[B, C, D], &[]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    configure("replica.lag.time.max.ms", 1_000).await;
    stall_syncs(B);
    assert_eq!(write_with_leader_ack(B, "stalled").await, Ok(1));

    let start = os::now();
    assert_eq!(write(B, "m2").await, Ok(2));
    assert!(os::now() - start < HAND_OVER_MAX, "the followers have waited for a hand-over");
    assert_eq!(converged().await, ["m1", "stalled", "m2"]);
}

/// A follower whose disk has stalled is elected before it has left the in-sync replicas. It gives the partition back.
async fn a_stalled_follower_does_not_stay_leader() {
    start(&[B, C, D], &[]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    configure("replica.lag.time.max.ms", 2_000).await;
    stall_syncs(C);
    assert_eq!(write_with_leader_ack(B, "m2").await, Ok(1));
    until_stored(C, "m2").await;

    elect(C).await;
    assert_eq!((write(D, "m3").await, state().leader), (Ok(2), Some(B)));
    heal();
}

/// A leader whose sync fails gives the partition to the other replica.
async fn a_leader_with_a_failed_log_resigns() {
    start(&[B, C], &[]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    assert_eq!(state().leader, Some(B));

    let failure = io::Failure { on: Some(Operation::Sync), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
    disturb_disk(B, FaultPlan { failures: vec![failure], ..FaultPlan::default() });
    assert_eq!(write(B, "m2").await, Err(ErrorCode::WriteTimeout));
    until("C leads", || state().leader == Some(C)).await;
    assert_eq!(state().leader_epoch.get(), 1);
    heal();
}

/// KIP-101, first scenario: a follower restarts without knowing the high watermark, and the leader fails before they
/// have talked.
async fn a_restarted_follower_keeps_acknowledged_records() {
    start(&[B, C], &[]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    assert_eq!(write(B, "m2").await, Ok(1));
    cut(C, B);
    cut_power(C).await;
    restart_until_online(C).await;
    cut_power(B).await;
    assert_eq!(state().leader, None, "a restarted replica needs a witness");

    request_election(RequestedElection::Unclean, C).await;
    restart(B);
    assert_eq!(converged().await, ["m1", "m2"]);
}

/// KIP-101, second scenario: both nodes fail. The one without the last record returns first, and writes another record
/// at its offset.
async fn a_returning_leader_removes_what_was_not_replicated() {
    start(&[B, D], &[ALONE]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    cut(D, B);
    assert_eq!(write_with_leader_ack(B, "m2").await, Ok(1));
    kill_until_fenced(B).await;
    until_stored(B, "m2").await;
    cut_power(D).await;

    restart_until_online(D).await;
    request_election(RequestedElection::Unclean, D).await;
    assert_eq!(write(D, "m3").await, Ok(1));
    restart(B);
    assert_eq!(converged().await, ["m1", "m3"]);
}

/// Redpanda 21.10.1 returned different records for one offset. A leader that does not know that it was replaced
/// acknowledges nothing, shows only replicated records, and does not call a later leader's offsets invalid. It still
/// has a follower with the same old metadata.
async fn a_replaced_leader_acknowledges_and_shows_nothing_new() {
    start(&[B, C, D], &[]).await;
    lengthen_sessions().await;
    assert_eq!(write(B, "m1").await, Ok(0));
    hold_metadata(D);
    fence_unnoticed(B).await;

    cut(C, B);
    let pending = submit(B, "stale");
    until_stored(D, "stale").await;
    for node in [B, D] {
        assert_eq!(read(node, 0).await.unwrap(), ["m1"]);
    }

    release_metadata(D).await;
    for (offset, value) in (1..).zip(["m2", "m3", "m4"]) {
        assert_eq!(write(C, value).await, Ok(offset));
    }
    assert_eq!(read(D, 1).await.unwrap(), ["m2", "m3", "m4"]);
    assert_eq!(read(B, 1).await, Ok(Vec::new()));
    assert_eq!(read(B, 3).await, Err(ErrorCode::LeaderUnavailable));

    assert_eq!(converged().await, ["m1", "m2", "m3", "m4"]);
    assert_eq!(offset_of(pending).await, Err(ErrorCode::WriteTimeout));
}

/// A follower with old metadata calls the same leader in an earlier epoch. Its log is long enough, but has another
/// record.
async fn a_follower_of_an_earlier_epoch_does_not_count() {
    start(&[B, C, D], &[]).await;
    lengthen_sessions().await;
    assert_eq!(write(B, "m1").await, Ok(0));

    // D reports the next record only when its sync has ended.
    cut(C, B);
    stall_syncs(D);
    assert_eq!(write_with_leader_ack(B, "stale").await, Ok(1));
    until_stored(D, "stale").await;

    hold_metadata(D);
    elect(C).await;
    until("B has truncated", || stored(B).len() == 1).await;
    restore(C, B);
    elect(B).await;
    let pending = submit(B, "m2");

    // B accepts no append before all in-sync replicas have reported in its new epoch.
    disturb_disk(D, FaultPlan::default());
    sleep(2 * A_WHILE).await;
    assert!(!pending.is_finished());
    assert_eq!(stored(B).len(), 1);

    heal();
    assert_eq!(offset_of(pending).await, Ok(1));
    assert_eq!(converged().await, ["m1", "m2"]);
}

/// KIP-966: the last in-sync replica loses its unsynced records, or its log, and returns first. The follower that left
/// last is elected.
async fn the_last_running_replica_is_not_trusted_after_a_loss() {
    for durability in ["replicated", "fsync"] {
        start(&[B, C, D], &[("durability", durability)]).await;
        assert_eq!(write(B, "m1").await, Ok(0));
        fence_running(D).await;
        assert_eq!(write(B, "m2").await, Ok(1));
        fence_running(C).await;

        // The controller would step down if B fell silent too, but it notices a killed process at once.
        kill_until_fenced(B).await;
        cut_power(B).await;
        if durability == "fsync" {
            remove_log(B);
        }
        restart_until_online(B).await;
        until_fault(B, |it| it.kind == FaultKind::NoLeader && it.detail == "the leader election waits for node 3")
            .await;
        sleep(A_WHILE).await;
        assert_eq!(state().leader, None, "{durability}");

        assert_eq!(converged().await, ["m1", "m2"]);
        finish_case().await;
    }
}

/// The followers copy and sync a record while the leader syncs it. Nobody gets it or its acknowledgement before the
/// leader's sync. If the leader loses it in a power failure, all logs still end the same.
async fn followers_copy_during_the_leaders_sync() {
    for loses_power in [false, true] {
        start(&[B, C, D], &[]).await;
        assert_eq!(write(B, "m1").await, Ok(0));
        stall_syncs(B);
        let pending = submit(A, "m2");
        for node in [C, D] {
            until_stored(node, "m2").await;
        }

        sleep(A_WHILE).await;
        assert!(!pending.is_finished());
        assert_eq!(read(C, 0).await.unwrap(), ["m1"]);

        if loses_power {
            cut_power(B).await;
            assert_eq!(offset_of(pending).await, Err(ErrorCode::WriteTimeout));
            restart(B);
        } else {
            heal();
            assert_eq!(offset_of(pending).await, Ok(1));
        }
        assert_eq!(converged().await, ["m1", "m2"]);
        assert_eq!(write(B, "m3").await, Ok(2));
        finish_case().await;
    }
}

/// D is online, but cannot open its log, so it never reports to the new leader. It lacks no record of the empty log,
/// but must leave the in-sync replicas, because the leader writes nothing until all of them have reported.
async fn the_new_leader_of_an_empty_log_removes_a_silent_follower() {
    restart(D);
    until_healthy().await;
    configure("replica.lag.time.max.ms", 1_000).await;
    stall_syncs(D);
    create(TOPIC, 1, &[B, C, D], &[]).await.unwrap();
    until_applied().await;

    elect(C).await;
    assert_eq!(write(C, "m1").await, Ok(0));
    assert_eq!(converged().await, ["m1"]);
}
