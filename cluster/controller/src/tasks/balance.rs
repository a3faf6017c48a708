//! Schedules preferred leader elections: at a fixed interval, and soon after a node has returned. This module reads no
//! clock and does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidegate_model::metadata::image::MetadataImage;
use tidegate_types::NodeId;
use tokio::time::Instant;

/// How long a node that has come back online must stay healthy (online, in sync and not drained) before it triggers a
/// preferred leader election. This keeps leadership off a flapping node.
const SETTLE_TIME: Duration = Duration::from_secs(15);

/// The nodes that are online, not drained, and in sync in all of their partitions that have a leader. Each maps to the
/// index of the metadata entry that brought it online.
pub(super) type HealthyNodes = BTreeMap<NodeId, u64>;

pub(super) fn healthy_nodes(image: &MetadataImage) -> HealthyNodes {
    let led = image.partitions().filter(|(.., state)| state.leader.is_some() && state.is_under_replicated());
    let lagging: BTreeSet<_> =
        led.flat_map(|(.., state)| state.settled_replicas().iter().filter(|it| !state.in_sync.contains(it))).collect();
    let candidates = image.nodes.values().filter(|node| node.is_available() && !lagging.contains(&node.node_id));
    candidates.map(|node| (node.node_id, node.since)).collect()
}

#[derive(Debug)]
struct RejoinedNode {
    since: u64,
    /// When the preferred leader election after this node's return is due; `None` once the election has run.
    due_at: Option<Instant>,
}

/// One controller's schedule of preferred leader elections. An election is due at a fixed interval, and also when a
/// node has been healthy for `SETTLE_TIME` after coming back online. A new schedule has no history, so it treats every
/// healthy node as having just come back.
#[derive(Debug)]
pub(super) struct BalanceSchedule {
    balanced_at: Instant,
    returns: BTreeMap<NodeId, RejoinedNode>,
}

impl BalanceSchedule {
    pub(super) const fn new(now: Instant) -> Self {
        Self { balanced_at: now, returns: BTreeMap::new() }
    }

    /// Whether a preferred leader election is due. It stays due until [`BalanceSchedule::done`] is called.
    pub(super) fn is_due(&mut self, candidates: &HealthyNodes, interval: Duration, now: Instant) -> bool {
        self.returns.retain(|node, known| candidates.get(node) == Some(&known.since));
        for (node, since) in candidates {
            self.returns.entry(*node).or_insert(RejoinedNode { since: *since, due_at: Some(now + SETTLE_TIME) });
        }
        now - self.balanced_at >= interval || self.returns.values().any(|it| it.due_at.is_some_and(|at| at <= now))
    }

    pub(super) fn done(&mut self, now: Instant) {
        self.balanced_at = now;
        for known in self.returns.values_mut() {
            known.due_at.take_if(|at| *at <= now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_follow_a_return_and_the_interval() {
        let start = Instant::now();
        let mut schedule = BalanceSchedule::new(start);
        // The time in seconds, the entry that brought node 1 online if it is healthy, and whether an election is due.
        let steps = [
            (0, Some(1), false),
            (15, Some(1), true),
            (16, Some(1), false),
            (20, Some(2), false),
            (30, None, false),
            (31, Some(2), false),
            (45, Some(2), false),
            (46, Some(2), true),
            (345, Some(2), false),
            (346, Some(2), true),
        ];
        for (second, since, is_due) in steps {
            let now = start + Duration::from_secs(second);
            let candidates = since.map(|since| (NodeId::new(1), since)).into_iter().collect();
            assert_eq!(schedule.is_due(&candidates, Duration::from_secs(300), now), is_due, "second {second}");
            if is_due {
                schedule.done(now);
            }
        }
    }
}
