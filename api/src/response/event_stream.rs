//! The head of a live stream, and the response to a client of server-sent events that should connect again.

use axum::extract::Request;
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, VARY};
use axum::http::{HeaderName, Method};
use axum::response::{IntoResponse, Response};

use crate::error::ApiError;
use crate::headers::EVENT_STREAM;

/// How long a client waits before it connects again, at least.
pub(crate) const RETRY_MS: u64 = 1_000;

/// The headers of server-sent events, or of lines of JSON.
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

/// What such a client gets in place of a retryable error. After any status but 200, an `EventSource` never connects
/// again (HTML Standard, "Server-sent events"). The comment names the error for people.
pub(crate) fn reconnect_later(error: &ApiError) -> Response {
    let wait_ms = error.extras().get("retry_after_ms").and_then(serde_json::Value::as_u64).unwrap_or(0).max(RETRY_MS);
    (head(true), format!("retry: {wait_ms}\n: {}\n\n", error.code().as_str())).into_response()
}
