//! The types that clients use to create and change topics, and the descriptions of topics, nodes and the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_model::metadata::image::{Node, NodeState, PartitionState, Topic, VersionedImage};
use tidegate_model::security::principal::Principal;
use tidegate_types::{NodeId, Offset, TopicName};

use super::Gateway;
use crate::faults::{Availability, Fault, FaultKind, Health};

/// A topic to be created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopic {
    pub name: TopicName,
    /// The number of partitions; `None` for the cluster's default.
    pub partitions: Option<u32>,
    /// The number of replicas of each partition; `None` for the smaller of 3 and the number of registered nodes.
    pub replication_factor: Option<u16>,
    /// Configs that are set on the topic.
    pub config: BTreeMap<String, String>,
}

/// The result of [`Gateway::ensure_topic`].
#[derive(Debug, Clone)]
pub enum EnsureOutcome {
    /// The topic was created.
    Created(Arc<Topic>),
    /// The topic already existed with the requested settings.
    Unchanged(Arc<Topic>),
}

/// A change of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicChange {
    /// The new number of partitions. It can only grow.
    pub partitions: Option<u32>,
    /// Configs to set, or with `None` to reset to their defaults.
    pub config: BTreeMap<String, Option<String>>,
}

/// A topic and the state of its partitions.
#[derive(Debug, Clone)]
pub struct TopicDescription {
    /// The topic as the metadata has it.
    pub topic: Arc<Topic>,
    /// The user that owns the topic. Shown only if the caller may describe the cluster.
    pub owner: Option<Principal>,
    /// The cluster's default values for topic configs, by config name.
    pub defaults: BTreeMap<String, String>,
    /// The partitions, by index.
    pub partitions: Vec<PartitionDescription>,
    /// The health problems that affect the topic, such as offline partitions or a full disk.
    pub health: Health,
}

/// The offsets and the size of a partition. They are `None` if its leader has not reported them. `latest`,
/// `last_stable` and `records_end` are also `None` until a new leader has established its high watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionDescription {
    /// The earliest offset.
    pub earliest: Option<Offset>,
    /// The high watermark.
    pub latest: Option<Offset>,
    /// The last stable offset: no transaction is open below it.
    pub last_stable: Option<Offset>,
    /// The offset after the last non-transactional or committed record below `last_stable`.
    pub records_end: Option<Offset>,
    /// The total size of the partition's segments.
    pub size_bytes: Option<u64>,
    /// Whether the partition can be read and written.
    pub availability: Availability,
}

/// A node of the cluster.
#[derive(Debug, Clone)]
pub struct NodeDescription {
    /// The node's registration in the cluster metadata.
    pub node: Node,
    /// Whether the node is a voter in the metadata quorum.
    pub is_voter: bool,
    /// Whether the node leads any partition.
    pub is_leading: bool,
    /// The number of partitions that the node leads, counting only topics that the caller may describe.
    pub leaders: usize,
    /// The number of replicas on the node, counting only topics that the caller may describe.
    pub replicas: usize,
}

/// The state of the cluster.
#[derive(Debug, Clone)]
pub struct ClusterDescription {
    /// The metadata that the description was made from.
    pub published: VersionedImage,
    /// The leader of the metadata quorum, if there is one.
    pub controller: Option<NodeId>,
    /// The nodes, by id.
    pub nodes: Vec<NodeDescription>,
    /// The voters of the metadata quorum.
    pub voters: Vec<NodeId>,
    /// Partitions that can be neither read nor written.
    pub offline_partitions: usize,
    /// Partitions with fewer in-sync replicas than replicas.
    pub under_replicated_partitions: usize,
    /// The cluster's health problems, such as offline partitions or unresponsive nodes.
    pub health: Health,
}

/// The state that this node's readiness check is based on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeReadiness {
    /// Whether the node may serve clients, because a majority of the voters keeps renewing its lease.
    pub is_online: bool,
    /// The number of this node's replicas that are out of sync, excluding replicas that a reassignment is still adding.
    pub lagging_replicas: usize,
}

impl Gateway {
    pub fn readiness(&self) -> NodeReadiness {
        let image = self.metadata().image;
        let me = self.broker.config().node_id;
        let has_lease = self.has_lease_at(std::time::Instant::now());
        let lags = |state: &PartitionState| state.settled_replicas().contains(&me) && !state.in_sync.contains(&me);
        NodeReadiness {
            is_online: has_lease && image.nodes.get(&me).is_some_and(|node| node.state != NodeState::Fenced),
            lagging_replicas: image.partitions().filter(|(.., state)| lags(state)).count(),
        }
    }

    pub fn describe_cluster(&self) -> ClusterDescription {
        let published = self.metadata();
        let quorum = self.broker.quorum();
        let membership = quorum.membership();
        let partitions = published.image.topics.values().flat_map(|topic| &topic.partitions);
        let sees_all = self.sees_cluster();
        let known: Vec<_> =
            published.image.topics.values().filter(|topic| sees_all || self.sees_topic(topic.name.as_str())).collect();
        let known = known.iter().flat_map(|topic| &topic.partitions);
        let describe = |node: &Node| NodeDescription {
            is_voter: membership.voters.contains(&node.node_id),
            is_leading: partitions.clone().any(|partition| partition.leader == Some(node.node_id)),
            leaders: known.clone().filter(|partition| partition.leader == Some(node.node_id)).count(),
            replicas: known.clone().filter(|partition| partition.replicas.contains(&node.node_id)).count(),
            node: node.clone(),
        };

        let (faults, unlisted) = self.broker.all_faults();
        let leader_of = |fault: &Fault| {
            let at = fault.partition.as_ref()?;
            published.image.topic(at.topic.as_str())?.partition(at.partition)?.leader
        };
        let closed =
            faults.iter().filter(|fault| fault.kind == FaultKind::PartitionOffline && fault.node == leader_of(fault));
        let offline_partitions =
            closed.count() + partitions.clone().filter(|partition| partition.leader.is_none()).count();

        ClusterDescription {
            controller: quorum.metrics().leader,
            nodes: published.image.nodes.values().map(describe).collect(),
            offline_partitions,
            under_replicated_partitions: partitions.filter(|partition| partition.is_under_replicated()).count(),
            health: Health::of(faults, unlisted),
            // A new voter cannot make up for a lost one before the change is complete.
            voters: membership.previous_voters.unwrap_or(membership.voters),
            published,
        }
    }
}
