//! A queue's FIFOs, and the round-robin order in which they deliver records. A FIFO is a list of records that are
//! delivered in order: those of one key, or those of one priority in one partition.
//!
//! A FIFO starts with its *in-flight* records (leased, awaiting a retry or being dead-lettered), followed by a backlog
//! of undelivered records. A per-key FIFO contains all of the key's in-flight records, which therefore block its
//! backlog. Other FIFOs contain only the in-flight records that are ready for redelivery.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use tidegate_types::Offset;

use super::backlog::{Backlog, BacklogEntry};
use super::terms::{Address, Attempt, FifoId, Position, Priority, SourceIndex};

/// The estimated memory of one FIFO with its index entries, excluding its records and assuming half-full B-tree nodes.
const FIFO_BYTES: usize = 400;

/// The entry that keeps an in-flight record (leased, awaiting a retry or being dead-lettered) in its place in the
/// delivery order.
#[derive(Debug, Clone, Copy)]
pub(super) struct InFlightEntry {
    pub(super) address: Address,
    pub(super) is_ready: bool,
    pub(super) attempt: Attempt,
}

/// Decides which of a queue's delivery lists (FIFOs) supplies the next record. Among the lists with a ready record, the
/// lowest rank goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    priority: Reverse<Priority>,
    is_due: Reverse<bool>,
    ticket: u64,
}

#[derive(Debug, Default)]
struct Fifo {
    backlog: Backlog,
    held: usize,
    offer: Option<ReadyRecords>,
}

/// The records that a FIFO can deliver now.
#[derive(Debug, Clone, Copy)]
struct ReadyRecords {
    rank: Rank,
    source: SourceIndex,
    count: usize,
    has_first_attempt: bool,
    has_retry: bool,
}

#[derive(Debug, Default)]
pub(super) struct Fifos {
    /// The FIFOs that contain records. Empty ones are removed.
    fifos: BTreeMap<FifoId, Fifo>,
    /// The in-flight records that stand ahead of the undelivered ones in each delivery list (FIFO), keyed by list and
    /// position.
    ///
    /// A list for one record key holds all of that key's in-flight records, so that they block its later records. Any
    /// other list holds only those that are ready for redelivery.
    held: BTreeMap<(FifoId, Position), InFlightEntry>,
    /// The FIFOs that have a record ready for its first attempt.
    with_first_attempts: BTreeMap<Rank, FifoId>,
    /// The FIFOs that have a record ready for a retry.
    with_retries: BTreeMap<Rank, FifoId>,
    tickets: u64,
    ready: usize,
    /// For each partition, the number of ready records with the highest priority (9). This number is checked against
    /// the read-ahead limit, `QueueLimits::ready`.
    urgent: BTreeMap<SourceIndex, usize>,
    /// The number of undelivered records in all FIFOs.
    undelivered: usize,
    backlog_bytes: usize,
}

impl Fifos {
    pub(super) fn ready(&self) -> usize {
        self.ready
    }

    /// The number of a partition's ready records with the highest priority (9), which is checked against the read-ahead
    /// limit. Lower priorities do not count, because the queue must keep reading to find any more urgent records behind
    /// them.
    pub(super) fn urgent(&self, source: SourceIndex) -> usize {
        self.urgent.get(&source).copied().unwrap_or(0)
    }

    pub(super) fn undelivered(&self) -> usize {
        self.undelivered
    }

    pub(super) fn memory(&self) -> usize {
        self.backlog_bytes + self.fifos.len() * FIFO_BYTES
    }

    /// Steps through the delivery lists (FIFOs) in the order in which they are served. Returns the first list whose
    /// rank is after `passed`, or the very first if `passed` is `None`. With `only`, lists that have no ready record of
    /// that kind are skipped.
    pub(super) fn next_rank(&self, passed: Option<Rank>, only: Option<Attempt>) -> Option<(Rank, FifoId)> {
        let after = passed.map_or(Bound::Unbounded, Bound::Excluded);
        let indexes = [(Attempt::First, &self.with_first_attempts), (Attempt::Retry, &self.with_retries)];
        let wanted = indexes.into_iter().filter(|(attempt, _)| only.is_none_or(|only| only == *attempt));
        let firsts = wanted.filter_map(|(_, ranks)| ranks.range((after, Bound::Unbounded)).next());
        firsts.min().map(|(rank, fifo)| (*rank, *fifo))
    }

    /// The FIFOs that have a ready record, in delivery order.
    pub(super) fn by_rank(&self) -> impl Iterator<Item = FifoId> {
        let next = |(rank, _): &(Rank, FifoId)| self.next_rank(Some(*rank), None);
        std::iter::successors(self.next_rank(None, None), next).map(|(_, fifo)| fifo)
    }

    /// For each priority, the delivery lists (FIFOs) that are next in line. There are up to two per priority, because
    /// delayed and retried records are listed separately from new ones.
    pub(super) fn first_of_each_priority(&self) -> impl Iterator<Item = FifoId> {
        let next = |(rank, _): &(Rank, FifoId)| self.next_rank(Some(Rank { ticket: u64::MAX, ..*rank }), None);
        std::iter::successors(self.next_rank(None, None), next).map(|(_, fifo)| fifo)
    }

    /// The number of records in each FIFO.
    pub(super) fn lengths(&self) -> impl Iterator<Item = (FifoId, usize)> {
        self.fifos.iter().map(|(id, fifo)| (*id, fifo.backlog.len() + fifo.held))
    }

    /// Iterates, in delivery order, over the in-flight records at the front of one delivery list (FIFO), starting
    /// at the position `from`.
    pub(super) fn held(&self, fifo: FifoId, from: Position) -> impl Iterator<Item = InFlightEntry> {
        self.held.range((fifo, from)..=(fifo, Position::BACK)).map(|(_, held)| *held)
    }

    pub(super) fn backlog(&self, fifo: FifoId) -> impl Iterator<Item = BacklogEntry> {
        self.fifos.get(&fifo).into_iter().flat_map(|fifo| fifo.backlog.iter())
    }

    pub(super) fn backlogs(&self) -> impl Iterator<Item = (FifoId, &Backlog)> {
        self.fifos.iter().map(|(id, fifo)| (*id, &fifo.backlog))
    }

    pub(super) fn push(&mut self, id: FifoId, records: impl IntoIterator<Item = BacklogEntry>) {
        self.edit(id, |fifo| records.into_iter().for_each(|record| fifo.backlog.push(record)));
    }

    /// Removes the first `count` records from a backlog and passes them to `take`. Returns whether the backlog had that
    /// many.
    pub(super) fn pop(&mut self, id: FifoId, count: usize, take: impl FnMut(BacklogEntry)) -> bool {
        self.edit(id, |fifo| std::iter::from_fn(|| fifo.backlog.pop()).take(count).map(take).count() == count)
    }

    /// Updates an in-flight record's entry in a delivery list (FIFO), or removes it if `held` is `None`.
    ///
    /// A record that is ready for redelivery is always listed. One that is not ready is listed only in a per-key FIFO,
    /// where it must block the key's later records.
    pub(super) fn hold(&mut self, id: FifoId, position: Position, held: Option<InFlightEntry>) {
        let held = held.filter(|held| held.is_ready || id.is_key());
        let before = match held {
            Some(held) => self.held.insert((id, position), held),
            None => self.held.remove(&(id, position)),
        };
        if held.is_some() || before.is_some() {
            self.edit(id, |fifo| fifo.held = fifo.held + usize::from(held.is_some()) - usize::from(before.is_some()));
        }
    }

    /// Removes the undelivered records in an offset range of one partition from all FIFOs.
    pub(super) fn remove(&mut self, source: SourceIndex, offsets: &Range<Offset>) {
        let may_be_removed = |lowest: Address| lowest.source == source && lowest.offset < offsets.end;
        let concerned = self.backlogs().filter(|(_, backlog)| backlog.lowest().any(may_be_removed));
        let stays =
            |record: &BacklogEntry| record.address.source != source || !offsets.contains(&record.address.offset);

        for id in Vec::from_iter(concerned.map(|(id, _)| id)) {
            self.edit(id, |fifo| fifo.backlog = fifo.backlog.iter().filter(stays).collect());
        }
    }

    /// Changes a FIFO, and updates its place in the delivery order and all counters. A FIFO that has become shorter
    /// moves to the back of the round-robin order.
    fn edit<T>(&mut self, id: FifoId, change: impl FnOnce(&mut Fifo) -> T) -> T {
        let fifo = self.fifos.entry(id).or_default();
        let length_before = fifo.backlog.len() + fifo.held;
        self.undelivered -= fifo.backlog.len();
        self.backlog_bytes -= fifo.backlog.memory();

        let result = change(fifo);
        let length = fifo.backlog.len() + fifo.held;
        self.undelivered += fifo.backlog.len();
        self.backlog_bytes += fifo.backlog.memory();

        let mut held = self.held.range((id, Position::FRONT)..=(id, Position::BACK)).map(|(_, held)| *held);
        let first_held = held.next();
        let last_held = if id.is_key() { first_held } else { held.next_back().or(first_held) };
        let has_retry = last_held.is_some_and(|held| held.attempt == Attempt::Retry);
        let has_first_attempt =
            first_held.is_none_or(|held| held.attempt == Attempt::First) || (!id.is_key() && !fifo.backlog.is_empty());

        let first_ready = match first_held {
            Some(held) => held.is_ready.then_some(held.address),
            None => fifo.backlog.iter().next().map(|record| record.address),
        };
        let before = fifo.offer;
        let after = first_ready.map(|first| {
            self.tickets += 1;
            let is_due = matches!(id, FifoId::Unordered { is_due: true, .. });
            let last = Rank { priority: Reverse(id.priority()), is_due: Reverse(is_due), ticket: self.tickets };
            let rank = before.filter(|_| length >= length_before).map_or(last, |offer| offer.rank);
            let count = if id.is_key() { 1 } else { length };
            ReadyRecords { rank, source: first.source, count, has_first_attempt, has_retry }
        });
        fifo.offer = after;

        if length == 0 {
            self.backlog_bytes -= fifo.backlog.memory();
            self.fifos.remove(&id);
        }
        self.replace_offer(id, before, after);
        result
    }

    fn replace_offer(&mut self, id: FifoId, before: Option<ReadyRecords>, after: Option<ReadyRecords>) {
        let urgent = |offer: ReadyRecords| if id.priority() == Priority::HIGHEST { offer.count } else { 0 };
        if let Some(offer) = before {
            self.with_first_attempts.remove(&offer.rank);
            self.with_retries.remove(&offer.rank);
            self.ready -= offer.count;
            *self.urgent.entry(offer.source).or_default() -= urgent(offer);
        }
        if let Some(offer) = after {
            self.with_first_attempts.extend(offer.has_first_attempt.then_some((offer.rank, id)));
            self.with_retries.extend(offer.has_retry.then_some((offer.rank, id)));
            self.ready += offer.count;
            *self.urgent.entry(offer.source).or_default() += urgent(offer);
        }
    }
}
