//! Handles `Produce`, which appends record batches to partitions.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use tidegate_cluster::gateway::{QueuedBatch, SentBatch, WritableTopic};
use tidegate_cluster::{Acks, DuplicateStatus, Error, Permits, ProduceError, RecordError, RecordField};
use tidegate_types::compression::CompressionError;
use tidegate_types::{BatchError, BatchHeader, Codec, Timestamp};

use super::fields::{duration, partition, storage_code};
use crate::context::Context;
use crate::errors::{code, count_for_partition, message};
use crate::records::verification::RequestGuards;
use crate::wire::BATCH_VERSION;

/// The first `Produce` version that supports the error code `KAFKA_STORAGE_ERROR`.
const STORAGE_ERROR_VERSION: i16 = 4;
const ZSTD_VERSION: i16 = 7;
/// The position of the format version (the magic byte), both in a record batch and in the message sets before it.
const MAGIC_POSITION: usize = 16;
/// Maximum number of error messages in a response. Further errors have only a code, so that the response uses no more
/// memory than its request.
const MESSAGES_MAX: usize = 100;

/// Handles a `Produce` request, and returns once all batches are queued for writing. The returned future waits for
/// their acknowledgements.
pub(crate) async fn produce(
    context: &Context,
    request: ProduceRequest,
    memory: &Arc<Permits>,
) -> BoxFuture<'static, ProduceResponse> {
    let guards = RequestGuards::of(context, &request).await;
    let acks = match request.acks {
        0 => Ok(Acks::None),
        1 => Ok(Acks::Leader),
        -1 => Ok(Acks::All),
        _ => Err(Kafka::InvalidRequiredAcks.code()),
    };

    let mut sent = Vec::with_capacity(request.topic_data.iter().map(|topic| topic.partition_data.len()).sum());
    let mut topics = Vec::with_capacity(request.topic_data.len());
    for data in request.topic_data {
        let topic = context.gateway.writable_topic(&data.name).map_err(|error| append_code(&error));
        let topic = topic.and_then(|topic| acks.map(|_| topic));
        let response = |part: PartitionProduceData| {
            let response = PartitionProduceResponse::default().with_index(part.index).with_base_offset(-1);
            let batch = topic.clone().and_then(|topic| sent_batch(context, &guards, &data.name, topic, part));
            response.with_error_code(batch.map(|batch| sent.push(batch)).err().unwrap_or(0))
        };
        let responses = data.partition_data.into_iter().map(response).collect();
        topics.push(TopicProduceResponse::default().with_name(data.name).with_partition_responses(responses));
    }

    let queued =
        context.gateway.produce_in_order(sent, memory, acks.unwrap_or_default(), duration(request.timeout_ms)).await;
    let version = context.version;
    // Without a response, only a closed connection makes the client look for the leader again.
    let unanswered = (acks == Ok(Acks::None)).then(|| context.connection.clone());

    Box::pin(async move {
        let mut queued = queued.into_iter();
        let mut messages = 0;
        for topic in &mut topics {
            for response in &mut topic.partition_responses {
                match if response.error_code == 0 { queued.next() } else { None } {
                    Some(Ok(batch)) => acknowledge(response, batch).await,
                    Some(Err(error)) => refuse(response, &error),
                    None => {}
                }
                response.error_code = storage_code(response.error_code, version >= STORAGE_ERROR_VERSION);
                count_for_partition("Produce", response.error_code);
                messages += usize::from(response.error_message.is_some());
                response.error_message.take_if(|_| messages > MESSAGES_MAX);

                if let Some((connection, error)) = unanswered.as_ref().zip(Kafka::try_from_code(response.error_code)) {
                    connection.close(&format!("a produce with acks=0 has failed: {error}"));
                }
            }
        }
        ProduceResponse::default().with_responses(topics)
    })
}

fn sent_batch(
    context: &Context,
    guards: &RequestGuards,
    name: &str,
    topic: WritableTopic,
    part: PartitionProduceData,
) -> Result<SentBatch, i16> {
    let bytes = part.records.unwrap_or_default();
    if context.version < BATCH_VERSION && matches!(bytes.get(MAGIC_POSITION), Some(0 | 1)) {
        return Err(Kafka::UnsupportedForMessageFormat.code());
    }
    if context.version < ZSTD_VERSION && BatchHeader::parse(&bytes).is_ok_and(|header| header.codec() == Codec::Zstd) {
        return Err(Kafka::UnsupportedCompressionType.code());
    }
    Ok(SentBatch { topic, partition: partition(part.index), bytes, guard: guards.get(name, part.index)? })
}

async fn acknowledge(response: &mut PartitionProduceResponse, batch: QueuedBatch) {
    response.log_start_offset = batch.log_start.to_i64();
    match batch.wait().await {
        // Clients treat this code as a success without an offset.
        Ok(receipt) if receipt.origin == DuplicateStatus::Forgotten => {
            response.error_code = Kafka::DuplicateSequenceNumber.code();
        }
        Ok(receipt) => {
            response.base_offset = receipt.base_offset.to_i64();
            response.log_append_time_ms = receipt.append_time.map_or(-1, Timestamp::millis);
        }
        Err(error) => refuse(response, &error.into()),
    }
}

fn refuse(response: &mut PartitionProduceResponse, error: &ProduceError) {
    response.error_code = match error {
        ProduceError::Refused(error) => append_code(error),
        ProduceError::Batch { error, .. } => batch_error(error).code(),
        ProduceError::StoredRecords { errors, .. } => {
            response.record_errors = errors.listed.iter().map(record_error).collect();
            let is_timestamp = errors.listed.iter().any(|error| error.field == RecordField::Timestamp);
            if is_timestamp { Kafka::InvalidTimestamp.code() } else { Kafka::InvalidRecord.code() }
        }
        _ => Kafka::InvalidRecord.code(),
    };
    // Omit this error's message, because its advice applies only to HTTP.
    if !matches!(error, ProduceError::Refused(Error::UnknownProducerId(_))) {
        response.error_message = message(error);
    }
}

fn record_error(error: &RecordError) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage::default()
        .with_batch_index(error.index.try_into().unwrap_or(i32::MAX))
        .with_batch_index_error_message(message(&error.detail))
}

fn append_code(error: &Error) -> i16 {
    match error {
        Error::Invalid(_) => Kafka::InvalidTopicException.code(),
        // The last transaction marker is still being written. Not all clients retry after Kafka's code for that case.
        Error::Transaction(_) => Kafka::NotEnoughReplicas.code(),
        other => code(other),
    }
}

/// Maps a batch error to Kafka's error code. The code determines what the client does next: it retries the batch after
/// `CORRUPT_MESSAGE`, and splits the batch after `MESSAGE_TOO_LARGE`.
fn batch_error(error: &BatchError) -> Kafka {
    match error {
        BatchError::Crc { .. } | BatchError::Length(_) => Kafka::CorruptMessage,
        BatchError::TooLarge { .. } | BatchError::Compression(CompressionError::TooLarge { .. }) => {
            Kafka::MessageTooLarge
        }
        _ => Kafka::InvalidRecord,
    }
}
