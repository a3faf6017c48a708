//! Handles the requests that manage and describe the members of share groups.

use kafka_protocol::ResponseError::{InvalidGroupId, InvalidRequest, UnknownMemberId};
use kafka_protocol::messages::share_group_describe_response::{self as described, DescribedGroup, Member};
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use tidegate_cluster::ShareHeartbeat;
use tidegate_cluster::{ShareMember, SharedTopic};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::text;
use tidegate_model::security::ResourceType;
use tidegate_types::{MemberId, TopicName};

use crate::permissions::authorized_operations;
use crate::refusal::{Refusal, client_host, group_id};

const JOIN: i32 = 0;

pub(crate) async fn heartbeat(context: &Context, request: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
    let refused =
        |it: Refusal| ShareGroupHeartbeatResponse::default().with_error_code(it.code).with_error_message(it.message);
    beat(context, request).await.unwrap_or_else(refused)
}

async fn beat(context: &Context, request: ShareGroupHeartbeatRequest) -> Result<ShareGroupHeartbeatResponse, Refusal> {
    let group = group_id(&request.group_id, InvalidRequest)?;
    let member = MemberId::new(&request.member_id).map_err(|error| Refusal::new(InvalidRequest, &error))?;
    let names = request.subscribed_topic_names.as_ref();
    let epoch = request.member_epoch;
    if epoch < -1 || (epoch == JOIN && names.is_none_or(Vec::is_empty)) {
        return Err(Refusal::new(
            InvalidRequest,
            &"invalid heartbeat: send epoch 0 and topics to join, or epoch -1 to leave",
        ));
    }

    let beat = ShareHeartbeat {
        member,
        epoch,
        client_id: context.client_id[..context.client_id.floor_char_boundary(255)].to_owned(),
        client_host: client_host(context),
        // Skip invalid names, because no topic can ever have them.
        topics: names.map(|names| names.iter().filter_map(|name| TopicName::new(name.as_str()).ok()).collect()),
    };
    let (epoch, news) = match context.gateway.share_heartbeat(&group, beat).await? {
        Some((member, has_news)) => (member.epoch, has_news.then_some(member.assignment)),
        None if epoch > JOIN => return Err(Refusal::new(UnknownMemberId, &"the group has no topic; join again")),
        None if epoch == JOIN => (1, Some(Vec::new())),
        None => (epoch, None),
    };

    let interval = context.gateway.metadata().image.share_config(&group).times.heartbeat_interval;
    let topic = |it: &SharedTopic| TopicPartitions::default().with_topic_id(it.id.get()).with_partitions(numbers(it));
    Ok(ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(request.member_id))
        .with_member_epoch(epoch)
        .with_heartbeat_interval_ms(i32::try_from(interval.as_millis()).unwrap_or(i32::MAX))
        .with_assignment(news.map(|all| Assignment::default().with_topic_partitions(all.iter().map(topic).collect()))))
}

fn numbers(topic: &SharedTopic) -> Vec<i32> {
    (0..topic.partitions.cast_signed()).collect()
}

pub(crate) async fn describe(context: &Context, mut request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    let mut seen = std::collections::HashSet::new();
    request.group_ids.retain(|name| seen.insert(name.clone()));

    let mut groups = Vec::new();
    for name in request.group_ids {
        let refused = |it: Refusal| DescribedGroup::default().with_error_code(it.code).with_error_message(it.message);
        let mut group = describe_one(context, &name).await.unwrap_or_else(refused);
        if request.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = authorized_operations(&context.gateway, ResourceType::Group, &name);
        }
        groups.push(group.with_group_id(name));
    }
    ShareGroupDescribeResponse::default().with_groups(groups)
}

async fn describe_one(context: &Context, name: &str) -> Result<DescribedGroup, Refusal> {
    let members = context.gateway.describe_queue(&group_id(name, InvalidGroupId)?).await?.members;
    let epoch = members.iter().map(|member| member.epoch).max().unwrap_or(0);
    Ok(DescribedGroup::default()
        .with_group_state(if members.is_empty() { "Empty" } else { "Stable" }.into())
        .with_group_epoch(epoch)
        .with_assignment_epoch(epoch)
        .with_assignor_name("simple".into())
        .with_members(members.into_iter().map(|member| described_member(context, member)).collect()))
}

fn described_member(context: &Context, member: ShareMember) -> Member {
    let is_seen = |name: &TopicName| context.gateway.sees_topic(name.as_str());
    let assigned = member.assignment.iter().filter(|topic| is_seen(&topic.name)).map(|topic| {
        described::TopicPartitions::default()
            .with_topic_id(topic.id.get())
            .with_topic_name(text(&topic.name).into())
            .with_partitions(numbers(topic))
    });
    Member::default()
        .with_member_id(text(member.id))
        .with_member_epoch(member.epoch)
        .with_client_id(text(member.client_id))
        .with_client_host(text(member.client_host))
        .with_subscribed_topic_names(member.topics.iter().filter(|it| is_seen(it)).map(|it| text(it).into()).collect())
        .with_assignment(described::Assignment::default().with_topic_partitions(assigned.collect()))
}
