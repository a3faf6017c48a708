//! Reads streams: their metadata, a page of their messages, or a long poll.

use std::time::Duration;

use axum::extract::Request;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::Response;
use tidegate_cluster::{Gateway, StreamPage, StreamStart};
use tidegate_model::streams::{ContentType, Lifetime, StreamState};
use tokio::time::Instant;

use super::events;
use super::headers::{STREAM_CURSOR, STREAM_EXPIRES_AT, STREAM_TTL, STREAM_UP_TO_DATE, TRUE, position, put};
use super::page::{body_of, cursor_after};
use super::request::{self, Live, ReadQuery};
use super::write::{problem, respond};
use crate::error::ApiError;
use crate::headers::number_value;
use crate::records::write_value::SANDBOX;
use crate::request::etag_matches;
use crate::response::counted_body;
use crate::routes::read::fetch::NO_STORE;
use crate::state::ApiState;

/// How long a long poll waits. The protocol's Python client gives up after 30 s.
const LONG_POLL: Duration = Duration::from_secs(20);

pub(super) async fn read(state: ApiState, request: Request) -> Result<Response, ApiError> {
    let (head, _) = request.into_parts();
    let path = head.uri.path();
    let address = request::address(path)?;
    let gateway = state.gateway()?;
    if head.method == Method::HEAD {
        let stream = gateway.describe_stream(&address).await.map_err(|error| problem(error, path))?;
        return Ok(respond(StatusCode::OK, metadata(&stream)));
    }

    let query = ReadQuery::parse(head.uri.query().unwrap_or_default())?;
    let long_poll = LONG_POLL.min(Duration::from_millis(state.limits().max_wait_ms));
    let deadline = Instant::now() + if query.live == Some(Live::LongPoll) { long_poll } else { Duration::ZERO };
    let opened = gateway.open_stream(address, query.start, query.live.is_some()).await;
    let mut reader = opened.map_err(|error| problem(error, path))?;
    let page = reader.next(deadline).await.map_err(|error| problem(error, path))?;

    if query.live == Some(Live::Events) {
        return events::respond(gateway, reader, &page, query.cursor, head.version);
    }
    page_response(gateway, &page, &reader.state().content_type, query, &head.headers)
}

fn metadata(stream: &StreamState) -> HeaderMap {
    let mut headers = position(Some(stream.end), stream.is_closed);
    put(&mut headers, CONTENT_TYPE, &stream.content_type.0);
    headers.insert(CACHE_CONTROL, NO_STORE);
    match stream.lifetime {
        Some(Lifetime::TtlMs(ttl_ms)) => _ = headers.insert(STREAM_TTL, number_value(ttl_ms / 1_000)),
        Some(Lifetime::At(deadline)) => {
            let time = jiff::Timestamp::from_millisecond(deadline.millis()).unwrap_or(jiff::Timestamp::MAX);
            put(&mut headers, STREAM_EXPIRES_AT, format!("{time:.3}"));
        }
        None => {}
    }
    headers
}

fn page_response(
    gateway: &Gateway,
    page: &StreamPage,
    content_type: &ContentType,
    query: ReadQuery,
    request: &HeaderMap,
) -> Result<Response, ApiError> {
    let mut headers = position(Some(page.next), page.is_closed);
    headers.insert(CACHE_CONTROL, NO_STORE);
    if page.is_up_to_date {
        headers.insert(STREAM_UP_TO_DATE, TRUE);
    }
    if query.live.is_some() && !page.is_closed {
        headers.insert(STREAM_CURSOR, number_value(cursor_after(query.cursor, gateway.now())));
    }
    if query.live.is_some() && page.messages.is_empty() {
        return Ok(respond(StatusCode::NO_CONTENT, headers));
    }

    // The URL has the page's start. A cache must revalidate, because it would otherwise outlive a deletion.
    if query.start != StreamStart::End {
        let flags = u8::from(page.is_up_to_date) + u8::from(page.is_closed);
        put(&mut headers, ETAG, format!("\"{}-{}-{flags}\"", page.next, page.messages.len()));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
    }
    if headers.get(ETAG).is_some_and(|tag| etag_matches(request, tag)) {
        return Ok(respond(StatusCode::NOT_MODIFIED, headers));
    }

    // A stream can be HTML or a script, and the console has the same origin.
    headers.insert(CONTENT_SECURITY_POLICY, SANDBOX);
    put(&mut headers, CONTENT_TYPE, &content_type.0);
    let permit = gateway.response_memory().admit(page.messages.encoded().len())?;
    Ok(counted_body::response(headers, body_of(&page.messages, content_type.encoding()), permit))
}
