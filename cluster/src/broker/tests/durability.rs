//! Tests how `acks`, `durability` and `flush.ms` determine when records are synced.

use std::collections::BTreeSet;

use tidegate_types::{GroupId, MemberId};

use super::*;
use crate::{GroupPoll, GroupStart};

/// `acks=leader` does not wait for the sync, but its records are readable only after the sync.
#[tokio::test(flavor = "multi_thread")]
async fn acks_leader_answers_before_the_sync() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.disk.set_plan(FaultPlan { sync_delay: Duration::from_millis(300), ..FaultPlan::default() });
    let syncs = node.disk.syncs();
    let ticket = node.send(&topic, &["v"], Acks::Leader).unwrap();
    ticket.wait(LONG).await.unwrap();
    assert_eq!(node.gateway.offsets(&topic, PartitionIndex::new(0), None).await.unwrap().latest, Offset::ZERO);
    let (values, _) = node.fetch(&topic, StartPosition::Earliest, LONG).await.unwrap();
    assert!(values == ["v"] && node.disk.syncs() > syncs);
    node.stop().await;
}

/// With `durability=replicated` appends do not wait for a sync. A clean stop syncs all records.
#[tokio::test(flavor = "multi_thread")]
async fn replicated_durability_does_not_sync() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[("durability", "replicated")]).await;
    node.produce(&topic, &["lost"]).await.unwrap();
    let node = node.crash(Crash::LoseAll).await;
    assert!(node.read_all(&topic).await.is_empty(), "what lies in the page cache alone goes with the power");
    node.produce(&topic, &["v"]).await.unwrap();
    node.broker.stop().await;
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!(node.read_all(&topic).await, ["v"]);
    node.stop().await;
}

/// With `durability=replicated`, a half-full segment is synced in the background, and appends do not wait for that.
/// The node has two disk threads, so the second topic must not start such a sync at the same time.
#[tokio::test(flavor = "multi_thread")]
async fn a_segment_is_synced_before_its_roll() {
    let node = Node::start(Faulty::new()).await;
    let config = [("durability", "replicated"), ("segment.bytes", "1048576")];
    let topic = node.topic("first", &config).await;
    let second = node.topic("second", &config).await;
    let value = "v".repeat(100_000);
    for topic in [&topic, &second] {
        node.produce(topic, &[&value]).await.unwrap();
    }

    node.disk.set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
    for topic in [&topic, &second].repeat(9) {
        node.produce(topic, &[&value]).await.unwrap();
    }

    node.disk.set_plan(FaultPlan::default());
    let mut offsets = node.broker.partitions().leading(&topic, PartitionIndex::new(0)).unwrap().watch();
    until("the sync ends", offsets.wait_for(|now| now.synced_end.get() >= 6)).await.unwrap();
    let node = node.crash(Crash::LoseAll).await;
    assert!(node.read_all(&topic).await.len() >= 6);
    node.stop().await;
}

/// Every append is answered while the topic's durability changes all the time, and no recovery point passes an unsynced
/// record.
#[tokio::test(flavor = "multi_thread")]
async fn durability_can_change_at_any_time() {
    let node = Arc::new(Node::start(Faulty::new()).await);
    let topic = node.topic("t", &[("durability", "replicated")]).await;
    node.disk.set_plan(FaultPlan {
        write_delay: Duration::from_millis(1),
        sync_delay: Duration::from_millis(1),
        ..FaultPlan::default()
    });
    let toggling = {
        let node = Arc::clone(&node);
        tokio::spawn(async move {
            for durability in ["fsync", "replicated"].into_iter().cycle().take(21) {
                let config = BTreeMap::from([("durability".to_owned(), Some(durability.to_owned()))]);
                node.gateway.alter_topic("t", TopicChange { partitions: None, config }).await.unwrap();
            }
        })
    };
    let mut written = 0;
    while !toggling.is_finished() {
        let appended = node.produce(&topic, &["v"]).await.unwrap();
        written += 1;
        assert_eq!(appended.last_offset.next().get(), written);
    }
    toggling.await.unwrap();
    // The last change was to `fsync`, so all records must be synced.
    let last = node.produce(&topic, &["v"]).await.unwrap();
    assert_eq!(last.durability, tidegate_types::topic_config::Durability::Fsync);
    let synced = node.broker.inner.partitions.current_offsets().synced_ends;
    assert!(synced.values().all(|offset| *offset == last.last_offset.next()), "{synced:?}");
    let node = Arc::into_inner(node).unwrap().crash(Crash::LoseAll).await;
    assert_eq!(node.read_all(&topic).await.len() as u64, written + 1);
    node.stop().await;
}

/// When a topic's durability changes to `fsync`, its unsynced records are synced without another append.
#[tokio::test(flavor = "multi_thread")]
async fn changing_to_fsync_syncs_written_records() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[("durability", "replicated")]).await;
    let written = node.produce(&topic, &["v"]).await.unwrap();
    assert_eq!(written.durability, tidegate_types::topic_config::Durability::Replicated);
    assert!(
        node.broker.inner.partitions.current_offsets().synced_ends.values().all(|offset| *offset == Offset::ZERO),
        "nothing is synced yet"
    );
    let config = BTreeMap::from([("durability".to_owned(), Some("fsync".to_owned()))]);
    node.gateway.alter_topic("t", TopicChange { partitions: None, config }).await.unwrap();
    let partition = node.broker.partitions().leading(&node.broker.topic("t").unwrap(), PartitionIndex::new(0)).unwrap();
    partition.watch().wait_for(|offsets| offsets.synced_end == Offset::new(1).unwrap()).await.unwrap();
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!(node.read_all(&topic).await, ["v"]);
    node.stop().await;
}

/// With `flush.ms` records are synced after that time without another append. Without it they are not synced.
#[tokio::test]
async fn records_are_synced_after_flush_ms() {
    let node = Node::start(Faulty::new()).await;
    let timed = node.topic("timed", &[("durability", "replicated"), ("flush.ms", "40")]).await;
    let never = node.topic("never", &[("durability", "replicated")]).await;
    let synced = |topic: &Topic| {
        node.broker.partitions().leading(topic, PartitionIndex::new(0)).unwrap().offsets().synced_end.get()
    };
    node.produce(&never, &["a"]).await.unwrap();
    for round in 1..=3 {
        node.produce(&timed, &["a"]).await.unwrap();
        let partition = node.broker.partitions().leading(&timed, PartitionIndex::new(0)).unwrap();
        let mut offsets = partition.watch();
        tokio::time::timeout(LONG, offsets.wait_for(|offsets| offsets.synced_end.get() == round))
            .await
            .unwrap()
            .unwrap();
    }
    // A refused append does not delay the sync.
    node.produce(&timed, &["a"]).await.unwrap();
    node.disk.set_plan(FaultPlan { capacity: Some(node.disk.used() + 10), ..FaultPlan::default() });
    assert!(node.produce(&timed, &[&"b".repeat(5_000)]).await.is_err());
    node.disk.set_plan(FaultPlan::default());
    let partition = node.broker.partitions().leading(&timed, PartitionIndex::new(0)).unwrap();
    tokio::time::timeout(LONG, partition.watch().wait_for(|offsets| offsets.synced_end.get() == 4))
        .await
        .unwrap()
        .unwrap();
    let syncs = node.disk.syncs();
    assert_eq!((synced(&timed), synced(&never)), (4, 0));
    tokio::time::sleep(Duration::from_millis(120)).await;
    assert_eq!(node.disk.syncs(), syncs, "there is nothing left to sync");
    node.stop().await;
}

/// Without the sync, a new coordinator would give the member only its session timeout to process these records, and
/// would then deliver them to another member.
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_member_gets_records_only_after_a_sync() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("orders", &[]).await;
    node.produce(&topic, &["v"]).await.unwrap();
    let group = GroupId::new("g").unwrap();
    let member = MemberId::new("m").unwrap();
    let subscription = crate::GroupSubscription {
        topics: BTreeSet::from([topic.name.clone()]),
        rebalance_timeout_ms: 60_000,
        session_timeout_ms: 45_000,
        max_poll_interval_ms: 60_000,
        ..Default::default()
    };
    let joined =
        node.gateway.join_group(&group, &member, subscription, GroupStart::Earliest, None, false).await.unwrap();
    let cursor =
        node.gateway.heartbeat(&group, &member, &joined.cursor(), false, Duration::ZERO).await.unwrap().cursor();

    node.disk.set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
    let limits = FetchLimits { max_bytes: 1 << 20, min_bytes: 1, max_wait: LONG, max_offsets: None };
    let request =
        GroupPoll { acknowledges: false, sends_heartbeats: false, seek: Vec::new(), paused: BTreeSet::new(), limits };
    let mut poll = Box::pin(node.gateway.poll_group(&group, &member, &cursor, &request));
    let early = tokio::time::timeout(Duration::from_millis(300), &mut poll).await;
    node.disk.set_plan(FaultPlan::default());
    assert!(early.is_err(), "{early:?}");

    let (_, fetched) = poll.await.unwrap();
    assert_eq!(values(&fetched[0]), ["v"]);
    node.stop().await;
}
