//! The request and the result of a read by key, which any replica can serve.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tidegate_storage::keys::{KeyWindow, ReadableEnds};
use tidegate_types::batch::BatchBase;
use tidegate_types::{BatchError, Key, Offset, StoredBatch};

/// The maximum number of records that one read by key selects.
pub(crate) const KEY_RECORDS_MAX: usize = 10_000;

/// Which of a key's records to read; see [`KeyRead`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeySelection {
    pub(crate) window: KeyWindow,
    pub(crate) max_records: usize,
    pub(crate) max_bytes: usize,
}

impl KeySelection {
    pub(crate) fn new(window: KeyWindow, max_records: u64, max_bytes: usize) -> Self {
        let max_records = usize::try_from(max_records).unwrap_or(usize::MAX).min(KEY_RECORDS_MAX);
        Self { window, max_records, max_bytes }
    }
}

/// A read of one key's committed and non-transactional records.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct KeyRead {
    pub(crate) key: Key,
    pub(crate) window: KeyWindow,
    pub(crate) max_records: usize,
    /// The read ends after the batch with which it reaches this size. With 0, only the index is read.
    pub(crate) max_bytes: usize,
    /// The leader's offsets when the read began.
    pub(crate) ends: ReadableEnds,
}

/// Where a [`KeyRead`] has begun and ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyPosition {
    /// The read has returned all of the key's records in this range, which ends at the first record that is left.
    pub(crate) offsets: Range<Offset>,
    /// The offset up to which the key can be read: its first record in an open transaction, or the high watermark.
    pub(crate) readable_end: Offset,
    /// The offset after the key's last readable record; 0 if there is none, or if that record is a tombstone.
    pub(crate) key_end: Offset,
}

/// The result of a [`KeyRead`].
#[derive(Debug, Clone)]
pub(crate) struct KeyBatches {
    /// Uncompressed batches that have only the key's records.
    pub(crate) batches: Bytes,
    pub(crate) position: KeyPosition,
}

/// Some records of a stored batch, as a batch of their own.
#[derive(Debug, Default)]
pub(crate) struct Excerpt {
    /// Empty if the stored batch has none of the records.
    pub(crate) batch: Vec<u8>,
    pub(crate) last: Option<Offset>,
    pub(crate) count: usize,
    /// Whether one of the offsets holds a record of another key, which means that the index is wrong.
    pub(crate) has_other_key: bool,
}

impl Excerpt {
    /// Copies the records at `offsets`, which must ascend.
    pub(crate) fn of(batch: &StoredBatch, key: &Key, offsets: &[Offset]) -> Result<Self, BatchError> {
        let mut excerpt = Self::default();
        let mut base = None;
        let mut encoded = Vec::new();
        let mut copied = Vec::new();
        for record in &batch.records()? {
            let record = record?;
            if Some(&record.offset) > offsets.last() {
                break;
            }
            if offsets.binary_search(&record.offset).is_err() {
                continue;
            }

            excerpt.has_other_key |= record.key != Some(key.as_bytes());
            let base = base.get_or_insert(BatchBase { base_offset: record.offset, base_timestamp: record.timestamp });
            if !base.put_record(&mut encoded, &record) {
                return Err(BatchError::Header("its timestamps are too far apart"));
            }
            copied.push((record.offset, record.timestamp));
            excerpt.last = Some(record.offset);
        }

        excerpt.count = copied.len();
        if let Some(base) = base {
            base.put_batch(&mut excerpt.batch, &encoded, copied.into_iter());
        }
        Ok(excerpt)
    }
}
