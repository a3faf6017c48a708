//! The key index of a log, which finds the offsets of a key's records. It is derived from the log and promises nothing
//! by itself: no acknowledgement waits for one of its files, and whatever is lost or damaged is indexed again.
//!
//! ```text
//!   log start                           flushed end                   end      log end
//!      │   run    │   run   │  run  │ run │ frozen memtable │ memtable │          │
//!   ───┼──────────┴─────────┴───────┴─────┼─────────────────┴──────────┼──────────┼──>  offsets
//!      └─ files with decided records ─────┘                            └ catch-up ┘
//! ```
//!
//! The index is a log-structured merge tree whose write-ahead log is the log itself. An append adds its records to the
//! memtable. If the index is behind the log, as after a restart or while its memory is full, appends are skipped, and
//! [`KeyIndex::catch_up`] reads them from the log later.
//!
//! Entries hold offsets and not file positions, so they stay valid when compaction rewrites a segment. Compaction must
//! stay below [`KeyIndex::flushed_end`], because the index could otherwise keep a value and never see its tombstone.
//!
//! In a topic with streams, the last record of a producer's write has a second entry, under a key that is made of the
//! stream's name and the producer's id. Only [`KeyIndex::state`] finds such keys.
//!
//! | file | subject |
//! |---|---|
//! | `query`, `listing` | a key's offsets and its end; keys in sorted order |
//! | `snapshot` | the runs and memtables at one moment; the outcomes of transactions |
//! | `load`, `flush`, `merge` | opening, writing and merging runs |
//! | `memtable`, `run`, `run_writer`, `page`, `entry` | the data structures |
//! | `verify` | checking the files of an index that is not open |
//! | `resources` | the node's limits and caches |

mod entry;
mod flush;
mod listing;
mod load;
mod memtable;
mod merge;
mod page;
mod query;
mod resources;
mod run;
mod run_writer;
mod snapshot;
mod verify;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use tidegate_types::batch::Records;
use tidegate_types::record::stream;
use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{
    BatchError, BatchHeader, Key, Offset, PartitionIndex, Record, SequencedBatch, StoredBatches, partitioner,
};

use self::entry::Entry;
pub use self::listing::{KeyList, KeyRange, ListedKey};
pub(crate) use self::load::{history_mode, remove_runs};
use self::memtable::Memtable;
pub use self::merge::Merge;
pub use self::query::{KeyOffsets, KeyState, KeyWindow};
pub use self::resources::KeyIndexResources;
use self::run::Run;
pub use self::run::{LookupError, RemovedRecords};
pub use self::snapshot::ReadableEnds;
pub(crate) use self::verify::damaged_runs;
use crate::Error;
use crate::reader::{LogReader, ReadMode, ReadResult};
use crate::segment::disk::Disk;

/// How much of the log one call of [`KeyIndex::catch_up`] reads.
const CATCH_UP_BYTES: usize = 4 << 20;
/// The memory limit is checked after this many records, because one compressed batch can hold millions.
const RECORDS_PER_CHECK: usize = 1_024;

/// What a key index must know about its topic. None of this changes while the topic has the index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyIndexConfig {
    /// Rises each time that the topic gets an index. Runs of an earlier generation are removed, because the log may
    /// have been compacted without regard to them.
    pub generation: u32,
    pub partition: PartitionIndex,
    pub partition_count: u32,
    pub mode: KeyIndexMode,
}

impl KeyIndexConfig {
    /// If `key` stands for a stream's producer and not for records, returns the stream's name.
    fn stream_of_producer(self, key: &[u8]) -> Option<&[u8]> {
        (self.mode == KeyIndexMode::Streams).then(|| stream::stream_of_producer(key)).flatten()
    }
}

/// The parts of an index, each covering the offsets after the one before.
#[derive(Debug, Clone)]
struct Tables {
    runs: Vec<Arc<Run>>,
    /// The memtable that no longer grows, and waits to be written as a run.
    frozen: Option<Arc<RwLock<Memtable>>>,
    active: Arc<RwLock<Memtable>>,
}

impl Tables {
    /// The memtables, the latest first.
    fn memtables(&self) -> impl Iterator<Item = &Arc<RwLock<Memtable>>> {
        [&self.active].into_iter().chain(&self.frozen)
    }

    fn memory(&self) -> usize {
        self.memtables().map(|table| table.read().memory()).sum()
    }
}

/// A log's key index, if it is open. Dropping this closes the index, so that it writes no more files.
#[derive(Debug, Default)]
pub(crate) struct OpenKeyIndex(pub(crate) Option<Arc<KeyIndex>>);

impl Drop for OpenKeyIndex {
    fn drop(&mut self) {
        self.0.iter().for_each(|index| index.close());
    }
}

/// The key index of one log. [`PartitionLog::open_key_index`](crate::PartitionLog::open_key_index) opens it. Any number
/// of threads can query it.
#[derive(Debug)]
pub struct KeyIndex {
    config: KeyIndexConfig,
    log: LogReader,
    disk: Disk,
    directory: PathBuf,
    resources: Arc<KeyIndexResources>,
    tables: ArcSwap<Tables>,
    /// Held while entries are added or `tables` is replaced, and never during I/O.
    writing: Mutex<()>,
    is_closed: AtomicBool,
    is_damaged: AtomicBool,
}

impl KeyIndex {
    pub fn config(&self) -> KeyIndexConfig {
        self.config
    }

    /// The log that the index belongs to.
    pub fn log(&self) -> &LogReader {
        &self.log
    }

    /// The offset up to which the log is indexed.
    pub fn end(&self) -> Offset {
        self.tables.load().active.read().offsets.end
    }

    /// The number of offsets in the log that are not indexed yet.
    pub fn lag(&self) -> u64 {
        self.log_end().since(self.end())
    }

    fn log_end(&self) -> Offset {
        self.log.shared.transactions.read().end()
    }

    /// The offset up to which the index is on disk; 0 if it has no file.
    pub fn flushed_end(&self) -> Offset {
        self.tables.load().runs.last().map_or(Offset::ZERO, |last| last.footer.offsets.end)
    }

    /// Whether the log's writer should wait for a flush that is running, so that the index does not fall behind.
    pub fn is_nearly_full(&self) -> bool {
        self.resources.is_nearly_full(self.tables.load().memory())
    }

    /// The size of the index's files, in bytes.
    pub fn disk_bytes(&self) -> u64 {
        self.tables.load().runs.iter().map(|run| run.bytes).sum()
    }

    /// The offset of the last indexed record whose key belongs to another partition, unless it has been deleted.
    pub fn last_misplaced(&self) -> Option<Offset> {
        let tables = self.tables.load();
        let in_runs = tables.runs.iter().map(|run| run.footer.misplaced_end);
        let end = in_runs.chain(tables.memtables().map(|table| table.read().misplaced_end)).max()?;
        (end > self.log.log_start()).then(|| end.saturating_sub(1))
    }

    /// Whether the index can no longer be used, because its log was truncated or closed, or because it is damaged.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::SeqCst)
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        (self.resources.wake)();
    }

    /// Closes an index that is damaged or contradicts its log. Opening the index again then rebuilds it.
    pub fn discard(&self, reason: &str) {
        if !self.is_closed() {
            tracing::error!(directory = %self.directory.display(), reason, "the key index is damaged, and is rebuilt");
            self.is_damaged.store(true, Ordering::SeqCst);
            self.close();
        }
    }

    /// Indexes the batches of an append, unless the index is behind the log or has no memory left.
    pub(crate) fn note_append(&self, batches: &[SequencedBatch]) {
        let is_added = |batch: &SequencedBatch| {
            let add = || self.add(&batch.header, (!batch.header.is_control()).then(|| batch.records()).transpose()?);
            batch.header.first_offset() <= self.end() && matches!(add(), Ok(true))
        };
        if !batches.iter().all(is_added) || self.is_flush_due() {
            (self.resources.wake)();
        }
    }

    /// Indexes the next part of the log that appends have skipped. Returns whether the index has advanced. Waits for
    /// the disk.
    ///
    /// # Errors
    /// As [`LogReader::read`] and [`LogReader::verify`].
    pub fn catch_up(&self) -> Result<bool, Error> {
        let before = self.end();
        let log_end = self.log_end();
        if before >= log_end || self.is_closed() || !self.resources.has_room(self.tables.load().memory()) {
            return Ok(false);
        }

        // A compaction that started before a rebuild can forget an abort after its batches were read here.
        let aborted = self.log.shared.outcomes().aborted;
        let end = match self.log.read(before, log_end, CATCH_UP_BYTES, ReadMode::Blocking)? {
            ReadResult::Batches { bytes, next_offset } => {
                self.log.verify(&bytes)?;
                let aborted = aborted.batches_in(before..next_offset);
                for batch in StoredBatches::new(bytes) {
                    let added = batch.and_then(|batch| {
                        self.add(&batch.header, (!aborted.hides(&batch.header)).then(|| batch.records()).transpose()?)
                    });
                    if !added.map_err(|error| self.unreadable(&error))? {
                        return Ok(self.end() > before);
                    }
                }
                next_offset
            }
            ReadResult::Trimmed => self.log.log_start(),
            ReadResult::WouldBlock => before,
        };

        let _writing = self.writing.lock();
        let tables = self.tables.load();
        let mut active = tables.active.write();
        active.offsets.end = active.offsets.end.max(end);
        Ok(active.offsets.end > before)
    }

    fn unreadable(&self, error: &BatchError) -> Error {
        let reason = format!("the batch at offset {} cannot be indexed: {error}", self.end());
        Error::Corrupt { path: self.directory.clone(), position: 0, reason }
    }

    /// Adds those records of a batch that are not indexed yet. The log must have no other records between the end of
    /// the index and the batch. Returns false if the memory ran out first.
    #[expect(clippy::needless_pass_by_value, reason = "decompressed records are freed as soon as they are indexed")]
    fn add(&self, header: &BatchHeader, records: Option<Records>) -> Result<bool, BatchError> {
        let mut records = records.iter().flatten().peekable();
        loop {
            let _writing = self.writing.lock();
            let tables = self.tables.load();
            let has_room = self.resources.has_room(tables.memory());
            let mut table = tables.active.write();
            if table.offsets.end > header.last_offset() {
                return Ok(true);
            }
            if self.is_closed() || !has_room {
                return Ok(false);
            }

            if header.is_marker() {
                table.note_marker(header.first_offset(), header.producer_id);
            } else if header.is_transactional() {
                table.note_transactional_batch(header.first_offset(), header.producer_id);
            }
            for record in records.by_ref().take(RECORDS_PER_CHECK) {
                let record = record?;
                let entry = Entry::new(record.offset, record.value.is_none());
                self.add_record(&mut table, &record, entry.with_transaction(header.is_transactional()));
            }

            if records.peek().is_none() {
                table.offsets.end = header.last_offset().next();
                table.log_bytes += header.total_bytes() as u64;
            }
            table.count_memory();
            if table.offsets.end > header.last_offset() {
                return Ok(true);
            }
        }
    }

    /// Adds one record. A record without a valid key is left out: no query can ask for it, and it can exist only if it
    /// is older than the index.
    fn add_record(&self, table: &mut Memtable, record: &Record<'_>, entry: Entry) {
        if entry.offset() < table.offsets.end {
            return;
        }
        table.offsets.end = entry.offset().next();

        let Some(key) = record.key.filter(|key| Key::is_valid(key)) else { return };
        if partitioner::partition_for_key(key, self.config.partition_count) != self.config.partition {
            table.misplaced_end = table.offsets.end;
            return;
        }

        table.push(key, entry);
        if self.config.mode == KeyIndexMode::Streams
            && let Some(id) = stream::header_value(record, stream::PRODUCER_HEADER)
            && let Some(producer) = stream::producer_key(key, id)
        {
            table.push(producer.as_bytes(), entry);
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
