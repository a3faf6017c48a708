//! Tests of log compaction on a simulated disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use proptest::prelude::*;
use tidegate_types::batch::StoredBatches;
use tidegate_types::topic_config::Durability;
use tidegate_types::{
    BatchBuilder, Codec, Encoding, LeaderEpoch, Limits, Moment, NodeId, Offset, PartitionIndex, RecordSetBuilder,
    SequencedBatch, Timestamp, TopicConfig, TopicId, TopicName, TopicPartition,
};
use uuid::Uuid;

use super::*;
use crate::io::{Crash, FaultPlan, Faulty, Io};
use crate::{Error, Located, LogReader, PartitionLog, ReadMode, ReadResult, Store, inspect};

mod crash;
mod random;
mod refusals;

static LIMITS: LazyLock<Limits> = LazyLock::new(Limits::default);
const ROOT: &str = "/data";
/// Longer than any test waits.
const LONG: i64 = 1 << 40;

/// A record as written and as read: offset, timestamp, key, value.
type Entry = (u64, i64, u8, Option<String>);

fn offset(n: u64) -> Offset {
    Offset::new(n).unwrap()
}

fn tp() -> TopicPartition {
    TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(0) }
}

fn directory() -> std::path::PathBuf {
    Path::new(ROOT).join("t-0")
}

fn config() -> TopicConfig {
    TopicConfig {
        durability: Durability::Replicated,
        segment_bytes: 600,
        index_interval_bytes: 100,
        ..TopicConfig::default()
    }
}

fn open(io: &Arc<dyn Io>) -> Result<PartitionLog, Error> {
    let store = Store::open(Arc::clone(io), Path::new(ROOT), NodeId::new(1), Uuid::nil())?;
    Ok(store.open_log(&tp(), TopicId::new(Uuid::nil()), &config(), Moment::default())?.0)
}

/// The expected contents of a log: all records that were written, and the completed compactions.
#[derive(Debug, Default, Clone)]
struct Model {
    written: Vec<Entry>,
    /// The time and the first dirty offset of each completed run.
    rounds: Vec<(i64, u64)>,
    retention_ms: i64,
}

/// Timestamps in no order, within 101 ms.
fn timestamp_of(offset: u64) -> i64 {
    1_000 + i64::try_from(offset * 37 % 101).unwrap()
}

impl Model {
    /// A batch of records, each given by its key and whether it has a value.
    fn batch(&mut self, records: &[(u8, bool)], codec: Codec) -> SequencedBatch {
        let base = self.written.len() as u64;
        let mut set = RecordSetBuilder::with_capacity(&LIMITS, 0, 0);
        for (n, (key, has_value)) in (base..).zip(records) {
            let timestamp = timestamp_of(n);
            let value = has_value.then(|| format!("{n:030}"));
            let bytes = value.as_ref().map(String::as_bytes);
            set.push(Timestamp::from_millis(timestamp), Encoding::Text, Some(&[*key]), bytes, [].into_iter()).unwrap();
            self.written.push((n, timestamp, *key, value));
        }
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&set.finish());
        builder.finish().recompress(codec, usize::MAX).unwrap().sequence(offset(base), LeaderEpoch::ZERO).unwrap()
    }

    /// The latest value of each key.
    fn table(entries: &[Entry]) -> BTreeMap<u8, String> {
        let mut table = BTreeMap::new();
        for (_, _, key, value) in entries {
            match value {
                Some(value) => table.insert(*key, value.clone()),
                None => table.remove(key),
            };
        }
        table
    }

    /// Whether compaction may have removed the tombstone at `offset` by `now`.
    fn may_be_gone(&self, offset: u64, now: i64) -> bool {
        self.rounds
            .iter()
            .find(|(_, first_dirty)| *first_dirty > offset)
            .is_some_and(|(at, _)| at + self.retention_ms < now)
    }
}

/// All records from `start` to `end`. Checks their order and the returned next offsets.
fn read_from(reader: &LogReader, start: Offset, end: Offset, max_bytes: usize) -> Vec<Entry> {
    let mut next = start;
    let mut all = Vec::new();
    while next < end {
        let ReadResult::Batches { bytes, next_offset } = reader.read(next, end, max_bytes, ReadMode::Blocking).unwrap()
        else {
            panic!("nothing is trimmed");
        };
        let entries = entries(bytes, next, Some(next_offset));
        all.extend(entries);
        next = next_offset;
    }
    assert_eq!(next, end, "the log's end is where it was");
    all
}

fn entries(bytes: bytes::Bytes, start: Offset, next_offset: Option<Offset>) -> Vec<Entry> {
    let mut all = Vec::new();
    let mut end = None;
    for batch in StoredBatches::new(bytes) {
        let batch = batch.unwrap();
        batch.verify().unwrap();
        assert!(end.is_none_or(|end| batch.header.first_offset() >= end) && batch.header.last_offset() >= start);
        end = Some(batch.header.last_offset().next());
        for record in &batch.records().unwrap() {
            let record = record.unwrap();
            if record.offset >= start {
                let value = record.value.map(|value| String::from_utf8(value.to_vec()).unwrap());
                all.push((record.offset.get(), record.timestamp.millis(), record.key.unwrap()[0], value));
            }
        }
    }
    assert!(all.is_sorted_by(|a, b| a.0 < b.0));
    assert!(next_offset.is_none_or(|next| end == Some(next)), "what is read ends where to read on");
    all
}

/// `ms` ms after the start, on both clocks.
fn moment(ms: i64) -> Moment {
    Moment { wall: Timestamp::from_millis(ms), monotonic: Duration::from_millis(ms.unsigned_abs()) }
}

fn round(high_watermark: Offset, now: i64, retention_ms: i64, map_bytes: usize) -> CompactionRun {
    let policy = CompactionPolicy { delete_retention_ms: retention_ms, ..CompactionPolicy::from(&config()) };
    let now = moment(now);
    CompactionRun {
        policy,
        high_watermark,
        now,
        map_bytes,
        seed: [9; 16],
        io_bytes_per_second: u64::MAX,
        stop: Arc::new(AtomicBool::new(false)),
    }
}

/// Compacts the log as a node does, on one thread.
fn compact(log: &mut PartitionLog, round: &CompactionRun) -> Result<CompactionResult, Error> {
    log.compactor().round(round, &mut |compacted| match log.install(compacted)? {
        Some(replaced) => replaced.finish().map(|()| true),
        None => Ok(false),
    })
}

fn run(log: &mut PartitionLog, now: i64, retention_ms: i64, map_bytes: usize) -> Result<CompactionResult, Error> {
    let round = round(log.log_end(), now, retention_ms, map_bytes);
    compact(log, &round)
}

/// Checks everything that must hold for a log with the first records of `model`, at any time.
fn assert_whole(log: &PartitionLog, model: &Model, now: i64) {
    let start = log.log_start();
    let end = log.log_end();
    let reader = log.reader();
    let written = &model.written[..usize::try_from(end.get()).unwrap()];
    let found = read_from(&reader, start, end, 300);
    for entry in &found {
        assert_eq!(
            Some(entry),
            written.get(usize::try_from(entry.0).unwrap()),
            "what is read is what was written there"
        );
    }
    let latest: BTreeMap<u8, &Entry> = written.iter().map(|entry| (entry.2, entry)).collect();
    for entry in latest.into_values().filter(|entry| entry.0 >= start.get()) {
        let is_there = found.binary_search_by_key(&entry.0, |found| found.0).is_ok();
        assert!(
            is_there || entry.3.is_none() && model.may_be_gone(entry.0, now),
            "the last of its key is missing: {entry:?} at {now}"
        );
        assert!(is_there || found.iter().all(|older| older.2 != entry.2), "an older one came back: {entry:?}");
    }
    for from in start.get()..end.get() {
        let ReadResult::Batches { bytes, next_offset } = reader.read(offset(from), end, 1, ReadMode::Cached).unwrap()
        else {
            panic!()
        };
        assert!(next_offset > offset(from), "a read below the end goes on");
        entries(bytes, offset(from), Some(next_offset));
        let max_bytes = from * 37 % 500;
        let upper = offset(end.get().min(from + 1 + from * 13 % 40));
        let found = reader.locate(offset(from), upper, usize::try_from(max_bytes).unwrap(), ReadMode::Cached).unwrap();
        // The segment is not open.
        let found = match found {
            Located::WouldBlock => {
                reader.locate(offset(from), upper, usize::try_from(max_bytes).unwrap(), ReadMode::Blocking).unwrap()
            }
            found => found,
        };
        let Located::Ranges { ranges, next_offset } = found else { panic!() };
        let bytes: Vec<u8> = ranges.iter().flat_map(|range| range.read().unwrap()).collect();
        if bytes.is_empty() {
            assert_eq!(next_offset, upper, "the reader continues after the gap");
        } else {
            entries(bytes.into(), offset(from), Some(next_offset));
        }
    }
    let plain =
        |found: Option<(Offset, Timestamp)>| found.map(|(offset, timestamp)| (offset.get(), timestamp.millis()));
    let first = |asked: i64| found.iter().find(|entry| entry.1 >= asked).map(|entry| (entry.0, entry.1));
    let largest = found.iter().map(|entry| entry.1).max();
    assert_eq!(plain(reader.find_max_timestamp(end).unwrap()), largest.and_then(first));
    for asked in (999..1_105).step_by(7) {
        assert_eq!(
            plain(reader.find_timestamp(Timestamp::from_millis(asked), end).unwrap()),
            first(asked),
            "at {asked}"
        );
    }
}

/// Checks a completed run: each key has at most one record below the first dirty offset.
fn assert_clean(log: &PartitionLog, first_dirty: Offset) {
    let found = read_from(&log.reader(), log.log_start(), log.log_end(), 1 << 20);
    let clean: Vec<_> = found.iter().filter(|entry| entry.0 < first_dirty.get()).map(|entry| entry.2).collect();
    let keys: std::collections::BTreeSet<_> = clean.iter().collect();
    assert_eq!(keys.len(), clean.len(), "below {first_dirty}: {clean:?}");
}

fn assert_verified(io: &dyn Io) {
    assert_eq!(inspect::verify(io, &directory()).unwrap().findings, []);
}

/// A log of batches with two records each, which use `keys` keys in turn.
fn filled(io: &Arc<dyn Io>, model: &mut Model, batches: u64, keys: u8) -> PartitionLog {
    let mut log = open(io).unwrap();
    for n in 0..batches {
        let key = |n: u64| u8::try_from(n % u64::from(keys)).unwrap();
        log.append(&[model.batch(&[(key(2 * n), true), (key(2 * n + 1), true)], Codec::None)]).unwrap();
    }
    log.sync().unwrap();
    log
}

/// Compaction shrinks a log to the latest records in few segments. Readers of an old segment can read it to its end. A
/// second run finds nothing to do.
#[test]
fn a_log_shrinks_to_the_latest_records() {
    let disk = Faulty::new();
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    let mut model = Model { retention_ms: LONG, ..Model::default() };
    let mut log = filled(&io, &mut model, 100, 4);
    let bytes = log.reader().size_bytes();
    let segments = log.compactor().segments();
    let looked = log.compactor().compaction_due(&round(log.log_end(), 0, 0, 0).policy, log.log_end(), moment(10_000));
    assert_eq!(looked, Some(DirtyRatio { ratio: 1.0, is_overdue: false }));
    let CompactionResult::Done(report) = run(&mut log, 10_000, LONG, 1 << 20).unwrap() else { panic!() };
    assert!(segments > 20 && report.segments_in == segments - 1, "{report:?}");
    assert_eq!(report.bytes_in - report.bytes_out, bytes - log.reader().size_bytes());
    assert_clean(&log, report.first_dirty);
    assert_whole(&log, &model, 10_000);
    // Each of these segments was compacted alone, because the originals were full. The next run joins them.
    for _ in 0..2 {
        log.append(&[model.batch(&[(9, true); 20], Codec::None)]).unwrap();
    }
    let CompactionResult::Done(report) = run(&mut log, 10_000, LONG, 1 << 20).unwrap() else { panic!() };
    assert!(report.segments_out < 6 && log.compactor().segments() < 8, "{report:?}");
    assert_eq!(
        log.compactor().compaction_due(&round(log.log_end(), 0, 0, 0).policy, log.log_end(), moment(10_000)),
        None
    );
    let steps = disk.steps();
    let CompactionResult::Done(again) = run(&mut log, 10_000, LONG, 1 << 20).unwrap() else { panic!() };
    assert_eq!((again.segments_in, again.first_dirty, disk.steps()), (0, report.first_dirty, steps));
    assert_whole(&log, &model, 10_000);
    let names: Vec<_> = io.list(&directory()).unwrap().into_iter().map(|entry| entry.name).collect();
    assert!(names.iter().all(|name| !name.ends_with("cleaned") && !name.ends_with("swap")), "{names:?}");
    assert_eq!(names.iter().filter(|name| name.ends_with(".log")).count(), log.compactor().segments());
}

/// Tombstones stay for their full time after they were first compacted. The next run removes them, and no older record
/// comes back.
#[test]
fn tombstones_stay_for_their_time() {
    let io: Arc<dyn Io> = Arc::new(Faulty::new());
    let mut model = Model { retention_ms: 500, ..Model::default() };
    let mut log = filled(&io, &mut model, 10, 4);
    log.append(&[model.batch(&[(1, false), (2, false)], Codec::Zstd)]).unwrap();
    let gone = offset(model.written.len() as u64 - 2);
    let mut at = |now: i64| {
        // Dirty records in a segment of their own.
        for _ in 0..2 {
            log.append(&[model.batch(&[(0, true); 20], Codec::None)]).unwrap();
        }
        let CompactionResult::Done(report) = run(&mut log, now, 500, 1 << 20).unwrap() else { panic!() };
        model.rounds.push((now, report.first_dirty.get()));
        assert_whole(&log, &model, now);
        let found = read_from(&log.reader(), Offset::ZERO, log.log_end(), 1 << 20);
        let left: Vec<_> = found.iter().filter(|entry| entry.2 == 1 || entry.2 == 2).map(|entry| entry.0).collect();
        assert!(left.iter().all(|left| *left >= gone.get()));
        left.len()
    };
    assert_eq!([at(10_000), at(10_499), at(10_500), at(10_501), at(10_502)], [2, 2, 2, 0, 0]);
}

/// A full key map ends a run early, and the next run continues there. A batch with more keys than any map can hold is
/// an error.
#[test]
fn small_memory_needs_several_runs() {
    let io: Arc<dyn Io> = Arc::new(Faulty::new());
    let mut model = Model { retention_ms: LONG, ..Model::default() };
    let mut log = filled(&io, &mut model, 60, 40);
    let mut ends = vec![0];
    let active = log.compactor().active_base();
    while *ends.last().unwrap() < active.get() {
        // Memory for 16 keys.
        let CompactionResult::Done(report) = run(&mut log, 10_000, LONG, 480).unwrap() else { panic!() };
        assert!(report.first_dirty.get() > *ends.last().unwrap());
        assert_clean(&log, report.first_dirty);
        assert_whole(&log, &model, 10_000);
        ends.push(report.first_dirty.get());
    }
    assert!(ends.len() > 6, "{ends:?}");
    log.append(&[model.batch(&(0..30).map(|key| (key, true)).collect::<Vec<_>>(), Codec::None)]).unwrap();
    log.append(&[model.batch(&[(0, true); 20], Codec::None)]).unwrap();
    // The run ends before this batch.
    run(&mut log, 10_000, LONG, 480).unwrap();
    let error = run(&mut log, 10_000, LONG, 480).unwrap_err();
    assert!(matches!(error, Error::Compaction { .. }), "{error}");
    assert_whole(&log, &model, 10_000);
}

/// A reader of a segment reads that segment at any moment of a compaction, even if the file was not open: earlier
/// readers the old segments, later readers the new one.
#[test]
fn a_reader_never_gets_another_file() {
    let io: Arc<dyn Io> = Arc::new(Faulty::new());
    let mut model = Model { retention_ms: LONG, ..Model::default() };
    let mut log = filled(&io, &mut model, 60, 4);
    run(&mut log, 10_000, LONG, 1 << 20).unwrap();
    for _ in 0..3 {
        log.append(&[model.batch(&[(9, true), (2, true)].repeat(10), Codec::None)]).unwrap();
    }
    let closed = |log: &PartitionLog| log.compactor().list().iter().for_each(|segment| segment.close());
    let old = log.compactor().list();
    let before: Vec<_> =
        old.iter().map(|segment| (segment.bytes(), segment.open().unwrap().file.len().unwrap())).collect();
    let compactor = log.compactor();
    let whole = round(log.log_end(), 10_000, LONG, 1 << 20);
    closed(&log);
    let mut installed = 0;
    let outcome = compactor.round(&whole, &mut |compacted| {
        closed(&log);
        assert_whole(&log, &model, 10_000);
        closed(&log);
        let Some(replaced) = log.install(compacted)? else { panic!("nothing cancels the run") };
        closed(&log);
        assert_whole(&log, &model, 10_000);
        closed(&log);
        replaced.finish()?;
        closed(&log);
        assert_whole(&log, &model, 10_000);
        installed += 1;
        Ok(true)
    });
    assert!(matches!(outcome, Ok(CompactionResult::Done(_))) && installed > 0, "{outcome:?}");
    old.iter().for_each(|segment| segment.close());
    let after: Vec<_> =
        old.iter().map(|segment| (segment.bytes(), segment.open().unwrap().file.len().unwrap())).collect();
    assert_eq!(after, before);
}
