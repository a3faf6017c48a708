//! What the logs of a topic do not show of their past: removed tombstones, and the logs from which they were restored.
//!
//! Readers need it to find out whether their position still means what it did (`docs/decisions/changed-history.md`).
//! These types are stored in the metadata, so their fields are never renamed.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};

/// The names of deleted topics that are remembered.
const RETIRED_NAMES_MAX: usize = 1_000;

/// The past of one topic. Most topics have none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicHistory {
    /// The leader epoch in which its partitions begin.
    #[serde(skip_serializing_if = "is_zero")]
    pub first_epoch: LeaderEpoch,
    /// The id that the topic had in its backup, if it has kept that id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_id: Option<TopicId>,
    /// Whether a restore has begun and not finished.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_restoring: bool,
    /// The logs from which the topic was restored, the latest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<SourceLog>,
    /// The leader epoch of each partition at the end of the restore.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restored_in: Vec<LeaderEpoch>,
    /// The partitions that lack records.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub removed: BTreeMap<PartitionIndex, Removed>,
}

fn is_zero(epoch: &LeaderEpoch) -> bool {
    *epoch == LeaderEpoch::ZERO
}

/// The names of the latest deleted topics, the oldest first.
///
/// Kafka's consumers keep their positions by the name of a topic. They check them only when the leader epoch rises.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RetiredNames(VecDeque<RetiredName>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct RetiredName {
    name: TopicName,
    /// The highest leader epoch of the topic's partitions.
    last_epoch: LeaderEpoch,
}

impl RetiredNames {
    pub fn retire(&mut self, name: TopicName, last_epoch: LeaderEpoch) {
        let Self(names) = self;
        names.retain(|retired| retired.name != name);
        names.drain(..names.len().saturating_sub(RETIRED_NAMES_MAX - 1));
        names.push_back(RetiredName { name, last_epoch });
    }

    /// The leader epoch in which a new topic with this name begins.
    pub fn first_epoch(&self, name: &TopicName) -> LeaderEpoch {
        let Self(names) = self;
        let retired = names.iter().find(|retired| retired.name == *name);
        LeaderEpoch::new(retired.map_or(0, |retired| retired.last_epoch.get().saturating_add(1)))
    }
}

/// The records that a partition lacks between its start and its end, without those that a later record has replaced.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Removed {
    /// The offset after the last tombstone that any replica has removed.
    pub tombstone_horizon: Offset,
    /// That tombstone; `None` if it was removed before a restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_tombstone: Option<Tombstone>,
    /// Offsets whose records were deleted before a backup has copied them, ascending.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub holes: Vec<Range<Offset>>,
}

/// A tombstone. Tombstones are ordered as they were written, also if their log has lost its end in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tombstone {
    /// The leader epoch in which it was written.
    pub epoch: LeaderEpoch,
    /// Its offset.
    pub offset: Offset,
}

/// The logs that a topic had between its creation and its deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceLog {
    /// The id with which its cursors are sealed.
    pub id: TopicId,
    /// Its partitions, by index.
    pub partitions: Vec<SourcePartition>,
}

/// How much of an earlier log the present one has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourcePartition {
    /// Both logs have the same records below this offset.
    pub end: Offset,
    /// Where the leader epochs of the earlier log have ended, ascending.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub epochs: Vec<EpochEnd>,
}

/// What a reader has got in `epoch` or earlier is still in the log only below `end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochEnd {
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The first offset of the later epochs.
    pub end: Offset,
}

/// The history of a topic as a backup keeps it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedHistory {
    /// The topic's own logs, then those from which it was restored.
    pub logs: Vec<SourceLog>,
    /// As [`TopicHistory::removed`].
    pub removed: BTreeMap<PartitionIndex, Removed>,
}

/// A change of a topic's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HistoryChange {
    /// Closes the topic for clients.
    BeginRestore {
        /// The id in the backup. The topic keeps it unless another topic has it.
        saved_id: TopicId,
    },
    /// Opens the topic again. Changes nothing unless a restore has begun.
    FinishRestore(SavedHistory),
    /// Says that a replica is about to remove tombstones.
    RemoveTombstones {
        /// The partition.
        partition: PartitionIndex,
        /// The last of them.
        last: Tombstone,
    },
}

impl TopicHistory {
    /// The offset after the last removed tombstone or hole.
    pub fn removed_end(&self, partition: PartitionIndex) -> Offset {
        let last_hole = self.holes(partition, Offset::ZERO).last();
        last_hole.map_or(Offset::ZERO, |hole| hole.end).max(self.tombstone_horizon(partition))
    }

    /// As [`Removed::tombstone_horizon`].
    pub fn tombstone_horizon(&self, partition: PartitionIndex) -> Offset {
        self.removed.get(&partition).map_or(Offset::ZERO, |removed| removed.tombstone_horizon)
    }

    /// The holes of a partition that end after `from`.
    pub fn holes(&self, partition: PartitionIndex, from: Offset) -> &[Range<Offset>] {
        let holes = self.removed.get(&partition).map_or(&[][..], |removed| &removed.holes);
        &holes[holes.partition_point(|hole| hole.end <= from)..]
    }

    /// Whether the floor was raised for this tombstone, or for a later one.
    pub fn covers(&self, partition: PartitionIndex, tombstone: Tombstone) -> bool {
        self.removed.get(&partition).is_some_and(|removed| removed.last_tombstone >= Some(tombstone))
    }

    /// After a log has lost its end, new tombstones can be below the floor. The floor still rises, so that readers
    /// notice their removal.
    pub fn remove_tombstones(&mut self, partition: PartitionIndex, last: Tombstone) {
        if !self.covers(partition, last) {
            let horizon = last.offset.max(self.tombstone_horizon(partition)).checked_add(1).unwrap_or(Offset::MAX);
            self.raise_horizon(partition, horizon).last_tombstone = Some(last);
        }
    }

    pub fn raise_horizon(&mut self, partition: PartitionIndex, horizon: Offset) -> &mut Removed {
        let removed = self.removed.entry(partition).or_default();
        removed.tombstone_horizon = removed.tombstone_horizon.max(horizon);
        removed
    }
}

impl SourcePartition {
    /// Describes a log by the first offsets of its epochs. Beyond `epochs_max`, the oldest epochs count as one that has
    /// ended with the first of them. So their readers repeat records, and skip none.
    pub fn new(starts: &[(LeaderEpoch, Offset)], end: Offset, epochs_max: usize) -> Self {
        let mut epochs: Vec<EpochEnd> = Vec::new();
        for &(begun, start) in starts.iter().filter(|(begun, _)| *begun > LeaderEpoch::ZERO) {
            epochs.pop_if(|last| last.end == start);
            epochs.push(EpochEnd { epoch: LeaderEpoch::new(begun.get() - 1), end: start });
        }

        let excess = epochs.len().saturating_sub(epochs_max.max(1));
        if excess > 0 {
            epochs[excess].end = epochs[0].end;
            epochs.drain(..excess);
        }
        Self { end, epochs }
    }

    /// Where a reader of the earlier log continues that had reached `next` in `epoch`.
    pub fn resume_at(&self, next: Offset, epoch: LeaderEpoch) -> Offset {
        let ends = self.epochs.iter().filter(|ended| ended.epoch >= epoch).map(|ended| ended.end);
        ends.fold(next.min(self.end), Offset::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three replicas remove the same tombstones. Then the log loses its end, and a new tombstone is removed.
    #[test]
    fn each_new_removal_raises_the_horizon() {
        let partition = PartitionIndex::new(0);
        let mut history = TopicHistory::default();
        for (epoch, offset, horizon) in
            [(0, 999, 1_000), (0, 999, 1_000), (0, 7, 1_000), (1, 600, 1_001), (1, 600, 1_001)]
        {
            history.remove_tombstones(
                partition,
                Tombstone { epoch: LeaderEpoch::new(epoch), offset: Offset::new(offset).unwrap() },
            );
            assert_eq!(history.tombstone_horizon(partition).get(), horizon);
        }
    }

    /// Epochs 1 and 2 have no records. A shortened list only sends the oldest readers further back.
    #[test]
    fn readers_continue_within_their_epoch_and_the_backup() {
        let offset = |number| Offset::new(number).unwrap();
        let starts =
            [(0, 0), (1, 10), (3, 10), (4, 20), (7, 30)].map(|(epoch, start)| (LeaderEpoch::new(epoch), offset(start)));

        for (epochs_max, expected) in
            [(3, [10, 10, 10, 20, 30, 30, 30, 40, 40]), (2, [10, 10, 10, 10, 30, 30, 30, 40, 40])]
        {
            let source = SourcePartition::new(&starts, offset(40), epochs_max);
            let resumed = (0..9).map(|epoch| source.resume_at(offset(99), LeaderEpoch::new(epoch)).get());

            assert_eq!(Vec::from_iter(resumed), expected);
            assert_eq!(source.epochs.len(), epochs_max);
            assert_eq!(source.resume_at(offset(5), LeaderEpoch::ZERO), offset(5));
        }
    }
}
