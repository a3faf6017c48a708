//! Performs one read of a partition that this node leads. The read returns records whenever the log has any at or after
//! the requested offset.

use tidegate_model::error::Error;
use tidegate_storage::Isolation;
use tidegate_types::{LeaderEpoch, Offset, SequencedBatch};

use super::leader::{LeaderError, LedPartition};
use crate::stored::{FileRanges, ReadOwner, ReadRange, find_records};

/// A reader's fetch position and size limit for one partition.
#[derive(Debug, Clone, Copy)]
pub struct ReadPosition {
    /// The next offset; `None` if the reader sent a number that is not a valid offset.
    pub offset: Option<Offset>,
    /// The leader epoch that the reader knows.
    pub epoch: Option<LeaderEpoch>,
    /// The size limit of the read. A single batch may exceed it.
    pub max_bytes: usize,
}

/// The log offsets that every fetch response reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadEnds {
    /// The log start offset.
    pub log_start: Offset,
    /// The last stable offset, up to which `read_committed` consumers can read.
    pub last_stable: Offset,
    /// The high watermark, up to which `read_uncommitted` consumers can read.
    pub high_watermark: Offset,
}

/// The data that a read returns.
#[derive(Debug)]
pub enum ReadContent {
    /// The reader is at the end of the log, or the response is full.
    Nothing,
    /// The file ranges of the batches to return. Each batch has a record or a transaction marker for the reader.
    Batches(FileRanges),
    /// There are no records to return between the fetch offset and the end of the readable log. This empty batch is
    /// sent instead, so that the consumer's position advances to that end.
    End(Box<SequencedBatch>),
}

/// The result of reading one partition for a fetch.
#[derive(Debug)]
pub struct PartitionRead {
    /// The offsets of the log.
    pub ends: ReadEnds,
    /// The batches.
    pub content: ReadContent,
    /// The number of offsets that the batches cover.
    pub(super) offset_count: u64,
    /// Whether the log has more data than this read returns.
    pub(super) is_cut: bool,
}

impl PartitionRead {
    /// The size of the stored batches.
    pub(super) fn bytes(&self) -> u64 {
        if let ReadContent::Batches(files) = &self.content { files.bytes() } else { 0 }
    }
}

impl LedPartition {
    /// Locates the batches starting at offset `from`. Without `max_bytes`, only checks that the offset is in range.
    pub(super) async fn read(
        &self,
        from: Offset,
        max_bytes: Option<usize>,
        isolation: Isolation,
        owner: ReadOwner,
    ) -> Result<PartitionRead, LeaderError> {
        let log_start = self.replica.reader().log_start();
        let end = self.end(isolation);
        if from >= end {
            // The reader would interpret an empty response as the end of the log.
            self.check_end()?;
        }
        if !(log_start..=self.offsets.log_end).contains(&from) {
            return Err(LeaderError::OutOfRange);
        }

        let ends =
            ReadEnds { log_start, last_stable: self.offsets.last_stable, high_watermark: self.offsets.high_watermark };
        let nothing = PartitionRead { ends, content: ReadContent::Nothing, offset_count: 0, is_cut: from < end };
        let Some(max_bytes) = max_bytes.filter(|_| from < end) else { return Ok(nothing) };

        let mut range = ReadRange { from, to: end, max_bytes, isolation };
        while range.from < end {
            let (files, next) = self.find_records(range, owner).await?;
            if files.bytes() > 0 {
                let content = ReadContent::Batches(files);
                return Ok(PartitionRead { ends, content, offset_count: next.since(range.from), is_cut: next < end });
            }
            // A repair is shortening the log.
            if next <= range.from {
                return Err(Error::LeaderUnavailable.into());
            }
            range.from = next;
            tokio::task::yield_now().await;
        }

        let last = end.saturating_sub(1);
        let epoch = self.with_epoch(last, None).epoch.unwrap_or(self.epoch);
        let batch = SequencedBatch::without_records(last, last, epoch, None).map(Box::new);
        Ok(PartitionRead { content: batch.map_or(ReadContent::Nothing, ReadContent::End), is_cut: false, ..nothing })
    }

    async fn find_records(&self, range: ReadRange, owner: ReadOwner) -> Result<(FileRanges, Offset), LeaderError> {
        let found = find_records(self.replica.reader(), range, owner).await;
        self.check_unchanged()?;
        if let Some(error) = found.as_ref().err().filter(|_| !self.offsets.is_sole_replica()) {
            self.replica.note_damage(error);
        }
        found?.ok_or(LeaderError::OutOfRange)
    }
}
