//! The errors that parsing or validating a record batch can return.

use crate::compression::CompressionError;
use crate::error_code::ErrorCode;

/// Why a record batch could not be parsed or was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The batch is incomplete.
    #[error("the batch is cut short: {have} of {needed} bytes are present")]
    Truncated {
        /// The size that the batch should have according to its header, in bytes.
        needed: usize,
        /// The number of bytes of the batch that are actually present.
        have: usize,
    },
    /// The batch's format version (magic byte) is not 2.
    #[error("the batch has magic {0}, not 2: use a client that writes the record format of Kafka 0.11 and later")]
    Magic(u8),
    /// The length in the header is too small or too large.
    #[error("the batch states an impossible length of {0} bytes in its header")]
    Length(i32),
    /// The checksum is wrong.
    #[error("the batch's CRC is {stored:#010x}, but the computed CRC is {computed:#010x}, so the batch is corrupt")]
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the batch's bytes.
        computed: u32,
    },
    /// A field of the header is wrong.
    #[error("the batch's header is wrong: {0}")]
    Header(&'static str),
    /// A record is malformed or contradicts the header.
    #[error("record {index}: {reason}")]
    Record {
        /// The record's index in the batch.
        index: usize,
        /// What is wrong with the record.
        reason: &'static str,
    },
    /// The records cannot be decompressed.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// Some records are well-formed, but break a rule of the topic or a rule about what clients may send. Holds each
    /// such record's index and the reason, in order.
    #[error("{}", describe(.0))]
    Refused(Vec<(usize, &'static str)>),
    /// The batch is well-formed, but breaks a rule of the topic or a rule about what clients may send. Holds the
    /// reason.
    #[error("{0}")]
    Rule(&'static str),
    /// The batch is larger than the topic's `max.message.bytes`.
    #[error("the batch has {actual} bytes, more than max.message.bytes = {limit}; send smaller batches")]
    TooLarge {
        /// The size of the rejected batch, in bytes.
        actual: usize,
        /// The topic's `max.message.bytes`.
        limit: usize,
    },
}

impl BatchError {
    /// The error code to return to the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Truncated { .. }
            | Self::Magic(_)
            | Self::Length(_)
            | Self::Crc { .. }
            | Self::Header(_)
            | Self::Record { .. }
            | Self::Compression(_) => ErrorCode::CorruptBatch,
            Self::Refused(_) | Self::Rule(_) => ErrorCode::RecordRejected,
            Self::TooLarge { .. } => ErrorCode::RecordTooLarge,
        }
    }
}

fn describe(refused: &[(usize, &'static str)]) -> String {
    let first = refused.first().map(|(index, reason)| format!("record {index}: {reason}")).unwrap_or_default();
    if refused.len() > 1 { format!("{} records are invalid; the first error: {first}", refused.len()) } else { first }
}
