//! The reference model: a simple map of the unfinished records, which determines the results that a queue may return.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Phase {
    /// It can be delivered from `earliest` on, and has to be from `latest` on.
    Idle {
        earliest: Timestamp,
        latest: Timestamp,
    },
    Leased {
        length: Duration,
        until: Instant,
    },
    DeadLettering,
}

const READY: Phase = Phase::Idle { earliest: Timestamp::from_millis(0), latest: Timestamp::from_millis(0) };

#[derive(Debug, Clone)]
pub(super) struct Open {
    record: ScannedRecord,
    /// The record's key, if the queue is ordered by key.
    key: Option<NonZeroU64>,
    was_delayed: bool,
    pub(super) phase: Phase,
    /// The place of its first delivery among all.
    pub(super) turn: Option<usize>,
    lease: Option<u64>,
    /// The producer whose transaction acknowledges it.
    lock: Option<i64>,
    failures: u32,
    timeouts: u32,
    /// When the last unsuccessful delivery ended.
    tried_at: Option<Timestamp>,
    /// Whether the record has had to wait since then, and whether that wait is the queue's backoff.
    wait: Option<bool>,
    was_resent: bool,
}

pub(super) struct Model {
    pub(super) rules: QueueRules,
    pub(super) now: Now,
    /// The wall clock may have been set back since.
    pub(super) latest_wall: Timestamp,
    pub(super) open: BTreeMap<Address, Open>,
    pub(super) totals: Totals,
    pub(super) log_starts: BTreeMap<SourceIndex, Offset>,
    pub(super) resent: BTreeSet<Address>,
    leases: BTreeSet<u64>,
    turns: usize,
}

impl Model {
    pub(super) fn new(rules: QueueRules, now: Now) -> Self {
        let latest_wall = now.wall;
        Self {
            rules,
            now,
            latest_wall,
            open: BTreeMap::new(),
            totals: Totals::new(),
            log_starts: BTreeMap::new(),
            resent: BTreeSet::new(),
            leases: BTreeSet::new(),
            turns: 0,
        }
    }

    pub(super) fn admit(&mut self, source: SourceIndex, mut record: ScannedRecord) {
        if source == DEAD_LETTERS {
            record = ScannedRecord { due: None, expires: None, dead_reason: None, ..record };
        }
        let due = record.due.filter(|due| *due > self.now.wall);
        let phase = due.map_or(READY, |due| Phase::Idle { earliest: due, latest: due });
        let open = Open {
            record,
            key: record.key.filter(|_| self.rules.order == Order::Key && record.dead_reason.is_none()),
            was_delayed: due.is_some(),
            phase: if record.dead_reason.is_some() { Phase::DeadLettering } else { phase },
            turn: None,
            lease: None,
            lock: None,
            failures: 0,
            timeouts: 0,
            tried_at: None,
            wait: None,
            was_resent: self.resent.contains(&Address { source, offset: record.offset }),
        };
        assert!(self.open.insert(Address { source, offset: record.offset }, open).is_none(), "scanned twice");
    }

    pub(super) fn end(&mut self, address: Address, end: End) {
        self.open.remove(&address).unwrap();
        self.count(end, 1);
    }

    pub(super) fn end_all(&mut self, end: End, is_meant: impl Fn(Address, &Open) -> bool) {
        let meant = self.open.iter().filter(|(address, open)| is_meant(**address, open));
        Vec::from_iter(meant.map(|(address, _)| *address)).into_iter().for_each(|address| self.end(address, end));
    }

    pub(super) fn count(&mut self, end: End, count: u64) {
        if count > 0 {
            *self.totals.entry(end).or_default() += count;
        }
    }

    /// The other open records of a record's key.
    fn siblings(&self, address: Address) -> impl Iterator<Item = (Address, &Open)> {
        let key = self.open[&address].key;
        let all = self.open.iter().map(|(other, open)| (*other, open));
        all.filter(move |(other, open)| key.is_some() && open.key == key && *other != address)
    }

    fn has_expired(&self, open: &Open) -> bool {
        open.record.expires.is_some_and(|expires| expires <= self.now.wall)
    }

    fn is_next(&self, address: Address) -> bool {
        self.siblings(address).all(|(_, other)| other.turn.is_none() || other.turn > self.open[&address].turn)
    }

    fn priority(&self, open: &Open) -> Priority {
        if self.rules.order == Order::Priority { open.record.priority } else { Priority::HIGHEST }
    }

    /// The highest priority of the records that a worker has to be able to get.
    pub(super) fn best_ready(&self, only: Option<Attempt>) -> Option<Priority> {
        let is_ready = |open: &Open| {
            matches!(open.phase, Phase::Idle { latest, .. } if latest <= self.now.wall) && !self.has_expired(open)
        };
        // Of a key's ready records, only the first is offered, and only that one can be a retry.
        let is_wanted = |address: Address, open: &Open| {
            let is_retry = open.tried_at.is_some() || self.siblings(address).any(|(_, other)| other.tried_at.is_some());
            only.is_none_or(|only| is_retry == (only == Attempt::Retry))
        };
        let lets_pass = |other: &Open| is_ready(other) || (other.turn.is_none() && self.is_delayed(other));
        let ready = self.open.iter().filter(|(address, open)| {
            is_ready(open) && is_wanted(**address, open) && self.siblings(**address).all(|(_, other)| lets_pass(other))
        });
        ready.map(|(_, open)| self.priority(open)).max()
    }

    fn is_delayed(&self, open: &Open) -> bool {
        matches!(open.phase, Phase::Idle { earliest, .. } if earliest > self.latest_wall)
    }

    pub(super) fn priority_of(&self, delivery: &Delivery) -> Priority {
        self.priority(&self.open[&delivery.receipt.address])
    }

    /// The latest time at which a timer of the queue has to fire.
    pub(super) fn next_work(&self) -> Option<Instant> {
        let times = self.open.values().filter_map(|open| match open.phase {
            Phase::Leased { until, .. } if open.lock.is_none() => Some(until),
            Phase::Idle { latest, .. } if self.is_delayed(open) => {
                Some(self.now.instant + Duration::from_millis(latest.millis().abs_diff(self.now.wall.millis())))
            }
            _ => None,
        });
        times.min()
    }

    /// The records under a lease, which runs its full length again.
    pub(super) fn renew(&mut self, is_meant: impl Fn(u64) -> bool) -> BTreeSet<Address> {
        let mut renewed = BTreeSet::new();
        for (address, open) in self.open.iter_mut().filter(|(_, open)| open.lease.is_some_and(&is_meant)) {
            if let Phase::Leased { length, until } = &mut open.phase {
                *until = self.now.instant + *length;
                renewed.insert(*address);
            }
        }
        renewed
    }

    pub(super) fn lease(&mut self, request: Receive<'_>, grant: &[Delivery]) {
        let Some(number) = grant.first().map(|first| first.receipt.lease) else { return };
        assert!(self.leases.last() < Some(&number) && self.leases.insert(number), "a lease number is used again");
        assert!(grant.len() <= request.max_records && !self.rules.is_paused);

        for delivery in grant {
            let address = delivery.receipt.address;
            let open = self.open.get(&address).expect("a finished record is delivered");
            assert!(matches!(open.phase, Phase::Idle { .. }), "a leased or dying record is delivered");
            assert!(!self.is_delayed(open), "a record is delivered early");
            assert!(!self.has_expired(open), "an expired record is delivered");
            assert_eq!((delivery.receipt.lease, delivery.number), (number, open.failures + 1));
            assert_eq!(delivery.tried_at, open.tried_at);
            assert!(request.only.is_none_or(|only| open.tried_at.is_some() == (only == Attempt::Retry)));

            let is_last_chance = self.rules.max_deliveries.is_some_and(|most| open.failures + 1 >= most);
            let needs_isolation = open.timeouts >= 2 || (open.timeouts == 1 && is_last_chance);
            assert!(!needs_isolation || grant.len() == 1, "a record that kills its workers has company");
            self.check_key(address, number, request.per_key);

            let length = Duration::from_millis(request.lease_ms.into());
            let open = self.open.get_mut(&address).unwrap();
            open.phase = Phase::Leased { length, until: self.now.instant + length };
            open.lease = Some(number);
            open.wait = None;
            open.turn.get_or_insert(self.turns);
            self.turns += 1;
        }
    }

    fn check_key(&self, address: Address, lease: u64, per_key: usize) {
        let open = &self.open[&address];
        let mut together = 1;
        for (at, other) in self.siblings(address) {
            if other.lease == Some(lease) {
                together += 1;
                continue;
            }
            assert!(matches!(other.phase, Phase::Idle { .. }), "two workers have one key");
            assert!(other.turn.is_none() || other.turn > open.turn.or(Some(usize::MAX)), "a failed record is passed");

            // Dead letters are redriven in any order.
            let is_in_order = !open.was_delayed && !other.was_delayed && at.source != DEAD_LETTERS && !other.was_resent;
            assert!(!is_in_order || at.source != address.source || at > address, "a key is out of order");
        }
        assert!(together <= per_key);
    }

    pub(super) fn settle(&mut self, Receipt { address, lease }: Receipt, ack_type: AckType) -> Outcome {
        let Some(open) = self.open.get(&address) else { return Outcome::Finished };
        let is_leased = matches!(open.phase, Phase::Leased { .. });
        match ack_type {
            // A seek has made the record new.
            _ if open.turn.is_none() && open.phase != Phase::DeadLettering => return Outcome::Finished,
            _ if open.lease != Some(lease) || open.phase == Phase::DeadLettering => return Outcome::LeaseLost,
            _ if open.lock.is_some() => return Outcome::InTransaction,
            _ if !is_leased && ack_type != AckType::Ack => return Outcome::LeaseOver,
            AckType::Ack | AckType::Nack { .. } | AckType::Reject if !self.is_next(address) => {
                return Outcome::OutOfOrder;
            }
            AckType::Ack => self.end(address, End::Acknowledged),
            AckType::Compacted => self.end(address, End::Compacted),
            AckType::Lost => self.end(address, End::Lost),
            AckType::Nack { delay_ms } => self.fail(address, delay_ms),
            AckType::Reject => self.take_back(address, Phase::DeadLettering),
            AckType::Postpone { delay_ms } if self.is_next(address) => {
                self.open.get_mut(&address).unwrap().tried_at = Some(self.now.wall);
                self.delay(address, Some(delay_ms.into()));
            }
            AckType::Release | AckType::Unsent | AckType::Postpone { .. } => self.take_back(address, READY),
            AckType::Extend { lease_ms } => {
                let Phase::Leased { length, .. } = open.phase else { unreachable!() };
                let length = lease_ms.map_or(length, |millis| Duration::from_millis(millis.into()));
                self.open.get_mut(&address).unwrap().phase = Phase::Leased { length, until: self.now.instant + length };
            }
        }
        Outcome::Ok
    }

    /// Returns whether all records are locked.
    pub(super) fn lock(&mut self, receipts: &[Receipt], producer_id: i64) -> bool {
        let mut after = self.open.clone();
        for Receipt { address, lease } in receipts {
            let is_leased = |open: &&Open| open.lease == Some(*lease) && matches!(open.phase, Phase::Leased { .. });
            let Some(open) = self.open.get(address).filter(is_leased) else { return false };

            let earlier = self.siblings(*address).filter(|(_, other)| other.turn.is_some() && other.turn < open.turn);
            let is_in_turn = earlier.map(|(other, _)| after[&other].lock).all(|lock| lock == Some(producer_id));
            if open.lock.is_some_and(|other| other != producer_id) || !is_in_turn {
                return false;
            }
            after.get_mut(address).unwrap().lock = Some(producer_id);
        }
        self.open = after;
        true
    }

    pub(super) fn unlock(&mut self, producer_id: i64, is_committed: bool) {
        if is_committed {
            return self.end_all(End::Acknowledged, |_, open| open.lock == Some(producer_id));
        }
        for open in self.open.values_mut().filter(|open| open.lock == Some(producer_id)) {
            let Phase::Leased { length, .. } = open.phase else { panic!("a locked record has lost its lease") };
            open.phase = Phase::Leased { length, until: self.now.instant + length };
            open.lock = None;
        }
    }

    pub(super) fn end_leases(&mut self) {
        loop {
            let ended = self.open.iter().filter_map(|(address, open)| match open.phase {
                Phase::Leased { until, .. } if until <= self.now.instant && open.lock.is_none() => {
                    Some((until, open.turn, *address))
                }
                _ => None,
            });
            let Some((_, _, address)) = ended.min() else { return };

            if self.is_next(address) {
                self.open.get_mut(&address).unwrap().timeouts += 1;
                self.fail(address, None);
            } else {
                self.take_back(address, READY);
            }
        }
    }

    fn fail(&mut self, address: Address, delay_ms: Option<u64>) {
        let open = self.open.get_mut(&address).unwrap();
        open.failures += 1;
        open.tried_at = Some(self.now.wall);
        if self.rules.max_deliveries.is_some_and(|most| open.failures >= most) {
            return self.take_back(address, Phase::DeadLettering);
        }
        self.delay(address, delay_ms);
    }

    /// Makes a record wait from the end of its last delivery, for `delay_ms` or else for the backoff.
    fn delay(&mut self, address: Address, delay_ms: Option<u64>) {
        let open = self.open.get_mut(&address).unwrap();
        let Backoff { first_ms, max_ms, .. } = self.rules.backoff;
        let backoff = (u64::from(first_ms) << open.failures.saturating_sub(1).min(20)).min(max_ms.into());
        let [earliest, latest] = [backoff, backoff * 6 / 5]
            .map(|millis| open.tried_at.unwrap().after(Duration::from_millis(delay_ms.unwrap_or(millis))));
        if delay_ms == Some(0) {
            return self.take_back(address, READY);
        }

        open.wait = Some(delay_ms.is_none());
        self.take_back(address, Phase::Idle { earliest, latest });
        if self.log_starts.get(&address.source).is_some_and(|start| address.offset < *start) {
            self.end(address, End::Lost);
        }
    }

    /// Checks that these are the records that are waiting for a retry. The queue chooses when a backoff ends within
    /// the range of its jitter, so the model cannot list them itself.
    pub(super) fn check_waiting(&self, waiting: &[Address]) {
        for (address, open) in &self.open {
            let may_wait = open.wait.is_some() && matches!(open.phase, Phase::Idle { .. });
            let must_wait = may_wait && self.is_delayed(open);
            assert!(if waiting.contains(address) { may_wait } else { !must_wait }, "{open:?}");
        }
    }

    /// Applies the current rules to a record that is waiting for a retry.
    pub(super) fn reschedule(&mut self, address: Address, is_in_backoff: bool) {
        let open = &self.open[&address];
        if self.rules.max_deliveries.is_some_and(|most| open.failures >= most) {
            self.take_back(address, Phase::DeadLettering);
        } else if is_in_backoff && open.wait == Some(true) {
            self.delay(address, None);
        }
    }

    /// The records that have had an unsuccessful delivery, and are neither leased nor being dead-lettered.
    pub(super) fn failed(&self) -> Vec<Address> {
        let failed = self.open.iter().filter(|(_, it)| it.tried_at.is_some() && matches!(it.phase, Phase::Idle { .. }));
        failed.map(|(address, _)| *address).collect()
    }

    pub(super) fn end_wait(&mut self, address: Address, end: BackoffEnd) {
        let open = self.open.get_mut(&address).unwrap();
        open.phase = if end == BackoffEnd::Retry { READY } else { Phase::DeadLettering };
        open.wait = None;
    }

    pub(super) fn is_locked(&self, address: Address) -> bool {
        self.open[&address].lock.is_some()
    }

    fn take_back(&mut self, address: Address, phase: Phase) {
        let later = self.siblings(address).filter(|(_, other)| other.turn > self.open[&address].turn);
        for other in Vec::from_iter(later.map(|(other, _)| other)) {
            self.open.get_mut(&other).unwrap().phase = READY;
        }
        self.open.get_mut(&address).unwrap().phase = phase;
    }

    /// A queue chooses when it ends expired records. This takes over its choice.
    pub(super) fn follow_expiries(&mut self, kept: &BTreeSet<Address>, dead_lettering: &BTreeSet<Address>) {
        for (address, open) in self.open.clone() {
            let is_gone = !kept.contains(&address);
            if !is_gone && dead_lettering.contains(&address) == (open.phase == Phase::DeadLettering) {
                continue;
            }
            let may_expire = self.has_expired(&open) && matches!(open.phase, Phase::Idle { .. });
            assert!(may_expire, "a record has ended without a reason: {open:?}");
            assert_eq!(is_gone, self.rules.on_expiry == OnExpiry::Count);

            if is_gone {
                self.end(address, End::Expired);
            } else {
                self.open.get_mut(&address).unwrap().phase = Phase::DeadLettering;
            }
        }
    }
}
