//! The memory and the open files that all key indexes of a node share.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::page::Page;
use crate::io::File;

/// An index below this fraction of the limit may always grow, so that a few partitions whose memtables cannot be
/// flushed do not stop the indexes of all others.
const SMALL_PART: usize = 2_048;

/// The limits, caches and counters that all key indexes of a node share.
pub struct KeyIndexResources {
    /// The limit on the memory of all memtables, in bytes.
    memtables_max: usize,
    pub(super) memtable_bytes: AtomicUsize,
    /// Inner pages, by run and position. Leaves are left to the operating system's page cache.
    pub(super) pages: Mutex<Cache<(u64, u64), Arc<Page>>>,
    pub(super) files: Mutex<Cache<u64, Arc<dyn File>>>,
    pub(super) next_id: AtomicU64,
    /// Called when an index needs a flush, has fallen behind its log, or must be opened again.
    pub(super) wake: Box<dyn Fn() + Send + Sync>,
}

impl fmt::Debug for KeyIndexResources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyIndexResources").field("memtables_max", &self.memtables_max).finish_non_exhaustive()
    }
}

impl KeyIndexResources {
    /// Divides `memory_bytes`: two thirds are for memtables, and one third for cached pages. At most `files` runs stay
    /// open between reads. `wake` is called, on any thread, whenever an index needs maintenance.
    pub fn new(memory_bytes: usize, files: usize, wake: impl Fn() + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            memtables_max: memory_bytes / 3 * 2,
            memtable_bytes: AtomicUsize::new(0),
            pages: Mutex::new(Cache::new(memory_bytes / 3)),
            files: Mutex::new(Cache::new(files.max(1))),
            next_id: AtomicU64::new(0),
            wake: Box::new(wake),
        })
    }

    /// The memory of all memtables and cached pages, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.memtable_bytes.load(Ordering::Relaxed) + self.pages.lock().weight
    }

    /// Whether an index's `own` memtables have reached `own_eighths` of the limit, or those of all indexes together
    /// have reached `all_eighths`.
    fn has_reached(&self, own: usize, own_eighths: usize, all_eighths: usize) -> bool {
        let eighth = self.memtables_max / 8;
        own >= own_eighths * eighth || self.memtable_bytes.load(Ordering::Relaxed) >= all_eighths * eighth
    }

    fn is_small(&self, bytes: usize) -> bool {
        bytes <= self.memtables_max / SMALL_PART
    }

    /// Whether a growing memtable of `bytes` should be flushed.
    pub(super) fn is_flush_due(&self, bytes: usize) -> bool {
        !self.is_small(bytes) && self.has_reached(bytes, 1, 5)
    }

    /// Whether the writers of an index whose memtables have `bytes` should wait for a running flush.
    pub(super) fn is_nearly_full(&self, bytes: usize) -> bool {
        self.has_reached(bytes, 3, 7)
    }

    /// Whether an index whose memtables have `bytes` may grow. One index gets at most half of the memory, because an
    /// open transaction can keep it from being flushed for minutes.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.is_small(bytes) || !self.has_reached(bytes, 4, 8)
    }

    pub(super) fn new_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }
}

/// A map with a limit on the total weight of its values. The oldest values are evicted first.
pub(super) struct Cache<K, V> {
    values: HashMap<K, V>,
    order: VecDeque<(K, usize)>,
    weight: usize,
    weight_max: usize,
}

impl<K: Copy + Eq + Hash, V: Clone> Cache<K, V> {
    fn new(weight_max: usize) -> Self {
        Self { values: HashMap::new(), order: VecDeque::new(), weight: 0, weight_max }
    }

    pub(super) fn get(&self, key: K) -> Option<V> {
        self.values.get(&key).cloned()
    }

    /// Adds a value. Returns the evicted values, so that the caller can drop them after it has released its lock.
    pub(super) fn insert(&mut self, key: K, value: V, weight: usize) -> Vec<V> {
        if let Some(replaced) = self.values.insert(key, value) {
            return vec![replaced];
        }
        self.order.push_back((key, weight));
        self.weight += weight;

        let mut evicted = Vec::new();
        while self.weight > self.weight_max
            && let Some((oldest, weight)) = self.order.pop_front()
        {
            self.weight -= weight;
            evicted.extend(self.values.remove(&oldest));
        }
        evicted
    }

    pub(super) fn remove(&mut self, key: K) -> Option<V> {
        let value = self.values.remove(&key)?;
        let (_, weight) = self.order.remove(self.order.iter().position(|(other, _)| *other == key)?)?;
        self.weight -= weight;
        Some(value)
    }
}
