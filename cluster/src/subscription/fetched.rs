//! What a subscription is asked for, and what it returns.

use std::time::Duration;

use bytes::Bytes;
use tidegate_types::{LeaderEpoch, Offset, TopicPartition};

use crate::error::Error;
use crate::forward::Log;
use crate::partition::PartitionOffsets;

/// Up to where records are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadBound {
    /// Records that are acknowledged.
    HighWatermark,
    /// Records below the first open transaction. The same as the high watermark, as long as there are no transactions.
    LastStable,
    /// All records that the leader has written, for followers and coordinators. They may be lost in a crash.
    LogEnd,
}

impl ReadBound {
    pub(super) fn end(self, offsets: PartitionOffsets) -> Offset {
        match self {
            Self::HighWatermark | Self::LastStable => offsets.high_watermark,
            Self::LogEnd => offsets.log_end,
        }
    }
}

/// How much one read returns, and how long it waits for that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchLimits {
    /// Bytes of stored batches to return, at most. The last batch may exceed it, so that there is at least one.
    pub max_bytes: usize,
    /// Bytes of stored batches to wait for, in all partitions together.
    pub min_bytes: usize,
    /// The time to wait for them.
    pub max_wait: Duration,
    /// The number of offsets that the caller uses in each partition. Later batches are left out, unless these offsets
    /// have none.
    pub max_offsets: Option<u64>,
}

/// Stored batches of one partition, and the partition's offsets when they were read. `T` is [`Bytes`], or
/// [`FileRanges`](super::FileRanges) to send with `sendfile`.
#[derive(Debug, Clone)]
pub struct Fetched<T = Bytes> {
    /// The partition.
    pub partition: TopicPartition,
    /// The offset from which it was read. The first batch may begin before it.
    pub start: Offset,
    /// Whole batches, back to back. In memory they count as bytes in flight until the last clone is dropped.
    pub batches: T,
    /// Whether this node has checked the CRCs of the batches.
    pub is_verified: bool,
    /// The offset that follows the last batch.
    pub next_offset: Offset,
    /// Records below it can be read.
    pub high_watermark: Offset,
    /// Whether all acknowledged records are below the high watermark. A new leader with too few replicas may not know
    /// that.
    pub is_end_known: bool,
    /// The earliest offset that the log holds.
    pub log_start: Offset,
    /// The epoch of the partition's leader.
    pub leader_epoch: LeaderEpoch,
}

impl<T> Fetched<T> {
    /// Whether a reader at `next` has all records that were acknowledged before this read.
    pub fn is_caught_up(&self, next: Offset) -> bool {
        self.is_end_known && next >= self.high_watermark
    }
}

/// An error of [`Subscription::next`](super::Subscription::next). No position has moved.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{error}")]
pub struct FetchError {
    /// The partition that could not be read. The subscription leaves it out until it changes, or until
    /// [`Subscription::seek`](super::Subscription::seek). `None` if the reason is the node: it is stopping
    /// ([`Error::Draining`]) or has no memory left ([`Error::Overloaded`]).
    pub partition: Option<TopicPartition>,
    /// The reason.
    pub error: Error,
}

impl FetchError {
    pub(super) fn of(partition: &Log, error: Error) -> Self {
        Self { partition: Some(partition.id().clone()), error }
    }
}

impl From<FetchError> for Error {
    fn from(error: FetchError) -> Self {
        error.error
    }
}
