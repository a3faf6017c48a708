//! The storage layer: partition logs on one disk, with their segments, offsets and syncs. This crate knows nothing
//! about leader election, the network or permissions.
//!
//! When [`PartitionLog::sync`] returns, all records below [`PartitionLog::synced_end`] survive a crash, in order and at
//! their offsets. Of the later records, some prefix survives. Damage is never skipped: it causes an error that gives
//! the path and position.
//!
//! ```text
//!   log start          recovery point        synced end       log end
//!      │  sealed segments  │       active segment  │  written    │
//!   ───┼───────────────────┼───────────────────────┼─────────────┼──>  offsets
//!      └── damage here is an error ────────────────┘             │
//!                                   └ a torn write is truncated ─┘
//!
//!   log start ≤ recovery point ≤ synced end ≤ log end
//! ```
//!
//! Each module uses only those below it.
//!
//! | module | subject |
//! |---|---|
//! | [`inspect`] | verifying, dumping and repairing files |
//! | [`store`] | the data directory with its logs; the threads that write and sync |
//! | [`log`] | the log of a partition, for its writer: appends, recovery, retention, truncation |
//! | [`compaction`] | keeping only the latest record of each key |
//! | [`keys`] | the index from keys to offsets |
//! | [`reader`] | reading a log, or finding its batches in files |
//! | [`segment`] | segments, their indexes and their manifest |
//! | [`journal`] | a write-ahead log: one sync for the small appends of all logs |
//! | [`files`] | the names of files; checkpoints and other small files |
//! | [`kv`] | RocksDB for the Raft log and the metadata |
//! | [`producer_state`] | detecting duplicates when producers retry |
//! | [`transactions`] | open and aborted transactions; the last stable offset |
//! | [`io`] | the file system, which tests replace with a faulty one |
//! | [`error`] | the errors |

pub mod compaction;
pub mod error;
pub mod files;
#[cfg(test)]
mod history;
pub mod inspect;
pub mod io;
pub mod journal;
pub mod keys;
pub mod kv;
pub mod log;
pub mod producer_state;
pub mod reader;
pub mod segment;
pub mod store;
pub mod transactions;

pub use compaction::{
    Compacted, CompactionPolicy, CompactionReport, CompactionResult, CompactionRun, Compactor, DirtyRatio, Removal,
};
pub use error::Error;
pub use files::shutdown_marker::PreviousShutdown;
pub use journal::{Journal, JournalStatus, LogKey};
pub use log::recovery::RecoveryReport;
pub use log::{
    ExpiredSegments, LogConfig, PartitionLog, RemovedSegments, ReplacedSegments, RetentionHold, RetentionPolicy,
};
pub use producer_state::{DuplicateCheck, IdempotencyConfig, ProducerDescription, ProducerState};
pub use reader::{FileRange, Isolation, Located, LogReader, ReadMode, ReadResult};
pub use store::creation::NewLog;
pub use store::disk_pool::{DiskPool, SyncObserver, WriteMode};
pub use store::removal::RetiredLog;
pub use store::{DirectoryIdentity, Store};
pub use transactions::{AbortedTransaction, OpenTransaction, StableEnds};

// Tests use the same allocator as the node. With the system allocator, the randomized crash tests spend a fifth of
// their time allocating.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
