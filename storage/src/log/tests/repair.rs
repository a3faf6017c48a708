//! Tests of automatic repair after a disk failure. The log must keep all synced records, and expose no record that is
//! not on disk.

use super::*;

/// A log of ten synced records, and two more whose sync has failed. `seed` decides how much of the two is on the disk,
/// and how much the page cache still shows.
fn failed(disk: &Faulty, seed: u64) -> PartitionLog {
    let mut log = filled(disk, 5);
    let failure = Failure { on: Some(Operation::Sync), skip: 0, times: 1, kind: std::io::ErrorKind::Other };
    disk.set_plan(FaultPlan { seed, failures: vec![failure], ..FaultPlan::default() });
    let written = log.append(&[batch(log.log_end(), 2, 50)]);
    assert!(written.and_then(|()| log.sync()).is_err() && !log.is_writable() && log.synced_end().get() == 10);
    log
}

fn assert_holds(log: &PartitionLog, records: u64) {
    let found = read_all(log, log.log_end(), 1 << 20);
    assert_eq!(found, (0..records).map(|n| (n, n)).collect::<Vec<_>>());
}

fn after_power_cut(disk: &Faulty) -> PartitionLog {
    let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
    open(&io).unwrap().0
}

/// A repaired log holds all synced records and accepts writes again, and all its readable records are on the disk. It
/// keeps complete batches of the records in doubt, or none. A reader that has begun continues.
#[test]
fn a_repaired_log_goes_on() {
    let mut ends = std::collections::BTreeSet::new();
    for seed in 1..200 {
        let disk = Faulty::new();
        let mut log = failed(&disk, seed);
        let reader = log.reader();
        let arrivals = |log: &PartitionLog| log.active.as_ref().unwrap().shared().arrivals.get();
        let before = arrivals(&log);
        log.repair(Moment::default()).unwrap();
        assert!(
            before.is_known() && arrivals(&log) == before,
            "retention goes on counting from when records were written"
        );
        let end = log.log_end();
        assert!(log.is_writable() && log.synced_end() == end);
        assert_holds(&log, end.get());
        ends.insert(end.get());
        let shown = after_power_cut(&disk);
        assert_eq!(shown.log_end(), end, "seed {seed}: what a repaired log shows is on the disk");
        log.append(&[batch(end, 3, 50)]).unwrap();
        log.sync().unwrap();
        let ReadResult::Batches { next_offset, .. } =
            reader.read(end, log.log_end(), 1 << 20, ReadMode::Blocking).unwrap()
        else {
            panic!("nothing is trimmed");
        };
        assert_eq!(next_offset, log.log_end());
        assert_holds(&after_power_cut(&disk), end.get() + 3);
    }
    assert_eq!(ends, [10, 12].into(), "both happen");
}

/// After a failed sync and a kill, recovery does not trust the page cache. All records that it shows still exist after
/// the next power cut.
#[test]
fn a_start_does_not_trust_the_page_cache() {
    let mut ends = std::collections::BTreeSet::new();
    for seed in 1..200 {
        let disk = Faulty::new();
        drop(failed(&disk, seed));
        let disk = disk.after_crash(Crash::Kill);
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        let end = open(&io).unwrap().0.log_end();
        ends.insert(end.get());
        assert_holds(&after_power_cut(&disk), end.get());
        assert!(disk.length(&Path::new(ROOT).join("t-0/sync-failed")).is_err(), "the marker is removed");
    }
    assert_eq!(ends, [10, 12].into(), "both happen");
}

/// If the process or the machine stops during a repair, the next startup finds all synced records, and shows only
/// records that are on the disk.
#[test]
fn a_crash_at_every_step_of_a_repair_loses_nothing() {
    for seed in 1..40 {
        let disk = Faulty::new();
        let mut log = failed(&disk, seed);
        let begun = disk.steps();
        log.repair(Moment::default()).unwrap();
        let steps = disk.steps() - begun;
        assert!(steps >= 5, "copy, sync, rename, sync the directory, remove the marker: {steps}");
        for cut in 0..steps {
            for crash in [Crash::Kill, Crash::LoseAll, Crash::Random(seed * 100 + cut)] {
                let disk = Faulty::new();
                let mut log = failed(&disk, seed);
                disk.set_plan(FaultPlan { cut_at: Some(begun + cut), seed, ..FaultPlan::default() });
                assert!(log.repair(Moment::default()).is_err());
                let disk = disk.after_crash(crash);
                let io: Arc<dyn Io> = Arc::new(disk.clone());
                let (found, _) = open(&io).unwrap();
                assert!([10, 12].contains(&found.log_end().get()), "cut at {cut}, {crash:?}");
                assert_holds(&found, found.log_end().get());
                assert_holds(&after_power_cut(&disk), found.log_end().get());
            }
        }
    }
}

/// While the disk fails, the log does not change: it can be read, and accepts no writes.
#[test]
fn a_log_is_repaired_only_by_a_disk_that_works() {
    let disk = Faulty::new();
    let mut log = failed(&disk, 1);
    for on in [Operation::Create, Operation::Write, Operation::Sync, Operation::Rename, Operation::SyncDirectory] {
        let failure = Failure { on: Some(on), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
        disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
        log.repair(Moment::default()).unwrap_err();
        assert!(matches!(log.append(&[batch(log.log_end(), 1, 1)]), Err(Error::Poisoned { .. })), "{on:?}");
        assert_eq!(read_all(&log, Offset::new(10).unwrap(), 1 << 20).len(), 10);
    }
    disk.set_plan(FaultPlan::default());
    log.repair(Moment::default()).unwrap();
    log.append(&[batch(log.log_end(), 1, 1)]).unwrap();
}
