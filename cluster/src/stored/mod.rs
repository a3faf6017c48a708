//! The types for appending batches to a log, and for reading stored batches into memory or as file ranges.

pub mod append;
mod disk_reads;
mod file_ranges;
pub(crate) mod keys;
pub(crate) mod read;
pub(crate) mod streams;

pub use self::disk_reads::start_read;
pub(crate) use self::disk_reads::{ReadOwner, compute_on};
pub use self::file_ranges::{FileRanges, Pieces};
pub(crate) use self::read::{Batches, ReadRange, blocking, find, find_records, read};
