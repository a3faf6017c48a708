//! The types for record offsets and leader epochs.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A record's position in its partition: 0, 1, 2 … Never used twice.
///
/// Offsets are below 2⁵³, which every JSON parser can read. A partition with a million records per second reaches this
/// after 285 years.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Offset(u64);

impl Offset {
    /// The first offset of every partition.
    pub const ZERO: Self = Self(0);
    /// The largest offset: 2⁵³ − 1.
    pub const MAX: Self = Self((1 << 53) - 1);

    /// Creates an offset; `None` if `offset` is 2⁵³ or more.
    pub const fn new(offset: u64) -> Option<Self> {
        if offset <= Self::MAX.0 { Some(Self(offset)) } else { None }
    }

    /// Converts a signed offset read from a file or a batch; `None` if it is negative or too large.
    pub const fn from_i64(offset: i64) -> Option<Self> {
        if offset < 0 { None } else { Self::new(offset.unsigned_abs()) }
    }

    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the offset as the signed integer that files and batches store.
    pub const fn to_i64(self) -> i64 {
        self.0.cast_signed()
    }

    /// The offset `count` records later; `None` beyond [`Offset::MAX`].
    pub const fn checked_add(self, count: u64) -> Option<Self> {
        match self.0.checked_add(count) {
            Some(sum) => Self::new(sum),
            None => None,
        }
    }

    /// The next offset. [`Offset::MAX`] has none and returns itself.
    pub const fn next(self) -> Self {
        match self.checked_add(1) {
            Some(next) => next,
            None => Self::MAX,
        }
    }

    /// The offset `count` records earlier, or 0.
    pub const fn saturating_sub(self, count: u64) -> Self {
        Self(self.0.saturating_sub(count))
    }

    /// The number of offsets in `[earlier, self)`; 0 if `earlier` is later.
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The version of a partition's leadership. Each new leader has a larger one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LeaderEpoch(i32);

impl LeaderEpoch {
    /// The epoch of the first leader.
    pub const ZERO: Self = Self(0);

    pub const fn new(epoch: i32) -> Self {
        Self(epoch)
    }

    pub const fn get(self) -> i32 {
        self.0
    }
}

impl fmt::Display for LeaderEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
