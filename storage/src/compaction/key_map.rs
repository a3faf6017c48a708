//! The hash table in which compaction tracks the latest offset of each key, using a bounded amount of memory.
//!
//! A slot holds the offset and a 128-bit hash of the key, not the key itself. The hash function (SipHash-1-3) is seeded
//! randomly for each run, so clients cannot choose record keys that collide. A full map of the default size holds
//! 5,000,000 keys, among which a collision occurs once in 10^25 runs. Of two records whose keys collide, the older
//! would be lost.

use std::hash::Hasher as _;

use siphasher::sip128::{Hasher128 as _, SipHasher13};
use tidegate_types::Offset;

const SLOT_BYTES: usize = 24;

/// The maximum load factor, in tenths. Lookups in a fuller table are slow.
const FILLED_OF_TEN: usize = 8;

#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    hash: [u64; 2],
    /// The key's latest offset plus 1, so that 0 can mark a free slot.
    offset: u64,
}

const _: () = assert!(size_of::<Slot>() == SLOT_BYTES);

/// A map from keys to their latest offsets.
pub(crate) struct KeyMap {
    hasher: SipHasher13,
    slots: Vec<Slot>,
    keys: usize,
    keys_max: usize,
}

impl std::fmt::Debug for KeyMap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyMap").field("keys", &self.keys).field("keys_max", &self.keys_max).finish_non_exhaustive()
    }
}

impl KeyMap {
    /// Creates a map that is sized for `records` distinct keys, but uses at most `bytes` bytes. `seed` must be random.
    pub(crate) fn new(bytes: usize, records: u64, seed: &[u8; 16]) -> Self {
        let needed =
            usize::try_from(records).unwrap_or(usize::MAX).saturating_mul(10).div_ceil(FILLED_OF_TEN).saturating_add(1);
        let slots = (bytes / SLOT_BYTES).min(needed);
        let keys_max = slots.saturating_mul(FILLED_OF_TEN) / 10;
        Self { hasher: SipHasher13::new_with_key(seed), slots: vec![Slot::default(); slots], keys: 0, keys_max }
    }

    /// The number of keys that can still be added before the map is full.
    pub(crate) fn room(&self) -> usize {
        self.keys_max - self.keys
    }

    /// Sets the latest offset of `key`. The caller checks [`KeyMap::room`] first.
    pub(crate) fn note(&mut self, key: &[u8], offset: Offset) {
        let hash = self.hash(key);
        let at = self.find(hash);
        let slot = &mut self.slots[at];
        if slot.offset == 0 {
            assert!(self.keys < self.keys_max, "the caller has checked that the map has room");
            self.keys += 1;
        }
        *slot = Slot { hash, offset: offset.get() + 1 };
    }

    /// The latest offset of `key`.
    pub(crate) fn latest(&self, key: &[u8]) -> Option<Offset> {
        if self.keys == 0 {
            return None;
        }
        self.slots[self.find(self.hash(key))].offset.checked_sub(1).and_then(Offset::new)
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        let mut hasher = self.hasher;
        hasher.write(key);
        let hash = hasher.finish128();
        [hash.h1, hash.h2]
    }

    /// Finds the slot that holds this hash, or the free slot where it belongs. There is always a free slot.
    fn find(&self, hash: [u64; 2]) -> usize {
        let slots = self.slots.len() as u64;
        // The remainder is smaller than `slots`, which is a `usize`.
        let mut at = usize::try_from(hash[0] % slots).unwrap_or(0);
        while self.slots[at].offset != 0 && self.slots[at].hash != hash {
            at = if at + 1 == self.slots.len() { 0 } else { at + 1 };
        }
        at
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The map returns the same as a sorted map, up to its last free slot, and needs no more memory than allowed.
        #[test]
        fn the_map_equals_a_sorted_map(
            keys in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..3), 0..400),
            bytes in 0_usize..8_000,
            seed: [u8; 16],
        ) {
            let mut map = KeyMap::new(bytes, keys.len() as u64, &seed);
            let mut model = BTreeMap::new();
            prop_assert!(map.slots.len() * SLOT_BYTES <= bytes);
            for (n, key) in keys.iter().enumerate() {
                if map.room() == 0 {
                    prop_assert!(model.len() * SLOT_BYTES * 10 / FILLED_OF_TEN + 2 * SLOT_BYTES > bytes, "it fills what it was given");
                    break;
                }
                map.note(key, Offset::new(n as u64).unwrap());
                model.insert(key, n as u64);
            }
            prop_assert_eq!(map.keys, model.len());
            for key in &keys {
                prop_assert_eq!(map.latest(key).map(Offset::get), model.get(key).copied());
            }
            prop_assert_eq!(map.latest(b"none of them"), None);
        }
    }
}
