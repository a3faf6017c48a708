//! Chooses a leader from the replicas' log end reports when no in-sync replica has stayed up (unclean recovery,
//! KIP-966).
//!
//! A replica that has restarted cannot tell whether its data was restored from an older copy, so its own report is not
//! enough. Two replicas that had all acknowledged records report their log ends, and the longer log wins
//! (`docs/decisions/elections-and-recovery.md`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, NodeId, Offset};

/// How many replicas' logs the controller compares before it elects a leader for a partition whose ISR is empty after
/// restarts. Only eligible leader replicas (KIP-966) with no known data loss count.
///
/// One is enough if no other replica is eligible, or if every replica has reported its log end.
pub const INTACT_REPLICAS_MIN: usize = 2;

/// What the controller knows about the logs of a partition's replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ElectionState {
    /// Whether the high watermark is held back until the leader confirms its ISR to the controller. Set by an election,
    /// and when a replica leaves the ISR.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unconfirmed: bool,
    /// Whether the partition has a leader but cannot soon reach `min.insync.replicas`. The count includes the ISR and
    /// the replicas that are likely to rejoin it: those that are online, eligible (KIP-966) and not known to have lost
    /// records.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_under_min_isr: bool,
    /// The log position that all in-sync replicas had reached when a leader last confirmed its ISR.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch_start: Option<EpochStart>,
    /// The leader epoch of the last unclean election, whose leader may have lacked acknowledged records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The eligible replicas that may lack acknowledged records.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub loss_risks: BTreeMap<NodeId, LossRisk>,
    /// The log ends that online replicas have reported while the partition has no leader. `None` means that the log
    /// cannot be opened.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub reports: BTreeMap<NodeId, Option<LogEnd>>,
}

/// Why a replica may lack acknowledged records, the mildest reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LossRisk {
    /// The node has restarted, and knows of no loss.
    Restarted,
    /// The replica may have lost unsynced records, or its log has failed.
    MaybeLost,
    /// The replica has lost records that were on its disk.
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
    /// Describes the part of a log below the offset `end`: the result contains `end`, and the leader epoch of the last
    /// record before it. `epochs` lists the first offset of each leader epoch, in order.
    pub fn below(end: Offset, epochs: &[(LeaderEpoch, Offset)]) -> Self {
        let epoch = epochs.iter().rev().find(|(_, first)| *first < end).map(|(epoch, _)| *epoch);
        Self { epoch, end: end.get() }
    }

    /// Whether this log is more up to date than `other`, comparing first the epoch and then the end offset. A log whose
    /// records have all been deleted has no epoch. If either log has none, only the end offsets are compared.
    fn is_ahead_of(self, other: Self) -> bool {
        if self.epoch.is_some() && other.epoch.is_some() { self > other } else { self.end > other.end }
    }
}

/// A leader's log end at its election. All in-sync replicas reach it before the high watermark advances.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochStart {
    pub leader_epoch: LeaderEpoch,
    /// The end of the leader's log when it was elected.
    pub log_end: LogEnd,
}

impl EpochStart {
    /// Whether a replica whose log ends at `log_end` has all records that this leader had at its election.
    ///
    /// Being long enough is not sufficient. If the leader of epoch 7 was elected with a log that ended in epoch 5, a
    /// log that ends in epoch 6 has diverged, because the records of epoch 6 were discarded.
    fn is_reached_by(self, log_end: LogEnd) -> bool {
        let is_of_history = log_end
            .epoch
            .zip(self.log_end.epoch)
            .is_none_or(|(own, epoch_start)| own == epoch_start || own >= self.leader_epoch);
        is_of_history && log_end.end >= self.log_end.end
    }
}

/// The result of comparing the log end reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ElectionDecision {
    /// This replica has all acknowledged records.
    Complete(NodeId),
    /// No replica is known to have all acknowledged records. This replica has the longest log.
    Best(NodeId),
    /// The election must wait until these nodes report where their logs end.
    Awaits(Vec<NodeId>),
    /// No leader can be chosen, because none of the replicas that had the acknowledged records is left.
    Gone,
}

impl ElectionState {
    /// Records why a replica may lack acknowledged records, unless a more serious reason is already known.
    pub fn note_risk(&mut self, node: NodeId, risk: LossRisk) {
        let known = self.loss_risks.entry(node).or_insert(risk);
        *known = risk.max(*known);
    }

    /// Chooses the leader of a partition whose ISR is empty. If logs are equally long, the first node in `replicas`
    /// wins.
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

        // A `MaybeLost` log that is longer than the intact logs contains all their records, and reveals that a
        // seemingly intact log is an older copy.
        let is_decided =
            !intact.is_empty() && (intact.len() >= INTACT_REPLICAS_MIN.min(eligible.len()) || missing.is_empty());
        if let Some(best) = self.longest(&[intact, with_risk(LossRisk::MaybeLost)].concat()).filter(|_| is_decided) {
            return ElectionDecision::Complete(best);
        }
        if !missing.is_empty() {
            return ElectionDecision::Awaits(missing);
        }

        // Elect automatically if a power failure or a repair has removed only the end of a log. An empty disk or an
        // older copy needs an operator's decision.
        let has_remains = |node: &NodeId| match (self.loss_risks.get(node), self.log_end(*node)) {
            (Some(LossRisk::MaybeLost), Some(_)) => true,
            (Some(LossRisk::Lost), Some(log_end)) => log_end.end > 0,
            _ => false,
        };
        self.longest(replicas)
            .filter(|_| eligible.iter().any(has_remains))
            .map_or(ElectionDecision::Gone, ElectionDecision::Best)
    }

    /// The candidate that has reported the longest log, or the first of them in a tie; `None` if no candidate has
    /// reported its log end.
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
