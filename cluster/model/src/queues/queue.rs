//! A running queue: its persistent state, together with the lease deadlines and other data that exist only in the
//! coordinator's memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tidegate_types::Timestamp;

use super::event::{Event, Events, RetryRules};
use super::limits::QueueLimits;
use super::state::{IN_FLIGHT_BYTES, State};
use super::terms::{Address, End, Stage};
use crate::metadata::queue::{Order, QueueRules};

/// The wall clock can jump, so a wait for a wall-clock time is split into intervals of at most this length.
const WALL_WAIT_MAX: Duration = Duration::from_secs(1);
/// The maximum number of expired delays, retry backoffs or leases that the queue handles in one pass. If more are due,
/// the next pass is scheduled immediately.
pub(super) const ENDS_MAX: usize = 10_240;
/// The number of unwritten state changes at which an operation stops early, so that the changes fit into one log
/// record.
const EVENTS_MAX: usize = 100_000;
/// The maximum length of a worker's name or error message.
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
    /// Undelivered records fill the memory limit, so no more records are read from the topics.
    WaitingBytes,
    /// Too many records are leased to workers, so no more are delivered.
    Leased,
    /// Too many records are leased, awaiting a retry or being dead-lettered, so only redeliveries continue and no more
    /// records are read.
    InFlight,
}

/// A running queue, which leases records to workers and applies their acknowledgements. Each operation records its
/// state changes as events, which the caller must store before it sends a response.
#[derive(Debug)]
pub struct Queue {
    pub(super) state: State,
    pub rules: QueueRules,
    pub(super) limits: QueueLimits,
    pub now: Now,
    pub(super) deadlines: Deadlines,
    /// The seed for the backoff jitter.
    pub(super) seed: u64,
    events: Vec<Event>,
    /// The number of this coordinator's first lease. Lower numbers were granted by earlier coordinators.
    first_own_lease: u64,
    /// The leases that were returned in more than one response, because a request was retried.
    repeated: BTreeSet<u64>,
}

impl Queue {
    /// Creates a queue from a new or replayed state. Existing leases stay valid, and their timeouts restart.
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
        queue.set_rules(rules);
        queue
    }

    /// The queue's current state, including changes that have not been stored yet.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Sets the current time for subsequent calls.
    pub fn set_time(&mut self, now: Now) {
        self.now = now;
    }

    /// Replaces the queue's rules. A new backoff or delivery limit also applies to the records that are waiting for a
    /// retry. The delivery order in `rules` is ignored, because it cannot be changed.
    pub fn set_rules(&mut self, rules: QueueRules) {
        self.rules = QueueRules { order: self.rules.order, ..rules };

        let retry_rules = RetryRules { backoff: rules.backoff, max_deliveries: rules.max_deliveries };
        if self.state.retry_rules != Some(retry_rules) {
            self.emit(Event::RetryRulesChanged(retry_rules));
        }
    }

    /// Stores since when the push endpoint has accepted no record, so that the time survives a failover.
    pub fn set_pushes_failing_since(&mut self, since: Option<Timestamp>) {
        if self.state.pushes_failing_since != since {
            self.emit(Event::PushesFailing(since));
        }
    }

    /// Returns the state changes made since the last call, for the caller to store.
    pub fn take_events(&mut self) -> Events {
        Events(std::mem::take(&mut self.events))
    }

    /// Lists the limits that the queue has reached, each of which stops it from reading or delivering records.
    pub fn stalls(&self) -> impl Iterator<Item = Limit> {
        let limits = [
            (Limit::WaitingBytes, !self.has_waiting_room()),
            (Limit::Leased, self.lease_room() == 0),
            (Limit::InFlight, self.in_flight_room() == 0),
        ];
        limits.into_iter().filter_map(|(limit, is_reached)| is_reached.then_some(limit))
    }

    /// When [`Queue::end_leases`] or [`Queue::wake`] must next run, to expire leases or release delayed records. Any
    /// other operation can change this time.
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

    /// Whether a lease's records may have been sent in more than one response. This is possible if the worker retried
    /// its receive request, or if an earlier coordinator granted the lease.
    ///
    /// Records normally return to the queue when a response cannot be sent. The records of such a lease must stay
    /// leased, because the worker may have received them in the other response.
    pub(super) fn is_shared(&self, lease: u64) -> bool {
        lease < self.first_own_lease || self.repeated.contains(&lease)
    }

    pub(super) fn has_waiting_room(&self) -> bool {
        let borrowed = self.state.in_flight.len().saturating_sub(self.limits.in_flight) * IN_FLIGHT_BYTES;
        self.state.waiting_bytes() + borrowed < self.limits.waiting_bytes
    }

    pub(super) fn lease_room(&self) -> usize {
        self.limits.leased.saturating_sub(self.state.by_lease.len())
    }

    pub(super) fn in_flight_room(&self) -> usize {
        self.limits.in_flight_beside(self.state.waiting_bytes()).saturating_sub(self.state.in_flight.len())
    }

    /// Whether delayed records that are due may be made ready now. This is always true unless the queue is ordered by
    /// key, where ready records take more memory. Such a queue postpones them if it is at its memory limit and already
    /// has `QueueLimits::ready` records to deliver.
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

    /// Whether fewer than `EVENTS_MAX` state changes are unwritten, so that the current operation may make more. All
    /// unwritten changes must fit into one log record.
    pub(super) fn may_emit_more(&self) -> bool {
        self.events.len() < EVENTS_MAX
    }

    pub(super) fn count(&mut self, end: End, count: u64) {
        if count > 0 {
            self.emit(Event::Counted { end, count });
        }
    }

    /// Restarts a record's lease timeout, if it is leased. The timeout is suspended while a transaction locks the
    /// record.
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

/// Truncates a client-supplied string to the length that is stored.
pub fn shortened(text: &str) -> Box<str> {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].into()
}

/// When a record's lease expires. Equal expiry times are sorted by the records' serial numbers, so that records with
/// the same key expire in delivery order.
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
