//! Locates batches for clients that advance their position only when they receive records. A batch is omitted if it has
//! no record or transaction marker in the requested range.

use std::ops::{ControlFlow, Range};

use tidegate_types::{BatchHeader, Offset, StoredBatch};

use super::LogReader;
use super::committed::Isolation;
use super::file_range::{FileRange, Located};
use super::window::ReadMode;
use crate::Error;
use crate::segment::list::{after_gap, holding};
use crate::transactions::{AbortedBatches, AbortedList, end_of};

/// The maximum number of segment byte ranges that `locate_records` returns for one partition. It is small because a
/// fetch response can cover thousands of partitions.
const RANGES_MAX: usize = 128;
/// How far `locate_records` searches for non-empty batches, in offsets past the first batch. The search is limited
/// because it cannot be cancelled.
const OFFSETS_MAX: u64 = 1 << 16;

impl LogReader {
    /// Finds the file ranges of the batches that have a record or transaction marker in `offsets`, skipping empty
    /// batches. All ranges are from one segment. If there are none, the returned next offset may still advance, and the
    /// caller continues from there.
    ///
    /// # Errors
    /// Same as [`LogReader::locate`].
    pub fn locate_records(
        &self,
        offsets: Range<Offset>,
        max_bytes: usize,
        isolation: Isolation,
        mode: ReadMode,
    ) -> Result<Located, Error> {
        let Range { start, end } = offsets;
        if isolation == Isolation::Uncommitted {
            return self.shared.read(|| self.locate_records_once(start..end, max_bytes, None, mode));
        }
        self.shared.read_decided(|outcomes| {
            self.locate_records_once(start..end.min(outcomes.decided_end), max_bytes, Some(&outcomes.aborted), mode)
        })
    }

    fn locate_records_once(
        &self,
        offsets: Range<Offset>,
        max_bytes: usize,
        aborted: Option<&AbortedList>,
        mode: ReadMode,
    ) -> Result<Located, Error> {
        let start = offsets.start;
        if let Some(end) = self.dense_end(start) {
            let found = self.locate(start, offsets.end.min(end), max_bytes, mode)?;
            let Located::Ranges { next_offset, .. } = found else { return Ok(found) };
            let has_aborted = aborted.is_some_and(|aborted| !aborted.overlapping(start..next_offset).is_empty());
            // The segment may have been compacted or sealed meanwhile.
            if !has_aborted && self.dense_end(start) >= Some(next_offset) {
                return Ok(found);
            }
        }

        let found = self.select(offsets, max_bytes, aborted, mode)?;
        Ok(if start < self.log_start() { Located::Trimmed } else { found })
    }

    /// Returns the end offset of the last non-empty batch in `offsets`, or the start of `offsets` if there is none.
    /// Searches backwards from the last batch, doubling the step each time. Waits for the disk.
    pub(crate) fn find_records_end(&self, offsets: Range<Offset>) -> Result<Offset, Error> {
        let mut found = None;
        let mut end = offsets.end;
        while found.is_none() && end > offsets.start {
            let start = end.saturating_sub(offsets.end.since(end).max(1)).max(offsets.start);
            self.each_header(start..end, ReadMode::Blocking, |header, _| {
                if header.record_count != 0 {
                    found = Some(end_of(header).min(offsets.end));
                }
                ControlFlow::Continue(())
            })?;
            end = start;
        }
        Ok(found.unwrap_or(offsets.start))
    }

    /// Returns the end offset of the segment that contains `start`, if every offset from `start` to that end is known
    /// to hold a record. Returns `None` if there may be gaps or empty batches.
    fn dense_end(&self, start: Offset) -> Option<Offset> {
        let segments = self.shared.segments.load();
        let segment = segments.get(holding(&segments, start)).filter(|segment| segment.is_dense_from(start))?;
        Some(segment.offsets().end).filter(|end| start < *end)
    }

    /// Reads the batch headers one by one, and collects the file ranges of the non-empty batches.
    fn select(
        &self,
        offsets: Range<Offset>,
        max_bytes: usize,
        aborted: Option<&AbortedList>,
        mode: ReadMode,
    ) -> Result<Located, Error> {
        let gap_end = after_gap(&self.shared.segments.load(), offsets.clone());
        let mut selection = Selection { ranges: Vec::new(), next_offset: offsets.start, room: max_bytes as u64, mode };
        let mut scope: Option<Scope> = None;
        let mut flow = ControlFlow::Continue(());

        let is_read = self.each_header(offsets, mode, |header, place| {
            flow = selection.visit(scope.get_or_insert_with(|| Scope::new(header, aborted)), header, place);
            flow.map_break(drop)
        })?;
        if !is_read || flow == ControlFlow::Break(Stop::WouldBlock) {
            return Ok(Located::WouldBlock);
        }

        let Selection { ranges, mut next_offset, .. } = selection;
        if flow.is_continue() {
            next_offset = next_offset.max(gap_end);
        }
        Ok(Located::Ranges { ranges, next_offset })
    }
}

/// The offset range that one search for non-empty batches examines.
struct Scope {
    end: Offset,
    aborted: Option<AbortedBatches>,
}

impl Scope {
    fn new(first: &BatchHeader, aborted: Option<&AbortedList>) -> Self {
        let end = end_of(first).checked_add(OFFSETS_MAX).unwrap_or(Offset::MAX);
        Self { end, aborted: aborted.map(|aborted| aborted.batches_in(first.first_offset()..end)) }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    Full,
    WouldBlock,
}

struct Selection {
    ranges: Vec<FileRange>,
    next_offset: Offset,
    room: u64,
    mode: ReadMode,
}

impl Selection {
    fn visit(&mut self, scope: &Scope, header: &BatchHeader, place: FileRange) -> ControlFlow<Stop> {
        if header.first_offset() >= scope.end {
            return ControlFlow::Break(Stop::Full);
        }

        let is_aborted = scope.aborted.as_ref().is_some_and(|aborted| aborted.contains(header));
        if !is_aborted && self.has_next_record(header, &place)? {
            let fits = |last: &FileRange| place.bytes() <= self.room && last.shares_file_with(&place);
            if self.ranges.len() == RANGES_MAX || !self.ranges.last().is_none_or(fits) {
                return ControlFlow::Break(Stop::Full);
            }
            self.room = self.room.saturating_sub(place.bytes());
            if !self.ranges.last_mut().is_some_and(|last| last.join(&place)) {
                self.ranges.push(place);
            }
        }
        self.next_offset = end_of(header);
        ControlFlow::Continue(())
    }

    /// Whether a batch has a record at or above the offset that the reader wants next. An unreadable batch is assumed
    /// to have one, so that the reader gets the error.
    fn has_next_record(&self, header: &BatchHeader, place: &FileRange) -> ControlFlow<Stop, bool> {
        let count = u64::from(header.record_count.unsigned_abs());
        if count == 0 || count > self.next_offset.since(header.first_offset()) {
            return ControlFlow::Continue(count > 0);
        }
        if self.mode == ReadMode::Cached {
            return ControlFlow::Break(Stop::WouldBlock);
        }
        ControlFlow::Continue(last_record(place).is_none_or(|last| last >= self.next_offset))
    }
}

fn last_record(place: &FileRange) -> Option<Offset> {
    let batch = StoredBatch::parse(&place.read().ok()?.into()).ok()?;
    batch.verify().ok()?;
    Some(batch.records().ok()?.iter().last()?.ok()?.offset)
}
