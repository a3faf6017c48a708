//! Routes that export a queue's state for a backup and import it during a restore.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{NoParameters, Query, QueuePath, Unaudited};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{ExportedPart, PartId};
use tidegate_model::queues::SourceIndex;
use tidegate_types::{Offset, PartitionIndex, TopicPartition};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::topic_name::read_topic;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(export_queue, import_queue))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct ExportQuery {
    /// Which part of the queue's snapshot to return, counted from 0. Requesting part 0 takes a new snapshot.
    #[param(required = false, default = 0, maximum = 65_535)]
    part: u16,
    /// The snapshot to continue exporting, as returned with part 0. Needed for every later part.
    #[param(required = false, maximum = 9_007_199_254_740_991_i64)]
    snapshot_id: u64,
}

/// One part of a snapshot of a queue's delivery state. A large snapshot is exported in several requests, one per part.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"snapshot_id": 7, "part_count": 1, "sources": [], "data": "AQ=="}))]
struct QueueSnapshotPart {
    /// Identifies the snapshot in the requests for its other parts.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    snapshot_id: u64,
    /// The number of parts of the snapshot.
    #[schema(value_type = u32)]
    part_count: usize,
    /// The partitions that the snapshot covers and that the caller may describe. Listed only in the first part (part
    /// 0).
    sources: Vec<QueueSnapshotSource>,
    /// This part of the encoded snapshot: opaque text of at most 512 KiB, to be passed to `importQueue`.
    data: String,
}

/// A partition for which a queue's snapshot holds delivery state.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"index": 0, "topic": "orders", "partition": 0, "dead_letters": false, "first_unfinished_offset": 17}))]
struct QueueSnapshotSource {
    /// The number by which the snapshot's encoded data refers to this partition.
    index: u32,
    /// The topic.
    topic: String,
    /// The partition.
    #[schema(value_type = u32)]
    partition: PartitionIndex,
    /// Whether the queue writes its dead letters to this partition, or has done so earlier.
    dead_letters: bool,
    /// The lowest offset in this partition that the queue still has to read or finish processing. Absent if there is
    /// none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    first_unfinished_offset: Option<u64>,
}

/// A request that uploads one part of an exported queue snapshot, to restore the queue's state in the listed
/// partitions.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"import_id": 7, "part": 0, "sources": [], "data": "AQ=="}))]
struct ImportQueue {
    /// Identifies the import. Choose a random number, and send it with every part of the snapshot.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    import_id: u64,
    /// Which part of the snapshot this is, counted from 0. Send the parts in order. Sending a part again changes
    /// nothing.
    #[schema(maximum = 65_535)]
    part: u16,
    /// The partitions whose state is replaced, which must be the same in all parts. Other partitions keep their state.
    sources: Vec<ImportQueueSource>,
    /// The `data` that `exportQueue` returned for this part.
    data: String,
}

/// A partition whose state an import replaces.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"index": 0, "topic": "orders", "partition": 0}))]
struct ImportQueueSource {
    /// The `index` that identifies this partition in the `sources` list of the exported queue snapshot.
    index: u32,
    /// The topic.
    topic: String,
    /// The partition.
    #[schema(value_type = u32)]
    partition: PartitionIndex,
}

/// Export a queue's state
///
/// Returns a snapshot of the queue's delivery state, one part per request. The snapshot contains each unfinished
/// record's failure count and backoff, and which dead letters were redriven or discarded. Request each further part
/// within 30 seconds. After 409 `snapshot-interrupted`, start again with part 0. The caller also needs `read` on the
/// queue's topics.
#[utoipa::path(
    get, path = "/v1/queues/{queue}/snapshot", operation_id = "exportQueue", tag = "queues", params(QueuePath, ExportQuery),
    responses((status = 200, description = "The part", body = QueueSnapshotPart))
)]
async fn export_queue(
    state: ApiState,
    path: QueuePath,
    Query(query): Query<ExportQuery>,
) -> Result<Response, ApiError> {
    let ExportQuery { part, snapshot_id } = query;
    let later = (part > 0).then_some(PartId { transfer: snapshot_id, index: part.into() });
    let ExportedPart { id, count, sources, data } = state.gateway()?.export_queue(&path.queue, later).await?;

    let sources = sources.into_iter().map(|source| QueueSnapshotSource {
        index: source.index.0,
        topic: source.of.topic.into(),
        partition: source.of.partition,
        dead_letters: source.has_dead_letters,
        first_unfinished_offset: source.first_needed.map(Offset::get),
    });
    let part = QueueSnapshotPart { snapshot_id: id.transfer, part_count: count, sources: sources.collect(), data };
    Ok(JsonBody(part).into_response())
}

/// Import a queue's state
///
/// Replaces the queue's state in the given partitions with the state from a snapshot. Pause the queue first. Pausing is
/// unnecessary only while the partitions' topics are being restored from a backup. Records that were leased become
/// ready again. After 409 `snapshot-interrupted`, start again with part 0 and a new `import_id`. The caller also needs
/// `read` on the queue and its topics.
#[utoipa::path(
    put, path = "/v1/queues/{queue}/snapshot", operation_id = "importQueue", tag = "queues", params(QueuePath),
    request_body(content = ImportQueue, content_type = "application/json"),
    responses((status = 204, description = "The part is durable"))
)]
async fn import_queue(
    state: ApiState,
    path: QueuePath,
    _: Query<NoParameters>,
    Unaudited(body): Unaudited<ImportQueue>,
) -> Result<StatusCode, ApiError> {
    let ImportQueue { import_id, part, sources, data } = body.value;
    let read = |ImportQueueSource { index, topic, partition }| {
        read_topic("/sources", &topic).map(|topic| (SourceIndex(index), TopicPartition { topic, partition }))
    };
    let partitions = sources.into_iter().map(read).collect::<Result<_, _>>()?;

    let id = PartId { transfer: import_id, index: part.into() };
    state.gateway()?.import_queue(&path.queue, id, partitions, data).await?;
    Ok(StatusCode::NO_CONTENT)
}
