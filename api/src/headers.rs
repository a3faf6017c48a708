//! Names of headers and media types that several modules use.

use axum::http::{HeaderMap, HeaderName, HeaderValue};

/// The media type of problems.
pub const PROBLEM_JSON: &str = "application/problem+json";
/// The media type of server-sent events.
pub(crate) const EVENT_STREAM: &str = "text/event-stream";
/// The media type of stored batches.
pub(crate) const BATCHES: &str = "application/vnd.tidegate.batches";
/// The media type of a poll's answer with stored batches.
pub(crate) const POLLED_BATCHES: &str = "application/vnd.tidegate.polled-batches";

/// The request's id, in requests and responses.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("request-id");
/// The epoch of a producer: in a request its own, with `producer-fenced` the current one.
pub(crate) const PRODUCER_EPOCH: HeaderName = HeaderName::from_static("producer-epoch");
/// With `sequence-gap`: the sequence that the partition expects.
pub(crate) const PRODUCER_EXPECTED_SEQ: HeaderName = HeaderName::from_static("producer-expected-seq");
/// With `sequence-gap`: the sequence that was sent.
pub(crate) const PRODUCER_RECEIVED_SEQ: HeaderName = HeaderName::from_static("producer-received-seq");

/// Whether `headers` has one of `names`. A lookup hashes its name, so one pass is cheaper for names that most requests
/// do not have.
pub(crate) fn has_any(headers: &HeaderMap, names: &[HeaderName]) -> bool {
    headers.keys().any(|name| names.contains(name))
}

/// A number as the value of a header. This allocates once, and `HeaderValue::from` twice.
pub(crate) fn number_value(number: impl itoa::Integer + Into<HeaderValue>) -> HeaderValue {
    HeaderValue::from_str(itoa::Buffer::new().format(number)).unwrap_or_else(|_| number.into())
}
