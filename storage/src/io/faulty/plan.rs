//! Describes which faults the simulated disk injects, and when.

use std::io;
use std::time::Duration;

/// The faults that a simulated disk injects. Faults are scheduled by *step*: each write, sync, truncation or directory
/// change is one step, counted from 0.
#[derive(Debug, Clone, Default)]
pub struct FaultPlan {
    /// The number of the step (disk modification) during which the power is cut. That step may partly take effect, and
    /// all later steps fail.
    pub cut_at: Option<u64>,
    /// The number of a step (disk modification) that fails, and its error. Later steps succeed.
    pub fail_at: Option<(u64, io::ErrorKind)>,
    /// Rules that make certain kinds of disk operations fail once, several times or always.
    pub failures: Vec<Failure>,
    /// The size of the disk in bytes. Writes beyond it fail with [`io::ErrorKind::StorageFull`].
    pub capacity: Option<u64>,
    /// How many bytes of the capacity each directory entry takes.
    pub entry_bytes: u64,
    /// How long each sync takes. With [`Duration::MAX`], syncs block until the plan is replaced.
    pub sync_delay: Duration,
    /// How long each write takes.
    pub write_delay: Duration,
    /// How long the removal of a directory takes.
    pub removal_delay: Duration,
    /// How long the removal of a segment's `.log` file takes.
    pub segment_removal_delay: Duration,
    /// The seed for the simulated disk's random choices: how much data survives a failed write or sync, and the order
    /// of directory listings. Seed 0 turns the randomness off, so that no such data survives and listings are sorted.
    pub seed: u64,
}

/// An operation on a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Operation {
    Open,
    Read,
    List,
    Write,
    Sync,
    SyncDirectory,
    SyncFileSystem,
    SetLength,
    Create,
    Rename,
    Remove,
}

/// A rule that makes operations of the simulated disk fail.
#[derive(Debug, Clone)]
pub struct Failure {
    /// The kind of disk operation that fails; `None` means all kinds.
    pub on: Option<Operation>,
    /// How many operations succeed before the first failure.
    pub skip: u64,
    /// How many operations fail; [`u64::MAX`] means all.
    pub times: u64,
    /// The error that the failing operations return.
    pub kind: io::ErrorKind,
}

impl FaultPlan {
    /// Counts a disk operation against the failure rules. Returns the error to inject, if a rule makes the operation
    /// fail.
    pub(super) fn failure_of(&mut self, operation: Operation) -> Option<io::ErrorKind> {
        for failure in self.failures.iter_mut().filter(|failure| failure.on.is_none_or(|on| on == operation)) {
            if failure.skip > 0 {
                failure.skip -= 1;
            } else if failure.times > 0 {
                failure.times -= u64::from(failure.times < u64::MAX);
                return Some(failure.kind);
            }
        }
        None
    }
}

/// The kind of simulated crash, which decides what happens to unsynced changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Crash {
    /// The crash loses all unsynced changes.
    LoseAll,
    /// All unsynced changes reach the disk before the crash.
    KeepAll,
    /// Only the process was killed: all changes are still in the page cache, but not on the disk.
    Kill,
    /// The crash loses a random part of the unsynced changes, sector by sector. The number is the random seed.
    ///
    /// The seed also chooses the kind of file system to simulate. A journaling one preserves the order of directory
    /// changes and truncations. The other kind can lose any change independently.
    Random(u64),
}
