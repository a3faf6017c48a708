//! Failures of replicas, including those from Jepsen's analyses and Kafka's KIP-101.

use tidegate_cluster::DuplicateStatus;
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
    assert_eq!(Vec::from_iter(decode(&fetch(B).await.batches, 0).iter().map(value_of)), ["m1", "m2"]);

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
        until("D reports its lag", || gateway(D).readiness().lagging_replicas == 1).await;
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
