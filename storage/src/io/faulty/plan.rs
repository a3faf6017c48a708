//! Which faults a simulated disk has, and when.

use std::io;
use std::time::Duration;

/// The faults of a disk. Writes, syncs, truncations and changes of directories are steps, which are counted from 0.
#[derive(Debug, Clone, Default)]
pub struct FaultPlan {
    /// The power is cut at this step. The step may be done in part; all later ones fail.
    pub cut_at: Option<u64>,
    /// This step fails with this error; later ones work.
    pub fail_at: Option<(u64, io::ErrorKind)>,
    /// Kinds of operations that fail, once, for some time or always.
    pub failures: Vec<Failure>,
    /// The size of the disk in bytes. Writes beyond it fail with [`io::ErrorKind::StorageFull`].
    pub capacity: Option<u64>,
    /// How many bytes of the capacity each directory entry takes.
    pub entry_bytes: u64,
    /// How long each sync takes. With [`Duration::MAX`] it takes until there is another plan.
    pub sync_delay: Duration,
    /// How long each write takes.
    pub write_delay: Duration,
    /// How long the removal of a directory takes.
    pub removal_delay: Duration,
    /// How long the removal of a segment's `.log` file takes.
    pub segment_removal_delay: Duration,
    /// Selects how much of a failed write is written, what a failed sync leaves, and the order of directory listings.
    /// With 0, a failed write and a failed sync leave nothing, and listings are sorted.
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

/// Operations that fail.
#[derive(Debug, Clone)]
pub struct Failure {
    /// The kind of operation; `None` means all kinds.
    pub on: Option<Operation>,
    /// How many operations succeed before.
    pub skip: u64,
    /// How many operations fail; [`u64::MAX`] means all.
    pub times: u64,
    /// Their error.
    pub kind: io::ErrorKind,
}

impl FaultPlan {
    /// Counts an operation. Returns its error if it fails.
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

/// What happens to changes that were not synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Crash {
    /// All are lost.
    LoseAll,
    /// All are on the disk.
    KeepAll,
    /// Only the process was killed: all changes are still in the page cache, but not on the disk.
    Kill,
    /// The seed selects a state that each sector and each directory has had since its last sync. It also selects
    /// whether the file system has a journal. With a journal, changes of a directory are kept up to some point, and
    /// changes after a truncation only together with it. Without one, any change may be lost alone.
    Random(u64),
}
