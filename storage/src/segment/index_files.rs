//! Reads, writes and rebuilds a segment's `.index` and `.timeindex` files.

use std::path::Path;

use tidegate_types::Offset;

use super::batch_scan::{check_next, scan};
use super::index::{INDEX_INTERVAL_BYTES, IndexRule, OffsetIndex};
use super::manifest::IndexChecksums;
use super::time_index::{TimeEntry, TimeIndex};
use crate::Error;
use crate::error::is_unreadable;
use crate::io::{File, Io, read_small, write_atomically};

/// The contents of a segment's `.index` and `.timeindex`.
#[derive(Debug)]
pub(crate) struct IndexFiles {
    pub(super) index: Vec<u8>,
    pub(super) times: Vec<u8>,
}

impl IndexFiles {
    /// Writes the files next to the segment `log`.
    pub(crate) fn write(&self, io: &dyn Io, log: &Path) -> Result<(), Error> {
        for (suffix, bytes) in [("index", &self.index), ("timeindex", &self.times)] {
            let path = log.with_extension(suffix);
            write_atomically(io, &path, bytes).map_err(Error::io("write", &path))?;
        }
        Ok(())
    }
}

/// Reads the offset index and the time index of the segment file `log`. Returns `None` if either index is missing or
/// does not match its checksum. That is not an error, because the indexes can be rebuilt from the segment.
pub(crate) fn read_indexes(
    io: &dyn Io,
    log: &Path,
    sums: IndexChecksums,
) -> Result<Option<(OffsetIndex, TimeIndex)>, Error> {
    let read = |suffix: &str, sum: u32| -> Result<Option<Vec<u8>>, Error> {
        let path = log.with_extension(suffix);
        let bytes = match read_small(io, &path) {
            Err(error) if !is_unreadable(&error) => return Err(Error::io("read", &path)(error)),
            bytes => bytes.ok().flatten().filter(|bytes| crc32c::crc32c(bytes) == sum),
        };
        if bytes.is_none() {
            tracing::warn!(path = %path.display(), "the index is lost or damaged; it will be rebuilt from the log");
        }
        Ok(bytes)
    };
    let (Some(index), Some(times)) = (read("index", sums.index)?, read("timeindex", sums.times)?) else {
        return Ok(None);
    };
    Ok(OffsetIndex::from_bytes(&index).zip(TimeIndex::from_bytes(&times)))
}

pub(super) struct SegmentExtent {
    pub(super) base: Offset,
    /// The offset after the last batch.
    pub(super) end: Offset,
    pub(super) bytes: u64,
    pub(super) may_have_gaps: bool,
}

/// Rebuilds the indexes of a sealed segment by reading the whole segment.
///
/// # Errors
/// [`Error::Corrupt`] if the file does not have the expected batches; [`Error::Io`].
pub(crate) fn rebuild_indexes(
    path: &Path,
    file: &dyn File,
    extent: &SegmentExtent,
) -> Result<(OffsetIndex, TimeIndex), Error> {
    let index = OffsetIndex::default();
    let times = TimeIndex::default();
    let mut rule = IndexRule::new(INDEX_INTERVAL_BYTES);
    let mut next_offset = extent.base;
    let mut good_bytes = 0;
    let mut latest = i64::MIN;
    let damage = scan(file, 0, &mut |position, batch| {
        let header = &batch.header;
        if position >= extent.bytes {
            return Err("the batch lies beyond the segment's expected end".to_owned());
        }
        check_next(header, next_offset, extent.may_have_gaps)?;
        next_offset = header.last_offset().next();
        good_bytes = position + header.total_bytes() as u64;
        if let Some(entry) = rule.batch(extent.base, header, position) {
            index.push(entry);
        }
        if header.record_count > 0 && header.max_timestamp > latest {
            latest = header.max_timestamp;
            let relative = u32::try_from(header.last_offset().since(extent.base)).unwrap_or(u32::MAX);
            times.push(TimeEntry { timestamp: latest, relative });
        }
        Ok(())
    })
    .map_err(Error::io("read", path))?;
    if next_offset == extent.end && good_bytes == extent.bytes {
        return Ok((index, times));
    }
    let reason = damage.unwrap_or_else(|| {
        format!("the segment ends at offset {next_offset}, but the next one begins at {}", extent.end)
    });
    Err(Error::Corrupt { path: path.to_owned(), position: good_bytes, reason })
}
