//! Converts fields that several Kafka requests have in common.

use std::time::Duration;

use kafka_protocol::ResponseError as Kafka;
use tidegate_cluster::Isolation;
use tidegate_cluster::gateway::LeaderError;
use tidegate_types::{LeaderEpoch, PartitionIndex};

use crate::errors::code;

/// Converts Kafka's signed partition index to a `PartitionIndex`. A negative index becomes 2³¹ or more, which is beyond
/// the partitions of any topic.
pub fn partition(index: i32) -> PartitionIndex {
    PartitionIndex::new(index.cast_unsigned())
}

pub fn epoch(number: i32) -> Option<LeaderEpoch> {
    (number >= 0).then_some(LeaderEpoch::new(number))
}

pub fn isolation(level: i8) -> Isolation {
    if level == 0 { Isolation::Uncommitted } else { Isolation::Committed }
}

pub fn duration(millis: i32) -> Duration {
    Duration::from_millis(millis.try_into().unwrap_or(0))
}

pub(crate) fn size(bytes: i32) -> usize {
    bytes.try_into().unwrap_or(0)
}

pub fn leader_code(error: &LeaderError) -> i16 {
    match error {
        LeaderError::OldEpoch => Kafka::FencedLeaderEpoch.code(),
        LeaderError::UnknownEpoch => Kafka::UnknownLeaderEpoch.code(),
        // After this code, every client tries again at the same offset.
        LeaderError::UnknownEnd => Kafka::NotLeaderOrFollower.code(),
        LeaderError::UnknownTopicId => Kafka::UnknownTopicId.code(),
        LeaderError::OutOfRange => Kafka::OffsetOutOfRange.code(),
        LeaderError::Other(error) => code(error),
    }
}

/// Replaces `KAFKA_STORAGE_ERROR` with `NOT_LEADER_OR_FOLLOWER` if the request's version is too old for
/// `KAFKA_STORAGE_ERROR` (`knows_it` is false).
pub(crate) fn storage_code(code: i16, knows_it: bool) -> i16 {
    if code == Kafka::KafkaStorageError.code() && !knows_it { Kafka::NotLeaderOrFollower.code() } else { code }
}
