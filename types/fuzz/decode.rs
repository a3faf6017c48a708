//! Decodes any bytes as a node decodes a request body or a segment. Used by the fuzzer and by a test.

use bytes::Bytes;
use tidegate_types::{LeaderEpoch, Offset, RecordBatch, StoredBatch, StoredBatches};

/// `CRC_AT` is the position of the CRC field in a batch. `CRC_START` is the position of the first byte that the CRC
/// covers.
const CRC_AT: usize = 17;
const CRC_START: usize = 21;

/// Decodes `data` as batches, both unchanged and with corrected CRCs, so that a wrong CRC does not hide other errors.
/// Accepted batches must re-encode to the same records. Returns the number of accepted batches.
///
/// # Panics
/// If an accepted batch is invalid.
pub(crate) fn everything(data: &[u8]) -> usize {
    accepted(Bytes::copy_from_slice(data)) + accepted(resealed(data).into())
}

fn accepted(data: Bytes) -> usize {
    let batches = StoredBatches::new(data).map_while(Result::ok);
    batches.filter(|batch| reads(batch) && validates(batch)).count()
}

/// Reads the records as a fetch does. Returns whether all could be read.
fn reads(batch: &StoredBatch) -> bool {
    let Ok(records) = batch.records() else {
        return false;
    };
    let mut is_intact = batch.verify().is_ok();
    for record in &records {
        let Ok(record) = record else {
            is_intact = false;
            continue;
        };
        assert!(record.offset >= batch.header.first_offset() && record.offset <= batch.header.last_offset());
        assert_eq!(record.headers.iter().count(), record.headers.len(), "headers that were counted can be read");
    }
    is_intact
}

/// Returns whether the batch passes the validation of a produce request. If it does, also assigns offsets to the batch
/// and asserts that it is still valid.
fn validates(batch: &StoredBatch) -> bool {
    let Ok(walked) = RecordBatch::validate(batch, true, |_| Ok(())) else {
        return false;
    };
    let base = Offset::new(1_000).unwrap_or(Offset::ZERO);
    let Some(sequenced) = walked.sequence(base, LeaderEpoch::ZERO) else {
        return true;
    };
    let written = StoredBatch::parse(&Bytes::from(sequenced.parts().concat()));
    let again = written.map(|written| {
        assert_eq!(written.header.first_offset(), base);
        RecordBatch::validate(&written, true, |_| Ok(())).is_ok()
    });
    assert_eq!(again, Ok(true), "an accepted batch is accepted again");
    true
}

/// The same bytes with the right CRC for each batch, up to the first invalid length.
fn resealed(data: &[u8]) -> Vec<u8> {
    let mut data = data.to_vec();
    let mut start = 0;
    while let Ok(batch) = StoredBatch::parse(&Bytes::copy_from_slice(&data[start..])) {
        let end = start + batch.bytes().len();
        let crc = crc32c::crc32c(&data[start + CRC_START..end]);
        data[start + CRC_AT..start + CRC_START].copy_from_slice(&crc.to_be_bytes());
        start = end;
    }
    data
}
