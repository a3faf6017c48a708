//! Tests of background syncs, which run while the log accepts further appends.

use super::*;

fn start() -> (Faulty, PartitionLog) {
    let disk = Faulty::new();
    let (log, _) = open_as(&(Arc::new(disk.clone()) as _), &TopicConfig::default()).unwrap();
    (disk, log)
}

fn append(log: &mut PartitionLog, records: u64, padding: usize) {
    log.append(&[batch(log.log_end(), records, padding)]).unwrap();
}

/// A sync covers the appends that have asked for one before it begins, and no others. The same thread runs the next
/// one.
#[test]
fn a_waiting_sync_covers_later_requests() {
    let (_, mut log) = start();
    append(&mut log, 1, 0);
    let sync = log.detach_sync().unwrap();
    append(&mut log, 1, 0);
    assert!(log.detach_sync().is_none() && log.is_syncing());
    append(&mut log, 1, 0);
    assert!(!log.is_syncing() && log.take_detached_syncs().is_ok() && log.synced_end() == Offset::ZERO);
    let mut ends = Vec::new();
    sync.run(|_| {
        log.take_detached_syncs().unwrap();
        ends.push(log.synced_end().get());
        assert!(ends.len() > 1 || log.detach_sync().is_none());
    });
    assert_eq!(ends, [2, 3]);
    append(&mut log, 1, 0);
    assert!(log.detach_sync().is_some());
}

/// After a detached sync has failed, the log's own sync fails too, although the system would report no error again.
#[test]
fn a_failure_reaches_the_next_sync() {
    let (disk, mut log) = start();
    append(&mut log, 1, 0);
    let failure = Failure { on: Some(Operation::Sync), skip: 0, times: 1, kind: std::io::ErrorKind::Other };
    disk.set_plan(FaultPlan { failures: vec![failure], seed: 1, ..FaultPlan::default() });
    log.detach_sync().unwrap().run(|time| assert_eq!(time, None));
    assert!(disk.length(&log.directory().join("sync-failed")).is_ok());
    assert!(log.sync().is_err() && log.synced_end() == Offset::ZERO);
}

#[test]
fn no_background_sync_outlives_the_segment_of_an_emptied_log() {
    let (disk, mut log) = start();
    append(&mut log, 1, 0);
    let sync = log.detach_sync().unwrap();
    log.begin_at(Offset::new(9).unwrap()).unwrap();

    let syncs = disk.syncs();
    sync.run(|_| ());
    assert_eq!(disk.syncs(), syncs);
}

/// Without a sync for each append, each background sync covers half as much as the one before.
#[test]
fn little_is_left_to_sync_at_a_roll() {
    let (_, mut log) = start();
    log.set_config(LogConfig { syncs_each_append: false, segment_bytes: 32 << 20, ..log.config });
    let mut synced_mib = Vec::new();
    while !log.needs_roll(1 << 17, log.log_end()) {
        append(&mut log, 1, 65_400);
        if log.should_sync_before_roll() {
            synced_mib.push((log.log_end().since(log.synced_end()) + 8) / 16);
            let sync = log.detach_sync().unwrap();
            assert!(!log.should_sync_before_roll(), "one sync runs at a time");
            sync.run(|_| ());
            log.take_detached_syncs().unwrap();
        }
    }

    assert_eq!(synced_mib, [16, 8, 4, 2, 1]);
}

/// While a sync is stalled, the unsynced bytes never exceed the size that recovery accepts as an incomplete write.
#[test]
fn unsynced_bytes_are_bounded() {
    let (_, mut log) = start();
    let mut waiting = Vec::new();
    for _ in 0..60 {
        append(&mut log, 16, 60_000);
        waiting.extend(log.detach_sync());
        assert!(log.log_end().since(log.synced_end()) * 60_000 <= crate::segment::torn_tail::UNSYNCED_BYTES_MAX);
    }
}

/// Recovery accepts any amount of incomplete writes in such a log, so its appends need not wait for the sync.
#[test]
fn a_log_that_does_not_sync_each_append_has_no_such_bound() {
    let (disk, mut log) = start();
    log.set_config(LogConfig { syncs_each_append: false, ..log.config });
    append(&mut log, 1, 0);
    let _stalled = log.detach_sync().unwrap();

    let syncs = disk.syncs();
    while log.log_end().get() * 60_000 < 2 * crate::segment::torn_tail::UNSYNCED_BYTES_MAX {
        append(&mut log, 16, 60_000);
    }
    assert_eq!(disk.syncs(), syncs);
}
