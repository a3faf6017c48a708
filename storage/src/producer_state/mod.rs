//! A partition remembers producers and idempotency keys in order to detect duplicates when clients retry. This state
//! can be derived from the log's batch headers. It is also saved in files next to the log, so that recovery does not
//! have to read all headers.
//!
//! ```text
//!              check ──> DuplicateCheck             note(header), after the write
//!   batch ──>  ┌────────────┬───────────────┐ <──────────────────────────────────
//!              │ sequences  │ keys          │
//!              └────────────┴───────────────┘ ──> %020d.idempotency: everything up to the offset in the name
//!                     └────────────────────── ──> %020d.snapshot: as in Kafka, the last batch of each producer
//! ```
//!
//! The state is updated after a batch is written. If the node crashes in between, recovery gets the same information
//! from the batch's header.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tidegate_types::{BatchHeader, Moment, Offset, Outcome, ProducerEpoch, ProducerSequence, Timestamp};

use crate::transactions::{OpenTransaction, SharedTransactions, Transactions};

mod idempotency_keys;
pub(crate) mod kafka_snapshot;
mod sequences;
pub(crate) mod state_file;

pub use idempotency_keys::{IdempotencyConfig, IdempotencyEntry, IdempotencyKeys};

pub use sequences::DuplicateCheck;
pub(crate) use sequences::ProducerEntry;
use sequences::{PlannedProducers, ProducerTable};

/// A partition's idempotency keys, behind a read-write lock so that other threads can look them up. Only the log's
/// writer changes them.
#[derive(Debug, Clone)]
pub struct SharedIdempotencyKeys(Arc<RwLock<IdempotencyKeys>>);

impl SharedIdempotencyKeys {
    fn read(&self) -> RwLockReadGuard<'_, IdempotencyKeys> {
        self.0.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, IdempotencyKeys> {
        self.0.write()
    }

    /// Whether the idempotency key that `producer` encodes is still remembered at time `now` (in ms), and was used for
    /// different records.
    pub fn is_other(&self, producer: ProducerSequence, now: i64) -> bool {
        let keys = self.read();
        keys.find(producer.id).is_some_and(|key| key.sequence != producer.sequence && !keys.is_over(&key, now))
    }

    /// Looks up an idempotency key by the producer id that was derived from it.
    pub fn find(&self, id: i64) -> Option<IdempotencyEntry> {
        self.read().find(id)
    }

    /// How far back idempotency keys are remembered, in ms: the configured window, or less if keys were evicted early.
    pub fn remembered_ms(&self) -> i64 {
        self.read().remembered_ms()
    }
}

/// The state of an idempotent or transactional producer in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerDescription {
    /// The producer's id and latest epoch.
    pub producer: ProducerEpoch,
    /// The sequence number of the producer's last record in this epoch.
    pub last_sequence: Option<i32>,
    /// The timestamp of the producer's last batch or marker, in ms.
    pub last_timestamp: i64,
    /// The coordinator epoch in the producer's last transaction marker, or −1.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction.
    pub open_from: Option<Offset>,
}

/// Whether a rebuild of the producer state from batch headers has seen all of a producer's earlier batches. The rebuild
/// misses the batches that were already removed from the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HistoryCoverage {
    /// The producer state has seen every earlier batch that the producer wrote to this partition.
    Whole,
    /// A producer may have written earlier batches that have since been removed from the log, so its first sequence
    /// number is unknown.
    Unknown,
}

/// The wall clock is considered to have jumped if it moves by more than this many ms relative to the monotonic clock.
pub(crate) const JUMP_MS: i64 = 1_000;

/// The producers and idempotency keys of a partition.
///
/// Times are wall-clock times, because they are saved in files. If the wall clock jumps, all stored times are shifted
/// with it, so that ages remain correct.
#[derive(Debug)]
pub struct ProducerState {
    sequences: ProducerTable,
    keys: SharedIdempotencyKeys,
    pub(crate) transactions: SharedTransactions,
    /// The current time, as last given to this state. It is compared with the next reading to detect wall clock jumps.
    told: Moment,
}

impl ProducerState {
    /// An empty state at `now`.
    pub fn new(rules: IdempotencyConfig, now: Moment) -> Self {
        let keys = SharedIdempotencyKeys(Arc::new(RwLock::new(IdempotencyKeys::new(rules, now.wall.millis()))));
        Self { sequences: ProducerTable::new(now.wall.millis()), keys, transactions: Arc::default(), told: now }
    }

    /// The idempotency keys, to be shared with other threads.
    pub fn keys(&self) -> &SharedIdempotencyKeys {
        &self.keys
    }

    /// The number of producers and of idempotency keys.
    pub fn counts(&self) -> (usize, usize) {
        (self.sequences.len(), self.keys.read().len())
    }

    /// Approximate size in memory, in bytes.
    pub fn bytes(&self) -> usize {
        let (producers, keys) = self.counts();
        producers * ProducerTable::PRODUCER_BYTES + keys * IdempotencyKeys::KEY_BYTES
    }

    pub(crate) fn set_rules(&self, rules: IdempotencyConfig) {
        self.keys.write().set_rules(rules);
    }

    /// Sets the current time, which is recorded as the arrival time of subsequent batches. Removes expired idempotency
    /// keys, and producers that have written nothing for `expiration_ms`.
    pub fn advance(&mut self, now: Moment, expiration_ms: i64) {
        let gone_by = now.monotonic.saturating_sub(self.told.monotonic).as_millis();
        let moved = now.wall.millis().saturating_sub(self.told.wall.millis());
        let jump = moved.saturating_sub(i64::try_from(gone_by).unwrap_or(i64::MAX));
        if jump.saturating_abs() > JUMP_MS {
            self.sequences.shift(jump);
            self.keys.write().shift(jump);
        }
        self.told = now;
        self.sequences.advance(now.wall.millis(), expiration_ms);
        self.keys.write().advance(now.wall.millis());
    }

    /// Evicts the oldest entries until the state uses at most `most` bytes. Producers and idempotency keys are each
    /// guaranteed half of `most`, and can use whatever the other kind does not need.
    pub fn keep_bytes(&mut self, most: usize) {
        if self.bytes() <= most {
            return;
        }
        let keys = self.keys.read().len() * IdempotencyKeys::KEY_BYTES;
        self.sequences.keep(most.saturating_sub(keys).max(most / 2) / ProducerTable::PRODUCER_BYTES);
        let producers = self.sequences.len() * ProducerTable::PRODUCER_BYTES;
        self.keys.write().keep(most.saturating_sub(producers) / IdempotencyKeys::KEY_BYTES);
    }

    /// Updates the producer state after a batch was written. `tail` holds the batch's last bytes, from which a
    /// transaction marker's coordinator epoch is read.
    pub(crate) fn note_batch(&mut self, header: &BatchHeader, tail: &[u8], past: HistoryCoverage) {
        match header.coordinator_epoch(tail).filter(|_| header.producer_id >= 0 && header.producer_epoch >= 0) {
            Some(coordinator_epoch) => self.sequences.note_marker(header, coordinator_epoch),
            None => self.note(header, past),
        }
    }

    /// Updates the state for a batch that is not a transaction marker.
    fn note(&mut self, header: &BatchHeader, past: HistoryCoverage) {
        let Some(producer) = header.producer() else { return };
        if producer.is_idempotency_key() {
            self.keys.write().note(producer.id, producer.sequence, header.first_offset());
        } else {
            self.sequences.note(header, past == HistoryCoverage::Whole);
        }
    }

    /// Adds the producers read from a Kafka-format `.snapshot` file. For a producer that is already known, the more
    /// recent entry is kept.
    pub(crate) fn fill_up(&mut self, entries: Vec<(i64, ProducerEntry)>) {
        self.sequences.fill_up(entries);
    }

    /// Merges entries from `other` into this state, ignoring batches at or above offset `end`. An idempotency key is
    /// copied if this state lacks it. A producer is copied if `other` has a later batch of that producer than this
    /// state has. Returns whether anything was copied. Transactions are not merged, because they are derived from this
    /// log alone.
    pub(crate) fn adopt(&mut self, other: &Self, end: Offset) -> bool {
        let last_offset = |entry: &ProducerEntry| entry.last().map(|batch| batch.offset);
        let own: HashMap<_, _> = self.producers().map(|(id, entry)| (id, last_offset(entry))).collect();
        let is_newer = |(id, entry): &(i64, ProducerEntry)| last_offset(entry) > own.get(id).copied().flatten();
        let producers = Vec::from_iter(other.producers().map(|(id, entry)| (id, entry.below(end))).filter(is_newer));

        let mut keys = other.all_keys();
        keys.retain(|key| key.offset < end && self.keys.find(key.id).is_none());
        let has_news = !(producers.is_empty() && keys.is_empty());

        self.fill_up(producers);
        self.keys.write().insert_all(keys);
        has_news
    }

    /// Whether a producer or an idempotency key refers to a batch at or after `offset`.
    pub(crate) fn has_batch_from(&self, offset: Offset) -> bool {
        self.producers().any(|(_, entry)| entry.last().is_some_and(|batch| batch.offset >= offset))
            || self.all_keys().iter().any(|key| key.offset >= offset)
    }

    /// Replaces all producers and idempotency keys with those in `found`. Threads that hold [`ProducerState::keys`] see
    /// the change. Transactions are left unchanged.
    pub(crate) fn become_like(&mut self, found: Self) {
        let Self { sequences, keys, told, .. } = found;
        std::mem::swap(&mut *self.keys.write(), &mut *keys.write());
        self.sequences = sequences;
        self.told = told;
    }

    /// Replaces the transaction state. The log's readers see the change.
    pub(crate) fn set_transactions(&mut self, mut found: Transactions) {
        self.sequences.pinned = found.all_open().map(|open| open.producer.id).collect();
        let mut transactions = self.transactions.write();
        found.generation = transactions.generation + 1;
        *transactions = found;
    }

    /// Notes that the idempotency keys of earlier batches may have been lost, so that the partition does not claim to
    /// detect retries of those batches.
    pub(crate) fn miss(&self) {
        self.keys.write().miss();
    }

    /// All producers, by id.
    pub(crate) fn producers(&self) -> impl Iterator<Item = (i64, &ProducerEntry)> {
        self.sequences.sorted().into_iter()
    }

    /// The latest epoch of each producer.
    pub fn epochs(&self) -> Vec<tidegate_types::ProducerEpoch> {
        self.producers().map(|(id, entry)| tidegate_types::ProducerEpoch { id, epoch: entry.epoch }).collect()
    }

    /// Describes all producers, by id.
    pub fn describe(&self) -> Vec<ProducerDescription> {
        let transactions = self.transactions.read();
        let describe = |(id, entry): (i64, &ProducerEntry)| ProducerDescription {
            producer: ProducerEpoch { id, epoch: entry.epoch },
            last_sequence: entry.last().map(|last| last.last_sequence),
            last_timestamp: entry.last().map_or(entry.marker_timestamp, |last| last.timestamp),
            coordinator_epoch: entry.coordinator_epoch,
            open_from: transactions.open(id).map(|open| open.first_offset),
        };
        self.producers().map(describe).collect()
    }

    /// All idempotency keys, oldest first.
    pub(crate) fn all_keys(&self) -> Vec<IdempotencyEntry> {
        self.keys.read().packed().filter_map(|packed| IdempotencyEntry::unpack(*packed)).collect()
    }

    /// Starts duplicate checks for batches that will be written together. Each check takes the earlier batches into
    /// account.
    pub fn plan(&self) -> PlannedState<'_> {
        let transactions = self.transactions.read();
        let open_count = transactions.all_open().len();
        PlannedState {
            producers: self,
            sequences: PlannedProducers::default(),
            keys: HashMap::new(),
            open: HashMap::new(),
            open_count,
            records_end: transactions.records_end(),
        }
    }
}

/// A preview of the producer state that includes batches which are accepted but not yet written. It lets each batch be
/// checked for duplicates against the batches before it.
#[derive(Debug)]
pub struct PlannedState<'p> {
    producers: &'p ProducerState,
    sequences: PlannedProducers,
    keys: HashMap<i64, KeyUse>,
    /// The transactions that the pending batches change, by producer id. `None` means that a commit or abort marker
    /// ends the transaction.
    open: HashMap<i64, Option<OpenTransaction>>,
    open_count: usize,
    records_end: Offset,
}

/// The batch that has used an idempotency key.
#[derive(Debug, Clone, Copy)]
struct KeyUse {
    sequence: i32,
    offset: Offset,
}

impl PlannedState<'_> {
    /// Checks whether a batch of `records` records was written before.
    pub fn check(&self, producer: ProducerSequence, records: u32) -> DuplicateCheck {
        if !producer.is_idempotency_key() {
            return self.sequences.check(&self.producers.sequences, producer, records);
        }
        let planned = self.keys.get(&producer.id).copied();
        let known =
            || self.producers.keys.find(producer.id).map(|key| KeyUse { sequence: key.sequence, offset: key.offset });
        match planned.or_else(known) {
            None => DuplicateCheck::New,
            Some(KeyUse { sequence, offset }) if sequence == producer.sequence => DuplicateCheck::Written { offset },
            Some(_) => DuplicateCheck::Reused,
        }
    }

    /// Registers a batch that will be written at `offset`, so that later duplicate checks take it into account.
    pub fn write(&mut self, producer: ProducerSequence, records: u32, offset: Offset) {
        if producer.is_idempotency_key() {
            self.keys.insert(producer.id, KeyUse { sequence: producer.sequence, offset });
        } else {
            self.sequences.plan(&self.producers.sequences, producer, records, offset);
        }
    }

    /// The open transaction of a producer id.
    pub fn open(&self, id: i64) -> Option<OpenTransaction> {
        self.open.get(&id).copied().unwrap_or_else(|| self.producers.transactions.read().open(id))
    }

    /// Whether a producer other than `own_id` has an open transaction.
    pub fn has_other_open(&self, own_id: Option<i64>) -> bool {
        self.open_count > usize::from(own_id.and_then(|id| self.open(id)).is_some())
    }

    /// The offset after the last non-transactional or committed record.
    pub fn records_end(&self) -> Offset {
        self.records_end
    }

    /// Registers non-transactional records that will be written up to offset `end`.
    pub fn write_plain(&mut self, end: Offset) {
        self.records_end = self.records_end.max(end);
    }

    /// Registers a transactional batch that is about to be written, so that the checks of later batches take it into
    /// account.
    pub fn write_transactional(
        &mut self,
        producer: ProducerSequence,
        records: u32,
        offset: Offset,
        max_timestamp: Timestamp,
    ) {
        self.write(producer, records, offset);

        let before = self.open(producer.id);
        let first_offset = before.map_or(offset, |open| open.first_offset);
        let records_end = offset.checked_add(records.into()).unwrap_or(Offset::MAX);
        let after = OpenTransaction { producer: producer.into(), first_offset, records_end, max_timestamp };
        self.open.insert(producer.id, Some(after));
        self.open_count += usize::from(before.is_none());
    }

    /// Registers a commit or abort marker that will be written. It ends the open transaction of its producer id, and
    /// fences earlier epochs.
    pub fn write_marker(&mut self, written_as: ProducerEpoch, outcome: Outcome) {
        self.sequences.plan_marker(&self.producers.sequences, written_as);

        let Some(ended) = self.open(written_as.id) else { return };
        self.open.insert(written_as.id, None);
        self.open_count -= 1;
        if outcome == Outcome::Commit {
            self.write_plain(ended.records_end);
        }
    }
}

#[cfg(test)]
mod tests;
