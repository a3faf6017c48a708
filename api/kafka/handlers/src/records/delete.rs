//! Handles `DeleteRecords`, which advances the log start offset of partitions.

use std::time::Duration;

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::delete_records_request::DeleteRecordsPartition;
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use serde_json::json;
use tidegate_cluster::{Error, Gateway, OffsetQuery, Topic};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::code;
use tidegate_kafka::records::fields::{duration, partition};
use tidegate_types::{ErrorCode, Offset};
use tokio::time::Instant;

/// The sentinel offset in `DeleteRecords` that deletes all records below the last stable offset.
const END: i64 = -1;
/// The lower bound for a `DeleteRecords` request's timeout. A shorter timeout is raised to this value.
const TIMEOUT_MIN: Duration = Duration::from_secs(5);
const TIMEOUT_MAX: Duration = Duration::from_mins(2);

pub(crate) async fn delete_records(context: &Context, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let deadline = Instant::now() + duration(request.timeout_ms).clamp(TIMEOUT_MIN, TIMEOUT_MAX);
    let mut topics = Vec::with_capacity(request.topics.len());
    for named in request.topics {
        let topic = context.gateway.topic(&named.name);
        let mut responses = Vec::with_capacity(named.partitions.len());
        for wanted in &named.partitions {
            let start = match &topic {
                Err(error) => Err(code(error)),
                Ok(_) if Instant::now() >= deadline => Err(Kafka::RequestTimedOut.code()),
                Ok(topic) => trim(context, topic, wanted).await.map_err(|error| trim_code(topic, &error)),
            };
            responses.push(
                DeleteRecordsPartitionResult::default()
                    .with_partition_index(wanted.partition_index)
                    .with_low_watermark(start.map_or(-1, Offset::to_i64))
                    .with_error_code(start.err().unwrap_or(0)),
            );
        }
        topics.push(DeleteRecordsTopicResult::default().with_name(named.name).with_partitions(responses));
    }
    DeleteRecordsResponse::default().with_topics(topics)
}

async fn trim(context: &Context, topic: &Topic, wanted: &DeleteRecordsPartition) -> Result<Offset, Error> {
    let index = partition(wanted.partition_index);
    let before = match wanted.offset {
        END => context.gateway.offsets(topic, index, Some(OffsetQuery::Latest)).await?.last_stable.get(),
        // Any other negative offset wraps to a value beyond the end of every log.
        offset => offset.cast_unsigned(),
    };

    let body = json!({"partition": index, "before_offset": before});
    let change = |gateway: Gateway| async move { gateway.trim(topic, index, before).await };
    context.audited("DeleteRecords", topic.name.as_str(), body, change).await
}

fn trim_code(topic: &Topic, error: &Error) -> i16 {
    match error.code() {
        ErrorCode::ValidationFailed if topic.name.is_internal() => Kafka::InvalidTopicException.code(),
        ErrorCode::ValidationFailed | ErrorCode::TransactionConflict => Kafka::PolicyViolation.code(),
        _ => code(error),
    }
}
