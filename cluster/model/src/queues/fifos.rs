//! The lanes of a queue, and the turns in which they give their records.
//!
//! A lane has the tried records that it holds, and behind them its backlog. The lane of a key holds all tried records
//! of the key, so they block it. Other lanes hold only those that are ready.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use tidegate_types::Offset;

use super::backlog::{Backlog, BacklogEntry};
use super::terms::{Address, FifoId, Priority, SourceIndex};

/// The memory of a lane without its backlog, with its turn, in trees that are half full.
const FIFO_BYTES: usize = 400;

/// A tried record in its lane.
#[derive(Debug, Clone, Copy)]
pub(super) struct InFlightEntry {
    pub(super) address: Address,
    pub(super) is_ready: bool,
}

/// The place of a lane that has a ready record. The lowest turn is next.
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

/// The ready records of a lane.
#[derive(Debug, Clone, Copy)]
struct ReadyRecords {
    rank: Rank,
    source: SourceIndex,
    count: usize,
}

#[derive(Debug, Default)]
pub(super) struct Fifos {
    /// A lane without records is removed.
    fifos: BTreeMap<FifoId, Fifo>,
    /// By lane and serial.
    held: BTreeMap<(FifoId, u64), InFlightEntry>,
    ranks: BTreeMap<Rank, FifoId>,
    tickets: u64,
    ready: usize,
    /// The ready records of the highest priority.
    urgent: BTreeMap<SourceIndex, usize>,
    /// The records in all backlogs, and their memory.
    undelivered: usize,
    backlog_bytes: usize,
}

impl Fifos {
    pub(super) fn ready(&self) -> usize {
        self.ready
    }

    /// The ready records of a source that no unread record can overtake.
    pub(super) fn urgent(&self, source: SourceIndex) -> usize {
        self.urgent.get(&source).copied().unwrap_or(0)
    }

    pub(super) fn undelivered(&self) -> usize {
        self.undelivered
    }

    pub(super) fn memory(&self) -> usize {
        self.backlog_bytes + self.fifos.len() * FIFO_BYTES
    }

    /// The first turn after `passed`.
    pub(super) fn next_rank(&self, passed: Option<Rank>) -> Option<(Rank, FifoId)> {
        let after = passed.map_or(Bound::Unbounded, Bound::Excluded);
        self.ranks.range((after, Bound::Unbounded)).next().map(|(rank, fifo)| (*rank, *fifo))
    }

    /// The lanes with a ready record.
    pub(super) fn by_rank(&self) -> impl Iterator<Item = FifoId> {
        self.ranks.values().copied()
    }

    /// The next lane of each priority, once for due records and once for others.
    pub(super) fn first_of_each_priority(&self) -> impl Iterator<Item = FifoId> {
        let next = |(rank, _): &(Rank, FifoId)| self.next_rank(Some(Rank { ticket: u64::MAX, ..*rank }));
        std::iter::successors(self.next_rank(None), next).map(|(_, fifo)| fifo)
    }

    /// The number of records of each lane.
    pub(super) fn lengths(&self) -> impl Iterator<Item = (FifoId, usize)> {
        self.fifos.iter().map(|(id, fifo)| (*id, fifo.backlog.len() + fifo.held))
    }

    /// The tried records of a lane from a serial on.
    pub(super) fn held(&self, fifo: FifoId, from: u64) -> impl Iterator<Item = InFlightEntry> {
        self.held.range((fifo, from)..=(fifo, u64::MAX)).map(|(_, held)| *held)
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

    /// Passes the first records of a backlog to `take`. Returns whether it has had so many.
    pub(super) fn pop(&mut self, id: FifoId, count: usize, take: impl FnMut(BacklogEntry)) -> bool {
        self.edit(id, |fifo| std::iter::from_fn(|| fifo.backlog.pop()).take(count).map(take).count() == count)
    }

    /// Adds, changes or removes a tried record.
    pub(super) fn hold(&mut self, id: FifoId, serial: u64, held: Option<InFlightEntry>) {
        let held = held.filter(|held| held.is_ready || id.is_key());
        let before = match held {
            Some(held) => self.held.insert((id, serial), held),
            None => self.held.remove(&(id, serial)),
        };
        if held.is_some() || before.is_some() {
            self.edit(id, |fifo| fifo.held = fifo.held + usize::from(held.is_some()) - usize::from(before.is_some()));
        }
    }

    /// Removes some offsets of a source from all backlogs.
    pub(super) fn remove(&mut self, source: SourceIndex, offsets: &Range<Offset>) {
        let may_be_removed = |lowest: Address| lowest.source == source && lowest.offset < offsets.end;
        let concerned = self.backlogs().filter(|(_, backlog)| backlog.lowest().any(may_be_removed));
        let stays =
            |record: &BacklogEntry| record.address.source != source || !offsets.contains(&record.address.offset);

        for id in Vec::from_iter(concerned.map(|(id, _)| id)) {
            self.edit(id, |fifo| fifo.backlog = fifo.backlog.iter().filter(stays).collect());
        }
    }

    /// Changes a lane, and keeps its turn and all counts true. A lane that has become shorter goes to the back.
    fn edit<T>(&mut self, id: FifoId, change: impl FnOnce(&mut Fifo) -> T) -> T {
        let fifo = self.fifos.entry(id).or_default();
        let length_before = fifo.backlog.len() + fifo.held;
        self.undelivered -= fifo.backlog.len();
        self.backlog_bytes -= fifo.backlog.memory();

        let result = change(fifo);
        let length = fifo.backlog.len() + fifo.held;
        self.undelivered += fifo.backlog.len();
        self.backlog_bytes += fifo.backlog.memory();

        let first_held = self.held.range((id, 0)..).next().filter(|((fifo, _), _)| *fifo == id);
        let first_ready = match first_held {
            Some((_, held)) => held.is_ready.then_some(held.address),
            None => fifo.backlog.iter().next().map(|record| record.address),
        };
        let before = fifo.offer;
        let after = first_ready.map(|first| {
            self.tickets += 1;
            let is_due = matches!(id, FifoId::Unordered { is_due: true, .. });
            let last = Rank { priority: Reverse(id.priority()), is_due: Reverse(is_due), ticket: self.tickets };
            let rank = before.filter(|_| length >= length_before).map_or(last, |offer| offer.rank);
            ReadyRecords { rank, source: first.source, count: if id.is_key() { 1 } else { length } }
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
            self.ranks.remove(&offer.rank);
            self.ready -= offer.count;
            *self.urgent.entry(offer.source).or_default() -= urgent(offer);
        }
        if let Some(offer) = after {
            self.ranks.insert(offer.rank, id);
            self.ready += offer.count;
            *self.urgent.entry(offer.source).or_default() += urgent(offer);
        }
    }
}
