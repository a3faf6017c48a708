//! Consumer groups: their members share the partitions of topics, and commit offsets.
//!
//! The state of a group is in one partition of `__consumer_offsets`, in Kafka's format. The leader of that partition is
//! the group's coordinator.
//!
//! | file | subject |
//! |---|---|
//! | [`state`] | the state of a group, changed only by records |
//! | [`membership`] | joining, leaving, and passing partitions on |
//! | [`assignor`] | who gets which partitions |
//! | [`coordinator`] | all groups of a partition, and the time limits of members |
//! | [`offsets`], [`awaited`] | committing offsets; the first offsets in new topics |
//! | [`owners`], [`holdings`] | the user for whom a group counts, and its limit |
//! | [`admin`] | looking at groups, and changing offsets from outside |
//! | [`cursor`] | a member's positions, which the client keeps |
//! | [`log_record`] | the records in the log |
//! | [`calls`], [`member_state`] | the calls to a coordinator, from this node or another one |
//! | [`crate::coordinator::task`] | writes the records, and answers |

mod admin;
pub mod assignor;
mod awaited;
pub(crate) mod calls;
pub(crate) mod coordinator;
mod cursor;
mod holdings;
pub(crate) mod log_record;
mod member_state;
mod membership;
mod offsets;
mod offsets_by_topic;
mod owners;
mod state;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_types::{Limits, PartitionIndex, TopicName};
use tokio::sync::watch;
use tokio::task::AbortHandle;

pub use self::admin::{GroupDescription, GroupState, GroupSummary, MemberDescription, OffsetCommit};
pub(crate) use self::calls::{GroupCall, GroupReply, Progress};
pub(crate) use self::cursor::CursorPosition;
pub use self::cursor::GroupCursor;
pub(crate) use self::holdings::Holdings;
pub(crate) use self::member_state::{MemberState, MemberTimeout, OwnedPartition, Position};
pub(crate) use self::membership::{MemberEpoch, compile};
pub(crate) use self::offsets_by_topic::OffsetsByTopic;
pub use self::state::{CommittedOffset, GroupSubscription};
use crate::coordinator::task::CoordinatorHandle;
use crate::error::Error;
use crate::partition::RoleChange;
use crate::replica_manager::PartitionRegistry;
use crate::subscription::FetchContext;

/// The topic with the state of all groups.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Its number of partitions, as in Kafka.
pub const OFFSETS_PARTITIONS: u32 = 50;
/// How long a request waits for the coordinator of its group.
const COORDINATOR_WAIT: Duration = Duration::from_secs(5);

type Coordinators = BTreeMap<PartitionIndex, (CoordinatorHandle, AbortHandle)>;

/// The coordinators of this node: one for each partition of `__consumer_offsets` that the node leads.
#[derive(Debug)]
pub(crate) struct Groups {
    coordinators: Arc<Mutex<Coordinators>>,
    /// Changes when a coordinator is added.
    changes: watch::Receiver<u64>,
    follower: AbortHandle,
}

impl Groups {
    /// Starts and stops coordinators as the node becomes the leader of their partitions, and loses them.
    pub(crate) fn start(
        registry: &Arc<PartitionRegistry>,
        context: &Arc<FetchContext>,
        limits: &Limits,
    ) -> Result<Self, Error> {
        let topic = TopicName::new(OFFSETS_TOPIC).map_err(|error| Error::Internal(error.to_string()))?;
        let coordinators = Arc::new(Mutex::new(Coordinators::new()));
        let (changed, changes) = watch::channel(0);
        let mut roles = registry.role_changes(&topic);
        let registry = Arc::clone(registry);
        let context = Arc::clone(context);
        let limits = limits.clone();
        let own = Arc::clone(&coordinators);
        let follow = async move {
            loop {
                let (index, role) = roles.next().await;
                if let Some((_, task)) = own.lock().remove(&index) {
                    task.abort();
                }
                let topic = context.metadata.borrow().image.topic(topic.as_str()).cloned();
                let is_leading = matches!(role, RoleChange::Leading { .. });
                let partition = topic.filter(|_| is_leading).and_then(|topic| registry.get(topic.id, index).ok());
                if let Some(partition) = partition {
                    own.lock().insert(index, CoordinatorHandle::start(partition, Arc::clone(&context), limits.clone()));
                    changed.send_modify(|count| *count += 1);
                }
            }
        };
        Ok(Self { coordinators, changes, follower: tokio::spawn(follow).abort_handle() })
    }

    /// The coordinator of a partition of `__consumer_offsets`.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if this node does not lead the partition after some seconds.
    pub(crate) async fn coordinator(&self, index: PartitionIndex) -> Result<CoordinatorHandle, Error> {
        let mut changes = self.changes.clone();
        let found = async {
            loop {
                changes.mark_unchanged();
                if let Some((handle, _)) = self.coordinators.lock().get(&index) {
                    return Ok(handle.clone());
                }
                changes.changed().await.map_err(|_| Error::LeaderUnavailable)?;
            }
        };
        tokio::time::timeout(COORDINATOR_WAIT, found).await.unwrap_or(Err(Error::LeaderUnavailable))
    }

    /// Ends all coordinators. Their members go on after the next start.
    pub(crate) fn stop(&self) {
        self.follower.abort();
        self.coordinators.lock().values().for_each(|(_, task)| task.abort());
    }

    /// Queues a call without an answer for the coordinator of a partition, if this node has it.
    pub(crate) fn notify(&self, index: PartitionIndex, call: GroupCall) {
        if let Some((coordinator, _)) = self.coordinators.lock().get(&index) {
            coordinator.notify(call);
        }
    }
}

impl Drop for Groups {
    fn drop(&mut self) {
        self.stop();
    }
}

#[cfg(test)]
pub(crate) mod tests;
