//! Tracks *suspect* segments, whose sync has failed, and replaces each with a synced copy.
//!
//! After a failed `fdatasync`, the contents of the disk are unknown. Linux marks the pages as clean: they can still be
//! read, the kernel may drop them at any time, and a second sync succeeds without writing them. The log therefore
//! rejects writes until its last segment has been copied. If the node restarts first, recovery makes the copy.
//!
//! ```text
//!   a sync fails   1 create `sync-failed` in the log's directory   after a kill, the page cache and this file remain;
//!                                                                  after a power cut, only the bytes on the disk exist
//!   later, or at   2 copy the segment to <base>.log.cleaned, sync  after a crash, the next start makes a new copy
//!   the next start 3 rename it to <base>.log, sync the directory   the disk now holds all bytes that were read
//!                  4 remove `sync-failed`                          if a crash restores it, the segment is copied again
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tidegate_types::Offset;

use super::segment_files::{CLEANED, file_name, remove_if_there};
use crate::Error;
use crate::io::{File, Io};

/// The marker file. It is empty, and says that a sync of the last segment in its directory has failed.
pub(crate) const MARKER: &str = "sync-failed";

/// The directories of the logs in which a sync has failed. The last segment of each such log must be rewritten to a new
/// file. The failure is also recorded by a `sync-failed` marker file in the directory. This in-memory set is needed as
/// well, because creating that file can fail on a bad disk.
#[derive(Debug, Default)]
pub(crate) struct SuspectSegments(Mutex<BTreeSet<PathBuf>>);

impl SuspectSegments {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.0.lock()
    }

    /// Records that a sync of the last segment in `directory` has failed.
    pub(crate) fn add(&self, io: &dyn Io, directory: &Path) {
        self.lock().insert(directory.to_owned());
        let path = directory.join(MARKER);
        // The marker needs no sync. It matters only if the page cache survives, as it does when the process is killed,
        // and then the marker survives in the page cache too.
        match io.create(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => {
                tracing::error!(
                    path = %path.display(), %error,
                    "could not write the sync-failed marker; do not kill the node until the partition accepts \
                     records again"
                );
            }
            _ => {}
        }
    }

    /// Whether the last segment in `directory` must be rewritten because a sync of it failed.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn contains(&self, io: &dyn Io, directory: &Path) -> Result<bool, Error> {
        if self.lock().contains(directory) {
            return Ok(true);
        }
        let path = directory.join(MARKER);
        match io.length(&path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(Error::io("look for", &path)(error)),
        }
    }

    /// Clears the record of a failed sync, after the last segment in `directory` was replaced by a synced copy.
    ///
    /// # Errors
    /// [`Error::Io`]. The segment then has to be copied again.
    pub(crate) fn remove(&self, io: &dyn Io, directory: &Path) -> Result<(), Error> {
        remove_if_there(io, &directory.join(MARKER))?;
        self.lock().remove(directory);
        Ok(())
    }
}

/// A fresh, synced copy of a segment whose sync failed. It has a temporary name until it replaces that segment.
pub(crate) struct RewrittenSegment {
    pub(crate) file: Arc<dyn File>,
    bytes: u64,
    path: PathBuf,
}

/// The size of each read and write when a segment is copied, in bytes.
const COPY_BYTES: u64 = 1 << 20;
/// Bytes that are copied between two syncs. Syncing a gigabyte at once would delay the syncs of other logs.
const SYNC_BYTES: u64 = 32 << 20;

impl RewrittenSegment {
    /// Copies the first `bytes` bytes of the segment at `base`, or fewer if the file is shorter.
    ///
    /// # Errors
    /// [`Error::Io`]; then nothing has changed.
    pub(crate) fn copy(
        io: &dyn Io,
        directory: &Path,
        base: Offset,
        from: &dyn File,
        bytes: u64,
    ) -> Result<Self, Error> {
        let path = directory.join(file_name(base, CLEANED));
        remove_if_there(io, &path)?;
        let file = io.create(&path).map_err(Error::io("create", &path))?;
        let mut renewed = Self { file, bytes: 0, path };
        renewed.fill(from, bytes).inspect_err(|_| renewed.discard(io))?;
        Ok(renewed)
    }

    fn fill(&mut self, from: &dyn File, bytes: u64) -> Result<(), Error> {
        let mut synced = 0;
        let mut buffer = vec![0; usize::try_from(bytes.min(COPY_BYTES)).unwrap_or(0)];
        while self.bytes < bytes {
            let wanted = usize::try_from((bytes - self.bytes).min(COPY_BYTES)).unwrap_or(0);
            let read = from.read_at(&mut buffer[..wanted], self.bytes).map_err(Error::io("copy to", &self.path))?;
            if read == 0 {
                // The file is shorter than expected, because its new length was lost too.
                break;
            }
            self.file.write_all_at(&[&buffer[..read]], self.bytes).map_err(Error::io("write", &self.path))?;
            self.bytes += read as u64;
            if self.bytes - synced >= SYNC_BYTES {
                self.sync()?;
                synced = self.bytes;
            }
        }
        self.sync()
    }

    /// Syncs the copy of the segment to disk.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn sync(&self) -> Result<(), Error> {
        self.file.sync_data().map_err(Error::io("sync", &self.path))
    }

    /// Truncates the copy to `bytes` bytes.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn cut(&self, bytes: u64) -> Result<(), Error> {
        self.file.set_len(bytes).map_err(Error::io("truncate", &self.path))?;
        self.sync()
    }

    /// Removes the copy. If that fails, the next startup or the next copy removes it.
    pub(crate) fn discard(&self, io: &dyn Io) {
        let _ = io.remove_file(&self.path);
    }

    /// Replaces the segment with the copy.
    ///
    /// # Errors
    /// [`Error::Io`]. The segment's name may then refer to either the original or the copy; both hold the same records.
    pub(crate) fn install(&self, io: &dyn Io, directory: &Path, base: Offset) -> Result<(), Error> {
        io.rename(&self.path, &directory.join(file_name(base, "log"))).map_err(Error::io("rename", &self.path))?;
        io.sync_dir(directory).map_err(Error::io("sync directory", directory))
    }
}
