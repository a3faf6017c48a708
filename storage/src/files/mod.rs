//! Segment file names, and the checkpoint, marker and identity files of a data directory and its partitions.

pub mod checkpoint;
pub mod directory_check;
pub(crate) mod directory_identity;
pub(crate) mod leader_epochs;
pub(crate) mod partition_metadata;
pub(crate) mod segment_files;
pub(crate) mod shutdown_marker;
pub(crate) mod suspect_segments;
