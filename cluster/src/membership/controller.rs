//! The [`ControllerHandle`] trait is the broker's interface to the controller tasks, which maintain the node's cluster
//! membership. The `tidegate-controller` crate implements it.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidegate_model::error::Error;
use tidegate_model::metadata::quorum::{QuorumError, QuorumProgress};
use tidegate_types::NodeId;

use super::node_lease::NodeLease;
use super::reports::{NodeReport, Reports};
use crate::peer::message::{NodeIdentity, PeerError, PeerRequest};

/// The broker's interface to this node's cluster membership tasks. A node without a peer listener has none.
pub trait ControllerHandle: Send + Sync + fmt::Debug {
    /// This node, with the id of its metadata store.
    fn identity(&self) -> NodeIdentity;

    /// This node's lease: its time-limited permission from the quorum's voters to serve clients.
    fn node_lease(&self) -> &Arc<NodeLease>;

    /// Responds to another node's request about the metadata or the members.
    fn answer(self: Arc<Self>, request: &PeerRequest) -> BoxFuture<'_, Result<Bytes, PeerError>>;

    /// Reports that this node has registered with the controller, which implies that its metadata has caught up.
    ///
    /// The node then starts to grant other nodes' lease renewals. It also starts to increment its store generation, a
    /// counter on disk that lets the other voters detect a metadata store restored from an older copy.
    fn note_registration(self: Arc<Self>);

    /// Waits up to 500 ms until all online nodes have metadata `version`. Returns whether they have it.
    fn spread(&self, version: u64) -> BoxFuture<'_, bool>;

    /// Asks the active controller how far each node has replicated the metadata log.
    fn progress(&self) -> BoxFuture<'_, Result<QuorumProgress, QuorumError>>;

    /// Asks the active controller to add, remove or replace a node. Returns that node's id.
    ///
    /// # Errors
    /// [`Error::NodeNotFound`], [`Error::ClusterChangeRefused`], or an error from the metadata quorum.
    fn change_members(self: Arc<Self>, change: &MemberChange) -> BoxFuture<'_, Result<NodeId, Error>>;

    /// Sets the health report that this node's heartbeats carry to the controller. The first report is sent
    /// immediately, and so is any report whose list of problems has changed.
    fn set_report(&self, report: NodeReport);

    /// The health reports that the nodes have sent to the controller within the broker session timeout.
    fn reports(&self) -> Reports;

    /// Why the active controller has not responded to this node's heartbeats within the broker session timeout; `None`
    /// if it has.
    fn why_unanswered(&self) -> Option<String>;

    /// Why this node's metadata differs from the other nodes'; `None` if it does not.
    fn why_metadata_differs(&self) -> Option<String>;

    /// The nodes that stopped responding to this node while they were online. A node stays in the set after it is
    /// fenced, until it responds again.
    fn unreachable(&self) -> BTreeSet<NodeId>;

    /// The online nodes that have not responded to this node for 90% of the broker session timeout.
    fn silent(&self) -> BTreeSet<NodeId>;
}

/// A membership change requested by an operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberChange {
    /// Adds a new node that is running at this peer address and waiting to join the cluster.
    Add {
        /// The `host:port` of the new node's peer listener.
        peer_address: String,
    },
    /// Removes a node that hosts no replicas. If the node is a voter, a learner takes its place.
    Remove { node_id: NodeId },
    /// Accepts a new metadata store for a node whose store is lost. The node votes again once it has copied the
    /// metadata.
    Replace {
        node_id: NodeId,
        /// The node's new peer address, if it has changed.
        peer_address: Option<String>,
    },
}
