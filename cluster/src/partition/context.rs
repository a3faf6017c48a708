//! What a partition's handle and its log task share: the node-wide services and settings, and the topic's config.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard};
use tidegate_model::metadata::image::VersionedImage;
use tidegate_storage::DiskPool;
use tidegate_types::{Clock, TopicConfig};
use tokio::sync::{Notify, watch};

use super::counts::Counts;
use super::replication::in_sync::Proposals;
use super::replication::link::Links;
use crate::idempotence::MemoryLimit;
use crate::limits::{Limit, NodeLimits};

/// The node-wide services and settings that a partition uses.
#[derive(Debug, Clone)]
pub(crate) struct PartitionContext {
    pub(crate) disk: Arc<DiskPool>,
    pub(crate) clock: Arc<dyn Clock>,
    /// A producer's state is dropped after this long without a write.
    pub(crate) producer_expiration: Duration,
    /// The pause between two attempts to repair a log after a disk error.
    pub(crate) repair_backoff: Duration,
    /// The node-wide memory limit for producer state and idempotency keys.
    pub(crate) memory: Arc<MemoryLimit>,
    pub(crate) metadata: watch::Receiver<VersionedImage>,
    pub(crate) counts: Counts,
    /// Counts the unfinished appends of all partitions. It is only a counter, and never rejects an append.
    pub(crate) appends: Limit,
    /// The replication sessions with the leaders of the partitions that this node follows.
    pub(crate) links: Arc<Links>,
    /// The proposed changes of in-sync replicas that have yet to be sent to the controller.
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) limits: Arc<NodeLimits>,
    /// A separate queue for in-sync followers that wait to delete the records below their leader's log start offset.
    /// These deletions are urgent, because a waiting follower does not fetch, and so delays producers.
    pub(crate) urgent_trims: Limit,
    /// A counter that rises when a replica on this node becomes leader or follower. It wakes the tasks that wait for
    /// such a role change.
    pub(crate) role_changes: watch::Sender<u64>,
}

/// The topic's config for one partition. It takes less than half the memory of a watch channel.
#[derive(Debug)]
pub(super) struct SharedConfig {
    config: RwLock<TopicConfig>,
    /// Wakes the log task.
    pub(super) changed: Notify,
}

impl SharedConfig {
    pub(super) fn new(config: TopicConfig) -> Self {
        Self { config: RwLock::new(config), changed: Notify::new() }
    }

    pub(super) fn borrow(&self) -> RwLockReadGuard<'_, TopicConfig> {
        self.config.read()
    }

    pub(super) fn set(&self, config: TopicConfig) {
        *self.config.write() = config;
        self.changed.notify_one();
    }
}
