//! Routes that export a topic's history for a backup, and that start and finish a restore.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{Json, NoParameters, Query, TopicPath, Unaudited};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::NewTopic;
use tidegate_model::metadata::history::{EpochEnd, Removed, SavedHistory, SourceLog, SourcePartition};
use tidegate_model::metadata::image::EarlierCount;
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;
use uuid::Uuid;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(get_topic_history))
        .routes(routes!(begin_restore))
        .routes(routes!(finish_restore))
}

/// Get a topic's history
///
/// Returns the topic's leader epochs and missing offset ranges. They are needed to keep consumers' cursors (saved read
/// positions) valid after a restore. A backup saves this response after the records, and the restore passes it to
/// `finishRestore`.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/history", operation_id = "getTopicHistory", tag = "topics", params(TopicPath),
    responses((status = 200, description = "The history", body = TopicHistory))
)]
async fn get_topic_history(state: ApiState, path: TopicPath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let saved = state.gateway()?.topic_history(path.topic.as_str()).await?;
    Ok(JsonBody(TopicHistory::from(&saved)).into_response())
}

/// Start restoring a topic
///
/// Creates the topic if it does not exist, and closes it to clients until `finishRestore`. Meanwhile, clients get 503
/// `topic-restoring`, and groups do not read the topic. Only the requests that a restore needs are accepted:
/// `produceBatches` with `expected_offset`, trimming a partition, and committing group offsets.
///
/// An existing topic keeps its settings, and closing it requires the `delete` permission. The request is safe to retry.
#[utoipa::path(
    put, path = "/v1/topics/{topic}/restore", operation_id = "beginRestore", tag = "topics", params(TopicPath),
    request_body(content = BeginRestore, content_type = "application/json"),
    responses((status = 204, description = "The topic exists, and is closed"))
)]
async fn begin_restore(
    state: ApiState,
    path: TopicPath,
    _: Query<NoParameters>,
    body: Json<BeginRestore>,
) -> Result<StatusCode, ApiError> {
    let BeginRestore { topic_id, partitions, replication_factor, config } = body.value;
    let new = NewTopic { name: path.topic, partitions: Some(partitions), replication_factor, config };

    state.gateway()?.begin_restore(new, TopicId::new(topic_id)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Finish restoring a topic
///
/// Opens the restored topic to clients. Consumers can resume with the cursors (saved read positions) that they got from
/// the original topic. For this purpose, the request's `history` field carries the original topic's leader epochs and
/// missing offset ranges. If a cursor is beyond the restored records, the consumer is notified with a `gap`. If no
/// restore is in progress, nothing changes.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/restore/finish", operation_id = "finishRestore", tag = "topics", params(TopicPath),
    request_body(content = FinishRestore, content_type = "application/json"),
    responses((status = 204, description = "The topic is open"))
)]
async fn finish_restore(
    state: ApiState,
    path: TopicPath,
    _: Query<NoParameters>,
    Unaudited(body): Unaudited<FinishRestore>,
) -> Result<StatusCode, ApiError> {
    let history = serde_json::from_str::<TopicHistory>(&body.value.history);
    let history = history.map_err(|_| {
        ApiError::invalid(
            "/history",
            "invalid-history",
            "`history` must be the JSON text that getTopicHistory returned",
        )
    })?;

    state.gateway()?.finish_restore(path.topic.as_str(), SavedHistory::from(&history)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// A topic's settings as recorded in its backup.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topic_id": "0199f0a8-5b1e-7c3d-8f2a-1b2c3d4e5f60", "partitions": 4}))]
struct BeginRestore {
    /// The id that the topic had when it was backed up. The restored topic keeps this id unless another topic has it.
    topic_id: Uuid,
    /// Number of partitions.
    #[schema(minimum = 1, maximum = 10_000)]
    partitions: u32,
    /// Number of replicas of each partition. The default is 3, or the number of nodes if there are fewer.
    #[schema(nullable = false, minimum = 1)]
    replication_factor: Option<u16>,
    /// Configs to set, with their values as strings.
    #[serde(default)]
    #[schema(required = false)]
    config: BTreeMap<String, String>,
}

/// A request to finish a restore.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"history": "{\"logs\":[],\"removed\":[]}"}))]
struct FinishRestore {
    /// The response of `getTopicHistory` as a JSON string, with the backup's missing offset ranges added to `holes`.
    /// Fields from later releases are ignored.
    history: String,
}

/// The metadata that a backup saves so that consumers' cursors (saved read positions) stay valid after a restore: the
/// topic's leader epochs and missing offset ranges.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(example = json!({"logs": [], "removed": []}))]
struct TopicHistory {
    /// The topic's incarnations. Restoring a topic from a backup creates a new incarnation. The current incarnation is
    /// listed first, followed by the earlier incarnations that it descends from.
    #[schema(max_items = 4)]
    logs: Vec<HistoryLog>,
    /// The partitions that have missing offset ranges, or from which compaction has removed tombstones.
    removed: Vec<RemovedRecords>,
    /// The partition counts that the topic had before partitions were added, oldest first. A queue needs them to keep
    /// the order of a key.
    #[serde(default)]
    #[schema(required = false)]
    earlier_partition_counts: Vec<EarlierPartitionCount>,
}

/// A partition count that a topic had until partitions were added.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(example = json!({"partitions": 2, "until": 1_767_225_600_000_i64, "end_offsets": [500, 480]}))]
struct EarlierPartitionCount {
    /// Number of partitions.
    partitions: u32,
    /// When partitions were added, in ms since 1970.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    until: i64,
    /// The end offset of each partition shortly before that time. It is 0 or missing if it is not known.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    end_offsets: Vec<u64>,
}

/// One incarnation of a topic, from its creation to its deletion.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(example = json!({"log_id": "0199f0a8-5b1e-7c3d-8f2a-1b2c3d4e5f60", "partitions": [{"end_offset": 1042, "epochs": []}]}))]
struct HistoryLog {
    /// The internal id of this incarnation of the topic, which is used in consumers' cursors and on disk. A restored
    /// topic gets a new `log_id` even if it keeps its `topic_id`.
    log_id: Uuid,
    /// The partitions, ordered by number.
    partitions: Vec<HistoryPartition>,
}

/// A partition's end offset and leader epochs in one incarnation of a topic.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(example = json!({"end_offset": 1042, "epochs": [{"leader_epoch": 0, "end_offset": 500}]}))]
struct HistoryPartition {
    /// The end offset (exclusive) of the records that this incarnation of the partition shares with the current topic.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    end_offset: u64,
    /// The leader epochs that have ended, ascending.
    #[schema(max_items = 64)]
    epochs: Vec<HistoryEpoch>,
}

/// A past leader epoch and the offset at which it ended.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(example = json!({"leader_epoch": 0, "end_offset": 500}))]
struct HistoryEpoch {
    /// The epoch.
    leader_epoch: i32,
    /// The offset at which the leader epoch ended. A consumer's position from this epoch or an earlier one is valid
    /// only up to this offset.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    end_offset: u64,
}

/// Describes what is missing from the middle of a partition's log: offset ranges that a backup lacked, and tombstones
/// that compaction removed.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(example = json!({"partition": 0, "tombstone_horizon": 17, "holes": []}))]
struct RemovedRecords {
    /// The partition.
    partition: u32,
    /// The offset after the last tombstone that compaction has removed.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    tombstone_horizon: u64,
    /// Ranges of records that were deleted before a backup copied them, in ascending order.
    holes: Vec<HistoryHole>,
}

/// A range of offsets whose records were deleted before a backup could copy them.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(example = json!({"from_offset": 100, "to_offset": 250}))]
struct HistoryHole {
    /// The first missing offset.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    from_offset: u64,
    /// The end of the range, exclusive.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    to_offset: u64,
}

impl From<&SavedHistory> for TopicHistory {
    fn from(saved: &SavedHistory) -> Self {
        let epoch = |ended: &EpochEnd| HistoryEpoch { leader_epoch: ended.epoch.get(), end_offset: ended.end.get() };
        let partition = |it: &SourcePartition| HistoryPartition {
            end_offset: it.end.get(),
            epochs: it.epochs.iter().map(epoch).collect(),
        };
        let log = |log: &SourceLog| HistoryLog {
            log_id: log.id.get(),
            partitions: log.partitions.iter().map(partition).collect(),
        };

        let removed = saved.removed.iter().map(|(partition, removed)| RemovedRecords {
            partition: partition.get(),
            tombstone_horizon: removed.tombstone_horizon.get(),
            holes: removed
                .holes
                .iter()
                .map(|hole| HistoryHole { from_offset: hole.start.get(), to_offset: hole.end.get() })
                .collect(),
        });
        let counts = saved.growth.counts().iter().map(|earlier| EarlierPartitionCount {
            partitions: earlier.partitions,
            until: earlier.until.millis(),
            end_offsets: earlier.ends.iter().map(|end| end.get()).collect(),
        });
        Self {
            logs: saved.logs.iter().map(log).collect(),
            removed: removed.collect(),
            earlier_partition_counts: counts.collect(),
        }
    }
}

impl From<&TopicHistory> for SavedHistory {
    fn from(history: &TopicHistory) -> Self {
        // The gateway limits each offset to the end of its partition.
        let offset = |number| Offset::new(number).unwrap_or(Offset::MAX);
        let epoch = |ended: &HistoryEpoch| EpochEnd {
            epoch: LeaderEpoch::new(ended.leader_epoch),
            end: offset(ended.end_offset),
        };
        let partition = |it: &HistoryPartition| SourcePartition {
            end: offset(it.end_offset),
            epochs: it.epochs.iter().map(epoch).collect(),
        };
        let log = |log: &HistoryLog| SourceLog {
            id: TopicId::new(log.log_id),
            partitions: log.partitions.iter().map(partition).collect(),
        };

        let removed = history.removed.iter().map(|removed| {
            let holes = removed.holes.iter().map(|hole| offset(hole.from_offset)..offset(hole.to_offset)).collect();
            (
                PartitionIndex::new(removed.partition),
                Removed { tombstone_horizon: offset(removed.tombstone_horizon), last_tombstone: None, holes },
            )
        });
        let counts = history.earlier_partition_counts.iter().map(|earlier| EarlierCount {
            partitions: earlier.partitions,
            until: Timestamp::from_millis(earlier.until),
            ends: earlier.end_offsets.iter().copied().map(offset).collect(),
        });
        Self { logs: history.logs.iter().map(log).collect(), removed: removed.collect(), growth: counts.collect() }
    }
}
