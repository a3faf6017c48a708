//! The JSON request and response types for consumer group members.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tidegate_cluster::{Assignor, Gap, GroupStart, GroupSubscription, MemberPosition};
use tidegate_types::limits::GROUP_NAME_CHARACTERS_MAX;
use tidegate_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use utoipa::ToSchema;

use crate::error::ApiError;
use crate::records::schemas::FetchedRecord;
use crate::request::require_range;

const SESSION_TIMEOUT_MS: i32 = 45_000;
const MAX_POLL_INTERVAL_MS: i32 = 300_000;
/// The allowed range of `session_timeout_ms` and `max_poll_interval_ms`.
const TIMEOUT_MS_MIN: i32 = 1_000;
const TIMEOUT_MS_MAX: i32 = 1_800_000;
/// The maximum number of topics that a member can list.
const TOPICS_MAX: usize = 1_000;
const REGEX_CHARACTERS_MAX: usize = 1_000;

/// A request to join a consumer group, with the member's subscription and settings.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topics": ["orders"], "offset_reset": "earliest"}))]
pub(crate) struct JoinGroup {
    /// The topics to read. Topics that do not exist yet are read as soon as they are created.
    #[schema(nullable = false, max_items = 1000)]
    pub(crate) topics: Option<Vec<String>>,
    /// Also read all topics whose whole name matches this regular expression, now and later. Internal topics never
    /// match.
    #[schema(nullable = false, max_length = 1000)]
    pub(crate) topic_regex: Option<String>,
    /// Where the group begins in a topic that it has not read before: at the `earliest` record, or at the end
    /// (`latest`). Partitions that are added later are read from their beginning.
    #[schema(value_type = Option<String>, nullable = false, default = "latest", pattern = "^(earliest|latest)$")]
    pub(crate) offset_reset: Option<GroupReset>,
    /// How partitions are assigned to members. All members of a group must use the same assignor.
    #[schema(
        value_type = Option<String>, nullable = false, default = "cooperative-sticky",
        pattern = "^(range|roundrobin|sticky|cooperative-sticky|uniform)$"
    )]
    pub(crate) assignor: Option<AssignorName>,
    /// The client's rack. The member is given partitions with a replica in this rack, as long as the assignment stays
    /// balanced.
    #[schema(nullable = false, max_length = 255)]
    pub(crate) rack: Option<String>,
    /// A name that stays the same when the client restarts, such as its container's name (static membership). If the
    /// client rejoins under a new member name, it gets its previous partitions back. If an active member already has
    /// this id, the response is 409 `instance-id-in-use`.
    #[schema(nullable = false, min_length = 1, max_length = 255)]
    pub(crate) instance_id: Option<String>,
    /// Whether to replace an active member with the same `instance_id`. The replaced member's requests then return 404
    /// `unknown-member`.
    #[schema(nullable = false, default = false)]
    pub(crate) takeover: Option<bool>,
    /// The name of the client application, which is shown in the group's description.
    #[schema(nullable = false, max_length = 255)]
    pub(crate) client_id: Option<String>,
    /// How long the member may go without sending a request, in ms, before its partitions are reassigned.
    #[schema(nullable = false, minimum = 1_000, maximum = 1_800_000, default = 45_000)]
    pub(crate) session_timeout_ms: Option<i32>,
    /// How long the member may process the records of one poll, in ms.
    #[schema(nullable = false, minimum = 1_000, maximum = 1_800_000, default = 300_000)]
    pub(crate) max_poll_interval_ms: Option<i32>,
    /// A unique value for this request, such as a UUID. A retry with the same value returns the same response and
    /// changes nothing. Without it, a retry is treated as a new client that replaces the member.
    #[schema(nullable = false, max_length = 255)]
    pub(crate) join_id: Option<String>,
    /// The cursor from the member's last response. Send it to change an existing member's subscription.
    #[schema(nullable = false)]
    pub(crate) cursor: Option<String>,
}

/// Where a group starts in a topic that it has not read before.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum GroupReset {
    Earliest,
    Latest,
}

/// How partitions are distributed.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AssignorName {
    /// Each member gets a range of each topic.
    Range,
    /// Partitions are assigned to the members in turn.
    RoundRobin,
    /// As few partitions as possible change their member.
    Sticky,
    /// The same as `sticky`.
    #[serde(rename = "cooperative-sticky")]
    CooperativeSticky,
    /// The same as `sticky`, under Kafka's name.
    Uniform,
}

impl JoinGroup {
    pub(crate) fn start(&self) -> GroupStart {
        match self.offset_reset {
            Some(GroupReset::Earliest) => GroupStart::Earliest,
            Some(GroupReset::Latest) | None => GroupStart::Latest,
        }
    }

    pub(crate) fn takes_over(&self) -> bool {
        self.takeover.unwrap_or(false)
    }

    /// Validates the join request, and converts it to the member's subscription.
    ///
    /// # Errors
    /// 422 `validation-failed`.
    pub(crate) fn into_subscription(self) -> Result<GroupSubscription, ApiError> {
        let names = self.topics.unwrap_or_default();
        if names.is_empty() && self.topic_regex.is_none() {
            return Err(ApiError::invalid("/topics", "required", "a member needs 'topics' or 'topic_regex'"));
        }
        let topics = parse_topics(&names)?;
        let short = |pointer: &'static str, text: &Option<String>, max: usize| {
            let length = text.as_ref().map_or(0, |text| text.chars().count());
            require_range(pointer, length, 0, max)
        };
        short("/topic_regex", &self.topic_regex, REGEX_CHARACTERS_MAX)?;
        short("/join_id", &self.join_id, GROUP_NAME_CHARACTERS_MAX)?;
        short("/rack", &self.rack, GROUP_NAME_CHARACTERS_MAX)?;
        short("/client_id", &self.client_id, GROUP_NAME_CHARACTERS_MAX)?;
        short("/instance_id", &self.instance_id, GROUP_NAME_CHARACTERS_MAX)?;
        if self.instance_id.as_ref().is_some_and(String::is_empty) {
            return Err(ApiError::invalid("/instance_id", "out-of-range", "the instance id must not be empty"));
        }
        let session_timeout_ms = self.session_timeout_ms.unwrap_or(SESSION_TIMEOUT_MS);
        require_range("/session_timeout_ms", session_timeout_ms, TIMEOUT_MS_MIN, TIMEOUT_MS_MAX)?;
        let max_poll_interval_ms = self.max_poll_interval_ms.unwrap_or(MAX_POLL_INTERVAL_MS);
        require_range("/max_poll_interval_ms", max_poll_interval_ms, TIMEOUT_MS_MIN, TIMEOUT_MS_MAX)?;
        let assignor = match self.assignor {
            Some(AssignorName::Range) => Assignor::Range,
            Some(AssignorName::RoundRobin) => Assignor::RoundRobin,
            Some(AssignorName::Sticky) => Assignor::Sticky,
            Some(AssignorName::CooperativeSticky | AssignorName::Uniform) | None => Assignor::CooperativeSticky,
        };
        Ok(GroupSubscription {
            instance_id: self.instance_id,
            rack: self.rack,
            client_id: self.client_id.unwrap_or_default(),
            client_host: String::new(),
            topics,
            topic_regex: self.topic_regex,
            rebalance_timeout_ms: max_poll_interval_ms,
            assignor,
            session_timeout_ms,
            max_poll_interval_ms,
            join_id: self.join_id.filter(|id| !id.is_empty()),
            ..GroupSubscription::default()
        })
    }
}

/// Reads the field `topics`.
///
/// # Errors
/// 422 `validation-failed`.
pub fn parse_topics(names: &[String]) -> Result<BTreeSet<TopicName>, ApiError> {
    require_range("/topics", names.len(), 0, TOPICS_MAX)?;
    let parse = |(index, name): (usize, &String)| {
        TopicName::new(name)
            .map_err(|error| ApiError::invalid(format!("/topics/{index}"), "topic-name", error.to_string()))
    };
    names.iter().enumerate().map(parse).collect()
}

/// A member of a group.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "member_id": "reader-1", "member_epoch": 1, "session_timeout_ms": 45000, "max_poll_interval_ms": 300_000,
    "assignment": [{"topic": "orders", "partition": 3, "next_offset": 1042}], "rejected": [], "skipped": [], "cursor": "AQEAAA"
}))]
pub(crate) struct MemberState {
    /// The member's name.
    pub(crate) member_id: String,
    /// The epoch of the member's assignment.
    pub(crate) member_epoch: i32,
    /// How long the member may go without sending a request, in ms.
    pub(crate) session_timeout_ms: i32,
    /// How long the member may process the records of one poll, in ms.
    pub(crate) max_poll_interval_ms: i32,
    /// The member's partitions.
    pub(crate) assignment: Vec<PartitionPosition>,
    /// Partitions whose offsets were not committed, because the member no longer has them.
    pub(crate) rejected: Vec<PartitionName>,
    /// Gaps in the partitions: records that the group will never receive, or that the log has lost.
    pub(crate) skipped: Vec<SkippedRecords>,
    /// An opaque token with the member's positions. Send it in the next request.
    pub(crate) cursor: String,
}

/// Records for a member of a group.
#[derive(Debug, ToSchema)]
#[schema(example = json!({
    "records": [
        {"topic": "orders", "partition": 3, "offset": 1042, "timestamp": 1_763_709_600_000_i64, "key": "u1", "value": {"total": 10}}
    ],
    "cursor": "AQEAAA", "member_epoch": 1, "assignment": [{"topic": "orders", "partition": 3, "next_offset": 1043}],
    "rejected": [], "skipped": []
}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct PollResponse {
    /// The records, ordered by offset in each partition. Empty if none arrived in time.
    records: Vec<FetchedRecord>,
    /// An opaque token with the member's positions. Send it in the next request.
    cursor: String,
    /// The epoch of the member's assignment.
    member_epoch: i32,
    /// The member's partitions.
    assignment: Vec<PartitionPosition>,
    /// Partitions whose offsets were not committed, or whose `seek` had no effect, because the member does not have
    /// them.
    rejected: Vec<PartitionName>,
    /// Gaps in the partitions: records that the group will never receive, or that the log has lost.
    skipped: Vec<SkippedRecords>,
    /// With a filter: the number of records scanned.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    scanned_records: Option<u64>,
    /// With a filter: the number of records for which the expression failed, for example because a field is missing.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    filter_errors: Option<u64>,
    /// With a filter: why the scan stopped. `limit`: the page is full. `end`: no records remain. `budget`: the scan
    /// reached its time or byte limit; send the next request to continue.
    #[schema(nullable = false)]
    stopped_by: Option<String>,
}

/// A position in a partition.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 3, "next_offset": 1042}))]
pub(crate) struct PartitionPosition {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The offset of the next record.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
}

/// The offset from which a member continues in a partition.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 3, "next_offset": 1042}))]
pub(crate) struct SeekPosition {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The offset of the next record.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
}

impl SeekPosition {
    /// Validates the partition and the offset to seek to.
    ///
    /// # Errors
    /// 422 `validation-failed`, at `pointer`.
    pub(crate) fn parse(&self, pointer: &str) -> Result<(TopicPartition, Offset), ApiError> {
        let invalid =
            || ApiError::invalid(format!("{pointer}/next_offset"), "out-of-range", "offsets must be below 2^53");
        Ok((parse_partition(&self.topic, self.partition, pointer)?, Offset::new(self.next_offset).ok_or_else(invalid)?))
    }
}

/// Validates a topic name and a partition number from a request body.
///
/// # Errors
/// 422 `validation-failed`, at `pointer`.
pub(crate) fn parse_partition(topic: &str, partition: u32, pointer: &str) -> Result<TopicPartition, ApiError> {
    let topic = TopicName::new(topic)
        .map_err(|error| ApiError::invalid(format!("{pointer}/topic"), "topic-name", error.to_string()))?;
    Ok(TopicPartition { topic, partition: PartitionIndex::new(partition) })
}

impl PartitionPosition {
    pub(crate) fn new(at: &TopicPartition, next_offset: Offset) -> Self {
        Self { topic: at.topic.to_string(), partition: at.partition.get(), next_offset: next_offset.get() }
    }
}

impl From<&MemberPosition> for PartitionPosition {
    fn from(position: &MemberPosition) -> Self {
        Self::new(&position.partition, position.next_offset)
    }
}

/// A partition of a topic.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 3}))]
pub struct PartitionName {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
}

/// A partition from which a poll should return no records.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 3}))]
pub(crate) struct PausedPartition {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
}

impl PausedPartition {
    /// Validates the paused partition's topic name and number.
    ///
    /// # Errors
    /// 422 `validation-failed`, at `pointer`.
    pub(crate) fn parse(&self, pointer: &str) -> Result<TopicPartition, ApiError> {
        parse_partition(&self.topic, self.partition, pointer)
    }
}

impl From<&TopicPartition> for PartitionName {
    fn from(partition: &TopicPartition) -> Self {
        Self { topic: partition.topic.to_string(), partition: partition.partition.get() }
    }
}

/// A gap in a partition, caused by retention, truncation or compaction.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 3, "from_offset": 100, "to_offset": 250, "reason": "retention"}))]
pub(crate) struct SkippedRecords {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The offset that the group would have read next.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    from_offset: u64,
    /// The offset at which the group continues.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    to_offset: u64,
    /// Why records were skipped. Later versions may add reasons.
    ///
    /// - `retention`: the records from `from_offset` to `to_offset` were deleted before the group read them.
    /// - `truncation`: the log lost records that the group had already read, so the group moves back.
    /// - `compaction`: tombstones were removed before the group read them. The group's position does not change.
    #[schema(value_type = String)]
    reason: &'static str,
}

impl From<&Gap> for SkippedRecords {
    fn from(gap: &Gap) -> Self {
        let TopicPartition { topic, partition } = &gap.partition;
        Self {
            topic: topic.to_string(),
            partition: partition.get(),
            from_offset: gap.from.get(),
            to_offset: gap.to.get(),
            reason: gap.reason.as_str(),
        }
    }
}
