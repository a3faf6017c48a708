//! Idempotent Kafka producers with pipelined batches, and a Kafka consumer with fetch sessions. Checks that records are
//! stored exactly once and in order, and that the consumer's position is never out of range or truncated.
//!
//! A partition has one producer at a time, so each record's value is the offset that the record must get.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tidegate_cluster::gateway::{LeaderError, PartitionRead, ReadContent, ReadPosition, ReadSet, SentBatch, TopicRef};
use tidegate_cluster::{Acks, AppendReceipt, DuplicateStatus, Error, FileRange, Gateway, Isolation};
use tidegate_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerSequence, StoredBatches};
use tokio::time::sleep;
use tracing::debug;

use crate::client::{self, Failure, Record, decode, fetch_limits, init_producer, kafka_batch, request_to, retry};
use crate::faults::FaultKind;
use crate::random::{self, one_in, pick};
use crate::world::world;

const TOPIC: &str = "kafka-records";
/// Kafka's limit for `max.in.flight.requests.per.connection` with idempotence.
const IN_FLIGHT_MAX: u64 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Leader {
    node: NodeId,
    epoch: LeaderEpoch,
}

pub async fn run() {
    let count = pick(&[1, 2, 4]);
    client::create_topic(TOPIC, count, &[]).await;

    let pause_max_ms = pick(&[250, 800]) * u64::from(count);
    let total = Cell::new(None);
    let producers = async {
        let ends = join_all((0..count).map(|index| produce(PartitionIndex::new(index), pause_max_ms))).await;
        total.set(Some(ends.iter().sum()));
    };
    tokio::join!(producers, consume(count, &total));
}

/// Asks any node for a partition's leader. Like Kafka's clients, this ignores metadata that is older than `known`.
async fn find_leader(partition: PartitionIndex, known: Option<Leader>) -> Leader {
    let ask = |gateway: &'static Gateway| async move {
        let topic = gateway.topic(TOPIC)?;
        let state = topic.partition(partition).unwrap();
        let leader = state.leader.map(|node| Leader { node, epoch: state.leader_epoch });
        let is_current = |leader: &Leader| known.is_none_or(|known| known.epoch <= leader.epoch);
        Ok(leader.filter(is_current).or(known).ok_or(Error::LeaderUnavailable)?)
    };
    retry("Kafka metadata", ask).await.unwrap()
}

fn check_record(partition: PartitionIndex, record: &Record, expected: u64) {
    let value = u64::from_be_bytes(*record.value.as_ref().unwrap().first_chunk().unwrap());
    assert_eq!(record.offset, expected, "{TOPIC}-{partition}: a read skips or repeats records");
    assert_eq!(value, expected, "{TOPIC}-{partition}: a record is at the wrong offset");
}

#[derive(Clone)]
struct Batch {
    offset: u64,
    bytes: Bytes,
}

struct Producer {
    partition: PartitionIndex,
    leader: Leader,
    next: ProducerSequence,
    end: u64,
    unacknowledged: VecDeque<Batch>,
}

/// Writes to a partition, verifies it, and returns the number of its records.
async fn produce(partition: PartitionIndex, pause_max_ms: u64) -> u64 {
    let leader = find_leader(partition, None).await;
    let next = init_producer().await;
    let mut producer = Producer { partition, leader, next, end: 0, unacknowledged: VecDeque::new() };
    let restart_odds = pick(&[2, 10, 1_000]);

    let mut is_last = false;
    while !is_last {
        is_last = world().finishing.run_until_cancelled(sleep(random::millis(..pause_max_ms))).await.is_none();
        if one_in(restart_odds) {
            producer.next = init_producer().await;
        }
        (0..random::number(1..=IN_FLIGHT_MAX)).for_each(|_| producer.add_batch());
        while !producer.unacknowledged.is_empty() {
            producer.send().await;
        }
    }

    let records = client::read_all(TOPIC, partition.get()).await;
    (0..).zip(&records).for_each(|(offset, record)| check_record(partition, record, offset));
    assert_eq!(records.len() as u64, producer.end, "{TOPIC}-{partition}: records are lost");
    producer.end
}

impl Producer {
    fn add_batch(&mut self) {
        let count = random::number(1..4);
        let bytes = kafka_batch(self.next, self.end..self.end + count);
        self.unacknowledged.push_back(Batch { offset: self.end, bytes });
        self.end += count;
        self.next.sequence += count as i32;
    }

    /// Sends all unacknowledged batches on one connection. The first failed batch and those after it stay queued.
    async fn send(&mut self) {
        let partition = self.partition;
        let batches = self.unacknowledged.clone();
        let response = request_to(self.leader.node, "Kafka produce", |it| append(it, partition, batches.clone())).await;

        let mut has_failed = false;
        for (Batch { offset, .. }, result) in batches.iter().zip(response.unwrap_or_else(|failure| vec![Err(failure)]))
        {
            let name = format!("{TOPIC}-{partition}: batch {offset} of producer {}", self.next.id);
            has_failed |= result.is_err();
            match result {
                Ok(receipt) => {
                    debug!("{name} is acknowledged ({:?})", receipt.origin);
                    assert_ne!(receipt.origin, DuplicateStatus::Forgotten, "{name} is among the last five");
                    assert_eq!(receipt.base_offset.get(), *offset, "{name} is at the wrong offset");
                    if !has_failed {
                        self.unacknowledged.pop_front();
                    }
                }
                Err(failure) if failure.code() == Some(ErrorCode::SequenceGap) => {
                    assert_ne!(*offset, self.unacknowledged[0].offset, "{name} is the oldest, but got {failure}");
                    debug!("{name} is rejected because an earlier batch has failed");
                }
                Err(failure) => {
                    assert!(failure.is_transient(), "{name} failed with {failure}");
                    debug!("{name} failed with {failure}");
                }
            }
        }

        if has_failed {
            sleep(random::millis(20..200)).await;
            self.leader = find_leader(partition, Some(self.leader)).await;
        }
    }
}

/// Handles one request for each batch. As in the Kafka front end, a request starts when the previous one is queued.
async fn append(
    gateway: &Gateway,
    partition: PartitionIndex,
    batches: VecDeque<Batch>,
) -> Result<Vec<Result<AppendReceipt, Failure>>, Failure> {
    let mut queued = Vec::new();
    for Batch { bytes, .. } in batches {
        let sent = SentBatch { topic: gateway.writable_topic(TOPIC)?, partition, bytes, guard: None };
        queued.extend(gateway.produce_in_order(vec![sent], &Arc::default(), Acks::All, Duration::from_secs(5)).await);
        if one_in(3) {
            sleep(random::millis(..50)).await;
            gateway.check_lease().await?;
        }
    }
    Ok(join_all(queued.into_iter().map(|batch| async { Ok(batch?.wait().await?) })).await)
}

/// The consumer's state for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Position {
    partition: PartitionIndex,
    leader: Leader,
    offset: u64,
    /// The leader epoch of the last batch that was read.
    last_epoch: Option<LeaderEpoch>,
}

/// A connection's fetch session.
struct Session {
    gateway: &'static Gateway,
    set: ReadSet,
    /// The positions that the node knows.
    sent: Vec<Position>,
}

struct PartitionResponse {
    partition: PartitionIndex,
    batches: Result<Bytes, Failure>,
}

/// Reads until it has `total` records. The total is known when the producers have finished.
async fn consume(count: u32, total: &Cell<Option<u64>>) {
    let start = async |partition| Position {
        partition,
        leader: find_leader(partition, None).await,
        offset: 0,
        last_epoch: None,
    };
    let mut positions = join_all((0..count).map(PartitionIndex::new).map(start)).await;
    let mut sessions = BTreeMap::new();

    while total.get() != Some(positions.iter().map(|position| position.offset).sum()) {
        sleep(random::millis(..200)).await;
        let node = pick(&positions).leader.node;
        let wanted = Vec::from_iter(positions.iter().copied().filter(|position| position.leader.node == node));
        let session = sessions.remove(&node);

        match request_to(node, "Kafka fetch", |gateway| fetch(gateway, session, wanted.clone())).await {
            Ok((session, responses)) => {
                sessions.insert(node, session);
                for PartitionResponse { partition, batches } in responses {
                    let position = &mut positions[partition.get() as usize];
                    match batches {
                        Ok(batches) => position.advance(batches),
                        Err(failure) => position.recover(&failure).await,
                    }
                }
            }
            Err(failure) => {
                for position in positions.iter_mut().filter(|position| wanted.contains(position)) {
                    position.recover(&failure).await;
                }
            }
        }
    }
}

impl Position {
    fn advance(&mut self, batches: Bytes) {
        for batch in StoredBatches::new(batches) {
            // The node sends its files without reading them, so it is the client that checks the CRC.
            let Some(batch) = batch.ok().filter(|batch| batch.verify().is_ok()) else {
                assert!(world().plan.has(FaultKind::FlippedBit), "{TOPIC}: the batch at {self:?} is damaged");
                return debug!("{TOPIC}: the consumer discards a damaged batch");
            };
            let epoch = Some(LeaderEpoch::new(batch.header.leader_epoch));
            let possible = self.last_epoch..=Some(self.leader.epoch);
            assert!(possible.contains(&epoch), "{TOPIC}: the batch at {self:?} has the epoch {epoch:?}");
            self.last_epoch = epoch;

            for record in decode(batch.bytes(), self.offset) {
                check_record(self.partition, &record, self.offset);
                self.offset += 1;
            }
        }
    }

    /// Looks for a new leader, and switches to it once `OffsetForLeaderEpoch` has validated the position.
    async fn recover(&mut self, failure: &Failure) {
        assert!(failure.is_transient(), "{TOPIC}: a fetch at {self:?} failed with {failure}");
        let partition = self.partition;
        let leader = find_leader(partition, Some(self.leader)).await;

        if let Some(epoch) = self.last_epoch.filter(|_| leader != self.leader) {
            let ask = |gateway: &'static Gateway| async move {
                Ok(gateway.led_partition(TOPIC, partition, Some(leader.epoch)).map_err(to_failure)?.epoch_end(epoch))
            };
            let end = match request_to(leader.node, "epoch end", ask).await {
                Ok(end) => end,
                Err(failure) => return assert!(failure.is_transient(), "{TOPIC}: validation failed with {failure}"),
            };
            let is_kept = end.is_some_and(|end| end.epoch == Some(epoch) && end.offset.get() >= self.offset);
            assert!(is_kept, "{TOPIC}: {leader:?} reports that {self:?} is truncated to {end:?}");
            debug!("{TOPIC}: {leader:?} has validated {self:?}");
        }
        self.leader = leader;
    }
}

/// Sends a fetch that lists only what has changed, if the session's process still runs.
async fn fetch(
    gateway: &'static Gateway,
    session: Option<Session>,
    wanted: Vec<Position>,
) -> Result<(Session, Vec<PartitionResponse>), Failure> {
    let session = session.filter(|session| std::ptr::eq(session.gateway, gateway));
    let Session { mut set, sent, .. } =
        session.unwrap_or(Session { gateway, set: ReadSet::default(), sent: Vec::new() });
    let continues = !sent.is_empty() && !one_in(30);
    set.begin(gateway, continues)?;

    let topic = TopicRef::Name(TOPIC.into());
    let key = set.add_topic(gateway, topic.clone())?;
    for position in wanted.iter().filter(|position| !continues || !sent.contains(position)) {
        let offset = Offset::new(position.offset);
        let read = ReadPosition { offset, epoch: Some(position.leader.epoch), max_bytes: pick(&[200, 50_000]) };
        set.set(gateway, key, position.partition, read)?;
    }
    set.remove(&topic, sent.iter().map(|it| it.partition).filter(|old| wanted.iter().all(|it| it.partition != *old)));

    let limits = fetch_limits(Duration::from_millis(pick(&[0, 500])));
    let results = set.read(gateway, limits, Isolation::Committed).await;
    let responses = results
        .into_iter()
        .map(|it| PartitionResponse { partition: it.partition, batches: it.result.map_err(to_failure).and_then(load) });
    Ok((Session { gateway, set, sent: wanted }, responses.collect()))
}

fn load(read: PartitionRead) -> Result<Bytes, Failure> {
    match read.content {
        ReadContent::Nothing => Ok(Bytes::new()),
        ReadContent::Batches(files) => {
            let ranges = Vec::from_iter(files.pieces(u64::MAX));
            FileRange::read_all(&ranges).map(Bytes::from).map_err(|_| Failure::NoResponse)
        }
        ReadContent::End(_) => panic!("{TOPIC}: the consumer is told to skip to {:?}", read.ends),
    }
}

fn to_failure(error: LeaderError) -> Failure {
    match error {
        LeaderError::Other(error) => return error.into(),
        LeaderError::OldEpoch => debug!("{TOPIC}: the consumer's leader epoch is fenced"),
        LeaderError::UnknownEpoch => debug!("{TOPIC}: the node does not know the consumer's leader epoch yet"),
        LeaderError::UnknownEnd => debug!("{TOPIC}: the leader does not know its high watermark yet"),
        LeaderError::OutOfRange | LeaderError::UnknownTopicId => panic!("{TOPIC}: {error}"),
    }
    Error::LeaderUnavailable.into()
}
