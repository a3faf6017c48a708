//! Trims a log: permanently deletes the records below an offset.
//!
//! ```text
//!   trim_to(N)               1 save the state of the producers     so that deleted requests still count as duplicates
//!                            2 sync, if N is above the synced end  so that no log ends before it starts
//!                            3 write N to the checkpoint           after a crash the log starts at N or later
//!                            4 raise the log start, drop segments  readers start at N or later
//!   RemovedSegments::remove  5 remove the files, sync the directory
//! ```
//!
//! After a crash before step 3 completes, the log start offset is either the old or the new one. After a later crash it
//! is the new one, and recovery removes any leftover files. The checkpoint alone determines which files are obsolete,
//! so they need not be renamed before removal. Readers of a removed segment keep its file open and can continue
//! reading.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidegate_types::{ErrorCode, Offset};

use super::PartitionLog;
use crate::Error;
use crate::files::segment_files::{parse_any_file_name, remove_if_there};
use crate::io::Io;
use crate::producer_state::kafka_snapshot;
use crate::segment::list::SegmentList;

/// Segments that were dropped from a log because its start offset advanced. Their files stay until
/// [`RemovedSegments::remove`], or until the next startup.
#[derive(Debug)]
#[must_use = "the files of trimmed segments have to be removed, on a thread that may block"]
pub struct RemovedSegments {
    io: Arc<dyn Io>,
    directory: PathBuf,
    shared: Arc<SegmentList>,
    /// The files to remove. They are held as paths, because an open file would keep its disk space allocated.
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
    /// [`Error::Io`]; the next startup removes the remaining files.
    pub fn remove(self) -> Result<(), Error> {
        if self.paths.is_empty() {
            return Ok(());
        }
        let _files = self.shared.lock_files();
        // After a truncation a new segment may have the name of a trimmed one.
        let segments = self.shared.segments.load_full();
        for path in self.paths.iter().filter(|path| segments.iter().all(|segment| segment.path != **path)) {
            // Remove the `.log` file first: it uses the most space, and leftover indexes are harmless.
            for suffix in ["log", "index", "timeindex", "txnindex", kafka_snapshot::SUFFIX] {
                remove_if_there(self.io.as_ref(), &path.with_extension(suffix))?;
            }
        }
        self.io.sync_dir(&self.directory).map_err(Error::io("sync directory", &self.directory))
    }
}

impl PartitionLog {
    /// Deletes all records below `to`, which must not exceed the log end offset. When this returns, no read starts
    /// below `to`, even after a crash. The log start offset never moves back. The active segment is kept even if all
    /// its records are deleted.
    ///
    /// If there is no disk space to save the producer state, the deletion proceeds anyway, because it is the only way
    /// to free space. A crash may then lose that state.
    ///
    /// # Errors
    /// [`Error::Io`] if the disk is full, the process is out of file descriptors, or the producer state cannot be
    /// saved; the log start offset is unchanged, and the log remains writable. After any other error, the log rejects
    /// writes. In both cases the log may start at `to` after a restart.
    pub fn trim_to(&mut self, to: Offset) -> Result<RemovedSegments, Error> {
        assert!(to <= self.log_end, "a trim ends within the log");
        self.check_poison()?;
        let start = to.max(self.log_start());
        let segments = self.shared.segments.load_full();
        if let Some(last) = trimmed_count(segments.len(), |i| segments[i].base, start).checked_sub(1) {
            match self.save_producers_below(segments[last + 1].base) {
                Err(error) if error.code() == ErrorCode::StorageFull => {}
                saved => saved?,
            }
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
            // The next startup removes the obsolete epochs.
            tracing::warn!(%error, "the leader epochs of deleted records were not removed");
        }
        Ok(())
    }

    /// Removes from the log the sealed segments that lie entirely below the log start offset, and returns their files
    /// for deletion.
    fn drop_trimmed(&mut self) -> RemovedSegments {
        let mut segments = Vec::clone(&self.shared.segments.load());
        let count = trimmed_count(segments.len(), |i| segments[i].base, self.log_start());
        let paths = segments.drain(..count).map(|segment| segment.path.clone()).collect();
        if count > 0 {
            let first = segments[0].base;
            self.shared.set_segments(segments);
            self.forget_aborts_below(first);
            // Update the manifest before the files are removed, because an entry without a file counts as a lost
            // segment.
            if let Err(error) = self.write_manifest(self.active_entry) {
                tracing::warn!(%error, "could not remove trimmed segments from segment-checkpoint");
            }
        }
        let io = Arc::clone(&self.disk.io);
        let shared = Arc::clone(&self.shared);
        RemovedSegments { io, directory: self.directory.clone(), shared, paths }
    }
}

/// Counts the leading segments that lie entirely below `start`. A segment ends where the next one starts, so the last
/// segment is never counted.
fn trimmed_count(segments: usize, base: impl Fn(usize) -> Offset, start: Offset) -> usize {
    (1..segments).take_while(|next| base(*next) <= start).count()
}

/// Removes the files of leftover segments below the log start offset, and drops those segments from `bases`. `bases` is
/// sorted and not empty.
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

/// Returns the sorted `segments` without those that lie entirely below the log start offset `start`. The last segment
/// is always kept.
pub(crate) fn without_trimmed<T>(mut segments: Vec<(Offset, T)>, start: Offset) -> Vec<(Offset, T)> {
    segments.drain(..trimmed_count(segments.len(), |i| segments[i].0, start));
    segments
}
