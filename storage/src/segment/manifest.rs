//! The segment manifest lists the segments that recovery can use without reading them. For each segment it records the
//! synced size, the end offset and the checksums of the indexes.
//!
//! The manifest is the file `segment-checkpoint` in a partition's directory. It is replaced atomically, after a sync of
//! the data that it describes:
//!
//! ```text
//! 1                                                               version
//! 2                                                               entries
//! 0 52044 1073741000 1700000000000 5b3a01c2 00f1a2b3 1700000000003 1700000000207
//! 52044 60000 8800100 1700000009000 1c2d3e4f 55667788 1700000000208 1700000009007
//! 9abcdef0                                                        CRC-32C of all lines above
//! ```
//!
//! The fields of an entry are the base offset, end offset, size, largest timestamp, CRC-32C of `.index` and of
//! `.timeindex`, and the wall-clock times in ms of the segment's first and last append. The last segment may have grown
//! since its entry was written.
//!
//! Kafka has no such file, and ignores it. Recovery scans any segment that has no entry, or whose checksums are
//! `ffffffff`.

use std::fmt::Write as _;
use std::path::Path;

use tidegate_types::Offset;

use super::arrivals::Arrivals;
use crate::Error;
use crate::error::is_unreadable;
use crate::io::{Io, read_small, write_atomically};

pub(crate) const FILE: &str = "segment-checkpoint";

/// The checksums (CRC-32C) of a segment's index files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexChecksums {
    pub(crate) index: u32,
    pub(crate) times: u32,
}

impl IndexChecksums {
    /// The placeholder checksums for a segment whose index files were not written. 0 cannot serve as the placeholder,
    /// because it is the checksum of an empty file.
    pub(crate) const NONE: Self = Self { index: u32::MAX, times: u32::MAX };
}

/// An entry of `segment-checkpoint`. It describes the synced part of a segment, so that recovery need not scan that
/// part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ManifestEntry {
    pub(crate) base: Offset,
    /// The offset after the last batch.
    pub(crate) end: Offset,
    pub(crate) bytes: u64,
    /// The largest record timestamp in the segment; `i64::MIN` if the segment is empty.
    pub(crate) max_timestamp: i64,
    pub(crate) sums: IndexChecksums,
    /// The times of the first and last append; unknown if the segment is empty.
    pub(crate) arrivals: Arrivals,
}

impl ManifestEntry {
    pub(crate) fn has_indexes(&self) -> bool {
        self.sums != IndexChecksums::NONE
    }
}

/// Atomically replaces `segment-checkpoint`, the file that lists a log's synced segments.
pub(crate) fn write(io: &dyn Io, directory: &Path, entries: &[ManifestEntry]) -> Result<(), Error> {
    let path = directory.join(FILE);
    write_atomically(io, &path, to_text(entries).as_bytes()).map_err(Error::io("write", &path))
}

/// Reads `segment-checkpoint`, the list of a log's synced segments. Returns an empty list if the file is missing or
/// damaged; recovery then scans the whole log.
///
/// # Errors
/// [`Error::Io`] for any other error, which may be temporary.
pub(crate) fn read(io: &dyn Io, directory: &Path) -> Result<Vec<ManifestEntry>, Error> {
    let path = directory.join(FILE);
    let bytes = match read_small(io, &path) {
        Ok(Some(bytes)) => bytes,
        Ok(None) => return Ok(Vec::new()),
        Err(error) if !is_unreadable(&error) => return Err(Error::io("read", &path)(error)),
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "could not read the file; scanning the log");
            return Ok(Vec::new());
        }
    };
    Ok(parse(&bytes).unwrap_or_else(|| {
        tracing::warn!(path = %path.display(), "the file is damaged; scanning the log instead");
        Vec::new()
    }))
}

fn to_text(entries: &[ManifestEntry]) -> String {
    let mut text = format!("1\n{}\n", entries.len());
    for ManifestEntry { base, end, bytes, max_timestamp, sums, arrivals } in entries {
        let index = sums.index;
        let times = sums.times;
        let Arrivals { first, last } = arrivals;
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{base} {end} {bytes} {max_timestamp} {index:08x} {times:08x} {first} {last}");
    }
    let sum = crc32c::crc32c(text.as_bytes());
    let _ = writeln!(text, "{sum:08x}");
    text
}

pub(crate) fn parse(bytes: &[u8]) -> Option<Vec<ManifestEntry>> {
    let text = std::str::from_utf8(bytes).ok()?;
    let body = text.strip_suffix('\n')?;
    let (body, sum) = body.split_at(body.rfind('\n')? + 1);
    if u32::from_str_radix(sum, 16).ok()? != crc32c::crc32c(body.as_bytes()) {
        return None;
    }
    let mut lines = body.lines();
    if lines.next()? != "1" {
        return None;
    }
    let count: usize = lines.next()?.parse().ok()?;
    let entries = lines.map(parse_line).collect::<Option<Vec<_>>>()?;
    (entries.len() == count).then_some(entries)
}

fn parse_line(line: &str) -> Option<ManifestEntry> {
    let mut words = line.split(' ');
    let base = Offset::new(words.next()?.parse().ok()?)?;
    let end = Offset::new(words.next()?.parse().ok()?)?;
    let bytes = words.next()?.parse().ok()?;
    let max_timestamp = words.next()?.parse().ok()?;
    let index = u32::from_str_radix(words.next()?, 16).ok()?;
    let times = u32::from_str_radix(words.next()?, 16).ok()?;
    let arrivals = Arrivals { first: words.next()?.parse().ok()?, last: words.next()?.parse().ok()? };
    let sums = IndexChecksums { index, times };
    (words.next().is_none() && base <= end).then_some(ManifestEntry { base, end, bytes, max_timestamp, sums, arrivals })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::Faulty;

    fn entries() -> Vec<ManifestEntry> {
        let sums = IndexChecksums { index: 0x5b3a_01c2, times: 0 };
        let offset = |n| Offset::new(n).unwrap();
        vec![
            ManifestEntry {
                base: offset(0),
                end: offset(52_044),
                bytes: 1_073_741_000,
                max_timestamp: 1_700_000_000_000,
                sums,
                arrivals: Arrivals { first: 1_700_000_000_003, last: 1_700_000_000_207 },
            },
            ManifestEntry {
                base: offset(52_044),
                end: offset(52_044),
                bytes: 0,
                max_timestamp: i64::MIN,
                sums,
                arrivals: Arrivals::NONE,
            },
        ]
    }

    /// Entries are read as they were written, in this format.
    #[test]
    fn entries_are_read_as_written() {
        let disk = Faulty::new();
        let directory = Path::new("/t-0");
        disk.create_dir_all(directory).unwrap();
        assert_eq!(read(&disk, directory).unwrap(), []);
        write(&disk, directory, &entries()).unwrap();
        assert_eq!(read(&disk, directory).unwrap(), entries());
        let summed = |text: &str| format!("{text}{:08x}\n", crc32c::crc32c(text.as_bytes()));
        let text = "1\n2\n0 52044 1073741000 1700000000000 5b3a01c2 00000000 1700000000003 1700000000207\n\
                    52044 52044 0 -9223372036854775808 5b3a01c2 00000000 -9223372036854775808 -9223372036854775808\n";
        assert_eq!(to_text(&entries()), summed(text));
    }

    /// A manifest with any flipped bit, or truncated at any byte, has no entries.
    #[test]
    fn a_damaged_manifest_is_empty() {
        let disk = Faulty::new();
        let directory = Path::new("/t-0");
        disk.create_dir_all(directory).unwrap();
        let whole = to_text(&entries()).into_bytes();
        for at in 0..whole.len() {
            assert_eq!(parse(&whole[..at]), None, "cut at {at}");
            for bit in 0..8 {
                let mut bytes = whole.clone();
                bytes[at] ^= 1 << bit;
                // A hexadecimal digit may change its case.
                assert!(
                    parse(&bytes).is_none_or(|parsed| parsed == entries() && bytes.eq_ignore_ascii_case(&whole)),
                    "byte {at} bit {bit}"
                );
            }
        }
        write(&disk, directory, &entries()).unwrap();
        disk.open(&directory.join(FILE)).unwrap().set_len(30).unwrap();
        assert_eq!(read(&disk, directory).unwrap(), []);
    }
}
