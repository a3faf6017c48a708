//! Transaction verification (KIP-890): obtains the verification guards for the transactional batches of a `Produce`.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::ProduceRequest;
use tidegate_cluster::{Error, TransactionError, VerificationGuard};
use tidegate_types::{ProducerEpoch, StoredBatch, TopicPartition};

use crate::context::Context;
use crate::{errors, names};

/// For each partition with a transactional batch, either its verification guard (proof that the partition is in the
/// open transaction, KIP-890) or an error code.
#[derive(Debug, Default)]
pub(crate) struct RequestGuards(BTreeMap<TopicPartition, Result<VerificationGuard, i16>>);

impl RequestGuards {
    /// Verifies that the partitions of the request's transactional batches are in the producer's open transaction
    /// (KIP-890). The producer is taken from the first transactional batch. Batches from other producers are rejected
    /// later.
    pub(crate) async fn of(context: &Context, request: &ProduceRequest) -> Self {
        let Some(name) = &request.transactional_id else { return Self::default() };
        let mut producer = None;
        let mut partitions = BTreeSet::new();
        for topic in &request.topic_data {
            for data in &topic.partition_data {
                let header = data.records.as_ref().and_then(|bytes| Some(StoredBatch::parse_sent(bytes).ok()?.header));
                if let Some(header) = header
                    && header.is_transactional()
                {
                    producer = producer.or(header.producer());
                    partitions.extend(names::partition(&topic.name, data.index));
                }
            }
        }

        let Some(producer) = producer else { return Self::default() };
        let partitions = Vec::from_iter(partitions);
        let guards = take(context, name, producer.into(), &partitions).await;
        let guards = guards.unwrap_or_else(|code| vec![Err(code); partitions.len()]);
        Self(partitions.into_iter().zip(guards).collect())
    }

    /// Returns the proof that a partition is in the producer's open transaction (its verification guard), or an error
    /// code. Returns `None` if the partition's batch is not transactional.
    pub(crate) fn get(&self, topic: &str, index: i32) -> Result<Option<VerificationGuard>, i16> {
        if self.0.is_empty() {
            return Ok(None);
        }
        self.0.get(&names::partition(topic, index)?).cloned().transpose()
    }
}

async fn take(
    context: &Context,
    name: &str,
    producer: ProducerEpoch,
    partitions: &[TopicPartition],
) -> Result<Vec<Result<VerificationGuard, i16>>, i16> {
    let client = names::producer(name, producer.id, producer.epoch, context.version < 12)?;
    let guards = context.gateway.verification_guards(&client, partitions).await.map_err(|error| match error {
        Error::Transaction(TransactionError::NotOpen) if context.version >= 11 => Kafka::TransactionAbortable.code(),
        Error::Transaction(TransactionError::NotOpen) => Kafka::InvalidTxnState.code(),
        // All clients retry a batch after this code, and know that it was not written.
        other if other.code().is_retryable() => Kafka::NotEnoughReplicas.code(),
        other => errors::code(&other),
    })?;
    Ok(guards.into_iter().map(|guard| guard.map_err(|error| errors::code(&error))).collect())
}
