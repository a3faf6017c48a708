//! Transaction markers and coordinators, when followers lag or leaders change.

use tidegate_cluster::{TransactionOptions, TransactionState};
use tidegate_types::{Offset, TransactionId};

use super::*;
use crate::workloads::Workload;

pub const ALL: &[Workload] = scenarios![
    answers_and_effects_wait_for_the_high_watermark,
    a_marker_counts_when_it_is_acknowledged,
    a_follower_without_the_abort_serves_no_read,
    an_open_transaction_outlasts_its_leader,
    a_commit_does_not_end_at_a_replaced_leader,
];

/// The coordinator has synced the decision, and its follower has not. The coordinator neither responds nor sends a
/// marker.
async fn answers_and_effects_wait_for_the_high_watermark() {
    start(&[B], &[]).await;
    let id = begin_with("a").await;
    until_healthy().await;

    stall_syncs(C);
    let pending = commit(id);
    sleep(A_WHILE).await;
    assert!(!pending.is_finished());
    assert_eq!(markers(B), 0);

    heal();
    pending.await.unwrap();
    assert_eq!(committed().await, ["a"]);
}

/// A marker that only the leader has makes nothing readable, and the next coordinator's retry of the marker is not
/// acknowledged either.
async fn a_marker_counts_when_it_is_acknowledged() {
    // D joins later, so it has no replica of the coordinator's log.
    begin(A).await;
    start(&[B, D], &[]).await;
    let id = begin_with("a").await;
    let state = async || spawn(A, |gateway| gateway.describe_transaction(id)).await.unwrap().unwrap().state;

    hold_replication(D, B);
    let pending = commit(id);
    until("B has the marker", || markers(B) == 1).await;
    sleep(A_WHILE).await;
    assert_eq!(state().await, TransactionState::Committing);

    drain(A, true).await;
    sleep(A_WHILE).await;
    assert_eq!(state().await, TransactionState::Committing);
    assert_eq!(read(B, 0).await, Ok(Vec::new()));

    heal();
    pending.await.unwrap();
    while state().await != TransactionState::Committed {
        sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(read(B, 0).await.unwrap(), ["a"]);
    drain(A, false).await;
}

/// D has the record and lacks its abort. The last stable offset is within its log, but it must not serve the read.
async fn a_follower_without_the_abort_serves_no_read() {
    begin(A).await;
    start(&[B, C, D], &[]).await;
    assert_eq!(write(B, "a").await, Ok(0));
    let aborted = begin_with("x").await;
    assert_eq!(write(B, "b").await, Ok(2));
    let open = begin_with("open").await;

    configure("replica.lag.time.max.ms", 1_000).await;
    hold_replication(D, B);
    abort(aborted).await;
    while read(B, 0).await.unwrap() != ["a", "b"] {
        sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(read(D, 0).await.unwrap(), ["a", "b"]);
    assert_eq!((stored(D).len(), markers(D)), (4, 0));

    heal();
    abort(open).await;
}

/// The next leader knows the open and the aborted transactions. Markers, conditions and searches are forwarded to it.
async fn an_open_transaction_outlasts_its_leader() {
    let write_at = |expected| {
        let options = ProduceOptions { expected_offset: Offset::new(expected), ..options() };
        offset_of(submit_to(D, TOPIC, "b", options))
    };
    start(&[B, C, D], &[]).await;
    let open = begin_with("a").await;
    abort(begin_with("x").await).await;
    until("C has the marker", || markers(C) == 1).await;
    kill_until_fenced(B).await;

    assert_eq!(read(D, 0).await, Ok(Vec::new()));
    assert_eq!(write_at(0).await, Err(ErrorCode::TransactionConflict));

    commit(open).await.unwrap();
    assert_eq!(committed().await, ["a"]);
    assert_eq!(values_of(fetch(D, StartPosition::Tail(1), LONG).await.unwrap()), ["a"]);
    assert_eq!([write_at(0).await, write_at(1).await], [Err(ErrorCode::OffsetMismatch), Ok(4)]);
    restart(B);
}

/// The coordinator B does not know that C leads the topic now. If the response of B's own replica counted, the
/// transaction would stay open on C.
async fn a_commit_does_not_end_at_a_replaced_leader() {
    begin(A).await;
    start(&[B, C, A], &[]).await;
    lengthen_sessions().await;
    assert_eq!(write(B, "a").await, Ok(0));
    let id = begin(B).await;

    hold_metadata(B);
    elect(C).await;
    configure("replica.lag.time.max.ms", 1_000).await;
    until("B has left the in-sync replicas", || state().in_sync == [C, A]).await;
    write_step(id, "b").await;

    let pending = spawn(B, |gateway| gateway.commit_transaction(id, 1));
    sleep(A_WHILE).await;
    assert_eq!(markers(C), 0);

    heal();
    // The commit may have stopped waiting for its markers, in which case its response says so.
    let is_visible = pending.await.unwrap().unwrap().is_visible;
    let deadline = tokio::time::Instant::now() + LONG;
    while !is_visible && committed().await == ["a"] && tokio::time::Instant::now() < deadline {
        sleep(A_WHILE / 10).await;
    }
    assert_eq!(committed().await, ["a", "b"]);
}

/// Begins a transaction whose coordinator is on the node. The first one creates the coordinators' topic.
async fn begin(node: NodeId) -> TransactionId {
    let options = TransactionOptions { timeout: Some(2 * LONG), name: None };
    spawn(node, |gateway| gateway.begin_transaction(options)).await.unwrap().unwrap().id
}

async fn write_step(id: TransactionId, value: &'static str) {
    let write = spawn(A, |gateway| async move {
        let mut step = gateway.transaction_step()?;
        let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, options())?;
        produce.push(&new_record(None, Some(value.as_bytes())))?;
        step.add_part(produce)?;
        gateway.write_step(id, 0, step).await.map_err(Failure::from)
    });
    write.await.unwrap().unwrap();
}

/// Begins a transaction on A, and writes one record.
async fn begin_with(value: &'static str) -> TransactionId {
    let id = begin(A).await;
    write_step(id, value).await;
    id
}

fn commit(id: TransactionId) -> JoinHandle<()> {
    spawn(A, |gateway| async move { drop(gateway.commit_transaction(id, 1).await.unwrap()) })
}

async fn abort(id: TransactionId) {
    spawn(A, |gateway| gateway.abort_transaction(id)).await.unwrap().unwrap();
}

/// The number of markers in a node's segment files.
fn markers(node: NodeId) -> usize {
    stored_batches(node, 0).iter().filter(|batch| batch.header.is_control()).count()
}

/// Waits until no transaction is open, and returns the committed values.
async fn committed() -> Vec<String> {
    read_all(TOPIC, 0).await.iter().map(value_of).collect()
}
