//! The snapshot phase of `at=state`, which sends only the latest record of each key, one partition at a time.
//!
//! Records are sent in offset order, so an offset is enough to resume. A client that may already have received a key
//! also gets that key's tombstone.

use std::sync::Arc;

use tidegate_cluster::LatestOffsets;
use tidegate_types::Offset;

use super::cache::Source;

/// The progress of a subscription's snapshot phase, which sends the latest record of each key before any new records.
pub(super) struct Snapshot {
    /// The index of the partition that is being read.
    pub(super) part: usize,
    /// Whether the client is resuming an interrupted snapshot, and so may already have some values.
    is_resumed: bool,
    pub(super) window: Option<Window>,
}

/// The section of a log that the snapshot is currently sending, with the offset of each key's latest record.
pub(super) struct Window {
    pub(super) latest: Arc<LatestOffsets>,
    pub(super) source: Arc<Source>,
    /// How many of the records listed in `latest` have been read so far. If some are still missing at the end,
    /// compaction has removed them in the meantime.
    pub(super) found: u64,
}

/// The reader's next action while it sends the latest record of each key.
pub(super) enum SnapshotStep {
    /// Find the latest offset of each key in the next section of the log.
    Index { with_tombstones: bool },
    /// Read the next record that is the latest for its key.
    Read,
    /// Go on with the next partition.
    NextPartition,
}

impl Snapshot {
    pub(super) const fn new(is_resumed: bool) -> Self {
        Self { part: 0, is_resumed, window: None }
    }

    /// Whether the client may already have received values from the current partition.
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
            // If compaction removed an indexed record, a later record has the same key and must still be read.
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
