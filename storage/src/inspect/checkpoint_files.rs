//! Reads a data directory's offset checkpoints for verification, and looks up a partition's entries in them.

use std::collections::BTreeMap;
use std::path::Path;

use tidegate_types::{Offset, TopicPartition};

use super::finding::{Finding, Kind};
use super::small_file::{SmallFile, read};
use crate::Error;
use crate::files::checkpoint::{self, FIRST_DIRTY, HIGH_WATERMARK, LOG_START, RECOVERY_POINT};
use crate::files::partition_metadata::partition_of;
use crate::io::Io;

/// The checkpoints of a data directory.
#[derive(Debug, Clone, Default)]
pub(super) struct CheckpointFiles {
    pub(super) starts: BTreeMap<TopicPartition, Offset>,
    pub(super) recovery_points: BTreeMap<TopicPartition, Offset>,
    pub(super) first_dirty: BTreeMap<TopicPartition, Offset>,
    pub(super) readable: BTreeMap<TopicPartition, Offset>,
    /// The names of the damaged files.
    pub(super) damaged: Vec<&'static str>,
    /// The problems found in the checkpoint files themselves.
    pub(super) findings: Vec<Finding>,
}

/// The offsets that the checkpoint files store for one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct CheckpointValues {
    pub(super) start: Option<Offset>,
    pub(super) recovery_point: Option<Offset>,
    pub(super) first_dirty: Option<Offset>,
    pub(super) readable: Option<Offset>,
}

impl CheckpointFiles {
    /// Reads the checkpoints in the data directory that contains a partition's directory.
    pub(super) fn around(io: &dyn Io, directory: &Path) -> Result<Self, Error> {
        match (partition_of(directory), directory.parent()) {
            (Some(_), Some(root)) => Self::read(io, root),
            _ => Ok(Self::default()),
        }
    }

    /// Reads the checkpoints in the data directory `root`.
    pub(super) fn read(io: &dyn Io, root: &Path) -> Result<Self, Error> {
        let mut files = Self::default();
        // The recovery points are read first. If a node is running, its logs only grow after that.
        let Self { recovery_points, starts, first_dirty, readable, .. } = &mut files;
        let mut damaged = Vec::new();
        for (name, into) in [
            (RECOVERY_POINT, recovery_points),
            (HIGH_WATERMARK, readable),
            (LOG_START, starts),
            (FIRST_DIRTY, first_dirty),
        ] {
            match read(io, &root.join(name), checkpoint::parse)? {
                SmallFile::Valid(offsets) => *into = offsets,
                SmallFile::Absent => {}
                SmallFile::Damaged => damaged.push(name),
            }
        }
        let finding = |name: &&'static str| {
            if *name == HIGH_WATERMARK {
                return Finding::note(
                    Kind::OffsetCheckpoint,
                    root.join(name),
                    0,
                    "not a valid offset checkpoint; the node replaces it with an empty one",
                );
            }
            let reason = match *name {
                FIRST_DIRTY => "not a valid offset checkpoint; the node starts only if the entries can still be parsed",
                _ => "not a valid offset checkpoint; the node cannot start until the file is repaired",
            };
            Finding::damage(Kind::OffsetCheckpoint, root.join(name), 0, reason)
        };
        files.findings = damaged.iter().map(finding).collect();
        files.damaged = damaged;
        Ok(files)
    }

    pub(super) fn of(&self, tp: &TopicPartition) -> CheckpointValues {
        let get = |offsets: &BTreeMap<TopicPartition, Offset>| offsets.get(tp).copied();
        CheckpointValues {
            start: get(&self.starts),
            recovery_point: get(&self.recovery_points),
            first_dirty: get(&self.first_dirty),
            readable: get(&self.readable),
        }
    }

    pub(super) fn starts_are_lost(&self) -> bool {
        self.damaged.contains(&LOG_START)
    }

    pub(super) fn first_dirty_is_lost(&self) -> bool {
        self.damaged.contains(&FIRST_DIRTY)
    }
}
