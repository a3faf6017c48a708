//! Validates batches that a restore copies from another log. Such copies keep their original offsets.
//!
//! Compaction leaves gaps: records are missing within a batch, and whole batches are missing between two others. A new
//! log must have no gaps between its batches. No CRC covers offsets, so the log detects damaged offsets by treating any
//! such gap as damage. Therefore a batch without records fills each gap.

use super::error::BatchError;
use super::header::BatchHeader;
use super::record_batch::{RecordBatch, SequencedBatch};
use super::stored::{StoredBatch, each_record};
use super::validate::check_attributes;
use crate::limits::BATCH_HEADER_BYTES;
use crate::offset::{LeaderEpoch, Offset};
use crate::record::Record;

/// The timestamp of batches and records without one, as in Kafka.
const NO_TIMESTAMP: i64 = -1;
/// The maximum number of offsets that the batches in one restore request may span, because offsets within a segment
/// have 31 bits.
pub const COPIED_OFFSETS_MAX: u64 = i32::MAX as u64;

impl StoredBatch {
    /// Builds an empty batch as a placeholder for the offsets from `first` to `last`. Returns `None` if the range is
    /// reversed or too long for a 31-bit offset delta.
    pub fn without_records(first: Offset, last: Offset) -> Option<Self> {
        let RecordBatch { header, bytes, .. } = filler(first, last, NO_TIMESTAMP)?;
        Some(Self { header, bytes })
    }

    /// Whether both batches hold the same records at the same offsets. Producer and leader epoch may differ.
    pub fn is_copy_of(&self, other: &Self) -> bool {
        let compared =
            |header: &BatchHeader| BatchHeader { length: 0, leader_epoch: 0, crc: 0, ..header.with_producer(None) };
        compared(&self.header) == compared(&other.header)
            && self.bytes.get(BATCH_HEADER_BYTES..) == other.bytes.get(BATCH_HEADER_BYTES..)
    }
}

impl SequencedBatch {
    /// Builds an empty batch as a placeholder for the offsets from `first` to `last`, in leader epoch `epoch`. If the
    /// placeholder replaces another batch, it keeps that batch's producer. Returns `None` if the range is reversed or
    /// too long for a 31-bit offset delta.
    pub fn without_records(
        first: Offset,
        last: Offset,
        epoch: LeaderEpoch,
        replaced: Option<&BatchHeader>,
    ) -> Option<Self> {
        let batch = filler(first, last, NO_TIMESTAMP)?;
        let producer = replaced.and_then(BatchHeader::producer);
        let batch = if let Some(producer) = producer { batch.with_producer(producer) } else { batch };
        batch.sequence(first, epoch)
    }
}

impl RecordBatch {
    /// Validates a batch that a restore copies from another log at its original offsets. Checks the CRC, lengths,
    /// ascending offsets, and timestamps. Offset gaps from compaction are allowed. The producer id is removed from the
    /// result. `check` is called for each record and may reject it.
    ///
    /// # Errors
    /// The first error in the format, or the first record that is refused.
    pub fn validate_copy(
        batch: &StoredBatch,
        mut check: impl FnMut(&Record<'_>) -> Result<(), &'static str>,
    ) -> Result<Self, BatchError> {
        let header = batch.header;
        batch.verify()?;
        header.check_client_attributes()?;
        if i64::from(header.record_count) > i64::from(header.last_offset_delta) + 1 {
            return Err(BatchError::Header("it has more records than offsets"));
        }
        if header.record_count == 0 && batch.bytes.len() > BATCH_HEADER_BYTES {
            return Err(BatchError::Header("it has no records, but has trailing bytes"));
        }
        let mut before = None;
        let mut max_timestamp = i64::MIN;
        if header.record_count > 0 {
            let records = batch.records()?;
            each_record(&header, &records.data, |index, raw| {
                let malformed = |reason| BatchError::Record { index, reason };
                if before.is_some_and(|before| before >= raw.offset_delta) {
                    return Err(malformed("its offset is not above the previous one"));
                }
                before = Some(raw.offset_delta);
                let attributes = check_attributes(raw.attributes);
                let record = raw.into_record(&header).map_err(malformed)?;
                let checked = attributes.and_then(|()| check_timestamp(&record)).and_then(|()| check(&record));
                checked.map_err(|reason| BatchError::Refused(vec![(index, reason)]))?;
                max_timestamp = max_timestamp.max(record.timestamp.millis());
                Ok(())
            })?;
            if max_timestamp != header.max_timestamp {
                return Err(BatchError::Header("the max timestamp is not the largest record timestamp"));
            }
        }
        Ok(Self { header, bytes: batch.bytes.clone(), keeps_offset: true }.without_producer())
    }

    /// The offset at which a batch copied from another log must be written; `None` if the batch gets the next offset of
    /// the log.
    pub fn kept_offset(&self) -> Option<Offset> {
        self.keeps_offset.then(|| self.header.first_offset())
    }

    /// The number of offsets that the batch covers. This can exceed the record count if the batch was copied from a
    /// compacted log.
    pub fn offset_count(&self) -> u64 {
        u64::from(self.header.last_offset_delta.unsigned_abs()) + 1
    }
}

/// Checks the timestamp of a record copied from another log. It must be −1 (no timestamp) or between 0 and 2⁵³ − 1, so
/// that JSON can represent it exactly.
fn check_timestamp(record: &Record<'_>) -> Result<(), &'static str> {
    let is_valid = (NO_TIMESTAMP..=Offset::MAX.to_i64()).contains(&record.timestamp.millis());
    if is_valid { Ok(()) } else { Err("the record's timestamp is out of range") }
}

/// Fills the offset gaps in `copies`, which are batches copied from another log, with empty batches. The result covers
/// every offset from `expected` to the end of the last copy.
///
/// # Errors
/// [`BatchError::Rule`] if a batch overlaps the previous one or begins before `expected`; if the copies end more than
/// [`COPIED_OFFSETS_MAX`] offsets after `expected`; or if they include [`Offset::MAX`].
pub fn chain_copies(expected: Offset, copies: Vec<RecordBatch>) -> Result<Vec<RecordBatch>, BatchError> {
    let mut chain = Vec::with_capacity(copies.len());
    // Copies without records are dropped and only move `end`. One filler then covers the whole gap.
    let mut covered = expected;
    let mut end = expected;
    for copy in copies {
        let first = copy.header.first_offset();
        if first < end {
            return Err(BatchError::Rule(
                "a batch begins before expected_offset, or before the end of the batch before it",
            ));
        }
        let after = copy
            .header
            .last_offset()
            .checked_add(1)
            .ok_or(BatchError::Rule("the batch ends at the largest offset, so no offset would be left after it"))?;
        if after.since(expected) > COPIED_OFFSETS_MAX {
            return Err(BatchError::Rule(
                "the batches end more than 2^31 - 1 offsets after expected_offset: fill that gap first \
                 by sending batches without records",
            ));
        }
        end = after;
        if copy.header.record_count == 0 {
            continue;
        }
        // The filler has the timestamp of the next batch, so it changes neither the age nor the largest timestamp of
        // its segment.
        chain.extend(filler_before(first, covered, copy.header.max_timestamp));
        chain.push(copy);
        covered = after;
    }
    chain.extend(filler_before(end, covered, NO_TIMESTAMP));
    Ok(chain)
}

/// A batch without records for the offsets in `[from, end)`, if there are any.
fn filler_before(end: Offset, from: Offset, timestamp: i64) -> Option<RecordBatch> {
    if from < end { filler(from, end.saturating_sub(1), timestamp) } else { None }
}

fn filler(first: Offset, last: Offset, timestamp: i64) -> Option<RecordBatch> {
    let distance = last.get().checked_sub(first.get())?;
    let header = BatchHeader {
        base_offset: first.to_i64(),
        last_offset_delta: i32::try_from(distance).ok()?,
        max_timestamp: timestamp,
        ..BatchHeader::EMPTY
    };
    Some(RecordBatch { keeps_offset: true, ..RecordBatch::new(header, vec![0; BATCH_HEADER_BYTES]) })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::header::{CONTROL_BIT, TRANSACTIONAL_BIT};
    use super::super::tests::{EMPTY, V2, any_record, owned, set_of, stored, unhex, written};
    use super::super::{Retained, StoredBatches};
    use super::*;
    use crate::offset::LeaderEpoch;
    use crate::time::Timestamp;
    use crate::{BatchBuilder, Codec};

    fn offset(offset: u64) -> Offset {
        Offset::new(offset).unwrap()
    }

    fn copy(batch: &StoredBatch) -> Result<RecordBatch, BatchError> {
        RecordBatch::validate_copy(batch, |_| Ok(()))
    }

    /// Returns the batches that result from writing these copies to a log that ends at `expected`.
    fn sequenced(expected: Offset, copies: Vec<RecordBatch>) -> Vec<StoredBatch> {
        let mut next = expected;
        let chain = chain_copies(expected, copies).unwrap();
        let mut bytes = Vec::new();
        for batch in chain {
            assert_eq!(batch.kept_offset(), Some(next), "no gap, and offsets are kept");
            let count = batch.offset_count();
            bytes.extend(written(&batch.sequence(next, LeaderEpoch::new(9)).unwrap()));
            next = next.checked_add(count).unwrap();
        }
        StoredBatches::new(bytes.into()).map(Result::unwrap).collect()
    }

    proptest! {
        /// A copy of a compacted log has the same records with the same offsets, timestamps, keys, headers and
        /// encodings, and its batches cover every offset.
        #[test]
        fn copies_keep_all_records(
            records in proptest::collection::vec(any_record(), 1..10),
            stays in proptest::collection::vec(any::<u16>(), 1..6),
            codec in 0_usize..5,
        ) {
            let records: Vec<_> = records.into_iter().map(|mut r| { r.0 %= 1 << 50; r }).collect();
            let mut found = Vec::new();
            for (place, mask) in stays.iter().enumerate() {
                let mut builder = BatchBuilder::with_capacity(0);
                builder.push(&set_of(&records));
                let batch = builder.finish().recompress(Codec::ALL[codec], usize::MAX).unwrap();
                let base = offset(1_000 + 10 * place as u64);
                let whole = stored(written(&batch.sequence(base, LeaderEpoch::new(3)).unwrap()));
                let retained = whole.retain(Timestamp::from_millis(7), |r| mask & 1 << r.offset.since(base) != 0);
                match retained.unwrap() {
                    Retained::Whole => found.push(whole),
                    Retained::Rewritten(batch) => found.push(batch),
                    Retained::Nothing if place % 2 == 0 => found.push(whole.emptied()),
                    Retained::Nothing => {}
                }
            }
            let all = |batches: &[StoredBatch]| -> Vec<_> {
                let of = |batch: &StoredBatch| {
                    batch
                        .records()
                        .unwrap()
                        .iter()
                        .map(|r| {
                            let r = r.unwrap();
                            (r.offset, owned(&r))
                        })
                        .collect::<Vec<_>>()
                };
                batches.iter().flat_map(of).collect()
            };
            let written = sequenced(offset(77), found.iter().map(|batch| copy(batch).unwrap()).collect());
            prop_assert_eq!(all(&written), all(&found));
            prop_assert_eq!(
                written.last().map(|batch| batch.header.last_offset()),
                found.last().map(|batch| batch.header.last_offset())
            );
            for batch in found.iter().filter(|batch| batch.header.record_count > 0) {
                prop_assert_eq!(written.iter().filter(|copy| copy.is_copy_of(batch)).count(), 1);
            }
        }

        /// A malformed batch gives an error, or a batch that can be read to its end, never a panic.
        #[test]
        fn garbage_is_refused(
            records in proptest::collection::vec(any_record(), 1..4),
            at: prop::sample::Index,
            byte: u8,
        ) {
            let mut builder = BatchBuilder::with_capacity(0);
            builder.push(&set_of(&records));
            let mut bytes = written(&builder.finish().sequence(offset(5), LeaderEpoch::ZERO).unwrap());
            let at = at.index(bytes.len() - 21) + 21;
            bytes[at] = byte;
            let crc = super::super::header::computed_crc(&bytes);
            bytes[17..21].copy_from_slice(&crc.to_be_bytes());
            if let Ok(batch) = StoredBatch::parse(&bytes.into()) && let Ok(copy) = copy(&batch) {
                let batch = stored(written(&copy.sequence(offset(5), LeaderEpoch::ZERO).unwrap()));
                prop_assert!(batch.records().unwrap().iter().all(|record| record.is_ok()));
            }
        }
    }

    /// Copies that overlap or span too many offsets are refused; so are control batches and transactions.
    #[test]
    fn copies_that_would_break_a_log_are_refused() {
        let batch = copy(&stored(unhex(V2))).unwrap();
        assert_eq!((batch.producer(), batch.kept_offset()), (None, Some(offset(100))));
        let refused = |expected, copies| matches!(chain_copies(offset(expected), copies), Err(BatchError::Rule(_)));
        assert!(refused(101, vec![batch.clone()]), "before the log's end");
        assert!(refused(0, vec![batch.clone(), batch.clone()]), "twice the same");
        let far = |at: u64| StoredBatch::without_records(offset(at), offset(at)).unwrap();
        assert!(!refused(0, vec![copy(&far(COPIED_OFFSETS_MAX - 1)).unwrap()]));
        assert!(refused(0, vec![copy(&far(COPIED_OFFSETS_MAX)).unwrap()]), "too far");
        assert!(refused(Offset::MAX.get() - 5, vec![copy(&far(Offset::MAX.get())).unwrap()]), "the last offset");
        assert!(copy(&stored(unhex(EMPTY))).is_ok());
        let mut marked = unhex(V2);
        for bits in [CONTROL_BIT, TRANSACTIONAL_BIT] {
            marked[21..23].copy_from_slice(&bits.to_be_bytes());
            let crc = super::super::header::computed_crc(&marked);
            marked[17..21].copy_from_slice(&crc.to_be_bytes());
            assert!(matches!(copy(&stored(marked.clone())), Err(BatchError::Rule(_))), "{bits}");
        }
        marked[30] ^= 1;
        assert!(matches!(copy(&stored(marked)), Err(BatchError::Crc { .. })));
        assert!(StoredBatch::without_records(offset(5), offset(4)).is_none());
    }
}
