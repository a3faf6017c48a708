//! The configs that a log takes from its topic.

use tidegate_types::TopicConfig;
use tidegate_types::topic_config::Durability;

use crate::producer_state::IdempotencyConfig;

/// The configs of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogConfig {
    /// A new segment begins before an append that would make the current one larger than this.
    pub segment_bytes: u64,
    /// A new segment begins before an append that comes more than this time, in ms, after the first append to the
    /// current one.
    pub segment_ms: u64,
    /// A new segment begins when one of the current one's indexes has this many bytes.
    pub index_bytes: u64,
    /// Bytes between two index entries.
    pub index_interval_bytes: u64,
    /// Whether each append is synced before the next.
    pub syncs_each_append: bool,
    /// Whether small appends may be copied to the journal, which keeps them until it needs the space. A topic that has
    /// a deadline for its compaction must leave no such copies.
    pub uses_journal: bool,
    /// How long idempotency keys are remembered.
    pub keys: IdempotencyConfig,
}

impl From<&TopicConfig> for LogConfig {
    fn from(config: &TopicConfig) -> Self {
        // The active segment is never compacted, so it ends when its oldest record is due for compaction.
        let compaction_ms =
            if config.cleanup_policy.compact { config.compaction_lag_ms_max.unsigned_abs() } else { u64::MAX };
        Self {
            segment_bytes: config.segment_bytes,
            segment_ms: config.segment_ms.min(compaction_ms),
            index_bytes: config.segment_index_bytes,
            index_interval_bytes: config.index_interval_bytes,
            syncs_each_append: config.durability == Durability::Fsync,
            uses_journal: compaction_ms >= i64::MAX.unsigned_abs(),
            keys: IdempotencyConfig { window_ms: config.key_window_ms, entries_max: config.key_window_entries },
        }
    }
}
