//! The active controller's in-memory heartbeat sessions, which decide when a node is fenced. This module reads no clock
//! and does no I/O.
//!
//! A new controller gives every node a full session timeout. The previous controller gets three quarters of the
//! timeout, because that node was already unresponsive during the election.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_types::NodeId;
use tokio::time::Instant;

/// A node that needs this many session timeouts to apply a metadata change counts as unresponsive.
const STALE_SESSIONS: u32 = 5;

#[derive(Debug)]
struct NodeSession {
    /// The metadata version at which the node was last registered, fenced or unfenced. A new value starts a new
    /// session.
    since: u64,
    heard_at: Instant,
    behind: Option<MetadataLag>,
}

/// A metadata version that a node has not applied yet, and the time at which the controller noticed the lag.
#[derive(Debug, Clone, Copy)]
struct MetadataLag {
    version: u64,
    since: Instant,
}

/// The time of each node's last heartbeat.
#[derive(Debug)]
pub(super) struct NodeSessions {
    sessions: BTreeMap<NodeId, NodeSession>,
    checked_at: Instant,
    /// The node that was the previous controller. That node gets only three quarters of the session timeout to send its
    /// first heartbeat, because it was already unresponsive during the election.
    previous: Option<NodeId>,
}

impl NodeSessions {
    pub(super) fn new(now: Instant, previous: Option<NodeId>) -> Self {
        Self { sessions: BTreeMap::new(), checked_at: now, previous }
    }

    /// Records a node's heartbeat to the controller. `applied` is the node's metadata version, and `version` is the
    /// controller's.
    pub(super) fn heard(&mut self, node: NodeId, applied: u64, version: u64, now: Instant) {
        if let Some(session) = self.sessions.get_mut(&node) {
            session.heard_at = now;
            let still_behind = session.behind.filter(|behind| applied < behind.version);
            session.behind = still_behind.or((applied < version).then_some(MetadataLag { version, since: now }));
        }
    }

    /// Updates the list of nodes from which the controller expects heartbeats. Each node comes with the metadata
    /// version at which it was last registered, fenced or unfenced.
    ///
    /// Call this frequently. After a gap of half of `timeout`, all sessions restart, because the controller may have
    /// been paused and missed heartbeats.
    pub(super) fn track(&mut self, nodes: impl IntoIterator<Item = (NodeId, u64)>, timeout: Duration, now: Instant) {
        let mut known = std::mem::take(&mut self.sessions);
        if now > self.checked_at + timeout / 2 {
            known.clear();
        }
        self.checked_at = now;
        for (node, since) in nodes {
            let session = known.remove(&node).filter(|session| session.since == since);
            let heard_at = self
                .previous
                .take_if(|previous| *previous == node)
                .and_then(|_| now.checked_sub(timeout / 4))
                .unwrap_or(now);
            self.sessions.insert(node, session.unwrap_or(NodeSession { since, heard_at, behind: None }));
        }
    }

    /// Whether at least half of the voters have sent the controller no heartbeat for `time`.
    pub(super) fn lacks_majority(&self, voters: &[NodeId], time: Duration, now: Instant) -> bool {
        let silent = voters
            .iter()
            .filter_map(|voter| self.sessions.get(voter))
            .filter(|session| now > session.heard_at + time)
            .count();
        silent > 0 && 2 * silent >= voters.len()
    }

    /// The nodes that the controller should fence. A node is listed if it has sent no heartbeat for `timeout`. A node
    /// is also listed if it takes more than `STALE_SESSIONS` times `timeout` to apply a metadata change.
    ///
    /// The `u64` is the metadata version at which the node was last registered, fenced or unfenced.
    pub(super) fn expired(&self, timeout: Duration, now: Instant) -> impl Iterator<Item = (NodeId, u64)> {
        let is_stale = move |session: &NodeSession| {
            session.behind.is_some_and(|behind| now > behind.since + STALE_SESSIONS * timeout)
        };
        let expired =
            self.sessions.iter().filter(move |(_, session)| now > session.heard_at + timeout || is_stale(session));
        expired.map(|(node, session)| (*node, session.since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::new(2);
    const TIMEOUT: Duration = Duration::from_secs(2);

    /// The first time in ms at which the node has expired, if the controller checks every 100 ms unless `step` returns
    /// false.
    fn expires_at(mut step: impl FnMut(&mut NodeSessions, u64, Instant) -> Option<u64>) -> Option<u64> {
        let start = Instant::now();
        let mut sessions = NodeSessions::new(start, None);
        (0..30_000).step_by(100).find(|ms| {
            let now = start + Duration::from_millis(*ms);
            let Some(since) = step(&mut sessions, *ms, now) else { return false };
            sessions.track([(NODE, since)], TIMEOUT, now);
            sessions.expired(TIMEOUT, now).eq([(NODE, since)])
        })
    }

    /// A session ends after the timeout, counted from the last heartbeat, from the last change of the node, or from the
    /// controller's start.
    #[test]
    fn silent_nodes_expire() {
        assert_eq!(expires_at(|_, _, _| Some(1)), Some(2_100));
        assert_eq!(expires_at(|_, ms, _| Some(if ms < 1_500 { 1 } else { 9 })), Some(3_600));
        let beats_for_5_s = |sessions: &mut NodeSessions, ms, now| {
            if ms <= 5_000 {
                sessions.heard(NODE, 7, 7, now);
            }
            Some(1)
        };
        assert_eq!(expires_at(beats_for_5_s), Some(7_100));
    }

    /// The session of the previous controller is shorter, until its first heartbeat.
    #[test]
    fn the_previous_controller_expires_earlier() {
        let heard_at = |heartbeat| {
            expires_at(|sessions, ms, now| {
                match ms {
                    0 => *sessions = NodeSessions::new(now, Some(NODE)),
                    _ if Some(ms) == heartbeat => sessions.heard(NODE, 7, 7, now),
                    _ => {}
                }
                Some(1)
            })
        };
        assert_eq!((heard_at(None), heard_at(Some(100))), (Some(1_600), Some(2_200)));
    }

    /// A controller that was paused does not fence the nodes whose heartbeats it has missed.
    #[test]
    fn a_paused_controller_fences_nobody() {
        assert_eq!(expires_at(|_, ms, _| (!(1_000..9_000).contains(&ms)).then_some(1)), Some(11_100));
    }

    /// A node that receives no metadata expires although it sends heartbeats. A node that is always a little behind
    /// does not.
    #[test]
    fn stale_nodes_expire() {
        let with_applied = |applied: fn(u64) -> u64| {
            expires_at(|sessions, ms, now| {
                sessions.heard(NODE, applied(ms), ms + 50, now);
                Some(1)
            })
        };
        assert_eq!((with_applied(|_| 0), with_applied(|ms| ms)), (Some(10_200), None));
    }
}
