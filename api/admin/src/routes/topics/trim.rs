//! The route that trims a partition: it deletes the oldest records by advancing the log start offset.

use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{Json, NoParameters, PartitionPath, Query, partition_of};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_types::Offset;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(trim_partition))
}

/// Trim a partition
///
/// Deletes all records below an offset permanently. After the response, they can no longer be read, not even after a
/// restart. Their disk space is freed soon after, in whole segments. An offset that is not above the earliest offset
/// changes nothing. The request is safe to retry.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/partitions/{partition}/trim", operation_id = "trimPartition", tag = "records",
    params(PartitionPath),
    request_body(content = TrimPartition, content_type = "application/json"),
    responses((status = 200, description = "The partition's new earliest offset", body = PartitionTrimmed))
)]
async fn trim_partition(
    state: ApiState,
    path: PartitionPath,
    _: Query<NoParameters>,
    body: Json<TrimPartition>,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let topic = partition_of(gateway, path.topic.as_str(), path.partition)?;
    let earliest = gateway.trim(&topic, path.partition, body.value.before_offset).await?;
    Ok((body.ignored, JsonBody(PartitionTrimmed::from(earliest))).into_response())
}

/// The records to delete.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"before_offset": 1042}))]
pub(crate) struct TrimPartition {
    /// Records below this offset are deleted. It can be at most the high watermark.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) before_offset: u64,
}

/// The partition's earliest offset after a trim.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"earliest_offset": 1042}))]
pub(crate) struct PartitionTrimmed {
    /// The earliest offset: `before_offset`, or the previous earliest offset if that is higher.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    earliest_offset: u64,
}

impl From<Offset> for PartitionTrimmed {
    fn from(earliest: Offset) -> Self {
        Self { earliest_offset: earliest.get() }
    }
}
