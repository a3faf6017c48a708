//! A cache (LRU) of the segments that are open only for reading. A sealed segment that is not in the cache has no file
//! handle and no index in memory.

use std::any::Any;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use super::index::{IndexEntry, OffsetIndex};
use super::time_index::{TimeEntry, TimeIndex};
use crate::io::File;

/// The maximum total size of the segment indexes in the cache, in bytes. A segment whose indexes alone exceed the limit
/// is still cached.
const INDEX_BYTES_MAX: usize = 64 << 20;

/// What is needed to read a segment: its open file and its indexes.
#[derive(Debug)]
pub(crate) struct OpenSegment {
    pub(crate) file: Arc<dyn File>,
    pub(crate) index: Arc<OffsetIndex>,
    pub(crate) times: Arc<TimeIndex>,
    /// The guard, such as a permit for an open file, that all readers of this segment share. See
    /// [`FileRange::share_active_guard`](crate::FileRange::share_active_guard).
    pub(crate) readers_guard: Mutex<Option<Weak<dyn Any + Send + Sync>>>,
}

impl OpenSegment {
    pub(crate) fn new(
        file: Arc<dyn File>,
        index: impl Into<Arc<OffsetIndex>>,
        times: impl Into<Arc<TimeIndex>>,
    ) -> Self {
        Self { file, index: index.into(), times: times.into(), readers_guard: Mutex::default() }
    }

    fn index_bytes(&self) -> usize {
        // A time entry has 16 bytes in memory.
        self.index.len() * IndexEntry::BYTES + self.times.len() * (TimeEntry::BYTES + 4)
    }
}

/// Identifies a segment in the cache. Never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct CacheKey(u64);

/// Keeps recently read segments open, with their indexes in memory. When it is full, the least recently used
/// segments are closed.
#[derive(Debug)]
pub(crate) struct SegmentCache {
    segments_max: usize,
    next_key: AtomicU64,
    open: Mutex<OpenSegments>,
}

#[derive(Debug, Default)]
struct OpenSegments {
    segments: HashMap<CacheKey, Cached>,
    uses: u64,
    index_bytes: usize,
}

#[derive(Debug)]
struct Cached {
    /// When the segment was last used, as a value of the counter [`OpenSegments::uses`]. The lowest is evicted first.
    last_use: u64,
    /// The size of the indexes when they were added. Those of an active segment can grow later.
    index_bytes: usize,
    opened: Arc<OpenSegment>,
}

impl SegmentCache {
    pub(crate) fn new(segments_max: usize) -> Self {
        Self { segments_max, next_key: AtomicU64::new(0), open: Mutex::default() }
    }

    /// The key of a new segment, which is not in the cache yet.
    pub(crate) fn new_key(&self) -> CacheKey {
        CacheKey(self.next_key.fetch_add(1, Ordering::Relaxed))
    }

    fn lock(&self) -> MutexGuard<'_, OpenSegments> {
        self.open.lock()
    }

    /// The segment with this key, if it is open.
    pub(crate) fn get(&self, key: CacheKey) -> Option<Arc<OpenSegment>> {
        let mut open = self.lock();
        open.uses += 1;
        let now = open.uses;
        let cached = open.segments.get_mut(&key)?;
        cached.last_use = now;
        Some(Arc::clone(&cached.opened))
    }

    /// Adds an open segment, and closes the least recently used segments if the cache is full.
    pub(crate) fn put(&self, key: CacheKey, opened: Arc<OpenSegment>) {
        let mut closed = Vec::new();
        let mut open = self.lock();
        open.uses += 1;
        let now = open.uses;
        let index_bytes = opened.index_bytes();
        open.index_bytes += index_bytes;
        let before = open.segments.insert(key, Cached { last_use: now, index_bytes, opened });
        // Two readers may have opened the segment at the same time.
        open.index_bytes -= before.as_ref().map_or(0, |cached| cached.index_bytes);
        closed.extend(before.map(|cached| cached.opened));
        while open.segments.len() > self.segments_max || (open.index_bytes > INDEX_BYTES_MAX && open.segments.len() > 1)
        {
            let oldest = open.segments.iter().min_by_key(|(_, cached)| cached.last_use).map(|(key, _)| *key);
            let Some(cached) = oldest.and_then(|oldest| open.segments.remove(&oldest)) else { break };
            open.index_bytes -= cached.index_bytes;
            closed.push(cached.opened);
        }
        drop(open);
        // Close the files outside the lock.
        drop(closed);
    }

    /// Removes a segment that no longer exists.
    pub(crate) fn clear(&self, key: CacheKey) {
        let mut open = self.lock();
        let closed = open.segments.remove(&key);
        open.index_bytes -= closed.as_ref().map_or(0, |cached| cached.index_bytes);
        drop(open);
        drop(closed);
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.lock().segments.len()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::io::{Faulty, Io};

    const SEGMENTS_MAX: usize = 256;

    fn opened(disk: &Faulty, entries: u32) -> Arc<OpenSegment> {
        let file = disk.open(Path::new("/f")).unwrap();
        let index = OffsetIndex::default();
        (0..entries).for_each(|n| index.push(IndexEntry { relative: n, position: n }));
        Arc::new(OpenSegment::new(file, index, TimeIndex::default()))
    }

    /// The cache keeps the most recently used segments, up to its limit, and drops removed ones.
    #[test]
    fn the_most_recently_used_stay() {
        let disk = Faulty::new();
        disk.create(Path::new("/f")).unwrap();
        let cache = SegmentCache::new(SEGMENTS_MAX);
        let keys: Vec<CacheKey> = (0..SEGMENTS_MAX + 10).map(|_| cache.new_key()).collect();
        cache.put(keys[0], opened(&disk, 0));
        for key in &keys[1..] {
            assert!(cache.get(keys[0]).is_some());
            cache.put(*key, opened(&disk, 1));
        }
        assert_eq!(cache.len(), SEGMENTS_MAX);
        assert!(cache.get(keys[1]).is_none() && cache.get(keys[SEGMENTS_MAX + 9]).is_some());
        cache.put(keys[0], opened(&disk, 7));
        cache.clear(keys[0]);
        assert!(cache.get(keys[0]).is_none());
        assert_eq!((cache.len(), cache.lock().index_bytes), (SEGMENTS_MAX - 1, (SEGMENTS_MAX - 1) * 8));
    }

    /// The indexes of all open segments stay below the limit, unless a single one is larger.
    #[test]
    fn indexes_are_bounded() {
        let disk = Faulty::new();
        disk.create(Path::new("/f")).unwrap();
        let cache = SegmentCache::new(SEGMENTS_MAX);
        let entries = u32::try_from(INDEX_BYTES_MAX / 8 / 3).unwrap();
        for _ in 0..5 {
            cache.put(cache.new_key(), opened(&disk, entries));
        }
        assert_eq!(cache.len(), 3);
        let alone = cache.new_key();
        cache.put(alone, opened(&disk, entries * 4));
        assert!(cache.get(alone).is_some() && cache.len() == 1);
    }
}
