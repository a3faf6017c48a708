//! Finds the coordinator of a consumer group.

use std::sync::Arc;

use tidegate_types::{GroupId, PartitionIndex, TopicName};

use super::Gateway;
use super::description::NewTopic;
use crate::error::Error;
use crate::groups::{CoordinatorHandle, OFFSETS_PARTITIONS, OFFSETS_TOPIC};
use crate::metadata::image::Topic;
use crate::principal::Principal;

impl Gateway {
    /// The coordinator of a group. The topic with the groups' state is created at the first use.
    pub(super) async fn coordinator(&self, group: &GroupId) -> Result<CoordinatorHandle, Error> {
        if self.is_draining() {
            return Err(Error::Draining);
        }
        let topic = match self.topic(OFFSETS_TOPIC) {
            Ok(topic) => topic,
            Err(_) => self.create_offsets_topic().await?,
        };
        self.broker.groups().coordinator(PartitionIndex::new(group.partition(topic.partition_count()))).await
    }

    async fn create_offsets_topic(&self) -> Result<Arc<Topic>, Error> {
        let name = TopicName::new(OFFSETS_TOPIC).map_err(|error| Error::Internal(error.to_string()))?;
        let config = [("cleanup.policy", "compact"), ("segment.bytes", "104857600")];
        let config = config.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let new = NewTopic { name, partitions: Some(OFFSETS_PARTITIONS), replication_factor: None, config };
        match Self::new(&self.broker, Principal::NODE).create_topic(new).await {
            // Another request was faster.
            Err(Error::TopicExists(_)) => self.topic(OFFSETS_TOPIC),
            created => created,
        }
    }
}
