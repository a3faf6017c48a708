//! How records enter a queue, and what a change of their log does.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::ops::Range;

use rangemap::RangeSet;
use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, Timestamp};

use super::backlog::{Backlog, BacklogEntry};
use super::event::Event;
use super::queue::Queue;
use super::state::lowest_of_each;
use super::terms::{
    Address, DeadReason, End, FifoId, InFlight, Mark, NEVER, Priority, SourceId, SourceIndex, Stage, Timer,
};
use crate::error::QueueError;
use crate::metadata::queue::Order;

/// Each source may have a hundredth of the ready records, also if there are more sources.
const READY_DIVISOR_MAX: usize = 100;
/// The ranges of dead letters that have been chosen one by one.
const CHOSEN_RANGES_MAX: usize = 10_000;

/// A committed record that the queue's filter has chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScannedRecord {
    /// Its offset.
    pub offset: Offset,
    /// The hash of its topic and key. A dead letter has that of its original.
    pub key: Option<NonZeroU64>,
    /// Its priority.
    pub priority: Priority,
    /// It is not delivered before this time.
    pub due: Option<Timestamp>,
    /// It is not delivered from this time on.
    pub expires: Option<Timestamp>,
    /// Why it becomes a dead letter without a delivery.
    pub dead_reason: Option<DeadReason>,
}

/// What was read from a source.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Scan {
    /// The source.
    pub source: SourceIndex,
    /// The offsets that were read.
    pub offsets: Range<Offset>,
    /// The leader epoch of the log.
    pub epoch: LeaderEpoch,
    /// The records among them, ascending.
    pub records: Vec<ScannedRecord>,
}

/// What an operator does with dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeadLetterChoice {
    /// They are delivered again.
    Redrive,
    /// They are not.
    Discard,
}

/// Why a call has changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The index is unknown, or the call is for the other kind of source.
    #[error("the queue has no such source")]
    UnknownSource,
    /// A seek, a trim or another scan has come first.
    #[error("the scan does not begin at the first unread offset")]
    StaleScan,
    /// Its records are not ascending, or not within its offsets.
    #[error("the scan has a record in the wrong place")]
    InvalidScan,
    /// The limit is 10,000 ranges.
    #[error("too many dead letters have been chosen one by one; choose all before an offset")]
    TooManyRanges,
    /// No queue has exported it.
    #[error("the snapshot is damaged, too large, or of another version")]
    InvalidSnapshot,
}

impl Queue {
    /// Adds a partition, unless the queue has it already. It is read from `start` on, which was found in `epoch`.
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

    /// The offsets that the next scan of a source should read; `None` while the queue needs no more of its records.
    /// Records behind another one of their key are not ready, so a stuck key does not stop the scans.
    pub fn wanted(&self, source: SourceIndex) -> Option<Range<Offset>> {
        let per_source = self.limits.ready.div_ceil(self.state.sources.len().clamp(1, READY_DIVISOR_MAX));
        let has_room = self.has_room() && self.state.fifos.urgent(source) < per_source;
        self.state.unread(source).filter(|_| has_room)
    }

    /// Whether the queue as a whole may read more records.
    pub fn has_room(&self) -> bool {
        self.has_waiting_room() && self.in_flight_room() > 0
    }

    /// The leader epoch in which the queue has last seen a source. Before a scan or a redrive in a later one, the
    /// caller has to find out whether the log has lost its end since.
    pub fn read_in(&self, source: SourceIndex) -> Option<LeaderEpoch> {
        Some(self.state.sources.get(source.place())?.epoch)
    }

    /// Takes the records of a scan.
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

        // A lane that begins earlier gets the earlier turn.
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

    /// Notes where the logs of some sources begin. Open and unread records before that count as lost. A tried record
    /// stays, because its worker may still finish it; otherwise the next read finds it lost. The time is that of
    /// [`State::lowest_needed`](super::State::lowest_needed), and as much again for each source with a loss.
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
        }
        Ok(())
    }

    /// Notes that a log has lost its records from `end` on, and has `epoch` now. Open ones count as lost. The new
    /// records at their offsets are unread.
    ///
    /// # Errors
    /// [`Refusal::UnknownSource`].
    pub fn truncate(&mut self, source: SourceIndex, end: Offset, epoch: LeaderEpoch) -> Result<(), Refusal> {
        let mark = (!self.has_dead_letters(source)?).then_some(Mark::Unread);
        // All marked offsets have had a record, except for the open end of a topic.
        let marked = self.state.sources[source.place()].marks.iter().map(|(offsets, _)| offsets.end);
        let gone = end..marked.filter(|end| *end < Offset::MAX).fold(end, Offset::max);

        self.lose_undelivered(source, gone);
        self.finish_in_flight(source, end, End::Lost);

        self.mark(source, end..Offset::MAX, mark);
        self.note_epoch(source, epoch);
        Ok(())
    }

    /// Notes that a source's topic is deleted. Its open records count as lost.
    ///
    /// # Errors
    /// [`Refusal::UnknownSource`].
    pub fn retire(&mut self, source: SourceIndex) -> Result<(), Refusal> {
        self.truncate(source, Offset::ZERO, LeaderEpoch::ZERO)?;
        self.mark(source, Offset::ZERO..Offset::MAX, Some(Mark::Read));
        Ok(())
    }

    /// Forgets the open records of a source, also leased ones, and reads it from `start` on, which was found in
    /// `epoch`.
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
        self.read_from(source, start, epoch);
        Ok(())
    }

    /// Reads some offsets again, directly after a [`Queue::seek`] to a later one.
    pub fn reopen(&mut self, source: SourceIndex, offsets: Range<Offset>) {
        if self.has_dead_letters(source) == Ok(false) {
            self.mark(source, offsets, Some(Mark::Unread));
        }
    }

    /// Redrives or discards the dead letters at `offsets`, which exist in `epoch`. The first choice for a dead letter
    /// stays, so the call can be repeated. Returns the number of offsets that it has changed.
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

    /// Returns the lane of a record that is not delayed and not dying.
    fn admit(&mut self, source: SourceIndex, mut record: ScannedRecord) -> Option<(FifoId, BacklogEntry)> {
        // A dead letter still has the headers of which it may have died.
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

    pub(super) fn read_from(&mut self, source: SourceIndex, start: Offset, epoch: LeaderEpoch) {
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

    fn note_epoch(&mut self, source: SourceIndex, epoch: LeaderEpoch) {
        if self.read_in(source) != Some(epoch) {
            self.emit(Event::ReadIn { source, epoch });
        }
    }

    /// Returns the number of records.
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
        Self::Refused(refusal.to_string())
    }
}
