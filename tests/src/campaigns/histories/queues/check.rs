//! Finds anomalies by comparing the responses that queue workers received with the final logs.
//!
//! A request takes effect at some point between its first attempt and its final response. A rule counts as violated
//! only if no choice of points within those intervals satisfies it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Instant;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::clients::{DELIVERIES_MAX, LEASE};

/// Ordered by key; without an order, for even numbers; ordered by priority.
pub(super) const QUEUES: [&str; 3] = ["keyed", "plain", "ranked"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Time {
    instant: Instant,
    pub(super) wall_ms: u64,
}

impl Time {
    pub(super) fn now() -> Self {
        let wall_ms = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        Self { instant: Instant::now(), wall_ms: u64::try_from(wall_ms).unwrap_or(u64::MAX) }
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.wall_ms;
        write!(f, "{:02}:{:02}:{:02}.{:03}", ms / 3_600_000 % 24, ms / 60_000 % 60, ms / 1_000 % 60, ms % 1_000)
    }
}

/// The value of a record. Its number is unique, and it repeats the key and the headers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Payload {
    pub(super) n: u64,
    pub(super) even: bool,
    pub(super) key: String,
    pub(super) due: Option<u64>,
    pub(super) expires: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(super) struct Stored {
    pub(super) partition: u64,
    pub(super) offset: u64,
    pub(super) value: Payload,
}

#[derive(Debug)]
pub(super) struct Delivery {
    queue: &'static str,
    pub(super) record: Stored,
    pub(super) receipt: String,
    number: u64,
    during: Range<Time>,
    /// Whether a node's wall clock may have been wrong during the request.
    is_clock_wrong: bool,
}

impl Delivery {
    pub(super) fn of(queue: &'static str, json: &Value, during: Range<Time>, is_clock_wrong: bool) -> Option<Self> {
        let receipt = json["receipt"].as_str()?.to_owned();
        Some(Self {
            queue,
            record: Stored::deserialize(json).ok()?,
            receipt,
            number: json["delivery"].as_u64()?,
            during,
            is_clock_wrong,
        })
    }
}

#[derive(Debug)]
pub(super) struct Settlement {
    pub(super) queue: &'static str,
    pub(super) receipt: String,
    /// An acknowledgement type, or `commit` for an acknowledgement in a transaction.
    pub(super) kind: &'static str,
    pub(super) outcome: String,
    pub(super) during: Range<Time>,
}

impl Settlement {
    fn is_acknowledgement(&self) -> bool {
        matches!(self.kind, "ack" | "commit")
    }

    fn is_ok(&self) -> bool {
        self.outcome == "ok"
    }
}

/// How a queue has ended.
pub(super) struct Ending {
    /// The numbers in its dead-letter topic, and in the results of its transactions.
    pub(super) dead_letters: Vec<u64>,
    pub(super) results: Vec<u64>,
    pub(super) totals: BTreeMap<String, u64>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) deliveries: Vec<Delivery>,
    pub(super) settlements: Vec<Settlement>,
    pub(super) wrong_answers: Vec<String>,
}

/// A delivery with the acknowledgements sent for its receipt.
struct Lease<'h> {
    delivery: &'h Delivery,
    acks: Vec<&'h Settlement>,
}

impl Lease<'_> {
    fn is_before(&self, other: &Self) -> bool {
        self.delivery.during.end < other.delivery.during.start
    }

    /// Whether the other lease has begun while this one has certainly lived.
    fn contains_begin_of(&self, other: &Self) -> bool {
        let endings = self.acks.iter().filter(|it| it.kind != "extend").map(|it| it.during.start.instant);
        let end = endings.fold(self.delivery.during.start.instant + LEASE, Instant::min);
        self.is_before(other) && other.delivery.during.end.instant < end
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.deliveries.iter().try_for_each(|delivery| writeln!(f, "{delivery:?}"))?;
        self.settlements.iter().try_for_each(|settlement| writeln!(f, "{settlement:?}"))?;
        self.wrong_answers.iter().try_for_each(|response| writeln!(f, "{response}"))
    }
}

impl History {
    pub(super) fn has_acknowledged(&self, queue: &str, since: Instant) -> bool {
        let mut new = self.settlements.iter().rev().take_while(|it| it.during.end.instant > since);
        new.any(|it| it.queue == queue && it.is_acknowledgement() && it.is_ok())
    }

    pub(super) fn summary(&self, queue: &str) -> String {
        let mut outcomes = BTreeMap::<_, usize>::new();
        for settlement in self.settlements.iter().filter(|it| it.queue == queue) {
            *outcomes.entry(&settlement.outcome).or_default() += 1;
        }
        format!("{queue}: {} deliveries; {outcomes:?}", self.deliveries.iter().filter(|it| it.queue == queue).count())
    }

    pub(super) fn anomalies(&self, queue: &str, stored: &[Stored], ending: &Ending) -> Vec<String> {
        let mut acks = BTreeMap::<_, Vec<_>>::new();
        for settlement in self.settlements.iter().filter(|it| it.queue == queue) {
            acks.entry(&settlement.receipt).or_default().push(settlement);
        }
        let own = stored.iter().filter(|it| queue != QUEUES[1] || it.value.even);
        let mut records = BTreeMap::from_iter(own.map(|record| (record.value.n, (record, Vec::new()))));

        let mut found = Vec::new();
        for delivery in self.deliveries.iter().filter(|it| it.queue == queue) {
            match records.get_mut(&delivery.record.value.n).filter(|(record, _)| **record == delivery.record) {
                Some((_, leases)) => {
                    leases.push(Lease { delivery, acks: acks.remove(&delivery.receipt).unwrap_or_default() });
                }
                None => found.push(format!("no such committed record for this queue: {delivery:?}")),
            }
        }

        let count_in = |numbers: &[u64]| {
            let mut counts = BTreeMap::<u64, usize>::new();
            numbers.iter().for_each(|number| *counts.entry(*number).or_default() += 1);
            counts
        };
        let dead = count_in(&ending.dead_letters);
        let results = count_in(&ending.results);
        for (n, (_, leases)) in &records {
            let count = |counts: &BTreeMap<u64, usize>| counts.get(n).copied().unwrap_or(0);
            let broken = of_ending(leases, count(&dead), count(&results)).into_iter().chain(of_leases(leases));
            found.extend(broken.map(|rule| format!("record {n}: {rule}")));
        }
        if queue == QUEUES[0] {
            found.extend(of_keys(records.values()));
        }

        let ended = [("acknowledged", records.len().saturating_sub(dead.len())), ("dead", dead.len())];
        let expected = BTreeMap::from_iter(ended.map(|(name, count)| (name.to_owned(), count as u64)));
        if ending.totals.iter().any(|(name, count)| expected.get(name).unwrap_or(&0) != count) {
            found.push(format!("the totals are {:?}, not {expected:?}", ending.totals));
        }
        found.into_iter().map(|anomaly| format!("{queue}: {anomaly}")).collect()
    }
}

/// A record ends once: acknowledged, or as one dead letter. Its result is committed with its acknowledgement.
fn of_ending(leases: &[Lease<'_>], dead_letters: usize, results: usize) -> Option<&'static str> {
    let acks = || leases.iter().flat_map(|lease| &lease.acks);
    let accepted = acks().filter(|it| it.is_acknowledgement() && it.is_ok()).count();
    let is_committed = acks().any(|it| it.kind == "commit" && it.is_ok());
    // An earlier attempt of the same request may have finished it.
    let may_be_acknowledged = accepted + results > 0 || acks().any(|it| it.kind == "ack" && it.outcome == "finished");
    let has_plain_ack = acks().any(|it| it.kind == "ack" && it.is_ok());
    match () {
        () if dead_letters > 1 => Some("it has several dead letters"),
        () if accepted > 1 || results > 1 || (results == 1 && has_plain_ack) => Some("it is acknowledged twice"),
        () if dead_letters == 1 && accepted + results > 0 => Some("it is both acknowledged and dead"),
        () if dead_letters == 0 && !may_be_acknowledged => Some("it is lost"),
        () if is_committed && results == 0 => Some("its committed result is missing"),
        () => None,
    }
}

fn of_leases(leases: &[Lease<'_>]) -> BTreeSet<&'static str> {
    let mut broken = BTreeSet::new();
    let mut check = |is_broken: bool, rule| broken.extend(is_broken.then_some(rule));
    for lease in leases {
        let Delivery { record: Stored { value, .. }, number, during, is_clock_wrong, .. } = lease.delivery;
        check(value.due.is_some_and(|due| during.end.wall_ms < due), "it is delivered early");
        // A coordinator that doubts its clock uses the earlier time, so records can expire late.
        let has_expired = value.expires.is_some_and(|end| during.start.wall_ms > end);
        check(has_expired && !is_clock_wrong, "it is delivered after its expiry");
        check(*number > DELIVERIES_MAX, "it has failed too often");

        let accepted = Vec::from_iter(lease.acks.iter().filter(|it| it.is_ok()));
        let endings = accepted.iter().filter(|it| !it.is_acknowledgement() && it.kind != "extend");
        check(endings.count() > 1, "a receipt has ended its lease twice");

        for later in leases.iter().filter(|other| lease.is_before(other)) {
            let begun = &later.delivery.during;
            let is_before = |it: &&&Settlement| it.during.end < begun.start;
            check(lease.contains_begin_of(later), "it has two leases at once");
            check(accepted.iter().any(|it| it.is_acknowledgement() && is_before(it)), "it is leased after its end");
            check(accepted.iter().any(|it| it.during.start > begun.end), "a stale receipt has changed it");

            let has_failed = accepted.iter().any(|it| it.kind == "nack" && is_before(it));
            check(later.delivery.number < number + u64::from(has_failed), "its delivery number has not risen");
        }
    }
    broken
}

/// No two records of a key are leased at once. Those without a delay are delivered in their order.
fn of_keys<'h>(records: impl Iterator<Item = &'h (&'h Stored, Vec<Lease<'h>>)>) -> Vec<String> {
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    for (record, leases) in records {
        keys.entry(&record.value.key).or_default().extend(leases);
    }

    let mut found = Vec::new();
    for mut leases in keys.into_values() {
        leases.sort_by_key(|lease| lease.delivery.during.start);
        for (place, lease) in leases.iter().enumerate() {
            let record = &lease.delivery.record;
            for later in leases[place..].iter().filter(|other| lease.is_before(other)).take(20) {
                let next = &later.delivery.record;
                let is_ordered = record.value.due.is_none() && next.value.due.is_none();
                if lease.contains_begin_of(later) || (is_ordered && next.offset < record.offset) {
                    found.push(format!(
                        "record {} is leased beside or after {} of its key",
                        next.value.n, record.value.n
                    ));
                }
            }
        }
    }
    found
}
