//! The metadata that brokers read: an immutable image, which each change replaces.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_types::cluster_config::ControllerConfig;
use tidegate_types::group_config::{GroupConfig, ShareConfig};
use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{
    ClusterId, Encoding, GroupId, NodeId, PartitionIndex, Timestamp, TopicConfig, TopicId, TopicName, cluster_config,
};

pub use super::growth::{EarlierCount, Growth};
use super::history::{RetiredNames, TopicHistory};
pub use super::node::{KafkaAddress, Node, NodeProcess, NodeState, Roles};
pub use super::partition::{PartitionMove, PartitionState};
pub use super::partition_list::PartitionList;
pub use super::producers::{BoundEpochs, Producer, Producers};
pub use super::producers::{owner_and_name, stored_name};
use super::queue::{PARTITIONS_PER_QUEUE, QUEUES_MAX, QueueDefinition};
pub use super::secret::ClusterSecret;
use crate::error::KeyError;
use crate::security::principal::Principal;
use crate::security::{Accounts, AuditOutbox};
use crate::user_limit::user_limit;

/// A snapshot of the cluster's metadata, with its position in the metadata log (the HTTP header `Metadata-Version`).
#[derive(Debug, Clone, Default, PartialEq)]
pub struct VersionedImage {
    /// The index of the last entry that was applied.
    pub version: u64,
    pub image: Arc<MetadataImage>,
    /// The sum of the hashes of the image's stored records. It is not keyed, so show only [`Self::hash`] to others.
    pub record_sum: u64,
}

impl VersionedImage {
    /// A hash of all metadata, which nodes compare to detect divergence; `None` until the first start has finished.
    pub fn hash(&self) -> Option<String> {
        self.image.secret.map(|secret| secret.hash_of_metadata(self.record_sum))
    }
}

/// All metadata of the cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MetadataImage {
    /// The id of the cluster. `None` only until the first start has finished.
    pub cluster_id: Option<ClusterId>,
    /// The random key with which the nodes hash producer ids. `None` only until the first start has finished.
    pub secret: Option<ClusterSecret>,
    /// The [cluster version](super::version). 0 only until the first start has finished.
    pub cluster_version: u8,
    /// The configs of the cluster, by the names of [`cluster_config`]. `None` until the first start has stored them.
    pub config: Option<BTreeMap<String, String>>,
    /// The defaults that the cluster's configs set for topics, by the names of topic configs.
    pub topic_defaults: BTreeMap<String, String>,
    /// The configs that are set on groups, by the name of the group.
    pub group_configs: Arc<BTreeMap<String, BTreeMap<String, String>>>,
    /// The configs of the controller and of replication.
    pub controller_config: ControllerConfig,
    /// The reassignments in progress and the latest that have ended, by id.
    pub reassignments: BTreeMap<u64, Reassignment>,
    /// The ids of the most recently deleted topics, oldest first. A node that was down during a deletion uses this list
    /// to remove the topic's directories.
    pub deleted_topics: VecDeque<TopicId>,
    /// The last leader epochs of deleted topics, so that a new topic with the same name can start in a higher epoch.
    pub retired_names: Arc<RetiredNames>,
    /// Nodes by id.
    pub nodes: BTreeMap<NodeId, Node>,
    /// Topics by name.
    pub topics: BTreeMap<TopicName, Arc<Topic>>,
    /// The names of the topics by their [`Topic::public_id`].
    pub public_ids: Arc<BTreeMap<TopicId, TopicName>>,
    /// The producer ids that the cluster has assigned, and the registered producer names with their ids.
    pub producers: Producers,
    /// Audit events for account changes that have not been written to the audit topic yet.
    pub audit_outbox: AuditOutbox,
    /// Users, tokens, ACLs and quotas.
    pub accounts: Arc<Accounts>,
    /// Queues by name.
    pub queues: Arc<BTreeMap<GroupId, Arc<QueueDefinition>>>,
}

impl MetadataImage {
    /// An in-sync replica in `rack`: the leader if it is in that rack, otherwise the first follower that is.
    pub fn replica_in(&self, partition: &PartitionState, rack: &str) -> Option<NodeId> {
        let is_in_rack = |node: &&NodeId| self.nodes.get(node).is_some_and(|node| node.rack.as_deref() == Some(rack));
        partition.leader.iter().chain(&partition.in_sync).find(is_in_rack).copied()
    }

    /// The number of partitions for a new topic that does not specify it.
    pub fn default_partitions(&self) -> u32 {
        self.config.as_ref().map_or(1, cluster_config::partitions)
    }

    /// The time until a group without members is deleted.
    pub fn offsets_retention(&self) -> Duration {
        cluster_config::offsets_retention(self.config.as_ref())
    }

    /// The maximum transaction timeout that a client may request.
    pub fn transaction_timeout_max(&self) -> Duration {
        cluster_config::transaction_timeout_max(self.config.as_ref())
    }

    /// The configs of a group, which need not exist.
    pub fn group_config(&self, group: &GroupId) -> GroupConfig {
        GroupConfig::of(self.group_configs.get(group.as_str()), self.config.as_ref())
    }

    /// The configs of a share group, which need not exist.
    pub fn share_config(&self, group: &GroupId) -> ShareConfig {
        ShareConfig::of(self.group_configs.get(group.as_str()), self.config.as_ref())
    }

    /// Returns `(used, limit)` for the queues of the user `owner`. Both are weighted: each queue counts as 1, plus 1
    /// for every 256 partitions that it reads.
    ///
    /// The limit is three quarters of the part of `QUEUES_MAX` that other users are not using. If `owner` is `None`,
    /// the limit is all of that part.
    pub fn queue_usage(&self, owner: Option<&Principal>) -> (usize, usize) {
        let own = self.queues.values().filter(|queue| queue.owner.as_ref() == owner);
        let held = own.map(|queue| self.queue_weight(queue)).sum();
        let free = QUEUES_MAX.saturating_sub(self.queues.values().map(|queue| self.queue_weight(queue)).sum());
        (held, if owner.is_some() { user_limit(held, free) } else { held + free })
    }

    /// How much a queue counts against `QUEUES_MAX`: 1, plus 1 for every full 256 partitions that it reads. A queue
    /// that reads 600 partitions counts as 3.
    pub fn queue_weight(&self, queue: &QueueDefinition) -> usize {
        let topics = queue.settings.topics.iter().filter_map(|name| self.topic(name.as_str()));
        1 + topics.map(|topic| topic.partitions.len()).sum::<usize>() / PARTITIONS_PER_QUEUE
    }

    /// A reassignment's replication throttle for each receiving node, in bytes per second.
    pub fn throttle_of(&self, reassignment: u64) -> Option<u64> {
        let own = self.reassignments.get(&reassignment)?.throttle;
        own.or_else(|| cluster_config::reassignment_throttle(self.config.as_ref()))
    }

    /// Finds a topic by its name.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// Finds a topic by its [`Topic::public_id`].
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(self.public_ids.get(&id)?)
    }

    /// The `value.encoding` of a topic; the default if the topic does not exist.
    pub fn value_encoding(&self, topic: &TopicName) -> Encoding {
        self.topics.get(topic).map(|topic| topic.config.value_encoding).unwrap_or_default()
    }

    /// Whether this image shares all its topics with `other`, which means that no topic changed between the two.
    pub fn has_topics_of(&self, other: &Self) -> bool {
        self.topics.values().map(Arc::as_ptr).eq(other.topics.values().map(Arc::as_ptr))
    }

    /// All partitions with their topics.
    pub fn partitions(&self) -> impl Iterator<Item = (&Topic, PartitionIndex, &PartitionState)> {
        self.topics.values().flat_map(|topic| {
            (0..).zip(&topic.partitions).map(|(n, state)| (&**topic, PartitionIndex::new(n), &**state))
        })
    }

    /// The nodes that store partitions.
    pub fn brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|node| node.roles().broker)
    }

    /// The replication factor of a topic that is created without one: the smaller of 3 and the number of brokers.
    pub fn default_replication_factor(&self) -> u16 {
        u16::try_from(self.brokers().count()).unwrap_or(u16::MAX).clamp(1, 3)
    }

    /// The topics with fewer replicas than the default. Internal topics are omitted, because the cluster adds replicas
    /// to them itself.
    pub fn topics_below_default_replication(&self) -> impl Iterator<Item = &Arc<Topic>> {
        let default = self.default_replication_factor();
        self.topics.values().filter(move |topic| topic.replication_factor < default && !topic.name.is_internal())
    }

    /// The partitions whose replicas could be spread over more racks than they are now. Each broker that has no rack is
    /// counted as a separate rack.
    pub fn partitions_lacking_racks(&self) -> impl Iterator<Item = (&Topic, PartitionIndex)> {
        let rack_of = |node: &NodeId| self.nodes.get(node).and_then(|node| node.rack.as_deref()).ok_or(*node);
        let racks: BTreeSet<_> =
            self.brokers().filter(|node| !node.is_drained).map(|node| rack_of(&node.node_id)).collect();
        let lacks_racks = move |replicas: &[NodeId]| {
            replicas.iter().map(rack_of).collect::<BTreeSet<_>>().len() < replicas.len().min(racks.len())
        };
        self.partitions()
            .filter(move |(.., state)| lacks_racks(&state.replicas))
            .map(|(topic, index, _)| (topic, index))
    }

    /// The highest cluster version that the programs of all nodes support.
    pub fn highest_common_version(&self) -> u8 {
        self.nodes.values().map(|node| node.versions().max).min().unwrap_or(0).max(self.cluster_version)
    }

    /// The metadata index at which a node came online ([`Node::since`]); `None` if it is not online.
    pub fn online_since(&self, node_id: NodeId) -> Option<u64> {
        self.nodes.get(&node_id).filter(|node| node.state == NodeState::Online).map(|node| node.since)
    }
}

/// A request to move partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    /// The number of partitions in the reassignment.
    pub partition_count: usize,
    /// The replication throttle for each receiving node, in bytes per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttle: Option<u64>,
    /// Whether the reassignment was cancelled before all its partitions were moved.
    #[serde(default)]
    pub is_cancelled: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Topic {
    /// The internal id, which identifies the topic's logs. It is never reused, not even by a restored topic.
    pub id: TopicId,
    pub name: TopicName,
    /// The partitions, by index. Versions of a topic share the partitions that have not changed between them.
    pub partitions: PartitionList,
    /// The number of replicas that each partition should have.
    pub replication_factor: u16,
    /// The configs that are set on the topic itself, as text.
    pub overrides: BTreeMap<String, String>,
    /// All configs, typed: the topic's own values, else those of the cluster, else the defaults.
    pub config: TopicConfig,
    pub created_at: Timestamp,
    /// The partition counts that the topic had before partitions were added, so that a retried produce request is
    /// routed like its first attempt.
    pub growth: Growth,
    /// Records which tombstones compaction has removed from this topic, and from which backups the topic was restored.
    /// A reader's cursor is checked against this history, to tell the reader if it has missed deletions or records.
    pub history: Arc<TopicHistory>,
    /// The user that created the topic; `None` if the cluster has no accounts.
    pub owner: Option<Principal>,
}

impl Topic {
    /// The topic id that clients see. It is the internal `id`, except for a restored topic that has kept the id from
    /// its backup.
    pub fn public_id(&self) -> TopicId {
        self.history.kept_id.unwrap_or(self.id)
    }

    /// The generation of the topic's key index; `None` if it has no index.
    pub fn key_index_generation(&self) -> Option<u32> {
        (self.config.key_index != KeyIndexMode::None).then_some(self.history.key_index.generation)
    }

    /// Whether the topic's replicas may have the files of a key index.
    pub fn has_had_key_index(&self) -> bool {
        self.history.key_index.generation > 0
    }

    /// Checks that the topic has a key index, and that the index has all records of each key.
    ///
    /// # Errors
    /// [`KeyError`].
    pub fn check_key_index(&self) -> Result<(), KeyError> {
        self.key_index_generation().ok_or(KeyError::NoIndex)?;
        let unchecked = &self.history.key_index.unchecked;
        match unchecked.iter().find_map(|(partition, misplaced)| Some((*partition, (*misplaced)?))) {
            Some((partition, offset)) => Err(KeyError::Misplaced { partition, offset }),
            None if unchecked.is_empty() => Ok(()),
            None => Err(KeyError::Building),
        }
    }

    /// The number of partitions.
    pub fn partition_count(&self) -> u32 {
        u32::try_from(self.partitions.len()).unwrap_or(u32::MAX)
    }

    /// The state of one partition; `None` if there is no such partition.
    pub fn partition(&self, partition: PartitionIndex) -> Option<&PartitionState> {
        self.partitions.get(usize::try_from(partition.get()).ok()?).map(Arc::as_ref)
    }

    /// The names of all partitions, in their order.
    pub fn partition_names(&self) -> impl Iterator<Item = tidegate_types::TopicPartition> {
        (0..self.partition_count()).map(|index| tidegate_types::TopicPartition {
            topic: self.name.clone(),
            partition: PartitionIndex::new(index),
        })
    }
}
