//! The replicas and the leader of one partition.

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, NodeId, TopicConfig};

use super::election::ElectionState;

/// The move of one partition to other replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionMove {
    /// The id of the [`Reassignment`](super::image::Reassignment).
    pub reassignment: u64,
    /// The replicas before the move.
    pub origin: Vec<NodeId>,
    /// The replicas after the move.
    pub target: Vec<NodeId>,
}

/// The replicas of a partition, and its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionState {
    /// The nodes with a copy of the partition, the preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas (ISR), which have all acknowledged records.
    pub in_sync: Vec<NodeId>,
    /// The node that accepts writes; `None` if the partition is offline.
    pub leader: Option<NodeId>,
    /// The leader epoch. It rises with each election of a leader.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch. It rises with each change that the controller makes.
    pub partition_epoch: u32,
    /// The eligible leader replicas (KIP-966). They have left the ISR, but the high watermark has not moved since, so
    /// they too had all acknowledged records.
    pub eligible: Vec<NodeId>,
    /// The move in progress. Until it ends, `replicas` has the old and the new replicas.
    pub moving: Option<Box<PartitionMove>>,
    /// What the controller knows about the replicas' logs, for electing a leader after restarts.
    pub election: ElectionState,
}

impl PartitionState {
    /// The partition's replicas, excluding those that a reassignment in progress is adding.
    pub fn settled_replicas(&self) -> &[NodeId] {
        self.moving.as_ref().map_or(&self.replicas, |moving| &moving.origin)
    }

    /// The replicas that the partition has when its move, if any, is complete.
    pub fn target_replicas(&self) -> &[NodeId] {
        self.moving.as_ref().map_or(&self.replicas, |moving| &moving.target)
    }

    /// The number of in-sync replicas that an `acks=all` write needs: `min.insync.replicas` if it is set, otherwise a
    /// majority of the replicas (2 of 3). It never exceeds the number of replicas.
    pub fn in_sync_min(&self, config: &TopicConfig) -> usize {
        let replicas = self.settled_replicas().len();
        config.in_sync_min.unwrap_or(replicas / 2 + 1).min(replicas)
    }

    /// Whether fewer replicas are in sync than the partition should have.
    pub fn is_under_replicated(&self) -> bool {
        self.in_sync.len() < self.settled_replicas().len()
    }
}
