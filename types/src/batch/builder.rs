//! Builds a record batch from encoded records.

use super::header::{BatchHeader, TRANSACTIONAL_BIT};
use super::record_batch::RecordBatch;
use crate::limits::BATCH_HEADER_BYTES;
use crate::producer_id::ProducerSequence;
use crate::record::set::RecordSet;
use crate::varint;

/// Builds one batch from the records of one or more produce requests. A request's record set is never split across
/// batches.
#[derive(Debug)]
pub struct BatchBuilder {
    bytes: Vec<u8>,
    count: i32,
    base_timestamp: i64,
    max_timestamp: i64,
}

impl BatchBuilder {
    /// An empty batch with capacity for `bytes` bytes of records.
    pub fn with_capacity(bytes: usize) -> Self {
        let mut buf = Vec::with_capacity(BATCH_HEADER_BYTES + bytes);
        buf.resize(BATCH_HEADER_BYTES, 0);
        Self { bytes: buf, count: 0, base_timestamp: 0, max_timestamp: i64::MIN }
    }

    /// The number of records so far, which is the offset delta of the next one.
    pub fn record_count(&self) -> u64 {
        u64::from(self.count.unsigned_abs())
    }

    /// Size in bytes so far.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether the batch has no records yet.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Appends all records of `set`.
    pub fn push(&mut self, set: &RecordSet) {
        for record in set.encoded_records() {
            let timestamp = record.timestamp.millis();
            if self.count == 0 {
                self.base_timestamp = timestamp;
            }
            self.max_timestamp = self.max_timestamp.max(timestamp);
            // Requests with negative timestamps are refused, so the difference fits.
            let timestamp_delta = timestamp - self.base_timestamp;
            put_record(&mut self.bytes, record.attributes, timestamp_delta, self.count, record.bytes);
            self.count += 1;
        }
    }

    /// Returns the uncompressed batch, with `producer` in its header. The batch must not be empty.
    pub fn finish_for(self, producer: ProducerSequence) -> RecordBatch {
        RecordBatch::new(self.header().with_producer(Some(producer)), self.bytes)
    }

    /// Returns the uncompressed batch, marked as part of `producer`'s transaction. The batch must not be empty.
    pub fn finish_transactional(self, producer: ProducerSequence) -> RecordBatch {
        let header = BatchHeader { attributes: TRANSACTIONAL_BIT, ..self.header() };
        RecordBatch::new(header.with_producer(Some(producer)), self.bytes)
    }

    /// Returns the uncompressed batch, which must not be empty.
    pub fn finish(self) -> RecordBatch {
        RecordBatch::new(self.header(), self.bytes)
    }

    fn header(&self) -> BatchHeader {
        assert!(self.count > 0, "a batch has at least one record");
        BatchHeader {
            last_offset_delta: self.count - 1,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            record_count: self.count,
            ..BatchHeader::EMPTY
        }
    }
}

/// Appends a record to `out`. `encoded` is its key, value and headers.
pub(super) fn put_record(out: &mut Vec<u8>, attributes: u8, timestamp_delta: i64, offset_delta: i32, encoded: &[u8]) {
    let offset_delta = i64::from(offset_delta);
    let length = 1 + varint::len(timestamp_delta) + varint::len(offset_delta) + encoded.len();
    varint::put(out, length.cast_signed() as i64);
    out.push(attributes);
    varint::put(out, timestamp_delta);
    varint::put(out, offset_delta);
    out.extend_from_slice(encoded);
}
