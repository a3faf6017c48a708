//! Builds a run's report: tables of pauses, operations and anomalies.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::check::{Anomaly, History, KINDS, Outcome};
use super::clients::{READERS, WRITERS};
use crate::campaigns::failover::percentiles;
use crate::campaigns::histories::events::Event;

/// The upper ends of the histogram's buckets in ms. One more bucket has the longer pauses.
const BUCKETS: [u128; 6] = [100, 300, 1_000, 3_000, 10_000, 30_000];

/// A fault, and the roles of the node that it has hit.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Situation {
    pub(super) event: Event,
    pub(super) was_leader: bool,
    pub(super) was_controller: bool,
}

/// The result of a run.
#[derive(Debug, Default)]
pub(super) struct Account {
    /// The longest time without an acknowledgement, for each partition and round.
    pub(super) pauses: BTreeMap<Situation, Vec<Duration>>,
    pub(super) history: History,
    /// How often each reader has joined, or has got records on a new connection.
    pub(super) starts: BTreeMap<&'static str, u64>,
    /// The number of responses whose age was checked.
    pub(super) checked_answers: u64,
    /// The counts of the producer and its proxies.
    pub(super) network: String,
    /// `None` if the logs could not be read.
    pub(super) anomalies: Option<Vec<Anomaly>>,
}

impl Account {
    fn write_pauses(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let buckets: String = BUCKETS.iter().map(|end| format!(" < {end} |")).collect();
        writeln!(
            f,
            "| event | the node led | it was the controller | cases | pause, ms (p50 / p99 / max) |{buckets} more |"
        )?;
        writeln!(f, "|{}", "---|".repeat(6 + BUCKETS.len()))?;
        let mut row = |name: &str, pauses: &[Duration]| {
            let mut counts = [0; BUCKETS.len() + 1];
            pauses.iter().for_each(|pause| counts[BUCKETS.partition_point(|end| *end <= pause.as_millis())] += 1);
            writeln!(
                f,
                "| {name} | {} | {} | {} |",
                pauses.len(),
                percentiles(pauses),
                counts.map(|it| it.to_string()).join(" | ")
            )
        };
        let yes = |is: &bool| if *is { "yes" } else { "no" };
        for (Situation { event, was_leader, was_controller }, pauses) in &self.pauses {
            row(&format!("{event:?} | {} | {}", yes(was_leader), yes(was_controller)), pauses)?;
        }
        row("all | |", &Vec::from_iter(self.pauses.values().flatten().copied()))
    }

    fn write_operations(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n| writer | records | acknowledged | refused | unknown |\n|---|---|---|---|---|")?;
        for writer in WRITERS {
            let outcomes =
                || self.history.writes.values().filter(|write| write.writer == writer).map(|write| write.outcome);
            let all = outcomes().count();
            let [refused, unknown] =
                [Outcome::Refused, Outcome::Unknown].map(|told| outcomes().filter(|it| *it == told).count());
            writeln!(f, "| {writer} | {all} | {} | {refused} | {unknown} |", all - refused - unknown)?;
        }
        writeln!(f, "\n| reader | records | read again | connections or joins |\n|---|---|---|---|")?;
        for reader in READERS {
            let reads = || self.history.reads.iter().filter(|((name, _), _)| *name == reader).map(|(_, reads)| reads);
            let all: u64 = reads().map(|reads| reads.records.len() as u64).sum();
            let again = reads().fold(all, |rest, reads| rest.saturating_sub(reads.next()));
            writeln!(
                f,
                "| {reader} | {all} | {again} | {} |",
                self.starts.get(reader).map_or("-".to_owned(), u64::to_string)
            )?;
        }
        writeln!(f, "\nThe age of {} answers was checked.\n{}", self.checked_answers, self.network)
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_pauses(f)?;
        self.write_operations(f)?;
        let Some(anomalies) = &self.anomalies else { return write!(f, "\nThe history was NOT CHECKED.") };
        write!(f, "\n| anomaly | count | meaning |\n|---|---|---|")?;
        let of = |kind| anomalies.iter().filter(move |(found, _)| *found == kind);
        KINDS.iter().try_for_each(|(kind, meaning)| write!(f, "\n| {kind} | {} | {meaning} |", of(*kind).count()))?;
        KINDS
            .iter()
            .flat_map(|(kind, _)| of(*kind).take(5))
            .try_for_each(|(kind, details)| write!(f, "\n{kind}: {details}"))
    }
}
