//! What a node allows one queue.

/// The bounds of a queue's state. At a bound, scanning or leasing stops. Nothing is dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueLimits {
    /// Scanning pauses while about so many records are ready.
    pub ready: usize,
    /// The memory of the records that no worker has had. The last scan can exceed it.
    pub waiting_bytes: usize,
    /// The records that are leased.
    pub leased: usize,
    /// The records that are leased, have failed, or wait for their dead letter. Each takes up to 500 bytes.
    pub in_flight: usize,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self { ready: 10_000, waiting_bytes: 192 << 20, leased: 100_000, in_flight: 128 << 10 }
    }
}
