//! Counts requests, latencies and errors.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use serde::Serialize;
use tidegate_client::Error;

use super::schedule::Unsent;

/// The largest latency that the histogram can record.
const LATENCY_MAX: Duration = Duration::from_secs(600);

/// The maximum number of groups into which unsent requests (scheduled but never sent) are divided for the latency
/// histogram. All requests in a group are recorded with the same latency.
const UNSENT_GROUPS: u64 = 100_000;

/// Counters for one kind of request.
#[derive(Debug)]
pub struct RequestStats {
    /// The end of the warm-up. Before this time, only errors are counted.
    counts_from: Instant,
    /// The time of the last counted response.
    last: Instant,
    /// Latencies in nanoseconds.
    latencies: Histogram<u64>,
    requests: u64,
    records: u64,
    bytes: u64,
    errors: BTreeMap<String, u64>,
}

/// Latencies in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Latencies {
    pub p50: f64,
    pub p95: f64,
    pub p99: f64,
    #[serde(rename = "p99.9")]
    pub p99_9: f64,
    pub max: f64,
}

/// The throughput, latency and error statistics that a benchmark reports for one kind of request.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Counts {
    pub requests: u64,
    pub records: u64,
    /// The total size of the HTTP bodies that carried the records.
    pub body_bytes: u64,
    pub seconds: f64,
    pub requests_per_second: f64,
    pub records_per_second: f64,
    /// Throughput in units of 10⁶ body bytes per second.
    pub megabytes_per_second: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency_us: Option<Latencies>,
    /// The number of errors for each error code, including errors during the warm-up.
    pub errors: BTreeMap<String, u64>,
}

impl RequestStats {
    /// Creates empty statistics. `counts_from` is the end of the warm-up.
    ///
    /// # Errors
    /// Fails only if the latency histogram cannot be created, which does not happen because its bounds are valid
    /// constants.
    pub fn new(counts_from: Instant) -> Result<Self, hdrhistogram::CreationError> {
        let latencies = Histogram::new_with_bounds(1, u64::try_from(LATENCY_MAX.as_nanos()).unwrap_or(u64::MAX), 3)?;
        Ok(Self {
            counts_from,
            last: counts_from,
            latencies,
            requests: 0,
            records: 0,
            bytes: 0,
            errors: BTreeMap::new(),
        })
    }

    /// Adds a response that arrived at `now` for a request that was due at `due`.
    pub fn answer(&mut self, due: Instant, now: Instant, records: u64, bytes: u64) {
        if due < self.counts_from {
            return;
        }
        self.latency(now.saturating_duration_since(due));
        self.last = self.last.max(now);
        self.requests += 1;
        self.records += records;
        self.bytes += bytes;
    }

    /// Records the time from `due` to `now` as the latency of requests that got no successful response. This is a lower
    /// bound on their real latency.
    pub(crate) fn waited(&mut self, due: Instant, now: Instant, requests: u64) {
        if due >= self.counts_from {
            let latency = u64::try_from(now.saturating_duration_since(due).as_nanos()).unwrap_or(u64::MAX);
            self.latencies.saturating_record_n(latency, requests);
        }
    }

    /// Records in the latency histogram how long the unsent requests (scheduled but never sent) have waited. Each
    /// request counts as `latencies` samples.
    pub fn unsent(&mut self, unsent: Unsent, now: Instant, latencies: u64) {
        for (due, requests) in unsent.groups(UNSENT_GROUPS) {
            self.waited(due, now, requests.saturating_mul(latencies));
        }
    }

    /// Adds a latency.
    pub fn latency(&mut self, latency: Duration) {
        self.latencies.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Records the end-to-end latency of a record that was scheduled to be sent at `due` and that a consumer received
    /// at `now`.
    pub fn seen(&mut self, due: Instant, now: Instant, bytes: u64) {
        if due >= self.counts_from {
            self.latency(now.saturating_duration_since(due));
            self.last = self.last.max(now);
            self.records += 1;
            self.bytes += bytes;
        }
    }

    pub fn error(&mut self, error: &Error) {
        *self.errors.entry(error.to_problem().code).or_default() += 1;
    }

    #[expect(clippy::cast_precision_loss, reason = "figures for people")]
    pub fn counts(&self) -> Counts {
        let seconds = self.last.saturating_duration_since(self.counts_from).as_secs_f64();
        let per_second = |count: u64| if seconds > 0.0 { round(count as f64 / seconds) } else { 0.0 };
        let microseconds = |nanoseconds: u64| round(nanoseconds as f64 / 1e3);
        let at = |percent: f64| microseconds(self.latencies.value_at_percentile(percent));
        let latency_us = (!self.latencies.is_empty()).then(|| Latencies {
            p50: at(50.0),
            p95: at(95.0),
            p99: at(99.0),
            p99_9: at(99.9),
            max: microseconds(self.latencies.max()),
        });
        Counts {
            requests: self.requests,
            records: self.records,
            body_bytes: self.bytes,
            seconds,
            requests_per_second: per_second(self.requests),
            records_per_second: per_second(self.records),
            megabytes_per_second: per_second(self.bytes) / 1e6,
            latency_us,
            errors: self.errors.clone(),
        }
    }
}

/// Rounds to one decimal place.
fn round(figure: f64) -> f64 {
    (figure * 10.0).round() / 10.0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requests of the warm-up do not count. A latency starts when its request is due.
    #[test]
    fn warm_up() {
        let start = Instant::now();
        let mut tally = RequestStats::new(start + Duration::from_secs(1)).unwrap();
        tally.answer(start, start + Duration::from_secs(9), 1, 10);
        tally.answer(start + Duration::from_secs(1), start + Duration::from_secs(3), 5, 50);
        tally.error(&Error::Timeout(Duration::ZERO));
        let counts = tally.counts();
        assert_eq!((counts.requests, counts.records, counts.body_bytes, counts.records_per_second), (1, 5, 50, 2.5));
        let p50 = counts.latency_us.unwrap().p50;
        assert!((p50 - 2e6).abs() < 2e6 / 500.0, "{p50}");
        assert_eq!(counts.errors, BTreeMap::from([("no-response".to_owned(), 1)]));
    }
}
