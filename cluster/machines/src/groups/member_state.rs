//! What a member tells its coordinator in a call, and what it gets.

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

/// The offset that a position means now. It is lower than the position's own if the log has lost its end.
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

/// The answer to a member's call.
#[derive(Debug, Serialize, Deserialize)]
pub struct MemberState {
    pub presented: MemberEpoch,
    pub owned: Vec<OwnedPartition>,
    /// The acknowledged positions that were refused, because the member no longer has their partitions.
    pub rejected: Vec<Position>,
    /// Changes when the member has to call again: it has to give up a partition, or can get one. `None` on another
    /// node.
    #[serde(skip)]
    pub news: Option<watch::Receiver<()>>,
    /// The number of this call, for [`GroupCoordinator::end_call`](super::all_groups::GroupCoordinator::end_call).
    pub call: u64,
    pub subscription: GroupSubscription,
    /// The time until the log says that the member is idle; zero if it says so now.
    pub idle_in: Duration,
}

/// How long a member may be silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberTimeout {
    /// The session timeout, after the wait that the request has asked for.
    Session { wait: Duration },
    /// The time for processing records.
    Processing,
}
