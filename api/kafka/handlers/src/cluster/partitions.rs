//! Handles `DescribeTopicPartitions`, which lists partitions in pages, ordered by topic name and index.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition as DescribedPartition,
    DescribeTopicPartitionsResponseTopic as DescribedTopic,
};
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use tidegate_cluster::{MetadataImage, PartitionState};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::text;
use tidegate_model::security::ResourceType;
use tidegate_types::TopicName;

use super::brokers::{broker_ids, first_live, offline_replicas};
use super::metadata::find_topic;
use crate::permissions::authorized_operations;

/// Maximum number of partitions in a page. This is Kafka's default.
const PAGE_PARTITIONS_MAX: usize = 2_000;

pub(crate) async fn describe_topic_partitions(
    context: &Context,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let gateway = &context.gateway;
    let image = gateway.metadata().image;
    let named = |name: &str| DescribedTopic::default().with_name(Some(text(name).into()));
    let mut response = DescribeTopicPartitionsResponse::default();

    let mut names: BTreeSet<_> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
    let (first_name, first_index) =
        request.cursor.as_ref().map_or(("", 0), |cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    if first_index < 0 || (request.cursor.is_some() && !names.is_empty() && !names.contains(first_name)) {
        let invalid = ResponseError::InvalidRequest.code();
        return response.with_topics(names.into_iter().map(|name| named(name).with_error_code(invalid)).collect());
    }
    if names.is_empty() {
        names.extend(image.topics.keys().map(TopicName::as_str).filter(|name| gateway.sees_topic(name)));
    }

    let mut room = usize::try_from(request.response_partition_limit).unwrap_or(0).clamp(1, PAGE_PARTITIONS_MAX);
    for name in names.split_off(first_name) {
        let topic = match find_topic(gateway, &image, name) {
            Ok(topic) => topic,
            Err(code) => {
                response.topics.push(named(name).with_error_code(code));
                continue;
            }
        };

        let mut rest = (0..).zip(&topic.partitions).skip_while(|(index, _)| name == first_name && *index < first_index);
        if room > 0 {
            let described = named(name)
                .with_topic_id(topic.public_id().get())
                .with_is_internal(topic.name.is_internal())
                .with_partitions(
                    rest.by_ref().take(room).map(|(index, state)| partition(&image, index, state)).collect(),
                )
                .with_topic_authorized_operations(authorized_operations(gateway, ResourceType::Topic, name));
            room -= described.partitions.len();
            response.topics.push(described);
        }

        if let Some((index, _)) = rest.next() {
            response.next_cursor =
                Some(Cursor::default().with_topic_name(text(name).into()).with_partition_index(index));
            break;
        }
    }
    response
}

fn partition(image: &MetadataImage, index: i32, state: &PartitionState) -> DescribedPartition {
    DescribedPartition::default()
        .with_partition_index(index)
        .with_leader_id(first_live(image, state.leader))
        .with_leader_epoch(state.leader_epoch.get())
        .with_replica_nodes(broker_ids(&state.replicas))
        .with_isr_nodes(broker_ids(&state.in_sync))
        .with_eligible_leader_replicas(Some(broker_ids(&state.eligible)))
        .with_last_known_elr(Some(Vec::new()))
        .with_offline_replicas(offline_replicas(image, state))
}
