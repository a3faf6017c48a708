//! A segment's sparse time index, which tells where to start searching for a timestamp. It is kept in memory, and
//! written next to a sealed segment in Kafka's format. Each 12-byte entry holds the largest timestamp so far, and the
//! last offset of the batch with that timestamp, relative to the segment's base offset.
//!
//! Timestamps of batches may be in any order. The largest timestamp so far only grows, so the index can be searched.

use parking_lot::RwLock;

/// A time index entry. It points to the first batch in the segment that has a record with `timestamp`. No earlier batch
/// has a larger timestamp.
///
/// The batch's last offset is the segment's base offset plus `relative`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeEntry {
    /// The largest record timestamp in the segment so far, in ms since 1970-01-01 UTC.
    pub timestamp: i64,
    /// The last offset of the batch, relative to the segment's base offset.
    pub relative: u32,
}

impl TimeEntry {
    /// Size of an entry in the file.
    pub const BYTES: usize = 12;
}

/// The time index of one segment. One thread writes it, and any number read it.
#[derive(Debug, Default)]
pub struct TimeIndex {
    entries: RwLock<Vec<TimeEntry>>,
}

impl TimeIndex {
    /// Appends an entry if its timestamp is larger than the last entry's.
    pub(crate) fn push(&self, entry: TimeEntry) {
        if self.last().is_none_or(|last| last.timestamp < entry.timestamp) {
            self.entries.write().push(entry);
        }
    }

    pub(crate) fn last(&self) -> Option<TimeEntry> {
        self.entries.read().last().copied()
    }

    /// Reads the bytes of an index file. `None` if timestamps and offsets do not ascend.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (entries, rest) = bytes.as_chunks::<{ TimeEntry::BYTES }>();
        let index = Self::default();
        let mut last: Option<TimeEntry> = None;
        for [t0, t1, t2, t3, t4, t5, t6, t7, a, b, c, d] in entries {
            let timestamp = i64::from_be_bytes([*t0, *t1, *t2, *t3, *t4, *t5, *t6, *t7]);
            let entry = TimeEntry { timestamp, relative: u32::from_be_bytes([*a, *b, *c, *d]) };
            if last.is_some_and(|last| last.timestamp >= entry.timestamp || last.relative >= entry.relative) {
                return None;
            }
            last = Some(entry);
            index.entries.write().push(entry);
        }
        rest.is_empty().then_some(index)
    }

    pub(crate) fn into_entries(self) -> Vec<TimeEntry> {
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

    /// The last entry whose timestamp is at most `timestamp`. All records before that entry's batch have timestamps
    /// below `timestamp`.
    pub fn lookup(&self, timestamp: i64) -> Option<TimeEntry> {
        self.last_where(|entry| entry.timestamp <= timestamp)
    }

    /// The last entry that covers only batches before the relative offset `end`.
    pub fn last_before(&self, end: u64) -> Option<TimeEntry> {
        self.last_where(|entry| u64::from(entry.relative) < end)
    }

    /// Binary search for the last entry that satisfies `holds`, which must be true for a prefix of the entries.
    fn last_where(&self, holds: impl Fn(&TimeEntry) -> bool) -> Option<TimeEntry> {
        let entries = self.entries.read();
        entries[..entries.partition_point(holds)].last().copied()
    }

    /// Encodes the `.timeindex` file. `closing`, the entry for the segment's largest timestamp, is appended if that
    /// timestamp exceeds the last indexed one.
    pub(crate) fn to_bytes_closed_by(&self, closing: Option<TimeEntry>) -> Vec<u8> {
        let mut bytes = self.to_bytes();
        if let Some(entry) = closing.filter(|entry| self.last().is_none_or(|last| last.timestamp < entry.timestamp)) {
            bytes.extend_from_slice(&entry.timestamp.to_be_bytes());
            bytes.extend_from_slice(&entry.relative.to_be_bytes());
        }
        bytes
    }

    /// The bytes of the index file.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.len() * TimeEntry::BYTES);
        for entry in self.entries.read().iter() {
            bytes.extend_from_slice(&entry.timestamp.to_be_bytes());
            bytes.extend_from_slice(&entry.relative.to_be_bytes());
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// For timestamps in any order, no record with the wanted timestamp or a later one is before the result of a
        /// lookup, and the result is as late as the entries allow.
        #[test]
        fn a_lookup_skips_no_record(
            timestamps in proptest::collection::vec(0_i64..60, 0..80), every in 1_usize..7, wanted in 0_i64..70,
        ) {
            let index = TimeIndex::default();
            let mut largest: Option<TimeEntry> = None;
            let mut entries = Vec::new();
            for (relative, timestamp) in (0_u32..).zip(&timestamps) {
                if largest.is_none_or(|largest| largest.timestamp < *timestamp) {
                    largest = Some(TimeEntry { timestamp: *timestamp, relative });
                }
                if (relative as usize).is_multiple_of(every) {
                    index.push(largest.unwrap());
                    entries.push(largest.unwrap());
                }
            }
            let found = index.lookup(wanted);
            prop_assert_eq!(found, entries.iter().rev().find(|entry| entry.timestamp <= wanted).copied());
            if let Some(found) = found {
                prop_assert!(timestamps[..found.relative as usize].iter().all(|timestamp| *timestamp < wanted));
            }
        }
    }

    /// The bytes on disk are Kafka's, and an entry without a larger timestamp is left out.
    #[test]
    fn an_entry_has_the_golden_bytes() {
        let index = TimeIndex::default();
        index.push(TimeEntry { timestamp: 1_700_000_000_000, relative: 3 });
        index.push(TimeEntry { timestamp: 1_700_000_000_000, relative: 9 });
        assert_eq!(index.to_bytes(), [0, 0, 1, 0x8b, 0xcf, 0xe5, 0x68, 0, 0, 0, 0, 3]);
    }
}
