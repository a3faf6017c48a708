//! Truncates a log's files so that a crash at any moment leaves either the old log or the truncated log.
//!
//! A truncation changes several files, and most intermediate states are not valid logs. For example, a compacted
//! segment has offset gaps and must not be the last segment. The file `truncation-checkpoint` is therefore written
//! first, and describes what the log keeps. If recovery finds this file, it finishes the truncation before it reads the
//! log.
//!
//! | step | on the disk | a crash after this step leaves |
//! |---|---|---|
//! | 1 | the log is synced, and its groups in the journal are void | the old log |
//! | 2 | `truncation-checkpoint` is written, synced and renamed | the truncated log: recovery repeats 3 to 8 |
//! | 3 | recovery point, high watermark, log start and first dirty offset are lowered in their checkpoints | the same |
//! | 4 | later segments leave `segment-checkpoint`, later epochs leave `leader-epoch-checkpoint` | the same |
//! | 5 | the files of later segments are removed | the same |
//! | 6 | the last remaining segment is truncated and synced | the same |
//! | 7 | producer state files beyond the new end are removed; an empty segment is created at the new end | the same |
//! | 8 | `truncation-checkpoint` is removed, and the directory is synced | the truncated log |
//!
//! No record is appended before step 8. The file has four lines: the version, the log's new end, base offset and bytes
//! of the last remaining segment (or `-` if no record remains), and the CRC-32C of the lines above.
//!
//! Steps 5 and 7 can remove the only file that still holds the producer state for batches deleted earlier. The state
//! below the new end is therefore written to `truncation-producers` before step 1. `truncation-producers` is removed
//! after step 8, once the state is in a regular file again.

use std::path::Path;

use tidegate_types::Offset;

use crate::Error;
use crate::files::checkpoint::LogCheckpoints;
use crate::files::leader_epochs::LeaderEpochs;
use crate::files::segment_files::{file_name, parse_any_file_name, remove_if_there};
use crate::files::suspect_segments::RewrittenSegment;
use crate::io::{Io, read_small, write_atomically};
use crate::producer_state::{kafka_snapshot, state_file};
use crate::segment::ActiveSegment;
use crate::segment::disk::Disk;
use crate::segment::manifest::{self, ManifestEntry};

pub(crate) const FILE: &str = "truncation-checkpoint";

/// Describes the part of a log that a truncation keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Truncation {
    /// The log end offset after the truncation.
    pub(crate) end: Offset,
    /// The last segment that keeps records. `None` if the log becomes empty.
    pub(crate) last: Option<KeptSegment>,
}

/// The last segment that still has records after a truncation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeptSegment {
    pub(crate) base: Offset,
    /// The file's length after the truncation.
    pub(crate) bytes: u64,
}

impl Truncation {
    /// Saves the planned truncation in `truncation-checkpoint` before any segment changes, so that recovery can finish
    /// the truncation after a crash.
    ///
    /// # Errors
    /// [`Error::Io`]. The file may have been created despite the error; [`forget`] removes it.
    pub(crate) fn write(&self, io: &dyn Io, directory: &Path) -> Result<(), Error> {
        let path = directory.join(FILE);
        write_atomically(io, &path, self.to_text().as_bytes()).map_err(Error::io("write", &path))
    }

    /// Reads the file of an interrupted truncation.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the file is damaged; [`Error::Io`].
    fn read(io: &dyn Io, directory: &Path) -> Result<Option<Self>, Error> {
        let path = directory.join(FILE);
        let Some(bytes) = read_small(io, &path).map_err(Error::io("read", &path))? else { return Ok(None) };
        let damaged = || Error::Corrupt { path, position: 0, reason: "not a truncation checkpoint".to_owned() };
        Self::parse(&bytes).map(Some).ok_or_else(damaged)
    }

    fn to_text(self) -> String {
        let last = self.last.map_or_else(|| "-".to_owned(), |last| format!("{} {}", last.base, last.bytes));
        let text = format!("0\n{}\n{last}\n", self.end);
        format!("{text}{:08x}\n", crc32c::crc32c(text.as_bytes()))
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let mut lines = text.lines().skip(1);
        let end = Offset::new(lines.next()?.parse().ok()?)?;
        let last = match lines.next()? {
            "-" => None,
            last => {
                let (base, bytes) = last.split_once(' ')?;
                Some(KeptSegment { base: Offset::new(base.parse().ok()?)?, bytes: bytes.parse().ok()? })
            }
        };
        let parsed = Self { end, last };
        // Comparing the encoded text also verifies the version and the CRC.
        (parsed.to_text() == text).then_some(parsed)
    }

    /// Whether the truncation keeps all data that this entry of `segment-checkpoint` describes.
    fn keeps(&self, known: &ManifestEntry) -> bool {
        self.last.is_some_and(|last| known.base < last.base || known.base == last.base && known.bytes <= last.bytes)
    }

    /// Whether the truncation removes the file `name`. If the log becomes empty, the producer state files are removed
    /// too, because they may cover records that the new leader never had.
    fn removes(&self, name: &str) -> bool {
        let Some(last) = self.last else {
            return name
                .split_once('.')
                .is_some_and(|(base, _)| base.len() == 20 && base.bytes().all(|byte| byte.is_ascii_digit()));
        };
        let is_of_producers = [kafka_snapshot::SUFFIX, state_file::SUFFIX].iter().any(|suffix| name.ends_with(suffix));
        !is_of_producers && parse_any_file_name(name).is_some_and(|base| base > last.base)
    }

    /// Removes the leader epochs of the truncated records. Returns whether anything changed.
    pub(crate) fn truncate_epochs(&self, epochs: &mut LeaderEpochs) -> bool {
        epochs.truncate(if self.last.is_some() { self.end } else { Offset::ZERO })
    }

    /// Lowers the checkpointed offsets to the truncated log's end, and removes the segments after that end. Safe to
    /// repeat.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn remove_later(
        &self,
        io: &dyn Io,
        directory: &Path,
        checkpoints: &LogCheckpoints,
    ) -> Result<(), Error> {
        checkpoints.lower(self.end)?;
        let known = manifest::read(io, directory)?;
        let kept: Vec<_> = known.into_iter().filter(|known| self.keeps(known)).collect();
        manifest::write(io, directory, &kept)?;
        if let Some(mut epochs) = LeaderEpochs::read(io, directory)?
            && self.truncate_epochs(&mut epochs)
        {
            epochs.write(io, directory)?;
        }
        for entry in io.list(directory).map_err(Error::io("list", directory))? {
            if !entry.is_dir && self.removes(&entry.name) {
                remove_if_there(io, &directory.join(&entry.name))?;
            }
        }
        io.sync_dir(directory).map_err(Error::io("sync directory", directory))
    }
}

/// Removes `truncation-checkpoint`, the file that tells recovery to finish a truncation. Called when a truncation is
/// complete, or is abandoned before it has changed the log.
///
/// # Errors
/// [`Error::Io`]. The file may still exist.
pub(crate) fn forget(io: &dyn Io, directory: &Path) -> Result<(), Error> {
    remove_if_there(io, &directory.join(FILE))?;
    io.sync_dir(directory).map_err(Error::io("sync directory", directory))
}

/// Finishes a log truncation that a crash interrupted, as described in the log's `truncation-checkpoint` file.
///
/// # Errors
/// [`Error::Corrupt`] if that file or the segment to be truncated is damaged; [`Error::Io`].
pub(crate) fn finish_interrupted(disk: &Disk, directory: &Path, checkpoints: &LogCheckpoints) -> Result<(), Error> {
    let io = disk.io.as_ref();
    let Some(truncation) = Truncation::read(io, directory)? else { return Ok(()) };
    truncation.remove_later(io, directory, checkpoints)?;
    if let Some(last) = truncation.last {
        cut(disk, directory, last)?;
    }
    // The first append sets the index interval.
    ActiveSegment::create(io, directory, truncation.end, 0)?;
    forget(io, directory)?;
    tracing::info!(directory = %directory.display(), log_end = %truncation.end, "finished an interrupted truncation");
    Ok(())
}

/// Shortens a segment to `bytes` bytes, and syncs it. The segment is the last one that a log truncation keeps.
fn cut(disk: &Disk, directory: &Path, KeptSegment { base, bytes }: KeptSegment) -> Result<(), Error> {
    let io = disk.io.as_ref();
    let path = directory.join(file_name(base, "log"));
    let file = io.open(&path).map_err(Error::io("open", &path))?;
    let length = file.len().map_err(Error::io("read the length of", &path))?;
    if length < bytes {
        let reason = format!("the file has {length} bytes, but {bytes} were synced");
        return Err(Error::Corrupt { path, position: length, reason });
    }
    if disk.suspects.contains(io, directory)? {
        // Copy the segment, because after a failed sync another sync would write nothing.
        return RewrittenSegment::copy(io, directory, base, file.as_ref(), bytes)?.install(io, directory, base);
    }
    file.set_len(bytes).map_err(Error::io("truncate", &path))?;
    file.sync_data().map_err(|source| {
        disk.suspects.add(io, directory);
        Error::Io { action: "sync", path, source }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::Faulty;

    /// A saved truncation is read back unchanged; a file that is incomplete or has one wrong bit is rejected.
    #[test]
    fn a_damaged_file_is_refused() {
        let offset = |n| Offset::new(n).unwrap();
        let disk = Faulty::new();
        let directory = Path::new("/t-0");
        disk.create_dir_all(directory).unwrap();
        assert_eq!(Truncation::read(&disk, directory).unwrap(), None);
        for last in [None, Some(KeptSegment { base: offset(7), bytes: 61 })] {
            let truncation = Truncation { end: offset(12), last };
            truncation.write(&disk, directory).unwrap();
            assert_eq!(Truncation::read(&disk, directory).unwrap(), Some(truncation));
            let text = truncation.to_text().into_bytes();
            for at in 0..text.len() {
                assert_eq!(Truncation::parse(&text[..at]), None, "{at} bytes");
                for bit in 0..8 {
                    let mut damaged = text.clone();
                    damaged[at] ^= 1 << bit;
                    assert_eq!(Truncation::parse(&damaged), None, "byte {at}, bit {bit}");
                }
            }
        }
        forget(&disk, directory).unwrap();
        assert_eq!(Truncation::read(&disk, directory).unwrap(), None);
    }
}
