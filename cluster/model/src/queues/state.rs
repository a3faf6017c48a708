//! The persistent state of a queue. Only [`State::apply`] changes it.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use rangemap::RangeMap;
use tidegate_types::{LeaderEpoch, Offset, Timestamp, TopicId};

use super::backlog::BacklogEntry;
use super::event::{Event, Events, InvalidEvent, RetryRules};
use super::fifos::{Fifos, InFlightEntry};
use super::terms::{
    Address, Attempt, Counts, DeadReason, End, FifoId, InFlight, Lease, Loss, Mark, Position, SourceId, SourceIndex,
    Stage, Timer, Totals,
};
use super::timers::Timers;

/// The estimated memory of an in-flight record, including its index entries.
pub(super) const IN_FLIGHT_BYTES: usize = 500;
/// A large odd number, which turns consecutive serial numbers into scattered ones for the jitter of a backoff.
const SCATTER: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Debug)]
pub(super) struct Source {
    pub(super) id: SourceId,
    pub(super) marks: RangeMap<Offset, Mark>,
    pub(super) epoch: LeaderEpoch,
    pub(super) loss: Loss,
    /// The last known log start offset.
    pub(super) start: Offset,
}

impl Source {
    fn new(id: SourceId) -> Self {
        Self { id, marks: RangeMap::new(), epoch: LeaderEpoch::ZERO, loss: Loss::default(), start: Offset::ZERO }
    }
}

/// A queue's persistent state, which lists its unfinished records. Acknowledged records take no memory: if the queue
/// has read a record and does not list it, the record is finished.
#[derive(Debug, Default)]
pub struct State {
    pub(super) sources: Vec<Source>,
    pub(super) fifos: Fifos,
    pub(super) timers: Timers,
    pub(super) in_flight: BTreeMap<Address, InFlight>,
    /// The leases that still have at least one record.
    pub(super) leases: BTreeMap<u64, Lease>,
    /// The leased records that have been acknowledged in a transaction that is still open. Each maps to the producer id
    /// of that transaction.
    pub(super) locks: BTreeMap<Address, i64>,
    pub(super) next_lease: u64,
    pub(super) next_serial: u64,
    pub(super) totals: Totals,
    /// The rules by which the waiting retries were scheduled.
    pub(super) retry_rules: Option<RetryRules>,
    pub(super) partition_counts: BTreeMap<TopicId, u32>,
    pub(super) pushes_failing_since: Option<Timestamp>,

    // An index of the leased records, by lease number and the record's serial number. This and the following indexes
    // are derived from the fields above.
    pub(super) by_lease: BTreeMap<(u64, u64), Address>,
    pub(super) by_due_time: BTreeMap<(Timestamp, u64), Address>,
    pub(super) dead_lettering: BTreeMap<u64, Address>,
    pub(super) lease_of_request: HashMap<u128, u64>,
}

impl State {
    /// Applies stored events.
    ///
    /// # Errors
    /// [`InvalidEvent::Unfit`].
    pub fn replay(&mut self, Events(events): &Events) -> Result<(), InvalidEvent> {
        events.iter().try_for_each(|event| self.apply(event))?;
        require(self.next_lease.max(self.next_serial) < u64::MAX / 2, "a lease or serial number is too large")
    }

    /// The number of unfinished records in each state.
    pub fn counts(&self) -> Counts {
        let leased = self.by_lease.len();
        let dead_lettering = self.dead_lettering.len();
        let ready = self.fifos.ready();
        let in_fifos =
            self.fifos.undelivered() + self.in_flight.len() - leased - dead_lettering - self.by_due_time.len();
        Counts {
            ready,
            blocked: in_fifos - ready,
            delayed: self.timers.len() + self.by_due_time.len(),
            leased,
            dead_lettering,
        }
    }

    /// The number of finished records, by how they finished.
    pub fn totals(&self) -> &Totals {
        &self.totals
    }

    /// For each topic, the partition count by which the keys were distributed over the part that the queue is reading.
    /// A topic is missing if that is its original count.
    pub fn partition_counts(&self) -> &BTreeMap<TopicId, u32> {
        &self.partition_counts
    }

    /// Since when the push endpoint has accepted no record; `None` if it is working.
    pub fn pushes_failing_since(&self) -> Option<Timestamp> {
        self.pushes_failing_since
    }

    /// The partitions that the queue reads, in the order in which they were added.
    pub fn sources(&self) -> impl Iterator<Item = (SourceIndex, SourceId)> {
        (0..).map(SourceIndex).zip(self.sources.iter().map(|source| source.id))
    }

    /// For each partition that the queue reads, the first offset that retention must keep. The running time grows with
    /// the number of record keys and delayed records.
    pub fn lowest_needed(&self) -> BTreeMap<SourceIndex, Offset> {
        lowest_of_each(self.undelivered().chain(self.in_flight.keys().copied()))
    }

    /// Returns a subset of the undelivered records, which always includes each partition's first undelivered record.
    /// The caller can therefore find a partition's lowest undelivered offset without visiting every record.
    pub(super) fn undelivered(&self) -> impl Iterator<Item = Address> {
        let unread =
            self.sources().filter_map(|(source, _)| Some(Address { source, offset: self.unread(source)?.start }));
        let waiting = self.fifos.backlogs().flat_map(|(_, backlog)| backlog.lowest());
        let delayed = self.timers.iter().map(|timer| timer.address());
        unread.chain(waiting).chain(delayed)
    }

    /// The first offset range of a partition that the queue has not read yet.
    pub fn unread(&self, source: SourceIndex) -> Option<Range<Offset>> {
        let mut marks = self.sources.get(source.place())?.marks.iter();
        marks.find(|(_, mark)| **mark == Mark::Unread).map(|(offsets, _)| offsets.clone())
    }

    /// How far the queue has got in a partition: the offset after the last one that it has read or skipped. In a
    /// dead-letter partition, it is the offset after the last one that an operator has sent back or discarded.
    pub fn known_end(&self, source: SourceIndex) -> Offset {
        let last = self.sources.get(source.place()).and_then(|source| source.marks.last_range_value());
        last.map_or(Offset::ZERO, |(offsets, _)| if offsets.end == Offset::MAX { offsets.start } else { offsets.end })
    }

    /// Whether the queue has ever granted the lease with this number.
    pub fn has_granted(&self, lease: u64) -> bool {
        lease < self.next_lease
    }

    /// Whether any record is locked by an open transaction.
    pub fn has_locks(&self) -> bool {
        !self.locks.is_empty()
    }

    /// The estimated memory of the state, in bytes.
    pub fn memory(&self) -> usize {
        self.waiting_bytes() + self.in_flight.len() * IN_FLIGHT_BYTES
    }

    /// The estimated memory of the undelivered records.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.fifos.memory() + self.timers.len() * size_of::<Timer>()
    }

    pub(super) fn first_timer(&self) -> Option<Timer> {
        self.timers.first()
    }

    /// The records under one lease, in delivery order.
    pub fn leased(&self, number: u64) -> impl Iterator<Item = Address> {
        self.by_lease.range((number, 0)..=(number, u64::MAX)).map(|(_, address)| *address)
    }

    pub(super) fn apply(&mut self, event: &Event) -> Result<(), InvalidEvent> {
        match event {
            Event::SourceAdded(id) => self.sources.push(Source::new(*id)),
            Event::Marked { source, offsets, mark } => {
                require(!offsets.is_empty() && offsets.end <= Offset::MAX, "a range is invalid")?;
                let marks = &mut self.source(*source)?.marks;
                match mark {
                    Some(mark) => marks.insert(offsets.clone(), *mark),
                    None => marks.remove(offsets.clone()),
                }
            }
            Event::ReadIn { source, epoch } => self.source(*source)?.epoch = *epoch,
            Event::Queued { fifo, records } => {
                records.iter().try_for_each(|record| self.check(record.address))?;
                self.fifos.push(*fifo, records.iter());
            }
            Event::Delayed(timer) => {
                self.check(timer.address())?;
                self.timers.push(*timer);
            }
            Event::Due { at, most } => self.end_timers(*at, *most),
            Event::Taken { fifo, count } => self.take(*fifo, *count)?,
            Event::Dropped { fifo, count } => require(self.fifos.pop(*fifo, *count, drop), TOO_SHORT)?,
            Event::Removed { source, offsets } => {
                self.fifos.remove(*source, offsets);
                self.timers.retain(|timer| timer.source != *source || !offsets.contains(&timer.offset));
            }
            Event::Added { address, in_flight } => self.add(*address, in_flight.clone())?,
            Event::Granted { number, lease } => {
                require(self.leases.insert(*number, lease.clone()).is_none(), "a lease begins twice")?;
                self.lease_of_request.extend(lease.request.map(|request| (request, *number)));
                self.next_lease = self.next_lease.max(number.saturating_add(1));
            }
            Event::Leased { number, length_ms, records } => {
                for address in records {
                    self.move_to(*address, Stage::Leased { length_ms: *length_ms }, Some(*number))?;
                }
            }
            Event::Moved { address, stage } => self.move_to(*address, *stage, None)?,
            Event::Failed { address, at, is_timeout, error } => {
                let in_flight = self.note_attempt(*address, *at, error.clone())?;
                in_flight.failures = in_flight.failures.saturating_add(1);
                in_flight.timeouts = in_flight.timeouts.saturating_add(u32::from(*is_timeout));
            }
            Event::Postponed { address, at, error } => {
                let in_flight = self.note_attempt(*address, *at, error.clone())?;
                in_flight.postponements = in_flight.postponements.saturating_add(1);
            }
            Event::Finished { address, end } => self.finish(*address, *end)?,
            Event::Counted { end, count } => self.count(*end, *count),
            Event::Unreported { source, loss } => self.source(*source)?.loss.clone_from(loss),
            Event::Numbered { next_lease, next_serial } => {
                self.next_lease = self.next_lease.max(*next_lease);
                self.next_serial = self.next_serial.max(*next_serial);
            }
            Event::Locked { address, producer_id } => self.lock(*address, *producer_id)?,
            Event::RetryRulesChanged(rules) => {
                self.retry_rules = Some(*rules);
                self.move_waiting_retries(|in_flight| rescheduled(in_flight, *rules))?;
            }
            Event::BackoffsEnded(stage) => self.move_waiting_retries(|_| *stage)?,
            Event::Trimmed { source, start } => self.source(*source)?.start = *start,
            Event::Partitioned { topic, partitions: Some(count) } => _ = self.partition_counts.insert(*topic, *count),
            Event::Partitioned { topic, partitions: None } => _ = self.partition_counts.remove(topic),
            Event::PushesFailing(since) => self.pushes_failing_since = *since,
        }
        Ok(())
    }

    fn finish(&mut self, address: Address, end: End) -> Result<(), InvalidEvent> {
        let in_flight = self.in_flight.remove(&address).ok_or(NOT_IN_FLIGHT)?;
        self.fifos.hold(in_flight.fifo, in_flight.position(), None);
        self.unindex(IndexKey::of(&in_flight));
        self.drop_if_unused(in_flight.lease);
        self.locks.remove(&address);
        self.count(end, 1);
        Ok(())
    }

    /// Records the end of an unsuccessful delivery. The record must be leased, because this changes the position that
    /// it has in its FIFO when it is ready.
    fn note_attempt(
        &mut self,
        address: Address,
        at: Timestamp,
        error: Option<Box<str>>,
    ) -> Result<&mut InFlight, InvalidEvent> {
        let in_flight = self.in_flight.get_mut(&address).ok_or(NOT_IN_FLIGHT)?;
        require(matches!(in_flight.stage, Stage::Leased { .. }), "a record fails without a lease")?;
        in_flight.tried_at = Some(at);
        in_flight.error = error.or(in_flight.error.take());
        Ok(in_flight)
    }

    fn move_waiting_retries(&mut self, stage_of: impl Fn(&InFlight) -> Stage) -> Result<(), InvalidEvent> {
        let changed = self.waiting_retries().filter(|(_, in_flight)| stage_of(in_flight) != in_flight.stage);
        for (address, stage) in Vec::from_iter(changed.map(|(address, in_flight)| (address, stage_of(in_flight)))) {
            self.move_to(address, stage, None)?;
        }
        Ok(())
    }

    /// The records that have failed or were postponed, and are waiting for their backoff to end or for a worker.
    pub(super) fn waiting_retries(&self) -> impl Iterator<Item = (Address, &InFlight)> {
        let is_waiting = |in_flight: &InFlight| match in_flight.stage {
            Stage::Delayed { .. } => true,
            Stage::Ready => in_flight.attempt() == Attempt::Retry,
            Stage::Leased { .. } | Stage::DeadLettering { .. } => false,
        };
        self.in_flight.iter().map(|(address, it)| (*address, it)).filter(move |(_, it)| is_waiting(it))
    }

    fn source(&mut self, source: SourceIndex) -> Result<&mut Source, InvalidEvent> {
        self.sources.get_mut(source.place()).ok_or(InvalidEvent::Unfit("a source is unknown"))
    }

    fn check(&mut self, address: Address) -> Result<(), InvalidEvent> {
        self.source(address.source)?;
        require(address.offset < Offset::MAX, "an offset is invalid")
    }

    fn count(&mut self, end: End, count: u64) {
        let total = self.totals.entry(end).or_default();
        *total = total.saturating_add(count);
    }

    fn lock(&mut self, address: Address, producer_id: Option<i64>) -> Result<(), InvalidEvent> {
        self.in_flight.get(&address).ok_or(NOT_IN_FLIGHT)?;
        match producer_id {
            Some(producer_id) => self.locks.insert(address, producer_id),
            None => self.locks.remove(&address),
        };
        Ok(())
    }

    fn end_timers(&mut self, at: Timestamp, most: usize) {
        for _ in 0..most {
            let Some(timer) = self.timers.pop_if(|timer| timer.due <= at) else { break };
            self.fifos.push(timer.fifo(), [BacklogEntry { address: timer.address(), expires: timer.expires }]);
        }
    }

    fn take(&mut self, fifo: FifoId, count: usize) -> Result<(), InvalidEvent> {
        let mut records = Vec::new();
        require(self.fifos.pop(fifo, count, |record| records.push(record)), TOO_SHORT)?;

        for BacklogEntry { address, expires } in records {
            // Searching all backlogs would make a replay too slow, so invalid events may have queued a record twice.
            if !self.in_flight.contains_key(&address) {
                self.add(address, InFlight::new(self.next_serial, fifo, expires))?;
            }
        }
        Ok(())
    }

    /// Starts tracking a record as in flight (leased, awaiting a retry or being dead-lettered). Records must be added
    /// in ascending order of `InFlight::serial`.
    fn add(&mut self, address: Address, in_flight: InFlight) -> Result<(), InvalidEvent> {
        self.check(address)?;
        require((self.next_serial..u64::MAX).contains(&in_flight.serial), "a serial is used twice")?;
        self.next_serial = in_flight.serial + 1;

        self.index(address, IndexKey::of(&in_flight))?;
        require(self.in_flight.insert(address, in_flight).is_none(), "a record is in flight twice")
    }

    fn move_to(&mut self, address: Address, stage: Stage, lease: Option<u64>) -> Result<(), InvalidEvent> {
        let in_flight = self.in_flight.get_mut(&address).ok_or(NOT_IN_FLIGHT)?;
        let before = IndexKey::of(in_flight);
        in_flight.stage = stage;
        in_flight.lease = lease.or(in_flight.lease);
        let after = IndexKey::of(in_flight);

        self.unindex(before);
        self.index(address, after)?;
        self.drop_if_unused(before.lease);
        Ok(())
    }

    fn index(
        &mut self,
        address: Address,
        IndexKey { fifo, position, attempt, stage, lease }: IndexKey,
    ) -> Result<(), InvalidEvent> {
        let serial = position.serial;
        self.fifos.hold(fifo, position, Some(InFlightEntry { address, is_ready: stage == Stage::Ready, attempt }));
        match stage {
            Stage::Ready => None,
            Stage::Leased { .. } => {
                let number = lease.filter(|number| self.leases.contains_key(number));
                self.by_lease.insert((number.ok_or(InvalidEvent::Unfit("a lease is unknown"))?, serial), address)
            }
            Stage::Delayed { due, .. } => self.by_due_time.insert((due, serial), address),
            Stage::DeadLettering { .. } => self.dead_lettering.insert(serial, address),
        };
        Ok(())
    }

    fn unindex(&mut self, IndexKey { position: Position { serial, .. }, stage, lease, .. }: IndexKey) {
        match stage {
            Stage::Ready => None,
            Stage::Leased { .. } => lease.and_then(|number| self.by_lease.remove(&(number, serial))),
            Stage::Delayed { due, .. } => self.by_due_time.remove(&(due, serial)),
            Stage::DeadLettering { .. } => self.dead_lettering.remove(&serial),
        };
    }

    fn drop_if_unused(&mut self, lease: Option<u64>) {
        let next_in_use = |from: u64| self.by_lease.range((from, 0)..).next().map(|((number, _), _)| *number);
        let unused = lease.filter(|number| next_in_use(*number) != Some(*number));
        if let Some(request) = unused.and_then(|number| self.leases.remove(&number)?.request) {
            self.lease_of_request.remove(&request);
        }
    }
}

/// The fields by which an in-flight record is indexed.
#[derive(Clone, Copy)]
struct IndexKey {
    fifo: FifoId,
    position: Position,
    attempt: Attempt,
    stage: Stage,
    lease: Option<u64>,
}

impl IndexKey {
    fn of(in_flight: &InFlight) -> Self {
        let &InFlight { fifo, stage, lease, .. } = in_flight;
        Self { fifo, position: in_flight.position(), attempt: in_flight.attempt(), stage, lease }
    }
}

/// The stage that a record which is waiting for a retry has under new rules.
fn rescheduled(in_flight: &InFlight, RetryRules { backoff, max_deliveries }: RetryRules) -> Stage {
    match (in_flight.stage, in_flight.tried_at) {
        _ if max_deliveries.is_some_and(|most| in_flight.failures >= most) => {
            Stage::DeadLettering { reason: DeadReason::Failures }
        }
        (Stage::Delayed { is_backoff: true, .. }, Some(tried_at)) => {
            let delay_ms = backoff.delay_ms(in_flight.failures, in_flight.serial.wrapping_mul(SCATTER));
            let due = Timestamp::from_millis(tried_at.millis().saturating_add_unsigned(delay_ms));
            Stage::Delayed { due, is_backoff: true }
        }
        (stage, _) => stage,
    }
}

pub(super) fn lowest_of_each(addresses: impl Iterator<Item = Address>) -> BTreeMap<SourceIndex, Offset> {
    let mut lowest = BTreeMap::new();
    for Address { source, offset } in addresses {
        lowest.entry(source).and_modify(|known: &mut Offset| *known = offset.min(*known)).or_insert(offset);
    }
    lowest
}

const TOO_SHORT: &str = "a backlog is too short";
const NOT_IN_FLIGHT: InvalidEvent = InvalidEvent::Unfit("a record is not in flight");

fn require(is_true: bool, otherwise: &'static str) -> Result<(), InvalidEvent> {
    if is_true { Ok(()) } else { Err(InvalidEvent::Unfit(otherwise)) }
}
