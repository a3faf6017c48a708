//! Routes that describe the metadata quorum and upgrade the cluster version.

use serde::Serialize;
use tidegate_api::error::ApiError;
use tidegate_api::request::{NoParameters, Query};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{MetadataImage, Node, QuorumDescription};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(get_quorum)).routes(routes!(plan_upgrade)).routes(routes!(finalize_upgrade))
}

/// Describe the metadata quorum
///
/// Returns the responding node's view of the quorum. This works even while there is no controller.
#[utoipa::path(
    get, path = "/v1/cluster/quorum", operation_id = "getQuorum", tag = "cluster",
    responses((status = 200, description = "The state of the quorum", body = QuorumDetail))
)]
async fn get_quorum(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<QuorumDetail>, ApiError> {
    Ok(JsonBody(QuorumDetail::from(state.gateway()?.describe_quorum().await?)))
}

/// Plan an upgrade
///
/// Returns the cluster version, and the versions that each node's binary supports.
#[utoipa::path(
    get, path = "/v1/cluster/upgrade", operation_id = "planUpgrade", tag = "cluster",
    responses((status = 200, description = "The versions", body = UpgradePlan))
)]
async fn plan_upgrade(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<UpgradePlan>, ApiError> {
    Ok(JsonBody(UpgradePlan::from(&*state.gateway()?.metadata().image)))
}

/// Finalize an upgrade
///
/// Raises the cluster version to `target_version`. Afterwards, binaries that do not support that version can no longer
/// start. The request is safe to retry.
#[utoipa::path(
    post, path = "/v1/cluster/upgrade/finalize", operation_id = "finalizeUpgrade", tag = "cluster",
    responses((status = 200, description = "The versions after the change", body = UpgradePlan))
)]
async fn finalize_upgrade(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<UpgradePlan>, ApiError> {
    let gateway = state.gateway()?;
    gateway.finalize_version().await?;
    Ok(JsonBody(UpgradePlan::from(&*gateway.metadata().image)))
}

/// The metadata quorum, as one node sees it.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "node_id": 1, "role": "leader", "term": 3, "controller": 1, "metadata_version": 17, "metadata_hash": "4f6c1d0e9a7b3c52",
    "metadata_bytes": 1840, "members": [{"node_id": 1, "voter": true, "matched_version": 17}]
}))]
pub(crate) struct QuorumDetail {
    /// The id of the responding node.
    #[schema(value_type = u32)]
    node_id: u64,
    /// The responding node's Raft role: `leader`, `follower`, `candidate`, `learner` or `stopped`.
    #[schema(value_type = String)]
    role: &'static str,
    /// The Raft term, which increases with each election.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    term: u64,
    /// The active controller. Absent if this node has not heard from it recently, or if this node is the leader but
    /// cannot reach a majority.
    #[schema(nullable = false, value_type = Option<u32>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    controller: Option<u64>,
    /// The index of the last metadata log entry that this node has applied.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    metadata_version: u64,
    /// A hash of all metadata. Nodes with the same `metadata_version` have the same hash.
    metadata_hash: String,
    /// The size of a snapshot of the metadata, in bytes.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    metadata_bytes: u64,
    /// The voters and the learners, ordered by id.
    members: Vec<QuorumMember>,
}

/// A member of the metadata quorum.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"node_id": 2, "voter": true, "peer_address": "127.0.0.1:8091", "matched_version": 17}))]
pub(crate) struct QuorumMember {
    /// The node's id.
    #[schema(value_type = u32)]
    node_id: u64,
    /// Whether the node is a voter. Otherwise it is a learner, which only receives the metadata.
    voter: bool,
    /// The address at which other nodes reach this node, if it has a peer listener.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    peer_address: Option<String>,
    /// The last metadata log entry that the node is known to have. Only the leader reports this.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    matched_version: Option<u64>,
}

impl From<QuorumDescription> for QuorumDetail {
    fn from(quorum: QuorumDescription) -> Self {
        let members = quorum.membership.members.into_iter().map(|(node_id, member)| QuorumMember {
            node_id: node_id.get(),
            voter: quorum.membership.voters.contains(&node_id),
            peer_address: member.peer_address,
            matched_version: member.matched_index,
        });
        Self {
            node_id: quorum.node_id.get(),
            role: quorum.metrics.role.as_str(),
            term: quorum.metrics.term,
            controller: quorum.metrics.leader.map(|node| node.get()),
            metadata_version: quorum.metadata_version,
            metadata_hash: quorum.metadata_hash,
            metadata_bytes: quorum.metadata_bytes as u64,
            members: members.collect(),
        }
    }
}

/// The state of an upgrade: the cluster version (the version of the data formats in use), and the versions that each
/// node supports.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "cluster_version": 1, "target_version": 2, "nodes": [{"node_id": 1, "release": "0.1.0", "min_version": 1, "max_version": 2}]
}))]
pub(crate) struct UpgradePlan {
    /// The current cluster version, which determines the data formats that the nodes write.
    cluster_version: u32,
    /// The highest cluster version that all nodes support. Finalizing the upgrade raises the cluster to this version.
    target_version: u32,
    /// The nodes, ordered by id.
    nodes: Vec<NodeVersions>,
}

/// A node's release and the cluster versions that it supports, as of the node's last start.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"node_id": 1, "release": "0.1.0", "min_version": 1, "max_version": 2}))]
pub(crate) struct NodeVersions {
    /// The node's id.
    #[schema(value_type = u32)]
    node_id: u64,
    /// The release of the node's binary.
    release: String,
    /// The lowest cluster version that the binary supports.
    min_version: u32,
    /// The highest cluster version that the binary supports.
    max_version: u32,
}

impl From<&MetadataImage> for UpgradePlan {
    fn from(image: &MetadataImage) -> Self {
        let node = |node: &Node| NodeVersions {
            node_id: node.node_id.get(),
            release: node.process.release.clone(),
            min_version: node.versions().min.into(),
            max_version: node.versions().max.into(),
        };
        let cluster_version = image.cluster_version.into();
        let target_version = image.highest_common_version().into();
        Self { cluster_version, target_version, nodes: image.nodes.values().map(node).collect() }
    }
}
