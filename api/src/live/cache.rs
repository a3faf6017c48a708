//! The chunks that were encoded last. Readers of the same log in the same format share them: the first one to need a
//! chunk makes it, and the others wait for that one.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::http::Version;
use parking_lot::Mutex;
use tidegate_cluster::{Gateway, LimitKind, LogHandle, LogVersion, Permit, Work};
use tidegate_types::Offset;
use tokio::sync::OnceCell;

use super::chunk::{Chunk, Format, Selection};
use crate::error::ApiError;

/// The memory of all chunks of a node. The oldest ones go first.
const CHUNKS_BYTES: usize = 64 << 20;
const UNCOUNTED_BYTES: usize = 128 << 10;
/// The memory of a chunk's place in the cache.
const SLOT_BYTES: usize = 512;
/// Bytes of stored batches that are read for a chunk.
const READ_BYTES: usize = 128 << 10;
/// An older chunk is read again, because compaction may have removed its records.
const AGE_MAX: Duration = Duration::from_secs(5);

/// `None` if the offset was deleted before it was read.
type Slot = Arc<OnceCell<Option<Arc<Chunk>>>>;

/// What the live readers of a node share.
#[derive(Debug, Default)]
pub(crate) struct LiveCache {
    shared: Mutex<HashMap<(LogVersion, Format), Weak<Source>>>,
    charges: Mutex<CacheUsage>,
}

/// The memory that slots take, oldest first.
#[derive(Debug, Default)]
struct CacheUsage {
    queue: VecDeque<SlotUsage>,
    bytes: usize,
}

#[derive(Debug)]
struct SlotUsage {
    source: Weak<Source>,
    start: Offset,
    bytes: usize,
}

/// The chunks of one selection from one log, by their first offset. They are freed with the last reader.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) log: LogHandle,
    selection: Selection,
    cache: Arc<LiveCache>,
    slots: Mutex<BTreeMap<Offset, Slot>>,
}

/// Counts what a connection is sending. The limit on connections bounds small amounts, so stalled clients cannot take
/// the memory that others need for messages of the default size. That does not hold for HTTP/2, where one connection
/// has many streams.
pub(crate) fn admit_message(caller: &Gateway, bytes: usize, version: Version) -> Result<Permit, ApiError> {
    Ok(caller.limit(LimitKind::Messages).admit(if version < Version::HTTP_2 {
        bytes.saturating_sub(UNCOUNTED_BYTES)
    } else {
        bytes
    })?)
}

impl LiveCache {
    /// The source for a reader. It is shared if all records are selected.
    pub(super) fn source(self: &Arc<Self>, log: LogHandle, selection: Selection) -> Arc<Source> {
        let key = (log.version(), selection.format);
        let is_shared = selection.filter.is_none() && selection.only.is_none();
        let new = Arc::new(Source { log, selection, cache: Arc::clone(self), slots: Mutex::default() });
        if !is_shared {
            return new;
        }
        let mut shared = self.shared.lock();
        if shared.len() == shared.capacity() {
            shared.retain(|_, source| source.strong_count() > 0);
        }
        let known = shared.entry(key).or_default();
        known.upgrade().unwrap_or_else(|| {
            *known = Arc::downgrade(&new);
            new
        })
    }

    fn charge(&self, source: &Arc<Source>, start: Offset, bytes: usize) {
        let mut charges = self.charges.lock();
        charges.queue.push_back(SlotUsage { source: Arc::downgrade(source), start, bytes });
        charges.bytes += bytes;
        while charges.bytes > CHUNKS_BYTES
            && let Some(SlotUsage { source, start, bytes }) = charges.queue.pop_front()
        {
            charges.bytes -= bytes;
            if let Some(source) = source.upgrade() {
                source.slots.lock().remove(&start);
            }
        }
    }
}

impl Source {
    /// A chunk whose range has `offset`, if there is one.
    pub(super) fn cached(&self, offset: Offset) -> Option<Arc<Chunk>> {
        let chunk = self.slots.lock().range(..=offset).next_back()?.1.get()?.clone()?;
        (offset < chunk.next && chunk.made.elapsed() < AGE_MAX).then_some(chunk)
    }

    /// The chunk that begins at `start`, below the last stable offset; `None` if that offset has been deleted.
    pub(super) async fn load(
        self: &Arc<Self>,
        gateway: &Gateway,
        start: Offset,
    ) -> Result<Option<Arc<Chunk>>, ApiError> {
        let is_old =
            |slot: &Slot| slot.get().and_then(Option::as_ref).is_some_and(|chunk| chunk.made.elapsed() >= AGE_MAX);
        let slot = Arc::clone(
            self.slots
                .lock()
                .entry(start)
                .and_modify(|slot| {
                    if is_old(slot) {
                        *slot = Slot::default()
                    }
                })
                .or_default(),
        );
        slot.get_or_try_init(|| self.encode(gateway, start)).await.cloned()
    }

    async fn encode(self: &Arc<Self>, gateway: &Gateway, start: Offset) -> Result<Option<Arc<Chunk>>, ApiError> {
        // First, so that the slot is also removed if it stays empty.
        self.cache.charge(self, start, SLOT_BYTES);
        let Some((batches, next)) = self.log.read(start, READ_BYTES, gateway.response_memory()).await? else {
            return Ok(None);
        };
        let end = self.selection.only.as_ref().map_or(next, |only| next.min(only.end));
        let is_expensive = self.selection.filter.as_ref().is_some_and(|filter| filter.is_expensive());
        let work = if is_expensive { Work::Heavy } else { Work::on_batches(&batches) };
        let source = Arc::clone(self);
        let memory = gateway.response_memory().clone();
        let encoding = self.log.value_encoding();
        let encode =
            move || Chunk::encode(source.log.id().partition, encoding, batches, start..end, &source.selection, &memory);
        let chunk = gateway.compute(work, encode).await??;
        metrics::counter!("tidegate_live_encoded_records_total").increment(chunk.entries.len() as u64);
        self.cache.charge(self, start, chunk.memory());
        Ok(Some(Arc::new(chunk)))
    }
}
