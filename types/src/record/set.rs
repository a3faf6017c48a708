//! Holds a request's records in encoded form, except for the offset and timestamp deltas, which depend on the batch.

use crate::limits::Limits;
use crate::record::{Encoding, Header, put_bytes, take_bytes};
use crate::time::Timestamp;
use crate::varint;

/// Why a record was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The key is longer than [`Limits::key_bytes`].
    #[error("the key has {actual} bytes, more than {limit}, the limit for a record's key")]
    KeyTooLong {
        /// The size of the rejected record's key, in bytes.
        actual: usize,
        /// The maximum key size, in bytes.
        limit: usize,
    },
    /// There are more headers than [`Limits::headers_per_record`].
    #[error("the record has {actual} headers, more than {limit}, the limit for one record")]
    TooManyHeaders {
        /// The number of headers.
        actual: usize,
        /// The maximum number of headers in a record.
        limit: usize,
    },
    /// The headers are longer than [`Limits::header_bytes_per_record`].
    #[error("the headers have {actual} bytes, more than {limit}, the limit for one record's headers")]
    HeadersTooLong {
        /// The total size of the rejected record's headers, in bytes.
        actual: usize,
        /// The maximum total size of a record's headers, in bytes.
        limit: usize,
    },
}

/// A record in a [`RecordSet`].
#[derive(Debug, Clone, Copy)]
struct Entry {
    timestamp: Timestamp,
    attributes: u8,
    /// The position in the set's buffer at which this record's encoded key, value and headers end. They begin where the
    /// previous record ends.
    end: usize,
}

/// Records of one request for one partition. They are never split into several batches.
#[derive(Debug, Clone, Default)]
pub struct RecordSet {
    entries: Vec<Entry>,
    encoded: Vec<u8>,
}

/// A record for the batch builder. `bytes` has its key, value and headers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EncodedRecord<'a> {
    pub(crate) timestamp: Timestamp,
    pub(crate) attributes: u8,
    pub(crate) bytes: &'a [u8],
}

impl RecordSet {
    /// The number of records.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// An upper bound of the records' size in a batch.
    pub fn bytes(&self) -> usize {
        self.encoded.len() + self.entries.len() * RECORD_OVERHEAD_MAX
    }

    /// The timestamps of the records, in order.
    pub fn timestamps(&self) -> impl ExactSizeIterator<Item = Timestamp> + '_ {
        self.entries.iter().map(|e| e.timestamp)
    }

    /// The key of each record in order, and whether the record is a tombstone.
    pub fn keys(&self) -> impl Iterator<Item = (Option<&[u8]>, bool)> {
        self.encoded_records().map(|EncodedRecord { mut bytes, .. }| {
            let key = take_bytes(&mut bytes).flatten();
            (key, take_bytes(&mut bytes).flatten().is_none())
        })
    }

    pub(crate) fn encoded_records(&self) -> impl Iterator<Item = EncodedRecord<'_>> {
        let mut start = 0;
        self.entries.iter().map(move |entry| {
            let bytes = &self.encoded[start..entry.end];
            start = entry.end;
            EncodedRecord { timestamp: entry.timestamp, attributes: entry.attributes, bytes }
        })
    }
}

/// The largest size of a record's fields before the key: length (5), attributes (1), timestamp delta (10) and offset
/// delta (5).
const RECORD_OVERHEAD_MAX: usize = 21;

/// Builds a [`RecordSet`].
#[derive(Debug)]
pub struct RecordSetBuilder<'l> {
    set: RecordSet,
    limits: &'l Limits,
}

impl<'l> RecordSetBuilder<'l> {
    /// An empty set with capacity for `records` records of `bytes` bytes in all.
    pub fn with_capacity(limits: &'l Limits, records: usize, bytes: usize) -> Self {
        let set = RecordSet { entries: Vec::with_capacity(records), encoded: Vec::with_capacity(bytes) };
        Self { set, limits }
    }

    /// Appends a record. A `value` of `None` is a tombstone.
    ///
    /// # Errors
    /// [`RecordError`] if the record exceeds a limit. The set then has not changed.
    pub fn push<'h>(
        &mut self,
        timestamp: Timestamp,
        encoding: Encoding,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl ExactSizeIterator<Item = Header<'h>>,
    ) -> Result<(), RecordError> {
        let limits = self.limits;
        if let Some(key) = key.filter(|key| key.len() > limits.key_bytes) {
            return Err(RecordError::KeyTooLong { actual: key.len(), limit: limits.key_bytes });
        }
        if headers.len() > limits.headers_per_record {
            return Err(RecordError::TooManyHeaders { actual: headers.len(), limit: limits.headers_per_record });
        }
        let encoded = &mut self.set.encoded;
        let start = encoded.len();
        put_bytes(encoded, key);
        put_bytes(encoded, value);
        varint::put(encoded, headers.len().cast_signed() as i64);
        let headers_start = encoded.len();
        for header in headers {
            put_bytes(encoded, Some(header.name.as_bytes()));
            put_bytes(encoded, header.value);
        }
        let header_bytes = encoded.len() - headers_start;
        if header_bytes > limits.header_bytes_per_record {
            encoded.truncate(start);
            return Err(RecordError::HeadersTooLong { actual: header_bytes, limit: limits.header_bytes_per_record });
        }
        let end = encoded.len();
        self.set.entries.push(Entry { timestamp, attributes: encoding.attributes(), end });
        Ok(())
    }

    /// The number of records so far.
    pub fn len(&self) -> usize {
        self.set.len()
    }

    /// Whether there are no records yet.
    pub fn is_empty(&self) -> bool {
        self.set.is_empty()
    }

    /// An upper bound on the records' size in a batch.
    pub fn bytes(&self) -> usize {
        self.set.bytes()
    }

    pub fn finish(self) -> RecordSet {
        self.set
    }
}
