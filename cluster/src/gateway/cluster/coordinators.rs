//! Finds coordinators for clients that call them directly.

use tidegate_machines::coordinator::StateMachine as _;
use tidegate_machines::groups::GroupCoordinator;
use tidegate_machines::transactions::TransactionCoordinator;
use tidegate_model::error::Error;
use tidegate_model::security::{Operation, Resource, ResourceType};
use tidegate_types::{GroupId, NodeId, PartitionIndex};

use crate::gateway::Gateway;

impl Gateway {
    /// Returns the node that coordinates a group or a transactional id, or `None` while there is none. Creates the
    /// coordinators' internal topic on first use. The name is not validated here; the coordinator rejects an invalid
    /// name later.
    ///
    /// # Errors
    /// [`Error::Access`] without `describe` on the resource, or why the topic was not created.
    pub async fn find_coordinator(&self, resource: Resource<'_>) -> Result<Option<NodeId>, Error> {
        self.authorize(Operation::Describe, resource)?;
        let topic = match resource.resource_type {
            ResourceType::Group => GroupCoordinator::TOPIC,
            ResourceType::TransactionalId => TransactionCoordinator::TOPIC,
            ResourceType::Topic | ResourceType::Cluster => return Ok(None),
        };
        let topic = self.internal_topic(topic).await?;

        // Transactional ids have the rules and the hash of group ids.
        let index = GroupId::new(resource.name).map_or(0, |name| name.partition(topic.partition_count()));
        Ok(topic.partition(PartitionIndex::new(index)).and_then(|partition| partition.leader))
    }

    /// Creates `__consumer_offsets` or `__transaction_state` before its first use, for a monitor that reads it. Does
    /// nothing for any other name.
    ///
    /// # Errors
    /// [`Error::Access`] without `describe` on the topic, or why the topic was not created.
    pub async fn create_coordinator_topic(&self, name: &str) -> Result<(), Error> {
        self.authorize(Operation::Describe, Resource::topic(name))?;
        let topics = [GroupCoordinator::TOPIC, TransactionCoordinator::TOPIC];
        let Some(topic) = topics.into_iter().find(|topic| topic.name == name) else { return Ok(()) };
        self.internal_topic(topic).await.map(drop)
    }
}
