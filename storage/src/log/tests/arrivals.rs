//! Tests that arrival times survive restarts and compactions, and that an estimate is never earlier than the real time.

use super::*;
use crate::compaction::{CompactionPolicy, CompactionRun};
use crate::segment::manifest;

/// Long after the last arrival.
const LATER: u64 = 1_000_000;

/// The arrival of the record at an offset.
const fn came(offset: u64) -> u64 {
    1_000 * (offset + 1)
}

/// A log with five segments. The timestamps of its records are in 1970.
fn written(config: &TopicConfig) -> (Faulty, PartitionLog) {
    let disk = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let mut log = open_as(&io, config).unwrap().0;
    log.begin_epoch(LeaderEpoch::ZERO).unwrap();
    for n in 0..14 {
        disk.set_time(came(n).cast_signed());
        log.advance_producers(moment(came(n)), i64::MAX);
        log.append(&[batch(log.log_end(), 1, 60)]).unwrap();
        log.sync().unwrap();
    }
    disk.set_time(LATER.cast_signed());
    log.advance_producers(moment(LATER), i64::MAX);
    assert!(log.shared.segments.load().len() > 3);
    (disk, log)
}

/// Opens the log and returns, for each segment, the real arrival of its last record and the one that the log has.
fn opened(disk: &Faulty, config: &TopicConfig) -> (PartitionLog, Vec<(u64, u64)>) {
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let (log, _) = open_at(&io, config, moment(LATER)).unwrap();
    let segments = log.shared.segments.load_full();
    let ends = segments.iter().skip(1).map(|next| next.base).chain([log.log_end()]);
    let both = segments
        .iter()
        .zip(ends)
        .map(|(segment, end)| (came(end.get() - 1), segment.arrivals.get().last.cast_unsigned()));
    (log, both.collect())
}

fn lose_checkpoint(disk: &Faulty) {
    disk.remove_file(&segment_path(0).with_file_name(manifest::FILE)).unwrap();
}

/// Arrivals survive a stop, a kill and a power cut, with `segment-checkpoint` and without it. In a copied directory
/// without `segment-checkpoint`, the records arrived when the copy was made.
#[test]
fn arrivals_survive_restarts() {
    for config in [config(), synced()] {
        for crash in [Crash::Kill, Crash::KeepAll, Crash::LoseAll] {
            for is_closed in [true, false] {
                let (disk, log) = written(&config);
                if is_closed {
                    log.close().unwrap();
                }
                let disk = disk.after_crash(crash);
                for stage in ["after the start", "after the next one", "without the checkpoint", "after another one"] {
                    let (log, both) = opened(&disk, &config);
                    assert!(
                        both.iter().all(|(came, known)| came == known),
                        "{stage} ({crash:?}, closed: {is_closed}): {both:?}"
                    );
                    drop(log);
                    if stage == "after the next one" {
                        lose_checkpoint(&disk);
                    }
                }
                let names = disk.list(&Path::new(ROOT).join("t-0")).unwrap().into_iter().map(|entry| entry.name);
                for name in names.filter(|name| name.ends_with(".log")) {
                    disk.open(&segment_path(0).with_file_name(name))
                        .unwrap()
                        .set_modified(LATER.cast_signed() - 5)
                        .unwrap();
                }
                lose_checkpoint(&disk);
                assert!(opened(&disk, &config).1.iter().all(|(_, known)| *known == LATER - 5), "a copy");
            }
        }
    }
}

/// A compacted segment has the latest arrival of the segments that it replaces, wherever the compaction is interrupted.
#[test]
fn compaction_keeps_arrivals() {
    let config = config();
    for step in 0.. {
        let (disk, mut log) = written(&config);
        disk.set_plan(FaultPlan { cut_at: Some(disk.steps() + step), ..FaultPlan::default() });
        let round = CompactionRun {
            policy: CompactionPolicy { segment_bytes: 1_200, ..CompactionPolicy::from(&config) },
            high_watermark: log.log_end(),
            now: moment(LATER),
            map_bytes: 1 << 20,
            seed: [9; 16],
            io_bytes_per_second: u64::MAX,
            stop: Arc::default(),
        };
        let compactor = log.compactor();
        let done =
            compactor.round(&round, &mut |compacted| log.install(compacted)?.unwrap().finish().map(|()| true)).is_ok();
        drop(log);
        let (log, both) = opened(&disk.after_crash(Crash::KeepAll), &config);
        assert!(both.iter().all(|(came, known)| came == known), "cut off at step {step}: {both:?}");
        if done {
            assert!(step > 10 && log.shared.segments.load().len() < 4);
            return;
        }
    }
}

/// A clock that is behind at a restart makes no record older. If it is corrected while the log is open, the next
/// startup uses the right arrival times.
#[test]
fn a_wrong_clock_makes_no_record_older() {
    let config = config();
    let (disk, log) = written(&config);
    log.close().unwrap();
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    for is_set_right in [false, true] {
        let mut log = open_at(&io, &config, moment(10)).unwrap().0;
        log.append(&[batch(log.log_end(), 1, 60)]).unwrap();
        log.sync().unwrap();
        if is_set_right {
            log.advance_producers(Moment { monotonic: Duration::from_millis(20), ..moment(LATER) }, i64::MAX);
        }
        log.close().unwrap();
        let (log, both) = opened(&disk, &config);
        assert!(
            both.iter().all(|(came_at, known)| known >= came_at.min(&came(13))),
            "set right: {is_set_right}: {both:?}"
        );
        assert!(!is_set_right || both.last().unwrap().1 > LATER - 1_000, "{both:?}");
        drop(log);
    }
}

/// A follower takes the age of the batches that it copies. Its later appends arrive at its own time.
#[test]
fn copies_keep_their_age() {
    let (_, mut log) = written(&config());
    log.roll().unwrap();
    let offset = log.log_end();
    log.append_aged(&[batch(offset, 1, 60)], 15_000).unwrap();
    assert_eq!(log.reader().last_arrival(offset).map(Timestamp::millis), Some((LATER - 15_000).cast_signed()));

    log.append(&[batch(log.log_end(), 1, 60)]).unwrap();
    assert_eq!(log.reader().last_arrival(log.log_end()).map(Timestamp::millis), Some(LATER.cast_signed()));
}
