//! The history of a run: the requests that clients sent and the responses that they received.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::LazyLock;
use std::time::{Duration, Instant, UNIX_EPOCH};

use serde_json::Value;

use crate::campaigns::histories::events::BRIEF;

pub(super) const TOPIC: &str = "transactions";
pub(super) const TABLE: &str = "transactions-table";
/// A record's value is the number of its transaction times this, plus the record's index in the transaction.
const WRITES_MAX: usize = 100;
/// The number of keys. With many keys, a wrong value stays the latest one until a reader sees it.
const KEYS: usize = 100;

/// A partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Log {
    pub(super) topic: &'static str,
    pub(super) partition: u64,
}

impl Log {
    /// Live readers follow these, and the members of a group copy them.
    pub(super) const MAIN: [Self; 3] = [Self::new(TOPIC, 0), Self::new(TOPIC, 1), Self::new(TOPIC, 2)];
    /// Workers without membership copy this one.
    pub(super) const SIDE: Self = Self::new("side", 0);
    pub(super) const INPUTS: [Self; 4] = [Self::MAIN[0], Self::MAIN[1], Self::MAIN[2], Self::SIDE];
    /// Kafka's clients copy these. Only a run with such clients has them.
    pub(super) const RELAY: [Self; 2] = [Self::new("relay", 0), Self::new("relay", 1)];
    pub(super) const COPIES: [Self; 2] = [Self::new("copies", 0), Self::new("copies", 1)];
    pub(super) const COUNTER: Self = Self::new("counter", 0);
    pub(super) const TABLE: Self = Self::new(TABLE, 0);
    pub(super) const BRIEF: Self = Self::new(BRIEF, 0);

    pub(super) const fn new(topic: &'static str, partition: u64) -> Self {
        Self { topic, partition }
    }

    /// Whether workers must copy each of its records once.
    pub(super) fn is_input(self) -> bool {
        Self::INPUTS.contains(&self) || Self::RELAY.contains(&self)
    }

    pub(super) fn path(self) -> String {
        format!("/v1/topics/{}/partitions/{}", self.topic, self.partition)
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// The time since 1970. It never goes back, and is printed like the times in the nodes' logs.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Time(pub(super) Duration);

impl Time {
    pub(super) fn now() -> Self {
        static WALL: LazyLock<Duration> = LazyLock::new(|| UNIX_EPOCH.elapsed().unwrap_or_default());
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        Self(*WALL + START.elapsed())
    }

    pub(super) fn millis(self) -> u64 {
        u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX)
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        write!(
            f,
            "{:02}:{:02}:{:02}.{:06}",
            seconds / 3_600 % 24,
            seconds / 60 % 60,
            seconds % 60,
            self.0.subsec_micros()
        )
    }
}

/// A transaction with all its attempts, or a plain write. At least one of its records is for a complete log.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    pub(super) workload: &'static str,
    pub(super) planned: Time,
    pub(super) writes: Vec<Write>,
    /// The values that its client has read before the commit.
    pub(super) has_read: Vec<usize>,
    /// When the first request was sent that could commit it.
    pub(super) commit_sent: Option<Time>,
    /// When a later holder of its name was answered.
    pub(super) fenced: Option<Time>,
    /// When the first response has said `"visible":true`.
    pub(super) visible: Option<Time>,
    pub(super) is_acknowledged: bool,
    /// Whether a response, or its deadline, has ruled out its commit.
    pub(super) is_refused: bool,
    /// Its requests and their responses.
    pub(super) trace: Vec<String>,
}

impl Transaction {
    pub(super) fn is_aborted(&self) -> bool {
        self.is_refused || self.commit_sent.is_none()
    }
}

/// One record of a transaction.
#[derive(Debug, Clone, Copy)]
pub(super) struct Write {
    pub(super) log: Log,
    /// The offset that a response has named.
    pub(super) offset: Option<u64>,
    pub(super) expected_offset: Option<u64>,
    /// The value of the input for which a worker has written it.
    pub(super) copy_of: Option<usize>,
}

impl Write {
    pub(super) const fn to(log: Log) -> Self {
        Self { log, offset: None, expected_offset: None, copy_of: None }
    }
}

pub(super) fn value_of(transaction: usize, index: usize) -> usize {
    assert!(index < WRITES_MAX, "a transaction has too many records");
    transaction * WRITES_MAX + index
}

pub(super) const fn writer_of(value: usize) -> usize {
    value / WRITES_MAX
}

pub(super) const fn key_of(value: usize) -> usize {
    writer_of(value) % KEYS
}

/// A record that a reader has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) offset: u64,
    pub(super) value: usize,
    pub(super) timestamp: u64,
}

impl Record {
    pub(super) fn of(json: &Value) -> Self {
        let value = usize::try_from(number(&json["value"])).unwrap_or(usize::MAX);
        Self { offset: number(&json["offset"]), value, timestamp: number(&json["timestamp"]) }
    }

    /// The records of one partition in a page or frame, without the keys that the events write.
    pub(super) fn all_in(page: &Value, log: Log) -> Vec<Self> {
        let is_foreign = |record: &Value| record["key"].as_str().is_some_and(|key| key.starts_with("doomed"));
        items(&page["records"]).filter(|it| it["partition"] == log.partition && !is_foreign(it)).map(Self::of).collect()
    }
}

/// A missing number becomes one that no check accepts. It leaves room for additions.
pub(super) fn number(json: &Value) -> u64 {
    json.as_u64().unwrap_or(u64::MAX / 2)
}

pub(super) fn items(json: &Value) -> impl Iterator<Item = &Value> {
    json.as_array().into_iter().flatten()
}

/// What a response says about a partition.
#[derive(Debug, Clone)]
pub(super) enum Claim {
    /// These offsets have exactly the read's records.
    Range(Range<u64>),
    /// As `Range`, and no later record is readable.
    ToEnd(Range<u64>),
    /// The read has all committed records of these offsets, and perhaps others.
    Uncommitted(Range<u64>),
    /// The read has the latest record of each key.
    State,
    /// This is the last stable offset.
    Stable(u64),
    /// The first record from this time on has this offset.
    FirstAt { timestamp: u64, offset: Option<u64> },
    /// This is the offset of the group that copies the partition.
    Copied(u64),
    /// All transactions below the high watermark have had their time to end.
    Settled { high_watermark: u64, stable: u64 },
}

/// A reader's request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Question {
    pub(super) reader: &'static str,
    pub(super) node: u8,
    pub(super) asked: Time,
}

#[derive(Debug)]
pub(super) struct Read {
    pub(super) question: Question,
    pub(super) answered: Time,
    pub(super) log: Log,
    pub(super) claim: Claim,
    pub(super) records: Vec<Record>,
}

impl fmt::Display for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { question: Question { reader, node, asked }, answered, log, claim, .. } = self;
        write!(f, "'{reader}' of {log} through node {node}, {asked:?} to {answered:?}, {claim:?}")
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// A transaction's number is its index.
    pub(super) transactions: Vec<Transaction>,
    /// In the order of their responses.
    pub(super) reads: Vec<Read>,
    /// Responses that no client may get.
    pub(super) wrong_answers: Vec<String>,
    /// The records of the complete logs after the run. They decide unknown outcomes.
    pub(super) logs: BTreeMap<Log, Vec<Record>>,
}

impl History {
    pub(super) fn write_of(&self, value: usize) -> Option<&Write> {
        self.transactions.get(writer_of(value))?.writes.get(value % WRITES_MAX)
    }

    /// A transaction with its records, requests and responses, in several lines.
    pub(super) fn describe(&self, number: usize) -> String {
        let Some(transaction) = self.transactions.get(number) else { return "no client has sent it".to_owned() };
        let write = |(index, write): (usize, &Write)| format!("{} to {}", value_of(number, index), write.log);
        let writes = Vec::from_iter(transaction.writes.iter().enumerate().map(write)).join(", ");
        format!("transaction {number} ({}): {writes}\n    {}", transaction.workload, transaction.trace.join("\n    "))
    }
}
