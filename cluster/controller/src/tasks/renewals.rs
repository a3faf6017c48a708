//! Records the other members' replies to this node's lease renewal requests, and computes when the node lease expires.
//! This module reads no clock and does no I/O.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tidegate_cluster::membership::node_lease::LeaseExpiry;
use tidegate_cluster::peer::message::NodeIdentity;
use tidegate_types::NodeId;
use tokio::time::Instant;

/// The number of lease renewal replies kept for each member. Older replies are not needed, because they have expired.
const RESPONSES_MAX: usize = 32;

/// The metadata version that a member reported, and when the request was sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct VersionReport {
    pub(super) asked_at: Instant,
    pub(super) version: u64,
}

#[derive(Debug)]
struct Member {
    identity: NodeIdentity,
    answers: VecDeque<VersionReport>,
    /// Whether the member's metadata differed from this node's when both were last at the same version.
    differs: bool,
    /// The time from which the member counts as unresponsive: its last reply, or the last time it was known to be
    /// offline.
    silent_since: Instant,
    is_unreachable: bool,
}

/// The other quorum members' replies to this node's requests to renew its lease (its permission to serve clients).
#[derive(Debug, Default)]
pub(super) struct LeaseRenewals {
    members: BTreeMap<NodeId, Member>,
}

impl LeaseRenewals {
    /// Updates the list of quorum members that this node asks to renew its lease. An online member that has not replied
    /// for `timeout` is marked as unreachable.
    pub(super) fn track(
        &mut self,
        members: &[NodeIdentity],
        is_online: impl Fn(NodeId) -> bool,
        timeout: Duration,
        now: Instant,
    ) {
        self.members.retain(|_, member| members.contains(&member.identity));
        for identity in members.iter().copied() {
            let new = || Member {
                identity,
                answers: VecDeque::new(),
                differs: false,
                silent_since: now,
                is_unreachable: false,
            };
            let member = self.members.entry(identity.node_id).or_insert_with(new);
            if !is_online(identity.node_id) {
                member.silent_since = now;
            }
            member.is_unreachable |= now > member.silent_since + timeout;
        }
    }

    /// Records a quorum member's reply to a lease renewal request. `response` is `None` if the member rejected the
    /// request. `differs` tells whether the two nodes' metadata hashes differ, and is `None` if they could not be
    /// compared.
    pub(super) fn add(
        &mut self,
        from: NodeIdentity,
        response: Option<VersionReport>,
        differs: Option<bool>,
        now: Instant,
    ) {
        let Some(member) = self.members.get_mut(&from.node_id).filter(|member| member.identity == from) else { return };
        member.silent_since = now;
        member.is_unreachable = false;
        member.differs = differs.unwrap_or(member.differs);

        member.answers.extend(response);
        if member.answers.len() > RESPONSES_MAX {
            member.answers.pop_front();
        }
    }

    /// Computes when this node's lease (its permission to serve clients) expires. The lease lasts while a majority of
    /// the voters have valid renewal replies. A reply is valid for `time` after its request was sent, but counts only
    /// if this node's metadata `version` has reached the version in the reply.
    ///
    /// `own_vote` is this node's id if it may count itself, which requires the membership to list its current store.
    pub(super) fn lease(
        &self,
        voters: &[NodeId],
        own_vote: Option<NodeId>,
        version: u64,
        time: Duration,
    ) -> LeaseExpiry {
        let lease_of = |voter: &NodeId| {
            if Some(*voter) == own_vote {
                return LeaseExpiry::Never;
            }
            let answers =
                self.members.get(voter).filter(|member| !member.differs).into_iter().flat_map(|member| &member.answers);
            let reached = answers.filter(|response| response.version <= version);
            reached.map(|response| LeaseExpiry::At(response.asked_at + time)).max().unwrap_or(LeaseExpiry::Expired)
        };

        let mut leases: Vec<_> = voters.iter().map(lease_of).collect();
        leases.sort_unstable_by(|a, b| b.cmp(a));
        leases.get(voters.len() / 2).copied().unwrap_or(LeaseExpiry::Expired)
    }

    pub(super) fn unreachable(&self) -> BTreeSet<NodeId> {
        self.members.iter().filter(|(_, member)| member.is_unreachable).map(|(node, _)| *node).collect()
    }

    /// The members that have not responded for `time`, although they were online.
    pub(super) fn silent(&self, time: Duration, now: Instant) -> BTreeSet<NodeId> {
        self.members.iter().filter(|(_, member)| now > member.silent_since + time).map(|(node, _)| *node).collect()
    }

    pub(super) fn differing(&self) -> BTreeSet<NodeId> {
        self.members.iter().filter(|(_, member)| member.differs).map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const TIME: Duration = Duration::from_secs(2);

    fn node(id: u64) -> NodeIdentity {
        NodeIdentity { node_id: NodeId::new(id), store_id: Uuid::from_u128(id.into()) }
    }

    /// Node 1 has version 10. A lease counts from the request, and needs a majority whose versions node 1 has reached.
    #[test]
    fn a_majority_confirms_what_is_not_old() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let until = |ms| LeaseExpiry::At(at(ms) + TIME);
        let cases: [(&[u64], &[_], LeaseExpiry); 9] = [
            (&[1], &[], LeaseExpiry::Never),
            (&[1, 2, 3], &[], LeaseExpiry::Expired),
            (&[1, 2, 3], &[(2, 100, 10)], until(100)),
            (&[1, 2, 3], &[(2, 100, 11)], LeaseExpiry::Expired),
            (&[1, 2, 3], &[(2, 100, 9), (2, 600, 11), (3, 50, 10)], until(100)),
            (&[1, 2], &[(3, 100, 10)], LeaseExpiry::Expired),
            (&[2, 3, 4], &[(2, 100, 10)], LeaseExpiry::Expired),
            (&[2, 3, 4], &[(2, 100, 10), (4, 700, 10)], until(100)),
            (&[1, 2, 3, 4, 5], &[(2, 100, 10), (3, 200, 10), (4, 300, 10)], until(200)),
        ];
        for (voters, answers, expected) in cases {
            let mut renewals = LeaseRenewals::default();
            renewals.track(&[2, 3, 4, 5].map(node), |_| true, TIME, start);
            for (from, asked_ms, version) in answers.iter().copied() {
                renewals.add(node(from), Some(VersionReport { asked_at: at(asked_ms), version }), None, at(1_000));
            }

            let voters: Vec<_> = voters.iter().copied().map(NodeId::new).collect();
            assert_eq!(renewals.lease(&voters, Some(NodeId::new(1)), 10, TIME), expected, "{voters:?} {answers:?}");
        }
    }

    /// A voter with different metadata does not renew the lease until the metadata matches again.
    #[test]
    fn other_metadata_confirms_nothing() {
        let now = Instant::now();
        let mut renewals = LeaseRenewals::default();
        renewals.track(&[node(2)], |_| true, TIME, now);
        for (differs, holds) in [(Some(true), false), (None, false), (Some(false), true), (None, true)] {
            renewals.add(node(2), Some(VersionReport { asked_at: now, version: 10 }), differs, now);
            assert_eq!(renewals.lease(&[NodeId::new(2)], None, 10, TIME).holds_at(now), holds, "{differs:?}");
        }
    }

    /// A node that is fenced before the timeout is not reported. A reported node remains reported until it responds.
    #[test]
    fn only_online_nodes_become_unreachable() {
        let start = Instant::now();
        let members = [node(2), node(3)];
        let mut renewals = LeaseRenewals::default();
        renewals.track(&members, |_| true, TIME, start);
        renewals.track(&members, |id| id == NodeId::new(2), TIME, start + 2 * TIME);
        renewals.track(&members, |_| false, TIME, start + 3 * TIME);
        assert_eq!(renewals.unreachable(), BTreeSet::from([NodeId::new(2)]));

        renewals.add(node(2), None, None, start + 3 * TIME);
        assert_eq!(renewals.unreachable(), BTreeSet::new());
    }
}
