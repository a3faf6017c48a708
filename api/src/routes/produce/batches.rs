//! The route that produces record batches: either a producer's own, or copies from another log, as in a restore.
//!
//! Copies keep their offsets, and are written only if the partition's log ends at the expected offset. A successful
//! write moves the log end, so a retry is rejected with 409 `offset-mismatch`.

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use tidegate_cluster::{Acks, DuplicateStatus, ProduceOptions, Work};
use tidegate_types::{ErrorCode, Offset};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::error::ApiError;
use crate::headers::BATCHES;
use crate::produce::idempotency_headers::{
    IDEMPOTENCY_KEY, IdempotencyHeaders, KeyHeader, RequestTarget, read_identity,
};
use crate::produce::problem::{Form, produce_problem};
use crate::produce::response::{BatchesResponse, durability, status};
use crate::produce::submit::{AckOptions, AcksName, BatchKind, submit_batches};
use crate::records::schemas::RawBytes;
use crate::request::{PartitionPath, Query, content_type, partition_of, read_body};
use crate::response::json::JsonBody;
use crate::state::ApiState;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(produce_batches))
}

/// The query parameters of `produceBatches`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct ProduceBatchesQuery {
    /// When to respond: `all` (default) once the records have the topic's configured durability, `leader` once the
    /// leader has written them, `none` immediately.
    #[param(inline, nullable = false)]
    acks: Option<AcksName>,
    /// Maximum time to wait for the acknowledgement, in ms.
    #[param(nullable = false, minimum = 1, maximum = 120_000, default = 30_000)]
    timeout_ms: Option<u64>,
    /// Whether the batches keep their producer ids: `keep` (default) if the producer assigns its own sequence numbers,
    /// `drop` for copies of batches that were written elsewhere.
    #[param(inline, nullable = false)]
    producers: Option<Producers>,
    /// The partition's expected log end offset. With this parameter, the batches keep their original offsets and
    /// timestamps, as a restore needs. If the partition's log does not end at this offset, nothing is written and the
    /// response is 409 `offset-mismatch`. Offsets that no batch covers remain empty. Producer ids are dropped.
    #[param(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    expected_offset: Option<u64>,
}

/// The treatment of producer ids in stored batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Producers {
    /// Keep the batches' producer ids, because the client is that producer.
    #[default]
    Keep,
    /// Remove the batches' producer ids, because the batches are copies of another producer's writes.
    Drop,
}

/// Produce stored batches
///
/// The body is a sequence of record batches (version 2), as `fetchBatches` returns them. All records are validated
/// first, and then either all batches are written, with new offsets, or none. Transaction markers and transactional
/// batches are rejected.
///
/// A batch with a producer id (`initProducer`), an epoch and a base sequence must be the only batch in its request.
/// Retrying such a request creates no duplicates.
///
/// To copy fetched batches, use `producers=drop`. To keep their offsets too, use `expected_offset`.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/partitions/{partition}/batches", operation_id = "produceBatches", tag = "records",
    params(PartitionPath, ProduceBatchesQuery, KeyHeader),
    request_body(content = RawBytes, content_type = "application/vnd.tidegate.batches", description = "The batches"),
    responses(
        (status = 200, description = "All batches are written, with the durability that `durability` names", body = BatchesResponse),
        (status = 202, description = "With `acks=none`: the batches are accepted, but can still fail to be written", body = BatchesResponse),
    )
)]
async fn produce_batches(
    state: ApiState,
    path: PartitionPath,
    Query(query): Query<ProduceBatchesQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let AckOptions { acks, timeout } = AckOptions::new(query.acks, query.timeout_ms, state.limits())?;
    let topic = partition_of(state.gateway()?, path.topic.as_str(), path.partition)?;
    let (parts, body) = request.into_parts();
    let identity = read_identity(&parts.headers, RequestTarget::Batches, acks)?;
    if content_type(&parts.headers)?.as_deref() != Some(BATCHES) {
        return Err(ApiError::new(ErrorCode::UnsupportedMediaType, format!("this path accepts {BATCHES}"))
            .with("supported", vec![BATCHES]));
    }
    let (body, _permit) = read_body(&state, &parts.headers, body).await?;
    let kind = query.kind(!identity.is_none(), acks)?;
    let gateway = state.gateway()?;
    let pending = {
        let options = ProduceOptions {
            identity,
            partition: Some(path.partition),
            acks,
            timeout: Some(timeout),
            ..ProduceOptions::default()
        };
        let work = Work::on_batches(&body);
        let own_gateway = gateway.clone();
        let json_depth = state.limits().json_depth;
        gateway.compute(work, move || submit_batches(&own_gateway, &topic, options, &body, kind, json_depth)).await??
    };
    let retry_by = pending.retry_by();
    let produced = pending.wait(timeout).await;
    let produced = produced.map_err(|error| produce_problem(error, Form::Record).with_retry_advice(retry_by))?;
    let receipt = produced.partitions.first().and_then(|partition| partition.receipt);
    let known = receipt.filter(|receipt| receipt.origin != DuplicateStatus::Forgotten);
    let response = BatchesResponse {
        base_offset: known.map(|receipt| receipt.base_offset.get()),
        last_offset: known.map(|receipt| receipt.last_offset.get()),
        durability: durability(acks, &produced),
    };
    let mut headers = IdempotencyHeaders::default();
    headers.add(&produced);
    Ok((status(acks), headers.into_headers(), JsonBody(response)).into_response())
}

impl ProduceBatchesQuery {
    /// Determines from the query whether the batches keep their producer ids or their offsets.
    ///
    /// # Errors
    /// 400 `malformed-parameter` or `malformed-header` for an option that conflicts with `expected_offset`; 422
    /// `validation-failed` if `expected_offset` is out of range.
    fn kind(&self, has_identity: bool, acks: Acks) -> Result<BatchKind, ApiError> {
        let Some(expected) = self.expected_offset else {
            return Ok(BatchKind::Own { keeps_producers: self.producers.unwrap_or_default() == Producers::Keep });
        };
        if self.producers == Some(Producers::Keep) {
            return Err(ApiError::malformed_parameter("producers", "cannot be 'keep' with 'expected_offset'"));
        }
        if acks == Acks::None {
            return Err(ApiError::malformed_parameter(
                "acks",
                "cannot be 'none' with 'expected_offset', because a mismatch could not be reported",
            ));
        }
        if has_identity {
            let detail = "'expected_offset' already makes the request safe to retry; omit the Idempotency-Key header";
            return Err(ApiError::malformed_header(IDEMPOTENCY_KEY.as_str(), detail));
        }
        let out_of_range = || ApiError::invalid("?expected_offset", "out-of-range", "offsets must be below 2^53");
        Ok(BatchKind::Copies { expected: Offset::new(expected).ok_or_else(out_of_range)? })
    }
}
