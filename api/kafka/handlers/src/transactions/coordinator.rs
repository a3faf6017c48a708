//! Handles `InitProducerId`, `AddPartitionsToTxn`, `AddOffsetsToTxn` and `EndTxn`.

use std::time::Duration;

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse,
};
use tidegate_cluster::{ClientConnection, Error, KafkaProducer, TransactionError};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors;
use tidegate_kafka::names::{self, Partitions};
use tidegate_types::{ErrorCode, Outcome, ProducerEpoch, TopicPartition};

const NO_PRODUCER: ProducerEpoch = ProducerEpoch { id: -1, epoch: -1 };

pub(crate) async fn init_producer_id(context: &Context, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let result = init(context, &request).await;
    let ProducerEpoch { id, epoch } = result.unwrap_or(NO_PRODUCER);
    let response = InitProducerIdResponse::default().with_error_code(result.err().unwrap_or(0));
    response.with_producer_id(id.into()).with_producer_epoch(epoch)
}

async fn init(context: &Context, request: &InitProducerIdRequest) -> Result<ProducerEpoch, i16> {
    let presented = match (*request.producer_id, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(Kafka::InvalidRequest.code()),
        (id, epoch) => Some(ProducerEpoch { id, epoch }),
    };
    let Some(name) = &request.transactional_id else {
        let assigned = context.gateway.init_producer().await.map_err(|error| match error.code() {
            ErrorCode::Forbidden => Kafka::ClusterAuthorizationFailed.code(),
            _ => Kafka::CoordinatorLoadInProgress.code(),
        })?;
        return Ok(ProducerEpoch { id: assigned.producer_id, epoch: 0 });
    };

    let name = names::transactional_id(name)?;
    let timeout = Duration::from_millis(request.transaction_timeout_ms.try_into().unwrap_or(0));
    context.gateway.init_transactions(&name, timeout, presented).await.map_err(|error| match error {
        Error::Invalid(rules) if rules.iter().any(|rule| rule.pointer == "/timeout_ms") => {
            Kafka::InvalidTransactionTimeout.code()
        }
        other => code(&other, context.version >= 4),
    })
}

pub(crate) async fn add_partitions_to_txn(
    context: &Context,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    // Only Kafka's brokers send these versions (KIP-890), and Kafka gives a client the same response.
    if context.version >= 4 {
        return AddPartitionsToTxnResponse::default().with_error_code(Kafka::ClusterAuthorizationFailed.code());
    }

    let asked = Partitions::asked(request.v3_and_below_topics.into_iter().map(|it| (it.name, it.partitions)));
    let name = &request.v3_and_below_transactional_id;
    let added =
        match names::producer(name, *request.v3_and_below_producer_id, request.v3_and_below_producer_epoch, true) {
            Ok(client) => add_partitions(context, &client, &asked).await,
            Err(code) => Err(code),
        };

    let common = added.err().unwrap_or(0);
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(asked.respond(
        |topic, index| {
            let own = || writable(context, names::partition(topic, index)).err().unwrap_or(common);
            let code = if common == Kafka::OperationNotAttempted.code() { own() } else { common };
            AddPartitionsToTxnPartitionResult::default().with_partition_index(index).with_partition_error_code(code)
        },
        |name, results| AddPartitionsToTxnTopicResult::default().with_name(name).with_results_by_partition(results),
    ))
}

/// Adds the requested partitions to the producer's transaction, either all of them or none.
async fn add_partitions(context: &Context, client: &KafkaProducer, asked: &Partitions) -> Result<(), i16> {
    context.gateway.authorize_name(&client.name).map_err(|error| errors::code(&error))?;
    let partitions = asked.parsed().map(|at| writable(context, at)).collect::<Result<Vec<_>, _>>();
    let partitions = partitions.map_err(|_| Kafka::OperationNotAttempted.code())?;

    let added = context.gateway.add_to_transaction(client, &partitions, None, connection(context)).await;
    added.map_err(|error| code(&error, context.version >= 2))
}

fn writable(context: &Context, at: Result<TopicPartition, i16>) -> Result<TopicPartition, i16> {
    let at = at?;
    match context.gateway.check_writable(&at) {
        Ok(()) => Ok(at),
        Err(Error::Invalid(_)) => Err(Kafka::TopicAuthorizationFailed.code()),
        Err(error) => Err(errors::code(&error)),
    }
}

pub(crate) async fn add_offsets_to_txn(context: &Context, request: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    AddOffsetsToTxnResponse::default().with_error_code(add_offsets(context, &request).await.err().unwrap_or(0))
}

async fn add_offsets(context: &Context, request: &AddOffsetsToTxnRequest) -> Result<(), i16> {
    let client = names::producer(&request.transactional_id, *request.producer_id, request.producer_epoch, true)?;
    let group = names::group(&request.group_id)?;
    let added = context.gateway.add_to_transaction(&client, &[], Some(group), connection(context)).await;
    added.map_err(|error| code(&error, context.version >= 2))
}

pub(crate) async fn end_txn(context: &Context, request: EndTxnRequest) -> EndTxnResponse {
    match end(context, &request).await {
        Ok(next) => EndTxnResponse::default().with_producer_id(next.id.into()).with_producer_epoch(next.epoch),
        Err(code) => EndTxnResponse::default().with_error_code(code),
    }
}

async fn end(context: &Context, request: &EndTxnRequest) -> Result<ProducerEpoch, i16> {
    let keeps_epoch = context.version < 5;
    let client = names::producer(&request.transactional_id, *request.producer_id, request.producer_epoch, keeps_epoch)?;
    let outcome = if request.committed { Outcome::Commit } else { Outcome::Abort };

    let ended = context.gateway.end_transaction(&client, outcome, connection(context)).await;
    if let Err(Error::Transaction(error @ TransactionError::OldConnection)) = &ended {
        // If the request is not actually stale, the client retries it on a new connection.
        context.connection.close(&error.to_string());
    }
    ended.map_err(|error| code(&error, context.version >= 2))
}

fn connection(context: &Context) -> ClientConnection {
    ClientConnection { number: context.connection.number, accepted_at: context.connection.accepted_at }
}

/// Maps a transaction error to Kafka's code. `knows_fenced` says whether the request's version has `PRODUCER_FENCED`.
fn code(error: &Error, knows_fenced: bool) -> i16 {
    match error {
        Error::ProducerFenced { .. } if knows_fenced => Kafka::ProducerFenced.code(),
        Error::Transaction(TransactionError::NotOpen) => Kafka::InvalidTxnState.code(),
        other => errors::coordinator_code(other),
    }
}
