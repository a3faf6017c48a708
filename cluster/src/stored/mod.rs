//! Stored batches that are read from a log: into memory, or as ranges of its files.

pub(crate) mod file_ranges;
pub(crate) mod read;
