//! The rules that determine a partition's in-sync replicas (ISR) and its leader. They follow KIP-966.
//!
//! A replica that leaves the ISR stays *eligible* until the high watermark can advance without it. In-sync and eligible
//! replicas have received all acknowledged records, and only an unclean election can choose any other replica. Before
//! it elects an eligible replica that has restarted, the controller
//! [compares the replicas' logs](tidegate_model::metadata::election).
//!
//! | election | when | leader |
//! |---|---|---|
//! | offline | the leader is fenced or resigns, or there is none | the first in sync, else the first eligible replica |
//! | shutdown | the leader stops or is drained | the first other replica that is in sync |
//! | reassignment | a move has removed the leader | the first new replica |
//! | preferred | on request, or at an interval | the first replica, if it is in sync |
//! | unclean | none of the above, on request or by config | the online replica with the longest log |
//!
//! A drained node is elected only if no other node can be.

use std::collections::BTreeMap;

use tidegate_model::metadata::command::RequestedElection;
use tidegate_model::metadata::election::{ElectionDecision, ElectionState, EpochStart, LogEnd, LossRisk};
use tidegate_model::metadata::image::{Node, NodeState, PartitionState};
use tidegate_types::{LeaderEpoch, NodeId, TopicConfig, TopicPartition};

/// A decision of the controller, for metrics and the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// An unresponsive node was fenced.
    Fenced,
    /// A partition has a new leader.
    Elected {
        partition: TopicPartition,
        /// The new leader.
        leader: NodeId,
        kind: ElectionKind,
    },
    /// This many replicas left a partition's ISR.
    InSyncShrunk(usize),
    /// This many replicas joined a partition's ISR.
    InSyncExpanded(usize),
}

/// The cause of an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionKind {
    /// The leader was fenced, or there was none.
    Offline,
    /// A reassignment removed the leader from the replicas.
    Reassignment,
    /// An election of the preferred leader was requested.
    Preferred,
    /// The leader is shutting down, or an operator is moving leadership off its node (draining).
    Shutdown,
    /// No replica with all acknowledged records is online.
    Unclean,
}

impl ElectionKind {
    /// The election kind's label in metrics.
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

/// The inputs of an election besides the partition's own state.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rules<'a> {
    pub(super) nodes: &'a BTreeMap<NodeId, Node>,
    pub(super) config: &'a TopicConfig,
}

impl Rules<'_> {
    /// The initial state of a new partition. No replica can lack records yet, because the partition is empty.
    pub(super) fn new_partition(&self, replicas: &[NodeId]) -> PartitionState {
        let mut partition = PartitionState {
            replicas: replicas.to_vec(),
            in_sync: replicas.to_vec(),
            leader: None,
            leader_epoch: LeaderEpoch::ZERO,
            partition_epoch: 0,
            eligible: Vec::new(),
            moving: None,
            election: ElectionState::default(),
        };
        self.settle(&mut partition, None);

        partition.election.is_unconfirmed &= !partition.eligible.is_empty();
        PartitionState { leader_epoch: LeaderEpoch::ZERO, ..partition }
    }

    /// Updates a partition after nodes have changed state: removes fenced and stopping nodes from the ISR, and chooses
    /// the leader. A stopping leader stays if no other in-sync replica is online. Returns the kind of election, if
    /// there was one.
    pub(super) fn settle(
        &self,
        partition: &mut PartitionState,
        requested: Option<RequestedElection>,
    ) -> Option<ElectionKind> {
        let has_successor = partition.in_sync.iter().any(|node| self.is_online(*node));
        let leader = partition.leader;
        leave_in_sync(partition, |node| match self.state(node) {
            NodeState::Online => false,
            NodeState::Fenced => true,
            NodeState::Stopping => has_successor || Some(node) != leader,
        });
        self.prune_election_state(partition);

        let elected = self.choose(partition, requested);
        match elected {
            Some((leader, kind)) => elect(partition, leader, kind),
            None => partition.leader = partition.leader.filter(|leader| partition.in_sync.contains(leader)),
        }
        self.prune_election_state(partition);
        self.assert_invariants(partition);
        elected.map(|(_, kind)| kind)
    }

    fn assert_invariants(&self, PartitionState { leader, replicas, in_sync, eligible, .. }: &PartitionState) {
        assert!(leader.is_none_or(|leader| in_sync.contains(&leader)), "the leader is in sync");
        assert!(in_sync.iter().chain(eligible).all(|node| replicas.contains(node)), "only replicas can be elected");
        assert!(in_sync.iter().all(|node| !eligible.contains(node)), "an eligible replica is not in sync");
        assert!(in_sync.iter().all(|node| self.state(*node) != NodeState::Fenced), "a fenced node is not in sync");
    }

    /// Records the leader's confirmation that all in-sync replicas have reached `log_end`. Does nothing if the ISR is
    /// below its minimum size. Otherwise the high watermark may now advance without the replicas outside the ISR, so
    /// those replicas are no longer eligible to become leader.
    pub(super) fn confirm(&self, partition: &mut PartitionState, log_end: LogEnd) {
        if partition.in_sync.len() >= partition.in_sync_min(self.config) {
            partition.eligible.clear();
            partition.election.is_unconfirmed = false;
            partition.election.epoch_start = Some(EpochStart { leader_epoch: partition.leader_epoch, log_end });
        }
    }

    /// Removes the log end reports and data loss warnings that no longer matter for electing this partition's leader.
    /// Also recomputes `is_under_min_isr` and `is_unconfirmed`.
    fn prune_election_state(&self, partition: &mut PartitionState) {
        let lacking = partition.in_sync_min(self.config).saturating_sub(partition.in_sync.len());
        let PartitionState { election, eligible, replicas, leader, .. } = partition;
        let may_join =
            |node: &&NodeId| self.is_online(**node) && election.loss_risks.get(node) != Some(&LossRisk::Lost);
        election.is_under_min_isr = leader.is_some() && eligible.iter().filter(may_join).count() < lacking;

        election.loss_risks.retain(|node, _| eligible.contains(node));
        election.reports.retain(|node, _| leader.is_none() && replicas.contains(node) && self.is_online(*node));
        election.is_unconfirmed = replicas.len() > 1 && (election.is_unconfirmed || !eligible.is_empty());
    }

    /// Chooses a new leader. Returns `None` if the current leader stays or no replica can be elected.
    fn choose(
        &self,
        partition: &PartitionState,
        requested: Option<RequestedElection>,
    ) -> Option<(NodeId, ElectionKind)> {
        let best = self.first_online(partition, &partition.in_sync);
        let Some(leader) = partition.leader.filter(|leader| partition.in_sync.contains(leader)) else {
            let kind = match partition.leader {
                Some(former) if !partition.replicas.contains(&former) => ElectionKind::Reassignment,
                Some(former) if self.state(former) == NodeState::Stopping => ElectionKind::Shutdown,
                _ => ElectionKind::Offline,
            };
            let elected = best.map(|node| (node, kind)).or_else(|| self.choose_eligible(partition, kind));
            return elected.or_else(|| Some((self.choose_unclean(partition, requested)?, ElectionKind::Unclean)));
        };
        let best = best.filter(|best| *best != leader && self.is_available(*best))?;
        if !self.is_available(leader) {
            return Some((best, ElectionKind::Shutdown));
        }
        (requested == Some(RequestedElection::Preferred) && partition.replicas.first() == Some(&best))
            .then_some((best, ElectionKind::Preferred))
    }

    /// Chooses the leader of a partition whose ISR is empty, and returns it with the kind of election. That kind is
    /// `kind` if the chosen replica is known to have all acknowledged records, and `Unclean` otherwise.
    fn choose_eligible(&self, partition: &PartitionState, kind: ElectionKind) -> Option<(NodeId, ElectionKind)> {
        let loss_risks = &partition.election.loss_risks;
        let trusted: Vec<_> =
            partition.eligible.iter().copied().filter(|node| !loss_risks.contains_key(node)).collect();
        if let Some(node) = self.first_online(partition, &trusted) {
            return Some((node, kind));
        }

        // An operator has recovered the cluster from this replica.
        if let [last] = partition.eligible[..]
            && partition.election.unclean_epoch > Some(partition.leader_epoch)
            && self.is_online(last)
            && loss_risks.get(&last) != Some(&LossRisk::Lost)
        {
            return Some((last, ElectionKind::Unclean));
        }

        // With a single replica, there is no other log to compare with.
        if let [only] = partition.replicas[..] {
            match loss_risks.get(&only).filter(|_| self.is_online(only))? {
                LossRisk::Restarted => return Some((only, kind)),
                LossRisk::MaybeLost => return Some((only, ElectionKind::Unclean)),
                LossRisk::Lost => {}
            }
        }

        let (node, kind) = match partition.election.decide(&partition.replicas, &partition.eligible) {
            ElectionDecision::Complete(node) => (node, kind),
            ElectionDecision::Best(node) => (node, ElectionKind::Unclean),
            ElectionDecision::Awaits(_) | ElectionDecision::Gone => return None,
        };
        Some((node, kind))
    }

    /// Chooses a leader that may lack acknowledged records, if an operator or the topic's config allows an unclean
    /// election.
    fn choose_unclean(&self, partition: &PartitionState, requested: Option<RequestedElection>) -> Option<NodeId> {
        let reports = &partition.election.reports;
        let have_reported = partition.replicas.iter().all(|node| !self.is_online(*node) || reports.contains_key(node));
        let may_lose = requested == Some(RequestedElection::Unclean) || (self.config.unclean_election && have_reported);

        let longest = partition.election.longest(&partition.replicas);
        longest.or_else(|| self.first_online(partition, &partition.replicas)).filter(|_| may_lose)
    }

    /// The first replica among `candidates` that is online. Drained nodes come last.
    fn first_online(&self, partition: &PartitionState, candidates: &[NodeId]) -> Option<NodeId> {
        let online =
            partition.replicas.iter().copied().filter(|node| candidates.contains(node) && self.is_online(*node));
        online.min_by_key(|node| !self.is_available(*node))
    }

    fn state(&self, node: NodeId) -> NodeState {
        self.nodes.get(&node).map_or(NodeState::Fenced, |node| node.state)
    }

    pub(super) fn is_online(&self, node: NodeId) -> bool {
        self.state(node) == NodeState::Online
    }

    fn is_available(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(Node::is_available)
    }
}

/// Makes a replica the leader, in a new leader epoch.
pub(super) fn elect(partition: &mut PartitionState, leader: NodeId, kind: ElectionKind) {
    join_in_sync(partition, leader);
    partition.leader = Some(leader);
    partition.leader_epoch = LeaderEpoch::new(partition.leader_epoch.get().saturating_add(1));
    partition.election.is_unconfirmed = true;

    if kind == ElectionKind::Unclean {
        partition.eligible.clear();
        partition.election.epoch_start = None;
        partition.election.unclean_epoch = Some(partition.leader_epoch);
    }
}

/// Records that a replica may lack acknowledged records, and removes it from the ISR.
pub(super) fn mark_at_risk(partition: &mut PartitionState, node: NodeId, risk: LossRisk) {
    leave_in_sync(partition, |replica| replica == node);
    partition.election.note_risk(node, risk);
}

/// Ends the move of a partition if all its new replicas are in sync. Call this only when the move starts, and when the
/// partition's leader proposes an ISR. After an election, the new leader may still have to resign because it has lost
/// records, so the other replicas are kept until its first proposal.
pub(super) fn finish_move(partition: &mut PartitionState) {
    let in_sync = &partition.in_sync;
    if let Some(moved) = partition.moving.take_if(|moving| moving.target.iter().all(|node| in_sync.contains(node))) {
        set_replicas(partition, moved.target);
    }
}

/// Replaces a partition's replicas. Removed nodes also leave the ISR and the eligible replicas.
pub(super) fn set_replicas(partition: &mut PartitionState, replicas: Vec<NodeId>) {
    partition.in_sync = replicas.iter().copied().filter(|node| partition.in_sync.contains(node)).collect();
    partition.eligible.retain(|node| replicas.contains(node));
    partition.replicas = replicas;
}

/// Adds a replica to the ISR, which is kept in the same order as the replica list.
pub(super) fn join_in_sync(partition: &mut PartitionState, node: NodeId) {
    partition.in_sync = partition
        .replicas
        .iter()
        .copied()
        .filter(|replica| *replica == node || partition.in_sync.contains(replica))
        .collect();
    partition.eligible.retain(|eligible| *eligible != node);
}

/// Removes replicas from the ISR. They stay eligible to become leader until the high watermark can advance without
/// them.
pub(super) fn leave_in_sync(partition: &mut PartitionState, is_leaving: impl Fn(NodeId) -> bool) {
    partition.eligible.extend(partition.in_sync.extract_if(.., |node| is_leaving(*node)));
}
