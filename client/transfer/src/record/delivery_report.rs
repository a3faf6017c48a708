//! Counts the results of deliveries: written, failed and uncertain records, and the line up to which all records were
//! written.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use tidegate_types::SideEffects;

use crate::syntax::time::took;
use crate::terminal::numbers::{count, records};

/// The maximum number of partitions listed in the human-readable summary.
const PARTITIONS_LISTED: usize = 8;

/// Where a produced record was written, and its timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Position {
    pub partition: u32,
    /// The record's offset; `None` with `--acks none`, or if the node detected a duplicate but does not know its
    /// offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The record's timestamp, in milliseconds since 1970.
    pub timestamp: i64,
}

/// The records written to one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct PartitionSummary {
    partition: u32,
    records: u64,
    /// The lowest and highest offset written to the partition; absent with `--acks none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    first_offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_offset: Option<u64>,
}

/// The summary that `produce` prints in machine-readable output formats.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Summary<'t> {
    topic: &'t str,
    /// The number of records written.
    records: u64,
    /// The number of records that may or may not have been written.
    uncertain_records: u64,
    /// The number of records that were sent but are known not to have been written.
    failed_records: u64,
    /// The last input line up to which every record was written; absent if there is no such line.
    #[serde(skip_serializing_if = "Option::is_none")]
    unbroken_to_line: Option<u64>,
    elapsed_ms: u64,
    partitions: Vec<PartitionSummary>,
}

/// Counts the records that `produce` wrote or failed to write. Results must be added in input order.
#[derive(Debug, Default)]
pub struct DeliveryReport {
    partitions: BTreeMap<u32, PartitionSummary>,
    acknowledged: u64,
    uncertain: u64,
    failed: u64,
    unbroken_to_line: Option<u64>,
    /// The input line of the first failed record, if that line holds several records and was therefore partly written.
    partial_line: Option<u64>,
    /// The number of records written after the first failed record.
    written_after_failure: u64,
    first_failed_line: Option<u64>,
}

impl DeliveryReport {
    /// Notes that a record on `line` was not written, or may not have been. The line then counts as incomplete, even if
    /// its earlier records were written.
    pub fn breaks(&mut self, line: u64) {
        if self.unbroken_to_line == Some(line) {
            self.partial_line = Some(line);
            self.unbroken_to_line = line.checked_sub(1).filter(|before| *before > 0);
        }
    }

    /// Counts the record that begins at `line` as written.
    pub fn acknowledged(&mut self, line: u64, position: &Position) {
        self.acknowledged += 1;
        if self.first_failed_line.is_none() {
            self.unbroken_to_line = Some(line);
        } else {
            self.written_after_failure += 1;
        }
        let Position { partition, offset, .. } = *position;
        let known = self.partitions.entry(partition).or_insert(PartitionSummary {
            partition,
            records: 0,
            first_offset: offset,
            last_offset: offset,
        });
        known.records += 1;
        // A duplicate may have no offset.
        known.first_offset = known.first_offset.into_iter().chain(offset).min();
        known.last_offset = known.last_offset.max(offset);
    }

    /// Counts the record that begins at `line` as failed, or as uncertain if it may have been written.
    pub fn failed(&mut self, line: u64, side_effects: SideEffects) {
        self.breaks(line);
        self.first_failed_line.get_or_insert(line);
        match side_effects {
            SideEffects::None => self.failed += 1,
            SideEffects::Possible => self.uncertain += 1,
        }
    }

    /// The number of written records.
    pub const fn records(&self) -> u64 {
        self.acknowledged
    }

    /// Whether a record was written, or may have been.
    pub const fn is_anything_in(&self) -> bool {
        self.acknowledged > 0 || self.uncertain > 0
    }

    /// The input line of the first record that failed or whose outcome is unknown.
    pub const fn first_failed_line(&self) -> Option<u64> {
        self.first_failed_line
    }

    pub fn summary<'t>(&self, topic: &'t str, elapsed: Duration) -> Summary<'t> {
        Summary {
            topic,
            records: self.acknowledged,
            uncertain_records: self.uncertain,
            failed_records: self.failed,
            unbroken_to_line: self.unbroken_to_line,
            elapsed_ms: u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
            partitions: self.partitions.values().copied().collect(),
        }
    }

    /// Returns the human-readable summary, with the record count of each partition, such as
    /// `12,345 records in 0.8 s; partitions 0: 3,080, 1: 9,265`.
    pub fn sentence(&self, elapsed: Duration) -> String {
        let mut text = format!("{} in {}", records(self.acknowledged), took(elapsed));
        let parts: Vec<_> = self
            .partitions
            .values()
            .take(PARTITIONS_LISTED)
            .map(|p| format!("{}: {}", p.partition, count(p.records)))
            .collect();
        if !parts.is_empty() {
            text.push_str(if self.partitions.len() == 1 { "; partition " } else { "; partitions " });
            text.push_str(&parts.join(", "));
        }
        if self.partitions.len() > PARTITIONS_LISTED {
            text.push_str(&format!(" and {} more", self.partitions.len() - PARTITIONS_LISTED));
        }
        text
    }

    /// The summary for people after a failure: written, uncertain and failed records.
    pub fn account(&self) -> String {
        let mut text = match (self.acknowledged, self.unbroken_to_line.or(self.partial_line)) {
            (0, _) => "no record was written".to_owned(),
            (all, Some(_)) => format!("{} written: {}", are(all), self.places()),
            (all, None) => format!("{} written, but not the first one", are(all)),
        };
        if self.uncertain > 0 {
            text.push_str(&format!(
                "; {} more may have been written, because there was no response",
                count(self.uncertain)
            ));
        }
        if self.failed > 0 {
            text.push_str(&format!("; {} not written", are(self.failed)));
        }
        text
    }

    /// Describes which records of the input were written, such as `all up to line 5, some of line 6, and 2 after it`.
    /// The last number counts the records written after the first failed record.
    fn places(&self) -> String {
        let all = self.unbroken_to_line.map(|line| format!("all up to line {}", count(line)));
        let some = self.partial_line.map(|line| format!("some of line {}", count(line)));
        let after = (self.written_after_failure > 0).then(|| format!("{} after it", count(self.written_after_failure)));
        let mut places: Vec<_> = [all, some, after].into_iter().flatten().collect();
        match places.pop() {
            Some(last) if !places.is_empty() => format!("{}, and {last}", places.join(", ")),
            last => last.unwrap_or_default(),
        }
    }

    /// Returns advice on resuming with `--from-line`, including which records would be sent twice. Returns `None` if
    /// the input would have to be resent from the start.
    pub fn resume(&self) -> Option<String> {
        let flag = format!("--from-line {}", self.unbroken_to_line?.saturating_add(1));
        Some(match (self.written_after_failure > 0 || self.partial_line.is_some(), self.uncertain > 0) {
            (false, false) => format!("continue with {flag}"),
            (false, true) => format!("{flag} continues, but resends records that may have been written"),
            (true, false) => format!("{flag} continues, but resends records that were written from that line on"),
            (true, true) => {
                format!("{flag} continues, but resends records that were or may have been written from that line on")
            }
        })
    }
}

fn are(number: u64) -> String {
    format!("{} {}", records(number), if number == 1 { "is" } else { "are" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(partition: u32, offset: u64) -> Position {
        Position { partition, offset: Some(offset), timestamp: 0 }
    }

    /// The summary has the records of each partition, and no offsets if there are none.
    #[test]
    fn summary() {
        let mut report = DeliveryReport::default();
        for line in 1..=1_500 {
            report.acknowledged(line, &at(u32::from(line % 3 == 0), line + 10));
        }
        assert_eq!(report.sentence(Duration::from_millis(840)), "1,500 records in 840 ms; partitions 0: 1,000, 1: 500");
        let json = serde_json::to_value(report.summary("t", Duration::from_millis(840))).unwrap();
        assert_eq!(
            json["partitions"][1],
            serde_json::json!({"partition": 1, "records": 500, "first_offset": 13, "last_offset": 1510})
        );
        assert_eq!(
            (&json["records"], &json["unbroken_to_line"], &json["elapsed_ms"]),
            (&1_500.into(), &1_500.into(), &840.into())
        );

        let mut unacknowledged = DeliveryReport::default();
        unacknowledged.acknowledged(1, &Position { offset: None, ..at(4, 0) });
        assert_eq!(unacknowledged.sentence(Duration::ZERO), "1 record in 0 ms; partition 4: 1");
        assert!(
            serde_json::to_value(unacknowledged.summary("t", Duration::ZERO)).unwrap()["partitions"][0]
                .get("first_offset")
                .is_none()
        );
    }

    /// After a failure the counts are exact: records written before and after it, uncertain ones and failed ones.
    #[test]
    fn counts_after_a_failure() {
        let mut report = DeliveryReport::default();
        assert_eq!((report.account().as_str(), report.resume()), ("no record was written", None));
        for line in [1, 2, 5] {
            report.acknowledged(line, &at(0, line));
        }
        assert_eq!(report.account(), "3 records are written: all up to line 5");
        assert_eq!(report.resume().as_deref(), Some("continue with --from-line 6"));
        report.failed(6, SideEffects::Possible);
        assert_eq!(
            report.resume().as_deref(),
            Some("--from-line 6 continues, but resends records that may have been written")
        );
        report.acknowledged(7, &at(1, 7));
        report.failed(8, SideEffects::None);
        assert_eq!(
            report.account(),
            "4 records are written: all up to line 5, and 1 after it; 1 more may have been written, because there was no response; 1 record is not written"
        );
        assert_eq!(report.first_failed_line(), Some(6));
        let json = serde_json::to_value(report.summary("t", Duration::ZERO)).unwrap();
        assert_eq!(
            (&json["uncertain_records"], &json["failed_records"], &json["unbroken_to_line"]),
            (&1.into(), &1.into(), &5.into())
        );
    }

    /// A line of several records counts as written only if all of them are.
    #[test]
    fn lines_that_are_written_in_part() {
        let written = |lines: &[u64]| {
            let mut report = DeliveryReport::default();
            lines.iter().for_each(|line| report.acknowledged(*line, &at(0, 0)));
            report
        };
        let mut first = written(&[1, 1]);
        first.breaks(1);
        assert_eq!((first.account().as_str(), first.resume()), ("2 records are written: some of line 1", None));
        assert_eq!(first.summary("t", Duration::ZERO).unbroken_to_line, None);
        let mut later = written(&[1, 1, 4]);
        later.failed(4, SideEffects::None);
        later.acknowledged(4, &at(1, 0));
        assert_eq!(
            later.account(),
            "4 records are written: all up to line 3, some of line 4, and 1 after it; 1 record is not written"
        );
        let resume = "--from-line 4 continues, but resends records that were written from that line on";
        assert_eq!(later.resume().as_deref(), Some(resume));
        let mut whole = written(&[1, 1]);
        whole.breaks(2);
        assert_eq!(whole.resume().as_deref(), Some("continue with --from-line 2"));
    }
}
