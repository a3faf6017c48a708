//! Handles the Kafka requests that list, describe and delete groups.

use std::collections::HashSet;

use kafka_protocol::ResponseError::{CoordinatorNotAvailable, GroupIdNotFound, InvalidGroupId};
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup as ConsumerGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup as ClassicGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DescribeGroupsRequest, DescribeGroupsResponse, GroupId, ListGroupsRequest, ListGroupsResponse,
};
use kafka_protocol::protocol::StrBytes;
use serde_json::Value;
use tidegate_cluster::{
    AssignedTopic, ConsumerDescription, Error, GenerationMember, KafkaGroupDescription, MemberProtocol,
};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::text;
use tidegate_model::security::ResourceType;

use super::consumer::numbers;
use crate::permissions::authorized_operations;
use crate::refusal::{Refusal, group_id};
use crate::shares::check_empty;

pub(crate) async fn list_groups(context: &Context, request: ListGroupsRequest) -> ListGroupsResponse {
    let Ok(groups) = context.gateway.list_kafka_groups().await else {
        return ListGroupsResponse::default().with_error_code(CoordinatorNotAvailable.code());
    };
    let has_state = filter(&request.states_filter);
    let has_type = filter(&request.types_filter);

    let listed = groups.into_iter().map(|group| {
        ListedGroup::default()
            .with_group_id(text(group.group).into())
            .with_protocol_type(text(group.protocol_type))
            .with_group_state(group.state.into())
            .with_group_type(type_name(group.is_classic).into())
    });
    // Only a group's coordinator lists it, because tools add up the lists of all nodes.
    let gateway = &context.gateway;
    let queues =
        if has_type("share") { gateway.list_queues(|queue| gateway.coordinates(queue)).await } else { Vec::new() };
    let shared = queues.into_iter().map(|overview| {
        ListedGroup::default()
            .with_group_id(text(&overview.queue.name).into())
            .with_protocol_type("share".into())
            .with_group_state(if overview.stats.is_some_and(|it| it.members > 0) { "Stable" } else { "Empty" }.into())
            .with_group_type("share".into())
    });
    let wanted = listed.chain(shared).filter(|group| has_state(&group.group_state) && has_type(&group.group_type));
    ListGroupsResponse::default().with_groups(wanted.collect())
}

/// Builds a case-insensitive name filter. An empty list matches everything.
fn filter(names: &[StrBytes]) -> impl Fn(&str) -> bool {
    let names: HashSet<_> = names.iter().map(|name| name.trim().to_ascii_lowercase()).collect();
    move |name| names.is_empty() || names.contains(&name.to_ascii_lowercase())
}

fn type_name(is_classic: bool) -> &'static str {
    if is_classic { "classic" } else { "consumer" }
}

fn distinct(mut names: Vec<GroupId>) -> Vec<GroupId> {
    let mut seen = HashSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}

/// Describes a group of the requested type, classic or consumer (KIP-848). A group of the other type is reported as not
/// found, which makes clients try the other describe request.
async fn describe(context: &Context, name: &str, is_classic: bool) -> Result<KafkaGroupDescription, Refusal> {
    let id = group_id(name, if is_classic { GroupIdNotFound } else { InvalidGroupId })?;
    let group = context.gateway.describe_kafka_group(&id).await?;
    if group.summary.is_classic == is_classic {
        return Ok(group);
    }
    Err(Refusal::new(GroupIdNotFound, &format!("the group '{id}' has the type {}", type_name(!is_classic))))
}

pub(crate) async fn describe_groups(context: &Context, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let has_message = context.version >= 6;
    let mut groups = Vec::new();
    for name in distinct(request.groups) {
        let mut group = ClassicGroup::default();
        match describe(context, &name, true).await {
            Ok(found) => {
                group.group_state = found.summary.state.into();
                group.protocol_type = text(found.summary.protocol_type);
                group.protocol_data = text(found.assignor);
                group.members = found.classic_members.into_iter().map(classic_member).collect();
            }
            Err(refusal) => {
                let is_missing = refusal.code == GroupIdNotFound.code();
                group.group_state = StrBytes::from(if is_missing { "Dead" } else { "" });
                group.error_code = if is_missing && !has_message { 0 } else { refusal.code };
                group.error_message = refusal.message.filter(|_| has_message);
            }
        }

        if request.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = authorized_operations(&context.gateway, ResourceType::Group, &name);
        }
        groups.push(group.with_group_id(name));
    }
    DescribeGroupsResponse::default().with_groups(groups)
}

fn classic_member(one: GenerationMember) -> DescribedGroupMember {
    DescribedGroupMember::default()
        .with_member_metadata(one.metadata())
        .with_member_id(text(one.id))
        .with_group_instance_id(one.member.instance_id.map(text))
        .with_client_id(text(one.member.client_id))
        .with_client_host(text(one.member.client_host))
        .with_member_assignment(one.assignment)
}

pub(crate) async fn consumer_group_describe(
    context: &Context,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let mut groups = Vec::new();
    for name in distinct(request.group_ids) {
        let mut group = match describe(context, &name, false).await {
            Ok(found) => ConsumerGroup::default()
                .with_group_state(found.summary.state.into())
                .with_group_epoch(found.epoch)
                .with_assignment_epoch(found.epoch)
                .with_assignor_name(text(found.assignor))
                .with_members(found.consumers.into_iter().map(consumer).collect()),
            Err(refusal) => ConsumerGroup::default().with_error_code(refusal.code).with_error_message(refusal.message),
        };

        if request.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = authorized_operations(&context.gateway, ResourceType::Group, &name);
        }
        groups.push(group.with_group_id(name));
    }
    ConsumerGroupDescribeResponse::default().with_groups(groups)
}

fn consumer(described: ConsumerDescription) -> Member {
    let stated = described.stated;
    Member::default()
        .with_member_id(text(stated.member.member_id))
        .with_instance_id(stated.member.instance_id.map(text))
        .with_rack_id(stated.rack.map(text))
        .with_member_epoch(stated.member.generation)
        .with_client_id(text(stated.client_id))
        .with_client_host(text(stated.client_host))
        .with_subscribed_topic_names(stated.topics.iter().flatten().map(|name| text(name).into()).collect())
        .with_subscribed_topic_regex(stated.topic_regex.map(text))
        .with_assignment(assignment(&described.assignment))
        .with_target_assignment(assignment(&described.target))
        .with_member_type(i8::from(described.protocol != MemberProtocol::Classic))
}

fn assignment(topics: &[AssignedTopic]) -> Assignment {
    let topics = topics.iter().map(|topic| {
        TopicPartitions::default()
            .with_topic_id(topic.id.get())
            .with_topic_name(text(&topic.name).into())
            .with_partitions(numbers(topic))
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

pub(crate) async fn delete_groups(context: &Context, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let mut results = Vec::new();
    for name in distinct(request.groups_names) {
        let code = delete(context, &name).await.err().map_or(0, |refusal| refusal.code);
        results.push(DeletableGroupResult::default().with_group_id(name).with_error_code(code));
    }
    DeleteGroupsResponse::default().with_results(results)
}

async fn delete(context: &Context, name: &str) -> Result<(), Refusal> {
    let id = group_id(name, GroupIdNotFound)?;
    let is_queue = context.gateway.metadata().image.queues.contains_key(&id);
    if is_queue {
        check_empty(context, &id).await?;
    }

    let deleted = context.audited("DeleteGroups", name, Value::Null, |gateway| async move {
        if is_queue { gateway.delete_queue(&id).await } else { gateway.delete_group(&id).await }
    });
    deleted.await.map_err(|error| match error {
        // The client tries again until the transaction has ended.
        Error::Transaction(_) => Refusal::new(CoordinatorNotAvailable, &error),
        other => other.into(),
    })
}
