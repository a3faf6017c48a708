//! Remembers a partition's idempotency keys in arrival order, each with the offset of its records.
//!
//! A key uses 24 bytes, plus 5 bytes in a hash table that is at least half full. A key expires when the idempotency
//! window has passed since its arrival, or is evicted earlier if there are too many keys.
//! [`IdempotencyKeys::remembered_ms`] then reports the shortened window.

use std::collections::VecDeque;

use hashbrown::HashTable;
use tidegate_types::Offset;
use tidegate_types::producer_id::ProducerId;

/// How long a partition remembers idempotency keys, and how many.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdempotencyConfig {
    /// `idempotency.window.ms`: how long a key is remembered.
    pub window_ms: i64,
    /// `idempotency.window.entries`: the maximum number of keys in a partition.
    pub entries_max: usize,
}

/// A remembered idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdempotencyEntry {
    /// A hash of the idempotency key. Batch headers store this hash as the producer id.
    pub id: i64,
    /// A 31-bit hash of the request body, stored as the sequence in batch headers. The hash distinguishes a retry from
    /// a request that reuses the key for other records.
    pub sequence: i32,
    /// The offset of the first record that was written with this key.
    pub offset: Offset,
    /// When the records with this idempotency key arrived, in ms since 1970-01-01 UTC. The time is stored in 44 bits,
    /// which is enough until the year 2527.
    pub arrival: i64,
}

/// An `IdempotencyEntry` packed into three words, as stored in memory and in files:
/// - Word 0: the id.
/// - Word 1: the offset (53 bits), and the upper 11 bits of the arrival time.
/// - Word 2: the lower 33 bits of the arrival time, and the sequence.
pub(super) type Packed = [u64; 3];

const ARRIVAL_LOW_BITS: u32 = 33;
const ARRIVAL_HIGH_BITS: u32 = 11;
const SEQUENCE_BITS: u32 = 31;
const ARRIVAL_MAX: u64 = (1 << (ARRIVAL_LOW_BITS + ARRIVAL_HIGH_BITS)) - 1;

impl IdempotencyEntry {
    pub(super) fn pack(self) -> Packed {
        let arrival = u64::try_from(self.arrival).unwrap_or(0).min(ARRIVAL_MAX);
        let place = self.offset.get() << ARRIVAL_HIGH_BITS | arrival >> ARRIVAL_LOW_BITS;
        let rest = (arrival & ((1 << ARRIVAL_LOW_BITS) - 1)) << SEQUENCE_BITS | u64::from(self.sequence.unsigned_abs());
        [self.id.cast_unsigned(), place, rest]
    }

    /// Decodes a bit-packed entry. Returns `None` if it is invalid.
    pub(super) fn unpack([id, place, rest]: Packed) -> Option<Self> {
        let arrival = (place & ((1 << ARRIVAL_HIGH_BITS) - 1)) << ARRIVAL_LOW_BITS | rest >> SEQUENCE_BITS;
        let sequence = i32::try_from(rest & ((1 << SEQUENCE_BITS) - 1)).ok()?;
        let id = id.cast_signed();
        let offset = Offset::new(place >> ARRIVAL_HIGH_BITS)?;
        ProducerId::from_i64(id).is_some_and(ProducerId::is_idempotency_key).then_some(Self {
            id,
            sequence,
            offset,
            arrival: arrival.cast_signed(),
        })
    }
}

/// The idempotency keys of one partition.
#[derive(Debug)]
pub struct IdempotencyKeys {
    rules: IdempotencyConfig,
    /// Entries in the order of their arrival.
    ring: VecDeque<Packed>,
    /// The serial number of the first entry in `ring`. Entries are numbered consecutively, with wraparound.
    first: u32,
    /// Maps each key's id (a hash of the key) to the serial number of its entry in `ring`.
    places: HashTable<u32>,
    /// The arrival time of the newest idempotency key that was evicted before it expired. Retries of requests up to
    /// that time may no longer be recognised.
    let_go: Option<i64>,
    now: i64,
}

/// Converts an idempotency key's id to a hash for the lookup table. Rotating its bits is enough, because the id is
/// already a hash of the key.
fn hash(id: u64) -> u64 {
    // The hash table relies on the top bits, but the top two bits are the same in all ids.
    id.rotate_left(2)
}

impl IdempotencyKeys {
    /// The estimated memory use of one idempotency key: 24 bytes for its entry, 6 to 11 bytes in the hash table, and up
    /// to 50% more for unused capacity.
    pub(super) const KEY_BYTES: usize = 48;

    /// Creates an empty set of idempotency keys. `now` is the current time, in ms.
    pub fn new(rules: IdempotencyConfig, now: i64) -> Self {
        Self { rules, ring: VecDeque::new(), first: 0, places: HashTable::new(), let_go: None, now }
    }

    pub fn len(&self) -> usize {
        self.ring.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ring.is_empty()
    }

    /// Changes how long and how many idempotency keys are remembered, with immediate effect.
    pub fn set_rules(&mut self, rules: IdempotencyConfig) {
        self.rules = rules;
    }

    /// Sets the current time, in ms, against which idempotency keys expire. The time never moves back.
    pub fn advance(&mut self, now: i64) {
        self.now = self.now.max(now);
        let oldest = self.now.saturating_sub(self.rules.window_ms);
        while self.ring.front().copied().and_then(IdempotencyEntry::unpack).is_some_and(|key| key.arrival <= oldest) {
            self.drop_oldest();
        }
        self.keep(self.rules.entries_max);
    }

    /// Removes the oldest idempotency keys until there are at most `most`.
    pub(super) fn keep(&mut self, most: usize) {
        while self.ring.len() > most {
            self.let_oldest_go();
        }
        // Removing many keys also frees their memory.
        if self.ring.capacity() > 4 * self.ring.len().max(1024) {
            let ring = &self.ring;
            let first = self.first;
            let room = 2 * self.ring.len();
            let at = |number: &u32| ring.get(number.wrapping_sub(first) as usize).map_or(0, |packed| packed[0]);
            self.places.shrink_to(room, |number| hash(at(number)));
            self.ring.shrink_to(room);
        }
    }

    /// Shifts the idempotency keys' arrival times by `by` ms after a wall clock jump, so that their ages stay the same.
    pub(super) fn shift(&mut self, by: i64) {
        self.now = self.now.saturating_add(by);
        self.let_go = self.let_go.map(|let_go| let_go.saturating_add(by));
        for packed in &mut self.ring {
            if let Some(key) = IdempotencyEntry::unpack(*packed) {
                *packed = IdempotencyEntry { arrival: key.arrival.saturating_add(by), ..key }.pack();
            }
        }
    }

    /// Notes that idempotency keys which arrived before now may have been lost. `remembered_ms`, which reports how far
    /// back duplicates are detected, then counts from now.
    pub(super) fn miss(&mut self) {
        self.let_go = Some(self.now);
    }

    /// Looks up an idempotency key by its id, which is a hash of the key.
    pub fn find(&self, id: i64) -> Option<IdempotencyEntry> {
        let id = id.cast_unsigned();
        let number = self.places.find(hash(id), |number| self.at(*number)[0] == id)?;
        IdempotencyEntry::unpack(self.at(*number))
            .filter(|key| key.arrival > self.now.saturating_sub(self.rules.window_ms))
    }

    /// Whether the idempotency key has expired at `now`.
    pub(super) fn is_over(&self, key: &IdempotencyEntry, now: i64) -> bool {
        key.arrival <= now.max(self.now).saturating_sub(self.rules.window_ms)
    }

    /// Remembers an idempotency key, with the offset of the records that were written with it.
    pub(super) fn note(&mut self, id: i64, sequence: i32, offset: Offset) {
        self.push(IdempotencyEntry { id, sequence, offset, arrival: self.now });
        self.keep(self.rules.entries_max);
    }

    /// Appends an entry. It replaces an earlier one with the same id.
    pub(super) fn push(&mut self, key: IdempotencyEntry) {
        let ring = &self.ring;
        let first = self.first;
        let number = first.wrapping_add(u32::try_from(ring.len()).unwrap_or(u32::MAX));
        let packed = key.pack();
        let at = |number: u32| ring.get(number.wrapping_sub(first) as usize).map_or(packed[0], |packed| packed[0]);
        let known = self.places.find_entry(hash(packed[0]), |number| at(*number) == packed[0]);
        match known {
            Ok(mut entry) => *entry.get_mut() = number,
            Err(_) => {
                self.places.insert_unique(hash(packed[0]), number, |number| hash(at(*number)));
            }
        }
        self.ring.push_back(packed);
    }

    /// Merges `keys` into the remembered idempotency keys. The added keys may be older than the keys that are already
    /// remembered.
    pub(super) fn insert_all(&mut self, mut keys: Vec<IdempotencyEntry>) {
        if keys.is_empty() {
            return;
        }
        keys.extend(self.ring.drain(..).filter_map(IdempotencyEntry::unpack));
        keys.sort_by_key(|key| (key.arrival, key.offset));

        self.places.clear();
        keys.into_iter().for_each(|key| self.push(key));
        self.advance(self.now);
    }

    /// The effective idempotency window, in ms: the configured window, or less if keys had to be evicted early.
    pub fn remembered_ms(&self) -> i64 {
        self.let_go
            .map_or(self.rules.window_ms, |let_go| self.rules.window_ms.min(self.now.saturating_sub(let_go).max(0)))
    }

    /// All remembered idempotency keys in their bit-packed form, oldest first.
    pub(super) fn packed(&self) -> impl ExactSizeIterator<Item = &Packed> {
        self.ring.iter()
    }

    /// The arrival time of the newest idempotency key that was evicted before it expired. Retries of requests up to
    /// that time may no longer be recognised.
    pub(super) fn let_go(&self) -> Option<i64> {
        self.let_go
    }

    pub(super) fn set_let_go(&mut self, let_go: Option<i64>) {
        self.let_go = let_go;
    }

    fn at(&self, number: u32) -> Packed {
        self.ring.get(number.wrapping_sub(self.first) as usize).copied().unwrap_or_default()
    }

    fn let_oldest_go(&mut self) {
        if let Some(key) = self.ring.front().copied().and_then(IdempotencyEntry::unpack) {
            self.let_go = self.let_go.max(Some(key.arrival));
        }
        self.drop_oldest();
    }

    fn drop_oldest(&mut self) {
        let Some([id, ..]) = self.ring.front().copied() else { return };
        // The table may have a later entry with the same id.
        if let Ok(entry) = self.places.find_entry(hash(id), |number| *number == self.first) {
            entry.remove();
        }
        self.ring.pop_front();
        self.first = self.first.wrapping_add(1);
        if self.ring.is_empty() {
            self.ring = VecDeque::new();
            self.places = HashTable::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tidegate_types::producer_id::IDEMPOTENCY_KEY_IDS;

    use super::*;

    const RULES: IdempotencyConfig = IdempotencyConfig { window_ms: 1_000, entries_max: 100 };

    fn offset(n: u64) -> Offset {
        Offset::new(n).unwrap()
    }

    fn id(n: u64) -> i64 {
        // Ids are as random as hashes.
        IDEMPOTENCY_KEY_IDS | (n.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 2).cast_signed()
    }

    /// An entry survives packing into 24 bytes, also at the ends of every range.
    #[test]
    fn keys_are_packed() {
        for (n, sequence, at, arrival) in
            [(0, 0, 0, 0), (7, 5, 9, 1_763_709_600_000), (u64::MAX, i32::MAX, Offset::MAX.get(), (1 << 44) - 1)]
        {
            let key = IdempotencyEntry { id: id(n), sequence, offset: offset(at), arrival };
            assert_eq!(IdempotencyEntry::unpack(key.pack()), Some(key));
        }
        assert_eq!(IdempotencyEntry::unpack([7, 0, 0]), None, "an id that is no key's");
    }

    /// In any order of operations, the known keys are exactly those that arrived within the window and were not too
    /// many, each with its latest offset.
    #[test]
    fn keys_are_known_within_the_window() {
        let mut random = crate::io::SplitMix(5);
        let mut window = IdempotencyKeys::new(RULES, 0);
        // By id: sequence, offset, arrival, number.
        let mut model: BTreeMap<i64, (i32, u64, i64)> = BTreeMap::new();
        let mut order: VecDeque<(i64, i64)> = VecDeque::new();
        let mut now = 0;
        for n in 0..50_000_u64 {
            now += i64::try_from(random.below(20)).unwrap();
            window.advance(now);
            let who = id(random.below(300));
            let known = model.get(&who).copied().filter(|(_, _, arrival)| *arrival > now - RULES.window_ms);
            assert_eq!(window.find(who).map(|key| (key.sequence, key.offset.get(), key.arrival)), known, "{n}");
            if known.is_none() {
                let sequence = i32::try_from(random.below(1 << 31)).unwrap();
                window.note(who, sequence, offset(n));
                model.insert(who, (sequence, n, now));
                order.push_back((now, who));
            }
            while order.len() > RULES.entries_max
                || order.front().is_some_and(|(arrival, _)| *arrival <= now - RULES.window_ms)
            {
                let (arrival, gone) = order.pop_front().unwrap();
                model.retain(|who, known| (*who, known.2) != (gone, arrival));
            }
            assert_eq!(window.len(), order.len());
        }
    }

    /// If there are too many keys, the oldest are removed, and `remembered_ms` is shorter than the window.
    #[test]
    fn remembered_ms_is_shorter_for_a_full_window() {
        let mut window = IdempotencyKeys::new(RULES, 0);
        window.advance(10_000);
        assert_eq!(window.remembered_ms(), 1_000);
        for n in 0..150_u64 {
            window.advance(10_000 + n.cast_signed());
            window.note(id(n), 0, offset(n));
        }
        assert_eq!(
            (window.len(), window.find(id(49)), window.find(id(50)).map(|key| key.offset)),
            (100, None, Some(offset(50)))
        );
        assert_eq!(window.remembered_ms(), 100, "the last that went came at 10,049");
        window.advance(10_049 + 1_000);
        assert_eq!(window.remembered_ms(), 1_000);
        window.advance(9_000);
        assert!(window.find(id(60)).is_some(), "a clock that goes back keeps what is there");
        window.set_rules(IdempotencyConfig { window_ms: 1_000, entries_max: 10 });
        window.advance(11_049);
        assert_eq!(window.len(), 10);
    }
}
