//! Tracks the node leases that this node has granted to other nodes. This module reads no clock and does no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_types::NodeId;
use tokio::time::Instant;

use super::messages::LeaseRevocation;

#[derive(Debug, Clone, Copy)]
struct RevokedLease {
    since: u64,
    until: Instant,
}

#[derive(Debug)]
pub(super) struct LeaseGrants {
    /// When this process started. Lease renewals are not stored, so this node assumes that it renewed every other
    /// node's lease just before the restart.
    started_at: Instant,
    /// Whether this node has registered with a controller since it started. Until then, this node renews no other
    /// node's lease (permission to serve clients). A renewal confirms that the other node's metadata is as recent as
    /// this node's, and that proves nothing if a power failure or a restore has rolled this node's metadata back.
    pub(super) has_caught_up: bool,
    granted_at: BTreeMap<NodeId, Instant>,
    revoked: BTreeMap<NodeId, RevokedLease>,
}

impl LeaseGrants {
    pub(super) fn new(started_at: Instant) -> Self {
        Self { started_at, has_caught_up: false, granted_at: BTreeMap::new(), revoked: BTreeMap::new() }
    }

    /// Renews another node's lease (its permission to serve clients). Returns false if the controller has revoked the
    /// lease in order to fence the node.
    ///
    /// `since` is the metadata version at which the node was last registered, fenced or unfenced. A revocation that was
    /// made for an earlier `since` no longer applies.
    pub(super) fn grant(&mut self, node: NodeId, since: u64, now: Instant) -> bool {
        let is_withdrawn = self.revoked.get(&node).is_some_and(|it| since <= it.since && now < it.until);
        if !is_withdrawn {
            self.granted_at.insert(node, now);
        }
        !is_withdrawn
    }

    /// Stops renewing a node's lease (its permission to serve clients), and returns the time left on it. The revocation
    /// lasts for two lease periods: that leaves the controller one period to fence the node, and lets renewals resume
    /// if the controller fails.
    pub(super) fn revoke(&mut self, revocation: LeaseRevocation, lease: Duration, now: Instant) -> Duration {
        let LeaseRevocation { node, since } = revocation;
        self.revoked.retain(|_, it| now < it.until);
        let known = self.revoked.get(&node).map_or(0, |it| it.since);
        self.revoked.insert(node, RevokedLease { since: since.max(known), until: now + 2 * lease });

        (*self.granted_at.get(&node).unwrap_or(&self.started_at) + lease).saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_withdrawal_ends_with_the_fence_or_after_two_leases() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let node = NodeId::new(2);
        for (since, seconds, is_granted) in [(6, 8, false), (7, 27, false), (7, 28, true), (8, 9, true)] {
            let mut grants = LeaseGrants::new(start);
            assert!(grants.grant(node, 7, at(5)));
            assert_eq!(grants.revoke(LeaseRevocation { node, since: 7 }, Duration::from_secs(10), at(8)).as_secs(), 7);
            assert_eq!(grants.grant(node, since, at(seconds)), is_granted);
        }
    }
}
