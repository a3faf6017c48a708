//! Names of headers and media types that several modules use.

use axum::http::{HeaderMap, HeaderName, HeaderValue};

/// The media type of error responses (RFC 9457).
pub const PROBLEM_JSON: &str = "application/problem+json";
/// The media type of server-sent events.
pub(crate) const EVENT_STREAM: &str = "text/event-stream";
/// The media type of binary Kafka record batches, as they are stored in the log.
pub(crate) const BATCHES: &str = "application/vnd.tidegate.batches";
/// The media type of a poll response that contains stored batches.
pub(crate) const POLLED_BATCHES: &str = "application/vnd.tidegate.polled-batches";

/// The request's id, in requests and responses.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("request-id");
/// In a request, the producer's epoch. In a `producer-fenced` response, the current epoch.
pub(crate) const PRODUCER_EPOCH: HeaderName = HeaderName::from_static("producer-epoch");
/// In a `sequence-gap` error, the producer sequence that the partition expects.
pub(crate) const PRODUCER_EXPECTED_SEQ: HeaderName = HeaderName::from_static("producer-expected-seq");
/// In a `sequence-gap` error, the producer sequence that the client sent.
pub(crate) const PRODUCER_RECEIVED_SEQ: HeaderName = HeaderName::from_static("producer-received-seq");
/// The `Route` header. With `direct`, a node that does not lead the partition rejects the request instead of
/// forwarding it.
pub(crate) const ROUTE: HeaderName = HeaderName::from_static("route");

/// Whether a request has `Route: direct`.
pub(crate) fn is_direct(headers: &HeaderMap) -> bool {
    headers.get(ROUTE).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"direct"))
}

/// Whether `headers` contains any of `names`. This scans the headers once instead of looking up each name, because
/// every lookup has to hash the name. The scan is cheaper for headers that are usually absent.
pub(crate) fn has_any(headers: &HeaderMap, names: &[HeaderName]) -> bool {
    headers.keys().any(|name| names.contains(name))
}

/// Formats a number as a header value with one allocation, where `HeaderValue::from` needs two.
pub(crate) fn number_value(number: impl itoa::Integer + Into<HeaderValue>) -> HeaderValue {
    HeaderValue::from_str(itoa::Buffer::new().format(number)).unwrap_or_else(|_| number.into())
}
