//! Routes that peek at a queue's records, seek the queue, and redrive or discard its dead letters.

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
use tidegate_cluster::{DeadLetterQuery, DeadLetters, Gateway, PeekedRecord, QueuePosition, QueueRecord, SeekTarget};
use tidegate_model::queues::{DeadLetterChoice, RecordState};
use tidegate_types::{Offset, PartitionIndex, Timestamp, TopicPartition};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::json::{StartName, read_start};
use super::topic_name::read_topic;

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
    /// Return only records in this delivery state. The default is `ready`, unless `key` is given. `dead` selects the
    /// dead letters that have been neither sent back for delivery nor discarded.
    #[param(value_type = Option<String>, nullable = false, pattern = "^(ready|blocked|delayed|leased|dead_lettering|dead)$")]
    state: Option<StateName>,
    /// Return only the pending records with this key, in order. Applies to queues that deliver in key order. Delayed
    /// records are omitted until they are due.
    #[param(nullable = false)]
    key: Option<String>,
    /// With `state=dead`: the offset in the dead-letter topic at which to start.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    offset: Option<u64>,
    /// With `state=dead`: list the dead letters from the newest to the oldest.
    #[param(nullable = false, default = false)]
    newest_first: Option<bool>,
    /// With `state=dead`: return only dead letters whose key, value or a header value contains this text. The reason,
    /// the error and the job's id are header values. One request examines at most 10,000 dead letters.
    #[param(nullable = false)]
    search: Option<String>,
    /// Maximum number of records. A response also ends after 4 MiB.
    #[param(nullable = false, minimum = 1, maximum = 1_000, default = 100)]
    max_records: Option<usize>,
    /// The encoding of the values, as in `fetchRecords`.
    #[param(value_type = Option<String>, nullable = false, default = "auto", pattern = "^(auto|json|text|base64)$")]
    encoding: Option<ValueShape>,
}

/// The response to a peek, which shows a queue's records without leasing them.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"records": []}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
struct PeekedRecords {
    /// The records.
    records: Vec<QueuedRecord>,
    /// With `state=dead`: the `offset` for the next page. Absent on the last page.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    next_offset: Option<u64>,
}

/// The delivery state that a peek response shows next to a record that is still in the queue.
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

/// The extra JSON fields that a peek response shows next to a dead-lettered record.
#[derive(Serialize)]
struct DeadFields<'r> {
    id: &'r str,
    state: &'static str,
    dead_letter_offset: Offset,
    dead_at: Option<Timestamp>,
}

/// Selects dead letters by their offsets in the dead-letter topic. An empty or missing body selects all of them.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"before_offset": 0}))]
struct DeadLetterRequest {
    /// Select all dead letters before this offset.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    before_offset: Option<u64>,
    /// Select the dead letters at these offsets.
    #[schema(value_type = Option<Vec<DeadLetterOffset>>, nullable = false, min_items = 1, max_items = 10_000)]
    offsets: Option<Vec<u64>>,
}

/// An offset in a dead-letter topic.
#[derive(Debug, ToSchema)]
#[schema(maximum = 9_007_199_254_740_991_i64, example = 17)]
struct DeadLetterOffset(#[expect(dead_code, reason = "it is a schema")] u64);

/// The response to a request that redrives (delivers again) or discards dead letters.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"count": 17}))]
struct DeadLettersChosen {
    /// The number of dead letters that this request sent back for delivery or discarded. Dead letters that an earlier
    /// request had handled are not counted.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    count: u64,
}

/// The position to seek a queue to. Specify exactly one of `to`, `timestamp` and `positions`.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"to": "earliest"}))]
struct SeekQueue {
    /// Seek to the start (`earliest`) or the end (`latest`) of each partition.
    #[schema(value_type = Option<String>, nullable = false, pattern = "^(earliest|latest)$")]
    to: Option<StartName>,
    /// Seek to the first record with at least this timestamp, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    timestamp: Option<i64>,
    /// With `to` or `timestamp`: seek only in this topic.
    #[schema(nullable = false)]
    topic: Option<String>,
    /// Seek to these positions, in the format that `getQueuePositions` returns. A position in the dead-letter topic is
    /// not a seek: it discards the dead letters that are below its `next_offset` and outside its `open` ranges.
    #[schema(nullable = false)]
    positions: Option<Vec<QueueSeekPosition>>,
}

/// A queue's progress in each partition.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"positions": [{"topic": "orders", "partition": 0, "next_offset": 1042, "open": []}]}))]
struct QueuePositions {
    /// One position for each partition that the caller may describe, including the dead-letter partition.
    positions: Vec<QueuePartitionPosition>,
}

/// A queue's position in one partition.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 0, "next_offset": 1042, "open": [{"start": 17, "end": 19}]}))]
struct QueuePartitionPosition {
    /// The topic.
    topic: String,
    /// The partition.
    #[schema(value_type = u32)]
    partition: PartitionIndex,
    /// The first offset that the queue has not read yet.
    #[schema(value_type = u64, maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
    /// The offset ranges below `next_offset` that the queue has read but not finished processing, in ascending order.
    open: Vec<QueueOffsetRange>,
}

/// A range of consecutive offsets.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"start": 17, "end": 19}))]
struct QueueOffsetRange {
    /// The first offset of the range.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    start: u64,
    /// The end of the range, exclusive.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    end: u64,
}

/// The position at which a queue resumes in one partition.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 0, "next_offset": 1042, "open": [{"start": 17, "end": 19}]}))]
struct QueueSeekPosition {
    /// The topic.
    topic: String,
    /// The partition.
    #[schema(value_type = u32)]
    partition: PartitionIndex,
    /// The first offset that the queue has not read yet.
    #[schema(value_type = u64, maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
    /// Offset ranges below `next_offset` that the queue must deliver in addition to the records from `next_offset` on.
    /// List the ranges in ascending order.
    #[serde(default)]
    open: Vec<QueueSeekRange>,
}

/// A range of consecutive offsets to deliver.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"start": 17, "end": 19}))]
struct QueueSeekRange {
    /// The first offset of the range.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    start: u64,
    /// The end of the range, exclusive.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    end: u64,
}

/// Peek at records
///
/// Returns unfinished records or dead letters without leasing them. The caller also needs `read` on the queue's topics
/// and, to see dead letters, on the dead-letter topic.
#[utoipa::path(
    get, path = "/v1/queues/{queue}/records", operation_id = "peekQueue", tag = "queues", params(QueuePath, PeekQuery),
    responses((status = 200, description = "The records", body = PeekedRecords))
)]
async fn peek_queue(state: ApiState, path: QueuePath, Query(query): Query<PeekQuery>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let most = query.max_records.unwrap_or(100);
    let format = ValueFormat { shape: query.encoding.unwrap_or_default(), json_depth: state.limits().json_depth };
    let for_dead_letters = [
        ("offset", query.offset.is_some()),
        ("newest_first", query.newest_first.is_some()),
        ("search", query.search.is_some()),
    ];
    let wanted = match (query.state, &query.key, for_dead_letters.into_iter().find(|(_, is_given)| *is_given)) {
        (Some(StateName::Dead), None, _) => {
            let is_newest_first = query.newest_first.unwrap_or(false);
            let query =
                DeadLetterQuery { offset: query.offset, is_newest_first, search: query.search, max_records: most };
            let page = gateway.peek_dead_letters(&path.queue, &query).await?;
            let letters = page.letters.records.iter().map(|it| {
                let QueueRecord { id, dead_at, .. } = &it.record;
                (&it.record, DeadFields { id, state: "dead", dead_letter_offset: it.offset, dead_at: *dead_at })
            });
            return respond(gateway, &Vec::from_iter(letters), format, page.next_offset);
        }
        (Some(StateName::Dead), ..) => {
            return Err(ApiError::malformed_parameter("key", "it cannot be used with state=dead"));
        }
        (.., Some((name, _))) => return Err(ApiError::malformed_parameter(name, "it needs state=dead")),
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
    respond(gateway, &Vec::from_iter(records), format, None)
}

fn respond(
    caller: &Gateway,
    records: &[(&QueueRecord, impl Serialize)],
    format: ValueFormat,
    next_offset: Option<Offset>,
) -> Result<Response, ApiError> {
    let next_offset = next_offset.map(|offset| format!(r#""next_offset":{offset},"#)).unwrap_or_default();
    let head = format!(r#"{{{next_offset}"records":["#);
    let all = records.iter().map(|(record, _)| *record);
    let mut writer = JobWriter::new(head.as_bytes(), all, format, caller.response_memory())?;
    records.iter().try_for_each(|(record, fields)| writer.push(record, fields))?;
    Ok(json_response(writer.finish(b"}")))
}

/// Redrive dead letters
///
/// Delivers dead letters again, with their failure count reset and with no delay or expiry. Nothing is written to the
/// original topics, so other readers see no duplicates. A dead letter can be redriven or discarded only once. The
/// caller also needs `read` on the queue's topics and its dead-letter topic.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/redrive", operation_id = "redriveDeadLetters", tag = "queues", params(QueuePath),
    request_body(content = DeadLetterRequest, content_type = "application/json"),
    responses((status = 200, description = "The change is durable", body = DeadLettersChosen))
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
/// Discarded dead letters are no longer counted and cannot be redriven. They stay in the dead-letter topic until
/// retention deletes them.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/discard", operation_id = "discardDeadLetters", tag = "queues", params(QueuePath),
    request_body(content = DeadLetterRequest, content_type = "application/json"),
    responses((status = 200, description = "The change is durable", body = DeadLettersChosen))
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
        _ => {
            return Err(ApiError::invalid(
                "/offsets",
                "at-most-one-of",
                "give either before_offset or offsets, not both",
            ));
        }
    };
    let count = state.gateway()?.choose_dead_letters(&path.queue, &letters, choice).await?;
    Ok((body.ignored, JsonBody(DeadLettersChosen { count })).into_response())
}

/// Get a queue's positions
///
/// Returns, for each partition, the next offset that the queue will read, and the earlier offset ranges that it has not
/// finished processing. If there are more than 10,000 ranges, the ranges that are closest together are merged, so some
/// finished offsets are reported as unfinished.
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

/// Seek a queue
///
/// The queue drops its unfinished records, including leased records, and resumes reading at the new offsets. Records
/// from those offsets on are delivered again, even if they were already finished. The caller also needs `read` on the
/// queue's topics.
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
        _ => {
            return Err(ApiError::invalid(
                "",
                "exactly-one-of",
                "to seek a queue, give exactly one of `to`, `timestamp` and `positions`",
            ));
        }
    };
    state.gateway()?.seek_queue(&path.queue, target).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn read_position(given: &QueueSeekPosition) -> Result<QueuePosition, ApiError> {
    let too_large = || ApiError::invalid("/positions", "out-of-range", "offsets must be below 2^53");
    let offset = |number| Offset::new(number).ok_or_else(too_large);
    Ok(QueuePosition {
        partition: TopicPartition { topic: read_topic("/positions", &given.topic)?, partition: given.partition },
        next_offset: offset(given.next_offset)?,
        open: given.open.iter().map(|it| Ok(offset(it.start)?..offset(it.end)?)).collect::<Result<_, ApiError>>()?,
    })
}
