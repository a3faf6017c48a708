//! Makes data that may exist only in the page cache durable before recovery relies on it.

use std::path::Path;

use tidegate_types::Offset;

use crate::Error;
use crate::files::segment_files::file_name;
use crate::files::suspect_segments::RewrittenSegment;
use crate::segment::ActiveSegment;
use crate::segment::disk::Disk;

/// Replaces the last segment with a fresh copy if syncing the segment has failed. After such a failure, the page cache
/// may hold bytes that are not on the disk, and no later sync would write them.
pub(crate) fn rewrite_suspect(disk: &Disk, directory: &Path, bases: &[Offset]) -> Result<(), Error> {
    let io = disk.io.as_ref();
    let Some(last) = bases.last() else { return Ok(()) };
    if !disk.suspects.contains(io, directory)? {
        return Ok(());
    }
    let path = directory.join(file_name(*last, "log"));
    tracing::warn!(path = %path.display(), "rewriting the segment because an earlier sync failed");
    let file = io.open(&path).map_err(Error::io("open", &path))?;
    let bytes = file.len().map_err(Error::io("read the length of", &path))?;
    let copy = RewrittenSegment::copy(io, directory, *last, file.as_ref(), bytes)?;
    // Retention uses the file's modification time if the manifest has no arrival times.
    if let Ok(modified) = io.modified(&path)
        && let Err(error) = copy.file.set_modified(modified)
    {
        tracing::warn!(
            path = %path.display(), %error,
            "could not preserve the file's modification time; retention may keep its records longer"
        );
    }
    copy.install(io, directory, *last)
}

/// Syncs the active segment. After a kill, some of its bytes may be only in the page cache, but the recovered log
/// treats all of them as synced.
pub(crate) fn make_durable(disk: &Disk, directory: &Path, active: &mut ActiveSegment) -> Result<(), Error> {
    let io = disk.io.as_ref();
    let path = active.shared().path.clone();
    // Remove the preallocated zeros after the batches.
    if io.length(&path).map_err(Error::io("read the length of", &path))? > active.bytes() {
        active.cut_to_end().map_err(Error::io("truncate", &path))?;
    }
    if let Err(source) = active.sync() {
        // A second sync could succeed without writing anything, so the next startup must copy the segment.
        disk.suspects.add(io, directory);
        return Err(Error::Io { action: "sync", path, source });
    }
    io.sync_dir(directory).map_err(Error::io("sync directory", directory))?;
    disk.suspects.remove(io, directory)
}
