//! The bodies of the calls about members: JSON. Fields and variants are never renamed.

use serde::{Deserialize, Serialize};
use tidegate_cluster::membership::reports::NodeReport;
use tidegate_cluster::peer::message::NodeIdentity;
use tidegate_model::metadata::version::Versions;
use tidegate_types::time::TimeBounds;
use tidegate_types::{ClusterId, NodeId};

use super::forks::Registration;
use crate::quorum::StoreGeneration;

/// What a node says about itself: the reply to `Hello`, and the body of `Join`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeInfo {
    pub(super) node: NodeIdentity,
    pub(super) peer_address: String,
    /// The cluster that the node belongs to, or is configured for.
    #[serde(default)]
    pub(super) cluster_id: Option<ClusterId>,
    /// Whether its metadata store is empty.
    pub(super) is_empty: bool,
    pub(super) versions: Versions,
    /// Whether the node joins without an operator, if the cluster allows that.
    pub(super) joins_itself: bool,
}

/// The reply to `Join`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum JoinReply {
    /// The node is a member, with the address that it has given.
    Accepted,
    /// The called node is in no cluster itself.
    NoCluster,
    /// The node cannot join now, for this reason.
    Wait(String),
    /// The node cannot join with its configuration or its data directory, for this reason.
    Refused(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Heartbeat {
    /// The node's metadata version.
    pub(super) applied: u64,
    /// Nodes whose connections were refused or reset.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) suspects: Vec<NodeId>,
    /// With a report, the reply has the reports of all nodes. Otherwise it is `null`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) report: Option<NodeReport>,
}

/// The body of `NodeLease`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeaseCall {
    /// A metadata version that the called node waits for, briefly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) awaited: Option<u64>,
    /// A node that the controller is about to fence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) revocation: Option<LeaseRevocation>,
}

/// A node that gets no more confirmations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeaseRevocation {
    pub(super) node: NodeId,
    /// Its `since` in the metadata.
    pub(super) since: u64,
}

/// The reply to `NodeLease`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeaseReply {
    /// The version of the node's metadata. A caller that is not confirmed gets the largest number.
    pub(super) version: u64,
    /// What is left of the lease that the call has withdrawn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lease_left: Option<std::time::Duration>,
    /// The hash of that version, if the node has computed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) hash: Option<String>,
    /// The last stamp that the node has saved in its store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) generation: Option<StoreGeneration>,
    /// What the node's own clock says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) time: Option<TimeBounds>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) registration: Option<Registration>,
    /// Whether the node has changes that the controller lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_forked: bool,
}

/// What the controller has done with an operator's change of the members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ChangeReply {
    /// The change of this node is in this metadata version.
    Done {
        node_id: NodeId,
        version: u64,
    },
    NodeNotFound(NodeId),
    Refused(String),
}
