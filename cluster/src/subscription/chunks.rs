//! Caches the decoded records that a node has read for its queues.
//!
//! Workers receive a few records at a time, but a log is read in whole batches. Without this cache, a batch of 1,000
//! records would be read, checked and decompressed up to 1,000 times.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_model::log_state::PartitionRef;
use tidegate_types::batch::{RecordPosition, Records};
use tidegate_types::{BatchError, Codec, Offset, Record, StoredBatch, StoredBatches};

use super::{LogHandle, LogVersion};

/// The memory limit of the node's cache of decoded records for queues, in bytes.
const BYTES_MAX: usize = 64 << 20;

/// The decoded, committed records in one offset range of a log.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// The offsets that this cache entry covers. An offset has no record in the entry if it belongs to a transaction
    /// marker or an aborted transaction, or if compaction has removed its record.
    pub(crate) offsets: Range<Offset>,
    batches: Vec<Records>,
    places: Vec<Place>,
    pub(crate) bytes: usize,
}

#[derive(Debug)]
struct Place {
    offset: Offset,
    batch: usize,
    position: RecordPosition,
}

impl Chunk {
    /// Builds a cache entry by checking and decompressing the batches read from `offsets`. The entry ends before a
    /// damaged batch, or once `max_bytes` have been decompressed.
    ///
    /// # Errors
    /// The first batch is damaged.
    pub(crate) fn decode(batches: &[u8], offsets: Range<Offset>, max_bytes: usize) -> Result<Self, BatchError> {
        // Copy the bytes, because the original buffer counts as in flight for as long as it exists.
        let batches = Bytes::copy_from_slice(batches);
        let mut chunk = Self { offsets, batches: Vec::new(), places: Vec::new(), bytes: batches.len() };

        let mut reached = chunk.offsets.start;
        let mut decompressed = 0;
        for batch in StoredBatches::new(batches) {
            let has_progress = reached > chunk.offsets.start;
            let added = if has_progress && decompressed >= max_bytes { None } else { Some(chunk.add(batch)) };
            match added {
                Some(Ok((end, bytes))) => {
                    reached = reached.max(end);
                    decompressed += bytes;
                }
                Some(Err(error)) if !has_progress => return Err(error),
                Some(Err(_)) | None => {
                    chunk.offsets.end = reached;
                    break;
                }
            }
        }

        chunk.offsets.start = chunk.places.first().map_or(Offset::MAX, |first| first.offset).min(chunk.offsets.start);
        chunk.bytes += decompressed + size_of_val(chunk.batches.as_slice()) + size_of_val(chunk.places.as_slice());
        Ok(chunk)
    }

    /// Decodes a batch into this cache entry. Returns the offset after the batch, and the number of bytes decompressed.
    fn add(&mut self, batch: Result<StoredBatch, BatchError>) -> Result<(Offset, usize), BatchError> {
        let batch = batch?;
        let end = batch.header.last_offset().next();
        batch.verify()?;
        if batch.header.is_control() {
            return Ok((end, 0));
        }

        let records = batch.records()?;
        let mut rest = records.iter();
        let places = std::iter::from_fn(|| {
            let position = rest.position();
            Some(rest.next()?.map(|record| Place { offset: record.offset, batch: self.batches.len(), position }))
        });
        self.places.extend(places.collect::<Result<Vec<_>, _>>()?);

        let decompressed = if batch.header.codec() == Codec::None { 0 } else { records.decompressed_bytes() };
        self.batches.push(records);
        Ok((end, decompressed))
    }

    /// Iterates over the cached records at or after `offset`.
    pub(crate) fn records_from(&self, offset: Offset) -> impl Iterator<Item = Record<'_>> {
        let first = self.places.partition_point(|place| place.offset < offset);
        self.places[first..].iter().filter_map(|place| self.batches[place.batch].at(place.position))
    }
}

/// The node's cache of decoded records for queues, and its cached handles for logs whose leader is another node.
#[derive(Debug, Default)]
pub(crate) struct Chunks(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    /// The cached ranges of decoded records, keyed by log and then by end offset.
    chunks: HashMap<LogVersion, BTreeMap<Offset, Arc<Chunk>>>,
    /// The order in which cache entries are evicted, oldest first. An entry that was read from the log twice appears
    /// twice.
    arrivals: VecDeque<Arrival>,
    bytes: usize,
    /// How many entries of `arrivals` were already present at the last periodic cleanup. The next cleanup evicts them.
    swept: usize,
    logs: HashMap<PartitionRef, LogHandle>,
}

#[derive(Debug)]
struct Arrival {
    log: LogVersion,
    end: Offset,
    bytes: usize,
}

impl Chunks {
    pub(crate) fn get(&self, log: LogVersion, offset: Offset) -> Option<Arc<Chunk>> {
        let Self(kept) = self;
        let kept = kept.lock();
        let (_, chunk) = kept.chunks.get(&log)?.range((Bound::Excluded(offset), Bound::Unbounded)).next()?;
        chunk.offsets.contains(&offset).then(|| Arc::clone(chunk))
    }

    pub(crate) fn insert(&self, log: LogVersion, chunk: &Arc<Chunk>) {
        let Self(kept) = self;
        let mut kept = kept.lock();
        let arrival = Arrival { log, end: chunk.offsets.end, bytes: chunk.bytes + size_of::<Chunk>() };
        kept.chunks.entry(log).or_default().insert(arrival.end, Arc::clone(chunk));
        kept.bytes += arrival.bytes;
        kept.arrivals.push_back(arrival);

        while kept.bytes > BYTES_MAX {
            kept.remove_oldest();
        }
    }

    /// Drops a cached range of records that no queue worker will need soon. The range keeps its place in the eviction
    /// order, and its size counts against the cache's limit until eviction reaches that place.
    pub(crate) fn forget(&self, log: LogVersion, end: Offset) {
        let Self(kept) = self;
        kept.lock().chunks.get_mut(&log).and_then(|chunks| chunks.remove(&end));
    }

    pub(crate) fn log(&self, of: &PartitionRef) -> Option<LogHandle> {
        let Self(kept) = self;
        kept.lock().logs.get(of).cloned()
    }

    pub(crate) fn keep_log(&self, of: &PartitionRef, log: &LogHandle) {
        let Self(kept) = self;
        kept.lock().logs.insert(of.clone(), log.clone());
    }

    /// Cleans up the cache: drops all log handles, and the records that were already cached at the previous cleanup.
    pub(crate) fn sweep(&self) {
        let Self(kept) = self;
        let mut kept = kept.lock();
        while kept.swept > 0 {
            kept.remove_oldest();
        }
        kept.swept = kept.arrivals.len();
        kept.logs.clear();
    }
}

impl Kept {
    fn remove_oldest(&mut self) {
        self.swept = self.swept.saturating_sub(1);
        let Some(Arrival { log, end, bytes }) = self.arrivals.pop_front() else { return };
        self.bytes -= bytes;

        let chunks = self.chunks.entry(log).or_default();
        chunks.remove(&end);
        if chunks.is_empty() {
            self.chunks.remove(&log);
        }
    }
}
