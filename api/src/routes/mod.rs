//! Handlers, each with its entry in the OpenAPI document. A handler reads the request, calls the gateway, and writes
//! the response.

pub(crate) mod cluster;
pub(crate) mod groups;
pub(crate) mod node;
pub(crate) mod produce;
pub(crate) mod read;
pub(crate) mod security;
pub(crate) mod shortcut;
pub(crate) mod topics;

use std::sync::Arc;

use tidegate_cluster::{Error, Gateway, Topic};
use tidegate_types::PartitionIndex;

use crate::error::ApiError;

/// The topic in a path, after a check that it has the partition in the path.
fn partition_of(gateway: &Gateway, topic: &str, partition: PartitionIndex) -> Result<Arc<Topic>, ApiError> {
    let topic = gateway.topic(topic)?;
    require_partition(&topic, partition)?;
    Ok(topic)
}

/// # Errors
/// 404 `partition-not-found`.
pub(crate) fn require_partition(topic: &Topic, partition: PartitionIndex) -> Result<(), ApiError> {
    if topic.partition(partition).is_none() {
        let partitions = topic.partition_count();
        return Err(Error::PartitionNotFound { topic: topic.name.clone(), partition, partitions }.into());
    }
    Ok(())
}
