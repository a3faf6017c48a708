//! Reads a log with read-committed isolation, skipping the records of aborted transactions.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use tidegate_types::{BatchHeader, Offset, StoredBatch};

use super::LogReader;
use super::file_range::{FileRange, Located};
use super::window::{ReadMode, ReadResult};
use crate::Error;
use crate::segment::list::after_gap;
use crate::transactions::{AbortedBatches, AbortedList, AbortedTransaction, OpenTransaction, StableEnds, end_of};

/// The maximum number of segment byte ranges that one read-committed fetch of a partition returns. The number is
/// limited because the ranges stay in memory until the client has read their batches.
const RANGES_MAX: usize = 1024;
/// The number of offsets whose batch headers are held in memory at a time, while [`LogReader::tail`] searches backwards
/// for a log's last N records.
const TAIL_OFFSETS_MAX: u64 = 1 << 14;
/// The approximate maximum number of batch headers read to find a log's last N records ([`LogReader::tail`]). The
/// search is limited because any client can trigger it and it cannot be cancelled.
const TAIL_BATCHES_MAX: usize = 1 << 15;

/// The isolation level: which transactional records a reader receives.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Only records of committed transactions.
    #[default]
    Committed,
    /// Records of open and aborted transactions too.
    Uncommitted,
}

impl LogReader {
    /// Returns how far read-committed readers can read at `high_watermark`: the last stable offset, and the offset
    /// after the last record that they can see. Both lie between the log start offset and `high_watermark`.
    ///
    /// The result is exact only if `high_watermark` is at least the checkpointed high watermark. If it is lower, a
    /// transaction whose marker lies between the two offsets may be treated as finished, although it was still open at
    /// `high_watermark`.
    pub fn stable_ends(&self, high_watermark: Offset) -> StableEnds {
        let ends = self.shared.transactions.read().stable_ends(high_watermark);
        let start = self.log_start().min(high_watermark);
        StableEnds { last_stable: ends.last_stable.max(start), records_end: ends.records_end.max(start) }
    }

    /// The transactions that have no commit or abort marker in the log yet, oldest first.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        self.shared.transactions.read().all_open().collect()
    }

    /// The producer's open transaction, that is, one whose marker is not in the log yet.
    pub fn open_transaction(&self, producer_id: i64) -> Option<OpenTransaction> {
        self.shared.transactions.read().open(producer_id)
    }

    /// The aborted transactions that may have a batch in `offsets`, in the order of their markers. Call this before
    /// reading the batches, because compaction removes these entries together with the aborted batches.
    pub fn aborted(&self, offsets: Range<Offset>) -> Vec<AbortedTransaction> {
        self.shared.outcomes().aborted.overlapping(offsets)
    }

    /// Like [`LogReader::read`], but omits aborted batches and stops at the first open transaction. Transaction markers
    /// are included. The next offset may advance even if no bytes are returned.
    ///
    /// # Errors
    /// Same as [`LogReader::read`].
    pub fn read_committed(
        &self,
        start: Offset,
        upper: Offset,
        max_bytes: usize,
        mode: ReadMode,
    ) -> Result<ReadResult, Error> {
        self.shared.read_decided(|outcomes| {
            let mut found = self.read(start, upper.min(outcomes.decided_end), max_bytes, mode)?;
            if let ReadResult::Batches { bytes, next_offset } = &mut found {
                remove_aborted(bytes, &outcomes.aborted.batches_in(start..*next_offset));
            }
            Ok(found)
        })
    }

    /// Finds where the batches for a read-committed fetch are in the segment files. Leaves out aborted batches, and
    /// stops at the first open transaction. If the range may contain aborted batches, every batch header in it is read.
    ///
    /// # Errors
    /// Same as [`LogReader::locate`].
    pub fn locate_committed(
        &self,
        start: Offset,
        upper: Offset,
        max_bytes: usize,
        mode: ReadMode,
    ) -> Result<Located, Error> {
        self.shared.read_decided(|outcomes| {
            let found = self.locate(start, upper.min(outcomes.decided_end), max_bytes, mode)?;
            let Located::Ranges { next_offset, .. } = found else { return Ok(found) };
            let aborted = outcomes.aborted.batches_in(start..next_offset);
            if aborted.is_empty() { Ok(found) } else { self.locate_without(&aborted, start..next_offset, mode) }
        })
    }

    fn locate_without(
        &self,
        aborted: &AbortedBatches,
        offsets: Range<Offset>,
        mode: ReadMode,
    ) -> Result<Located, Error> {
        let mut ranges: Vec<FileRange> = Vec::new();
        let mut next_offset = after_gap(&self.segments(), offsets.clone());
        let is_read = self.each_header(offsets.clone(), mode, |header, place| {
            if !aborted.contains(header) && !ranges.last_mut().is_some_and(|last| last.join(&place)) {
                ranges.push(place);
            }
            next_offset = end_of(header);
            if ranges.len() < RANGES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;

        if offsets.start < self.log_start() {
            return Ok(Located::Trimmed);
        }
        Ok(if is_read { Located::Ranges { ranges, next_offset } } else { Located::WouldBlock })
    }

    /// Whether the log has had a transaction.
    pub fn has_transactions(&self) -> bool {
        self.shared.transactions.read().is_used()
    }

    /// Returns the offset from which to read in order to get the last `count` records below `end`. Returns the log
    /// start offset if there are fewer. Transaction markers and aborted records are not counted.
    ///
    /// Reads batch headers from disk, because not every offset holds a record. After 32,768 batches it stops reading,
    /// and assumes one record for each earlier offset.
    ///
    /// # Errors
    /// Same as [`LogReader::read`].
    pub fn tail(&self, count: u64, end: Offset) -> Result<Offset, Error> {
        let mut start = end.saturating_sub(count);
        if count > 0 && start > self.log_start() {
            start = self.shared.read_decided(|outcomes| self.count_back(&outcomes.aborted, count, end))?;
        }
        Ok(start.max(self.log_start()))
    }

    fn count_back(&self, aborted: &AbortedList, mut count: u64, mut end: Offset) -> Result<Offset, Error> {
        let mut width = count.min(TAIL_OFFSETS_MAX);
        let mut headers = 0;
        while end > self.log_start() && headers < TAIL_BATCHES_MAX {
            // Steps wider than the limit are used only to skip an offset gap.
            let is_wide = width > TAIL_OFFSETS_MAX;
            let mut is_gap = true;
            let mut start = end.saturating_sub(width);
            let aborted = aborted.batches_in(start..end);
            let mut batches = Vec::new();
            self.each_header(start..end, ReadMode::Blocking, |header, place| {
                start = start.min(header.first_offset());
                batches.extend((!aborted.hides(header)).then_some((*header, place)));
                headers += 1;
                is_gap = false;
                if is_wide { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;

            width = width.saturating_mul(2).min(if is_gap { Offset::MAX.get() } else { TAIL_OFFSETS_MAX });
            if is_wide && !is_gap {
                continue;
            }

            for (header, place) in batches.iter().rev() {
                let records = u64::from(header.record_count.unsigned_abs());
                if records < count && end_of(header) <= end {
                    count -= records;
                    continue;
                }

                let offsets = record_offsets(header, place);
                for offset in offsets.into_iter().rev().filter(|offset| *offset < end) {
                    count -= 1;
                    if count == 0 {
                        return Ok(offset);
                    }
                }
            }
            end = start;
        }
        Ok(end.saturating_sub(count))
    }
}

/// Returns the offsets of a batch's records. The header is enough for this unless compaction has removed some records,
/// in which case the batch is read. If that read fails, returns consecutive offsets from the base offset. The consumer
/// then gets the error when it reaches the batch.
fn record_offsets(header: &BatchHeader, place: &FileRange) -> Vec<Offset> {
    let read = || {
        let records = StoredBatch::parse(&place.read().ok()?.into()).ok()?.records().ok()?;
        records.iter().map(|record| record.ok().map(|record| record.offset)).collect()
    };
    let first = header.first_offset();
    let count = u64::from(header.record_count.unsigned_abs()).min(end_of(header).since(first));
    let stored = if header.record_count <= header.last_offset_delta { read() } else { None };
    stored.unwrap_or_else(|| (0..count).filter_map(|delta| first.checked_add(delta)).collect())
}

/// Removes the aborted batches from `bytes`, which must consist of whole batches with validated headers.
fn remove_aborted(bytes: &mut Bytes, aborted: &AbortedBatches) {
    if aborted.is_empty() {
        return;
    }

    let mut kept = Vec::with_capacity(bytes.len());
    let mut rest = &bytes[..];
    while let Ok(header) = BatchHeader::parse(rest) {
        let (batch, later) = rest.split_at(header.total_bytes());
        if !aborted.contains(&header) {
            kept.extend_from_slice(batch);
        }
        rest = later;
    }
    // Drop the spare capacity, because callers account for memory by length.
    *bytes = kept.into_boxed_slice().into();
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use tidegate_types::{Moment, Timestamp};

    use super::*;
    use crate::segment::arrivals::LogClock;
    use crate::segment::list::SegmentList;

    /// A repair can remove batches after a read has found their range, but before it looks for aborted batches there.
    #[test]
    fn offsets_beyond_the_end_of_the_log_are_not_skipped_as_aborted() {
        let clock = LogClock::new(Moment { wall: Timestamp::from_millis(0), monotonic: Duration::ZERO });
        let reader = LogReader::new(Arc::new(SegmentList::new(Vec::new(), Offset::ZERO, clock)));
        let removed = Offset::ZERO..Offset::ZERO.next();
        let aborted = AbortedList::default().batches_in(removed.clone());

        let found = reader.locate_without(&aborted, removed, ReadMode::Blocking).unwrap();
        assert!(matches!(found, Located::Ranges { next_offset: Offset::ZERO, .. }), "{found:?}");
    }
}
