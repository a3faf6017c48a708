//! Handles `AlterPartitionReassignments` and `ListPartitionReassignments`. The moves of one request form one
//! reassignment.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
};
use serde_json::json;
use tidegate_cluster::{Gateway, NewMove, PartitionName, PartitionState};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::text;
use tidegate_model::security::{Operation, Resource};
use tidegate_types::NodeId;

use super::items::{Status, check_count, find_partition, node_ids};
use crate::cluster::broker_ids;

const OPERATION: &str = "AlterPartitionReassignments";

/// The reassignment change requested for one partition. A move in progress is cancelled before a new one starts.
#[derive(Debug, Default)]
struct PartitionChange {
    cancel: Option<PartitionName>,
    begin: Option<NewMove>,
}

pub(crate) async fn alter_partition_reassignments(
    context: &Context,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let topics = alter(context, &request).await;
    let Status { code, message } = Status::of(&topics);
    // The Java client reports a request-level error only for the partitions that the response lists.
    let topics = topics.unwrap_or_else(|_| respond(&request, |_, _| Status { code, message: None }));
    AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(request.allow_replication_factor_change)
        .with_error_code(code)
        .with_error_message(message)
        .with_responses(topics)
}

fn respond(
    request: &AlterPartitionReassignmentsRequest,
    status_of: impl Fn(&str, i32) -> Status,
) -> Vec<ReassignableTopicResponse> {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let Status { code, message } = status_of(&topic.name, partition.partition_index);
            let result = ReassignablePartitionResponse::default().with_partition_index(partition.partition_index);
            result.with_error_code(code).with_error_message(message)
        });
        ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    topics.collect()
}

async fn alter(
    context: &Context,
    request: &AlterPartitionReassignmentsRequest,
) -> Result<Vec<ReassignableTopicResponse>, Status> {
    context.gateway.authorize(Operation::Alter, Resource::CLUSTER)?;
    check_count(request.topics.iter().map(|topic| topic.partitions.len()).sum(), "partitions")?;
    context.gateway.sync_metadata().await?;

    // If a partition is named twice, the later item wins.
    let mut steps = BTreeMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let step = plan(&context.gateway, &topic.name, partition, request.allow_replication_factor_change);
            steps.insert((topic.name.as_str(), partition.partition_index), step);
        }
    }

    let cancelled: Vec<_> = steps.values().flatten().filter_map(|step| step.cancel.clone()).collect();
    if !cancelled.is_empty() {
        let body = json!({"cancel": cancelled});
        let cancel = |gateway: Gateway| async move { gateway.cancel_moves(&cancelled).await };
        context.audited(OPERATION, "", body, cancel).await?;
    }

    let moves: Vec<_> = steps.values().flatten().filter_map(|step| step.begin.clone()).collect();
    let mut begun = Ok(());
    if !moves.is_empty() {
        let body = json!({"partitions": moves});
        let begin = |gateway: Gateway| async move { gateway.reassign(&moves, None).await.map(drop) };
        begun = context.audited(OPERATION, "", body, begin).await.map_err(Status::from);
    }

    Ok(respond(request, |topic, index| match &steps[&(topic, index)] {
        Ok(PartitionChange { begin: Some(_), .. }) => Status::of(&begun),
        other => Status::of(other),
    }))
}

fn plan(
    gateway: &Gateway,
    topic: &str,
    given: &ReassignablePartition,
    may_resize: bool,
) -> Result<PartitionChange, Status> {
    let image = gateway.metadata().image;
    let (partition, state) = find_partition(&image, topic, given.partition_index)?;
    let cancel = state.moving.is_some().then(|| partition.clone());

    let Some(replicas) = given.replicas.as_deref().map(node_ids).transpose()? else {
        let idle = || Status::new(ResponseError::NoReassignmentInProgress, "the partition is not being moved");
        return Ok(PartitionChange { cancel: Some(cancel.ok_or_else(idle)?), begin: None });
    };
    gateway.check_replicas(&replicas, "/replicas")?;

    let current = state.target_replicas();
    if !may_resize && replicas.len() != current.len() {
        let message = format!("the partition has {} replicas, and the request forbids changing that", current.len());
        return Err(Status::new(ResponseError::InvalidReplicationFactor, message));
    }
    if replicas == current {
        return Ok(PartitionChange::default());
    }
    Ok(PartitionChange { cancel, begin: Some(NewMove { partition, replicas }) })
}

pub(crate) async fn list_partition_reassignments(
    context: &Context,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let topics = list(&context.gateway, &request).await;
    let Status { code, message } = Status::of(&topics);
    ListPartitionReassignmentsResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_topics(topics.unwrap_or_default())
}

async fn list(
    gateway: &Gateway,
    request: &ListPartitionReassignmentsRequest,
) -> Result<Vec<OngoingTopicReassignment>, Status> {
    gateway.authorize(Operation::Describe, Resource::CLUSTER)?;
    // Sync first, because tools assume that a move is complete if it is not listed.
    gateway.sync_metadata().await?;

    let mut named = BTreeMap::<&str, BTreeSet<i32>>::new();
    for topic in request.topics.iter().flatten() {
        named.entry(topic.name.as_str()).or_default().extend(&topic.partition_indexes);
    }

    let mut topics = Vec::new();
    for (name, topic) in &gateway.metadata().image.topics {
        let indexes = named.get(name.as_str());
        let partitions: Vec<_> = (0..)
            .zip(&topic.partitions)
            .filter(|(index, _)| request.topics.is_none() || indexes.is_some_and(|indexes| indexes.contains(index)))
            .filter_map(|(index, state)| ongoing(index, state))
            .collect();
        if !partitions.is_empty() {
            topics.push(OngoingTopicReassignment::default().with_name(text(name).into()).with_partitions(partitions));
        }
    }
    Ok(topics)
}

fn ongoing(index: i32, state: &PartitionState) -> Option<OngoingPartitionReassignment> {
    let moving = state.moving.as_ref()?;
    let without = |nodes: &[NodeId]| Vec::from_iter(state.replicas.iter().copied().filter(|it| !nodes.contains(it)));
    let removing = without(&moving.target);
    let ongoing = OngoingPartitionReassignment::default()
        .with_partition_index(index)
        // As in Kafka, the target comes first.
        .with_replicas(broker_ids(&[moving.target.as_slice(), &removing].concat()))
        .with_adding_replicas(broker_ids(&without(&moving.origin)))
        .with_removing_replicas(broker_ids(&removing));
    Some(ongoing)
}
