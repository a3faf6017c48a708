//! What a subscription is asked for, and what it returns.

use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_storage::Isolation;
use tidegate_types::{LeaderEpoch, Offset, TopicPartition};

use crate::forward::Log;
use crate::partition::PartitionOffsets;

/// Up to where records are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ReadBound {
    /// Records that are acknowledged, also in open and aborted transactions.
    HighWatermark,
    /// Records below the first open transaction, without aborted ones. Markers may be left out.
    LastStable,
    /// All records that the leader has written, for followers and coordinators. They may be lost in a crash.
    LogEnd,
}

impl From<Isolation> for ReadBound {
    fn from(isolation: Isolation) -> Self {
        match isolation {
            Isolation::Committed => Self::LastStable,
            Isolation::Uncommitted => Self::HighWatermark,
        }
    }
}

impl ReadBound {
    pub(super) fn isolation(self) -> Isolation {
        if self == Self::LastStable { Isolation::Committed } else { Isolation::Uncommitted }
    }

    /// From here to [`ReadBound::end`], a reader needs no batch.
    pub(super) fn batches_end(self, offsets: PartitionOffsets) -> Offset {
        if self == Self::LastStable { offsets.batches_end } else { self.end(offsets) }
    }

    pub(super) fn end(self, offsets: PartitionOffsets) -> Offset {
        match self {
            Self::HighWatermark => offsets.high_watermark,
            Self::LastStable => offsets.last_stable,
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
    /// have none, or have a marker.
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
    /// The offset of the next read. It passes markers and aborted records, also if there are no batches.
    pub next_offset: Offset,
    /// Records below it are acknowledged.
    pub high_watermark: Offset,
    /// No transaction is open below this offset.
    pub last_stable: Offset,
    /// From this offset up to `last_stable`, a reader of committed records needs no batch.
    pub batches_end: Offset,
    /// Up to where the reader gets records.
    pub bound: ReadBound,
    /// Whether all acknowledged records are below the high watermark. A new leader with too few replicas may not know
    /// that.
    pub is_end_known: bool,
    /// The earliest offset that the log holds.
    pub log_start: Offset,
    /// The epoch of the partition's leader.
    pub leader_epoch: LeaderEpoch,
}

impl<T> Fetched<T> {
    /// Whether a reader at `next` has all records that it could get before this read.
    pub fn is_caught_up(&self, next: Offset) -> bool {
        self.is_end_known && next >= self.end()
    }

    /// The last stable offset, unless an earlier leader may have had a higher one.
    pub fn known_last_stable(&self) -> Option<Offset> {
        self.is_end_known.then_some(self.last_stable)
    }

    /// The reader can get no record from this offset on.
    pub fn end(&self) -> Offset {
        if self.bound == ReadBound::LastStable { self.batches_end } else { self.high_watermark }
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
