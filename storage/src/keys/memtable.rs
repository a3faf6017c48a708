//! The in-memory part of a key index: the entries of the log's latest records, in a hash table.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hashbrown::HashTable;
use tidegate_types::Offset;

use super::entry::Entry;
use super::resources::KeyIndexResources;

/// The end of a key's list of entries.
const NONE: u32 = u32::MAX;
/// An estimate of the memory that a transaction marker takes in a `BTreeSet`.
const MARKER_BYTES: usize = 32;

/// A key in the memtable.
#[derive(Debug, Clone, Copy)]
struct Slot {
    /// Where the key ends in `keys`. It starts where the key of the previous slot ends.
    key_end: u32,
    /// The index of the key's latest entry.
    latest: u32,
}

#[derive(Debug, Clone, Copy)]
struct Link {
    entry: Entry,
    /// The index of the same key's previous entry.
    previous: u32,
}

#[derive(Debug, Clone, Copy)]
struct Bucket {
    hash: u32,
    slot: u32,
}

/// The entries of the records in one range of offsets. It only grows, so a slot keeps its number.
#[derive(Debug)]
pub(super) struct Memtable {
    pub(super) offsets: Range<Offset>,
    /// The size of the batches in `offsets`, which a restart has to read again.
    pub(super) log_bytes: u64,
    /// The offset after the last record whose key belongs to another partition; 0 if there is none.
    pub(super) misplaced_end: Offset,
    /// Seeded randomly, so that clients cannot choose keys that collide.
    hasher: RandomState,
    buckets: HashTable<Bucket>,
    slots: Vec<Slot>,
    keys: Vec<u8>,
    links: Vec<Link>,
    /// The first offset and the producer id of each transactional batch.
    producers: Vec<(Offset, i64)>,
    /// The producer id and the offset of each transaction marker.
    markers: BTreeSet<(i64, Offset)>,
    resources: Arc<KeyIndexResources>,
    counted_bytes: usize,
}

impl Memtable {
    pub(super) fn new(start: Offset, resources: &Arc<KeyIndexResources>) -> Self {
        Self {
            offsets: start..start,
            log_bytes: 0,
            misplaced_end: Offset::ZERO,
            hasher: RandomState::new(),
            buckets: HashTable::new(),
            slots: Vec::new(),
            keys: Vec::new(),
            links: Vec::new(),
            producers: Vec::new(),
            markers: BTreeSet::new(),
            resources: Arc::clone(resources),
            counted_bytes: 0,
        }
    }

    /// The memtable's memory in bytes, as of the last call of [`Memtable::count_memory`].
    pub(super) fn memory(&self) -> usize {
        self.counted_bytes
    }

    /// Adds the memtable's growth to the node's total.
    pub(super) fn count_memory(&mut self) {
        let bytes = self.buckets.allocation_size()
            + self.slots.capacity() * size_of::<Slot>()
            + self.keys.capacity()
            + self.links.capacity() * size_of::<Link>()
            + self.producers.capacity() * size_of::<(Offset, i64)>()
            + self.markers.len() * MARKER_BYTES;
        if bytes > self.counted_bytes {
            self.resources.memtable_bytes.fetch_add(bytes - self.counted_bytes, Ordering::Relaxed);
            self.counted_bytes = bytes;
        }
    }

    /// Adds the entry of a key's next record.
    pub(super) fn push(&mut self, key: &[u8], entry: Entry) {
        let hash = self.hash(key);
        let slot = self.find_hashed(key, hash).unwrap_or_else(|| {
            let slot = self.slots.len();
            self.keys.extend_from_slice(key);
            self.slots.push(Slot { key_end: narrow(self.keys.len()), latest: NONE });
            self.buckets.insert_unique(widen(hash), Bucket { hash, slot: narrow(slot) }, |bucket| widen(bucket.hash));
            slot
        });

        let previous = std::mem::replace(&mut self.slots[slot].latest, narrow(self.links.len()));
        self.links.push(Link { entry, previous });
    }

    pub(super) fn note_transactional_batch(&mut self, first: Offset, producer_id: i64) {
        self.producers.push((first, producer_id));
    }

    pub(super) fn note_marker(&mut self, offset: Offset, producer_id: i64) {
        self.markers.insert((producer_id, offset));
    }

    /// The producer id of a transactional entry.
    pub(super) fn producer_of(&self, entry: Entry) -> Option<i64> {
        if !entry.is_transactional() {
            return None;
        }
        let batch = self.producers.partition_point(|(first, _)| *first <= entry.offset()).checked_sub(1)?;
        Some(self.producers[batch].1)
    }

    /// The offset of the producer's last transaction marker below `end`.
    pub(super) fn last_marker(&self, producer_id: i64, end: Offset) -> Option<Offset> {
        self.markers.range((producer_id, Offset::ZERO)..(producer_id, end)).next_back().map(|(_, offset)| *offset)
    }

    pub(super) fn slots(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn key(&self, slot: usize) -> &[u8] {
        let start = slot.checked_sub(1).map_or(0, |before| self.slots[before].key_end);
        &self.keys[start as usize..self.slots[slot].key_end as usize]
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<usize> {
        self.find_hashed(key, self.hash(key))
    }

    fn find_hashed(&self, key: &[u8], hash: u32) -> Option<usize> {
        let is_key = |bucket: &Bucket| bucket.hash == hash && self.key(bucket.slot as usize) == key;
        self.buckets.find(widen(hash), is_key).map(|bucket| bucket.slot as usize)
    }

    #[expect(clippy::cast_possible_truncation, reason = "any 32 bits of the hash will do")]
    fn hash(&self, key: &[u8]) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        hasher.finish() as u32
    }

    /// A key's entries, the latest first.
    pub(super) fn entries(&self, slot: usize) -> impl Iterator<Item = Entry> {
        let link = |index: u32| self.links.get(index as usize);
        std::iter::successors(link(self.slots[slot].latest), move |later| link(later.previous)).map(|link| link.entry)
    }

    /// All slots in the order of their keys.
    pub(super) fn sorted_slots(&self) -> impl Iterator<Item = usize> + use<> {
        // Most comparisons need only a number: the first eight bytes in which the keys can differ.
        let first = if self.slots.is_empty() { &[] } else { self.key(0) };
        let shared = (0..self.slots()).fold(first.len(), |shared, slot| {
            first[..shared].iter().zip(self.key(slot)).take_while(|(a, b)| a == b).count()
        });
        let abbreviate = |slot| {
            let mut bytes = [0; 8];
            bytes.iter_mut().zip(&self.key(slot)[shared..]).for_each(|(to, from)| *to = *from);
            (u64::from_be_bytes(bytes), slot)
        };

        let mut order = Vec::from_iter((0..self.slots()).map(abbreviate));
        order.sort_unstable_by_key(|(abbreviation, _)| *abbreviation);
        for equal in order.chunk_by_mut(|a, b| a.0 == b.0) {
            equal.sort_unstable_by_key(|(_, slot)| self.key(*slot));
        }
        order.into_iter().map(|(_, slot)| slot)
    }
}

impl Drop for Memtable {
    fn drop(&mut self) {
        self.resources.memtable_bytes.fetch_sub(self.counted_bytes, Ordering::Relaxed);
    }
}

fn narrow(index: usize) -> u32 {
    u32::try_from(index).expect("key.index.memory.bytes keeps a memtable below 4 GiB")
}

/// The table uses both the highest and the lowest bits of a hash.
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
