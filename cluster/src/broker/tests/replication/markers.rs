//! Tests transactions and conditional appends in a partition with several replicas.

use std::pin::pin;

use tidegate_types::Outcome::{Abort, Commit};

use super::super::markers::{Open, committed, first_of};
use super::cluster::{Cluster, FIRST, offset_of, until};
use super::world::{A, B, C};
use super::*;
use crate::ProduceOptions;
use crate::partition::PartitionOffsets;

/// A marker that only the leader has makes nothing readable, and a retry of the marker is not acknowledged either.
#[tokio::test(flavor = "multi_thread")]
async fn a_marker_counts_when_it_is_acknowledged() {
    let cluster = Cluster::start(2, &[]).await;
    let leader = &cluster.brokers[A].clone();
    let open = Open::write(leader, 1, "a").await;
    cluster.cut(&[(B, A)]);

    let mut first = pin!(open.end(leader, Commit));
    let mut copy = pin!(open.send_marker(leader, Commit, None));
    assert!(first.as_mut().now_or_never().is_none() && copy.as_mut().now_or_never().is_none());
    cluster.write_to_leader(A, "b", Acks::All).await.detach();
    let offsets = cluster.until(A, "A has written all", |now| now.log_end.get() == 3).await;
    assert_eq!(offsets.last_stable, Offset::ZERO);
    assert!(first.as_mut().now_or_never().is_none() && copy.as_mut().now_or_never().is_none());

    cluster.cut(&[]);
    assert!(first.await.unwrap() && copy.await.unwrap());
    cluster.stop().await;
}

/// C has the record and lacks its abort. The last stable offset is within its log, but it must not serve the read.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_without_the_abort_serves_no_read() {
    let cluster = Cluster::start(3, &[]).await;
    let leader = &cluster.brokers[A];
    assert_eq!(cluster.write(A, "a").await, Ok(0));
    let aborted = Open::write(leader, 1, "x").await;
    assert_eq!(cluster.write(A, "b").await, Ok(2));
    Open::write(leader, 2, "open").await;
    cluster.until(C, "C has the records", |now| now.is_matched).await;

    let (release, released) = std::sync::mpsc::channel::<()>();
    let follower = cluster.partition(C, FIRST);
    assert!(follower.with_log(move |_| released.recv()).now_or_never().is_none());
    cluster.fence(C);
    assert!(aborted.end(leader, Abort).await.unwrap());

    assert_eq!(committed(&cluster.brokers[C], StartPosition::Earliest).await, ["a", "b"]);
    assert!(follower.offsets().has_records(cluster.state().leader_epoch, Offset::new(3).unwrap()));
    drop(release);
    cluster.stop().await;
}

/// The next leader knows the open and the aborted transactions. Markers, conditions and searches are forwarded to it.
#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_outlasts_its_leader() {
    let mut cluster = Cluster::start(3, &[]).await;
    let other = &cluster.brokers[C].clone();
    let open = Open::write(other, 1, "a").await;
    assert!(!Open::write(other, 2, "x").await.end(other, Abort).await.unwrap());
    cluster.crash(A).await;
    cluster.until(B, "B leads", PartitionOffsets::is_serving).await;

    let write_at = |expected| {
        let options = ProduceOptions { expected_offset: Offset::new(expected), ..ProduceOptions::default() };
        offset_of(cluster.submit(C, "b", options))
    };
    assert!(committed(other, StartPosition::Earliest).await.is_empty());
    assert_eq!(write_at(0).await, Err(ErrorCode::TransactionConflict));

    assert!(open.end(other, Commit).await.unwrap());
    assert_eq!(committed(other, StartPosition::Tail(1)).await, ["a"]);
    assert_eq!((write_at(0).await, write_at(1).await), (Err(ErrorCode::OffsetMismatch), Ok(4)));
    cluster.stop().await;
}

/// A does not know that B leads. If A's response counted, the transaction would stay open on B.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_does_not_end_at_a_replaced_leader() {
    let cluster = Cluster::start(3, &[]).await;
    let replaced = &cluster.brokers[A].clone();
    assert_eq!(cluster.write(A, "a").await, Ok(0));
    cluster.shared.isolate(&[A]);
    cluster.fence(A);
    let open = Open::write(&cluster.brokers[B], 1, "b").await;

    let of = first_of(replaced);
    let mut delivery = pin!(replaced.inner.markers.deliver(&of, open.marker(Commit), None));
    assert!(delivery.as_mut().now_or_never().is_none());
    // A has answered the marker before it writes this.
    cluster.write_to_leader(A, "lost", Acks::All).await.detach();

    cluster.shared.isolate(&[]);
    until("the marker is delivered", delivery).await;
    assert_eq!(committed(&cluster.brokers[B], StartPosition::Earliest).await, ["a", "b"]);
    cluster.stop().await;
}

/// An append keeps its condition when it goes from the queue of the old leader to the new one.
#[tokio::test(flavor = "multi_thread")]
async fn a_redirected_append_keeps_its_condition() {
    let cluster = Cluster::start(2, &[]).await;
    assert_eq!(cluster.write(A, "a").await, Ok(0));
    let (release, released) = std::sync::mpsc::channel::<()>();
    assert!(cluster.partition(A, FIRST).with_log(move |_| released.recv()).now_or_never().is_none());

    let sent =
        cluster.submit(A, "b", ProduceOptions { expected_offset: Some(Offset::ZERO), ..ProduceOptions::default() });
    // The first call from A to B has the append.
    tokio::join!(cluster.until_called(A, B, 1), async { cluster.shared.move_leadership(FIRST, B) });
    drop(release);
    assert_eq!(offset_of(sent).await, Err(ErrorCode::OffsetMismatch));
    cluster.stop().await;
}

/// B has written the request. Its retry reaches A, whose log is too short for the condition.
#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_leader_refuses_no_written_condition() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.shared.isolate(&[A]);
    cluster.fence(A);
    assert_eq!(cluster.write(B, "a").await, Ok(0));
    let identity = crate::RequestIdentity::Key("k".to_owned());
    let options = ProduceOptions { identity, expected_offset: Offset::new(1), ..ProduceOptions::default() };
    assert_eq!(offset_of(cluster.submit(B, "b", options.clone())).await, Ok(1));

    let repeated = cluster.submit(A, "b", options);
    cluster.write_to_leader(A, "lost", Acks::All).await.detach();
    cluster.shared.isolate(&[]);
    assert_eq!(offset_of(repeated).await, Ok(1));
    cluster.stop().await;
}
