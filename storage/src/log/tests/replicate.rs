//! Tests of truncation and replicated appends on one log. The randomized tests in `history` combine them with all other
//! operations.

use std::sync::atomic::{AtomicBool, Ordering};

use tidegate_types::StoredBatch;

use super::*;

/// A log with synced records in several segments, of which the first was trimmed.
fn trimmed_log(disk: &Faulty) -> PartitionLog {
    let mut log = filled(disk, 20);
    assert!(log.shared.segments.load().len() > 3, "the log has several segments");
    log.trim_to(Offset::new(log.log_end().get() / 3).unwrap()).unwrap().remove().unwrap();
    log
}

/// Wherever a crash interrupts a truncation, the next startup finds the old log or the truncated one, and both take
/// records.
#[test]
fn a_crash_leaves_the_old_or_the_truncated_log() {
    let mut seen = [0, 0];
    for (thousandths, is_all) in [(990, false), (600, false), (200, false), (500, true), (1200, true)] {
        for step in 0.. {
            let disk = Faulty::new();
            let mut log = trimmed_log(&disk);
            let start = log.log_start();
            let end = log.log_end();
            let to = Offset::new(end.get() * thousandths / 1000).unwrap();
            disk.set_plan(FaultPlan { cut_at: Some(disk.steps() + step), ..FaultPlan::default() });
            let done = if is_all { log.begin_at(to) } else { log.truncate_to(to) };
            // Each batch has two records.
            let truncated = if is_all || to <= start { (to, to) } else { (start, to.saturating_sub(to.get() % 2)) };
            drop(log);
            for crash in [Crash::LoseAll, Crash::KeepAll, Crash::Kill, Crash::Random(step)] {
                let io: Arc<dyn Io> = Arc::new(disk.after_crash(crash));
                let found = crate::inspect::verify(io.as_ref(), &Path::new(ROOT).join("t-0")).unwrap().findings;
                assert_eq!(found, [], "to {to}, step {step}, {crash:?}");
                let (mut log, _) = open(&io).unwrap_or_else(|error| panic!("to {to}, step {step}, {crash:?}: {error}"));
                let found = (log.log_start(), log.log_end());
                assert!(
                    found == truncated || found == (start, end) && done.is_err(),
                    "to {to}, step {step}, {crash:?}: {found:?}"
                );
                seen[usize::from(found == truncated)] += 1;
                let records = read_all(&log, log.log_end(), 500);
                let readable = records.iter().filter(|(offset, _)| *offset >= log.log_start().get());
                assert_eq!(readable.count() as u64, log.log_end().since(log.log_start()));
                log.append(&[batch(log.log_end(), 1, 10)]).unwrap();
            }
            if done.is_ok() {
                break;
            }
        }
    }
    assert!(seen[0] > 20 && seen[1] > 100, "{seen:?}");
}

/// If a truncation fails partway, the log accepts no records until it is repaired. The repair finishes the truncation.
#[test]
fn a_failed_truncation_is_finished_by_the_repair() {
    let mut refused = 0;
    let mut poisoned = 0;
    for (step, is_all) in (0..40).flat_map(|step| [(step, false), (step, true)]) {
        let disk = Faulty::new();
        let mut log = trimmed_log(&disk);
        let end = log.log_end();
        let to = Offset::new(log.log_end().get() * 2 / 3).unwrap();
        disk.set_plan(FaultPlan {
            fail_at: Some((disk.steps() + step, std::io::ErrorKind::Other)),
            seed: 1,
            ..FaultPlan::default()
        });
        let done = if is_all { log.begin_at(to) } else { log.truncate_to(to) };
        disk.set_plan(FaultPlan::default());
        match done {
            Err(_) if log.is_writable() => {
                refused += 1;
                assert_eq!(log.log_end(), end, "step {step}");
            }
            Err(_) => {
                poisoned += 1;
                assert!(matches!(log.append(&[batch(log.log_end(), 1, 10)]), Err(Error::Poisoned { .. })));
                log.repair(Moment::default()).unwrap();
                assert_eq!(log.log_end(), to, "step {step}");
            }
            Ok(()) => assert_eq!(log.log_end(), to, "step {step}"),
        }
        let next = log.log_end();
        log.append(&[batch(next, 1, 10)]).unwrap();
        log.sync().unwrap();
        drop(log);
        let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
        assert_eq!(open(&io).unwrap().0.log_end(), next.next(), "step {step}");
    }
    assert!(refused > 2 && poisoned > 10, "{refused} {poisoned}");
}

/// Threads that read while the log is truncated get right records and no error.
#[test]
fn readers_continue_beside_truncations() {
    let disk = Faulty::new();
    let mut log = filled(&disk, 20);
    let reader = log.reader();
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let read = || {
            let mut records = 0;
            loop {
                let mut next = Offset::ZERO;
                let is_last = is_done.load(Ordering::Relaxed);
                while let ReadResult::Batches { bytes, next_offset } =
                    reader.read(next, Offset::MAX, 400, ReadMode::Blocking).unwrap()
                    && next_offset > next
                {
                    let found = values(bytes);
                    assert!(found.iter().all(|(offset, value)| offset == value), "{found:?}");
                    next = next_offset;
                    records += found.len();
                }
                if is_last {
                    return records;
                }
            }
        };
        let threads = [scope.spawn(read), scope.spawn(read)];
        for n in 0..500 {
            let end = log.log_end().get();
            log.truncate_to(Offset::new(end - (n * 7) % (end / 2)).unwrap()).unwrap();
            while log.log_end().get() < end {
                log.append(&[batch(log.log_end(), 1 + n % 3, 40)]).unwrap();
            }
        }
        is_done.store(true, Ordering::Relaxed);
        assert!(threads.into_iter().all(|thread| thread.join().unwrap() > 0));
    });
}

/// Replicated batches keep offsets and epochs. An empty batch fills a gap. Batches that do not fit are rejected.
#[test]
fn replicated_batches_keep_offsets_and_epochs() {
    let offset = |n| Offset::new(n).unwrap();
    let by = |epoch, base| batch_by(LeaderEpoch::new(epoch), offset(base), 2, 10);
    let disk = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let (mut log, _) = open(&io).unwrap();
    let emptied = StoredBatch::parse(&by(3, 20).parts().concat().into()).unwrap().emptied();
    log.append_replicated(&[by(1, 0), by(1, 7), by(3, 9), SequencedBatch::from_stored(&emptied).unwrap()]).unwrap();
    assert_eq!(read_all(&log, log.log_end(), 1000), [(0, 0), (1, 1), (7, 7), (8, 8), (9, 9), (10, 10)]);
    assert_eq!((log.log_end(), log.last_epoch(), log.has_gaps()), (offset(22), Some(LeaderEpoch::new(3)), false));
    assert_eq!(log.epoch_end(LeaderEpoch::new(2)), Some((LeaderEpoch::new(1), offset(9))));
    for misfit in [by(3, 21), by(2, 22)] {
        assert!(matches!(log.append_replicated(&[by(3, 22), misfit]), Err(Error::OutOfSequence { .. })));
    }
    let too_far = SequencedBatch::without_records(Offset::MAX, Offset::MAX, LeaderEpoch::new(3), None).unwrap();
    assert!(matches!(log.append_replicated(&[too_far]), Err(Error::OutOfSequence { .. })));
    assert_eq!(log.log_end(), offset(22));
    // The leader's log may start within a batch.
    log.begin_at(offset(101)).unwrap();
    log.append_replicated(&[by(4, 100)]).unwrap();
    assert_eq!((log.log_start(), log.log_end()), (offset(100), offset(102)));
    log.sync().unwrap();
    drop(log);
    let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
    assert_eq!(read_all(&open(&io).unwrap().0, offset(102), 1000), [(100, 100), (101, 101)]);
}
