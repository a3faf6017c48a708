//! Installs a compacted segment in place of the segments that it was built from. [`crate::compaction`] describes the
//! steps.

use std::path::PathBuf;
use std::sync::Arc;

use super::PartitionLog;
use crate::Error;
use crate::compaction::{Compacted, Compactor, LogDirectory, arrivals_of};
use crate::files::segment_files::{SWAP, file_name, remove_if_there};
use crate::io::Io;
use crate::producer_state::kafka_snapshot;
use crate::segment::list::SegmentList;
use crate::segment::{IndexFiles, Segment};

/// The old segments that were replaced by a compacted segment. Their files stay until [`ReplacedSegments::finish`], or
/// until the next startup.
#[derive(Debug)]
#[must_use = "the files of replaced segments have to be removed, on a thread that may block"]
pub struct ReplacedSegments {
    io: Arc<dyn Io>,
    directory: PathBuf,
    shared: Arc<SegmentList>,
    old: Vec<Arc<Segment>>,
    new: Arc<Segment>,
    indexes: IndexFiles,
}

impl ReplacedSegments {
    /// Removes the files of the old segments and gives the new one its final name. Blocks for as long as the file
    /// system takes. Until it returns, no other file of the log may be removed, and no other log may use the directory.
    ///
    /// # Errors
    /// [`Error::Io`]; the next startup finishes the rest. Until then the log must not be compacted.
    pub fn finish(self) -> Result<(), Error> {
        let _files = self.shared.lock_files();
        let swap = self.directory.join(file_name(self.new.base, SWAP));
        match self.io.length(&swap) {
            // A truncation has already completed the replacement, or has removed the segment.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            length => length.map_err(Error::io("read the length of", &swap))?,
        };
        let sync_dir = || self.io.sync_dir(&self.directory).map_err(Error::io("sync directory", &self.directory));
        for segment in &self.old {
            for suffix in ["index", "timeindex"] {
                remove_if_there(self.io.as_ref(), &segment.path.with_extension(suffix))?;
            }
            if segment.base != self.new.base {
                remove_if_there(self.io.as_ref(), &segment.path.with_extension(kafka_snapshot::SUFFIX))?;
                remove_if_there(self.io.as_ref(), &segment.path)?;
            }
        }
        // The removal must be durable before the rename: only the suffix `.log.swap` says which segments the new one
        // covers.
        sync_dir()?;
        self.io.rename(&swap, &self.new.path).map_err(Error::io("rename", &swap))?;
        sync_dir()?;
        if let Err(error) = self.indexes.write(self.io.as_ref(), &self.new.path) {
            // Missing indexes are rebuilt from the segment.
            tracing::warn!(%error, "could not write a segment's indexes; they will be rebuilt when needed");
        }
        self.new.unpin();
        Ok(())
    }
}

impl PartitionLog {
    /// Creates a compactor for this log, to be run on another thread.
    pub fn compactor(&self) -> Compactor {
        let home = LogDirectory { disk: self.disk.clone(), directory: self.directory.clone() };
        Compactor::new(home, Arc::clone(&self.shared), self.checkpoints.first_dirty.clone())
    }

    /// Replaces the old segments with the compacted segment. When this returns, new reads use the compacted segment,
    /// even after a restart.
    ///
    /// Returns `None` and changes nothing if one of the old segments has left the log meanwhile, or if the producer
    /// state cannot be saved first.
    ///
    /// # Errors
    /// [`Error::Poisoned`] or [`Error::Io`]. After an I/O error the log remains usable, but must not be compacted until
    /// the next startup.
    pub fn install(&mut self, compacted: Compacted) -> Result<Option<ReplacedSegments>, Error> {
        self.check_poison()?;
        let mut segments = Vec::clone(&self.shared.segments.load());
        let Compacted { replaces, segment, mut manifest_entry, indexes, path, cleaned_end, .. } = compacted;
        let Some(at) = segments.iter().position(|old| Arc::ptr_eq(old, &replaces[0])) else { return Ok(None) };
        let has_all = segments.len() > at + replaces.len()
            && segments[at..].iter().zip(&replaces).all(|(a, b)| Arc::ptr_eq(a, b));
        if !has_all {
            return Ok(None);
        }
        match self.save_producers_below(segments[at + replaces.len()].base) {
            Err(Error::Io { .. }) => return Ok(None),
            saved => saved?,
        }
        let has_aborts = self.shared.transactions.read().indexes.range(..manifest_entry.end).next().is_some();
        if has_aborts {
            self.sync()?;
        }
        // The wall clock may have jumped since the segment was written.
        manifest_entry.arrivals = arrivals_of(&replaces);
        segment.arrivals.set(manifest_entry.arrivals);
        let swap = self.directory.join(file_name(segment.base, SWAP));
        self.has_abandoned_swap = true;
        self.disk.io.rename(&path, &swap).map_err(Error::io("rename", &path))?;
        // After this sync the old files may be removed, because the new segment covers them.
        self.disk.io.sync_dir(&self.directory).map_err(Error::io("sync directory", &self.directory))?;
        // Update the manifest before the new segment gets its final name, because the old entries do not describe it.
        self.manifest.retain(|entry| !(manifest_entry.base..manifest_entry.end).contains(&entry.base));
        self.manifest.insert(self.manifest.partition_point(|entry| entry.base < manifest_entry.base), manifest_entry);
        self.write_manifest(self.active_entry)?;
        self.has_abandoned_swap = false;
        segments.splice(at..at + replaces.len(), [Arc::clone(&segment)]);
        self.shared.set_segments(segments);
        if has_aborts {
            self.forget_aborts_below(cleaned_end);
            self.save_producers_again();
        }
        let io = Arc::clone(&self.disk.io);
        let shared = Arc::clone(&self.shared);
        Ok(Some(ReplacedSegments {
            io,
            directory: self.directory.clone(),
            shared,
            old: replaces,
            new: segment,
            indexes,
        }))
    }
}
