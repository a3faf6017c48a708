//! Handles `ListOffsets` and `OffsetForLeaderEpoch`.

use std::collections::HashMap;

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_protocol::messages::{
    ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use tidegate_cluster::gateway::{EpochOffset, LeaderError};
use tidegate_cluster::{Isolation, OffsetQuery};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::code;
use tidegate_kafka::records::fields::{epoch, isolation, leader_code, partition};
use tidegate_types::{LeaderEpoch, Timestamp};

/// Sentinel timestamps that select a special offset.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// The first `ListOffsets` version that has leader epochs.
const EPOCH_VERSION: i16 = 4;
const UNKNOWN_END_VERSION: i16 = 5;

pub(crate) async fn list_offsets(context: &Context, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let mut mentions = HashMap::<&str, HashMap<i32, usize>>::new();
    for topic in &request.topics {
        let mentions = mentions.entry(topic.name.as_str()).or_default();
        topic.partitions.iter().for_each(|wanted| *mentions.entry(wanted.partition_index).or_default() += 1);
    }

    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mentions = &mentions[topic.name.as_str()];
        let refusal = context.gateway.topic(&topic.name).err().as_ref().map(code);
        let mut responses = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            let found = match refusal {
                Some(code) => Err(code),
                None if mentions[&wanted.partition_index] > 1 => Err(Kafka::InvalidRequest.code()),
                None => find(context, &topic.name, wanted, isolation(request.isolation_level)).await,
            };
            responses.push(listed(found, context.version).with_partition_index(wanted.partition_index));
        }
        topics.push(ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(responses));
    }
    ListOffsetsResponse::default().with_topics(topics)
}

async fn find(
    context: &Context,
    topic: &str,
    wanted: &ListOffsetsPartition,
    isolation: Isolation,
) -> Result<Option<EpochOffset>, i16> {
    let to_code = |error| match error {
        LeaderError::UnknownEnd if context.version >= UNKNOWN_END_VERSION => Kafka::OffsetNotAvailable.code(),
        LeaderError::UnknownEnd => Kafka::LeaderNotAvailable.code(),
        other => leader_code(&other),
    };
    let known_epoch = epoch(wanted.current_leader_epoch);
    let led = context.gateway.led_partition(topic, partition(wanted.partition_index), known_epoch).map_err(to_code)?;

    let query = match (wanted.timestamp, context.version) {
        (millis @ 0.., _) => OffsetQuery::Timestamp(millis),
        (LATEST, _) => OffsetQuery::Latest,
        (EARLIEST, _) | (EARLIEST_LOCAL, 8..) => OffsetQuery::Earliest,
        (MAX_TIMESTAMP, 7..) => OffsetQuery::MaxTimestamp,
        (LATEST_TIERED, 9..) => return Ok(None),
        _ => return Err(Kafka::UnsupportedVersion.code()),
    };
    led.find(query, isolation).await.map_err(to_code)
}

fn listed(found: Result<Option<EpochOffset>, i16>, version: i16) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default();
    match found {
        Err(code) => response.with_error_code(code),
        Ok(None) => response,
        Ok(Some(found)) => response
            .with_offset(found.offset.to_i64())
            .with_timestamp(found.timestamp.map_or(-1, Timestamp::millis))
            .with_leader_epoch(found.epoch.filter(|_| version >= EPOCH_VERSION).map_or(-1, LeaderEpoch::get)),
    }
}

pub(crate) async fn offset_for_leader_epoch(
    context: &Context,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let gateway = &context.gateway;
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let found = gateway.topic(&topic.topic).map(drop).map_err(|error| code(&error));
        let mut responses = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            let open = |()| {
                gateway
                    .led_partition(&topic.topic, partition(wanted.partition), epoch(wanted.current_leader_epoch))
                    .map_err(|error| leader_code(&error))
            };

            let response = EpochEndOffset::default().with_partition(wanted.partition);
            responses.push(match found.and_then(open).map(|led| led.epoch_end(epoch(wanted.leader_epoch)?)) {
                Err(code) => response.with_error_code(code),
                Ok(None) => response,
                Ok(Some(end)) => response
                    .with_end_offset(end.offset.to_i64())
                    .with_leader_epoch(end.epoch.map_or(-1, LeaderEpoch::get)),
            });
            tokio::task::consume_budget().await;
        }
        topics.push(OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(responses));
    }
    OffsetForLeaderEpochResponse::default().with_topics(topics)
}
