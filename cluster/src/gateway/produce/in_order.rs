//! The produce path for clients that send each batch directly to its leader, in order, as Kafka clients do. Each
//! partition has its own result. Nothing is forwarded, and a full append queue makes the caller wait.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_model::security::Operation;
use tidegate_model::verification::VerificationGuard;
use tidegate_types::producer_id::{NUMBERS_MAX, number_of};
use tidegate_types::{
    BatchError, BatchHeader, Codec, Offset, PartitionIndex, ProducerSequence, RecordBatch, StoredBatch, TopicId,
};
use tokio::time::Instant;

use super::error::ProduceError;
use super::stored_batches::refused;
use super::topic_rules::{RecordErrors, TopicRules};
use crate::gateway::Gateway;
use crate::gateway::cpu::Work;
use crate::gateway::topics::restore::check_restored;
use crate::idempotence::check_assigned;
use crate::limits::Permits;
use crate::stored::append::{Acks, AppendReceipt, Payload, PendingAppend};

/// How long one caller may decompress batches before it yields the thread to other callers.
const TIME_SLICE: Duration = Duration::from_millis(20);
/// A produce request with a shorter timeout gets this timeout instead. Kafka clients may choose timeouts that are too
/// short for an fsync, because Kafka, unlike this server, does not fsync before it acknowledges a write.
const TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// Once a request has this many record errors, each further batch lists only its first error.
const LISTED_ERRORS_MAX: usize = 10_000;

/// A topic that the caller may write to.
#[derive(Debug, Clone)]
pub struct WritableTopic(Arc<Topic>);

/// The batch of a request for one partition, not checked yet.
#[derive(Debug)]
pub struct SentBatch {
    pub topic: WritableTopic,
    pub partition: PartitionIndex,
    /// The encoded data, which must be exactly one record batch.
    pub bytes: Bytes,
    /// For a transactional batch, proof that the coordinator has this partition in the open transaction.
    pub guard: Option<VerificationGuard>,
}

/// The partition and the sequence of an idempotent producer's batch.
struct Origin {
    topic: TopicId,
    partition: PartitionIndex,
    producer: ProducerSequence,
}

impl Origin {
    fn of(sent: &SentBatch) -> Option<Self> {
        let producer = BatchHeader::parse(&sent.bytes).ok()?.producer()?;
        Some(Self { topic: sent.topic.0.id, partition: sent.partition, producer })
    }
}

/// A batch in the queue of its partition. It is written whether or not the result is awaited.
#[derive(Debug)]
pub struct QueuedBatch {
    /// The start of the partition's log.
    pub log_start: Offset,
    append: PendingAppend,
    deadline: Instant,
}

impl QueuedBatch {
    /// Waits until the batch is acknowledged or, with [`Acks::None`], until it is written.
    ///
    /// # Errors
    /// As [`PendingAppend::wait`].
    pub async fn wait(self) -> Result<AppendReceipt, Error> {
        self.append.wait(self.deadline.saturating_duration_since(Instant::now())).await
    }
}

/// The state of validating one request's batches.
struct Checks {
    gateway: Gateway,
    unchecked: VecDeque<SentBatch>,
    checked: Vec<Result<(SentBatch, RecordBatch), ProduceError>>,
    listed_errors: usize,
}

impl Gateway {
    /// Finds a topic and checks that the caller may produce to it.
    ///
    /// # Errors
    /// [`Error::Access`], [`Error::TopicNotFound`], [`Error::TopicRestoring`]; [`Error::Invalid`] for internal topics.
    pub fn writable_topic(&self, name: &str) -> Result<WritableTopic, Error> {
        let topic = self.topic_for(Operation::Write, name)?;
        self.check_not_internal(&topic.name)?;
        check_restored(&topic)?;
        Ok(WritableTopic(topic))
    }

    /// Validates a Kafka produce request's batches and queues them for writing. Returns one result per batch, in
    /// request order. A batch with an error is not written. Each queued batch holds the `memory` permit until it is
    /// written.
    pub async fn produce_in_order(
        &self,
        sent: Vec<SentBatch>,
        memory: &Arc<Permits>,
        acks: Acks,
        timeout: Duration,
    ) -> Vec<Result<QueuedBatch, ProduceError>> {
        let timeout_max = Duration::from_millis(self.broker.config().limits.produce_timeout_ms);
        let deadline = Instant::now() + timeout.max(TIMEOUT_MIN).min(timeout_max);
        let origins = Vec::from_iter(sent.iter().map(Origin::of));
        let checked = match self.check_sent(sent, deadline).await {
            Ok(checked) => checked,
            Err(error) => origins.iter().map(|_| Err(error.clone().into())).collect(),
        };

        let mut results = Vec::with_capacity(origins.len());
        for (checked, origin) in checked.into_iter().zip(origins) {
            let result = match checked {
                Ok((sent, batch)) => {
                    self.queue_batch(sent, batch, memory, acks, deadline).await.map_err(ProduceError::from)
                }
                Err(error) => Err(error),
            };
            if result.as_ref().is_err_and(|error| error.code().is_retryable())
                && let Some(Origin { topic, partition, producer }) = origin
                && let Some(replica) = self.broker.partitions().replica(topic, partition)
            {
                replica.first_sequences().note_rejected(producer, Instant::now());
            }
            results.push(result);
        }
        results
    }

    async fn check_sent(
        &self,
        sent: Vec<SentBatch>,
        deadline: Instant,
    ) -> Result<Vec<Result<(SentBatch, RecordBatch), ProduceError>>, Error> {
        let unknown_numbers = self.metadata().image.producers.claimed + 1..=NUMBERS_MAX;
        let mut has_new_producer = false;
        let mut work = Work::Bytes(sent.iter().map(|sent| sent.bytes.len()).sum());
        for header in sent.iter().filter_map(|sent| BatchHeader::parse(&sent.bytes).ok()) {
            has_new_producer |= unknown_numbers.contains(&number_of(header.producer_id));
            if header.codec() != Codec::None {
                work = Work::Heavy;
            }
        }
        // Another node may have just assigned the id.
        if has_new_producer && !Box::pin(self.broker.logs().confirm_metadata()).await {
            return Err(Error::LeaderUnavailable);
        }

        let checked = Vec::with_capacity(sent.len());
        let mut checks = Checks { gateway: self.clone(), unchecked: sent.into(), checked, listed_errors: 0 };
        loop {
            checks = self.compute(work, move || checks.run_time_slice()).await?;
            if checks.unchecked.is_empty() {
                return Ok(checks.checked);
            }
            if Instant::now() >= deadline {
                return Err(Error::Overloaded { what: "batches to decompress" });
            }
        }
    }

    async fn queue_batch(
        &self,
        sent: SentBatch,
        batch: RecordBatch,
        memory: &Arc<Permits>,
        acks: Acks,
        deadline: Instant,
    ) -> Result<QueuedBatch, Error> {
        let SentBatch { topic: WritableTopic(topic), partition, guard, .. } = sent;
        let partition = self.broker.partitions().leading(&topic, partition)?;
        let bytes = batch.len();
        let mut slot = partition.reserve_in_order(bytes, memory, deadline).await?;

        if self.is_draining() {
            return Err(Error::Draining);
        }
        if self.broker.node_lease().is_expired() {
            return Err(Error::NodeLeaseExpired);
        }

        let acks = if guard.is_some() { Acks::All } else { acks };
        slot.guard = guard;
        slot.conditions.key_index = topic.key_index_generation();
        let append = slot.send(Payload::Batches(vec![batch]), bytes, acks);
        Ok(QueuedBatch { log_start: partition.reader().log_start(), append, deadline })
    }
}

impl Checks {
    fn run_time_slice(mut self) -> Self {
        let image = self.gateway.metadata().image;
        let now = self.gateway.now();
        let bounds = self.gateway.clock().bounds();
        let end = Instant::now() + TIME_SLICE;

        while let Some(sent) = self.unchecked.pop_front() {
            let WritableTopic(topic) = &sent.topic;
            let rules =
                TopicRules::new(&topic.config, &self.gateway.broker.config().limits, now, bounds).with_index(topic);
            let mut batch = check(&sent, &rules, &image);
            if let Err(ProduceError::StoredRecords { errors, .. }) = &mut batch {
                errors.listed.truncate(LISTED_ERRORS_MAX.saturating_sub(self.listed_errors).max(1));
                errors.listed.shrink_to_fit();
                self.listed_errors += errors.listed.len();
            }

            self.checked.push(batch.map(|batch| (sent, batch)));
            if Instant::now() >= end {
                break;
            }
        }
        self
    }
}

fn check(sent: &SentBatch, rules: &TopicRules<'_>, image: &MetadataImage) -> Result<RecordBatch, ProduceError> {
    let stored = only_batch(&sent.bytes, rules).map_err(|error| ProduceError::Batch { batch: 0, error })?;
    let mut errors = RecordErrors::default();
    let transaction = sent.guard.as_ref().map(|guard| guard.holder().producer);
    let batch = RecordBatch::validate_in(transaction, &stored, true, |record| {
        let checked = rules.check_key(record.key, sent.partition).and_then(|()| rules.check_from_kafka(record));
        checked.map_err(|error| errors.keep(&stored, record, error))
    });
    let batch = batch.map_err(|error| refused(0, error, errors))?;

    if let Some(producer) = batch.producer().filter(|_| sent.guard.is_none()) {
        check_assigned(image, producer)?;
    }
    Ok(batch)
}

fn only_batch(bytes: &Bytes, rules: &TopicRules<'_>) -> Result<StoredBatch, BatchError> {
    // The size comes first, because the parser reports a very large length as damage.
    if bytes.len() > rules.batch_bytes_max {
        return Err(BatchError::TooLarge { actual: bytes.len(), limit: rules.batch_bytes_max });
    }
    let stored = StoredBatch::parse_sent(bytes)?;
    if stored.bytes().len() < bytes.len() {
        return Err(BatchError::Rule("a request must have exactly one batch for each partition"));
    }
    Ok(stored)
}
