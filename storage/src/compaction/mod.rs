//! Compaction: keeps only the latest record of each key, at its offset.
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
//! The last batch of the rewritten segments stays, without records if necessary. So a segment still ends where the next
//! one begins, the log's end never moves, and a reader finds a batch after every offset. Offsets may be missing within
//! a compacted segment. An entry in `cleaner-offset-checkpoint` records this before the first such segment is
//! installed; in a log without this entry, missing offsets still count as damage.
//!
//! A run ends at the last stable offset. Aborted records replace no key, and go. Committed batches lose their
//! transactional bit, and markers go. Segments are installed oldest first, so no batch outlives a marker that it needs.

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
