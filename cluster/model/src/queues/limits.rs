//! The limits that a node places on each queue.

use super::state::IN_FLIGHT_BYTES;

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
    /// The number of records that can always be leased, awaiting a retry or being dead-lettered. Each takes up to 500
    /// bytes. Further ones use the part of `waiting_bytes` that undelivered records leave free.
    pub in_flight: usize,
}

impl QueueLimits {
    /// The maximum number of in-flight records while the undelivered ones take `waiting_bytes`.
    pub(super) fn in_flight_beside(&self, waiting_bytes: usize) -> usize {
        self.in_flight + self.waiting_bytes.saturating_sub(waiting_bytes) / IN_FLIGHT_BYTES
    }
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self { ready: 10_000, waiting_bytes: 192 << 20, leased: 100_000, in_flight: 128 << 10 }
    }
}
