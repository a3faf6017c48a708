//! The parameters, results and errors of a read from a subscription.

use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_storage::Isolation;
use tidegate_types::{LeaderEpoch, Offset, TopicPartition};

use crate::forward::Log;
use crate::partition::PartitionOffsets;

/// The offset up to which a reader may read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ReadBound {
    /// All acknowledged records, including those in open and aborted transactions.
    HighWatermark,
    /// The records before the first open transaction, except those of aborted transactions. Transaction markers may be
    /// left out.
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

    /// The offset after the last batch that must be sent to a reader. Nothing between there and [`ReadBound::end`] is
    /// visible to the reader, so the reader can skip that range.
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

/// How much one read returns, and how long it waits for data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchLimits {
    /// The limit on the bytes of stored batches to return. The last batch may take the total over this limit, so that a
    /// read can always return at least one batch.
    pub max_bytes: usize,
    /// Bytes of stored batches to wait for, in all partitions together.
    pub min_bytes: usize,
    /// The maximum time to wait for `min_bytes`.
    pub max_wait: Duration,
    /// The maximum number of offsets that the caller wants from each partition, counted from the start of the read.
    /// Batches after this range of offsets are normally not returned. They are returned if the range contains no batch
    /// or contains a transaction marker, because the caller would otherwise get too few records.
    pub max_offsets: Option<u64>,
}

/// Stored batches of one partition, and the partition's offsets when they were read. `T` is [`Bytes`], or
/// [`FileRanges`](super::FileRanges) to send with `sendfile`.
#[derive(Debug, Clone)]
pub struct Fetched<T = Bytes> {
    pub partition: TopicPartition,
    /// The offset at which the read started. The first batch may start before it.
    pub start: Offset,
    /// The record batches that were read. If they are in memory, they count against the memory limit for responses
    /// until the last clone is dropped.
    pub batches: T,
    /// Whether this node has checked the CRCs of the batches.
    pub is_verified: bool,
    /// The offset for the next read. It skips markers and aborted records, so it can advance even without batches.
    pub next_offset: Offset,
    /// Records below this offset are acknowledged.
    pub high_watermark: Offset,
    /// No transaction is open below this offset.
    pub last_stable: Offset,
    /// The end of the batches that a `read_committed` reader must receive. The reader can skip from here to
    /// `last_stable`.
    pub batches_end: Offset,
    /// Which of the partition's end offsets limits this reader.
    pub bound: ReadBound,
    /// Whether the leader knows that every acknowledged record is below `high_watermark`. It is false on a new leader
    /// until its high watermark reaches the log end offset that it had when elected.
    pub is_end_known: bool,
    /// The earliest offset that the log holds.
    pub log_start: Offset,
    /// The epoch of the partition's leader.
    pub leader_epoch: LeaderEpoch,
}

impl<T> Fetched<T> {
    /// Whether a reader at `next` has received every record that was readable before this read.
    pub fn is_caught_up(&self, next: Offset) -> bool {
        self.is_end_known && next >= self.end()
    }

    /// The last stable offset; `None` while a new leader has not established its high watermark, because the previous
    /// leader may have reported a higher offset.
    pub fn known_last_stable(&self) -> Option<Offset> {
        self.is_end_known.then_some(self.last_stable)
    }

    /// The offset up to which this reader may read, such as the last stable offset for `read_committed`.
    pub fn end(&self) -> Offset {
        if self.bound == ReadBound::LastStable { self.batches_end } else { self.high_watermark }
    }
}

/// An error from [`Subscription::next`](super::Subscription::next). The failed read has not advanced any offset.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{error}")]
pub struct FetchError {
    /// The partition that could not be read. It is skipped until its offsets change or
    /// [`Subscription::seek`](super::Subscription::seek) is called.
    ///
    /// `None` if the whole node is stopping ([`Error::Draining`]) or is out of memory ([`Error::Overloaded`]).
    pub partition: Option<TopicPartition>,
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
