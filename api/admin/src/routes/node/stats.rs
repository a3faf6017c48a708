//! Routes for statistics: topics and groups sorted by size, throughput or lag, and the last hour of history for each.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{GroupPath, NoParameters, Query, TopicPath, require_range};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{GroupOverview, GroupPace, NodeOverview, Rates, RecentChange, SAMPLE_INTERVAL, TopicOverview};
use tidegate_types::{NodeId, Timestamp};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::routes::groups::admin::state_name;

const TOPICS_LISTED: usize = 10;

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
    /// Only topics whose names contain this text, ignoring case.
    #[param(nullable = false)]
    contains: Option<String>,
    /// Whether internal topics are listed.
    #[param(nullable = false, default = false)]
    internal: Option<bool>,
    /// Sort by `name` (the default), or by a statistic in descending order. `rate` is the records written per second.
    #[param(nullable = false, inline)]
    sort: Option<TopicSort>,
    /// Whether the order is reversed.
    #[param(nullable = false, default = false)]
    reverse: Option<bool>,
    /// The number of topics to skip before the page starts.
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
    /// Only groups whose names contain this text, ignoring case.
    #[param(nullable = false)]
    contains: Option<String>,
    /// Only groups with offsets in this topic.
    #[param(nullable = false)]
    topic: Option<String>,
    /// Sort by `name` (the default), or by a statistic in descending order.
    #[param(nullable = false, inline)]
    sort: Option<GroupSort>,
    /// Whether the order is reversed.
    #[param(nullable = false, default = false)]
    reverse: Option<bool>,
    /// The number of groups to skip before the page starts.
    #[param(nullable = false, default = 0)]
    skip: Option<u32>,
    /// Maximum number of groups in the page.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
}

/// Get cluster statistics
///
/// Returns each node's partition counts and disk usage, the throughput of the last hour, and the latest changes to the
/// cluster. Throughput is summed over all nodes, and does not include internal topics.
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
        changes: gateway.recent_changes().into_iter().map(ClusterChange::new).collect(),
    }))
}

/// List topics with their statistics
///
/// Statistics change between requests, so pages can overlap. Use `listTopics` to get each topic exactly once.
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

/// Get a topic's throughput
#[utoipa::path(
    get, path = "/v1/stats/topics/{topic}", operation_id = "getTopicStats", tag = "stats", params(TopicPath),
    responses((status = 200, description = "Throughput over the last hour", body = TrafficHistory))
)]
async fn get_topic_stats(
    state: ApiState,
    path: TopicPath,
    _: Query<NoParameters>,
) -> Result<JsonBody<TrafficHistory>, ApiError> {
    let gateway = state.gateway()?;
    Ok(JsonBody(TrafficHistory::new(gateway.rate_history(Some(gateway.topic(path.topic.as_str())?.id)))))
}

/// List groups with their statistics
///
/// Statistics change between requests, so pages can overlap. If the state of some groups cannot be read, the request
/// fails.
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

/// Get a group's lag history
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
    let _permit = gateway.description_permit().await?;
    let group = gateway.describe_group(&path.group).await?;
    Ok(JsonBody(GroupHistory::new(gateway.pace_history(&group))))
}

fn name_matcher(contains: Option<String>) -> impl Fn(&str) -> bool {
    let wanted = contains.map(|text| text.to_lowercase());
    move |name| wanted.as_ref().is_none_or(|wanted| name.to_lowercase().contains(wanted))
}

/// Sorts items by a statistic in descending order, and returns one page. The input must already be ordered by name, so
/// that items with equal values stay in name order. `reverse` reverses the whole order.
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

/// Throughput in records and stored bytes per second.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"records_in": 5000.0, "bytes_in": 1_600_000.0, "records_out": 0.0, "bytes_out": 0.0}))]
struct TrafficRates {
    /// The end of the sample interval, in ms since 1970-01-01 UTC. Absent if this object is the 30-second average
    /// rather than a sample.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<i64>,
    /// Records written per second.
    records_in: f32,
    /// Bytes written per second.
    bytes_in: f32,
    /// Records sent to readers per second.
    records_out: f32,
    /// Bytes sent to readers per second.
    bytes_out: f32,
}

/// Throughput over the last hour, or since the node started if that was more recent.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "interval_ms": 5000, "current": {"records_in": 0.0, "bytes_in": 0.0, "records_out": 0.0, "bytes_out": 0.0}, "samples": []
}))]
struct TrafficHistory {
    /// The time between two samples in ms.
    interval_ms: u32,
    /// The rates averaged over the last 30 seconds.
    current: TrafficRates,
    /// The throughput samples, oldest first. While more than 1,000 topics are in use, the less busy ones have only
    /// recent samples.
    samples: Vec<TrafficRates>,
}

/// A page of topics with their statistics.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": [], "total": 0}))]
struct TopicStatsPage {
    /// The topics of this page.
    items: Vec<TopicStatsItem>,
    /// The number of matching topics in all pages.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    total: usize,
}

/// A topic with its statistics. Partitions that are offline count as empty.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "name": "flights", "internal": false, "partition_count": 4, "unwritable_partitions": 0,
    "under_replicated_partitions": 0, "records": 336_776, "size_bytes": 104_857_600,
    "rates": {"records_in": 0.0, "bytes_in": 0.0, "records_out": 0.0, "bytes_out": 0.0}, "group_count": 1, "lag_records": 12
}))]
struct TopicStatsItem {
    /// The topic's name.
    name: String,
    /// Whether the topic is for Tidegate's internal use.
    internal: bool,
    /// Number of partitions.
    partition_count: u32,
    /// Number of partitions that are read-only or offline.
    unwritable_partitions: u32,
    /// Number of partitions with fewer in-sync replicas than replicas.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    under_replicated_partitions: usize,
    /// The number of records, estimated as the latest offset minus the earliest. A compacted topic actually has fewer.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    records: u64,
    /// The size of the segments in bytes.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    size_bytes: u64,
    /// The rates averaged over the last 30 seconds.
    rates: TrafficRates,
    /// The number of groups with offsets in the topic, when statistics were last collected.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    group_count: usize,
    /// The largest lag of any consumer group in this topic, in records, when statistics were last collected.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    lag_records: u64,
}

/// A page of groups with their statistics.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": [], "total": 0}))]
struct GroupStatsPage {
    /// The groups of this page.
    items: Vec<GroupStatsItem>,
    /// The number of matching groups in all pages.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    total: usize,
}

/// A group with its statistics, across all of its topics.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "group_id": "billing", "state": "stable", "member_count": 2, "topics": ["orders"], "topic_count": 1, "lag_records": 12,
    "lag_seconds": 1.5, "unavailable_partitions": 0, "stalled_seconds": 0.0, "current": {"read": 120.0, "written": 100.0}
}))]
struct GroupStatsItem {
    /// The group's name.
    group_id: String,
    /// `empty`, `reconciling` (partitions are moving between members) or `stable`.
    #[schema(value_type = String)]
    state: &'static str,
    /// The number of members.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    member_count: usize,
    /// The first ten topics in which the group has offsets.
    topics: Vec<String>,
    /// The total number of topics in which the group has offsets.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    topic_count: usize,
    /// The number of records that the group has not read yet, summed over all available partitions.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    lag_records: u64,
    /// The age of the oldest unread record in seconds, based on its timestamp; 0 if there is no lag. Absent if that
    /// record cannot be read in time.
    #[schema(nullable = false, minimum = 0)]
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_seconds: Option<f64>,
    /// The number of partitions whose lag is unknown.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    unavailable_partitions: usize,
    /// How long the group has been lagging without committing, in seconds. The value is capped at one hour.
    stalled_seconds: f64,
    /// The rates averaged over the last 30 seconds.
    current: GroupRates,
}

/// How fast a group reads and its partitions grow, in offsets per second.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"timestamp": 1_763_709_600_000_i64, "lag_records": 12, "read": 120.0, "written": 100.0}))]
struct GroupRates {
    /// The end of the sample interval, in ms since 1970-01-01 UTC. Absent if this object is the 30-second average
    /// rather than a sample.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<i64>,
    /// The group's lag in records at the time of the sample. Absent if this object is the 30-second average rather than
    /// a sample.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_records: Option<u64>,
    /// How fast the group's committed offsets advance, in offsets per second.
    read: f32,
    /// How fast the group's partitions grow, in offsets per second.
    written: f32,
}

/// The lag and the rates of a group in the last hour, or since the node's start.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"interval_ms": 5000, "stalled_seconds": 0.0, "current": {"read": 120.0, "written": 100.0}, "samples": []}))]
struct GroupHistory {
    /// The time between two samples in ms.
    interval_ms: u32,
    /// How long the group has been lagging without committing, in seconds. The value is capped at one hour.
    stalled_seconds: f64,
    /// The rates averaged over the last 30 seconds.
    current: GroupRates,
    /// The samples of the group's lag and rates, oldest first. While more than 1,000 groups are in use, those with the
    /// least lag have only recent samples.
    samples: Vec<GroupRates>,
}

/// Cluster statistics.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "topic_count": 1, "partition_count": 4, "nodes": [{"node_id": 1, "leader_count": 4, "replica_count": 4}], "changes": [],
    "traffic": {"interval_ms": 5000, "current": {"records_in": 0.0, "bytes_in": 0.0, "records_out": 0.0, "bytes_out": 0.0}, "samples": []}
}))]
struct ClusterStats {
    /// The number of topics, including internal topics.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    topic_count: usize,
    /// The total number of partitions.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    partition_count: usize,
    /// The nodes, ordered by id.
    nodes: Vec<NodeStats>,
    /// The total throughput of all topics except internal ones.
    traffic: TrafficHistory,
    /// The last 100 changes to nodes, topics and configs that the responding node has seen since it started, newest
    /// first.
    changes: Vec<ClusterChange>,
}

/// A change of a node, a topic or the cluster's configs.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"timestamp": 1_763_709_600_000_i64, "kind": "node-down", "node_id": 3}))]
struct ClusterChange {
    /// When the responding node saw the change, in ms since 1970-01-01 UTC.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    timestamp: i64,
    /// `node-added`, `node-online`, `node-stopping`, `node-down`, `node-drained`, `node-undrained`, `node-removed`,
    /// `topic-created`, `topic-changed`, `topic-deleted` or `config-changed`. Later versions may add kinds.
    #[schema(value_type = String)]
    kind: &'static str,
    /// The node that changed. Present if `kind` begins with `node-`.
    #[schema(nullable = false, value_type = Option<u32>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    node_id: Option<u64>,
    /// The topic that changed. Present if `kind` begins with `topic-`.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
}

/// A node's statistics.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"node_id": 1, "leader_count": 4, "replica_count": 4, "size_bytes": 104_857_600}))]
struct NodeStats {
    /// The node's id.
    #[schema(value_type = u32)]
    node_id: u64,
    /// The number of partitions that the node leads.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    leader_count: usize,
    /// The number of replicas on the node.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    replica_count: usize,
    /// The total size of the node's segments in bytes. Absent if unknown.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    size_bytes: Option<u64>,
    /// The free space on the disk that holds the node's data directory, in bytes. Absent if unknown.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_free_bytes: Option<u64>,
    /// The size of the disk that holds the node's data directory, in bytes. Absent if unknown.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_total_bytes: Option<u64>,
}

pub(in crate::routes) fn interval_ms() -> u32 {
    u32::try_from(SAMPLE_INTERVAL.as_millis()).unwrap_or(u32::MAX)
}

impl TrafficRates {
    fn new(at: Option<Timestamp>, Rates { records_in, bytes_in, records_out, bytes_out }: Rates) -> Self {
        Self { timestamp: at.map(Timestamp::millis), records_in, bytes_in, records_out, bytes_out }
    }
}

impl TrafficHistory {
    fn new((current, samples): (Rates, Vec<(Timestamp, Rates)>)) -> Self {
        let samples = samples.into_iter().map(|(at, rates)| TrafficRates::new(Some(at), rates)).collect();
        Self { interval_ms: interval_ms(), current: TrafficRates::new(None, current), samples }
    }
}

impl GroupRates {
    fn new(at: Option<Timestamp>, GroupPace { lag, read, written }: GroupPace) -> Self {
        Self { timestamp: at.map(Timestamp::millis), lag_records: at.map(|_| lag), read, written }
    }
}

impl GroupHistory {
    fn new((current, stalled, samples): (GroupPace, Duration, Vec<(Timestamp, GroupPace)>)) -> Self {
        let samples = samples.into_iter().map(|(at, pace)| GroupRates::new(Some(at), pace)).collect();
        Self {
            interval_ms: interval_ms(),
            stalled_seconds: stalled.as_secs_f64(),
            current: GroupRates::new(None, current),
            samples,
        }
    }
}

impl TopicStatsItem {
    fn new(overview: &TopicOverview) -> Self {
        Self {
            name: overview.topic.name.to_string(),
            internal: overview.topic.name.is_internal(),
            partition_count: overview.topic.partition_count(),
            unwritable_partitions: overview.unwritable_partitions,
            under_replicated_partitions: overview.under_replicated_partitions,
            records: overview.offsets,
            size_bytes: overview.size_bytes,
            rates: TrafficRates::new(None, overview.rates),
            group_count: overview.readers.groups,
            lag_records: overview.readers.lag,
        }
    }
}

impl GroupStatsItem {
    fn new((overview, age): (&GroupOverview, Option<Duration>)) -> Self {
        Self {
            group_id: overview.summary.group.to_string(),
            state: state_name(overview.summary.state),
            member_count: overview.summary.members,
            topics: overview.topics().take(TOPICS_LISTED).map(ToString::to_string).collect(),
            topic_count: overview.topics().len(),
            lag_records: overview.pace.lag,
            lag_seconds: age.map(|age| age.as_secs_f64()),
            unavailable_partitions: overview.unavailable_partitions,
            stalled_seconds: overview.stalled.as_secs_f64(),
            current: GroupRates::new(None, overview.pace),
        }
    }
}

impl ClusterChange {
    fn new(RecentChange { at, kind, node, topic }: RecentChange) -> Self {
        Self { timestamp: at.millis(), kind, node_id: node.map(NodeId::get), topic: topic.map(|name| name.to_string()) }
    }
}

impl NodeStats {
    fn new((id, overview): (NodeId, NodeOverview)) -> Self {
        Self {
            node_id: id.get(),
            leader_count: overview.leaders,
            replica_count: overview.replicas,
            size_bytes: overview.size_bytes,
            disk_free_bytes: overview.disk.map(|disk| disk.free),
            disk_total_bytes: overview.disk.map(|disk| disk.total),
        }
    }
}
