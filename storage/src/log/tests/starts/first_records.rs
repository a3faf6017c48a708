//! Tests that recovery detects the loss of a log's first records, even before the node has saved a checkpoint.

use super::*;
use crate::inspect;

fn new_log(disk: &Faulty) -> PartitionLog {
    let (mut log, _) = open_as(&(Arc::new(disk.clone()) as _), &synced()).unwrap();
    log.begin_epoch(LeaderEpoch::ZERO).unwrap();
    log
}

fn after_power_cut(disk: &Faulty) -> Arc<dyn Io> {
    Arc::new(disk.after_crash(Crash::LoseAll))
}

fn notices_an_emptied_segment(disk: &Faulty) -> bool {
    let io = after_power_cut(disk);
    io.open(&segment_path(0)).unwrap().set_len(0).unwrap();
    matches!(open_as(&io, &synced()), Err(Error::Corrupt { .. }))
}

#[test]
fn an_emptied_segment_is_not_taken_for_a_new_one() {
    let disk = Faulty::new();
    let mut log = new_log(&disk);

    for was_truncated in [false, true] {
        log.append(&[batch(Offset::ZERO, 2, 50)]).unwrap();
        assert!(!log.can_detach_sync(), "{was_truncated}");
        log.sync().unwrap();

        assert!(notices_an_emptied_segment(&disk), "{was_truncated}");
        log.truncate_to(Offset::ZERO).unwrap();
    }
}

#[test]
fn the_first_entry_of_the_manifest_is_no_finding() {
    let disk = Faulty::new();
    let mut log = new_log(&disk);
    log.append(&[batch(Offset::ZERO, 2, 50)]).unwrap();
    log.sync().unwrap();

    let io = after_power_cut(&disk);
    let summary = inspect::verify(io.as_ref(), log.directory()).unwrap();
    assert!(summary.findings.is_empty() && summary.notes.is_empty(), "{summary:?}");
    let repair = inspect::Repair::plan(io, Path::new(ROOT), false).unwrap();
    assert!(repair.plans().iter().all(|plan| plan.actions.is_empty()), "{:?}", repair.plans());
}

#[test]
fn a_repair_saves_the_first_records() {
    let mut kept = 0;
    for seed in 0..20 {
        let disk = Faulty::new();
        let mut log = new_log(&disk);
        log.append(&[batch(Offset::ZERO, 2, 50)]).unwrap();
        let failures = vec![Failure { on: Some(Operation::Sync), skip: 0, times: 1, kind: std::io::ErrorKind::Other }];
        disk.set_plan(FaultPlan { failures, seed, ..FaultPlan::default() });
        log.sync().unwrap_err();
        log.repair(Moment::default()).unwrap();

        let has_records = log.log_end() > Offset::ZERO;
        assert_eq!(notices_an_emptied_segment(&disk), has_records, "{seed}");
        kept += usize::from(has_records);
    }
    assert!(kept > 0);
}

/// Recovery must record that the first records exist, because they can then be read and a retry of them is
/// acknowledged.
#[test]
fn a_start_saves_the_first_records() {
    let disk = Faulty::new();
    let mut killed = new_log(&disk);
    killed.append(&[batch(Offset::ZERO, 2, 50)]).unwrap();
    drop(killed);

    let (log, _) = open_as(&(Arc::new(disk.clone()) as _), &synced()).unwrap();
    assert!(log.synced_end() > Offset::ZERO);
    assert!(notices_an_emptied_segment(&disk));
}

/// The disk was full when the node checkpointed its new logs. A follower starts at its leader's log start offset.
#[test]
fn a_log_is_noted_before_its_first_record() {
    for start in [0, 7].map(|start| Offset::new(start).unwrap()) {
        let disk = Faulty::new();
        let mut log = new_log(&disk);
        log.begin_at(start).unwrap();
        log.append(&[batch(start, 2, 50)]).unwrap();
        log.sync().unwrap();

        let io = after_power_cut(&disk);
        for entry in io.list(log.directory()).unwrap() {
            io.remove_file(&log.directory().join(entry.name)).unwrap();
        }
        assert_eq!(open_as(&io, &synced()).unwrap().1.lost_records, 1, "{start}");
    }
}
