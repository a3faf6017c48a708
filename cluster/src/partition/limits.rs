//! The resource limits of one partition. They are created at their first use, because most replicas of a large node are
//! idle or are followers.

use tidegate_types::Limits;

use crate::limits::{Limit, LimitKind};

/// The maximum number and total size of the appends that are queued for a partition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueueSize {
    requests: usize,
    bytes: usize,
}

impl From<&Limits> for QueueSize {
    fn from(limits: &Limits) -> Self {
        Self { requests: limits.partition_in_flight_requests, bytes: limits.partition_in_flight_bytes }
    }
}

#[derive(Debug)]
pub(super) struct QueueLimits {
    pub(super) requests: Limit,
    pub(super) bytes: Limit,
}

impl QueueLimits {
    fn new(size: QueueSize) -> Self {
        Self {
            requests: Limit::new(LimitKind::PartitionRequests, size.requests),
            bytes: Limit::new(LimitKind::PartitionBytes, size.bytes),
        }
    }
}

/// The maximum number of deletions per partition that wait for `file.delete.delay.ms`. Further files are deleted
/// immediately, which is safe because the delay only gives operators time to inspect them.
const DELAYED_MAX: usize = 64;

#[derive(Debug)]
pub(crate) struct PartitionLimits {
    /// The append queue's limits for clients whose appends are rejected when it is full, such as HTTP clients.
    pub(super) queue: QueueLimits,
    /// The append queue's limits for Kafka clients, whose appends wait when it is full. They are separate from `queue`,
    /// so that neither kind of client can starve the other.
    pub(super) in_order_queue: QueueLimits,
    /// Lets only one deletion of old records, or one compaction, change the list of segments at a time.
    pub(super) segments: Limit,
    /// The limit on queued transaction markers. It is separate, so that a partition whose append queue is full can
    /// still end its transactions.
    pub(super) markers: Limit,
    pub(super) delayed_removals: Limit,
}

impl PartitionLimits {
    pub(crate) fn new(size: QueueSize) -> Self {
        Self {
            queue: QueueLimits::new(size),
            in_order_queue: QueueLimits::new(size),
            segments: Limit::new(LimitKind::Segments, 1),
            markers: Limit::new(LimitKind::Markers, size.requests),
            delayed_removals: Limit::new(LimitKind::DelayedRemovals, DELAYED_MAX),
        }
    }

    pub(crate) fn all(&self) -> [&Limit; 7] {
        let Self { queue, in_order_queue, segments, markers, delayed_removals } = self;
        [
            &queue.requests,
            &queue.bytes,
            &in_order_queue.requests,
            &in_order_queue.bytes,
            markers,
            segments,
            delayed_removals,
        ]
    }
}
