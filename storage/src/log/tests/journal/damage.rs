//! Tests of damage to the journal, and to logs that have records in it.

use super::*;
use crate::io::{read_small, write_atomically};

/// Plans and applies a repair. Returns the names of its actions.
pub(super) fn repair(disk: &Faulty) -> Vec<&'static str> {
    let repair = inspect::Repair::plan(Arc::new(disk.clone()), Path::new(ROOT), false).unwrap();
    repair.plans().iter().for_each(|plan| drop(repair.apply(plan, "now").unwrap()));
    repair.plans().iter().flat_map(|plan| &plan.actions).map(inspect::RepairAction::name).collect()
}

fn damage_found(disk: &Faulty) -> bool {
    !inspect::verify_all(disk, Path::new(ROOT), &mut |_| false).unwrap().root.findings.is_empty()
}

/// The records of each log after a restart; `None` for a log that is rejected.
fn outcome(disk: &Faulty) -> Result<Vec<Option<u64>>, Error> {
    let store = open_store(&disk.after_crash(Crash::KeepAll))?;
    Ok((0..3).map(|n| open_log(&store, n).ok().as_ref().map(records_of)).collect())
}

/// A flipped bit in any frame but the last stops the node or the affected log from starting, and `log verify` reports
/// it. In the last frame it is treated as an incomplete write. No log returns a wrong record, and all logs open after a
/// repair.
#[test]
fn a_changed_bit_in_the_journal_is_refused() {
    let whole = after_power_cut();
    let group = batch(Offset::ZERO, 1, 0).len() as u64;
    let data = 48 + 3 * 60;
    for (frame, byte) in (0..3).flat_map(|frame| (0..data + 3 * group).step_by(5).map(move |byte| (frame, byte))) {
        let disk = whole.after_crash(Crash::KeepAll);
        disk.flip_bit(&path("journal/0"), frame * 4_096 + byte, u8::try_from(byte % 8).unwrap()).unwrap();
        let damaged = byte.checked_sub(data).map(|at| at / group);
        let expected = match (frame, damaged) {
            (2, _) => {
                Some((0..3).map(|n| Some(if damaged.is_none_or(|damaged| damaged == n) { 2 } else { 3 })).collect())
            }
            (_, None) => None,
            (_, Some(damaged)) => Some((0..3).map(|n| (n != damaged).then_some(3)).collect()),
        };
        assert_eq!((outcome(&disk).ok(), damage_found(&disk)), (expected, frame < 2), "frame {frame}, byte {byte}");
        repair(&disk);
        repair(&disk);
        let repaired = outcome(&disk).unwrap();
        assert!(repaired.iter().all(|records| *records >= Some(frame)), "frame {frame}, byte {byte}: {repaired:?}");
    }
}

/// A damaged group in the journal is harmless if the segment already contains its batches.
#[test]
fn a_damaged_group_is_not_needed_after_a_kill() {
    let mut node = Node::start(&Faulty::new());
    assert_eq!([(); 2].map(|()| node.append_all()), [3; 2]);
    let disk = node.disk.after_crash(Crash::Kill);
    disk.flip_bit(&path("journal/0"), 48 + 3 * 60 + 20, 0).unwrap();
    assert_eq!(records_after(&disk, Crash::Kill), [2; 3]);
}

/// Files that are swapped, truncated or lost are rejected with the advice to repair.
#[test]
fn a_journal_that_is_not_whole_is_refused() {
    let mut node = Node::start(&Faulty::new());
    for _ in 0..6 {
        node.append_all();
        node.store.maintain_journal(JOURNAL_BYTES).unwrap();
    }
    let rename = |disk: &Faulty, from: &str, to: &str| disk.rename(&path(from), &path(to)).unwrap();
    let changes: [&dyn Fn(&Faulty); 5] = [
        &|disk| {
            [("journal/0", "x"), ("journal/1", "journal/0"), ("x", "journal/1")]
                .iter()
                .for_each(|(from, to)| rename(disk, from, to))
        },
        &|disk| disk.open(&path("journal/1")).unwrap().set_len(4_096).unwrap(),
        &|disk| disk.remove_file(&path("journal/1")).unwrap(),
        &|disk| disk.remove_dir_all(&path("journal")).unwrap(),
        &|disk| disk.flip_bit(&path("journal/checkpoint"), 9, 1).unwrap(),
    ];
    for (n, change) in changes.iter().enumerate() {
        let disk = node.disk.after_crash(Crash::KeepAll);
        change(&disk);
        let error = outcome(&disk).unwrap_err().to_string();
        assert!(error.contains("tidegate log repair /data") && damage_found(&disk), "{n}: {error}");
        repair(&disk);
        assert_eq!((outcome(&disk).unwrap(), damage_found(&disk)), (vec![Some(6); 3], false), "{n}");
    }
}

/// Frames of an earlier use of the files are not replayed, although their numbers fit. A record that is a copy of a
/// frame is no different.
#[test]
fn foreign_frames_are_ignored() {
    let mut node = Node::start(&after_power_cut());
    node.logs[0].truncate_to(Offset::ZERO).unwrap();
    assert_eq!(records_after(&node.disk, Crash::LoseAll), [0, 3, 3]);
}

/// If a log cannot be replayed at startup, the journal keeps its records, even when other logs write more than the
/// journal holds. The records are replayed when the log is opened later, with or without a restart.
#[test]
fn the_only_copy_is_not_overwritten() {
    for restarts in [false, true] {
        let disk = after_power_cut();
        let metadata = path("t-2/partition.metadata");
        let good = read_small(&disk, &metadata).unwrap().unwrap();
        write_atomically(&disk, &metadata, b"damaged").unwrap();
        let store = open_store(&disk).unwrap();
        let mut node = Node { disk: disk.clone(), logs: (0..2).map(|n| open_log(&store, n).unwrap()).collect(), store };
        for _ in 0..40 {
            node.maintain();
            assert_eq!(node.append_all(), 0);
            node.logs.iter_mut().for_each(|log| log.sync().unwrap());
        }
        node.logs[0].truncate_to(Offset::ZERO.next()).unwrap();
        write_atomically(&disk, &metadata, &good).unwrap();
        if !restarts {
            node.logs.push(open_log(&node.store, 2).unwrap());
            node.maintain();
            assert!(node.store.journal().status().is_accepting);
        }
        assert_eq!(records_after(&disk, Crash::LoseAll), [1, 43, 3]);
    }
}

/// A log whose directory is missing fails to open while the metadata lists it. Once it is no longer listed, the journal
/// reopens.
#[test]
fn a_lost_directory_is_refused() {
    let disk = after_power_cut();
    disk.remove_dir_all(&path("t-2")).unwrap();
    assert_eq!((outcome(&disk).unwrap(), damage_found(&disk)), (vec![Some(3), Some(3), None], true));
    let store = open_store(&disk).unwrap();
    store
        .retain_in_journal(|log| log.partition.get() < 2)
        .and_then(|()| store.maintain_journal(JOURNAL_BYTES))
        .unwrap();
    assert!(store.journal().status().is_accepting);
}

/// Zeros in synced records before the replayed ones are damage, not an incomplete write: the log is rejected, also by
/// the next startup.
#[test]
fn damage_before_replayed_records_is_refused() {
    let mut node = Node::start(&Faulty::new());
    node.logs[0].append(&[batch(Offset::ZERO, 3, 50_000)]).and_then(|()| node.logs[0].sync()).unwrap();
    node.append_all();
    let disk = node.disk.after_crash(Crash::LoseAll);
    disk.open(&path("t-0/00000000000000000000.log")).unwrap().write_all_at(&[&[0; 4_096]], 4_096).unwrap();
    drop(open_store(&disk).unwrap());
    assert_eq!(outcome(&disk).unwrap(), [None, Some(1), Some(1)]);
}

/// A partition that comes back after its files were removed on a full disk gets none of its earlier records.
#[test]
fn an_emptied_log_gets_no_old_records() {
    let mut node = Node::start(&Faulty::new());
    node.append_all();
    node.logs.pop().unwrap().close().unwrap();
    node.store.empty_log(&partition(2)).unwrap();
    open_log(&node.store, 2).unwrap();
    assert_eq!(records_after(&node.disk, Crash::LoseAll), [1, 1, 0]);
}

/// A copy of a log's directory does not get the records instead of the log.
#[test]
fn a_copied_directory_takes_no_records() {
    let disk = after_power_cut();
    for copy in ["a-0", "z-0"] {
        disk.create_dir_all(&path(copy)).unwrap();
        for name in ["partition.metadata", "00000000000000000000.log"] {
            write_atomically(
                &disk,
                &path(copy).join(name),
                &read_small(&disk, &path("t-0").join(name)).unwrap().unwrap(),
            )
            .unwrap();
        }
    }
    assert_eq!(outcome(&disk).unwrap(), [Some(3); 3]);
}

/// Whichever read or write of a repair fails as on a damaged disk, the journal is not emptied without a copy.
#[test]
fn a_repair_on_a_failing_disk_keeps_the_journal() {
    let whole = after_power_cut();
    for (on, skip) in [Operation::Read, Operation::Write].into_iter().flat_map(|on| (0..30).map(move |skip| (on, skip)))
    {
        let disk = whole.after_crash(Crash::KeepAll);
        let repair = inspect::Repair::plan(Arc::new(disk.clone()), Path::new(ROOT), false).unwrap();
        let failure = Failure { on: Some(on), skip, times: 1, kind: std::io::ErrorKind::InvalidData };
        disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
        let _ = repair.apply(&repair.plans()[0], "now");
        assert_eq!(outcome(&disk).unwrap(), [Some(3); 3], "{on:?} {skip}");
    }
}
