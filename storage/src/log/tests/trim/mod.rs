//! Tests of trimming: deleted records stay deleted and all others remain, even after a crash.

use std::collections::BTreeSet;

use std::sync::atomic::Ordering;

use super::*;
use crate::inspect;

mod crash;

fn offset(n: u64) -> Offset {
    Offset::new(n).unwrap()
}

/// A batch whose records have these timestamps. The values are their offsets.
fn batch_at(base: Offset, timestamps: &[i64]) -> SequencedBatch {
    let mut set = RecordSetBuilder::with_capacity(&LIMITS, 0, 0);
    for (i, millis) in timestamps.iter().enumerate() {
        let value = format!("{:040}", base.get() + i as u64);
        set.push(Timestamp::from_millis(*millis), Encoding::Text, None, Some(value.as_bytes()), [].into_iter())
            .unwrap();
    }
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set.finish());
    builder.finish().sequence(base, LeaderEpoch::ZERO).unwrap()
}

/// The offsets and values of all records from the log start on.
fn kept(log: &PartitionLog) -> Vec<(u64, u64)> {
    let mut all = read_all(log, log.log_end(), 300);
    all.retain(|(offset, _)| *offset >= log.log_start().get());
    all
}

fn assert_kept(log: &PartitionLog) {
    let expected: Vec<_> = (log.log_start().get()..log.log_end().get()).map(|n| (n, n)).collect();
    assert_eq!(kept(log), expected);
}

/// The offsets in the names of all files in the log's directory.
fn bases_on_disk(io: &dyn Io) -> BTreeSet<u64> {
    let entries = io.list(&Path::new(ROOT).join("t-0")).unwrap();
    let of_segments = entries.iter().filter(|entry| !entry.name.ends_with(".idempotency"));
    of_segments.filter_map(|entry| entry.name.split_once('.')?.0.parse().ok()).collect()
}

fn first_segment(log: &PartitionLog) -> u64 {
    log.shared.segments.load()[0].base.get()
}

/// No kind of read returns a record before the log start, also within a batch. All later records can be read.
#[test]
fn trimmed_records_cannot_be_read() {
    let disk = Faulty::new();
    let mut log = filled(&disk, 10);
    let reader = log.reader();
    let bytes = log.reader().size_bytes();
    // A batch has two records, a segment three batches, so 13 is the second record of the third segment.
    log.trim_to(offset(13)).unwrap().remove().unwrap();
    assert_eq!((log.log_start(), reader.log_start(), first_segment(&log)), (offset(13), offset(13), 12));
    for mode in [ReadMode::Cached, ReadMode::Blocking] {
        for gone in 0..13 {
            assert!(
                matches!(reader.read(offset(gone), log.log_end(), 1000, mode).unwrap(), ReadResult::Trimmed),
                "{gone}"
            );
        }
        let ReadResult::Batches { bytes, .. } = reader.read(offset(13), log.log_end(), 1, mode).unwrap() else {
            panic!("it is there")
        };
        assert_eq!(values(bytes), [(12, 12), (13, 13)]);
    }
    assert_kept(&log);
    assert!(reader.size_bytes() < bytes);
    assert_eq!(reader.find_timestamp(Timestamp::from_millis(0), log.log_end()).unwrap().unwrap().0, offset(13));
    assert_eq!(bases_on_disk(&disk).first(), Some(&first_segment(&log)));

    // All records are trimmed. The active segment stays, and the next offset is the same.
    let end = log.log_end();
    log.trim_to(end).unwrap().remove().unwrap();
    assert_eq!((log.log_start(), log.shared.segments.load().len()), (end, 1));
    assert!(reader.find_timestamp(Timestamp::from_millis(0), end).unwrap().is_none());
    assert!(reader.find_max_timestamp(end).unwrap().is_none());
    log.append(&[batch(end, 3, 50)]).unwrap();
    log.sync().unwrap();
    assert_kept(&log);
    assert_eq!(kept(&log).len(), 3);
}

/// The log start never goes back. A trim without an effect does not write to the disk.
#[test]
fn the_log_start_never_goes_back() {
    let disk = Faulty::new();
    let mut log = filled(&disk, 10);
    log.trim_to(offset(11)).unwrap().remove().unwrap();
    let steps = disk.steps();
    for before in [0, 3, 10, 11] {
        assert!(log.trim_to(offset(before)).unwrap().is_empty());
        assert_eq!(log.log_start(), offset(11));
    }
    assert_eq!(disk.steps(), steps);
}

/// A step of a log and its model: an append with these timestamps, a trim, or a restart.
#[derive(Debug, Clone)]
enum Turn {
    Append(Vec<i64>),
    Trim(prop::sample::Index),
    Reopen,
}

fn any_turns() -> impl Strategy<Value = Vec<Turn>> {
    let append = proptest::collection::vec(0_i64..50, 1..6).prop_map(Turn::Append);
    let trim = any::<prop::sample::Index>().prop_map(Turn::Trim);
    proptest::collection::vec(prop_oneof![5 => append, 2 => trim, 1 => Just(Turn::Reopen)], 1..30)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    /// A trimmed log is the same as a list without its first elements: for reads, for lookups by time, and for
    /// `tidegate log`.
    #[test]
    fn a_trimmed_log_is_a_shorter_list(turns in any_turns(), asked in 0_i64..60) {
        let disk = Faulty::new();
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        let (mut log, _) = open(&io).unwrap();
        let mut model = Vec::<i64>::new();
        let mut start = 0_usize;
        for turn in turns {
            match turn {
                Turn::Append(timestamps) => {
                    log.append(&[batch_at(log.log_end(), &timestamps)]).unwrap();
                    model.extend(timestamps);
                }
                Turn::Trim(at) => {
                    let to = at.index(model.len() + 1);
                    start = start.max(to);
                    log.trim_to(offset(to as u64)).unwrap().remove().unwrap();
                }
                Turn::Reopen => {
                    log.sync().unwrap();
                    log = open(&io).unwrap().0;
                }
            }
            let reader = log.reader();
            let end = log.log_end();
            prop_assert_eq!((log.log_start().get(), end.get()), (start as u64, model.len() as u64));
            assert_kept(&log);
            let kept: Vec<_> = (start..model.len()).map(|n| (n as u64, model[n])).collect();
            let plain = |found: Option<(Offset, Timestamp)>| {
                found.map(|(offset, timestamp)| (offset.get(), timestamp.millis()))
            };
            let found = plain(reader.find_timestamp(Timestamp::from_millis(asked), end).unwrap());
            prop_assert_eq!(found, kept.iter().copied().find(|(_, timestamp)| *timestamp >= asked));
            let largest = kept.iter().map(|(_, timestamp)| *timestamp).max();
            let found = plain(reader.find_max_timestamp(end).unwrap());
            prop_assert_eq!(found, kept.iter().copied().find(|(_, timestamp)| Some(*timestamp) == largest));
            let summary = inspect::verify(io.as_ref(), &Path::new(ROOT).join("t-0")).unwrap();
            prop_assert_eq!((summary.findings, summary.records), (vec![], kept.len() as u64));
        }
    }
}

/// `tidegate log` does not report files left over from a trim as damage.
#[test]
fn leftovers_are_no_damage() {
    let disk = Faulty::new();
    let mut log = filled(&disk, 10);
    let files = bases_on_disk(&disk);
    // All trimmed files but the second are left, so there is a gap between them.
    drop(log.trim_to(offset(13)).unwrap());
    assert_eq!(bases_on_disk(&disk), files);
    let second = files.iter().nth(1).unwrap();
    disk.remove_file(&segment_path(*second)).unwrap();
    let directory = Path::new(ROOT).join("t-0");
    let first_kept = inspect::segments(&disk, &directory).unwrap()[0].0;
    assert_eq!(first_kept.get(), first_segment(&log));
    let summary = inspect::verify(&disk, &directory).unwrap();
    assert_eq!((summary.findings, summary.records), (vec![], 7));
    drop(log);
    let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::KeepAll));
    let (log, _) = open(&io).unwrap();
    assert_eq!(log.log_start(), offset(13));
    assert_kept(&log);
    assert_eq!(bases_on_disk(io.as_ref()).first(), Some(&first_kept.get()), "the start has removed them");
}

/// A trim on a full disk is rejected and changes nothing. The log remains usable, and the trim succeeds when there is
/// space again.
#[test]
fn a_full_disk_refuses_a_trim() {
    let mut refused = 0;
    for step in 0..6 {
        let disk = Faulty::new();
        let mut log = filled(&disk, 5);
        disk.set_plan(FaultPlan {
            fail_at: Some((disk.steps() + step, std::io::ErrorKind::StorageFull)),
            ..FaultPlan::default()
        });
        match log.trim_to(offset(6)) {
            Ok(trimmed) => drop(trimmed),
            Err(error) => {
                assert_eq!((error.code(), log.log_start()), (ErrorCode::StorageFull, Offset::ZERO));
                refused += 1;
            }
        }
        disk.set_plan(FaultPlan::default());
        assert_kept(&log);
        log.append(&[batch(log.log_end(), 1, 10)]).unwrap();
        log.sync().unwrap();
        log.trim_to(offset(7)).unwrap().remove().unwrap();
        let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
        assert_eq!(open(&io).unwrap().0.log_start(), offset(7));
    }
    assert!(refused >= 4, "the file, its bytes, its sync, its name: {refused}");
}

/// If the log start cannot be saved, the log is poisoned, and readers keep the old start.
#[test]
fn a_log_start_that_cannot_be_saved_poisons_the_log() {
    let disk = Faulty::new();
    let mut log = filled(&disk, 5);
    disk.set_plan(FaultPlan { fail_at: Some((disk.steps() + 2, std::io::ErrorKind::Other)), ..FaultPlan::default() });
    assert!(matches!(log.trim_to(offset(6)), Err(Error::Poisoned { .. })));
    assert_eq!(log.reader().log_start(), Offset::ZERO);
    assert!(matches!(log.trim_to(offset(6)), Err(Error::Poisoned { .. })));
    assert!(matches!(log.append(&[batch(log.log_end(), 1, 1)]), Err(Error::Poisoned { .. })));
    assert_kept(&log);
}

/// A log that ends before its start has lost records and is rejected. A damaged file of log starts is rejected, too.
#[test]
fn a_log_that_ends_before_its_start_is_refused() {
    let disk = Faulty::new();
    let mut log = filled(&disk, 5);
    log.trim_to(log.log_end()).unwrap().remove().unwrap();
    let last = log.shared.segments.load()[0].path.clone();
    drop(log);
    let cut = disk.after_crash(Crash::KeepAll);
    cut.open(&last).unwrap().set_len(0).unwrap();
    let gone = disk.after_crash(Crash::KeepAll);
    gone.remove_file(&last).unwrap();
    for (what, disk) in [("cut", cut), ("gone", gone)] {
        let io: Arc<dyn Io> = Arc::new(disk);
        assert!(matches!(open(&io), Err(Error::Corrupt { .. })), "{what}");
    }
    let note = Path::new(ROOT).join("log-start-offset-checkpoint");
    let garbage = disk.after_crash(Crash::KeepAll);
    crate::io::write_atomically(&garbage, &note, b"0\n1\nt 0 ten\n").unwrap();
    let io: Arc<dyn Io> = Arc::new(garbage);
    match store(&io) {
        Err(Error::Corrupt { path, .. }) => assert_eq!(path, note),
        other => panic!("{other:?}"),
    }
    // Without the file, the log starts at its first segment.
    let without = disk.after_crash(Crash::KeepAll);
    without.remove_file(&note).unwrap();
    let io: Arc<dyn Io> = Arc::new(without);
    let (log, _) = open(&io).unwrap();
    assert_eq!(log.log_start().get(), first_segment(&log));
}

/// A new topic with the name of a deleted one starts at 0, whatever was trimmed before.
#[test]
fn a_new_topic_with_an_old_name_starts_at_0() {
    for forgotten_first in [true, false] {
        let disk = Faulty::new();
        let mut log = filled(&disk, 5);
        log.trim_to(offset(7)).unwrap().remove().unwrap();
        drop(log);
        let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::KeepAll));
        let store = store(&io).unwrap();
        if forgotten_first {
            store.forget(&[tp()]).unwrap();
            store.remove_log(&tp()).unwrap();
        }
        let (log, _) = store.open_log(&tp(), TopicId::new(Uuid::max()), &config(), Moment::default()).unwrap();
        assert_eq!((log.log_start(), log.log_end()), (Offset::ZERO, Offset::ZERO));
    }
}

/// A read while segments are trimmed and removed returns the requested records or reports that they were trimmed. It
/// never fails, and never skips a record.
#[test]
fn reads_beside_trims_are_right() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(Arc::new(RealIo), directory.path(), NodeId::new(1), Uuid::nil()).unwrap();
    let (mut log, _) = store.open_log(&tp(), TopicId::new(Uuid::nil()), &config(), Moment::default()).unwrap();
    log.append(&[batch(log.log_end(), 2, 50)]).unwrap();
    let reader = log.reader();
    let done = std::sync::atomic::AtomicBool::new(false);
    let mut trimmed = 0;
    let mut finished = 0;
    std::thread::scope(|scope| {
        let reading = scope.spawn(|| {
            while !done.load(Ordering::Acquire) {
                // Read at the very start of the log, so that trims overtake the reader.
                let start = reader.log_start();
                match reader.read(start, Offset::MAX, 500, ReadMode::Blocking).unwrap() {
                    ReadResult::Batches { bytes, .. } => {
                        let values = values(bytes);
                        assert!(values.iter().all(|(offset, value)| offset == value));
                        assert!(
                            values.is_empty() || values.iter().any(|(offset, _)| *offset == start.get()),
                            "begins at {start}: {values:?}"
                        );
                        finished += 1;
                    }
                    ReadResult::Trimmed => trimmed += 1,
                    ReadResult::WouldBlock => unreachable!("a blocking read waits"),
                }
                reader.find_max_timestamp(Offset::MAX).unwrap();
            }
        });
        for _ in 0..150 {
            log.append(&[batch(log.log_end(), 2, 50)]).unwrap();
            log.trim_to(log.log_end().saturating_sub(3)).unwrap().remove().unwrap();
        }
        done.store(true, Ordering::Release);
        reading.join().unwrap();
    });
    assert!(finished > 0, "{finished} reads finished, {trimmed} found trimmed records");
    assert_kept(&log);
}
