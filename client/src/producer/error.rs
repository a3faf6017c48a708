//! The producer's error type. Every error reports whether the record may have been written.

use std::sync::Arc;
use std::time::Duration;

use tidegate_types::SideEffects;

use crate::error::Error;

/// Why a record was not accepted, or has no acknowledgement. The records of a batch share one error.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProducerError {
    /// The buffer stayed full for `max_block`. Records arrive faster than the servers accept them, or no server accepts
    /// any.
    #[error("the producer's buffer was full for {} ms; the servers are too slow or unreachable", .0.as_millis())]
    BufferFull(Duration),
    /// The record is larger than the topic accepts. It was not queued.
    #[error(
        "the record is too large: it may need as many as {actual} bytes in a batch, but the topic's max.message.bytes \
         is {limit}; send a smaller record, or raise that config"
    )]
    TooLarge {
        /// An upper bound on the size of a batch that contains only this record.
        actual: usize,
        /// The topic's `max.message.bytes`.
        limit: usize,
    },
    /// The record is invalid. It was not queued.
    #[error("{0}")]
    Input(String),
    /// The topic's partition metadata could not be fetched.
    #[error("cannot look up the partitions of topic '{topic}': {reason}")]
    Unroutable { topic: Arc<str>, reason: Arc<Error> },
    /// There was no acknowledgement within `delivery_timeout`.
    #[error("the record was not acknowledged within {} ms{}", .after.as_millis(), .last.as_ref().map(|e| format!(": {e}")).unwrap_or_default())]
    Expired {
        /// The value of `delivery_timeout`.
        after: Duration,
        /// Whether one of the requests may have written the record.
        side_effects: SideEffects,
        /// The last request error before the record expired. If the record was never sent, this is the error that held
        /// up the earlier records of its partition.
        last: Option<Arc<Error>>,
    },
    /// A request failed with a permanent error.
    #[error("{error}")]
    Failed {
        error: Arc<Error>,
        /// Whether this request or an earlier one may have written the record.
        side_effects: SideEffects,
    },
    /// An earlier record of the partition has failed, and the partition has stopped
    /// ([`super::ProducerConfig::stop_at_failure`]) until [`super::Producer::resume`].
    #[error(
        "partition {partition} of topic '{topic}' is stopped in this producer, because an earlier record for that \
         partition failed; call `Producer::resume` to send to the partition again"
    )]
    Stopped {
        topic: Arc<str>,
        partition: u32,
        /// Whether the record may have been written. This is possible only if it was in flight at the same time as the
        /// failed record.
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

    /// The underlying request error, if there is one.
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
