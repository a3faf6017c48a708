//! The JSON bodies of the membership requests between nodes. They are a wire format, so fields and variants must never
//! be renamed.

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
    /// Whether the node's metadata store is empty.
    pub(super) is_empty: bool,
    /// Whether the node has ever registered with this data directory. The node's metadata store can have entries even
    /// before the node registers, if a controller sent them and then failed before committing the node's admission.
    pub(super) has_registered: bool,
    pub(super) versions: Versions,
    /// Whether the node asks to join automatically, instead of waiting for an operator to add it. The cluster may still
    /// require an operator.
    pub(super) joins_itself: bool,
}

/// The reply to `Join`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum JoinReply {
    /// The node is a member, with the address that it has given.
    Accepted,
    /// The node that received the join request is not in a cluster itself.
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
    /// The sender's health report. If it is present, the reply contains the reports of all nodes; otherwise the reply
    /// is `null`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) report: Option<NodeReport>,
}

/// The body of a `NodeLease` request, which renews or revokes a node's permission to serve clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeaseCall {
    /// Before replying, the receiver waits briefly until its metadata has reached this version. The sender thus learns
    /// when a change has reached the receiver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) awaited: Option<u64>,
    /// A node that the controller is about to fence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) revocation: Option<LeaseRevocation>,
}

/// The controller's request to stop renewing a node's lease, which is the node's permission to serve clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeaseRevocation {
    pub(super) node: NodeId,
    /// The metadata version at which the node was last registered, fenced or unfenced. The revocation ends when this
    /// version changes, because a fenced node may not serve clients anyway.
    pub(super) since: u64,
}

/// The reply to `NodeLease`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeaseReply {
    /// The responder's metadata version. The requesting node may count this reply as a renewal of its lease only once
    /// its own metadata has reached this version. To refuse the renewal, the responder sends `u64::MAX`.
    pub(super) version: u64,
    /// Set if the request revoked a node's lease (its permission to serve clients): the time until the last renewal
    /// that the responder granted to that node expires. The controller waits for the lease to expire before it fences
    /// the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lease_left: Option<std::time::Duration>,
    /// The hash of the metadata at `version`, unless the cluster's first start is still under way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) hash: Option<String>,
    /// The responder's latest store generation, a counter that reveals a metadata store restored from an older copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) generation: Option<StoreGeneration>,
    /// The time according to the responder's own clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) time: Option<TimeBounds>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) registration: Option<Registration>,
    /// Whether the responder has applied metadata changes that the controller lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_forked: bool,
}

/// The controller's reply to an operator's membership change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ChangeReply {
    /// The change was applied to the given node, and is visible from the given metadata version.
    Done {
        node_id: NodeId,
        version: u64,
    },
    NodeNotFound(NodeId),
    Refused(String),
}
