//! Compacts one batch by removing some records. The remaining records keep their offsets and timestamps.
//!
//! The first and last offset, leader epoch, producer, codec and timestamp type are preserved. The record count, base
//! and largest timestamp, and CRC change. A batch that keeps a tombstone gets a *delete horizon*, the time from which
//! its tombstones may be removed: bit 6 of the attributes says that the base timestamp is that horizon, and the
//! records' deltas are relative to it. The horizon is set once, and is cleared when the batch's last tombstone is
//! removed.

use super::builder::put_record;
use super::error::BatchError;
use super::header::{BatchHeader, CONTROL_BIT, DELETE_HORIZON_BIT, TRANSACTIONAL_BIT};
use super::record_batch::RecordBatch;
use super::stored::{StoredBatch, each_record};
use crate::compression::{Codec, CompressionError};
use crate::limits::{self, BATCH_HEADER_BYTES};
use crate::record::Record;
use crate::time::Timestamp;

/// The result of compacting a batch.
#[derive(Debug, Clone)]
pub enum Retained {
    /// The batch stays as it is.
    Whole,
    /// The batch is replaced by this rewritten batch.
    Rewritten(StoredBatch),
    /// Compaction removes all of the batch's records.
    Nothing,
}

impl BatchHeader {
    /// The time from which the batch's tombstones may be removed, if it is set.
    pub fn delete_horizon(&self) -> Option<Timestamp> {
        (self.attributes & DELETE_HORIZON_BIT != 0).then_some(Timestamp::from_millis(self.base_timestamp))
    }
}

/// The records of a batch that compaction keeps.
struct Kept {
    /// Whether compaction keeps each record of the batch, by index.
    stays: Vec<bool>,
    count: i32,
    has_tombstone: bool,
    first_timestamp: i64,
    max_timestamp: i64,
}

impl StoredBatch {
    /// Compacts the batch by removing the records for which `keep` returns false.
    ///
    /// If a tombstone remains, `horizon` becomes the batch's delete horizon: the time from which its tombstones may be
    /// removed. An existing horizon is kept.
    ///
    /// Storing a horizon can enlarge the batch. If the batch would exceed 32 MiB, compressed or not, no horizon is
    /// stored and the tombstones never expire.
    ///
    /// # Errors
    /// [`BatchError::Compression`], [`BatchError::Record`] and [`BatchError::Header`] if the batch is malformed. The
    /// CRC is not checked.
    pub fn retain(&self, horizon: Timestamp, keep: impl FnMut(&Record<'_>) -> bool) -> Result<Retained, BatchError> {
        let records = self.records()?;
        let kept = self.choose(&records.data, keep)?;
        let known = self.header.delete_horizon();
        if kept.count == 0 {
            return Ok(Retained::Nothing);
        }
        let is_whole = kept.count == self.header.record_count;
        let wanted = kept.has_tombstone.then(|| known.unwrap_or(horizon));
        if is_whole && (wanted.is_none() || known.is_some()) {
            return Ok(Retained::Whole);
        }
        if let Some(batch) = self.rewrite(&records.data, &kept, wanted)? {
            return Ok(Retained::Rewritten(batch));
        }
        let without =
            if is_whole { None } else { self.rewrite(&records.data, &kept, known.filter(|_| kept.has_tombstone))? };
        Ok(without.map_or(Retained::Whole, Retained::Rewritten))
    }

    /// Returns an empty, non-transactional batch with the same offset range, which serves as a placeholder for those
    /// offsets in a compacted log.
    #[must_use]
    pub fn emptied(&self) -> Self {
        let attributes = self.header.attributes & !(0b111 | DELETE_HORIZON_BIT | TRANSACTIONAL_BIT | CONTROL_BIT);
        let header = BatchHeader { attributes, base_timestamp: -1, record_count: 0, ..self.header };
        stored(header, vec![0; BATCH_HEADER_BYTES])
    }

    fn choose(&self, data: &[u8], mut keep: impl FnMut(&Record<'_>) -> bool) -> Result<Kept, BatchError> {
        let header = &self.header;
        let mut kept =
            Kept { stays: Vec::new(), count: 0, has_tombstone: false, first_timestamp: -1, max_timestamp: i64::MIN };
        let mut before = None;
        each_record(header, data, |index, raw| {
            let malformed = |reason| BatchError::Record { index, reason };
            let delta = raw.offset_delta;
            if before.is_some_and(|before| before >= delta) {
                return Err(malformed("its offset is not above the previous one"));
            }
            before = Some(delta);
            let record = raw.into_record(header).map_err(malformed)?;
            let stays = keep(&record);
            if stays {
                if kept.count == 0 {
                    kept.first_timestamp = record.timestamp.millis();
                }
                kept.count += 1;
                kept.has_tombstone |= record.value.is_none() && !header.is_control();
                kept.max_timestamp = kept.max_timestamp.max(record.timestamp.millis());
            }
            kept.stays.push(stays);
            Ok(())
        })?;
        Ok(kept)
    }

    /// Builds a batch of the records that compaction keeps; `None` if it would exceed 32 MiB, compressed or not.
    fn rewrite(&self, data: &[u8], kept: &Kept, horizon: Option<Timestamp>) -> Result<Option<Self>, BatchError> {
        let header = &self.header;
        let base_timestamp = match horizon {
            Some(horizon) => horizon.millis(),
            // With LogAppendTime the deltas have no meaning and do not change.
            None if header.is_append_time() => header.base_timestamp,
            None => kept.first_timestamp,
        };
        let mut records = Vec::with_capacity(data.len());
        each_record(header, data, |index, raw| {
            if kept.stays.get(index) != Some(&true) {
                return Ok(());
            }
            let out_of_range = || BatchError::Record { index, reason: "the record's timestamp is out of range" };
            let timestamp = header.base_timestamp.checked_add(raw.timestamp_delta).ok_or_else(out_of_range)?;
            let timestamp_delta = timestamp.checked_sub(base_timestamp).ok_or_else(out_of_range)?;
            put_record(&mut records, raw.attributes, timestamp_delta, raw.offset_delta, raw.encoded);
            Ok(())
        })?;
        if records.len() > limits::BATCH_DECOMPRESSED_BYTES_MAX {
            return Ok(None);
        }
        let compressed = match header.codec() {
            Codec::None => records,
            codec => codec
                .compress(&records)
                .map_err(|error| CompressionError::Malformed { codec, detail: error.to_string() })?,
        };
        if BATCH_HEADER_BYTES + compressed.len() > limits::BATCH_BYTES_MAX {
            return Ok(None);
        }
        let mut bytes = vec![0; BATCH_HEADER_BYTES];
        bytes.extend_from_slice(&compressed);
        let attributes =
            header.attributes & !DELETE_HORIZON_BIT | if horizon.is_some() { DELETE_HORIZON_BIT } else { 0 };
        let max_timestamp = kept.max_timestamp;
        Ok(Some(stored(
            BatchHeader { attributes, base_timestamp, max_timestamp, record_count: kept.count, ..*header },
            bytes,
        )))
    }
}

pub(super) fn stored(header: BatchHeader, bytes: Vec<u8>) -> StoredBatch {
    let RecordBatch { header, bytes, .. } = RecordBatch::new(header, bytes);
    StoredBatch { header, bytes }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{EMPTY, T0, V2, any_record, owned, set_of, stored, unhex, written};
    use super::*;
    use crate::offset::{LeaderEpoch, Offset};
    use crate::{BatchBuilder, Codec};
    use proptest::prelude::*;

    const HORIZON: Timestamp = Timestamp::from_millis(T0 + 86_400_000);

    fn batch_of(records: &[super::super::tests::OwnedRecord], codec: Codec, append_time: Option<i64>) -> StoredBatch {
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&set_of(records));
        let mut batch = builder.finish().recompress(codec, usize::MAX).unwrap();
        if let Some(now) = append_time {
            batch = batch.with_append_time(Timestamp::from_millis(now));
        }
        stored(written(&batch.sequence(Offset::new(1000).unwrap(), LeaderEpoch::new(3)).unwrap()))
    }

    /// A batch without records is byte for byte Kafka's.
    #[test]
    fn an_emptied_batch_has_the_golden_bytes() {
        let batch = stored(unhex(V2)).emptied();
        assert_eq!(batch.bytes().to_vec(), unhex(EMPTY));
        batch.verify().unwrap();
        let compressed = batch_of(&[(5, 0, None, None, vec![])], Codec::Gzip, None).emptied();
        assert_eq!((compressed.header.codec(), compressed.records().unwrap().iter().count()), (Codec::None, 0));
    }

    proptest! {
        /// Kept records keep offset, timestamp, encoding, key, value and headers. The batch keeps its offsets and
        /// codec, and its timestamps are right. It has a delete horizon exactly if it has a tombstone, and the horizon
        /// never changes.
        #[test]
        fn kept_records_do_not_change(
            records in proptest::collection::vec(any_record(), 1..12),
            stay: u16,
            again: u16,
            codec in 0_usize..5,
            append_time in proptest::option::of(0_i64..1 << 50),
        ) {
            let records: Vec<_> = records.into_iter().map(|mut r| { r.0 %= 1 << 50; r }).collect();
            let before = batch_of(&records, Codec::ALL[codec], append_time);
            let expected = |mask: u16| (0..records.len()).filter(|n| mask & 1 << n != 0).map(|n| {
                let (time, encoding, key, value, headers) = records[n].clone();
                (1000 + n as u64, (append_time.unwrap_or(time), encoding, key, value, headers))
            }).collect::<Vec<_>>();
            let mut batch = before.clone();
            let mut mask = u16::MAX;
            let rounds = [(stay, HORIZON), (again, Timestamp::from_millis(1))];
            for (round, (stay, horizon)) in rounds.into_iter().enumerate() {
                mask &= stay;
                let left = batch.retain(horizon, |record| stay & 1 << (record.offset.get() - 1000) != 0).unwrap();
                let expected = expected(mask);
                batch = match left {
                    Retained::Nothing => { prop_assert!(expected.is_empty()); return Ok(()); }
                    Retained::Whole => batch,
                    Retained::Rewritten(batch) => batch,
                };
                batch.verify().unwrap();
                let records = batch.records().unwrap();
                let found: Vec<_> = records
                    .iter()
                    .map(|r| {
                        let r = r.unwrap();
                        (r.offset.get(), owned(&r))
                    })
                    .collect();
                prop_assert_eq!(&found, &expected, "round {}", round);
                let header = batch.header;
                let kept = |header: BatchHeader| {
                    (header.base_offset, header.last_offset_delta, header.leader_epoch, header.codec())
                };
                prop_assert_eq!(kept(header), kept(before.header));
                prop_assert_eq!(
                    header.max_timestamp,
                    append_time.unwrap_or(expected.iter().map(|(_, r)| r.0).max().unwrap())
                );
                let has_tombstone = expected.iter().any(|(_, record)| record.3.is_none());
                prop_assert_eq!(header.delete_horizon(), has_tombstone.then_some(HORIZON), "round {}", round);
                if !has_tombstone && append_time.is_none() {
                    prop_assert_eq!(header.base_timestamp, expected[0].1.0);
                }
            }
        }

        /// Malformed records give an error or a batch, never a panic.
        #[test]
        fn garbage_is_an_error(
            records in proptest::collection::vec(any_record(), 1..4),
            at: prop::sample::Index,
            byte: u8,
        ) {
            let mut bytes = batch_of(&records, Codec::None, None).bytes().to_vec();
            let at = at.index(bytes.len() - 21) + 21;
            bytes[at] = byte;
            if let Ok(batch) = StoredBatch::parse(&bytes.into()) {
                let _ = batch.retain(HORIZON, |record| record.offset.get() % 2 == 0);
                let _ = batch.retain(HORIZON, |_| true);
            }
        }
    }

    /// A delete horizon that would make a batch too large is not set, and no record is lost.
    #[test]
    fn a_full_batch_gets_no_horizon() {
        let value = vec![0; limits::BATCH_BYTES_MAX - 200];
        let records =
            [(T0, 0, Some(b"k".to_vec()), Some(value), vec![]), (T0, 0, Some(b"removed".to_vec()), None, vec![])];
        let batch = batch_of(&records, Codec::None, None);
        assert!(matches!(batch.retain(HORIZON, |_| true).unwrap(), Retained::Rewritten(_)));
        let room = limits::BATCH_BYTES_MAX - batch.bytes().len();
        let value = vec![0; limits::BATCH_BYTES_MAX - 200 + room - 1];
        let records =
            [(T0, 0, Some(b"k".to_vec()), Some(value), vec![]), (T0, 0, Some(b"removed".to_vec()), None, vec![])];
        let batch = batch_of(&records, Codec::None, None);
        assert!(matches!(batch.retain(HORIZON, |_| true).unwrap(), Retained::Whole));
        let Retained::Rewritten(left) = batch.retain(HORIZON, |record| record.value.is_none()).unwrap() else {
            panic!("a record is lost")
        };
        assert_eq!(left.header.delete_horizon(), Some(HORIZON));
    }
}
