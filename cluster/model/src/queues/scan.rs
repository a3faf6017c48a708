//! Adds scanned records to a queue, and handles seeks, redrives, and the trimming, truncation or deletion of source
//! partitions.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::ops::Range;

use rangemap::RangeSet;
use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, Timestamp, TopicId};

use super::backlog::{Backlog, BacklogEntry};
use super::event::Event;
use super::queue::Queue;
use super::state::lowest_of_each;
use super::terms::{
    Address, DeadReason, End, FifoId, InFlight, Mark, NEVER, Priority, SourceId, SourceIndex, Stage, Timer,
};
use crate::error::QueueError;
use crate::metadata::queue::Order;

/// A queue's read-ahead limit is divided by the number of its partitions, but never by more than this number. With 10
/// partitions, each may use a tenth of the limit; with 100 or more, each may use a hundredth.
const READY_DIVISOR_MAX: usize = 100;
/// A queue uses offset ranges to remember which dead letters an operator has sent back for redelivery or discarded.
/// This is the maximum number of such ranges. A request that needs more is rejected.
pub(super) const CHOSEN_RANGES_MAX: usize = 10_000;

/// A committed record that matches the queue's filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScannedRecord {
    pub offset: Offset,
    /// The hash of the record's topic and key. A dead letter uses the original record's hash.
    pub key: Option<NonZeroU64>,
    pub priority: Priority,
    /// The record is not delivered before this time.
    pub due: Option<Timestamp>,
    /// The record is not delivered at or after this time.
    pub expires: Option<Timestamp>,
    /// If set, the record is dead-lettered for this reason without being delivered.
    pub dead_reason: Option<DeadReason>,
}

/// The result of reading a range of offsets from one of a queue's partitions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Scan {
    pub source: SourceIndex,
    /// The offsets that were read.
    pub offsets: Range<Offset>,
    /// The leader epoch of the log.
    pub epoch: LeaderEpoch,
    /// The matching records within `offsets`, in ascending order.
    pub records: Vec<ScannedRecord>,
}

/// What an operator does with dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeadLetterChoice {
    /// Deliver the records again.
    Redrive,
    /// Never deliver the records again.
    Discard,
}

/// Why an operation on the queue's state was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The queue does not read this partition, or the operation does not apply to its kind (ordinary or dead-letter).
    #[error(
        "the queue does not read this partition, or the operation needs a partition of the dead-letter topic and was \
         given an ordinary partition, or the reverse"
    )]
    UnknownSource,
    /// The records that were read are out of date, because a seek, a log deletion or another read has moved the queue's
    /// position.
    #[error("the queue discarded the records that it fetched, because its read position changed during the fetch")]
    StaleScan,
    /// The scan's records are out of order, or outside its offset range.
    #[error(
        "the queue discarded the records that it fetched, because an offset is out of order or outside the fetched \
         range"
    )]
    InvalidScan,
    /// The redriven or discarded dead letters would form more than 10,000 separate offset ranges.
    #[error(
        "the queue cannot keep track of any more dead letters that are selected individually to be redriven (sent back \
         to the queue) or discarded; instead, select all dead letters before an offset, as with `tidegate queue \
         redrive --before`"
    )]
    TooManyRanges,
    /// The queue already tracks 10,000 offset ranges in the partition.
    #[error(
        "the queue cannot keep track of any more single jobs that it has yet to read; retry when it has worked off \
         some of its backlog"
    )]
    TooManyJobs,
    /// An open transaction has acknowledged the record.
    #[error("the job was acknowledged in an open transaction, and is locked until that transaction ends")]
    InTransaction,
    /// The snapshot is not a valid export of a queue.
    #[error("cannot import the queue's state: the snapshot is damaged, too large, or of another version")]
    InvalidSnapshot,
}

impl Queue {
    /// Makes the queue read a partition from `start` on, and returns the partition's index within the queue. A
    /// partition that the queue already reads keeps its position. `epoch` is the leader epoch in which `start` was
    /// looked up.
    pub fn add_source(&mut self, id: SourceId, start: Offset, epoch: LeaderEpoch) -> SourceIndex {
        let known = self.state.sources().find(|(_, known)| *known == id);
        if let Some((source, _)) = known {
            return source;
        }

        let source = SourceIndex(self.state.sources.len().try_into().unwrap_or(u32::MAX));
        self.emit(Event::SourceAdded(id));
        self.read_from(source, start, epoch);
        source
    }

    /// The offsets to read next from a partition. Returns `None` in these cases:
    ///
    /// - Nothing is unread.
    /// - The queue is at its memory limit or its in-flight limit.
    /// - The partition has reached its read-ahead limit. Records that wait for an earlier record with the same key do
    ///   not count, so a stuck key does not stop the reading.
    pub fn wanted(&self, source: SourceIndex) -> Option<Range<Offset>> {
        let per_source = self.limits.ready.div_ceil(self.state.sources.len().clamp(1, READY_DIVISOR_MAX));
        let has_room = self.has_room() && self.state.fifos.urgent(source) < per_source;
        self.state.unread(source).filter(|_| has_room)
    }

    /// Whether the queue may read more records from its topics: it is below both `QueueLimits::waiting_bytes` and
    /// `QueueLimits::in_flight`.
    pub fn has_room(&self) -> bool {
        self.has_waiting_room() && self.in_flight_room() > 0
    }

    /// The leader epoch in which the queue last read a partition. If the epoch has changed since, the caller must check
    /// for a log truncation before it adds more of the partition's records.
    pub fn read_in(&self, source: SourceIndex) -> Option<LeaderEpoch> {
        Some(self.state.sources.get(source.place())?.epoch)
    }

    /// Adds records that were read from one of the queue's partitions, so that they can be delivered.
    ///
    /// # Errors
    /// [`Refusal::StaleScan`], [`Refusal::InvalidScan`].
    pub fn scan(&mut self, Scan { source, offsets, epoch, records }: Scan) -> Result<(), Refusal> {
        if !self.state.unread(source).is_some_and(|unread| unread.start == offsets.start && offsets.end <= unread.end) {
            return Err(Refusal::StaleScan);
        }
        let is_ascending = records.is_sorted_by(|one, next| one.offset < next.offset);
        if !is_ascending || !records.iter().all(|record| offsets.contains(&record.offset)) {
            return Err(Refusal::InvalidScan);
        }

        // The FIFO whose first record comes earlier is served earlier.
        let mut places = BTreeMap::new();
        let mut backlogs = Vec::new();
        for record in records {
            let Some((fifo, waiting)) = self.admit(source, record) else { continue };
            let place = *places.entry(fifo).or_insert(backlogs.len());
            if place == backlogs.len() {
                backlogs.push((fifo, Backlog::default()));
            }
            let (_, backlog) = &mut backlogs[place];
            backlog.push(waiting);
        }
        backlogs.into_iter().for_each(|(fifo, records)| self.emit(Event::Queued { fifo, records }));

        self.mark(source, offsets, Some(Mark::Read));
        self.note_epoch(source, epoch);
        Ok(())
    }

    /// Tells the queue that its partitions' log start offsets have advanced. Unread and undelivered records below them
    /// count as lost, and so do records that are waiting for a retry. Leased records are kept, because their workers
    /// may still acknowledge them.
    ///
    /// This can be slow in a large queue: it makes one pass over the state, plus one for each partition that lost
    /// records.
    ///
    /// # Errors
    /// [`Refusal::UnknownSource`].
    pub fn trim(&mut self, starts: &BTreeMap<SourceIndex, Offset>) -> Result<(), Refusal> {
        starts.keys().try_for_each(|source| self.has_dead_letters(*source).map(drop))?;
        let lowest = lowest_of_each(self.state.undelivered());

        for (&source, &start) in starts {
            if let Some(&lowest) = lowest.get(&source).filter(|lowest| **lowest < start) {
                self.lose_undelivered(source, lowest..start);
            }
            self.mark(source, Offset::ZERO..start, Some(Mark::Read));
            if start <= self.state.sources[source.place()].start {
                continue;
            }

            self.emit(Event::Trimmed { source, start });
            let deleted = Address { source, offset: Offset::ZERO }..Address { source, offset: start };
            let waiting =
                self.state.in_flight.range(deleted).filter(|(_, it)| matches!(it.stage, Stage::Delayed { .. }));
            for address in Vec::from_iter(waiting.map(|(address, _)| *address)) {
                self.finish(address, End::Lost);
            }
        }
        Ok(())
    }

    /// Tells the queue that these offsets have no committed record, so that they do not count as lost if they are
    /// deleted before the queue reads them.
    pub fn skip_gaps(&mut self, source: SourceIndex, gaps: &[Range<Offset>]) {
        if self.has_dead_letters(source) != Ok(false) {
            return;
        }
        for offsets in gaps {
            if self.state.sources[source.place()].marks.len() < CHOSEN_RANGES_MAX {
                self.mark(source, offsets.clone(), Some(Mark::Read));
            }
        }
    }

    /// Notes that the queue has read all of a topic's records whose keys were distributed over fewer `partitions`.
    pub fn set_partition_count(&mut self, topic: TopicId, partitions: Option<u32>) {
        if self.state.partition_counts.get(&topic).copied() != partitions {
            self.emit(Event::Partitioned { topic, partitions });
        }
    }

    /// Handles a log that was truncated to `end` and is now in leader epoch `epoch`. Unfinished records from `end` on
    /// count as lost, and the new records at those offsets are unread.
    ///
    /// # Errors
    /// [`Refusal::UnknownSource`].
    pub fn truncate(&mut self, source: SourceIndex, end: Offset, epoch: LeaderEpoch) -> Result<(), Refusal> {
        let mark = (!self.has_dead_letters(source)?).then_some(Mark::Unread);
        // Every marked offset once had a record, except in the final unbounded range.
        let marked = self.state.sources[source.place()].marks.iter().map(|(offsets, _)| offsets.end);
        let gone = end..marked.filter(|end| *end < Offset::MAX).fold(end, Offset::max);

        self.lose_undelivered(source, gone);
        self.finish_in_flight(source, end, End::Lost);

        self.mark(source, end..Offset::MAX, mark);
        if end < self.state.sources[source.place()].start {
            self.emit(Event::Trimmed { source, start: end });
        }
        self.note_epoch(source, epoch);
        Ok(())
    }

    /// Stops reading a partition whose topic was deleted. Its unfinished records count as lost.
    ///
    /// # Errors
    /// [`Refusal::UnknownSource`].
    pub fn retire(&mut self, source: SourceIndex) -> Result<(), Refusal> {
        self.truncate(source, Offset::ZERO, LeaderEpoch::ZERO)?;
        self.mark(source, Offset::ZERO..Offset::MAX, Some(Mark::Read));
        Ok(())
    }

    /// Forgets a source partition's unfinished records, including leased ones, and continues reading at `start`, which
    /// was looked up in leader epoch `epoch`.
    ///
    /// # Errors
    /// [`Refusal::UnknownSource`].
    pub fn seek(&mut self, source: SourceIndex, start: Offset, epoch: LeaderEpoch) -> Result<(), Refusal> {
        if self.has_dead_letters(source)? {
            return Err(Refusal::UnknownSource);
        }
        let skipped = self.remove_undelivered(source, Offset::ZERO..Offset::MAX);
        self.count(End::Skipped, skipped);
        self.finish_in_flight(source, Offset::ZERO, End::Skipped);
        self.read_again_from(source, start, epoch);
        Ok(())
    }

    /// Marks a range of offsets before the queue's position as unread, so that its records are delivered. To restore a
    /// saved position, call [`Queue::seek`] and then this method for each range that was still unfinished.
    pub fn reopen(&mut self, source: SourceIndex, offsets: Range<Offset>) {
        if self.has_dead_letters(source) == Ok(false) {
            self.mark(source, offsets, Some(Mark::Unread));
        }
    }

    /// Marks the dead letters at `offsets` to be delivered again or discarded. `epoch` is the dead-letter partition's
    /// leader epoch. Dead letters that are already marked stay as they are, so a retry is safe. Returns the number of
    /// offsets newly marked.
    ///
    /// # Errors
    /// [`Refusal::UnknownSource`], [`Refusal::TooManyRanges`].
    pub fn choose_dead_letters(
        &mut self,
        source: SourceIndex,
        offsets: &[Range<Offset>],
        epoch: LeaderEpoch,
        choice: DeadLetterChoice,
    ) -> Result<u64, Refusal> {
        if !self.has_dead_letters(source)? {
            return Err(Refusal::UnknownSource);
        }
        let marks = &self.state.sources[source.place()].marks;
        let offsets = RangeSet::from_iter(offsets.iter().filter(|offsets| !offsets.is_empty()).cloned());
        let chosen = Vec::from_iter(offsets.iter().flat_map(|offsets| marks.gaps(offsets)));

        let single = offsets.iter().filter(|offsets| offsets.start > Offset::ZERO).count();
        if single > 0 && !chosen.is_empty() && marks.len() + single > CHOSEN_RANGES_MAX {
            return Err(Refusal::TooManyRanges);
        }

        let count = chosen.iter().map(|offsets| offsets.end.since(offsets.start)).sum();
        let mark = if choice == DeadLetterChoice::Redrive { Mark::Unread } else { Mark::Read };
        chosen.into_iter().for_each(|offsets| self.mark(source, offsets, Some(mark)));
        self.note_epoch(source, epoch);
        Ok(count)
    }

    /// Decides where a newly read record goes. Normally returns its entry and the FIFO to which the caller must append
    /// it. If the record must be delayed or dead-lettered, does that and returns `None`.
    fn admit(&mut self, source: SourceIndex, mut record: ScannedRecord) -> Option<(FifoId, BacklogEntry)> {
        // A redriven record still has the headers that may have caused it to be dead-lettered.
        if self.has_dead_letters(source) == Ok(true) {
            record = ScannedRecord { due: None, expires: None, dead_reason: None, ..record };
        }

        let ScannedRecord { offset, .. } = record;
        let address = Address { source, offset };
        let key = record.key.filter(|_| self.rules.order == Order::Key);
        let priority = if self.rules.order == Order::Priority { record.priority } else { Priority::HIGHEST };
        let unordered = FifoId::Unordered { source, priority, is_due: record.due.is_some() };
        let expires = record.expires.unwrap_or(NEVER);

        if let Some(reason) = record.dead_reason {
            let stage = Stage::DeadLettering { reason };
            let in_flight = InFlight { stage, ..InFlight::new(self.state.next_serial, unordered, NEVER) };
            self.emit(Event::Added { address, in_flight });
            return None;
        }
        if let Some(due) = record.due.filter(|due| *due > self.now.wall) {
            self.emit(Event::Delayed(Timer { due, source, offset, expires, key, priority }));
            return None;
        }
        Some((key.map_or(unordered, FifoId::Key), BacklogEntry { address, expires }))
    }

    fn has_dead_letters(&self, source: SourceIndex) -> Result<bool, Refusal> {
        self.state.sources.get(source.place()).map(|known| known.id.has_dead_letters).ok_or(Refusal::UnknownSource)
    }

    fn lose_undelivered(&mut self, source: SourceIndex, gone: Range<Offset>) {
        let unread = self.state.sources[source.place()].marks.iter().filter(|(_, mark)| **mark == Mark::Unread);
        let unread = unread.map(|(offsets, _)| offsets.end.min(gone.end).since(offsets.start.max(gone.start)));
        let lost = unread.sum::<u64>() + self.remove_undelivered(source, gone.clone());

        self.count(End::Lost, lost);
        self.note_loss(source, gone, lost);
    }

    /// Moves to an offset that may have been written before partitions were added to the topic.
    pub(super) fn read_again_from(&mut self, source: SourceIndex, start: Offset, epoch: LeaderEpoch) {
        self.set_partition_count(self.state.sources[source.place()].id.topic, None);
        self.read_from(source, start, epoch);
    }

    fn read_from(&mut self, source: SourceIndex, start: Offset, epoch: LeaderEpoch) {
        self.note_epoch(source, epoch);
        self.mark(source, Offset::ZERO..start, Some(Mark::Read));
        if !self.state.sources[source.place()].id.has_dead_letters {
            self.mark(source, start..Offset::MAX, Some(Mark::Unread));
        }
    }

    pub(super) fn mark(&mut self, source: SourceIndex, offsets: Range<Offset>, mark: Option<Mark>) {
        let known = self.state.sources[source.place()].marks.get_key_value(&offsets.start);
        let is_marked = known.is_some_and(|(marked, known)| offsets.end <= marked.end && Some(*known) == mark);
        if !offsets.is_empty() && !is_marked {
            self.emit(Event::Marked { source, offsets, mark });
        }
    }

    /// Notes that the queue's position in a partition is valid in this leader epoch.
    pub fn note_epoch(&mut self, source: SourceIndex, epoch: LeaderEpoch) {
        if self.read_in(source) != Some(epoch) {
            self.emit(Event::ReadIn { source, epoch });
        }
    }

    /// Removes the undelivered records at `offsets`, and returns how many there were.
    pub(super) fn remove_undelivered(&mut self, source: SourceIndex, offsets: Range<Offset>) -> u64 {
        let before = self.state.counts().open();
        self.emit(Event::Removed { source, offsets });
        (before - self.state.counts().open()) as u64
    }

    pub(super) fn finish_in_flight(&mut self, source: SourceIndex, from: Offset, end: End) {
        let in_flight =
            self.state.in_flight.range(Address { source, offset: from }..=Address { source, offset: Offset::MAX });
        for address in Vec::from_iter(in_flight.map(|(address, _)| *address)) {
            self.finish(address, end);
        }
    }
}

impl From<Refusal> for QueueError {
    fn from(refusal: Refusal) -> Self {
        if refusal == Refusal::InTransaction { Self::InTransaction } else { Self::Refused(refusal.to_string()) }
    }
}
