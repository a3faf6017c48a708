//! Reads and changes the members of the quorum. Only the leader can change them, one change at a time.

use std::collections::{BTreeMap, BTreeSet};

use openraft::ChangeMembers;
use openraft::error::{ClientWriteError, RaftError};
use tidegate_cluster::peer::client::PeerClient;
use tidegate_cluster::peer::message::NodeIdentity;
use tidegate_model::metadata::quorum::{QuorumError, QuorumMember, QuorumMembership};
use tidegate_types::NodeId;

use super::{RaftQuorum, stopped};
use crate::quorum::raft::Member;

impl RaftQuorum {
    pub(super) fn members(&self) -> QuorumMembership {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let membership = metrics.membership_config.membership();
        let member = |(id, member): (&u64, &Member)| {
            let matched_index =
                metrics.replication.as_ref().and_then(|matched| *matched.get(id)?).map(|entry| entry.index);
            (
                NodeId::new(*id),
                QuorumMember { peer_address: member.peer_address.clone(), store_id: member.store_id, matched_index },
            )
        };
        let configs = membership.get_joint_config();
        let of_change =
            |place: usize| (configs.len() > 1).then(|| configs[place].iter().copied().map(NodeId::new).collect());
        QuorumMembership {
            voters: membership.voter_ids().map(NodeId::new).collect(),
            learners: membership.learner_ids().map(NodeId::new).collect(),
            next_voters: of_change(1),
            previous_voters: of_change(0),
            members: membership.nodes().map(member).collect(),
        }
    }

    /// Whether the membership contains this node id with this store id.
    pub(crate) fn is_member(&self, node: NodeIdentity) -> bool {
        self.client(node.node_id).is_some_and(|client| client.to == node)
    }

    /// Returns the RPC client for a quorum member.
    pub(crate) fn client(&self, node: NodeId) -> Option<PeerClient> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        Some(self.network.client(node.get(), metrics.membership_config.membership().get_node(&node.get())?))
    }

    /// Adds a learner, or changes a member's address. Must not be used to change a member's store id.
    pub(crate) async fn set_member(&self, node: NodeIdentity, peer_address: Option<String>) -> Result<(), QuorumError> {
        let nodes = BTreeMap::from([(node.node_id.get(), Member { peer_address, store_id: node.store_id })]);
        self.change(ChangeMembers::SetNodes(nodes), true).await
    }

    pub(crate) async fn remove_learner(&self, node: NodeId) -> Result<(), QuorumError> {
        self.change(ChangeMembers::RemoveNodes(BTreeSet::from([node.get()])), true).await
    }

    /// Makes these members the voters, in one joint-consensus change. The other voters become learners if `keep_others`
    /// is set, and are removed otherwise.
    pub(crate) async fn set_voters(&self, voters: &BTreeSet<NodeId>, keep_others: bool) -> Result<(), QuorumError> {
        self.change(ChangeMembers::ReplaceAllVoters(voters.iter().map(|node| node.get()).collect()), keep_others).await
    }

    /// Applies a membership change, and returns when it is committed and [`RaftQuorum::members`] shows it.
    async fn change(&self, change: ChangeMembers<u64, Member>, retain: bool) -> Result<(), QuorumError> {
        let change = async {
            let response =
                Box::pin(self.raft.change_membership(change, retain)).await.map_err(|error| match error {
                    // The first half of a joint change may be in the log.
                    RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => QuorumError::Timeout,
                    // An earlier change is not committed yet.
                    RaftError::APIError(ClientWriteError::ChangeMembershipError(_)) => QuorumError::Timeout,
                    RaftError::Fatal(fatal) => stopped(fatal),
                })?;
            let wait = self.raft.wait(None);
            let shown = wait
                .metrics(|metrics| *metrics.membership_config.log_id() >= Some(response.log_id), "the new membership");
            shown.await.map(|_| ()).map_err(stopped)
        };
        tokio::time::timeout(self.config.timings.propose, change).await.map_err(|_| QuorumError::Timeout)?
    }
}
