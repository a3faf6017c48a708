use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_types::producer_id::{IDEMPOTENCY_KEY_IDS, sequence_after};
use tidegate_types::{BatchBuilder, Encoding, LeaderEpoch, Limits, RecordSetBuilder, Timestamp};

use super::sequences::PRODUCERS_MAX;
use super::*;
use crate::io::SplitMix;

const RULES: IdempotencyConfig = IdempotencyConfig { window_ms: 600_000, entries_max: 1_000 };
const DAY: i64 = 86_400_000;
/// The timestamps in the headers, long before `NOW`.
const THEN: i64 = 1_380_000_000_000;
const NOW: i64 = 1_763_709_600_000;

/// `ms` ms after `NOW`, on both clocks.
fn after_ms(ms: i64) -> Moment {
    Moment { wall: Timestamp::from_millis(NOW + ms), monotonic: Duration::from_millis(ms.unsigned_abs()) }
}

/// The same moment after the wall clock has jumped by `by` ms.
fn jumped(by: i64, now: Moment) -> Moment {
    Moment { wall: Timestamp::from_millis(now.wall.millis() + by), ..now }
}

fn offset(n: u64) -> Offset {
    Offset::new(n).unwrap()
}

fn producer_at(id: i64, epoch: i16, sequence: i32) -> ProducerSequence {
    ProducerSequence { id, epoch, sequence }
}

/// The header of a batch from a producer.
pub(crate) fn header(producer: ProducerSequence, records: u32, at: u64) -> BatchHeader {
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 1, 8);
    set.push(Timestamp::from_millis(THEN), Encoding::Text, None, Some(b"v"), [].into_iter()).unwrap();
    let mut builder = BatchBuilder::with_capacity(8);
    builder.push(&set.finish());
    let header = builder.finish_for(producer).sequence(offset(at), LeaderEpoch::ZERO).unwrap().header;
    BatchHeader { last_offset_delta: records.cast_signed() - 1, record_count: records.cast_signed(), ..header }
}

fn producers() -> ProducerState {
    ProducerState::new(RULES, after_ms(0))
}

fn check(producers: &ProducerState, id: i64, epoch: i16, sequence: i32, records: u32) -> DuplicateCheck {
    producers.plan().check(producer_at(id, epoch, sequence), records)
}

/// The state after producer 7 has written the batches 0–1, 2–3, … up to `batches`, from offset 100 on.
fn after(batches: u32) -> ProducerState {
    let mut producers = producers();
    for n in 0..batches {
        producers
            .note(&header(producer_at(7, 3, (2 * n).cast_signed()), 2, 100 + 2 * u64::from(n)), HistoryCoverage::Whole);
    }
    producers
}

/// A batch is new if its sequence is the next one. It is found if it is one of the last five batches or a part of one,
/// and known as written if it is older. It is rejected if records before it are missing, if only a part of it was
/// written, or if a later epoch has begun.
#[test]
fn sequences_are_checked() {
    let known = after(8);
    for (epoch, sequence, records, outcome) in [
        (3, 16, 1, DuplicateCheck::New),
        (3, 14, 2, DuplicateCheck::Written { offset: offset(114) }),
        (3, 6, 2, DuplicateCheck::Written { offset: offset(106) }),
        (3, 15, 1, DuplicateCheck::Written { offset: offset(115) }),
        (3, 6, 4, DuplicateCheck::Forgotten { below: offset(116) }),
        (3, 4, 2, DuplicateCheck::Forgotten { below: offset(116) }),
        (3, 0, 16, DuplicateCheck::Forgotten { below: offset(116) }),
        (3, 17, 1, DuplicateCheck::Gap { expected: 16 }),
        (3, 15, 2, DuplicateCheck::Gap { expected: 16 }),
        (3, 0, 17, DuplicateCheck::Gap { expected: 16 }),
        (2, 16, 1, DuplicateCheck::Fenced { current: 3 }),
        (4, 0, 1, DuplicateCheck::New),
        (4, 16, 1, DuplicateCheck::Gap { expected: 0 }),
        (i16::MAX, 0, 1, DuplicateCheck::New),
    ] {
        assert_eq!(check(&known, 7, epoch, sequence, records), outcome, "epoch {epoch}, {records} from {sequence}");
    }
    assert_eq!((check(&known, 8, 0, 0, 1), check(&known, 8, 0, 5, 1)), (DuplicateCheck::New, DuplicateCheck::Unknown));
}

/// Sequences before the first one that a partition has seen do not count as written.
#[test]
fn sequences_before_the_first_are_not_written() {
    let mut known = producers();
    known.note(&header(producer_at(7, 0, 10), 2, 0), HistoryCoverage::Whole);
    assert_eq!(check(&known, 7, 0, 8, 2), DuplicateCheck::Gap { expected: 12 });
    let mut known = producers();
    known.note(&header(producer_at(7, 0, 10), 2, 0), HistoryCoverage::Unknown);
    assert_eq!(check(&known, 7, 0, 8, 2), DuplicateCheck::Forgotten { below: offset(2) });
}

/// Sequence 0 follows 2^31-1, also within a batch, and earlier sequences stay earlier.
#[test]
fn sequences_wrap() {
    let mut known = producers();
    let first = i32::MAX - 4;
    known.note(&header(producer_at(7, 0, first), 3, 0), HistoryCoverage::Whole);
    known.note(&header(producer_at(7, 0, i32::MAX - 1), 4, 3), HistoryCoverage::Whole);
    for (sequence, records, outcome) in [
        (2, 1, DuplicateCheck::New),
        (first, 3, DuplicateCheck::Written { offset: offset(0) }),
        (i32::MAX - 1, 4, DuplicateCheck::Written { offset: offset(3) }),
        (0, 2, DuplicateCheck::Written { offset: offset(5) }),
        (i32::MAX, 3, DuplicateCheck::Written { offset: offset(4) }),
        (i32::MAX, 4, DuplicateCheck::Gap { expected: 2 }),
        (first - 2, 2, DuplicateCheck::Gap { expected: 2 }),
        (5, 1, DuplicateCheck::Gap { expected: 2 }),
    ] {
        assert_eq!(check(&known, 7, 0, sequence, records), outcome, "{records} from {sequence}");
    }
}

/// Batches that are written together are checked one after the other, as if those before were written.
#[test]
fn planned_batches_are_considered() {
    let known = after(1);
    let mut plan = known.plan();
    assert_eq!(plan.check(producer_at(7, 3, 4), 1), DuplicateCheck::Gap { expected: 2 });
    plan.write(producer_at(7, 3, 2), 2, offset(200));
    assert_eq!(plan.check(producer_at(7, 3, 4), 1), DuplicateCheck::New);
    assert_eq!(plan.check(producer_at(7, 3, 2), 2), DuplicateCheck::Written { offset: offset(200) });
    plan.write(producer_at(7, 4, 0), 1, offset(202));
    assert_eq!(plan.check(producer_at(7, 3, 4), 1), DuplicateCheck::Fenced { current: 4 });
    let key = producer_at(IDEMPOTENCY_KEY_IDS | 9, 0, 77);
    assert_eq!(plan.check(key, 3), DuplicateCheck::New);
    plan.write(key, 3, offset(300));
    assert_eq!(plan.check(key, 3), DuplicateCheck::Written { offset: offset(300) });
    assert_eq!(plan.check(ProducerSequence { sequence: 78, ..key }, 3), DuplicateCheck::Reused);
    assert_eq!(check(&known, 7, 3, 2, 2), DuplicateCheck::New, "nothing of it was noted");
}

/// Producers expire by their arrival times, not by the records' timestamps. A producer that keeps writing does not
/// expire.
#[test]
fn inactive_producers_expire() {
    let mut known = after(1);
    known.note(&header(producer_at(IDEMPOTENCY_KEY_IDS | 1, 0, 5), 1, 200), HistoryCoverage::Whole);
    known.advance(after_ms(RULES.window_ms - 1), DAY);
    assert_eq!(check(&known, IDEMPOTENCY_KEY_IDS | 1, 0, 5, 1), DuplicateCheck::Written { offset: offset(200) });
    known.advance(after_ms(RULES.window_ms), DAY);
    assert_eq!(check(&known, IDEMPOTENCY_KEY_IDS | 1, 0, 5, 1), DuplicateCheck::New);
    known.note(&header(producer_at(7, 3, 2), 2, 300), HistoryCoverage::Whole);
    known.advance(after_ms(DAY + 1), DAY);
    assert_eq!(check(&known, 7, 3, 4, 1), DuplicateCheck::New);
    assert_eq!(check(&known, 7, 3, 6, 1), DuplicateCheck::Gap { expected: 4 });
    known.advance(after_ms(RULES.window_ms + DAY), DAY);
    assert_eq!(check(&known, 7, 3, 6, 1), DuplicateCheck::Unknown);
    known.advance(after_ms(2 * DAY), DAY);
    assert_eq!(known.counts(), (0, 0));
}

/// If there are too many producers, those without a batch for the longest time are removed.
#[test]
fn producers_are_bounded() {
    let mut known = producers();
    let template = header(producer_at(0, 0, 0), 1, 0);
    for id in 0..i64::try_from(PRODUCERS_MAX).unwrap() + 10 {
        known.advance(after_ms(id), DAY);
        known.note(&BatchHeader { producer_id: id, ..template }, HistoryCoverage::Whole);
    }
    assert!(known.counts().0 <= PRODUCERS_MAX);
    assert_eq!(check(&known, 5, 0, 7, 1), DuplicateCheck::Unknown);
    assert_eq!(check(&known, i64::try_from(PRODUCERS_MAX).unwrap(), 0, 7, 1), DuplicateCheck::Gap { expected: 1 });
}

/// If there are too many entries, the latest stay, also those that recovery has read from headers, which have no
/// arrival time.
#[test]
fn the_latest_entries_stay() {
    let mut known = producers();
    let template = header(producer_at(0, 0, 0), 1, 0);
    let note = |known: &mut ProducerState, id| {
        known.note(&BatchHeader { producer_id: id, ..template }, HistoryCoverage::Whole)
    };
    let half = i64::try_from(PRODUCERS_MAX / 2).unwrap();
    (0..half).for_each(|id| note(&mut known, id));
    let mut started = state_file::decode(&state_file::encode(&known), RULES, after_ms(DAY / 2)).unwrap();
    (half..2 * half + 1).for_each(|id| note(&mut started, id));
    assert!(started.counts().0 < PRODUCERS_MAX);
    started.advance(after_ms(DAY / 2), DAY);
    assert_eq!(
        (check(&started, 0, 0, 7, 1), check(&started, half, 0, 7, 1)),
        (DuplicateCheck::Unknown, DuplicateCheck::Gap { expected: 1 })
    );
}

/// For any jumps of the wall clock, keys and producers are remembered for their full time and not longer, also across a
/// restart after a jump.
#[test]
fn a_jump_of_the_wall_clock_expires_nothing() {
    let window = RULES.window_ms;
    let is_known = |known: &ProducerState| {
        (
            check(known, 7, 3, 6, 1) != DuplicateCheck::Unknown,
            check(known, IDEMPOTENCY_KEY_IDS | 1, 0, 5, 1) != DuplicateCheck::New,
        )
    };
    for jump in [-NOW, -DAY, -1_001, 0, 1_001, DAY, 365 * DAY] {
        let at = |ms| jumped(jump, after_ms(ms));
        let mut known = after(1);
        known.note(&header(producer_at(IDEMPOTENCY_KEY_IDS | 1, 0, 5), 1, 200), HistoryCoverage::Whole);
        known.advance(after_ms(window - 10), DAY);
        known.advance(at(window - 5), DAY);
        let mut started = state_file::decode(&state_file::encode(&known), RULES, at(window - 4)).unwrap();
        for known in [&mut known, &mut started] {
            known.advance(at(window - 1), DAY);
            assert_eq!((is_known(known), known.keys().remembered_ms()), ((true, true), window), "{jump}");
            known.advance(at(window), DAY);
            assert_eq!(is_known(known), (true, false), "{jump}");
            known.advance(at(DAY), DAY);
            assert_eq!(is_known(known), (false, false), "{jump}");
        }
    }
}

/// Entries of a file that was written when the clock was far ahead are remembered for their full time after the start,
/// and not longer.
#[test]
fn entries_from_a_clock_that_was_ahead_expire() {
    let ahead = jumped(365 * DAY, after_ms(0));
    let mut known = ProducerState::new(IdempotencyConfig { entries_max: 1, ..RULES }, ahead);
    for n in 0..2 {
        known.note(&header(producer_at(IDEMPOTENCY_KEY_IDS | n, 0, 5), 1, 200), HistoryCoverage::Whole);
    }
    known.note(&header(producer_at(7, 0, 0), 1, 300), HistoryCoverage::Whole);
    let mut started = state_file::decode(&state_file::encode(&known), RULES, after_ms(0)).unwrap();
    started.advance(after_ms(RULES.window_ms), DAY);
    assert_eq!((started.counts(), started.keys().remembered_ms()), ((1, 0), RULES.window_ms));
    started.advance(after_ms(DAY), DAY);
    assert_eq!(check(&started, 7, 0, 5, 1), DuplicateCheck::Unknown);
}

/// The state can be limited to any size. The oldest entries are evicted, `remembered_ms` gets shorter, and producers
/// and keys are each guaranteed half of the size.
#[test]
fn memory_is_bounded() {
    let key = 48;
    let producer = 300;
    for (keys, producers_before, most, left) in [
        (100, 100, 34_800, (100, 100)),
        (100, 100, 34_799, (87, 100)),
        (100, 5, 5 * producer + 50 * key, (5, 50)),
        (10, 100, 10 * key + 80 * producer, (70, 10)),
        (1_000, 1_000, 2 * 16 * producer, (14, 112)),
        (100, 100, 0, (0, 0)),
    ] {
        let mut known = producers();
        for n in 0..keys.max(producers_before) {
            known.advance(after_ms(n), DAY);
            if n < keys {
                known.note(&header(producer_at(IDEMPOTENCY_KEY_IDS | n, 0, 5), 1, 200), HistoryCoverage::Whole);
            }
            if n < producers_before {
                known.note(&header(producer_at(n, 0, 0), 1, 300), HistoryCoverage::Whole);
            }
        }
        known.keep_bytes(most);
        assert!(known.bytes() <= most);
        assert_eq!(known.counts(), left, "{keys} keys and {producers_before} producers in {most} bytes");
        assert!(
            left.1 == 0 || check(&known, IDEMPOTENCY_KEY_IDS | (keys - 1), 0, 5, 1) != DuplicateCheck::New,
            "the last stays"
        );
        assert_eq!(known.keys().remembered_ms() < RULES.window_ms, i64::try_from(left.1).unwrap() < keys);
    }
}

/// In any sequence of operations, including files and reads of headers, a batch counts as new exactly if it is the next
/// one, and a written batch is always found at its own offset.
#[test]
fn random_histories_are_checked_correctly() {
    for seed in 0..300 {
        let mut random = SplitMix(seed);
        let mut known = producers();
        // By producer: epoch, first sequence, and the offset of each record.
        let mut model: BTreeMap<i64, (i16, i32, Vec<u64>)> = BTreeMap::new();
        let mut headers = Vec::new();
        let mut end = 0_u64;
        for _ in 0..120 {
            let id = i64::try_from(random.below(4)).unwrap();
            let (epoch, first, offsets) =
                model.get(&id).cloned().unwrap_or((0, [0, i32::MAX - 20][usize::from(id == 2)], Vec::new()));
            let records = u32::try_from(1 + random.below(4)).unwrap();
            // The position of the batch, counted from the first record of the epoch.
            let at = (offsets.len() as u64 + random.below(4)).saturating_sub(random.below(9));
            let sequence = sequence_after(first, u32::try_from(at).unwrap());
            let epoch = if random.one_in(20) { epoch + 1 } else { epoch };
            let is_new_epoch = model.get(&id).is_some_and(|(known, ..)| *known != epoch);
            let outcome = check(&known, id, epoch, sequence, records);
            let length = offsets.len() as u64;
            let next = sequence_after(first, u32::try_from(length).unwrap());
            match outcome {
                DuplicateCheck::New if is_new_epoch => assert_eq!(sequence, 0),
                DuplicateCheck::New => assert!(at == length || (offsets.is_empty() && sequence == 0), "seed {seed}"),
                DuplicateCheck::Unknown => assert!(offsets.is_empty() && sequence != 0, "seed {seed}"),
                DuplicateCheck::Gap { expected } if is_new_epoch => assert_eq!((expected, sequence == 0), (0, false)),
                DuplicateCheck::Gap { expected } => {
                    assert!(expected == next && (at > length || at + u64::from(records) > length), "seed {seed}")
                }
                DuplicateCheck::Written { offset } => {
                    let range = usize::try_from(at).unwrap()..usize::try_from(at).unwrap() + records as usize;
                    let stand: Vec<_> = (offset.get()..).take(records as usize).collect();
                    assert_eq!(offsets[range], stand, "seed {seed}");
                }
                DuplicateCheck::Forgotten { below } => {
                    assert!(
                        at + u64::from(records) <= length && offsets.last().is_some_and(|last| *last < below.get()),
                        "seed {seed}"
                    );
                }
                DuplicateCheck::Fenced { .. } | DuplicateCheck::Reused => panic!("seed {seed}: {outcome:?}"),
            }
            let takes = outcome == DuplicateCheck::New || (outcome == DuplicateCheck::Unknown && random.one_in(2));
            if takes {
                let header = header(producer_at(id, epoch, sequence), records, end);
                known.note(&header, HistoryCoverage::Whole);
                headers.push(header);
                let entry = if is_new_epoch || offsets.is_empty() {
                    (epoch, sequence, Vec::new())
                } else {
                    (epoch, first, offsets)
                };
                let (epoch, first, mut offsets) = entry;
                offsets.extend(end..end + u64::from(records));
                model.insert(id, (epoch, first, offsets));
                end += u64::from(records) + random.below(3);
            }
            if random.one_in(10) {
                let decoded = state_file::decode(&state_file::encode(&known), RULES, after_ms(0)).unwrap();
                assert_eq!(state_file::encode(&decoded), state_file::encode(&known));
                known = decoded;
            }
            if random.one_in(10) {
                known = producers();
                headers.iter().for_each(|header| known.note(header, HistoryCoverage::Whole));
            }
        }
    }
}

/// The snapshot is byte for byte Kafka's, with the last batch of each producer.
#[test]
fn the_snapshot_is_kafkas() {
    let mut known = after(2);
    known.note(&header(producer_at(IDEMPOTENCY_KEY_IDS | 5, 0, 5), 1, 200), HistoryCoverage::Whole);
    let bytes = kafka_snapshot::encode(&known);
    let entry: Vec<u8> = [
        &7_i64.to_be_bytes()[..],
        &3_i16.to_be_bytes(),
        &3_i32.to_be_bytes(),
        &103_i64.to_be_bytes(),
        &1_i32.to_be_bytes(),
        &THEN.to_be_bytes(),
        &(-1_i32).to_be_bytes(),
        &(-1_i64).to_be_bytes(),
    ]
    .concat();
    let body = [&1_i32.to_be_bytes()[..], &entry].concat();
    assert_eq!(bytes, [&1_i16.to_be_bytes()[..], &crc32c::crc32c(&body).to_be_bytes(), &body].concat());
    let mut again = producers();
    again.fill_up(kafka_snapshot::decode(&bytes).unwrap());
    assert_eq!(check(&again, 7, 3, 4, 1), DuplicateCheck::New);
    assert_eq!(check(&again, 7, 3, 2, 2), DuplicateCheck::Written { offset: offset(102) });
    assert_eq!(check(&again, 7, 3, 0, 2), DuplicateCheck::Forgotten { below: offset(104) });
}

/// For each producer the later batch counts, from the log's headers or from the snapshot.
#[test]
fn the_later_batch_counts() {
    let snapshot = kafka_snapshot::decode(&kafka_snapshot::encode(&after(4))).unwrap();
    for (batches, next) in [(0, 8), (1, 8), (3, 8), (4, 8), (5, 10)] {
        let mut known = after(batches);
        known.fill_up(snapshot.clone());
        assert_eq!(check(&known, 7, 3, next, 1), DuplicateCheck::New, "after {batches}");
    }
}

/// A state file or snapshot with any flipped bit, or truncated at any byte, is ignored.
#[test]
fn damaged_files_are_ignored() {
    let mut known = after(7);
    known.note(&header(producer_at(IDEMPOTENCY_KEY_IDS | 5, 0, 5), 1, 200), HistoryCoverage::Whole);
    let kept = state_file::encode(&known);
    let snapshot = kafka_snapshot::encode(&known);
    let says = |is_kept: bool, bytes: &[u8]| {
        if is_kept {
            state_file::decode(bytes, RULES, after_ms(0)).is_some()
        } else {
            kafka_snapshot::decode(bytes).is_some()
        }
    };
    for (is_kept, whole) in [(true, kept), (false, snapshot)] {
        assert!(says(is_kept, &whole));
        for at in 0..whole.len() {
            assert!(!says(is_kept, &whole[..at]), "cut at {at}");
            for bit in 0..8 {
                let mut bytes = whole.clone();
                bytes[at] ^= 1 << bit;
                assert!(!says(is_kept, &bytes), "byte {at} bit {bit}");
            }
        }
    }
}
