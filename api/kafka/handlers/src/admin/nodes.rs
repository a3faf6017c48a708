//! Handles `DescribeLogDirs`, `AlterReplicaLogDirs` and `DescribeQuorum`.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeQuorumRequest, DescribeQuorumResponse,
};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::{self, text};
use tidegate_model::metadata::quorum::{MemberProgress, QuorumProgress};
use tidegate_model::security::{Operation, Resource};
use uuid::Uuid;

use super::items::{Status, find_partition};
use crate::cluster::broker_id;

/// Kafka's name for the metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";
const UNKNOWN: i64 = -1;

pub(crate) async fn describe_log_dirs(context: &Context, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    let directory = match context.gateway.describe_data_directory().await {
        Ok(directory) => directory,
        Err(error) => return DescribeLogDirsResponse::default().with_error_code(errors::code(&error)),
    };

    let mut named = BTreeMap::<&str, BTreeSet<i32>>::new();
    for topic in request.topics.iter().flatten() {
        named.entry(topic.topic.as_str()).or_default().extend(&topic.partitions);
    }

    let mut by_topic = BTreeMap::<_, Vec<_>>::new();
    for (of, bytes) in &directory.replica_bytes {
        let index = of.partition.get().cast_signed();
        if request.topics.is_none() || named.get(of.topic.as_str()).is_some_and(|indexes| indexes.contains(&index)) {
            let partition = DescribeLogDirsPartition::default().with_partition_index(index);
            by_topic.entry(&of.topic).or_default().push(partition.with_partition_size(bytes.cast_signed()));
        }
    }

    let topics = by_topic.into_iter().map(|(name, partitions)| {
        DescribeLogDirsTopic::default().with_name(text(name).into()).with_partitions(partitions)
    });
    let result = DescribeLogDirsResult::default()
        .with_log_dir(text(directory.path.display()))
        .with_topics(topics.collect())
        .with_total_bytes(directory.disk.map_or(UNKNOWN, |disk| disk.total.cast_signed()))
        .with_usable_bytes(directory.disk.map_or(UNKNOWN, |disk| disk.free.cast_signed()));
    DescribeLogDirsResponse::default().with_results(vec![result])
}

/// Handles `AlterReplicaLogDirs` without moving any replica, because a node has only one log directory. The request is
/// supported because Kafka's reassignment tool writes rollback plans that name the log directory.
pub(crate) async fn alter_replica_log_dirs(
    context: &Context,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let gateway = &context.gateway;
    let directory = match gateway.authorize(Operation::Alter, Resource::CLUSTER) {
        Ok(()) => gateway.describe_data_directory().await,
        Err(error) => Err(error),
    };
    let image = gateway.metadata().image;
    let is_here = |topic: &str, index| {
        find_partition(&image, topic, index).is_ok_and(|(_, state)| state.replicas.contains(&gateway.node_id()))
    };

    let mut results = Vec::new();
    for wanted in &request.dirs {
        for topic in &wanted.topics {
            let partitions = topic.partitions.iter().map(|index| {
                let code = match &directory {
                    Err(error) => errors::code(error),
                    Ok(own) if own.path.to_str() != Some(wanted.path.as_str()) => ResponseError::LogDirNotFound.code(),
                    Ok(_) if !is_here(&topic.name, *index) => ResponseError::ReplicaNotAvailable.code(),
                    Ok(_) => 0,
                };
                AlterReplicaLogDirPartitionResult::default().with_partition_index(*index).with_error_code(code)
            });
            let result = AlterReplicaLogDirTopicResult::default().with_topic_name(topic.name.clone());
            results.push(result.with_partitions(partitions.collect()));
        }
    }
    AlterReplicaLogDirsResponse::default().with_results(results)
}

pub(crate) async fn describe_quorum(context: &Context, request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let response = quorum(context, &request).await;
    let Status { code, message } = Status::of(&response);
    response.unwrap_or_default().with_error_code(code).with_error_message(message)
}

async fn quorum(context: &Context, request: &DescribeQuorumRequest) -> Result<DescribeQuorumResponse, Status> {
    let progress = context.gateway.quorum_progress().await?;
    let is_metadata_log = matches!(request.topics.as_slice(), [topic] if topic.topic_name.as_str() == METADATA_TOPIC
        && topic.partitions.iter().map(|partition| partition.partition_index).eq([0]));
    if !is_metadata_log {
        return Err(Status::new(
            ResponseError::UnknownTopicOrPartition,
            format!("only {METADATA_TOPIC}-0 has a quorum"),
        ));
    }

    let partitions = vec![metadata_log(context, &progress)];
    let topic = TopicData::default().with_topic_name(text(METADATA_TOPIC).into()).with_partitions(partitions);
    let nodes = progress.members.iter().filter(|member| member.is_voter && context.version >= 2).map(|member| {
        let listeners = member.peer_address.as_deref().and_then(listener).into_iter().collect();
        Node::default().with_node_id(broker_id(member.node_id).into()).with_listeners(listeners)
    });
    Ok(DescribeQuorumResponse::default().with_topics(vec![topic]).with_nodes(nodes.collect()))
}

fn metadata_log(context: &Context, progress: &QuorumProgress) -> PartitionData {
    let offset_after = |index: Option<u64>| index.map_or(UNKNOWN, |index| index.saturating_add(1).cast_signed());
    let now = context.gateway.now().millis();
    let replica = |member: &MemberProgress| {
        ReplicaState::default()
            .with_replica_id(broker_id(member.node_id).into())
            .with_replica_directory_id(if context.version >= 2 { member.store_id } else { Uuid::nil() })
            .with_log_end_offset(offset_after(member.matched_index))
            .with_last_fetch_timestamp(if member.node_id == progress.leader { now } else { UNKNOWN })
            .with_last_caught_up_timestamp(if member.matched_index >= progress.applied_index { now } else { UNKNOWN })
    };
    PartitionData::default()
        .with_error_message(None)
        .with_leader_id(broker_id(progress.leader).into())
        .with_leader_epoch(i32::try_from(progress.term).unwrap_or(i32::MAX))
        .with_high_watermark(offset_after(progress.applied_index))
        .with_current_voters(progress.members.iter().filter(|member| member.is_voter).map(replica).collect())
        .with_observers(progress.members.iter().filter(|member| !member.is_voter).map(replica).collect())
}

fn listener(address: &str) -> Option<Listener> {
    let (host, port) = address.rsplit_once(':')?;
    let host = text(host.trim_matches(['[', ']']));
    Some(Listener::default().with_name("PEER".into()).with_host(host).with_port(port.parse().ok()?))
}
