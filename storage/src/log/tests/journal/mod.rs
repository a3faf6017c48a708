//! Tests of logs that use the journal, on a disk that fills up, fails or loses power.

use std::sync::mpsc;

use super::*;
use crate::{DiskPool, SyncObserver, WriteMode, inspect};

mod damage;

/// Files of four frames each.
const JOURNAL_BYTES: u64 = 64 << 10;

fn partition(n: usize) -> TopicPartition {
    TopicPartition { partition: PartitionIndex::new(u32::try_from(n).unwrap()), ..tp() }
}

fn path(name: &str) -> PathBuf {
    Path::new(ROOT).join(name)
}

fn open_store(disk: &Faulty) -> Result<Store, Error> {
    store(&(Arc::new(disk.clone()) as _))
}

fn open_log(store: &Store, n: usize) -> Result<PartitionLog, Error> {
    let (mut log, _) =
        store.open_log(&partition(n), TopicId::new(Uuid::nil()), &TopicConfig::default(), Moment::default())?;
    log.begin_epoch(LeaderEpoch::ZERO).map(|()| log)
}

/// A data directory with three logs.
struct Node {
    disk: Faulty,
    store: Store,
    logs: Vec<PartitionLog>,
}

impl Node {
    fn start(disk: &Faulty) -> Self {
        let store = open_store(disk).unwrap();
        let logs = (0..3).map(|n| open_log(&store, n).unwrap()).collect();
        store.note_logs(&[0, 1, 2].map(partition)).unwrap();
        store.maintain_journal(JOURNAL_BYTES).unwrap();
        Self { disk: disk.clone(), store, logs }
    }

    /// Appends one record to each log, and syncs the journal. Returns the number of logs that are durable then.
    fn append_all(&mut self) -> usize {
        self.logs.iter_mut().for_each(|log| log.append(&[batch(log.log_end(), 1, 0)]).unwrap());
        PartitionLog::sync_in_journal(&mut self.logs);
        self.logs.iter().filter(|log| log.synced_end() == log.log_end()).count()
    }

    /// Settles the open logs that are due, and frees files.
    fn maintain(&mut self) {
        for due in self.store.journal().due() {
            let log = self
                .logs
                .iter_mut()
                .find(|log| log.directory().ends_with(partition(due.partition.get() as usize).to_string()));
            log.into_iter().for_each(|log| log.sync().unwrap());
        }
        self.store.maintain_journal(JOURNAL_BYTES).unwrap();
    }

    fn fail_next(&self, on: Operation, times: u64, seed: u64) {
        let failures = vec![Failure { on: Some(on), skip: 0, times, kind: std::io::ErrorKind::Other }];
        self.disk.set_plan(FaultPlan { failures, seed, ..FaultPlan::default() });
    }
}

/// The number of records, all of which are checked.
fn records_of(log: &PartitionLog) -> u64 {
    let expected: Vec<_> = (0..log.log_end().get()).map(|n| (n, n)).collect();
    assert_eq!(read_all(log, log.log_end(), 1 << 20), expected);
    log.log_end().get()
}

fn records_after(disk: &Faulty, crash: Crash) -> Vec<u64> {
    Node::start(&disk.after_crash(crash)).logs.iter().map(records_of).collect()
}

/// A disk after a power cut, on which three records of each log are only in the journal, one in each frame.
fn after_power_cut() -> Faulty {
    let mut node = Node::start(&Faulty::new());
    assert_eq!([(); 3].map(|()| node.append_all()), [3; 3]);
    node.disk.after_crash(Crash::LoseAll)
}

/// One sync makes all logs durable, however often the files are reused.
#[test]
fn one_sync_serves_all_logs() {
    let mut node = Node::start(&Faulty::new());
    for round in 1..=60 {
        let syncs = node.disk.syncs();
        assert_eq!((node.append_all(), node.disk.syncs() - syncs), (3, 1));
        assert_eq!(records_after(&node.disk, Crash::LoseAll), [round; 3]);
        node.maintain();
    }
}

/// A group of 64 KiB is synced in its segment, and so is one after records that no sync has covered.
#[test]
fn large_groups_and_gaps_stay_out() {
    let mut node = Node::start(&Faulty::new());
    assert!(
        !node.logs[0].is_quick_append(1, Offset::ZERO.next(), LeaderEpoch::ZERO),
        "the first append may wait for a checkpoint"
    );
    node.append_all();

    let log = &mut node.logs[0];
    assert!(log.is_quick_append((64 << 10) - 1, log.log_end().next(), LeaderEpoch::ZERO));
    assert!(!log.is_quick_append(1, log.log_end().next(), LeaderEpoch::new(1)), "the new epoch needs a sync");
    for padding in [22_000, 0] {
        log.append(&[batch(log.log_end(), 3, padding)]).unwrap();
        assert!(!log.waits_for_journal());
    }
    log.sync().unwrap();
    assert_eq!(node.append_all(), 3);
}

/// Without maintenance the journal gets full, and accepts groups again after it.
#[test]
fn a_full_journal_refuses_groups() {
    let mut node = Node::start(&Faulty::new());
    for _ in 0..16 {
        assert_eq!(node.append_all(), 3);
        node.store.maintain_journal(JOURNAL_BYTES).unwrap();
    }
    assert_eq!(
        (node.append_all(), node.store.journal().status().is_accepting, node.store.journal().due().len()),
        (0, false, 3)
    );
    assert_eq!(records_after(&node.disk, Crash::LoseAll), [16; 3]);
    node.maintain();
    assert_eq!(node.append_all(), 3);
    assert_eq!(records_after(&node.disk, Crash::LoseAll), [18; 3]);
}

/// A power cut at any step of a replay loses nothing.
#[test]
fn a_crash_at_every_step_of_a_replay_loses_nothing() {
    let before = after_power_cut();
    let whole = before.after_crash(Crash::KeepAll);
    Node::start(&whole);
    for (step, seed) in (0..whole.steps()).flat_map(|step| (0..8).map(move |seed| (step, seed))) {
        let disk = before.after_crash(Crash::KeepAll);
        disk.set_plan(FaultPlan { cut_at: Some(step), ..FaultPlan::default() });
        let _ = open_store(&disk).and_then(|store| store.maintain_journal(JOURNAL_BYTES));
        assert_eq!(records_after(&disk, Crash::Random(seed)), [3; 3], "step {step}, seed {seed}");
    }
}

/// A process may be killed during startup after emptying the journal, but before that change is durable. A truncation
/// after the next startup must still not be undone.
#[test]
fn an_emptied_journal_stays_empty() {
    let before = after_power_cut();
    let whole = before.after_crash(Crash::KeepAll);
    open_store(&whole).unwrap();
    for step in 0..whole.steps() {
        let disk = before.after_crash(Crash::KeepAll);
        disk.set_plan(FaultPlan { cut_at: Some(step), ..FaultPlan::default() });
        let _ = open_store(&disk);
        let disk = disk.after_crash(Crash::Kill);
        open_log(&open_store(&disk).unwrap(), 0).unwrap().truncate_to(Offset::ZERO).unwrap();
        assert_eq!(records_after(&disk, Crash::LoseAll), [0, 3, 3], "step {step}");
    }
}

/// If a sync of the journal fails, the pool syncs the segments: no append fails, and none is lost. The journal opens
/// again later.
#[test]
fn a_failed_sync_of_the_journal_fails_no_append() {
    for seed in 1..20 {
        let mut node = Node::start(&Faulty::new());
        node.append_all();
        node.fail_next(Operation::Sync, 1, seed);
        let pool = DiskPool::new(2, ()).unwrap();
        let (sender, returned) = mpsc::channel();
        for log in node.logs.drain(..) {
            let write = |log: &mut PartitionLog| log.append(&[batch(log.log_end(), 1, 0)]);
            let sender = sender.clone();
            pool.write_and_sync(Box::new(log), WriteMode::Quick, write, move |log, written, synced| {
                sender.send((log, written.and(synced))).unwrap()
            });
        }
        node.logs = returned.iter().take(3).map(|(log, result)| result.map(|()| *log).unwrap()).collect();
        assert_eq!(records_after(&node.disk, Crash::LoseAll), [2; 3]);
        assert!(!node.store.journal().status().is_accepting && node.store.maintain_journal(JOURNAL_BYTES).is_err());
        node.maintain();
        assert_eq!(node.append_all(), 3);
        assert_eq!(records_after(&node.disk, Crash::LoseAll), [3; 3]);
    }
}

/// A transaction writes to several partitions at once.
#[test]
fn appends_that_arrive_during_a_write_share_its_sync() {
    struct Syncs(mpsc::Sender<()>);
    impl SyncObserver for Syncs {
        fn synced(&self, _: std::time::Duration) {
            self.0.send(()).unwrap();
        }
    }

    let mut node = Node::start(&Faulty::new());
    node.append_all();
    let (synced, syncs) = mpsc::channel();
    let pool = DiskPool::new(1, Syncs(synced)).unwrap();
    let append = |log: &mut PartitionLog| log.append(&[batch(log.log_end(), 1, 0)]).unwrap();

    let barrier = Arc::new(std::sync::Barrier::new(2));
    let in_write = Arc::clone(&barrier);
    let first = move |log: &mut PartitionLog| {
        append(log);
        in_write.wait();
        in_write.wait();
    };
    pool.write_and_sync(Box::new(node.logs.remove(0)), WriteMode::Quick, first, |_, (), _| ());
    barrier.wait();
    for log in node.logs.drain(..) {
        pool.write_and_sync(Box::new(log), WriteMode::Quick, append, |_, (), _| ());
    }
    barrier.wait();

    drop(pool);
    assert_eq!(syncs.iter().count(), 1);
    assert_eq!(records_after(&node.disk, Crash::LoseAll), [2; 3]);
}

/// If the later sync of a segment fails and the system drops its pages, the repair takes the acknowledged records from
/// the journal.
#[test]
fn a_failed_sync_of_a_segment_loses_no_acknowledged_record() {
    let mut dropped = 0;
    for seed in 1..40 {
        let mut node = Node::start(&Faulty::new());
        node.append_all();
        node.fail_next(Operation::Sync, 1, seed);
        assert!(node.logs[0].sync().is_err());
        dropped += usize::from(node.disk.length(&path("t-0/00000000000000000000.log")).unwrap() == 0);
        assert_eq!(records_after(&node.disk, Crash::Kill), [1; 3]);
        node.logs[0].repair(Moment::default()).unwrap();
        assert_eq!((records_of(&node.logs[0]), node.append_all()), (1, 3));
        assert_eq!(records_after(&node.disk, Crash::LoseAll), [2; 3]);
    }
    assert!(dropped > 0);
}

/// Records that a full disk has rejected are not in the journal, so no crash brings them back. Those that fit need no
/// more space.
#[test]
fn refused_records_do_not_come_back() {
    let bytes = batch(Offset::ZERO, 1, 0).len() as u64;
    for room in 0..=3 * bytes {
        let mut node = Node::start(&Faulty::new());
        node.disk.set_plan(FaultPlan { capacity: Some(node.disk.used() + room), ..FaultPlan::default() });
        let taken: Vec<_> =
            node.logs.iter_mut().map(|log| u64::from(log.append(&[batch(Offset::ZERO, 1, 0)]).is_ok())).collect();
        PartitionLog::sync_in_journal(&mut node.logs);
        assert_eq!(taken.iter().sum::<u64>(), room / bytes);
        [Crash::LoseAll, Crash::KeepAll]
            .into_iter()
            .for_each(|crash| assert_eq!(records_after(&node.disk, crash), taken));
    }
}

/// A node that starts on a full disk serves its logs, and keeps the journal until it can be emptied.
#[test]
fn a_full_disk_does_not_stop_a_start() {
    let mut node = Node::start(&Faulty::new());
    node.append_all();
    let disk = node.disk.after_crash(Crash::Kill);
    disk.set_plan(FaultPlan { capacity: Some(disk.used()), ..FaultPlan::default() });
    let store = open_store(&disk).unwrap();
    assert_eq!(records_of(&open_log(&store, 0).unwrap()), 1);
    assert!(store.maintain_journal(JOURNAL_BYTES).is_err());
    disk.set_plan(FaultPlan::default());
    store.maintain_journal(JOURNAL_BYTES).unwrap();
    assert!(store.journal().status().is_accepting);
}

/// After a clean shutdown the segments are complete without the journal, and a journal size of 0 removes its files.
#[test]
fn a_clean_stop_needs_no_journal() {
    let disk = Faulty::new();
    let mut node = Node::start(&disk);
    assert_eq!(node.append_all(), 3);
    node.logs.drain(..).try_for_each(|log| log.close().map(drop)).unwrap();
    node.store.note_clean_stop(1).unwrap();
    let copy = disk.after_crash(Crash::LoseAll);
    let off = disk.after_crash(Crash::LoseAll);
    copy.remove_dir_all(&path("journal")).unwrap();
    assert_eq!(records_after(&copy, Crash::KeepAll), [1; 3]);
    open_store(&off).unwrap().maintain_journal(0).unwrap();
    assert_eq!(
        off.list(&path("journal")).unwrap().iter().map(|entry| entry.name.as_str()).collect::<Vec<_>>(),
        ["checkpoint"]
    );
}

/// The journal reports the shortest compaction deadline of its records, and announces each change of it. A log with a
/// very short deadline stays out of the journal.
#[test]
fn the_journal_knows_the_deadline_of_its_records() {
    let mut node = Node::start(&Faulty::new());
    let (wake, woken) = mpsc::channel();
    node.store.journal().on_work(move || _ = wake.send(()));
    let minutes = |minutes| Some(Duration::from_mins(minutes));
    for (configured, journaled, reported) in [
        (None, 3, None),
        (minutes(9), 2, None),
        (minutes(60), 3, minutes(60)),
        (minutes(10), 3, minutes(10)),
        (None, 3, minutes(10)),
    ] {
        node.logs[1]
            .set_config(LogConfig { compaction_deadline: configured, ..LogConfig::from(&TopicConfig::default()) });
        let before = node.store.journal().deadline();
        woken.try_iter().for_each(drop);
        assert_eq!((node.append_all(), node.store.journal().deadline()), (journaled, reported), "{configured:?}");
        assert!(reported == before || woken.try_recv().is_ok(), "{configured:?}");

        node.logs[1].sync().unwrap();
        node.maintain();
    }

    node.store.journal().close();
    node.maintain();
    assert_eq!((node.append_all(), node.store.journal().deadline()), (3, None));
}

/// No file of the journal keeps a record after the journal was closed, or after any kind of restart.
#[test]
fn a_reopened_journal_has_no_old_records() {
    let has_records = |disk: &Faulty| {
        let read = |file| crate::io::read_small(disk, &path(&format!("journal/{file}"))).unwrap();
        (0..4).filter_map(read).flatten().any(|byte| byte != 0)
    };
    let mut node = Node::start(&Faulty::new());
    for _ in 0..10 {
        assert_eq!(node.append_all(), 3);
        node.maintain();
    }
    let mut disks = vec![node.disk.after_crash(Crash::Kill), node.disk.after_crash(Crash::LoseAll)];

    node.store.journal().close();
    node.store.maintain_journal(JOURNAL_BYTES).unwrap();
    assert!(has_records(&node.disk), "the journal has the only synced copy of some records");
    node.maintain();
    assert!(node.store.journal().status().is_accepting && !has_records(&node.disk.after_crash(Crash::LoseAll)));
    assert_eq!(records_after(&node.disk, Crash::LoseAll), [10; 3]);

    node.append_all();
    node.logs.drain(..).try_for_each(|log| log.close().map(drop)).unwrap();
    node.store.note_clean_stop(1).unwrap();
    disks.push(node.disk.after_crash(Crash::LoseAll));
    for disk in disks {
        assert!(has_records(&disk));
        assert!(!has_records(&Node::start(&disk).disk.after_crash(Crash::LoseAll)));
    }
}

/// After a power cut `log verify` names the records that only the journal has, `log dump` lists them, and a repair
/// writes them.
#[test]
fn the_tools_know_the_journal() {
    let disk = after_power_cut();
    let notes = || {
        let report = inspect::verify_all(&disk, Path::new(ROOT), &mut |_| false).unwrap();
        assert!(
            report.root.findings.is_empty()
                && report.partitions.iter().all(|checked| checked.summary.findings.is_empty())
        );
        report
            .partitions
            .into_iter()
            .flat_map(|checked| checked.summary.notes)
            .map(|note| note.reason)
            .collect::<Vec<_>>()
    };
    assert!(
        notes().len() == 3
            && notes().iter().all(|note| note.starts_with("records below offset 3 are only in the journal"))
    );
    let mut groups = 0;
    let damage = inspect::show(&disk, &path("journal"), &mut |_| {
        groups += 1;
        Ok::<_, ()>(())
    });
    assert_eq!((damage.unwrap(), groups), (Ok(None), 9));
    assert_eq!(damage::repair(&disk), ["replay-journal", "empty-journal"]);
    assert_eq!((notes(), damage::repair(&disk)), (Vec::new(), Vec::new()));
    assert_eq!(records_after(&disk, Crash::LoseAll), [3; 3]);
}
