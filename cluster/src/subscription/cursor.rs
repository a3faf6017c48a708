//! The position of a subscription in one partition.

use tidegate_model::error::Error;
use tidegate_types::{BatchHeader, Offset};

use super::fetched::{Fetched, ReadBound};
use super::position::StartPosition;
use crate::forward::{Leaders, Log};
use crate::limits::Limit;
use crate::partition::{Found, PartitionOffsets};
use crate::stored::{Batches, ReadRange};

/// The maximum number of consecutive reads that find only markers and aborted records. After that, the reader gets an
/// empty result with the advanced offset.
const EMPTY_READS_MAX: usize = 64;

/// The next offset to read in a partition.
#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) partition: Log,
    /// The offset to read next.
    pub(super) next: Offset,
    /// The reader's start position, such as `Earliest`. It is resolved again if the record at `next` is deleted.
    pub(super) position: StartPosition,
    /// Bytes that can be read from `next`, as of the last check.
    pub(super) available: u64,
}

impl Cursor {
    pub(super) fn new(partition: Log, next: Offset, position: StartPosition) -> Self {
        // A reader that starts at the end expects all later records: after a trim, those that are left.
        let position = if position == StartPosition::Latest { StartPosition::Earliest } else { position };
        Self { partition, next, position, available: 0 }
    }

    pub(super) fn move_to(&mut self, next: Offset) {
        self.next = next;
        self.position = StartPosition::Offset(next.get());
    }

    /// Reads batches from the cursor's next offset; `None` if the records at that offset have been deleted.
    pub(super) async fn read<T: Batches>(
        &self,
        bound: ReadBound,
        max_bytes: usize,
        max_offsets: Option<u64>,
        leaders: &Leaders,
        memory: &Limit,
    ) -> Result<Option<Fetched<T>>, Error> {
        let offsets = self.partition.offsets();
        // The log start is taken before the read: the records lie above it, whatever is trimmed meanwhile.
        let before = self.without_batches(bound, offsets);
        let end = bound.end(offsets);
        let batches_end = bound.batches_end(offsets);
        let to = max_offsets.and_then(|count| self.next.checked_add(count)).map_or(end, |used_end| used_end.min(end));
        let mut range = ReadRange { from: self.next, to, max_bytes, isolation: bound.isolation() };

        let mut found = self.partition.read::<T>(range, leaders, memory).await?;
        range.to = end;
        // Compaction has removed the batches of these offsets, or markers have taken some of them.
        let is_short = |found: &mut Found<T>| found.batches.length() == 0 || headers(found).any(|it| it.is_control());
        if to < end && found.take_if(is_short).is_some() {
            found = Box::pin(self.partition.read(range, leaders, memory)).await?;
        }

        for _ in 0..EMPTY_READS_MAX {
            let goes_on = |next| bound == ReadBound::LastStable && range.from < next && next < batches_end;
            let Some(empty) = found.take_if(|found| goes_on(found.next) && has_only_markers(found)) else { break };
            range.from = empty.next;
            drop(empty);
            found = Box::pin(self.partition.read(range, leaders, memory)).await?;
        }

        Ok(found.map(|Found { batches, next, is_verified }| {
            let next_offset = if next >= batches_end { next.max(end) } else { next };
            Fetched { batches, is_verified, next_offset, ..before }
        }))
    }

    /// If the rest of the readable log contains only transaction markers and aborted records, returns an empty result
    /// that advances the reader past them, without reading the log.
    pub(super) fn skip<T: Batches>(&self, bound: ReadBound) -> Option<Fetched<T>> {
        let offsets = self.partition.offsets();
        let passed = Fetched { next_offset: bound.end(offsets), ..self.without_batches(bound, offsets) };
        (bound.batches_end(offsets)..passed.next_offset).contains(&self.next).then_some(passed)
    }

    pub(super) fn without_batches<T: Batches>(&self, bound: ReadBound, offsets: PartitionOffsets) -> Fetched<T> {
        Fetched {
            partition: self.partition.id().clone(),
            start: self.next,
            batches: T::default(),
            is_verified: false,
            next_offset: self.next,
            high_watermark: offsets.high_watermark,
            last_stable: offsets.last_stable,
            batches_end: offsets.batches_end,
            bound,
            is_end_known: offsets.known_end().is_some(),
            log_start: self.partition.log_start(),
            leader_epoch: self.partition.epoch(),
        }
    }
}

/// The headers of the batches if they are in memory. Yields nothing for file ranges.
fn headers<T: Batches>(found: &Found<T>) -> impl Iterator<Item = BatchHeader> {
    let mut rest = found.batches.in_memory().map_or(&[][..], |bytes| &bytes[..]);
    std::iter::from_fn(move || {
        let header = BatchHeader::parse(rest).ok()?;
        rest = rest.get(header.total_bytes()..)?;
        Some(header)
    })
}

fn has_only_markers<T: Batches>(found: &Found<T>) -> bool {
    let markers = headers(found).take_while(BatchHeader::is_control);
    markers.map(|header| header.total_bytes()).sum::<usize>() == found.batches.length()
}
