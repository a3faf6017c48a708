//! Builds batches for readers from selected records of a log. Like compacted batches, they can have offset gaps and a
//! base offset below their first record.

use super::builder::put_record;
use super::header::BatchHeader;
use crate::limits::BATCH_HEADER_BYTES;
use crate::offset::Offset;
use crate::record::{Record, put_bytes};
use crate::time::Timestamp;
use crate::varint;

/// The base offset and base timestamp from which records' deltas are computed. Records encoded with the same base can
/// be divided into batches at any point without being encoded again.
#[derive(Debug, Clone, Copy)]
pub struct BatchBase {
    /// The offset to which the records' offset deltas are relative. It must not exceed the first record's offset.
    pub base_offset: Offset,
    /// The timestamp to which the records' timestamp deltas are relative. Any value works, but one close to the
    /// records' timestamps keeps their deltas short.
    pub base_timestamp: Timestamp,
}

impl BatchBase {
    /// Appends a record to `out`. Returns false and appends nothing if its offset or timestamp is too far from the
    /// base.
    pub fn put_record(self, out: &mut Vec<u8>, record: &Record<'_>) -> bool {
        let offset_delta = i32::try_from(record.offset.since(self.base_offset)).ok();
        let timestamp_delta = record.timestamp.millis().checked_sub(self.base_timestamp.millis());
        let Some((offset_delta, timestamp_delta)) = offset_delta.zip(timestamp_delta) else { return false };
        let mut encoded = Vec::new();
        put_bytes(&mut encoded, record.key);
        put_bytes(&mut encoded, record.value);
        varint::put(&mut encoded, record.headers.len().cast_signed() as i64);
        encoded.extend_from_slice(record.headers.encoded());
        put_record(out, record.encoding.attributes(), timestamp_delta, offset_delta, &encoded);
        true
    }

    /// Appends an uncompressed batch to `out`. `encoded` comes from [`BatchBase::put_record`], and `records` describes
    /// each record in it.
    pub fn put_batch(self, out: &mut Vec<u8>, encoded: &[u8], records: impl Iterator<Item = (Offset, Timestamp)>) {
        let base_offset = self.base_offset.to_i64();
        let base_timestamp = self.base_timestamp.millis();
        let mut header =
            BatchHeader { base_offset, base_timestamp, max_timestamp: i64::MIN, record_count: 0, ..BatchHeader::EMPTY };
        for (offset, timestamp) in records {
            header.record_count += 1;
            header.last_offset_delta = i32::try_from(offset.since(self.base_offset)).unwrap_or(i32::MAX);
            header.max_timestamp = header.max_timestamp.max(timestamp.millis());
        }
        let start = out.len();
        out.resize(start + BATCH_HEADER_BYTES, 0);
        out.extend_from_slice(encoded);
        header.write_to(&mut out[start..]);
    }
}
