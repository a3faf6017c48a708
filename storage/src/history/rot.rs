//! Bit rot tests, which flip one bit in each region of each kind of file. The flip must be detected or harmless, and
//! readers must never get a wrong record.
//!
//! Some data has no checksum: `recovery-point-offset-checkpoint`, `leader-epoch-checkpoint` and the leader epoch of a
//! batch. After a change there the log may have another epoch, but all records that it returns are right.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tidegate_types::topic_config::{CleanupPolicy, Durability};
use tidegate_types::{LeaderEpoch, Moment, NodeId, PartitionIndex, Timestamp, TopicConfig, TopicName, TopicPartition};
use uuid::Uuid;

use super::model::{Compaction, ReadRecord};
use super::partition::Partition;
use super::scan::records;
use super::{Check, ROOT, check, ensure, offset};
use crate::io::{Crash, FaultPlan, Faulty, Io, SplitMix};
use crate::{CompactionPolicy, CompactionRun, Error, ReadMode, ReadResult, Store, inspect};

fn store(disk: &Faulty) -> Result<Store, Error> {
    Store::open(Arc::new(disk.clone()), Path::new(ROOT), NodeId::new(1), Uuid::from_u128(7))
}

fn open(partition: &mut Partition, disk: &Faulty) -> Result<Store, String> {
    let store = store(disk).map_err(|error| error.to_string())?;
    let (log, _) = store
        .open_log(&partition.tp, partition.topic, &partition.config, Moment::default())
        .map_err(|error| error.to_string())?;
    partition.opened(log)?;
    Ok(store)
}

fn compact(partition: &mut Partition, now: i64) -> Result<(), Error> {
    let log = partition.log.as_mut().unwrap();
    let compactor = log.compactor();
    let policy = CompactionPolicy::from(&partition.config);
    let high_watermark = log.log_end();
    let stop = Arc::default();
    partition.model.compactions.push(Compaction { end: compactor.active_base().get(), at: now, horizon: i64::MAX });
    // Later than all records, some of which have timestamps in the future.
    let now = now + 1_000_000;
    let now = Moment { wall: Timestamp::from_millis(now), monotonic: Duration::from_millis(now.unsigned_abs()) };
    let run = CompactionRun {
        policy,
        high_watermark,
        now,
        map_bytes: 1 << 20,
        seed: [9; 16],
        io_bytes_per_second: u64::MAX,
        stop,
    };
    let mut install = |compacted| match log.install(compacted)? {
        Some(replaced) => replaced.finish().map(|()| true),
        None => Ok(false),
    };
    compactor.round(&run, &mut install).map(|_| ())
}

/// How the process has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// All logs were closed.
    Closed,
    /// Killed, with preallocated zeros after the last batch.
    Killed,
    /// Killed during a compaction that has left a file with this suffix.
    MidCompaction(&'static str),
}

/// Builds the log for the bit rot tests. It has been rolled, compacted and trimmed, and has three leader epochs.
fn directory(end: End) -> (Faulty, Partition) {
    let disk = Faulty::new();
    let tp = TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(0) };
    let config = TopicConfig {
        durability: Durability::Fsync,
        cleanup_policy: CleanupPolicy { delete: true, compact: true },
        segment_bytes: 900,
        index_interval_bytes: 100,
        delete_retention_ms: i64::MAX,
        compaction_lag_ms_min: 0,
        ..TopicConfig::default()
    };
    let mut partition = Partition::new(tp.clone(), 5, config);
    let mut random = SplitMix(11);
    let mut now = 1_000_000;
    let store = open(&mut partition, &disk).unwrap();
    for epoch in 0..3 {
        partition.epoch = epoch;
        partition.log.as_mut().unwrap().begin_epoch(LeaderEpoch::new(epoch)).unwrap();
        for n in 0..12 {
            now += 10;
            partition.append(&mut random, now, &format!("{epoch}.{n}"));
        }
        if epoch < 2 {
            compact(&mut partition, now).unwrap();
        }
        if epoch == 1 {
            partition.trim(300).unwrap();
            partition.removed.drain(..).for_each(|removed| removed.remove().unwrap());
        }
    }
    let synced = BTreeMap::from([(tp, offset(partition.model.synced_end))]);
    store.write_recovery_points(&synced).and_then(|()| store.write_high_watermarks(&synced)).unwrap();
    match end {
        End::Closed => {
            partition.log.take().unwrap().close().unwrap();
            store.note_clean_stop(1).unwrap();
        }
        End::Killed => {}
        End::MidCompaction(suffix) => {
            // Cuts the power at one step after the other, until the file is left.
            let before = disk.after_crash(Crash::Kill);
            let compactions = partition.model.compactions.clone();
            for step in 0..1_000 {
                let disk = before.after_crash(Crash::Kill);
                disk.set_plan(FaultPlan { cut_at: Some(step), ..FaultPlan::default() });
                partition.end();
                partition.model.compactions.clone_from(&compactions);
                // Startup uses some disk steps before the compaction does.
                if open(&mut partition, &disk).is_ok() {
                    let _ = compact(&mut partition, now);
                }
                let cut = disk.after_crash(Crash::KeepAll);
                let names = cut.list(&partition.directory()).unwrap();
                let is_whole = |name: &str| cut.length(&partition.directory().join(name)).unwrap() > 0;
                if names.iter().any(|entry| entry.name.ends_with(suffix) && is_whole(&entry.name)) {
                    partition.end();
                    return (cut, partition);
                }
            }
            panic!("no compaction leaves a {suffix}");
        }
    }
    partition.end();
    (disk.after_crash(Crash::KeepAll), partition)
}

fn files(disk: &Faulty, directory: &Path) -> Vec<PathBuf> {
    let entries = disk.list(directory).unwrap().into_iter().filter(|entry| !entry.is_dir && entry.name != ".lock");
    entries.map(|entry| directory.join(entry.name)).collect()
}

/// How a flipped bit in a file affects recovery and readers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Harmless,
    /// Recovery rejects the log.
    Refused,
    /// Readers get an error.
    ReadError,
    /// Records are returned with a wrong leader epoch.
    OtherEpoch,
    /// A batch has a wrong offset that still lies between its neighbours' offsets. No CRC covers a batch's base offset.
    /// The damage can go undetected only in a compacted segment that has not yet replaced the old segments, because
    /// such a segment has no index to check the offset against.
    OtherOffset,
    /// The directory seems to belong to another topic and was moved aside unchanged.
    MovedAside,
}

/// Reads the log as a client does, up to the first error.
fn read(partition: &Partition) -> (Vec<ReadRecord>, Option<String>) {
    let log = partition.log.as_ref().unwrap();
    let reader = log.reader();
    let mut next = log.log_start();
    let mut all = Vec::new();
    while next < log.log_end() {
        let (bytes, next_offset) = match reader.read(next, log.log_end(), 300, ReadMode::Blocking) {
            Ok(ReadResult::Batches { bytes, next_offset }) if next_offset > next => (bytes, next_offset),
            other => return (all, Some(format!("{other:?}"))),
        };
        match records(bytes) {
            Ok(found) => all.extend(found.into_iter().filter(|found| found.offset >= next.get())),
            Err(error) => return (all, Some(error)),
        }
        next = next_offset;
    }
    (all, None)
}

/// Whether position `byte` of the file at `path` lies in the base offset field of a batch. Always false unless the file
/// is a compacted segment that has not yet replaced the old segments (`.swap`).
fn is_offset(disk: &Faulty, path: &Path, byte: u64) -> bool {
    let mut offsets = Vec::new();
    let swap = path.to_str().is_some_and(|path| path.ends_with(".swap"));
    let dumped = inspect::dump(disk, path, &mut |position, _| {
        offsets.push(position..position + 8);
        Ok(())
    });
    swap && dumped.is_ok() && offsets.iter().any(|offset| offset.contains(&byte))
}

/// Flips one bit in the file at `path`, recovers and reads the log, and returns the effect of the damage.
fn flip(whole: &Faulty, left: &Partition, path: &Path, byte: u64, bit: u8) -> Result<Effect, String> {
    let disk = whole.after_crash(Crash::KeepAll);
    disk.flip_bit(path, byte, bit).unwrap();
    let mut partition = Partition::new(left.tp.clone(), 5, left.config.clone());
    // The bit may be in the file of the producers.
    partition.may_forget_producers = true;
    let opened = store(&disk)
        .and_then(|store| store.open_log(&partition.tp, partition.topic, &partition.config, Moment::default()));
    let log = match opened {
        Ok((log, _)) => log,
        Err(error) => {
            // After the bit is changed back, nothing is lost.
            if disk.length(path).is_ok() {
                disk.flip_bit(path, byte, bit).unwrap();
            } else {
                // The file has its final name already.
                ensure!(path.extension().is_some_and(|suffix| suffix == "swap"), "{error}, and the file is gone");
                disk.flip_bit(&path.with_extension(""), byte, bit)
                    .map_err(|_| format!("{error}, and the file is gone"))?;
            }
            partition.model = left.model.clone();
            open(&mut partition, &disk).map_err(|again| format!("{error}; and with the bit changed back: {again}"))?;
            check::log(&disk, &partition, &mut SplitMix(byte))
                .map_err(|again| format!("{error}; and with the bit changed back: {again}"))?;
            return Ok(Effect::Refused);
        }
    };
    let start = log.log_start().get();
    let end = log.log_end().get();
    partition.model = left.model.clone();
    partition.log = Some(log);
    ensure!(end <= partition.model.end, "the log ends at {end}");
    if path.ends_with("partition.metadata") && end == 0 {
        let names = disk.list(Path::new(ROOT)).map_err(|error| error.to_string())?;
        let aside = names.iter().find(|entry| entry.name.ends_with("-stray")).ok_or("its files are gone")?;
        let kept = disk.list(&Path::new(ROOT).join(&aside.name)).map_err(|error| error.to_string())?;
        ensure!(kept.len() == whole.list(&partition.directory()).unwrap().len(), "some of its files are gone");
        return Ok(Effect::MovedAside);
    }
    let (found, error) = read(&partition);
    for mut found in found.iter().cloned() {
        // No CRC covers the leader epoch.
        found.epoch = partition.model.epoch_at(found.offset).unwrap_or(found.epoch);
        match partition.model.check_record(&found) {
            Err(_) if is_offset(whole, path, byte) => return Ok(Effect::OtherOffset),
            checked => checked?,
        }
    }
    if let Some(error) = error {
        let findings = inspect::verify(&disk, &partition.directory()).map_err(|error| error.to_string())?.findings;
        ensure!(!findings.is_empty(), "a read failed with {error}, but verify finds nothing");
        return Ok(Effect::ReadError);
    }
    ensure!(start == partition.model.start, "the log starts at {start}, and nothing was reported");
    ensure!(end == partition.model.end, "the log ends at {end}, and nothing was reported");
    match check::log(&disk, &partition, &mut SplitMix(byte)) {
        Ok(()) => Ok(Effect::Harmless),
        Err(why) if why.contains("epoch") => {
            let may = path.ends_with("leader-epoch-checkpoint")
                || path.extension().is_some_and(|extension| extension == "log");
            ensure!(may, "{why}");
            Ok(Effect::OtherEpoch)
        }
        Err(why) => Err(why),
    }
}

/// Tests single bit flips at about 80 positions in each file, or at every byte of a smaller file. Counts their effects
/// in `seen`.
fn flip_all(end: End, seen: &mut BTreeMap<(String, Effect), u64>) -> Check {
    let (whole, partition) = directory(end);
    let files: Vec<_> =
        files(&whole, Path::new(ROOT)).into_iter().chain(files(&whole, &partition.directory())).collect();
    for path in files {
        let name = path.file_name().unwrap().to_str().unwrap();
        // The file's name, or its suffix if the name is an offset.
        let kind = name.split_once('.').filter(|(base, _)| base.len() == 20).map_or(name, |(_, suffix)| suffix);
        let length = whole.length(&path).unwrap();
        for byte in (0..length).step_by(usize::try_from(length / 80 + 1).unwrap()) {
            let bit = u8::try_from((byte * 5 + 1) % 8).unwrap();
            let effect = flip(&whole, &partition, &path, byte, bit)
                .map_err(|why| format!("{end:?}, {name}, byte {byte}, bit {bit}: {why}"))?;
            *seen.entry((kind.to_owned(), effect)).or_default() += 1;
        }
    }
    Ok(())
}

/// Checks that a flipped bit in any file never gives a reader wrong record contents. Usually the bit has no effect, or
/// recovery rejects the log without changing any file, or readers get correct records followed by an error. After such
/// an error, `tidegate log verify` must find the damage too. [`Effect`] lists all outcomes that the test accepts.
#[test]
fn a_changed_bit_gives_no_wrong_record() {
    let mut seen = BTreeMap::new();
    for end in [End::Closed, End::Killed, End::MidCompaction("log.cleaned"), End::MidCompaction("log.swap")] {
        flip_all(end, &mut seen).unwrap_or_else(|why| panic!("{why}"));
    }
    println!("{seen:#?}");
    let has =
        |kind: &str, effect| assert!(seen.contains_key(&(kind.to_owned(), effect)), "{kind} {effect:?}: {seen:?}");
    for kind in ["index", "timeindex", "segment-checkpoint", "log.cleaned"] {
        has(kind, Effect::Harmless);
    }
    for kind in ["log", "log.swap", "meta.properties", "partition.metadata", "recovery-point-offset-checkpoint"] {
        has(kind, Effect::Refused);
    }
    has("log", Effect::ReadError);
    let kinds: std::collections::BTreeSet<_> = seen.keys().map(|(kind, _)| kind.as_str()).collect();
    assert_eq!(kinds.len(), 17, "{kinds:?}");
}
