//! Tests that producer state survives restarts: duplicates are still detected after records were deleted or the disk
//! failed temporarily.

use std::collections::BTreeMap;

use tidegate_types::ProducerSequence;
use tidegate_types::producer_id::IDEMPOTENCY_KEY_IDS;

use super::*;
use crate::{CompactionPolicy, CompactionRun, DuplicateCheck};

fn key(n: u64) -> ProducerSequence {
    ProducerSequence { id: IDEMPOTENCY_KEY_IDS | n.cast_signed(), epoch: 0, sequence: 7 }
}

/// A batch with one record from this producer.
fn sent(producer: ProducerSequence, base: u64, record_key: &str) -> SequencedBatch {
    let mut set = RecordSetBuilder::with_capacity(&LIMITS, 0, 0);
    set.push(Timestamp::from_millis(0), Encoding::Text, Some(record_key.as_bytes()), Some(b"v"), [].into_iter())
        .unwrap();
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set.finish());
    builder.finish_for(producer).sequence(Offset::new(base).unwrap(), LeaderEpoch::ZERO).unwrap()
}

/// A log of `keys` requests, each with its own idempotency key.
fn of_keys(disk: &Faulty, keys: u64) -> PartitionLog {
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let (mut log, _) = open(&io).unwrap();
    for n in 0..keys {
        log.append(&[sent(key(n), n, "k")]).unwrap();
    }
    log
}

fn check(log: &PartitionLog, producer: ProducerSequence) -> DuplicateCheck {
    log.producers().plan().check(producer, 1)
}

fn assert_all_known(disk: &Faulty, keys: u64, why: &str) {
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let (log, _) = open(&io).unwrap();
    for n in 0..keys {
        assert_eq!(check(&log, key(n)), DuplicateCheck::Written { offset: Offset::new(n).unwrap() }, "key {n}, {why}");
    }
}

fn compact(log: &mut PartitionLog) {
    let compactor = log.compactor();
    let round = CompactionRun {
        policy: CompactionPolicy::from(&config()),
        high_watermark: log.log_end(),
        now: moment(1_000_000),
        map_bytes: 1 << 20,
        seed: [9; 16],
        io_bytes_per_second: u64::MAX,
        stop: Arc::default(),
    };
    compactor.round(&round, &mut |compacted| log.install(compacted)?.unwrap().finish().map(|()| true)).unwrap();
}

/// The files with the producer state, and their lengths.
fn kept(disk: &Faulty) -> BTreeMap<String, u64> {
    let directory = Path::new(ROOT).join("t-0");
    let names = disk
        .list(&directory)
        .unwrap()
        .into_iter()
        .map(|entry| entry.name)
        .filter(|name| name.ends_with(".idempotency"));
    names.map(|name| (name.clone(), disk.length(&directory.join(name)).unwrap())).collect()
}

/// A request is recognised after any crash although its records were trimmed, whether its segment still exists or not.
#[test]
fn a_trim_keeps_the_producers() {
    for (keys, left) in (1..60).flat_map(|keys| [(keys, 0), (keys, keys / 3)]) {
        let disk = Faulty::new();
        let mut log = of_keys(&disk, keys);
        log.sync().unwrap();
        log.trim_to(Offset::new(keys - left).unwrap()).unwrap().remove().unwrap();
        for crash in [Crash::LoseAll, Crash::Kill] {
            assert_all_known(&disk.after_crash(crash), keys, &format!("{left} of {keys} left, {crash:?}"));
        }
    }
}

/// If an I/O error keeps a trim from saving the producer state, the trim deletes no segment.
#[test]
fn a_trim_that_cannot_save_the_producers_fails() {
    for keys in 1..60 {
        let disk = Faulty::new();
        let mut log = of_keys(&disk, keys);
        log.sync().unwrap();
        let failure = Failure { on: Some(Operation::Create), skip: 0, times: 1, kind: std::io::ErrorKind::Other };
        disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });

        let trimmed = log.trim_to(log.log_end()).and_then(RemovedSegments::remove);
        assert_all_known(&disk.after_crash(Crash::LoseAll), keys, &format!("{keys} keys, {trimmed:?}"));
    }
}

/// A truncation keeps the idempotency keys of deleted records, even if it empties the log or a crash interrupts it. It
/// never keeps the key of a record that it removes.
#[test]
fn a_truncation_keeps_the_producers_of_deleted_records() {
    const DELETED: u64 = 20;
    const KEYS: u64 = 30;
    let offset = |n| Offset::new(n).unwrap();

    // The producer state is saved at `written`, which is the log end offset at the time of the trim.
    for (written, end) in [(DELETED, DELETED), (DELETED, 25), (KEYS, DELETED), (KEYS, 25)] {
        let whole = Faulty::new();
        let mut log = of_keys(&whole, written);
        log.sync().unwrap();
        log.trim_to(offset(DELETED)).unwrap().remove().unwrap();
        (written..KEYS).for_each(|n| log.append(&[sent(key(n), n, "k")]).unwrap());
        log.sync().unwrap();

        for step in 0.. {
            let disk = whole.after_crash(Crash::KeepAll);
            let mut log = of_keys(&disk, 0);
            let cut_at = disk.steps() + step;
            disk.set_plan(FaultPlan { cut_at: Some(cut_at), ..FaultPlan::default() });
            let _ = log.truncate_to(offset(end));

            for crash in [Crash::LoseAll, Crash::KeepAll, Crash::Random(step)] {
                let recovered = of_keys(&disk.after_crash(crash), 0);
                let known = (0..KEYS).filter(|n| check(&recovered, key(*n)) != DuplicateCheck::New);
                let expected = 0..recovered.log_end().get();
                assert!(known.eq(expected), "saved at {written}, truncated to {end}, {crash:?} at step {step}");
            }
            if disk.steps() <= cut_at {
                assert_eq!(log.producers().counts(), (0, usize::try_from(end).unwrap()));
                break;
            }
        }
    }
}

/// After a trim on a full disk, the idempotency keys of the deleted records are only in memory.
#[test]
fn a_truncation_keeps_the_producers_that_were_never_saved() {
    for keys in 10..60 {
        let disk = Faulty::new();
        let mut log = of_keys(&disk, keys);
        log.sync().unwrap();
        let failure = Failure { on: Some(Operation::Create), skip: 0, times: 1, kind: std::io::ErrorKind::StorageFull };
        disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
        let _ = log.trim_to(Offset::new(keys - 2).unwrap()).and_then(RemovedSegments::remove);

        log.truncate_to(Offset::new(keys - 1).unwrap()).unwrap();
        assert_all_known(&disk.after_crash(Crash::LoseAll), keys - 1, &format!("{keys} keys"));
    }
}

/// A truncation has the idempotency keys of deleted records in memory, so an unreadable file does not lose them.
#[test]
fn a_truncation_keeps_the_producers_despite_a_read_error() {
    for skip in 0..20 {
        let disk = Faulty::new();
        let mut log = of_keys(&disk, 30);
        log.sync().unwrap();
        assert!(log.save_producers());
        log.trim_to(Offset::new(20).unwrap()).unwrap().remove().unwrap();

        let failure = Failure { on: Some(Operation::Read), skip, times: 1, kind: std::io::ErrorKind::InvalidData };
        disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
        if log.truncate_to(Offset::new(25).unwrap()).is_ok() {
            assert_all_known(&disk.after_crash(Crash::LoseAll), 25, &format!("read {skip} has failed"));
        }
    }
}

/// The repair of an unfinished truncation discards the producer state, so an import must not succeed before it.
#[test]
fn imported_producers_survive_the_repair_of_a_truncation() {
    let leaders = of_keys(&Faulty::new(), 5).export_producers();
    for skip in 0..8 {
        let disk = Faulty::new();
        let mut log = of_keys(&disk, 1);
        let failure = Failure { on: Some(Operation::Create), skip, times: 1, kind: std::io::ErrorKind::StorageFull };
        disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
        let _ = log.begin_at(Offset::new(5).unwrap());

        // A follower retries an import that has failed.
        let is_imported = (0..2).any(|_| log.import_producers(&leaders).is_ok());
        log.repair(Moment::default()).unwrap();
        if is_imported && log.log_end().get() == 5 {
            assert_eq!(log.producers().counts(), (0, 5), "file {skip} was not created");
        }
    }
}

/// A retried import adds nothing to the state in memory, but must still save it.
#[test]
fn a_retried_import_saves_the_producers() {
    let leaders = of_keys(&Faulty::new(), 5).export_producers();
    let disk = Faulty::new();
    let mut log = of_keys(&disk, 0);
    log.begin_at(Offset::new(5).unwrap()).unwrap();
    log.append(&[sent(key(5), 5, "k")]).unwrap();

    let failure = Failure { on: Some(Operation::Sync), skip: 0, times: 1, kind: std::io::ErrorKind::Other };
    disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
    log.import_producers(&leaders).unwrap_err();
    log.repair(Moment::default()).unwrap();
    log.import_producers(&leaders).unwrap();

    assert_all_known(&disk.after_crash(Crash::LoseAll), 5, "after a power cut");
}

/// After an import on a full disk, the idempotency keys are only in memory.
#[test]
fn a_repair_keeps_the_producers_that_were_never_saved() {
    let leaders = of_keys(&Faulty::new(), 5).export_producers();
    let failing = |on, seed| {
        let failure = Failure { on: Some(on), skip: 0, times: 1, kind: std::io::ErrorKind::StorageFull };
        FaultPlan { seed, failures: vec![failure], ..FaultPlan::default() }
    };

    let mut ends = std::collections::BTreeSet::new();
    for seed in 1..50 {
        let disk = Faulty::new();
        let mut log = of_keys(&disk, 0);
        log.begin_at(Offset::new(5).unwrap()).unwrap();
        disk.set_plan(failing(Operation::Create, seed));
        log.import_producers(&leaders).unwrap();
        log.append(&[sent(key(5), 5, "k")]).and_then(|()| log.sync()).unwrap();
        assert!(kept(&disk).is_empty());

        disk.set_plan(failing(Operation::Sync, seed));
        assert!(log.append(&[sent(key(6), 6, "k")]).and_then(|()| log.sync()).is_err());
        log.repair(Moment::default()).unwrap();
        assert_eq!(log.producers().counts().1 as u64, log.log_end().get(), "seed {seed}");
        assert_all_known(&disk.after_crash(Crash::LoseAll), 6, &format!("seed {seed}"));
        ends.insert(log.log_end().get());
    }
    assert!(ends.contains(&6), "some repair removes the record");
}

/// An offline repair can shorten a log that still has the file of a truncation. The keys of the removed records must
/// not return when other records get their offsets, even if the startup could not save the producer state.
#[test]
fn a_leftover_truncation_file_keeps_no_keys_of_removed_records() {
    let directory = Path::new(ROOT).join("t-0");
    let of_longer_log = of_keys(&Faulty::new(), 30).export_producers();

    for (skip, skipped_reads) in (0..10).flat_map(|skip| (0..20).map(move |reads| (skip, reads))) {
        let disk = Faulty::new();
        of_keys(&disk, 10).sync().unwrap();
        crate::io::write_atomically(&disk, &directory.join("truncation-producers"), &of_longer_log).unwrap();

        let failures = vec![
            Failure { on: Some(Operation::Create), skip, times: 1, kind: std::io::ErrorKind::StorageFull },
            Failure { on: Some(Operation::Read), skip: skipped_reads, times: 1, kind: std::io::ErrorKind::InvalidData },
        ];
        disk.set_plan(FaultPlan { failures, ..FaultPlan::default() });
        let Ok((mut log, _)) = open(&(Arc::new(disk.clone()) as Arc<dyn Io>)) else { continue };
        disk.set_plan(FaultPlan::default());
        (10..30).for_each(|n| log.append(&[sent(key(100 + n), n, "k")]).unwrap());
        log.sync().unwrap();

        let recovered = of_keys(&disk.after_crash(Crash::LoseAll), 0);
        let known = (0..30).filter(|n| check(&recovered, key(*n)) != DuplicateCheck::New);
        assert!(known.eq(0..10), "creation {skip} and read {skipped_reads} have failed");
    }
}

/// A request is recognised after its records were compacted.
#[test]
fn compaction_keeps_the_producers() {
    for keys in 10..60 {
        let disk = Faulty::new();
        let mut log = of_keys(&disk, keys);
        log.sync().unwrap();
        let before = read_offsets(&log).len();
        compact(&mut log);
        assert!(read_offsets(&log).len() < before);
        assert_all_known(&disk.after_crash(Crash::LoseAll), keys, &format!("{keys} compacted"));
    }
}

/// If the system cannot open a file for some time, the log stays closed, and the next startup recognises all requests.
#[test]
fn a_temporary_error_keeps_the_producers() {
    let whole = Faulty::new();
    let mut log = of_keys(&whole, 60);
    log.trim_to(Offset::new(40).unwrap()).unwrap().remove().unwrap();
    log.sync().unwrap();
    let mut refused = 0;
    for (on, skip) in [Operation::Open, Operation::Read, Operation::List]
        .into_iter()
        .flat_map(|on| (0..20).map(move |skip| (on, skip)))
    {
        let disk = whole.after_crash(Crash::KeepAll);
        disk.set_plan(FaultPlan {
            failures: vec![Failure { on: Some(on), skip, times: 1, kind: std::io::ErrorKind::Other }],
            ..FaultPlan::default()
        });
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        refused += u64::from(open(&io).is_err());
        disk.set_plan(FaultPlan::default());
        assert_all_known(&disk.after_crash(Crash::Kill), 60, &format!("{on:?} failed after {skip}"));
    }
    assert!(refused > 10, "{refused}");
}

/// The files for the producers never take more bytes than the appends, however small the segments are.
#[test]
fn small_segments_cost_no_more() {
    let disk = Faulty::new();
    let mut log = of_keys(&disk, 0);
    let mut seen = BTreeMap::new();
    for n in 0..600 {
        log.append(&[sent(key(n), n, "k")]).unwrap();
        seen.extend(kept(&disk));
    }
    let kept = seen.values().sum::<u64>();
    let written = log.reader().size_bytes();
    assert!(
        log.shared.segments.load().len() > 50 && seen.len() > 5 && kept <= written,
        "{kept} bytes in {} files, of {written}",
        seen.len()
    );
}

/// Requests that recovery finds in batch headers get the startup time as their arrival time, not the time of the next
/// append. If they exceed the limit, the log reports a shorter idempotency window.
#[test]
fn requests_in_headers_arrive_at_the_start() {
    let at = moment;
    let disk = Faulty::new();
    drop(of_keys(&disk, 5));
    let started = |entries_max| {
        let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::Kill));
        let config = TopicConfig { key_window_ms: 1_000, key_window_entries: entries_max, ..config() };
        store(&io).unwrap().open_log(&tp(), TopicId::new(Uuid::nil()), &config, at(50_000)).unwrap().0
    };
    let mut log = started(100);
    log.advance_producers(at(50_999), i64::MAX);
    assert!(check(&log, key(0)) != DuplicateCheck::New && log.producers().keys().remembered_ms() == 1_000);
    log.advance_producers(at(51_000), i64::MAX);
    assert_eq!(check(&log, key(0)), DuplicateCheck::New);
    let mut log = started(3);
    log.advance_producers(at(50_400), i64::MAX);
    assert_eq!((log.producers().counts(), log.producers().keys().remembered_ms()), ((0, 3), 400));
}

/// Files for the producers of a longer log are not used after the log was truncated and has grown again.
#[test]
fn producers_of_cut_records_are_forgotten() {
    let longer = Faulty::new();
    of_keys(&longer, 4).close().unwrap();
    let directory = Path::new(ROOT).join("t-0");
    let name = crate::files::segment_files::file_name(Offset::new(4).unwrap(), "idempotency");
    let stale = crate::io::read_small(&longer, &directory.join(&name)).unwrap().unwrap();
    let disk = Faulty::new();
    drop(filled(&disk, 1));
    crate::io::write_atomically(&disk, &directory.join(&name), &stale).unwrap();
    let disk = disk.after_crash(Crash::KeepAll);
    let mut log = of_keys(&disk, 0);
    log.append(&[batch(log.log_end(), 2, 5)]).unwrap();
    log.sync().unwrap();
    let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
    let (log, _) = open(&io).unwrap();
    assert_eq!((log.log_end().get(), check(&log, key(0))), (4, DuplicateCheck::New));
}

/// A producer whose last batch was compacted can continue, even if the saved state is damaged and only an earlier batch
/// is left.
#[test]
fn the_snapshot_has_compacted_producers() {
    let disk = Faulty::new();
    let mut log = of_keys(&disk, 0);
    let meter = |sequence| ProducerSequence { id: 7, epoch: 0, sequence };
    for (n, record_key) in (0..).zip(["a", "b", "c", "d", "b", "c"]) {
        let producer = if n < 2 { meter(n) } else { key(u64::from(n.unsigned_abs())) };
        log.append(&[sent(producer, u64::from(n.unsigned_abs()), record_key)]).unwrap();
    }
    while log.shared.segments.load().len() < 3 {
        log.append(&[sent(key(log.log_end().get()), log.log_end().get(), "d")]).unwrap();
    }
    log.sync().unwrap();
    compact(&mut log);
    let offsets = read_offsets(&log);
    assert!(offsets.contains(&0) && !offsets.contains(&1), "{offsets:?}");
    log.close().unwrap();
    for name in kept(&disk).keys() {
        disk.flip_bit(&Path::new(ROOT).join("t-0").join(name), 30, 1).unwrap();
    }
    let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::KeepAll));
    let (log, _) = open(&io).unwrap();
    assert_eq!(
        (check(&log, meter(2)), check(&log, meter(1))),
        (DuplicateCheck::New, DuplicateCheck::Written { offset: Offset::new(1).unwrap() })
    );
}

fn read_offsets(log: &PartitionLog) -> Vec<u64> {
    let ReadResult::Batches { bytes, .. } =
        log.reader().read(Offset::ZERO, log.log_end(), 1 << 20, ReadMode::Blocking).unwrap()
    else {
        panic!("it is there");
    };
    StoredBatches::new(bytes)
        .flat_map(|batch| {
            batch.unwrap().records().unwrap().iter().map(|record| record.unwrap().offset.get()).collect::<Vec<_>>()
        })
        .collect()
}
