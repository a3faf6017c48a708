//! References to partitions, and snapshots of a partition's offsets and leader epochs as reported by its leader.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};

use crate::error::Error;
use crate::metadata::image::Topic;

/// Identifies a partition. The topic id distinguishes the topic from a later one with the same name.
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

/// Identifies a version of a log's contents. It consists of the leader epoch, and the number of times that the log has
/// been truncated to repair it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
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

/// An offset or leader epoch from a reader's request. The leader compares the value with its own log, to detect a
/// reader that is ahead of that log.
#[derive(Debug, Clone, Copy)]
pub enum Seen {
    Nothing,
    /// The reader requests this offset, which implies that the log has reached it.
    Offset(u64),
    /// The reader's cursor was issued by the leader of this epoch.
    Epoch(LeaderEpoch),
}

impl Seen {
    /// Whether the reader has seen a leader epoch above `epoch`, or an offset beyond `log_end`.
    ///
    /// Both arguments describe the leader that received the request. A true result does not prove that the reader's
    /// position is invalid, because that leader may have been replaced by a newer one.
    pub fn is_ahead_of(self, epoch: LeaderEpoch, log_end: Offset) -> bool {
        match self {
            Self::Nothing => false,
            Self::Offset(offset) => offset > log_end.get(),
            Self::Epoch(seen) => seen > epoch,
        }
    }
}

/// A snapshot of one partition's offsets and leader epochs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogState {
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// The last stable offset, below which committed records can be read.
    pub last_stable: Offset,
    /// The offset after the last non-transactional or committed record below `last_stable`.
    pub records_end: Offset,
    /// The offset from which the log has only transaction markers and aborted records, up to `last_stable`. A
    /// `read_committed` reader that gets here can skip to `last_stable`.
    pub batches_end: Offset,
    /// The offset at which a reader starts if it asks for `latest`. This is normally the last stable offset. Just after
    /// a leader change, it is the value that the last stable offset will have once the high watermark has caught up.
    pub latest_start: Offset,
    /// Whether the high watermark may be too low after a leader change: an earlier leader may have acknowledged records
    /// above it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_end_unknown: bool,
    pub log_end: Offset,
    pub epoch: LeaderEpoch,
    pub size_bytes: u64,
    pub repairs: u32,
    /// The first offset of each leader epoch, including the current one.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

impl LogState {
    /// Returns a placeholder with all offsets at 0, for a partition whose leader in `epoch` is gone.
    ///
    /// No real state has the placeholder's [`Generation`], so the two are never taken for the same version of the log.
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

    /// The offset at which a reader continues after it reached `next` in leader epoch `epoch`. This is normally `next`.
    /// If the reader was at 100 and a new leader truncated the log to 90, the result is 90, because offsets from 90 on
    /// now belong to different records.
    pub fn resume_at(&self, next: Offset, epoch: Option<LeaderEpoch>) -> Offset {
        let later = epoch.and_then(|epoch| self.epochs.iter().find(|(known, _)| *known > epoch));
        next.min(later.map_or(self.log_end, |(_, first)| *first))
    }

    /// The number of offsets from `next` up to and including the last readable record. Offsets below the log start
    /// offset are not counted.
    pub fn unread(&self, next: Offset) -> u64 {
        self.records_end.since(next.max(self.log_start))
    }

    /// Combines two snapshots of the same log's state, which may have arrived out of order, into the more recent state.
    ///
    /// Returns `None` if `other` is the more recent snapshot and shows that records that were readable have been lost.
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

/// The offsets and leader epochs of several partitions. A partition whose state could not be fetched has an error
/// instead. The errors are omitted when the value is sent to another node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(from = "Vec<(TopicPartition, LogState)>", into = "Vec<(TopicPartition, LogState)>")]
pub struct LogStates(pub BTreeMap<TopicPartition, Result<LogState, Error>>);

impl LogStates {
    /// Returns one partition's state.
    ///
    /// # Errors
    /// The error that occurred when the log's state was requested.
    pub fn get(&self, partition: &TopicPartition) -> Result<&LogState, Error> {
        self.0.get(partition).ok_or(Error::LeaderUnavailable)?.as_ref().map_err(Error::clone)
    }

    /// Like [`LogStates::get`], but takes the topic and partition separately.
    pub fn of(&self, topic: &TopicName, partition: PartitionIndex) -> Result<&LogState, Error> {
        self.get(&TopicPartition { topic: topic.clone(), partition })
    }

    /// The offset at which a reader continues in a partition: its own offset, or a lower one if the log was truncated
    /// (see [`LogState::resume_at`]). Returns the offset unchanged if the log's state is unavailable.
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

    /// A reader continues with a new leader, unless that leader lacks records that were readable before.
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
