//! The lanes of a queue, and the turns in which they give their records.
//!
//! A lane has the tried records that it holds, and behind them its backlog. The lane of a key holds all tried records
//! of the key, so they block it. Other lanes hold only those that are ready.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use tidegate_types::Offset;

use super::backlog::{Backlog, Waiting};
use super::terms::{Address, LaneId, Priority, SourceIndex};

/// The memory of a lane without its backlog, with its turn, in trees that are half full.
const LANE_BYTES: usize = 400;

/// A tried record in its lane.
#[derive(Debug, Clone, Copy)]
pub(super) struct Held {
    pub(super) address: Address,
    pub(super) is_ready: bool,
}

/// The place of a lane that has a ready record. The lowest turn is next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Turn {
    priority: Reverse<Priority>,
    is_due: Reverse<bool>,
    ticket: u64,
}

#[derive(Debug, Default)]
struct Lane {
    backlog: Backlog,
    held: usize,
    offer: Option<Offer>,
}

/// The ready records of a lane.
#[derive(Debug, Clone, Copy)]
struct Offer {
    turn: Turn,
    source: SourceIndex,
    count: usize,
}

#[derive(Debug, Default)]
pub(super) struct Lanes {
    /// A lane without records is removed.
    lanes: BTreeMap<LaneId, Lane>,
    /// By lane and serial.
    held: BTreeMap<(LaneId, u64), Held>,
    turns: BTreeMap<Turn, LaneId>,
    tickets: u64,
    ready: usize,
    /// The ready records of the highest priority.
    urgent: BTreeMap<SourceIndex, usize>,
    /// The records in all backlogs, and their memory.
    untried: usize,
    backlog_bytes: usize,
}

impl Lanes {
    pub(super) fn ready(&self) -> usize {
        self.ready
    }

    /// The ready records of a source that no unread record can overtake.
    pub(super) fn urgent(&self, source: SourceIndex) -> usize {
        self.urgent.get(&source).copied().unwrap_or(0)
    }

    pub(super) fn untried(&self) -> usize {
        self.untried
    }

    pub(super) fn memory(&self) -> usize {
        self.backlog_bytes + self.lanes.len() * LANE_BYTES
    }

    /// The first turn after `passed`.
    pub(super) fn next_turn(&self, passed: Option<Turn>) -> Option<(Turn, LaneId)> {
        let after = passed.map_or(Bound::Unbounded, Bound::Excluded);
        self.turns.range((after, Bound::Unbounded)).next().map(|(turn, lane)| (*turn, *lane))
    }

    /// The lanes with a ready record.
    pub(super) fn in_turn(&self) -> impl Iterator<Item = LaneId> {
        self.turns.values().copied()
    }

    /// The next lane of each priority, once for due records and once for others.
    pub(super) fn first_of_each_priority(&self) -> impl Iterator<Item = LaneId> {
        let next = |(turn, _): &(Turn, LaneId)| self.next_turn(Some(Turn { ticket: u64::MAX, ..*turn }));
        std::iter::successors(self.next_turn(None), next).map(|(_, lane)| lane)
    }

    /// The number of records of each lane.
    pub(super) fn lengths(&self) -> impl Iterator<Item = (LaneId, usize)> {
        self.lanes.iter().map(|(id, lane)| (*id, lane.backlog.len() + lane.held))
    }

    /// The tried records of a lane from a serial on.
    pub(super) fn held(&self, lane: LaneId, from: u64) -> impl Iterator<Item = Held> {
        self.held.range((lane, from)..=(lane, u64::MAX)).map(|(_, held)| *held)
    }

    pub(super) fn backlog(&self, lane: LaneId) -> impl Iterator<Item = Waiting> {
        self.lanes.get(&lane).into_iter().flat_map(|lane| lane.backlog.iter())
    }

    pub(super) fn backlogs(&self) -> impl Iterator<Item = (LaneId, &Backlog)> {
        self.lanes.iter().map(|(id, lane)| (*id, &lane.backlog))
    }

    pub(super) fn push(&mut self, id: LaneId, records: impl IntoIterator<Item = Waiting>) {
        self.edit(id, |lane| records.into_iter().for_each(|record| lane.backlog.push(record)));
    }

    /// Passes the first records of a backlog to `take`. Returns whether it has had so many.
    pub(super) fn pop(&mut self, id: LaneId, count: usize, take: impl FnMut(Waiting)) -> bool {
        self.edit(id, |lane| std::iter::from_fn(|| lane.backlog.pop()).take(count).map(take).count() == count)
    }

    /// Adds, changes or removes a tried record.
    pub(super) fn hold(&mut self, id: LaneId, serial: u64, held: Option<Held>) {
        let held = held.filter(|held| held.is_ready || id.is_key());
        let before = match held {
            Some(held) => self.held.insert((id, serial), held),
            None => self.held.remove(&(id, serial)),
        };
        if held.is_some() || before.is_some() {
            self.edit(id, |lane| lane.held = lane.held + usize::from(held.is_some()) - usize::from(before.is_some()));
        }
    }

    /// Removes some offsets of a source from all backlogs.
    pub(super) fn remove(&mut self, source: SourceIndex, offsets: &Range<Offset>) {
        let may_be_removed = |lowest: Address| lowest.source == source && lowest.offset < offsets.end;
        let concerned = self.backlogs().filter(|(_, backlog)| backlog.lowest().any(may_be_removed));
        let stays = |record: &Waiting| record.address.source != source || !offsets.contains(&record.address.offset);

        for id in Vec::from_iter(concerned.map(|(id, _)| id)) {
            self.edit(id, |lane| lane.backlog = lane.backlog.iter().filter(stays).collect());
        }
    }

    /// Changes a lane, and keeps its turn and all counts true. A lane that has become shorter goes to the back.
    fn edit<T>(&mut self, id: LaneId, change: impl FnOnce(&mut Lane) -> T) -> T {
        let lane = self.lanes.entry(id).or_default();
        let length_before = lane.backlog.len() + lane.held;
        self.untried -= lane.backlog.len();
        self.backlog_bytes -= lane.backlog.memory();

        let result = change(lane);
        let length = lane.backlog.len() + lane.held;
        self.untried += lane.backlog.len();
        self.backlog_bytes += lane.backlog.memory();

        let first_held = self.held.range((id, 0)..).next().filter(|((lane, _), _)| *lane == id);
        let first_ready = match first_held {
            Some((_, held)) => held.is_ready.then_some(held.address),
            None => lane.backlog.iter().next().map(|record| record.address),
        };
        let before = lane.offer;
        let after = first_ready.map(|first| {
            self.tickets += 1;
            let is_due = matches!(id, LaneId::Unordered { is_due: true, .. });
            let last = Turn { priority: Reverse(id.priority()), is_due: Reverse(is_due), ticket: self.tickets };
            let turn = before.filter(|_| length >= length_before).map_or(last, |offer| offer.turn);
            Offer { turn, source: first.source, count: if id.is_key() { 1 } else { length } }
        });
        lane.offer = after;

        if length == 0 {
            self.backlog_bytes -= lane.backlog.memory();
            self.lanes.remove(&id);
        }
        self.replace_offer(id, before, after);
        result
    }

    fn replace_offer(&mut self, id: LaneId, before: Option<Offer>, after: Option<Offer>) {
        let urgent = |offer: Offer| if id.priority() == Priority::HIGHEST { offer.count } else { 0 };
        if let Some(offer) = before {
            self.turns.remove(&offer.turn);
            self.ready -= offer.count;
            *self.urgent.entry(offer.source).or_default() -= urgent(offer);
        }
        if let Some(offer) = after {
            self.turns.insert(offer.turn, id);
            self.ready += offer.count;
            *self.urgent.entry(offer.source).or_default() += urgent(offer);
        }
    }
}
