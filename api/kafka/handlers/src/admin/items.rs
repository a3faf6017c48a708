//! Validates the items of an admin request, such as topics or ACLs, and represents the result of each item.

use std::collections::HashMap;
use std::fmt::Display;
use std::hash::Hash;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::protocol::StrBytes;
use tidegate_cluster::{Error, MetadataImage, PartitionName, PartitionState};
use tidegate_kafka::errors;
use tidegate_model::error::Violation;
use tidegate_types::{NodeId, PartitionIndex};

/// The most items that a request may have, and the most partitions that it may create. Kafka's controller has the same
/// limit.
pub(super) const ITEMS_MAX: usize = 10_000;
/// The estimated memory that one config or synonym takes in an admin response before it is encoded.
pub(super) const CONFIG_BYTES: usize = 192;

/// The error code and message for one item of an admin request, such as a topic. The default means success.
#[derive(Debug, Clone, Default)]
pub(super) struct Status {
    pub(super) code: i16,
    pub(super) message: Option<StrBytes>,
}

impl Status {
    pub(super) fn new(error: ResponseError, message: impl Display) -> Self {
        Self { code: error.code(), message: errors::message(&message) }
    }

    pub(super) fn invalid(message: impl Display) -> Self {
        Self::new(ResponseError::InvalidRequest, message)
    }

    pub(super) fn of<T>(result: &Result<T, Self>) -> Self {
        result.as_ref().err().cloned().unwrap_or_default()
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let special = match &error {
            Error::Invalid(violations) => violations.first().map(error_of),
            // This code makes clients retry, possibly on another node.
            Error::NoController | Error::Draining => Some(ResponseError::NotController),
            _ => None,
        };
        let code = special.map_or_else(|| errors::code(&error), |special| special.code());
        Self { code, message: errors::message(&error) }
    }
}

fn error_of(violation: &Violation) -> ResponseError {
    match (violation.code, violation.pointer.as_str()) {
        ("reserved-name", _) => ResponseError::InvalidTopicException,
        ("invalid-config-value", _) => ResponseError::InvalidConfig,
        ("unknown-node" | "invalid-replicas", _) => ResponseError::InvalidReplicaAssignment,
        ("unknown-topic" | "unknown-partition", _) => ResponseError::UnknownTopicOrPartition,
        ("too-many", _) => ResponseError::PolicyViolation,
        (_, "/partitions") => ResponseError::InvalidPartitions,
        (_, "/replication_factor") => ResponseError::InvalidReplicationFactor,
        _ => ResponseError::InvalidRequest,
    }
}

/// Limits the number of items, such as topics, in one admin request.
///
/// # Errors
/// POLICY_VIOLATION for more than [`ITEMS_MAX`].
pub(super) fn check_count(count: usize, what: &str) -> Result<(), Status> {
    if count <= ITEMS_MAX {
        return Ok(());
    }
    Err(Status::new(ResponseError::PolicyViolation, format!("a request can have at most {ITEMS_MAX} {what}")))
}

/// Deduplicates the items of an admin request by key, keeping their order. An item is paired with an error if its key
/// occurs twice or if the request has too many items.
pub(super) fn distinct<'i, T, K: Eq + Hash>(
    items: &'i [T],
    key: impl Fn(&'i T) -> K,
) -> Vec<(&'i T, Result<(), Status>)> {
    let mut is_repeated = HashMap::new();
    for item in items {
        is_repeated.entry(key(item)).and_modify(|is_repeated| *is_repeated = true).or_insert(false);
    }

    let counted = check_count(items.len(), "items");
    let repeated = Err(Status::invalid("the request names this item twice; list it only once"));
    let first = |item| Some((item, if is_repeated.remove(&key(item))? { repeated.clone() } else { counted.clone() }));
    items.iter().filter_map(first).collect()
}

/// Converts Kafka broker ids to node ids.
///
/// # Errors
/// INVALID_REPLICA_ASSIGNMENT for a negative id.
pub(super) fn node_ids(brokers: &[BrokerId]) -> Result<Vec<NodeId>, Status> {
    let ids: Result<_, _> = brokers.iter().map(|broker| u64::try_from(**broker).map(NodeId::new)).collect();
    ids.map_err(|_| Status::new(ResponseError::InvalidReplicaAssignment, "the id of a node cannot be negative"))
}

/// Looks up a partition in the metadata.
///
/// # Errors
/// UNKNOWN_TOPIC_OR_PARTITION.
pub(super) fn find_partition<'i>(
    image: &'i MetadataImage,
    topic: &str,
    index: i32,
) -> Result<(PartitionName, &'i PartitionState), Status> {
    let found = u32::try_from(index).ok().map(PartitionIndex::new).and_then(|partition| {
        let state = image.topic(topic)?.partition(partition)?;
        Some((PartitionName { topic: topic.to_owned(), partition }, state))
    });
    found.ok_or_else(|| Status::new(ResponseError::UnknownTopicOrPartition, "there is no such partition"))
}
