//! Errors of the producer. Each says whether the record may have been written.

use std::sync::Arc;
use std::time::Duration;

use tidegate_types::SideEffects;

use crate::error::Error;

/// Why a record was not accepted, or has no acknowledgement. The records of a batch share one error.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProducerError {
    /// The buffer was full for `max_block`: records arrive faster than the servers accept them, or no server does.
    #[error("no room in the producer's buffer for {} ms", .0.as_millis())]
    BufferFull(Duration),
    /// The record is larger than the topic accepts. It was not queued.
    #[error("the record has up to {actual} bytes in a batch, more than the {limit} that the topic takes")]
    TooLarge {
        /// The largest size of a batch with this record only.
        actual: usize,
        /// The topic's `max.message.bytes`.
        limit: usize,
    },
    /// The record is invalid. It was not queued.
    #[error("{0}")]
    Input(String),
    /// The servers did not return the topic's partitions.
    #[error("the partitions of topic '{topic}' could not be learned: {reason}")]
    Unroutable {
        /// The topic.
        topic: Arc<str>,
        /// The error.
        reason: Arc<Error>,
    },
    /// There was no acknowledgement within `delivery_timeout`.
    #[error("not acknowledged within {} ms{}", .after.as_millis(), .last.as_ref().map(|e| format!(": {e}")).unwrap_or_default())]
    Expired {
        /// The value of `delivery_timeout`.
        after: Duration,
        /// Whether one of the requests may have written the record.
        side_effects: SideEffects,
        /// The last error. If the record was never sent, it is the error of the records before it.
        last: Option<Arc<Error>>,
    },
    /// A request failed with a permanent error.
    #[error("{error}")]
    Failed {
        /// The error.
        error: Arc<Error>,
        /// Whether this request or an earlier one may have written the record.
        side_effects: SideEffects,
    },
    /// An earlier record of the partition has failed, and the partition has stopped
    /// ([`super::ProducerConfig::stop_at_failure`]) until [`super::Producer::resume`].
    #[error("partition {partition} of topic '{topic}' has stopped at a record that failed; this one comes after it")]
    Stopped {
        /// The topic.
        topic: Arc<str>,
        /// The partition.
        partition: u32,
        /// Whether the record may have been written. This is possible only if it was in flight beside the failed one.
        side_effects: SideEffects,
    },
    /// The producer was closed, or its runtime ended, before the record had a result.
    #[error("the producer is closed")]
    Closed {
        /// Whether the record may have been written.
        side_effects: SideEffects,
    },
}

impl ProducerError {
    /// Whether the record may have been written.
    pub fn side_effects(&self) -> SideEffects {
        match self {
            Self::Expired { side_effects, .. }
            | Self::Failed { side_effects, .. }
            | Self::Stopped { side_effects, .. }
            | Self::Closed { side_effects } => *side_effects,
            Self::BufferFull(_) | Self::TooLarge { .. } | Self::Input(_) | Self::Unroutable { .. } => SideEffects::None,
        }
    }

    /// Whether sending the same record again may succeed.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::BufferFull(_) | Self::Expired { .. } => true,
            Self::Unroutable { reason, .. } => reason.is_retryable(),
            Self::TooLarge { .. }
            | Self::Input(_)
            | Self::Failed { .. }
            | Self::Stopped { .. }
            | Self::Closed { .. } => false,
        }
    }

    /// The error of the request behind this error, if there is one.
    pub fn cause(&self) -> Option<&Error> {
        match self {
            Self::Unroutable { reason: error, .. } | Self::Failed { error, .. } => Some(error),
            Self::Expired { last, .. } => last.as_deref(),
            Self::BufferFull(_)
            | Self::TooLarge { .. }
            | Self::Input(_)
            | Self::Stopped { .. }
            | Self::Closed { .. } => None,
        }
    }
}
