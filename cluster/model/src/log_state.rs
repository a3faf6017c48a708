//! References to partitions, and the offsets of their logs as the leaders have described them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};

use crate::error::Error;
use crate::metadata::image::Topic;

/// A partition. The id tells a topic from a later one with the same name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionRef {
    pub topic: TopicName,
    pub id: TopicId,
    pub partition: PartitionIndex,
}

impl PartitionRef {
    pub fn new(topic: &Topic, partition: PartitionIndex) -> Self {
        Self { topic: topic.name.clone(), id: topic.id, partition }
    }

    pub fn name(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.clone(), partition: self.partition }
    }
}

/// The leader epoch of a log, and how often a repair has shortened it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(LeaderEpoch, u32)", into = "(LeaderEpoch, u32)")]
pub struct Generation {
    pub epoch: LeaderEpoch,
    pub repairs: u32,
}

impl From<(LeaderEpoch, u32)> for Generation {
    fn from((epoch, repairs): (LeaderEpoch, u32)) -> Self {
        Self { epoch, repairs }
    }
}

impl From<Generation> for (LeaderEpoch, u32) {
    fn from(generation: Generation) -> Self {
        (generation.epoch, generation.repairs)
    }
}

/// What a reader has seen of a log.
#[derive(Debug, Clone, Copy)]
pub enum Seen {
    Nothing,
    /// It asks for this offset, so the log has reached it.
    Offset(u64),
    /// Its cursor is from the leader of this epoch.
    Epoch(LeaderEpoch),
}

impl Seen {
    /// Whether the reader has seen more than the leader of `epoch` has. That leader may have been replaced, so its log
    /// does not show that the reader is wrong.
    pub fn is_ahead_of(self, epoch: LeaderEpoch, log_end: Offset) -> bool {
        match self {
            Self::Nothing => false,
            Self::Offset(offset) => offset > log_end.get(),
            Self::Epoch(seen) => seen > epoch,
        }
    }
}

/// One log at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogState {
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// Committed records can be read below this offset.
    pub last_stable: Offset,
    /// The offset after the last plain or committed record below `last_stable`.
    pub records_end: Offset,
    /// From this offset up to `last_stable`, a reader needs no batch.
    pub batches_end: Offset,
    /// Where a reader at `latest` begins.
    pub latest_start: Offset,
    /// Whether records above the high watermark may have been acknowledged by an earlier leader.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_end_unknown: bool,
    pub log_end: Offset,
    pub epoch: LeaderEpoch,
    pub size_bytes: u64,
    pub repairs: u32,
    /// The first offset of each epoch that has begun, the leader's own included.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

impl LogState {
    /// The state of a log whose leader of `epoch` is gone. It has no records, and a generation that no real log has.
    pub fn unknown(epoch: LeaderEpoch) -> Self {
        let zero = Offset::ZERO;
        Self {
            log_start: zero,
            high_watermark: zero,
            last_stable: zero,
            records_end: zero,
            batches_end: zero,
            latest_start: zero,
            is_end_unknown: false,
            log_end: zero,
            epoch,
            size_bytes: 0,
            repairs: u32::MAX,
            epochs: Vec::new(),
        }
    }

    pub fn generation(&self) -> Generation {
        Generation { epoch: self.epoch, repairs: self.repairs }
    }

    /// The high watermark; `None` while records above it may have been acknowledged by an earlier leader.
    pub fn known_end(&self) -> Option<Offset> {
        (!self.is_end_unknown).then_some(self.high_watermark)
    }

    /// Where a reader continues that had reached `next` during leader epoch `epoch`. If the log has lost its end since
    /// then, other records have taken those offsets, and the result is the first of them.
    pub fn resume_at(&self, next: Offset, epoch: Option<LeaderEpoch>) -> Offset {
        let later = epoch.and_then(|epoch| self.epochs.iter().find(|(known, _)| *known > epoch));
        next.min(later.map_or(self.log_end, |(_, first)| *first))
    }

    /// The number of offsets from `next` to the last record that can be read. Deleted records do not count.
    pub fn unread(&self, next: Offset) -> u64 {
        self.records_end.since(next.max(self.log_start))
    }

    /// The state that a reader has after it has heard of both; `None` if records that could be read are lost.
    /// Descriptions can arrive in any order, and the offsets of the result never go back.
    pub fn merge(&self, other: &Self) -> Option<Self> {
        let order = |state: &Self| (state.generation(), state.high_watermark, state.log_end);
        let (earlier, later) = if order(self) <= order(other) { (self, other) } else { (other, self) };
        let is_repaired = earlier.epoch == later.epoch && earlier.repairs != later.repairs;
        let kept = later.resume_at(earlier.high_watermark, Some(earlier.epoch)).min(later.high_watermark);
        let is_lost = is_repaired || kept < earlier.high_watermark;
        // A stale description says nothing about what this reader has seen.
        if is_lost && order(other) < order(self) {
            return Some(self.clone());
        }
        (!is_lost).then(|| Self { log_start: earlier.log_start.max(later.log_start), ..later.clone() })
    }
}

/// Logs that were described together. Only those without an error cross to another node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(from = "Vec<(TopicPartition, LogState)>", into = "Vec<(TopicPartition, LogState)>")]
pub struct LogStates(pub BTreeMap<TopicPartition, Result<LogState, Error>>);

impl LogStates {
    /// # Errors
    /// Why the log was not described.
    pub fn get(&self, partition: &TopicPartition) -> Result<&LogState, Error> {
        self.0.get(partition).ok_or(Error::LeaderUnavailable)?.as_ref().map_err(Error::clone)
    }

    /// As [`LogStates::get`].
    pub fn of(&self, topic: &TopicName, partition: PartitionIndex) -> Result<&LogState, Error> {
        self.get(&TopicPartition { topic: topic.clone(), partition })
    }

    /// As [`LogState::resume_at`]. The offset is unchanged if the log was not described.
    pub fn resume_at(
        &self,
        topic: &TopicName,
        partition: PartitionIndex,
        next: Offset,
        epoch: Option<LeaderEpoch>,
    ) -> Offset {
        self.of(topic, partition).map_or(next, |state| state.resume_at(next, epoch))
    }
}

impl From<Vec<(TopicPartition, LogState)>> for LogStates {
    fn from(states: Vec<(TopicPartition, LogState)>) -> Self {
        Self(states.into_iter().map(|(partition, state)| (partition, Ok(state))).collect())
    }
}

impl From<LogStates> for Vec<(TopicPartition, LogState)> {
    fn from(states: LogStates) -> Self {
        states.0.into_iter().filter_map(|(partition, state)| Some((partition, state.ok()?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log from `start` to `end` whose epochs begin at these offsets.
    fn log(start: u64, end: u64, epochs: &[u64]) -> LogState {
        let offset = |n| Offset::new(n).unwrap();
        let epochs: Vec<_> = (0..).map(LeaderEpoch::new).zip(epochs.iter().copied().map(offset)).collect();
        let log_start = offset(start);
        let epoch = epochs[epochs.len() - 1].0;
        LogState {
            log_start,
            high_watermark: offset(end),
            last_stable: offset(end),
            records_end: offset(end),
            batches_end: offset(end),
            latest_start: offset(end),
            is_end_unknown: false,
            log_end: offset(end),
            epoch,
            size_bytes: 0,
            repairs: 0,
            epochs,
        }
    }

    /// The log ends at offset 10, in epoch 3.
    #[test]
    fn a_reader_is_ahead_by_its_offset_or_its_epoch() {
        let epoch = LeaderEpoch::new;
        for (seen, is_ahead) in [
            (Seen::Nothing, false),
            (Seen::Offset(10), false),
            (Seen::Offset(11), true),
            (Seen::Epoch(epoch(3)), false),
            (Seen::Epoch(epoch(4)), true),
        ] {
            assert_eq!(seen.is_ahead_of(epoch(3), Offset::new(10).unwrap()), is_ahead, "{seen:?}");
        }
    }

    /// A reader goes on with a new leader, unless that leader lacks records which could be read.
    #[test]
    fn readers_never_go_back() {
        let known = log(2, 10, &[0, 4]);
        for (heard, merged) in [
            (log(2, 12, &[0, 4]), Some(log(2, 12, &[0, 4]))),
            (log(2, 8, &[0, 4]), Some(known.clone())),
            (log(0, 3, &[0]), Some(known.clone())),
            (log(0, 20, &[0]), Some(known.clone())),
            (log(0, 11, &[0, 4, 10]), Some(log(2, 11, &[0, 4, 10]))),
            (log(2, 30, &[0, 4, 9]), None),
            (LogState { repairs: 1, ..log(2, 12, &[0, 4]) }, None),
        ] {
            assert_eq!(known.merge(&heard), merged, "{heard:?}");
        }
    }
}
