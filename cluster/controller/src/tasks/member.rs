//! Keeps this node a member of its cluster: sends heartbeats, and asks to join for as long as the heartbeats get no
//! response.
//!
//! A node with an empty store bootstraps a cluster only if it is the first initial voter and all other initial voters
//! report that they have no cluster. Nodes that have lost their stores therefore never bootstrap a second cluster while
//! another initial voter still belongs to the original cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_cluster::membership::controller::ControllerHandle as _;
use tidegate_cluster::membership::reports::Reports;
use tidegate_cluster::peer::CallFailure;
use tidegate_cluster::peer::client::CallError;
use tidegate_cluster::peer::message::{Kind, NodeIdentity};
use tidegate_model::metadata::node::NodeState;
use tidegate_model::metadata::quorum::{MetadataQuorum as _, QuorumError};
use tidegate_types::NodeId;
use tokio::time::{Instant, sleep, timeout};

use super::forks::OWN_FORK;
use super::messages::{Heartbeat, JoinReply, NodeInfo};
use super::{Controller, MemberStatus, ReceivedReport};

/// The shortest time between two of this node's heartbeats to the controller.
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(20);
/// The time between two attempts to join the cluster.
const JOIN_PAUSE: Duration = Duration::from_millis(200);
/// The timeout of a request to join the cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);

/// The outcome of a join request to one address, with the id of the node that replied.
type JoinResult = Result<(NodeId, Result<JoinReply, QuorumError>), CallError>;

impl Controller {
    /// Sends the controller a heartbeat at each interval. An extra one is sent when the controller changes, a peer
    /// appears to be down, or this node has a health problem to report.
    pub(super) async fn send_heartbeats(self: Arc<Self>) {
        let mut leaders = self.quorum.leaders();
        let mut reports = self.own_report.subscribe();
        loop {
            let leader = *leaders.borrow_and_update();
            let published = self.metadata();
            let start = Instant::now();
            let config = published.image.controller_config;
            let mut suspects = self.transport.suspects.take();
            suspects.retain(|node| published.image.nodes.get(node).is_some_and(|node| node.state != NodeState::Fenced));
            let report = reports.borrow_and_update().clone();
            let heartbeat = Heartbeat { applied: published.version, suspects: suspects.into_iter().collect(), report };
            let response = timeout(config.session_timeout / 2, self.heartbeat(leader, &heartbeat));
            tokio::select! {
                answered = response => if answered == Ok(true) {
                    *self.answered_at.lock() = Some(Instant::now());
                    self.set_status(MemberStatus::Member);
                },
                _ = leaders.changed() => continue,
            }
            tokio::select! {
                () = tokio::time::sleep_until(start + config.heartbeat_interval) => {}
                () = self.transport.suspects.added() => tokio::time::sleep_until(start + HEARTBEAT_PAUSE).await,
                _ = reports.changed() => tokio::time::sleep_until(start + HEARTBEAT_PAUSE).await,
                _ = leaders.changed() => {}
            }
        }
    }

    /// Sends one heartbeat, and returns whether the controller responded. Returns false without sending in these cases:
    ///
    /// - This node knows no controller or no cluster id.
    /// - Its metadata log has diverged from the controller's.
    /// - The quorum's membership does not list its current store id and address.
    async fn heartbeat(&self, leader: Option<NodeId>, heartbeat: &Heartbeat) -> bool {
        let me = self.identity();
        let is_known = self
            .quorum
            .client(me.node_id)
            .is_some_and(|known| known.to == me && known.address.as_ref() == Some(&self.config.peer_address));
        match leader.filter(|_| is_known && !self.quorum.is_forked() && self.metadata().image.cluster_id.is_some()) {
            None => false,
            Some(leader) if leader == me.node_id => self.take_heartbeat(leader, heartbeat).is_ok(),
            Some(leader) => {
                let Ok(reports) = self.quorum.pass_on::<Option<Reports>>(leader, Kind::Heartbeat, heartbeat).await
                else {
                    return false;
                };
                let arrived_at = Instant::now();
                let reports =
                    reports.into_iter().flatten().map(|(node, report)| (node, ReceivedReport { report, arrived_at }));
                *self.reports.lock() = reports.collect();
                true
            }
        }
    }

    pub(super) async fn stay_member(self: Arc<Self>) {
        loop {
            if !self.is_answered() {
                let status =
                    Box::pin(self.join()).await.unwrap_or_else(|error| Some(MemberStatus::Waiting(error.to_string())));
                if let Some(status) = status.filter(|_| !self.is_answered()) {
                    self.set_status(status);
                }
            }
            if matches!(*self.status.borrow(), MemberStatus::Refused(_)) {
                return;
            }
            sleep(JOIN_PAUSE).await;
        }
    }

    /// Whether the controller has responded to one of this node's heartbeats within the session timeout.
    pub(super) fn is_answered(&self) -> bool {
        let session_timeout = self.metadata().image.controller_config.session_timeout;
        self.answered_at.lock().is_some_and(|at| at.elapsed() < session_timeout)
    }

    /// Asks to join the cluster, at all known peer addresses. Returns `None` if this node was accepted, and otherwise
    /// the reason why it must wait or was refused.
    async fn join(self: &Arc<Self>) -> Result<Option<MemberStatus>, QuorumError> {
        if self.quorum.is_forked() {
            return Ok(Some(MemberStatus::Waiting(format!("metadata-differs: {OWN_FORK}"))));
        }

        let me = self.node_info().await?;
        if self.quorum.check_leading().is_ok() {
            if let Some((cluster_id, secret)) = self.config.new_cluster {
                self.quorum.create_cluster(cluster_id, secret).await?;
            }
            return self.answer_join(me.node, me.clone()).await.map(|_| None);
        }
        let addresses = self.addresses(&me);
        let ask = async |(address, node): (&String, &Option<NodeId>)| {
            let reply = self.client_at(*node, address).call_any(Kind::Join, &me, JOIN_TIMEOUT).await;
            let (from, reply): (NodeIdentity, _) = reply?;
            // A node of another cluster may have taken over a member's address. Its refusal must not shut down a node
            // that has data.
            let may_refuse = me.is_empty || self.quorum.client(from.node_id).is_some_and(|known| known.to == from);
            Ok(match reply {
                Ok(JoinReply::Refused(reason)) if !may_refuse => {
                    (from.node_id, Ok(JoinReply::Wait(format!("{address}: {reason}"))))
                }
                reply => (from.node_id, reply),
            })
        };
        let replies: Vec<JoinResult> = join_all(addresses.iter().map(ask).collect::<Vec<_>>()).await;
        if let Some((cluster_id, secret)) = self.config.new_cluster.filter(|_| self.may_bootstrap(&me, &replies)) {
            self.quorum.create_cluster(cluster_id, secret).await?;
            tracing::info!(%cluster_id, "no initial voter has any data, so this node bootstrapped the cluster");
            return Ok(None);
        }
        Ok(status_after(&me, self.quorum.why_no_election().as_deref(), addresses.keys().zip(&replies)))
    }

    /// The known addresses of all other nodes, each with the node that is expected at that address.
    fn addresses(&self, me: &NodeInfo) -> BTreeMap<String, Option<NodeId>> {
        let seeds = self.config.seeds.iter().map(|address| (address.clone(), None));
        let initial_voters = self.config.initial_voters.iter().map(|(node, address)| (address.clone(), Some(*node)));
        let members = self
            .quorum
            .membership()
            .members
            .into_iter()
            .filter_map(|(node, member)| Some((member.peer_address?, Some(node))));
        seeds
            .chain(initial_voters)
            .chain(members)
            .filter(|(address, node)| *address != me.peer_address && *node != Some(me.node.node_id))
            .collect()
    }

    fn may_bootstrap(&self, me: &NodeInfo, replies: &[JoinResult]) -> bool {
        let has_none = |node: &NodeId| {
            replies.iter().any(|reply| matches!(reply, Ok((from, Ok(JoinReply::NoCluster))) if from == node))
        };
        let knows_cluster = replies.iter().flatten().any(|(_, reply)| *reply != Ok(JoinReply::NoCluster));
        let mut initial_voters = self.config.initial_voters.keys();
        me.is_empty && !knows_cluster && initial_voters.next() == Some(&me.node.node_id) && initial_voters.all(has_none)
    }

    fn set_status(&self, status: MemberStatus) {
        self.status.send_if_modified(|known| {
            if *known == status || matches!(known, MemberStatus::Refused(_)) {
                return false;
            }
            match &status {
                MemberStatus::Waiting(reason) => tracing::warn!("the node is waiting for its cluster: {reason}"),
                MemberStatus::Member => tracing::info!("the node is a member of its cluster"),
                MemberStatus::Refused(_) => {}
            }
            *known = status;
            true
        });
    }
}

/// Evaluates the replies to this node's requests to join the cluster. Returns `None` if the node was accepted, and
/// otherwise the reason why it must wait or was refused.
fn status_after<'a>(
    me: &NodeInfo,
    why_no_election: Option<&str>,
    replies: impl Iterator<Item = (&'a String, &'a JoinResult)>,
) -> Option<MemberStatus> {
    let mut refusal = None;
    let mut advice = None;
    let mut others = Vec::new();
    let mut rejected = Vec::new();
    for (address, asked) in replies {
        match asked {
            Ok((_, Ok(JoinReply::Accepted))) => return None,
            Ok((_, Ok(JoinReply::Refused(reason)))) => refusal = Some(reason.clone()),
            Ok((_, Ok(JoinReply::Wait(reason)))) => advice = Some(reason.clone()),
            Ok((node, Ok(JoinReply::NoCluster))) => {
                others.push(format!("node {node} at {address} has an empty metadata store"))
            }
            Ok((node, Err(_))) => others.push(format!("node {node} at {address} cannot reach a controller")),
            Err(CallError::Unreachable(error)) if error.failure == CallFailure::Rejected => {
                rejected.push(format!("{address}: {error}"))
            }
            Err(error) => others.push(format!("{address}: {error}")),
        }
    }
    // A node with data keeps trying, because the other nodes may be the ones with the wrong configuration.
    if me.is_empty && advice.is_none() && others.is_empty() && !rejected.is_empty() {
        refusal.get_or_insert_with(|| rejected.join("; "));
    }
    let situation = if me.is_empty {
        "a new cluster needs all nodes of controller.quorum.voters, and an existing one needs a controller"
    } else {
        why_no_election.unwrap_or(
            "no controller can be elected without a majority of the voters running with their metadata stores",
        )
    };
    let waiting = || advice.unwrap_or_else(|| [vec![situation.to_owned()], rejected, others].concat().join("; "));
    Some(refusal.map_or_else(|| MemberStatus::Waiting(waiting()), MemberStatus::Refused))
}
