//! Routes that plan, start, describe and cancel partition reassignments.

use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{Json, NoParameters, Query, ReassignmentPath};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{MoveGoal, NewMove, PartitionName, PartitionState, ReassignmentDescription};
use tidegate_types::{NodeId, PartitionIndex, TopicPartition};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// The allowed values of a reassignment's `throttle_bytes_per_second`.
const THROTTLES: std::ops::RangeInclusive<u64> = 1_024..=9_007_199_254_740_991;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(create_reassignment, list_reassignments))
        .routes(routes!(plan_reassignment))
        .routes(routes!(get_reassignment, cancel_reassignment))
}

/// Reassign partitions
///
/// The new replicas copy each partition while it stays available. When they are all in sync, the replicas that are no
/// longer assigned are removed. A reassignment can also change the number of replicas.
#[utoipa::path(
    post, path = "/v1/reassignments", operation_id = "createReassignment", tag = "cluster",
    request_body(content = CreateReassignment, content_type = "application/json"),
    responses(
        (status = 202, description = "The reassignment has started", body = ReassignmentDetail, headers(("Location" = String, description = "The reassignment's URL, relative to the request URL"))),
    )
)]
async fn create_reassignment(
    state: ApiState,
    _: Query<NoParameters>,
    body: Json<CreateReassignment>,
) -> Result<Response, ApiError> {
    let CreateReassignment { partitions, throttle_bytes_per_second: throttle } = body.value;
    if throttle.is_some_and(|throttle| !THROTTLES.contains(&throttle)) {
        let detail = format!("the throttle must be {} to {} bytes per second", THROTTLES.start(), THROTTLES.end());
        return Err(ApiError::invalid("/throttle_bytes_per_second", "out-of-range", detail));
    }
    let new_move = |wanted: WantedReplicas| NewMove {
        partition: PartitionName { topic: wanted.topic, partition: PartitionIndex::new(wanted.partition) },
        replicas: wanted.replicas.into_iter().map(|node| NodeId::new(node.into())).collect(),
    };
    let begun = state.gateway()?.reassign(&partitions.into_iter().map(new_move).collect::<Vec<_>>(), throttle).await?;
    let location = [(LOCATION, format!("reassignments/{}", begun.id))];
    Ok((StatusCode::ACCEPTED, location, body.ignored, JsonBody(ReassignmentDetail::from(&begun))).into_response())
}

/// Plan a reassignment
///
/// Returns the moves that spread the topics' replicas across racks and then across nodes, and that balance their
/// preferred leaders. Replicas of other topics are ignored. The request changes nothing. To start the moves, send them
/// to `POST /v1/reassignments`, with each move's `to` list in the field `replicas`.
///
/// A `validation-failed` problem has the code `unknown-node`, `too-few-nodes`, `out-of-range` or `plan-too-large` in
/// its `errors`. A plan places at most 300,000 replicas (fewer if there are many nodes), and moves at most 10,000
/// partitions.
#[utoipa::path(
    post, path = "/v1/reassignments/plan", operation_id = "planReassignment", tag = "cluster",
    request_body(content = ReassignmentGoal, content_type = "application/json"),
    responses((status = 200, description = "The plan", body = ReassignmentPlan))
)]
async fn plan_reassignment(
    state: ApiState,
    _: Query<NoParameters>,
    body: Json<ReassignmentGoal>,
) -> Result<Response, ApiError> {
    let ReassignmentGoal { topics, nodes, min_replication_factor } = body.value;
    let goal = MoveGoal {
        topics,
        nodes: nodes.map(|nodes| nodes.into_iter().map(NodeId::new).collect()),
        min_replication_factor: min_replication_factor.unwrap_or(1),
    };

    let moves = state.gateway()?.plan_moves(&goal).await?;
    let partitions = moves.into_iter().map(|proposed| ProposedMove {
        topic: proposed.partition.topic.to_string(),
        partition: proposed.partition.partition.get(),
        from: proposed.from,
        to: proposed.to,
        size_bytes: proposed.size_bytes,
    });
    Ok((body.ignored, JsonBody(ReassignmentPlan { partitions: partitions.collect() })).into_response())
}

/// List reassignments
///
/// Returns the reassignments in progress, and the last 100 that have ended.
#[utoipa::path(
    get, path = "/v1/reassignments", operation_id = "listReassignments", tag = "cluster",
    responses((status = 200, description = "The reassignments", body = ReassignmentList))
)]
async fn list_reassignments(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<ReassignmentList>, ApiError> {
    Ok(JsonBody(ReassignmentList {
        items: state.gateway()?.reassignments().iter().map(ReassignmentDetail::from).collect(),
    }))
}

/// Show the progress of a reassignment
#[utoipa::path(
    get, path = "/v1/reassignments/{reassignment_id}", operation_id = "getReassignment", tag = "cluster", params(ReassignmentPath),
    responses((status = 200, description = "The reassignment", body = ReassignmentDetail))
)]
async fn get_reassignment(
    state: ApiState,
    path: ReassignmentPath,
    _: Query<NoParameters>,
) -> Result<Response, ApiError> {
    Ok(JsonBody(ReassignmentDetail::from(&state.gateway()?.reassignment(path.reassignment_id)?)).into_response())
}

/// Cancel a reassignment
///
/// Partitions that are still being moved revert to their previous replicas. Partitions that have finished moving keep
/// their new replicas. A new replica also stays if only one previous replica has all acknowledged records. The request
/// is safe to retry.
#[utoipa::path(
    delete, path = "/v1/reassignments/{reassignment_id}", operation_id = "cancelReassignment", tag = "cluster", params(ReassignmentPath),
    responses((status = 204, description = "No partition of the reassignment is being moved"))
)]
async fn cancel_reassignment(
    state: ApiState,
    path: ReassignmentPath,
    _: Query<NoParameters>,
) -> Result<StatusCode, ApiError> {
    state.gateway()?.cancel_reassignment(path.reassignment_id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// A request to move partitions.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"partitions": [{"topic": "flights", "partition": 0, "replicas": [1]}], "throttle_bytes_per_second": 10485760}))]
pub(crate) struct CreateReassignment {
    /// The partitions to reassign (1 to 10,000), each with its target replicas.
    partitions: Vec<WantedReplicas>,
    /// The replication throttle for each node that receives replicas. By default there is no throttle.
    #[schema(nullable = false, minimum = 1024, maximum = 9_007_199_254_740_991_i64)]
    throttle_bytes_per_second: Option<u64>,
}

/// The target replicas of a partition.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topic": "flights", "partition": 0, "replicas": [2, 3, 1]}))]
pub(crate) struct WantedReplicas {
    /// The topic's name.
    topic: String,
    /// The partition, counted from 0.
    partition: u32,
    /// The ids of the nodes, the preferred leader first.
    replicas: Vec<u32>,
}

/// A request for a reassignment plan: which topics to balance across which brokers.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topics": ["flights"], "nodes": [1], "min_replication_factor": 1}))]
pub(crate) struct ReassignmentGoal {
    /// The topics to spread. The caller needs the `describe` permission on each. The default is all topics that the
    /// caller may describe, including internal topics.
    #[schema(nullable = false, min_items = 1, max_items = 10_000)]
    topics: Option<Vec<String>>,
    /// The ids of the brokers that get the replicas. The default is all brokers that are online and not drained.
    #[schema(nullable = false, value_type = Option<Vec<u32>>)]
    nodes: Option<Vec<u64>>,
    /// Partitions with fewer replicas are raised to this replication factor. Other partitions keep theirs.
    #[schema(nullable = false, minimum = 1, maximum = 65_535)]
    min_replication_factor: Option<u16>,
}

/// A proposed reassignment: the partition moves that would balance the requested topics.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"partitions": [{"topic": "flights", "partition": 0, "from": [1, 2], "to": [1, 3]}]}))]
pub(crate) struct ReassignmentPlan {
    /// The partitions whose replicas or replica order would change. Topics are ordered as in the request, or by name if
    /// the request lists none.
    partitions: Vec<ProposedMove>,
}

/// A partition whose replicas a plan changes.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "flights", "partition": 0, "from": [1, 2], "to": [1, 3], "size_bytes": 1_048_576}))]
pub(crate) struct ProposedMove {
    /// The topic's name.
    topic: String,
    /// The partition, counted from 0.
    partition: u32,
    /// The partition's replicas before the proposed move. If an earlier reassignment is still moving the partition,
    /// this is that reassignment's target.
    #[schema(value_type = Vec<u32>)]
    from: Vec<NodeId>,
    /// The replicas after the move, the preferred leader first.
    #[schema(value_type = Vec<u32>)]
    to: Vec<NodeId>,
    /// The size of the leader's log, which each new replica copies. Absent if no leader responds.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    size_bytes: Option<u64>,
}

/// A reassignment and its progress.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"reassignment_id": 17, "state": "completed", "partition_count": 1, "moving": []}))]
pub(crate) struct ReassignmentDetail {
    /// The reassignment's id.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    reassignment_id: u64,
    /// `running`, `completed` or `cancelled`.
    #[schema(value_type = String)]
    state: &'static str,
    /// The number of partitions in the request.
    partition_count: u32,
    /// The replication throttle, if there is one.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    throttle_bytes_per_second: Option<u64>,
    /// The partitions that are still being moved.
    moving: Vec<MovingPartition>,
}

/// A partition that is being moved.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "flights", "partition": 0, "from": [1, 2, 3], "to": [4, 5, 6], "waiting_for": [5, 6]}))]
pub(crate) struct MovingPartition {
    /// The topic's name.
    topic: String,
    /// The partition, counted from 0.
    partition: u32,
    /// The replicas before the move.
    #[schema(value_type = Vec<u32>)]
    from: Vec<NodeId>,
    /// The replicas after the move.
    #[schema(value_type = Vec<u32>)]
    to: Vec<NodeId>,
    /// The target replicas that are not in sync yet.
    #[schema(value_type = Vec<u32>)]
    waiting_for: Vec<NodeId>,
}

/// A list of reassignments.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": [{"reassignment_id": 17, "state": "completed", "partition_count": 1, "moving": []}]}))]
pub(crate) struct ReassignmentList {
    /// The reassignments, ordered by id.
    items: Vec<ReassignmentDetail>,
}

impl From<&ReassignmentDescription> for ReassignmentDetail {
    fn from(description: &ReassignmentDescription) -> Self {
        let moving = |(id, state): &(TopicPartition, PartitionState)| {
            let (from, to) = state.moving.as_ref().map(|moving| (moving.origin.clone(), moving.target.clone()))?;
            let waiting_for = to.iter().copied().filter(|node| !state.in_sync.contains(node)).collect();
            Some(MovingPartition { topic: id.topic.to_string(), partition: id.partition.get(), from, to, waiting_for })
        };
        Self {
            reassignment_id: description.id,
            state: match (description.reassignment.is_cancelled, description.moving.is_empty()) {
                (true, _) => "cancelled",
                (false, true) => "completed",
                (false, false) => "running",
            },
            partition_count: u32::try_from(description.reassignment.partition_count).unwrap_or(u32::MAX),
            throttle_bytes_per_second: description.reassignment.throttle,
            moving: description.moving.iter().filter_map(moving).collect(),
        }
    }
}
