//! Tests that every kind of damage is reported, and is repaired without losing valid batches.

use tidegate_types::test_volume;

use super::*;
use crate::files::checkpoint::{FIRST_DIRTY, HIGH_WATERMARK, LOG_START, RECOVERY_POINT};

/// The log start, the log end and all records after a restart; `None` if recovery fails.
fn start(disk: &Faulty) -> Option<(Offset, Offset, Vec<u64>)> {
    let (log, _) = open(disk).ok()?;
    let all = read_all(&log);
    Some((log.log_start(), log.log_end(), all))
}

fn whole() -> Vec<u64> {
    (3..34).collect()
}

/// For every flipped bit in any file, there is a finding, or a restart has the same result as without the damage. After
/// a repair, the log can be opened and has a prefix of its records, or all of them if no `.log` file was damaged. The
/// originals still exist.
#[test]
fn each_flipped_bit_is_reported_or_harmless_and_can_be_repaired() {
    let disk = stopped();
    let normal = start(&disk.after_crash(Crash::KeepAll)).unwrap();
    let mut damaged = 0;
    let mut noted = 0;
    let mut harmless = 0;
    for path in files(&disk, Path::new(ROOT)) {
        let is_log = path.extension().is_some_and(|extension| extension == "log");
        let name = path.file_name().unwrap().to_str().unwrap();
        if [".lock", ".kafka_cleanshutdown", "boot-id"].contains(&name) {
            continue;
        }
        for byte in 0..disk.length(&path).unwrap() {
            for bit in 0..8 {
                // All bits of the fields that the CRC does not cover.
                if is_log && bit != byte % 8 && byte % batch(at(0), 0).len() as u64 > 20 {
                    continue;
                }
                if test_volume(bit % 4 != byte % 4, false) {
                    continue;
                }
                let hurt = disk.after_crash(Crash::KeepAll);
                hurt.flip_bit(&path, byte, u8::try_from(bit).unwrap()).unwrap();
                let (findings, notes) = find_all(&hurt);
                let what = format!("{}, byte {byte}, bit {bit}: {findings:?} {notes:?}", path.display());
                match (findings.is_empty(), notes.is_empty()) {
                    (false, _) => damaged += 1,
                    (true, false) => noted += 1,
                    (true, true) => harmless += 1,
                }
                if findings.is_empty() {
                    let started = start(&hurt.after_crash(Crash::KeepAll));
                    // A wrong node id is reported only by that node. A log start that is too late looks like an
                    // interrupted trim, which is a note.
                    let is_reported = name == LOG_START && !notes.is_empty();
                    assert!(
                        started.as_ref() == Some(&normal)
                            || is_reported
                            || started.is_none() && name == "meta.properties",
                        "{what}: {started:?}"
                    );
                }
                for cut_all in [false, true] {
                    check_repair(&disk, &hurt, name, &findings, cut_all, &what);
                }
            }
        }
    }
    println!("damage {damaged}, notes {noted}, harmless {harmless}");
    let least = test_volume(250, 1_000);
    assert!(damaged > least && noted > least && harmless > least / 100);
}

/// Repairs a copy of `hurt`, which is `disk` with damage in the file `name`, and checks what remains.
fn check_repair(disk: &Faulty, hurt: &Faulty, name: &str, findings: &[Finding], cut_all: bool, what: &str) {
    let is_log = name.ends_with(".log");
    let hurt = hurt.after_crash(Crash::KeepAll);
    let Ok(plans) = repair(&hurt, cut_all) else {
        assert_eq!(name, "meta.properties", "{what}");
        return;
    };
    let lost_nothing = plans.iter().all(|plan| plan.lost.is_none());
    let Some((_, end, read)) = start(&hurt) else {
        assert!(["partition.metadata", "meta.properties"].contains(&name), "{what}: {plans:?}");
        return;
    };
    if name == "partition.metadata" || name == LOG_START {
        // The contents of these files are lost, and the damage was reported.
        return;
    }
    assert!(whole().starts_with(&read), "{what}: {read:?}");
    // A recovery point that is too late means that records are lost.
    assert!(
        is_log || read == whole() && (lost_nothing || [RECOVERY_POINT, HIGH_WATERMARK].contains(&name)),
        "{what}: {plans:?}"
    );
    if is_log && cut_all && !findings.iter().all(|finding| finding.kind == Kind::LeaderEpoch) {
        assert!(end < at(34) && !lost_nothing && read.len() as u64 == end.get() - 3, "{what}: {plans:?}");
        assert_eq!(find_all(&hurt), (vec![], vec![]), "{what}");
        // The valid part exists twice, and nothing is lost.
        let copied = if end == at(3) { 0 } else { end.get() % 10 / 2 * batch(at(0), 0).len() as u64 };
        assert_eq!(bytes_of_logs(&hurt), bytes_of_logs(disk) + copied, "{what}");
    }
}

/// The size of all files with batches, including originals of a repair.
fn bytes_of_logs(disk: &Faulty) -> u64 {
    let logs = files(disk, Path::new(ROOT)).into_iter().filter(|path| path.extension().is_some_and(|e| e == "log"));
    logs.map(|path| disk.length(&path).unwrap()).sum()
}

/// Damage with which a node rejects the partition, the offsets that stay, and those that are reported as lost.
type Case = (&'static str, fn(&Faulty), std::ops::Range<u64>, Option<(u64, u64)>);

fn flip(disk: &Faulty, base: u64, nth: u64) {
    disk.flip_bit(&log_file(base), nth * batch(at(0), 0).len() as u64 + 70, 3).unwrap();
}

fn forget_segments(disk: &Faulty) {
    disk.remove_file(&directory().join("segment-checkpoint")).unwrap();
}

const CASES: [Case; 11] = [
    (
        "rot in the middle, and nothing to believe",
        |disk| (flip(disk, 10, 2), forget_segments(disk)).1,
        3..14,
        Some((14, 33)),
    ),
    ("rot at the front of a segment", |disk| (flip(disk, 20, 0), forget_segments(disk)).1, 3..20, Some((20, 33))),
    ("rot in the first batch of all", |disk| (flip(disk, 0, 0), forget_segments(disk)).1, 3..3, Some((3, 33))),
    ("rot in the last segment", |disk| (flip(disk, 30, 1), forget_segments(disk)).1, 3..32, Some((32, 33))),
    ("a segment is gone", |disk| disk.remove_file(&log_file(10)).unwrap(), 3..10, Some((10, 33))),
    ("the first one is gone", |disk| disk.remove_file(&log_file(0)).unwrap(), 10..34, Some((3, 9))),
    ("the last one is gone", |disk| disk.remove_file(&log_file(30)).unwrap(), 3..30, Some((30, 33))),
    (
        "all are gone",
        |disk| [0, 10, 20, 30].iter().for_each(|base| disk.remove_file(&log_file(*base)).unwrap()),
        3..3,
        Some((3, 33)),
    ),
    ("one is there twice", |disk| copy(disk, &log_file(20), &directory().join(file_name(at(15), "log"))), 3..34, None),
    ("one is cut short", |disk| disk.open(&log_file(20)).unwrap().set_len(200).unwrap(), 3..22, Some((22, 33))),
    ("the end is cut off", |disk| disk.open(&log_file(30)).unwrap().set_len(0).unwrap(), 3..30, Some((30, 33))),
];

fn copy(disk: &Faulty, from: &Path, to: &Path) {
    let bytes = crate::io::read_small(disk, from).unwrap().unwrap();
    let file = disk.create(to).unwrap();
    file.write_all_at(&[&bytes], 0).unwrap();
    file.sync_data().unwrap();
    disk.sync_dir(to.parent().unwrap()).unwrap();
}

/// Damage with which a node rejects the partition is reported. After a repair, the node opens the log with all valid
/// batches, the originals still exist, and there are no findings.
#[test]
fn logs_that_a_node_refuses_can_be_repaired() {
    for (what, hurt, stays, lost) in CASES {
        let disk = stopped();
        hurt(&disk);
        assert!(open(&disk.after_crash(Crash::KeepAll)).is_err(), "{what}: it has to be refused");
        assert!(!find_all(&disk).0.is_empty(), "{what}");
        let before: Vec<_> = files(&disk, Path::new(ROOT))
            .into_iter()
            .map(|path| crate::io::read_small(&disk, &path).unwrap().unwrap())
            .collect();
        let plans = repair(&disk, false).unwrap();
        let plan = plans.iter().find(|plan| plan.directory == directory()).unwrap();
        assert_eq!(plan.lost.map(|lost| (lost.first.get(), lost.last.unwrap().get())), lost, "{what}: {plan:?}");
        assert_eq!(find_all(&disk), (vec![], vec![]), "{what}: {plan:?}");
        let (log, _) = open(&disk).unwrap_or_else(|error| panic!("{what}: {error}, {plan:?}"));
        assert_eq!(read_all(&log), stays.collect::<Vec<_>>(), "{what}");
        let after: Vec<_> = files(&disk, Path::new(ROOT))
            .into_iter()
            .map(|path| crate::io::read_small(&disk, &path).unwrap().unwrap())
            .collect();
        // Text files are written again. Files with batches still exist with the same contents.
        assert!(before.iter().filter(|bytes| bytes.get(16) == Some(&2)).all(|bytes| after.contains(bytes)), "{what}");
        drop(log);
        assert!(repair(&disk, true).unwrap().iter().all(|plan| plan.actions.is_empty()), "{what}: once is enough");
    }
}

/// After a power cut at any step, a repair can be repeated. The log then opens with all valid batches.
#[test]
fn an_interrupted_repair_can_be_repeated() {
    let mut cuts = 0;
    for (what, hurt, stays, _) in CASES {
        let stays: Vec<_> = stays.collect();
        for crash in [Crash::LoseAll, Crash::KeepAll, Crash::Random(7), Crash::Random(8)] {
            for step in 0.. {
                let disk = stopped();
                hurt(&disk);
                let disk = disk.after_crash(Crash::KeepAll);
                let originals: Vec<_> = originals(&disk);
                disk.set_plan(crate::io::FaultPlan { cut_at: Some(disk.steps() + step), ..Default::default() });
                if repair(&disk, false).is_ok() {
                    break;
                }
                cuts += 1;
                let disk = disk.after_crash(crash);
                // A node that starts now opens the valid part of the log or rejects it, and does not change the
                // originals.
                if let Some((_, _, read)) = start(&disk.after_crash(Crash::KeepAll)) {
                    assert_eq!(read, stays, "{what}, step {step}, {crash:?}");
                }
                repair(&disk, false).unwrap_or_else(|error| panic!("{what}, step {step}, {crash:?}: {error}"));
                assert_eq!(find_all(&disk).0, [], "{what}, step {step}, {crash:?}");
                let kept = self::originals(&disk);
                assert!(originals.iter().all(|bytes| kept.contains(bytes)), "{what}, step {step}, {crash:?}");
                let (log, _) = open(&disk).unwrap_or_else(|error| panic!("{what}, step {step}, {crash:?}: {error}"));
                assert_eq!(read_all(&log), stays, "{what}, step {step}, {crash:?}");
            }
        }
    }
    println!("{cuts} cuts");
    assert!(cuts > 500);
}

/// A compacted log can be truncated in the same way, wherever the repair is interrupted. Its last segment, with missing
/// offsets, never becomes the active one.
#[test]
fn a_compacted_log_can_be_cut() {
    let stays: Vec<_> = (3..12).chain([14, 15]).collect();
    for crash in [Crash::LoseAll, Crash::KeepAll] {
        for step in 0.. {
            let disk = stopped();
            let mut bytes: Vec<u8> = [10, 14, 18]
                .iter()
                .flat_map(|base| batch(at(*base), if *base < 14 { 0 } else { 2 }).parts().concat())
                .collect();
            let rotten = bytes.len() - 9;
            let file = disk.open(&log_file(10)).unwrap();
            file.set_len(0).unwrap();
            file.write_all_at(&[&bytes], 0).unwrap();
            let noted = [(tp(0), at(20))].into();
            crate::files::checkpoint::write_offsets(&disk, &Path::new(ROOT).join(FIRST_DIRTY), &noted).unwrap();
            forget_segments(&disk);
            let disk = disk.after_crash(Crash::KeepAll);
            assert!(
                find_all(&disk).0.is_empty() && open(&disk.after_crash(Crash::KeepAll)).is_ok(),
                "it is whole so far"
            );
            disk.flip_bit(&log_file(10), rotten as u64, 2).unwrap();
            bytes[rotten] ^= 1 << 2;
            disk.set_plan(crate::io::FaultPlan { cut_at: Some(disk.steps() + step), ..Default::default() });
            let is_done = repair(&disk, false).is_ok();
            let disk = disk.after_crash(crash);
            repair(&disk, false).unwrap();
            assert_eq!(find_all(&disk), (vec![], vec![]), "step {step}, {crash:?}");
            assert_eq!(start(&disk), Some((at(3), at(16), stays.clone())), "step {step}, {crash:?}");
            assert!(originals(&disk).contains(&bytes), "step {step}, {crash:?}");
            if is_done {
                break;
            }
        }
    }
}

/// The contents of all files with batches, including originals of a repair.
fn originals(disk: &Faulty) -> Vec<Vec<u8>> {
    let logs = files(disk, Path::new(ROOT)).into_iter().filter(|path| path.extension().is_some_and(|e| e == "log"));
    logs.map(|path| crate::io::read_small(disk, &path).unwrap().unwrap()).collect()
}

/// If the node opens a log in spite of damage, nothing is truncated unless the operator asks for it, and the plan says
/// so.
#[test]
fn a_log_that_the_node_opens_is_not_cut_unasked() {
    for (base, first) in [(10, 14), (30, 30)] {
        let disk = stopped();
        flip(&disk, base, (first - base) / 2);
        assert!(open(&disk.after_crash(Crash::KeepAll)).is_ok());
        let plans = repair(&disk, false).unwrap();
        let plan = plans.iter().find(|plan| plan.directory == directory()).unwrap();
        assert_eq!((&plan.actions[..], plan.lost, plan.left.len()), (&[][..], None, 1), "{plan:?}");
        assert_eq!(find_all(&disk).0.len(), 1);
        repair(&disk, true).unwrap();
        assert_eq!(find_all(&disk), (vec![], vec![]));
        assert_eq!(start(&disk).unwrap().2, (3..first).collect::<Vec<_>>());
    }
}

/// Damage that recovery corrects is a note, and a repair leaves it to recovery.
#[test]
fn damage_that_a_start_corrects_is_a_note() {
    // An incomplete write after the synced part.
    let disk = stopped();
    let file = disk.open(&log_file(30)).unwrap();
    let end = file.len().unwrap();
    let torn = batch(at(34), 2);
    let bytes: Vec<u8> = torn.parts().concat();
    file.write_all_at(&[&bytes[..bytes.len() - 9]], end).unwrap();
    let (findings, notes) = find_all(&disk);
    assert_eq!(
        (findings.len(), notes.len(), notes[0].kind, notes[0].position),
        (0, 1, Kind::TornTail, end),
        "{notes:?}"
    );
    assert!(notes[0].reason.contains(&format!("truncates {} bytes", bytes.len() - 9)), "{}", notes[0].reason);
    assert!(repair(&disk, true).unwrap().iter().all(|plan| plan.actions.is_empty()));
    let (_, report) = open(&disk).unwrap();
    assert_eq!(report.cut_bytes, bytes.len() as u64 - 9);
    // A valid batch follows, so the damaged part was complete before.
    let disk = stopped();
    let file = disk.open(&log_file(30)).unwrap();
    let mut bytes: Vec<u8> = torn.parts().concat();
    bytes[70] ^= 1;
    bytes.extend(batch(at(36), 2).parts().concat());
    file.write_all_at(&[&bytes], end).unwrap();
    let (findings, _) = find_all(&disk);
    assert!(
        findings[0].reason.contains("valid batches follow") && findings[0].reason.contains("durability=replicated"),
        "{findings:?}"
    );
    assert!(open(&disk.after_crash(Crash::KeepAll)).is_err());
}

/// Lost indexes and checkpoints are notes. A repair writes them, so that the next startup reads no segment.
#[test]
fn lost_indexes_are_notes_and_are_written_again() {
    for lost in [
        "00000000000000000010.index",
        "00000000000000000030.timeindex",
        "segment-checkpoint",
        "leader-epoch-checkpoint",
    ] {
        let disk = stopped();
        disk.remove_file(&directory().join(lost)).unwrap();
        let (findings, notes) = find_all(&disk);
        assert_eq!((findings, notes.is_empty()), (vec![], false), "{lost}");
        let plans = repair(&disk, false).unwrap();
        assert!(plans.iter().all(|plan| plan.lost.is_none()), "{plans:?}");
        assert_eq!(find_all(&disk), (vec![], vec![]), "{lost}");
        let (log, report) = open(&disk).unwrap();
        assert_eq!((report.scanned_bytes, read_all(&log)), (0, whole()), "{lost}");
    }
}

/// If the checkpoints of a data directory are damaged, a node starts after a repair, with all records.
#[test]
fn checkpoints_of_the_directory_are_written_again() {
    for name in [RECOVERY_POINT, HIGH_WATERMARK, LOG_START, FIRST_DIRTY] {
        let disk = stopped();
        let path = Path::new(ROOT).join(name);
        let file = disk.open(&path).or_else(|_| disk.create(&path)).unwrap();
        file.set_len(0).unwrap();
        file.write_all_at(&[b"nonsense"], 0).unwrap();
        // Startup needs the high watermarks only to report lost records.
        let stops = name != HIGH_WATERMARK;
        assert_eq!(store(&disk.after_crash(Crash::KeepAll)).is_err(), stops, "{name}");
        let (damage, notes) = find_all(&disk);
        assert!(if stops { damage } else { notes }.iter().any(|finding| finding.path == path), "{name}");
        repair(&disk, false).unwrap();
        assert_eq!(find_all(&disk), (vec![], vec![]), "{name}");
        assert_eq!(start(&disk), Some((at(3), at(34), whole())), "{name}");
    }
    let disk = stopped();
    for name in [RECOVERY_POINT, HIGH_WATERMARK, FIRST_DIRTY] {
        crate::files::checkpoint::write_offsets(&disk, &Path::new(ROOT).join(name), &[(tp(0), at(50))].into()).unwrap();
    }
    let (damage, notes) = find_all(&disk);
    assert_eq!((damage.len(), notes.len()), (2, 1), "they are after the log's end");
    repair(&disk, false).unwrap();
    assert_eq!(start(&disk), Some((at(3), at(34), whole())));
}

/// A directory that a node uses, or that no node has used, is not repaired. No node can start during a repair.
#[test]
fn a_repair_needs_an_unused_data_directory() {
    let disk = stopped();
    let node = store(&disk).unwrap();
    let refused = Repair::plan(Arc::new(disk.clone()), &directory(), false).unwrap_err();
    assert!(refused.to_string().contains("stop the node first"), "{refused}");
    drop(node);
    let repair = Repair::plan(Arc::new(disk.clone()), &directory(), false).unwrap();
    assert!(store(&disk).is_err());
    drop(repair);
    store(&disk).unwrap();
    let copied = Faulty::new();
    copied.create_dir_all(Path::new("/elsewhere/t-0")).unwrap();
    let file = copied.create(Path::new("/elsewhere/t-0/00000000000000000000.log")).unwrap();
    file.write_all_at(&[b"nonsense"], 0).unwrap();
    assert!(Repair::plan(Arc::new(copied.clone()), Path::new("/elsewhere/t-0"), false).is_err());
    assert!(copied.length(Path::new("/elsewhere/.lock")).is_err());
}
