//! Routes that add, remove, replace and drain nodes.

use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{Json, NoParameters, NodePath, Query};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::membership::controller::MemberChange;
use tidegate_types::NodeId;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::nodes::{NodeDetail, describe_node};

pub(super) fn router() -> OpenApiRouter<ApiState> {
    let members =
        OpenApiRouter::new().routes(routes!(add_node)).routes(routes!(remove_node)).routes(routes!(replace_node));
    members.routes(routes!(drain_node)).routes(routes!(undrain_node))
}

/// Add a node
///
/// Adds the node that is waiting to join at the given peer address. The node receives the metadata, and appears in the
/// node list once it has registered. The controller makes it a voter if the quorum needs one. The request is safe to
/// retry.
#[utoipa::path(
    post, path = "/v1/nodes", operation_id = "addNode", tag = "cluster",
    request_body(content = AddNode, content_type = "application/json"),
    responses(
        (status = 202, description = "The node is a member", body = AcceptedNode, headers(("Location" = String, description = "The node's URL, relative to the request URL"))),
    )
)]
async fn add_node(state: ApiState, _: Query<NoParameters>, body: Json<AddNode>) -> Result<Response, ApiError> {
    let node_id =
        state.gateway()?.change_members(&MemberChange::Add { peer_address: checked(body.value.peer_address)? }).await?;
    Ok((body.ignored, accepted("nodes/", node_id, JsonBody(AcceptedNode { node_id: node_id.get() }))).into_response())
}

/// Remove a node
///
/// The node must have no replicas. If it is a voter, another node with the `controller` role must be able to take its
/// place. If the removed node is running, it shuts down.
#[utoipa::path(
    delete, path = "/v1/nodes/{node_id}", operation_id = "removeNode", tag = "cluster", params(NodePath),
    responses((status = 204, description = "The node was removed"))
)]
async fn remove_node(state: ApiState, path: NodePath, _: Query<NoParameters>) -> Result<StatusCode, ApiError> {
    state.gateway()?.change_members(&MemberChange::Remove { node_id: path.node_id }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Replace a node whose data directory is lost
///
/// The replacement must be running with the same node id and an empty data directory. The cluster forgets the old node.
/// The replacement copies the cluster metadata and the records of its replicas from the other nodes. It can vote in the
/// metadata quorum only after it has copied the metadata. The request is safe to retry.
#[utoipa::path(
    post, path = "/v1/nodes/{node_id}/replace", operation_id = "replaceNode", tag = "cluster", params(NodePath),
    request_body(content = ReplaceNode, content_type = "application/json"),
    responses(
        (status = 202, description = "The new node is a member", body = AcceptedNode, headers(("Location" = String, description = "The node's URL, relative to the request URL"))),
    )
)]
async fn replace_node(
    state: ApiState,
    path: NodePath,
    _: Query<NoParameters>,
    body: Json<ReplaceNode>,
) -> Result<Response, ApiError> {
    let change = MemberChange::Replace {
        node_id: path.node_id,
        peer_address: body.value.peer_address.map(checked).transpose()?,
    };
    let node_id = state.gateway()?.change_members(&change).await?;
    Ok((body.ignored, accepted("../", node_id, JsonBody(AcceptedNode { node_id: node_id.get() }))).into_response())
}

/// Drain a node
///
/// Moves the leadership of the node's partitions to other in-sync replicas. The node keeps its replicas, and leads only
/// partitions that no other node can lead. Its `state` becomes `drained` when it leads no partition. The node stays
/// drained across restarts.
#[utoipa::path(
    post, path = "/v1/nodes/{node_id}/drain", operation_id = "drainNode", tag = "cluster", params(NodePath),
    responses(
        (status = 202, description = "The node is being drained", body = NodeDetail, headers(("Location" = String, description = "The node's URL, relative to the request URL"))),
    )
)]
async fn drain_node(state: ApiState, path: NodePath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    set_drained(&state, path.node_id, true).await
}

/// Stop draining a node
///
/// The node can be elected leader again. After 15 seconds, it again becomes the leader of the partitions for which it
/// is the preferred leader, unless `auto.leader.rebalance.enable` is false.
#[utoipa::path(
    post, path = "/v1/nodes/{node_id}/undrain", operation_id = "undrainNode", tag = "cluster", params(NodePath),
    responses(
        (status = 202, description = "The node is not drained", body = NodeDetail, headers(("Location" = String, description = "The node's URL, relative to the request URL"))),
    )
)]
async fn undrain_node(state: ApiState, path: NodePath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    set_drained(&state, path.node_id, false).await
}

async fn set_drained(state: &ApiState, node_id: NodeId, drained: bool) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    gateway.drain_node(node_id, drained).await?;
    Ok(accepted("../", node_id, describe_node(gateway, node_id)?))
}

fn accepted(folder: &str, node_id: NodeId, body: impl IntoResponse) -> Response {
    (StatusCode::ACCEPTED, [(LOCATION, format!("{folder}{node_id}"))], body).into_response()
}

/// Validates the address at which other nodes reach a node.
///
/// # Errors
/// 422 if the address is not `host:port`.
fn checked(address: String) -> Result<String, ApiError> {
    let is_host = |host: &str| {
        (1..=255).contains(&host.len())
            && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte))
    };
    match address.rsplit_once(':') {
        Some((host, port)) if is_host(host) && port.parse::<u16>().is_ok() => Ok(address),
        _ => Err(ApiError::invalid("/peer_address", "invalid-address", "a peer address must be host:port")),
    }
}

/// A node to be added.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"peer_address": "127.0.0.1:8091"}))]
pub(crate) struct AddNode {
    /// The address of the node's peer listener, as `host:port`.
    peer_address: String,
}

/// A request to replace a node whose data directory is lost.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"peer_address": "127.0.0.1:8091"}))]
pub(crate) struct ReplaceNode {
    /// The address of the replacement's peer listener, as `host:port`. The default is the lost node's address.
    #[schema(nullable = false)]
    peer_address: Option<String>,
}

/// A node that has joined the cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"node_id": 2}))]
pub(crate) struct AcceptedNode {
    /// The node's id.
    #[schema(value_type = u32)]
    node_id: u64,
}
