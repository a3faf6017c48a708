//! Routes that assign producer ids and epochs, with which a producer can retry requests without creating duplicates.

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
    /// The producer id, which goes in the header of each record batch.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    producer_id: i64,
    /// The epoch to send with the producer's requests. It is 0 for a producer without a name. For a named producer it
    /// is at least 32768, because lower epochs are left for clients to choose themselves.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    epoch: i64,
}

/// Get a producer id
///
/// Returns a new, unique id for an idempotent producer that encodes Kafka record batches itself and sends them to
/// `produceBatches`. Clients that write JSON do not need one: they use an `Idempotency-Key`, or a name of their own in
/// `Producer-Id`.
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

/// Start a producer's next epoch
///
/// Assigns a producer id to the name, if it has none, and starts a new epoch. Requests with an earlier epoch are then
/// rejected with `producer-fenced`. Assigned epochs start at 32768, above all epochs that clients can choose
/// themselves. Sequence numbers restart at 0. Every request, including a retry, starts another epoch.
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
/// Undoes `bindProducer` by removing the producer id that the cluster assigned to the name. Clients that use the name
/// can then choose their own epochs again. Partitions check their writes against the producer state that the name had
/// before it was bound. A later `bindProducer` assigns a new id and a higher epoch.
#[utoipa::path(
    delete, path = "/v1/producers/{name}", operation_id = "unbindProducer", tag = "producers", params(ProducerPath),
    responses((status = 204, description = "The name has no assigned id"))
)]
async fn unbind_producer(state: ApiState, path: ProducerPath) -> Result<StatusCode, ApiError> {
    state.gateway()?.unbind_producer(&path.name).await?;
    Ok(StatusCode::NO_CONTENT)
}
