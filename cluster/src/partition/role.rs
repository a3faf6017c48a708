//! The role of this node's copy of a partition.

use tidegate_model::error::Error;
use tidegate_model::metadata::image::{PartitionMove, Topic};
use tidegate_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId};

use crate::peer::replication::LogEnds;

/// The role that a partition has on this node from now on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoleChange {
    /// The partition accepts appends.
    Leading {
        /// The leader epoch in which it does so.
        epoch: LeaderEpoch,
    },
    /// The partition copies the log of its leader.
    Following {
        /// The leader; `None` while the partition has none.
        leader: Option<NodeId>,
        /// The epoch of that leader.
        epoch: LeaderEpoch,
    },
    /// The partition is closed on this node, or was deleted.
    Removed,
}

impl RoleChange {
    /// The epoch in which the role begins; `None` if the partition was removed.
    pub fn epoch(self) -> Option<LeaderEpoch> {
        match self {
            Self::Leading { epoch } | Self::Following { epoch, .. } => Some(epoch),
            Self::Removed => None,
        }
    }

    /// Whether the role comes after `other`. A partition that loses its leader keeps its epoch until the next one is
    /// elected.
    pub(crate) fn is_later_than(self, other: Self) -> bool {
        let order =
            |role: Self| (role.epoch().map(LeaderEpoch::get), matches!(role, Self::Following { leader: None, .. }));
        order(self) > order(other)
    }

    /// The error of an append in this role. `None` if the partition accepts appends.
    pub(crate) fn refusal(self) -> Option<Error> {
        match self {
            Self::Leading { .. } => None,
            Self::Following { leader: Some(leader), .. } => Some(Error::NotLeader { leader }),
            Self::Following { leader: None, .. } | Self::Removed => Some(Error::LeaderUnavailable),
        }
    }
}

/// What the metadata says about this node's copy of a partition.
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
    /// Whether the high watermark stands still until the leader has confirmed its in-sync replicas.
    pub(crate) is_unconfirmed: bool,
    /// As [`tidegate_model::metadata::election::ElectionState::is_under_min_isr`].
    pub(crate) is_under_min_isr: bool,
    /// Whether the controller could elect this replica without comparing its log with the others.
    pub(crate) is_trusted: bool,
    pub(crate) moving: Option<Box<PartitionMove>>,
}

impl Assignment {
    /// The assignment of `node`; `None` if it has no copy of the partition.
    pub(crate) fn of(topic: &Topic, partition: PartitionIndex, node: NodeId) -> Option<Self> {
        topic.partition(partition).filter(|state| state.replicas.contains(&node))?;
        Self::as_replica(topic, partition, node)
    }

    /// The assignment of `node`, also if it is no replica any more; `None` if the partition does not exist.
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
            moving: state.moving.clone(),
        })
    }

    /// The running reassignment, if it has added the replica of `node`.
    pub(crate) fn added_by(&self, node: NodeId) -> Option<u64> {
        self.moving.as_ref().filter(|moving| !moving.origin.contains(&node)).map(|moving| moving.reassignment)
    }
}

/// What a partition has heard of another replica.
#[derive(Debug, Clone, Copy)]
pub(super) enum ReplicaProgress {
    /// A follower has reported its log to the leader of `epoch`.
    Follower { epoch: LeaderEpoch, follower: OnlineNode, report: FollowerReport },
    /// The leader of `epoch` has told a follower its offsets.
    Leader { epoch: LeaderEpoch, log_start: Offset, high_watermark: Offset },
}

/// What a follower says of its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FollowerReport {
    pub(super) ends: LogEnds,
    /// It has deleted the records before this offset.
    pub(super) log_start: u64,
    /// Whether its disk has no space for records.
    pub(super) is_full: bool,
    /// As [`Assignment::added_by`], in the follower's metadata.
    pub(super) added_by: Option<u64>,
}

/// A node during one period in which it is online.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OnlineNode {
    pub(crate) node: NodeId,
    /// The index of the metadata entry that has put it online.
    pub(crate) online_since: u64,
}

#[cfg(test)]
impl Assignment {
    /// A partition without other replicas.
    pub(crate) fn sole_leader(epoch: LeaderEpoch) -> Self {
        Self::all_in_sync(RoleChange::Leading { epoch }, &[])
    }

    /// A partition whose other replicas are all in sync.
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
            moving: None,
        }
    }
}
