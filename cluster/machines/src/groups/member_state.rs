//! The data that an HTTP member exchanges with its coordinator: positions, assigned partitions and timeouts.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};
use tokio::sync::watch;

use super::cursor::CursorPosition;
use super::membership::MemberEpoch;
use super::state::GroupSubscription;

/// A position in a partition: the offset of the next record to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    pub next_offset: Offset,
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Maps a position to the offset at which reading resumes. The result is below the position's offset if the log has
/// been truncated.
pub(crate) type ResumeAt<'a> = &'a dyn Fn(&TopicName, PartitionIndex, CursorPosition) -> Offset;

/// A partition that a member may read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnedPartition {
    pub id: TopicId,
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// The offset that the group has committed; `None` to begin at the earliest record.
    pub committed: Option<CursorPosition>,
}

/// The coordinator's reply to an HTTP member's join, heartbeat or poll.
#[derive(Debug, Serialize, Deserialize)]
pub struct MemberState {
    pub presented: MemberEpoch,
    pub owned: Vec<OwnedPartition>,
    /// The positions that the member asked to commit, but that were rejected because the member no longer owns their
    /// partitions.
    pub rejected: Vec<Position>,
    /// Notified when the member must give up a partition or can receive one, so that its long poll can end early.
    /// `None` if the reply was sent to another node.
    #[serde(skip)]
    pub news: Option<watch::Receiver<()>>,
    /// The sequence number of the member's request. After sending the response, the node passes it to
    /// [`GroupCoordinator::end_call`](super::all_groups::GroupCoordinator::end_call), which starts the timeout for the
    /// member's next request.
    pub call: u64,
    pub subscription: GroupSubscription,
    /// The time until the coordinator records in its log that the member is not processing records; zero if no such
    /// write is scheduled. After a failover, the new coordinator uses that record to choose the member's timeout.
    pub idle_in: Duration,
}

/// The timeout within which a member must send its next heartbeat or poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberTimeout {
    /// The session timeout, plus the wait time that the request asked for.
    Session { wait: Duration },
    /// The time allowed for processing the records of a poll.
    Processing,
}
