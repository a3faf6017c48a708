//! Builds and parses the names of segment files, and removes files. As in Kafka, a name is the segment's base offset in
//! 20 digits, followed by a suffix.

use std::path::Path;

use tidegate_types::Offset;

use crate::Error;
use crate::io::Io;

/// The suffix of a segment that is being rewritten, by compaction or after a failed sync. Recovery removes such a file.
pub(crate) const CLEANED: &str = "log.cleaned";
/// The file name suffix of a compacted segment that is completely written but has not yet replaced the old segments in
/// its offset range. If recovery finds such a file, it completes the replacement.
pub(crate) const SWAP: &str = "log.swap";

/// The name of a segment's file with this suffix: `%020d.log`.
pub(crate) fn file_name(base: Offset, suffix: &str) -> String {
    format!("{:020}.{suffix}", base.get())
}

/// The base offset in a name like `00000000000000000042.log`; `None` for other names.
pub(crate) fn parse_file_name(name: &str) -> Option<Offset> {
    base_of(name, &["log"])
}

/// Parses the base offset from a segment file name that ends in `suffix`.
pub(crate) fn parse_file_name_of(name: &str, suffix: &str) -> Option<Offset> {
    base_of(name, &[suffix])
}

/// Parses the base offset from the name of a segment's log file or of any file that accompanies it.
pub(crate) fn parse_any_file_name(name: &str) -> Option<Offset> {
    base_of(
        name,
        &[
            "log",
            "index",
            "index.tmp",
            "timeindex",
            "timeindex.tmp",
            "txnindex",
            "txnindex.tmp",
            "snapshot",
            "log.cleaned",
            "log.swap",
        ],
    )
}

fn base_of(name: &str, suffixes: &[&str]) -> Option<Offset> {
    let (digits, suffix) = name.split_once('.')?;
    if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) || !suffixes.contains(&suffix) {
        return None;
    }
    digits.parse().ok().and_then(Offset::new)
}

/// Removes a file. A missing file is not an error.
pub(crate) fn remove_if_there(io: &dyn Io, path: &Path) -> Result<(), Error> {
    match io.remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(Error::io("remove", path)(error)),
        _ => Ok(()),
    }
}

/// The suffix of a directory that is being removed, as in Kafka.
pub(crate) const DELETED_DIRECTORY: &str = "delete";

/// Removes the partition directories that were renamed to end in `suffix`.
pub(crate) fn remove_set_aside(io: &dyn Io, root: &Path, suffix: &str) -> Result<(), Error> {
    for entry in io.list(root).map_err(Error::io("list", root))? {
        if entry.is_dir && entry.name.rsplit_once('-').is_some_and(|(_, end)| end == suffix) {
            let path = root.join(entry.name);
            io.remove_dir_all(&path).map_err(Error::io("remove", &path))?;
        }
    }
    Ok(())
}
