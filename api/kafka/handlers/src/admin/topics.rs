//! Handles `CreateTopics`, `DeleteTopics` and `CreatePartitions`. Topics are changed one at a time, so that each
//! topic's replica placement takes the previous topics into account.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse,
};
use serde_json::{Value, json};
use tidegate_cluster::{Error, Gateway, NewTopic, Topic, TopicChange};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::{self, text};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::{NodeId, TopicId, TopicName};
use tokio::task::yield_now;
use uuid::Uuid;

use super::configs::entries::{self, Entry};
use super::configs::translate;
use super::items::{CONFIG_BYTES, Status, check_count, distinct, node_ids};

/// The partition count or replication factor that selects the cluster's default.
const DEFAULT: i32 = -1;

pub(crate) async fn create_topics(context: &Context, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let partitions = |topic: &CreatableTopic| usize::try_from(topic.num_partitions).unwrap_or(topic.assignments.len());
    let counted = check_count(request.topics.iter().map(partitions).fold(0, usize::saturating_add), "partitions");

    let mut memory = Vec::new();
    let mut results = Vec::new();
    for (topic, admitted) in distinct(&request.topics, |topic| &topic.name) {
        let created = match admitted.and(counted.clone()) {
            Ok(()) => create(context, topic, request.validate_only).await,
            Err(status) => Err(status),
        };
        let Status { code, message } = Status::of(&created);
        let mut result = created.unwrap_or_default().with_name(topic.name.clone());

        match context.gateway.response_memory().admit(result.configs.as_ref().map_or(0, Vec::len) * CONFIG_BYTES) {
            Ok(permit) => memory.push(permit),
            Err(error) => {
                result = result.with_configs(Some(Vec::new())).with_topic_config_error_code(errors::code(&error))
            }
        }
        results.push(result.with_error_code(code).with_error_message(message));
    }
    CreateTopicsResponse::default().with_topics(results)
}

async fn create(context: &Context, topic: &CreatableTopic, is_dry_run: bool) -> Result<CreatableTopicResult, Status> {
    // Yield to other tasks, because a dry run has no other await point.
    yield_now().await;

    context.gateway.authorize(Operation::Create, Resource::topic(&topic.name))?;
    let name = TopicName::new(&topic.name).map_err(|error| Status::new(ResponseError::InvalidTopicException, error))?;
    let image = context.gateway.metadata().image;
    // Check existence first: Kafka Connect tries to create its topics at every start, even with more replicas than the
    // cluster has nodes.
    if image.topic(name.as_str()).is_some() {
        return Err(Error::TopicExists(name).into());
    }

    let replicas = chosen_replicas(topic)?;
    let new = new_topic(name, topic, replicas.as_deref())?;
    let partitions = new.partitions.unwrap_or_else(|| image.default_partitions());
    let replication_factor = new.replication_factor.unwrap_or_else(|| image.default_replication_factor());
    let configs = entries::of_topic(&image, &new.config, replication_factor);

    let id = if is_dry_run {
        context.gateway.check_new_topic(&new, replicas)?;
        Uuid::nil()
    } else {
        let body = json!({"partitions": partitions, "replication_factor": replication_factor, "config": new.config});
        let create = |gateway: Gateway| async move { gateway.create_topic_on(new, replicas).await };
        context.audited("CreateTopics", &topic.name, body, create).await?.public_id().get()
    };

    let config = |entry: &Entry| {
        CreatableTopicConfigs::default()
            .with_name(entry.name.into())
            .with_value(Some(text(&entry.current().value)))
            .with_read_only(entry.is_read_only)
            .with_config_source(entry.current().source as i8)
    };
    Ok(CreatableTopicResult::default()
        .with_topic_id(id)
        .with_num_partitions(partitions.cast_signed())
        .with_replication_factor(replication_factor.cast_signed())
        .with_configs(Some(configs.iter().filter(|entry| entry.is_listed).map(config).collect())))
}

/// Returns the request's manual replica assignment for a new topic, if it has one.
fn chosen_replicas(topic: &CreatableTopic) -> Result<Option<Vec<Vec<NodeId>>>, Status> {
    if topic.assignments.is_empty() {
        return Ok(None);
    }
    if topic.num_partitions != DEFAULT || i32::from(topic.replication_factor) != DEFAULT {
        return Err(Status::invalid("with a replica assignment, partition count and replication factor must be -1"));
    }

    let mut assignments = Vec::from_iter(&topic.assignments);
    assignments.sort_unstable_by_key(|assignment| assignment.partition_index);
    if (0..).zip(&assignments).any(|(index, assignment)| assignment.partition_index != index) {
        let message = "the replica assignment must name each partition once, starting at 0";
        return Err(Status::new(ResponseError::InvalidReplicaAssignment, message));
    }
    assignments.iter().map(|assignment| node_ids(&assignment.broker_ids)).collect::<Result<_, _>>().map(Some)
}

fn new_topic(name: TopicName, topic: &CreatableTopic, replicas: Option<&[Vec<NodeId>]>) -> Result<NewTopic, Status> {
    let mut config = BTreeMap::new();
    for given in &topic.configs {
        let missing = || Status::new(ResponseError::InvalidConfig, format!("{} has no value", given.name));
        let value = translate::topic_value(&given.name, given.value.as_ref().ok_or_else(missing)?)?;
        config.insert(given.name.to_string(), value);
    }

    let (partitions, replication_factor) = match replicas {
        Some(all @ [first, ..]) => (u32::try_from(all.len()).ok(), u16::try_from(first.len()).ok()),
        _ => (
            count(topic.num_partitions, ResponseError::InvalidPartitions)?,
            count(topic.replication_factor.into(), ResponseError::InvalidReplicationFactor)?,
        ),
    };
    Ok(NewTopic { name, partitions, replication_factor, config })
}

fn count<T: TryFrom<i32>>(given: i32, error: ResponseError) -> Result<Option<T>, Status> {
    let count = (given != DEFAULT).then(|| T::try_from(given)).transpose();
    count.map_err(|_| {
        Status::new(error, format!("a partition or replica count must be positive, or -1 for the default, not {given}"))
    })
}

pub(crate) async fn delete_topics(context: &Context, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let mut topics = request.topics;
    topics.extend(request.topic_names.into_iter().map(|name| DeleteTopicState::default().with_name(Some(name))));

    let mut results = Vec::new();
    for (named, admitted) in distinct(&topics, |named| (&named.name, named.topic_id)) {
        let mut result = DeletableTopicResult::default().with_name(named.name.clone()).with_topic_id(named.topic_id);
        let deleted = match admitted.and_then(|()| find(&context.gateway, named)) {
            Ok(topic) => {
                result = result.with_name(Some(text(&topic.name).into())).with_topic_id(topic.public_id().get());
                let topic = &topic;
                let delete = |gateway: Gateway| async move { gateway.delete_found_topic(topic).await };
                context.audited("DeleteTopics", topic.name.as_str(), Value::Null, delete).await.map_err(Status::from)
            }
            Err(status) => Err(status),
        };
        let Status { code, message } = Status::of(&deleted);
        results.push(result.with_error_code(code).with_error_message(message));
    }
    DeleteTopicsResponse::default().with_responses(results)
}

fn find(gateway: &Gateway, named: &DeleteTopicState) -> Result<Arc<Topic>, Status> {
    match (&named.name, named.topic_id.is_nil()) {
        (Some(name), true) => Ok(gateway.topic(name)?),
        (None, false) => {
            let topic = gateway.metadata().image.topic_by_id(TopicId::new(named.topic_id)).cloned();
            let topic = topic.ok_or_else(|| Status::new(ResponseError::UnknownTopicId, "no topic has this id"))?;
            // Drop the error message, because it would reveal the topic's name.
            let hide = |error: Error| Status { message: None, ..error.into() };
            gateway.authorize(Operation::Describe, Resource::topic(topic.name.as_str())).map_err(hide)?;
            Ok(topic)
        }
        _ => Err(Status::invalid("specify either the topic's name or its id")),
    }
}

pub(crate) async fn create_partitions(context: &Context, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let mut results = Vec::new();
    for (topic, admitted) in distinct(&request.topics, |topic| &topic.name) {
        let grown = if admitted.is_ok() { grow(context, topic, request.validate_only).await } else { admitted };
        let Status { code, message } = Status::of(&grown);
        let result = CreatePartitionsTopicResult::default().with_name(topic.name.clone());
        results.push(result.with_error_code(code).with_error_message(message));
    }
    CreatePartitionsResponse::default().with_results(results)
}

async fn grow(context: &Context, topic: &CreatePartitionsTopic, is_dry_run: bool) -> Result<(), Status> {
    // Yield to other tasks, because a dry run has no other await point.
    yield_now().await;

    let name = topic.name.as_str();
    context.gateway.authorize(Operation::Alter, Resource::topic(name))?;
    let current = context.gateway.topic(name)?.partition_count();
    let Some(partitions) = u32::try_from(topic.count).ok().filter(|count| *count > current) else {
        return Err(Status::new(
            ResponseError::InvalidPartitions,
            format!("the topic has {current} partitions already"),
        ));
    };

    let replicas = topic.assignments.as_ref().map(|all| all.iter().map(|one| node_ids(&one.broker_ids)).collect());
    let replicas: Option<Vec<_>> = replicas.transpose()?;
    let change = TopicChange { partitions: Some(partitions), ..TopicChange::default() };
    if is_dry_run {
        return Ok(context.gateway.check_topic_change(name, change, replicas)?);
    }

    let alter = |gateway: Gateway| async move { gateway.alter_topic_on(name, change, replicas).await.map(drop) };
    Ok(context.audited("CreatePartitions", name, json!({"partitions": partitions}), alter).await?)
}
