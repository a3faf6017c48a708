//! The registry in which requests look up this node's open partitions.
//!
//! Readers look partitions up in a map that is replaced as a whole. Only one task at a time changes the map.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::command::PartitionId;
use tidegate_model::metadata::image::{Topic, VersionedImage};
use tidegate_storage::io::DiskSpace;
use tidegate_storage::{DiskPool, Store};
use tidegate_types::{Clock, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId};
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::removal::Deletions;
use super::session::FetchSessions;
use crate::faults::Faults;
use crate::idempotence::MemoryLimit;
use crate::limits::{Limit, LimitKind, NodeLimits};
use crate::node::config::BrokerConfig;
use crate::partition::replication::link::Links;
use crate::partition::{Counts, KeyIndexing, Partition, PartitionContext, Proposals, SyncPacing};
use crate::peer::Transport;
use crate::peer::message::NodeIdentity;

/// The registry's entry for a replica on this node: the open partition, or the error from opening it.
#[derive(Debug, Clone)]
pub(super) enum Slot {
    Open(Arc<Partition>),
    /// The log could not be opened. Requests for the partition get this error until the log is opened successfully.
    Failed(Error),
}

impl Slot {
    pub(super) fn partition(&self) -> Option<&Arc<Partition>> {
        match self {
            Self::Open(partition) => Some(partition),
            Self::Failed(_) => None,
        }
    }

    pub(super) fn error(&self) -> Option<&Error> {
        match self {
            Self::Open(_) => None,
            Self::Failed(error) => Some(error),
        }
    }
}

pub(super) type Slots = HashMap<PartitionIndex, Slot>;

/// Replicas of one topic that are about to be added to the registry or were just removed from it. Also holds the topic
/// metadata that was last applied to these replicas.
#[derive(Debug)]
pub(super) struct TopicSlots {
    pub(super) topic: Arc<Topic>,
    pub(super) slots: Slots,
}

#[derive(Debug)]
pub(super) struct OpenTopic {
    pub(super) topic: Arc<Topic>,
    pub(super) slots: Slots,
    /// Whether `slots` contains exactly the replicas that the metadata assigns to this node.
    pub(super) is_reconciled: bool,
    pub(super) counts: Counts,
    /// The number of records without a key that have been assigned a partition. The count is used to spread such
    /// records over the partitions.
    pub(super) keyless_records: AtomicU32,
}

pub(super) type OpenTopics = HashMap<TopicId, Arc<OpenTopic>>;

/// How many records without a key go to one partition before the next is chosen: enough to fill a batch, but few enough
/// to spread the load.
const STICKY_RECORDS: u32 = 256;

/// Idle partitions drop expired producer state at this interval.
const IDLE_PRODUCER_CHECK: Duration = Duration::from_secs(60);

/// Retention holds: for each partition of a topic, the first offset that a queue still needs, if any.
pub(crate) type Holds = BTreeMap<PartitionIndex, Offset>;
pub(crate) type AskHolds = Box<dyn Fn(Arc<Topic>) -> BoxFuture<'static, Holds> + Send + Sync>;
/// Is called with a partition and its next log start offset.
pub(crate) type AnnounceLoss = Box<dyn Fn(PartitionRef, Offset) -> BoxFuture<'static, ()> + Send + Sync>;

pub(super) struct Callback<F>(pub(super) F);

impl<F> fmt::Debug for Callback<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Callback")
    }
}

/// The open partitions and everything that their maintenance needs.
#[derive(Debug)]
pub(crate) struct PartitionRegistry {
    pub(super) config: BrokerConfig,
    pub(super) store: Arc<Store>,
    pub(super) metadata: watch::Receiver<VersionedImage>,
    pub(super) context: PartitionContext,
    pub(super) faults: Arc<Faults>,
    pub(super) topics: ArcSwap<OpenTopics>,
    /// Held while logs are opened or closed. A task that also needs the `deleted` lock must take this lock first.
    pub(super) changing: Mutex<()>,
    /// Held from reading the offsets for a checkpoint until they are saved.
    pub(super) writing_checkpoint: Mutex<()>,
    /// The deleted topics whose logs are still open. This lock also guards replacing the `topics` map, and is never
    /// held during I/O.
    pub(super) deleted: Mutex<Vec<TopicSlots>>,
    /// Held while the files of moved replicas are removed.
    pub(super) removing: Arc<Mutex<()>>,
    pub(crate) deletions: Deletions,
    /// The latest metadata version whose leadership changes have been sent to the open partitions.
    pub(super) assigned: watch::Sender<u64>,
    /// The latest metadata version for which this node has opened new logs and closed removed ones. Watchers are also
    /// notified when replicas are added to the registry.
    pub(super) version: watch::Sender<u64>,
    /// The number of partitions that remain to be opened during startup.
    pub(super) unopened: AtomicUsize,
    /// The number of replicas that this node is creating, by hosting node and topic owner. They count against the
    /// partition limits although the metadata may not list them yet.
    pub(super) planned:
        parking_lot::Mutex<BTreeMap<(NodeId, Option<tidegate_model::security::principal::Principal>), usize>>,
    /// The callback with which retention asks the queues which records they still need.
    pub(super) holders: OnceLock<Callback<AskHolds>>,
    /// The callback that retention calls before it deletes records that a queue still needs.
    pub(super) announce_loss: OnceLock<Callback<AnnounceLoss>>,
    /// The replication sessions of the nodes that follow partitions led by this node.
    pub(super) sessions: FetchSessions,
    /// The leader epoch in which each damaged replica was closed. The entry is kept until an empty log replaces it.
    pub(super) closed_in: parking_lot::Mutex<BTreeMap<PartitionId, LeaderEpoch>>,
    /// The partitions that were found at startup to have lost records. `None` once they are reported to the controller.
    lost: parking_lot::Mutex<Option<Vec<PartitionId>>>,
    /// Whether the files of damaged replicas may be on the disk.
    pub(super) has_damaged_files: AtomicBool,
    pub(super) disk_space: parking_lot::Mutex<Option<DiskSpace>>,
    /// Ends the background tasks.
    pub(super) stopped: CancellationToken,
    pub(super) background: TaskTracker,
}

impl PartitionRegistry {
    /// Creates the registry without partitions. [`PartitionRegistry::start`] opens them.
    ///
    /// # Errors
    /// An I/O error if the disk threads cannot be started.
    pub(crate) fn new(
        config: BrokerConfig,
        store: Arc<Store>,
        clock: Arc<dyn Clock>,
        metadata: watch::Receiver<VersionedImage>,
        transport: Arc<dyn Transport>,
    ) -> Result<Arc<Self>, Error> {
        let counts = Counts::new();
        let appends = Limit::new(LimitKind::Appends, usize::MAX);
        let cores = std::thread::available_parallelism()
            .ok()
            .and_then(|cores| cores.try_into().ok())
            .unwrap_or(NonZeroU32::MIN);
        let pacing = SyncPacing { counts: counts.clone(), appends: appends.clone(), cores };
        let disk = DiskPool::new(config.disk_threads, pacing).map_err(|source| tidegate_storage::Error::Io {
            action: "start disk threads for",
            path: store.root().to_owned(),
            source,
        })?;
        let limits = Arc::new(NodeLimits::new(&config.limits, cores.get() as usize));
        let node = NodeIdentity { node_id: config.node_id, store_id: store.identity().directory_id };
        let context = PartitionContext {
            disk: Arc::new(disk),
            clock: Arc::clone(&clock),
            producer_expiration: config.producer_expiration,
            repair_backoff: config.repair_backoff,
            memory: MemoryLimit::new(config.idempotency_memory, IDLE_PRODUCER_CHECK),
            metadata: metadata.clone(),
            counts,
            appends,
            links: Links::new(transport, node, metadata.clone(), config.limits.replication_bytes),
            proposals: Arc::default(),
            urgent_trims: limits.of(LimitKind::Trims).sub_limit(),
            limits,
            queue_size: (&config.limits).into(),
            role_changes: watch::Sender::new(0),
            key_indexing: KeyIndexing::new(config.key_index_memory, &config.limits),
        };
        Ok(Arc::new(Self {
            config,
            store,
            metadata,
            context,
            faults: Faults::new(clock),
            topics: ArcSwap::default(),
            changing: Mutex::new(()),
            writing_checkpoint: Mutex::new(()),
            deleted: Mutex::default(),
            removing: Arc::default(),
            deletions: Deletions::default(),
            assigned: watch::channel(0).0,
            version: watch::channel(0).0,
            unopened: AtomicUsize::new(0),
            planned: parking_lot::Mutex::default(),
            holders: OnceLock::new(),
            announce_loss: OnceLock::new(),
            sessions: FetchSessions::default(),
            closed_in: parking_lot::Mutex::default(),
            lost: parking_lot::Mutex::new(Some(Vec::new())),
            has_damaged_files: AtomicBool::new(true),
            disk_space: parking_lot::Mutex::default(),
            stopped: CancellationToken::new(),
            background: TaskTracker::new(),
        }))
    }

    /// This node's health problems, such as failed logs or a full disk.
    pub(crate) fn faults(&self) -> &Arc<Faults> {
        &self.faults
    }

    /// This node's limits on memory, files and threads.
    pub(crate) fn limits(&self) -> &NodeLimits {
        &self.context.limits
    }

    /// Finds an open partition that this node leads according to both the metadata and the replica's own state. Both
    /// are checked because a replaced leader steps down late during a leadership transfer or a disk stall.
    ///
    /// # Errors
    /// [`Error::PartitionNotFound`], [`Error::NotLeader`], [`Error::LeaderUnavailable`], or why the partition could not
    /// be opened.
    pub(crate) fn leading(&self, topic: &Topic, partition: PartitionIndex) -> Result<Arc<Partition>, Error> {
        let Some(state) = topic.partition(partition) else {
            return Err(Error::PartitionNotFound {
                topic: topic.name.clone(),
                partition,
                partitions: topic.partition_count(),
            });
        };
        match state.leader {
            Some(leader) if leader == self.config.node_id => self.get(topic.id, partition),
            Some(leader) => Err(Error::NotLeader { leader }),
            None => Err(Error::LeaderUnavailable),
        }
    }

    /// Finds an open replica that is acting as leader, without checking the metadata. Requests use
    /// [`PartitionRegistry::leading`] instead.
    ///
    /// # Errors
    /// The reason why the partition could not be opened, or [`Error::LeaderUnavailable`] if it is not open yet, or does
    /// not lead yet.
    pub(crate) fn get(&self, topic: TopicId, partition: PartitionIndex) -> Result<Arc<Partition>, Error> {
        match self.topics.load().get(&topic).and_then(|open| open.slots.get(&partition)) {
            Some(Slot::Open(partition)) if partition.offsets().is_serving() => Ok(Arc::clone(partition)),
            Some(Slot::Open(_)) | None => Err(Error::LeaderUnavailable),
            Some(Slot::Failed(error)) => Err(error.clone()),
        }
    }

    /// Finds this node's open replica of a partition, whether it is the leader or a follower.
    pub(crate) fn replica(&self, topic: TopicId, partition: PartitionIndex) -> Option<Arc<Partition>> {
        self.topics.load().get(&topic)?.slots.get(&partition)?.partition().cloned()
    }

    /// The replication links to other nodes.
    pub(crate) fn links(&self) -> &Links {
        &self.context.links
    }

    /// Chooses the partition for the next record without a key, preferring partitions that have a leader.
    pub(crate) fn sticky(&self, topic: &Topic) -> PartitionIndex {
        let topics = self.topics.load();
        let count = topics.get(&topic.id).map_or(0, |open| open.keyless_records.fetch_add(1, Ordering::Relaxed));
        let partition_count = topic.partition_count().max(1);
        let nth = |n: u32| PartitionIndex::new((count / STICKY_RECORDS + n) % partition_count);
        let has_leader =
            |partition: &PartitionIndex| topic.partition(*partition).is_some_and(|state| state.leader.is_some());
        (0..partition_count).map(nth).find(has_leader).unwrap_or(nth(0))
    }

    /// Waits until this node has opened and closed its logs to match metadata `version` or a later version.
    pub(crate) async fn wait_for_version(&self, version: u64) {
        // This cannot fail, because the sender is owned by `self`.
        let _ = self.version.subscribe().wait_for(|current| *current >= version).await;
    }

    /// Updates the topic's traffic metrics with the number of records and bytes that were sent to a reader. They are
    /// counted even if this node has no replica of the topic.
    pub(crate) fn count_read(&self, topic: TopicId, records: u64, bytes: u64) {
        if let Some(open) = self.topics.load().get(&topic) {
            open.counts.read(records, bytes);
        }
    }

    /// Calls `describe` for each topic, oldest first, with the topic's traffic counters and open partitions.
    pub(crate) fn map_topics<T>(&self, describe: impl Fn(&Topic, &Counts, Vec<&Arc<Partition>>) -> T) -> Vec<T> {
        let topics = self.topics.load();
        let mut by_age = Vec::from_iter(topics.values());
        by_age.sort_unstable_by_key(|open| (open.topic.created_at, open.topic.id.get()));
        let described = by_age
            .into_iter()
            .map(|open| describe(&open.topic, &open.counts, open.slots.values().filter_map(Slot::partition).collect()));
        described.collect()
    }

    /// All open partitions with their topics.
    pub(crate) fn all_open(&self) -> Vec<(Arc<Topic>, Arc<Partition>)> {
        let topics = self.topics.load();
        let slots = topics.values().flat_map(|open| open.slots.values().map(|slot| (&open.topic, slot)));
        slots.filter_map(|(topic, slot)| Some((Arc::clone(topic), Arc::clone(slot.partition()?)))).collect()
    }

    /// The error of a partition of `topic` that could not be opened, if there is one.
    pub(crate) fn first_failure(&self, topic: &Topic) -> Option<Error> {
        self.topics.load().get(&topic.id)?.slots.values().find_map(|slot| slot.error().cloned())
    }

    /// The partitions that could not be opened.
    pub(crate) fn failed(&self) -> Vec<PartitionId> {
        let topics = self.topics.load();
        let slots = topics.iter().flat_map(|(id, open)| open.slots.iter().map(|(index, slot)| (*id, *index, slot)));
        slots.filter(|(.., slot)| slot.error().is_some()).map(|(id, index, _)| (id, index)).collect()
    }

    /// The partitions that were found at startup to have lost records that were readable before. `None` once these
    /// partitions have been reported to the controller.
    pub(crate) fn unreported_losses(&self) -> parking_lot::MutexGuard<'_, Option<Vec<PartitionId>>> {
        self.lost.lock()
    }

    /// The proposed changes of in-sync replicas that have yet to be sent to the controller.
    pub(crate) fn proposals(&self) -> &Proposals {
        &self.context.proposals
    }
}
