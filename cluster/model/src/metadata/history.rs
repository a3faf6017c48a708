//! The parts of a topic's history that its logs do not show: removed tombstones, and restores from backups.
//!
//! Readers use it to check whether their position is still valid (`docs/decisions/cursors-and-streams.md`).
//! These types are stored in the metadata, so their fields are never renamed.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};

use super::growth::Growth;
use super::key_index::{KeyIndexState, MisplacedRecords};

/// The number of deleted topics whose last leader epoch is remembered, so that a new topic with the same name can start
/// above that epoch.
const RETIRED_NAMES_MAX: usize = 1_000;

/// A topic's restores from backups and its removed tombstones, against which readers' positions are validated. It is
/// empty for most topics.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicHistory {
    /// The leader epoch in which the topic's partitions start.
    #[serde(skip_serializing_if = "is_zero")]
    pub first_epoch: LeaderEpoch,
    /// For a restored topic, the original topic's id, which clients continue to see. `None` if the topic was not
    /// restored, or if another topic already had that id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_id: Option<TopicId>,
    /// Whether a restore has begun and not finished.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_restoring: bool,
    /// The topics that this topic descends from. The first is the topic that was backed up. If that topic had itself
    /// been restored from a backup, its predecessors follow.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<SourceLog>,
    /// Each partition's leader epoch when the restore from a backup finished. A cursor from the original topic
    /// continues in this epoch.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restored_in: Vec<LeaderEpoch>,
    /// For each affected partition, what a reader may have missed: tombstones that compaction has removed, and offset
    /// ranges that the restored backup lacked.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub removed: BTreeMap<PartitionIndex, Removed>,
    /// Whether the records that are older than the topic's key index have been checked.
    #[serde(skip_serializing_if = "KeyIndexState::is_initial")]
    pub key_index: KeyIndexState,
}

fn is_zero(epoch: &LeaderEpoch) -> bool {
    *epoch == LeaderEpoch::ZERO
}

/// The names and last leader epochs of recently deleted topics, oldest first.
///
/// Kafka consumers track positions by topic name, and validate them only when the leader epoch rises. A new topic with
/// the same name must therefore start in a higher epoch.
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

/// What a reader of one partition may have missed: tombstones that compaction has removed, and offset ranges that the
/// restored backup lacked. Values that compaction replaced with newer ones are not tracked.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Removed {
    /// The offset after the last tombstone that any replica has removed.
    pub tombstone_horizon: Offset,
    /// The last tombstone that compaction has removed. `None` if none has been removed since the topic was restored
    /// from a backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_tombstone: Option<Tombstone>,
    /// The offset ranges that the restored log lacks, because their records were deleted before the backup could copy
    /// them. In ascending order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub holes: Vec<Range<Offset>>,
}

/// The position of a tombstone. Positions sort in write order, even across a log truncation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tombstone {
    /// The leader epoch in which the tombstone was written.
    pub epoch: LeaderEpoch,
    pub offset: Offset,
}

/// Describes the logs of a topic that was backed up, so that readers' positions in it can be mapped to the restored
/// topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceLog {
    /// The backed-up topic's id, needed to verify the checksums of the cursors that were issued for it.
    pub id: TopicId,
    /// For each partition of the backed-up topic, by index, how much of its log was restored.
    pub partitions: Vec<SourcePartition>,
}

/// How much of a backed-up partition's log the restored log contains.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourcePartition {
    /// The offset below which the original log and the restored log have the same records.
    pub end: Offset,
    /// The end offsets of the original log's leader epochs, in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub epochs: Vec<EpochEnd>,
}

/// The end of a leader epoch. Of the records that a reader received in `epoch` or earlier, only those below `end` are
/// still in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochEnd {
    pub epoch: LeaderEpoch,
    /// The offset at which this leader epoch ends and the next one starts.
    pub end: Offset,
}

/// What a backup stores about a topic's leader epochs, earlier restores and removed tombstones, so that readers'
/// cursors can still be validated after a restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedHistory {
    /// The end offsets and leader epochs of the backed-up topic. If that topic was itself restored from a backup, the
    /// entries for its predecessors follow.
    pub logs: Vec<SourceLog>,
    /// Each partition's removed tombstones and missing offset ranges; see [`TopicHistory::removed`].
    pub removed: BTreeMap<PartitionIndex, Removed>,
    /// The topic's earlier partition counts, with which a queue keeps the order of a key.
    pub growth: Growth,
}

/// A metadata change that starts or finishes a topic's restore, or records that compaction removes tombstones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HistoryChange {
    /// Marks the topic as being restored, which closes it to clients.
    BeginRestore {
        /// The topic's id in the backup. Clients see the restored topic under this id or, if another topic already uses
        /// it, under the restored topic's own id.
        saved_id: TopicId,
    },
    /// Ends a restore, and opens the topic to clients again. Changes nothing unless a restore has begun.
    FinishRestore(SavedHistory),
    /// Announces that a replica is about to remove tombstones.
    RemoveTombstones {
        partition: PartitionIndex,
        /// The last tombstone to be removed.
        last: Tombstone,
    },
    /// Reports that leaders have indexed their partitions, and whether they have found misplaced records.
    CheckKeys {
        /// See [`KeyIndexState::generation`].
        generation: u32,
        found: MisplacedRecords,
    },
}

impl TopicHistory {
    /// The offset from which a reader misses nothing in this partition: all tombstones that compaction has removed, and
    /// all ranges that a restored backup lacked, are below it.
    pub fn removed_end(&self, partition: PartitionIndex) -> Offset {
        let last_hole = self.holes(partition, Offset::ZERO).last();
        last_hole.map_or(Offset::ZERO, |hole| hole.end).max(self.tombstone_horizon(partition))
    }

    /// The offset after the last tombstone that compaction has removed; see [`Removed::tombstone_horizon`].
    pub fn tombstone_horizon(&self, partition: PartitionIndex) -> Offset {
        self.removed.get(&partition).map_or(Offset::ZERO, |removed| removed.tombstone_horizon)
    }

    /// The offset ranges that were missing from a partition's backup. Only ranges that end after `from` are returned.
    pub fn holes(&self, partition: PartitionIndex, from: Offset) -> &[Range<Offset>] {
        let holes = self.removed.get(&partition).map_or(&[][..], |removed| &removed.holes);
        &holes[holes.partition_point(|hole| hole.end <= from)..]
    }

    /// Whether the removal of this tombstone, or of a later one, has already been recorded.
    pub fn covers(&self, partition: PartitionIndex, tombstone: Tombstone) -> bool {
        self.removed.get(&partition).is_some_and(|removed| removed.last_tombstone >= Some(tombstone))
    }

    /// Records that compaction removes a partition's tombstones up to `last`. Readers detect this by a rise of
    /// `tombstone_horizon`, which normally becomes the offset after `last`. If the horizon is already that high, which
    /// can happen after a log truncation, it is raised by 1 instead.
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
    /// Describes a backed-up partition, given the first offset of each leader epoch and the end offset.
    ///
    /// At most `epochs_max` epochs are kept, by merging the oldest ones. After a restore, a reader whose position is in
    /// a merged epoch may receive records twice, but skips none.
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

    /// Where a reader continues in the restored log, after it reached `next` in `epoch` of the original log.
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
