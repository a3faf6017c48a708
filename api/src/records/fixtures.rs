//! Stored batches for tests.

use bytes::Bytes;
use tidegate_types::batch::BatchError;
use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::record::Header;
use tidegate_types::{BatchBuilder, Encoding, LeaderEpoch, Limits, Offset, RecordSetBuilder, StoredBatch, Timestamp};

/// Encoding, key, value and headers.
pub(crate) type TestRecord<'a> = (Encoding, Option<&'a [u8]>, Option<&'a [u8]>, &'a [Header<'a>]);

/// A batch whose first offset is `base`. Its records have the timestamp 7.
pub(crate) fn batch(base: u64, records: &[TestRecord<'_>]) -> Vec<u8> {
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 0, 0);
    for (encoding, key, value, headers) in records {
        set.push(Timestamp::from_millis(7), *encoding, *key, *value, headers.iter().copied()).unwrap();
    }
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set.finish());
    let sequenced = builder.finish().sequence(Offset::new(base).unwrap(), LeaderEpoch::ZERO).unwrap();
    sequenced.parts().concat()
}

/// A batch of `count` records with the JSON value 1.
pub(crate) fn ones(base: u64, count: usize) -> Vec<u8> {
    batch(base, &vec![(Encoding::Json, None, Some(&b"1"[..]), &[][..]); count])
}

/// A batch at offset 0, compressed with zstd.
pub(crate) fn compressed(records: &[TestRecord<'_>]) -> Vec<u8> {
    let plain = batch(0, records);
    let mut compressed = plain[..BATCH_HEADER_BYTES].to_vec();
    compressed.extend_from_slice(&zstd::bulk::compress(&plain[BATCH_HEADER_BYTES..], 1).unwrap());
    compressed[22] |= 4; // The codec, in the attributes.
    let length = i32::try_from(compressed.len() - 12).unwrap();
    compressed[8..12].copy_from_slice(&length.to_be_bytes());
    repair_crc(&mut compressed);
    compressed
}

/// Makes a changed batch valid again, with the checksum that `verify` computes.
pub(crate) fn repair_crc(batch: &mut [u8]) {
    let stored = StoredBatch::parse(&Bytes::copy_from_slice(batch)).unwrap();
    match stored.verify() {
        Err(BatchError::Crc { computed, .. }) => batch[17..21].copy_from_slice(&computed.to_be_bytes()),
        other => panic!("{other:?}"),
    }
}

/// A batch with records at `base` and `base + 2`: compaction removed the one in between.
pub(crate) fn with_gap(base: u64) -> Vec<u8> {
    let mut batch = ones(base, 2);
    let second_delta = BATCH_HEADER_BYTES + (batch.len() - BATCH_HEADER_BYTES) / 2 + 3;
    assert_eq!(batch[second_delta], 2, "the second record's offset delta, as a varint");
    batch[second_delta] = 4;
    batch[26] = 2; // The last offset delta.
    repair_crc(&mut batch);
    batch
}

/// A batch that marks the end of a transaction.
pub(crate) fn control(base: u64) -> Vec<u8> {
    let mut batch = ones(base, 1);
    batch[22] |= 1 << 5;
    repair_crc(&mut batch);
    batch
}
