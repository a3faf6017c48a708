//! The error type of the storage layer, and helpers that classify I/O errors.

use std::path::PathBuf;

use tidegate_types::ErrorCode;

/// A failed operation on a file, a log or the data directory.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The operating system returned an error.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// The operation that failed, such as `open`.
        action: &'static str,
        /// The file or directory on which the operation failed.
        path: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
    /// A file is damaged. Nothing was truncated or skipped, so the operator can decide how to repair it.
    #[error("{}: corrupt at byte {position}: {reason}", path.display())]
    Corrupt {
        path: PathBuf,
        /// The file position of the first damaged byte.
        position: u64,
        /// The kind of damage.
        reason: String,
    },
    /// The data directory cannot be used.
    #[error("data directory {}: {reason}", path.display())]
    Directory { path: PathBuf, reason: String },
    /// The log rejects writes because a write or sync has failed. Only synced records are certain to be on disk.
    #[error("the log stopped accepting writes: {reason}")]
    Poisoned {
        /// The write or sync error that made the log reject writes.
        reason: String,
    },
    /// A read has outlived its log.
    #[error("the log is closed")]
    Closed,
    /// The leader's batches do not continue the follower's log. Nothing was written; the log must be truncated first.
    #[error(
        "cannot replicate, because the leader's batches do not continue from the end of this replica's log: {reason}"
    )]
    OutOfSequence {
        /// A description of how the batches' offsets or epochs differ from the expected ones.
        reason: String,
    },
    /// The log cannot be compacted. It can still be read and written.
    #[error("the log cannot be compacted: {reason}")]
    Compaction { reason: String },
    /// RocksDB returned an error.
    #[error("an operation failed in the metadata's key-value store: {0}")]
    Kv(String),
}

/// Whether the disk is full or a disk quota is exceeded. Such an error does not mean that the file is damaged.
pub(crate) fn is_full(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded)
}

/// Whether the error is `EIO` or `InvalidData`, the two I/O errors that are treated as damage to the file.
pub(crate) fn is_unreadable(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::InvalidData
        || error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

/// Whether the process has too many open files. Such an error does not mean that the file is damaged.
pub(crate) fn is_short_of_handles(error: &std::io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::MFILE.raw_os_error())
}

impl Error {
    /// The error code to return to a client.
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
            Self::Closed => ErrorCode::LeaderUnavailable,
        }
    }

    /// Whether a file is damaged or permanently lost. Other errors may be temporary.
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
