//! Tests of the queue state. `model` and `histories` check random calls against a simple map of all records, and the
//! other files test individual cases.

mod cases;
mod format;
mod histories;
mod model;
mod moves;
mod scale;

use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use uuid::Uuid;

use super::*;

const FIRST: SourceIndex = SourceIndex(0);
/// The dead-letter source in random histories.
const DEAD_LETTERS: SourceIndex = SourceIndex(2);
const LEASE_MS: u32 = 1_000;
const START: Timestamp = Timestamp::from_millis(1_800_000_000_000);

fn offset(number: u64) -> Offset {
    Offset::new(number).unwrap()
}

fn source_id(partition: u32, has_dead_letters: bool) -> SourceId {
    SourceId { topic: TopicId::new(Uuid::from_u128(1)), partition: PartitionIndex::new(partition), has_dead_letters }
}

/// A record without a key if `key` is 0.
fn record(at: u64, key: u64) -> ScannedRecord {
    let key = NonZeroU64::new(key);
    let priority = Priority::DEFAULT;
    ScannedRecord { offset: offset(at), key, priority, due: None, expires: None, dead_reason: None }
}

fn after(millis: u64) -> Timestamp {
    START.after(Duration::from_millis(millis))
}

fn request(max_records: usize) -> Receive<'static> {
    Receive { holder: "worker", request: None, max_records, per_key: 1, lease_ms: LEASE_MS, only: None }
}

fn ordered(order: Order) -> QueueRules {
    QueueRules { order, ..QueueRules::default() }
}

/// A queue with one source.
fn queue_with(rules: QueueRules, limits: QueueLimits) -> Queue {
    let mut queue = Queue::new(State::default(), rules, limits, Now { instant: Instant::now(), wall: START }, 7);
    queue.add_source(source_id(0, false), Offset::ZERO, LeaderEpoch::ZERO);
    queue
}

/// Scans the next records of the first source.
fn feed(queue: &mut Queue, records: impl IntoIterator<Item = ScannedRecord>) {
    let records = Vec::from_iter(records);
    let offsets = queue.state().unread(FIRST).unwrap().start..records.last().unwrap().offset.next();
    queue.scan(Scan { source: FIRST, offsets, epoch: LeaderEpoch::ZERO, records }).unwrap();
}

fn pass(queue: &mut Queue, millis: u64) {
    let time = Duration::from_millis(millis);
    queue.set_time(Now { instant: queue.now.instant + time, wall: queue.now.wall.after(time) });
    queue.end_leases();
    queue.wake();
}

fn receive(queue: &mut Queue, max_records: usize) -> Grant {
    queue.receive(request(max_records), |_| true)
}

fn offsets(grant: &[Delivery]) -> Vec<u64> {
    grant.iter().map(|delivery| delivery.receipt.address.offset.get()).collect()
}

fn replayed(stored: &[Vec<u8>]) -> State {
    let mut state = State::default();
    stored.iter().for_each(|bytes| state.replay(&Events::decode(bytes).unwrap()).unwrap());
    state
}

fn checkpoint(state: &State) -> Vec<Vec<u8>> {
    state.checkpoint().map(|piece| piece.encode()).collect()
}
