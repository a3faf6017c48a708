//! The response headers of live streams, and the response that makes a server-sent events client reconnect.

use axum::extract::Request;
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, VARY};
use axum::http::{HeaderName, Method};
use axum::response::{IntoResponse, Response};

use crate::error::ApiError;
use crate::headers::EVENT_STREAM;

/// The minimum time that a client waits before reconnecting.
pub(crate) const RETRY_MS: u64 = 1_000;

/// The response headers for server-sent events or NDJSON.
pub(crate) fn head(is_event: bool) -> [(HeaderName, &'static str); 4] {
    [
        (CONTENT_TYPE, if is_event { EVENT_STREAM } else { "application/x-ndjson" }),
        (CACHE_CONTROL, "no-store, no-transform"),
        (VARY, "accept"),
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ]
}

/// Whether a request is from a client of server-sent events. `template` is the path of its route.
pub(crate) fn is_from_event_source(request: &Request, template: Option<&str>) -> bool {
    let accepts_events =
        || request.headers().get_all(ACCEPT).iter().any(|it| it.to_str().is_ok_and(|it| it.contains(EVENT_STREAM)));
    template == Some("/v1/topics/{topic}/stream") && request.method() == Method::GET && accepts_events()
}

/// The response that a server-sent events client gets instead of a retryable error. Its status is 200, because an
/// `EventSource` never reconnects after any other status (HTML Standard, "Server-sent events"). A comment line names
/// the error for human readers.
pub(crate) fn reconnect_later(error: &ApiError) -> Response {
    let wait_ms = error.extras().get("retry_after_ms").and_then(serde_json::Value::as_u64).unwrap_or(0).max(RETRY_MS);
    (head(true), format!("retry: {wait_ms}\n: {}\n\n", error.code().as_str())).into_response()
}
