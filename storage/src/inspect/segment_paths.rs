//! Lists a partition's segment files as recovery would leave them.

use std::path::{Path, PathBuf};

use tidegate_types::Offset;

use crate::Error;
use crate::compaction::with_swaps;
use crate::files::checkpoint::{LOG_START, read_offsets};
use crate::files::partition_metadata::partition_of;
use crate::files::segment_files::{file_name, parse_file_name};
use crate::io::Io;
use crate::log::without_trimmed;

/// Lists a partition's segment files and base offsets in order, as startup recovery would leave them. Segments that lie
/// entirely below the log start offset are omitted, except for the log's last segment. If an interrupted compaction
/// left a fully written segment (`.log.swap`), it is listed instead of the segments that it replaces.
///
/// # Errors
/// [`Error::Io`]; [`Error::Corrupt`] if the checkpoint of log starts is damaged.
pub fn segments(io: &dyn Io, directory: &Path) -> Result<Vec<(Offset, PathBuf)>, Error> {
    let all = with_swaps(io, directory, log_files(io, directory)?)?;
    if all.is_empty() {
        return Ok(all);
    }
    Ok(without_trimmed(all, log_start(io, directory)?))
}

/// The files in a directory that have the name of a segment, in order.
pub(super) fn log_files(io: &dyn Io, directory: &Path) -> Result<Vec<(Offset, PathBuf)>, Error> {
    let entries = io.list(directory).map_err(Error::io("list", directory))?;
    let mut bases: Vec<_> =
        entries.iter().filter(|entry| !entry.is_dir).filter_map(|entry| parse_file_name(&entry.name)).collect();
    bases.sort_unstable();
    Ok(bases.into_iter().map(|base| (base, directory.join(file_name(base, "log")))).collect())
}

/// Reads the log start offset from the data directory's checkpoint. Returns 0 if there is no entry, as when a
/// partition's directory was copied on its own.
fn log_start(io: &dyn Io, directory: &Path) -> Result<Offset, Error> {
    let (Some(tp), Some(root)) = (partition_of(directory), directory.parent()) else { return Ok(Offset::ZERO) };
    Ok(read_offsets(io, &root.join(LOG_START))?.get(&tp).copied().unwrap_or(Offset::ZERO))
}
