//! Reads a log concurrently with its writer. A read takes a lock-free snapshot of the segment list, and returns
//! complete batches in their stored format.

use std::sync::Arc;

use bytes::Bytes;
use tidegate_types::batch::StoredBatches;
use tidegate_types::{BatchError, Offset, StoredBatch, Timestamp};

use crate::Error;
use crate::segment::Segment;
use crate::segment::list::{SegmentList, after_gap, holding};
use crate::segment::time_index::TimeEntry;
use crate::transactions::{AbortedBatches, AbortedList};

mod committed;
mod epochs;
mod file_range;
mod records;
mod window;
pub use committed::Isolation;
pub use file_range::{FileRange, Located};
use window::corrupt;
use window::read_segment;
pub use window::{ReadMode, ReadResult};

/// Reads one log. Cheap to clone.
#[derive(Debug, Clone)]
pub struct LogReader {
    pub(crate) shared: Arc<SegmentList>,
}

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

    /// When the active segment was last appended to, if the log keeps its file open. The time is the lowest possible if
    /// the segment is empty.
    pub fn open_file_written_at(&self) -> Option<Timestamp> {
        let segments = self.shared.segments.load();
        segments.last().filter(|last| last.is_held_open()).map(|last| Timestamp::from_millis(last.arrivals.get().last))
    }

    /// Size of all segments in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.shared.segments.load().iter().map(|segment| segment.bytes()).sum()
    }

    /// An upper bound on the number of bytes in the log from offset `start` on.
    pub fn bytes_from(&self, start: Offset) -> u64 {
        let segments = self.shared.segments.load();
        let first = holding(&segments, start);
        segments.iter().skip(first).enumerate().fold(0, |sum, (i, segment)| {
            let index = if i == 0 { segment.index_in_memory() } else { None };
            let skipped = index.map_or(0, |index| index.lookup(start.since(segment.base)));
            sum + segment.bytes().saturating_sub(skipped)
        })
    }

    /// Reads complete batches with offsets in `[start, upper)`: at most `max_bytes` bytes, but at least one batch if
    /// there is one.
    ///
    /// A read returns batches from one segment only, so a short result does not mean that the range is exhausted.
    /// An empty result advances the next offset past a gap from compaction, but not past the end of the log.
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
        Ok(ReadResult::Batches { bytes: Bytes::new(), next_offset: after_gap(&segments, start..upper) })
    }

    /// The first record below `upper` with a timestamp of at least `timestamp`. Timestamps may be in any order. Markers
    /// and aborted records do not count. Waits for the disk.
    ///
    /// # Errors
    /// Same as [`LogReader::read`].
    pub fn find_timestamp(&self, timestamp: Timestamp, upper: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
        self.shared.read_decided(|outcomes| self.find_timestamp_once(&outcomes.aborted, timestamp, upper))
    }

    fn find_timestamp_once(
        &self,
        aborted: &AbortedList,
        timestamp: Timestamp,
        upper: Offset,
    ) -> Result<Option<(Offset, Timestamp)>, Error> {
        let segments = self.shared.segments.load_full();
        let log_start = self.log_start();
        for segment in
            segments.iter().filter(|segment| segment.max_timestamp() >= timestamp.millis() && segment.base < upper)
        {
            let found = first_in(segment, aborted, timestamp, log_start, upper);
            if let Some(found) = self.unless_trimmed(segment, found)?.flatten() {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The record with the largest timestamp below `upper`; the first one if there are several. Markers and aborted
    /// records do not count. Waits for the disk.
    ///
    /// # Errors
    /// Same as [`LogReader::read`].
    pub fn find_max_timestamp(&self, upper: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
        self.shared.read_decided(|outcomes| match self.find_max_timestamp_once(upper)? {
            None if self.has_transactions() => self.find_max_without(&outcomes.aborted, upper),
            found => Ok(found),
        })
    }

    /// Finds the record with the largest timestamp, ignoring transaction markers and aborted records. The search starts
    /// with the last record's timestamp, which is usually close to the maximum, so that the time indexes can rule out
    /// most of the log.
    fn find_max_without(&self, aborted: &AbortedList, upper: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
        let mut best = i64::MIN;
        for start in [self.tail(1, upper)?, self.log_start()] {
            for segment in self.segments().iter().rev() {
                if segment.max_timestamp() > best && segment.base < upper && segment.offsets().end > start {
                    let largest = largest_from(segment, aborted, best, start, upper);
                    best = self.unless_trimmed(segment, largest)?.unwrap_or(best);
                }
            }
        }
        self.find_timestamp(Timestamp::from_millis(best), upper)
    }

    fn find_max_timestamp_once(&self, upper: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
        let segments = self.shared.segments.load_full();
        let log_start = self.log_start();
        let mut best: Option<i64> = None;
        for (i, segment) in segments.iter().enumerate().take_while(|(_, segment)| segment.base < upper) {
            // The largest timestamp of a compacted segment may belong to a removed record.
            let is_whole = !segment.may_have_gaps()
                && segment.base >= log_start
                && segments.get(i + 1).is_some_and(|next| next.base <= upper);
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

    /// Passes on the result of searching a segment, but turns an error into `None` if the segment was deleted during
    /// the search.
    fn unless_trimmed<T>(&self, segment: &Segment, found: Result<T, Error>) -> Result<Option<T>, Error> {
        match found {
            Err(error) if error.is_missing() && segment.base < self.log_start() => Ok(None),
            found => found.map(Some),
        }
    }
}

/// The first record of a segment in `[log_start, upper)` with a timestamp of at least `timestamp`.
fn first_in(
    segment: &Segment,
    aborted: &AbortedList,
    timestamp: Timestamp,
    log_start: Offset,
    upper: Offset,
) -> Result<Option<(Offset, Timestamp)>, Error> {
    let indexed =
        segment.open()?.times.lookup(timestamp.millis()).map_or(segment.base, |entry| offset_of(segment, entry));
    let mut next = indexed.max(log_start);
    while let Some((bytes, after)) = read_more(segment, next, upper)? {
        if let Some(found) = first_at_or_after(segment, bytes, &aborted.batches_in(next..after), timestamp, log_start)?
        {
            return Ok(Some(found));
        }
        next = after;
    }
    Ok(None)
}

/// Returns the largest timestamp among a segment's records with offsets in `[log_start, upper)`.
fn largest_in(segment: &Segment, log_start: Offset, upper: Offset) -> Result<Option<i64>, Error> {
    let mut next = segment.base.max(log_start);
    let mut best = None;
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

/// Returns the largest timestamp among a segment's non-aborted records with offsets in `[start, upper)`. `best` is the
/// largest timestamp found so far, and is returned if no record has a larger one.
fn largest_from(
    segment: &Segment,
    aborted: &AbortedList,
    mut best: i64,
    start: Offset,
    upper: Offset,
) -> Result<i64, Error> {
    let mut next =
        segment.open()?.times.lookup(best).map_or(segment.base, |entry| offset_of(segment, entry)).max(start);
    while let Some((bytes, after)) = read_more(segment, next, upper)? {
        let aborted = aborted.batches_in(next..after);
        for batch in StoredBatches::new(bytes).filter_map(Result::ok).filter(|batch| !aborted.hides(&batch.header)) {
            best = best.max(max_timestamp(segment, &batch, start)?.unwrap_or(best));
        }
        next = after;
    }
    Ok(best)
}

fn offset_of(segment: &Segment, entry: TimeEntry) -> Offset {
    segment.base.checked_add(u64::from(entry.relative)).unwrap_or(Offset::MAX)
}

/// The largest timestamp of a batch's records from `log_start` on. The batch is decompressed only if `log_start` lies
/// within it.
fn max_timestamp(segment: &Segment, batch: &StoredBatch, log_start: Offset) -> Result<Option<i64>, Error> {
    if batch.header.record_count == 0 {
        // An empty batch's header still has the timestamp from before compaction.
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
    aborted: &AbortedBatches,
    timestamp: Timestamp,
    log_start: Offset,
) -> Result<Option<(Offset, Timestamp)>, Error> {
    let corrupt = |error: BatchError| corrupt(segment, 0, error.to_string());
    for batch in StoredBatches::new(bytes) {
        let batch = batch.map_err(corrupt)?;
        if batch.header.max_timestamp < timestamp.millis() || aborted.hides(&batch.header) {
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
