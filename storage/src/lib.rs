//! Logs on one disk: segments, offsets and syncs. This crate does not know leaders, the network, or who may read what.
//!
//! When [`PartitionLog::sync`] returns, all records below [`PartitionLog::synced_end`] survive a crash, in order and at
//! their offsets. Of the later records, a prefix survives. Damage is refused with its path and position, and never
//! skipped.
//!
//! ```text
//!   log start          recovery point        synced end       log end
//!      │  sealed segments  │       active segment  │  written    │
//!   ───┼───────────────────┼───────────────────────┼─────────────┼──>  offsets
//!      └── damage here is refused ─────────────────┘             │
//!                                   └ an incomplete write is cut ┘
//!
//!   log start ≤ recovery point ≤ synced end ≤ log end
//! ```
//!
//! | module | subject |
//! |---|---|
//! | [`store`], `directory_identity`, [`files::directory_check`] | the data directory: its logs, its ids and lock, and whether a node may use it |
//! | [`log`], `segment_list` | the log of a partition, for its writer; the list of segments that readers see |
//! | [`journal`] | one sync for the small appends of all logs |
//! | [`reader`] | reading a log, or finding its batches in files |
//! | [`segment`], `segment_files`, `segment_cache` | segments, the names of their files, and the open ones |
//! | [`segment::index`], [`segment::time_index`] | the positions of offsets and timestamps |
//! | [`log::recovery`], `segment_manifest`, `segment_order`, `torn_tail`, `batch_scan` | opening a log after a stop or a crash |
//! | `suspect_segments` | segments whose sync has failed |
//! | [`compaction`] | keeping only the latest record of each key |
//! | `arrivals` | when records were written, for retention and compaction |
//! | `leader_epochs` | the first offset of each leader epoch |
//! | [`producer_state`] | recognising repeated requests |
//! | [`files::checkpoint`], `partition_metadata`, `shutdown_marker` | small files |
//! | `disk`, [`store::disk_pool`] | what all logs share; the threads that write and sync |
//! | [`inspect`] | checking, showing and repairing files |
//! | [`kv`] | RocksDB for the Raft log and the metadata |
//! | [`io`] | the file system, which tests replace with a faulty one |

pub mod compaction;
pub mod error;
pub mod files;
#[cfg(test)]
mod history;
pub mod inspect;
pub mod io;
pub mod journal;
pub mod kv;
pub mod log;
pub mod producer_state;
pub mod reader;
pub mod segment;
pub mod store;

pub use compaction::{
    Compacted, CompactionPolicy, CompactionReport, CompactionResult, CompactionRun, Compactor, DirtyRatio, Removal,
};
pub use error::Error;
pub use files::shutdown_marker::PreviousShutdown;
pub use journal::{Journal, JournalStatus, LogKey};
pub use log::recovery::RecoveryReport;
pub use log::{ExpiredSegments, LogConfig, PartitionLog, RemovedSegments, ReplacedSegments, RetentionPolicy};
pub use producer_state::{DuplicateCheck, IdempotencyConfig, ProducerState};
pub use reader::{FileRange, Located, LogReader, ReadMode, ReadResult};
pub use store::disk_pool::{DiskPool, SyncObserver, WriteMode};
pub use store::{DirectoryIdentity, Store};

// The node's allocator. With the system's, the random histories spend a fifth of their time on allocations.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
