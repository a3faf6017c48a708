//! The route that returns the last hour of a queue's backlog and rates.

use serde::Serialize;
use tidegate_api::error::ApiError;
use tidegate_api::request::{NoParameters, Query, QueuePath};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::QueuePace;
use tidegate_types::Timestamp;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::routes::node::stats::interval_ms;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(get_queue_stats))
}

/// The backlog and the rates of a queue in the last hour, or since the node's start.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"interval_ms": 5000, "samples": []}))]
struct QueueHistory {
    /// The time between two samples in ms.
    interval_ms: u32,
    /// The samples, oldest first. While more than 1,000 queues are in use, the less busy ones have only recent samples.
    samples: Vec<QueueSample>,
}

/// A queue's backlog at one time, and its rates since the previous sample.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "timestamp": 1_763_709_600_000_i64, "ready": 12, "blocked": 40, "acknowledged": 120.0, "dead_lettered": 0.2
}))]
struct QueueSample {
    /// The end of the sample interval, in ms since 1970-01-01 UTC.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    timestamp: i64,
    /// The number of records that are ready for delivery or have not been read yet.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    ready: u64,
    /// The number of records that are blocked by an earlier record with the same key.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    blocked: u64,
    /// Records acknowledged per second.
    acknowledged: f32,
    /// Records dead-lettered per second.
    dead_lettered: f32,
}

impl QueueSample {
    fn new((at, QueuePace { ready, blocked, acknowledged, dead_lettered }): (Timestamp, QueuePace)) -> Self {
        Self { timestamp: at.millis(), ready, blocked, acknowledged, dead_lettered }
    }
}

/// Get a queue's backlog history
#[utoipa::path(
    get, path = "/v1/stats/queues/{queue}", operation_id = "getQueueStats", tag = "stats", params(QueuePath),
    responses((status = 200, description = "The backlog and the rates of the last hour", body = QueueHistory))
)]
async fn get_queue_stats(
    state: ApiState,
    path: QueuePath,
    _: Query<NoParameters>,
) -> Result<JsonBody<QueueHistory>, ApiError> {
    let samples = state.gateway()?.queue_history(&path.queue)?.into_iter().map(QueueSample::new).collect();
    Ok(JsonBody(QueueHistory { interval_ms: interval_ms(), samples }))
}
