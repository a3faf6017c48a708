//! The backlog of a FIFO: its undelivered records, stored in a few bytes each.
//!
//! Each record is encoded as one to three varints (seven bits per byte, least significant first):
//!
//! ```text
//! zigzag(offset − previous offset) << 2 | has a source << 1 | has an expiry;  source;  expiry in ms
//! ```
//!
//! The source is stored only if it differs from the previous record's. Encoding starts from source 0 and offset 0.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use tidegate_types::{Offset, Timestamp};

use super::terms::{Address, NEVER, SourceIndex};

const HAS_EXPIRY: u64 = 1;
const HAS_SOURCE: u64 = 2;

/// A queue record that has not been delivered yet. The record's offset must not exceed [`Offset::MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BacklogEntry {
    pub(super) address: Address,
    pub(super) expires: Timestamp,
}

/// A compact list of undelivered records, in the order in which they were added.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(into = "Vec<u8>", try_from = "Vec<u8>")]
pub(super) struct Backlog {
    bytes: VecDeque<u8>,
    /// The partition and offset relative to which the first record is delta-encoded.
    previous: Address,
    last: Address,
    len: usize,
    /// Whether the records may come from several partitions, or be out of offset order.
    is_mixed: bool,
}

impl Backlog {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn memory(&self) -> usize {
        self.bytes.capacity()
    }

    pub(super) fn push(&mut self, BacklogEntry { address, expires }: BacklogEntry) {
        let gap = address.offset.to_i64() - self.last.offset.to_i64();
        let zigzag = ((gap << 1) ^ (gap >> 63)).cast_unsigned();
        let has_source = address.source != self.last.source;
        let has_expiry = expires != NEVER;

        self.put((zigzag << 2) | (HAS_SOURCE * u64::from(has_source)) | (HAS_EXPIRY * u64::from(has_expiry)));
        if has_source {
            self.put(address.source.place() as u64);
        }
        if has_expiry {
            self.put(expires.millis().cast_unsigned());
        }

        self.is_mixed = !self.is_empty() && (self.is_mixed || has_source || gap < 0);
        self.last = address;
        self.len += 1;
    }

    pub(super) fn pop(&mut self) -> Option<BacklogEntry> {
        let mut rest = self.bytes.iter().copied();
        let first = take(&mut rest, self.previous)?;
        let used = self.bytes.len() - rest.len();

        self.bytes.drain(..used);
        if self.bytes.len() < self.bytes.capacity() / 4 {
            self.bytes.shrink_to(2 * self.bytes.len());
        }
        self.previous = first.address;
        self.len -= 1;
        Some(first)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = BacklogEntry> {
        let mut rest = self.bytes.iter().copied();
        let mut previous = self.previous;
        std::iter::from_fn(move || take(&mut rest, previous).inspect(|record| previous = record.address))
    }

    /// Returns enough records for the caller to find the lowest offset in each partition. If the list holds one
    /// partition's records in offset order, that is just the first record. Otherwise it is all of them.
    pub(super) fn lowest(&self) -> impl Iterator<Item = Address> {
        self.iter().take(if self.is_mixed { self.len } else { 1 }).map(|record| record.address)
    }

    pub(super) fn contains(&self, address: Address) -> bool {
        let is_beyond = |other: Address| other.source != address.source || other.offset > address.offset;
        let mut candidates = self.iter().take_while(|record| self.is_mixed || !is_beyond(record.address));
        candidates.any(|record| record.address == address)
    }

    fn put(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.bytes.push_back(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        self.bytes.push_back(number.to_le_bytes()[0]);
    }
}

/// Decodes the next entry, which is stored relative to `previous`; `None` if the bytes end or are invalid.
fn take(bytes: &mut impl Iterator<Item = u8>, previous: Address) -> Option<BacklogEntry> {
    let head = take_number(bytes)?;
    let zigzag = head >> 2;
    let gap = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
    let offset = Offset::from_i64(previous.offset.to_i64() + gap)?;

    let source = match head & HAS_SOURCE {
        0 => previous.source,
        _ => SourceIndex(take_number(bytes)?.try_into().ok()?),
    };
    let expires = match head & HAS_EXPIRY {
        0 => NEVER,
        _ => Timestamp::from_millis(take_number(bytes)?.cast_signed()),
    };
    Some(BacklogEntry { address: Address { source, offset }, expires })
}

fn take_number(bytes: &mut impl Iterator<Item = u8>) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = bytes.next()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

impl FromIterator<BacklogEntry> for Backlog {
    fn from_iter<I: IntoIterator<Item = BacklogEntry>>(records: I) -> Self {
        let mut backlog = Self::default();
        records.into_iter().for_each(|record| backlog.push(record));
        backlog
    }
}

impl From<Backlog> for Vec<u8> {
    fn from(backlog: Backlog) -> Self {
        Backlog::from_iter(backlog.iter()).bytes.into()
    }
}

impl TryFrom<Vec<u8>> for Backlog {
    type Error = &'static str;

    fn try_from(bytes: Vec<u8>) -> Result<Self, Self::Error> {
        let mut rest = bytes.into_iter();
        let mut backlog = Self::default();
        while rest.len() > 0 {
            backlog.push(take(&mut rest, backlog.last).ok_or("a queue's stored backlog is damaged")?);
        }
        Ok(backlog)
    }
}
