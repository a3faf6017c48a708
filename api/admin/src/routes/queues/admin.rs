//! Routes that create, list, describe, change and delete queues, and manage their push endpoints.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::push::{self, secret_text};
use tidegate_api::request::paging::{end_page, read_limit};
use tidegate_api::request::{Json, NoParameters, Query, QueuePath};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{ChangedQueue, Gateway, QueueChange};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::GroupId;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::json::{QueueDetail, QueueSettingsRequest};
use super::push_json::PushResult;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(list_queues))
        .routes(routes!(ensure_queue, get_queue, alter_queue, delete_queue))
        .routes(routes!(delete_push))
        .routes(routes!(rotate_push_secret))
        .routes(routes!(test_push))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct ListQueuesQuery {
    /// Maximum number of queues.
    #[param(nullable = false, minimum = 1, maximum = 1_000, default = 100)]
    limit: Option<u32>,
    /// The `next_page_token` of the previous page.
    #[param(nullable = false)]
    page_token: Option<String>,
}

/// A page of queues.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct QueuePage {
    /// The queues, ordered by name.
    items: Vec<QueueDetail>,
    /// The token for the next page. Absent on the last page.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
}

/// A newly generated secret for signing a queue's webhook requests.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"signing_secret": "whsec_…"}))]
struct SigningSecret {
    /// The secret that signs the queue's webhook requests. It is never shown again.
    signing_secret: String,
}

/// List queues
///
/// Returns the queues that the caller may describe, with their statistics.
#[utoipa::path(
    get, path = "/v1/queues", operation_id = "listQueues", tag = "queues", params(ListQueuesQuery),
    responses((status = 200, description = "A page of queues", body = QueuePage))
)]
async fn list_queues(state: ApiState, Query(query): Query<ListQueuesQuery>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let limit = read_limit(query.limit)?;
    let after = query.page_token.unwrap_or_default();

    let image = gateway.metadata().image;
    let is_listed =
        |name: &&GroupId| name.as_str() > &*after && gateway.may(Operation::Describe, Resource::group(name.as_str()));
    let mut names = Vec::from_iter(image.queues.keys().filter(is_listed).take(limit + 1));
    let next_page_token = end_page(&mut names, limit, ToString::to_string);

    let queues = gateway.list_queues(|queue| names.binary_search(&&queue.name).is_ok()).await;
    let items = queues.into_iter().map(|it| QueueDetail::new(gateway, &it.queue, it.stats)).collect();
    Ok(JsonBody(QueuePage { items, next_page_token }).into_response())
}

/// Create a queue
///
/// Creates a queue and its dead-letter topic. If the queue already exists with these settings, nothing changes; only
/// the fields in the request are compared. The caller also needs `read` on the topics and `write` on the dead-letter
/// topic, as well as `create` on the dead-letter topic if it does not exist yet.
#[utoipa::path(
    put, path = "/v1/queues/{queue}", operation_id = "ensureQueue", tag = "queues", params(QueuePath),
    request_body(content = QueueSettingsRequest, content_type = "application/json"),
    responses(
        (status = 200, description = "The queue exists with these settings", body = QueueDetail),
        (status = 201, description = "The queue is created", body = QueueDetail),
    )
)]
async fn ensure_queue(
    state: ApiState,
    path: QueuePath,
    _: Query<NoParameters>,
    body: Json<QueueSettingsRequest>,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let change = read_change(&state, &path.queue, body.value).await?;
    Ok((body.ignored, changed(gateway, gateway.ensure_queue(&path.queue, &change).await?)).into_response())
}

/// Describe a queue
///
/// Returns the queue's settings, its statistics, the record keys with the largest backlogs, and the status of its
/// webhook deliveries.
#[utoipa::path(
    get, path = "/v1/queues/{queue}", operation_id = "getQueue", tag = "queues", params(QueuePath),
    responses((status = 200, description = "The queue", body = QueueDetail))
)]
async fn get_queue(state: ApiState, path: QueuePath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let _permit = gateway.description_permit().await?;
    Ok(JsonBody(QueueDetail::described(gateway, gateway.describe_queue(&path.queue).await?)).into_response())
}

/// Change a queue
///
/// Changes the settings in the request. If the request sets `push` or `dead_letter_topic`, then from that point on the
/// queue uses the caller's permissions, both to send webhook requests and to write dead letters.
#[utoipa::path(
    patch, path = "/v1/queues/{queue}", operation_id = "alterQueue", tag = "queues", params(QueuePath),
    request_body(content = QueueSettingsRequest, content_type = "application/json"),
    responses((status = 200, description = "The changed queue", body = QueueDetail))
)]
async fn alter_queue(
    state: ApiState,
    path: QueuePath,
    _: Query<NoParameters>,
    body: Json<QueueSettingsRequest>,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let change = read_change(&state, &path.queue, body.value).await?;
    Ok((body.ignored, changed(gateway, gateway.alter_queue(&path.queue, &change).await?)).into_response())
}

/// Delete a queue
///
/// Deletes the queue and the delivery state of its records. Its topics, including the dead-letter topic, are kept.
#[utoipa::path(
    delete, path = "/v1/queues/{queue}", operation_id = "deleteQueue", tag = "queues", params(QueuePath),
    responses((status = 204, description = "The queue is deleted"))
)]
async fn delete_queue(state: ApiState, path: QueuePath, _: Query<NoParameters>) -> Result<StatusCode, ApiError> {
    state.gateway()?.delete_queue(&path.queue).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Stop pushing
///
/// Removes a queue's push endpoint and signing secret. Workers can still receive the queue's records.
#[utoipa::path(
    delete, path = "/v1/queues/{queue}/push", operation_id = "deletePush", tag = "queues", params(QueuePath),
    responses((status = 204, description = "The queue has no endpoint"))
)]
async fn delete_push(state: ApiState, path: QueuePath, _: Query<NoParameters>) -> Result<StatusCode, ApiError> {
    state.gateway()?.alter_queue(&path.queue, &QueueChange { push: Some(None), ..QueueChange::default() }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Rotate the signing secret
///
/// Generates a new secret for signing the queue's webhook requests. Each replaced secret also signs the requests for
/// another 24 hours. At most 16 secrets can be valid at a time. To import a secret instead, set `signing_secret` in
/// `alterQueue`.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/push/secret", operation_id = "rotatePushSecret", tag = "queues", params(QueuePath),
    responses((status = 200, description = "The new secret", body = SigningSecret))
)]
async fn rotate_push_secret(state: ApiState, path: QueuePath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let key = state.gateway()?.rotate_signing_key(&path.queue).await?;
    Ok(JsonBody(SigningSecret { signing_secret: secret_text(&key) }).into_response())
}

/// Test the endpoint
///
/// Makes this node send one signed test request to the queue's webhook endpoint. The request has the type
/// `tidegate.test` and contains no records.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/push/test", operation_id = "testPush", tag = "queues", params(QueuePath),
    responses((status = 200, description = "The endpoint's response, or why there was none", body = PushResult))
)]
async fn test_push(state: ApiState, path: QueuePath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    gateway.authorize(Operation::AlterConfigs, Resource::group(path.queue.as_str()))?;
    let attempt = push::send_test(&state, &*gateway.queue(&path.queue)?).await?;
    Ok(JsonBody(PushResult::from(attempt)).into_response())
}

/// Validates a request to change a queue's settings. The host name of a push (webhook) URL is resolved only if the
/// caller has permission to set that URL.
async fn read_change(state: &ApiState, name: &GroupId, request: QueueSettingsRequest) -> Result<QueueChange, ApiError> {
    let change = request.into_change()?;
    if let Some(Some(endpoint)) = &change.push {
        state.gateway()?.authorize(Operation::AlterConfigs, Resource::group(name.as_str()))?;
        push::check_url(state, &endpoint.url).await?;
    }
    Ok(change)
}

fn changed(caller: &Gateway, ChangedQueue { queue, is_new, new_key }: ChangedQueue) -> Response {
    let mut detail = QueueDetail::new(caller, &queue, None);
    detail.signing_secret = new_key.as_ref().map(secret_text);
    (if is_new { StatusCode::CREATED } else { StatusCode::OK }, JsonBody(detail)).into_response()
}
