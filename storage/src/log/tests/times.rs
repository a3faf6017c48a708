//! Tests of lookups by timestamp, and of segment rolls by size, age and index size.

use super::*;

/// A batch whose records have these timestamps.
fn batch_at(base: Offset, timestamps: &[i64]) -> SequencedBatch {
    let mut set = RecordSetBuilder::with_capacity(&LIMITS, 0, 0);
    for timestamp in timestamps {
        set.push(
            Timestamp::from_millis(*timestamp),
            Encoding::Text,
            None,
            Some(b"a value of some bytes"),
            [].into_iter(),
        )
        .unwrap();
    }
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set.finish());
    builder.finish().sequence(base, LeaderEpoch::ZERO).unwrap()
}

fn written(batches: &[Vec<i64>], config: &TopicConfig) -> (Faulty, PartitionLog) {
    let disk = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let (mut log, _) = open_as(&io, config).unwrap();
    for batch in batches {
        log.append(&[batch_at(log.log_end(), batch)]).unwrap();
    }
    log.sync().unwrap();
    (disk, log)
}

fn assert_lookups(log: &PartitionLog, all: &[i64], upper: usize) {
    let reader = log.reader();
    let upper_offset = Offset::new(upper as u64).unwrap();
    let readable = &all[..upper];
    let plain = |found: Option<(Offset, Timestamp)>| {
        found.map(|(offset, timestamp)| (usize::try_from(offset.get()).unwrap(), timestamp.millis()))
    };
    let first = |from: i64| readable.iter().position(|timestamp| *timestamp >= from).map(|at| (at, readable[at]));
    for wanted in 0..45 {
        let found = reader.find_timestamp(Timestamp::from_millis(wanted), upper_offset).unwrap();
        assert_eq!(plain(found), first(wanted), "from {wanted} on, below {upper} of {all:?}");
    }
    let largest = readable.iter().max().and_then(|largest| first(*largest));
    assert_eq!(
        plain(reader.find_max_timestamp(upper_offset).unwrap()),
        largest,
        "the largest below {upper} of {all:?}"
    );
}

proptest! {
    /// The first record from a time on and the record with the largest timestamp are found, whatever the order of
    /// timestamps, below any offset, and also after a restart.
    #[test]
    fn times_are_found(
        batches in proptest::collection::vec(proptest::collection::vec(0_i64..40, 1..4), 1..40),
        bound: prop::sample::Index,
        interval in prop_oneof![Just("0"), Just("100"), Just("400")],
    ) {
        let config = TopicConfig { index_interval_bytes: interval.parse().unwrap(), ..config() };
        let (disk, log) = written(&batches, &config);
        // A reader's upper bound is always the end of a batch.
        let ends: Vec<usize> = batches.iter().scan(0, |end, batch| { *end += batch.len(); Some(*end) }).collect();
        let all = batches.concat();
        let upper = ends[bound.index(ends.len())];
        assert_lookups(&log, &all, upper);
        assert_lookups(&log, &all, all.len());
        drop(log);
        let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
        assert_lookups(&open_as(&io, &config).unwrap().0, &all, upper);
    }
}

/// A segment ends before a record that arrives more than `segment.ms` after its first one, whatever the timestamps,
/// even if the log was reopened in between. A killed node may end the segment sooner.
#[test]
fn segments_roll_by_time() {
    let config = TopicConfig { segment_bytes: 1 << 30, segment_ms: 1_000, ..config() };
    let disk = Faulty::new();
    let open =
        |disk: &Faulty, now: u64| open_at(&(Arc::new(disk.clone()) as Arc<dyn Io>), &config, moment(now)).unwrap().0;
    let write = |disk: &Faulty, log: &mut PartitionLog, time: u64, timestamp: i64| {
        disk.set_time(time.cast_signed());
        log.advance_producers(moment(time), i64::MAX);
        log.append(&[batch_at(log.log_end(), &[timestamp])]).unwrap();
    };
    let mut log = open(&disk, 0);
    log.begin_epoch(LeaderEpoch::ZERO).unwrap();
    for (time, timestamp) in [(5_000, 9), (5_500, 1 << 50), (6_000, 90_000), (6_001, 7), (6_900, 1)] {
        write(&disk, &mut log, time, timestamp);
    }
    let bases =
        |log: &PartitionLog| log.shared.segments.load().iter().map(|segment| segment.base.get()).collect::<Vec<u64>>();
    assert_eq!(bases(&log), [0, 3]);
    log.close().unwrap();
    let mut log = open(&disk, 7_000);
    write(&disk, &mut log, 7_001, 0);
    assert_eq!(bases(&log), [0, 3]);
    write(&disk, &mut log, 7_002, 0);
    assert_eq!(bases(&log), [0, 3, 6]);
}

/// A segment ends when one of its indexes is full. No index has more than `segment.index.bytes`.
#[test]
fn segments_roll_when_an_index_is_full() {
    let config = TopicConfig { segment_bytes: 1 << 30, segment_index_bytes: 48, index_interval_bytes: 0, ..config() };
    let rising: Vec<_> = (0..40).map(|n| vec![n]).collect();
    let falling: Vec<_> = (0..40).map(|n| vec![40 - n]).collect();
    // 48 bytes hold 6 entries of offsets or 4 of times. The last time entry closes the index. The first batch has no
    // entry.
    for (batches, segment_batches) in [(rising, 4), (falling, 7)] {
        let (disk, log) = written(&batches, &config);
        let bases: Vec<u64> = log.shared.segments.load().iter().map(|segment| segment.base.get()).collect();
        assert!(bases.len() > 4 && bases.windows(2).all(|pair| pair[1] - pair[0] == segment_batches), "{bases:?}");
        log.close().unwrap();
        for base in bases {
            for suffix in ["index", "timeindex"] {
                let file = disk.open(&segment_path(base).with_extension(suffix)).unwrap();
                assert!(file.len().unwrap() <= 48);
            }
        }
    }
}

/// The time index of a sealed segment is the same as Kafka's: ascending maxima with the offsets of their batches, and
/// the largest at the end.
#[test]
fn time_indexes_are_kafkas() {
    let config = TopicConfig { segment_bytes: 1 << 30, index_interval_bytes: 100, ..config() };
    // A batch has 90 to 100 bytes, so every second one from the third on has an entry.
    let (disk, log) = written(&[vec![10], vec![30], vec![20], vec![25], vec![40], vec![35], vec![50]], &config);
    log.close().unwrap();
    let bytes = crate::io::read_small(&disk, &segment_path(0).with_extension("timeindex")).unwrap().unwrap();
    let entries: Vec<(i64, u32)> = bytes
        .chunks(12)
        .map(|entry| {
            (i64::from_be_bytes(entry[..8].try_into().unwrap()), u32::from_be_bytes(entry[8..].try_into().unwrap()))
        })
        .collect();
    assert_eq!(entries, [(30, 1), (40, 4), (50, 6)]);
}

/// A segment ends before it exceeds its size. File names and indexes are the same as Kafka's.
#[test]
fn segments_roll_by_size_with_their_indexes() {
    let directory = tempfile::tempdir().unwrap();
    let io: Arc<dyn Io> = Arc::new(RealIo);
    let store = Store::open(io, directory.path(), NodeId::new(1), Uuid::nil()).unwrap();
    let (mut log, _) = store.open_log(&tp(), TopicId::new(Uuid::nil()), &config(), Moment::default()).unwrap();
    for _ in 0..20 {
        log.append(&[batch(log.log_end(), 1, 60)]).unwrap();
    }
    log.sync().unwrap();
    let mut names: Vec<_> =
        std::fs::read_dir(log.directory()).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    // A batch has 132 bytes, so four fit in 600.
    assert_eq!(
        &names[..4],
        [
            "00000000000000000000.index",
            "00000000000000000000.log",
            "00000000000000000000.timeindex",
            "00000000000000000004.index"
        ]
    );
    let first = std::fs::read(log.directory().join("00000000000000000000.log")).unwrap();
    let index = std::fs::read(log.directory().join("00000000000000000000.index")).unwrap();
    assert!(first.len() <= 600 && first.len().is_multiple_of(4), "{}", first.len());
    let size = u32::try_from(first.len() / 4).unwrap();
    // Each batch but the first comes more than 100 bytes after the last index entry.
    let entries = [[1, size], [2, 2 * size], [3, 3 * size]]
        .as_flattened()
        .iter()
        .flat_map(|n| n.to_be_bytes())
        .collect::<Vec<_>>();
    assert_eq!(index, entries);
    assert_prefix(&log, log.log_end(), log.log_end());
    drop(log);
    let (log, report) = store.open_log(&tp(), TopicId::new(Uuid::nil()), &config(), Moment::default()).unwrap();
    assert_eq!((report.segments, report.cut_bytes), (5, 0));
    assert_prefix(&log, Offset::new(20).unwrap(), Offset::new(20).unwrap());
}
