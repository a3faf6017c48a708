//! Handles the requests for share group offsets. A partition's start offset is the offset of the first record that the
//! group's queue has not finished processing.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use kafka_protocol::ResponseError::{InvalidGroupId, InvalidRequest, NonEmptyGroup, UnknownTopicOrPartition};
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition, AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as AskedGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};
use serde_json::Value;
use tidegate_cluster::{Error, QueueError, QueuePosition, SeekTarget};
use tidegate_kafka::context::Context;
use tidegate_kafka::names::{Partitions, partition};
use tidegate_types::{GroupId, Offset, TopicName};
use uuid::Uuid;

use crate::refusal::{Refusal, group_id};

pub(crate) async fn describe_offsets(
    context: &Context,
    mut request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut seen = HashSet::new();
    request.groups.retain(|group| seen.insert(group.group_id.clone()));

    let mut groups = Vec::new();
    for asked in request.groups {
        let group = DescribedGroup::default().with_group_id(asked.group_id.clone());
        groups.push(match start_offsets(context, asked).await {
            Ok(topics) => group.with_topics(topics),
            Err(refusal) => group.with_error_code(refusal.code).with_error_message(refusal.message),
        });
    }
    DescribeShareGroupOffsetsResponse::default().with_groups(groups)
}

async fn start_offsets(context: &Context, asked: AskedGroup) -> Result<Vec<DescribedTopic>, Refusal> {
    let name = group_id(&asked.group_id, InvalidGroupId)?;
    let mut starts = BTreeMap::new();
    match context.gateway.queue(&name) {
        Ok(queue) => {
            let positions = context.gateway.queue_positions(&name).await?.into_iter();
            for position in positions.filter(|it| queue.settings.topics.contains(&it.partition.topic)) {
                starts.insert(position.partition, position.open.first().map_or(position.next_offset, |it| it.start));
            }
        }
        Err(Error::Queue(QueueError::NotFound(_))) => {}
        Err(error) => return Err(error.into()),
    }

    let named = asked.topics.map(|topics| topics.into_iter().map(|topic| (topic.topic_name, topic.partitions)));
    let partitions = named.map_or_else(|| Partitions::found(starts.keys()), Partitions::asked);
    Ok(partitions.respond(
        |topic, index| {
            let start = partition(topic, index).ok().and_then(|at| starts.get(&at));
            let start = start.map_or(-1, |offset| offset.to_i64());
            DescribedPartition::default().with_partition_index(index).with_start_offset(start).with_leader_epoch(-1)
        },
        |name, all| {
            DescribedTopic::default().with_topic_id(id_of(context, &name)).with_topic_name(name).with_partitions(all)
        },
    ))
}

fn id_of(context: &Context, topic: &str) -> Uuid {
    context.gateway.topic(topic).map(|topic| topic.public_id().get()).unwrap_or_default()
}

/// Checks that a share group has no members.
///
/// # Errors
/// `NON_EMPTY_GROUP` if it has any.
pub(crate) async fn check_empty(context: &Context, name: &GroupId) -> Result<(), Refusal> {
    match context.gateway.describe_queue(name).await {
        Ok(queue) if !queue.members.is_empty() => {
            Err(Refusal::new(NonEmptyGroup, &"the group has members; stop them first"))
        }
        Ok(_) | Err(Error::Queue(QueueError::NotFound(_) | QueueError::Broken(_))) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

pub(crate) async fn alter_offsets(
    context: &Context,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let mut positions = Vec::new();
    let mut topics = Vec::new();
    for topic in &request.topics {
        let known = context.gateway.topic(&topic.topic_name).ok();
        let partitions = topic.partitions.iter().map(|asked| {
            let at = partition(&topic.topic_name, asked.partition_index).ok();
            let at = at.filter(|at| known.as_ref().is_some_and(|topic| topic.partition(at.partition).is_some()));
            let code = match (at, Offset::from_i64(asked.start_offset)) {
                (None, _) => UnknownTopicOrPartition.code(),
                (_, None) => InvalidRequest.code(),
                (Some(partition), Some(next_offset)) => {
                    positions.push(QueuePosition { partition, next_offset, open: Vec::new() });
                    0
                }
            };
            AlteredPartition::default().with_partition_index(asked.partition_index).with_error_code(code)
        });
        let altered = AlteredTopic::default().with_topic_id(id_of(context, &topic.topic_name));
        topics.push(altered.with_topic_name(topic.topic_name.clone()).with_partitions(partitions.collect()));
    }

    let response = AlterShareGroupOffsetsResponse::default();
    match seek(context, &request.group_id, positions).await {
        Ok(()) => response.with_responses(topics),
        Err(refusal) => response.with_error_code(refusal.code).with_error_message(refusal.message),
    }
}

async fn seek(context: &Context, name: &str, positions: Vec<QueuePosition>) -> Result<(), Refusal> {
    let id = group_id(name, InvalidGroupId)?;
    check_empty(context, &id).await?;
    if positions.is_empty() {
        return Ok(());
    }

    let topics = BTreeSet::from_iter(positions.iter().map(|position| position.partition.topic.clone()));
    let moved = context.audited("AlterShareGroupOffsets", name, Value::Null, |gateway| async move {
        gateway.add_share_topics(&id, &topics).await?;
        gateway.seek_queue(&id, SeekTarget::Positions(positions)).await
    });
    Ok(moved.await?)
}

pub(crate) async fn delete_offsets(
    context: &Context,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let topics = BTreeSet::from_iter(request.topics.iter().filter_map(|topic| TopicName::new(&topic.topic_name).ok()));
    let removed = async {
        let id = group_id(&request.group_id, InvalidGroupId)?;
        check_empty(context, &id).await?;
        let remove =
            |gateway: tidegate_cluster::Gateway| async move { gateway.remove_share_topics(&id, &topics).await };
        Ok::<_, Refusal>(context.audited("DeleteShareGroupOffsets", &request.group_id, Value::Null, remove).await?)
    };

    let response = DeleteShareGroupOffsetsResponse::default();
    if let Err(refusal) = removed.await {
        return response.with_error_code(refusal.code).with_error_message(refusal.message);
    }
    let deleted = request.topics.into_iter().map(|topic| {
        let id = id_of(context, &topic.topic_name);
        let code = if id.is_nil() { UnknownTopicOrPartition.code() } else { 0 };
        DeletedTopic::default().with_topic_name(topic.topic_name).with_topic_id(id).with_error_code(code)
    });
    response.with_responses(deleted.collect())
}
