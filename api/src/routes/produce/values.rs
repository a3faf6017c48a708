//! The route that produces plain events as log shippers send them: each JSON value or line of text becomes a record.
//!
//! | media type | the body is |
//! |---|---|
//! | JSON | values one after the other; the elements of an array are records |
//! | JSON lines, under any of its names | values one after the other; an array is one record |
//! | `text/plain` | lines of text |
//! | none, or a client's default | JSON if it starts like JSON ([`JsonStart`]), else lines of text |
//!
//! With `key` or `timestamp`, a text body is parsed as JSON too. JSON bodies, bodies of known length, and requests with
//! an idempotency key or `expected_offset` are fully validated before any record is written. Other bodies are written
//! line by line as they arrive.

use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use serde::Deserialize;
use tidegate_cluster::{Error, ProduceOptions};
use tidegate_types::{ErrorCode, PartitionIndex};
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::line_form::LineForm;
use super::raw::{ProduceRawQuery, produce_body};
use super::write_lines::{LineStream, read_lines, write_lines};
use super::write_values::{BodyLayout, ValueBody, write_values};
use crate::error::ApiError;
use crate::produce::idempotency_headers::{KeyHeader, RequestTarget, read_identity};
use crate::produce::response::StreamResponse;
use crate::produce::submit::{AckOptions, AcksName, read_condition};
use crate::records::event_fields::EventFields;
use crate::records::kept_headers::KeptHeaders;
use crate::records::schemas::RawBytes;
use crate::request::{
    BodyLines, BodyMemory, JsonStart, Query, TopicPath, content_type, is_json, is_json_lines, read_body,
    require_partition, without_bom,
};
use crate::state::ApiState;

const SUPPORTED: [&str; 3] = ["application/json", "application/x-ndjson", "text/plain"];

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(produce_values))
}

/// The query parameters of `produceValues`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct ProduceValuesQuery {
    /// A JSON pointer (RFC 6901) to the key in each value, such as `/user/id`. The key is the text of a string, or the
    /// JSON of a number or boolean. A value without this field, or with `null`, has no key.
    #[param(nullable = false, pattern = "^/")]
    key: Option<String>,
    /// A JSON pointer to the timestamp in each value, such as `/time`: seconds or milliseconds since 1970-01-01 UTC, or
    /// ISO 8601 with a time zone. Numbers below 100000000000 are seconds. A value without this field, or with `null` or
    /// an empty text, gets the current time.
    #[param(nullable = false, pattern = "^/")]
    timestamp: Option<String>,
    /// The partition of all records. If it is absent, the keys determine the partitions.
    #[param(nullable = false)]
    partition: Option<u32>,
    /// A comma-separated list of request headers to store as headers of each record, such as
    /// `X-Syslog-Host,X-Syslog-Program`. Names are stored in lower case. Headers missing from the request are skipped.
    #[param(nullable = false)]
    keep_headers: Option<String>,
    /// When to respond: `all` (default) once the records have the topic's configured durability, `leader` once the
    /// leader has written them, `none` immediately.
    #[param(inline, nullable = false)]
    acks: Option<AcksName>,
    /// Maximum time to wait for the acknowledgement, in ms.
    #[param(nullable = false, minimum = 1, maximum = 120_000, default = 30_000)]
    timeout_ms: Option<u64>,
    /// Makes the write conditional on the partition ending at this offset, as in `produceToPartition`. The request must
    /// name a partition.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    expected_offset: Option<u64>,
}

/// Produce plain events
///
/// Stores each JSON value in the body, byte for byte, as the value of a record, so log shippers need no template. The
/// body can be a single value, an array of values, or a sequence of values. With an NDJSON content type, an array is
/// one record. With `Content-Type: text/plain`, each line is the text of a record. Without a content type, the body is
/// JSON if it starts like a JSON object or a list of objects, and text otherwise. CloudEvents are handled as in
/// `produceRaw`.
///
/// A JSON body is validated in full before it is written, so a 4xx response means that nothing was written. The same
/// holds for any request with a `Content-Length`, an `Idempotency-Key` or an `expected_offset`. Other bodies are
/// written line by line as they arrive, as in `produceStream`. Retries with the same `Idempotency-Key` create no
/// duplicates.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/values", operation_id = "produceValues", tag = "records",
    params(TopicPath, ProduceValuesQuery, KeyHeader),
    request_body(content = RawBytes, content_type = "application/x-ndjson", description = "JSON values, or lines of text"),
    responses(
        (status = 200, description = "All records are written", body = StreamResponse),
        (status = 202, description = "With `acks=none`: the records are accepted, but can still fail to be written", body = StreamResponse),
    )
)]
async fn produce_values(
    state: ApiState,
    path: TopicPath,
    Query(query): Query<ProduceValuesQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let waiting = AckOptions::new(query.acks, query.timeout_ms, state.limits())?;
    let fields = EventFields::new(query.key, query.timestamp)?;
    if is_cloud_event(request.headers()) {
        if !fields.is_empty() {
            return Err(ApiError::malformed_parameter("key", "the key of a CloudEvent is its attribute partitionkey"));
        }
        let ProduceValuesQuery { partition, keep_headers, acks, timeout_ms, expected_offset, .. } = query;
        let query =
            ProduceRawQuery { partition, keep_headers, acks, timeout_ms, expected_offset, ..Default::default() };
        let (parts, body) = request.into_parts();
        return produce_body(&state, path.topic.as_str(), &query, parts.headers, body).await;
    }
    let topic = state.gateway()?.topic(path.topic.as_str())?;
    let partition = query.partition.map(PartitionIndex::new);
    partition.map_or(Ok(()), |partition| require_partition(&topic, partition))?;
    let (parts, body) = request.into_parts();
    let fields = fields.keeping(&KeptHeaders::parse(query.keep_headers.as_deref())?, &parts.headers);
    let identity = read_identity(&parts.headers, RequestTarget::Topic, waiting.acks)?;
    let stated = stated_layout(&parts.headers)?;
    let expected_offset = read_condition(query.expected_offset, waiting.acks, '?')?;
    let options = ProduceOptions { identity, partition, expected_offset, ..waiting.options() };
    match read(&state, &parts, body, stated, &fields, &options).await? {
        ReceivedBody::Whole(layout, text, _permit) => {
            write_values(&state, &topic, options, waiting, ValueBody { text, layout, fields }).await
        }
        ReceivedBody::Lines(layout, lines) => {
            let form = if layout == BodyLayout::Text { LineForm::Text(fields) } else { LineForm::Value(fields) };
            write_lines(state, &parts, *lines, LineStream { topic, options, waiting, form }).await
        }
    }
}

/// Whether the request contains CloudEvents, in any mode of their HTTP binding.
fn is_cloud_event(headers: &HeaderMap) -> bool {
    const MEDIA_TYPES: &[u8] = b"application/cloudevents";
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.as_bytes().get(..MEDIA_TYPES.len()));
    headers.contains_key("ce-specversion") || content_type.is_some_and(|start| start.eq_ignore_ascii_case(MEDIA_TYPES))
}

/// A produce request's body, either fully received or still streaming.
enum ReceivedBody {
    /// The whole body has arrived.
    Whole(BodyLayout, Bytes, BodyMemory),
    /// The body's lines are still arriving.
    Lines(BodyLayout, Box<BodyLines>),
}

/// Either reads the whole body into memory, or returns a reader that yields its lines as they arrive. The whole body is
/// read if it is declared as JSON, if it has no declared layout and starts like a JSON array, or if the request has a
/// `Content-Length`, an idempotency key or `expected_offset`.
async fn read(
    state: &ApiState,
    parts: &Parts,
    body: Body,
    stated: Option<BodyLayout>,
    fields: &EventFields,
    options: &ProduceOptions,
) -> Result<ReceivedBody, ApiError> {
    // Only JSON has keys and timestamps.
    let stated = if stated == Some(BodyLayout::Text) && !fields.is_empty() { None } else { stated };
    let layout = |is_json: bool| match stated {
        Some(layout) => layout,
        None if is_json || !fields.is_empty() => BodyLayout::Json,
        None => BodyLayout::Text,
    };
    // With an idempotency key, the result must not depend on `Content-Length`, which a proxy may add or remove. A
    // conditional write must be a single append.
    let is_one_piece = !options.identity.is_none() || options.expected_offset.is_some();
    if stated == Some(BodyLayout::Json) || is_one_piece || parts.headers.contains_key(CONTENT_LENGTH) {
        let (text, permit) = read_body(state, &parts.headers, body).await.map_err(|error| match error.code() {
            ErrorCode::BodyTooLarge if stated != Some(BodyLayout::Json) && !is_one_piece => error
                .adding("lines are written as they arrive, without such a limit, if the request has no Content-Length (curl -X POST -T -)"),
            _ => error,
        })?;
        let text = text.slice_ref(without_bom(&text));
        return Ok(ReceivedBody::Whole(layout(matches!(JsonStart::of(&text), JsonStart::Json(_))), text, permit));
    }
    let mut lines = read_lines(state, parts, body, options)?;
    if stated.is_some() {
        return Ok(ReceivedBody::Lines(layout(false), Box::new(lines)));
    }
    let gateway = state.gateway()?;
    let first = tokio::select! {
        first = lines.json_start() => first?,
        () = gateway.until_draining() => return Err(Error::Draining.into()),
    };
    if first == Some(b'[') {
        let (text, permit) = lines.rest().await?;
        return Ok(ReceivedBody::Whole(BodyLayout::Json, text.slice_ref(without_bom(&text)), permit));
    }
    Ok(ReceivedBody::Lines(layout(first.is_some()), Box::new(lines)))
}

/// The body's layout according to its media type; `None` if the type does not specify one.
fn stated_layout(headers: &HeaderMap) -> Result<Option<BodyLayout>, ApiError> {
    let Some(essence) = content_type(headers)? else { return Ok(None) };
    match essence.as_str() {
        "text/plain" => Ok(Some(BodyLayout::Text)),
        "application/octet-stream" => Ok(None),
        "text/json" | "application/x-json" | "application/json-seq" => Ok(Some(BodyLayout::Json)),
        essence if is_json_lines(essence) => Ok(Some(BodyLayout::JsonLines)),
        essence if is_json(essence) || essence.ends_with("+json-seq") => Ok(Some(BodyLayout::Json)),
        _ => {
            let detail = format!("this path accepts {}", SUPPORTED.join(", "));
            Err(ApiError::new(ErrorCode::UnsupportedMediaType, detail).with("supported", SUPPORTED.to_vec()))
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    /// Media types that programs send for JSON, lines of JSON and text are known by all their names. Other types are
    /// refused.
    #[test]
    fn media_types_are_known() {
        let layout =
            |value: &str| stated_layout(&HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_str(value).unwrap())]));
        for (expected, values) in [
            (
                Some(BodyLayout::Json),
                &["application/json", "Application/JSON; charset=utf-8", "text/json", "application/vnd.api+json"][..],
            ),
            (Some(BodyLayout::Json), &["application/json-seq", "application/geo+json-seq"]),
            (
                Some(BodyLayout::JsonLines),
                &["application/x-ndjson", "application/jsonl", "application/x-json-stream", "application/stream+json"],
            ),
            (Some(BodyLayout::JsonLines), &["application/jsonlines", "text/x-ndjson"]),
            (Some(BodyLayout::Text), &["text/plain", "text/plain;charset=UTF-8"]),
            (None, &["application/x-www-form-urlencoded", "application/octet-stream", ""]),
        ] {
            for value in values {
                assert_eq!(layout(value).unwrap(), expected, "{value}");
            }
        }
        for other in
            ["text/csv", "application/msgpack", "multipart/form-data; boundary=x", "text/plain; charset=latin1"]
        {
            assert_eq!(layout(other).unwrap_err().code(), ErrorCode::UnsupportedMediaType, "{other}");
        }
    }
}
