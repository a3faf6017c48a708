//! The routes of the Durable Streams protocol. `/v1/stream/{name}` is `/v1/topics/streams/streams/{name}`, except that
//! its first PUT creates that topic.

mod events;
mod headers;
mod page;
mod read;
mod request;
mod write;

use axum::extract::Request;
use axum::response::Response;
use axum::routing::get;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::headers::{
    AppendParameters, AppendResponses, CreateParameters, CreateResponses, NameParameter, ReadParameters, ReadResponses,
};
pub(super) use self::request::DEFAULT_PREFIX;
pub(super) use self::write::append;
use crate::error::ApiError;
use crate::operation_list::FURTHER_SEGMENTS;
use crate::records::schemas::RawBytes;
use crate::request::TopicPath;
use crate::state::ApiState;

pub(super) const DEFAULT_TEMPLATE: &str = "/v1/stream/{name}";

pub(super) fn router() -> OpenApiRouter<ApiState> {
    let handlers = || get(read_stream).put(create_stream).post(append_to_stream).delete(delete_stream);
    OpenApiRouter::new()
        .routes(routes!(create_stream, append_to_stream, read_stream, delete_stream))
        .routes(routes!(create_topic_stream, append_to_topic_stream, read_topic_stream, delete_topic_stream))
        .route(&format!("{DEFAULT_TEMPLATE}{FURTHER_SEGMENTS}"), handlers())
        .route(&format!("/v1/topics/{{topic}}/streams/{{name}}{FURTHER_SEGMENTS}"), handlers())
}

/// Create a stream
///
/// Creates the stream with the request's `Content-Type`, and writes the body as its first messages. If the stream
/// exists with the same type, expiry and closure, nothing is written; otherwise the response is 409 `stream-conflict`.
/// The first request creates the topic `streams`, if its caller may.
#[utoipa::path(
    put, path = "/v1/stream/{name}", operation_id = "createStream", tag = "streams",
    params(NameParameter, CreateParameters),
    request_body(content = RawBytes, content_type = "application/octet-stream", description = "The messages, in any content type"),
    responses(CreateResponses)
)]
async fn create_stream(state: ApiState, request: Request) -> Result<Response, ApiError> {
    Box::pin(write::create(state, request)).await
}

/// Append to a stream
///
/// Appends the body, closes the stream, or does both at once. In a stream of `application/json`, each element of an
/// array is a message of its own. The response is sent when the write has the topic's durability, as with `acks=all`.
#[utoipa::path(
    post, path = "/v1/stream/{name}", operation_id = "appendToStream", tag = "streams",
    params(NameParameter, AppendParameters),
    request_body(content = RawBytes, content_type = "application/octet-stream", description = "The messages, in any content type"),
    responses(AppendResponses)
)]
async fn append_to_stream(state: ApiState, request: Request) -> Result<Response, ApiError> {
    Box::pin(write::append(state, request)).await
}

/// Read a stream
///
/// Returns the messages after `offset`, about 1 MiB at a time, and renews the stream's TTL. An offset of another
/// stream, or of a deleted stream of this name, gets 410 `stream-offset-gone`. `HEAD` returns only the stream's
/// `Content-Type`, `Stream-Next-Offset`, `Stream-Closed`, and `Stream-TTL` or `Stream-Expires-At`, and renews nothing.
#[utoipa::path(
    get,
    path = "/v1/stream/{name}",
    operation_id = "readStream",
    tag = "streams",
    params(NameParameter, ReadParameters),
    responses(ReadResponses)
)]
async fn read_stream(state: ApiState, request: Request) -> Result<Response, ApiError> {
    Box::pin(read::read(state, request)).await
}

/// Delete a stream
///
/// Hides the stream at once. Its records leave the topic within `max.compaction.lag.ms`.
#[utoipa::path(
    delete, path = "/v1/stream/{name}", operation_id = "deleteStream", tag = "streams",
    params(NameParameter),
    responses((status = 204, description = "The stream is deleted"))
)]
async fn delete_stream(state: ApiState, request: Request) -> Result<Response, ApiError> {
    Box::pin(write::delete(state, request)).await
}

/// Create a stream in a topic
///
/// As `createStream`, in an existing topic with `key.index=streams`.
#[utoipa::path(
    put, path = "/v1/topics/{topic}/streams/{name}", operation_id = "createTopicStream", tag = "streams",
    params(TopicPath, NameParameter, CreateParameters),
    request_body(content = RawBytes, content_type = "application/octet-stream", description = "The messages, in any content type"),
    responses(CreateResponses)
)]
async fn create_topic_stream(state: ApiState, request: Request) -> Result<Response, ApiError> {
    Box::pin(write::create(state, request)).await
}

/// Append to a stream in a topic
///
/// As `appendToStream`, in an existing topic with `key.index=streams`.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/streams/{name}", operation_id = "appendToTopicStream", tag = "streams",
    params(TopicPath, NameParameter, AppendParameters),
    request_body(content = RawBytes, content_type = "application/octet-stream", description = "The messages, in any content type"),
    responses(AppendResponses)
)]
async fn append_to_topic_stream(state: ApiState, request: Request) -> Result<Response, ApiError> {
    Box::pin(write::append(state, request)).await
}

/// Read a stream in a topic
///
/// As `readStream`, in an existing topic with `key.index=streams`.
#[utoipa::path(
    get,
    path = "/v1/topics/{topic}/streams/{name}",
    operation_id = "readTopicStream",
    tag = "streams",
    params(TopicPath, NameParameter, ReadParameters),
    responses(ReadResponses)
)]
async fn read_topic_stream(state: ApiState, request: Request) -> Result<Response, ApiError> {
    Box::pin(read::read(state, request)).await
}

/// Delete a stream in a topic
///
/// As `deleteStream`, in an existing topic with `key.index=streams`.
#[utoipa::path(
    delete, path = "/v1/topics/{topic}/streams/{name}", operation_id = "deleteTopicStream", tag = "streams",
    params(TopicPath, NameParameter),
    responses((status = 204, description = "The stream is deleted"))
)]
async fn delete_topic_stream(state: ApiState, request: Request) -> Result<Response, ApiError> {
    Box::pin(write::delete(state, request)).await
}
