//! Reading a log while it is written. A read takes a snapshot of the list of segments, without a lock, and returns complete batches as they
//! are stored.

use std::sync::Arc;

use bytes::Bytes;
use tidegate_types::batch::StoredBatches;
use tidegate_types::{BatchError, BatchHeader, Offset, StoredBatch, Timestamp, limits};

use crate::Error;
use crate::io::File;
use crate::segment::Segment;
use crate::segment_list::{SegmentList, holding};
use crate::time_index::TimeEntry;

mod epochs;
mod file_range;
pub use file_range::{FileRange, Located};

/// Whether a read may wait for the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadMode {
    /// Only data in the page cache is read. For threads that must not block.
    Cached,
    /// The read waits for the disk if necessary.
    Blocking,
}

/// The result of a read.
#[derive(Debug, Clone)]
pub enum ReadResult {
    /// Complete batches, which follow one another. Empty if the range has none.
    Batches {
        /// The batches. The first one may begin before the requested offset.
        bytes: Bytes,
        /// The offset after the last batch, at which the next read begins.
        next_offset: Offset,
    },
    /// The read would have to wait for the disk.
    WouldBlock,
    /// The requested offset is before the log start.
    Trimmed,
}

/// Reads one log. Cheap to clone.
#[derive(Debug, Clone)]
pub struct LogReader {
    pub(crate) shared: Arc<SegmentList>,
}

/// Bytes that are read in addition to the requested ones: the batch may begin this far after its index entry.
pub(crate) const SCAN_BYTES: u64 = 8 << 10;

impl LogReader {
    pub(crate) fn new(shared: Arc<SegmentList>) -> Self {
        Self { shared }
    }

    pub(crate) fn segments(&self) -> Arc<Vec<Arc<Segment>>> {
        self.shared.segments.load_full()
    }

    /// The first offset that can be read.
    pub fn log_start(&self) -> Offset {
        self.shared.log_start()
    }

    /// Size of all segments in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.shared.segments.load().iter().map(|segment| segment.bytes()).sum()
    }

    /// The largest number of bytes that reads from `start` on can return.
    pub fn bytes_from(&self, start: Offset) -> u64 {
        let segments = self.shared.segments.load();
        let first = holding(&segments, start);
        segments.iter().skip(first).enumerate().fold(0, |sum, (i, segment)| {
            let opened = if i == 0 { segment.if_open() } else { None };
            let skipped = opened.map_or(0, |opened| opened.index.lookup(start.since(segment.base)));
            sum + segment.bytes().saturating_sub(skipped)
        })
    }

    /// Reads complete batches with offsets in `[start, upper)`: at most `max_bytes` bytes, but at least one batch if there is one.
    ///
    /// A read returns batches of one segment only, so there may be more.
    ///
    /// # Errors
    /// [`Error::Io`], or [`Error::Corrupt`] if the file has no valid batch where one should be.
    pub fn read(&self, start: Offset, upper: Offset, max_bytes: usize, mode: ReadMode) -> Result<ReadResult, Error> {
        self.shared.read(|| self.read_once(start, upper, max_bytes, mode))
    }

    fn read_once(&self, start: Offset, upper: Offset, max_bytes: usize, mode: ReadMode) -> Result<ReadResult, Error> {
        // The list is read before the log start. So if a trim has shortened the list, the new log start is seen too.
        let segments = self.shared.segments.load_full();
        if start < self.log_start() {
            return Ok(ReadResult::Trimmed);
        }
        for segment in segments.iter().skip(holding(&segments, start)) {
            if segment.base >= upper {
                break;
            }
            match read_segment(segment, start, upper, max_bytes, mode) {
                // A trim has removed the file.
                Err(error) if error.is_missing() && start < self.log_start() => return Ok(ReadResult::Trimmed),
                Err(error) => return Err(error),
                Ok(ReadResult::Batches { bytes, .. }) if bytes.is_empty() => {}
                Ok(found) => return Ok(found),
            }
        }
        Ok(ReadResult::Batches { bytes: Bytes::new(), next_offset: start })
    }

    /// The first record below `upper` with a timestamp of at least `timestamp`. Timestamps may be in any order. Waits for the disk.
    ///
    /// # Errors
    /// As [`LogReader::read`].
    pub fn find_timestamp(&self, timestamp: Timestamp, upper: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
        self.shared.read(|| self.find_timestamp_once(timestamp, upper))
    }

    fn find_timestamp_once(&self, timestamp: Timestamp, upper: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
        let (segments, log_start) = (self.shared.segments.load_full(), self.log_start());
        for segment in segments.iter().filter(|segment| segment.max_timestamp() >= timestamp.millis() && segment.base < upper) {
            if let Some(found) = self.unless_trimmed(segment, first_in(segment, timestamp, log_start, upper))?.flatten() {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The record with the largest timestamp below `upper`; the first one if there are several. Waits for the disk.
    ///
    /// # Errors
    /// As [`LogReader::read`].
    pub fn find_max_timestamp(&self, upper: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
        self.shared.read(|| self.find_max_timestamp_once(upper))
    }

    fn find_max_timestamp_once(&self, upper: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
        let (segments, log_start) = (self.shared.segments.load_full(), self.log_start());
        let mut best: Option<i64> = None;
        for (i, segment) in segments.iter().enumerate().take_while(|(_, segment)| segment.base < upper) {
            // The largest timestamp of a compacted segment may be that of a removed record.
            let is_whole =
                !segment.may_have_gaps() && segment.base >= log_start && segments.get(i + 1).is_some_and(|next| next.base <= upper);
            let largest = if is_whole {
                Some(segment.max_timestamp())
            } else {
                self.unless_trimmed(segment, largest_in(segment, log_start, upper))?.flatten()
            };
            best = best.max(largest);
        }
        match best {
            Some(millis) => self.find_timestamp(Timestamp::from_millis(millis), upper),
            None => Ok(None),
        }
    }

    /// `None` if the segment was trimmed during the search.
    fn unless_trimmed<T>(&self, segment: &Segment, found: Result<T, Error>) -> Result<Option<T>, Error> {
        match found {
            Err(error) if error.is_missing() && segment.base < self.log_start() => Ok(None),
            found => found.map(Some),
        }
    }
}

/// The first record of a segment in `[log_start, upper)` with a timestamp of at least `timestamp`.
fn first_in(segment: &Segment, timestamp: Timestamp, log_start: Offset, upper: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
    let indexed = segment.open()?.times.lookup(timestamp.millis()).map_or(segment.base, |entry| offset_of(segment, entry));
    let mut next = indexed.max(log_start);
    while let Some((bytes, after)) = read_more(segment, next, upper)? {
        if let Some(found) = first_at_or_after(segment, bytes, timestamp, log_start)? {
            return Ok(Some(found));
        }
        next = after;
    }
    Ok(None)
}

/// The largest timestamp of a segment's records in `[log_start, upper)`. That of the whole segment may belong to a record outside this
/// range.
fn largest_in(segment: &Segment, log_start: Offset, upper: Offset) -> Result<Option<i64>, Error> {
    let (mut next, mut best) = (segment.base.max(log_start), None);
    let entry = segment.open()?.times.last_before(upper.since(segment.base));
    if let Some(entry) = entry.filter(|_| segment.base >= log_start) {
        best = Some(entry.timestamp);
        next = offset_of(segment, entry);
    }
    while let Some((bytes, after)) = read_more(segment, next, upper)? {
        for batch in StoredBatches::new(bytes).filter_map(Result::ok) {
            best = best.max(max_timestamp(segment, &batch, log_start)?);
        }
        next = after;
    }
    Ok(best)
}

fn offset_of(segment: &Segment, entry: TimeEntry) -> Offset {
    segment.base.checked_add(u64::from(entry.relative)).unwrap_or(Offset::MAX)
}

/// The largest timestamp of a batch's records from `log_start` on. Only a partly trimmed batch is decompressed for it.
fn max_timestamp(segment: &Segment, batch: &StoredBatch, log_start: Offset) -> Result<Option<i64>, Error> {
    if batch.header.record_count == 0 {
        // Its header still has the timestamp from before compaction.
        return Ok(None);
    }
    if batch.header.first_offset() >= log_start {
        return Ok(Some(batch.header.max_timestamp));
    }
    let corrupt = |error: BatchError| corrupt(segment, 0, error.to_string());
    let mut largest = None;
    for record in &batch.records().map_err(corrupt)? {
        let record = record.map_err(corrupt)?;
        if record.offset >= log_start {
            largest = largest.max(Some(record.timestamp.millis()));
        }
    }
    Ok(largest)
}

fn read_more(segment: &Segment, start: Offset, upper: Offset) -> Result<Option<(Bytes, Offset)>, Error> {
    const CHUNK_BYTES: usize = 1 << 20;
    match read_segment(segment, start, upper, CHUNK_BYTES, ReadMode::Blocking)? {
        ReadResult::Batches { bytes, next_offset } if !bytes.is_empty() => Ok(Some((bytes, next_offset))),
        _ => Ok(None),
    }
}

fn first_at_or_after(
    segment: &Segment,
    bytes: Bytes,
    timestamp: Timestamp,
    log_start: Offset,
) -> Result<Option<(Offset, Timestamp)>, Error> {
    let corrupt = |error: BatchError| corrupt(segment, 0, error.to_string());
    for batch in StoredBatches::new(bytes) {
        let batch = batch.map_err(corrupt)?;
        if batch.header.max_timestamp < timestamp.millis() || batch.header.is_control() {
            continue;
        }
        for record in &batch.records().map_err(corrupt)? {
            let record = record.map_err(corrupt)?;
            if record.timestamp >= timestamp && record.offset >= log_start {
                return Ok(Some((record.offset, record.timestamp)));
            }
        }
    }
    Ok(None)
}

pub(crate) fn corrupt(segment: &Segment, position: u64, reason: String) -> Error {
    Error::Corrupt { path: segment.path.clone(), position, reason }
}

/// Fills `buf` from the file; `None` if the read would have to wait for the disk and may not.
pub(crate) fn fill(segment: &Segment, file: &dyn File, buf: &mut [u8], position: u64, mode: ReadMode) -> Result<Option<()>, Error> {
    let io = Error::io("read", &segment.path);
    let result = match mode {
        ReadMode::Blocking => crate::io::read_exact_at(file, buf, position).map(Some),
        ReadMode::Cached => match file.try_read_at(buf, position) {
            // A short read: some page is not in the cache. The requested range is within the written part of the file.
            Ok(Some(n)) if n == buf.len() => Ok(Some(())),
            Ok(_) => Ok(None),
            Err(error) => Err(error),
        },
    };
    result.map_err(io)
}

/// A part of a segment in memory.
struct Window {
    position: u64,
    /// The expected offset of its first batch.
    expected: ExpectedOffset,
    bytes: Vec<u8>,
}

/// The expected offset of a batch, from an index entry, the segment's base offset or the previous batch. No CRC covers offsets, so readers
/// compare them: with a flipped bit, they would skip records.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ExpectedOffset {
    /// The batch begins with this offset or, in a compacted segment, not before it.
    First(Offset),
    /// The batch ends with this offset.
    Last(Offset),
}

impl ExpectedOffset {
    pub(crate) fn check(self, segment: &Segment, header: &BatchHeader) -> Result<(), String> {
        let (first, last) = (header.first_offset(), header.last_offset());
        let holds = match self {
            Self::First(offset) if segment.may_have_gaps() => first >= offset,
            Self::First(offset) => first == offset,
            Self::Last(offset) => last == offset,
        };
        if holds && segment.end().is_none_or(|end| last < end) {
            return Ok(());
        }
        Err(format!("the batch says that it holds offsets {first} to {last}, which cannot be: {self:?}"))
    }
}

fn read_segment(segment: &Segment, start: Offset, upper: Offset, max_bytes: usize, mode: ReadMode) -> Result<ReadResult, Error> {
    let opened = match mode {
        ReadMode::Cached => segment.if_open(),
        ReadMode::Blocking => Some(segment.open()?),
    };
    let Some(opened) = opened else { return Ok(ReadResult::WouldBlock) };
    let end = segment.bytes();
    let (mut position, mut expected) = match opened.index.floor(start.since(segment.base)) {
        Some(entry) => {
            let last = segment.base.checked_add(u64::from(entry.relative)).unwrap_or(Offset::MAX);
            (u64::from(entry.position), ExpectedOffset::Last(last))
        }
        None => (0, ExpectedOffset::First(segment.base)),
    };
    if position >= end && segment.end().is_none() {
        // The index already has a batch that was appended after `end` was read.
        return Ok(ReadResult::Batches { bytes: Bytes::new(), next_offset: start });
    }
    let mut want = SCAN_BYTES + max_bytes as u64;
    loop {
        let length = usize::try_from(want.min(end.saturating_sub(position))).unwrap_or(usize::MAX);
        let mut window = Window { position, expected, bytes: vec![0; length] };
        if fill(segment, opened.file.as_ref(), &mut window.bytes, position, mode)?.is_none() {
            return Ok(ReadResult::WouldBlock);
        }
        match select(segment, window, start, upper, max_bytes)? {
            Selected::Batches(bytes, next_offset) => return Ok(ReadResult::Batches { bytes, next_offset }),
            Selected::ReadOn { from, bytes, expected: next } if from + bytes as u64 <= end => {
                (position, expected) = (from, next);
                want = (bytes as u64).max(SCAN_BYTES + max_bytes as u64);
            }
            Selected::ReadOn { from, expected: ExpectedOffset::First(next), .. } if from == end => {
                if segment.end().is_some_and(|end| end != next) {
                    return Err(corrupt(segment, from, format!("the segment ends at offset {next}, which is too early")));
                }
                return Ok(ReadResult::Batches { bytes: Bytes::new(), next_offset: start });
            }
            Selected::ReadOn { from, .. } => return Err(corrupt(segment, from, "the last batch is cut short".to_owned())),
        }
    }
}

enum Selected {
    Batches(Bytes, Offset),
    /// The part ends before the first requested batch is complete. Continue at `from`, with at least `bytes` bytes.
    ReadOn {
        from: u64,
        bytes: usize,
        expected: ExpectedOffset,
    },
}

/// Selects the requested batches from a part of a segment.
fn select(segment: &Segment, window: Window, start: Offset, upper: Offset, max_bytes: usize) -> Result<Selected, Error> {
    let (mut at, mut expected) = (0, window.expected);
    let mut chosen: Option<(usize, Offset)> = None;
    while at < window.bytes.len() {
        let here = &window.bytes[at..];
        let from = window.position + at as u64;
        let header = match BatchHeader::parse(here) {
            Ok(header) => header,
            Err(BatchError::Truncated { needed, .. }) if chosen.is_none() => return Ok(Selected::ReadOn { from, bytes: needed, expected }),
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => return Err(corrupt(segment, from, error.to_string())),
        };
        expected.check(segment, &header).map_err(|reason| corrupt(segment, from, reason))?;
        let total = header.total_bytes();
        let after = ExpectedOffset::First(header.last_offset().next());
        if header.last_offset() < start {
            (at, expected) = (at + total, after);
            continue;
        }
        if header.first_offset() >= upper {
            break;
        }
        let begin = chosen.map_or(at, |(begin, _)| begin);
        if here.len() < total {
            if chosen.is_none() {
                return Ok(Selected::ReadOn { from, bytes: total, expected });
            }
            break;
        }
        if chosen.is_some() && at + total - begin > max_bytes {
            break;
        }
        chosen = Some((begin, header.last_offset().next()));
        (at, expected) = (at + total, after);
    }
    match chosen {
        Some((begin, next_offset)) => Ok(Selected::Batches(Bytes::from(window.bytes).slice(begin..at), next_offset)),
        // All batches in this part are before the requested ones.
        None if at >= window.bytes.len() => {
            let from = window.position + at as u64;
            Ok(Selected::ReadOn { from, bytes: limits::BATCH_HEADER_BYTES, expected })
        }
        None => Ok(Selected::Batches(Bytes::new(), start)),
    }
}
