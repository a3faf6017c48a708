//! The position of a reader in one partition, and the gaps that it meets there.

use std::sync::Arc;

use tidegate_cluster::{Error, Gap, GapReason, LogPosition};
use tidegate_types::Offset;

use super::cache::Source;
use super::start::LogStart;

pub(super) struct PartitionReader {
    pub(super) source: Arc<Source>,
    pub(super) next: Offset,
    /// As [`LogPosition::tombstone_horizon`].
    pub(super) tombstone_horizon: Offset,
    /// The last stable offset at the reader's start.
    pub(super) target: Offset,
    /// Whether the leader knew the end of its log when the target was set.
    is_target_final: bool,
    /// As [`LogStart::rewound_from`].
    rewound_from: Option<LogPosition>,
    /// As [`LogStart::awaited`].
    awaited: Option<LogPosition>,
    pub(super) is_queued: bool,
}

impl PartitionReader {
    /// A partition that is in the queue of its reader.
    pub(super) fn new(source: Arc<Source>, start: LogStart) -> Result<Self, Error> {
        let LogStart { log, next, tombstone_horizon, rewound_from, awaited } = start;
        let is_target_final = log.known_end().is_some();
        let target = log.readable()?.end;
        Ok(Self { source, next, tombstone_horizon, target, is_target_final, rewound_from, awaited, is_queued: true })
    }

    /// A rewound partition keeps the client's position until the gap is reported. So a client that reconnects before
    /// that gets the gap.
    pub(super) fn position(&self) -> LogPosition {
        let current =
            || LogPosition { tombstone_horizon: self.tombstone_horizon, ..self.source.log.position(self.next) };
        self.awaited.or(self.rewound_from).unwrap_or_else(current)
    }

    /// The start with which another reader continues here.
    pub(super) fn restart(&self) -> LogStart {
        let Self { next, tombstone_horizon, rewound_from, awaited, .. } = *self;
        LogStart { log: self.source.log.clone(), next, tombstone_horizon, rewound_from, awaited }
    }

    /// Whether the partition has its place in its log. It gets one when the log is known.
    pub(super) fn is_placed(&mut self) -> Result<bool, Error> {
        if let Some(position) = self.awaited {
            *self = Self::new(Arc::clone(&self.source), LogStart::resumed(self.source.log.clone(), position)?)?;
        }
        Ok(self.awaited.is_none())
    }

    /// Whether all records are read that were acknowledged before the reader's start.
    pub(super) fn is_caught_up(&mut self) -> bool {
        if !self.is_target_final
            && let Some(end) = self.source.log.known_end()
        {
            self.target = end;
            self.is_target_final = true;
        }
        self.is_target_final && self.next >= self.target && self.awaited.or(self.rewound_from).is_none()
    }

    /// Passes the next gap, if there is one. A reader without `has_values` misses no tombstone.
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
