//! What the partitions of a node share.

use std::sync::Arc;
use std::time::Duration;

use tidegate_model::metadata::image::VersionedImage;
use tidegate_storage::DiskPool;
use tidegate_types::Clock;
use tokio::sync::watch;

use super::counts::Counts;
use super::replication::in_sync::Proposals;
use super::replication::link::Links;
use crate::idempotence::MemoryLimit;
use crate::limits::{Limit, NodeLimits};

/// What a partition uses of its node.
#[derive(Debug, Clone)]
pub(crate) struct PartitionContext {
    pub(crate) disk: Arc<DiskPool>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Producers are forgotten after so long without a write.
    pub(crate) producer_expiration: Duration,
    /// The pause between two attempts to repair a log after a disk error.
    pub(crate) repair_backoff: Duration,
    /// The limit on the memory for producers and keys.
    pub(crate) memory: Arc<MemoryLimit>,
    pub(crate) metadata: watch::Receiver<VersionedImage>,
    pub(crate) counts: Counts,
    /// Counts the appends that the partitions have not answered yet. It has no limit.
    pub(crate) appends: Limit,
    /// The sessions with the leaders of the partitions that this node follows.
    pub(crate) links: Arc<Links>,
    /// The changes of in-sync replicas that wait for the controller.
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) limits: Arc<NodeLimits>,
    /// The share of the trims for followers that are in sync. Their fetches wait for a trim, and so do producers.
    pub(crate) urgent_trims: Limit,
    /// Counts the changes of roles on this node, and wakes up those who wait for one.
    pub(crate) role_changes: watch::Sender<u64>,
}
