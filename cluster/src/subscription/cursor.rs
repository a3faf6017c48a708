//! The position of a subscription in one partition.

use tidegate_types::Offset;

use super::fetched::{Fetched, ReadBound};
use super::position::StartPosition;
use crate::error::Error;
use crate::forward::{Leaders, Log};
use crate::partition::{Found, PartitionOffsets};
use crate::stored::Batches;

/// The next offset to read in a partition.
#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) partition: Log,
    /// The offset to read next.
    pub(super) next: Offset,
    /// What `next` stands for, if a trim overtakes it.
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

    /// Reads from `next`; `None` if that has been trimmed.
    pub(super) async fn read<T: Batches>(
        &self,
        bound: ReadBound,
        max_bytes: usize,
        max_offsets: Option<u64>,
        leaders: &Leaders,
    ) -> Result<Option<Fetched<T>>, Error> {
        let offsets = self.partition.offsets();
        // The log start is taken before the read: the records lie above it, whatever is trimmed meanwhile.
        let before = self.without_batches(offsets);
        let end = bound.end(offsets);
        let used_end =
            max_offsets.and_then(|count| self.next.checked_add(count)).map_or(end, |used_end| used_end.min(end));

        let mut found = self.partition.read(self.next, used_end, max_bytes, leaders).await?;
        // Compaction has removed the batches of these offsets.
        if used_end < end && found.take_if(|found| found.next == self.next).is_some() {
            found = Box::pin(self.partition.read(self.next, end, max_bytes, leaders)).await?;
        }
        Ok(found.map(|Found { batches, next, is_verified }| Fetched {
            batches,
            is_verified,
            next_offset: next,
            ..before
        }))
    }

    pub(super) fn without_batches<T: Batches>(&self, offsets: PartitionOffsets) -> Fetched<T> {
        Fetched {
            partition: self.partition.id().clone(),
            start: self.next,
            batches: T::default(),
            is_verified: false,
            next_offset: self.next,
            high_watermark: offsets.high_watermark,
            is_end_known: offsets.known_end().is_some(),
            log_start: self.partition.log_start(),
            leader_epoch: self.partition.epoch(),
        }
    }
}
