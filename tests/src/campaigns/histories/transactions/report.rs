//! Builds a run's report tables, and lists the clients that made no progress.

use std::collections::{BTreeMap, BTreeSet};

use super::check::{Anomaly, KINDS};
use super::history::{History, Time, writer_of};
use super::readers::{FOLLOWERS, OF_OFFSETS, OF_RECORDS};
use super::writers::{COMMITTING, REFUSED};

/// The workloads and readers that have not done their work since then. A run with any of them proves too little.
pub(super) fn idle(history: &History, since: Time) -> Vec<&'static str> {
    let transactions = &history.transactions[history.transactions.partition_point(|it| it.planned < since)..];
    let reads = &history.reads[history.reads.partition_point(|read| read.answered < since)..];
    let of = |name| transactions.iter().filter(move |it| it.workload == name);
    let reads = |name| reads.iter().filter(move |read| read.question.reader == name);

    let mut idle = Vec::from_iter(COMMITTING.into_iter().filter(|name| !of(*name).any(|it| it.is_acknowledged)));
    idle.extend(REFUSED.into_iter().filter(|name| !of(*name).any(|it| it.is_refused)));
    idle.extend(FOLLOWERS.into_iter().chain(OF_RECORDS).filter(|name| reads(*name).all(|it| it.records.is_empty())));
    idle.extend(OF_OFFSETS.into_iter().filter(|name| reads(*name).next().is_none()));

    let mut writers = reads("uncommitted").flat_map(|read| &read.records).map(|record| writer_of(record.value));
    if !writers.any(|number| history.transactions.get(number).is_some_and(|it| it.is_refused)) {
        idle.push("uncommitted, of an aborted record");
    }
    idle
}

/// A table with the sums for each name, and for all.
fn sums<const N: usize>(head: &str, rows: impl Iterator<Item = (&'static str, [usize; N])>) -> String {
    let mut sums = BTreeMap::new();
    for (name, counts) in rows {
        for name in [name, "**all**"] {
            sums.entry(name).or_insert([0; N]).iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }
    }

    let rows = sums.iter().map(|(name, sums)| format!("| {name} | {} |\n", sums.map(|it| it.to_string()).join(" | ")));
    format!("| {head} |\n|{}\n{}", "---|".repeat(N + 1), String::from_iter(rows))
}

pub(super) fn work(history: &History) -> String {
    let committed = BTreeSet::from_iter(history.logs.values().flatten().map(|record| writer_of(record.value)));
    let outcomes = history.transactions.iter().enumerate().map(|(number, it)| {
        let is_unknown = !it.is_acknowledged && !it.is_aborted();
        let is_found = is_unknown && committed.contains(&number);
        let facts = [true, it.is_acknowledged, it.visible.is_some(), it.is_aborted(), is_unknown, is_found];
        (it.workload, facts.map(usize::from))
    });
    let reads = history.reads.iter().map(|read| (read.question.reader, [1, read.records.len()]));

    let head = "workload | transactions | acknowledged | as visible | aborted | unknown | of these committed";
    format!("{}\n{}", sums(head, outcomes), sums("reader | checks | records", reads))
}

/// The number of anomalies of each kind, and the first `examples` of each with their transactions.
pub(super) fn anomalies(history: &History, found: &[Anomaly], examples: usize) -> String {
    let of = |kind| found.iter().filter(move |anomaly| anomaly.kind == kind);
    let rows = KINDS.map(|(kind, meaning)| format!("| {kind} | {} | {meaning} |\n", of(kind).count()));
    let examples = KINDS.iter().flat_map(|(kind, _)| of(*kind).take(examples)).map(|anomaly| {
        let transaction = anomaly.transaction.map(|number| format!("  {}\n", history.describe(number)));
        format!("\n{}: {}\n{}", anomaly.kind, anomaly.details, transaction.unwrap_or_default())
    });
    format!("| anomaly | count | meaning |\n|---|---|---|\n{}{}", rows.concat(), String::from_iter(examples))
}
