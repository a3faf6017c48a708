//! Handles `DescribeProducers`, `DescribeTransactions` and `ListTransactions`.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState as Described};
use kafka_protocol::messages::list_transactions_response::TransactionState as Listed;
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest, DescribeTransactionsResponse,
    ListTransactionsRequest, ListTransactionsResponse,
};
use tidegate_cluster::{Error, NameDescription, ProducerDescription, TransactionState};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors;
use tidegate_kafka::names::{self, Partitions};
use tidegate_types::{Offset, Timestamp};

/// The names of Kafka's transaction states. Tidegate never reports `Dead` or `PrepareEpochFence`.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

fn state_name(described: &NameDescription) -> &'static str {
    match described.state {
        None => "Empty",
        Some(TransactionState::Open) => "Ongoing",
        Some(TransactionState::Committing) => "PrepareCommit",
        Some(TransactionState::Aborting) => "PrepareAbort",
        Some(TransactionState::Committed) => "CompleteCommit",
        Some(TransactionState::Aborted) => "CompleteAbort",
    }
}

pub(crate) async fn describe_producers(
    context: &Context,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let Partitions(asked) = Partitions::asked(request.topics.into_iter().map(|it| (it.name, it.partition_indexes)));
    let mut topics = Vec::new();
    for (name, indexes) in asked {
        let mut partitions = Vec::new();
        for index in indexes {
            let response = PartitionResponse::default().with_partition_index(index);
            partitions.push(match producers(context, &name, index).await {
                Ok(producers) => response.with_active_producers(producers),
                Err(code) => response.with_error_code(code),
            });
        }
        topics.push(TopicResponse::default().with_name(name).with_partitions(partitions));
    }
    DescribeProducersResponse::default().with_topics(topics)
}

async fn producers(context: &Context, topic: &str, index: i32) -> Result<Vec<ProducerState>, i16> {
    let at = names::partition(topic, index)?;
    let all = context.gateway.describe_producers(&at).await.map_err(|error| errors::code(&error))?;
    let state = |described: ProducerDescription| {
        ProducerState::default()
            .with_producer_id(described.producer.id.into())
            .with_producer_epoch(described.producer.epoch.into())
            .with_last_sequence(described.last_sequence.unwrap_or(-1))
            .with_last_timestamp(described.last_timestamp)
            .with_coordinator_epoch(described.coordinator_epoch)
            .with_current_txn_start_offset(described.open_from.map_or(-1, Offset::to_i64))
    };
    Ok(all.into_iter().map(state).collect())
}

pub(crate) async fn describe_transactions(
    context: &Context,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut states = Vec::new();
    for name in BTreeSet::from_iter(request.transactional_ids) {
        let state = describe(context, &name).await.unwrap_or_else(|code| Described::default().with_error_code(code));
        states.push(state.with_transactional_id(name));
    }
    DescribeTransactionsResponse::default().with_transaction_states(states)
}

async fn describe(context: &Context, name: &str) -> Result<Described, i16> {
    let name = names::transactional_id(name)?;
    let found = context.gateway.describe_transactional_id(&name).await;
    let found =
        found.map_err(|error| errors::coordinator_code(&error))?.ok_or(Kafka::TransactionalIdNotFound.code())?;

    let topic = |name, indexes| TopicData::default().with_topic(name).with_partitions(indexes);
    Ok(Described::default()
        .with_transaction_state(state_name(&found).into())
        .with_transaction_timeout_ms(found.timeout.as_millis().try_into().unwrap_or(i32::MAX))
        .with_transaction_start_time_ms(found.begun_at.map_or(-1, Timestamp::millis))
        .with_producer_id(found.producer.id.into())
        .with_producer_epoch(found.producer.epoch)
        .with_topics(Partitions::found(found.partitions.iter()).respond(|_, index| index, topic)))
}

pub(crate) async fn list_transactions(context: &Context, request: ListTransactionsRequest) -> ListTransactionsResponse {
    let response = ListTransactionsResponse::default();
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty()).map(str::to_owned);
    let mut all = match context.gateway.local_transactional_ids(pattern).await {
        Ok(all) => all,
        Err(Error::Invalid(_)) => return response.with_error_code(Kafka::InvalidRegularExpression.code()),
        Err(_) => return response.with_error_code(Kafka::CoordinatorLoadInProgress.code()),
    };

    let states = BTreeSet::from_iter(request.state_filters.iter().map(|state| &**state));
    let ids = BTreeSet::from_iter(request.producer_id_filters.iter().map(|id| **id));
    let begun_before = context.gateway.now().millis().saturating_sub(request.duration_filter);
    all.retain(|described| {
        (states.is_empty() || states.contains(state_name(described)))
            && (ids.is_empty() || ids.contains(&described.producer.id))
            && (request.duration_filter < 0 || described.begun_at.map_or(-1, Timestamp::millis) < begun_before)
    });

    let listed = all.iter().map(|described| {
        Listed::default()
            .with_transactional_id(errors::text(&described.name).into())
            .with_producer_id(described.producer.id.into())
            .with_transaction_state(state_name(described).into())
    });
    let unknown = states.iter().filter(|state| !STATES.contains(state)).map(errors::text);
    response.with_transaction_states(listed.collect()).with_unknown_state_filters(unknown.collect())
}
