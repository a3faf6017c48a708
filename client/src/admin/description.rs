//! How a server describes topics, partitions, nodes and the cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A topic in a listing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSummary {
    /// The topic's name.
    pub name: String,
    /// The number of partitions.
    pub partition_count: u32,
    /// Replicas of each partition.
    pub replication_factor: u16,
    /// Whether the cluster uses the topic itself.
    pub internal: bool,
}

/// A topic with its partitions and configs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDescription {
    /// The topic's name.
    pub name: String,
    /// The topic's id, which a topic of the same name created later does not have.
    pub topic_id: String,
    /// The partitions by index.
    pub partitions: Vec<PartitionDescription>,
    /// Replicas of each partition.
    pub replication_factor: u16,
    /// All configs with their values and sources.
    pub config: BTreeMap<String, ConfigEntry>,
    /// Whether the cluster uses the topic itself.
    pub internal: bool,
    /// Whether a restore of the topic has begun and not finished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restoring: bool,
    /// The user in whose share the topic counts; `None` if it has none, or without `describe` on the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Faults of the topic's partitions and of the disk.
    #[serde(default)]
    pub health: Health,
}

/// A partition with its leader, replicas and offsets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionDescription {
    /// The partition's index.
    pub partition: u32,
    /// The node that accepts writes, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<u64>,
    /// The epoch of the leader. It grows with each change of the leader.
    #[serde(default)]
    pub leader_epoch: i32,
    /// The nodes that store the partition.
    pub replicas: Vec<u64>,
    /// The replicas that have all acknowledged records.
    pub in_sync_replicas: Vec<u64>,
    /// The first stored offset, if the leader has the partition open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earliest_offset: Option<u64>,
    /// The offset after the last acknowledged record, if the leader has the partition open and knows that offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest_offset: Option<u64>,
    /// No transaction is open below this offset. `None` without `latest_offset`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_stable_offset: Option<u64>,
    /// Bytes of the partition's segments, if the leader has it open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<u64>,
    /// `online`, `read-only` or `offline`. Newer servers may have more states.
    #[serde(default)]
    pub state: String,
}

impl PartitionDescription {
    /// The offset below which committed records can be read, if the leader knows it.
    pub fn readable_end(&self) -> Option<u64> {
        self.last_stable_offset.or(self.latest_offset)
    }
}

/// One config of a topic, or of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigEntry {
    /// The value as text.
    pub value: String,
    /// Where the value comes from: `topic`, `cluster` or `default`.
    pub source: String,
}

/// A cluster with its nodes and its health.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterDescription {
    /// The cluster's id.
    pub cluster_id: String,
    /// The version of the metadata that this description shows.
    pub metadata_version: u64,
    /// The leader of the metadata quorum, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller: Option<u64>,
    /// The cluster's nodes.
    pub nodes: Vec<NodeDescription>,
    /// Voters of the metadata quorum.
    pub voters: Vec<u64>,
    /// Partitions that can be neither read nor written.
    pub offline_partitions: u64,
    /// Partitions with fewer in-sync replicas than replicas.
    pub under_replicated_partitions: u64,
    /// Up to 100 topics whose replication factor is below the cluster's default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topics_below_default_replication: Vec<String>,
    /// Up to 100 partitions whose replicas are in fewer racks than they could be.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partitions_lacking_racks: Vec<GroupTopicPartition>,
    /// Faults of partitions and nodes.
    #[serde(default)]
    pub health: Health,
}

/// The health of a node or of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// `healthy` or `degraded`.
    pub status: String,
    /// The faults, the most severe first. The server limits their number.
    pub faults: Vec<Fault>,
    /// The number of all faults.
    pub fault_count: u64,
}

/// A partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupTopicPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
}

/// One fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// The kind of fault in kebab-case.
    pub code: String,
    /// The node that has the fault; `None` if the metadata shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u64>,
    /// The affected topic; `None` if the whole node is affected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The affected partition; `None` if the whole node is affected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// When the fault was found, in milliseconds since 1970.
    pub since: i64,
    /// The cause.
    pub detail: String,
    /// What to do.
    pub advice: String,
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeDescription {
    /// The node's id.
    pub node_id: u64,
    /// The node's state, such as `online`.
    #[serde(default)]
    pub state: String,
    /// The node's roles.
    #[serde(default)]
    pub roles: Vec<String>,
    /// The address for clients.
    pub client_address: String,
    /// The address for other nodes, if the node has a peer listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_address: Option<String>,
    /// The address for Kafka's clients, if the node has a Kafka listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kafka_address: Option<String>,
    /// The number of partitions that the node leads.
    #[serde(default)]
    pub leaders: u64,
    /// The number of partitions that the node has a replica of.
    #[serde(default)]
    pub replicas: u64,
    /// The node's rack, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
}
