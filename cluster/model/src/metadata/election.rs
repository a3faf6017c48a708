//! What the metadata knows about the logs of a partition's replicas, and which log leads when no in-sync replica has
//! stayed up.
//!
//! A replica that has restarted may be an older copy of itself, and may not know that. So its word alone does not
//! count: two replicas that had all acknowledged records report their logs, and the longer one leads
//! (`docs/decisions/elections-by-election.md`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, NodeId, Offset};

/// The number of sound replicas that an election needs, if so many were in sync.
const INTACT_REPLICAS_MIN: usize = 2;

/// What the controller knows about the logs of a partition's replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ElectionState {
    /// Whether the high watermark stands still until the leader has confirmed its in-sync replicas. An election sets
    /// this, and so does a replica that leaves them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unconfirmed: bool,
    /// Whether the leader has too few in-sync replicas, and too few eligible ones are online to change that soon.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_under_min_isr: bool,
    /// What all in-sync replicas had at the last confirmation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch_start: Option<EpochStart>,
    /// The last epoch whose leader may have lacked acknowledged records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The eligible replicas that may lack acknowledged records.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub loss_risks: BTreeMap<NodeId, LossRisk>,
    /// The logs of the online replicas, while the partition has no leader. `None` stands for a log that cannot be
    /// opened.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub reports: BTreeMap<NodeId, Option<LogEnd>>,
}

/// Why a replica may lack acknowledged records, the mildest reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LossRisk {
    /// Its process has started again. It knows of no loss.
    Restarted,
    /// Its unsynced records may be gone, or its log has failed.
    MaybeLost,
    /// Records that were on its disk are gone.
    Lost,
}

/// Where a log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    /// The leader epoch of the last record; `None` if the log has no records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<LeaderEpoch>,
    /// The offset after the last record.
    pub end: u64,
}

impl LogEnd {
    /// The tip of the records below `end`. `epochs` has the first offset of each epoch of the log, in order.
    pub fn below(end: Offset, epochs: &[(LeaderEpoch, Offset)]) -> Self {
        let epoch = epochs.iter().rev().find(|(_, first)| *first < end).map(|(epoch, _)| *epoch);
        Self { epoch, end: end.get() }
    }

    /// Whether this log is the better one: by its epoch, then by its end. A log whose records are all deleted has only
    /// an end.
    fn is_ahead_of(self, other: Self) -> bool {
        if self.epoch.is_some() && other.epoch.is_some() { self > other } else { self.end > other.end }
    }
}

/// The log with which a leader began. All its in-sync replicas had it before the high watermark moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochStart {
    /// The epoch of that leader.
    pub leader_epoch: LeaderEpoch,
    /// The end of its log when it was elected.
    pub log_end: LogEnd,
}

impl EpochStart {
    /// Whether a log has the floor's records. One that ends in an epoch between the two was written by a leader whose
    /// records did not count: it lacks them, although its epoch is higher.
    fn is_reached_by(self, log_end: LogEnd) -> bool {
        let is_of_history = log_end
            .epoch
            .zip(self.log_end.epoch)
            .is_none_or(|(own, epoch_start)| own == epoch_start || own >= self.leader_epoch);
        is_of_history && log_end.end >= self.log_end.end
    }
}

/// The result of weighing the reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ElectionDecision {
    /// This replica has all acknowledged records.
    Complete(NodeId),
    /// No replica is known to have them all. This one has the most.
    Best(NodeId),
    /// The reports of these nodes are missing.
    Awaits(Vec<NodeId>),
    /// No replica is left that had the records.
    Gone,
}

impl ElectionState {
    /// Notes a doubt about a replica, unless a worse one is known.
    pub fn note_risk(&mut self, node: NodeId, risk: LossRisk) {
        let known = self.loss_risks.entry(node).or_insert(risk);
        *known = risk.max(*known);
    }

    /// Decides which replica of a partition without in-sync replicas leads. Among equal logs, the first of `replicas`
    /// does.
    pub fn decide(&self, replicas: &[NodeId], eligible: &[NodeId]) -> ElectionDecision {
        let with_risk = |risk: LossRisk| {
            let reaches_epoch_start = |node: &NodeId| {
                self.log_end(*node).is_some_and(|log_end| {
                    self.epoch_start.is_none_or(|epoch_start| epoch_start.is_reached_by(log_end))
                })
            };
            let has_risk = |node: &NodeId| {
                eligible.contains(node) && *self.loss_risks.get(node).unwrap_or(&LossRisk::Restarted) == risk
            };
            Vec::from_iter(replicas.iter().copied().filter(has_risk).filter(reaches_epoch_start))
        };
        let intact = with_risk(LossRisk::Restarted);
        let missing: Vec<_> = replicas.iter().copied().filter(|node| !self.reports.contains_key(node)).collect();

        // An unsure log that is longer than the sound ones has all their records. It shows that a sound one is an older
        // copy.
        let is_decided =
            !intact.is_empty() && (intact.len() >= INTACT_REPLICAS_MIN.min(eligible.len()) || missing.is_empty());
        if let Some(best) = self.longest(&[intact, with_risk(LossRisk::MaybeLost)].concat()).filter(|_| is_decided) {
            return ElectionDecision::Complete(best);
        }
        if !missing.is_empty() {
            return ElectionDecision::Awaits(missing);
        }

        // A power cut or a repair has taken the end of a log. An empty disk or an older copy is a matter for a person.
        let has_remains = |node: &NodeId| match (self.loss_risks.get(node), self.log_end(*node)) {
            (Some(LossRisk::MaybeLost), Some(_)) => true,
            (Some(LossRisk::Lost), Some(log_end)) => log_end.end > 0,
            _ => false,
        };
        self.longest(replicas)
            .filter(|_| eligible.iter().any(has_remains))
            .map_or(ElectionDecision::Gone, ElectionDecision::Best)
    }

    /// The first of the candidates with the longest log; `None` if none has reported one.
    pub fn longest(&self, candidates: &[NodeId]) -> Option<NodeId> {
        let log_ends = candidates.iter().filter_map(|node| Some((*node, self.log_end(*node)?)));
        let longer = |(best, longest): (NodeId, LogEnd), (node, log_end): (NodeId, LogEnd)| {
            if log_end.is_ahead_of(longest) { (node, log_end) } else { (best, longest) }
        };
        log_ends.reduce(longer).map(|(node, _)| node)
    }

    fn log_end(&self, node: NodeId) -> Option<LogEnd> {
        self.reports.get(&node).copied().flatten()
    }
}
