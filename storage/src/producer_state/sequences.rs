//! Tracks the sequence numbers of idempotent producers: each producer's epoch and last five batches in this partition.
//!
//! ```text
//!   first known        remembered: five batches          next
//!       │   forgotten   │  b1 │ b2 │ b3 │ b4 │ b5 │        │
//!   ────┼───────────────┼─────┴────┴────┴────┴────┼────────┼───────> sequence
//!   gap │  written      │  written, offset known  │  new   │ gap
//! ```

use std::collections::{HashMap, HashSet};

use tidegate_types::producer_id::{sequence_after, sequences_behind};
use tidegate_types::{BatchHeader, Offset, ProducerEpoch, ProducerSequence};

/// The result of checking a batch's producer id, epoch and sequence to see whether it is new, a duplicate or invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DuplicateCheck {
    /// The batch is new: it has the producer's next sequence number, or a valid first sequence number.
    New,
    /// The producer is unknown, and the sequence number is not 0. Earlier batches may still be in flight, or the
    /// producer's state may have been dropped.
    Unknown,
    /// The batch was written before.
    Written {
        /// The offset of the batch's first record.
        offset: Offset,
    },
    /// The batch was written before, but its offset is no longer known.
    Forgotten {
        /// The batch's records are somewhere below this offset.
        below: Offset,
    },
    /// The batch's sequence number is out of order: earlier records of the producer are missing.
    Gap {
        /// The sequence number that the partition expects next.
        expected: i32,
    },
    /// The batch's producer epoch has been fenced by a later epoch.
    Fenced {
        /// The producer's current epoch.
        current: i16,
    },
    /// The idempotency key was used for other records.
    Reused,
}

/// How many of a producer's latest batches are remembered to detect duplicates, as in Kafka.
pub(super) const BATCHES: usize = 5;
/// The maximum number of producers in a partition. Beyond this, the producers that have been idle longest are evicted.
pub(super) const PRODUCERS_MAX: usize = 1 << 17;

/// One of a producer's latest batches, remembered so that a retry can be recognised and given the original offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) first_sequence: i32,
    pub(super) last_sequence: i32,
    /// The offset of the first record. The others follow without a gap.
    pub(super) offset: Offset,
    /// The largest timestamp of its records, in ms.
    pub(super) timestamp: i64,
}

impl Batch {
    /// A placeholder for unused array slots.
    const NONE: Self = Self { first_sequence: 0, last_sequence: 0, offset: Offset::ZERO, timestamp: 0 };

    /// Describes the batch with this header as it was originally written, before any compaction.
    fn of(header: &BatchHeader) -> Self {
        let last_sequence = sequence_after(header.base_sequence, header.last_offset_delta.unsigned_abs());
        Self {
            first_sequence: header.base_sequence,
            last_sequence,
            offset: header.first_offset(),
            timestamp: header.max_timestamp,
        }
    }

    /// The last offset minus the first.
    pub(super) fn offset_delta(&self) -> u32 {
        sequences_behind(self.first_sequence, self.last_sequence).unwrap_or(0)
    }

    pub(super) fn last_offset(&self) -> Offset {
        self.offset.checked_add(u64::from(self.offset_delta())).unwrap_or(Offset::MAX)
    }

    /// The offset of the record with `sequence`, if this record and the next `records - 1` are all in this batch.
    fn offset_of(&self, sequence: i32, records: u32) -> Option<Offset> {
        let begins = sequences_behind(self.first_sequence, sequence)?;
        let last = sequence_after(sequence, records.saturating_sub(1));
        (sequences_behind(last, self.last_sequence)? + records.saturating_sub(1) + begins == self.offset_delta())
            .then(|| self.offset.checked_add(u64::from(begins)))
            .flatten()
    }
}

/// The state of one producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProducerEntry {
    pub(crate) epoch: i16,
    /// The sequence number of the producer's first record in this epoch, if it is known.
    pub(super) begins: Option<i32>,
    /// When the last batch arrived, in ms.
    pub(super) arrival: i64,
    /// The coordinator epoch in the producer's last transaction marker, or −1. It is stored in the Kafka-format
    /// `.snapshot` file.
    pub(super) coordinator_epoch: i32,
    /// The timestamp of the last transaction marker, in ms, or −1.
    pub(super) marker_timestamp: i64,
    count: u8,
    batches: [Batch; BATCHES],
}

impl ProducerEntry {
    pub(super) fn new(epoch: i16, begins: Option<i32>, arrival: i64) -> Self {
        Self {
            epoch,
            begins,
            arrival,
            coordinator_epoch: -1,
            marker_timestamp: -1,
            count: 0,
            batches: [Batch::NONE; BATCHES],
        }
    }

    /// Returns the entry after removing its batches at or above offset `end`.
    pub(super) fn below(mut self, end: Offset) -> Self {
        while self.last().is_some_and(|batch| batch.offset >= end) {
            self.count -= 1;
            self.batches[usize::from(self.count)] = Batch::NONE;
        }
        self
    }

    /// The producer's remembered batches, oldest first.
    pub(super) fn batches(&self) -> &[Batch] {
        &self.batches[..usize::from(self.count)]
    }

    pub(super) fn last(&self) -> Option<&Batch> {
        self.batches().last()
    }

    /// Sequence and offset of the last record.
    pub(crate) fn last_record(&self) -> Option<(i32, Offset)> {
        self.last().map(|last| (last.last_sequence, last.last_offset()))
    }

    /// Whether this entry is a more recent state of the producer than `other`:
    /// - If both have batches, the one whose last batch has the higher offset is newer.
    /// - If only this entry has batches, it is newer unless its producer epoch is lower.
    /// - If this entry has no batches, it is not newer.
    pub(super) fn is_newer_than(&self, other: &Self) -> bool {
        match (self.last(), other.last()) {
            (Some(own), Some(others)) => own.last_offset() > others.last_offset(),
            (Some(_), None) => self.epoch >= other.epoch,
            (None, _) => false,
        }
    }

    pub(super) fn push(&mut self, batch: Batch) {
        if usize::from(self.count) == BATCHES {
            self.batches.rotate_left(1);
            self.count -= 1;
        }
        self.batches[usize::from(self.count)] = batch;
        self.count += 1;
        // Sequence numbers wrap around, so their order is ambiguous once they are more than half the range apart.
        if self
            .begins
            .is_some_and(|begins| sequences_behind(begins, batch.last_sequence).is_none_or(|since| since > 1 << 29))
        {
            self.begins = None;
        }
    }

    /// Returns the producer's state after a batch with this header.
    fn after(known: Option<Self>, header: &BatchHeader, is_whole: bool, arrival: i64) -> Self {
        let mut after = match known.filter(|known| known.epoch == header.producer_epoch) {
            Some(known) => known,
            None => Self::new(header.producer_epoch, is_whole.then_some(header.base_sequence), arrival),
        };
        after.arrival = arrival;
        after.coordinator_epoch = known.map_or(-1, |known| known.coordinator_epoch);
        after.push(Batch::of(header));
        after
    }

    /// Returns the producer's state after a transaction marker with producer epoch `epoch`. If `epoch` is higher than
    /// the producer epoch in `known`, the old epoch is fenced and the state starts again with no batches.
    fn after_marker(known: Option<&Self>, epoch: i16, arrival: i64) -> Self {
        let kept = known.filter(|known| known.epoch >= epoch);
        kept.map_or(Self::new(epoch, Some(0), arrival), |kept| Self { arrival, ..*kept })
    }

    fn check(&self, producer: ProducerSequence, records: u32) -> DuplicateCheck {
        if producer.epoch < self.epoch {
            return DuplicateCheck::Fenced { current: self.epoch };
        }
        let Some(last) = self.last().filter(|_| producer.epoch == self.epoch) else {
            return if producer.sequence == 0 { DuplicateCheck::New } else { DuplicateCheck::Gap { expected: 0 } };
        };
        let expected = sequence_after(last.last_sequence, 1);
        if producer.sequence == expected {
            return DuplicateCheck::New;
        }
        let is_all_behind = sequences_behind(producer.sequence, last.last_sequence)
            .is_some_and(|behind| behind >= records.saturating_sub(1));
        if !is_all_behind {
            return DuplicateCheck::Gap { expected };
        }
        if let Some(offset) = self.batches().iter().rev().find_map(|batch| batch.offset_of(producer.sequence, records))
        {
            return DuplicateCheck::Written { offset };
        }
        // Sequences before the first known one were never written here.
        let is_before = self.begins.is_some_and(|begins| sequences_behind(begins, producer.sequence).is_none());
        if is_before {
            DuplicateCheck::Gap { expected }
        } else {
            DuplicateCheck::Forgotten { below: last.last_offset().next() }
        }
    }
}

/// All producers of a partition.
#[derive(Debug)]
pub(super) struct ProducerTable {
    known: HashMap<i64, ProducerEntry>,
    /// Producers with an open transaction. They are never evicted, and do not count towards any limit.
    pub(super) pinned: HashSet<i64>,
    now: i64,
    expiration_ms: i64,
    swept_at: i64,
}

impl ProducerTable {
    /// The memory charged for each producer: 161 bytes in the table, and about as much again in spare capacity.
    pub(super) const PRODUCER_BYTES: usize = 300;

    /// Creates an empty table at time `now`, in ms. Producers do not expire until [`ProducerTable::advance`] sets an
    /// expiration time.
    pub(super) fn new(now: i64) -> Self {
        Self { known: HashMap::new(), pinned: HashSet::new(), now, expiration_ms: i64::MAX, swept_at: now }
    }

    pub(super) fn len(&self) -> usize {
        self.known.len()
    }

    pub(super) fn find(&self, id: i64) -> Option<&ProducerEntry> {
        self.known.get(&id).filter(|known| !self.is_expired(known) || self.pinned.contains(&id))
    }

    fn is_expired(&self, known: &ProducerEntry) -> bool {
        known.arrival <= self.now.saturating_sub(self.expiration_ms)
    }

    /// Sets the time, in ms. Producers without a batch for `expiration_ms` expire.
    pub(super) fn advance(&mut self, now: i64, expiration_ms: i64) {
        self.now = self.now.max(now);
        self.expiration_ms = expiration_ms;
        // Lookups ignore expired producers, so it is enough to remove them occasionally.
        if self.now.saturating_sub(self.swept_at) > (expiration_ms / 8).max(1) {
            self.swept_at = self.now;
            let oldest = self.now.saturating_sub(expiration_ms);
            self.known.retain(|id, known| known.arrival > oldest || self.pinned.contains(id));
            self.give_back_room();
        }
    }

    /// Shifts the producers' last write times by `by` ms after a wall clock jump, so that their idle times stay the
    /// same.
    pub(super) fn shift(&mut self, by: i64) {
        self.now = self.now.saturating_add(by);
        self.swept_at = self.swept_at.saturating_add(by);
        for known in self.known.values_mut() {
            known.arrival = known.arrival.saturating_add(by);
        }
    }

    /// Adds the producer entries that are newer than the known ones. Their arrival time is unknown, so the current time
    /// is used.
    pub(super) fn fill_up(&mut self, entries: Vec<(i64, ProducerEntry)>) {
        for (id, mut known) in entries {
            if self.find(id).is_none_or(|here| known.is_newer_than(here)) {
                known.arrival = self.now;
                self.insert(id, known);
            }
        }
    }

    /// Updates the table for a batch. `is_whole` says whether the table has seen all of the producer's earlier batches.
    pub(super) fn note(&mut self, header: &BatchHeader, is_whole: bool) {
        let after = ProducerEntry::after(self.find(header.producer_id).copied(), header, is_whole, self.now);
        self.insert(header.producer_id, after);
        if header.is_transactional() {
            self.pinned.insert(header.producer_id);
        }
    }

    pub(super) fn note_marker(&mut self, header: &BatchHeader, coordinator_epoch: i32) {
        let id = header.producer_id;
        let after = ProducerEntry::after_marker(self.find(id), header.producer_epoch, self.now);
        self.insert(id, ProducerEntry { coordinator_epoch, marker_timestamp: header.max_timestamp, ..after });
        self.pinned.remove(&id);
    }

    pub(super) fn insert(&mut self, id: i64, known: ProducerEntry) {
        if !self.known.contains_key(&id) {
            self.keep(PRODUCERS_MAX - 1);
        }
        self.known.insert(id, known);
    }

    /// Limits the table to `most` producers, not counting those with an open transaction. When the limit is exceeded,
    /// the longest idle producers are evicted. Eviction goes down to seven eighths of the limit, so that it does not
    /// run again for each new producer.
    pub(super) fn keep(&mut self, most: usize) {
        if self.known.len().saturating_sub(self.pinned.len()) <= most {
            return;
        }
        let mut arrivals: Vec<_> = self.known.iter().map(|(id, known)| (known.arrival, *id)).collect();
        arrivals.retain(|(_, id)| !self.pinned.contains(id));
        arrivals.sort_unstable();
        let gone = arrivals.len() - (most - most / 8);
        for (_, id) in &arrivals[..gone] {
            self.known.remove(id);
        }
        self.give_back_room();
        tracing::warn!(
            producers = most,
            gone,
            "too many producers; dropping the state of the producers that have been idle longest"
        );
    }

    fn give_back_room(&mut self) {
        if self.known.capacity() > 4 * self.known.len().max(256) {
            self.known.shrink_to(2 * self.known.len());
        }
    }

    /// All producers, by id.
    pub(super) fn sorted(&self) -> Vec<(i64, &ProducerEntry)> {
        let mut all: Vec<_> = self.known.iter().map(|(id, known)| (*id, known)).collect();
        all.sort_unstable_by_key(|(id, _)| *id);
        all
    }
}

/// The producer entries as they will be once the accepted but still unwritten batches are in the log.
#[derive(Debug, Default)]
pub(super) struct PlannedProducers(HashMap<i64, ProducerEntry>);

impl PlannedProducers {
    pub(super) fn check(&self, base: &ProducerTable, producer: ProducerSequence, records: u32) -> DuplicateCheck {
        match self.0.get(&producer.id).or_else(|| base.find(producer.id)) {
            Some(known) => known.check(producer, records),
            None if producer.sequence == 0 => DuplicateCheck::New,
            None => DuplicateCheck::Unknown,
        }
    }

    /// Updates this preview of the producer state as if a transaction marker had been written.
    pub(super) fn plan_marker(&mut self, base: &ProducerTable, ProducerEpoch { id, epoch }: ProducerEpoch) {
        let after = ProducerEntry::after_marker(self.0.get(&id).or_else(|| base.find(id)), epoch, 0);
        self.0.insert(id, after);
    }

    /// Updates this preview of the producer state as if the records had been written at `offset`.
    pub(super) fn plan(&mut self, base: &ProducerTable, producer: ProducerSequence, records: u32, offset: Offset) {
        let known =
            self.0.get(&producer.id).or_else(|| base.find(producer.id)).filter(|known| known.epoch == producer.epoch);
        let mut known =
            known.copied().unwrap_or_else(|| ProducerEntry::new(producer.epoch, Some(producer.sequence), 0));
        let last_sequence = sequence_after(producer.sequence, records.saturating_sub(1));
        known.push(Batch { first_sequence: producer.sequence, last_sequence, offset, timestamp: 0 });
        self.0.insert(producer.id, known);
    }
}
