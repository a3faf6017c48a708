//! Starts a fetch from a live stream's cursor. A fetch response cannot report a gap, so a gap is returned as an error.

use std::sync::Arc;

use tidegate_cluster::{Gateway, LogHandle, OffsetReset, ResumedCursor, Topic};
use tidegate_model::metadata::history::TopicHistory;
use tidegate_types::{ErrorCode, Key, Offset, PartitionIndex};

use crate::error::ApiError;
use crate::live::start::read_cursor;

/// Where a fetch starts in a partition when the client passes a cursor, the resume token of a live stream.
pub(in crate::routes) struct CursorStart {
    log: LogHandle,
    history: Arc<TopicHistory>,
    /// The offset in the cursor.
    requested: Offset,
    /// The offset at which reading actually continues.
    pub(in crate::routes) next: Offset,
    tombstone_horizon: Offset,
    /// Whether the client reads one key, and that key has a record below `next`. Compaction removes a key's earlier
    /// records before its tombstone, so the client cannot have missed a tombstone.
    has_earlier_record: bool,
}

impl CursorStart {
    /// Decodes the client's cursor, and finds the offset at which to resume in this partition.
    ///
    /// # Errors
    /// 400 `invalid-cursor`, or the error from opening the partition's log.
    pub(super) async fn find(
        gateway: &Gateway,
        topic: &Topic,
        partition: PartitionIndex,
        text: &str,
    ) -> Result<Self, ApiError> {
        let resumed = read_cursor(gateway, text, topic).await?;
        Self::in_log(gateway.open_log(topic, partition).await?, topic, &resumed)
    }

    /// As [`CursorStart::find`], for a fetch of one key's records.
    ///
    /// # Errors
    /// As [`CursorStart::find`].
    pub(in crate::routes) async fn find_for_key(
        gateway: &Gateway,
        topic: &Topic,
        key: &Key,
        text: &str,
    ) -> Result<Self, ApiError> {
        let resumed = read_cursor(gateway, text, topic).await?;
        let mut start = Self::in_log(gateway.open_key_log(topic, key).await?, topic, &resumed)?;
        start.has_earlier_record = start.log.has_key_before(start.next).await?;
        Ok(start)
    }

    fn in_log(log: LogHandle, topic: &Topic, resumed: &ResumedCursor) -> Result<Self, ApiError> {
        let partition = log.id().partition;
        let position = match resumed.cursor.positions.iter().find(|at| at.partition == partition) {
            Some(at) => *at,
            // The partition was added later.
            None if resumed.cursor.is_whole => log.position(Offset::ZERO),
            None => {
                return Err(ApiError::new(ErrorCode::InvalidCursor, "the cursor has no position in this partition"));
            }
        };

        let next = log.resume_at(position)?;
        let requested = match resumed.gaps.iter().find(|gap| gap.partition.partition == partition) {
            Some(gap) => gap.from,
            // The largest offset stands for the end of an epoch.
            None if position.next_offset == Offset::MAX => next,
            None => position.next_offset,
        };
        Ok(Self {
            log,
            history: Arc::clone(&topic.history),
            requested,
            next,
            tombstone_horizon: position.tombstone_horizon,
            has_earlier_record: false,
        })
    }

    /// Checks that no records are missing when a fetch resumes from the client's cursor and reads up to the offset
    /// `end`. Records can be missing because the log was truncated, because a restored backup lacked them, or because
    /// compaction removed tombstones that the client had not read.
    ///
    /// # Errors
    /// 416 `offset-out-of-range` if records are missing, unless `reset` tells the fetch to continue.
    pub(in crate::routes) fn check(&self, reset: OffsetReset, end: Offset) -> Result<(), ApiError> {
        let hole = self.history.holes(self.log.id().partition, self.next).first().filter(|hole| hole.start < end);
        let (reason, detail) = match hole {
            _ if reset != OffsetReset::Error => return Ok(()),
            _ if self.next < self.requested => ("truncated", "the log has lost records before the cursor".to_owned()),
            Some(hole) => {
                ("missing", format!("the backup of the topic lacked the offsets {} up to {}", hole.start, hole.end))
            }
            None if self.has_earlier_record => return Ok(()),
            None if self.log.tombstone_horizon()? <= self.next.max(self.tombstone_horizon) => return Ok(()),
            None => ("compacted", "tombstones after the cursor were removed by compaction".to_owned()),
        };

        let readable = self.log.readable()?;
        Err(ApiError::new(ErrorCode::OffsetOutOfRange, format!("{detail}; continue at offset {}", self.next))
            .with("reason", reason)
            .with("requested_offset", self.requested.get())
            .with("next_offset", self.next.get())
            .with("earliest_offset", readable.start.get())
            .with("latest_offset", readable.end.get()))
    }
}
