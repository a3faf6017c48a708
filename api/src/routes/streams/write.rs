//! Creates, appends to, closes and deletes streams.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, HOST, LOCATION};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use tidegate_cluster::{Error, Gateway, StreamAddress, StreamError, Topic, Work};
use tidegate_listener::client::Client;
use tidegate_model::security::{AuditKind, AuditedCall, Operation};
use tidegate_model::streams::{Action, Messages, StreamReply};
use tidegate_model::tasks;
use tidegate_types::{BatchError, Encoding, ErrorCode};

use super::headers::{PRODUCER_SEQ, STREAM_CLOSED, STREAM_NEXT_OFFSET, TRUE, position, put};
use super::request::{self, DEFAULT_PREFIX};
use crate::error::ApiError;
use crate::headers::{PRODUCER_EPOCH, PRODUCER_EXPECTED_SEQ, PRODUCER_RECEIVED_SEQ, REQUEST_ID, number_value};
use crate::request::read_body;
use crate::state::ApiState;

/// Converts an error of the stream at `path`. Nobody has to create the default topic, so its absence is not reported.
pub(super) fn problem(error: Error, path: &str) -> ApiError {
    match error {
        Error::TopicNotFound(_) if path.starts_with(DEFAULT_PREFIX) => Error::from(StreamError::NotFound).into(),
        Error::Stream(StreamError::Closed { end }) => {
            let offset = end.to_string().try_into().expect("an offset has only digits and letters");
            ApiError::from(error).header(STREAM_CLOSED, TRUE).header(STREAM_NEXT_OFFSET, offset)
        }
        error => error.into(),
    }
}

pub(super) async fn create(state: ApiState, request: Request) -> Result<Response, ApiError> {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let address = request::address(path)?;
    let gateway = state.gateway()?;
    let found = match gateway.stream_topic(Operation::Write, &address) {
        Err(Error::TopicNotFound(_)) if path.starts_with(DEFAULT_PREFIX) => None,
        found => Some(found?),
    };
    let action = request::creation(&head.headers)?;
    let topic = match found {
        Some(topic) => topic,
        None => Box::pin(create_topic(&state, &address, &head)).await?,
    };

    let Action::Create { content_type, .. } = &action else { unreachable!("a PUT creates") };
    let content_type = content_type.clone();
    let (body, memory) = read_body(&state, &head.headers, body).await?;
    let messages = split(&state, &topic, body, content_type.encoding()).await?;
    drop(memory);
    let reply = gateway.write_stream(&address, action, messages).await.map_err(|error| problem(error, path))?;

    let mut headers = position(reply.end, reply.is_closed);
    put(&mut headers, CONTENT_TYPE, content_type.0);
    if reply.is_written {
        put(&mut headers, LOCATION, own_url(&head));
    }
    Ok(respond(if reply.is_written { StatusCode::CREATED } else { StatusCode::OK }, headers))
}

/// Creates the default topic with the caller's permissions. A task does that, so that the audit event is written even
/// if the client disconnects.
async fn create_topic(state: &ApiState, address: &StreamAddress, head: &Parts) -> Result<Arc<Topic>, ApiError> {
    let gateway = state.gateway()?.clone();
    let node = state.node()?.clone();
    let address = address.clone();
    let client = head.extensions.get::<Arc<Client>>().filter(|_| state.config().auth.is_some());
    let host = client.map(|client| client.address);
    let request_id = head.headers.get(REQUEST_ID).and_then(|id| id.to_str().ok()).unwrap_or_default().to_owned();

    let create = async move {
        if gateway.create_stream_topic(address.topic.clone()).await?
            && let Some(host) = host
        {
            let call = AuditedCall {
                operation: "createStream",
                path: &format!("/v1/topics/{}", address.topic),
                request_id: &request_id,
                host,
                caller: Some(&gateway.identity()),
                error: None,
                body: None,
                created: None,
            };
            node.audit(AuditKind::Change, &call);
        }
        gateway.stream_topic(Operation::Write, &address)
    };
    Ok(tasks::run(create).await.map_err(|error| ApiError::fault(ErrorCode::Internal, error))??)
}

/// The protocol's test suite requires an absolute URL.
fn own_url(head: &Parts) -> String {
    let host = head.uri.authority().map(|authority| authority.as_str());
    let Some(host) = host.or_else(|| head.headers.get(HOST)?.to_str().ok()) else { return head.uri.path().to_owned() };
    let is_secure = head.extensions.get::<Arc<Client>>().is_some_and(|client| client.is_tls)
        || head.headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
    format!("{}://{host}{}", if is_secure { "https" } else { "http" }, head.uri.path())
}

pub(crate) async fn append(state: ApiState, request: Request) -> Result<Response, ApiError> {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let address = request::address(path)?;
    let gateway = state.gateway()?;
    let topic = gateway.stream_topic(Operation::Write, &address).map_err(|error| problem(error, path))?;
    let mut action = request::append(&head.headers)?;
    let (body, memory) = read_body(&state, &head.headers, body).await?;

    let Action::Append { content_type, producer, closes, .. } = &mut action else { unreachable!("a POST appends") };
    let sent_seq = producer.as_ref().map(|producer| producer.position.seq);
    let mut messages = Messages::default();
    if !body.is_empty() {
        let missing = || ApiError::malformed_header("content-type", "a request with a body needs it");
        let stated = content_type.insert(request::content_type(&head.headers)?.ok_or_else(missing)?);
        messages = split(&state, &topic, body, stated.encoding()).await?;
    }
    // The gateway counts the messages from here on.
    drop(memory);
    let has_messages = !messages.is_empty();
    if !has_messages && (!*closes || content_type.is_some()) {
        return Err(ApiError::malformed_body("the body has no messages; to only close the stream, send no body"));
    }

    match gateway.write_stream(&address, action, messages).await {
        Ok(reply) => Ok(appended(reply, has_messages)),
        Err(error) => Err(with_sequence(problem(error, path), sent_seq)),
    }
}

fn appended(reply: StreamReply, has_messages: bool) -> Response {
    let mut headers = position(reply.end, reply.is_closed);
    let Some(producer) = reply.producer else { return respond(StatusCode::NO_CONTENT, headers) };
    headers.insert(PRODUCER_EPOCH, number_value(producer.epoch));
    headers.insert(PRODUCER_SEQ, number_value(producer.seq));
    respond(if reply.is_written && has_messages { StatusCode::OK } else { StatusCode::NO_CONTENT }, headers)
}

/// `IdempotentProducer` (@durable-streams/client 0.2.7) takes every 409 for a gap, and repeats the request without end
/// unless the response expects the sequence that was sent.
fn with_sequence(error: ApiError, sent_seq: Option<u64>) -> ApiError {
    match sent_seq.filter(|_| error.status() == StatusCode::CONFLICT && error.code() != ErrorCode::SequenceGap) {
        Some(seq) => error.header(PRODUCER_EXPECTED_SEQ, seq.into()).header(PRODUCER_RECEIVED_SEQ, seq.into()),
        None => error,
    }
}

pub(super) async fn delete(state: ApiState, request: Request) -> Result<Response, ApiError> {
    let uri = request.into_parts().0.uri;
    let address = request::address(uri.path())?;
    let deleted = state.gateway()?.write_stream(&address, Action::Delete, Messages::default()).await;
    deleted.map(|_| StatusCode::NO_CONTENT.into_response()).map_err(|error| problem(error, uri.path()))
}

async fn split(state: &ApiState, topic: &Topic, body: Bytes, encoding: Encoding) -> Result<Messages, ApiError> {
    let limit = topic.config.batch_bytes_max;
    if body.len() > limit {
        return Err(Error::from(BatchError::TooLarge { actual: body.len(), limit }).into());
    }

    let json_depth = state.limits().json_depth;
    let work = Work::Bytes(body.len());
    let split = move || request::messages(&body, encoding, json_depth);
    let gateway: &Gateway = state.gateway()?;
    if work.is_inline() { split() } else { Box::pin(gateway.compute(work, split)).await? }
}

pub(super) fn respond(status: StatusCode, headers: HeaderMap) -> Response {
    let mut response = status.into_response();
    *response.headers_mut() = headers;
    response
}
