//! What a partition uses but does not own: the node-wide services and settings, and the topic's config.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_model::metadata::image::VersionedImage;
use tidegate_storage::DiskPool;
use tidegate_storage::keys::{KeyIndex, KeyIndexResources};
use tidegate_types::{Clock, Limits, TopicConfig, TopicName};
use tokio::sync::{Notify, watch};

use super::counts::Counts;
use super::limits::QueueSize;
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
    pub(crate) queue_size: QueueSize,
    /// A separate queue for in-sync followers that wait to delete the records below their leader's log start offset.
    /// These deletions are urgent, because a waiting follower does not fetch, and so delays producers.
    pub(crate) urgent_trims: Limit,
    /// A counter that rises when a replica on this node becomes leader or follower. It wakes the tasks that wait for
    /// such a role change.
    pub(crate) role_changes: watch::Sender<u64>,
    pub(crate) key_indexing: Arc<KeyIndexing>,
}

/// Connects the partitions with the task that maintains their key indexes.
#[derive(Debug)]
pub(crate) struct KeyIndexing {
    pub(crate) resources: Arc<KeyIndexResources>,
    /// Wakes the task.
    pub(crate) wanted: Arc<Notify>,
    /// Is notified when an index has been opened, has caught up a step, or has been flushed.
    pub(crate) progress: watch::Sender<()>,
    pub(crate) is_flushing: watch::Sender<bool>,
}

impl KeyIndexing {
    pub(crate) fn new(memory_bytes: usize, limits: &Limits) -> Arc<Self> {
        let wanted = Arc::new(Notify::new());
        let wake = Arc::clone(&wanted);
        let resources = KeyIndexResources::new(memory_bytes, limits.cached_files / 8, move || wake.notify_one());
        Arc::new(Self { resources, wanted, progress: watch::Sender::new(()), is_flushing: watch::Sender::new(false) })
    }

    /// Whether the leader of a partition with this index should delay its writes. Leaders wait only for a running
    /// flush, so an open transaction or a full disk makes an index fall behind, and does not stop the writes.
    pub(super) fn delays_writes(&self, index: &KeyIndex) -> bool {
        index.is_nearly_full() && *self.is_flushing.borrow()
    }

    /// Waits until the running flush, if any, has ended.
    pub(super) async fn until_flushed(&self) {
        let mut is_flushing = self.is_flushing.subscribe();
        if *is_flushing.borrow_and_update() {
            // This cannot fail, because the sender is owned by `self`.
            let _ = is_flushing.changed().await;
        }
    }
}

/// The topic's current config, for one partition.
#[derive(Debug)]
pub(super) struct SharedConfig(Mutex<Arc<TopicConfig>>);

impl SharedConfig {
    pub(super) fn new(config: Arc<TopicConfig>) -> Self {
        Self(Mutex::new(config))
    }

    pub(super) fn get(&self) -> Arc<TopicConfig> {
        Arc::clone(&self.0.lock())
    }

    pub(super) fn set(&self, config: Arc<TopicConfig>) {
        *self.0.lock() = config;
    }
}

/// What the partitions of one topic share if they are opened together.
#[derive(Debug, Clone)]
pub(crate) struct TopicContext {
    pub(super) context: Arc<PartitionContext>,
    pub(super) config: Arc<TopicConfig>,
}

impl PartitionContext {
    pub(crate) fn for_topic(&self, topic: &TopicName, config: &TopicConfig) -> TopicContext {
        let context = Self { counts: self.counts.of_topic(topic), ..self.clone() };
        TopicContext { context: Arc::new(context), config: Arc::new(config.clone()) }
    }
}
