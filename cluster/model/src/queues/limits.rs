//! The limits that a node places on each queue.

/// The limits on the size of a queue's state. At a limit, the queue stops reading or delivering records, but drops
/// none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueLimits {
    /// The read-ahead limit: the queue stops reading its topics while about this many records are ready for delivery.
    pub ready: usize,
    /// The memory limit for undelivered records. It can be exceeded by one read from the topics.
    pub waiting_bytes: usize,
    /// The maximum number of leased records.
    pub leased: usize,
    /// The maximum number of records that are leased, awaiting a retry or being dead-lettered. Each takes up to 500
    /// bytes.
    pub in_flight: usize,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self { ready: 10_000, waiting_bytes: 192 << 20, leased: 100_000, in_flight: 128 << 10 }
    }
}
