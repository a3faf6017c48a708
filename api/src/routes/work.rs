//! The routes for queue workers, which receive records and acknowledge them.

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_cluster::{Error, Permit, RecordAck, Work};
use tidegate_model::queues::{AckType, Outcome};
use tidegate_types::ErrorCode;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::error::ApiError;
use crate::produce::idempotency_headers::read_key;
use crate::records::schemas::RawBytes;
use crate::records::write_jobs::{DeliveryFields, JobWriter, further_fields, raw_value};
use crate::request::{AckPath, Json, NoParameters, OptionalJson, Query, QueuePath};
use crate::response::counted_body;
use crate::response::json::JsonBody;
use crate::schemas::work::{
    AckResult, EchoedReceipts, ExtendItem, NackItem, QueuedRecord, Receive, ReceiveFields, RejectItem, with_ack_fields,
    with_receive_fields,
};
use crate::state::ApiState;

const RECEIPT: HeaderName = HeaderName::from_static("receipt");
const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(receive_records))
        .routes(routes!(settle_records))
        .routes(routes!(receive_value))
        .routes(routes!(settle_record))
}

with_receive_fields! {
    /// A worker's request for records. The body can be left out.
    #[derive(Debug, Default, Deserialize, ToSchema)]
    #[schema(example = json!({"max_records": 10, "max_wait_ms": 25000}))]
    struct ReceiveRecords {}
}

with_ack_fields! {
    /// Acknowledgements for delivered records. They are applied in the order of these fields.
    #[derive(Debug, Deserialize, ToSchema)]
    #[schema(example = json!({"ack": ["AQAFAGJp3JbXq1xk"]}))]
    struct SettleRecords {}
}

/// The `Idempotency-Key` header, which makes a worker's request for queue records safe to retry.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "it is a schema")]
struct ReceiveKeyHeader {
    /// A unique value for the request, such as a UUID. A retry with the same key returns the same records while their
    /// lease lasts. Without a key, if the response is lost, its records are redelivered only after their lease expires,
    /// and the expiry counts as a failed delivery of each record.
    #[param(rename = "Idempotency-Key", required = false, nullable = false, min_length = 1, max_length = 255)]
    key: Option<String>,
}

/// Records that are leased to the worker.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"records": [], "lease_ms": 30000, "results": []}))]
struct ReceivedRecords {
    /// The records; empty if none became ready in time. Records with the same key are in order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<QueuedRecord>, required = true)]
    records: Vec<()>,
    /// The duration of the records' lease, in ms.
    lease_ms: u32,
    /// The result of each acknowledgement that was sent along in the request's `ack` field.
    results: Vec<AckResult>,
}

/// The results of the acknowledgements.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"results": [{"receipt": "AQAFAGJp3JbXq1xk", "outcome": "ok"}]}))]
struct SettledRecords {
    /// One result for each acknowledgement, in the order in which they were applied.
    results: Vec<AckResult>,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct ReceiveValueQuery {
    /// Maximum time to wait for a record, in ms.
    #[param(nullable = false, minimum = 0, maximum = 55_000, default = 25_000)]
    max_wait_ms: Option<u64>,
    /// The lease duration in ms. Overrides the queue's setting.
    #[param(nullable = false, minimum = 100, maximum = 43_200_000)]
    lease_ms: Option<u32>,
    /// The worker's name, which is shown to operators with the records that it has leased.
    #[param(nullable = false, max_length = 128)]
    worker: Option<String>,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct AckQuery {
    /// For `nack`: the delay before the next delivery, in ms. Overrides the queue's backoff.
    #[param(nullable = false, minimum = 0, maximum = 2_592_000_000_i64)]
    delay_ms: Option<u64>,
    /// For `nack` and `reject`: why the worker could not process the record.
    #[param(nullable = false)]
    error: Option<String>,
    /// For `extend`: the new length of the lease, in ms.
    #[param(nullable = false, minimum = 100, maximum = 43_200_000)]
    lease_ms: Option<u32>,
}

/// Receive records
///
/// Leases the next ready records, and waits if there are none. No other worker receives a record while its lease lasts.
/// A record that is not acknowledged before the lease expires counts as failed and is delivered again. Leases are
/// durable: they survive the loss of the connection or of any node. The caller also needs `read` on the queue's topics.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/receive", operation_id = "receiveRecords", tag = "queues",
    params(QueuePath, ReceiveKeyHeader), request_body(content = ReceiveRecords, content_type = "application/json"),
    responses((status = 200, description = "The records, possibly none", body = ReceivedRecords))
)]
async fn receive_records(
    state: ApiState,
    path: QueuePath,
    _: Query<NoParameters>,
    headers: HeaderMap,
    OptionalJson(mut body): OptionalJson<ReceiveRecords>,
) -> Result<Response, ApiError> {
    let Receive { request, acks, format } =
        body.value.take_receive().check(read_key(&headers)?, state.limits(), '/')?;
    let gateway = state.gateway()?;
    let echo = EchoedReceipts::of(&acks);
    let received = gateway.receive(&path.queue, &request, acks).await?;

    let unsent = gateway.unsent(&received, &request);
    let own = gateway.clone();
    let work = Work::Bytes(received.memory.amount());
    let write = move || {
        let records = received.jobs.iter().map(|job| &job.record);
        let mut writer = JobWriter::new(br#"{"records":["#, records, format, own.response_memory())?;
        received.jobs.iter().try_for_each(|job| writer.push(&job.record, &DeliveryFields::of(job)))?;

        let results = echo.results(&received.outcomes);
        let rest = ReceivedRecords { records: Vec::new(), lease_ms: received.lease_ms, results };
        Ok::<_, Error>(writer.finish(&further_fields(&rest)))
    };
    let json = gateway.compute(work, write).await??;
    unsent.keep();
    Ok((body.ignored, json_response(json)).into_response())
}

/// Builds a JSON response that holds the memory permit until it is sent.
pub fn json_response((mut json, permit): (Vec<u8>, Permit)) -> Response {
    json.push(b'\n');
    let headers = [(CONTENT_TYPE, HeaderValue::from_static("application/json")), (CACHE_CONTROL, NO_STORE)];
    counted_body::response(HeaderMap::from_iter(headers), json, permit)
}

/// Settle records
///
/// Applies acknowledgements (`ack`, `nack`, `reject`, `extend`, `release`) to delivered records. Each has its own
/// result and is safe to retry. Status 200 means that their effects are durable. An `ack` is accepted even after the
/// lease has expired, unless another worker has received the record.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/settle", operation_id = "settleRecords", tag = "queues", params(QueuePath),
    request_body(content = SettleRecords, content_type = "application/json"),
    responses((status = 200, description = "The result of each acknowledgement", body = SettledRecords))
)]
async fn settle_records(
    state: ApiState,
    path: QueuePath,
    _: Query<NoParameters>,
    mut body: Json<SettleRecords>,
) -> Result<Response, ApiError> {
    let acks = body.value.take_acks();
    let echo = EchoedReceipts::of(&acks);
    let outcomes = state.gateway()?.settle(&path.queue, acks).await?;
    Ok((body.ignored, JsonBody(SettledRecords { results: echo.results(&outcomes) })).into_response())
}

/// Receive one value
///
/// Like `receiveRecords`, but returns a single record with its value as the body. The response also has the same record
/// headers as `fetchValue`.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/next", operation_id = "receiveValue", tag = "queues",
    params(QueuePath, ReceiveValueQuery, ReceiveKeyHeader),
    responses(
        (status = 200, description = "The value", body = RawBytes, content_type = "application/octet-stream", headers(
            ("Receipt" = String, description = "The receipt with which to settle the record"),
            ("Delivery" = u32, description = "The attempt number: the record's failure count plus one"),
            ("Record-Id" = String, description = "The record's id, which is the same in every delivery"),
            ("Record-Topic" = String, description = "The record's topic"),
            ("Record-Partition" = u32, description = "The record's partition"),
            ("Record-Offset" = i64, description = "The record's offset"),
        )),
        (status = 204, description = "No record was ready in time"),
    )
)]
async fn receive_value(
    state: ApiState,
    path: QueuePath,
    Query(ReceiveValueQuery { max_wait_ms, lease_ms, worker }): Query<ReceiveValueQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let fields = ReceiveFields { max_wait_ms, lease_ms, worker, ..ReceiveFields::default() };
    let Receive { request, .. } = fields.check(read_key(&headers)?, state.limits(), '?')?;
    let received = state.gateway()?.receive(&path.queue, &request, Vec::new()).await?;
    let Some(job) = received.jobs.first() else { return Ok(StatusCode::NO_CONTENT.into_response()) };

    let (mut headers, value) = raw_value(job);
    headers.extend(HeaderValue::from_str(&job.receipt).ok().map(|receipt| (RECEIPT, receipt)));
    headers.insert(CACHE_CONTROL, NO_STORE);
    Ok(counted_body::response(headers, value, received.memory))
}

/// Settle one record
///
/// Like `settleRecords`, but for a single acknowledgement. Any outcome other than `ok` is returned as an error, except
/// that a retried `ack` succeeds.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/receipts/{receipt}/{ack_type}", operation_id = "settleRecord", tag = "queues",
    params(QueuePath, AckPath, AckQuery),
    responses((status = 204, description = "The acknowledgement is durable"))
)]
async fn settle_record(
    state: ApiState,
    path: QueuePath,
    AckPath { receipt, ack_type }: AckPath,
    Query(AckQuery { delay_ms, error, lease_ms }): Query<AckQuery>,
) -> Result<StatusCode, ApiError> {
    let (ack_type, takes): (_, &[_]) = match ack_type.as_str() {
        "ack" => (AckType::Ack, &[]),
        "nack" => (AckType::Nack { delay_ms }, &["delay_ms", "error"]),
        "reject" => (AckType::Reject, &["error"]),
        "extend" => (AckType::Extend { lease_ms }, &["lease_ms"]),
        "release" => (AckType::Release, &[]),
        _ => return Err(ApiError::new(ErrorCode::RouteNotFound, "expected ack, nack, reject, extend or release")),
    };
    let given = [("delay_ms", delay_ms.is_some()), ("error", error.is_some()), ("lease_ms", lease_ms.is_some())];
    if let Some((name, _)) = given.into_iter().find(|(name, is_given)| *is_given && !takes.contains(name)) {
        return Err(ApiError::malformed_parameter(name, "does not apply to this acknowledgement type"));
    }

    let outcomes = state.gateway()?.settle(&path.queue, vec![RecordAck { receipt, ack_type, error }]).await?;
    let refused = outcomes.into_iter().find(|outcome| (*outcome, ack_type) != (Outcome::Finished, AckType::Ack));
    refused.and_then(Outcome::error).map_or(Ok(StatusCode::NO_CONTENT), |error| Err(Error::from(error).into()))
}
