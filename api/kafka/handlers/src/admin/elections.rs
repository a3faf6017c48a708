//! Handles `ElectLeaders`.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use serde_json::json;
use tidegate_cluster::{ElectionOutcome, Gateway, PartitionElection, PartitionName};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::text;
use tidegate_model::metadata::command::RequestedElection;
use tidegate_model::security::{Operation, Resource};

use super::items::{Status, check_count, find_partition};

/// The error code of each partition.
type Codes = BTreeMap<TopicName, BTreeMap<i32, i16>>;

pub(crate) async fn elect_leaders(context: &Context, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let mut codes = Codes::new();
    for topic in request.topic_partitions.iter().flatten() {
        let unknown = topic.partitions.iter().map(|index| (*index, ResponseError::UnknownTopicOrPartition.code()));
        codes.entry(topic.topic.clone()).or_default().extend(unknown);
    }
    let failure = elect(context, &request, &mut codes).await.err().map(|status| status.code);

    let partition = |(index, code)| {
        let result = PartitionResult::default().with_partition_id(index);
        result.with_error_code(failure.unwrap_or(code)).with_error_message(None)
    };
    let topics = codes.into_iter().map(|(name, codes)| {
        let partitions = codes.into_iter().map(partition).collect();
        ReplicaElectionResult::default().with_topic(name).with_partition_result(partitions)
    });
    ElectLeadersResponse::default()
        .with_error_code(failure.filter(|_| context.version >= 1).unwrap_or(0))
        .with_replica_election_results(topics.collect())
}

/// Runs the leader elections of an `ElectLeaders` request, and stores each election's result in `codes` as a Kafka
/// error code (0 for success). Requested partitions that do not exist are skipped.
async fn elect(context: &Context, request: &ElectLeadersRequest, codes: &mut Codes) -> Result<(), Status> {
    context.gateway.authorize(Operation::Alter, Resource::CLUSTER)?;
    check_count(codes.values().map(BTreeMap::len).sum(), "partitions")?;
    let (kind, not_available) = match request.election_type {
        0 => (RequestedElection::Preferred, ResponseError::PreferredLeaderNotAvailable),
        1 => (RequestedElection::Unclean, ResponseError::EligibleLeadersNotAvailable),
        other => return Err(Status::invalid(format!("unknown election type {other}"))),
    };

    let named = request.topic_partitions.is_some().then(|| existing(&context.gateway, codes));
    if named.as_ref().is_some_and(Vec::is_empty) {
        return Ok(());
    }
    let body = json!({"type": kind, "partitions": named});
    let elect = |gateway: Gateway| async move { gateway.elect_leaders(kind, named.as_deref()).await };

    for PartitionElection { partition, outcome, .. } in context.audited("ElectLeaders", "", body, elect).await? {
        let code = match outcome {
            ElectionOutcome::Elected => 0,
            ElectionOutcome::NotNeeded => ResponseError::ElectionNotNeeded.code(),
            ElectionOutcome::NotAvailable => not_available.code(),
        };
        codes.entry(text(&partition.topic).into()).or_default().insert(partition.partition.get().cast_signed(), code);
    }
    Ok(())
}

fn existing(gateway: &Gateway, named: &Codes) -> Vec<PartitionName> {
    let image = &gateway.metadata().image;
    let found = named.iter().flat_map(|(topic, codes)| codes.keys().map(|index| find_partition(image, topic, *index)));
    found.flatten().map(|(name, _)| name).collect()
}
