//! Writes the records of stored batches, from one or more partitions, as a JSON array.
//!
//! Continuing from the returned next offset never skips or repeats a record, even after compaction gaps, after control
//! batches, or when the page is full.

use std::sync::Arc;
use std::time::Instant;

use tidegate_cluster::{Error, Fetched, Limit, Permit, Work};
use tidegate_types::batch::Records;
use tidegate_types::{Encoding, Offset, PartitionIndex, StoredBatch, StoredBatches, TopicName};

use super::decompress::{DecompressError, decompress_verified};
use super::write_json::{RecordWriter, ValueFormat};
use crate::error::ApiError;
use crate::filter::{Filter, FilterCounts, SCAN_TIME};

/// A page's size limits, its filter, and the representation of its values.
#[derive(Debug, Clone)]
pub(crate) struct PageLimits {
    /// The maximum number of records in one response.
    pub(crate) max_records: usize,
    /// The largest number of bytes of JSON. The first record may exceed it.
    pub(crate) max_bytes: usize,
    pub(crate) format: ValueFormat,
    pub(crate) filter: Option<Arc<Filter>>,
}

/// How many bytes of the log a filtered fetch scans, unless its `max_bytes` is larger.
const SCAN_BYTES: usize = 4 << 20;

impl PageLimits {
    /// How many bytes of the log to read for one response: `max_bytes`, or with a filter at least `SCAN_BYTES`.
    pub(crate) fn read_bytes(&self) -> usize {
        if self.filter.is_some() { self.max_bytes.max(SCAN_BYTES) } else { self.max_bytes }
    }

    /// Estimates the CPU cost of building a fetch response. The work is heavy if the filter has an expression or a text
    /// search. Otherwise, the result is `reading`, the cost of reading the batches.
    pub(crate) fn work(&self, reading: Work) -> Work {
        if self.filter.as_deref().is_some_and(Filter::is_expensive) { Work::Heavy } else { reading }
    }
}

/// An upper bound on the size of a fetch response's JSON, excluding the records.
const ENVELOPE_BYTES: usize = 320;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PageSpace {
    Left,
    Full,
}

/// Writes the start of a fetch response: `{"records":[…]` and the filter statistics. The caller writes the rest.
pub(crate) struct PageWriter<'l> {
    limits: &'l PageLimits,
    out: Vec<u8>,
    writer: RecordWriter,
    records: usize,
    partition: PartitionIndex,
    tally: FilterCounts,
    begun: Instant,
    /// Whether the response has reached its record or byte limit, so that a record had to be left out.
    is_full: bool,
}

impl<'l> PageWriter<'l> {
    /// Creates a writer sized for `stored_bytes` of record batches. Memory is reserved from the limit `admission`.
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

    /// Whether the page has records, or a filter has skipped some.
    pub(crate) fn has_progress(&self) -> bool {
        self.records > 0 || self.tally.scanned > 0
    }

    /// Returns the JSON written so far, and its memory reservation.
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
    /// memory. If records were already written, there is no error, and the page ends before the batch that failed.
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
