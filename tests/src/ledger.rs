//! Compares what clients sent and what was acknowledged with the log. **Each acknowledged record exists once, at the
//! offset of its response, and in its writer's order. Each other record exists once or not at all. There are no other
//! records.**
//!
//! A record is `{"w": writer, "n": number}`. A writer numbers its records from 0 in the order of sending.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use serde::Deserialize;
use tidegate_client::{Client, Fetch};

/// A record, identified by its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
pub struct Number {
    /// The writer.
    #[serde(rename = "w")]
    pub writer: u32,
    /// Its number among the writer's records.
    #[serde(rename = "n")]
    pub number: u64,
}

/// The position of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// The partition.
    pub partition: u32,
    /// The offset.
    pub offset: u64,
}

/// The records of each partition, in the order of offsets, which begin at 0 and have no gap.
pub type Log = Vec<Vec<Number>>;

/// What a client knows about a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Word {
    /// It may exist.
    Sent,
    /// It exists at an unknown position.
    Acknowledged,
    /// It exists at this position.
    AcknowledgedAt(Place),
}

/// States that the last one of the writer's records `first` to `first + count` in this partition has this offset.
#[derive(Debug, Clone, Copy, Deserialize)]
struct Last {
    writer: u32,
    first: u64,
    count: u64,
    partition: u32,
    offset: u64,
}

/// What clients know about all records.
#[derive(Debug, Clone, Default)]
pub struct Ledger {
    /// By writer and record number.
    words: Vec<Vec<Word>>,
    lasts: Vec<Last>,
}

/// The report that a client writes at its end (`tests/clients/exactly_once.py`).
#[derive(Debug, Deserialize)]
pub struct Report {
    /// The client's own counts.
    pub counts: BTreeMap<String, u64>,
    /// Its duration.
    pub millis: u64,
    /// The number of records that each writer sent.
    sent: Vec<u64>,
    acknowledged: Vec<Acknowledgement>,
    last: Vec<Last>,
    /// An impossible response.
    pub contradiction: Option<String>,
}

/// A record, with its position if the response contained it. A report has the fields as an array, in this order.
#[derive(Debug, Deserialize)]
struct Acknowledgement {
    writer: u32,
    number: u64,
    partition: Option<u32>,
    offset: Option<u64>,
}

/// The result of a successful check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Summary {
    /// Records in the log.
    pub found: u64,
    /// Acknowledged records among them.
    pub acknowledged: u64,
    /// Acknowledged records whose responses did not contain their position.
    pub untold: u64,
}

/// The first violation that was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contradiction(pub String);

impl std::fmt::Display for Contradiction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Contradiction {}

macro_rules! contradict {
    ($($argument:tt)*) => { return Err(Contradiction(format!($($argument)*))) };
}

impl std::fmt::Display for Number {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "record {} of writer {}", self.number, self.writer)
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "offset {} of partition {}", self.offset, self.partition)
    }
}

fn index(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

impl Ledger {
    /// A ledger for writers that sent this many records each, without any response so far.
    pub fn new(sent: &[u64]) -> Self {
        let words = sent.iter().map(|count| vec![Word::Sent; index(*count)]).collect();
        Self { words, lasts: Vec::new() }
    }

    /// Reads a client's report.
    ///
    /// # Errors
    /// The report acknowledges a record twice, or one that was not sent.
    pub fn from_report(report: &Report) -> Result<Self, Contradiction> {
        let mut ledger = Self::new(&report.sent);
        for Acknowledgement { writer, number, partition, offset } in &report.acknowledged {
            let place = partition.zip(*offset).map(|(partition, offset)| Place { partition, offset });
            ledger.acknowledge(Number { writer: *writer, number: *number }, place)?;
        }
        ledger.lasts.clone_from(&report.last);
        Ok(ledger)
    }

    /// Notes the acknowledgement of a record.
    ///
    /// # Errors
    /// The record was not sent, or is already acknowledged.
    pub fn acknowledge(&mut self, record: Number, place: Option<Place>) -> Result<(), Contradiction> {
        match self.words.get_mut(record.writer as usize).and_then(|words| words.get_mut(index(record.number))) {
            Some(word @ Word::Sent) => *word = place.map_or(Word::Acknowledged, Word::AcknowledgedAt),
            Some(_) => contradict!("{record} is acknowledged twice"),
            None => contradict!("{record} is acknowledged and was never sent"),
        }
        Ok(())
    }

    /// Compares the log with the ledger.
    ///
    /// # Errors
    /// The first contradiction.
    pub fn check(&self, log: &Log) -> Result<Summary, Contradiction> {
        let places = self.places(log)?;
        let mut summary = Summary::default();
        for ((writer, words), places) in (0..).zip(&self.words).zip(&places) {
            for ((number, word), place) in (0..).zip(words).zip(places) {
                let record = Number { writer, number };
                match (word, place) {
                    (Word::Sent, _) => {}
                    (Word::Acknowledged, Some(_)) => summary.untold += 1,
                    (Word::AcknowledgedAt(acknowledged), Some(found)) if acknowledged == found => {}
                    (Word::AcknowledgedAt(acknowledged), Some(found)) => {
                        contradict!("{record} was acknowledged at {acknowledged} and is at {found}")
                    }
                    (Word::AcknowledgedAt(acknowledged), None) => {
                        contradict!("{record} was acknowledged at {acknowledged} and is not there")
                    }
                    (Word::Acknowledged, None) => contradict!("{record} was acknowledged and is not there"),
                }
                summary.found += u64::from(place.is_some());
                summary.acknowledged += u64::from(*word != Word::Sent);
            }
        }
        self.check_lasts(&places)?;
        Ok(summary)
    }

    /// Finds the position of each record, and checks that there are no duplicates, no unknown records, and that each
    /// writer's records are in order within a partition.
    fn places(&self, log: &Log) -> Result<Vec<Vec<Option<Place>>>, Contradiction> {
        let mut places: Vec<Vec<Option<Place>>> = self.words.iter().map(|words| vec![None; words.len()]).collect();
        for (partition, records) in (0..).zip(log) {
            let mut before: Vec<Option<Place>> = vec![None; self.words.len()];
            let mut highest: Vec<Option<u64>> = vec![None; self.words.len()];
            for (offset, record) in (0..).zip(records) {
                let place = Place { partition, offset };
                let writer = record.writer as usize;
                match places.get_mut(writer).and_then(|places| places.get_mut(index(record.number))) {
                    Some(Some(first)) => contradict!("{record} is there twice: at {first} and at {place}"),
                    Some(none) => *none = Some(place),
                    None => contradict!("{record} at {place} was never sent"),
                }
                if let (Some(number), Some(before)) =
                    (highest[writer].filter(|number| *number > record.number), before[writer])
                {
                    contradict!("{record} at {place} stands behind record {number} of the same writer at {before}");
                }
                highest[writer] = Some(record.number);
                before[writer] = Some(place);
            }
        }
        Ok(places)
    }

    fn check_lasts(&self, places: &[Vec<Option<Place>>]) -> Result<(), Contradiction> {
        for last in &self.lasts {
            let range = index(last.first)..index(last.first + last.count);
            let of_request = places.get(last.writer as usize).and_then(|places| places.get(range)).unwrap_or_default();
            let found = of_request
                .iter()
                .flatten()
                .filter(|place| place.partition == last.partition)
                .map(|place| place.offset)
                .max();
            if found != Some(last.offset) {
                contradict!("the last of {last:?} is at {found:?}");
            }
        }
        Ok(())
    }
}

/// Reads all records of a topic directly from its node.
///
/// # Errors
/// Errors of the client, a gap between offsets, or an unknown value.
pub async fn read(node: &str, topic: &str) -> anyhow::Result<Log> {
    let client = Client::new(node)?;
    let mut log = Log::new();
    for partition in client.describe_topic(topic).await?.partitions {
        let mut records = Vec::new();
        let mut next = 0;
        loop {
            let fetch = Fetch { max_records: Some(10_000), max_bytes: Some(8 << 20), ..Fetch::from_offset(next) };
            let fetched = client.fetch(topic, partition.partition, &fetch).await?;
            for record in &fetched.records {
                ensure!(
                    record.offset == next,
                    "offset {} of partition {} comes where {next} is due",
                    record.offset,
                    record.partition
                );
                let number = record.value.as_bytes().map(serde_json::from_slice);
                records.push(number.context("a record without a value")?.with_context(|| format!("{record:?}"))?);
                next += 1;
            }
            if fetched.records.is_empty() {
                ensure!(
                    fetched.high_watermark == next,
                    "it ends at {next}, and the high watermark is {}",
                    fetched.high_watermark
                );
                break;
            }
        }
        ensure!(partition.partition as usize == log.len(), "partitions come in order");
        log.push(records);
    }
    Ok(log)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(partition: u32, offset: u64) -> Option<Place> {
        Some(Place { partition, offset })
    }

    const fn record(writer: u32, number: u64) -> Number {
        Number { writer, number }
    }

    /// Two writers in two partitions, with every permitted case.
    fn good() -> (Ledger, Log) {
        let mut ledger = Ledger::new(&[4, 2]);
        ledger.acknowledge(record(0, 0), at(0, 0)).unwrap();
        ledger.acknowledge(record(0, 1), at(1, 0)).unwrap();
        ledger.acknowledge(record(0, 2), None).unwrap();
        ledger.acknowledge(record(1, 0), at(0, 1)).unwrap();
        ledger.lasts.push(Last { writer: 0, first: 0, count: 3, partition: 0, offset: 2 });
        // Record 3 of the first writer does not exist, record 1 of the second one does. Neither was acknowledged.
        (ledger, vec![vec![record(0, 0), record(1, 0), record(0, 2)], vec![record(0, 1), record(1, 1)]])
    }

    /// All permitted cases are accepted, and each kind of contradiction is found and described.
    #[test]
    fn contradictions_are_found() {
        let (ledger, log) = good();
        assert_eq!(ledger.check(&log), Ok(Summary { found: 5, acknowledged: 4, untold: 1 }));
        type Change = fn(&mut Log);
        let changes: [(Change, &str); 7] = [
            (
                |log| log[1].push(record(0, 2)),
                "record 2 of writer 0 is there twice: at offset 2 of partition 0 and at offset 2 of partition 1",
            ),
            (|log| log[1].push(record(0, 4)), "record 4 of writer 0 at offset 2 of partition 1 was never sent"),
            (|log| log[1].push(record(2, 0)), "record 0 of writer 2 at offset 2 of partition 1 was never sent"),
            (|log| log[0].truncate(2), "record 2 of writer 0 was acknowledged and is not there"),
            (|log| log[1].clear(), "record 1 of writer 0 was acknowledged at offset 0 of partition 1 and is not there"),
            (
                |log| log[1].swap(0, 1),
                "record 1 of writer 0 was acknowledged at offset 0 of partition 1 and is at offset 1 of partition 1",
            ),
            (|log| log[0].swap(0, 2), "record 0 of writer 0 at offset 2 of partition 0 stands behind record 2"),
        ];
        for (change, said) in changes {
            let mut log = log.clone();
            change(&mut log);
            let error = ledger.check(&log).unwrap_err().to_string();
            assert!(error.starts_with(said), "{error}");
        }
        let mut ledger = ledger;
        ledger.lasts[0].offset = 0;
        assert!(ledger.check(&log).unwrap_err().to_string().contains("is at Some(2)"));
    }

    /// A report is read completely. One that acknowledges a record twice, or one that was not sent, is refused.
    #[test]
    fn reports_are_read() {
        let report = |acknowledged: &str| {
            let json = format!(
                r#"{{"counts":{{}},"millis":5,"sent":[2],"acknowledged":[{acknowledged}],"last":[[0,0,2,0,1]],"contradiction":null}}"#
            );
            Ledger::from_report(&serde_json::from_str(&json).unwrap())
        };
        let ledger = report("[0,0,0,0],[0,1,null,null]").unwrap();
        assert_eq!(
            ledger.check(&vec![vec![record(0, 0), record(0, 1)]]),
            Ok(Summary { found: 2, acknowledged: 2, untold: 1 })
        );
        assert!(report("[0,0,0,0],[0,0,0,0]").unwrap_err().to_string().contains("acknowledged twice"));
        assert!(report("[0,2,0,0]").unwrap_err().to_string().contains("never sent"));
        assert!(report("[1,0,0,0]").unwrap_err().to_string().contains("never sent"));
    }
}
