//! A queue at its coordinator: its state, and what is not stored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tidegate_types::Timestamp;

use super::event::{Event, Events};
use super::limits::QueueLimits;
use super::state::State;
use super::terms::{Address, End, Stage};
use crate::metadata::queue::{Order, QueueRules};

/// The wall clock can jump, so a wait for it is cut into steps.
const WALL_WAIT_MAX: Duration = Duration::from_secs(1);
/// The timers, backoffs or leases that one call ends. The rest is due at once.
pub(super) const ENDS_MAX: usize = 10_240;
/// After so many events, a call visits no further lane.
const EVENTS_MAX: usize = 100_000;
/// The most bytes of a worker's name or error.
const TEXT_BYTES_MAX: usize = 128;

/// The coordinator's clocks. Leases use the monotonic one, and due times and expiries the wall clock.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// The monotonic clock.
    pub instant: Instant,
    /// The wall clock.
    pub wall: Timestamp,
}

/// A field of [`QueueLimits`] that stalls a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// No record is scanned.
    WaitingBytes,
    /// No lease begins.
    Leased,
    /// No record is scanned, and only records that have been leased before are leased.
    InFlight,
}

/// Decides the calls of one queue. An answer may leave only when the events up to it are stored.
#[derive(Debug)]
pub struct Queue {
    pub(super) state: State,
    pub rules: QueueRules,
    pub(super) limits: QueueLimits,
    pub now: Now,
    pub(super) deadlines: Deadlines,
    /// Varies the backoffs.
    pub(super) seed: u64,
    events: Vec<Event>,
    /// The leases before this number come from earlier coordinators.
    first_own_lease: u64,
    /// The leases that more than one answer has had.
    repeated: BTreeSet<u64>,
}

impl Queue {
    /// Takes a new or a replayed state. Each lease in it stays valid, and runs its full length again.
    pub fn new(state: State, rules: QueueRules, limits: QueueLimits, now: Now, seed: u64) -> Self {
        let leased = Vec::from_iter(state.by_lease.values().copied());
        let mut queue = Self {
            first_own_lease: state.next_lease,
            state,
            rules,
            limits,
            now,
            deadlines: Deadlines::default(),
            seed,
            events: Vec::new(),
            repeated: BTreeSet::new(),
        };
        leased.into_iter().for_each(|address| queue.renew(address));
        queue
    }

    /// The state, with all decisions so far.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Sets the time of the next calls.
    pub fn set_time(&mut self, now: Now) {
        self.now = now;
    }

    /// Changes the rules of the next calls. The order stays.
    pub fn set_rules(&mut self, rules: QueueRules) {
        self.rules = QueueRules { order: self.rules.order, ..rules };
    }

    /// The changes since the last call of this function.
    pub fn take_events(&mut self) -> Events {
        Events(std::mem::take(&mut self.events))
    }

    /// The limits that are reached.
    pub fn stalls(&self) -> impl Iterator<Item = Limit> {
        let limits = [
            (Limit::WaitingBytes, !self.has_waiting_room()),
            (Limit::Leased, self.lease_room() == 0),
            (Limit::InFlight, self.in_flight_room() == 0),
        ];
        limits.into_iter().filter_map(|(limit, is_reached)| is_reached.then_some(limit))
    }

    /// When [`Queue::end_leases`] or [`Queue::wake`] has work at the latest, unless another call comes first.
    pub fn next_check(&self) -> Option<Instant> {
        let delay = self.state.first_timer().filter(|_| self.may_end_timers()).map(|timer| timer.due);
        let backoff = self.state.by_due_time.keys().next().map(|(due, _)| *due);
        let due = delay.into_iter().chain(backoff).min().map(|due| {
            let millis = u64::try_from(due.millis().saturating_sub(self.now.wall.millis())).unwrap_or(0);
            self.now.instant + Duration::from_millis(millis).min(WALL_WAIT_MAX)
        });
        due.into_iter().chain(self.deadlines.first().map(|deadline| deadline.at)).min()
    }

    pub(super) fn note_repeated(&mut self, lease: u64) {
        if self.repeated.len() > 2 * self.state.lease_of_request.len() {
            self.repeated.retain(|number| self.state.leased(*number).next().is_some());
        }
        self.repeated.insert(lease);
    }

    /// Whether more than one answer may have had a lease.
    pub(super) fn is_shared(&self, lease: u64) -> bool {
        lease < self.first_own_lease || self.repeated.contains(&lease)
    }

    pub(super) fn has_waiting_room(&self) -> bool {
        self.state.waiting_bytes() < self.limits.waiting_bytes
    }

    pub(super) fn lease_room(&self) -> usize {
        self.limits.leased.saturating_sub(self.state.by_lease.len())
    }

    pub(super) fn in_flight_room(&self) -> usize {
        self.limits.in_flight.saturating_sub(self.state.in_flight.len())
    }

    /// The lane of a key takes more memory than a timer. But a full queue has to be able to drain.
    pub(super) fn may_end_timers(&self) -> bool {
        self.rules.order != Order::Key || self.has_waiting_room() || self.state.fifos.ready() < self.limits.ready
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.state.apply(&event).expect("a decision fits the state from which it was made");
        match &event {
            Event::Leased { records, .. } => records.iter().for_each(|address| self.renew(*address)),
            Event::Moved { address, .. } | Event::Locked { address, .. } => self.renew(*address),
            Event::Finished { address, .. } => self.deadlines.remove(*address),
            _ => {}
        }
        self.events.push(event);
    }

    /// Whether the events so far leave room for more in one stored record.
    pub(super) fn may_emit_more(&self) -> bool {
        self.events.len() < EVENTS_MAX
    }

    pub(super) fn count(&mut self, end: End, count: u64) {
        if count > 0 {
            self.emit(Event::Counted { end, count });
        }
    }

    /// Lets the lease of a record run from now on, if it has one. A lease does not run during a transaction.
    pub(super) fn renew(&mut self, address: Address) {
        if let Some(in_flight) = self.state.in_flight.get(&address)
            && let Stage::Leased { length_ms } = in_flight.stage
            && !self.state.locks.contains_key(&address)
        {
            let at = self.now.instant + Duration::from_millis(length_ms.into());
            self.deadlines.insert(Deadline { at, serial: in_flight.serial, address });
        } else {
            self.deadlines.remove(address);
        }
    }
}

/// The start of a text from outside, as it is stored.
pub fn shortened(text: &str) -> Box<str> {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].into()
}

/// The end of a record's lease. Of the records of one key, the first one ends first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Deadline {
    pub(super) at: Instant,
    serial: u64,
    pub(super) address: Address,
}

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    by_time: BTreeSet<Deadline>,
    by_address: BTreeMap<Address, Deadline>,
}

impl Deadlines {
    pub(super) fn first(&self) -> Option<Deadline> {
        self.by_time.first().copied()
    }

    fn insert(&mut self, deadline: Deadline) {
        if let Some(earlier) = self.by_address.insert(deadline.address, deadline) {
            self.by_time.remove(&earlier);
        }
        self.by_time.insert(deadline);
    }

    fn remove(&mut self, address: Address) {
        if let Some(deadline) = self.by_address.remove(&address) {
            self.by_time.remove(&deadline);
        }
    }
}
