//! The stored form of the metadata. It has types of its own, so that a change of the image's types does not change the
//! bytes on disk.
//!
//! Each key of `storage::kv` has one record. A snapshot contains all of them. New fields get a default; fields are
//! never renamed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_model::metadata::election::ElectionState;
use tidegate_model::metadata::history::{RetiredNames, TopicHistory};
use tidegate_model::metadata::image::{
    ClusterSecret, Growth, KafkaAddress, MetadataImage, Node, NodeProcess, NodeState, PartitionMove, PartitionState,
    Producer, Reassignment, Topic,
};
use tidegate_model::metadata::queue::QueueDefinition;
use tidegate_model::security::entry::AccountRecord;
use tidegate_model::security::outbox::WaitingEvent;
use tidegate_model::security::principal::Principal;
use tidegate_types::{ClusterId, LeaderEpoch, NodeId, Timestamp, TopicConfig, TopicId, TopicName, topic_config};
use uuid::Uuid;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClusterRecord {
    pub(super) cluster_id: ClusterId,
    pub(super) secret: ClusterSecret,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) claimed_producers: i64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) retired_epoch: i64,
    /// The cluster-wide configs; `None` until the first start has stored them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) config: Option<BTreeMap<String, String>>,
    pub(super) version: u8,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) reassignments: BTreeMap<u64, Reassignment>,
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub(super) deleted_topics: VecDeque<TopicId>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) retired_names: Arc<RetiredNames>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) group_configs: BTreeMap<String, BTreeMap<String, String>>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ProducerRecord {
    pub(super) name: String,
    producer_id: i64,
    epoch: i64,
}

impl ProducerRecord {
    pub(super) fn of(name: &str, Producer { producer_id, epoch }: Producer) -> Self {
        Self { name: name.to_owned(), producer_id, epoch }
    }

    pub(super) fn producer(&self) -> Producer {
        Producer { producer_id: self.producer_id, epoch: self.epoch }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeRecord {
    node_id: NodeId,
    client_address: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    peer_address: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    kafka_address: Option<KafkaAddress>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rack: Option<String>,
    directory_id: Uuid,
    broker_epoch: u64,
    process: NodeProcess,
    #[serde(default, skip_serializing_if = "is_default")]
    state: NodeState,
    since: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    is_drained: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TopicRecord {
    id: TopicId,
    pub(super) name: TopicName,
    created_at: Timestamp,
    replication_factor: u16,
    /// The number of partition records that belong to the topic.
    pub(super) partition_count: u32,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    overrides: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "is_default")]
    growth: Growth,
    #[serde(default, skip_serializing_if = "is_default")]
    history: Arc<TopicHistory>,
    #[serde(default, skip_serializing_if = "is_default")]
    owner: Option<Principal>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PartitionRecord {
    replicas: Vec<NodeId>,
    in_sync: Vec<NodeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    leader: Option<NodeId>,
    leader_epoch: LeaderEpoch,
    #[serde(default, skip_serializing_if = "is_default")]
    partition_epoch: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    eligible: Vec<NodeId>,
    #[serde(default, skip_serializing_if = "is_default")]
    moving: Option<Box<PartitionMove>>,
    #[serde(default, skip_serializing_if = "is_default")]
    election: ElectionState,
}

/// A topic and its partitions, as stored in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotTopic {
    pub(super) topic: TopicRecord,
    pub(super) partitions: Vec<PartitionRecord>,
}

/// The complete metadata, as stored in a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StateRecord {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cluster: Option<ClusterRecord>,
    #[serde(default)]
    pub(super) nodes: Vec<NodeRecord>,
    #[serde(default)]
    pub(super) topics: Vec<SnapshotTopic>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) producers: Vec<ProducerRecord>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) accounts: Vec<AccountRecord>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) audit_outbox: Vec<WaitingEvent>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) queues: Vec<QueueDefinition>,
}

impl StateRecord {
    pub(super) fn of(image: &MetadataImage) -> Self {
        let with_partitions = |topic: &Arc<Topic>| SnapshotTopic {
            topic: TopicRecord::from(topic.as_ref()),
            partitions: topic.partitions.iter().map(|partition| PartitionRecord::from(&**partition)).collect(),
        };
        Self {
            cluster: cluster_record(image),
            nodes: image.nodes.values().map(NodeRecord::from).collect(),
            topics: image.topics.values().map(with_partitions).collect(),
            producers: image.producers.iter().map(|(name, producer)| ProducerRecord::of(name, producer)).collect(),
            accounts: image.accounts.keys().filter_map(|key| image.accounts.record(&key)).collect(),
            audit_outbox: image.audit_outbox.all().cloned().collect(),
            queues: image.queues.values().map(|queue| QueueDefinition::clone(queue)).collect(),
        }
    }
}

pub(super) fn cluster_record(image: &MetadataImage) -> Option<ClusterRecord> {
    Some(ClusterRecord {
        cluster_id: image.cluster_id?,
        secret: image.secret?,
        claimed_producers: image.producers.claimed,
        retired_epoch: image.producers.retired_epoch,
        config: image.config.clone(),
        version: image.cluster_version,
        reassignments: image.reassignments.clone(),
        deleted_topics: image.deleted_topics.clone(),
        retired_names: Arc::clone(&image.retired_names),
        group_configs: BTreeMap::clone(&image.group_configs),
    })
}

impl From<&Node> for NodeRecord {
    fn from(node: &Node) -> Self {
        let Node {
            node_id,
            client_address,
            peer_address,
            kafka_address,
            rack,
            directory_id,
            broker_epoch,
            process,
            state,
            since,
            is_drained,
        } = node.clone();
        Self {
            node_id,
            client_address,
            peer_address,
            kafka_address,
            rack,
            directory_id,
            broker_epoch,
            process,
            state,
            since,
            is_drained,
        }
    }
}

impl From<NodeRecord> for Node {
    fn from(record: NodeRecord) -> Self {
        let NodeRecord {
            node_id,
            client_address,
            peer_address,
            kafka_address,
            rack,
            directory_id,
            broker_epoch,
            process,
            state,
            since,
            is_drained,
        } = record;
        Self {
            node_id,
            client_address,
            peer_address,
            kafka_address,
            rack,
            directory_id,
            broker_epoch,
            process,
            state,
            since,
            is_drained,
        }
    }
}

impl From<&Topic> for TopicRecord {
    fn from(topic: &Topic) -> Self {
        Self {
            id: topic.id,
            name: topic.name.clone(),
            created_at: topic.created_at,
            replication_factor: topic.replication_factor,
            partition_count: topic.partition_count(),
            overrides: topic.overrides.clone(),
            growth: topic.growth.clone(),
            history: Arc::clone(&topic.history),
            owner: topic.owner.clone(),
        }
    }
}

impl TopicRecord {
    /// Converts the record to a topic. `defaults` are the configs that the cluster sets for all topics.
    pub(super) fn topic(self, partitions: Vec<PartitionRecord>, defaults: &BTreeMap<String, String>) -> Topic {
        Topic {
            id: self.id,
            name: self.name,
            partitions: partitions.into_iter().map(PartitionState::from).map(Arc::new).collect(),
            replication_factor: self.replication_factor,
            config: typed(defaults, &self.overrides),
            overrides: self.overrides,
            created_at: self.created_at,
            growth: self.growth,
            history: self.history,
            owner: self.owner,
        }
    }
}

impl From<&PartitionState> for PartitionRecord {
    fn from(partition: &PartitionState) -> Self {
        let PartitionState { replicas, in_sync, leader, leader_epoch, partition_epoch, eligible, moving, election } =
            partition.clone();
        Self { replicas, in_sync, leader, leader_epoch, partition_epoch, eligible, moving, election }
    }
}

impl From<PartitionRecord> for PartitionState {
    fn from(record: PartitionRecord) -> Self {
        let PartitionRecord { replicas, in_sync, leader, leader_epoch, partition_epoch, eligible, moving, election } =
            record;
        Self { replicas, in_sync, leader, leader_epoch, partition_epoch, eligible, moving, election }
    }
}

/// Parses a topic's configs, falling back to the cluster's defaults. A value that only a newer release understands is
/// ignored here, but stays stored. Rejecting it would leave this node with different metadata from the other nodes.
pub(super) fn typed(defaults: &BTreeMap<String, String>, overrides: &BTreeMap<String, String>) -> TopicConfig {
    let understood = defaults.iter().chain(overrides).filter(|(name, value)| topic_config::check(name, value).is_ok());
    let understood: BTreeMap<_, _> = understood.map(|(name, value)| (name.clone(), value.clone())).collect();
    TopicConfig::from_overrides(&understood).unwrap_or_default()
}
