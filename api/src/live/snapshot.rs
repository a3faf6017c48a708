//! The first phase of `at=state`: in one partition after the other, a reader gets only the latest record of each key.
//!
//! The records come in the order of their offsets, so an offset is still the whole position. A reader that may already
//! have a key also gets that key's tombstone.

use std::sync::Arc;

use tidegate_cluster::LatestOffsets;
use tidegate_types::Offset;

use super::cache::Source;

/// How far the phase is.
pub(super) struct Snapshot {
    /// The index of the partition that is being read.
    pub(super) part: usize,
    /// Whether the reader has continued from a cursor.
    is_resumed: bool,
    pub(super) window: Option<Window>,
}

/// The part of a log that one index covers.
pub(super) struct Window {
    pub(super) latest: Arc<LatestOffsets>,
    pub(super) source: Arc<Source>,
    /// How many of the records were found in the log so far.
    pub(super) found: u64,
}

/// What the reader does next.
pub(super) enum SnapshotStep {
    /// Get the next window.
    Index { with_tombstones: bool },
    /// Read the window.
    Read,
    /// Go on with the next partition.
    NextPartition,
}

impl Snapshot {
    pub(super) const fn new(is_resumed: bool) -> Self {
        Self { part: 0, is_resumed, window: None }
    }

    /// Whether the reader may have values of the partition that is being read.
    pub(super) fn has_values(&self, next: Offset) -> bool {
        self.window.is_some() || self.is_resumed && next > Offset::ZERO
    }

    /// Moves `next` to the next record to send. `target` is the last stable offset at the start of the subscription.
    pub(super) fn step(&mut self, next: &mut Offset, target: Offset) -> SnapshotStep {
        let mut is_incomplete = false;
        if let Some(Window { latest, found, .. }) = &self.window {
            let wanted = latest.offsets.get(latest.offsets.partition_point(|offset| offset < next));
            *next = wanted.copied().unwrap_or(latest.end.max(*next));
            if wanted.is_some() {
                return SnapshotStep::Read;
            }
            // Compaction has removed a record, so a later one has its key.
            is_incomplete = *found < latest.offsets.len() as u64;
        }
        if *next < target || is_incomplete {
            return SnapshotStep::Index { with_tombstones: self.is_resumed || self.window.is_some() };
        }
        self.part += 1;
        self.window = None;
        SnapshotStep::NextPartition
    }
}
