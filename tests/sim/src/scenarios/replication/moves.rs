//! Partition moves that are throttled, or that some nodes learn of late.

use super::*;
use crate::workloads::Workload;

pub const ALL: &[Workload] = scenarios![
    a_removed_replica_does_not_count,
    a_new_replica_joins_a_leader_that_learns_of_it_late,
    a_replica_that_is_moved_away_and_back_copies_the_log_again,
    a_replica_that_has_missed_its_removal_gets_in_sync_again,
    the_removal_of_a_moved_replica_delays_no_metadata,
    a_throttle_does_not_delay_new_records,
    a_throttle_holds_from_the_first_batch,
];

/// A replica that a move has removed does not count towards the minimum, although its node has not noticed the move.
async fn a_removed_replica_does_not_count() {
    start(&[B, C, D], &[]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    lengthen_sessions().await;
    hold_metadata(D);
    reassign(&[B, C]).await;

    world().machine(C).crash(Crash::Kill, Duration::MAX);
    until_fenced(C).await;
    assert_eq!(write(B, "m2").await, Err(ErrorCode::NotEnoughReplicas));
    restart(C);
    assert_eq!(converged().await, ["m1"]);
}

/// A new replica copies an idle log before the leader knows of the move. It joins the in-sync replicas without another
/// append.
async fn a_new_replica_joins_a_leader_that_learns_of_it_late() {
    start(&[B, A], &[]).await;
    lengthen_sessions().await;
    assert_eq!(write(B, "m1").await, Ok(0));

    hold_metadata(B);
    reassign(&[B, A, C]).await;
    until_stored(C, "m1").await;
    sleep(A_WHILE).await;

    assert_eq!(converged().await, ["m1"]);
    assert_eq!(state().in_sync, [B, A, C]);
}

/// B learns of both moves at once, and has C's report from before the first one. C has deleted its log meanwhile.
async fn a_replica_that_is_moved_away_and_back_copies_the_log_again() {
    start(&[B, C], &[ALONE]).await;
    lengthen_sessions().await;
    assert_eq!(write(B, "m1").await, Ok(0));

    hold_metadata(B);
    hold_replication(C, B);
    reassign(&[B]).await;
    until("C has deleted its log", || stored(C).is_empty()).await;
    reassign(&[C]).await;
    release_metadata(B).await;
    sleep(A_WHILE).await;
    assert_eq!(state().in_sync, [B]);

    assert_eq!(converged().await, ["m1"]);
    assert_eq!(state().in_sync, [C]);
}

/// C learns of both moves at once and after B, so it keeps its log. The partition stays idle.
async fn a_replica_that_has_missed_its_removal_gets_in_sync_again() {
    start(&[B, C], &[ALONE]).await;
    lengthen_sessions().await;
    assert_eq!(write(B, "m1").await, Ok(0));

    hold_metadata(C);
    reassign(&[B]).await;
    reassign(&[B, C]).await;
    assert_eq!(converged().await, ["m1"]);
}

/// The files of a large replica can take seconds to remove. Other partitions need the next metadata meanwhile.
async fn the_removal_of_a_moved_replica_delays_no_metadata() {
    start(&[B, C, A], &[]).await;
    disturb_disk(C, FaultPlan { removal_delay: Duration::MAX, ..FaultPlan::default() });
    reassign(&[B, A]).await;

    create("other", 1, &[C], &[]).await.unwrap();
    until_applied().await;
    assert_eq!(offset_of(submit_to(C, "other", "m1", options())).await, Ok(0));
    heal();
}

/// The leader waits for a new replica as soon as that has caught up, so the throttle must let it go on.
async fn a_throttle_does_not_delay_new_records() {
    start(&[B, A], &[]).await;
    lengthen_sessions().await;

    // C does not learn that the move has ended.
    hold_metadata(B);
    reassign_topic(TOPIC, &[B, A, C], Some(1)).await;
    hold_metadata(C);
    release_metadata(B).await;
    until("C is in sync", || state().in_sync.len() == 3).await;

    assert_eq!([write(B, "m1").await, write(B, "m2").await], [Ok(0), Ok(1)]);
    assert_eq!(state().in_sync.len(), 3);
    heal();
}

/// At one byte a second, a node gets one batch, however slow the leader is. The logs do not begin at offset 0, so the
/// first responses have no batches. An empty partition waits for nothing, and nothing waits for it.
async fn a_throttle_holds_from_the_first_batch() {
    const EMPTY: u32 = 3;
    let write_to = |index, value: &str| {
        let options = ProduceOptions { partition: Some(PartitionIndex::new(index)), ..options() };
        offset_of(submit_to(B, TOPIC, value, options))
    };
    create(TOPIC, EMPTY as usize + 1, &[B, A], &[]).await.unwrap();
    until_applied().await;
    for index in 0..EMPTY {
        for offset in 0..2 {
            assert_eq!(write_to(index, &"x".repeat(40_000)).await, Ok(offset));
        }
        let trim = spawn(B, |it| async move { it.trim(&*it.topic(TOPIC)?, PartitionIndex::new(index), 1).await });
        trim.await.unwrap().unwrap();
    }

    disturb(C, B, Effect::HoldFiles);
    reassign_topic(TOPIC, &[B, A, C], Some(1)).await;
    until_files_are_held().await;
    sleep(A_WHILE).await;
    heal();

    let in_sync = || world().metadata().topic(TOPIC).unwrap().partitions[EMPTY as usize].in_sync.len();
    until("the empty partition has moved", || in_sync() == 3).await;
    assert_eq!(write_to(EMPTY, "m1").await, Ok(0));
    sleep(A_WHILE).await;
    assert_eq!((0..EMPTY).flat_map(|index| stored_batches(C, index)).count(), 1);
    finish_case().await;
}
