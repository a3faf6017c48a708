//! Recovers from an interrupted compaction at startup: removes compacted segments that are incomplete, and installs
//! those that are complete.

use std::path::{Path, PathBuf};

use tidegate_types::Offset;

use crate::Error;
use crate::error::is_unreadable;
use crate::files::segment_files::{CLEANED, SWAP, file_name, parse_any_file_name, remove_if_there};
use crate::io::Io;
use crate::segment::batch_scan::scan;
use crate::segment::manifest;

/// Finishes or undoes the interrupted compaction in a log's directory. This function can safely be interrupted and run
/// again.
pub(crate) fn finish_interrupted(io: &dyn Io, directory: &Path) -> Result<(), Error> {
    let names: Vec<_> =
        io.list(directory).map_err(Error::io("list", directory))?.into_iter().filter(|entry| !entry.is_dir).collect();
    let files = || names.iter().filter_map(|entry| Some((parse_any_file_name(&entry.name)?, entry.name.as_str())));
    for (_, name) in files().filter(|(_, name)| name.ends_with(CLEANED)) {
        remove_if_there(io, &directory.join(name))?;
    }
    for (base, name) in files().filter(|(_, name)| name.ends_with(SWAP)) {
        let path = directory.join(name);
        let end = end_of_whole(io, &path, base)?;
        let logs: Vec<_> = files().filter(|(_, name)| name.ends_with(".log")).map(|(of, _)| of).collect();
        check_covered(io, directory, &path, &logs, base, end)?;
        // The manifest still describes the old segments, so their entries must be removed.
        forget(io, directory, base, end)?;
        for (_, covered) in files().filter(|(of, covered)| (base..end).contains(of) && !covered.ends_with(SWAP)) {
            remove_if_there(io, &directory.join(covered))?;
        }
        io.sync_dir(directory).map_err(Error::io("sync directory", directory))?;
        io.rename(&path, &directory.join(file_name(base, "log"))).map_err(Error::io("rename", &path))?;
        io.sync_dir(directory).map_err(Error::io("sync directory", directory))?;
        tracing::info!(directory = %directory.display(), %base, %end, "finished an interrupted compaction");
    }
    Ok(())
}

/// Checks the offset range, `base` to `end`, of the segment that an interrupted compaction left at `path`. Fails if the
/// range reaches into the active segment or ends in the middle of an old segment.
///
/// A batch's base offset is not protected by the CRC. Without this check, one flipped bit could make the compacted
/// segment appear to end at a much higher offset, so that it would replace all later segments.
fn check_covered(
    io: &dyn Io,
    directory: &Path,
    path: &Path,
    logs: &[Offset],
    base: Offset,
    end: Offset,
) -> Result<(), Error> {
    let refuse = |reason: String| Err(Error::Corrupt { path: path.to_owned(), position: 0, reason });
    if !logs.iter().any(|of| *of >= end) {
        return refuse(format!("the compacted segment ends at offset {end} and would replace the active segment"));
    }
    let Some(last) = logs.iter().filter(|of| (base..end).contains(*of)).max() else { return Ok(()) };
    match end_of_whole(io, &directory.join(file_name(*last, "log")), *last) {
        Ok(reaches) if reaches > end => {
            refuse(format!("the compacted segment ends at offset {end}, within the segment that begins at {last}"))
        }
        // Damage in the old segment does not matter, because that segment is being replaced.
        Ok(_) | Err(Error::Corrupt { .. }) => Ok(()),
        Err(Error::Io { source, .. }) if is_unreadable(&source) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Updates `segment-checkpoint`, the list of synced segments, to omit those that a compacted segment replaces.
fn forget(io: &dyn Io, directory: &Path, base: Offset, end: Offset) -> Result<(), Error> {
    let known = manifest::read(io, directory)?;
    let left: Vec<_> = known.iter().copied().filter(|known| !(base..end).contains(&known.base)).collect();
    // A damaged manifest is replaced by an empty one.
    if left.len() == known.len() && !known.is_empty() { Ok(()) } else { manifest::write(io, directory, &left) }
}

/// Segment files with their base offsets, in order.
type Files = Vec<(Offset, PathBuf)>;

/// Lists a log's segment files as they will be once [`finish_interrupted`] has completed an interrupted compaction.
/// `segments` are the existing `.log` files.
pub(crate) fn with_swaps(io: &dyn Io, directory: &Path, segments: Files) -> Result<Files, Error> {
    let (segments, refused) = with_good_swaps(io, directory, segments)?;
    refused.into_iter().next().map_or(Ok(segments), Err)
}

/// Lists a log's segment files as they will be once an interrupted compaction is completed. A damaged compacted segment
/// is left out of the list, and its error is returned separately.
pub(crate) fn with_good_swaps(
    io: &dyn Io,
    directory: &Path,
    mut segments: Files,
) -> Result<(Files, Vec<Error>), Error> {
    let mut refused = Vec::new();
    let logs: Vec<_> = segments.iter().map(|(base, _)| *base).collect();
    for entry in io.list(directory).map_err(Error::io("list", directory))? {
        let Some(base) = parse_any_file_name(&entry.name).filter(|_| !entry.is_dir && entry.name.ends_with(SWAP))
        else {
            continue;
        };
        let path = directory.join(entry.name);
        let end = end_of_whole(io, &path, base)
            .and_then(|end| check_covered(io, directory, &path, &logs, base, end).map(|()| end));
        match end {
            Ok(end) => {
                segments.retain(|(of, _)| !(base..end).contains(of));
                segments.push((base, path));
            }
            Err(error @ Error::Corrupt { .. }) => refused.push(error),
            Err(error) => return Err(error),
        }
    }
    segments.sort();
    Ok((segments, refused))
}

/// Reads a completely written segment file, and returns the offset after its last batch.
fn end_of_whole(io: &dyn Io, path: &Path, base: Offset) -> Result<Offset, Error> {
    let file = io.open(path).map_err(Error::io("open", path))?;
    let corrupt = |position, reason| Error::Corrupt { path: path.to_owned(), position, reason };
    let mut end = base;
    let mut position = 0;
    let damage = scan(file.as_ref(), 0, &mut |at, batch| {
        if batch.header.first_offset() < end {
            return Err(format!(
                "the batch begins at offset {}, but the offsets before {end} are already in use",
                batch.header.base_offset
            ));
        }
        end = batch.header.last_offset().next();
        position = at + batch.bytes().len() as u64;
        Ok(())
    })
    .map_err(Error::io("read", path))?;
    match damage {
        Some(reason) => Err(corrupt(position, reason)),
        None if end == base => Err(corrupt(0, "the file contains no batch".to_owned())),
        None => Ok(end),
    }
}
