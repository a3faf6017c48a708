//! Requests to nodes that are not the leader, or that lose the leadership.

use std::cell::Cell;

use futures_util::future::join_all;
use tidegate_types::Offset;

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
    a_leader_that_hands_over_is_not_leading,
    a_stop_waits_for_the_hand_over,
    a_node_with_old_metadata_finds_the_new_leader,
    sequences_that_were_overtaken_are_forwarded_at_once,
    queued_appends_follow_the_leadership,
    a_redirected_append_keeps_its_condition,
    a_replaced_leader_refuses_no_written_condition,
    an_unreplicated_record_fails_no_condition,
    records_are_read_in_the_rack,
];

/// While the leader keeps changing on a lossy network, each retried record is written exactly once and in order.
async fn leadership_moves_under_load() {
    start(&[B, C], &[]).await;
    for effect in [Effect::Break(40), Effect::Delay(Duration::from_millis(2))] {
        world().network.lock().push(Rule { from: [B, C].into(), to: [B, C].into(), effect, until: Duration::MAX });
    }
    let effect = Effect::DelayMetadata(Duration::from_millis(20));
    disturb(A, B, effect);
    disturb(A, C, effect);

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

/// The old leader keeps its role while it hands over, but forwards new requests. It would reject a pipelined append.
async fn a_leader_that_hands_over_is_not_leading() {
    let first = start_with_pending_write(D).await;
    elect(C).await;
    let second = submit_to(B, TOPIC, "m3", ProduceOptions { is_pipelined: true, ..options() });
    sleep(A_WHILE).await;
    assert!(!first.is_finished());

    heal();
    assert_eq!([offset_of(first).await, offset_of(second).await], [Ok(1), Ok(2)]);
}

/// A node that stops has ended its hand-over before it rejects requests and closes its logs, even if that takes the
/// longest time.
async fn a_stop_waits_for_the_hand_over() {
    let pending = start_with_pending_write(D).await;
    let process = world().machine(B).process().unwrap();
    let terminate = process.terminate.clone();

    // The time is measured on the node, because its clock may run faster than the simulator's.
    let stop = spawn(B, |gateway| async move {
        let start = tokio::time::Instant::now();
        terminate.cancel();
        gateway.until_draining().await;

        assert!(pending.is_finished());
        assert!(start.elapsed() >= HAND_OVER_MAX);
    });
    stop.await.unwrap();

    heal();
    process.ended.cancelled().await;
}

/// A node with old metadata calls the old leader, which writes nothing. The append reaches the new leader when the node
/// knows of it.
async fn a_node_with_old_metadata_finds_the_new_leader() {
    start(&[B, C], &[]).await;
    lengthen_sessions().await;
    restart_until_online(D).await;
    hold_metadata(D);
    elect(C).await;

    let pending = submit(D, "m1");
    sleep(A_WHILE).await;
    assert!(!pending.is_finished() && stored(B).is_empty());

    release_metadata(D).await;
    assert_eq!(offset_of(pending).await, Ok(0));
    assert_eq!(converged().await, ["m1"]);
}

/// The leader buffers an out-of-order append until the earlier sequences arrive, so these must be able to overtake it
/// on the forwarding node.
async fn sequences_that_were_overtaken_are_forwarded_at_once() {
    start(&[B, C], &[]).await;
    assert_eq!(offset_of(submit_numbered(C, 0)).await, Ok(0));

    let mut all = Vec::new();
    for sequence in [3, 2, 1] {
        all.push((sequence, submit_numbered(C, sequence)));
        sleep(Duration::from_millis(50)).await;
    }
    for (sequence, pending) in all {
        assert_eq!(offset_of(pending).await, Ok(sequence as u64));
    }
}

/// Starts a write at offset 0 that keeps the log of the leader B busy, so that later appends wait in its queue.
async fn start_with_busy_log() -> PendingWrite {
    start(&[B, C], &[]).await;
    stall_disk(B);
    let pending = submit(B, "first");
    sleep(Duration::from_millis(50)).await;
    pending
}

/// An append that is queued when the leadership ends goes to the new leader, unless later requests could have passed
/// it.
async fn queued_appends_follow_the_leadership() {
    let first = start_with_busy_log().await;
    let pipelined = submit_to(B, TOPIC, "pipelined", ProduceOptions { is_pipelined: true, ..options() });
    let unawaited = spawn(B, |gateway| async {
        let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, ProduceOptions { acks: Acks::None, ..options() })?;
        produce.push(&new_record(None, Some(b"unawaited")))?;
        produce.submit()?.wait(LONG).await.map_err(Failure::from)
    });
    unawaited.await.unwrap().unwrap();
    let single = submit(B, "single");

    elect(C).await;
    assert_eq!(offset_of(pipelined).await, Err(ErrorCode::LeaderUnavailable));
    assert_eq!([offset_of(first).await, offset_of(single).await], [Ok(0), Ok(1)]);
    assert_eq!(converged().await, ["first", "single"]);
}

/// An append keeps its condition when it goes from the queue of the old leader to the new one.
async fn a_redirected_append_keeps_its_condition() {
    let first = start_with_busy_log().await;
    let outdated = submit_to(B, TOPIC, "outdated", ProduceOptions { expected_offset: Offset::new(0), ..options() });
    let current = submit_to(B, TOPIC, "current", ProduceOptions { expected_offset: Offset::new(1), ..options() });

    elect(C).await;
    assert_eq!(offset_of(outdated).await, Err(ErrorCode::OffsetMismatch));
    assert_eq!([offset_of(first).await, offset_of(current).await], [Ok(0), Ok(1)]);
    assert_eq!(stored(C)[1].0, state().leader_epoch.get(), "the old leader has written the append");
}

/// C has written the request. Its retry reaches B, whose log is too short for the condition.
async fn a_replaced_leader_refuses_no_written_condition() {
    start(&[B, C, D], &[]).await;
    lengthen_sessions().await;
    fence_unnoticed(B).await;
    assert_eq!(write(C, "m1").await, Ok(0));
    let identity = RequestIdentity::Key("key".to_owned());
    let options = ProduceOptions { identity, expected_offset: Offset::new(1), ..options() };
    assert_eq!(offset_of(submit_to(C, TOPIC, "m2", options.clone())).await, Ok(1));

    // B has checked the condition before it writes the next record.
    let repeated = submit_to(B, TOPIC, "m2", options);
    assert_eq!(write_with_leader_ack(B, "lost").await, Ok(0));

    heal();
    assert_eq!(offset_of(repeated).await, Ok(1));
    assert_eq!(converged().await, ["m1", "m2"]);
}

/// The record is lost with its leader, so the next leader accepts the same request. A rejection would have told the
/// client that the request can never succeed, although an earlier attempt may still be on its way.
async fn an_unreplicated_record_fails_no_condition() {
    start(&[B, C, D], &[]).await;
    hold_replication(C, B);
    hold_replication(D, B);
    assert_eq!(write_with_leader_ack(B, "lost").await, Ok(0));

    let options = ProduceOptions { expected_offset: Some(Offset::ZERO), ..options() };
    let conditional = submit_to(A, TOPIC, "m1", options.clone());
    sleep(Duration::from_millis(500)).await;
    kill_until_fenced(B).await;
    assert_eq!(offset_of(conditional).await, Err(ErrorCode::WriteTimeout));

    heal();
    assert_eq!(offset_of(submit_to(A, TOPIC, "m1", options)).await, Ok(0));
    restart(B);
    assert_eq!(converged().await, ["m1"]);
}

/// A node without a replica reads from the follower in its rack, and from the leader if that follower does not answer.
async fn records_are_read_in_the_rack() {
    for node in [C, D] {
        world().machine(node).state.lock().configure = |config| config.rack = Some("rack".to_owned());
    }
    kill_until_fenced(C).await;
    restart(C);
    restart(D);
    start(&[B, C], &[]).await;
    lengthen_sessions().await;
    assert_eq!(write(B, "m1").await, Ok(0));

    // The offsets come from the leader, so its link must work until the log is open.
    let batches = spawn(D, |gateway| async {
        let log = gateway.open_log(&*gateway.topic(TOPIC)?, FIRST).await?;
        disturb(D, B, Effect::Hold(Kind::Partition));
        log.read(Offset::ZERO, 1_000, gateway.response_memory()).await
    });
    assert_eq!(value_of(&decode(&batches.await.unwrap().unwrap().unwrap().0, 0)[0]), "m1");

    heal();
    cut(D, C);
    assert_eq!(read(D, 0).await.unwrap(), ["m1"]);
    heal();
}
