//! The JSON type and validation for offset commits, both standalone and within a transaction.

use std::collections::HashSet;

use serde::Deserialize;
use tidegate_cluster::OffsetCommit;
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};
use utoipa::ToSchema;

use crate::error::ApiError;
use crate::request::require_range;

/// The maximum number of offsets in one request.
const OFFSETS_MAX: usize = 10_000;
/// The maximum total size of the `metadata` of all offsets in a commit request. The limit is needed because the
/// request's offsets are written together, and so must fit in one record batch.
const ALL_METADATA_BYTES_MAX: usize = 1 << 20;
/// The maximum size of one committed offset's metadata, like Kafka's `offset.metadata.max.bytes`.
const METADATA_BYTES_MAX: usize = 4_096;

/// An offset to commit.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 0, "next_offset": 1042, "expected_next_offset": 1000}))]
pub struct OffsetItem {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The offset of the next record to read.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
    /// The leader epoch of the last record that was read.
    #[schema(nullable = false, minimum = 0)]
    leader_epoch: Option<i32>,
    /// Arbitrary text to store with the committed offset. `getGroup` returns it.
    #[schema(nullable = false, max_length = 4096)]
    metadata: Option<String>,
    /// Makes the commit conditional. If the currently committed offset differs from this value, nothing is changed and
    /// the response is 409 `offset-changed`.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    expected_next_offset: Option<u64>,
}

/// Validates the offsets in a commit request.
///
/// # Errors
/// 422 `validation-failed`, with a pointer below `/offsets`.
pub fn commits(offsets: Vec<OffsetItem>) -> Result<Vec<OffsetCommit>, ApiError> {
    require_range("/offsets", offsets.len(), 1, OFFSETS_MAX)?;
    let commits =
        offsets.into_iter().enumerate().map(|(index, item)| item.into_commit(index)).collect::<Result<Vec<_>, _>>()?;
    if commits.iter().map(|commit| commit.metadata.len()).sum::<usize>() > ALL_METADATA_BYTES_MAX {
        let detail = format!("the total metadata of all offsets must not exceed {ALL_METADATA_BYTES_MAX} bytes");
        return Err(ApiError::invalid("/offsets", "too-long", detail));
    }
    let mut partitions = HashSet::new();
    if let Some(index) = commits.iter().position(|commit| !partitions.insert(&commit.partition)) {
        let detail = format!("{} appears more than once in this request", commits[index].partition);
        return Err(ApiError::invalid(format!("/offsets/{index}"), "duplicate", detail));
    }
    Ok(commits)
}

impl OffsetItem {
    fn into_commit(self, index: usize) -> Result<OffsetCommit, ApiError> {
        let invalid = |field: &str, code: &'static str, detail: String| {
            ApiError::invalid(format!("/offsets/{index}/{field}"), code, detail)
        };
        let topic = TopicName::new(&self.topic).map_err(|error| invalid("topic", "topic-name", error.to_string()))?;
        let offset = |field: &str, offset: u64| {
            Offset::new(offset).ok_or_else(|| invalid(field, "out-of-range", "offsets must be below 2^53".to_owned()))
        };
        let metadata = self.metadata.unwrap_or_default();
        if metadata.len() > METADATA_BYTES_MAX {
            return Err(invalid(
                "metadata",
                "too-long",
                format!("metadata must not exceed {METADATA_BYTES_MAX} bytes"),
            ));
        }
        if self.leader_epoch.is_some_and(|epoch| epoch < 0) {
            return Err(invalid("leader_epoch", "out-of-range", "the leader epoch must not be negative".to_owned()));
        }
        Ok(OffsetCommit {
            partition: TopicPartition { topic, partition: PartitionIndex::new(self.partition) },
            next_offset: offset("next_offset", self.next_offset)?,
            leader_epoch: self.leader_epoch.map(LeaderEpoch::new),
            metadata,
            expected: self.expected_next_offset.map(|expected| offset("expected_next_offset", expected)).transpose()?,
        })
    }
}
