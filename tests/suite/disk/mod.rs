//! The files of a node: their format, deletion of records, crashes, and disks that fail.

mod compaction;
mod crash;
mod data_directory;
pub(crate) mod erasure;
mod full;
mod oracles;
mod repair;
mod retention;
pub(crate) mod second_reader;
mod sick;
mod trim;
