//! Computes the checksum of backup files, a 64-bit XXH3 hash.

use std::fmt;
use std::hash::Hasher as _;

use twox_hash::XxHash3_64;

/// An XXH3 checksum that is computed incrementally.
#[derive(Default)]
pub struct Checksum(XxHash3_64);

// The functions are never inlined, because a caller without optimisation would compile its own slow copy of the hash.
impl Checksum {
    /// The checksum of `bytes`.
    #[inline(never)]
    pub fn of(bytes: &[u8]) -> u64 {
        XxHash3_64::oneshot(bytes)
    }

    /// Adds `bytes` to the checksum.
    #[inline(never)]
    pub fn write(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }

    /// Returns the checksum of all bytes written so far.
    #[inline(never)]
    pub fn finish(&self) -> u64 {
        self.0.finish()
    }
}

impl fmt::Debug for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Checksum({:016x})", self.finish())
    }
}
