//! Builds and writes one step (one request) of a transaction. A step can contain records for several topics, a group's
//! offsets, and acknowledgements for a queue.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use tidegate_machines::groups::OFFSETS_TOPIC;
use tidegate_machines::transactions::{PARTITIONS_MAX, PlannedBatch, PlannedOffsets, Write, WrittenStep};
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::Topic;
use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::topic_config::Durability;
use tidegate_types::{BatchBuilder, GroupId, PartitionIndex, SideEffects, TransactionId};
use tokio::time::{Instant, timeout_at};

use crate::forward::Slot;
use crate::gateway::Gateway;
use crate::gateway::groups::transactional::{GroupProgress, PreparedOffsets};
use crate::gateway::produce::error::ProduceError;
use crate::gateway::produce::response::{PartitionResult, ProduceResponse};
use crate::gateway::produce::{CheckedRecords, Produce};
use crate::gateway::queues::work::PreparedReceipts;
use crate::gateway::topics::violation;
use crate::idempotence::ContentHash;
use crate::limits::Permit;
use crate::stored::append::{Acks, AppendReceipt, DuplicateStatus, Payload};

/// Collects the writes of one request in a transaction (a step): records, group offsets and queue acknowledgements.
/// [`Gateway::execute`] or [`Gateway::write_step`] writes them.
#[derive(Debug)]
pub struct TransactionStep {
    parts: Vec<CheckedRecords>,
    group: Option<GroupProgress>,
    queue: Option<(GroupId, Vec<String>)>,
    content: ContentHash,
    records_max: usize,
    /// Counts the records against the caller's memory limit until they are written, even if the caller disconnects.
    memory: Permit,
}

/// Identifies the section of a transaction request that caused an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepPart {
    /// The request's produce entry with this zero-based index.
    Produce(usize),
    /// The consumer group offsets that the request commits.
    Group,
    /// The queue records that the request acknowledges.
    Queue,
}

/// Why one request of a transaction has failed.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{error}")]
pub struct StepError {
    /// The section of the request that caused the error; `None` if the error concerns the whole request.
    pub part: Option<StepPart>,
    pub error: Error,
}

impl From<Error> for StepError {
    fn from(error: Error) -> Self {
        Self { part: None, error }
    }
}

impl StepPart {
    fn failed(self, error: Error) -> StepError {
        StepError { part: Some(self), error }
    }
}

/// One request of a transaction, validated and ready to be written.
#[derive(Debug)]
pub(super) struct PreparedStep {
    parts: Vec<CheckedRecords>,
    offsets: Option<PreparedOffsets>,
    receipts: Option<PreparedReceipts>,
    memory: Permit,
    pub(super) write: Write,
}

impl PreparedStep {
    /// Whether a retry of this request could not be detected, and would write its records twice. This is true for a
    /// group member's consume-and-produce request that writes records but advances no group offset, acknowledges no
    /// queue record, and sets no `expected_offset`. If the request did any of these three things, a retry would fail
    /// instead of writing duplicates.
    pub(super) fn has_unguarded_results(&self) -> bool {
        self.offsets.as_ref().is_some_and(PreparedOffsets::has_equal_cursors)
            && self.receipts.is_none()
            && !self.write.batches.is_empty()
            && self.parts.iter().all(|part| !part.conditions.can_fail())
    }
}

/// The failure of a transaction request whose writes did not all succeed.
#[derive(Debug)]
pub(super) struct WriteFailure {
    pub(super) cause: StepError,
    pub(super) has_appended: bool,
    /// Whether all appends have finished, so that none can still take effect.
    pub(super) is_settled: bool,
}

impl WriteFailure {
    /// Picks the error to report for a transaction request whose writes failed, preferring an error that is not
    /// retryable.
    fn of(errors: Vec<StepError>) -> Option<Self> {
        let is_settled = errors.iter().all(|failed| failed.error.code().side_effects() == SideEffects::None);
        let cause = errors.into_iter().min_by_key(|failed| failed.error.code().is_retryable())?;
        Some(Self { cause, has_appended: true, is_settled })
    }
}

impl TransactionStep {
    /// Adds a field to the hash of the request's content. A retry of the request must have the same hash.
    pub fn add_content(&mut self, field: &[u8]) {
        self.content.field(field);
    }

    /// Adds the records of a produce request to this transaction request. Among the options in `produce`, only
    /// `partition`, `expected_offset` and `request_bytes` may be set.
    ///
    /// # Errors
    /// Validation errors, as [`Produce::submit`] returns them. The limit on the number of records applies to the total
    /// of all produce requests added so far.
    pub fn add_part(&mut self, produce: Produce<'_>) -> Result<(), ProduceError> {
        let mut part = produce.into_checked()?;
        if part.conditions.expected_offset.is_some()
            && let Some(earlier) = self.parts.iter().find(|earlier| earlier.shares_a_partition(&part))
            // The earlier part's records would make the condition false, so that part checks it for both.
            && part.conditions.expected_offset.take() != earlier.conditions.expected_offset
        {
            let detail = "two writes in this request go to the same partition but differ in expected_offset; give \
                          both the same value";
            return Err(violation("/expected_offset", "condition-differs", detail).into());
        }

        if self.parts.iter().any(|earlier| earlier.writes_conditional_key(&part)) {
            let detail = "an earlier write in this request changes a key that this write has expected_key_end for; \
                          put the key's records into one write";
            return Err(violation("/records", "condition-differs", detail).into());
        }

        let all = || self.parts.iter().chain([&part]);
        if all().map(|part| part.placements.len()).sum::<usize>() > self.records_max {
            return Err(ProduceError::TooMany { what: "records", limit: self.records_max });
        }
        if all().map(|part| part.sets.len()).sum::<usize>() > PARTITIONS_MAX {
            return Err(ProduceError::TooMany { what: "partitions", limit: PARTITIONS_MAX });
        }

        self.memory.grow(part.sets.iter().map(|(_, set)| set.bytes()).sum())?;
        self.parts.push(part);
        Ok(())
    }

    /// Sets the offsets that the transaction commits.
    pub fn set_group(&mut self, progress: GroupProgress) {
        self.group = Some(progress);
    }

    /// Sets the queue records that the transaction acknowledges. Their leases must still be valid.
    pub fn set_receipts(&mut self, queue: GroupId, receipts: Vec<String>) {
        self.queue = Some((queue, receipts));
    }

    pub(super) fn content(&self) -> i32 {
        self.content.clone().finish()
    }
}

/// A random number that distinguishes requests. It is not suitable as a secret.
pub(super) fn random() -> u64 {
    RandomState::new().hash_one(())
}

impl Gateway {
    /// Creates an empty step, which collects the writes of one request in a transaction.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if the cluster has no secret yet; [`Error::Overloaded`].
    pub fn transaction_step(&self) -> Result<TransactionStep, Error> {
        Ok(TransactionStep {
            parts: Vec::new(),
            group: None,
            queue: None,
            content: ContentHash::new(&self.metadata().image)?,
            records_max: self.broker.config().limits.records_per_request,
            memory: self.request_memory().admit(0)?,
        })
    }

    pub(super) async fn prepare_step(&self, step: TransactionStep) -> Result<PreparedStep, StepError> {
        let content = step.content();
        let TransactionStep { parts, group, queue, memory, .. } = step;
        // Check the node lease again, because a request's body may arrive long after its headers.
        if self.broker.node_lease().is_expired() {
            return Err(Error::NodeLeaseExpired.into());
        }
        let receipts = queue.map(|(name, receipts)| self.prepare_receipts(&name, &receipts)).transpose();
        let receipts = receipts.map_err(|error| StepPart::Queue.failed(error))?;
        let offsets = match group {
            Some(group) => Some(self.prepare_offsets(group).await.map_err(|error| StepPart::Group.failed(error))?),
            None if parts.is_empty() && receipts.is_none() => {
                return Err(violation(
                    "/produce",
                    "empty",
                    "the request must contain records, group offsets or queue receipts",
                )
                .into());
            }
            None => None,
        };

        let mut batches = Vec::new();
        for part in &parts {
            batches.extend(part.sets.iter().map(|(partition, set)| PlannedBatch {
                of: PartitionRef::new(&part.topic, *partition),
                records: u32::try_from(set.len()).unwrap_or(u32::MAX),
            }));
        }
        let node = self.broker.config().node_id;
        let write = Write {
            attempt: random(),
            content,
            node,
            online_since: self.metadata().image.online_since(node),
            batches,
            offsets: offsets.as_ref().map(|it| PlannedOffsets { of: it.coordinator.clone(), group: it.group.clone() }),
            receipts: receipts.as_ref().map(|it| it.coordinator.clone()),
        };
        Ok(PreparedStep { parts, offsets, receipts, memory, write })
    }

    /// Writes one transaction request's record batches and group offsets. They are written concurrently so that they
    /// can share a disk sync.
    pub(super) async fn append_step(
        &self,
        step: PreparedStep,
        id: TransactionId,
        number: u32,
        sequences: Vec<i32>,
        wait: Duration,
    ) -> Result<(Vec<ProduceResponse>, WrittenStep), WriteFailure> {
        let deadline = Instant::now() + wait;
        let PreparedStep { mut parts, offsets, receipts, memory: _memory, .. } = step;

        let mut sequences = sequences.into_iter();
        let mut reserved = Vec::new();
        for (place, part) in parts.iter_mut().enumerate() {
            for (partition, set) in std::mem::take(&mut part.sets) {
                let bytes = set.bytes() + BATCH_HEADER_BYTES;
                let slot = self.reserve(&part.topic, partition, bytes, wait).map_err(|error| WriteFailure {
                    cause: StepPart::Produce(place).failed(error),
                    has_appended: false,
                    is_settled: true,
                })?;
                let slot = slot.expecting(part.conditions.of_partition(&part.topic, partition));

                let mut batch = BatchBuilder::with_capacity(set.bytes());
                batch.push(&set);
                let batch = batch.finish_transactional(id.producer.with_sequence(sequences.next().unwrap_or(i32::MAX)));
                reserved.push(move || (place, partition, slot.send(Payload::Batches(vec![batch]), bytes, Acks::All)));
            }
        }
        let appends = Vec::from_iter(reserved.into_iter().map(|send| send()));

        let mut errors = Vec::new();
        let mut written = WrittenStep { offsets: Vec::new(), durability: Durability::Fsync, results: String::new() };
        if let Some(receipts) = receipts {
            let result = timeout_at(deadline, self.write_receipts(receipts, id.producer, number)).await;
            errors.extend(result.unwrap_or(Err(Error::WriteTimeout)).err().map(|error| StepPart::Queue.failed(error)));
        }
        if let Some(offsets) = offsets {
            let result = timeout_at(deadline, self.write_offsets(offsets, id.producer, number)).await;
            errors.extend(result.unwrap_or(Err(Error::WriteTimeout)).err().map(|error| StepPart::Group.failed(error)));
            written.durability = self.broker.topic(OFFSETS_TOPIC).map_or(Durability::Fsync, |it| it.config.durability);
        }

        let response = |part: CheckedRecords| ProduceResponse { records: part.placements, ..Default::default() };
        let mut produced = Vec::from_iter(parts.into_iter().map(response));
        for (place, partition, append) in appends {
            match settle(append.wait(deadline.saturating_duration_since(Instant::now())).await) {
                Ok(receipt) => {
                    written.offsets.push(receipt.base_offset..receipt.last_offset.next());
                    written.durability = written.durability.weaker(receipt.durability);
                    let result = PartitionResult { partition, receipt: Some(receipt), timestamps: BTreeMap::new() };
                    produced[place].partitions.push(result);
                }
                Err(error) => errors.push(StepPart::Produce(place).failed(error)),
            }
        }
        WriteFailure::of(errors).map_or(Ok((produced, written)), Err)
    }

    fn reserve(&self, topic: &Topic, partition: PartitionIndex, bytes: usize, wait: Duration) -> Result<Slot, Error> {
        let forward = || self.broker.appends().to(PartitionRef::new(topic, partition), Some(wait), None);
        let Some(open) = self.led_here(topic, partition)? else {
            return forward().reserve(bytes, self.request_memory());
        };

        let mut slot = open.reserve(bytes, self.request_memory())?;
        slot.redirect = (!self.broker.leaders().is_alone()).then(|| Box::new(forward()) as _);
        Ok(Slot::Local(slot))
    }
}

/// Hides producer-level details in a transactional append's result, because the node manages epochs and sequences on
/// the client's behalf. A duplicate is reported as a normal write if its offsets are known. Other duplicates, fenced
/// epochs and sequence gaps become `LeaderUnavailable`.
fn settle(result: Result<AppendReceipt, Error>) -> Result<AppendReceipt, Error> {
    match result {
        Ok(AppendReceipt { origin: DuplicateStatus::Forgotten, .. })
        | Err(Error::ProducerFenced { .. } | Error::SequenceGap { .. }) => Err(Error::LeaderUnavailable),
        result => result.map(|receipt| AppendReceipt { origin: DuplicateStatus::Written, ..receipt }),
    }
}
