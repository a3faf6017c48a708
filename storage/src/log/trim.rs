//! Trimming: deleting a log's oldest records for good.
//!
//! ```text
//!   trim_to(N)               1 save the state of the producers     so that deleted requests still count as duplicates
//!                            2 sync, if N is above the synced end  so that no log ends before it starts
//!                            3 write N to the checkpoint           after a crash the log starts at N or later
//!                            4 raise the log start, drop segments  readers start at N or later
//!   RemovedSegments::remove  5 remove the files, sync the directory
//! ```
//!
//! A crash before step 3 has finished leaves the old start or the new one. A crash after it leaves the new start, and
//! files that the next start removes. The checkpoint alone says which files go, so they are not renamed before they are
//! removed. Readers of a removed segment hold its open file and read on.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidegate_types::{ErrorCode, Offset};

use super::PartitionLog;
use crate::Error;
use crate::files::segment_files::{parse_any_file_name, remove_if_there};
use crate::io::Io;
use crate::producer_state::kafka_snapshot;
use crate::segment::list::SegmentList;

/// Segments that a trim has taken out of a log. Their files stay until [`RemovedSegments::remove`], or until the next
/// start.
#[derive(Debug)]
#[must_use = "the files of trimmed segments have to be removed, on a thread that may block"]
pub struct RemovedSegments {
    io: Arc<dyn Io>,
    directory: PathBuf,
    shared: Arc<SegmentList>,
    /// Names, not open files: an open file keeps its space.
    paths: Vec<PathBuf>,
}

impl RemovedSegments {
    /// Whether there are no files to remove.
    pub fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Removes the files. Blocks for as long as the file system takes. Until it returns, no other log may use the
    /// directory.
    ///
    /// # Errors
    /// [`Error::Io`]; the next start removes the remaining files.
    pub fn remove(self) -> Result<(), Error> {
        if self.paths.is_empty() {
            return Ok(());
        }
        let _files = self.shared.lock_files();
        // After a truncation a new segment may have the name of a trimmed one.
        let segments = self.shared.segments.load_full();
        for path in self.paths.iter().filter(|path| segments.iter().all(|segment| segment.path != **path)) {
            // The log first: it takes the most space, and indexes without a log do no harm.
            for suffix in ["log", "index", "timeindex", "txnindex", kafka_snapshot::SUFFIX] {
                remove_if_there(self.io.as_ref(), &path.with_extension(suffix))?;
            }
        }
        self.io.sync_dir(&self.directory).map_err(Error::io("sync directory", &self.directory))
    }
}

impl PartitionLog {
    /// Deletes all records below `to`, which is at most the log's end. When this returns, no reader starts below `to`,
    /// also after a crash. A log start above `to` stays. The active segment stays, even if all its records are deleted.
    ///
    /// If the disk has no space for the state of the producers, a crash may lose it. The trim goes on, since nothing
    /// else frees space.
    ///
    /// # Errors
    /// [`Error::Io`] if the disk is full, or the process has no file handle left: the log start is unchanged, and the
    /// log goes on. Any other error poisons the log. In both cases the log may start at `to` after the next start.
    pub fn trim_to(&mut self, to: Offset) -> Result<RemovedSegments, Error> {
        assert!(to <= self.log_end, "a trim ends within the log");
        self.check_poison()?;
        let start = to.max(self.log_start());
        let segments = self.shared.segments.load_full();
        if let Some(last) = trimmed_count(segments.len(), |i| segments[i].base, start).checked_sub(1) {
            self.save_producers_below(segments[last + 1].base)?;
        }
        if to > self.log_start() {
            self.raise_log_start(to)?;
        }
        Ok(self.drop_trimmed())
    }

    fn raise_log_start(&mut self, to: Offset) -> Result<(), Error> {
        if to > self.synced_end {
            self.sync()?;
        }
        if let Err(error) = self.checkpoints.log_start.set(to) {
            return Err(if error.code() == ErrorCode::StorageFailed { self.poison(&error) } else { error });
        }
        self.shared.set_log_start(to);
        if self.epochs.cut_start(to)
            && let Err(error) = self.epochs.write(self.disk.io.as_ref(), &self.directory)
        {
            // The next start removes them.
            tracing::warn!(%error, "the leader epochs of deleted records were not removed");
        }
        Ok(())
    }

    /// Takes the segments that end before the log start out of the list.
    fn drop_trimmed(&mut self) -> RemovedSegments {
        let mut segments = Vec::clone(&self.shared.segments.load());
        let count = trimmed_count(segments.len(), |i| segments[i].base, self.log_start());
        let paths = segments.drain(..count).map(|segment| segment.path.clone()).collect();
        if count > 0 {
            let first = segments[0].base;
            self.shared.segments.store(Arc::new(segments));
            self.forget_aborts_below(first);
            // Before the files go: a segment that has an entry and no file counts as lost.
            if let Err(error) = self.write_manifest(self.active_entry) {
                tracing::warn!(%error, "the manifest still has trimmed segments");
            }
        }
        let io = Arc::clone(&self.disk.io);
        let shared = Arc::clone(&self.shared);
        RemovedSegments { io, directory: self.directory.clone(), shared, paths }
    }
}

/// How many of the first segments have no record from `start` on. A segment ends where the next one begins; the last
/// one is never counted.
fn trimmed_count(segments: usize, base: impl Fn(usize) -> Offset, start: Offset) -> usize {
    (1..segments).take_while(|next| base(*next) <= start).count()
}

/// Removes the files that an earlier trim has left, and their segments from `bases`. `bases` is sorted and not empty.
///
/// # Errors
/// [`Error::Io`].
pub(crate) fn remove_leftovers(
    io: &dyn Io,
    directory: &Path,
    bases: &mut Vec<Offset>,
    start: Offset,
) -> Result<(), Error> {
    if start == Offset::ZERO {
        return Ok(());
    }
    bases.drain(..trimmed_count(bases.len(), |i| bases[i], start));
    let kept_from = bases[0];
    for entry in io.list(directory).map_err(Error::io("list", directory))? {
        if !entry.is_dir && parse_any_file_name(&entry.name).is_some_and(|base| base < kept_from && base < start) {
            tracing::debug!(directory = %directory.display(), file = entry.name, "removed a file of a trimmed segment");
            remove_if_there(io, &directory.join(entry.name))?;
        }
    }
    Ok(())
}

/// The given segments, which are sorted, without those that a log starting at `start` no longer needs.
pub(crate) fn without_trimmed<T>(mut segments: Vec<(Offset, T)>, start: Offset) -> Vec<(Offset, T)> {
    segments.drain(..trimmed_count(segments.len(), |i| segments[i].0, start));
    segments
}
