//! Routes that read, commit, reset and delete a consumer group's offsets.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{GroupMemberPath, GroupPath, Json, NoParameters, Query};
use tidegate_api::response::json::JsonBody;
use tidegate_api::schemas::commits::{OffsetItem, commits};
use tidegate_api::schemas::groups::parse_topics;
use tidegate_api::schemas::offsets::End;
use tidegate_api::state::ApiState;
use tidegate_cluster::{ResetTarget, StartPosition};
use tidegate_types::{Offset, TopicName};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(get_group_offsets, commit_offsets, delete_offsets))
        .routes(routes!(commit_member_offsets))
        .routes(routes!(reset_offsets))
}

/// Offsets to commit.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"offsets": [{"topic": "orders", "partition": 0, "next_offset": 1042}]}))]
struct CommitOffsets {
    /// The offsets, which are committed atomically.
    #[schema(max_items = 10_000)]
    offsets: Vec<OffsetItem>,
}

/// Offsets that a member commits.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"cursor": "AQEAAA", "offsets": [{"topic": "orders", "partition": 0, "next_offset": 1042}]}))]
struct CommitMemberOffsets {
    /// The `cursor` (an opaque position token) from the last response that the member received.
    cursor: String,
    /// The offsets, which are committed atomically.
    #[schema(max_items = 10_000)]
    offsets: Vec<OffsetItem>,
}

/// The committed offsets of a group. This object can be sent unchanged to `commitOffsets`.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"offsets": [{"topic": "orders", "partition": 0, "next_offset": 1042, "metadata": ""}]}))]
struct GroupOffsets {
    /// The offsets, by topic and partition.
    offsets: Vec<CommittedOffset>,
}

/// A committed offset.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 0, "next_offset": 1042, "metadata": ""}))]
struct CommittedOffset {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The offset of the next record to read.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
    /// The text that was committed with the offset.
    metadata: String,
}

/// The position to reset a group to. Specify exactly one of `at`, `offset`, `timestamp`, `tail` and `shift_by`. An
/// offset that is out of range is clamped to the start or the end of the partition.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topics": ["orders"], "at": "earliest", "dry_run": true}))]
struct ResetOffsets {
    /// The topics whose offsets are reset. The default is all topics for which the group has offsets.
    #[schema(nullable = false, max_items = 1000)]
    topics: Option<Vec<String>>,
    /// Reset to the `earliest` record, or to the end (`latest`).
    #[schema(value_type = Option<String>, nullable = false, pattern = "^(earliest|latest)$")]
    at: Option<End>,
    /// Reset to this offset.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    offset: Option<u64>,
    /// Reset to the first record with at least this timestamp, in ms since 1970-01-01 UTC, or to the end if there is no
    /// such record.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    timestamp: Option<i64>,
    /// Reset to this number of records before the end.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    tail: Option<u64>,
    /// Move forward by this number of offsets, or backward if it is negative.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    shift_by: Option<i64>,
    /// Whether to only compute and return the new offsets, without committing them.
    #[schema(nullable = false, default = true)]
    dry_run: Option<bool>,
}

/// A group's offsets before and after a reset.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"applied": false, "offsets": [{"topic": "orders", "partition": 0, "expected_next_offset": 1042, "next_offset": 0}]}))]
struct ResetPlan {
    /// Whether the new offsets are committed.
    applied: bool,
    /// The old and new offset of each partition. To apply the reset, send this list to `commitOffsets`.
    offsets: Vec<PlannedOffset>,
}

/// One partition's committed offset before and after a reset.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 0, "expected_next_offset": 1042, "next_offset": 0}))]
struct PlannedOffset {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The committed offset before the reset. Absent if there was none.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    expected_next_offset: Option<u64>,
    /// The offset after the reset.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
}

/// Get a group's offsets
///
/// Returns the committed offsets, even for unavailable partitions. If a log has lost records that the group had already
/// read, the response contains the offset at which the group will resume.
#[utoipa::path(
    get, path = "/v1/groups/{group}/offsets", operation_id = "getGroupOffsets", tag = "groups", params(GroupPath),
    responses((status = 200, description = "The offsets", body = GroupOffsets))
)]
async fn get_group_offsets(state: ApiState, path: GroupPath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let _permit = gateway.description_permit().await?;
    let offsets = gateway.export_offsets(&path.group).await?;
    let offsets = offsets.into_iter().map(|(at, committed)| CommittedOffset {
        topic: at.topic.to_string(),
        partition: at.partition.get(),
        next_offset: committed.next_offset.get(),
        metadata: committed.metadata,
    });
    Ok(JsonBody(GroupOffsets { offsets: offsets.collect() }).into_response())
}

/// Reset a group's offsets
///
/// Returns a plan with the old and the new offset of each partition. With `dry_run: false`, the plan is also committed,
/// which requires that the group has no members. A retry computes a new plan, so `shift_by` would apply twice. To reset
/// in a way that is safe to retry, send the plan's `offsets` to `commitOffsets`.
#[utoipa::path(
    post, path = "/v1/groups/{group}/offsets/reset", operation_id = "resetOffsets", tag = "groups", params(GroupPath),
    request_body(content = ResetOffsets, content_type = "application/json"),
    responses((status = 200, description = "The plan", body = ResetPlan))
)]
async fn reset_offsets(
    state: ApiState,
    path: GroupPath,
    _: Query<NoParameters>,
    body: Json<ResetOffsets>,
) -> Result<Response, ApiError> {
    let ResetOffsets { topics, at, offset, timestamp, tail, shift_by, dry_run } = body.value;
    let positions = [
        at.map(StartPosition::from),
        offset.map(StartPosition::Offset),
        timestamp.map(StartPosition::Timestamp),
        tail.map(StartPosition::Tail),
    ];
    let mut given = positions.into_iter().flatten().map(ResetTarget::At).chain(shift_by.map(ResetTarget::Shift));
    let (Some(target), None) = (given.next(), given.next()) else {
        return Err(ApiError::invalid(
            "",
            "exactly-one-of",
            "exactly one of at, offset, timestamp, tail and shift_by is required",
        ));
    };
    let gateway = state.gateway()?;
    let plan = gateway.plan_reset(&path.group, parse_topics(&topics.unwrap_or_default())?, target).await?;
    let applied = dry_run == Some(false);
    if applied {
        gateway.apply_reset(&path.group, &plan).await?;
    }
    let offsets = plan.into_iter().map(|change| PlannedOffset {
        topic: change.partition.topic.to_string(),
        partition: change.partition.partition.get(),
        expected_next_offset: change.before.map(Offset::get),
        next_offset: change.after.get(),
    });
    Ok((body.ignored, JsonBody(ResetPlan { applied, offsets: offsets.collect() })).into_response())
}

/// Commit offsets
///
/// Sets the offsets of a group without members, for example to read records again. Members commit their offsets with
/// `pollGroup`, `heartbeat` and `commitMemberOffsets`. If the request lists only some of a topic's partitions, each
/// unlisted partition keeps its committed offset, or gets the offset 0 if it has none.
#[utoipa::path(
    put, path = "/v1/groups/{group}/offsets", operation_id = "commitOffsets", tag = "groups", params(GroupPath),
    request_body(content = CommitOffsets, content_type = "application/json"),
    responses((status = 204, description = "All offsets are committed"))
)]
async fn commit_offsets(
    state: ApiState,
    path: GroupPath,
    _: Query<NoParameters>,
    body: Json<CommitOffsets>,
) -> Result<StatusCode, ApiError> {
    state.gateway()?.commit_offsets(&path.group, None, commits(body.value.offsets)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The offsets to delete.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct DeleteOffsets {
    /// The topic.
    #[param(example = "orders")]
    topic: String,
}

/// Delete a group's offsets for a topic
///
/// Deletes the group's offsets in all partitions of a topic, so that the topic no longer counts toward the group's lag.
/// The group may have members, but if one of them reads the topic, the response is 409 `group-not-empty`. The caller
/// must be allowed to describe the topic.
#[utoipa::path(
    delete, path = "/v1/groups/{group}/offsets", operation_id = "deleteOffsets", tag = "groups", params(GroupPath, DeleteOffsets),
    responses((status = 204, description = "The group has no offsets in the topic"))
)]
async fn delete_offsets(
    state: ApiState,
    path: GroupPath,
    Query(query): Query<DeleteOffsets>,
) -> Result<StatusCode, ApiError> {
    let topic =
        TopicName::new(&query.topic).map_err(|error| ApiError::invalid("?topic", "topic-name", error.to_string()))?;
    state.gateway()?.delete_offsets(&path.group, topic).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Commit a member's offsets
///
/// Commits offsets for the member's partitions between polls. If you process records out of order, poll with `ack:
/// false` so that polling commits nothing, and commit with this request. Offsets may also move backward.
#[utoipa::path(
    put, path = "/v1/groups/{group}/members/{member}/offsets", operation_id = "commitMemberOffsets", tag = "groups",
    params(GroupMemberPath), request_body(content = CommitMemberOffsets, content_type = "application/json"),
    responses((status = 204, description = "All offsets are committed"))
)]
async fn commit_member_offsets(
    state: ApiState,
    path: GroupMemberPath,
    _: Query<NoParameters>,
    body: Json<CommitMemberOffsets>,
) -> Result<StatusCode, ApiError> {
    let cursor = path.read_cursor(&body.value.cursor)?;
    let commits = commits(body.value.offsets)?;
    state.gateway()?.commit_offsets(&path.group, Some((path.member, cursor)), commits).await?;
    Ok(StatusCode::NO_CONTENT)
}
