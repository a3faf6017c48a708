//! Tests of logs whose active segment is closed between writes.

use super::*;

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";

fn store_with(disk: &Faulty, files: usize) -> Store {
    store(&(Arc::new(disk.clone()) as Arc<dyn Io>))
        .unwrap()
        .keeping_open(&Limits { partition_files: files, ..Limits::default() })
}

fn log_of(store: &Store, partition: u32, topic: u128) -> PartitionLog {
    let id = TopicPartition { partition: PartitionIndex::new(partition), ..tp() };
    store.open_log(&id, TopicId::new(Uuid::from_u128(topic)), &config(), Moment::default()).unwrap().0
}

fn append(log: &mut PartitionLog) -> Result<(), Error> {
    log.append(&[batch(log.log_end(), 1, 0)])?;
    log.keep_within_file_limit()
}

fn is_open(log: &PartitionLog) -> bool {
    log.reader().open_file_written_at().is_some()
}

#[test]
fn a_log_beyond_the_limit_is_synced_and_closed() {
    let disk = Faulty::new();
    let store = store_with(&disk, 1);
    let mut logs = [0, 1].map(|partition| log_of(&store, partition, 1));
    logs.iter_mut().try_for_each(append).unwrap();
    assert_eq!(logs.each_ref().map(|log| (is_open(log), log.synced_end().get())), [(true, 0), (false, 1)]);
    assert_eq!(read_all(&logs[1], logs[1].log_end(), 1 << 20), [(0, 0)]);

    logs[0].close_file().unwrap();
    append(&mut logs[1]).unwrap();
    assert_eq!(logs.each_ref().map(is_open), [false, true]);
    assert_eq!(read_all(&logs[1], logs[1].log_end(), 1 << 20), [(0, 0), (1, 1)]);

    let restarted = store_with(&disk.after_crash(Crash::LoseAll), 1);
    assert_eq!([0, 1].map(|partition| log_of(&restarted, partition, 1).log_end().get()), [1, 1]);
}

/// Closing the file would lose the records that the repair can still read from it.
#[test]
fn a_file_stays_open_after_a_failed_sync() {
    let disk = Faulty::new();
    let mut log = log_of(&store_with(&disk, 0), 0, 1);
    append(&mut log).unwrap();

    let failures = vec![Failure { on: Some(Operation::Sync), skip: 0, times: 1, kind: std::io::ErrorKind::Other }];
    disk.set_plan(FaultPlan { failures, ..FaultPlan::default() });
    assert!(matches!(append(&mut log), Err(Error::Poisoned { .. })) && is_open(&log));

    log.repair(Moment::default()).unwrap();
    append(&mut log).unwrap();
    assert!(!is_open(&log) && log.synced_end() == log.log_end());
}

/// An append at the old position would leave a hole in the file.
#[test]
fn a_file_that_has_shrunk_while_closed_is_not_appended_to() {
    let disk = Faulty::new();
    let mut log = log_of(&store_with(&disk, 0), 0, 1);
    append(&mut log).unwrap();
    disk.open(Path::new(SEGMENT)).unwrap().set_len(10).unwrap();

    assert!(matches!(append(&mut log), Err(Error::Poisoned { .. })));
    assert!(log.repair(Moment::default()).is_err_and(|error| error.is_damage()));
    assert_eq!(disk.length(Path::new(SEGMENT)).unwrap(), 10);
}

/// A reader that outlives its log keeps no file open, and gets no records of a new topic at the same path.
#[test]
fn a_late_reader_finds_the_log_closed() {
    for files in [0, 1] {
        let store = store_with(&Faulty::new(), files);
        let mut old = log_of(&store, 0, 1);
        append(&mut old).unwrap();
        let reader = old.reader();
        let end = old.close().unwrap();

        append(&mut log_of(&store, 0, 2)).unwrap();
        assert!(matches!(reader.read(Offset::ZERO, end, 1 << 20, ReadMode::Blocking), Err(Error::Closed)), "{files}");
    }
}
