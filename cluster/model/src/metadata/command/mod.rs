//! The commands that change the metadata, and their results. Each entry of the metadata log has one command.
//!
//! The proposer chooses ids, times and random values and puts them into the command, so that all nodes that apply it
//! have the same state. Commands are stored and sent as a version byte and JSON. Variants and fields are never renamed
//! and never get another meaning.
//!
//! Nodes send the results to each other as JSON, so their variants and fields are never renamed.

mod rejection;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidegate_types::{ClusterId, LeaderEpoch, NodeId, PartitionIndex, Timestamp, TopicId, TopicName};
use uuid::Uuid;

pub use self::rejection::CommandRejection;
use super::election::LogEnd;
use super::history::HistoryChange;
use super::node::{KafkaAddress, NodeProcess};
use super::queue::{QueueDefinition, QueueId};
use super::secret::ClusterSecret;
use super::version::FIRST;
use crate::security::principal::Principal;
use crate::security::{AccountChange, AuditEvent, AuditKind};

/// A change of the metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// Gives a new cluster its id. This is its first command.
    InitCluster {
        /// The id of the cluster.
        cluster_id: ClusterId,
        /// The secret of the cluster.
        secret: ClusterSecret,
        /// The cluster version.
        version: u8,
    },
    /// Registers a node. Each start of the node does this. The index of the entry is the node's broker epoch. The
    /// node is fenced until [`Command::UnfenceNode`].
    RegisterNode {
        /// The id of the node.
        node_id: NodeId,
        /// The address for clients, `host:port`.
        client_address: String,
        /// The address for other nodes; `None` if the node accepts no peers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        peer_address: Option<String>,
        /// The rack, if one is configured.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rack: Option<String>,
        /// The id of the data directory.
        directory_id: Uuid,
        /// The process that registers.
        process: NodeProcess,
    },
    /// Gives a node its address for Kafka's clients. The next registration of the node removes the address.
    AdvertiseKafka {
        /// The node.
        node_id: NodeId,
        /// The broker epoch of the process that listens.
        broker_epoch: u64,
        /// The address.
        address: KafkaAddress,
    },
    /// Begins a new leader epoch in all partitions that a node leads. A rebuild of lost metadata does this, because the
    /// logs already have records of earlier epochs: an offset names one record only together with an epoch.
    RaiseLeaderEpochs {
        /// The node.
        leader: NodeId,
        /// The new epochs are also larger than this one.
        above: LeaderEpoch,
    },
    /// Creates a topic.
    CreateTopic {
        /// A new random id.
        id: TopicId,
        /// The name.
        name: TopicName,
        /// The time of the creation.
        created_at: Timestamp,
        /// The replicas of each partition. The first one is the preferred leader.
        assignments: Vec<Vec<NodeId>>,
        /// The number of replicas that each partition should have.
        replication_factor: u16,
        /// The topic's own configs. The proposer has checked them. Other nodes do not check them again, because
        /// versions may accept different values.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        overrides: BTreeMap<String, String>,
        /// The topic's id in a backup. With it, the topic begins as after [`HistoryChange::BeginRestore`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        saved_id: Option<TopicId>,
        /// The user in whose share the topic counts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owner: Option<Principal>,
    },
    /// Changes a topic.
    AlterTopic {
        /// The topic.
        id: TopicId,
        /// The number of partitions that the proposer has seen. It only matters if partitions are added.
        partition_count: u32,
        /// The replicas of each new partition.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        added: Vec<Vec<NodeId>>,
        /// When they are added; `None` if there are no new partitions.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        added_at: Option<Timestamp>,
        /// Configs to set.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        set: BTreeMap<String, String>,
        /// Configs to reset to their default.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        unset: BTreeSet<String>,
    },
    /// Changes the history of a topic.
    AlterHistory {
        /// The topic.
        id: TopicId,
        /// The change.
        change: HistoryChange,
    },
    /// Raises the epoch of each partition without a leader to the age of its topic in seconds. The only node of a
    /// cluster does this at each start. So an older copy of its data directory uses no epoch a second time.
    AgeLeaderEpochs {
        /// The time of the start.
        now: Timestamp,
    },
    /// Deletes a topic.
    DeleteTopic {
        /// The topic.
        id: TopicId,
    },
    /// Claims a block of producer id numbers for one node.
    ClaimProducerIds {
        /// The number of ids that were claimed before, as the proposer has seen it.
        first: i64,
        /// The size of the block.
        count: u32,
    },
    /// Binds a producer's name to an id and begins the next epoch.
    BindProducer {
        /// The name.
        name: String,
        /// The id that the name has. If it has none, or if its epochs are used up, a claimed id.
        producer_id: i64,
        /// The epoch after the name's last one or, for a new name, after the epochs of all removed names. At least
        /// [`FIRST_ASSIGNED_EPOCH`].
        ///
        /// [`FIRST_ASSIGNED_EPOCH`]: tidegate_types::producer_id::FIRST_ASSIGNED_EPOCH
        epoch: i64,
    },
    /// Removes the binding of a name.
    UnbindProducer {
        /// The name.
        name: String,
        /// From now on names are bound to larger epochs only. It is at least the epoch of the removed name.
        retired_epoch: i64,
    },
    /// Removes the bindings of all names of one owner.
    UnbindProducers {
        /// The owner.
        owner: Principal,
    },
    /// Stores the first configs of a cluster.
    SeedClusterConfig {
        /// The configs, by the names of [`cluster_config`](tidegate_types::cluster_config). The proposer has checked
        /// them.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        config: BTreeMap<String, String>,
    },
    /// Changes the configs of the cluster.
    AlterClusterConfig {
        /// Configs to set.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        set: BTreeMap<String, String>,
        /// Configs to reset to their default.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        unset: BTreeSet<String>,
    },
    /// Raises the cluster version. All registered nodes must support it.
    FinalizeVersion {
        /// The new version.
        version: u8,
    },
    /// Puts a fenced node online. The node proposes this when it has opened its logs.
    UnfenceNode {
        /// The node.
        node_id: NodeId,
        /// The [`since`](super::node::Node::since) of the fencing that the node has seen.
        since: u64,
        /// Partitions whose log has lost records that could be read before.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        lost: Vec<PartitionId>,
        /// Partitions whose log could not be opened.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        failed: Vec<PartitionId>,
    },
    /// Fences a node that does not answer: it leads no partition and is in sync for none.
    FenceNode {
        /// The node.
        node_id: NodeId,
        /// The [`since`](super::node::Node::since) that the controller has seen. A delayed command does not fence a
        /// later process.
        since: u64,
    },
    /// Begins the controlled shutdown of a node: other replicas take over its partitions.
    StopNode {
        /// The node.
        node_id: NodeId,
        /// The broker epoch of the process that stops.
        broker_epoch: u64,
    },
    /// Begins or ends the draining of a node. A drained node leads only partitions that no other node can lead.
    DrainNode {
        /// The node.
        node_id: NodeId,
        /// Whether it is drained from now on.
        drained: bool,
    },
    /// Removes a node without replicas.
    UnregisterNode {
        /// The node.
        node_id: NodeId,
    },
    /// Changes the in-sync replicas of partitions, on behalf of their leaders. Changes with an old partition epoch are
    /// skipped.
    AlterInSync {
        /// The changes.
        changes: Vec<InSyncChange>,
    },
    /// Ends the epochs of leaders whose logs have failed. A partition that has another epoch by now is skipped.
    Resign {
        /// The partitions, each with the epoch of its leader.
        partitions: Vec<(PartitionId, LeaderEpoch)>,
    },
    /// Elects leaders.
    ElectLeaders {
        /// The kind of election.
        kind: RequestedElection,
        /// The partitions; `None` means all.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partitions: Option<Vec<PartitionId>>,
    },
    /// Begins to move partitions to other replicas. The index of the entry is the id of the reassignment.
    Reassign {
        /// Each partition with its new replicas, the preferred leader first.
        moves: Vec<(PartitionId, Vec<NodeId>)>,
        /// The limit for copying, in bytes per second and receiving node.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        throttle: Option<u64>,
    },
    /// Gives the partitions of a reassignment that are still being moved their former replicas.
    CancelReassignment {
        /// The id of the reassignment.
        id: u64,
    },
    /// Gives these partitions their former replicas, if they are being moved.
    CancelMoves {
        /// The partitions.
        partitions: BTreeSet<PartitionId>,
    },
    /// Changes the configs of a group, which need not exist.
    AlterGroupConfig {
        /// The name of the group.
        group: String,
        /// Configs to set, or with `None` to reset. The proposer has checked them.
        config: BTreeMap<String, Option<String>>,
    },
    /// Changes users, tokens, ACLs or quotas.
    Accounts(Box<AccountChange>),
    /// Changes the accounts and puts an event into the audit outbox: both, or neither.
    AuditedAccounts {
        /// The change.
        change: Box<AccountChange>,
        /// Its event.
        event: AuditEvent,
    },
    /// Removes events from the audit outbox, because the audit topic has them.
    AuditWritten {
        /// Their kind.
        kind: AuditKind,
        /// The metadata version of the last one.
        through: u64,
    },
    /// Tells where the logs of a node end, in partitions without a leader.
    ReportLogs {
        /// The node.
        node_id: NodeId,
        /// The [`since`](super::node::Node::since) under which it is online.
        since: u64,
        /// The logs.
        logs: Vec<LogReport>,
    },
    /// Gives up the damaged replicas of a node, so that it can copy them anew. Each partition begins a new epoch,
    /// unless it has another one by now or no other replica is in sync.
    DiscardReplicas {
        /// The node.
        node_id: NodeId,
        /// The partitions, each with its leader epoch.
        partitions: Vec<(PartitionId, LeaderEpoch)>,
    },
    /// Elects the leaders of partitions again, uncleanly: their followers may remove acknowledged records that the
    /// leader lacks.
    AcceptLoss {
        /// The partitions, each with the epoch of its leader.
        partitions: Vec<(PartitionId, LeaderEpoch)>,
    },
    /// Goes on with the replicas of one node after the majority of the voters was lost. All other nodes are fenced.
    RecoverFrom {
        /// The node.
        node_id: NodeId,
    },
    /// Creates a queue with revision 0, or replaces it by its next revision.
    PutQueue(Box<QueueDefinition>),
    /// Deletes a queue.
    DeleteQueue {
        /// The queue.
        id: QueueId,
    },
    /// Stands for a command of the next cluster version in the tests of upgrades. It changes nothing.
    #[cfg(test)]
    OfNextVersion,
}

impl Command {
    /// The lowest cluster version in which the command may be written to the log. Programs of lower versions cannot
    /// read it.
    pub fn cluster_version(&self) -> u8 {
        match self {
            Self::InitCluster { .. }
            | Self::RegisterNode { .. }
            | Self::AdvertiseKafka { .. }
            | Self::RaiseLeaderEpochs { .. }
            | Self::CreateTopic { .. }
            | Self::AlterTopic { .. }
            | Self::AlterHistory { .. }
            | Self::AgeLeaderEpochs { .. }
            | Self::DeleteTopic { .. }
            | Self::ClaimProducerIds { .. }
            | Self::BindProducer { .. }
            | Self::UnbindProducer { .. }
            | Self::UnbindProducers { .. }
            | Self::SeedClusterConfig { .. }
            | Self::AlterClusterConfig { .. }
            | Self::FinalizeVersion { .. }
            | Self::UnfenceNode { .. }
            | Self::FenceNode { .. }
            | Self::StopNode { .. }
            | Self::DrainNode { .. }
            | Self::UnregisterNode { .. }
            | Self::AlterInSync { .. }
            | Self::Resign { .. }
            | Self::ElectLeaders { .. }
            | Self::Reassign { .. }
            | Self::CancelReassignment { .. }
            | Self::CancelMoves { .. }
            | Self::AlterGroupConfig { .. }
            | Self::Accounts(_)
            | Self::AuditedAccounts { .. }
            | Self::AuditWritten { .. }
            | Self::ReportLogs { .. }
            | Self::DiscardReplicas { .. }
            | Self::AcceptLoss { .. }
            | Self::RecoverFrom { .. }
            | Self::PutQueue(_)
            | Self::DeleteQueue { .. } => FIRST,
            #[cfg(test)]
            Self::OfNextVersion => super::version::Versions::SUPPORTED.max + 1,
        }
    }

    /// The rejection of this command in a cluster of a lower version than it needs. Such a command must not reach
    /// Raft's log, because a node with an older program would fail on it.
    pub fn rejection_at(&self, cluster_version: u8) -> Option<CommandRejection> {
        let needed = self.cluster_version();
        // A cluster that is being founded has version 0.
        (needed > cluster_version.max(FIRST)).then_some(CommandRejection::VersionTooLow { needed })
    }
}

/// A partition, by the id of its topic.
pub type PartitionId = (TopicId, PartitionIndex);

/// The in-sync replicas that the leader of a partition asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InSyncChange {
    /// The partition.
    pub partition: PartitionId,
    /// The partition epoch that the leader has seen. If it is the current one, the change raises it.
    pub partition_epoch: u32,
    /// Followers that lag.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaving: Vec<NodeId>,
    /// Followers that have caught up, each with the [`since`](super::node::Node::since) under which it has reported its
    /// log. A follower that was fenced meanwhile does not join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub joining: Vec<(NodeId, u64)>,
    /// Confirms the in-sync replicas: all have the log with which the leader began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch_start: Option<LogEnd>,
}

/// The log of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogReport {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch of its last leader. The replica follows that leader no more.
    pub leader_epoch: LeaderEpoch,
    /// Where the log ends; `None` if it cannot be opened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_end: Option<LogEnd>,
}

/// An election that an operator can ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RequestedElection {
    /// The first replica becomes the leader, if it is in sync.
    Preferred,
    /// A partition without a leader gets one that may lack acknowledged records.
    Unclean,
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[must_use = "a command may be refused"]
pub enum CommandResult {
    /// The command was applied.
    Done {
        /// The index of its entry, which is the first metadata version with the change.
        version: u64,
    },
    /// The command was rejected. Nothing was changed.
    Refused(CommandRejection),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_needs_its_cluster_version() {
        assert_eq!(Command::OfNextVersion.rejection_at(1), Some(CommandRejection::VersionTooLow { needed: 2 }));
        assert_eq!(Command::OfNextVersion.rejection_at(2), None);
        assert_eq!(Command::FinalizeVersion { version: 2 }.rejection_at(0), None);
    }
}
