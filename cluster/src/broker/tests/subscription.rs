//! Tests subscriptions to many partitions: what wakes them, and what they report.

use futures_util::FutureExt as _;
use tidegate_model::error::RangeReason;

use super::*;
use crate::subscription::{FetchError, ReadBound, Subscription};

const FIRST: PartitionIndex = PartitionIndex::new(0);

fn limits(min_bytes: usize, max_wait: Duration) -> FetchLimits {
    FetchLimits { max_bytes: 1 << 20, min_bytes, max_wait, max_offsets: None }
}

async fn topic_of(node: &Node, partitions: u32) -> Arc<Topic> {
    let new = NewTopic {
        name: TopicName::new("t").unwrap(),
        partitions: Some(partitions),
        replication_factor: None,
        config: BTreeMap::new(),
    };
    node.gateway.create_topic(new).await.unwrap()
}

async fn subscribe(node: &Node, topic: &Topic, position: StartPosition) -> Subscription {
    subscribe_up_to(node, topic, position, ReadBound::HighWatermark).await
}

async fn subscribe_up_to(node: &Node, topic: &Topic, position: StartPosition, bound: ReadBound) -> Subscription {
    let id = |partition| TopicPartition { topic: topic.name.clone(), partition: PartitionIndex::new(partition) };
    let from = (0..topic.partition_count()).map(|partition| (id(partition), position)).collect();
    node.gateway.subscribe(from, OffsetReset::Error, bound).await.unwrap()
}

async fn put(node: &Node, topic: &Topic, partition: u32, value: &str) {
    node.append(topic, PartitionIndex::new(partition), &[text(value)], Acks::All).unwrap().wait(LONG).await.unwrap();
}

/// Partitions and values, in the order in which they were returned.
fn contents(fetched: &[Fetched]) -> Vec<(u32, String)> {
    let records = |fetched: &Fetched| {
        values(fetched).into_iter().map(|value| (fetched.partition.partition.get(), value)).collect::<Vec<_>>()
    };
    fetched.iter().flat_map(records).collect()
}

/// A record in one of 1,000 partitions wakes the reader, which then checks that partition only.
#[tokio::test(flavor = "multi_thread")]
async fn a_record_costs_no_look_at_other_partitions() {
    let node = Node::start(Faulty::new()).await;
    let topic = topic_of(&node, 1_000).await;
    let mut reader = subscribe(&node, &topic, StartPosition::Latest).await;
    assert!(reader.next(limits(1, Duration::ZERO)).await.unwrap().is_empty());
    assert_eq!(reader.checks.len(), 1_000);
    for value in ["a", "b"] {
        reader.checks.clear();
        let (fetched, ()) = tokio::join!(biased; reader.next(limits(1, LONG)), put(&node, &topic, 617, value));
        assert_eq!(contents(&fetched.unwrap()), [(617, value.to_owned())]);
        assert!(reader.checks.len() <= 2 && reader.checks.iter().all(|index| *index == 617), "{:?}", reader.checks);
    }
    node.stop().await;
}

/// `min_bytes` is the sum over all partitions, and partitions take turns when there is more than `max_bytes`.
#[tokio::test(flavor = "multi_thread")]
async fn partitions_are_read_together_and_in_turn() {
    let node = Node::start(Faulty::new()).await;
    let topic = topic_of(&node, 3).await;
    let value = "v".repeat(1_000);
    let mut reader = subscribe(&node, &topic, StartPosition::Earliest).await;
    let mut next = Box::pin(reader.next(limits(1_500, LONG)));
    put(&node, &topic, 0, &value).await;
    assert!((&mut next).now_or_never().is_none(), "one record is not enough");
    put(&node, &topic, 2, &value).await;
    assert_eq!(contents(&next.await.unwrap()), [(0, value.clone()), (2, value)]);

    for n in 0..4 {
        put(&node, &topic, 0, &n.to_string()).await;
    }
    let one = FetchLimits { max_bytes: 1, ..limits(1, LONG) };
    assert_eq!(contents(&reader.next(one).await.unwrap()), [(0, "0".to_owned())]);
    put(&node, &topic, 1, "other").await;
    assert_eq!(
        contents(&reader.next(one).await.unwrap()),
        [(1, "other".to_owned())],
        "partition 0 still has records, but it was read before"
    );
    assert_eq!(contents(&reader.next(one).await.unwrap()), [(0, "1".to_owned())]);

    let one_offset = FetchLimits { max_offsets: Some(1), ..limits(1, LONG) };
    assert_eq!(contents(&reader.next(one_offset).await.unwrap()), [(0, "2".to_owned())]);
    node.stop().await;
}

/// Each record is returned once, in order, even if it is written between a check and the wait, or while a call is
/// cancelled.
#[tokio::test(flavor = "multi_thread")]
async fn no_record_is_missed() {
    const RECORDS: usize = 300;
    let node = Node::start(Faulty::new()).await;
    let topic = topic_of(&node, 2).await;
    let mut reader = subscribe(&node, &topic, StartPosition::Latest).await;
    put(&node, &topic, 1, "before the first call").await;
    assert_eq!(reader.next(limits(1, Duration::ZERO)).await.unwrap().len(), 1);
    assert!(reader.next(limits(1, Duration::ZERO)).await.unwrap().is_empty());
    put(&node, &topic, 1, "after the check").await;
    let fetched = tokio::time::timeout(LONG / 6, reader.next(limits(1, LONG)))
        .await
        .expect("the record does not wake the reader")
        .unwrap();
    assert_eq!(contents(&fetched), [(1, "after the check".to_owned())]);

    let write = async {
        for n in 0..RECORDS {
            put(&node, &topic, 0, &n.to_string()).await;
        }
    };
    let read = async {
        let mut seen = Vec::new();
        while seen.len() < RECORDS {
            // Cancelled at its first wait, whatever that is for.
            let fetched = match reader.next(limits(1, LONG)).now_or_never() {
                Some(fetched) => fetched,
                None => reader.next(limits(1, LONG)).await,
            };
            seen.extend(contents(&fetched.unwrap()).into_iter().map(|(_, value)| value));
        }
        seen
    };
    let (seen, ()) = tokio::time::timeout(LONG, async { tokio::join!(read, write) }).await.unwrap();
    assert_eq!(seen, (0..RECORDS).map(|n| n.to_string()).collect::<Vec<_>>());
    node.stop().await;
}

/// A reader that waits gets an error when its next record is trimmed, its topic is deleted, or the node stops. It can
/// go on after a trim.
#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_reader_hears_of_trims_deletions_and_stops() {
    let node = Node::start(Faulty::new()).await;
    let topic = topic_of(&node, 2).await;
    for n in 0..10 {
        put(&node, &topic, 0, &n.to_string()).await;
    }
    let more = limits(100 << 20, LONG);
    let mut reader = subscribe(&node, &topic, StartPosition::Earliest).await;
    let first = TopicPartition { topic: topic.name.clone(), partition: FIRST };
    reader.seek(&first, Offset::new(3).unwrap());
    let (trimmed, _) = tokio::join!(biased; reader.next(more), node.gateway.trim(&topic, FIRST, 8));
    match trimmed {
        Err(FetchError {
            partition,
            error: Error::OffsetOutOfRange { requested: 3, reason: RangeReason::Trimmed, earliest, .. },
        }) => {
            assert_eq!(partition.as_ref(), Some(&first));
            reader.seek(&first, earliest);
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(contents(&reader.next(limits(1, LONG)).await.unwrap()), [(0, "8".to_owned()), (0, "9".to_owned())]);

    let (deleted, _) = tokio::join!(biased; reader.next(more), node.gateway.delete_topic("t"));
    assert!(matches!(deleted, Err(FetchError { partition: Some(_), error: Error::TopicNotFound(_) })), "{deleted:?}");

    let topic = topic_of(&node, 2).await;
    let mut reader = subscribe(&node, &topic, StartPosition::Earliest).await;
    let (stopped, ()) = tokio::join!(biased; reader.next(more), async { node.broker.drain() });
    assert!(matches!(stopped, Err(FetchError { partition: None, error: Error::Draining })), "{stopped:?}");
    node.stop().await;
}

/// `LogEnd` includes records that are written but not acknowledged; the other bounds do not.
#[tokio::test(flavor = "multi_thread")]
async fn log_end_includes_unacknowledged_records() {
    let node = Node::start(Faulty::new()).await;
    let topic = topic_of(&node, 1).await;
    put(&node, &topic, 0, "synced").await;
    // The disk thread may still reserve space after the acknowledgement.
    node.broker.partitions().leading(&topic, PartitionIndex::new(0)).unwrap().with_log(|_| ()).await.unwrap();
    let failure = Failure { on: Some(Operation::Sync), skip: 0, times: 1, kind: std::io::ErrorKind::Other };
    node.disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
    assert_eq!(node.produce(&topic, &["written"]).await.unwrap_err().code(), ErrorCode::WriteTimeout, "the sync fails");
    // The error is sent before the new end of the log is published.
    node.broker.partitions().leading(&topic, PartitionIndex::new(0)).unwrap().with_log(|_| ()).await.unwrap();
    for (bound, expected) in [
        (ReadBound::HighWatermark, &["synced"][..]),
        (ReadBound::LastStable, &["synced"]),
        (ReadBound::LogEnd, &["synced", "written"]),
    ] {
        let mut reader = subscribe_up_to(&node, &topic, StartPosition::Earliest, bound).await;
        let read: Vec<_> = contents(&reader.next(limits(1, Duration::ZERO)).await.unwrap())
            .into_iter()
            .map(|(_, value)| value)
            .collect();
        assert_eq!(read, expected, "{bound:?}");
    }
    node.stop().await;
}
