//! Tests of preallocation: the zeros written after the batches of a segment that is synced without the journal.

use super::*;

/// If small writes are synced one by one, the file is prepared with zeros, at most as many as it has bytes, and never
/// beyond the segment size. After a roll, a close or a restart the file ends with its last batch.
#[test]
fn prepared_zeros_are_cut() {
    for (begin, end, prepared, segment_bytes, to) in [
        (0, 100, 0, 1 << 30, 100),
        (100, 200, 0, 1 << 30, 300),
        (200, 250, 300, 1 << 30, 250),
        (200, 301, 300, 1 << 30, 501),
        (1 << 20, (1 << 20) + 9, 0, 1 << 30, (1 << 20) + 9 + (256 << 10)),
        (1 << 20, (1 << 20) + (128 << 10) + 1, 0, 1 << 30, (1 << 20) + (128 << 10) + 1),
        (500, 550, 0, 600, 600),
        (500, 700, 0, 600, 700),
    ] {
        assert_eq!(crate::segment::prepare_to(begin, end, prepared, segment_bytes), to, "{begin} to {end}");
    }
    let disk = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let (mut log, _) = open_as(&io, &synced()).unwrap();
    let length = |base| disk.open(&segment_path(base)).unwrap().len().unwrap();
    let mut ahead = 0;
    while log.shared.segments.load().len() < 3 {
        log.append(&[batch(log.log_end(), 1, 30)]).unwrap();
        log.sync().unwrap();
        let segments = log.shared.segments.load();
        let (active, sealed) = segments.split_last().unwrap();
        ahead += u64::from(length(active.base.get()) > active.bytes());
        assert!(length(active.base.get()) <= 600);
        assert!(sealed.iter().all(|segment| length(segment.base.get()) == segment.bytes()), "what is rolled is cut");
    }
    assert!(ahead > 2, "{ahead}");
    let base = log.shared.segments.load()[2].base.get();
    let bytes = log.reader().size_bytes();
    let end = log.log_end();
    log.append(&[batch(end, 1, 30)]).unwrap();
    log.sync().unwrap();
    drop(log);
    let disk = disk.after_crash(Crash::Kill);
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let length = || disk.open(&segment_path(base)).unwrap().len().unwrap();
    assert!(length() > 196, "two batches of 98 bytes, and room");
    assert_eq!(crate::inspect::verify(io.as_ref(), &Path::new(ROOT).join("t-0")).unwrap().findings, []);
    let (mut log, report) = open_as(&io, &synced()).unwrap();
    assert_eq!(
        (report.cut_bytes, log.log_end(), log.reader().size_bytes(), length()),
        (0, end.next(), bytes + 98, 196)
    );
    log.append(&[batch(log.log_end(), 1, 30)]).unwrap();
    assert!(length() > 294);
    log.close().unwrap();
    assert_eq!(length(), 294);
}

/// Batches are written without preallocated zeros if only the batches fit the disk.
#[test]
fn a_nearly_full_disk_is_not_prepared() {
    let disk = Faulty::new();
    let (mut log, _) = open_fsync(&disk).unwrap();
    log.append(&[batch(Offset::ZERO, 1, 3_000)]).unwrap();
    log.sync().unwrap();
    let next = batch(log.log_end(), 1, 1_000);
    disk.set_plan(FaultPlan { capacity: Some(disk.used() + next.len() as u64 + 10), ..FaultPlan::default() });
    log.append(&[next]).unwrap();
    log.sync().unwrap();
    assert!(log.append(&[batch(log.log_end(), 1, 1_000)]).is_err());
    disk.set_plan(FaultPlan::default());
    log.append(&[batch(log.log_end(), 1, 1_000)]).unwrap();
    log.sync().unwrap();
    assert_prefix(&log, log.log_end(), log.log_end());
}
