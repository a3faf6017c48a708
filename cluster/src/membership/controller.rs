//! The trait [`ControllerHandle`]: what a broker asks of the tasks that keep its node in a cluster. The crate
//! `tidegate-controller` implements it.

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

/// The controller's tasks on this node. A node without a peer listener has none.
pub trait ControllerHandle: Send + Sync + fmt::Debug {
    /// This node, with the id of its metadata store.
    fn identity(&self) -> NodeIdentity;

    /// Whether the voters allow this node to serve clients.
    fn node_lease(&self) -> &Arc<NodeLease>;

    /// Responds to another node's request about the metadata or the members.
    fn answer(self: Arc<Self>, request: &PeerRequest) -> BoxFuture<'_, Result<Bytes, PeerError>>;

    /// Renews the stamps from now on, while this node is a voter. Its process must be registered, because that proves
    /// that its store is not an old copy.
    fn start_store_generations(self: Arc<Self>);

    /// Waits briefly until all online nodes have the metadata of `version`. Returns whether they have.
    fn spread(&self, version: u64) -> BoxFuture<'_, bool>;

    /// Asks the active controller how far the members have copied the metadata.
    fn progress(&self) -> BoxFuture<'_, Result<QuorumProgress, QuorumError>>;

    /// Asks the active controller to change the members. Returns the node that was changed.
    ///
    /// # Errors
    /// [`Error::NodeNotFound`], [`Error::ClusterChangeRefused`], or the error of the quorum.
    fn change_members(self: Arc<Self>, change: &MemberChange) -> BoxFuture<'_, Result<NodeId, Error>>;

    /// Sets the report that the next heartbeats carry. The first one, and one with other faults, is sent at once.
    fn set_report(&self, report: NodeReport);

    /// The reports that the nodes have sent within the session timeout.
    fn reports(&self) -> Reports;

    /// Why the active controller has not responded to a heartbeat within the session timeout; `None` if it has.
    fn why_unanswered(&self) -> Option<String>;

    /// Why this node's metadata differs from the other nodes'; `None` if it does not.
    fn why_metadata_differs(&self) -> Option<String>;

    /// The members that do not respond to this node, although they were online.
    fn unreachable(&self) -> BTreeSet<NodeId>;

    /// The online nodes that have not responded to this node for almost the session timeout.
    fn silent(&self) -> BTreeSet<NodeId>;
}

/// An operator's change of the members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberChange {
    /// Adds the node that waits at a peer address.
    Add {
        /// `host:port`.
        peer_address: String,
    },
    /// Removes a node without replicas. If it votes, a learner takes its place.
    Remove {
        /// The node.
        node_id: NodeId,
    },
    /// Accepts a new metadata store for a node whose store is lost. The node votes again when it has the metadata.
    Replace {
        /// The node.
        node_id: NodeId,
        /// Its peer address, if it has changed.
        peer_address: Option<String>,
    },
}
