//! Finds the coordinator of a consumer group.

use tidegate_types::{GroupId, PartitionIndex};

use crate::coordinator::StateMachine as _;
use crate::error::Error;
use crate::forward::PartitionRef;
use crate::gateway::Gateway;
use crate::groups::{GroupCoordinator, OFFSETS_TOPIC};

impl Gateway {
    /// The partition whose leader coordinates a group. The topic with the groups' state is created at the first use.
    pub(crate) async fn coordinator(&self, group: &GroupId) -> Result<PartitionRef, Error> {
        if self.is_draining() {
            return Err(Error::Draining);
        }
        let topic = self.internal_topic(GroupCoordinator::TOPIC).await?;
        Ok(PartitionRef::new(&topic, PartitionIndex::new(group.partition(topic.partition_count()))))
    }

    /// The partitions of all coordinators.
    pub(crate) fn coordinators(&self) -> Vec<PartitionRef> {
        let Ok(topic) = self.broker.topic(OFFSETS_TOPIC) else { return Vec::new() };
        (0..topic.partition_count()).map(|index| PartitionRef::new(&topic, PartitionIndex::new(index))).collect()
    }
}

/// The error for a reply that does not belong to its call.
pub(super) fn unexpected() -> Error {
    Error::Internal("a coordinator has given the reply of another call".to_owned())
}
