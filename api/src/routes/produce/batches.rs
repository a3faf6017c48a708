//! Producing stored batches: a producer's own, or copies from another log, as for a restore.
//!
//! Copies keep their offsets. They are written only if the partition's log ends at the expected offset. After the first
//! write the log ends later, so a repeated request is refused with 409 `offset-mismatch`.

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

/// The acknowledgement, producer ids and offsets of stored batches.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct ProduceBatchesQuery {
    /// When to respond: `all` (default) after the records have the topic's durability, `leader` after the leader's
    /// write, `none` at once.
    #[param(inline, nullable = false)]
    acks: Option<AcksName>,
    /// Maximum time to wait for the acknowledgement, in ms.
    #[param(nullable = false, minimum = 1, maximum = 120_000, default = 30_000)]
    timeout_ms: Option<u64>,
    /// Whether the batches keep their producer ids: `keep` (default) for batches that the producer numbers itself,
    /// `drop` for copies of batches that were written elsewhere.
    #[param(inline, nullable = false)]
    producers: Option<Producers>,
    /// The batches are copies that keep their offsets and timestamps, for example in a restore. If the partition's log
    /// does not end at this offset, nothing is written, and the response is 409 `offset-mismatch`. Offsets that no
    /// batch covers stay without records. Producer ids are dropped.
    #[param(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    expected_offset: Option<u64>,
}

/// The treatment of producer ids in stored batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Producers {
    /// The ids are kept: they identify the sender of the request.
    #[default]
    Keep,
    /// The ids are removed: they identify the sender of an earlier request.
    Drop,
}

/// Produce stored batches
///
/// The body consists of record batches (version 2), one after the other, as `fetchBatches` returns them. All records
/// are checked first. Then either all batches are written, with new offsets, or none. A batch with a producer id
/// (`initProducer`), an epoch and a base sequence must be alone in its request. Such a request can be repeated and is
/// written only once. To copy fetched batches, use `producers=drop`. To keep their offsets too, use `expected_offset`.
/// Markers and the batches of transactions are refused.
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
        return Err(ApiError::new(ErrorCode::UnsupportedMediaType, format!("this path takes {BATCHES}"))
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
    let answer = BatchesResponse {
        base_offset: known.map(|receipt| receipt.base_offset.get()),
        last_offset: known.map(|receipt| receipt.last_offset.get()),
        durability: durability(acks, &produced),
    };
    let mut headers = IdempotencyHeaders::default();
    headers.add(&produced);
    Ok((status(acks), headers.into_headers(), JsonBody(answer)).into_response())
}

impl ProduceBatchesQuery {
    /// # Errors
    /// 400 `malformed-parameter` or `malformed-header` for what contradicts `expected_offset`; 422 `validation-failed`
    /// if that is no offset.
    fn kind(&self, has_identity: bool, acks: Acks) -> Result<BatchKind, ApiError> {
        let Some(expected) = self.expected_offset else {
            return Ok(BatchKind::Own { keeps_producers: self.producers.unwrap_or_default() == Producers::Keep });
        };
        if self.producers == Some(Producers::Keep) {
            return Err(ApiError::malformed_parameter("producers", "with 'expected_offset' producer ids are dropped"));
        }
        if acks == Acks::None {
            return Err(ApiError::malformed_parameter(
                "acks",
                "with 'none' nobody learns whether the log ends at 'expected_offset'",
            ));
        }
        if has_identity {
            let detail = "'expected_offset' already makes the request safe to repeat: leave the key out";
            return Err(ApiError::malformed_header(IDEMPOTENCY_KEY.as_str(), detail));
        }
        let out_of_range = || ApiError::invalid("?expected_offset", "out-of-range", "offsets lie below 2^53");
        Ok(BatchKind::Copies { expected: Offset::new(expected).ok_or_else(out_of_range)? })
    }
}
