//! The headers of the Durable Streams protocol, and their descriptions in the OpenAPI document.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use serde::Deserialize;
use tidegate_types::StreamOffset;
use utoipa::{IntoParams, IntoResponses, ToSchema};

use crate::records::schemas::RawBytes;

pub(super) const PRODUCER_ID: HeaderName = HeaderName::from_static("producer-id");
pub(super) const PRODUCER_SEQ: HeaderName = HeaderName::from_static("producer-seq");
pub(super) const STREAM_CLOSED: HeaderName = HeaderName::from_static("stream-closed");
pub(super) const STREAM_CURSOR: HeaderName = HeaderName::from_static("stream-cursor");
pub(super) const STREAM_DATA_ENCODING: HeaderName = HeaderName::from_static("stream-sse-data-encoding");
pub(super) const STREAM_EXPIRES_AT: HeaderName = HeaderName::from_static("stream-expires-at");
pub(super) const STREAM_NEXT_OFFSET: HeaderName = HeaderName::from_static("stream-next-offset");
pub(super) const STREAM_SEQ: HeaderName = HeaderName::from_static("stream-seq");
pub(super) const STREAM_TTL: HeaderName = HeaderName::from_static("stream-ttl");
pub(super) const STREAM_UP_TO_DATE: HeaderName = HeaderName::from_static("stream-up-to-date");

pub(super) const TRUE: HeaderValue = HeaderValue::from_static("true");

/// Inserts a header, unless its value has characters that a header cannot have.
pub(super) fn put(headers: &mut HeaderMap, name: HeaderName, value: impl TryInto<HeaderValue>) {
    if let Ok(value) = value.try_into() {
        headers.insert(name, value);
    }
}

/// The headers that tell where a response ends in its stream.
pub(super) fn position(next: Option<StreamOffset>, is_closed: bool) -> HeaderMap {
    // The middleware adds its own.
    let mut headers = HeaderMap::with_capacity(12);
    next.into_iter().for_each(|next| put(&mut headers, STREAM_NEXT_OFFSET, next.to_string()));
    if is_closed {
        headers.insert(STREAM_CLOSED, TRUE);
    }
    headers
}

#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[expect(dead_code, reason = "it is a schema")]
pub(super) struct NameParameter {
    /// The stream's name: 1 to 768 bytes of UTF-8 without control characters. Slashes need not be percent-encoded.
    #[param(min_length = 1, example = "chat-42")]
    name: String,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "it is a schema")]
pub(super) struct CreateParameters {
    /// The stream expires once it has been neither read nor written for this many seconds.
    #[param(rename = "Stream-TTL", required = false, nullable = false, maximum = 9_007_199_254_740_991_i64)]
    ttl: Option<u64>,
    /// The stream expires at this time (RFC 3339). Cannot be combined with `Stream-TTL`.
    // openapi-python-client 0.29.1 omits an operation that has a header of the format `date-time`.
    #[param(rename = "Stream-Expires-At", required = false, nullable = false)]
    expires_at: Option<String>,
    /// With `true`, the body is the stream's whole content. Other values are ignored.
    #[param(rename = "Stream-Closed", required = false, nullable = false)]
    closed: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "it is a schema")]
pub(super) struct AppendParameters {
    /// With `true`, the stream is closed after the body, which may then be empty. Other values are ignored.
    #[param(rename = "Stream-Closed", required = false, nullable = false)]
    closed: Option<String>,
    /// The request is written only if this text is greater than the stream's last one, compared byte by byte.
    #[param(rename = "Stream-Seq", required = false, nullable = false, min_length = 1, max_length = 255)]
    seq: Option<String>,
    /// The id of an idempotent producer, within this stream. Send all three producer headers or none.
    #[param(rename = "Producer-Id", required = false, nullable = false, min_length = 1, max_length = 255)]
    producer_id: Option<String>,
    /// The producer's epoch. A higher epoch fences all lower ones.
    #[param(rename = "Producer-Epoch", required = false, nullable = false, maximum = 9_007_199_254_740_991_i64)]
    producer_epoch: Option<u64>,
    /// The number of the request within its epoch, counted from 0.
    #[param(rename = "Producer-Seq", required = false, nullable = false, maximum = 9_007_199_254_740_991_i64)]
    producer_seq: Option<u64>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
enum LiveMode {
    LongPoll,
    Sse,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "it is a schema")]
pub(super) struct ReadParameters {
    /// Where to start: `-1` (default) for the beginning, `now` for the end, or a `Stream-Next-Offset`.
    #[param(nullable = false, pattern = "^(-1|now|[0-9a-f]{32})$")]
    offset: Option<String>,
    /// `long-poll` waits up to 20 s for messages. `sse` sends them as server-sent events for up to 60 s. Both need
    /// `offset`.
    #[param(nullable = false, inline)]
    live: Option<LiveMode>,
    /// The last `Stream-Cursor`. It only makes each URL of a live reader distinct, for caches.
    #[param(nullable = false)]
    cursor: Option<String>,
}

#[derive(IntoResponses)]
#[expect(dead_code, reason = "it is a schema")]
pub(super) enum CreateResponses {
    /// The stream is created
    #[response(status = 201, headers(
        ("Location" = String, description = "The stream's URL"),
        ("Stream-Next-Offset" = String, description = "The stream's end"),
        ("Stream-Closed" = bool, description = "Present if the stream is closed"),
    ))]
    Created,
    /// An equal stream exists. The body was not written
    #[response(status = 200, headers(
        ("Stream-Next-Offset" = String, description = "The stream's end"),
        ("Stream-Closed" = bool, description = "Present if the stream is closed"),
    ))]
    Exists,
}

#[derive(IntoResponses)]
#[expect(dead_code, reason = "it is a schema")]
pub(super) enum AppendResponses {
    /// A producer's messages are written
    #[response(status = 200, headers(
        ("Stream-Next-Offset" = String, description = "The position after the messages"),
        ("Stream-Closed" = bool, description = "Present if the stream is closed"),
        ("Producer-Epoch" = u64, description = "The producer's epoch"),
        ("Producer-Seq" = u64, description = "The producer's last sequence"),
    ))]
    Produced,
    /// The request is written, or is a producer's duplicate
    #[response(status = 204, headers(
        ("Stream-Next-Offset" = String, description = "The position after the messages; for a duplicate, the stream's end"),
        ("Stream-Closed" = bool, description = "Present if the stream is closed"),
        ("Producer-Epoch" = u64, description = "The producer's epoch"),
        ("Producer-Seq" = u64, description = "The producer's last sequence"),
    ))]
    Written,
}

#[derive(IntoResponses)]
#[expect(dead_code, reason = "it is a schema")]
pub(super) enum ReadResponses {
    /// The messages, with the stream's content type: a JSON array, or their bytes. With `live=sse`, the events
    #[response(status = 200, content_type = "*/*", headers(
        ("Stream-Next-Offset" = String, description = "The `offset` of the next request"),
        ("Stream-Up-To-Date" = bool, description = "Present if the stream has no further messages now"),
        ("Stream-Closed" = bool, description = "Present if the stream will never have further messages"),
        ("Stream-Cursor" = String, description = "The `cursor` of the next long poll"),
        ("Stream-SSE-Data-Encoding" = String, description = "`base64` if the events carry the bytes in that encoding"),
        ("ETag" = String, description = "Identifies this page"),
    ))]
    Page(RawBytes),
    /// A long poll has found no messages
    #[response(status = 204, headers(
        ("Stream-Next-Offset" = String, description = "The `offset` of the next request"),
        ("Stream-Up-To-Date" = bool, description = "Present if the stream has no further messages now"),
        ("Stream-Closed" = bool, description = "Present if the stream will never have further messages"),
        ("Stream-Cursor" = String, description = "The `cursor` of the next long poll"),
    ))]
    Empty,
    /// The page matches `If-None-Match`
    #[response(status = 304)]
    NotModified,
}
