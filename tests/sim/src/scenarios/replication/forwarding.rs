//! Writes through nodes that are not the leader, or that lose the leadership.

use std::cell::Cell;

use futures_util::future::join_all;

use super::*;
use crate::workloads::Workload;

pub const ALL: &[Workload] = scenarios![
    leadership_moves_under_load,
    an_append_without_an_answer_is_not_written_twice,
    an_append_waits_for_a_leader_until_its_timeout,
    a_planned_change_waits_for_a_slow_follower,
    written_appends_outlast_the_removal_of_their_leader,
    written_appends_outlast_a_planned_change,
    a_planned_change_does_not_wait_for_a_fenced_follower,
];

/// While the leader keeps changing on a lossy network, each retried record is written exactly once and in order.
async fn leadership_moves_under_load() {
    start(&[B, C], &[]).await;
    for effect in [Effect::Break(40), Effect::Delay(Duration::from_millis(2))] {
        world().network.lock().push(Rule { from: [B, C].into(), to: [B, C].into(), effect, until: Duration::MAX });
    }
    let effect = Effect::DelayMetadata(Duration::from_millis(20));
    world().network.lock().push(Rule { from: [A].into(), to: [B, C].into(), effect, until: Duration::MAX });

    let is_moving = Cell::new(true);
    let run_writer = async |writer: usize| {
        let mut sequence = 0;
        while is_moving.get() || sequence < 10 {
            let identity = RequestIdentity::Sequence { producer: writer.to_string(), epoch: 0, sequence };
            let options = ProduceOptions { identity, ..options() };
            let pending = submit_to(world().random_node(), TOPIC, &format!("{writer} {sequence}"), options);
            sequence += i32::from(offset_of(pending).await.is_ok());
            sleep(crate::random::millis(..60)).await;
        }
        sequence
    };
    let (counts, ()) = tokio::join!(join_all((0..4).map(run_writer)), async {
        for leader in [C, B].repeat(15) {
            elect(leader).await;
        }
        is_moving.set(false);
    });

    let values = converged().await;
    assert!(stored(B).is_sorted_by_key(|(epoch, _)| *epoch), "a leader has written after its epoch ended");
    for (writer, count) in counts.into_iter().enumerate() {
        let written = Vec::from_iter(values.iter().filter_map(|value| value.strip_prefix(&format!("{writer} "))));
        assert_eq!(written, Vec::from_iter((0..count).map(|sequence| sequence.to_string())));
    }
}

/// An append that the leader may have written is sent again only if the next leader can recognise it.
async fn an_append_without_an_answer_is_not_written_twice() {
    for is_numbered in [false, true] {
        start(&[B, C, D], &[]).await;
        stall_syncs(D);
        let pending = if is_numbered { submit_numbered(C, 0) } else { submit(C, "0") };
        until_stored(C, "0").await;

        // B gives up waiting for D, but C needs D to acknowledge a retry.
        elect(C).await;
        sleep(HAND_OVER_MAX + Duration::from_secs(1)).await;
        heal();
        assert_eq!(offset_of(pending).await, if is_numbered { Ok(0) } else { Err(ErrorCode::WriteTimeout) });
        assert_eq!(converged().await, ["0"]);
        finish_case().await;
    }
}

/// An append waits for a leader as long as its request, and is never written afterwards.
async fn an_append_waits_for_a_leader_until_its_timeout() {
    start(&[B, C], &[]).await;
    cut(C, B);
    let start = os::now();
    let late = submit_to(C, TOPIC, "late", ProduceOptions { timeout: Some(Duration::from_millis(50)), ..options() });
    let patient = submit(C, "patient");
    assert_eq!(offset_of(late).await, Err(ErrorCode::LeaderUnavailable));
    assert!(os::now() - start < Duration::from_secs(5));

    heal();
    assert_eq!(offset_of(patient).await, Ok(0));
    assert_eq!(converged().await, ["patient"]);
}

/// Starts a write at offset 1 that the leader B cannot acknowledge until the follower's disk is healed.
async fn start_with_pending_write(follower: NodeId) -> PendingWrite {
    start(&[B, C, D], &[]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    stall_syncs(follower);
    let pending = submit(B, "m2");
    for node in [C, D] {
        until_stored(node, "m2").await;
    }
    pending
}

/// A follower may need seconds for what the old leader has written: the append is large, or the machine is busy.
async fn a_planned_change_waits_for_a_slow_follower() {
    let pending = start_with_pending_write(D).await;
    elect(C).await;
    sleep(Duration::from_millis(1_500)).await;
    assert!(!pending.is_finished());

    heal();
    assert_eq!(offset_of(pending).await, Ok(1));
}

/// The end of a move is a planned change too, even if it removes the follower that the leader waits for.
async fn written_appends_outlast_the_removal_of_their_leader() {
    for target in [vec![C, D], vec![C]] {
        let pending = start_with_pending_write(D).await;
        reassign(&target).await;
        assert_eq!(state().replicas, target);

        heal();
        assert_eq!(offset_of(pending).await, Ok(1));
        assert_eq!(write(C, "m3").await, Ok(2));
        finish_case().await;
    }
}

/// A planned change of the leader waits for the appends that the old leader has written. The new leader has them.
async fn written_appends_outlast_a_planned_change() {
    let first = start_with_pending_write(C).await;
    let second = submit(B, "m3");
    until_stored(B, "m3").await;
    elect(C).await;

    heal();
    for (offset, pending) in (1..).zip([first, second]) {
        assert_eq!(offset_of(pending).await, Ok(offset));
        assert!(stored(C).len() as u64 > offset);
    }
    assert_eq!(converged().await, ["m1", "m2", "m3"]);
}

/// An append that waits for a fenced follower is never acknowledged, so it does not delay the next leader.
async fn a_planned_change_does_not_wait_for_a_fenced_follower() {
    let pending = start_with_pending_write(D).await;
    let start = os::now();
    elect(C).await;
    assert!(!pending.is_finished());

    kill_until_fenced(D).await;
    offset_of(pending).await.unwrap_err();
    assert!(os::now() - start < HAND_OVER_MAX);
    restart(D);
    heal();
}
