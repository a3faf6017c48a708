//! The errors of reads by key, and of appends that are conditional on a key.

use serde::{Deserialize, Serialize};
use tidegate_types::{ErrorCode, Offset, PartitionIndex};

/// Why a request that needs a topic's key index was rejected. Nothing was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum KeyError {
    #[error("the topic has no key index; set key.index=lookup to add one")]
    NoIndex,
    #[error("the topic's key index is being built; retry shortly")]
    Building,
    /// A record that is older than the index is not in its key's partition, so a read of the key would miss it.
    #[error(
        "the topic's key index cannot be used, because the record at offset {offset} of partition {partition} is not \
         in the partition that its key hashes to; delete the partition's records up to that offset, or copy the topic"
    )]
    Misplaced { partition: PartitionIndex, offset: Offset },
    /// A record's `expected_key_end` does not match.
    #[error("the key of record {index} has changed: its key_end is {key_end}, not the expected {expected}")]
    Changed {
        /// The record's index in its request.
        index: u32,
        expected: Offset,
        key_end: Offset,
    },
}

impl KeyError {
    pub(super) const fn code(self) -> ErrorCode {
        match self {
            Self::NoIndex | Self::Misplaced { .. } => ErrorCode::NoKeyIndex,
            Self::Building => ErrorCode::IndexBuilding,
            Self::Changed { .. } => ErrorCode::KeyChanged,
        }
    }
}
