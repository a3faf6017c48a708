//! Handles `OffsetDelete`, which deletes a group's committed offsets.

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use serde_json::json;
use tidegate_cluster::{CommitError, Error, Gateway};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors;
use tidegate_kafka::names::{self, Partitions};

/// Maximum number of partitions that an audit event lists.
const AUDITED_MAX: usize = 100;

pub(crate) async fn offset_delete(context: &Context, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    match delete(context, request).await {
        Ok(topics) => OffsetDeleteResponse::default().with_topics(topics),
        Err(code) => OffsetDeleteResponse::default().with_error_code(code),
    }
}

async fn delete(context: &Context, request: OffsetDeleteRequest) -> Result<Vec<OffsetDeleteResponseTopic>, i16> {
    let group = &names::group(&request.group_id)?;
    let topics = request.topics.into_iter();
    let asked =
        Partitions::asked(topics.map(|it| (it.name, it.partitions.iter().map(|at| at.partition_index).collect())));
    let partitions = Vec::from_iter(asked.parsed().flatten());

    let body = json!({"partitions": Vec::from_iter(partitions.iter().take(AUDITED_MAX))});
    let delete = |gateway: Gateway| async move { gateway.delete_kafka_offsets(group, partitions).await };
    let refused = context.audited("OffsetDelete", group.as_str(), body, delete).await.map_err(|error| match error {
        // The client tries again until the transaction has ended.
        Error::Transaction(_) => Kafka::CoordinatorLoadInProgress.code(),
        other => errors::coordinator_code(&other),
    })?;

    Ok(asked.respond(
        |topic, index| {
            let code = match names::partition(topic, index).map(|at| refused.get(&at)) {
                Ok(Some(Error::Commit(CommitError::TopicInUse(_)))) => Kafka::GroupSubscribedToTopic.code(),
                Ok(error) => error.map_or(0, errors::code),
                Err(code) => code,
            };
            OffsetDeleteResponsePartition::default().with_partition_index(index).with_error_code(code)
        },
        |name, partitions| OffsetDeleteResponseTopic::default().with_name(name).with_partitions(partitions),
    ))
}
