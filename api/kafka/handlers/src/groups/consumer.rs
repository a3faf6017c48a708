//! Handles `ConsumerGroupHeartbeat`, the request of Kafka's consumer group protocol (KIP-848).

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as Owned;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use tidegate_cluster::{AssignedTopic, ConsumerHeartbeat, ConsumerState};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::text;
use tidegate_kafka::names::{member, optional};
use tidegate_types::{Assignor, PartitionIndex, TopicId, TopicName};
use uuid::Uuid;

use crate::refusal::{Refusal, client_host, group_id};

pub(crate) async fn consumer_group_heartbeat(
    context: &Context,
    mut request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    // From version 1 on, the client chooses its id.
    if context.version == 0 && request.member_id.is_empty() && request.member_epoch == ConsumerHeartbeat::JOIN {
        request.member_id = text(Uuid::new_v4());
    }

    let response = ConsumerGroupHeartbeatResponse::default();
    match beat(context, &request).await {
        Ok(state) => response
            .with_member_id(Some(request.member_id))
            .with_member_epoch(state.epoch)
            .with_heartbeat_interval_ms(i32::try_from(state.heartbeat_interval.as_millis()).unwrap_or(i32::MAX))
            .with_assignment(state.assignment.as_deref().map(assignment)),
        Err(refusal) => response.with_error_code(refusal.code).with_error_message(refusal.message),
    }
}

async fn beat(context: &Context, request: &ConsumerGroupHeartbeatRequest) -> Result<ConsumerState, Refusal> {
    let group = group_id(&request.group_id, ResponseError::InvalidRequest)?;
    let names = request.subscribed_topic_names.as_ref();
    let beat = ConsumerHeartbeat {
        member: member(&request.member_id, request.instance_id.as_deref(), request.member_epoch),
        client_id: context.client_id.to_string(),
        client_host: client_host(context),
        rack: optional(request.rack_id.as_deref()),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|timeout| *timeout >= 0),
        // Skip invalid names, because no topic can ever have them.
        topics: names.map(|names| names.iter().filter_map(|name| TopicName::new(name.as_str()).ok()).collect()),
        topic_regex: request.subscribed_topic_regex.as_deref().map(str::to_owned),
        assignor: request.server_assignor.as_deref().map(assignor).transpose()?,
        owned: request.topic_partitions.as_deref().map(owned),
    };
    Ok(context.gateway.consumer_heartbeat(&group, beat).await?)
}

fn assignor(name: &str) -> Result<Assignor, Refusal> {
    let detail = "the supported assignors are uniform, range and roundrobin";
    Assignor::from_name(name).ok_or_else(|| Refusal::new(ResponseError::UnsupportedAssignor, &detail))
}

fn owned(topics: &[Owned]) -> BTreeMap<TopicId, BTreeSet<PartitionIndex>> {
    let mut owned = BTreeMap::<_, BTreeSet<_>>::new();
    for topic in topics {
        let partitions = topic.partitions.iter().filter_map(|number| u32::try_from(*number).ok());
        owned.entry(TopicId::new(topic.topic_id)).or_default().extend(partitions.map(PartitionIndex::new));
    }
    owned
}

fn assignment(topics: &[AssignedTopic]) -> Assignment {
    let one = |topic: &AssignedTopic| {
        TopicPartitions::default().with_topic_id(topic.id.get()).with_partitions(numbers(topic))
    };
    Assignment::default().with_topic_partitions(topics.iter().map(one).collect())
}

pub(super) fn numbers(topic: &AssignedTopic) -> Vec<i32> {
    topic.partitions.iter().map(|partition| partition.get().cast_signed()).collect()
}
