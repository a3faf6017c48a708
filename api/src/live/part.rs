//! Tracks a reader's position in one partition, and detects gaps caused by retention, truncation or compaction.

use std::sync::Arc;

use tidegate_cluster::{Error, Gap, GapReason, LogPosition};
use tidegate_types::Offset;

use super::cache::Source;
use super::start::LogStart;

pub(super) struct PartitionReader {
    pub(super) source: Arc<Source>,
    pub(super) next: Offset,
    /// The offset below which this reader needs no tombstones. If compaction removes an unread tombstone at or above
    /// this offset, the reader has missed a deletion.
    pub(super) tombstone_horizon: Offset,
    /// The last stable offset when the reader started. The reader has caught up when it reaches this offset.
    pub(super) target: Offset,
    /// Whether `target`, the offset to catch up to, is final. False while a new leader's high watermark may still lag
    /// behind the records that the previous leader acknowledged.
    is_target_final: bool,
    /// The reader's previous position, if the log was truncated below that position and the client has not been told
    /// yet.
    rewound_from: Option<LogPosition>,
    /// The position to resume from once the partition's log becomes available.
    awaited: Option<LogPosition>,
    pub(super) is_queued: bool,
}

impl PartitionReader {
    /// Creates a subscription's read state for one partition. `is_queued` starts as true, meaning that the partition is
    /// in the reader's queue of partitions to read.
    pub(super) fn new(source: Arc<Source>, start: LogStart) -> Result<Self, Error> {
        let LogStart { log, next, tombstone_horizon, rewound_from, awaited } = start;
        let is_target_final = log.known_end().is_some();
        let target = log.readable()?.end;
        Ok(Self { source, next, tombstone_horizon, target, is_target_final, rewound_from, awaited, is_queued: true })
    }

    /// The position from which the client would resume this partition. After a log truncation, this stays at the old
    /// position until the client has been told, so that a client that reconnects still learns of the truncation.
    pub(super) fn position(&self) -> LogPosition {
        let current =
            || LogPosition { tombstone_horizon: self.tombstone_horizon, ..self.source.log.position(self.next) };
        self.awaited.or(self.rewound_from).unwrap_or_else(current)
    }

    /// Returns the current position in this partition as a `LogStart`, so that a new reader can continue where this
    /// reader stopped.
    pub(super) fn restart(&self) -> LogStart {
        let Self { next, tombstone_horizon, rewound_from, awaited, .. } = *self;
        LogStart { log: self.source.log.clone(), next, tombstone_horizon, rewound_from, awaited }
    }

    /// Returns whether the reader knows its start offset. If it was waiting for the partition's log to become
    /// available, this first tries again to resolve the saved position, `awaited`.
    pub(super) fn is_placed(&mut self) -> Result<bool, Error> {
        if let Some(position) = self.awaited {
            *self = Self::new(Arc::clone(&self.source), LogStart::resumed(self.source.log.clone(), position)?)?;
        }
        Ok(self.awaited.is_none())
    }

    /// Moves the reader of a key past the offsets that are known to hold other keys. Returns whether it has moved.
    pub(super) fn skip_other_keys(&mut self) -> bool {
        let next = self.source.log.skip_other_keys(self.next);
        std::mem::replace(&mut self.next, next) != next
    }

    /// Whether the reader has read all records that were acknowledged before it started.
    pub(super) fn is_caught_up(&mut self) -> bool {
        if !self.is_target_final
            && let Some(end) = self.source.log.known_end()
        {
            self.target = end;
            self.is_target_final = true;
        }
        // A key is readable only up to its first record in an open transaction.
        let log = &self.source.log;
        let end = log.key().and_then(|_| log.readable().ok()).map_or(self.target, |readable| readable.end);
        self.is_target_final && self.next >= self.target.min(end) && self.awaited.or(self.rewound_from).is_none()
    }

    /// Checks whether retention, truncation or compaction has removed records that affect this reader. If so, returns
    /// the gap to report to the client, and moves the reader past the gap.
    ///
    /// `has_values` says whether the client may already have received records. If it has not, removed tombstones do not
    /// matter and are not reported.
    pub(super) fn take_gap(&mut self, log_start: Offset, has_values: bool) -> Result<Option<Gap>, Error> {
        let log = &self.source.log;
        let gap = |from, to, reason| Gap { partition: log.id().clone(), from, to, reason };
        if let Some(was) = self.rewound_from.take() {
            return Ok(Some(gap(was.next_offset, self.next, GapReason::Truncation)));
        }

        let kept = log.after_hole(self.next.max(log_start));
        if kept > self.next {
            return Ok(Some(gap(std::mem::replace(&mut self.next, kept), kept, GapReason::Retention)));
        }

        let horizon = log.tombstone_horizon()?;
        if horizon <= self.next.max(self.tombstone_horizon) {
            return Ok(None);
        }
        self.tombstone_horizon = horizon;
        Ok(has_values.then(|| gap(self.next, self.next, GapReason::Compaction)))
    }
}
