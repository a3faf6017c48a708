//! Defines a benchmark's result, and formats it as text or as JSON with stable field names.

use std::time::Duration;

use serde::Serialize;
use tidegate_transfer::bench::integrity::{ALGORITHM, Digests, PartitionDigest};
use tidegate_transfer::bench::payload::ValueShape;
use tidegate_transfer::bench::produce::AcksName;
use tidegate_transfer::bench::tally::Counts;

use super::arguments::{DurabilityName, Load, codec_name};

#[derive(Debug, Serialize)]
pub(crate) struct Outcome {
    pub(crate) bench: &'static str,
    pub(crate) tidegate_version: &'static str,
    pub(crate) server: String,
    pub(crate) topic: String,
    /// Whether the benchmark's topic was kept instead of being deleted at the end.
    pub(crate) topic_kept: bool,
    pub(crate) settings: Settings,
    /// Counters of produce requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) produce: Option<Counts>,
    /// Counters of fetches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) consume: Option<Counts>,
    /// Statistics for the time from each record's scheduled send until a consumer received it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) end_to_end: Option<Counts>,
    /// The number of requests that `--rate` scheduled but that were never sent, because all connections were busy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unsent_requests: Option<u64>,
    /// The number of acknowledged records that the benchmark's consumers did not receive before the timeout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unseen_records: Option<u64>,
    /// The CPU time of this process during the run.
    pub(crate) client_cpu_seconds: f64,
    /// The client's CPU time divided by elapsed time. A value near 1 means that the client was the bottleneck.
    pub(crate) client_cpu_usage: f64,
    /// The error that ended the run early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ended_early: Option<String>,
    pub(crate) integrity: Integrity,
}

/// The settings of the run.
#[derive(Debug, Serialize)]
pub(crate) struct Settings {
    connections: u16,
    in_flight: u16,
    /// The value of `--rate`, if given.
    #[serde(skip_serializing_if = "Option::is_none")]
    rate: Option<u64>,
    /// Whether latency is measured from each request's scheduled send time instead of its actual send time.
    corrected_for_coordinated_omission: bool,
    form: ValueShape,
    codec: &'static str,
    acks: AcksName,
    partitions: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    durability: Option<DurabilityName>,
    record_bytes: usize,
    records_per_request: u32,
    compressible: bool,
    warmup_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    duration_ms: Option<u64>,
}

/// The comparison of acknowledged with stored records.
#[derive(Debug, Serialize)]
pub(crate) struct Integrity {
    pub(crate) status: IntegrityStatus,
    /// The differences found, or the reason why the comparison was skipped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) reasons: Vec<String>,
    algorithm: &'static str,
    records: u64,
    /// The offset ranges and hash of the acknowledged records in each partition.
    partitions: Vec<PartitionDigest>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum IntegrityStatus {
    Equal,
    Different,
    NotChecked,
}

impl Settings {
    pub(crate) fn new(load: &Load, partitions: u32) -> Self {
        let Load { connections, in_flight, rate, form, codec, acks, durability, record_bytes, compressible, .. } =
            *load;
        Self {
            connections,
            in_flight,
            rate,
            corrected_for_coordinated_omission: rate.is_some(),
            form,
            codec: codec_name(codec),
            acks,
            partitions,
            durability,
            record_bytes,
            records_per_request: load.records_per_request(),
            compressible,
            warmup_ms: millis(load.warmup),
            duration_ms: load.duration().map(millis),
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Integrity {
    /// Returns the result to report when the stored records were not compared with the acknowledged records.
    pub(crate) fn not_checked(acknowledged: &Digests, reason: &str) -> Self {
        Self::new(acknowledged, IntegrityStatus::NotChecked, vec![reason.to_owned()])
    }

    pub(crate) fn compare(acknowledged: &Digests, read: &Digests) -> Self {
        let reasons = acknowledged.differences(read);
        let status = if reasons.is_empty() { IntegrityStatus::Equal } else { IntegrityStatus::Different };
        Self::new(acknowledged, status, reasons)
    }

    fn new(acknowledged: &Digests, status: IntegrityStatus, reasons: Vec<String>) -> Self {
        let records = acknowledged.records();
        let partitions = acknowledged.list();
        Self { status, reasons, algorithm: ALGORITHM, records, partitions }
    }
}

impl Outcome {
    /// Returns the result as text.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        let parts = [
            ("produce", "requests", &self.produce),
            ("consume", "fetches", &self.consume),
            ("end to end", "records", &self.end_to_end),
        ];
        for (name, of_what, counts) in parts {
            if let Some(counts) = counts {
                text.push_str(&part(name, of_what, counts));
            }
        }
        if let Some(unsent) = self.unsent_requests.filter(|unsent| *unsent > 0) {
            text.push_str(&format!("{:<12}{unsent} requests were due but never sent, because all connections were busy; their latency counts up to the end of the run\n", "behind"));
        }
        if let Some(unseen) = self.unseen_records.filter(|unseen| *unseen > 0) {
            text.push_str(&format!("{:<12}{unseen} acknowledged records were not seen in time\n", "unseen"));
        }
        let busy = if self.client_cpu_usage > 0.9 { ": this measured the client more than the node" } else { "" };
        let utilization = self.client_cpu_usage * 100.0;
        text.push_str(&format!(
            "{:<12}{:.2} s, {utilization:.0} % of a core{busy}\n",
            "client CPU", self.client_cpu_seconds
        ));
        if let Some(reason) = &self.ended_early {
            text.push_str(&format!("{:<12}{reason}\n", "ended early"));
        }
        let Integrity { status, reasons, records, .. } = &self.integrity;
        let words = match status {
            IntegrityStatus::Equal => format!("{records} acknowledged records were read back unchanged"),
            IntegrityStatus::Different => format!("WRONG: {}", reasons.join("; ")),
            IntegrityStatus::NotChecked => format!("not checked: {}", reasons.join("; ")),
        };
        text.push_str(&format!("{:<12}{words}\n", "integrity"));
        if self.topic_kept {
            text.push_str(&format!("{:<12}{}\n", "topic", self.topic));
        }
        text
    }
}

fn part(name: &str, of_what: &str, counts: &Counts) -> String {
    let Counts { records_per_second, megabytes_per_second, seconds, records, .. } = counts;
    let mut text = format!(
        "{name:<12}{records_per_second:.0} records/s, {megabytes_per_second:.1} MB/s ({records} records, {} {of_what}, {seconds:.2} s)\n",
        if of_what == "records" { counts.records } else { counts.requests }
    );
    if of_what == "records" {
        text = format!("{name:<12}{records_per_second:.0} records/s ({records} records in {seconds:.2} s)\n");
    }
    if let Some(latency) = counts.latency_us {
        let times = [
            ("p50", latency.p50),
            ("p95", latency.p95),
            ("p99", latency.p99),
            ("p99.9", latency.p99_9),
            ("max", latency.max),
        ];
        let times: Vec<_> = times.iter().map(|(name, us)| format!("{name} {}", time(*us))).collect();
        text.push_str(&format!("{:<12}{}\n", "", times.join("   ")));
    }
    for (code, count) in &counts.errors {
        text.push_str(&format!("{:<12}{count} × {code}\n", "  errors"));
    }
    text
}

fn time(microseconds: f64) -> String {
    match microseconds {
        us if us >= 1e6 => format!("{:.2} s", us / 1e6),
        us if us >= 1e3 => format!("{:.2} ms", us / 1e3),
        us => format!("{us:.0} µs"),
    }
}
