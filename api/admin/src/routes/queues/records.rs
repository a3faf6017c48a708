//! The records of a queue from outside: looking at them, seeking, redriving and discarding.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::records::write_jobs::JobWriter;
use tidegate_api::records::write_json::{ValueFormat, ValueShape};
use tidegate_api::request::{Json, NoParameters, OptionalJson, Query, QueuePath, Unaudited};
use tidegate_api::response::json::JsonBody;
use tidegate_api::routes::work::json_response;
use tidegate_api::schemas::work::QueuedRecord;
use tidegate_api::state::ApiState;
use tidegate_cluster::{DeadLetters, Gateway, PeekedRecord, QueuePosition, QueueRecord, SeekTarget};
use tidegate_model::queues::{DeadLetterChoice, RecordState};
use tidegate_types::{Offset, PartitionIndex, Timestamp, TopicPartition};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::json::{StartName, read_start, read_topic};

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(peek_queue))
        .routes(routes!(redrive))
        .routes(routes!(discard))
        .routes(routes!(get_queue_positions))
        .routes(routes!(seek_queue))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum StateName {
    Ready,
    Blocked,
    Delayed,
    Leased,
    DeadLettering,
    Dead,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct PeekQuery {
    /// Only records in this state; without `key`, by default `ready`. `dead` are the dead letters that are neither
    /// redriven nor discarded.
    #[param(value_type = Option<String>, nullable = false, pattern = "^(ready|blocked|delayed|leased|dead_lettering|dead)$")]
    state: Option<StateName>,
    /// With the order `key`: only the open records of this key, in their order. Delayed ones are left out until they
    /// are due.
    #[param(nullable = false)]
    key: Option<String>,
    /// With `state=dead`: the first offset in the dead-letter topic.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    offset: Option<u64>,
    /// Maximum number of records. A response also ends after 4 MiB.
    #[param(nullable = false, minimum = 1, maximum = 1_000, default = 100)]
    max_records: Option<usize>,
    /// The shape of the values, as in `fetchRecords`.
    #[param(value_type = Option<String>, nullable = false, default = "auto", pattern = "^(auto|json|text|base64)$")]
    encoding: Option<ValueShape>,
}

/// Some records of a queue.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"records": []}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
struct PeekedRecords {
    /// The records.
    records: Vec<QueuedRecord>,
}

/// The fields that a look adds to an open record.
#[derive(Serialize)]
struct OpenFields<'r> {
    id: &'r str,
    state: RecordState,
    failures: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'r str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    worker: Option<&'r str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at: Option<Timestamp>,
}

/// The fields that a look adds to a dead letter.
#[derive(Serialize)]
struct DeadFields<'r> {
    id: &'r str,
    state: &'static str,
    dead_letter_offset: Offset,
}

/// Some dead letters, by their offsets in the dead-letter topic. Without a field or a body: all that are there.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"before_offset": 0}))]
struct DeadLetterRequest {
    /// All before this offset.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    before_offset: Option<u64>,
    /// These.
    #[schema(value_type = Option<Vec<DeadLetterOffset>>, nullable = false, min_items = 1, max_items = 10_000)]
    offsets: Option<Vec<u64>>,
}

/// An offset in a dead-letter topic.
#[derive(Debug, ToSchema)]
#[schema(maximum = 9_007_199_254_740_991_i64, example = 17)]
struct DeadLetterOffset(#[expect(dead_code, reason = "it is a schema")] u64);

/// The effect of a redrive or a discard.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"count": 17}))]
struct DeadLettersChosen {
    /// The number of the dead letters that were neither redriven nor discarded before.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    count: u64,
}

/// Where a queue goes on: exactly one of `to`, `timestamp` and `positions`.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"to": "earliest"}))]
struct SeekQueue {
    /// `earliest` or `latest`.
    #[schema(value_type = Option<String>, nullable = false, pattern = "^(earliest|latest)$")]
    to: Option<StartName>,
    /// At the first record with at least this timestamp, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    timestamp: Option<i64>,
    /// With `to` or `timestamp`: only in this topic.
    #[schema(nullable = false)]
    topic: Option<String>,
    /// In these partitions, as `getQueuePositions` returns them. Finished dead letters are discarded.
    #[schema(nullable = false)]
    positions: Option<Vec<QueueSeekPosition>>,
}

/// The positions of a queue.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"positions": [{"topic": "orders", "partition": 0, "next_offset": 1042, "open": []}]}))]
struct QueuePositions {
    /// One for each partition that the caller may describe, also for that of the dead letters.
    positions: Vec<QueuePartitionPosition>,
}

/// Where a queue is in a partition.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 0, "next_offset": 1042, "open": [{"start": 17, "end": 19}]}))]
struct QueuePartitionPosition {
    /// The topic.
    topic: String,
    /// The partition.
    #[schema(value_type = u32)]
    partition: PartitionIndex,
    /// All records from this offset on are unread.
    #[schema(value_type = u64, maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
    /// The earlier offsets that are not finished, ascending.
    open: Vec<QueueOffsetRange>,
}

/// Consecutive offsets.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"start": 17, "end": 19}))]
struct QueueOffsetRange {
    /// The first one.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    start: u64,
    /// The one after the last.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    end: u64,
}

/// Where a queue goes on in a partition.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 0, "next_offset": 1042, "open": [{"start": 17, "end": 19}]}))]
struct QueueSeekPosition {
    /// The topic.
    topic: String,
    /// The partition.
    #[schema(value_type = u32)]
    partition: PartitionIndex,
    /// All records from this offset on are unread.
    #[schema(value_type = u64, maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
    /// The earlier offsets that are delivered too, ascending.
    #[serde(default)]
    open: Vec<QueueSeekRange>,
}

/// Consecutive offsets that are delivered.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"start": 17, "end": 19}))]
struct QueueSeekRange {
    /// The first one.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    start: u64,
    /// The one after the last.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    end: u64,
}

/// Look at records
///
/// Returns open records or dead letters without leasing them. The caller also needs `read` on the queue's topics, and
/// for dead letters on their topic.
#[utoipa::path(
    get, path = "/v1/queues/{queue}/records", operation_id = "peekQueue", tag = "queues", params(QueuePath, PeekQuery),
    responses((status = 200, description = "The records", body = PeekedRecords))
)]
async fn peek_queue(state: ApiState, path: QueuePath, Query(query): Query<PeekQuery>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let most = query.max_records.unwrap_or(100);
    let format = ValueFormat { shape: query.encoding.unwrap_or_default(), json_depth: state.limits().json_depth };
    let wanted = match (query.state, &query.key, query.offset) {
        (Some(StateName::Dead), None, from) => {
            let peeked = gateway.peek_dead_letters(&path.queue, from.unwrap_or(0), most).await?;
            let letters = peeked
                .records
                .iter()
                .map(|it| (&it.record, DeadFields { id: &it.record.id, state: "dead", dead_letter_offset: it.offset }));
            return respond(gateway, &Vec::from_iter(letters), format);
        }
        (Some(StateName::Dead), ..) => {
            return Err(ApiError::malformed_parameter("key", "dead letters are not found by it"));
        }
        (.., Some(_)) => return Err(ApiError::malformed_parameter("offset", "it needs state=dead")),
        (Some(StateName::Ready), ..) => Some(RecordState::Ready),
        (Some(StateName::Blocked), ..) => Some(RecordState::Blocked),
        (Some(StateName::Delayed), ..) => Some(RecordState::Delayed),
        (Some(StateName::Leased), ..) => Some(RecordState::Leased),
        (Some(StateName::DeadLettering), ..) => Some(RecordState::DeadLettering),
        (None, ..) => None,
    };

    let peeked = gateway.peek_queue(&path.queue, wanted, query.key.as_deref().map(str::as_bytes), most).await?;
    let records = peeked.records.iter().map(|PeekedRecord { open, record }| {
        let error = open.error.as_deref();
        let worker = open.holder.as_deref().filter(|name| !name.is_empty());
        (
            record,
            OpenFields { id: &record.id, state: open.state, failures: open.failures, error, worker, due_at: open.due },
        )
    });
    respond(gateway, &Vec::from_iter(records), format)
}

fn respond(
    caller: &Gateway,
    records: &[(&QueueRecord, impl Serialize)],
    format: ValueFormat,
) -> Result<Response, ApiError> {
    let all = records.iter().map(|(record, _)| *record);
    let mut writer = JobWriter::new(br#"{"records":["#, all, format, caller.response_memory())?;
    records.iter().try_for_each(|(record, fields)| writer.push(record, fields))?;
    Ok(json_response(writer.finish(b"}")))
}

/// Redrive dead letters
///
/// Delivers dead letters again, without failures, delay or expiry. Nothing is written to their topics, so other readers
/// see no duplicate. Each dead letter is redriven or discarded once. The caller also needs `read` on all these topics.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/redrive", operation_id = "redriveDeadLetters", tag = "queues", params(QueuePath),
    request_body(content = DeadLetterRequest, content_type = "application/json"),
    responses((status = 200, description = "The choice is durable", body = DeadLettersChosen))
)]
async fn redrive(
    state: ApiState,
    path: QueuePath,
    _: Query<NoParameters>,
    OptionalJson(body): OptionalJson<DeadLetterRequest>,
) -> Result<Response, ApiError> {
    choose(&state, &path, body, DeadLetterChoice::Redrive).await
}

/// Discard dead letters
///
/// Dead letters count no more, and cannot be redriven. They stay in their topic for its retention time.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/discard", operation_id = "discardDeadLetters", tag = "queues", params(QueuePath),
    request_body(content = DeadLetterRequest, content_type = "application/json"),
    responses((status = 200, description = "The choice is durable", body = DeadLettersChosen))
)]
async fn discard(
    state: ApiState,
    path: QueuePath,
    _: Query<NoParameters>,
    OptionalJson(body): OptionalJson<DeadLetterRequest>,
) -> Result<Response, ApiError> {
    choose(&state, &path, body, DeadLetterChoice::Discard).await
}

async fn choose(
    state: &ApiState,
    path: &QueuePath,
    body: Json<DeadLetterRequest>,
    choice: DeadLetterChoice,
) -> Result<Response, ApiError> {
    let letters = match body.value {
        DeadLetterRequest { before_offset, offsets: None } => DeadLetters::Before(before_offset),
        DeadLetterRequest { before_offset: None, offsets: Some(offsets) } => DeadLetters::At(offsets),
        _ => return Err(ApiError::invalid("/offsets", "at-most-one-of", "give either before_offset or offsets")),
    };
    let count = state.gateway()?.choose_dead_letters(&path.queue, &letters, choice).await?;
    Ok((body.ignored, JsonBody(DeadLettersChosen { count })).into_response())
}

/// Get the positions of a queue
///
/// Returns which offsets the queue has not finished. With more than 10,000 ranges, the narrowest runs of finished
/// offsets between them count as open.
#[utoipa::path(
    get, path = "/v1/queues/{queue}/positions", operation_id = "getQueuePositions", tag = "queues", params(QueuePath),
    responses((status = 200, description = "The positions", body = QueuePositions))
)]
async fn get_queue_positions(state: ApiState, path: QueuePath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let positions = state.gateway()?.queue_positions(&path.queue).await?.into_iter();
    let positions = positions.map(|QueuePosition { partition: at, next_offset, open }| QueuePartitionPosition {
        topic: at.topic.into(),
        partition: at.partition,
        next_offset: next_offset.get(),
        open: open.into_iter().map(|it| QueueOffsetRange { start: it.start.get(), end: it.end.get() }).collect(),
    });
    Ok(JsonBody(QueuePositions { positions: positions.collect() }).into_response())
}

/// Move a queue
///
/// The queue forgets its open records, also leased ones, and reads from other offsets on. Records after them are
/// delivered again, also finished ones. The caller also needs `read` on the queue's topics.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/seek", operation_id = "seekQueue", tag = "queues", params(QueuePath),
    request_body(content = SeekQueue, content_type = "application/json"),
    responses((status = 204, description = "The new positions are durable"))
)]
async fn seek_queue(
    state: ApiState,
    path: QueuePath,
    _: Query<NoParameters>,
    Unaudited(body): Unaudited<SeekQueue>,
) -> Result<StatusCode, ApiError> {
    let SeekQueue { to, timestamp, topic, positions } = body.value;
    let topic = topic.map(|name| read_topic("/topic", &name)).transpose()?;
    let target = match (read_start(to, timestamp, "/timestamp")?, topic, positions) {
        (Some(start), topic, None) => SeekTarget::Start(start, topic),
        (None, None, Some(all)) => SeekTarget::Positions(all.iter().map(read_position).collect::<Result<_, _>>()?),
        _ => return Err(ApiError::invalid("", "exactly-one-of", "give one of to, timestamp and positions")),
    };
    state.gateway()?.seek_queue(&path.queue, target).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn read_position(given: &QueueSeekPosition) -> Result<QueuePosition, ApiError> {
    let too_large = || ApiError::invalid("/positions", "out-of-range", "offsets lie below 2^53");
    let offset = |number| Offset::new(number).ok_or_else(too_large);
    Ok(QueuePosition {
        partition: TopicPartition { topic: read_topic("/positions", &given.topic)?, partition: given.partition },
        next_offset: offset(given.next_offset)?,
        open: given.open.iter().map(|it| Ok(offset(it.start)?..offset(it.end)?)).collect::<Result<_, ApiError>>()?,
    })
}
