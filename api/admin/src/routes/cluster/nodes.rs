//! Routes that describe the cluster and its nodes.

use serde::Serialize;
use tidegate_api::error::ApiError;
use tidegate_api::request::{NoParameters, NodePath, Query};
use tidegate_api::response::json::JsonBody;
use tidegate_api::schemas::groups::PartitionName;
use tidegate_api::schemas::health::Health;
use tidegate_api::state::ApiState;
use tidegate_cluster::{ClusterDescription, Error, Gateway, NodeDescription, NodeState};
use tidegate_types::NodeId;
use tidegate_types::TopicPartition;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(get_cluster)).routes(routes!(list_nodes)).routes(routes!(get_node))
}

/// Describe the cluster
///
/// Returns the controller, the voters, all nodes and the health of the cluster.
#[utoipa::path(
    get, path = "/v1/cluster", operation_id = "getCluster", tag = "cluster",
    responses((status = 200, description = "The state of the cluster", body = ClusterDetail))
)]
async fn get_cluster(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<ClusterDetail>, ApiError> {
    Ok(JsonBody(ClusterDetail::from(&state.gateway()?.describe_cluster())))
}

/// List nodes
#[utoipa::path(
    get, path = "/v1/nodes", operation_id = "listNodes", tag = "cluster",
    responses((status = 200, description = "All nodes", body = NodeList))
)]
async fn list_nodes(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<NodeList>, ApiError> {
    let cluster = state.gateway()?.describe_cluster();
    Ok(JsonBody(NodeList { items: cluster.nodes.iter().map(NodeDetail::from).collect() }))
}

/// Describe a node
#[utoipa::path(
    get, path = "/v1/nodes/{node_id}", operation_id = "getNode", tag = "cluster", params(NodePath),
    responses((status = 200, description = "The node", body = NodeDetail))
)]
async fn get_node(state: ApiState, path: NodePath, _: Query<NoParameters>) -> Result<JsonBody<NodeDetail>, ApiError> {
    describe_node(state.gateway()?, path.node_id)
}

/// Builds the response that describes one node.
///
/// # Errors
/// 404 `node-not-found`.
pub(super) fn describe_node(gateway: &Gateway, node_id: NodeId) -> Result<JsonBody<NodeDetail>, ApiError> {
    let cluster = gateway.describe_cluster();
    let node = cluster
        .nodes
        .iter()
        .find(|description| description.node.node_id == node_id)
        .ok_or(Error::NodeNotFound(node_id))?;
    Ok(JsonBody(NodeDetail::from(node)))
}

/// The state of the cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "cluster_id": "0199f0a8-5b1e-7c3d-8f2a-1b2c3d4e5f60", "metadata_version": 17, "controller": 1,
    "nodes": [{
    "node_id": 1, "state": "online", "roles": ["broker", "controller", "voter"], "client_address": "127.0.0.1:8080",
    "leaders": 4, "replicas": 12
}],
    "voters": [1], "offline_partitions": 0, "under_replicated_partitions": 0,
    "health": {"status": "healthy", "faults": [], "fault_count": 0}
}))]
pub(crate) struct ClusterDetail {
    /// The cluster's id, generated at the first start of its first node.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_id: Option<uuid::Uuid>,
    /// The index of the last metadata log entry that this state includes.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    metadata_version: u64,
    /// The id of the controller, which leads the metadata quorum. Absent while there is no controller.
    #[schema(nullable = false, value_type = Option<u32>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    controller: Option<u64>,
    /// The nodes, ordered by id.
    nodes: Vec<NodeDetail>,
    /// The ids of the nodes that vote in the metadata quorum.
    #[schema(value_type = Vec<u32>)]
    voters: Vec<u64>,
    /// Number of partitions that can be neither read nor written, because they have no leader or cannot be opened.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    offline_partitions: u64,
    /// Number of partitions with fewer in-sync replicas than replicas.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    under_replicated_partitions: u64,
    /// Up to 100 topics whose replication factor is below the default, which is the smaller of 3 and the number of
    /// brokers. Absent if there are none.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    topics_below_default_replication: Vec<String>,
    /// Up to 100 partitions whose replicas are in fewer racks than they could be. Absent if there are none.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    partitions_lacking_racks: Vec<PartitionName>,
    /// The cluster's health report, which lists current problems such as offline partitions and unresponsive nodes.
    health: Health,
}

/// A node of the cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "node_id": 1, "state": "online", "roles": ["broker", "controller", "voter"], "client_address": "127.0.0.1:8080",
    "leaders": 4, "replicas": 12
}))]
pub(crate) struct NodeDetail {
    /// The node's id.
    #[schema(value_type = u32)]
    pub(crate) node_id: u64,
    /// `online`; `fenced` while the node is starting or unresponsive; `stopping` during its controlled shutdown;
    /// `draining` if it was told to drain but still leads partitions; `drained` once it leads none. A draining or
    /// drained node is still online. Later versions may add states.
    #[schema(value_type = String)]
    state: &'static str,
    /// The node's roles. A `broker` stores partitions. A `voter` votes in the metadata quorum. A `controller` is
    /// eligible to become a voter. Later versions may add roles.
    #[schema(value_type = Vec<String>)]
    roles: Vec<&'static str>,
    /// The node's address for clients: `host:port`, or `https://host:port` if its listener has TLS.
    client_address: String,
    /// The node's address for other nodes, if it has a peer listener.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    peer_address: Option<String>,
    /// The node's address for Kafka's clients, `host:port`, if it has a Kafka listener.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    kafka_address: Option<String>,
    /// Number of partitions that the node leads. If the caller lacks `describe` on the cluster, only topics that it may
    /// describe are counted.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    leaders: u64,
    /// Number of replicas on the node. If the caller lacks `describe` on the cluster, only topics that it may describe
    /// are counted.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    replicas: u64,
    /// The node's rack, if it is configured.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    rack: Option<String>,
}

/// All nodes of the cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": [{
    "node_id": 1, "state": "online", "roles": ["broker", "controller", "voter"], "client_address": "127.0.0.1:8080",
    "leaders": 4, "replicas": 12
}]}))]
pub(crate) struct NodeList {
    /// The nodes, ordered by id.
    pub(crate) items: Vec<NodeDetail>,
}

impl From<&NodeDescription> for NodeDetail {
    fn from(description: &NodeDescription) -> Self {
        let node = &description.node;
        let roles =
            [("broker", node.roles().broker), ("controller", node.roles().controller), ("voter", description.is_voter)];
        Self {
            node_id: node.node_id.get(),
            state: match (node.state, node.is_drained, description.is_leading) {
                (NodeState::Online, true, false) => "drained",
                (NodeState::Online, true, true) => "draining",
                (state, ..) => state.as_str(),
            },
            roles: roles.into_iter().filter_map(|(role, has)| has.then_some(role)).collect(),
            peer_address: node.peer_address.clone(),
            kafka_address: node.kafka_address.as_ref().map(ToString::to_string),
            leaders: description.leaders as u64,
            replicas: description.replicas as u64,
            client_address: node.client_address.clone(),
            rack: node.rack.clone(),
        }
    }
}

impl From<&ClusterDescription> for ClusterDetail {
    fn from(cluster: &ClusterDescription) -> Self {
        let below_default = cluster.published.image.topics_below_default_replication();
        let lacking = cluster.published.image.partitions_lacking_racks().take(100);
        let lacking = lacking
            .map(|(topic, partition)| PartitionName::from(&TopicPartition { topic: topic.name.clone(), partition }));
        Self {
            partitions_lacking_racks: lacking.collect(),
            topics_below_default_replication: below_default.take(100).map(|topic| topic.name.to_string()).collect(),
            cluster_id: cluster.published.image.cluster_id.map(|id| id.get()),
            metadata_version: cluster.published.version,
            controller: cluster.controller.map(|node| node.get()),
            nodes: cluster.nodes.iter().map(NodeDetail::from).collect(),
            voters: cluster.voters.iter().map(|node| node.get()).collect(),
            offline_partitions: cluster.offline_partitions as u64,
            under_replicated_partitions: cluster.under_replicated_partitions as u64,
            health: Health::from(&cluster.health),
        }
    }
}
