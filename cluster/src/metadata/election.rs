//! The rules that give a partition its in-sync replicas and its leader. They follow KIP-966.
//!
//! The in-sync replicas and the eligible replicas have all acknowledged records. Only they are elected, unless the election is unclean.
//!
//! | election | when | leader |
//! |---|---|---|
//! | offline | the leader is fenced or resigns, or there is none | the first in-sync replica; without any, the first eligible one |
//! | shutdown | the leader stops or is drained | the first other replica that is in sync |
//! | reassignment | a move has removed the leader | the first new replica |
//! | preferred | on request, or at an interval | the first replica, if it is in sync |
//! | unclean | none of the above, on request or by config | the first replica that is online |
//!
//! A drained node is elected only if no other node can be.

use std::collections::BTreeMap;

use tidegate_types::{LeaderEpoch, NodeId, TopicConfig, TopicPartition};

use super::command::RequestedElection;
use super::image::{Node, NodeState, PartitionState};

/// A decision of the controller, for metrics and the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// A node that did not answer was fenced.
    Fenced,
    /// A partition has a new leader.
    Elected {
        /// The partition.
        partition: TopicPartition,
        /// The new leader.
        leader: NodeId,
        /// The cause.
        kind: ElectionKind,
    },
    /// This number of replicas has left the in-sync replicas of a partition.
    InSyncShrunk(usize),
    /// This number of replicas has joined the in-sync replicas of a partition.
    InSyncExpanded(usize),
}

/// The cause of an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionKind {
    /// The leader was fenced, or there was none.
    Offline,
    /// The leader is no replica any more.
    Reassignment,
    /// The first replica was asked for.
    Preferred,
    /// The leader stops or is drained.
    Shutdown,
    /// No replica with all acknowledged records is online.
    Unclean,
}

impl ElectionKind {
    /// The name in metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Offline => "offline",
            Self::Reassignment => "reassignment",
            Self::Preferred => "preferred",
            Self::Shutdown => "shutdown",
            Self::Unclean => "unclean",
        }
    }
}

/// What the rules depend on besides the partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rules<'a> {
    pub(super) nodes: &'a BTreeMap<NodeId, Node>,
    pub(super) config: &'a TopicConfig,
}

impl Rules<'_> {
    /// The state of a new partition. It is empty, so all replicas have all its records.
    pub(super) fn new_partition(&self, replicas: &[NodeId]) -> PartitionState {
        let mut partition = PartitionState {
            replicas: replicas.to_vec(),
            in_sync: replicas.to_vec(),
            leader: None,
            leader_epoch: LeaderEpoch::ZERO,
            partition_epoch: 0,
            eligible: Vec::new(),
            moving: None,
        };
        self.settle(&mut partition, None);
        PartitionState { leader_epoch: LeaderEpoch::ZERO, ..partition }
    }

    /// Makes a partition follow the rules. Returns the cause if it has a new leader.
    pub(super) fn settle(&self, partition: &mut PartitionState, requested: Option<RequestedElection>) -> Option<ElectionKind> {
        let has_successor = partition.in_sync.iter().any(|node| self.is_online(*node));
        let leader = partition.leader;
        leave_in_sync(partition, |node| match self.state(node) {
            NodeState::Online => false,
            NodeState::Fenced => true,
            NodeState::Stopping => has_successor || Some(node) != leader,
        });
        finish_move(partition);
        let elected = self.choose(partition, requested);
        match elected {
            Some((leader, kind)) => elect(partition, leader, kind),
            None => partition.leader = partition.leader.filter(|leader| partition.in_sync.contains(leader)),
        }
        if partition.in_sync.len() >= partition.in_sync_min(self.config) {
            // The high watermark moves again, beyond what the other replicas have.
            partition.eligible.clear();
        }
        elected.map(|(_, kind)| kind)
    }

    /// The new leader, if there is to be one.
    fn choose(&self, partition: &PartitionState, requested: Option<RequestedElection>) -> Option<(NodeId, ElectionKind)> {
        let complete = if partition.in_sync.is_empty() { &partition.eligible } else { &partition.in_sync };
        let best = self.first_online(partition, complete);
        let Some(leader) = partition.leader.filter(|leader| partition.in_sync.contains(leader)) else {
            let kind = match partition.leader {
                Some(former) if !partition.replicas.contains(&former) => ElectionKind::Reassignment,
                Some(former) if self.state(former) == NodeState::Stopping => ElectionKind::Shutdown,
                _ => ElectionKind::Offline,
            };
            let may_lose = self.config.unclean_election || requested == Some(RequestedElection::Unclean);
            let unclean = || self.first_online(partition, &partition.replicas).filter(|_| may_lose);
            return best.map(|node| (node, kind)).or_else(|| Some((unclean()?, ElectionKind::Unclean)));
        };
        let best = best.filter(|best| *best != leader && self.is_available(*best))?;
        if !self.is_available(leader) {
            return Some((best, ElectionKind::Shutdown));
        }
        (requested == Some(RequestedElection::Preferred) && partition.replicas.first() == Some(&best))
            .then_some((best, ElectionKind::Preferred))
    }

    /// The first replica among `candidates` that is online. Drained nodes come last.
    fn first_online(&self, partition: &PartitionState, candidates: &[NodeId]) -> Option<NodeId> {
        let online = partition.replicas.iter().copied().filter(|node| candidates.contains(node) && self.is_online(*node));
        online.min_by_key(|node| !self.is_available(*node))
    }

    fn state(&self, node: NodeId) -> NodeState {
        self.nodes.get(&node).map_or(NodeState::Fenced, |node| node.state)
    }

    fn is_online(&self, node: NodeId) -> bool {
        self.state(node) == NodeState::Online
    }

    fn is_available(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(Node::is_available)
    }
}

fn elect(partition: &mut PartitionState, leader: NodeId, kind: ElectionKind) {
    if kind == ElectionKind::Unclean {
        partition.eligible.clear();
    }
    join_in_sync(partition, leader);
    partition.leader = Some(leader);
    partition.leader_epoch = LeaderEpoch::new(partition.leader_epoch.get().saturating_add(1));
}

/// Ends the move of a partition if all its new replicas are in sync.
fn finish_move(partition: &mut PartitionState) {
    let in_sync = &partition.in_sync;
    if let Some(moved) = partition.moving.take_if(|moving| moving.target.iter().all(|node| in_sync.contains(node))) {
        set_replicas(partition, moved.target);
    }
}

/// Replaces the replicas of a partition. Nodes that are no replicas any more are neither in sync nor eligible.
pub(super) fn set_replicas(partition: &mut PartitionState, replicas: Vec<NodeId>) {
    partition.in_sync = replicas.iter().copied().filter(|node| partition.in_sync.contains(node)).collect();
    partition.eligible.retain(|node| replicas.contains(node));
    partition.replicas = replicas;
}

/// Adds a replica to the in-sync replicas, which are in the order of the replicas.
pub(super) fn join_in_sync(partition: &mut PartitionState, node: NodeId) {
    partition.in_sync =
        partition.replicas.iter().copied().filter(|replica| *replica == node || partition.in_sync.contains(replica)).collect();
    partition.eligible.retain(|eligible| *eligible != node);
}

/// Takes replicas out of the in-sync replicas. They stay eligible unless [`Rules::settle`] finds enough in-sync replicas.
pub(super) fn leave_in_sync(partition: &mut PartitionState, is_leaving: impl Fn(NodeId) -> bool) {
    partition.eligible.extend(partition.in_sync.extract_if(.., |node| is_leaving(*node)));
}

/// Why a replica may lack acknowledged records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    /// Records that were on its disk are gone.
    Lost,
    /// Its unsynced records may be gone, or its log cannot be opened. If no other replica is known to be complete, it is the best one.
    Unsure,
}

/// Makes a replica neither in sync nor eligible. The only replica of a partition stays eligible, because there is no better one.
pub(super) fn disqualify(partition: &mut PartitionState, node: NodeId, doubt: Doubt) {
    let is_last = partition.in_sync.iter().chain(&partition.eligible).all(|complete| *complete == node);
    if partition.replicas != [node] && !(is_last && doubt == Doubt::Unsure) {
        partition.in_sync.retain(|replica| *replica != node);
        partition.eligible.retain(|replica| *replica != node);
    }
}
