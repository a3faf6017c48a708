//! Tests of the cases in which compaction leaves a log unchanged, or recovery rejects a log.

use super::*;

/// After a trim within a batch, compaction handles the rest of the batch like the following ones.
#[test]
fn a_log_is_compacted_after_a_trim_within_a_batch() {
    let io: Arc<dyn Io> = Arc::new(Faulty::new());
    let mut model = Model { retention_ms: LONG, ..Model::default() };
    let mut log = open(&io).unwrap();
    for records in [9, 2, 20] {
        log.append(&[model.batch(&vec![(1, true); records], Codec::None)]).unwrap();
    }
    log.trim_to(offset(8)).unwrap().remove().unwrap();
    let CompactionResult::Done(report) = run(&mut log, 10_000, LONG, 1 << 20).unwrap() else { panic!() };
    assert_eq!(report.first_dirty, log.compactor().active_base());
    assert_whole(&log, &model, 10_000);
}

/// Damaged segments are not compacted: the run ends with their path, and the log does not change.
#[test]
fn damage_ends_a_run() {
    let disk = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let mut model = Model { retention_ms: LONG, ..Model::default() };
    let mut log = filled(&io, &mut model, 30, 4);
    let segments = log.compactor().segments();
    disk.flip_bit(&directory().join("00000000000000000000.log"), 300, 1).unwrap();
    let error = run(&mut log, 10_000, LONG, 1 << 20).unwrap_err();
    assert!(
        matches!(&error, Error::Corrupt { path, position, .. } if path.ends_with("00000000000000000000.log") && *position > 0),
        "{error}"
    );
    assert_eq!(log.compactor().segments(), segments);
}

/// A trim during a run cancels it, and the log stays intact. A cancelled run leaves no files.
#[test]
fn a_trim_cancels_a_run() {
    let disk = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let mut model = Model { retention_ms: LONG, ..Model::default() };
    let mut log = filled(&io, &mut model, 60, 4);
    let mut installed = 0;
    let whole = round(log.log_end(), 10_000, LONG, 1 << 20);
    let outcome = log.compactor().round(&whole, &mut |compacted| {
        if installed == 2 {
            log.trim_to(offset(30)).unwrap().remove().unwrap();
        }
        installed += 1;
        let Some(replaced) = log.install(compacted)? else { return Ok(false) };
        replaced.finish().map(|()| true)
    });
    assert_eq!((outcome.unwrap(), installed), (CompactionResult::Cancelled, 3));
    assert_whole(&log, &model, 10_000);
    let stopped = round(log.log_end(), 10_000, LONG, 1 << 20);
    stopped.stop.store(true, std::sync::atomic::Ordering::Relaxed);
    assert_eq!(compact(&mut log, &stopped).unwrap(), CompactionResult::Cancelled);
    assert_verified(io.as_ref());
    let names: Vec<_> = io.list(&directory()).unwrap().into_iter().map(|entry| entry.name).collect();
    assert!(names.iter().all(|name| !name.ends_with("cleaned") && !name.ends_with("swap")), "{names:?}");
    let CompactionResult::Done(report) = run(&mut log, 10_000, LONG, 1 << 20).unwrap() else { panic!() };
    assert_clean(&log, report.first_dirty);
}

/// A log that was never compacted is rejected if offsets are missing. A compacted one is rejected if they are missing
/// between segments or in the active one.
#[test]
fn missing_offsets_are_compaction_or_damage() {
    let disk = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let mut model = Model { retention_ms: LONG, ..Model::default() };
    let mut log = filled(&io, &mut model, 30, 4);
    run(&mut log, 10_000, LONG, 1 << 20).unwrap();
    let active = log.compactor().active_base();
    let bases = log.compactor().bases();
    drop(log);
    let whole = disk.after_crash(Crash::KeepAll);
    open(&(Arc::new(whole.clone()) as Arc<dyn Io>)).unwrap();
    assert_verified(&whole);

    let unnoted = whole.after_crash(Crash::KeepAll);
    unnoted.remove_file(&Path::new(ROOT).join("cleaner-offset-checkpoint")).unwrap();
    // With the manifest, recovery would not read the segments.
    unnoted.remove_file(&directory().join("segment-checkpoint")).unwrap();
    let lacking = whole.after_crash(Crash::KeepAll);
    lacking.remove_file(&directory().join(crate::files::segment_files::file_name(bases[1], "log"))).unwrap();
    let cut = whole.after_crash(Crash::KeepAll);
    let path = directory().join(crate::files::segment_files::file_name(active, "log"));
    let file = cut.open(&path).unwrap();
    let bytes = file.len().unwrap();
    let mut all = vec![0; usize::try_from(bytes).unwrap()];
    crate::io::read_exact_at(file.as_ref(), &mut all, 0).unwrap();
    let first = StoredBatches::new(all.clone().into()).next().unwrap().unwrap().bytes().len();
    assert!(bytes > first as u64, "two batches");
    file.write_all_at(&[&all[first..]], 0).unwrap();
    file.set_len(bytes - first as u64).unwrap();
    for (what, disk) in [("the note", unnoted), ("a segment", lacking), ("a batch of the active segment", cut)] {
        let verified = inspect::verify(&disk, &directory()).unwrap();
        // The check reports a torn tail as a note.
        let is_cut = verified.notes.iter().any(|note| note.kind == inspect::Kind::TornTail);
        assert!(
            !verified.findings.is_empty() || is_cut && what == "a batch of the active segment",
            "{what}: {verified:?}"
        );
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        let opened = open(&io);
        match what {
            // These records are above the recovery point, so this may be a torn write that recovery truncates.
            "a batch of the active segment" => {
                assert!(opened.is_err() || opened.unwrap().log_end() == active, "{what}")
            }
            _ => assert!(matches!(opened, Err(Error::Corrupt { .. })), "{what}"),
        }
    }
}
