//! Errors of this crate.

use std::path::PathBuf;

use tidegate_types::ErrorCode;

/// An error of a file, a log or the data directory.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The operating system returned an error.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
    /// A file is damaged. Nothing was cut or skipped; the operator has to decide.
    #[error("{}: corrupt at byte {position}: {reason}", path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The first damaged byte.
        position: u64,
        /// The kind of damage.
        reason: String,
    },
    /// The data directory cannot be used.
    #[error("data directory {}: {reason}", path.display())]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// A write or sync of the log has failed before. Only synced records are certain to be on the disk.
    #[error("the log stopped taking writes: {reason}")]
    Poisoned {
        /// The first error.
        reason: String,
    },
    /// Batches from the leader do not fit a follower's log. Nothing was written; the log has to be truncated first.
    #[error("the leader's batches do not follow the log's end: {reason}")]
    OutOfSequence {
        /// The expected and the actual position.
        reason: String,
    },
    /// The log cannot be compacted. It can still be read and written.
    #[error("the log cannot be compacted: {reason}")]
    Compaction {
        /// The reason.
        reason: String,
    },
    /// RocksDB returned an error.
    #[error("key-value store: {0}")]
    Kv(String),
}

/// Whether there is no free space, on the disk or in a quota. The file is not damaged.
pub(crate) fn is_full(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded)
}

/// Whether the disk has lost the file's data, or the data is invalid. Other errors say nothing about the file.
pub(crate) fn is_unreadable(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::InvalidData
        || error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

/// Whether the process has too many open files. This says nothing about the file.
pub(crate) fn is_short_of_handles(error: &std::io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::MFILE.raw_os_error())
}

impl Error {
    /// The code in the answer to a client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Io { source, .. } if is_full(source) => ErrorCode::StorageFull,
            Self::Io { source, .. } if is_short_of_handles(source) => ErrorCode::TooManyOpenFiles,
            Self::Io { .. }
            | Self::Directory { .. }
            | Self::Poisoned { .. }
            | Self::OutOfSequence { .. }
            | Self::Compaction { .. }
            | Self::Kv(_) => ErrorCode::StorageFailed,
            Self::Corrupt { .. } => ErrorCode::CorruptLog,
        }
    }

    /// Whether a file is damaged or lost for good. Other errors may be temporary.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Io { source, .. } => is_unreadable(source),
            Self::Corrupt { .. } => true,
            _ => false,
        }
    }

    /// Whether a file does not exist.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == std::io::ErrorKind::NotFound)
    }

    pub(crate) fn io(action: &'static str, path: &std::path::Path) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io { action, path: path.to_owned(), source }
    }
}
