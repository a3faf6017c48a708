//! Calls the coordinator of a consumer group, on whichever node it is.

use tidegate_types::{GroupId, PartitionIndex};

use crate::error::Error;
use crate::forward::{PartitionRef, Retry};
use crate::gateway::Gateway;
use crate::groups::{GroupCall, GroupReply, MemberTimeout, OFFSETS_PARTITIONS, OFFSETS_TOPIC};
use crate::peer::message::Kind;

impl Gateway {
    /// The partition whose leader coordinates a group. The topic with the groups' state is created at the first use.
    pub(crate) async fn coordinator(&self, group: &GroupId) -> Result<PartitionRef, Error> {
        if self.is_draining() {
            return Err(Error::Draining);
        }
        let config = [("cleanup.policy", "compact"), ("segment.bytes", "104857600")];
        let topic = self.internal_topic(OFFSETS_TOPIC, OFFSETS_PARTITIONS, &config).await?;
        Ok(PartitionRef::new(&topic, PartitionIndex::new(group.partition(topic.partition_count()))))
    }

    /// Calls a coordinator. While its partition has no leader, the call waits for one.
    pub(super) async fn ask(&self, coordinator: &PartitionRef, call: GroupCall) -> Result<GroupReply, Error> {
        let leaders = self.broker.leaders();
        let mut retry = Retry::new();
        let mut may_be_done = false;
        if leaders.is_alone() {
            return self.ask_once(coordinator, call).await;
        }
        loop {
            match self.ask_once(coordinator, call.clone()).await {
                Err(Error::LeaderUnavailable | Error::NotLeader { .. }) => {}
                Err(Error::WriteTimeout | Error::WriteOutcomeUnknown) if call.is_repeatable() => may_be_done = true,
                result => return result,
            }
            if !retry.again(leaders).await {
                return Err(if may_be_done { Error::WriteTimeout } else { Error::LeaderUnavailable });
            }
        }
    }

    pub(super) async fn ask_once(&self, coordinator: &PartitionRef, call: GroupCall) -> Result<GroupReply, Error> {
        let leaders = self.broker.leaders();
        let leader = self.broker.leaders().of(coordinator)?;
        if leaders.is_me(leader.0) {
            return self.broker.coordinate(coordinator, call).await;
        }
        Ok(Box::pin(leaders.call_node(coordinator, leader, Kind::Group, &(coordinator, call))).await?.0)
    }

    /// Sends a call whose answer does not matter, and that may be lost.
    pub(super) fn tell(&self, coordinator: &PartitionRef, call: GroupCall) {
        if self.coordinates(coordinator) {
            return self.broker.groups().notify(coordinator.partition, call);
        }
        let gateway = self.clone();
        let coordinator = coordinator.clone();
        tokio::spawn(async move {
            match call {
                // If the coordinator has just moved, the next one must learn that the member needs more than its
                // session timeout.
                GroupCall::EndCall { timeout: MemberTimeout::Processing, .. } => {
                    gateway.ask(&coordinator, call).await.is_ok()
                }
                _ => gateway.ask_once(&coordinator, call).await.is_ok(),
            }
        });
    }

    /// Whether a coordinator is on this node.
    pub(super) fn coordinates(&self, coordinator: &PartitionRef) -> bool {
        self.broker.leaders().of(coordinator).is_ok_and(|(node, _)| self.broker.leaders().is_me(node))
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
