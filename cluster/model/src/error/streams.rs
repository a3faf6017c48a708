//! The errors of the Durable Streams protocol.

use serde::{Deserialize, Serialize};
use tidegate_types::{ErrorCode, StreamOffset};

/// Why a request for a stream was rejected. None of its messages was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum StreamError {
    #[error("the topic does not hold streams; create a topic with key.index=streams")]
    NoStreams,
    #[error("there is no such stream; it may have expired or been deleted")]
    NotFound,
    #[error("the stream already exists, and differs in its content type, its expiry or whether it is closed")]
    Differs,
    #[error("the Content-Type differs from the one with which the stream was created")]
    ContentType,
    #[error("Stream-Seq must be greater than the stream's last one, compared byte by byte")]
    OldSequence,
    #[error("the stream is closed")]
    Closed { end: StreamOffset },
    #[error("the producer has been replaced by one with epoch {current}")]
    Fenced { current: u64 },
    #[error("the first request of a producer's new epoch must have Producer-Seq 0")]
    EpochStart,
    #[error("the producer's next sequence is {expected}, not {received}")]
    Gap { expected: u64, received: u64 },
    #[error("the topic's key.idle.ms allows a stream to stay unused for at most {limit_ms} ms")]
    LifetimeTooLong { limit_ms: i64 },
    #[error("the offset belongs to another stream, to a deleted stream of this name, or to data that was lost")]
    OffsetGone,
}

impl StreamError {
    pub(super) const fn code(self) -> ErrorCode {
        match self {
            Self::NoStreams => ErrorCode::NoKeyIndex,
            Self::NotFound => ErrorCode::StreamNotFound,
            Self::Differs | Self::ContentType | Self::OldSequence => ErrorCode::StreamConflict,
            Self::Closed { .. } => ErrorCode::StreamClosed,
            Self::Fenced { .. } => ErrorCode::StaleProducerEpoch,
            Self::EpochStart | Self::LifetimeTooLong { .. } => ErrorCode::MalformedHeader,
            Self::Gap { .. } => ErrorCode::SequenceGap,
            Self::OffsetGone => ErrorCode::StreamOffsetGone,
        }
    }
}
