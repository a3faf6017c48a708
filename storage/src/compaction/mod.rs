//! Log compaction keeps only the latest record of each key. The remaining records keep their offsets.
//!
//! ```text
//!   first dirty            run's end     active segment       before the first dirty offset, each key has one record
//!  ───┼──────────────────────┼──────────────┼─────────>
//!     └─ 1 key map: latest ──┘                               in bounded memory: when it is full, the run ends there
//!  └──── 2 segments, in ─────┘                               oldest first, so no older record outlives a younger one
//!          groups, rewritten
//!
//!   rewrite          1 write <base>.log.cleaned, sync it         after a crash, the next start removes it
//!   install          2 rename it to <base>.log.swap, sync dir    after a crash, the next start does the other steps
//!                    3 replace the segments in the list          current readers of the old segments continue
//!   ReplacedSegments 4 remove the old files, sync dir
//!                    5 rename it to <base>.log, sync dir
//! ```
//!
//! The last batch of the rewritten segments is always kept, even if all its records are removed. As a result, a segment
//! still ends where the next one starts, the log end offset never moves, and a reader finds a batch after every offset.
//! A compacted segment may have offset gaps. The log gets an entry in `cleaner-offset-checkpoint` before its first
//! compacted segment is installed; in a log without that entry, offset gaps are treated as damage.
//!
//! A run stops at the last stable offset. Aborted records are removed, and never supersede an earlier record with the
//! same key. Committed batches lose their transactional bit, and transaction markers are removed. Segments are
//! installed oldest first, so a marker is never removed while a batch still depends on it.

mod interrupted;
mod keep_rule;
mod key_map;
mod plan;
mod rate_limiter;
mod rewrite;
mod run;

pub(crate) use interrupted::{finish_interrupted, with_good_swaps, with_swaps};
pub use plan::{CompactionPolicy, DirtyRatio};
pub use rewrite::{Compacted, Removal};
pub(crate) use rewrite::{LogDirectory, arrivals_of};
pub use run::{CompactionReport, CompactionResult, CompactionRun, Compactor};

#[cfg(test)]
mod tests;
