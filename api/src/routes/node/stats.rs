//! Sizes, rates and lag: sorted lists of topics and groups, and the last hour of each.

use serde::Deserialize;
use tidegate_cluster::{GroupOverview, TopicOverview};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::stats_json::{
    ClusterStats, GroupHistory, GroupStatsItem, GroupStatsPage, NodeStats, TopicStatsItem, TopicStatsPage,
    TrafficHistory,
};
use crate::error::ApiError;
use crate::request::{GroupPath, NoParameters, Query, TopicPath, require_range};
use crate::response::json::JsonBody;
use crate::state::ApiState;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(get_cluster_stats))
        .routes(routes!(list_topic_stats))
        .routes(routes!(get_topic_stats))
        .routes(routes!(list_group_stats))
        .routes(routes!(get_group_stats))
}

#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum TopicSort {
    Name,
    Partitions,
    Records,
    Size,
    Rate,
    Lag,
}

#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum GroupSort {
    Name,
    Members,
    Lag,
}

/// Which topics to list.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct TopicStatsQuery {
    /// Only topics whose names contain this text, in any case.
    #[param(nullable = false)]
    contains: Option<String>,
    /// Whether internal topics are listed.
    #[param(nullable = false, default = false)]
    internal: Option<bool>,
    /// The order: by `name` (the default), or by a number with the largest first. `rate` is that of written records.
    #[param(nullable = false, inline)]
    sort: Option<TopicSort>,
    /// Whether the order is reversed.
    #[param(nullable = false, default = false)]
    reverse: Option<bool>,
    /// The number of topics before the page.
    #[param(nullable = false, default = 0)]
    skip: Option<u32>,
    /// Maximum number of topics in the page.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
}

/// Which groups to list.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct GroupStatsQuery {
    /// Only groups whose names contain this text, in any case.
    #[param(nullable = false)]
    contains: Option<String>,
    /// Only groups with offsets in this topic.
    #[param(nullable = false)]
    topic: Option<String>,
    /// The order: by `name` (the default), or by a number with the largest first.
    #[param(nullable = false, inline)]
    sort: Option<GroupSort>,
    /// Whether the order is reversed.
    #[param(nullable = false, default = false)]
    reverse: Option<bool>,
    /// The number of groups before the page.
    #[param(nullable = false, default = 0)]
    skip: Option<u32>,
    /// Maximum number of groups in the page.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
}

/// Get the numbers of the cluster
///
/// Returns the partitions and the disk of each node, and the rates of the last hour.
#[utoipa::path(
    get, path = "/v1/stats/cluster", operation_id = "getClusterStats", tag = "stats",
    responses((status = 200, description = "The numbers", body = ClusterStats))
)]
async fn get_cluster_stats(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<ClusterStats>, ApiError> {
    let gateway = state.gateway()?;
    let image = gateway.metadata().image;
    Ok(JsonBody(ClusterStats {
        topic_count: image.topics.len(),
        partition_count: image.topics.values().map(|topic| topic.partitions.len()).sum(),
        nodes: gateway.node_overviews().await.into_iter().map(NodeStats::new).collect(),
        traffic: TrafficHistory::new(gateway.rate_history(None)),
    }))
}

/// List topics with their numbers
///
/// The numbers change between two requests, so pages can overlap. `listTopics` lists each topic once.
#[utoipa::path(
    get, path = "/v1/stats/topics", operation_id = "listTopicStats", tag = "stats", params(TopicStatsQuery),
    responses((status = 200, description = "A page of topics", body = TopicStatsPage))
)]
async fn list_topic_stats(
    state: ApiState,
    Query(query): Query<TopicStatsQuery>,
) -> Result<JsonBody<TopicStatsPage>, ApiError> {
    let is_wanted = name_matcher(query.contains);
    let mut all = state
        .gateway()?
        .topic_overviews(|name| (query.internal == Some(true) || !name.is_internal()) && is_wanted(name.as_str()))
        .await;
    let size = |it: &TopicOverview| match query.sort.unwrap_or(TopicSort::Name) {
        TopicSort::Name => 0.0,
        TopicSort::Partitions => it.topic.partition_count().into(),
        TopicSort::Records => it.offsets as f64,
        TopicSort::Size => it.size_bytes as f64,
        TopicSort::Rate => it.rates.records_in.into(),
        TopicSort::Lag => it.readers.lag as f64,
    };
    let total = all.len();
    let page = page(&mut all, size, query.reverse, query.skip, query.limit)?;
    Ok(JsonBody(TopicStatsPage { items: page.iter().map(TopicStatsItem::new).collect(), total }))
}

/// Get the rates of a topic
#[utoipa::path(
    get, path = "/v1/stats/topics/{topic}", operation_id = "getTopicStats", tag = "stats", params(TopicPath),
    responses((status = 200, description = "The rates of the last hour", body = TrafficHistory))
)]
async fn get_topic_stats(
    state: ApiState,
    path: TopicPath,
    _: Query<NoParameters>,
) -> Result<JsonBody<TrafficHistory>, ApiError> {
    let gateway = state.gateway()?;
    Ok(JsonBody(TrafficHistory::new(gateway.rate_history(Some(gateway.topic(path.topic.as_str())?.id)))))
}

/// List groups with their numbers
///
/// The numbers change between two requests, so pages can overlap. If the state of some groups cannot be read, the
/// request fails.
#[utoipa::path(
    get, path = "/v1/stats/groups", operation_id = "listGroupStats", tag = "stats", params(GroupStatsQuery),
    responses((status = 200, description = "A page of groups", body = GroupStatsPage))
)]
async fn list_group_stats(
    state: ApiState,
    Query(query): Query<GroupStatsQuery>,
) -> Result<JsonBody<GroupStatsPage>, ApiError> {
    let gateway = state.gateway()?;
    let is_wanted = name_matcher(query.contains);
    let mut all = gateway.group_overviews().await?;
    let has_topic = |it: &GroupOverview| {
        query.topic.as_ref().is_none_or(|wanted| it.topics().any(|topic| topic.as_str() == wanted))
    };
    all.retain(|it| is_wanted(it.summary.group.as_str()) && has_topic(it));
    let size = |it: &GroupOverview| match query.sort.unwrap_or(GroupSort::Name) {
        GroupSort::Name => 0.0,
        GroupSort::Members => it.summary.members as f64,
        GroupSort::Lag => it.pace.lag as f64,
    };
    let total = all.len();
    let page = page(&mut all, size, query.reverse, query.skip, query.limit)?;
    let ages = gateway.lag_ages(page).await;
    Ok(JsonBody(GroupStatsPage { items: page.iter().zip(ages).map(GroupStatsItem::new).collect(), total }))
}

/// Get the trend of a group
#[utoipa::path(
    get, path = "/v1/stats/groups/{group}", operation_id = "getGroupStats", tag = "stats", params(GroupPath),
    responses((status = 200, description = "The lag and the rates of the last hour", body = GroupHistory))
)]
async fn get_group_stats(
    state: ApiState,
    path: GroupPath,
    _: Query<NoParameters>,
) -> Result<JsonBody<GroupHistory>, ApiError> {
    let gateway = state.gateway()?;
    let group = gateway.describe_group(&path.group).await?;
    Ok(JsonBody(GroupHistory::new(gateway.pace_history(&group))))
}

fn name_matcher(contains: Option<String>) -> impl Fn(&str) -> bool {
    let wanted = contains.map(|text| text.to_lowercase());
    move |name| wanted.as_ref().is_none_or(|wanted| name.to_lowercase().contains(wanted))
}

/// Sorts items that are ordered by name, the largest first, and returns one page of them.
fn page<T>(
    all: &mut [T],
    size: impl Fn(&T) -> f64,
    reverse: Option<bool>,
    skip: Option<u32>,
    limit: Option<u32>,
) -> Result<&[T], ApiError> {
    let limit = limit.unwrap_or(100);
    require_range("?limit", limit, 1, 1_000)?;
    all.sort_by(|a, b| size(b).total_cmp(&size(a)));
    if reverse == Some(true) {
        all.reverse();
    }
    let later = all.get(skip.unwrap_or(0) as usize..).unwrap_or_default();
    Ok(&later[..later.len().min(limit as usize)])
}
