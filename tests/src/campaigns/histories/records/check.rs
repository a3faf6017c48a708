//! Finds anomalies by comparing the responses that clients received with the final logs. Performs no I/O.
//!
//! The first seven kinds of anomalies have the names of Jepsen's workload for Kafka. Its other kinds need transactions.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

/// The kinds of anomalies, and their meanings.
pub(super) const KINDS: [(&str, &str); 12] = [
    ("inconsistent-offsets", "two values were at one offset"),
    ("lost-write", "a value was acknowledged or read, and the log goes on without it"),
    ("unseen", "the log ends before a value that was acknowledged or read, or a reader never gets to the end"),
    ("duplicate", "a value is in the logs twice"),
    ("poll-skip", "a reader has left out an offset"),
    ("nonmonotonic-poll", "a reader has gone back without joining its group again"),
    ("nonmonotonic-send", "a later value of a writer has an earlier offset"),
    ("wrong-offset", "a value is not at the offset where it was acknowledged or read"),
    ("refused-write", "a value is in the log although its request had no effect"),
    ("unknown-record", "nobody has sent this value to this partition"),
    ("wrong-answer", "a redirect, a gap, or an error that no fault explains"),
    (
        "stale-answer",
        "an offset, a commit, an accepted key or \"healthy\" was out of date by more than the session timeout",
    ),
];

/// What the writer of a value was told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It is at this offset.
    Acknowledged(u64),
    /// The request has had no effect.
    Refused,
    Unknown,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Write {
    pub(super) writer: &'static str,
    pub(super) partition: usize,
    pub(super) outcome: Outcome,
}

/// What one reader has got from one partition.
#[derive(Debug, Clone, Default)]
pub(super) struct Reads {
    /// The offsets and values in the order in which they were read.
    pub(super) records: Vec<(u64, u64)>,
    /// The indexes of the first records after the reader has joined its group. Only these may go back.
    pub(super) joins: BTreeSet<usize>,
}

/// Each value is written once, to one partition. The values of a writer grow.
#[derive(Debug, Clone, Default)]
pub(super) struct History {
    pub(super) writes: BTreeMap<u64, Write>,
    /// By reader and partition.
    pub(super) reads: BTreeMap<(&'static str, usize), Reads>,
    /// Responses that a client must never get.
    pub(super) wrong_answers: Vec<String>,
    pub(super) stale_answers: Vec<String>,
}

/// The kind of an anomaly, and its details.
pub(super) type Anomaly = (&'static str, String);

impl History {
    /// `logs` has the values of each partition from offset 0.
    pub(super) fn anomalies(&self, logs: &[Vec<u64>]) -> Vec<Anomaly> {
        let mut found = Vec::from_iter(self.wrong_answers.iter().map(|it| ("wrong-answer", it.clone())));
        let mut places = BTreeMap::new();
        found.extend(self.stale_answers.iter().map(|details| ("stale-answer", details.clone())));
        for (partition, log) in logs.iter().enumerate() {
            for (offset, value) in log.iter().enumerate() {
                let place = || format!("{value} is at {partition}/{offset}");
                found.extend(
                    places
                        .insert(*value, (partition, offset))
                        .map(|first| ("duplicate", format!("{} and {first:?}", place()))),
                );
                match self.writes.get(value) {
                    Some(write) if write.outcome == Outcome::Refused => found.push(("refused-write", place())),
                    Some(write) if write.partition == partition => {}
                    _ => found.push(("unknown-record", place())),
                }
            }
        }
        let read = self
            .reads
            .iter()
            .flat_map(|((reader, of), reads)| reads.records.iter().map(|(at, value)| (*reader, *of, *at, *value)));
        let mut reported = BTreeSet::new();
        for (client, partition, offset, value) in self.acknowledged().chain(read) {
            let there = usize::try_from(offset).ok().and_then(|offset| logs[partition].get(offset));
            if there != Some(&value) && reported.insert((partition, offset, value)) {
                let details =
                    format!("{client} was told that {value} is at {partition}/{offset}, where the log has {there:?}");
                found.extend(there.map(|_| ("inconsistent-offsets", details.clone())));
                let missing = if there.is_some() { "lost-write" } else { "unseen" };
                found.push((if places.contains_key(&value) { "wrong-offset" } else { missing }, details));
            }
        }
        let mut last = BTreeMap::new();
        for (writer, partition, offset, value) in self.acknowledged() {
            let before = last.insert((writer, partition), offset).filter(|before| *before >= offset);
            found.extend(
                before.map(|it| {
                    ("nonmonotonic-send", format!("{writer} has {value} at {partition}/{offset}, after {it}"))
                }),
            );
        }
        for ((reader, partition), reads) in &self.reads {
            let of_reader = reads.anomalies(logs[*partition].len() as u64).into_iter();
            found.extend(
                of_reader.map(|(kind, details)| (kind, format!("{reader} in partition {partition}: {details}"))),
            );
        }
        found
    }

    /// The writer, partition, offset and value of each acknowledgement, in the order of the values.
    pub(super) fn acknowledged(&self) -> impl DoubleEndedIterator<Item = (&'static str, usize, u64, u64)> {
        self.writes.iter().filter_map(|(value, write)| match write.outcome {
            Outcome::Acknowledged(offset) => Some((write.writer, write.partition, offset, *value)),
            Outcome::Refused | Outcome::Unknown => None,
        })
    }

    /// All operations. Each client's are in their order.
    pub(super) fn operations(&self) -> impl Iterator<Item = Value> {
        let sends = self.writes.iter().map(|(value, write)| {
            let (kind, offset) = match write.outcome {
                Outcome::Acknowledged(offset) => ("ok", Some(offset)),
                Outcome::Refused => ("fail", None),
                Outcome::Unknown => ("info", None),
            };
            json!({"process": write.writer, "op": "send", "type": kind, "partition": write.partition, "offset": offset, "value": value})
        });
        let polls = self.reads.iter().flat_map(|((reader, partition), reads)| {
            reads.records.iter().enumerate().map(move |(index, (offset, value))| {
                let joined = reads.joins.contains(&index);
                json!({"process": reader, "op": "poll", "joined": joined, "partition": partition, "offset": offset, "value": value})
            })
        });
        sends.chain(polls)
    }
}

impl Reads {
    /// The offset after the last record that was read.
    pub(super) fn next(&self) -> u64 {
        self.records.last().map_or(0, |(offset, _)| offset.saturating_add(1))
    }

    fn anomalies(&self, end: u64) -> Vec<Anomaly> {
        let mut found = Vec::new();
        let mut next = 0;
        let mut furthest = 0;
        for (index, (offset, _)) in self.records.iter().enumerate() {
            if *offset != next && !(self.joins.contains(&index) && *offset <= furthest) {
                found.push((
                    if *offset > next { "poll-skip" } else { "nonmonotonic-poll" },
                    format!("got {offset} in place of {next}"),
                ));
            }
            next = offset.saturating_add(1);
            furthest = furthest.max(next);
        }
        found.extend((furthest < end).then(|| ("unseen", format!("got nothing from {furthest} to {end}"))));
        found
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Acknowledged, Refused, Unknown};
    use super::*;

    /// Each kind of anomaly is found, and a correct history has none.
    #[test]
    fn each_anomaly_is_found() {
        let mut shown = BTreeSet::new();
        // The log, the outcome of the value 11, a reader's records, the index at which it has joined, and the
        // anomalies.
        for (log, outcome, records, join, kinds) in [
            (&[10, 11][..], Acknowledged(1), &[(0, 10), (1, 11)][..], 0, &[][..]),
            (&[10, 11], Unknown, &[(0, 10), (0, 10), (1, 11)], 1, &[]),
            (&[11], Unknown, &[], 0, &["inconsistent-offsets", "lost-write"]),
            (&[10, 11], Unknown, &[(0, 10), (1, 13)], 0, &["inconsistent-offsets", "lost-write"]),
            (&[11, 10], Unknown, &[], 0, &["inconsistent-offsets", "wrong-offset"]),
            (&[10], Acknowledged(1), &[], 0, &["unseen"]),
            (&[10, 11], Unknown, &[(0, 10)], 0, &["unseen"]),
            (&[10, 11, 11], Unknown, &[], 0, &["duplicate"]),
            (&[10, 11], Refused, &[], 0, &["refused-write"]),
            (&[10, 99], Unknown, &[], 0, &["unknown-record"]),
            (&[10, 11], Unknown, &[(1, 11)], 0, &["poll-skip"]),
            (&[10, 11], Unknown, &[(0, 10), (0, 10), (1, 11)], 0, &["nonmonotonic-poll"]),
            (&[10, 13, 11], Acknowledged(2), &[], 0, &["nonmonotonic-send"]),
            (&[10], Unknown, &[], 0, &["wrong-answer"]),
            (&[10], Unknown, &[], 0, &["stale-answer"]),
        ] {
            let writes =
                [(10, Acknowledged(0)), (11, outcome), (13, if log.contains(&13) { Acknowledged(1) } else { Unknown })];
            let reads = Reads { records: records.to_vec(), joins: [join].into() };
            let history = History {
                writes: writes
                    .map(|(value, outcome)| (value, Write { writer: "writer", partition: 0, outcome }))
                    .into(),
                reads: (!records.is_empty()).then_some((("reader", 0), reads)).into_iter().collect(),
                wrong_answers: Vec::from_iter((kinds == ["wrong-answer"]).then(|| "307".to_owned())),
                stale_answers: Vec::from_iter((kinds == ["stale-answer"]).then(|| "healthy".to_owned())),
            };
            assert_eq!(
                Vec::from_iter(history.anomalies(&[log.to_vec()]).iter().map(|(kind, _)| *kind)),
                kinds,
                "{log:?} {records:?}"
            );
            shown.extend(kinds.iter().copied());
        }
        assert_eq!(shown, KINDS.map(|(kind, _)| kind).into());
    }
}
