//! Routes that list, describe and delete consumer groups, and report their lag.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidegate_api::error::ApiError;
use tidegate_api::request::{GroupPath, NoParameters, Query};
use tidegate_api::response::json::JsonBody;
use tidegate_api::schemas::groups::PartitionName;
use tidegate_api::state::ApiState;
use tidegate_cluster::{GroupDescription, GroupState, GroupSummary, MemberDescription, PartitionLag};
use tidegate_types::{Offset, TopicPartition};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(list_groups))
        .routes(routes!(get_group, delete_group))
        .routes(routes!(get_group_lag))
}

/// A list of consumer groups.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": [{"group_id": "billing", "state": "stable", "member_count": 2}]}))]
struct GroupPage {
    /// The groups, ordered by name.
    items: Vec<GroupItem>,
}

/// A group in a list.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"group_id": "billing", "state": "stable", "member_count": 2}))]
struct GroupItem {
    /// The group's name.
    group_id: String,
    /// `empty`, `reconciling` (partitions are moving between members) or `stable`.
    #[schema(value_type = String)]
    state: &'static str,
    /// The number of members.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    member_count: usize,
    /// The user who owns the group, and whose resource limits it counts against. Absent if the group has no owner, or
    /// if the caller may not describe the cluster.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
}

/// A consumer group, with its members and its lag.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "group_id": "billing", "state": "stable", "epoch": 3, "lag_records": 12, "lag_seconds": 1.5,
    "members": [{
        "member_id": "reader-1", "member_epoch": 3, "client_id": "", "assignor": "cooperative-sticky",
        "assignment": [{"topic": "orders", "partition": 0}], "revoking": [], "away": false
    }],
    "partitions": [
        {"topic": "orders", "partition": 0, "next_offset": 1042, "latest_offset": 1054, "lag_records": 12, "lag_seconds": 1.5,
         "member_id": "reader-1"}
    ]
}))]
struct GroupDetail {
    /// The group's name.
    group_id: String,
    /// `empty`, `reconciling` (partitions are moving between members) or `stable`.
    #[schema(value_type = String)]
    state: &'static str,
    /// The group epoch, which increases with each change of members, subscriptions or topics.
    epoch: i32,
    /// The number of records that the group has not read yet, summed over all available partitions.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    lag_records: u64,
    /// The age of the oldest unread record in seconds, based on its timestamp; 0 if there is no lag. Absent if that
    /// record cannot be read.
    #[schema(nullable = false, minimum = 0)]
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_seconds: Option<f64>,
    /// The members, ordered by name.
    members: Vec<GroupMemberItem>,
    /// The partitions that the group reads or has read.
    partitions: Vec<GroupPartition>,
}

/// A member of a group.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "member_id": "reader-1", "member_epoch": 3, "client_id": "", "assignor": "cooperative-sticky",
    "assignment": [{"topic": "orders", "partition": 0}], "revoking": [], "away": false
}))]
struct GroupMemberItem {
    /// The member's name.
    member_id: String,
    /// The epoch of the member's assignment.
    member_epoch: i32,
    /// The name of the client application.
    client_id: String,
    /// The strategy that assigns partitions to members.
    assignor: String,
    /// The protocol of a Kafka client: `classic` or `consumer`. Absent for a member that uses HTTP.
    #[schema(value_type = Option<String>, nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    kafka_protocol: Option<&'static str>,
    /// The partitions assigned to the member.
    assignment: Vec<PartitionName>,
    /// The partitions that the member has been asked to give up.
    revoking: Vec<PartitionName>,
    /// The static membership id, which the client keeps across restarts. Absent if it has none.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    instance_id: Option<String>,
    /// Whether the member has left temporarily and keeps its partitions (static membership).
    away: bool,
}

/// A group's committed offset and lag in one partition.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "topic": "orders", "partition": 0, "next_offset": 1042, "latest_offset": 1054, "lag_records": 12, "lag_seconds": 1.5,
    "member_id": "reader-1"
}))]
struct GroupPartition {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The committed offset, which is the offset of the next record to read. Absent if the group has committed none.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    next_offset: Option<u64>,
    /// The last stable offset of the partition. Absent if the partition is not available.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    latest_offset: Option<u64>,
    /// The number of records that the group has not read yet, excluding deleted records. Absent if the partition is
    /// unavailable.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_records: Option<u64>,
    /// The age of the first unread record in seconds, based on its timestamp; 0 if there is no lag. Absent if that
    /// record cannot be read.
    #[schema(nullable = false, minimum = 0)]
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_seconds: Option<f64>,
    /// The text that was committed with the offset. Absent if there is none.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<String>,
    /// The member that reads the partition. Absent if there is none.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    member_id: Option<String>,
}

/// A group's lag.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"records": 12, "seconds": 1.5, "unavailable_partitions": 0, "partitions": [
    {"topic": "orders", "partition": 0, "next_offset": 1042, "latest_offset": 1054, "lag_records": 12, "lag_seconds": 1.5}
]}))]
struct GroupLag {
    /// The number of records that the group has not read yet, summed over all available partitions.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    records: u64,
    /// The age of the oldest unread record in seconds, based on its timestamp; 0 if there is no lag. Absent if that
    /// record cannot be read.
    #[schema(nullable = false, minimum = 0)]
    #[serde(skip_serializing_if = "Option::is_none")]
    seconds: Option<f64>,
    /// The number of partitions whose lag is unknown.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    unavailable_partitions: usize,
    /// The partitions that the group reads or has read.
    partitions: Vec<GroupPartition>,
}

/// List groups
///
/// Returns all groups. If the state of some groups cannot be read, the request fails.
#[utoipa::path(
    get, path = "/v1/groups", operation_id = "listGroups", tag = "groups",
    responses((status = 200, description = "The groups", body = GroupPage))
)]
async fn list_groups(state: ApiState, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let _permit = gateway.description_permit().await?;
    let groups = gateway.list_groups().await?;
    Ok(JsonBody(GroupPage { items: groups.iter().map(GroupItem::from).collect() }).into_response())
}

/// Describe a group
///
/// Returns the members and their partitions, the committed offsets, and how many records the group has not read yet.
#[utoipa::path(
    get, path = "/v1/groups/{group}", operation_id = "getGroup", tag = "groups", params(GroupPath),
    responses((status = 200, description = "The group", body = GroupDetail))
)]
async fn get_group(state: ApiState, path: GroupPath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let _permit = gateway.description_permit().await?;
    let group = gateway.describe_group(&path.group).await?;
    let lag = gateway.group_lag(&group).await;
    Ok(JsonBody(GroupDetail::new(&group, &lag)).into_response())
}

/// Get a group's lag
///
/// Returns how far the group is behind, in records and in seconds.
#[utoipa::path(
    get, path = "/v1/groups/{group}/lag", operation_id = "getGroupLag", tag = "groups", params(GroupPath),
    responses((status = 200, description = "The lag", body = GroupLag))
)]
async fn get_group_lag(state: ApiState, path: GroupPath, _: Query<NoParameters>) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let _permit = gateway.description_permit().await?;
    let group = gateway.describe_group(&path.group).await?;
    let GroupDetail { lag_records, lag_seconds, partitions, .. } =
        GroupDetail::new(&group, &gateway.group_lag(&group).await);
    let unavailable_partitions = partitions.iter().filter(|partition| partition.lag_records.is_none()).count();
    Ok(JsonBody(GroupLag { records: lag_records, seconds: lag_seconds, unavailable_partitions, partitions })
        .into_response())
}

/// Delete a group
///
/// Deletes a group and its committed offsets. The group must have no members.
#[utoipa::path(
    delete, path = "/v1/groups/{group}", operation_id = "deleteGroup", tag = "groups", params(GroupPath),
    responses((status = 204, description = "The group was deleted"))
)]
async fn delete_group(state: ApiState, path: GroupPath, _: Query<NoParameters>) -> Result<StatusCode, ApiError> {
    state.gateway()?.delete_group(&path.group).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) const fn state_name(state: GroupState) -> &'static str {
    match state {
        GroupState::Empty => "empty",
        GroupState::Reconciling => "reconciling",
        GroupState::Stable => "stable",
    }
}

impl From<&GroupSummary> for GroupItem {
    fn from(group: &GroupSummary) -> Self {
        Self {
            group_id: group.group.to_string(),
            state: state_name(group.state),
            member_count: group.members,
            owner: group.owner.as_ref().map(ToString::to_string),
        }
    }
}

impl From<&MemberDescription> for GroupMemberItem {
    fn from(member: &MemberDescription) -> Self {
        Self {
            member_id: member.member.to_string(),
            member_epoch: member.epoch,
            client_id: member.subscription.client_id.clone(),
            assignor: member.chosen_assignor.as_deref().unwrap_or(member.subscription.assignor.name()).to_owned(),
            kafka_protocol: member.subscription.protocol.kafka_name(),
            assignment: member.assignment.iter().map(PartitionName::from).collect(),
            revoking: member.revoking.iter().map(PartitionName::from).collect(),
            instance_id: member.subscription.instance_id.clone(),
            away: member.is_away,
        }
    }
}

impl From<&PartitionLag> for GroupPartition {
    fn from(lag: &PartitionLag) -> Self {
        let TopicPartition { topic, partition } = &lag.partition;
        Self {
            topic: topic.to_string(),
            partition: partition.get(),
            next_offset: lag.committed.as_ref().map(|committed| committed.next_offset.get()),
            latest_offset: lag.latest.map(Offset::get),
            lag_records: lag.records,
            lag_seconds: lag.age.map(|age| age.as_secs_f64()),
            metadata: lag
                .committed
                .as_ref()
                .map(|committed| committed.metadata.clone())
                .filter(|text| !text.is_empty()),
            member_id: lag.member.as_ref().map(ToString::to_string),
        }
    }
}

impl GroupDetail {
    fn new(group: &GroupDescription, lag: &[PartitionLag]) -> Self {
        Self {
            group_id: group.summary.group.to_string(),
            state: state_name(group.summary.state),
            epoch: group.epoch,
            lag_records: lag.iter().filter_map(|lag| lag.records).sum(),
            lag_seconds: lag.iter().map(|lag| lag.age).try_fold(0.0, |most, age| Some(age?.as_secs_f64().max(most))),
            members: group.members.iter().map(GroupMemberItem::from).collect(),
            partitions: lag.iter().map(GroupPartition::from).collect(),
        }
    }
}
