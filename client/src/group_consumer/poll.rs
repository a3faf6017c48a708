//! The result types of a group member's poll: records, assignment changes and gaps.

use std::num::NonZeroU32;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};

use super::heartbeats::Timeouts;
use crate::admin::description::GroupTopicPartition;
use crate::record::{Record, WireRecord};

/// A position in a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPosition {
    #[serde(flatten)]
    pub partition: GroupTopicPartition,
    /// The offset of the next record.
    pub next_offset: u64,
}

/// A range of offsets that the group cannot read completely, because records were deleted or lost, or because
/// compaction removed tombstones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupGap {
    #[serde(flatten)]
    pub partition: GroupTopicPartition,
    /// The offset that was expected next.
    pub from_offset: u64,
    /// The offset at which the group continues reading.
    ///
    /// - Above `from_offset`: the records in between were deleted.
    /// - Below `from_offset`: the partition lost the end of its log.
    /// - Equal to `from_offset`: compaction removed tombstones that the group had not reached yet.
    pub to_offset: u64,
}

/// A record and its topic.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupRecord {
    pub topic: String,
    pub record: Record,
}

/// The result of a poll.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GroupPoll {
    /// The records, ordered by offset in each partition.
    pub records: Vec<GroupRecord>,
    /// Newly assigned partitions.
    pub added: Vec<GroupTopicPartition>,
    /// The partitions that were revoked from this member. Normally, other members get them only after this member's
    /// next poll.
    ///
    /// If this member timed out and had to rejoin, other members may have them already. A partition that it got back on
    /// rejoining is listed in both `added` and `removed`.
    pub removed: Vec<GroupTopicPartition>,
    /// Whether the group has removed this member. The offsets of `removed` can then no longer be committed.
    pub is_lost: bool,
    /// The offset ranges that the group cannot read, because their records were deleted or lost.
    pub skipped: Vec<GroupGap>,
}

impl GroupPoll {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty() && self.added.is_empty() && self.removed.is_empty() && self.skipped.is_empty()
    }
}

/// The response to a join and to a poll.
#[derive(Deserialize)]
pub(super) struct Polled {
    #[serde(default)]
    pub(super) records: Vec<GroupRecord>,
    #[serde(default)]
    pub(super) batches: Vec<PartitionBatches>,
    pub(super) cursor: String,
    pub(super) assignment: Vec<GroupPosition>,
    pub(super) skipped: Vec<GroupGap>,
    session_timeout_ms: Option<NonZeroU32>,
    max_poll_interval_ms: Option<NonZeroU32>,
}

/// Describes the section of a binary poll response that holds one partition's record batches.
#[derive(Deserialize)]
pub(super) struct PartitionBatches {
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) from_offset: u64,
    pub(super) bytes: usize,
    pub(super) value_encoding: String,
}

impl Polled {
    /// Returns the member's timeouts, which only a join response contains.
    pub(super) fn timeouts(&self) -> Option<Timeouts> {
        let duration = |millis: NonZeroU32| Duration::from_millis(millis.get().into());
        Some(Timeouts { session: duration(self.session_timeout_ms?), processing: duration(self.max_poll_interval_ms?) })
    }
}

impl<'de> Deserialize<'de> for GroupRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut wire = WireRecord::deserialize(deserializer)?;
        let topic = wire.topic.take().ok_or_else(|| serde::de::Error::missing_field("topic"))?;
        Ok(Self { topic, record: Record::from_wire(wire)? })
    }
}
