//! What the owner of a queue chooses, and what its node allows.

/// The order in which records are delivered. It is fixed at the creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// Any order.
    None,
    /// The records of a key one after the other. Records without a key in any order.
    Key,
    /// The highest priority first.
    Priority,
}

/// What happens to a record that has expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnExpiry {
    /// It is only counted.
    Count,
    /// It becomes a dead letter.
    DeadLetter,
}

/// How long a record waits after a failure.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Backoff {
    /// The time after the first failure.
    pub first_ms: u32,
    /// Each further failure multiplies the time by this.
    pub factor: f64,
    /// The longest time. Chance adds up to a fifth.
    pub max_ms: u32,
}

impl Backoff {
    /// The time after so many failures. `chance` is any number.
    pub(super) fn delay_ms(&self, failures: u32, chance: u64) -> u64 {
        let grown = f64::from(self.first_ms) * self.factor.powf(f64::from(failures.saturating_sub(1))).min(f64::MAX);
        #[expect(clippy::cast_possible_truncation, reason = "it is at most max_ms")]
        let delay = grown.min(f64::from(self.max_ms)) as u64;
        delay + chance % (delay / 5 + 1)
    }
}

/// The settings of a queue.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct QueueRules {
    /// The order.
    pub order: Order,
    /// After so many failures, a record becomes a dead letter. `None` tries it for ever.
    pub max_deliveries: Option<u32>,
    /// The time between two deliveries.
    pub backoff: Backoff,
    /// What happens to expired records.
    pub on_expiry: OnExpiry,
    /// A paused queue begins no lease.
    pub is_paused: bool,
}

impl Default for QueueRules {
    fn default() -> Self {
        Self {
            order: Order::None,
            max_deliveries: Some(10),
            backoff: Backoff { first_ms: 1_000, factor: 2.0, max_ms: 900_000 },
            on_expiry: OnExpiry::Count,
            is_paused: false,
        }
    }
}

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
    pub tried: usize,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self { ready: 10_000, waiting_bytes: 192 << 20, leased: 100_000, tried: 128 << 10 }
    }
}
