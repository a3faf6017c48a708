//! Producing records as JSON.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use tidegate_cluster::{Acks, Gateway, PendingProduce, ProduceOptions, Topic, Work};
use tidegate_types::{Limits, PartitionIndex};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::error::ApiError;
use crate::produce::hints;
use crate::produce::idempotency_headers::{KeyHeader, ProducerHeaders, RequestTarget, read_identity};
use crate::produce::problem::{Form, InputError, produce_problem, read_problem};
use crate::produce::response::{ProduceResponse, respond};
use crate::records::read_error::UnknownFields;
use crate::records::read_json::read_records;
use crate::records::schemas::ProduceRequest;
use crate::request::{
    Handling, IgnoredFields, PartitionPath, Query, TopicPath, is_utf16, read_body, require_json, require_range,
    without_mark,
};
use crate::routes::partition_of;
use crate::state::ApiState;

/// How long a produce waits for its acknowledgement, unless the request says.
const TIMEOUT_MS_DEFAULT: u64 = 30_000;

pub(crate) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(produce_records)).routes(routes!(produce_to_partition))
}

/// The acknowledgement that a produce waits for, and its timeout.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct ProduceQuery {
    /// When to respond: `all` (default) after the records have the topic's durability, `leader` after the leader's
    /// write, `none` at once.
    #[param(inline, nullable = false)]
    pub(crate) acks: Option<AcksName>,
    /// Maximum time to wait for the acknowledgement, in ms.
    #[param(nullable = false, minimum = 1, maximum = 120_000, default = 30_000)]
    pub(crate) timeout_ms: Option<u64>,
}

/// The acknowledgement that a produce waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AcksName {
    /// The durability that the topic promises.
    #[default]
    All,
    /// The leader's write.
    Leader,
    /// Nothing.
    None,
}

/// The acknowledgement that a produce waits for, and how long it waits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AckOptions {
    pub(crate) acks: Acks,
    pub(crate) timeout: Duration,
}

impl AckOptions {
    /// Reads the query parameters.
    ///
    /// # Errors
    /// 422 `validation-failed` if the timeout is out of range.
    pub(crate) fn new(acks: Option<AcksName>, timeout_ms: Option<u64>, limits: &Limits) -> Result<Self, ApiError> {
        let timeout_ms = timeout_ms.unwrap_or(TIMEOUT_MS_DEFAULT.min(limits.produce_timeout_ms));
        require_range("?timeout_ms", timeout_ms, 1, limits.produce_timeout_ms)?;
        let acks = match acks.unwrap_or_default() {
            AcksName::All => Acks::All,
            AcksName::Leader => Acks::Leader,
            AcksName::None => Acks::None,
        };
        Ok(Self { acks, timeout: Duration::from_millis(timeout_ms) })
    }

    /// The options of a produce that waits so.
    pub(crate) fn options(&self) -> ProduceOptions {
        ProduceOptions { acks: self.acks, timeout: Some(self.timeout), ..ProduceOptions::default() }
    }
}

/// Produce records
///
/// Writes all records, or none if one of them is invalid. Each record is written to its `partition` or, without one, to
/// the partition that its key determines. Records with neither are written to the same partition. A request with an
/// `Idempotency-Key` can be repeated and is written only once. Without a key, a repeated request is written again.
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
    produce_json(&state, topic, None, &query, request).await
}

/// Produce records to a partition
///
/// Like `produceRecords`, but with the partition in the path. With `Producer-Id`, `Producer-Epoch` and `Producer-Seq`,
/// a producer can also repeat requests, and its records keep their order when several requests are in flight. Up to
/// four requests that arrive too early are held for at most one second, until the missing ones arrive.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/partitions/{partition}/records", operation_id = "produceToPartition", tag = "records",
    params(PartitionPath, ProduceQuery, KeyHeader, ProducerHeaders),
    request_body(content = ProduceRequest, content_type = "application/json"),
    responses(
        (status = 200, description = "All records are written, with the durability that `durability` names", body = ProduceResponse),
        (status = 202, description = "With `acks=none`: the records are accepted, but can still fail to be written", body = ProduceResponse),
    )
)]
pub(crate) async fn produce_to_partition(
    state: ApiState,
    path: PartitionPath,
    Query(query): Query<ProduceQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let topic = partition_of(state.gateway()?, path.topic.as_str(), path.partition)?;
    produce_json(&state, topic, Some(path.partition), &query, request).await
}

async fn produce_json(
    state: &ApiState,
    topic: Arc<Topic>,
    partition: Option<PartitionIndex>,
    query: &ProduceQuery,
    request: Request,
) -> Result<Response, ApiError> {
    let waiting = AckOptions::new(query.acks, query.timeout_ms, state.limits())?;
    let (parts, body) = request.into_parts();
    let target = if partition.is_some() { RequestTarget::Partition } else { RequestTarget::Topic };
    let identity = read_identity(&parts.headers, target, waiting.acks)?;
    require_json(&parts.headers)?;
    let handling = Handling::of(&parts.headers);
    let (body, _permit) = read_body(state, &parts.headers, body).await?;
    let gateway = state.gateway()?;
    let request_bytes = body.len();
    let (pending, ignored) = {
        let options =
            gateway.route(&topic, ProduceOptions { identity, partition, request_bytes, ..waiting.options() }).await?;
        let own_gateway = gateway.clone();
        let topic = Arc::clone(&topic);
        let json_depth = state.limits().json_depth;
        let submit = move || submit_json(&own_gateway, &topic, options, &body, handling, json_depth);
        gateway.compute(Work::Bytes(request_bytes), submit).await??
    };
    let response = finish(gateway, &topic, pending, waiting, Form::Envelope).await?;
    Ok((ignored, response).into_response())
}

/// Reads `{"records":[…]}` and submits its records.
pub(crate) fn submit_json(
    gateway: &Gateway,
    topic: &Topic,
    options: ProduceOptions,
    body: &[u8],
    handling: Handling,
    json_depth: usize,
) -> Result<(PendingProduce, IgnoredFields), ApiError> {
    let text = utf8(body)?;
    let partition = options.partition;
    let mut produce = gateway.produce(topic, options)?;
    produce.add_content(body);
    if let Some(partition) = partition {
        // The same records for another partition are another request.
        produce.add_content(&partition.get().to_be_bytes());
    }
    let mut unknown = UnknownFields::new(handling);
    let read = read_records(text, json_depth, &mut unknown, |record| match record.as_new(&record.headers()) {
        Ok(record) => produce.push(&record).map_err(InputError::from),
        Err(error) => {
            produce.reject(error);
            Ok(())
        }
    });
    read.map_err(|error| match error {
        InputError::Read(error) => {
            hints::on_body(read_problem(error, text, Form::Envelope, json_depth), text, topic.name.as_str())
        }
        InputError::Produce(error) => produce_problem(error, Form::Envelope),
    })?;
    let pending = produce.submit().map_err(|error| produce_problem(error, Form::Envelope))?;
    Ok((pending, unknown.into_ignored()))
}

/// JSON is UTF-8. A byte order mark before it is skipped.
pub(crate) fn utf8(body: &[u8]) -> Result<&str, ApiError> {
    std::str::from_utf8(without_mark(body)).map_err(|error| {
        let reason = if is_utf16(body) {
            "it is UTF-16".to_owned()
        } else {
            format!("it is no UTF-8 from byte {} on", error.valid_up_to())
        };
        ApiError::malformed_body(reason)
    })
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

#[cfg(test)]
mod tests {
    use tidegate_types::ErrorCode;

    use super::*;

    /// A produce waits for what the request asks for, within the limits.
    #[test]
    fn timeouts_are_bounded() {
        let limits = Limits::default();
        let waiting = AckOptions::new(None, None, &limits).unwrap();
        assert_eq!((waiting.acks, waiting.timeout), (Acks::All, Duration::from_secs(30)));
        assert_eq!(AckOptions::new(Some(AcksName::None), Some(1), &limits).unwrap().acks, Acks::None);
        for out_of_range in [0, limits.produce_timeout_ms + 1] {
            let error = AckOptions::new(None, Some(out_of_range), &limits).unwrap_err();
            assert_eq!(error.code(), ErrorCode::ValidationFailed);
        }
        let short = Limits { produce_timeout_ms: 5, ..limits };
        assert_eq!(AckOptions::new(None, None, &short).unwrap().timeout, Duration::from_millis(5));
    }
}
