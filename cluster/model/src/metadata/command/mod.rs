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
use tidegate_types::time::TimeBounds;
use tidegate_types::{ClusterId, LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, TopicId, TopicName};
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
    /// Gives a new cluster its id. This is the first command that the cluster applies.
    InitCluster {
        cluster_id: ClusterId,
        secret: ClusterSecret,
        /// The initial cluster version, which determines the commands and formats that nodes may write.
        version: u8,
    },
    /// Registers a node each time it starts. The index of this log entry becomes the node's broker epoch. The node
    /// stays fenced until [`Command::UnfenceNode`].
    RegisterNode {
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
        /// Describes this run of the node: its roles, its release, and whether the previous run stopped cleanly.
        process: NodeProcess,
    },
    /// Sets the address at which Kafka clients reach a node. The address is cleared when the node next registers.
    AdvertiseKafka {
        node_id: NodeId,
        /// The node's broker epoch, which identifies the run of the node that opened the Kafka listener.
        broker_epoch: u64,
        address: KafkaAddress,
    },
    /// Starts a new leader epoch in every partition that a node leads. Used when lost metadata is rebuilt: the logs
    /// already contain records from earlier epochs, and an offset identifies a record only together with its epoch.
    RaiseLeaderEpochs {
        leader: NodeId,
        /// An epoch that all the new leader epochs must exceed.
        above: LeaderEpoch,
    },
    /// Creates a topic.
    CreateTopic {
        /// A new random id.
        id: TopicId,
        name: TopicName,
        created_at: Timestamp,
        /// The replicas of each partition. The first one is the preferred leader.
        assignments: Vec<Vec<NodeId>>,
        /// The number of replicas that each partition should have.
        replication_factor: u16,
        /// The topic's own configs. The proposer has checked them. Other nodes do not check them again, because
        /// versions may accept different values.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        overrides: BTreeMap<String, String>,
        /// The topic's id in a backup. If set, the topic starts in the restoring state, as after
        /// [`HistoryChange::BeginRestore`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        saved_id: Option<TopicId>,
        /// The user whose resource limit the topic counts against.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owner: Option<Principal>,
    },
    /// Changes a topic.
    AlterTopic {
        id: TopicId,
        /// The partition count that the proposing node saw, used to detect a concurrent change when partitions are
        /// added.
        partition_count: u32,
        /// The replicas of each new partition.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        added: Vec<Vec<NodeId>>,
        /// When the partitions are added; `None` if there are no new partitions.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        added_at: Option<TimeBounds>,
        /// The end offset of each existing partition shortly before new ones are added.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        ends: Vec<Offset>,
        /// Configs to set.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        set: BTreeMap<String, String>,
        /// Configs to reset to their default.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        unset: BTreeSet<String>,
    },
    /// Records a restore from a backup, or a removal of tombstones, in a topic's metadata.
    AlterHistory { id: TopicId, change: HistoryChange },
    /// Raises the leader epoch of every leaderless partition to a value that is computed from the clock, unless the
    /// epoch is already higher. The value is at least the topic's first leader epoch plus the topic's age in seconds,
    /// up to a fixed limit. A single-node cluster does this at every start. Because the value comes from the clock, the
    /// epoch is new even if the data directory was restored from an older copy.
    AgeLeaderEpochs {
        /// When the node started.
        now: Timestamp,
    },
    /// Deletes a topic.
    DeleteTopic { id: TopicId },
    /// Claims a block of producer id numbers for one node.
    ClaimProducerIds {
        /// The start of the block: the number of ids claimed so far, as seen by the proposing node.
        first: i64,
        /// The size of the block.
        count: u32,
    },
    /// Registers a producer name with a producer id and starts the name's next epoch, which fences its earlier clients.
    BindProducer {
        name: String,
        /// The name's current id, or a newly claimed id if the name has none or has used up its epochs.
        producer_id: i64,
        /// The producer's new epoch. For an existing name, it is the last epoch plus 1. A new name starts above the
        /// epochs of all removed names, and at [`FIRST_ASSIGNED_EPOCH`] or higher.
        ///
        /// [`FIRST_ASSIGNED_EPOCH`]: tidegate_types::producer_id::FIRST_ASSIGNED_EPOCH
        epoch: i64,
    },
    /// Removes a registered producer name, with its producer id.
    UnbindProducer {
        name: String,
        /// The epoch above which newly registered producer names start, so that a reused name never repeats an epoch.
        /// The value is at least the removed name's epoch.
        retired_epoch: i64,
    },
    /// Removes all producer names that one user has registered.
    UnbindProducers { owner: Principal },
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
        node_id: NodeId,
        /// The index of the metadata entry that fenced the node ([`since`](super::node::Node::since)), used to reject a
        /// stale command.
        since: u64,
        /// The partitions in which this node's replica has lost records that consumers could read before.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        lost: Vec<PartitionId>,
        /// Partitions whose log could not be opened.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        failed: Vec<PartitionId>,
    },
    /// Fences an unresponsive node: it loses its leaderships and leaves every ISR.
    FenceNode {
        node_id: NodeId,
        /// The metadata index of the node's last state change ([`since`](super::node::Node::since)) as seen by the
        /// controller, so that a delayed command cannot fence a restarted node.
        since: u64,
    },
    /// Begins the controlled shutdown of a node: other replicas take over its partitions.
    StopNode {
        node_id: NodeId,
        /// The broker epoch of the process that stops.
        broker_epoch: u64,
    },
    /// Begins or ends the draining of a node. A drained node leads only partitions that no other node can lead.
    DrainNode {
        node_id: NodeId,
        /// True to move leadership off the node, false to let it lead again.
        drained: bool,
    },
    /// Removes a node without replicas.
    UnregisterNode { node_id: NodeId },
    /// Changes the in-sync replicas of partitions, on behalf of their leaders. Changes with an old partition epoch are
    /// skipped.
    AlterInSync { changes: Vec<InSyncChange> },
    /// Makes leaders whose logs have failed step down. A partition whose leader epoch has changed in the meantime is
    /// skipped.
    Resign {
        /// The partitions, each with the epoch of its leader.
        partitions: Vec<(PartitionId, LeaderEpoch)>,
    },
    /// Elects leaders.
    ElectLeaders {
        kind: RequestedElection,
        /// The partitions; `None` means all.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partitions: Option<Vec<PartitionId>>,
    },
    /// Begins to move partitions to other replicas. The index of the entry is the id of the reassignment.
    Reassign {
        /// Each partition with its new replicas, the preferred leader first.
        moves: Vec<(PartitionId, Vec<NodeId>)>,
        /// The replication throttle for each receiving node, in bytes per second.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        throttle: Option<u64>,
    },
    /// Cancels a reassignment: partitions that are still being moved return to their former replicas.
    CancelReassignment {
        /// The id of the reassignment.
        id: u64,
    },
    /// Cancels the reassignment of these partitions, which return to their former replicas. Partitions that are not
    /// being moved are ignored.
    CancelMoves { partitions: BTreeSet<PartitionId> },
    /// Changes the configs of a group, which need not exist.
    AlterGroupConfig {
        group: String,
        /// Configs to set, or with `None` to reset. The proposer has checked them.
        config: BTreeMap<String, Option<String>>,
    },
    /// Changes users, tokens, ACLs or quotas.
    Accounts(Box<AccountChange>),
    /// Changes the accounts and, atomically, queues an audit event in the metadata for the audit topic.
    AuditedAccounts { change: Box<AccountChange>, event: AuditEvent },
    /// Removes queued audit events from the metadata, because they have been written to the audit topic.
    AuditWritten {
        kind: AuditKind,
        /// The metadata version of the last event to remove.
        through: u64,
    },
    /// Reports where a node's logs end, for partitions that have no leader.
    ReportLogs {
        node_id: NodeId,
        /// The metadata index at which the node came online ([`since`](super::node::Node::since)), used to ignore stale
        /// reports.
        since: u64,
        logs: Vec<LogReport>,
    },
    /// Discards a node's damaged replicas, so that they can be re-replicated. Each partition starts a new leader epoch.
    /// A partition is skipped if its leader epoch has changed or no other replica is in sync.
    DiscardReplicas {
        node_id: NodeId,
        /// The partitions, each with its leader epoch.
        partitions: Vec<(PartitionId, LeaderEpoch)>,
    },
    /// Re-elects the current leaders in an unclean election, which allows their followers to truncate acknowledged
    /// records that the leader lacks.
    AcceptLoss {
        /// The partitions, each with the epoch of its leader.
        partitions: Vec<(PartitionId, LeaderEpoch)>,
    },
    /// Recovers the cluster from one node's replicas after a majority of the voters has been lost. All other nodes are
    /// fenced.
    RecoverFrom { node_id: NodeId },
    /// Creates a queue, or replaces its definition. A new queue must have revision 0. A replacement must have the
    /// current revision plus 1, so that a concurrent change is detected.
    PutQueue(Box<QueueDefinition>),
    /// Deletes a queue.
    DeleteQueue { id: QueueId },
    /// A placeholder for a command of the next cluster version, used in upgrade tests. It changes nothing.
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

    /// Returns a rejection if this command needs a higher version than `cluster_version`. Such a command must not reach
    /// the Raft log, because a node with an older release would fail on it.
    pub fn rejection_at(&self, cluster_version: u8) -> Option<CommandRejection> {
        let needed = self.cluster_version();
        // A cluster that is being bootstrapped has version 0.
        (needed > cluster_version.max(FIRST)).then_some(CommandRejection::VersionTooLow { needed })
    }
}

/// A partition, by the id of its topic.
pub type PartitionId = (TopicId, PartitionIndex);

/// An ISR change requested by a partition's leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InSyncChange {
    pub partition: PartitionId,
    /// The partition epoch that the leader has seen. The change applies only if this epoch is still current. Applying
    /// it raises the epoch.
    pub partition_epoch: u32,
    /// The lagging followers to remove from the ISR.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaving: Vec<NodeId>,
    /// The followers to add to the ISR, each with the metadata index at which it came online
    /// ([`since`](super::node::Node::since)). A follower that has been fenced since it caught up does not join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub joining: Vec<(NodeId, u64)>,
    /// If set, confirms that all in-sync replicas have reached this position: the leader's log end at its election.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch_start: Option<LogEnd>,
}

/// A replica's report of where its log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogReport {
    pub partition: PartitionId,
    /// The epoch of the partition's last leader, from which the replica has stopped fetching.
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
        /// The index of the command's log entry, which is the first metadata version that includes the change.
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
