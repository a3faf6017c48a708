//! The route that stores a request body unchanged: as one value, one CloudEvent, or a batch of CloudEvents.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::Response;
use serde::Deserialize;
use serde_json::json;
use tidegate_cluster::{Gateway, PendingProduce, ProduceOptions, ProduceResponse as Produced, Timing, Topic, Work};
use tidegate_types::Offset;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::records::finish;
use crate::error::ApiError;
use crate::produce::idempotency_headers::{KeyHeader, RequestTarget, read_identity};
use crate::produce::problem::{Form, produce_problem};
use crate::produce::response::{ProduceResponse, respond};
use crate::produce::submit::{AckOptions, AcksName, read_condition, read_key_condition, utf8};
use crate::records::cloud_events::Batch;
use crate::records::kept_headers::KeptHeaders;
use crate::records::read_raw::{RawRecord, RawValue};
use crate::records::schemas::RawBytes;
use crate::request::{Query, TopicPath, read_body, require_partition};
use crate::state::ApiState;

const PREFER: HeaderName = HeaderName::from_static("prefer");

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(produce_raw))
}

/// The query parameters of `produceRaw`, which stores the request body as one record.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct ProduceRawQuery {
    /// The partition. If it is absent, the key determines the partition.
    #[param(nullable = false)]
    pub(crate) partition: Option<u32>,
    /// A comma-separated list of request headers to store as record headers, such as
    /// `X-GitHub-Event,X-Hub-Signature-256`. Names are stored in lower case. Headers missing from the request are
    /// skipped.
    #[param(nullable = false)]
    pub(super) keep_headers: Option<String>,
    /// When to respond: `all` (default) once the records have the topic's configured durability, `leader` once the
    /// leader has written them, `none` immediately.
    #[param(inline, nullable = false)]
    pub(crate) acks: Option<AcksName>,
    /// Maximum time to wait for the acknowledgement, in ms.
    #[param(nullable = false, minimum = 1, maximum = 120_000, default = 30_000)]
    pub(super) timeout_ms: Option<u64>,
    /// Makes the write conditional on the partition ending at this offset, as in `produceToPartition`. The request must
    /// name a partition.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) expected_offset: Option<u64>,
    /// Makes the write conditional on the `key_end` of the record's key: the offset after the key's last record, or 0
    /// if the key has no record or was deleted. If the key has another end, nothing is written and the response is 409
    /// `key-changed`. The topic needs `key.index`.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) expected_key_end: Option<u64>,
    /// How long queues wait before delivering the record, in ms; at most the topic config `queue.hold.ms`. It is stored
    /// as the header `tg-deliver-at`. Readers other than queues see the record immediately.
    #[param(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) delay_ms: Option<i64>,
    /// An alternative to `delay_ms`: the earliest time at which queues deliver the record, in ms since 1970-01-01 UTC.
    #[param(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) deliver_at: Option<i64>,
    /// The record's time to live in queues, in ms, counted from when it becomes due for delivery. It is stored as the
    /// header `tg-expires-at`.
    #[param(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    pub(super) ttl_ms: Option<i64>,
    /// The record's priority in queues whose order is `priority`. Higher values are delivered first, and the default
    /// is 4. It is stored as the header `tg-priority`.
    #[param(nullable = false, minimum = 0, maximum = 9)]
    pub(super) priority: Option<i64>,
}

/// The fields of the record that come from the query.
#[derive(Debug, Clone, Copy)]
struct QueryFields {
    timing: Timing,
    expected_key_end: Option<Offset>,
}

impl QueryFields {
    fn read(query: &ProduceRawQuery, is_batch: bool) -> Result<Self, ApiError> {
        let ProduceRawQuery { delay_ms, deliver_at, ttl_ms, priority, expected_key_end, .. } = *query;
        if is_batch && expected_key_end.is_some() {
            let detail = "expected_key_end cannot be used with a batch of events, because they can have different keys";
            return Err(ApiError::invalid("?expected_key_end", "not-in-batch", detail));
        }
        let timing = Timing { delay_ms, deliver_at, ttl_ms, priority };
        Ok(Self { timing, expected_key_end: read_key_condition(expected_key_end)? })
    }
}

/// Produce the body as one record
///
/// The body is the record's value, in any format. The headers `Record-Key` or `Record-Key-Base64`, `Record-Timestamp`
/// and `Record-Header-<name>` contain the record's key, timestamp and headers. The content type is stored with the
/// record.
///
/// A request can also be a CloudEvent, in the binary or the structured mode of its HTTP binding, or a batch of events
/// in JSON (`application/cloudevents-batch+json`). A batch becomes one record for each event. If one event is invalid,
/// none is written. The attribute `partitionkey` is the key of the record, unless the request has another one.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/raw", operation_id = "produceRaw", tag = "records",
    params(
        TopicPath, ProduceRawQuery, KeyHeader,
        ("Record-Key" = Option<String>, Header, description = "The key, if it is visible ASCII", nullable = false),
        ("Record-Key-Base64" = Option<String>, Header, description = "The key, as base64", nullable = false),
        ("Record-Timestamp" = Option<i64>, Header, description = "The timestamp, in ms since 1970-01-01 UTC", nullable = false, minimum = 0,
            maximum = 9_007_199_254_740_991_i64),
        ("Record-Partition" = Option<u32>, Header, description = "The partition", nullable = false),
    ),
    request_body(content = RawBytes, content_type = "application/octet-stream", description = "The value"),
    responses(
        (status = 200, description = "The record is written, with the durability that `durability` names", body = ProduceResponse),
        (status = 204, description = "The record is written. Senders of CloudEvents with `Prefer: reply`, such as Knative, get no body"),
        (status = 202, description = "With `acks=none`: the record is accepted, but can still fail to be written", body = ProduceResponse),
    )
)]
pub(crate) async fn produce_raw(
    state: ApiState,
    path: TopicPath,
    Query(query): Query<ProduceRawQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    produce_body(&state, path.topic.as_str(), &query, parts.headers, body).await
}

/// Produces the request body as a record's value, with the record's other fields taken from the HTTP headers.
pub(super) async fn produce_body(
    state: &ApiState,
    topic: &str,
    query: &ProduceRawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let waiting = AckOptions::new(query.acks, query.timeout_ms, state.limits())?;
    let expected_offset = read_condition(query.expected_offset, waiting.acks, '?')?;
    let identity = read_identity(&headers, RequestTarget::Topic, waiting.acks)?;
    let partition = query.partition;
    let kept = KeptHeaders::parse(query.keep_headers.as_deref())?;
    let record = RawRecord::read(&headers, partition, &kept)?;
    let fields = QueryFields::read(query, record.is_batch())?;
    let form = form_of(record.is_batch());
    let reads_events = record.is_event() && prefers_reply(&headers);
    let topic = state.gateway()?.topic(topic)?;
    if let Some(partition) = record.partition {
        require_partition(&topic, partition)?;
    }
    let (body, _permit) = read_body(state, &headers, body).await?;
    let gateway = state.gateway()?;
    let json_depth = state.limits().json_depth;
    let work = Work::Bytes(body.len());
    let options = ProduceOptions {
        identity,
        // Needed here only for a conditional write, because the record carries its own partition.
        partition: expected_offset.and(record.partition),
        expected_offset,
        request_bytes: body.len(),
        ..waiting.options()
    };
    let options = gateway.route(&topic, options).await?;
    let pending = if work.is_inline() {
        let pending = submit(gateway, &topic, options, &record, fields, &body, json_depth)?;
        drop(record);
        drop((headers, body));
        pending
    } else {
        drop(record);
        let own_gateway = gateway.clone();
        let topic = Arc::clone(&topic);
        // The record borrows the headers, so it is read again on the other thread.
        let submit = move || {
            submit(
                &own_gateway,
                &topic,
                options,
                &RawRecord::read(&headers, partition, &kept)?,
                fields,
                &body,
                json_depth,
            )
        };
        Box::pin(gateway.compute(work, submit)).await??
    };
    let response = match pending {
        Some(pending) => finish(gateway, &topic, pending, waiting, form).await?,
        None => respond(waiting.acks, &Produced::default()),
    };
    Ok(if reads_events { without_body(response) } else { response })
}

/// Whether the client expects any response body to be a CloudEvent sent in reply. Knative signals this with
/// `Prefer: reply`. Such a client must get a response without a body, because Knative treats a body that is not an
/// event as a failed delivery and sends its event again.
fn prefers_reply(headers: &HeaderMap) -> bool {
    let preferences = headers
        .get_all(PREFER)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split([',', ';']));
    preferences.into_iter().any(|preference| preference.trim().eq_ignore_ascii_case("reply"))
}

fn without_body(response: Response) -> Response {
    let (mut parts, _) = response.into_parts();
    parts.headers.remove(CONTENT_TYPE);
    if parts.status == StatusCode::OK {
        parts.status = StatusCode::NO_CONTENT;
    }
    Response::from_parts(parts, Body::empty())
}

/// Submits the body as one record, or a batch of CloudEvents as one record each. Returns `None` for an empty batch.
fn submit(
    gateway: &Gateway,
    topic: &Topic,
    options: ProduceOptions,
    record: &RawRecord<'_>,
    QueryFields { timing, expected_key_end }: QueryFields,
    body: &[u8],
    json_depth: usize,
) -> Result<Option<PendingProduce>, ApiError> {
    // The size of the body limits the number of events.
    let divisible_records = record.is_batch().then_some(usize::MAX);
    let is_keyed = options.identity.is_key();
    let mut produce = gateway.produce(topic, ProduceOptions { divisible_records, ..options })?;
    if is_keyed {
        record.fields(body).iter().for_each(|field| produce.add_content(field));
    }
    if is_keyed && timing != Timing::default() {
        let Timing { delay_ms, deliver_at, ttl_ms, priority } = timing;
        produce.add_content(json!([delay_ms, deliver_at, ttl_ms, priority]).to_string().as_bytes());
    }
    let refused = |error| produce_problem(error, form_of(record.is_batch()));
    let mut push = |value: &RawValue<'_>| -> Result<(), ApiError> {
        let headers = record.headers(value);
        let new = record.as_new(value, &headers);
        if let Some(expected) = expected_key_end {
            produce.expect_key_end(new.key, expected).map_err(refused)?;
        }
        produce.push_scheduled(&new, timing).map_err(refused)
    };
    if record.is_batch() {
        let mut events = Batch::new(utf8(body)?, json_depth)?;
        while let Some((event, key)) = events.next_event()? {
            push(&RawValue::of_event(event, key))?;
        }
    } else {
        push(&record.value(body, json_depth)?)?;
    }
    if produce.record_count() == 0 {
        return Ok(None);
    }
    produce.submit().map(Some).map_err(refused)
}

fn form_of(is_batch: bool) -> Form {
    if is_batch { Form::List } else { Form::Record }
}
