//! Handles `OffsetCommit` and `TxnOffsetCommit`.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, TopicName, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use tidegate_cluster::{CommitError, Error, KafkaMember, KafkaOffset, KafkaProducer, TransactionError};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors;
use tidegate_kafka::names::{self, Partitions};
use tidegate_types::{LeaderEpoch, TopicPartition};

/// The error of each rejected partition, or one error code for the whole request.
type Refused = Result<BTreeMap<TopicPartition, Error>, i16>;

#[derive(Default)]
struct Commit {
    asked: Partitions,
    offsets: BTreeMap<TopicPartition, KafkaOffset>,
}

impl Commit {
    fn add(&mut self, topic: &TopicName, index: i32, offset: KafkaOffset) {
        self.asked.0.entry(topic.clone()).or_default().insert(index);
        self.offsets.extend(names::partition(topic, index).map(|at| (at, offset)));
    }
}

pub(crate) async fn offset_commit(context: &Context, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let mut commit = Commit::default();
    for topic in &request.topics {
        for it in &topic.partitions {
            let offset = offset(it.committed_offset, it.committed_leader_epoch, it.committed_metadata.as_deref());
            commit.add(&topic.name, it.partition_index, offset);
        }
    }

    let member =
        names::member(&request.member_id, request.group_instance_id.as_deref(), request.generation_id_or_member_epoch);
    let refused = store(context, &request.group_id, member, None, commit.offsets).await;

    OffsetCommitResponse::default().with_topics(commit.asked.respond(
        |topic, index| {
            let code = code_of(&refused, topic, index);
            OffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code)
        },
        |name, partitions| OffsetCommitResponseTopic::default().with_name(name).with_partitions(partitions),
    ))
}

pub(crate) async fn txn_offset_commit(context: &Context, request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let mut commit = Commit::default();
    for topic in &request.topics {
        for it in &topic.partitions {
            let offset = offset(it.committed_offset, it.committed_leader_epoch, it.committed_metadata.as_deref());
            commit.add(&topic.name, it.partition_index, offset);
        }
    }

    let member = names::member(&request.member_id, request.group_instance_id.as_deref(), request.generation_id);
    let keeps_epoch = context.version < 5;
    let client = names::producer(&request.transactional_id, *request.producer_id, request.producer_epoch, keeps_epoch);
    let refused = match client {
        Ok(client) => store(context, &request.group_id, member, Some(&client), commit.offsets).await,
        Err(code) => Err(code),
    };

    TxnOffsetCommitResponse::default().with_topics(commit.asked.respond(
        |topic, index| {
            let code = code_of(&refused, topic, index);
            TxnOffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code)
        },
        |name, partitions| TxnOffsetCommitResponseTopic::default().with_name(name).with_partitions(partitions),
    ))
}

fn offset(offset: i64, leader_epoch: i32, metadata: Option<&str>) -> KafkaOffset {
    let leader_epoch = (leader_epoch >= 0).then_some(LeaderEpoch::new(leader_epoch));
    KafkaOffset { offset, leader_epoch, metadata: metadata.unwrap_or_default().to_owned() }
}

async fn store(
    context: &Context,
    group: &str,
    member: KafkaMember,
    client: Option<&KafkaProducer>,
    offsets: BTreeMap<TopicPartition, KafkaOffset>,
) -> Refused {
    let group = names::group(group)?;
    context.gateway.commit_kafka_offsets(&group, member, client, offsets).await.map_err(|error| match error {
        Error::Commit(CommitError::GroupNotFound(_)) if context.version < 9 => Kafka::IllegalGeneration.code(),
        Error::Invalid(rules) if rules.iter().any(|rule| rule.pointer == "/offsets") => {
            Kafka::InvalidCommitOffsetSize.code()
        }
        Error::Transaction(TransactionError::NotOpen) if context.version >= 4 => Kafka::TransactionAbortable.code(),
        Error::Transaction(TransactionError::NotOpen) => Kafka::InvalidTxnState.code(),
        Error::Transaction(TransactionError::Conflict) => Kafka::CoordinatorLoadInProgress.code(),
        other => errors::coordinator_code(&other),
    })
}

fn code_of(refused: &Refused, topic: &str, index: i32) -> i16 {
    match (refused, &names::partition(topic, index)) {
        (Err(code), _) | (_, Err(code)) => *code,
        (Ok(refused), Ok(at)) => match refused.get(at) {
            Some(Error::Invalid(_)) => Kafka::OffsetMetadataTooLarge.code(),
            other => other.map_or(0, errors::code),
        },
    }
}
