//! A segment's sparse offset index, which maps an offset to the file position at which to start reading. The index is
//! kept in memory, and written next to a sealed segment in Kafka's format. Each 8-byte entry holds a batch's last
//! offset, relative to the segment's base offset, and the batch's position.

use parking_lot::RwLock;
use tidegate_types::{BatchHeader, Offset};

/// One entry: the batch at `position` ends with offset `base + relative`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexEntry {
    /// The last offset of the batch, relative to the segment's base offset.
    pub relative: u32,
    /// The position of the batch in the file.
    pub position: u32,
}

/// The bytes of log data between two entries of a rebuilt index. Kafka's default is used, because reads work with any
/// interval.
pub(crate) const INDEX_INTERVAL_BYTES: u64 = 4096;

impl IndexEntry {
    /// Size of an entry in the file.
    pub const BYTES: usize = 8;
}

/// The index of one segment. One thread writes it, and any number read it.
#[derive(Debug, Default)]
pub struct OffsetIndex {
    entries: RwLock<Vec<IndexEntry>>,
}

impl OffsetIndex {
    pub(crate) fn push(&self, entry: IndexEntry) {
        self.entries.write().push(entry);
    }

    pub(crate) fn last(&self) -> Option<IndexEntry> {
        self.entries.read().last().copied()
    }

    /// Reads the bytes of an index file. `None` if offsets and positions do not ascend.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (entries, rest) = bytes.as_chunks::<{ IndexEntry::BYTES }>();
        let index = Self::default();
        let mut last: Option<IndexEntry> = None;
        for [a, b, c, d, e, f, g, h] in entries {
            let entry = IndexEntry {
                relative: u32::from_be_bytes([*a, *b, *c, *d]),
                position: u32::from_be_bytes([*e, *f, *g, *h]),
            };
            if last.is_some_and(|last| last.relative >= entry.relative || last.position >= entry.position) {
                return None;
            }
            last = Some(entry);
            index.push(entry);
        }
        rest.is_empty().then_some(index)
    }

    pub(crate) fn into_entries(self) -> Vec<IndexEntry> {
        self.entries.into_inner()
    }

    /// Returns a copy of the index with only the entries below `end`, an offset relative to the segment's base offset.
    pub(crate) fn before(&self, end: u64) -> Self {
        let entries = self.entries.read();
        let count = entries.partition_point(|entry| u64::from(entry.relative) < end);
        Self { entries: RwLock::new(entries[..count].to_vec()) }
    }

    pub fn len(&self) -> usize {
        self.entries.read().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the file position from which to search for an offset, given relative to the segment's base offset. This
    /// is the position in the last index entry at or before that offset, or 0.
    pub fn lookup(&self, relative: u64) -> u64 {
        self.floor(relative).map_or(0, |entry| u64::from(entry.position))
    }

    /// The last entry at or before the relative offset.
    pub(crate) fn floor(&self, relative: u64) -> Option<IndexEntry> {
        self.last_while(|entry| u64::from(entry.relative) <= relative)
    }

    /// The last entry at or before `position`.
    pub(crate) fn floor_position(&self, position: u64) -> Option<IndexEntry> {
        self.last_while(|entry| u64::from(entry.position) <= position)
    }

    /// Binary search for the last entry that satisfies `is_before`, which must be true for a prefix of the entries.
    fn last_while(&self, is_before: impl Fn(&IndexEntry) -> bool) -> Option<IndexEntry> {
        let entries = self.entries.read();
        entries[..entries.partition_point(is_before)].last().copied()
    }

    /// The bytes of the index file.
    pub fn to_bytes(&self) -> Vec<u8> {
        let entries = self.entries.read();
        entries
            .iter()
            .flat_map(|entry| [entry.relative.to_be_bytes(), entry.position.to_be_bytes()])
            .flatten()
            .collect()
    }
}

/// Decides which batches get an index entry: the first one after every `index.interval.bytes` bytes of log data.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IndexRule {
    interval_bytes: u64,
    since_last_bytes: u64,
}

impl IndexRule {
    pub(crate) fn new(interval_bytes: u64) -> Self {
        Self { interval_bytes, since_last_bytes: 0 }
    }

    pub(crate) fn set_interval(&mut self, interval_bytes: u64) {
        self.interval_bytes = interval_bytes;
    }

    /// Resumes indexing a reopened segment that has `since_last_bytes` bytes of batches after its last index entry.
    pub(crate) fn resume(&mut self, since_last_bytes: u64) {
        self.since_last_bytes = since_last_bytes;
    }

    /// Registers the batch at `position`, and returns an index entry for it if one is due. The first batch of a segment
    /// is never indexed.
    pub(crate) fn batch(&mut self, base: Offset, header: &BatchHeader, position: u64) -> Option<IndexEntry> {
        let due = self.since_last_bytes > self.interval_bytes;
        if due {
            self.since_last_bytes = 0;
        }
        self.since_last_bytes += header.total_bytes() as u64;
        let relative = u32::try_from(header.last_offset().since(base)).ok()?;
        let position = u32::try_from(position).ok()?;
        due.then_some(IndexEntry { relative, position })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// A lookup returns the same as a sorted map.
        #[test]
        fn lookup_is_the_floor(
            gaps in proptest::collection::vec((1_u32..50, 61_u32..5000), 0..200),
            wanted in 0_u64..10_000,
        ) {
            let index = OffsetIndex::default();
            let mut model = BTreeMap::new();
            let mut relative = 0;
            let mut position = 0;
            for (offsets, bytes) in gaps {
                relative += offsets;
                position += bytes;
                index.push(IndexEntry { relative, position });
                model.insert(u64::from(relative), u64::from(position));
            }
            let floor = model.range(..=wanted).next_back().map_or(0, |(_, position)| *position);
            prop_assert_eq!(index.lookup(wanted), floor);
        }
    }

    /// The bytes on disk are Kafka's (base offset 100, last offset 103, position 4200).
    #[test]
    fn an_entry_has_the_golden_bytes() {
        let index = OffsetIndex::default();
        index.push(IndexEntry { relative: 3, position: 4200 });
        assert_eq!(index.to_bytes(), [0, 0, 0, 3, 0, 0, 0x10, 0x68]);
    }
}
