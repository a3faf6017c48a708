//! Chooses the records that a worker receives, and leases them to it.

use serde::{Deserialize, Serialize};
use tidegate_types::Timestamp;

use super::event::Event;
use super::fifos::InFlightEntry;
use super::queue::{ENDS_MAX, Queue, shortened};
use super::settle::Receipt;
use super::terms::{Address, Attempt, DeadReason, End, FifoId, InFlight, Lease, Position, SourceIndex, Stage};
use crate::metadata::queue::OnExpiry;

/// After this many expired leases, a record is delivered in a lease of its own. Otherwise a poison message that crashes
/// its workers would get the rest of its batch dead-lettered too.
const TIMEOUTS_BEFORE_ISOLATION: u32 = 2;
/// When delayed records become due, the queue checks its memory limit each time it has made this many of them ready.
const TIMERS_AT_ONCE: usize = 256;

/// A worker's request for records.
#[derive(Debug, Clone, Copy)]
pub struct Receive<'a> {
    /// The worker's name.
    pub holder: &'a str,
    /// The hash of the caller and its `Idempotency-Key`, so that a retry receives the same records.
    pub request: Option<u128>,
    pub max_records: usize,
    /// The maximum number of records with the same key.
    pub per_key: usize,
    /// How long the worker has to acknowledge the records.
    pub lease_ms: u32,
    /// If set, only first attempts or only retries are delivered.
    pub only: Option<Attempt>,
}

/// A record that has been leased to a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The receipt that the worker sends back to acknowledge the record.
    pub receipt: Receipt,
    /// The delivery number: the record's failures plus one.
    pub number: u32,
    /// The number of unsuccessful deliveries that did not count as failures.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub postponements: u32,
    /// When the last unsuccessful delivery ended, by the coordinator's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tried_at: Option<Timestamp>,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// The records that one request leases to a worker. Records with the same key are in order.
pub type Grant = Vec<Delivery>;

/// The records selected from one FIFO.
#[derive(Debug, Default)]
struct Selection {
    in_flight: Vec<Address>,
    undelivered: Vec<Address>,
    /// Whether no more records may be added to the lease.
    is_last: bool,
}

impl Queue {
    /// Leases ready records from the source partitions that `may_use` allows. A retry of a request returns the records
    /// that are still under its lease, and restarts the lease timeout.
    pub fn receive(&mut self, request: Receive<'_>, may_use: impl Fn(SourceIndex) -> bool) -> Grant {
        if let Some(&number) = request.request.and_then(|request| self.state.lease_of_request.get(&request)) {
            self.note_repeated(number);
            let grant = self.grant(number);
            grant.iter().for_each(|delivery| self.renew(delivery.receipt.address));
            return grant;
        }
        if self.rules.is_paused {
            return Grant::new();
        }
        self.wake();

        let number = self.state.next_lease;
        let mut room = request.max_records.min(self.lease_room());
        let mut passed = None;
        while let Some((rank, fifo)) = self.state.fifos.next_rank(passed, request.only)
            && room > 0
            && self.may_emit_more()
        {
            passed = Some(rank);
            self.expire_front(fifo);

            let is_first = number == self.state.next_lease;
            let most = if fifo.is_key() { room.min(self.per_key(request)) } else { room };
            let Selection { in_flight, undelivered, is_last } = self.pick(fifo, most, is_first, request.only, &may_use);
            if !undelivered.is_empty() {
                self.emit(Event::Taken { fifo, count: undelivered.len() });
            }

            let records = [in_flight, undelivered].concat();
            room = if is_last { 0 } else { room - records.len() };
            if records.is_empty() {
                continue;
            }
            if is_first {
                let lease = Lease { holder: shortened(request.holder), request: request.request };
                self.emit(Event::Granted { number, lease });
            }
            self.emit(Event::Leased { number, length_ms: request.lease_ms, records });
        }
        self.grant(number)
    }

    /// Makes delayed records ready when their due time or backoff has passed, earliest first.
    pub fn wake(&mut self) {
        let wall = self.now.wall;
        let failed = self.state.by_due_time.range(..=(wall, u64::MAX)).take(ENDS_MAX);
        for address in Vec::from_iter(failed.map(|(_, address)| *address)) {
            self.emit(Event::Moved { address, stage: Stage::Ready });
        }

        for _ in 0..ENDS_MAX / TIMERS_AT_ONCE {
            if self.state.first_timer().is_none_or(|timer| timer.due > wall) || !self.may_end_timers() {
                return;
            }
            self.emit(Event::Due { at: wall, most: TIMERS_AT_ONCE });
        }
    }

    /// Drops or dead-letters the expired records at the front of each FIFO, so that records expire even if the queue
    /// has no workers.
    pub fn expire_records(&mut self) {
        let mut passed = None;
        while let Some((rank, fifo)) = self.state.fifos.next_rank(passed, None).filter(|_| self.may_emit_more()) {
            passed = Some(rank);
            self.expire_front(fifo);
        }
    }

    /// How many records with the same key one request may lease. This is normally `request.per_key`. It drops to 1 once
    /// half of the in-flight limit is used, so that the other half is not filled by records that are stuck behind a
    /// failing record with the same key.
    fn per_key(&self, request: Receive<'_>) -> usize {
        if self.state.in_flight.len() < self.limits.in_flight / 2 { request.per_key } else { 1 }
    }

    fn grant(&self, lease: u64) -> Grant {
        let delivery = |address| {
            let InFlight { failures, postponements, tried_at, .. } = self.state.in_flight[&address];
            let number = failures.saturating_add(1);
            Delivery { receipt: Receipt { address, lease }, number, postponements, tried_at }
        };
        self.state.leased(lease).map(delivery).collect()
    }

    /// Selects up to `most` consecutive records from the front of a FIFO.
    fn pick(
        &self,
        fifo: FifoId,
        most: usize,
        is_first: bool,
        only: Option<Attempt>,
        may_use: impl Fn(SourceIndex) -> bool,
    ) -> Selection {
        let is_usable = |address: Address, expires| may_use(address.source) && !self.has_expired(expires);
        let mut pick = Selection::default();

        let from = if only == Some(Attempt::Retry) && !fifo.is_key() { Position::RETRIES } else { Position::FRONT };
        for held in self.state.fifos.held(fifo, from) {
            if only.is_some_and(|only| only != held.attempt) {
                // Without an order by key, undelivered records need not wait for the retries.
                if fifo.is_key() {
                    return pick;
                }
                break;
            }

            let in_flight = &self.state.in_flight[&held.address];
            if pick.in_flight.len() == most || !held.is_ready || !is_usable(held.address, in_flight.expires) {
                return pick;
            }
            if self.needs_isolation(in_flight) {
                let is_alone = is_first && pick.in_flight.is_empty();
                pick.in_flight.extend(is_alone.then_some(held.address));
                return Selection { is_last: true, ..pick };
            }
            pick.in_flight.push(held.address);
        }
        if only == Some(Attempt::Retry) {
            return pick;
        }

        let backlog = self.state.fifos.backlog(fifo).take(self.in_flight_room().min(most - pick.in_flight.len()));
        let usable = backlog.take_while(|record| is_usable(record.address, record.expires));
        Selection { undelivered: usable.map(|record| record.address).collect(), ..pick }
    }

    fn needs_isolation(&self, in_flight: &InFlight) -> bool {
        let is_last_chance = self.rules.max_deliveries.is_some_and(|most| in_flight.failures >= most.saturating_sub(1));
        in_flight.timeouts >= if is_last_chance { 1 } else { TIMEOUTS_BEFORE_ISOLATION }
    }

    fn has_expired(&self, expires: Timestamp) -> bool {
        expires <= self.now.wall
    }

    /// Drops or dead-letters the expired records at the front of a FIFO.
    fn expire_front(&mut self, fifo: FifoId) {
        while self.may_emit_more() {
            // First attempts and retries can be received separately, so each kind has its own front.
            let fronts = [Position::FRONT, Position::RETRIES].map(|from| self.state.fifos.held(fifo, from).next());
            let is_expired =
                |held: &InFlightEntry| held.is_ready && self.has_expired(self.state.in_flight[&held.address].expires);
            let blocks_backlog = fifo.is_key() && fronts[0].is_some();

            if let Some(held) = fronts.into_iter().flatten().find(is_expired) {
                self.expire(held.address);
            } else if blocks_backlog || !self.expire_undelivered(fifo) {
                return;
            }
        }
    }

    /// Removes the expired records from the front of a FIFO's undelivered records. Returns whether it removed any.
    fn expire_undelivered(&mut self, fifo: FifoId) -> bool {
        let mut expired = self.state.fifos.backlog(fifo).take_while(|record| self.has_expired(record.expires));
        let Some(first) = expired.next() else { return false };

        if self.rules.on_expiry == OnExpiry::Count {
            let count = 1 + expired.count();
            self.emit(Event::Dropped { fifo, count });
            self.count(End::Expired, count as u64);
            return true;
        }

        drop(expired);
        let has_room = self.in_flight_room() > 0;
        if has_room {
            self.emit(Event::Taken { fifo, count: 1 });
            self.expire(first.address);
        }
        has_room
    }

    fn expire(&mut self, address: Address) {
        self.emit(match self.rules.on_expiry {
            OnExpiry::Count => Event::Finished { address, end: End::Expired },
            OnExpiry::DeadLetter => {
                Event::Moved { address, stage: Stage::DeadLettering { reason: DeadReason::Expired } }
            }
        });
    }
}
