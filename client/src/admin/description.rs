//! Response types that describe topics, partitions, nodes and the cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A topic in a listing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSummary {
    pub name: String,
    /// The number of partitions.
    pub partition_count: u32,
    /// The number of replicas of each partition.
    pub replication_factor: u16,
    /// Whether this is one of the cluster's internal topics.
    pub internal: bool,
}

/// A topic with its partitions and configs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDescription {
    pub name: String,
    /// The topic's unique id. A topic that is deleted and created again gets a new id.
    pub topic_id: String,
    /// The partitions by index.
    pub partitions: Vec<PartitionDescription>,
    /// The number of replicas of each partition.
    pub replication_factor: u16,
    /// All of the topic's configs, each with its value and where that value is set.
    pub config: BTreeMap<String, ConfigEntry>,
    /// Whether this is one of the cluster's internal topics.
    pub internal: bool,
    /// Whether a restore of the topic has begun and not finished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restoring: bool,
    /// The topic's owner. The topic counts against this user's resource limits. `None` if the topic has no owner, or if
    /// the caller lacks `describe` on the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The topic's health report, which lists the current problems of its partitions and of the disk.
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
    /// The node ids of the in-sync replicas (ISR).
    pub in_sync_replicas: Vec<u64>,
    /// The log start offset. Present only if the partition's leader has opened its log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earliest_offset: Option<u64>,
    /// The high watermark. Present only if the partition's leader has opened its log and knows the high watermark.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest_offset: Option<u64>,
    /// The last stable offset, below which no transaction is open. `None` if `latest_offset` is `None`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_stable_offset: Option<u64>,
    /// The total size of the partition's segments. Present only if the partition's leader has opened its log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<u64>,
    /// The partition's state: `online`, `read-only` (after a failed write or sync) or `offline` (neither readable nor
    /// writable). Newer servers may have more states.
    #[serde(default)]
    pub state: String,
}

impl PartitionDescription {
    /// The offset up to which consumers can read: the last stable offset or, if that was not reported, the high
    /// watermark.
    pub fn readable_end(&self) -> Option<u64> {
        self.last_stable_offset.or(self.latest_offset)
    }
}

impl TopicDescription {
    /// The topic's config `key.index`: `none`, `lookup`, `history` or `streams`.
    pub fn key_index(&self) -> &str {
        self.config.get(tidegate_types::topic_config::KEY_INDEX).map_or("none", |entry| entry.value.as_str())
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
    pub cluster_id: String,
    /// The version of the metadata that this description shows.
    pub metadata_version: u64,
    /// The leader of the metadata quorum, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller: Option<u64>,
    pub nodes: Vec<NodeDescription>,
    /// Voters of the metadata quorum.
    pub voters: Vec<u64>,
    /// The number of partitions that can be neither read nor written.
    pub offline_partitions: u64,
    /// The number of partitions with fewer in-sync replicas than replicas.
    pub under_replicated_partitions: u64,
    /// Up to 100 topics whose replication factor is below the cluster's default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topics_below_default_replication: Vec<String>,
    /// Up to 100 partitions whose replicas could be spread over more racks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partitions_lacking_racks: Vec<GroupTopicPartition>,
    /// The cluster's health report, which lists the current problems of partitions and nodes.
    #[serde(default)]
    pub health: Health,
}

/// The health of a node or of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// The overall result of the health report: `healthy` or `degraded`.
    pub status: String,
    /// The current problems, such as an unresponsive node, the most severe first. The server limits their number.
    pub faults: Vec<Fault>,
    /// The total number of health problems, including any that the server left out of the `faults` list.
    pub fault_count: u64,
}

/// A partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupTopicPartition {
    pub topic: String,
    pub partition: u32,
}

/// A problem with a partition or a node, as listed in a health report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// The kind of fault, such as `node-unresponsive` or `peer-unreachable`.
    pub code: String,
    /// The node that has the problem; `None` if the problem was found in the cluster metadata.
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
    /// A human-readable description of the fault's cause.
    pub detail: String,
    /// What the operator should do about the fault.
    pub advice: String,
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeDescription {
    pub node_id: u64,
    /// The node's state: `online`, `fenced` (starting or not responding), `stopping` (in a controlled shutdown),
    /// `draining` (moving partition leadership to other nodes) or `drained` (finished draining). Newer servers may have
    /// more states.
    #[serde(default)]
    pub state: String,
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
