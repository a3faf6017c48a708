//! A fetch that begins at a cursor. A page has no place for a gap, so a gap is an error.

use std::sync::Arc;

use tidegate_cluster::{Gateway, LogHandle, OffsetReset, Topic};
use tidegate_model::metadata::history::TopicHistory;
use tidegate_types::{ErrorCode, Offset, PartitionIndex};

use crate::error::ApiError;
use crate::live::start::read_cursor;

/// The position of a cursor in one partition.
pub(super) struct CursorStart {
    log: LogHandle,
    history: Arc<TopicHistory>,
    /// The offset in the cursor.
    requested: Offset,
    /// The offset at which its reader continues.
    pub(super) next: Offset,
    tombstone_horizon: Offset,
}

impl CursorStart {
    /// # Errors
    /// 400 `invalid-cursor`, or why the partition is closed.
    pub(super) async fn find(
        gateway: &Gateway,
        topic: &Topic,
        partition: PartitionIndex,
        text: &str,
    ) -> Result<Self, ApiError> {
        let resumed = read_cursor(gateway, text, topic)?;
        let log = gateway.open_log(topic, partition).await?;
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
        })
    }

    /// Checks a page that ends at `end`.
    ///
    /// # Errors
    /// 416 `offset-out-of-range` if a stream would report a gap, unless the client has chosen another `reset`.
    pub(super) fn check(&self, reset: OffsetReset, end: Offset) -> Result<(), ApiError> {
        let hole = self.history.holes(self.log.id().partition, self.next).first().filter(|hole| hole.start < end);
        let (reason, detail) = match hole {
            _ if reset != OffsetReset::Error => return Ok(()),
            _ if self.next < self.requested => ("truncated", "the log has lost records before the cursor".to_owned()),
            Some(hole) => {
                ("missing", format!("the backup of the topic lacked the offsets {} up to {}", hole.start, hole.end))
            }
            None if self.log.tombstone_horizon()? <= self.next.max(self.tombstone_horizon) => return Ok(()),
            None => ("compacted", "tombstones after the cursor were removed".to_owned()),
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
