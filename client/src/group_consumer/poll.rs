//! What a poll returns.

use std::num::NonZeroU32;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};

use super::heartbeats::Timeouts;
use crate::admin::description::GroupTopicPartition;
use crate::record::{Record, WireRecord};

/// A position in a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPosition {
    /// The partition.
    #[serde(flatten)]
    pub partition: GroupTopicPartition,
    /// The offset of the next record.
    pub next_offset: u64,
}

/// Records that were deleted before the group has read them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupGap {
    /// The partition.
    #[serde(flatten)]
    pub partition: GroupTopicPartition,
    /// The offset that was next.
    pub from_offset: u64,
    /// The offset at which the group goes on: a later one after a deletion, an earlier one if the log has lost its end,
    /// and the same one if compaction has removed later tombstones.
    pub to_offset: u64,
}

/// A record and its topic.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupRecord {
    /// The topic.
    pub topic: String,
    /// The record.
    pub record: Record,
}

/// The result of a poll.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GroupPoll {
    /// The records, ordered by offset in each partition.
    pub records: Vec<GroupRecord>,
    /// Partitions that the member reads from now on.
    pub added: Vec<GroupTopicPartition>,
    /// Partitions that the member no longer reads. Another member gets them after the next poll. If the group has
    /// removed this member, because it was silent for too long, others may have them already, and a partition can be in
    /// both lists.
    pub removed: Vec<GroupTopicPartition>,
    /// Whether the group has removed this member. The offsets of `removed` can then no longer be committed.
    pub is_lost: bool,
    /// Records that the group will not get, or that the log has lost.
    pub skipped: Vec<GroupGap>,
}

impl GroupPoll {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty() && self.added.is_empty() && self.removed.is_empty() && self.skipped.is_empty()
    }
}

/// The answer to a join and to a poll.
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

/// Where the batches of one partition are in the answer.
#[derive(Deserialize)]
pub(super) struct PartitionBatches {
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) from_offset: u64,
    pub(super) bytes: usize,
    pub(super) value_encoding: String,
}

impl Polled {
    /// Only the answer to a join has them.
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
