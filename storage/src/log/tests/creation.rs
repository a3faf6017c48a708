//! Tests of creating many logs together.

use super::*;
use crate::NewLog;

const TOPIC: TopicId = TopicId::new(Uuid::from_u128(9));
const EPOCH: LeaderEpoch = LeaderEpoch::new(4);

fn store_on(disk: &Faulty) -> Store {
    store(&(Arc::new(disk.clone()) as Arc<dyn Io>)).unwrap()
}

/// This node leads the first and the last of three partitions.
fn new_logs() -> Vec<NewLog> {
    let new = |index| NewLog {
        id: TopicPartition { partition: PartitionIndex::new(index), ..tp() },
        epoch: (index != 1).then_some(EPOCH),
    };
    (0..3).map(new).collect()
}

fn create(store: &Store) -> Result<Vec<PartitionLog>, Error> {
    let created = store.create_logs(TOPIC, new_logs(), &TopicConfig::default(), Moment::default())?;
    Ok(created.into_values().map(|(log, _)| log).collect())
}

fn open_each(store: &Store) -> Vec<(PartitionLog, RecoveryReport)> {
    let open = |new: &NewLog| store.open_log(&new.id, TOPIC, &TopicConfig::default(), Moment::default()).unwrap();
    new_logs().iter().map(open).collect()
}

/// A power cut directly after the creation loses no file.
#[test]
fn created_logs_are_durable() {
    let disk = Faulty::new();
    let store = store_on(&disk);
    let syncs = disk.syncs();
    let logs = create(&store).unwrap();
    assert_eq!(disk.syncs(), syncs, "no file has a sync of its own");
    assert_eq!(Vec::from_iter(logs.iter().map(PartitionLog::last_epoch)), [Some(EPOCH), None, Some(EPOCH)]);
    store.note_logs(&Vec::from_iter(new_logs().into_iter().map(|new| new.id))).unwrap();

    for ((log, report), new) in open_each(&store_on(&disk.after_crash(Crash::LoseAll))).iter().zip(new_logs()) {
        assert_eq!(report.lost_records, 0);
        assert_eq!(log.last_epoch(), new.epoch);
    }
}

/// After a power cut or an error at any step, each log opens, and keeps a record.
#[test]
fn an_interrupted_creation_is_completed() {
    let check = |disk: &Faulty, store: &Store| {
        for (mut log, report) in open_each(store) {
            assert_eq!(report.lost_records, 0);
            log.begin_epoch(EPOCH).unwrap();
            log.append(&[batch_by(EPOCH, Offset::ZERO, 1, 0)]).unwrap();
            log.sync().unwrap();
        }
        for (log, _) in open_each(&store_on(&disk.after_crash(Crash::LoseAll))) {
            assert_eq!(log.log_end().get(), 1);
        }
    };

    for step in 0.. {
        let disk = Faulty::new();
        let store = store_on(&disk);
        let failure = Some((disk.steps() + step, std::io::ErrorKind::Other));
        disk.set_plan(FaultPlan { fail_at: failure, ..FaultPlan::default() });
        if create(&store).is_ok() {
            assert!(step > 20, "only {step} steps");
            break;
        }
        check(&disk, &store);

        let disk = Faulty::new();
        let store = store_on(&disk);
        disk.set_plan(FaultPlan { cut_at: Some(disk.steps() + step), ..FaultPlan::default() });
        create(&store).unwrap_err();
        for crash in (0..20).map(Crash::Random).chain([Crash::LoseAll, Crash::Kill]) {
            let disk = disk.after_crash(crash);
            check(&disk, &store_on(&disk));
        }
    }
}

/// A log that has a directory, or that has lost it, is not replaced by an empty one.
#[test]
fn known_logs_are_left_out() {
    let disk = Faulty::new();
    let store = store_on(&disk);
    let [with_directory, lost, new] = new_logs().try_into().unwrap();
    store.open_log(&with_directory.id, TOPIC, &TopicConfig::default(), Moment::default()).unwrap();
    store.note_logs(&[lost.id]).unwrap();

    let created = create(&store).unwrap();
    assert_eq!(Vec::from_iter(created.iter().map(PartitionLog::directory)), [Path::new(ROOT).join(new.id.to_string())]);
}

/// An operator may keep a partition on another disk.
#[test]
fn a_linked_directory_is_left_out() {
    let data = tempfile::tempdir().unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    let store = Store::open(Arc::new(RealIo), data.path(), NodeId::new(1), Uuid::nil()).unwrap();
    let linked = new_logs().remove(0);
    std::os::unix::fs::symlink(elsewhere.path(), data.path().join(linked.id.to_string())).unwrap();

    assert!(store.create_logs(TOPIC, vec![linked], &TopicConfig::default(), Moment::default()).unwrap().is_empty());
}
