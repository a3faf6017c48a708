//! Tests of the state of a log after a crash during a trim or retention.

use tidegate_types::test_volume;

use super::*;

/// An operation on a log.
#[derive(Debug, Clone, Copy)]
enum Act {
    Write(Step),
    /// Trims the log to `thousandths` of its end. The files are removed at once, or by the next startup.
    Trim {
        thousandths: u64,
        remove: bool,
    },
    /// Applies retention. The log end offset serves as the time, so a record's age is the number of records after it.
    Expire {
        ms: Option<i64>,
        bytes: Option<u64>,
        remove: bool,
    },
}

/// The result of a history.
#[derive(Debug)]
struct Played {
    /// The end of the acknowledged records.
    end: Offset,
    /// The end of all records that were written.
    tried_end: Offset,
    /// The log start of the last acknowledged trim.
    start: Offset,
    /// The log start of the last trim that has begun.
    tried_start: Offset,
}

fn play_trims(io: &Arc<dyn Io>, history: &[Act]) -> Played {
    let mut played =
        Played { end: Offset::ZERO, tried_end: Offset::ZERO, start: Offset::ZERO, tried_start: Offset::ZERO };
    let Ok((mut log, _)) = open(io) else { return played };
    for act in history {
        let done = match *act {
            Act::Write(Step::Append { batches, records, padding }) => {
                let base = log.log_end();
                let group: Vec<_> =
                    (0..batches).map(|i| batch(base.checked_add(i * records).unwrap(), records, padding)).collect();
                played.tried_end = base.checked_add(batches * records).unwrap();
                log.advance_producers(moment(base.get()), i64::MAX);
                log.append(&group)
            }
            Act::Write(Step::Sync) => log.sync(),
            Act::Trim { thousandths, remove } => {
                let to = offset(log.log_end().get() * thousandths / 1000);
                played.tried_start = to.max(played.start);
                log.trim_to(to).and_then(|trimmed| {
                    played.start = played.tried_start;
                    assert_eq!(log.log_start(), played.start);
                    if remove { trimmed.remove() } else { Ok(()) }
                })
            }
            Act::Expire { ms, bytes, remove } => {
                let policy = RetentionPolicy { ms, bytes, hold: None };
                let now = moment(log.log_end().get());
                let expired = log.shared.expired(log.log_end(), log.log_end(), &policy, now.wall);
                played.tried_start = expired.map_or(played.start, |expired| expired.start);
                log.expire(log.log_end(), &policy, now).and_then(|done| {
                    played.start = played.tried_start;
                    assert_eq!((log.log_start(), done.as_ref().map(|(expired, _)| *expired)), (played.start, expired));
                    match done {
                        Some((_, trimmed)) if remove => trimmed.remove(),
                        _ => Ok(()),
                    }
                })
            }
        };
        if done.is_err() {
            break;
        }
    }
    played.end = log.synced_end();
    played
}

/// Checks a log after a crash: it starts at one of the two possible offsets, has all acknowledged records from there
/// on, and no files before its first segment.
fn assert_found(io: &Arc<dyn Io>, log: &PartitionLog, played: &Played, why: &str) {
    let start = log.log_start();
    let end = log.log_end();
    assert!(start == played.start || start == played.tried_start, "{why}: starts at {start}, not as in {played:?}");
    assert!(end >= played.end && end <= played.tried_end && start <= end, "{why}: ends at {end}, not as in {played:?}");
    assert_kept(log);
    let first = first_segment(log);
    assert!(first <= start.get() && bases_on_disk(io.as_ref()).iter().all(|base| *base >= first), "{why}: leftovers");
    assert!(
        log.shared.segments.load().get(1).is_none_or(|second| second.base > start),
        "{why}: a whole segment lies before {start}"
    );
}

/// Plays a history, cuts the power at step `cut`, restarts with what `crash` leaves, writes again, and restarts once
/// more.
fn trim_crash_at(history: &[Act], cut: u64, crash: Crash) {
    let why = format!("cut at {cut}, {crash:?}");
    let disk = Faulty::new();
    disk.set_plan(FaultPlan { cut_at: Some(cut), ..FaultPlan::default() });
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let played = play_trims(&io, history);
    let disk = disk.after_crash(crash);
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let (mut log, report) = open(&io).unwrap_or_else(|error| panic!("{why}: {error}"));
    assert_eq!((report.log_start, report.log_end), (log.log_start(), log.log_end()));
    assert_found(&io, &log, &played, &why);
    let shown = log.log_start();
    let next = log.log_end();
    log.append(&[batch(next, 2, 10)]).unwrap();
    log.sync().unwrap();
    drop(log);
    let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
    let (log, report) = open(&io).unwrap_or_else(|error| panic!("{why}, then all lost: {error}"));
    assert_eq!(
        (log.log_start(), log.log_end(), report.cut_bytes),
        (shown, next.checked_add(2).unwrap(), 0),
        "{why}: what was shown stays"
    );
    assert_kept(&log);
}

/// Groups of batches, syncs, rolls, and trims of each kind: within a batch, at the end of a segment, of unsynced
/// records, of all records, and twice to the same offset.
fn scripted_trims() -> Vec<Act> {
    let append = |batches, records, padding| Act::Write(Step::Append { batches, records, padding });
    let sync = Act::Write(Step::Sync);
    let trim = |thousandths, remove| Act::Trim { thousandths, remove };
    vec![
        append(1, 3, 50),
        append(2, 2, 100),
        sync,
        trim(200, true),
        append(3, 2, 100),
        append(2, 2, 119),
        trim(600, true),
        append(1, 4, 90),
        sync,
        trim(700, false),
        append(2, 3, 80),
        trim(1000, true),
        trim(1000, true),
        append(2, 2, 100),
        sync,
        trim(950, true),
    ]
}

/// After a power cut at any write, sync, rename or removal, the log starts where the last acknowledged trim or the
/// interrupted one has set it, and has all acknowledged records from there on.
#[test]
fn a_crash_at_every_step_of_a_trim_leaves_the_old_start_or_the_new_one() {
    let whole = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(whole.clone());
    let played = play_trims(&io, &scripted_trims());
    assert_eq!((played.start, played.end), (offset(29), offset(31)));
    let crashes =
        [Crash::LoseAll, Crash::KeepAll, Crash::Kill].into_iter().chain((0..test_volume(4, 20)).map(Crash::Random));
    for crash in crashes {
        for cut in 0..=whole.steps() {
            trim_crash_at(&scripted_trims(), cut, crash);
        }
    }
}

/// Retention by size, by age, of all records (then the log rolls first) and of unsynced records, with trims in between.
/// Some files are left to the next startup.
fn scripted_retention() -> Vec<Act> {
    let append = |batches, records, padding| Act::Write(Step::Append { batches, records, padding });
    let sync = Act::Write(Step::Sync);
    let expire = |ms, bytes, remove| Act::Expire { ms, bytes, remove };
    vec![
        append(1, 3, 50),
        append(3, 2, 100),
        append(2, 2, 119),
        sync,
        expire(None, Some(900), true),
        append(2, 4, 90),
        expire(Some(9), None, false),
        append(3, 2, 100),
        expire(Some(0), None, true),
        append(2, 2, 119),
        Act::Trim { thousandths: 1000, remove: false },
        append(2, 2, 119),
        sync,
        expire(None, None, true),
        append(1, 2, 10),
        expire(Some(0), Some(0), true),
        append(1, 1, 10),
        sync,
    ]
}

/// After a power cut during retention, which may roll the log first, the log starts at the old start or at the new one.
#[test]
fn a_crash_at_every_step_of_retention_leaves_the_old_start_or_the_new_one() {
    let whole = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(whole.clone());
    let played = play_trims(&io, &scripted_retention());
    assert_eq!((played.start.get() + 1, played.end), (played.end.get(), played.tried_end));
    let crashes =
        [Crash::LoseAll, Crash::KeepAll, Crash::Kill].into_iter().chain((0..test_volume(4, 20)).map(Crash::Random));
    for crash in crashes {
        for cut in 0..=whole.steps() {
            trim_crash_at(&scripted_retention(), cut, crash);
        }
    }
}
