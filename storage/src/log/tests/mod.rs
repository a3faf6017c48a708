//! Tests of a single log on a simulated disk.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use tidegate_types::batch::StoredBatches;
use tidegate_types::topic_config::Durability;
use tidegate_types::{
    BatchBuilder, Encoding, ErrorCode, LeaderEpoch, Limits, NodeId, PartitionIndex, RecordSetBuilder, Timestamp,
    TopicConfig, TopicId, TopicName, TopicPartition, test_volume,
};
use uuid::Uuid;

use super::*;
use crate::io::{Crash, Failure, FaultPlan, Faulty, Io, Operation, RealIo};
use crate::reader::{ReadMode, ReadResult};
use crate::{RecoveryReport, Store};

mod arrivals;
mod creation;
mod detached;
mod journal;
mod located;
mod open_files;
mod prepared;
mod producers;
mod repair;
mod replicate;
mod retention;
mod starts;
mod times;
mod transactions;
mod trim;

static LIMITS: LazyLock<Limits> = LazyLock::new(Limits::default);
const ROOT: &str = "/data";

/// A batch whose values are the offsets of the records, padded with zeros to `padding` digits.
fn batch(base: Offset, records: u64, padding: usize) -> SequencedBatch {
    batch_by(LeaderEpoch::ZERO, base, records, padding)
}

fn batch_by(epoch: LeaderEpoch, base: Offset, records: u64, padding: usize) -> SequencedBatch {
    let mut set = RecordSetBuilder::with_capacity(&LIMITS, 0, 0);
    for i in 0..records {
        let value = format!("{:0padding$}", base.get() + i);
        let timestamp = Timestamp::from_millis(i64::try_from(base.get() + i).unwrap());
        set.push(timestamp, Encoding::Text, None, Some(value.as_bytes()), [].into_iter()).unwrap();
    }
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set.finish());
    builder.finish().sequence(base, epoch).unwrap()
}

fn tp() -> TopicPartition {
    TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(0) }
}

fn store(io: &Arc<dyn Io>) -> Result<Store, Error> {
    Store::open(Arc::clone(io), Path::new(ROOT), NodeId::new(1), Uuid::nil())
}

/// A topic with small segments and a dense index, so that short histories reach all limits. It may write several times
/// between two syncs.
fn config() -> TopicConfig {
    TopicConfig {
        durability: Durability::Replicated,
        segment_bytes: 600,
        index_interval_bytes: 100,
        ..TopicConfig::default()
    }
}

/// The same for a topic that syncs each write before the next. Its files are prepared with zeros.
fn synced() -> TopicConfig {
    TopicConfig { durability: Durability::Fsync, ..config() }
}

fn open(io: &Arc<dyn Io>) -> Result<(PartitionLog, RecoveryReport), Error> {
    open_as(io, &config())
}

fn open_as(io: &Arc<dyn Io>, config: &TopicConfig) -> Result<(PartitionLog, RecoveryReport), Error> {
    open_at(io, config, Moment::default())
}

fn open_at(io: &Arc<dyn Io>, config: &TopicConfig, now: Moment) -> Result<(PartitionLog, RecoveryReport), Error> {
    store(io)?.open_log(&tp(), TopicId::new(Uuid::nil()), config, now)
}

fn values(bytes: Bytes) -> Vec<(u64, u64)> {
    let mut values = Vec::new();
    for batch in StoredBatches::new(bytes) {
        let batch = batch.unwrap();
        batch.verify().unwrap();
        for record in &batch.records().unwrap() {
            let record = record.unwrap();
            values.push((record.offset.get(), std::str::from_utf8(record.value.unwrap()).unwrap().parse().unwrap()));
        }
    }
    values
}

/// Reads all records below `upper`, at most `max_bytes` at a time.
fn read_all(log: &PartitionLog, upper: Offset, max_bytes: usize) -> Vec<(u64, u64)> {
    let reader = log.reader();
    let mut next = log.log_start();
    let mut all = Vec::new();
    while next < upper {
        match reader.read(next, upper, max_bytes, ReadMode::Blocking).unwrap() {
            ReadResult::Batches { bytes, next_offset } => {
                assert!(next_offset > next, "a read below the end gives something");
                all.extend(values(bytes));
                next = next_offset;
            }
            other => unreachable!("a blocking read waits, and nothing is trimmed: {other:?}"),
        }
    }
    all
}

/// One step of a history.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// One write of several batches with several records each.
    Append {
        batches: u64,
        records: u64,
        padding: usize,
    },
    Sync,
}

fn any_history() -> impl Strategy<Value = Vec<Step>> {
    let append = (1_u64..4, 1_u64..5, 1_usize..120).prop_map(|(batches, records, padding)| Step::Append {
        batches,
        records,
        padding,
    });
    proptest::collection::vec(prop_oneof![append, Just(Step::Sync)], 1..25)
}

/// Plays a history. Returns the end of the acknowledged records, and the end of all records that were written.
fn play(io: &Arc<dyn Io>, history: &[Step], config: &TopicConfig) -> (Offset, Offset) {
    let Ok((mut log, _)) = open_as(io, config) else { return (Offset::ZERO, Offset::ZERO) };
    let syncs_each = config.durability == Durability::Fsync;
    let mut tried = log.log_end();
    for step in history {
        let done = match *step {
            Step::Append { batches, records, padding } => {
                let base = log.log_end();
                let group: Vec<_> =
                    (0..batches).map(|i| batch(base.checked_add(i * records).unwrap(), records, padding)).collect();
                tried = base.checked_add(batches * records).unwrap();
                log.append(&group).and_then(|()| if syncs_each { log.sync() } else { Ok(()) })
            }
            Step::Sync => log.sync(),
        };
        if done.is_err() {
            break;
        }
    }
    (log.synced_end(), tried)
}

/// Checks that a log has all acknowledged records, without a gap, and no record that was never written.
fn assert_prefix(log: &PartitionLog, acknowledged: Offset, tried: Offset) {
    assert!(log.log_end() >= acknowledged, "acknowledged up to {acknowledged}, found up to {}", log.log_end());
    assert!(log.log_end() <= tried, "nothing was written beyond {tried}, found up to {}", log.log_end());
    let expected: Vec<_> = (0..log.log_end().get()).map(|n| (n, n)).collect();
    assert_eq!(read_all(log, log.log_end(), 300), expected);
}

/// Plays a history, cuts the power at step `cut`, restarts twice with what `crash` leaves, and writes again.
fn crash_at(history: &[Step], cut: u64, crash: Crash, config: &TopicConfig) {
    let disk = Faulty::new();
    disk.set_plan(FaultPlan { cut_at: Some(cut), ..FaultPlan::default() });
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let (acknowledged, tried) = play(&io, history, config);
    let disk = disk.after_crash(crash);
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let (mut log, report) = open_as(&io, config).unwrap();
    assert_prefix(&log, acknowledged, tried);
    assert_eq!(report.log_end, log.log_end());
    let next = log.log_end();
    log.append(&[batch(next, 2, 10)]).unwrap();
    log.sync().unwrap();
    drop(log);
    let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
    let (log, report) = open_as(&io, config).unwrap();
    assert_eq!(
        (report.cut_bytes, log.log_end()),
        (0, next.checked_add(2).unwrap()),
        "cut at {cut}, {crash:?}: what was recovered and synced is there for good"
    );
}

/// Groups of batches, syncs and rolls in many orders.
fn scripted() -> Vec<Step> {
    let append = |batches, records, padding| Step::Append { batches, records, padding };
    vec![
        append(1, 1, 10),
        Step::Sync,
        append(1, 3, 50),
        append(2, 1, 20),
        Step::Sync,
        append(3, 2, 100),
        Step::Sync,
        append(1, 1, 1),
        append(1, 4, 90),
        Step::Sync,
        append(2, 2, 119),
    ]
}

/// After a power cut at any write or sync, the next startup finds all acknowledged batches, and the others up to some
/// offset.
#[test]
fn a_crash_at_every_step_leaves_a_prefix_with_every_acknowledged_batch() {
    for config in [config(), synced()] {
        let whole = Faulty::new();
        let io: Arc<dyn Io> = Arc::new(whole.clone());
        let (acknowledged, _) = play(&io, &scripted(), &config);
        assert!(acknowledged > Offset::ZERO);
        let crashes =
            [Crash::LoseAll, Crash::KeepAll, Crash::Kill].into_iter().chain((0..test_volume(8, 40)).map(Crash::Random));
        for crash in crashes {
            for cut in 0..=whole.steps() {
                crash_at(&scripted(), cut, crash, &config);
            }
        }
    }
}

/// All records that are visible after recovery survive the next power cut, even if they were only in the page cache
/// before.
#[test]
fn records_that_a_start_shows_survive_a_power_cut() {
    let whole = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(whole.clone());
    play(&io, &scripted(), &config());
    for cut in 0..=whole.steps() {
        let disk = Faulty::new();
        disk.set_plan(FaultPlan { cut_at: Some(cut), ..FaultPlan::default() });
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        play(&io, &scripted(), &config());
        let disk = disk.after_crash(Crash::Kill);
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        let shown = open(&io).unwrap().0.log_end();
        let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
        assert_eq!(open(&io).unwrap().0.log_end(), shown, "cut at step {cut}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    /// Reading any range returns its records, whatever the size of a single read.
    #[test]
    fn reads_are_ranges(history in any_history(), start: prop::sample::Index, max_bytes in 1_usize..2000) {
        let io: Arc<dyn Io> = Arc::new(Faulty::new());
        let (mut log, _) = open(&io).unwrap();
        for step in history {
            if let Step::Append { batches, records, padding } = step {
                let base = log.log_end();
                let group: Vec<_> =
                    (0..batches).map(|i| batch(base.checked_add(i * records).unwrap(), records, padding)).collect();
                log.append(&group).unwrap();
            }
        }
        let end = log.log_end();
        prop_assume!(end > Offset::ZERO);
        prop_assert_eq!(read_all(&log, end, max_bytes), (0..end.get()).map(|n| (n, n)).collect::<Vec<_>>());
        let start = start.index(usize::try_from(end.get()).unwrap()) as u64;
        let read = log.reader().read(Offset::new(start).unwrap(), end, max_bytes, ReadMode::Cached).unwrap();
        let ReadResult::Batches { bytes, .. } = read else {
            panic!("everything is cached");
        };
        prop_assert!(values(bytes).iter().any(|(offset, _)| *offset == start), "the batch that holds the offset comes first");
        let found = log.reader().find_timestamp(Timestamp::from_millis(i64::try_from(start).unwrap()), end).unwrap();
        prop_assert_eq!(found.map(|(offset, _)| offset.get()), Some(start));
    }
}

fn filled(disk: &Faulty, syncs: u64) -> PartitionLog {
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let (mut log, _) = open(&io).unwrap();
    log.begin_epoch(LeaderEpoch::ZERO).unwrap();
    for _ in 0..syncs {
        // The arrival of a record is its offset.
        log.advance_producers(moment(log.log_end().get()), i64::MAX);
        log.append(&[batch(log.log_end(), 2, 50)]).unwrap();
        log.sync().unwrap();
    }
    log
}

/// A time at which both clocks agree.
fn moment(ms: u64) -> Moment {
    Moment { wall: Timestamp::from_millis(ms.cast_signed()), monotonic: Duration::from_millis(ms) }
}

fn segment_path(base: u64) -> PathBuf {
    Path::new(ROOT).join("t-0").join(crate::files::segment_files::file_name(Offset::new(base).unwrap(), "log"))
}

/// Damage in the middle of a log is rejected. The error has path and position, and the file does not change.
#[test]
fn a_corrupt_middle_is_refused() {
    let disk = Faulty::new();
    let log = filled(&disk, 10);
    let segments = log.shared.segments.load().len();
    assert!(segments > 2, "{segments} segments");
    drop(log);
    let disk = disk.after_crash(Crash::KeepAll);
    disk.flip_bit(&segment_path(0), 300, 3).unwrap();
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    assert_eq!(open(&io).unwrap().1.scanned_bytes, 175, "the last segment: the others are in the manifest");
    let findings = crate::inspect::verify(io.as_ref(), &Path::new(ROOT).join("t-0")).unwrap().findings;
    assert!(
        findings.iter().any(|finding| finding.path == segment_path(0) && finding.reason.contains("CRC")),
        "{findings:?}"
    );
    disk.remove_file(&Path::new(ROOT).join("t-0").join(crate::segment::manifest::FILE)).unwrap();
    let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::KeepAll));
    match open(&io) {
        Err(Error::Corrupt { path, position, reason }) => {
            assert_eq!(path, segment_path(0));
            assert!(position > 0 && position <= 300 && reason.contains("CRC"), "{position}: {reason}");
        }
        other => panic!("{other:?}"),
    }
}

/// Damage below the recovery point is never truncated as an incomplete write, not even in the last segment.
#[test]
fn damage_below_the_recovery_point_is_refused() {
    let disk = Faulty::new();
    let log = filled(&disk, 1);
    let end = log.close().unwrap();
    let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::KeepAll));
    store(&io).unwrap().write_recovery_points(&BTreeMap::from([(tp(), end)])).unwrap();
    open(&io).unwrap();
    let disk = disk.after_crash(Crash::KeepAll);
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    store(&io).unwrap().write_recovery_points(&BTreeMap::from([(tp(), end)])).unwrap();
    disk.remove_file(&Path::new(ROOT).join("t-0").join(crate::segment::manifest::FILE)).unwrap();
    disk.flip_bit(&segment_path(0), 70, 0).unwrap();
    assert!(matches!(open(&io), Err(Error::Corrupt { position: 0, .. })));
}

/// Opens the log of a topic that syncs each write before the next.
fn open_fsync(disk: &Faulty) -> Result<(PartitionLog, RecoveryReport), Error> {
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    store(&io)?.open_log(&tp(), TopicId::new(Uuid::nil()), &TopicConfig::default(), Moment::default())
}

/// A log with ten synced writes and no recovery point.
fn ten_synced_writes() -> Faulty {
    let disk = Faulty::new();
    let (mut log, _) = open_fsync(&disk).unwrap();
    for _ in 0..10 {
        log.append(&[batch(log.log_end(), 2, 500)]).unwrap();
        log.sync().unwrap();
    }
    disk.after_crash(Crash::Kill)
}

/// A changed bit in an acknowledged batch of the last segment is rejected, even without a recovery point. Only in the
/// last batch it may be mistaken for an incomplete write.
#[test]
fn rot_in_the_last_segment_is_refused() {
    let whole = ten_synced_writes();
    let bytes = open_fsync(&whole).unwrap().0.reader().size_bytes();
    for byte in (0..bytes * 9 / 10).step_by(7) {
        let disk = whole.after_crash(Crash::KeepAll);
        disk.flip_bit(&segment_path(0), byte, 5).unwrap();
        // Bytes 12 to 15 of a batch are the leader epoch, which no CRC covers.
        let in_epoch = (12..16).contains(&(byte % (bytes / 10)));
        let opened = open_fsync(&disk);
        assert!(in_epoch || matches!(opened, Err(Error::Corrupt { .. })), "byte {byte} of {bytes}: {opened:?}");
    }
}

/// An incomplete write of several batches is truncated, whatever part of it is on the disk, even if complete batches
/// follow a missing part.
#[test]
fn a_torn_write_of_several_batches_is_cut() {
    for seed in 0..300 {
        let disk = Faulty::new();
        let (mut log, _) = open_fsync(&disk).unwrap();
        log.append(&[batch(Offset::ZERO, 2, 50)]).unwrap();
        log.sync().unwrap();
        let group: Vec<_> = (0..4).map(|i| batch(Offset::new(2 + i).unwrap(), 1, 3_000)).collect();
        log.append(&group).unwrap();
        let (log, _) = open_fsync(&disk.after_crash(Crash::Random(seed))).unwrap();
        assert_prefix(&log, Offset::new(2).unwrap(), Offset::new(6).unwrap());
    }
}

/// An incomplete write is truncated wherever it begins in a block of the disk, even if the missing part ends with zeros
/// that belong to a batch.
#[test]
fn a_torn_write_is_cut_wherever_it_begins() {
    let begun_anywhere = (350..512).map(|padding| (padding, 200));
    let ended_anywhere = (10..60).map(|first| (350, first));
    for (padding, first) in begun_anywhere.chain(ended_anywhere) {
        let disk = Faulty::new();
        let (mut log, _) = open_fsync(&disk).unwrap();
        log.append(&[batch(Offset::ZERO, 1, padding)]).unwrap();
        log.sync().unwrap();
        let begin = log.reader().size_bytes();
        let disk = disk.after_crash(Crash::Kill);
        let (mut log, _) = open_fsync(&disk).unwrap();
        let group: Vec<_> =
            (1..5).map(|i| batch(Offset::new(i).unwrap(), 1, if i == 1 { first } else { 200 })).collect();
        log.append(&group).unwrap();
        // The block in which the write begins was not written.
        let lost = vec![0; usize::try_from(512 - begin % 512).unwrap()];
        disk.open(&segment_path(0)).unwrap().write_all_at(&[&lost], begin).unwrap();
        drop(log);
        let (log, report) = open_fsync(&disk).unwrap_or_else(|error| panic!("begun at {begin}: {error}"));
        assert_prefix(&log, Offset::new(1).unwrap(), Offset::new(5).unwrap());
        assert!(report.cut_bytes > 0 || lost.len() <= 7, "begun at {begin}");
    }
}

/// Records that were rejected on a full disk are not in the log after any crash. If the write cannot be undone, it is
/// not reported as rejected.
#[test]
fn refused_records_are_never_found() {
    let mut poisoned = 0;
    for (seed, fails) in (0..200).flat_map(|seed| [(seed, false), (seed, true)]) {
        let disk = Faulty::new();
        let mut log = filled(&disk, 1);
        let failures = if fails {
            let on = [Operation::SetLength, Operation::Sync][usize::try_from(seed % 2).unwrap()];
            let kind =
                [std::io::ErrorKind::Other, std::io::ErrorKind::StorageFull][usize::try_from(seed / 2 % 2).unwrap()];
            vec![Failure { on: Some(on), skip: 0, times: u64::MAX, kind }]
        } else {
            Vec::new()
        };
        disk.set_plan(FaultPlan { capacity: Some(disk.used() + 250), failures, ..FaultPlan::default() });
        let end = log.log_end();
        let group: Vec<_> = (0..3).map(|i| batch(end.checked_add(i).unwrap(), 1, 50)).collect();
        let refused = log.append(&group).unwrap_err().code() == ErrorCode::StorageFull;
        assert_eq!(refused, !fails);
        poisoned += u64::from(!refused);
        drop(log);
        let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::Random(seed)));
        let (log, _) = open(&io).unwrap();
        assert!(!refused || log.log_end() == end, "seed {seed}");
    }
    assert_eq!(poisoned, 200);
}

/// A log that ends before its recovery point has lost acknowledged records and is rejected, even if its files are
/// missing.
#[test]
fn a_log_that_lost_its_end_is_refused() {
    let whole = ten_synced_writes();
    let points = |disk: &Faulty| {
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        store(&io).unwrap().write_recovery_points(&BTreeMap::from([(tp(), Offset::new(20).unwrap())])).unwrap();
    };
    points(&whole);
    open_fsync(&whole).unwrap();
    let directory = Path::new(ROOT).join("t-0");
    let cut = whole.after_crash(Crash::KeepAll);
    let file = cut.open(&segment_path(0)).unwrap();
    file.set_len(file.len().unwrap() / 2).unwrap();
    let emptied = whole.after_crash(Crash::KeepAll);
    emptied.remove_file(&segment_path(0)).unwrap();
    let gone = whole.after_crash(Crash::KeepAll);
    gone.remove_dir_all(&directory).unwrap();
    let unnamed = whole.after_crash(Crash::KeepAll);
    unnamed.remove_file(&directory.join("partition.metadata")).unwrap();
    for (what, disk) in [("cut", cut), ("emptied", emptied), ("gone", gone), ("unnamed", unnamed)] {
        assert!(matches!(open_fsync(&disk), Err(Error::Corrupt { .. })), "{what}");
    }
    let io: Arc<dyn Io> = Arc::new(whole.after_crash(Crash::KeepAll));
    let store = store(&io).unwrap();
    store.forget(&[tp()]).unwrap();
    store.remove_log(&tp()).unwrap();
    store.open_log(&tp(), TopicId::new(Uuid::max()), &config(), Moment::default()).unwrap();
}

/// If the disk is full at any step of a roll, the append is rejected, and the log remains usable when there is space
/// again.
#[test]
fn a_full_disk_at_a_roll_refuses_and_goes_on() {
    let mut refused = 0;
    for step in 0..30 {
        let disk = Faulty::new();
        let mut log = filled(&disk, 2);
        let segments = log.shared.segments.load().len();
        disk.set_plan(FaultPlan {
            fail_at: Some((disk.steps() + step, std::io::ErrorKind::StorageFull)),
            ..FaultPlan::default()
        });
        refused += usize::from(log.append(&[batch(log.log_end(), 1, 550)]).is_err());
        disk.set_plan(FaultPlan::default());
        log.append(&[batch(log.log_end(), 1, 550)]).unwrap();
        log.sync().unwrap();
        assert!(log.shared.segments.load().len() > segments, "it rolled");
        assert_prefix(&log, log.log_end(), log.log_end());
        drop(log);
        let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
        assert_eq!(open(&io).unwrap().1.cut_bytes, 0);
    }
    assert!(refused >= 2, "the new segment and the write itself were refused: {refused}");
}

/// After a failed sync the log accepts no more writes and reports the cause. A later sync that succeeds changes
/// nothing. The same holds if the sync reports a full disk, as remote disks and quotas may do.
#[test]
fn a_failed_sync_poisons_the_log() {
    for kind in [std::io::ErrorKind::Other, std::io::ErrorKind::StorageFull, std::io::ErrorKind::QuotaExceeded] {
        let disk = Faulty::new();
        let mut log = filled(&disk, 1);
        let base = log.log_end();
        disk.set_plan(FaultPlan { fail_at: Some((disk.steps() + 1, kind)), ..FaultPlan::default() });
        log.append(&[batch(base, 1, 1)]).unwrap();
        let error = log.sync().unwrap_err();
        assert!(error.code() == ErrorCode::StorageFailed && error.to_string().contains("sync"), "{error}");
        assert_eq!(log.synced_end(), base);
        assert!(matches!(log.sync(), Err(Error::Poisoned { .. })));
        assert!(matches!(log.append(&[batch(log.log_end(), 1, 1)]), Err(Error::Poisoned { .. })));
    }
}

/// On a full disk all batches of an append are rejected. The log remains usable when there is space again.
#[test]
fn a_full_disk_refuses_and_goes_on() {
    let disk = Faulty::new();
    let mut log = filled(&disk, 1);
    let base = log.log_end();
    let used: u64 = log.reader().size_bytes();
    disk.set_plan(FaultPlan { capacity: Some(used + 200), ..FaultPlan::default() });
    let error = log.append(&[batch(base, 1, 300)]).unwrap_err();
    assert_eq!(error.code(), tidegate_types::ErrorCode::StorageFull, "{error}");
    assert_eq!(log.log_end(), base);
    disk.set_plan(FaultPlan::default());
    log.append(&[batch(base, 1, 300)]).unwrap();
    log.sync().unwrap();
    assert_prefix(&log, log.log_end(), log.log_end());
    drop(log);
    let io: Arc<dyn Io> = Arc::new(disk.after_crash(Crash::LoseAll));
    assert_eq!(open(&io).unwrap().1.cut_bytes, 0);
}
