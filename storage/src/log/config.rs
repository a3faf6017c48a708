//! The settings of a log, derived from its topic's configs.

use std::time::Duration;

use tidegate_types::TopicConfig;
use tidegate_types::topic_config::Durability;

use crate::producer_state::IdempotencyConfig;

/// A log with a shorter compaction deadline does not use the journal (write-ahead log), because the journal would have
/// to be erased too often.
const JOURNALED_DEADLINE_MIN: Duration = Duration::from_mins(10);

/// The configs of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogConfig {
    /// The log rolls before an append that would make the active segment larger than this.
    pub segment_bytes: u64,
    /// The log rolls before an append that arrives more than this many ms after the active segment's first append.
    pub segment_ms: u64,
    /// The log rolls when one of the active segment's indexes reaches this size.
    pub index_bytes: u64,
    /// `index.interval.bytes`: the bytes of log data between two entries of the offset index.
    pub index_interval_bytes: u64,
    /// Whether each append is synced before the next.
    pub syncs_each_append: bool,
    /// The time within which a deleted record must be gone from the disk (`max.compaction.lag.ms`), if there is one.
    pub compaction_deadline: Option<Duration>,
    /// How long idempotency keys are remembered.
    pub keys: IdempotencyConfig,
}

impl LogConfig {
    /// Whether small appends may be made durable through the journal (write-ahead log).
    pub(super) fn uses_journal(&self) -> bool {
        self.compaction_deadline.is_none_or(|deadline| deadline >= JOURNALED_DEADLINE_MIN)
    }
}

impl From<&TopicConfig> for LogConfig {
    fn from(config: &TopicConfig) -> Self {
        // The active segment is never compacted, so it must roll when its oldest record is due for compaction.
        let compaction_ms =
            if config.cleanup_policy.compact { config.compaction_lag_ms_max.unsigned_abs() } else { u64::MAX };
        // Keys expire one segment at a time, so a segment's age is the most by which a key expires late.
        let expiry_ms = config.key_idle_ms.map_or(u64::MAX, |idle_ms| (idle_ms.unsigned_abs() / 8).max(1_000));
        Self {
            segment_bytes: config.segment_bytes,
            segment_ms: config.segment_ms.min(compaction_ms).min(expiry_ms),
            index_bytes: config.segment_index_bytes,
            index_interval_bytes: config.index_interval_bytes,
            syncs_each_append: config.durability == Durability::Fsync,
            compaction_deadline: (compaction_ms < i64::MAX.unsigned_abs())
                .then(|| Duration::from_millis(compaction_ms)),
            keys: IdempotencyConfig { window_ms: config.key_window_ms, entries_max: config.key_window_entries },
        }
    }
}
