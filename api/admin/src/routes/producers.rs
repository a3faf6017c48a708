//! Ids and epochs of producers. With them, a producer can repeat requests without writing records twice.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidegate_api::error::ApiError;
use tidegate_api::request::ProducerPath;
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(init_producer)).routes(routes!(bind_producer, unbind_producer))
}

/// A producer's id and epoch.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"producer_id": 4711, "epoch": 0}))]
struct Producer {
    /// The producer's name, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    name: Option<String>,
    /// The producer id, which stored batches contain.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    producer_id: i64,
    /// The epoch for the producer's requests: 0 without a name, at least 32768 with a name.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    epoch: i64,
}

/// Get a producer id
///
/// Returns a new, unique id for the headers of stored batches (`produceBatches`). Clients that write JSON do not need
/// one: they use an `Idempotency-Key`, or a name of their own in `Producer-Id`.
#[utoipa::path(
    post, path = "/v1/producers", operation_id = "initProducer", tag = "producers",
    responses((status = 201, description = "The new producer id", body = Producer))
)]
async fn init_producer(state: ApiState) -> Result<Response, ApiError> {
    let identity = state.gateway()?.init_producer().await?;
    Ok((
        StatusCode::CREATED,
        JsonBody(Producer { name: None, producer_id: identity.producer_id, epoch: identity.epoch }),
    )
        .into_response())
}

/// Begin a producer's next epoch
///
/// Assigns an id to the name, if it has none, and begins a new epoch. Requests with an earlier epoch are then refused
/// (`producer-fenced`). Assigned epochs begin at 32768, above all epochs that clients choose themselves. Sequences
/// begin at 0 again. Each call begins another epoch.
#[utoipa::path(
    put, path = "/v1/producers/{name}", operation_id = "bindProducer", tag = "producers", params(ProducerPath),
    responses((status = 200, description = "The producer's id and new epoch", body = Producer))
)]
async fn bind_producer(state: ApiState, path: ProducerPath) -> Result<Response, ApiError> {
    let identity = state.gateway()?.bind_producer(&path.name).await?;
    Ok(JsonBody(Producer { name: Some(path.name), producer_id: identity.producer_id, epoch: identity.epoch })
        .into_response())
}

/// Unbind a producer's name
///
/// Removes the id that `bindProducer` assigned to the name. Clients can then choose the name's epochs themselves again,
/// and the partitions treat the name as the producer that it was before. If the name is bound again, it gets another id
/// and a later epoch.
#[utoipa::path(
    delete, path = "/v1/producers/{name}", operation_id = "unbindProducer", tag = "producers", params(ProducerPath),
    responses((status = 204, description = "The name has no assigned id"))
)]
async fn unbind_producer(state: ApiState, path: ProducerPath) -> Result<StatusCode, ApiError> {
    state.gateway()?.unbind_producer(&path.name).await?;
    Ok(StatusCode::NO_CONTENT)
}
