//! The counters and gauges that a producer reports.

/// A snapshot of a producer's metrics. Counters count from the producer's creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ProducerMetrics {
    /// Records that [`super::Producer::send`] has accepted.
    pub records: u64,
    pub acknowledged_records: u64,
    /// Accepted records that failed, including expired ones.
    pub failed_records: u64,
    /// The number of produce requests sent, including retries. Each carries one batch.
    pub requests: u64,
    /// Acknowledged batches.
    pub batches: u64,
    /// Bytes of the acknowledged batches, as sent.
    pub bytes: u64,
    /// The number of produce requests that failed and were retried.
    pub retries: u64,
    /// The number of batches that were split, because the server rejected them as too large or found an invalid record.
    pub splits: u64,
    /// Calls of [`super::Producer::send`] that had to wait for space.
    pub waits_for_room: u64,
    /// The buffer space in use: records that are not yet acknowledged or failed, plus 1 KiB per batch.
    pub buffered_bytes: usize,
    pub requests_in_flight: usize,
}
