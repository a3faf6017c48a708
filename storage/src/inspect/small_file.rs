//! Reads checkpoints and other small files for verification, and reports each as valid, missing or damaged.

use std::path::Path;

use crate::Error;
use crate::error::is_short_of_handles;
use crate::io::{Io, read_small};

/// The result of reading a checkpoint or similar file: its parsed contents, or that it is missing or damaged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SmallFile<T> {
    Absent,
    Damaged,
    Valid(T),
}

impl<T> SmallFile<T> {
    /// The contents, if the file exists and is valid.
    pub(super) fn value(&self) -> Option<&T> {
        match self {
            Self::Valid(said) => Some(said),
            Self::Absent | Self::Damaged => None,
        }
    }
}

/// Reads and parses a checkpoint or similar file. A file that is unreadable or larger than 64 MiB counts as damaged.
pub(super) fn read<T>(io: &dyn Io, path: &Path, parse: impl Fn(&[u8]) -> Option<T>) -> Result<SmallFile<T>, Error> {
    match read_small(io, path) {
        Ok(None) => Ok(SmallFile::Absent),
        Ok(Some(bytes)) => Ok(parse(&bytes).map_or(SmallFile::Damaged, SmallFile::Valid)),
        Err(error) if is_short_of_handles(&error) => Err(Error::io("read", path)(error)),
        Err(_) => Ok(SmallFile::Damaged),
    }
}
