//! Produce routes that are compatible with version 2 of the Kafka REST proxy's API
//! (<https://github.com/confluentinc/kafka-rest>).
//!
//! Requests, responses and `error_code` follow the proxy. Status codes do not, because the proxy returns 200 even if
//! records were not written, and most senders check only the status.

mod write;

use std::sync::Arc;

use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde::Deserialize;
use serde_json::Value;
use tidegate_cluster::{ProduceOptions, Topic, Work};
use tidegate_types::{ErrorCode, PartitionIndex};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::write::{ANSWER, ReceivedRequest, finish};
use crate::error::ApiError;
use crate::produce::idempotency_headers::{KeyHeader, ProducerHeaders, RequestTarget, read_identity};
use crate::produce::submit::AckOptions;
use crate::records::read_kafka_rest::EmbeddedForm;
use crate::request::{Handling, NoParameters, PartitionPath, Query, TopicPath, content_type, partition_of, read_body};
use crate::response::json::JsonBody;
use crate::schemas::offsets::KafkaRestOffset;
use crate::state::ApiState;

const JSON: &str = "application/vnd.kafka.json.v2+json";
const BINARY: &str = "application/vnd.kafka.binary.v2+json";

/// The accepted Kafka REST proxy media types. Version 1 is included because it has the same fields, and some clients
/// still send it by default.
const FORMS: [(&str, EmbeddedForm); 8] = [
    (JSON, EmbeddedForm::Json),
    (BINARY, EmbeddedForm::Binary),
    ("application/vnd.kafka.json.v1+json", EmbeddedForm::Json),
    ("application/vnd.kafka.binary.v1+json", EmbeddedForm::Binary),
    ("application/vnd.kafka.v2+json", EmbeddedForm::Unstated),
    ("application/vnd.kafka.v1+json", EmbeddedForm::Unstated),
    ("application/vnd.kafka+json", EmbeddedForm::Unstated),
    ("application/json", EmbeddedForm::Unstated),
];

pub(super) fn router() -> OpenApiRouter<ApiState> {
    let documented =
        OpenApiRouter::new().routes(routes!(list_names)).routes(routes!(produce)).routes(routes!(produce_to_partition));
    // Fleet asks for `/topics/?topic=…` when it starts.
    documented.route("/topics/", get(list_names))
}

/// The records to write. If one is invalid, none is written.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"records": [{"key": "u1", "value": {"total": 10}}]}))]
struct KafkaRestRequest {
    /// The records, at least one.
    #[schema(min_items = 1, max_items = 100_000)]
    #[expect(dead_code, reason = "read by hand; the struct is its schema")]
    records: Vec<KafkaRestRecord>,
}

/// A record to write.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"key": "u1", "value": {"total": 10}}))]
#[expect(dead_code, reason = "read by hand; the struct is its schema")]
struct KafkaRestRecord {
    /// The key: any JSON. A string is stored without its quotes. `null` means no key.
    #[schema(value_type = Value, required = false)]
    key: Option<Value>,
    /// The value: any JSON, whose bytes are stored exactly as received. `null` is a tombstone.
    #[schema(value_type = Value, required = false)]
    value: Option<Value>,
    /// The partition. If it is absent, the key determines the partition.
    #[schema(nullable = false)]
    partition: Option<u32>,
    /// The timestamp, in ms since 1970-01-01 UTC. The default is the current time.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    timestamp: Option<i64>,
    /// The headers, in order.
    #[schema(nullable = false, max_items = 128)]
    headers: Option<Vec<KafkaRestHeader>>,
}

/// A header of a record.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"key": "trace", "value": "YWJj"}))]
#[expect(dead_code, reason = "read by hand; the struct is its schema")]
struct KafkaRestHeader {
    /// The header's name.
    key: String,
    /// The value, as base64.
    #[schema(nullable = false)]
    value: Option<String>,
}

/// The positions of the written records.
#[derive(Debug, ToSchema)]
#[schema(example = json!({
    "offsets": [{"partition": 1, "offset": 1042, "error_code": null, "error": null}], "key_schema_id": null, "value_schema_id": null
}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
struct KafkaRestResponse {
    /// One entry for each record, in the order of the request.
    offsets: Vec<KafkaRestOffset>,
    /// Always `null`, because Tidegate has no schema registry.
    key_schema_id: Value,
    /// Always `null`, because Tidegate has no schema registry.
    value_schema_id: Value,
}

/// The names of topics.
#[derive(Debug, serde::Serialize, ToSchema)]
#[schema(example = json!(["flights"]))]
struct KafkaRestTopics(Vec<String>);

#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct NamesQuery {
    /// Only this topic. If it does not exist, the response is 404.
    #[param(nullable = false)]
    topic: Option<String>,
}

/// List the names of topics
///
/// Some Kafka REST proxy clients send this request before they produce. Other clients should use `listTopics`.
#[utoipa::path(
    get, path = "/topics", operation_id = "kafkaRestListTopics", tag = "kafka-rest", params(NamesQuery),
    responses((status = 200, description = "The names", body = KafkaRestTopics, content_type = "application/vnd.kafka.v2+json"))
)]
async fn list_names(state: ApiState, Query(query): Query<NamesQuery>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let names = match query.topic {
        Some(name) => vec![gateway.topic(&name)?.name.to_string()],
        None => gateway
            .metadata()
            .image
            .topics
            .keys()
            .filter(|name| gateway.sees_topic(name.as_str()))
            .map(ToString::to_string)
            .collect(),
    };
    let mut response = JsonBody(KafkaRestTopics(names)).into_response();
    response.headers_mut().insert(CONTENT_TYPE, ANSWER);
    Ok(response)
}

/// Produce records (Kafka REST proxy API)
///
/// For clients of version 2 of the Kafka REST proxy's API. Other clients should use `produceRecords`. With the media
/// type `application/vnd.kafka.binary.v2+json`, keys and values are base64.
#[utoipa::path(
    post, path = "/topics/{topic}", operation_id = "kafkaRestProduce", tag = "kafka-rest", params(TopicPath, KeyHeader),
    request_body(content = KafkaRestRequest, content_type = "application/vnd.kafka.json.v2+json"),
    responses(
        (status = 200, description = "All records are written", body = KafkaRestResponse, content_type = "application/vnd.kafka.v2+json"),
    )
)]
async fn produce(
    state: ApiState,
    path: TopicPath,
    _: Query<NoParameters>,
    request: Request,
) -> Result<Response, ApiError> {
    let topic = state.gateway()?.topic(path.topic.as_str())?;
    produce_records(&state, &topic, None, request).await
}

/// Produce records to a partition (Kafka REST proxy API)
///
/// Like `kafkaRestProduce`, but with the partition in the path.
#[utoipa::path(
    post, path = "/topics/{topic}/partitions/{partition}", operation_id = "kafkaRestProduceToPartition", tag = "kafka-rest",
    params(PartitionPath, KeyHeader, ProducerHeaders),
    request_body(content = KafkaRestRequest, content_type = "application/vnd.kafka.json.v2+json"),
    responses(
        (status = 200, description = "All records are written", body = KafkaRestResponse, content_type = "application/vnd.kafka.v2+json"),
    )
)]
async fn produce_to_partition(
    state: ApiState,
    path: PartitionPath,
    _: Query<NoParameters>,
    request: Request,
) -> Result<Response, ApiError> {
    let topic = partition_of(state.gateway()?, path.topic.as_str(), path.partition)?;
    produce_records(&state, &topic, Some(path.partition), request).await
}

async fn produce_records(
    state: &ApiState,
    topic: &Arc<Topic>,
    partition: Option<PartitionIndex>,
    request: Request,
) -> Result<Response, ApiError> {
    let AckOptions { acks, timeout } = AckOptions::new(None, None, state.limits())?;
    let (parts, body) = request.into_parts();
    let target = if partition.is_some() { RequestTarget::Partition } else { RequestTarget::Topic };
    let identity = read_identity(&parts.headers, target, acks)?;
    let form = embedded_form(&parts.headers)?;
    let handling = Handling::of(&parts.headers);
    let (body, _permit) = read_body(state, &parts.headers, body).await?;
    let gateway = state.gateway()?;
    let request_bytes = body.len();
    let (pending, ignored) = {
        let options = ProduceOptions {
            identity,
            partition,
            acks,
            timeout: Some(timeout),
            request_bytes,
            ..ProduceOptions::default()
        };
        let options = gateway.route(topic, options).await?;
        let arrived = ReceivedRequest { body, form, handling, json_depth: state.limits().json_depth };
        let own_gateway = gateway.clone();
        let topic = Arc::clone(topic);
        gateway.compute(Work::Bytes(request_bytes), move || arrived.submit(&own_gateway, &topic, options)).await??
    };
    Ok((ignored, finish(pending, timeout).await?).into_response())
}

/// Determines from the content type whether keys and values are JSON or base64.
///
/// # Errors
/// 415 `unsupported-media-type`.
fn embedded_form(headers: &HeaderMap) -> Result<EmbeddedForm, ApiError> {
    let Some(essence) = content_type(headers)? else {
        return Ok(EmbeddedForm::Unstated);
    };
    FORMS.iter().find(|(known, _)| *known == essence).map(|(_, form)| *form).ok_or_else(|| {
        let detail = "this path accepts JSON and base64; Avro, Protobuf and JSON Schema need a schema registry, which the node does not have";
        ApiError::new(ErrorCode::UnsupportedMediaType, detail).with("supported", vec![JSON, BINARY])
    })
}
