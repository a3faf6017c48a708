//! Parses batches from a log or a request body, and reads their records.

use bytes::Bytes;

use super::error::BatchError;
use super::header::{BatchHeader, MAGIC_AT, computed_crc};
use crate::compression::Codec;
use crate::limits::{self, BATCH_HEADER_BYTES};
use crate::offset::Offset;
use crate::record::{Encoding, Headers, Record, take_bytes};
use crate::time::Timestamp;
use crate::varint;

/// A complete record batch in Kafka's binary format, from a log or a request. Cheap to clone.
#[derive(Debug, Clone)]
pub struct StoredBatch {
    /// The batch's header.
    pub header: BatchHeader,
    pub(super) bytes: Bytes,
}

impl StoredBatch {
    /// Parses the batch at the front of `bytes`. Does not check the CRC.
    ///
    /// # Errors
    /// As [`BatchHeader::parse`]; [`BatchError::Truncated`] if the batch does not end within `bytes`.
    pub fn parse(bytes: &Bytes) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(bytes)?;
        let total = header.total_bytes();
        if bytes.len() < total {
            return Err(BatchError::Truncated { needed: total, have: bytes.len() });
        }
        Ok(Self { header, bytes: bytes.slice(..total) })
    }

    /// Parses the batch at the front of `bytes`, the body of a client's request. Does not check the CRC.
    ///
    /// # Errors
    /// [`BatchError::Magic`] for a message in one of Kafka's older formats, even if it is shorter than a batch header.
    /// Other errors are the same as for [`StoredBatch::parse`].
    pub fn parse_sent(bytes: &Bytes) -> Result<Self, BatchError> {
        Self::parse(bytes).map_err(|error| match (error, bytes.get(MAGIC_AT)) {
            (BatchError::Truncated { .. }, Some(&magic @ 0..2)) => BatchError::Magic(magic),
            (error, _) => error,
        })
    }

    /// All bytes of the batch.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Checks the CRC.
    ///
    /// # Errors
    /// [`BatchError::Crc`] if the bytes are not those that were written.
    pub fn verify(&self) -> Result<(), BatchError> {
        let computed = computed_crc(&self.bytes);
        if computed == self.header.crc { Ok(()) } else { Err(BatchError::Crc { stored: self.header.crc, computed }) }
    }

    /// The records, decompressed if the batch is compressed.
    ///
    /// # Errors
    /// [`BatchError::Compression`] if they are malformed, or larger than [`limits::BATCH_DECOMPRESSED_BYTES_MAX`].
    pub fn records(&self) -> Result<Records, BatchError> {
        Records::decode(self.header, self.bytes.slice(BATCH_HEADER_BYTES..))
    }
}

/// Iterates over consecutive batches. Stops at the end of the bytes, at zeros (a segment's preallocated space), or
/// after the first error.
#[derive(Debug, Clone)]
pub struct StoredBatches {
    rest: Bytes,
}

impl StoredBatches {
    /// The batches in `bytes`.
    pub fn new(bytes: Bytes) -> Self {
        Self { rest: bytes }
    }
}

impl Iterator for StoredBatches {
    type Item = Result<StoredBatch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() || self.rest.iter().take(BATCH_HEADER_BYTES).all(|b| *b == 0) {
            return None;
        }
        let batch = StoredBatch::parse(&self.rest);
        self.rest = match &batch {
            Ok(batch) => self.rest.slice(batch.bytes.len()..),
            Err(_) => Bytes::new(),
        };
        Some(batch)
    }
}

/// The decompressed records of one batch.
#[derive(Debug, Clone)]
pub struct Records {
    header: BatchHeader,
    pub(super) data: Bytes,
}

impl Records {
    /// Decompresses `stored`, the part of a batch after its header.
    pub(super) fn decode(header: BatchHeader, stored: Bytes) -> Result<Self, BatchError> {
        let data = match header.codec() {
            Codec::None => stored,
            codec => codec.decompress(&stored, limits::BATCH_DECOMPRESSED_BYTES_MAX)?.into(),
        };
        Ok(Self { header, data })
    }

    /// Decompressed size in bytes.
    pub fn decompressed_bytes(&self) -> usize {
        self.data.len()
    }

    /// The records in order. An error is the last item.
    pub fn iter(&self) -> RecordIter<'_> {
        RecordIter { header: &self.header, rest: &self.data, index: 0 }
    }

    /// The record that begins at a [`RecordIter::position`].
    pub fn at(&self, position: RecordPosition) -> Option<Record<'_>> {
        let mut rest = self.data.get(self.data.len().checked_sub(position.bytes_left)?..)?;
        RawRecord::take(&mut rest).and_then(|raw| raw.into_record(&self.header)).ok()
    }
}

impl<'a> IntoIterator for &'a Records {
    type Item = Result<Record<'a>, BatchError>;
    type IntoIter = RecordIter<'a>;

    fn into_iter(self) -> RecordIter<'a> {
        self.iter()
    }
}

/// Iterates over the records of a batch.
#[derive(Debug)]
pub struct RecordIter<'a> {
    header: &'a BatchHeader,
    rest: &'a [u8],
    index: usize,
}

/// The place of a record in its batch.
#[derive(Debug, Clone, Copy)]
pub struct RecordPosition {
    bytes_left: usize,
}

impl RecordIter<'_> {
    /// Where the next record begins.
    pub fn position(&self) -> RecordPosition {
        RecordPosition { bytes_left: self.rest.len() }
    }
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<Record<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let index = self.index;
        let count = usize::try_from(self.header.record_count).unwrap_or(0);
        if index >= count {
            return None;
        }
        self.index += 1;
        let record = RawRecord::take(&mut self.rest).and_then(|raw| raw.into_record(self.header));
        Some(record.map_err(|reason| {
            self.index = count;
            BatchError::Record { index, reason }
        }))
    }
}

/// A record as it is encoded in a batch, with its offset and timestamp as deltas from the batch's base values.
pub(super) struct RawRecord<'a> {
    pub(super) attributes: u8,
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: Headers<'a>,
    /// Key, value and headers as they are encoded.
    pub(super) encoded: &'a [u8],
}

impl<'a> RawRecord<'a> {
    /// Parses the record at the start of `buf`, and advances `buf` past it.
    pub(super) fn take(buf: &mut &'a [u8]) -> Result<Self, &'static str> {
        let length = varint::take_i32(buf).ok_or("its length is cut short")?;
        let length = usize::try_from(length).map_err(|_| "its length is negative")?;
        let (mut body, rest) = buf.split_at_checked(length).ok_or("it is cut short")?;
        *buf = rest;
        let (attributes, after) = body.split_first().ok_or("it has no attributes")?;
        body = after;
        let timestamp_delta = varint::take_i64(&mut body).ok_or("its timestamp is cut short")?;
        let offset_delta = varint::take_i32(&mut body).ok_or("its offset is cut short")?;
        let encoded = body;
        let key = take_bytes(&mut body).ok_or("its key is cut short")?;
        let value = take_bytes(&mut body).ok_or("its value is cut short")?;
        let count = varint::take_i32(&mut body).ok_or("its headers are cut short")?;
        let count = usize::try_from(count).map_err(|_| "a negative number of headers")?;
        let headers = Headers::take(&mut body, count)?;
        if !body.is_empty() {
            return Err("unexpected bytes follow the record's headers");
        }
        Ok(Self { attributes: *attributes, timestamp_delta, offset_delta, key, value, headers, encoded })
    }

    /// Resolves the record's offset and timestamp deltas against its batch's `header`.
    pub(super) fn into_record(self, header: &BatchHeader) -> Result<Record<'a>, &'static str> {
        if !(0..=header.last_offset_delta).contains(&self.offset_delta) {
            return Err("the record's offset is outside the batch's offset range");
        }
        let offset =
            Offset::from_i64(header.base_offset + i64::from(self.offset_delta)).ok_or("its offset is out of range")?;
        let timestamp = if header.is_append_time() {
            header.max_timestamp
        } else {
            header.base_timestamp.checked_add(self.timestamp_delta).ok_or("the record's timestamp is out of range")?
        };
        Ok(Record {
            offset,
            timestamp: Timestamp::from_millis(timestamp),
            encoding: Encoding::from_attributes(self.attributes),
            key: self.key,
            value: self.value,
            headers: self.headers,
        })
    }
}

/// Calls `visit` with each record of a batch and the record's index. `data` holds the batch's decompressed records, and
/// `header` is its header.
pub(super) fn each_record<'a>(
    header: &BatchHeader,
    data: &'a [u8],
    mut visit: impl FnMut(usize, RawRecord<'a>) -> Result<(), BatchError>,
) -> Result<(), BatchError> {
    let mut rest = data;
    for index in 0..usize::try_from(header.record_count).unwrap_or(0) {
        let raw = RawRecord::take(&mut rest).map_err(|reason| BatchError::Record { index, reason })?;
        visit(index, raw)?;
    }
    if !rest.is_empty() {
        return Err(BatchError::Header("bytes are left after its records"));
    }
    Ok(())
}
