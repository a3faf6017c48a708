//! The role (leader or follower) that the metadata assigns to this node's replica of a partition.

use tidegate_model::error::Error;
use tidegate_model::metadata::image::{PartitionMove, Topic};
use tidegate_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId};

use crate::peer::replication::LogEnds;

/// The new role of this node's replica of a partition: leader, follower, or removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoleChange {
    /// This node is the partition's leader, and accepts appends.
    Leading {
        /// The current leader epoch.
        epoch: LeaderEpoch,
    },
    /// This node is a follower, and replicates the leader's log.
    Following {
        /// The leader; `None` while the partition has none.
        leader: Option<NodeId>,
        /// The current leader epoch.
        epoch: LeaderEpoch,
    },
    /// The partition is closed on this node, or was deleted.
    Removed,
}

impl RoleChange {
    /// The leader epoch in which the replica becomes leader or follower; `None` if the partition was removed.
    pub fn epoch(self) -> Option<LeaderEpoch> {
        match self {
            Self::Leading { epoch } | Self::Following { epoch, .. } => Some(epoch),
            Self::Removed => None,
        }
    }

    /// Whether this leadership change is newer than `other`. Epochs alone do not tell, because a partition that loses
    /// its leader keeps its epoch until the next leader is elected.
    pub(crate) fn is_later_than(self, other: Self) -> bool {
        let order =
            |role: Self| (role.epoch().map(LeaderEpoch::get), matches!(role, Self::Following { leader: None, .. }));
        order(self) > order(other)
    }

    /// The error with which a replica that is not the leader rejects appends; `None` on the leader.
    pub(crate) fn refusal(self) -> Option<Error> {
        match self {
            Self::Leading { .. } => None,
            Self::Following { leader: Some(leader), .. } => Some(Error::NotLeader { leader }),
            Self::Following { leader: None, .. } | Self::Removed => Some(Error::LeaderUnavailable),
        }
    }
}

/// The role (leader or follower) and replica set that the metadata assigns to this node's replica of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) topic: TopicId,
    pub(crate) role: RoleChange,
    /// The other replicas that are in sync. The leader's high watermark waits for them.
    pub(crate) in_sync: Vec<NodeId>,
    /// All other replicas.
    pub(crate) followers: Vec<NodeId>,
    /// The high watermark moves only if this number of replicas is in sync, the leader included.
    pub(crate) in_sync_min: usize,
    pub(crate) partition_epoch: u32,
    /// Whether the high watermark is held back until the leader confirms its ISR to the controller. The leader must
    /// confirm the ISR after an election, and after a replica leaves the ISR.
    pub(crate) is_unconfirmed: bool,
    /// Whether too few replicas are in sync, and too few eligible ones are online to change that soon; see
    /// [`tidegate_model::metadata::election::ElectionState::is_under_min_isr`].
    pub(crate) is_under_min_isr: bool,
    /// Whether the controller could elect this replica without comparing its log with the others.
    pub(crate) is_trusted: bool,
    /// The leader epoch of the last unclean election.
    pub(crate) unclean_epoch: Option<LeaderEpoch>,
    pub(crate) moving: Option<Box<PartitionMove>>,
}

impl Assignment {
    /// Reads from the metadata whether `node` leads or follows a partition; `None` if it has no replica.
    pub(crate) fn of(topic: &Topic, partition: PartitionIndex, node: NodeId) -> Option<Self> {
        topic.partition(partition).filter(|state| state.replicas.contains(&node))?;
        Self::as_replica(topic, partition, node)
    }

    /// Reads a partition's leader and replicas from the metadata on behalf of `node`, even if `node` is no longer a
    /// replica. `None` if the partition does not exist.
    pub(crate) fn as_replica(topic: &Topic, partition: PartitionIndex, node: NodeId) -> Option<Self> {
        let state = topic.partition(partition)?;
        let epoch = state.leader_epoch;
        let role = match state.leader {
            Some(leader) if leader == node => RoleChange::Leading { epoch },
            leader => RoleChange::Following { leader, epoch },
        };
        let others = |replicas: &[NodeId]| replicas.iter().copied().filter(|replica| *replica != node).collect();
        let in_sync_min = state.in_sync_min(&topic.config);
        let partition_epoch = state.partition_epoch;
        Some(Self {
            topic: topic.id,
            role,
            in_sync: others(&state.in_sync),
            followers: others(&state.replicas),
            in_sync_min,
            partition_epoch,
            is_unconfirmed: state.election.is_unconfirmed,
            is_under_min_isr: state.election.is_under_min_isr,
            is_trusted: state.in_sync.contains(&node)
                || (state.eligible.contains(&node) && !state.election.loss_risks.contains_key(&node)),
            unclean_epoch: state.election.unclean_epoch,
            moving: state.moving.clone(),
        })
    }

    /// The id of the running reassignment, if that reassignment added the replica on `node`.
    pub(crate) fn added_by(&self, node: NodeId) -> Option<u64> {
        self.moving.as_ref().filter(|moving| !moving.origin.contains(&node)).map(|moving| moving.reassignment)
    }
}

/// A progress report from another replica of the partition.
#[derive(Debug, Clone, Copy)]
pub(super) enum ReplicaProgress {
    /// A follower has reported its log's offsets to the leader of `epoch`.
    Follower { epoch: LeaderEpoch, follower: OnlineNode, report: FollowerReport },
    /// The leader of `epoch` has told a follower its offsets.
    Leader { epoch: LeaderEpoch, log_start: Offset, high_watermark: Offset },
}

/// The state of a follower's log, as reported with a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FollowerReport {
    pub(super) ends: LogEnds,
    /// The follower has deleted the records before this offset.
    pub(super) log_start: u64,
    /// Whether the follower's disk is full.
    pub(super) is_full: bool,
    /// The id of the reassignment that added this follower, according to the follower's own metadata; see
    /// [`Assignment::added_by`].
    pub(super) added_by: Option<u64>,
}

/// Identifies a node and one continuous period in which it is online, so that earlier reports can be told apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OnlineNode {
    pub(crate) node: NodeId,
    /// The index of the metadata entry that put the node online.
    pub(crate) online_since: u64,
}

#[cfg(test)]
impl Assignment {
    /// Creates the assignment for the leader of a partition that has no other replicas.
    pub(crate) fn sole_leader(epoch: LeaderEpoch) -> Self {
        Self::all_in_sync(RoleChange::Leading { epoch }, &[])
    }

    /// Creates an assignment in which all `others` are in-sync replicas.
    pub(crate) fn all_in_sync(role: RoleChange, others: &[NodeId]) -> Self {
        let in_sync = others.to_vec();
        let followers = others.to_vec();
        Self {
            topic: TopicId::new(uuid::Uuid::nil()),
            role,
            in_sync,
            followers,
            in_sync_min: 1,
            partition_epoch: 0,
            is_unconfirmed: false,
            is_under_min_isr: false,
            is_trusted: true,
            unclean_epoch: None,
            moving: None,
        }
    }
}
