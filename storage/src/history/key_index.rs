//! The crash test's random operations on the key index of a log, and the comparison of the index with the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{Offset, PartitionIndex};

use super::model::ReadRecord;
use super::scan::scan;
use super::{Check, ensure, offset};
use crate::io::{Faulty, Io, SplitMix};
use crate::keys::tests::expected::{ExpectedKey, ExpectedKeys, catch_up, compare, merge, usable_index};
use crate::keys::{KeyIndex, KeyIndexConfig, KeyIndexResources, KeyState, ReadableEnds};
use crate::{Error, PartitionLog};

/// An operation on a key index. Each one first opens the index if it is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexMove {
    CatchUp,
    Freeze,
    Flush,
    FlushAll,
    Merge,
    Reopen,
    /// Changes a bit of a run, or deletes the run.
    Damage,
    Compare,
}

impl IndexMove {
    /// Draws up to three moves. Damage and comparisons need a disk without faults.
    pub(super) fn draw(random: &mut SplitMix, is_disk_good: bool) -> Vec<Self> {
        let count = random.below(4);
        let moves = (0..count).map(|_| match random.below(30) {
            0..3 => Self::CatchUp,
            3..5 => Self::Freeze,
            5..7 => Self::Flush,
            7..17 => Self::FlushAll,
            17..23 => Self::Merge,
            23 => Self::Reopen,
            24 => Self::Damage,
            _ => Self::Compare,
        });
        moves.filter(|it| is_disk_good || !matches!(it, Self::Damage | Self::Compare)).collect()
    }
}

/// What the key indexes of one history share.
pub(super) struct KeyIndexes {
    config: KeyIndexConfig,
    memory_bytes: usize,
    resources: Arc<KeyIndexResources>,
    /// Merges may remove the compacted tombstones below this offset.
    tombstone_horizon: Offset,
    has_damaged_runs: bool,
}

impl KeyIndexes {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = SplitMix(seed ^ 3);
        let memory_bytes = random.pick(&[300, 1_500, 1 << 20]);
        let mode = if random.one_in(2) { KeyIndexMode::History } else { KeyIndexMode::Lookup };
        Self {
            config: KeyIndexConfig { generation: 1, partition: PartitionIndex::new(0), partition_count: 1, mode },
            memory_bytes,
            resources: KeyIndexResources::new(memory_bytes, 2, || ()),
            tombstone_horizon: random.pick(&[Offset::ZERO, Offset::MAX]),
            has_damaged_runs: false,
        }
    }

    /// Simulates the exit of the process.
    pub(super) fn end(&mut self) {
        self.resources = KeyIndexResources::new(self.memory_bytes, 2, || ());
    }

    /// Makes one move. The outer error comes from the disk, and the inner one is a violated expectation.
    pub(super) fn act(
        &mut self,
        what: IndexMove,
        disk: &Faulty,
        log: &mut PartitionLog,
        last_stable: Offset,
        random: &mut SplitMix,
    ) -> Result<Check, Error> {
        let index = match usable_index(log).filter(|_| what != IndexMove::Reopen) {
            Some(index) => index,
            None => log.open_key_index(self.config, &self.resources)?,
        };
        let result = match what {
            IndexMove::CatchUp => index.catch_up().map(|_| Ok(())),
            IndexMove::Freeze => {
                index.freeze();
                Ok(Ok(()))
            }
            IndexMove::Flush => index.flush(last_stable).map(|_| Ok(())),
            IndexMove::FlushAll => catch_up(&index, last_stable).and_then(|_| {
                index.freeze();
                index.flush(last_stable).map(|_| Ok(()))
            }),
            IndexMove::Merge => merge(log, self.tombstone_horizon, random.pick(&[700, u64::MAX])).map(|_| Ok(())),
            IndexMove::Reopen => Ok(Ok(())),
            IndexMove::Damage => self.damage(disk, log, random).map(Ok),
            IndexMove::Compare => catch_up(&index, last_stable).map(|_| self.check(&index, log, last_stable, random)),
        };

        if !index.is_damaged() {
            return result;
        }
        if !self.has_damaged_runs {
            return Ok(Err(format!("no run was changed, but the key index is damaged: {result:?}")));
        }
        // The rebuilt index must agree with the log.
        drop(index);
        if what == IndexMove::Compare { self.act(what, disk, log, last_stable, random) } else { Ok(Ok(())) }
    }

    fn damage(&mut self, disk: &Faulty, log: &PartitionLog, random: &mut SplitMix) -> Result<(), Error> {
        let entries = disk.list(log.directory()).map_err(Error::io("list", log.directory()))?;
        let runs = Vec::from_iter(entries.iter().map(|entry| &entry.name).filter(|name| name.ends_with(".keys")));
        if runs.is_empty() {
            return Ok(());
        }

        self.has_damaged_runs = true;
        let path = log.directory().join(random.pick(&runs));
        let damaged = if random.one_in(2) {
            disk.remove_file(&path)
        } else {
            disk.length(&path).and_then(|length| disk.flip_bit(&path, random.below(length), random.pick(&[0, 3, 7])))
        };
        damaged.map_err(Error::io("damage", &path))
    }

    /// Compares an index with the records in its log, unless the index cannot catch up yet.
    fn check(&self, index: &KeyIndex, log: &PartitionLog, last_stable: Offset, random: &mut SplitMix) -> Check {
        let end = log.log_end();
        if index.end() != end {
            let waits = index.end() < end && index.frozen_end().is_some_and(|frozen| frozen > last_stable);
            ensure!(waits, "the key index ends at {}, and the log at {end}", index.end());
            return Ok(());
        }

        let found = scan(&log.reader(), log.log_start().get(), end.get(), 1 << 20)?;
        let expected: ExpectedKeys = (0..6).map(|key| (vec![key], self.expected_key(key, log, &found))).collect();
        compare(index, &expected, ReadableEnds { last_stable: end, high_watermark: end }, random)
    }

    fn expected_key(&self, key: u8, log: &PartitionLog, found: &[ReadRecord]) -> ExpectedKey {
        let records = Vec::from_iter(found.iter().filter(|record| record.key == Some(key)));
        let deletion = records.iter().rfind(|record| self.config.mode.keeps_history() && record.value.is_none());
        let start = deletion.map_or(log.log_start().get(), |record| record.offset);
        let last = records.last().filter(|last| last.value.is_some());
        let key_end = last.map_or(Offset::ZERO, |last| offset(last.offset + 1));

        let required = (records.iter().filter(|record| record.offset >= start))
            .filter(|record| record.value.is_some() || offset(record.offset) >= self.tombstone_horizon);
        let others = BTreeSet::from_iter(found.iter().filter(|it| it.key != Some(key)).map(|it| it.offset));
        ExpectedKey {
            required: required.map(|record| offset(record.offset)).collect(),
            allowed: (start..log.log_end().get()).filter(|at| !others.contains(at)).map(offset).collect(),
            readable_end: log.log_end(),
            key_end,
            state: KeyState { key_end, open_producers: Vec::new() },
        }
    }
}
