//! What clients were told, held against the logs at the end. No I/O.

use std::collections::BTreeMap;

/// What the writer of a value was told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It is at this offset.
    Acknowledged(u64),
    /// The request has had no effect.
    Refused,
    Unknown,
}

/// Each value is written once, to one partition.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// The partition and the outcome, by value.
    pub writes: BTreeMap<u64, (usize, Outcome)>,
    /// For each reader and partition, the offsets and values in the order in which they were read.
    pub reads: BTreeMap<(&'static str, usize), Vec<(u64, u64)>>,
    /// Answers that a client must never get.
    pub wrong_answers: Vec<String>,
}

/// The reader that may get records again, because it reads in a group.
pub const GROUP: &str = "group";

impl History {
    /// The anomalies, each beginning with its kind. `logs` has the values of each partition from offset 0.
    pub fn anomalies(&self, logs: &[Vec<u64>]) -> Vec<String> {
        let (mut found, mut places) = (self.wrong_answers.clone(), BTreeMap::new());
        for (partition, log) in logs.iter().enumerate() {
            for (offset, value) in (0_u64..).zip(log) {
                found.extend(
                    places.insert(*value, (partition, offset)).map(|first| format!("duplicate: {value} at {first:?} and {offset}")),
                );
                match self.writes.get(value) {
                    Some((_, Outcome::Refused)) => found.push(format!("refused write: {value} is at {partition}/{offset}")),
                    Some((to, _)) if *to == partition => {}
                    _ => found.push(format!("unknown record: {value} is at {partition}/{offset}")),
                }
            }
        }
        let at = |partition: usize, offset: u64| logs[partition].get(usize::try_from(offset).ok()?).copied();
        for (value, (partition, outcome)) in &self.writes {
            let Outcome::Acknowledged(offset) = *outcome else { continue };
            if at(*partition, offset) != Some(*value) {
                let kind = if places.contains_key(value) { "wrong offset" } else { "lost write" };
                found.push(format!("{kind}: {value} was acknowledged at {partition}/{offset}"));
            }
        }
        for ((reader, partition), reads) in &self.reads {
            let mut next = 0;
            for (offset, value) in reads {
                let kind = match *offset {
                    _ if at(*partition, *offset) != Some(*value) => "inconsistent read",
                    offset if offset > next => "skipped record",
                    offset if offset < next && *reader != GROUP => "repeated record",
                    _ => "",
                };
                found.extend((!kind.is_empty()).then(|| format!("{kind}: {reader} got {value} at {partition}/{offset}")));
                next = next.max(offset + 1);
            }
        }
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
        let writes = [(10, Acknowledged(0)), (11, Unknown), (12, Refused), (13, Unknown)].map(|(value, outcome)| (value, (0, outcome)));
        for (log, reader, reads, kind) in [
            (&[10, 11][..], "fetch", &[(0, 10), (1, 11)][..], None),
            (&[10, 11], GROUP, &[(0, 10), (0, 10), (1, 11)], None),
            (&[11], "fetch", &[], Some("lost write")),
            (&[11, 10], "fetch", &[], Some("wrong offset")),
            (&[10, 11, 11], "fetch", &[], Some("duplicate")),
            (&[10, 12], "fetch", &[], Some("refused write")),
            (&[10, 99], "fetch", &[], Some("unknown record")),
            (&[10, 11], "fetch", &[(0, 10), (1, 13)], Some("inconsistent read")),
            (&[10, 11], GROUP, &[(1, 11)], Some("skipped record")),
            (&[10, 11], "fetch", &[(0, 10), (0, 10)], Some("repeated record")),
        ] {
            let history = History { writes: writes.into(), reads: [((reader, 0), reads.to_vec())].into(), wrong_answers: Vec::new() };
            let found = history.anomalies(&[log.to_vec()]);
            assert_eq!(Vec::from_iter(found.iter().filter_map(|text| text.split(':').next())), Vec::from_iter(kind), "{log:?} {reads:?}");
        }
    }
}
