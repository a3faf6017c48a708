use std::sync::LazyLock;

use proptest::prelude::*;

use super::header::{CRC_AT, CRC_START, computed_crc};
use super::*;
use crate::compression::Codec;
use crate::error_code::ErrorCode;
use crate::limits::{BATCH_HEADER_BYTES, Limits};
use crate::offset::{LeaderEpoch, Offset};
use crate::producer_id::ProducerSequence;
use crate::record::set::{RecordSet, RecordSetBuilder};
use crate::record::{Encoding, Header, Record};
use crate::time::Timestamp;

static LIMITS: LazyLock<Limits> = LazyLock::new(Limits::default);

pub(super) fn unhex(hex: &str) -> Vec<u8> {
    hex.as_bytes()
        .as_chunks::<2>()
        .0
        .iter()
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect()
}

pub(super) fn stored(bytes: Vec<u8>) -> StoredBatch {
    StoredBatch::parse(&bytes.into()).unwrap()
}

/// The batch with the right CRC, so that a test reaches the checks after it.
fn resealed(mut bytes: Vec<u8>) -> StoredBatch {
    let crc = computed_crc(&bytes);
    bytes[CRC_AT..CRC_START].copy_from_slice(&crc.to_be_bytes());
    stored(bytes)
}

pub(super) fn written(batch: &SequencedBatch) -> Vec<u8> {
    batch.parts().concat()
}

const V1: &str = "00000000000000000000003a0000000002e99b8dd80000000000000000018bcfe568000000018bcfe56800ffffffffffffffffffffffffffff0000000110000000026b027600";
pub(super) const V2: &str = "000000000000006400000052000000030298bbee8f0000000000020000018bcfe568000000018bcfe568070000000000000fa000010000000a0000000314000000046b310476310018000a0201047632020268027810000e04046b330100";
const COMMIT: &str = "0000000000000067000000420000000302a51ed46c0030000000000000018bcfe5680a0000018bcfe5680a0000000000000fa00001ffffffff000000012000000008000000010c00000000000700";
const ABORT: &str = "0000000000000067000000420000000302512002240030000000000000018bcfe5680a0000018bcfe5680a0000000000000fa00001ffffffff000000012000000008000000000c00000000000700";
pub(super) const EMPTY: &str = "0000000000000064000000310000000302f7392749000000000002ffffffffffffffff0000018bcfe568070000000000000fa000010000000a00000000";
pub(super) const T0: i64 = 1_700_000_000_000;

/// A built batch is byte for byte Kafka's. Another decoder has read these bytes.
#[test]
fn one_record_gives_the_golden_bytes() {
    let mut set = RecordSetBuilder::with_capacity(&LIMITS, 1, 8);
    set.push(Timestamp::from_millis(T0), Encoding::Unknown, Some(b"k"), Some(b"v"), [].into_iter()).unwrap();
    let mut builder = BatchBuilder::with_capacity(16);
    builder.push(&set.finish());
    let batch = builder.finish().sequence(Offset::ZERO, LeaderEpoch::ZERO).unwrap();
    assert_eq!(written(&batch), unhex(V1));
}

/// Markers have Kafka's bytes, also in a topic with a codec.
#[test]
fn markers_are_golden() {
    for (hex, outcome) in [(COMMIT, crate::Outcome::Commit), (ABORT, crate::Outcome::Abort)] {
        let golden = stored(unhex(hex));
        let header = golden.header;
        let [.., coordinator_epoch, _] = golden.bytes()[..] else { panic!("a marker has a value") };
        let producer = crate::ProducerEpoch { id: header.producer_id, epoch: header.producer_epoch };
        let time = Timestamp::from_millis(header.max_timestamp);

        let marker = RecordBatch::marker(producer, outcome, LeaderEpoch::new(coordinator_epoch.into()), time);
        let marker = marker.recompress(Codec::Gzip, usize::MAX).unwrap();
        let marker = marker.sequence(header.first_offset(), LeaderEpoch::new(header.leader_epoch)).unwrap();

        assert_eq!(written(&marker), unhex(hex));
        assert_eq!([marker.outcome(), golden.outcome()], [Some(outcome); 2]);
    }
    assert_eq!(stored(unhex(V2)).outcome(), None);
}

/// Every golden batch is read with its fields, and its CRC is right.
#[test]
fn golden_batches_read_back() {
    for (hex, base, last, count, control) in [
        (V1, 0, 0, 1, false),
        (V2, 100, 102, 3, false),
        (COMMIT, 103, 103, 1, true),
        (ABORT, 103, 103, 1, true),
        (EMPTY, 100, 102, 0, false),
    ] {
        let batch = stored(unhex(hex));
        batch.verify().unwrap();
        let header = batch.header;
        assert_eq!((header.base_offset, header.last_offset().get(), header.record_count), (base, last, count));
        assert_eq!(header.is_control(), control);
        assert_eq!(batch.records().unwrap().iter().filter(Result::is_ok).count(), usize::try_from(count).unwrap());
    }
    let batch = stored(unhex(V2));
    let header = batch.header;
    assert_eq!(
        (header.leader_epoch, header.producer_id, header.producer_epoch, header.base_sequence),
        (3, 4000, 1, 10)
    );
    let records = batch.records().unwrap();
    let records: Vec<_> = records.iter().map(Result::unwrap).collect();
    let brief: Vec<_> = records.iter().map(|r| (r.offset.get(), r.timestamp.millis() - T0, r.key, r.value)).collect();
    let k1 = b"k1".as_slice();
    let v1 = b"v1".as_slice();
    let v2 = b"v2".as_slice();
    let k3 = b"k3".as_slice();
    assert_eq!(brief, [(100, 0, Some(k1), Some(v1)), (101, 5, None, Some(v2)), (102, 7, Some(k3), None)]);
    let headers: Vec<_> = records[1].headers.iter().collect();
    assert_eq!(headers, [Header { name: "h", value: Some(b"x".as_slice()) }]);
}

/// The CRC is Kafka's: CRC-32C with Castagnoli's polynomial.
#[test]
fn crc_is_castagnoli() {
    assert_eq!(crc32c::crc32c(b"123456789"), 0xe306_9283);
}

pub(super) type OwnedRecord = (i64, u8, Option<Vec<u8>>, Option<Vec<u8>>, Vec<(String, Option<Vec<u8>>)>);

pub(super) fn any_record() -> impl Strategy<Value = OwnedRecord> {
    let bytes = || proptest::option::of(proptest::collection::vec(any::<u8>(), 0..40));
    (0..i64::MAX, 0..4_u8, bytes(), bytes(), proptest::collection::vec((any::<String>(), bytes()), 0..4))
}

pub(super) fn set_of(records: &[OwnedRecord]) -> RecordSet {
    let mut builder = RecordSetBuilder::with_capacity(&LIMITS, records.len(), 0);
    for (timestamp, encoding, key, value, headers) in records {
        let headers = headers.iter().map(|(name, value)| Header { name, value: value.as_deref() });
        let encoding = Encoding::from_attributes(*encoding);
        builder.push(Timestamp::from_millis(*timestamp), encoding, key.as_deref(), value.as_deref(), headers).unwrap();
    }
    builder.finish()
}

pub(super) fn owned(record: &Record<'_>) -> OwnedRecord {
    let headers = record.headers.iter().map(|h| (h.name.to_owned(), h.value.map(<[u8]>::to_vec))).collect();
    let key = record.key.map(<[u8]>::to_vec);
    let value = record.value.map(<[u8]>::to_vec);
    (record.timestamp.millis(), record.encoding.attributes(), key, value, headers)
}

proptest! {
    /// Records are read as they were written, in order and at consecutive offsets, with every codec and for any split
    /// into sets.
    #[test]
    fn in_equals_out(
        sets in proptest::collection::vec(proptest::collection::vec(any_record(), 1..6), 1..4),
        base in 0_u64..1 << 52,
        codec in 0_usize..5,
    ) {
        let mut builder = BatchBuilder::with_capacity(0);
        for set in &sets {
            builder.push(&set_of(set));
        }
        let batch = builder.finish().recompress(Codec::ALL[codec], usize::MAX).unwrap();
        let batch = batch.sequence(Offset::new(base).unwrap(), LeaderEpoch::new(7)).unwrap();
        let stored = stored(written(&batch));
        RecordBatch::validate(&stored, true, |_| Ok(())).unwrap();
        let records = stored.records().unwrap();
        let records: Vec<_> = records.iter().map(Result::unwrap).collect();
        let offsets: Vec<_> = records.iter().map(|r| r.offset.get()).collect();
        prop_assert_eq!(offsets, (base..).take(records.len()).collect::<Vec<_>>());
        prop_assert_eq!(records.iter().map(owned).collect::<Vec<_>>(), sets.concat());
    }

    /// The CRC detects any flipped bit in the bytes that it covers.
    #[test]
    fn a_flipped_bit_is_detected(records in proptest::collection::vec(any_record(), 1..4), bit: prop::sample::Index) {
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&set_of(&records));
        let mut bytes = builder.finish().bytes.to_vec();
        let bit = bit.index((bytes.len() - CRC_START) * 8) + CRC_START * 8;
        bytes[bit / 8] ^= 1 << (bit % 8);
        prop_assert!(StoredBatch::parse(&bytes.into()).and_then(|b| b.verify()).is_err());
    }

    /// Any bytes with a right CRC give an error or records, never a panic.
    #[test]
    fn garbage_never_panics(mut bytes: Vec<u8>, codec in 0_u8..5, count in 0_i32..5) {
        let mut batch = unhex(V1)[..BATCH_HEADER_BYTES].to_vec();
        batch.append(&mut bytes);
        let length = i32::try_from(batch.len() - LENGTH_OVERHEAD).unwrap();
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        batch[22] = codec;
        batch[57..61].copy_from_slice(&count.to_be_bytes());
        let batch = resealed(batch);
        let _ = RecordBatch::validate(&batch, true, |_| Ok(()));
        if let Ok(records) = batch.records() {
            records.iter().for_each(drop);
        }
    }
}

/// A batch that contradicts itself is refused with the right error code.
#[test]
fn contradictions_are_refused() {
    let valid = || {
        let record = |ts| (ts, 0, Some(b"k".to_vec()), Some(b"v".to_vec()), Vec::new());
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&set_of(&[record(T0), record(T0 + 5)]));
        builder.finish().bytes.to_vec()
    };
    let set = |at: usize, new: &[u8]| {
        let mut bytes = valid();
        bytes[at..at + new.len()].copy_from_slice(new);
        resealed(bytes)
    };
    let codes = |batch: &StoredBatch| RecordBatch::validate(batch, true, |_| Ok(())).unwrap_err();
    RecordBatch::validate(&resealed(valid()), true, |_| Ok(())).unwrap();
    let numbered = set(43, &[&7_i64.to_be_bytes()[..], &1_i16.to_be_bytes(), &9_i32.to_be_bytes()].concat());
    let numbered = RecordBatch::validate(&numbered, true, |_| Ok(())).unwrap();
    assert_eq!(numbered.producer(), Some(ProducerSequence { id: 7, epoch: 1, sequence: 9 }));
    for (what, batch, code) in [
        ("count one too few", set(57, &1_i32.to_be_bytes()), ErrorCode::CorruptBatch),
        ("last offset delta too large", set(23, &9_i32.to_be_bytes()), ErrorCode::CorruptBatch),
        // The first record has 9 bytes with its length. The second record's offset delta is its fourth byte.
        ("overlapping offset deltas", set(61 + 9 + 3, &[0]), ErrorCode::CorruptBatch),
        ("codec that is not the records'", set(22, &[4]), ErrorCode::CorruptBatch),
        ("unknown attribute bits", set(21, &[0x80]), ErrorCode::CorruptBatch),
        ("control bit", set(22, &[1 << 5]), ErrorCode::RecordRejected),
        ("transactional bit", set(22, &[1 << 4]), ErrorCode::RecordRejected),
        ("delete horizon", set(22, &[1 << 6]), ErrorCode::RecordRejected),
        ("producer id alone", set(43, &7_i64.to_be_bytes()), ErrorCode::CorruptBatch),
        (
            "producer id without a sequence",
            set(43, &[&7_i64.to_be_bytes()[..], &[0, 0]].concat()),
            ErrorCode::CorruptBatch,
        ),
        (
            "producer id of a name",
            set(43, &[&(1_i64 << 61).to_be_bytes()[..], &[0; 6]].concat()),
            ErrorCode::RecordRejected,
        ),
        (
            "producer id of a key",
            set(43, &[&(1_i64 << 62 | 5).to_be_bytes()[..], &[0; 6]].concat()),
            ErrorCode::RecordRejected,
        ),
        ("record attributes", set(62, &[4]), ErrorCode::RecordRejected),
    ] {
        assert_eq!(codes(&batch).code(), code, "{what}: {}", codes(&batch));
    }
}

/// Batches are accepted as other Kafka clients send them: a negative producer id means "none" whatever epoch and
/// sequence follow, the base timestamp need not be the first record's, and a wrong max timestamp is corrected.
#[test]
fn batches_of_other_clients_are_accepted() {
    let mut builder = BatchBuilder::with_capacity(0);
    let record = |timestamp| (timestamp, 0, Some(b"k".to_vec()), None, Vec::new());
    builder.push(&set_of(&[record(T0), record(T0 + 5)]));
    let mut bytes = builder.finish().bytes.to_vec();
    // kafkajs sends epoch 0 and sequence 0 without a producer.
    for id in [-1_i64, -2, i64::MIN] {
        bytes[43..57].copy_from_slice(&[&id.to_be_bytes()[..], &[0; 6]].concat());
        let batch = RecordBatch::validate(&resealed(bytes.clone()), true, |_| Ok(())).unwrap();
        assert_eq!(batch.producer(), None);
        let copy = RecordBatch::validate(&resealed(bytes.clone()), false, |_| Ok(())).unwrap();
        assert_eq!((copy.header.producer_id, copy.header.producer_epoch, copy.header.base_sequence), (-1, -1, -1));
    }
    // 3 ms before the first record. The timestamp deltas are at the third byte of each record, in zigzag encoding.
    bytes[27..35].copy_from_slice(&(T0 - 3).to_be_bytes());
    let second = BATCH_HEADER_BYTES + 1 + usize::from(bytes[BATCH_HEADER_BYTES] / 2);
    bytes[BATCH_HEADER_BYTES + 2] = 3 * 2;
    bytes[second + 2] = 8 * 2;
    let batch = resealed(bytes.clone());
    RecordBatch::validate(&batch, true, |_| Ok(())).unwrap();
    let timestamps: Vec<_> = batch.records().unwrap().iter().map(|record| record.unwrap().timestamp.millis()).collect();
    assert_eq!(timestamps, [T0, T0 + 5]);
    // kafka-go's connections write the timestamp of the last record.
    for wrong in [-1, T0, T0 + 6] {
        bytes[35..43].copy_from_slice(&wrong.to_be_bytes());
        for keeps_producer in [true, false] {
            let accepted = RecordBatch::validate(&resealed(bytes.clone()), keeps_producer, |_| Ok(())).unwrap();
            let written = stored(written(&accepted.sequence(Offset::ZERO, LeaderEpoch::ZERO).unwrap()));
            written.verify().unwrap();
            assert_eq!(written.header.max_timestamp, T0 + 5);
            assert_eq!(
                written.bytes()[BATCH_HEADER_BYTES..],
                bytes[BATCH_HEADER_BYTES..],
                "the records stay as they are"
            );
        }
    }
}

/// The error lists all records that break a rule, up to 1,000.
#[test]
fn all_refused_records_are_named() {
    let batch = |count: usize, is_keyed: fn(usize) -> bool| {
        let records: Vec<_> =
            (0..count).map(|n| (T0, 0, is_keyed(n).then(|| b"k".to_vec()), None, Vec::new())).collect();
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&set_of(&records));
        builder.finish().bytes.to_vec()
    };
    let refused = |bytes: Vec<u8>| {
        let check = |record: &Record<'_>| if record.key.is_some() { Ok(()) } else { Err("it has no key") };
        match RecordBatch::validate(&resealed(bytes), true, check) {
            Err(BatchError::Refused(refused)) => refused.into_iter().map(|(index, _)| index).collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(refused(batch(6, |n| n % 2 == 1)), [0, 2, 4]);
    assert_eq!(refused(batch(5_000, |n| n == 1)).len(), 1_000);
    let error = BatchError::Refused(vec![(3, "no"), (5, "never")]);
    assert_eq!(
        (error.to_string().as_str(), error.code()),
        ("2 records are invalid; the first error: record 3: no", ErrorCode::RecordRejected)
    );
}

/// A message of Kafka's older formats is recognised, even if it is shorter than a batch's header.
#[test]
fn old_messages_are_recognised() {
    let sent = |bytes: &[u8]| StoredBatch::parse_sent(&bytes.to_vec().into()).map(|_| ());
    // Offset, size, CRC, magic 1, attributes, timestamp, no key, the value "v".
    let message = unhex("0000000000000000000000170000000001000000000000000000ffffffff0000000176");
    assert_eq!(sent(&message), Err(BatchError::Magic(1)));
    assert_eq!(sent(&unhex(V1)[..50]), Err(BatchError::Truncated { needed: BATCH_HEADER_BYTES, have: 50 }));
}

/// Zeros end the iteration over batches; an incomplete batch is an error.
#[test]
fn batches_end_at_a_zero_tail() {
    let mut bytes = [unhex(V1), unhex(V2)].concat();
    bytes.resize(bytes.len() + 500, 0);
    assert_eq!(StoredBatches::new(bytes.clone().into()).map(Result::unwrap).count(), 2);
    bytes.truncate(100);
    assert_eq!(StoredBatches::new(bytes.into()).filter(Result::is_err).count(), 1);
}

/// With append time every record has the time of writing, and the CRC is right.
#[test]
fn append_time_replaces_all_timestamps() {
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set_of(&[(1, 0, None, None, Vec::new()), (2, 0, None, None, Vec::new())]));
    let batch = builder.finish().with_append_time(Timestamp::from_millis(T0));
    let stored = stored(batch.bytes.to_vec());
    stored.verify().unwrap();
    let records = stored.records().unwrap();
    assert!(records.iter().all(|r| r.unwrap().timestamp.millis() == T0));
}

/// A small batch that would be too large when decompressed stays compressed, whatever codec the topic has.
#[test]
fn a_batch_that_would_be_too_large_stays_compressed() {
    let record = (T0, 3, None, Some(vec![0; 2 << 20]), Vec::new());
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set_of(&[record]));
    let compressed = builder.finish().recompress(Codec::Gzip, usize::MAX).unwrap();
    let length = compressed.len();
    let kept = compressed.recompress(Codec::None, 1 << 20).unwrap();
    assert_eq!((kept.codec(), kept.len()), (Codec::Gzip, length));
    assert_eq!(kept.recompress(Codec::None, 4 << 20).unwrap().codec(), Codec::None);
}
