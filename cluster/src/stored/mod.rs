//! Stored batches that are read from a log: into memory, or as ranges of its files.

mod file_ranges;
pub(crate) mod read;

pub use self::file_ranges::{FileRanges, Pieces};
pub(crate) use self::read::{Batches, ReadRange, blocking, find, find_records, read, read_blocking};
