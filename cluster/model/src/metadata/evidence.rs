//! What the metadata knows about the logs of a partition's replicas, and which log leads when no in-sync replica has
//! stayed up.
//!
//! A replica that has restarted may be an older copy of itself, and may not know that. So its word alone does not
//! count: two replicas that had all acknowledged records report their logs, and the longer one leads
//! (`docs/decisions/elections-by-evidence.md`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, NodeId, Offset};

/// The number of sound replicas that an election needs, if so many were in sync.
const WITNESSES: usize = 2;

/// What the controller knows about the logs of a partition's replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Evidence {
    /// Whether the high watermark stands still until the leader has confirmed its in-sync replicas. An election sets
    /// this, and so does a replica that leaves them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unconfirmed: bool,
    /// Whether the leader has too few in-sync replicas, and too few eligible ones are online to change that soon.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_short: bool,
    /// What all in-sync replicas had at the last confirmation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub floor: Option<Floor>,
    /// The last epoch whose leader may have lacked acknowledged records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The eligible replicas that may lack acknowledged records.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub doubts: BTreeMap<NodeId, Doubt>,
    /// The logs of the online replicas, while the partition has no leader. `None` stands for a log that cannot be
    /// opened.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub reports: BTreeMap<NodeId, Option<LogTip>>,
}

/// Why a replica may lack acknowledged records, the mildest reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Doubt {
    /// Its process has started again. It knows of no loss.
    Restarted,
    /// Its unsynced records may be gone, or its log has failed.
    Unsure,
    /// Records that were on its disk are gone.
    Lost,
}

/// Where a log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogTip {
    /// The leader epoch of the last record; `None` if the log has no records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<LeaderEpoch>,
    /// The offset after the last record.
    pub end: u64,
}

impl LogTip {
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
pub struct Floor {
    /// The epoch of that leader.
    pub leader_epoch: LeaderEpoch,
    /// The end of its log when it was elected.
    pub tip: LogTip,
}

impl Floor {
    /// Whether a log has the floor's records. One that ends in an epoch between the two was written by a leader whose
    /// records did not count: it lacks them, although its epoch is higher.
    fn is_reached_by(self, tip: LogTip) -> bool {
        let is_of_history =
            tip.epoch.zip(self.tip.epoch).is_none_or(|(own, floor)| own == floor || own >= self.leader_epoch);
        is_of_history && tip.end >= self.tip.end
    }
}

/// The result of weighing the reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// This replica has all acknowledged records.
    Complete(NodeId),
    /// No replica is known to have them all. This one has the most.
    Best(NodeId),
    /// The reports of these nodes are missing.
    Awaits(Vec<NodeId>),
    /// No replica is left that had the records.
    Gone,
}

impl Evidence {
    /// Notes a doubt about a replica, unless a worse one is known.
    pub fn doubt(&mut self, node: NodeId, doubt: Doubt) {
        let known = self.doubts.entry(node).or_insert(doubt);
        *known = doubt.max(*known);
    }

    /// Decides which replica of a partition without in-sync replicas leads. Among equal logs, the first of `replicas`
    /// does.
    pub fn verdict(&self, replicas: &[NodeId], eligible: &[NodeId]) -> Verdict {
        let with_doubt = |doubt: Doubt| {
            let reaches_floor = |node: &NodeId| {
                self.tip(*node).is_some_and(|tip| self.floor.is_none_or(|floor| floor.is_reached_by(tip)))
            };
            let has_doubt =
                |node: &NodeId| eligible.contains(node) && *self.doubts.get(node).unwrap_or(&Doubt::Restarted) == doubt;
            Vec::from_iter(replicas.iter().copied().filter(has_doubt).filter(reaches_floor))
        };
        let sound = with_doubt(Doubt::Restarted);
        let missing: Vec<_> = replicas.iter().copied().filter(|node| !self.reports.contains_key(node)).collect();

        // An unsure log that is longer than the sound ones has all their records. It shows that a sound one is an older
        // copy.
        let is_decided = !sound.is_empty() && (sound.len() >= WITNESSES.min(eligible.len()) || missing.is_empty());
        if let Some(best) = self.longest(&[sound, with_doubt(Doubt::Unsure)].concat()).filter(|_| is_decided) {
            return Verdict::Complete(best);
        }
        if !missing.is_empty() {
            return Verdict::Awaits(missing);
        }

        // A power cut or a repair has taken the end of a log. An empty disk or an older copy is a matter for a person.
        let has_remains = |node: &NodeId| match (self.doubts.get(node), self.tip(*node)) {
            (Some(Doubt::Unsure), Some(_)) => true,
            (Some(Doubt::Lost), Some(tip)) => tip.end > 0,
            _ => false,
        };
        self.longest(replicas).filter(|_| eligible.iter().any(has_remains)).map_or(Verdict::Gone, Verdict::Best)
    }

    /// The first of the candidates with the longest log; `None` if none has reported one.
    pub fn longest(&self, candidates: &[NodeId]) -> Option<NodeId> {
        let tips = candidates.iter().filter_map(|node| Some((*node, self.tip(*node)?)));
        let longer = |(best, longest): (NodeId, LogTip), (node, tip): (NodeId, LogTip)| {
            if tip.is_ahead_of(longest) { (node, tip) } else { (best, longest) }
        };
        tips.reduce(longer).map(|(node, _)| node)
    }

    fn tip(&self, node: NodeId) -> Option<LogTip> {
        self.reports.get(&node).copied().flatten()
    }
}
