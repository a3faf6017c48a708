//! The route with which an operator triggers partition leader elections.

use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{Json, NoParameters, Query};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{ElectionOutcome, PartitionElection, PartitionName};
use tidegate_model::metadata::command::RequestedElection;
use tidegate_types::PartitionIndex;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(elect_leaders))
}

/// Elect partition leaders
///
/// A `preferred` election makes the first replica the leader if it is in sync. An `unclean` election gives a leaderless
/// partition a leader that may lack acknowledged records; those records are then lost. The response has a result for
/// each requested partition. If the request names no partitions, the response lists those that needed an election.
#[utoipa::path(
    post, path = "/v1/leader-elections", operation_id = "electLeaders", tag = "cluster",
    request_body(content = ElectLeaders, content_type = "application/json"),
    responses((status = 200, description = "The result for each partition", body = ElectionResults))
)]
async fn elect_leaders(
    state: ApiState,
    _: Query<NoParameters>,
    body: Json<ElectLeaders>,
) -> Result<Response, ApiError> {
    let kind = match body.value.kind {
        ElectionKind::Preferred => RequestedElection::Preferred,
        ElectionKind::Unclean => RequestedElection::Unclean,
    };
    let name = |named: ElectionPartition| PartitionName {
        topic: named.topic,
        partition: PartitionIndex::new(named.partition),
    };
    let partitions: Option<Vec<_>> = body.value.partitions.map(|partitions| partitions.into_iter().map(name).collect());
    let results = state.gateway()?.elect_leaders(kind, partitions.as_deref()).await?;
    Ok((body.ignored, JsonBody(ElectionResults { partitions: results.iter().map(ElectionResult::from).collect() }))
        .into_response())
}

/// A request to elect partition leaders.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"kind": "preferred", "partitions": [{"topic": "flights", "partition": 0}]}))]
pub(crate) struct ElectLeaders {
    /// The kind of election.
    kind: ElectionKind,
    /// The partitions to elect leaders for, at most 10,000. The default is all partitions.
    #[schema(nullable = false)]
    partitions: Option<Vec<ElectionPartition>>,
}

/// The type of a leader election.
#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(example = "preferred")]
pub(crate) enum ElectionKind {
    Preferred,
    Unclean,
}

/// A partition for which to elect a leader.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topic": "flights", "partition": 0}))]
pub(crate) struct ElectionPartition {
    /// The topic's name.
    topic: String,
    /// The partition, counted from 0.
    partition: u32,
}

/// The results of elections.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"partitions": [{"topic": "flights", "partition": 0, "result": "elected", "leader": 1}]}))]
pub(crate) struct ElectionResults {
    /// The results, ordered by topic and partition.
    partitions: Vec<ElectionResult>,
}

/// The result of an election for one partition.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "flights", "partition": 0, "result": "elected", "leader": 1}))]
pub(crate) struct ElectionResult {
    /// The topic's name.
    topic: String,
    /// The partition, counted from 0.
    partition: u32,
    /// `elected`, `not-needed` or `not-available`.
    ///
    /// `not-needed` means that the first replica was already the leader (`preferred` election), or that the partition
    /// already had a leader (`unclean` election). `not-available` means that the first replica could not be elected
    /// (`preferred`), or that no replica could be elected (`unclean`).
    #[schema(value_type = String)]
    result: &'static str,
    /// The leader after the election, if there is one.
    #[schema(nullable = false, value_type = Option<u32>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<u64>,
}

impl From<&PartitionElection> for ElectionResult {
    fn from(election: &PartitionElection) -> Self {
        Self {
            topic: election.partition.topic.to_string(),
            partition: election.partition.partition.get(),
            result: match election.outcome {
                ElectionOutcome::Elected => "elected",
                ElectionOutcome::NotNeeded => "not-needed",
                ElectionOutcome::NotAvailable => "not-available",
            },
            leader: election.leader.map(|node| node.get()),
        }
    }
}
