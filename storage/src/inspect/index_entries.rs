//! Steps through the entries of an index file so that verification can compare them with the log.

use std::path::Path;

use crate::Error;
use crate::error::is_short_of_handles;
use crate::io::{Io, read_small};

/// A cursor over the entries of an index file, used to compare them with the log. It remembers the first error found.
pub(super) struct Entries<E> {
    entries: std::vec::IntoIter<E>,
    next: Option<E>,
    size: u64,
    passed: u64,
    wrong: Option<IndexError>,
}

/// An error in an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum IndexError {
    Missing,
    Is { position: u64, reason: String },
}

impl IndexError {
    pub(super) fn position(&self) -> u64 {
        match self {
            Self::Missing => 0,
            Self::Is { position, .. } => *position,
        }
    }

    pub(super) fn reason(&self) -> String {
        match self {
            Self::Missing => "the index is lost".to_owned(),
            Self::Is { reason, .. } => reason.clone(),
        }
    }
}

impl<E> Default for Entries<E> {
    fn default() -> Self {
        Self { entries: Vec::new().into_iter(), next: None, size: 1, passed: 0, wrong: None }
    }
}

impl<E: Copy> Entries<E> {
    /// Parses the index file `bytes` into entries of `size` bytes each. `bytes` is `None` if the file is missing.
    pub(super) fn new(bytes: Option<&[u8]>, size: usize, parse: impl Fn(&[u8]) -> Option<Vec<E>>) -> Self {
        let mut entries = Self { size: size as u64, ..Self::default() };
        let Some(bytes) = bytes else {
            entries.wrong = Some(IndexError::Missing);
            return entries;
        };
        let whole = bytes.len() - bytes.len() % size;
        if whole < bytes.len() {
            let reason = format!("the file size ({} bytes) is not a multiple of the entry size ({size})", bytes.len());
            entries.wrong = Some(IndexError::Is { position: whole as u64, reason });
            return entries;
        }
        match parse(bytes) {
            Some(all) => {
                entries.entries = all.into_iter();
                entries.next = entries.entries.next();
            }
            None => entries.wrong = Some(IndexError::Is { position: 0, reason: "entries are out of order".to_owned() }),
        }
        entries
    }

    /// Whether the file exists.
    pub(super) fn is_there(&self) -> bool {
        self.wrong != Some(IndexError::Missing)
    }

    /// The next index entry to compare with the log; `None` once an error has been found in the index.
    pub(super) fn next(&self) -> Option<E> {
        self.next
    }

    pub(super) fn pass(&mut self) {
        self.passed += 1;
        self.next = self.entries.next();
    }

    pub(super) fn deny(&mut self, reason: String) {
        self.wrong = Some(IndexError::Is { position: self.passed * self.size, reason });
        self.next = None;
    }

    pub(super) fn state(&self) -> Option<IndexError> {
        self.wrong.clone()
    }
}

/// Reads an index file of the segment file `log`. If the index is unreadable or larger than 64 MiB, returns a single
/// byte instead, so that the caller reports the index as invalid.
pub(super) fn read_index(io: &dyn Io, log: &Path, suffix: &str) -> Result<Option<Vec<u8>>, Error> {
    let path = log.with_extension(suffix);
    match read_small(io, &path) {
        Err(error) if is_short_of_handles(&error) => Err(Error::io("read", &path)(error)),
        Err(_) => Ok(Some(vec![0])),
        Ok(bytes) => Ok(bytes),
    }
}
