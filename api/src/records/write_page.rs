//! The records of stored batches as the elements of a JSON array, of one partition or several.
//!
//! The next offset neither skips nor repeats a record: not after gaps left by compaction, not after control batches,
//! and not when the page is full.

use std::sync::Arc;
use std::time::Instant;

use tidegate_cluster::{Error, Fetched, Limit, Permit, Work};
use tidegate_types::batch::Records;
use tidegate_types::{Encoding, Offset, PartitionIndex, StoredBatch, StoredBatches, TopicName};

use super::decompress::{DecompressError, decompress_verified};
use super::write_json::{RecordWriter, ValueFormat};
use crate::error::ApiError;
use crate::filter::{Filter, FilterCounts, SCAN_TIME};

/// The size of a page, its records, and the shape of their values.
#[derive(Debug, Clone)]
pub(crate) struct PageLimits {
    /// The largest number of records.
    pub(crate) max_records: usize,
    /// The largest number of bytes of JSON. The first record may exceed it.
    pub(crate) max_bytes: usize,
    pub(crate) format: ValueFormat,
    pub(crate) filter: Option<Arc<Filter>>,
}

/// Bytes of stored batches that one request scans with a filter, unless its page is larger.
const SCAN_BYTES: usize = 4 << 20;

impl PageLimits {
    /// Bytes of stored batches to read for the page.
    pub(crate) fn read_bytes(&self) -> usize {
        if self.filter.is_some() { self.max_bytes.max(SCAN_BYTES) } else { self.max_bytes }
    }

    /// The work of writing the page, if reading its batches is `reading`.
    pub(crate) fn work(&self, reading: Work) -> Work {
        if self.filter.as_deref().is_some_and(Filter::is_expensive) { Work::Heavy } else { reading }
    }
}

/// The fields around the records take less than this, in bytes.
const ENVELOPE_BYTES: usize = 320;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PageSpace {
    Left,
    Full,
}

/// Writes `{"records":[…]` and how far a filter has come. The caller writes the rest.
pub(crate) struct PageWriter<'l> {
    limits: &'l PageLimits,
    out: Vec<u8>,
    writer: RecordWriter,
    records: usize,
    partition: PartitionIndex,
    tally: FilterCounts,
    begun: Instant,
    /// Whether a record did not fit.
    is_full: bool,
}

impl<'l> PageWriter<'l> {
    /// A page for `stored_bytes` of batches. `admission` counts its memory.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(crate) fn new(stored_bytes: usize, limits: &'l PageLimits, admission: &Limit) -> Result<Self, Error> {
        // JSON is usually about as long as the stored batches, and never longer than the page.
        let estimate = stored_bytes.saturating_mul(5) / 4;
        let capacity = ENVELOPE_BYTES + estimate.min(limits.max_bytes);
        let permit = admission.admit(capacity)?;
        let mut out = Vec::with_capacity(capacity);
        out.extend_from_slice(b"{\"records\":[");
        Ok(Self {
            limits,
            out,
            writer: RecordWriter::new(limits.format, limits.max_bytes, permit),
            records: 0,
            partition: PartitionIndex::new(0),
            tally: FilterCounts::default(),
            begun: Instant::now(),
            is_full: false,
        })
    }

    /// The number of records so far.
    pub(crate) fn records(&self) -> usize {
        self.records
    }

    /// Whether the page has records, or a filter has passed over some.
    pub(crate) fn has_progress(&self) -> bool {
        self.records > 0 || self.tally.scanned > 0
    }

    /// The text so far, and the permit for its memory.
    pub(crate) fn finish(mut self, is_caught_up: bool) -> (Vec<u8>, Permit) {
        self.out.push(b']');
        if self.limits.filter.is_some() {
            let FilterCounts { scanned, errors } = self.tally;
            let stop = match (is_caught_up, self.is_full) {
                (true, _) => "end",
                (false, true) => "limit",
                (false, false) => "budget",
            };
            self.out.extend(
                format!(r#","scanned_records":{scanned},"filter_errors":{errors},"stopped_by":"{stop}""#).bytes(),
            );
        }
        (self.out, self.writer.into_permit())
    }

    /// Writes the records of one partition until the page is full. Returns the offset at which the next page begins.
    /// With `topic`, each record names its topic. `encoding` is the topic's `value.encoding`.
    ///
    /// # Errors
    /// If nothing was written yet: 500 `corrupt-log` for a batch that cannot be read, 503 `overloaded` if there is no
    /// memory. If that happens later, the page ends before it.
    pub(crate) fn write_partition(
        &mut self,
        topic: Option<&TopicName>,
        fetched: &Fetched,
        encoding: Encoding,
        admission: &Limit,
    ) -> Result<(Offset, PageSpace), ApiError> {
        self.writer.begin_partition(topic, fetched.partition.partition, encoding);
        self.partition = fetched.partition.partition;
        let mut next_offset = fetched.start;
        for batch in StoredBatches::new(fetched.batches.clone()) {
            match batch
                .map_err(DecompressError::from)
                .and_then(|batch| self.write_batch(&batch, fetched.is_verified, &mut next_offset, admission))
            {
                Ok(PageSpace::Left) => {}
                Err(error) if !self.has_progress() => {
                    return Err(error.into_problem(fetched.partition.partition, next_offset));
                }
                Ok(PageSpace::Full) | Err(_) => return Ok((next_offset, PageSpace::Full)),
            }
        }
        Ok((next_offset.max(fetched.next_offset), PageSpace::Left))
    }

    fn write_batch(
        &mut self,
        batch: &StoredBatch,
        is_verified: bool,
        next_offset: &mut Offset,
        admission: &Limit,
    ) -> Result<PageSpace, DecompressError> {
        let end = batch.header.last_offset().next();
        if end <= *next_offset {
            return Ok(PageSpace::Left);
        }
        if !is_verified {
            batch.verify()?;
        }
        if !batch.header.is_control() {
            let (records, _decompressed) = decompress_verified(batch, admission)?;
            if self.write_records(&records, next_offset)? == PageSpace::Full {
                return Ok(PageSpace::Full);
            }
        }
        // Compaction may have removed the last records of the batch.
        *next_offset = end;
        Ok(PageSpace::Left)
    }

    fn write_records(&mut self, records: &Records, next_offset: &mut Offset) -> Result<PageSpace, DecompressError> {
        for record in records {
            let record = record?;
            if record.offset < *next_offset {
                continue;
            }
            if self.records >= self.limits.max_records {
                self.is_full = true;
                return Ok(PageSpace::Full);
            }
            let mut tally = self.tally;
            if let Some(filter) = &self.limits.filter {
                if tally.scanned > 0 && self.begun.elapsed() > SCAN_TIME {
                    return Ok(PageSpace::Full);
                }
                if !filter.matches(self.partition, &record, &mut tally)? {
                    self.tally = tally;
                    *next_offset = record.offset.next();
                    continue;
                }
            }
            let before = self.out.len();
            if self.records > 0 {
                self.out.push(b',');
            }
            let written = self.writer.write(&mut self.out, &record);
            if written.is_err() || self.out.len() > self.limits.max_bytes && self.records > 0 {
                self.out.truncate(before);
                written?;
                self.is_full = true;
                return Ok(PageSpace::Full);
            }
            self.records += 1;
            self.tally = tally;
            *next_offset = record.offset.next();
        }
        Ok(PageSpace::Left)
    }
}
