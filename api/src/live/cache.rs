//! A cache of recently encoded chunks of records, shared by readers of the same log in the same format. The first
//! reader that needs a chunk encodes it, and the others wait for the result.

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

/// The memory limit for a node's cache of encoded records. The oldest entries are evicted first.
const CHUNKS_BYTES: usize = 64 << 20;
const UNCOUNTED_BYTES: usize = 128 << 10;
/// The memory overhead of one cache entry.
const SLOT_BYTES: usize = 512;
/// How many bytes are read from the log to fill one cache entry.
const READ_BYTES: usize = 128 << 10;
/// The maximum age of a cache entry. Older entries are reloaded, because compaction may have removed their records.
const AGE_MAX: Duration = Duration::from_secs(5);

/// A cache entry. The first reader fills it with encoded records, or with `None` if the records were already deleted.
type Slot = Arc<OnceCell<Option<Arc<Chunk>>>>;

/// A node's cache of encoded records, so that subscribers to the same partition do not each encode them again.
#[derive(Debug, Default)]
pub(crate) struct LiveCache {
    shared: Mutex<HashMap<(LogVersion, Format), Weak<Source>>>,
    charges: Mutex<CacheUsage>,
}

/// The memory used by each cache entry, oldest first.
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

/// One partition's cached ranges of encoded records, for one format and filter. The cached ranges are freed when the
/// last reader that uses this `Source` is dropped.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) log: LogHandle,
    selection: Selection,
    cache: Arc<LiveCache>,
    slots: Mutex<BTreeMap<Offset, Slot>>,
}

/// Reserves memory for a message to a subscriber.
///
/// On HTTP/1, the first `UNCOUNTED_BYTES` need no reservation, so small messages can be sent even if stalled clients
/// hold all the memory. On HTTP/2 every byte is reserved, because one connection can have many streams.
pub(crate) fn admit_message(caller: &Gateway, bytes: usize, version: Version) -> Result<Permit, ApiError> {
    Ok(caller.limit(LimitKind::Messages).admit(if version < Version::HTTP_2 {
        bytes.saturating_sub(UNCOUNTED_BYTES)
    } else {
        bytes
    })?)
}

impl LiveCache {
    /// Returns the per-partition cache through which a reader gets encoded records. Only readers without a filter share
    /// such a cache.
    pub(super) fn source(self: &Arc<Self>, log: LogHandle, selection: Selection) -> Arc<Source> {
        let key = (log.version(), selection.format);
        let is_shared = selection.filter.is_none() && selection.only.is_none() && log.key().is_none();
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
    /// Returns the cached range of encoded records that contains `offset`, if any.
    pub(super) fn cached(&self, offset: Offset) -> Option<Arc<Chunk>> {
        let chunk = self.slots.lock().range(..=offset).next_back()?.1.get()?.clone()?;
        (offset < chunk.next && chunk.made.elapsed() < AGE_MAX).then_some(chunk)
    }

    /// Reads, encodes and caches the records from `start`, which must be below the last stable offset. Returns `None`
    /// if that offset has been deleted.
    pub(super) async fn load(
        self: &Arc<Self>,
        gateway: &Gateway,
        start: Offset,
    ) -> Result<Option<Arc<Chunk>>, ApiError> {
        // A chunk that has not advanced was stopped by an open transaction, which may have ended since.
        let is_outdated = |chunk: &Arc<Chunk>| chunk.made.elapsed() >= AGE_MAX || chunk.next <= start;
        let is_old = |slot: &Slot| slot.get().and_then(Option::as_ref).is_some_and(is_outdated);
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
        // Charge the entry before loading, so that it is evicted even if it stays empty.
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
