//! Tests requests sent to nodes that are not the leader, or that lose the leadership.

use tidegate_model::log_state::Seen;

use super::super::*;
use super::cluster::{Cluster, FIRST, offset_of, until};
use super::world::{A, B, C, id};
use crate::{LogPosition, ProduceOptions};

/// A node with old metadata calls the old leader, which writes nothing. The append reaches the new leader when the node
/// knows of it.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_old_metadata_finds_the_new_leader() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.shared.isolate(&[C]);
    let epoch = cluster.elect(B).await;
    cluster.until(A, "A follows", |now| now.role.epoch() == Some(epoch)).await;
    let sent = cluster.submit(C, "m1", ProduceOptions::default());
    until("C has called twice", cluster.way(C, A).subscribe().wait_for(|way| way.forwarded > 1)).await.unwrap();
    cluster.shared.isolate(&[]);
    assert_eq!((offset_of(sent).await, cluster.converged().await), (Ok(0), vec!["m1".to_owned()]));
    cluster.stop().await;
}

/// The leader buffers an out-of-order append until the earlier sequences arrive, so these must be able to overtake it
/// on the forwarding node.
#[tokio::test(flavor = "multi_thread")]
async fn sequences_that_were_overtaken_are_forwarded_at_once() {
    let cluster = Cluster::start(2, &[]).await;
    assert_eq!(offset_of(cluster.submit_numbered(B, 0)).await, Ok(0));
    let mut sent = Vec::new();
    for (calls, sequence) in (2..).zip([3, 2, 1]) {
        sent.push((sequence, cluster.submit_numbered(B, sequence)));
        until("the append is forwarded", cluster.way(B, A).subscribe().wait_for(|way| way.forwarded >= calls))
            .await
            .unwrap();
    }
    for (sequence, sent) in sent {
        assert_eq!(offset_of(sent).await, Ok(sequence.try_into().unwrap()));
    }
    cluster.stop().await;
}

/// An append that is queued when the leadership ends goes to the new leader, unless later requests could have passed
/// it.
#[tokio::test(flavor = "multi_thread")]
async fn queued_appends_follow_the_leadership() {
    let cluster = Cluster::start(2, &[]).await;
    let (release, released) = std::sync::mpsc::channel::<()>();
    let (begin, begun) = tokio::sync::oneshot::channel();
    let partition = cluster.partition(A, FIRST);
    let busy =
        tokio::spawn(async move { partition.with_log(move |_| (begin.send(()), released.recv())).await.map(|_| ()) });
    begun.await.unwrap();
    let pipelined = cluster.submit(A, "pipelined", ProduceOptions { is_pipelined: true, ..ProduceOptions::default() });
    let unawaited = cluster.submit(A, "unawaited", ProduceOptions { acks: Acks::None, ..ProduceOptions::default() });
    unawaited.0.wait(LONG).await.unwrap();
    let single = cluster.submit(A, "single", ProduceOptions::default());
    cluster.elect(B).await;
    cluster.brokers[A].partitions().wait_for_version(cluster.brokers[A].metadata().version).await;
    drop(release);
    busy.await.unwrap().unwrap();
    assert_eq!((offset_of(pipelined).await, offset_of(single).await), (Err(ErrorCode::LeaderUnavailable), Ok(0)));
    assert_eq!(cluster.converged().await, ["single"]);
    cluster.stop().await;
}

/// A node without a replica reads from the follower in its rack, and from the leader if that follower does not answer.
#[tokio::test(flavor = "multi_thread")]
async fn records_are_read_in_the_rack() {
    let cluster = Cluster::start(3, &[]).await;
    cluster
        .shared
        .decide(Command::Reassign { moves: vec![((cluster.topic.id, FIRST), vec![id(A), id(B)])], throttle: None });
    cluster.brokers[C].partitions().wait_for_version(cluster.brokers[C].metadata().version).await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    cluster.until(B, "B has the record", |now| now.is_matched).await;
    let calls = || [A, B].map(|to| cluster.way(C, to).borrow().forwarded);
    assert_eq!(cluster.fetch(C, 0).await.unwrap(), ["m1"]);
    // The leader is asked for its offsets, and perhaps watched.
    assert!(matches!(calls(), [1 | 2, 1]), "{:?}", calls());
    cluster.cut(&[(C, B)]);
    assert_eq!(cluster.fetch(C, 0).await.unwrap(), ["m1"]);
    cluster.stop().await;
}

/// The files of a large replica can take seconds to remove. Other partitions need the next metadata meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn the_removal_of_a_moved_replica_delays_no_metadata() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.disks[C].set_plan(FaultPlan { removal_delay: Duration::MAX, ..FaultPlan::default() });
    let moves = vec![((cluster.topic.id, FIRST), vec![id(A), id(B)])];
    cluster.shared.decide(Command::Reassign { moves, throttle: None });

    let applied = cluster.brokers[C].partitions().wait_for_version(cluster.brokers[C].metadata().version);
    let is_applied = tokio::time::timeout(LONG, applied).await.is_ok();
    cluster.disks[C].set_plan(FaultPlan::default());
    assert!(is_applied);
    cluster.stop().await;
}

/// The leader waits for a new replica as soon as that has caught up, so the throttle must let it go on.
#[tokio::test(flavor = "multi_thread")]
async fn a_throttle_does_not_delay_new_records() {
    let cluster = Cluster::start(3, &[]).await;
    let reassign = async |replicas: &[usize], throttle| {
        let moves = vec![((cluster.topic.id, FIRST), replicas.iter().copied().map(id).collect())];
        cluster.shared.decide(Command::Reassign { moves, throttle });
        cluster.brokers[C].partitions().wait_for_version(cluster.brokers[C].metadata().version).await;
    };
    reassign(&[A, B], None).await;
    cluster.until_in_sync(A, &[A, B]).await;

    // C does not learn that the move has ended.
    cluster.shared.isolate(&[A]);
    reassign(&[A, B, C], Some(1)).await;
    cluster.shared.isolate(&[C]);
    cluster.until_in_sync(A, &[A, B, C]).await;
    assert_eq!((cluster.write(A, "m1").await, cluster.state().in_sync.len()), (Ok(0), 3));
    cluster.shared.isolate(&[]);
    cluster.stop().await;
}

/// A node that stops has ended its hand-over before it closes its logs, even if that takes the longest time.
#[tokio::test(flavor = "multi_thread")]
async fn a_stop_waits_for_the_hand_over() {
    let cluster = Cluster::start(3, &[]).await;
    assert_eq!(cluster.write(A, "m1").await, Ok(0));
    cluster.disks[C].set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
    cluster.write_to_leader(A, "m2", Acks::All).await.detach();
    cluster.until(B, "B has the record", |now| now.log_end.get() == 2).await;

    cluster.brokers[A].hand_over().await;
    let is_leading = cluster.partition(A, FIRST).offsets().is_serving();

    cluster.disks[C].set_plan(FaultPlan::default());
    assert!(!is_leading);
    cluster.stop().await;
}

/// A leader that does not know it was replaced must not resolve positions from the new leader's epoch in its own log.
#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_leader_refuses_a_later_epoch() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.shared.isolate(&[A]);
    let before = cluster.state().leader_epoch;
    let after = cluster.elect(B).await;

    let log = cluster.gateway(A).open_log(&cluster.topic, FIRST).await.unwrap();
    for (epoch, is_served) in [(before, true), (after, false)] {
        let resumed = log.resume_at(LogPosition { epoch, ..log.position(Offset::ZERO) });
        let described = cluster.brokers[A].logs().describe_for(vec![log.id().clone()], |_| Seen::Epoch(epoch)).await;
        assert_eq!([resumed.is_ok(), described.get(log.id()).is_ok()], [is_served; 2]);
    }
    cluster.shared.isolate(&[]);
    cluster.stop().await;
}

/// The old leader keeps its role while it hands over, but gets no more requests.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_hands_over_is_not_leading() {
    let cluster = Cluster::start(3, &[]).await;
    cluster.disks[C].set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
    cluster.write_to_leader(A, "m1", Acks::All).await.detach();

    cluster.shared.move_leadership(FIRST, B);
    let broker = &cluster.brokers[A];
    let found = broker.partitions().leading(&broker.topic("t").unwrap(), FIRST);
    cluster.disks[C].set_plan(FaultPlan::default());
    assert!(matches!(found, Err(Error::NotLeader { .. })));
    cluster.stop().await;
}
