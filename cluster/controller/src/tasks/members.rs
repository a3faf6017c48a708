//! Membership changes: nodes that join, and an operator's `add`, `remove` and `replace`. The controller makes one
//! change at a time.
//!
//! A node is identified by its node id together with the id of its metadata store. A node with a new store has
//! forgotten its votes and the entries that it acknowledged, so it never simply takes the old member's place. Instead
//! the old member is removed, and the new one is added as a learner.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidegate_cluster::membership::controller::ControllerHandle as _;
use tidegate_cluster::membership::controller::MemberChange;
use tidegate_cluster::peer::message::{Kind, NodeIdentity};
use tidegate_model::error::Error;
use tidegate_model::metadata::command::{Command, CommandRejection, CommandResult};
use tidegate_model::metadata::quorum::{MetadataQuorum as _, QuorumError};
use tidegate_types::NodeId;

use super::messages::{ChangeReply, JoinReply, NodeInfo};
use super::{Controller, voters};

/// The maximum number of metadata quorum members. It is limited because the leader sends every log entry to every
/// member.
const MEMBERS_MAX: usize = 128;
/// How long a node waits for a membership change to appear in its own metadata. A timeout is needed because a removed
/// node never receives the metadata entry for its own removal.
const SHOWN_TIMEOUT: Duration = Duration::from_secs(1);

impl Controller {
    /// Asks the controller to change the membership. Returns the id of the affected node.
    ///
    /// # Errors
    /// [`Error::NodeNotFound`], [`Error::ClusterChangeRefused`], or a quorum error.
    pub(super) async fn ask_for_change(self: &Arc<Self>, change: &MemberChange) -> Result<NodeId, Error> {
        let by = |leader| async move {
            if leader == self.identity().node_id {
                return self.change_here(change.clone()).await;
            }
            self.quorum.pass_on(leader, Kind::ChangeMembers, change).await
        };
        match self.quorum.on_leader(by).await? {
            ChangeReply::Done { node_id, version } => {
                let mut metadata = self.quorum.watch();
                let _ =
                    tokio::time::timeout(SHOWN_TIMEOUT, metadata.wait_for(|published| published.version >= version))
                        .await;
                Ok(node_id)
            }
            ChangeReply::NodeNotFound(node_id) => Err(Error::NodeNotFound(node_id)),
            ChangeReply::Refused(reason) => Err(Error::ClusterChangeRefused(reason)),
        }
    }

    /// Makes a membership change on the controller. The change runs to completion even if the caller stops waiting.
    pub(super) async fn change_here(self: &Arc<Self>, change: MemberChange) -> Result<ChangeReply, QuorumError> {
        let this = Arc::clone(self);
        let changed = self.spawn(async move {
            let _changing = this.changing.lock().await;
            this.quorum.check_leading()?;
            match change {
                MemberChange::Add { peer_address } => this.add(&peer_address).await,
                MemberChange::Remove { node_id } => this.remove(node_id).await,
                MemberChange::Replace { node_id, peer_address } => this.replace(node_id, peer_address).await,
            }
        });
        changed.await.ok().flatten().unwrap_or_else(|| Err(QuorumError::Stopped("the node is stopping".to_owned())))
    }

    /// Handles a join request. `caller` is the joining node, or a member that forwards the request to the controller.
    pub(super) async fn answer_join(
        self: &Arc<Self>,
        caller: NodeIdentity,
        node: NodeInfo,
    ) -> Result<JoinReply, QuorumError> {
        if self.quorum.is_empty().await? {
            return Ok(JoinReply::NoCluster);
        }
        let leader = *self.quorum.leaders().borrow();
        match leader {
            Some(leader) if leader == self.identity().node_id => {
                let _changing = self.changing.lock().await;
                self.admit(&node, false).await
            }
            Some(leader) if caller == node.node => self.quorum.pass_on(leader, Kind::Join, &node).await,
            _ if node.is_empty && self.quorum.client(node.node.node_id).is_some_and(|known| known.to != node.node) => {
                Ok(JoinReply::Wait(format!(
                    "the cluster knows node {} with another metadata store, so this node does not vote; the cluster has no controller, and \
                     cannot form without a majority of the voters with their data directories",
                    node.node.node_id
                )))
            }
            _ => Err(QuorumError::NotLeader { leader: None }),
        }
    }

    /// Makes a node a member of the metadata quorum, or gives a member its new address.
    async fn admit(&self, node: &NodeInfo, is_by_operator: bool) -> Result<JoinReply, QuorumError> {
        let node_id = node.node.node_id;
        let NodeInfo { node: identity, peer_address: address, .. } = node;
        let known = self.quorum.client(node_id);
        if known.as_ref().is_some_and(|known| known.to == *identity && known.address.as_ref() == Some(address)) {
            return Ok(JoinReply::Accepted);
        }
        if let Some(objection) = self.objection(node).await {
            return Ok(objection);
        }
        let is_registered = self.metadata().image.nodes.contains_key(&node_id);
        let is_new = node.is_empty || !(node.has_registered || is_registered);
        let may_join = is_by_operator
            || (node.joins_itself && (self.config.has_secret || self.config.initial_voters.contains_key(&node_id)));
        match known {
            Some(known) if known.to != *identity => {
                return Ok(JoinReply::Wait(format!(
                    "the cluster knows node {node_id} with another metadata store, so this node neither votes nor stores partitions; if \
                     its data directory is lost, run: tidegate cluster replace {node_id} --address {address}"
                )));
            }
            None if !is_new && !is_registered => {
                return Ok(JoinReply::Refused(format!(
                    "node {node_id} was removed from the cluster; empty its data directory to add it again"
                )));
            }
            None if is_new && !may_join => {
                return Ok(JoinReply::Wait(format!(
                    "the node does not join automatically; run: tidegate cluster add {address}"
                )));
            }
            None if self.quorum.membership().members.len() >= MEMBERS_MAX => {
                return Ok(JoinReply::Wait(format!("the cluster has {MEMBERS_MAX} nodes, which is the limit")));
            }
            Some(_) | None => {}
        }
        if !self.hello(Some(node_id), address).await.is_ok_and(|found| found.node == *identity) {
            return Ok(JoinReply::Wait(format!(
                "the controller cannot reach node {node_id} at {address}; check advertised.listeners"
            )));
        }
        self.quorum.set_member(*identity, Some(address.clone())).await?;
        tracing::info!("node {node_id} at {address} is a member of the cluster");
        Ok(JoinReply::Accepted)
    }

    /// Returns the reason why a node cannot join the cluster, such as a wrong cluster id or a duplicate node id.
    async fn objection(&self, node: &NodeInfo) -> Option<JoinReply> {
        let image = self.metadata().image;
        let node_id = node.node.node_id;
        if let Some((own, other)) = image.cluster_id.zip(node.cluster_id).filter(|(own, other)| own != other) {
            return Some(JoinReply::Refused(format!(
                "node {node_id} belongs to cluster {other}, but this is cluster {own}"
            )));
        }
        if image.config.is_none() {
            return Some(JoinReply::Wait("the cluster is being bootstrapped".to_owned()));
        }
        if !node.versions.contains(image.cluster_version) {
            let versions = node.versions;
            let version = image.cluster_version;
            return Some(JoinReply::Refused(format!(
                "node {node_id} supports cluster versions {versions}, but the cluster has {version}"
            )));
        }
        let known = self.quorum.client(node_id)?;
        let address = known.address.filter(|address| *address != node.peer_address)?;
        let running = self.hello(Some(node_id), &address).await.ok().filter(|running| running.node == known.to)?;
        // The node itself may answer at its old address too.
        (running.peer_address != node.peer_address).then(|| {
            JoinReply::Refused(format!("node.id {node_id} is in use: another node with this id runs at {address}"))
        })
    }

    async fn add(&self, address: &str) -> Result<ChangeReply, QuorumError> {
        match self.hello(None, address).await {
            Ok(node) => self.add_node(&node).await,
            Err(error) => Ok(ChangeReply::Refused(format!("no node answers at the peer address {address}: {error}"))),
        }
    }

    async fn add_node(&self, node: &NodeInfo) -> Result<ChangeReply, QuorumError> {
        Ok(match self.admit(node, true).await? {
            JoinReply::Accepted => self.done(node.node.node_id),
            JoinReply::Wait(reason) | JoinReply::Refused(reason) => ChangeReply::Refused(reason),
            JoinReply::NoCluster => ChangeReply::Refused("this node is not a member of a cluster".to_owned()),
        })
    }

    async fn remove(&self, node_id: NodeId) -> Result<ChangeReply, QuorumError> {
        let image = self.metadata().image;
        let membership = self.quorum.membership();
        if !image.nodes.contains_key(&node_id) && !membership.members.contains_key(&node_id) {
            return Ok(ChangeReply::NodeNotFound(node_id));
        }
        let others: BTreeSet<_> = membership.voters.iter().copied().filter(|voter| *voter != node_id).collect();
        let mut candidates = self.voter_candidates(&image, &membership);
        candidates.retain(|node| node.node_id != node_id);
        let has_majority = |voters: &BTreeSet<_>| {
            2 * candidates.iter().filter(|node| voters.contains(&node.node_id)).count() > voters.len()
        };
        // The number of voters stays odd.
        let voters = voters::fill(others.clone(), &candidates, others.len() | 1).filter(has_majority);
        let is_voter = others.len() < membership.voters.len();
        if is_voter && voters.is_none() {
            return Ok(ChangeReply::Refused(format!(
                "node {node_id} is a voter, and no other node can take its place; add a node with the role \
                 controller, or lower controller.quorum.size"
            )));
        }
        match self.quorum.propose(Command::UnregisterNode { node_id }).await? {
            CommandResult::Done { .. } | CommandResult::Refused(CommandRejection::UnknownNode { .. }) => {}
            CommandResult::Refused(rejection) => return Ok(ChangeReply::Refused(rejection.to_string())),
        }
        match voters.filter(|_| is_voter) {
            Some(voters) => self.quorum.set_voters(&voters, false).await?,
            None => self.quorum.remove_learner(node_id).await?,
        }
        tracing::info!("node {node_id} was removed from the cluster");
        Ok(self.done(node_id))
    }

    async fn replace(&self, node_id: NodeId, address: Option<String>) -> Result<ChangeReply, QuorumError> {
        let known = self.quorum.client(node_id);
        let registered = self.metadata().image.nodes.get(&node_id).map(|node| node.peer_address.clone());
        let Some(known_address) = known.as_ref().map(|known| known.address.clone()).or(registered) else {
            return Ok(ChangeReply::NodeNotFound(node_id));
        };
        let address = address.or(known_address).unwrap_or_default();
        let node = match self.hello(Some(node_id), &address).await {
            Ok(node) if node.node.node_id == node_id => node,
            Ok(other) => {
                return Ok(ChangeReply::Refused(format!(
                    "node {} runs at {address}, not node {node_id}",
                    other.node.node_id
                )));
            }
            Err(error) => return Ok(ChangeReply::Refused(format!("start node {node_id} first; {address}: {error}"))),
        };
        if known.is_some_and(|known| known.to != node.node) {
            if let Some(JoinReply::Refused(reason) | JoinReply::Wait(reason)) = self.objection(&node).await {
                return Ok(ChangeReply::Refused(reason));
            }
            if !node.is_empty {
                return Ok(ChangeReply::Refused(format!(
                    "node {node_id} at {address} has another metadata store with entries; empty its data directory"
                )));
            }
            let mut voters = BTreeSet::from_iter(self.quorum.membership().voters);
            if voters.remove(&node_id) {
                self.quorum.set_voters(&voters, false).await?;
            } else {
                self.quorum.remove_learner(node_id).await?;
            }
            tracing::warn!("the lost metadata store of node {node_id} was removed from the quorum");
        }
        self.add_node(&node).await
    }

    fn done(&self, node_id: NodeId) -> ChangeReply {
        ChangeReply::Done { node_id, version: self.metadata().version }
    }
}
