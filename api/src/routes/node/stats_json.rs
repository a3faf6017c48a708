//! The JSON of sizes, rates and lag.

use std::time::Duration;

use serde::Serialize;
use tidegate_cluster::{GroupOverview, GroupPace, NodeOverview, Rates, SAMPLE_INTERVAL, TopicOverview};
use tidegate_types::{NodeId, Timestamp};
use utoipa::ToSchema;

use crate::routes::groups::admin::state_name;

const TOPICS_LISTED: usize = 10;

/// Records and stored bytes per second.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"records_in": 5000.0, "bytes_in": 1_600_000.0, "records_out": 0.0, "bytes_out": 0.0}))]
pub(super) struct TrafficRates {
    /// The end of the sample, in ms since 1970-01-01 UTC. Absent in a mean.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<i64>,
    /// Records that were written.
    records_in: f32,
    /// Bytes that were written.
    bytes_in: f32,
    /// Records that were sent to readers.
    records_out: f32,
    /// Bytes that were sent to readers.
    bytes_out: f32,
}

/// The rates of the last hour, or since the node's start.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "interval_ms": 5000, "current": {"records_in": 0.0, "bytes_in": 0.0, "records_out": 0.0, "bytes_out": 0.0}, "samples": []
}))]
pub(super) struct TrafficHistory {
    /// The time between two samples in ms.
    interval_ms: u32,
    /// The mean of the last 30 s.
    current: TrafficRates,
    /// The samples, oldest first. While more than 1,000 topics are in use, the less busy ones have only recent samples.
    samples: Vec<TrafficRates>,
}

/// A page of topics with their numbers.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": [], "total": 0}))]
pub(super) struct TopicStatsPage {
    /// The topics of this page.
    pub(super) items: Vec<TopicStatsItem>,
    /// The number of matching topics in all pages.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) total: usize,
}

/// A topic with its numbers. Partitions that are offline count as empty.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "name": "flights", "internal": false, "partition_count": 4, "unwritable_partitions": 0, "records": 336_776, "size_bytes": 104_857_600,
    "rates": {"records_in": 0.0, "bytes_in": 0.0, "records_out": 0.0, "bytes_out": 0.0}, "group_count": 1, "lag_records": 12
}))]
pub(super) struct TopicStatsItem {
    /// The topic's name.
    name: String,
    /// Whether the topic is for Tidegate's internal use.
    internal: bool,
    /// Number of partitions.
    partition_count: u32,
    /// Number of partitions that are read-only or offline.
    unwritable_partitions: u32,
    /// The number of offsets from the earliest to the latest. A compacted topic has fewer records.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    records: u64,
    /// The size of the segments in bytes.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    size_bytes: u64,
    /// The mean of the last 30 s.
    rates: TrafficRates,
    /// The number of groups with offsets in the topic, at the last sample.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    group_count: usize,
    /// The lag of the group that is furthest behind in the topic, at the last sample.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    lag_records: u64,
}

/// A page of groups with their numbers.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": [], "total": 0}))]
pub(super) struct GroupStatsPage {
    /// The groups of this page.
    pub(super) items: Vec<GroupStatsItem>,
    /// The number of matching groups in all pages.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) total: usize,
}

/// A group with its numbers, in all of its topics.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "group_id": "billing", "state": "stable", "member_count": 2, "topics": ["orders"], "topic_count": 1, "lag_records": 12,
    "lag_seconds": 1.5, "unavailable_partitions": 0, "stalled_seconds": 0.0, "current": {"read": 120.0, "written": 100.0}
}))]
pub(super) struct GroupStatsItem {
    /// The group's name.
    group_id: String,
    /// `empty`, `reconciling` while partitions are passed on, or `stable`.
    #[schema(value_type = String)]
    state: &'static str,
    /// The number of members.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    member_count: usize,
    /// The first ten topics in which the group has offsets.
    topics: Vec<String>,
    /// The number of all such topics.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    topic_count: usize,
    /// The records that the group has not read yet, in all partitions that are available.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    lag_records: u64,
    /// The age of the oldest of these records in seconds, by its timestamp; 0 if there are none. Absent if it cannot be
    /// read in time.
    #[schema(nullable = false, minimum = 0)]
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_seconds: Option<f64>,
    /// The number of partitions whose lag is unknown.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    unavailable_partitions: usize,
    /// For how long the group has had a lag without a commit, in seconds; at most an hour.
    stalled_seconds: f64,
    /// The mean of the last 30 s.
    current: GroupRates,
}

/// How fast a group moves, in offsets per second.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"timestamp": 1_763_709_600_000_i64, "lag_records": 12, "read": 120.0, "written": 100.0}))]
pub(super) struct GroupRates {
    /// The end of the sample, in ms since 1970-01-01 UTC. Absent in a mean.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<i64>,
    /// The records that the group had not read at that time. Absent in a mean.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_records: Option<u64>,
    /// The advance of the group's committed offsets.
    read: f32,
    /// The growth of the group's partitions.
    written: f32,
}

/// The lag and the rates of a group in the last hour, or since the node's start.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"interval_ms": 5000, "stalled_seconds": 0.0, "current": {"read": 120.0, "written": 100.0}, "samples": []}))]
pub(super) struct GroupHistory {
    /// The time between two samples in ms.
    interval_ms: u32,
    /// For how long the group has had a lag without a commit, in seconds; at most an hour.
    stalled_seconds: f64,
    /// The mean of the last 30 s.
    current: GroupRates,
    /// The samples, oldest first. While more than 1,000 groups are in use, those with the least lag have only recent
    /// samples.
    samples: Vec<GroupRates>,
}

/// The numbers of the cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "topic_count": 1, "partition_count": 4, "nodes": [{"node_id": 1, "leader_count": 4, "replica_count": 4}],
    "traffic": {"interval_ms": 5000, "current": {"records_in": 0.0, "bytes_in": 0.0, "records_out": 0.0, "bytes_out": 0.0}, "samples": []}
}))]
pub(super) struct ClusterStats {
    /// The number of topics, with the internal ones.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) topic_count: usize,
    /// The number of their partitions.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) partition_count: usize,
    /// The nodes, ordered by id.
    pub(super) nodes: Vec<NodeStats>,
    /// The rates of all topics together.
    pub(super) traffic: TrafficHistory,
}

/// The numbers of a node.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"node_id": 1, "leader_count": 4, "replica_count": 4, "size_bytes": 104_857_600}))]
pub(super) struct NodeStats {
    /// The node's id.
    #[schema(value_type = u32)]
    node_id: u64,
    /// The number of partitions that it leads.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    leader_count: usize,
    /// The number of partitions of which it has a replica.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    replica_count: usize,
    /// The size of its segments in bytes. Absent if it is unknown.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    size_bytes: Option<u64>,
    /// The free bytes on the disk of its data directory. Absent if they are unknown.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_free_bytes: Option<u64>,
    /// The size of that disk in bytes. Absent if it is unknown.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_total_bytes: Option<u64>,
}

fn interval_ms() -> u32 {
    u32::try_from(SAMPLE_INTERVAL.as_millis()).unwrap_or(u32::MAX)
}

impl TrafficRates {
    fn new(at: Option<Timestamp>, Rates { records_in, bytes_in, records_out, bytes_out }: Rates) -> Self {
        Self { timestamp: at.map(Timestamp::millis), records_in, bytes_in, records_out, bytes_out }
    }
}

impl TrafficHistory {
    pub(super) fn new((current, samples): (Rates, Vec<(Timestamp, Rates)>)) -> Self {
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
    pub(super) fn new((current, stalled, samples): (GroupPace, Duration, Vec<(Timestamp, GroupPace)>)) -> Self {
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
    pub(super) fn new(overview: &TopicOverview) -> Self {
        Self {
            name: overview.topic.name.to_string(),
            internal: overview.topic.name.is_internal(),
            partition_count: overview.topic.partition_count(),
            unwritable_partitions: overview.unwritable_partitions,
            records: overview.offsets,
            size_bytes: overview.size_bytes,
            rates: TrafficRates::new(None, overview.rates),
            group_count: overview.readers.groups,
            lag_records: overview.readers.lag,
        }
    }
}

impl GroupStatsItem {
    pub(super) fn new((overview, age): (&GroupOverview, Option<Duration>)) -> Self {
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

impl NodeStats {
    pub(super) fn new((id, overview): (NodeId, NodeOverview)) -> Self {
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
