//! One step of a transaction: records for several topics, the offsets of a group, and the receipts of a queue.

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

/// A step whose parts are being read. [`Gateway::execute`] or [`Gateway::write_step`] writes it.
#[derive(Debug)]
pub struct TransactionStep {
    parts: Vec<CheckedRecords>,
    group: Option<GroupProgress>,
    queue: Option<(GroupId, Vec<String>)>,
    content: ContentHash,
    records_max: usize,
    /// Counts the records in the caller's share until they are written, also if it has disconnected.
    memory: Permit,
}

/// A part of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepPart {
    /// The records that were added in this place, from 0.
    Produce(usize),
    /// The offsets of the group.
    Group,
    /// The receipts of the queue.
    Queue,
}

/// Why a step has failed.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{error}")]
pub struct StepError {
    /// The part that has the error; `None` if it concerns the whole request.
    pub part: Option<StepPart>,
    /// The reason.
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

/// A step that has passed all checks which need no write.
#[derive(Debug)]
pub(super) struct PreparedStep {
    parts: Vec<CheckedRecords>,
    offsets: Option<PreparedOffsets>,
    receipts: Option<PreparedReceipts>,
    memory: Permit,
    pub(super) write: Write,
}

impl PreparedStep {
    /// Whether it has records of a member, and no cursor, receipt or condition would refuse its repetition.
    pub(super) fn has_unguarded_results(&self) -> bool {
        self.offsets.as_ref().is_some_and(PreparedOffsets::has_equal_cursors)
            && self.receipts.is_none()
            && !self.write.batches.is_empty()
            && self.parts.iter().all(|part| part.expected_offset.is_none())
    }
}

/// A step that was not written as a whole.
#[derive(Debug)]
pub(super) struct WriteFailure {
    pub(super) cause: StepError,
    pub(super) has_appended: bool,
    /// Whether no append is still on its way.
    pub(super) is_settled: bool,
}

impl WriteFailure {
    /// The failure of a step with these errors. An error that a retry would get again comes first.
    fn of(errors: Vec<StepError>) -> Option<Self> {
        let is_settled = errors.iter().all(|failed| failed.error.code().side_effects() == SideEffects::None);
        let cause = errors.into_iter().min_by_key(|failed| failed.error.code().is_retryable())?;
        Some(Self { cause, has_appended: true, is_settled })
    }
}

impl TransactionStep {
    /// Adds a field of the content that a retry must repeat.
    pub fn add_content(&mut self, field: &[u8]) {
        self.content.field(field);
    }

    /// Adds the records of a produce. Of its options, only `partition`, `expected_offset` and `request_bytes` may be
    /// set.
    ///
    /// # Errors
    /// The broken rules, as [`Produce::submit`] returns them. The limit on records applies to all parts together.
    pub fn add_part(&mut self, produce: Produce<'_>) -> Result<(), ProduceError> {
        let mut part = produce.into_checked()?;
        if part.expected_offset.is_some()
            && let Some(earlier) = self.parts.iter().find(|earlier| earlier.shares_a_partition(&part))
            // The earlier part's records would make the condition false, so that part checks it for both.
            && part.expected_offset.take() != earlier.expected_offset
        {
            let detail = "an earlier part writes to this partition, and must have the same expected_offset";
            return Err(violation("/expected_offset", "condition-differs", detail).into());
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

    /// Sets the records of a queue that the transaction acknowledges. Each has to be under its lease.
    pub fn set_receipts(&mut self, queue: GroupId, receipts: Vec<String>) {
        self.queue = Some((queue, receipts));
    }

    pub(super) fn content(&self) -> i32 {
        self.content.clone().finish()
    }
}

/// A number that tells requests apart. It is no secret.
pub(super) fn random() -> u64 {
    RandomState::new().hash_one(())
}

impl Gateway {
    /// Begins a step without parts.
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
        // The body of a request may arrive long after its head.
        if self.broker.node_lease().is_expired() {
            return Err(Error::NodeLeaseExpired.into());
        }
        let receipts = queue.map(|(name, receipts)| self.prepare_receipts(&name, &receipts)).transpose();
        let receipts = receipts.map_err(|error| StepPart::Queue.failed(error))?;
        let offsets = match group {
            Some(group) => Some(self.prepare_offsets(group).await.map_err(|error| StepPart::Group.failed(error))?),
            None if parts.is_empty() && receipts.is_none() => {
                return Err(violation("/produce", "empty", "records, a group or a queue are needed").into());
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

    /// Appends the batches, each with its sequence, and the offsets. All are under way at the same time, so they share
    /// a sync.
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
                let slot = slot.expecting(part.expected_offset);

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

/// The result of an append for the client, which knows nothing of its epoch, its sequence and its repetitions.
fn settle(result: Result<AppendReceipt, Error>) -> Result<AppendReceipt, Error> {
    match result {
        Ok(AppendReceipt { origin: DuplicateStatus::Forgotten, .. })
        | Err(Error::ProducerFenced { .. } | Error::SequenceGap { .. }) => Err(Error::LeaderUnavailable),
        result => result.map(|receipt| AppendReceipt { origin: DuplicateStatus::Written, ..receipt }),
    }
}
