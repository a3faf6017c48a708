//! Tests transactions in one partition, without a coordinator: which records readers receive, and which are retained.

use tidegate_model::log_state::PartitionRef;
use tidegate_model::marker::Marker;
use tidegate_types::Outcome::{self, Abort, Commit};
use tidegate_types::{BatchBuilder, Encoding, LeaderEpoch, ProducerEpoch, RecordSetBuilder};

use super::*;
use crate::forward::LeaderWait;
use crate::stored::append::Payload;
use crate::subscription::{ReadBound, Subscription};

const FIRST: PartitionIndex = PartitionIndex::new(0);
const AT_ONCE: FetchLimits =
    FetchLimits { max_bytes: 1 << 20, min_bytes: 1, max_wait: Duration::ZERO, max_offsets: None };

fn first_of(broker: &Broker) -> PartitionRef {
    PartitionRef::new(&broker.topic("t").unwrap(), FIRST)
}

/// A transaction with one record in the topic `t`. All records have the same key.
#[derive(Debug, Clone, Copy)]
struct Open {
    producer: ProducerEpoch,
    records_end: Offset,
}

impl Open {
    async fn write(broker: &Broker, id: u64, value: &str) -> Self {
        let producer = ProducerEpoch::first(FIRST, id);
        let mut set = RecordSetBuilder::with_capacity(&broker.config().limits, 1, 0);
        set.push(broker.now(), Encoding::Text, Some(b"k"), Some(value.as_bytes()), [].into_iter()).unwrap();
        let mut batch = BatchBuilder::with_capacity(0);
        batch.push(&set.finish());
        let payload = Payload::Batches(vec![batch.finish_transactional(producer.with_sequence(0))]);

        let slot =
            broker.appends().to(first_of(broker), Some(LONG), None).reserve(100, broker.request_memory()).unwrap();
        let receipt = slot.send(payload, 100, Acks::All).wait(LONG).await.unwrap();
        Self { producer, records_end: receipt.last_offset.next() }
    }

    /// Returns whether the record is below the last stable offset.
    async fn end(self, broker: &Broker, outcome: Outcome) -> Result<bool, Error> {
        self.send_marker(broker, outcome, Some(self.records_end)).await
    }

    async fn send_marker(self, broker: &Broker, outcome: Outcome, visible_at: Option<Offset>) -> Result<bool, Error> {
        Ok(broker.leaders().end_transaction(&first_of(broker), self.marker(outcome), visible_at).await?.is_visible)
    }

    fn marker(self, outcome: Outcome) -> Marker {
        Marker { producer: self.producer, first_offset: None, outcome, coordinator_epoch: LeaderEpoch::ZERO }
    }
}

async fn subscribe(broker: &Broker, position: StartPosition, bound: ReadBound) -> Subscription {
    let from = vec![(first_of(broker).name(), position)];
    Gateway::new(broker, Principal::ANONYMOUS).subscribe(from, OffsetReset::Error, bound).await.unwrap()
}

/// The committed values of one read.
async fn committed(broker: &Broker, position: StartPosition) -> Vec<String> {
    values(&subscribe(broker, position, ReadBound::LastStable).await.fetch_one(AT_ONCE).await.unwrap())
}

/// Each kind of reader ends at the oldest open transaction, and gets no aborted record.
#[tokio::test(flavor = "multi_thread")]
async fn readers_get_only_committed_records() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    let broker = &node.broker;
    for (id, value, outcome) in [(1, "x", Abort), (2, "a", Commit), (3, "b", Commit), (4, "y", Abort)] {
        assert!(Open::write(broker, id, value).await.end(broker, outcome).await.unwrap());
    }
    Open::write(broker, 5, "open").await;
    assert!(!Open::write(broker, 6, "hidden").await.end(broker, Commit).await.unwrap());

    assert_eq!(committed(broker, StartPosition::Earliest).await, ["a", "b"]);
    assert_eq!(committed(broker, StartPosition::Tail(1)).await, ["b"]);
    let all = subscribe(broker, StartPosition::Earliest, ReadBound::HighWatermark).await.fetch_one(AT_ONCE).await;
    assert_eq!(values(&all.unwrap()), ["x", "a", "b", "y", "open", "hidden"]);

    for (from, limits, expected, next) in [
        (0, FetchLimits { max_bytes: 1, ..AT_ONCE }, "a", 3),
        (3, FetchLimits { max_bytes: 1, ..AT_ONCE }, "b", 8),
        (2, FetchLimits { max_offsets: Some(2), ..AT_ONCE }, "ab", 8),
    ] {
        let mut reader = subscribe(broker, StartPosition::Offset(from), ReadBound::LastStable).await;
        let fetched = reader.fetch_one(limits).await.unwrap();
        assert_eq!((values(&fetched).concat().as_str(), fetched.next_offset.get()), (expected, next));
    }
    for (query, expected) in [(OffsetQuery::Latest, 8), (OffsetQuery::Timestamp(0), 2)] {
        let (offset, _) = node.gateway.offsets(&topic, FIRST, Some(query)).await.unwrap().answer.unwrap();
        assert_eq!(offset.get(), expected);
    }

    let log = node.gateway.open_log(&topic, FIRST).await.unwrap();
    let (_, next) = log.read(Offset::ZERO, 1, node.gateway.response_memory()).await.unwrap().unwrap();
    assert!(next.get() <= 3, "the read has passed a record");
    let latest = node.gateway.latest_offsets(&log, Offset::ZERO, false).await.unwrap().unwrap();
    assert_eq!((latest.offsets, latest.end.get()), (vec![Offset::new(4).unwrap()], 8));

    let states = broker.logs().describe(vec![log.id().clone()], LeaderWait::Full).await;
    assert_eq!(states.get(log.id()).unwrap().unread(Offset::new(5).unwrap()), 0);
    let partition = broker.partitions().replica(topic.id, FIRST).unwrap();
    assert_eq!(partition.counts().traffic().records_in.load(Ordering::Relaxed), 6);
    node.stop().await;
}

/// An abort does not complete a long poll, but the response skips the aborted records. A commit completes the poll.
#[tokio::test(flavor = "multi_thread")]
async fn only_records_end_a_wait() {
    let node = Node::start(Faulty::new()).await;
    node.topic("t", &[]).await;
    let broker = &node.broker;
    let waiting = FetchLimits { max_wait: LONG, ..AT_ONCE };
    Open::write(broker, 1, "x").await.end(broker, Abort).await.unwrap();
    let open = Open::write(broker, 2, "a").await;

    let mut reader = subscribe(broker, StartPosition::Earliest, ReadBound::LastStable).await;
    assert!(reader.next(waiting).now_or_never().is_none());
    let passed = reader.next(AT_ONCE).await.unwrap().remove(0);
    assert_eq!((passed.batches.len(), passed.next_offset.get()), (0, 2));
    assert!(passed.is_caught_up(passed.next_offset));

    let (fetched, _) = tokio::join!(biased; reader.next(waiting), open.end(broker, Commit));
    assert_eq!(values(&fetched.unwrap()[0]), ["a"]);
    node.stop().await;
}

/// Neither a trim nor retention removes a record of an open transaction, also after a power cut.
#[tokio::test(flavor = "multi_thread")]
async fn open_transactions_are_kept() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[("retention.ms", "3600000")]).await;
    node.produce(&topic, &["old"]).await.unwrap();
    let open = Open::write(&node.broker, 1, "a").await;
    let node = node.crash(Crash::LoseAll).await;

    assert_eq!(node.gateway.trim(&topic, FIRST, 2).await.unwrap_err().code(), ErrorCode::TransactionConflict);
    assert_eq!(node.gateway.trim(&topic, FIRST, 1).await.unwrap().get(), 1);
    node.clock.pass(7_200_000);
    node.broker.partitions().apply_retention().await;
    assert!(open.end(&node.broker, Commit).await.unwrap());
    assert_eq!(committed(&node.broker, StartPosition::Earliest).await, ["a"]);

    node.clock.pass(7_200_000);
    node.broker.partitions().apply_retention().await;
    assert_eq!(node.gateway.offsets(&topic, FIRST, None).await.unwrap().earliest.get(), 3);
    node.stop().await;
}

/// A partition whose append queue is full still accepts markers.
#[tokio::test(flavor = "multi_thread")]
async fn markers_pass_a_full_queue() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    let open = Open::write(&node.broker, 1, "a").await;

    let partition = node.broker.partitions().replica(topic.id, FIRST).unwrap();
    let slots = Vec::from_iter(std::iter::from_fn(|| partition.reserve(1, node.broker.request_memory()).ok()));
    assert!(open.end(&node.broker, Commit).await.unwrap());
    drop(slots);
    node.stop().await;
}
