//! An entry of the key index, which stands for one record.

use tidegate_types::{Offset, varint};

const TOMBSTONE: u64 = 1;
const TRANSACTIONAL: u64 = 1 << 63;

/// A record's offset, and whether the record is a tombstone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Entry(u64);

impl Entry {
    pub(super) fn new(offset: Offset, is_tombstone: bool) -> Self {
        Self(offset.get() << 1 | u64::from(is_tombstone))
    }

    /// Marks the record as part of a transaction. Only memtables have such entries, because a run holds no record whose
    /// outcome is open.
    pub(super) fn with_transaction(self, is_transactional: bool) -> Self {
        Self(self.0 & !TRANSACTIONAL | if is_transactional { TRANSACTIONAL } else { 0 })
    }

    pub(super) fn offset(self) -> Offset {
        Offset::new((self.0 & !TRANSACTIONAL) >> 1).unwrap_or(Offset::MAX)
    }

    pub(super) fn is_tombstone(self) -> bool {
        self.0 & TOMBSTONE != 0
    }

    pub(super) fn is_transactional(self) -> bool {
        self.0 & TRANSACTIONAL != 0
    }

    /// The key's `key_end` if this is the key's last record.
    pub(super) fn key_end(self) -> Offset {
        if self.is_tombstone() { Offset::ZERO } else { self.offset().next() }
    }

    /// Encodes the entry as its difference from `previous`.
    pub(super) fn put(self, previous: Self, out: &mut Vec<u8>) {
        varint::put(out, self.0.wrapping_sub(previous.0).cast_signed());
    }

    pub(super) fn take(previous: Self, bytes: &mut &[u8]) -> Option<Self> {
        varint::take_i64(bytes).map(|delta| Self(previous.0.wrapping_add_signed(delta)))
    }
}
