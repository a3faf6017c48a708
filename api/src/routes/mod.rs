//! Handlers, each with its entry in the OpenAPI document. A handler reads the request, calls the gateway, and writes the response.

pub(crate) mod account_backup;
pub(crate) mod acls;
pub(crate) mod cluster;
pub(crate) mod cluster_config;
pub(crate) mod console;
pub(crate) mod docs;
pub(crate) mod elections;
pub(crate) mod export;
pub(crate) mod fetch;
pub(crate) mod follow;
pub(crate) mod group_admin;
pub(crate) mod group_json;
pub(crate) mod group_offsets;
pub(crate) mod groups;
pub(crate) mod health;
pub(crate) mod health_json;
pub(crate) mod kafka_rest;
pub(crate) mod limits;
mod line_form;
pub(crate) mod logins;
pub(crate) mod members;
pub(crate) mod offsets;
pub(crate) mod produce;
pub(crate) mod produce_batches;
pub(crate) mod produce_problem;
pub(crate) mod produce_raw;
pub(crate) mod produce_response;
mod produce_tally;
pub(crate) mod producers;
pub(crate) mod quorum;
pub(crate) mod reassignments;
pub(crate) mod restore;
pub(crate) mod search;
mod security_json;
pub(crate) mod stats;
mod stats_json;
pub(crate) mod stream;
mod token_json;
pub(crate) mod tokens;
pub(crate) mod topic_json;
pub(crate) mod topics;
pub(crate) mod trim;
pub(crate) mod usage;
pub(crate) mod users;
pub(crate) mod values;
pub(crate) mod websocket;
mod write_lines;
mod write_values;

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
