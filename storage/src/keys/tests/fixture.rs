//! A test fixture: an indexed log on its own simulated disk, and a model of its records.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tidegate_types::batch::StoredBatches;
use tidegate_types::record::Header;
use tidegate_types::record::stream::PRODUCER_HEADER;
use tidegate_types::topic_config::{Durability, KeyIndexMode};
use tidegate_types::{
    BatchBuilder, Codec, Encoding, LeaderEpoch, Limits, Moment, NodeId, Offset, Outcome, PartitionIndex, ProducerEpoch,
    RecordBatch, RecordSetBuilder, Timestamp, TopicConfig, TopicId, TopicName, TopicPartition,
};
use uuid::Uuid;

use super::expected::{ExpectedKey, ExpectedKeys, catch_up, compactable_end, compare, usable_index};
use crate::io::{Crash, Faulty, SplitMix};
use crate::keys::{KeyIndex, KeyIndexConfig, KeyIndexResources, KeyState, ReadableEnds};
use crate::{CompactionPolicy, CompactionRun, PartitionLog, ReadMode, ReadResult, Store};

static LIMITS: LazyLock<Limits> = LazyLock::new(Limits::default);

pub(super) fn at(offset: u64) -> Offset {
    Offset::new(offset).unwrap()
}

/// `ms` ms after the start, on both clocks.
pub(super) fn moment(ms: i64) -> Moment {
    Moment { wall: Timestamp::from_millis(ms), monotonic: Duration::from_millis(ms.unsigned_abs()) }
}

/// A record in the model.
struct Written {
    offset: Offset,
    is_tombstone: bool,
    producer: Option<i64>,
    /// The offset and the outcome of the marker that has ended the record's transaction.
    marker: Option<(Offset, Outcome)>,
}

impl Written {
    fn is_open_at(&self, end: Offset) -> bool {
        self.producer.is_some() && self.marker.is_none_or(|(marker, _)| marker >= end)
    }

    fn key_end(&self) -> Offset {
        if self.is_tombstone { Offset::ZERO } else { self.offset.next() }
    }
}

pub(super) struct IndexedLog {
    pub(super) disk: Faulty,
    pub(super) log: PartitionLog,
    pub(super) config: KeyIndexConfig,
    pub(super) high_watermark: Offset,
    /// The index may forget the tombstones below this offset.
    pub(super) tombstone_horizon: Offset,
    pub(super) now: i64,
    /// Whether the next check may find the index damaged.
    pub(super) is_damaged: bool,
    pub(super) random: SplitMix,
    topic: TopicConfig,
    pub(super) resources: Arc<KeyIndexResources>,
    epoch: i32,
    /// The records of each key, including those that were trimmed or compacted.
    written: BTreeMap<Vec<u8>, Vec<Written>>,
}

fn open_log(disk: &Faulty, topic: &TopicConfig, now: i64) -> PartitionLog {
    let tp = TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(0) };
    let store = Store::open(Arc::new(disk.clone()), Path::new("/data"), NodeId::new(1), Uuid::nil()).unwrap();
    store.open_log(&tp, TopicId::new(Uuid::nil()), topic, moment(now)).unwrap().0
}

impl IndexedLog {
    /// An empty log. Its index is opened when it is first used.
    pub(super) fn new(keeps_history: bool, memory_bytes: usize) -> Self {
        let topic = TopicConfig {
            key_index: if keeps_history { KeyIndexMode::History } else { KeyIndexMode::Lookup },
            durability: Durability::Replicated,
            segment_bytes: 30_000,
            delete_retention_ms: 0,
            compaction_lag_ms_min: 0,
            ..TopicConfig::default()
        };
        let disk = Faulty::new();
        let mut log = open_log(&disk, &topic, 1_000);
        log.begin_epoch(LeaderEpoch::ZERO).unwrap();
        Self {
            disk,
            log,
            config: KeyIndexConfig {
                generation: 1,
                partition: PartitionIndex::new(0),
                partition_count: 1,
                mode: topic.key_index,
            },
            high_watermark: Offset::ZERO,
            tombstone_horizon: Offset::ZERO,
            now: 1_000,
            is_damaged: false,
            random: SplitMix(1),
            topic,
            resources: KeyIndexResources::new(memory_bytes, 2, || ()),
            epoch: 0,
            written: BTreeMap::new(),
        }
    }

    /// The log's index, which is opened if necessary.
    pub(super) fn index(&mut self) -> Arc<KeyIndex> {
        usable_index(&self.log).unwrap_or_else(|| self.reopen())
    }

    pub(super) fn reopen(&mut self) -> Arc<KeyIndex> {
        self.log.open_key_index(self.config, &self.resources).unwrap()
    }

    pub(super) fn run_paths(&mut self) -> Vec<PathBuf> {
        let tables = self.index().tables.load_full();
        tables.runs.iter().map(|run| run.path.clone()).collect()
    }

    /// Syncs the log, cuts the power, and opens the log again.
    pub(super) fn restart(&mut self) {
        self.log.sync().unwrap();
        self.disk = self.disk.after_crash(Crash::LoseAll);
        self.log = open_log(&self.disk, &self.topic, self.now);
    }

    fn append_batch(&mut self, batch: RecordBatch) {
        let batch = batch.sequence(self.log.log_end(), LeaderEpoch::new(self.epoch)).unwrap();
        self.log.advance_producers(moment(self.now), i64::MAX);
        self.log.append(&[batch]).unwrap();
    }

    /// Appends one batch. Each record is given by its key, and by whether it is a tombstone.
    pub(super) fn append(&mut self, records: &[(&[u8], bool)], producer: Option<i64>, codec: Codec) {
        let mut set = RecordSetBuilder::with_capacity(&LIMITS, 0, 0);
        for (offset, &(key, is_tombstone)) in (self.log.log_end().get()..).zip(records) {
            let value = (!is_tombstone).then_some(&b"v"[..]);
            set.push(Timestamp::from_millis(self.now), Encoding::Text, Some(key), value, [].into_iter()).unwrap();
            let written = Written { offset: at(offset), is_tombstone, producer, marker: None };
            self.written.entry(key.to_vec()).or_default().push(written);
        }

        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&set.finish());
        let batch = match producer {
            Some(id) => builder.finish_transactional(ProducerEpoch { id, epoch: 0 }.with_sequence(0)),
            None => builder.finish(),
        };
        self.append_batch(batch.recompress(codec, usize::MAX).unwrap());
    }

    /// Appends a record of a stream's producer, which the model does not know.
    pub(super) fn append_produced(&mut self, stream: &str, producer: &str) {
        let mut set = RecordSetBuilder::with_capacity(&LIMITS, 0, 0);
        let headers = [Header { name: PRODUCER_HEADER, value: Some(producer.as_bytes()) }].into_iter();
        set.push(Timestamp::from_millis(self.now), Encoding::Text, Some(stream.as_bytes()), Some(b"v"), headers)
            .unwrap();

        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&set.finish());
        self.append_batch(builder.finish());
        self.high_watermark = self.log.log_end();
    }

    pub(super) fn end_transaction(&mut self, id: i64, outcome: Outcome) {
        let marker = self.log.log_end();
        for record in self.written.values_mut().flatten().filter(|record| record.producer == Some(id)) {
            record.marker.get_or_insert((marker, outcome));
        }
        let now = Timestamp::from_millis(self.now);
        self.append_batch(RecordBatch::marker(ProducerEpoch { id, epoch: 0 }, outcome, LeaderEpoch::ZERO, now));
    }

    /// Appends one offset for each word, and raises the high watermark to the log's end. `a` is a value of key `a`, and
    /// `a-` its tombstone. `1:a` is in a transaction of producer 1, which `1:commit` or `1:abort` ends.
    pub(super) fn write(&mut self, script: &str) {
        for word in script.split_whitespace() {
            let producer = word.split_once(':').map(|(id, _)| id.parse::<i64>().unwrap());
            match word.split_once(':').map_or(word, |(_, rest)| rest) {
                "commit" => self.end_transaction(producer.unwrap(), Outcome::Commit),
                "abort" => self.end_transaction(producer.unwrap(), Outcome::Abort),
                key => {
                    self.append(&[(key.trim_end_matches('-').as_bytes(), key.ends_with('-'))], producer, Codec::None)
                }
            }
        }
        self.high_watermark = self.log.log_end();
    }

    pub(super) fn last_stable(&self) -> Offset {
        let open = self.written.values().flatten().filter(|record| record.is_open_at(self.high_watermark));
        open.map(|record| record.offset).fold(self.high_watermark, Offset::min)
    }

    /// Truncates the log at the start of a batch, and begins a new leader epoch.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.log.truncate_to(end).unwrap();
        assert_eq!(self.log.log_end(), end);
        self.epoch += 1;
        self.log.begin_epoch(LeaderEpoch::new(self.epoch)).unwrap();

        self.high_watermark = self.high_watermark.min(end);
        for records in self.written.values_mut() {
            records.retain(|record| record.offset < end);
            for record in records {
                record.marker = record.marker.filter(|(marker, _)| *marker < end);
            }
        }
    }

    /// Lets the index catch up. If its memory is too small for that, all transactions are committed first.
    pub(super) fn caught_up(&mut self) -> Arc<KeyIndex> {
        let index = self.index();
        if !catch_up(&index, self.last_stable()).unwrap() {
            self.write("1:commit 2:commit 3:commit");
            assert!(catch_up(&index, self.last_stable()).unwrap());
        }
        index
    }

    /// Writes the index's memtables as runs, as far as the last stable offset allows.
    pub(super) fn flush(&mut self) {
        let index = self.caught_up();
        index.flush(self.last_stable()).unwrap();
        index.freeze();
        index.flush(self.last_stable()).unwrap();
    }

    /// Compacts as much as a node would. The next compaction removes the tombstones that this one keeps.
    pub(super) fn compact(&mut self) {
        self.now += 1;
        self.log.seal_active().unwrap();
        let run = CompactionRun {
            policy: CompactionPolicy { lag_ms_max: 1 << 40, ..CompactionPolicy::from(&self.topic) },
            high_watermark: compactable_end(&self.log, self.last_stable()),
            now: moment(self.now),
            map_bytes: 1 << 20,
            seed: [9; 16],
            io_bytes_per_second: u64::MAX,
            stop: Arc::default(),
        };
        let log = &mut self.log;
        let compacted = log.compactor().round(&run, &mut |compacted| match log.install(compacted)? {
            Some(replaced) => replaced.finish().map(|()| true),
            None => Ok(false),
        });
        compacted.unwrap();
    }

    /// The offsets of the records that the log has, without markers.
    pub(super) fn stored(&self) -> BTreeSet<Offset> {
        let reader = self.log.reader();
        let mut stored = BTreeSet::new();
        let mut next = self.log.log_start();
        while next < self.log.log_end() {
            let read = reader.read(next, self.log.log_end(), 1 << 20, ReadMode::Blocking).unwrap();
            let ReadResult::Batches { bytes, next_offset } = read else { panic!("{read:?}") };
            for batch in StoredBatches::new(bytes).map(Result::unwrap).filter(|batch| !batch.header.is_control()) {
                let records = batch.records().unwrap();
                stored.extend(records.iter().map(|record| record.unwrap().offset));
            }
            next = next_offset;
        }
        stored
    }

    /// Derives what the index must report for a key, and checks that compaction has kept the records that it must keep.
    fn expected_key(&self, records: &[Written], stored: &BTreeSet<Offset>) -> ExpectedKey {
        let log_start = self.log.log_start();
        let mut records = Vec::from_iter(records.iter().filter(|record| record.offset >= log_start));
        records.retain(|record| record.marker.is_none_or(|(_, outcome)| outcome == Outcome::Commit));
        let open = records.iter().filter(|record| record.marker.is_none()).filter_map(|record| record.producer);
        let state = KeyState {
            key_end: records.last().map_or(Offset::ZERO, |last| last.key_end()),
            open_producers: Vec::from_iter(BTreeSet::from_iter(open)),
        };

        let first_open = records.iter().find(|record| record.is_open_at(self.high_watermark));
        let readable_end = first_open.map_or(Offset::MAX, |record| record.offset).min(self.high_watermark);
        records.retain(|record| record.offset < readable_end);
        let deletion = records.iter().rposition(|record| self.config.mode.keeps_history() && record.is_tombstone);
        let visible = &records[deletion.unwrap_or(0)..];

        let kept = if self.config.mode.keeps_history() { visible } else { &visible[visible.len().saturating_sub(1)..] };
        for record in kept.iter().filter(|record| !record.is_tombstone) {
            assert!(stored.contains(&record.offset), "compaction has removed offset {}", record.offset);
        }
        let required = visible.iter().filter(|record| !record.is_tombstone || record.offset >= self.tombstone_horizon);
        ExpectedKey {
            required: required.map(|record| record.offset).filter(|offset| stored.contains(offset)).collect(),
            allowed: visible.iter().map(|record| record.offset).collect(),
            readable_end,
            key_end: visible.last().map_or(Offset::ZERO, |last| last.key_end()),
            state,
        }
    }

    /// Lets the index catch up, and compares it with the model.
    pub(super) fn check(&mut self) {
        let index = self.caught_up();
        let stored = self.stored();
        let expected: ExpectedKeys =
            self.written.iter().map(|(key, records)| (key.clone(), self.expected_key(records, &stored))).collect();
        let ends = ReadableEnds { last_stable: self.last_stable(), high_watermark: self.high_watermark };

        let compared = compare(&index, &expected, ends, &mut self.random);
        if std::mem::take(&mut self.is_damaged) && index.is_damaged() {
            drop(index);
            return self.check();
        }
        compared.unwrap_or_else(|why| panic!("{why}"));
    }
}
