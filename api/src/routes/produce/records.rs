//! The routes that produce JSON records to a topic or to one partition.

use std::sync::Arc;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use tidegate_cluster::{Gateway, PendingProduce, ProduceOptions, Topic, Work};
use tidegate_types::PartitionIndex;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::error::ApiError;
use crate::produce::idempotency_headers::{KeyHeader, ProducerHeaders, RequestTarget, read_identity};
use crate::produce::problem::{Form, produce_problem};
use crate::produce::response::{ProduceResponse, respond};
use crate::produce::submit::{AckOptions, AcksName, read_condition, submit_json};
use crate::records::schemas::ProduceRequest;
use crate::request::{Handling, PartitionPath, Query, TopicPath, partition_of, read_body, require_json};
use crate::state::ApiState;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(produce_records)).routes(routes!(produce_to_partition))
}

/// The acknowledgement that a produce waits for, and its timeout.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct ProduceQuery {
    /// When to respond: `all` (default) once the records have the topic's configured durability, `leader` once the
    /// leader has written them, `none` immediately.
    #[param(inline, nullable = false)]
    pub(crate) acks: Option<AcksName>,
    /// Maximum time to wait for the acknowledgement, in ms.
    #[param(nullable = false, minimum = 1, maximum = 120_000, default = 30_000)]
    pub(crate) timeout_ms: Option<u64>,
}

/// The query parameters of a produce request for one partition.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct ProduceToPartitionQuery {
    /// When to respond: `all` (default) once the records have the topic's configured durability, `leader` once the
    /// leader has written them, `none` immediately.
    #[param(inline, nullable = false)]
    acks: Option<AcksName>,
    /// Maximum time to wait for the acknowledgement, in ms.
    #[param(nullable = false, minimum = 1, maximum = 120_000, default = 30_000)]
    timeout_ms: Option<u64>,
    /// Makes the write conditional. Set this to the offset that the client would read next in the partition. If the
    /// partition has a record at or after this offset, or its log ends before this offset, nothing is written and the
    /// response is 409 `offset-mismatch`. While a transaction is open in the partition, the response is 409
    /// `transaction-conflict`.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    expected_offset: Option<u64>,
}

/// Produce records
///
/// Writes all records, or none if any is invalid. Each record goes to its `partition` or, if it has none, to the
/// partition determined by its key. Records with neither all go to the same partition. Retries with the same
/// `Idempotency-Key` create no duplicates. Without that header, a retry writes the records again.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/records", operation_id = "produceRecords", tag = "records",
    params(TopicPath, ProduceQuery, KeyHeader),
    request_body(content = ProduceRequest, content_type = "application/json"),
    responses(
        (status = 200, description = "All records are written, with the durability that `durability` names", body = ProduceResponse),
        (status = 202, description = "With `acks=none`: the records are accepted, but can still fail to be written", body = ProduceResponse),
    )
)]
pub(crate) async fn produce_records(
    state: ApiState,
    path: TopicPath,
    Query(query): Query<ProduceQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let topic = state.gateway()?.topic(path.topic.as_str())?;
    produce_json(&state, topic, None, None, &query, request).await
}

/// Produce records to a partition
///
/// Like `produceRecords`, but with the partition in the path. With `Producer-Id`, `Producer-Epoch` and `Producer-Seq`,
/// retries create no duplicates, and records stay in order when several requests are in flight. Up to four requests
/// that arrive out of order are buffered for at most one second while the earlier requests arrive.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/partitions/{partition}/records", operation_id = "produceToPartition", tag = "records",
    params(PartitionPath, ProduceToPartitionQuery, KeyHeader, ProducerHeaders),
    request_body(content = ProduceRequest, content_type = "application/json"),
    responses(
        (status = 200, description = "All records are written, with the durability that `durability` names", body = ProduceResponse),
        (status = 202, description = "With `acks=none`: the records are accepted, but can still fail to be written", body = ProduceResponse),
    )
)]
pub(crate) async fn produce_to_partition(
    state: ApiState,
    path: PartitionPath,
    Query(query): Query<ProduceToPartitionQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let topic = partition_of(state.gateway()?, path.topic.as_str(), path.partition)?;
    let ProduceToPartitionQuery { acks, timeout_ms, expected_offset } = query;
    produce_json(&state, topic, Some(path.partition), expected_offset, &ProduceQuery { acks, timeout_ms }, request)
        .await
}

async fn produce_json(
    state: &ApiState,
    topic: Arc<Topic>,
    partition: Option<PartitionIndex>,
    expected_offset: Option<u64>,
    query: &ProduceQuery,
    request: Request,
) -> Result<Response, ApiError> {
    let waiting = AckOptions::new(query.acks, query.timeout_ms, state.limits())?;
    let expected_offset = read_condition(expected_offset, waiting.acks, '?')?;
    let (parts, body) = request.into_parts();
    let target = if partition.is_some() { RequestTarget::Partition } else { RequestTarget::Topic };
    let identity = read_identity(&parts.headers, target, waiting.acks)?;
    require_json(&parts.headers)?;
    let handling = Handling::of(&parts.headers);
    let (body, _permit) = read_body(state, &parts.headers, body).await?;
    let gateway = state.gateway()?;
    let request_bytes = body.len();
    let (pending, ignored) = {
        let options = ProduceOptions { identity, partition, expected_offset, request_bytes, ..waiting.options() };
        let options = gateway.route(&topic, options).await?;
        let own_gateway = gateway.clone();
        let topic = Arc::clone(&topic);
        let json_depth = state.limits().json_depth;
        let submit = move || submit_json(&own_gateway, &topic, options, &body, handling, json_depth);
        gateway.compute(Work::Bytes(request_bytes), submit).await??
    };
    let response = finish(gateway, &topic, pending, waiting, Form::Envelope).await?;
    Ok((ignored, response).into_response())
}

/// Waits for the acknowledgement and writes the response.
pub(crate) async fn finish(
    gateway: &Gateway,
    topic: &Arc<Topic>,
    pending: PendingProduce,
    AckOptions { acks, timeout }: AckOptions,
    form: Form,
) -> Result<Response, ApiError> {
    let retry_by = pending.retry_by();
    let mut produced =
        pending.wait(timeout).await.map_err(|error| produce_problem(error, form).with_retry_advice(retry_by))?;
    gateway.add_written_timestamps(topic, &mut produced).await;
    Ok(respond(acks, &produced))
}
