//! The segments of a log as its readers see them. The log's writer replaces the list; readers take a snapshot of it
//! without a lock.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use tidegate_types::Offset;

use super::arrivals::LogClock;
use crate::Error;
use crate::files::leader_epochs::LeaderEpochs;
use crate::segment::Segment;
use crate::transactions::{AbortedList, SharedTransactions};

/// The segments of one log, and the log start.
#[derive(Debug)]
pub(crate) struct SegmentList {
    pub(crate) segments: ArcSwap<Vec<Arc<Segment>>>,
    /// The log start offset, which may lie within the first segment. The writer raises this offset before removing
    /// segments from the list, so a reader that sees the shorter list also sees the new value.
    log_start: AtomicU64,
    /// The log's leader epochs. The writer adds an epoch before that epoch's first record. Epochs of deleted records
    /// may still be listed.
    pub(crate) epochs: ArcSwap<LeaderEpochs>,
    pub(crate) clock: LogClock,
    pub(crate) transactions: SharedTransactions,
    /// The number of truncations so far. Readers compare it to detect a truncation during a read.
    truncations: AtomicU64,
    /// Held while files are removed or renamed, so that a truncation never runs concurrently with the removal of
    /// segments that were compacted or fell below the log start offset.
    files: Mutex<()>,
}

/// The outcomes of a log's transactions at one moment.
pub(crate) struct Outcomes {
    pub(crate) aborted: AbortedList,
    /// The offset below which all transaction outcomes are known: every batch is non-transactional, committed, or
    /// listed in `aborted`.
    pub(crate) decided_end: Offset,
    pub(crate) generation: u64,
}

impl SegmentList {
    pub(crate) fn new(segments: Vec<Arc<Segment>>, log_start: Offset, clock: LogClock) -> Self {
        Self {
            segments: ArcSwap::from_pointee(segments),
            log_start: AtomicU64::new(log_start.get()),
            epochs: ArcSwap::default(),
            clock,
            transactions: Arc::default(),
            truncations: AtomicU64::new(0),
            files: Mutex::new(()),
        }
    }

    pub(crate) fn lock_files(&self) -> MutexGuard<'_, ()> {
        self.files.lock()
    }

    pub(crate) fn truncations(&self) -> u64 {
        self.truncations.load(Ordering::Acquire)
    }

    /// Publishes a new segment list to readers.
    pub(crate) fn set_segments(&self, segments: Vec<Arc<Segment>>) {
        assert!(segments.is_sorted_by(|a, b| a.base < b.base), "segments are ordered by their base offsets");
        self.segments.store(Arc::new(segments));
    }

    /// Publishes the truncated log's segment list to readers. Call this before the truncation changes any segment file.
    pub(crate) fn replace_truncated(&self, segments: Vec<Arc<Segment>>) {
        self.set_segments(segments);
        self.truncations.fetch_add(1, Ordering::AcqRel);
    }

    /// Runs `read`, and retries it if it fails because a concurrent truncation changed the segment files.
    pub(crate) fn read<T>(&self, read: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
        loop {
            let truncations = self.truncations();
            match read() {
                Err(_) if self.truncations() != truncations => {}
                result => return result,
            }
        }
    }

    /// Takes a snapshot of which transactions are aborted. A reader must take this snapshot before loading the segment
    /// list. In the opposite order, compaction could drop an aborted transaction in between, and the reader would
    /// mistake its batches in the old segments for committed ones.
    pub(crate) fn outcomes(&self) -> Outcomes {
        let transactions = self.transactions.read();
        let aborted = transactions.aborted.clone();
        Outcomes { aborted, decided_end: transactions.decided_end(), generation: transactions.generation }
    }

    /// Runs `read` with a snapshot of which transactions are aborted. Retries `read` if it fails because of a
    /// concurrent truncation, or if the log's transaction state was replaced meanwhile.
    pub(crate) fn read_decided<T>(&self, read: impl Fn(&Outcomes) -> Result<T, Error>) -> Result<T, Error> {
        loop {
            let outcomes = self.outcomes();
            let result = self.read(|| read(&outcomes));
            if self.transactions.read().generation == outcomes.generation {
                return result;
            }
        }
    }

    pub(crate) fn set_log_start(&self, start: Offset) {
        self.log_start.store(start.get(), Ordering::Release);
    }

    pub(crate) fn log_start(&self) -> Offset {
        Offset::new(self.log_start.load(Ordering::Acquire)).unwrap_or(Offset::MAX)
    }
}

/// The index of the segment that holds `start`; 0 if `start` lies before all segments.
pub(crate) fn holding(segments: &[Arc<Segment>], start: Offset) -> usize {
    segments.partition_point(|segment| segment.base <= start).saturating_sub(1)
}

/// The offset at which a reader continues after it has found no batch in `offsets`. Only sealed segments have gaps, so
/// offsets that are missing from the last segment are not skipped: they have not been written yet, or were truncated.
pub(crate) fn after_gap(segments: &[Arc<Segment>], offsets: Range<Offset>) -> Offset {
    segments.last().map_or(offsets.start, |last| last.base.min(offsets.end).max(offsets.start))
}
