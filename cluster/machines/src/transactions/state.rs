//! The state of one transactional id: its producer, and its last transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidegate_model::error::AbortReason;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::security::Credential;
use tidegate_model::security::principal::Principal;
use tidegate_types::producer_id::{EPOCH_MAX, sequence_after};
use tidegate_types::topic_config::Durability;
use tidegate_types::{GroupId, Offset, Outcome, ProducerEpoch, Timestamp, TransactionId, TransactionalId};
use tokio::time::Instant;

use super::calls::{
    Ended, NameDescription, RequestKey, TransactionDescription, TransactionPartition, TransactionState, Write,
    WrittenStep,
};

/// The maximum number of partitions that one transaction writes records to. The same limit applies to its groups.
pub const PARTITIONS_MAX: usize = 1_000;
/// The highest producer epoch that a transaction may use, because its markers need the next epoch.
pub(super) const LAST_EPOCH: i16 = EPOCH_MAX - 1;
/// The estimated memory of a transactional id, or of a transaction excluding its partitions.
pub(super) const ENTRY_BYTES: usize = 1_024;
/// The estimated memory of each partition or group in a transaction.
pub(super) const PARTITION_BYTES: usize = 256;

/// Who uses a transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    /// An internal id for transactions without a transactional id. The coordinator lends it to one transaction at a
    /// time.
    Slot,
    /// An HTTP client holds the transactional id. `epoch` is the number that it received when it claimed the id.
    Http { epoch: i64 },
    /// A Kafka client holds the transactional id, and is identified by the current producer id and epoch.
    Kafka,
}

/// The producer of a transactional id.
#[derive(Debug, Clone)]
pub(super) struct Producer {
    pub(super) holder: Holder,
    /// The user that claimed the transactional id.
    pub(super) owner: Option<Principal>,
    /// The producer id and epoch of the open transaction, or of the next one.
    pub(super) current: ProducerEpoch,
    /// Whether the next transaction needs a new producer id. Set if partitions may hold batches with the `current` id
    /// and epoch that the coordinator does not know about.
    pub(super) is_spent: bool,
    pub(super) timeout: Duration,
    pub(super) updated_at: Timestamp,
    pub(super) transaction: Option<Transaction>,
    /// The previous producer id and epoch, which a Kafka client sent in the request that gave it the `current` ones.
    /// They are kept until the client's next transaction starts, so that a retry of that request is recognized.
    pub(super) replaced: Option<ProducerEpoch>,
    /// The Kafka client's last request in its transaction, used to detect a stale `EndTxn`. Not written to the log.
    pub(super) last_request: Option<LastRequest>,
}

/// The most recent request with which a Kafka client started a transaction or added to it.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastRequest {
    /// The number of the request's connection; `None` if an earlier coordinator received the request.
    pub(super) connection: Option<u64>,
    pub(super) not_after: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Open,
    /// The outcome is decided, and the markers are being written.
    Ending,
    Ended,
}

#[derive(Debug, Clone)]
pub(super) struct Transaction {
    pub(super) id: TransactionId,
    pub(super) owner: Option<Principal>,
    /// A hash of the token scope with which the transaction was started; see [`super::calls::Access::scope`].
    pub(super) scope: Option<i64>,
    /// The credential of the transaction's last write request. Cleared when the commit or abort is decided.
    pub(super) credential: Option<Credential>,
    pub(super) phase: Phase,
    /// When the transaction times out; `None` once its commit or abort is decided, and during the log replay.
    pub(super) deadline: Option<Instant>,
    /// When the write request in progress is considered failed. This deadline is needed because the report of its
    /// completion can be lost.
    pub(super) step_deadline: Option<Instant>,
    /// Why the transaction was aborted; `None` if it was not.
    pub(super) reason: Option<AbortReason>,
    /// Whether the producer's next transaction reuses this producer epoch, as Kafka clients did before KIP-890.
    pub(super) keeps_epoch: bool,
    /// Before `EndTxn` completes, the coordinator asks the transaction's partitions to block the transaction's late
    /// writes. This field is the id of the coordinator's request, and the confirmation must carry the same id. The id
    /// is cleared if a partition verifies the transaction again (KIP-890), because that permits new writes. Not written
    /// to the log.
    pub(super) revocation_round: Option<u64>,
    /// The partitions that the transaction writes to, including those of `__consumer_offsets`.
    pub(super) partitions: BTreeMap<PartitionRef, Participant>,
    pub(super) groups: BTreeSet<GroupId>,
    /// The number of write requests (steps) that the transaction has completed.
    pub(super) steps: u32,
    /// The write request in progress.
    pub(super) writing: Option<Write>,
    /// The hash of the content of the transaction's last write request. A retry with the same hash is not written
    /// again, and receives the stored `results`.
    pub(super) content: i32,
    pub(super) results: String,
    pub(super) durability: Durability,
    pub(super) key: Option<RequestKey>,
    pub(super) is_visible: bool,
}

/// The acknowledged records of a transaction in one partition.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Participant {
    pub(super) first_offset: Option<Offset>,
    pub(super) records_end: Option<Offset>,
    pub(super) next_sequence: i32,
}

impl Producer {
    pub(super) fn new(current: ProducerEpoch) -> Self {
        Self {
            holder: Holder::Slot,
            owner: None,
            current,
            is_spent: false,
            timeout: Duration::ZERO,
            updated_at: Timestamp::default(),
            transaction: None,
            replaced: None,
            last_request: None,
        }
    }

    /// The transaction that is open or ending.
    pub(super) fn unfinished(&self) -> Option<&Transaction> {
        self.transaction.as_ref().filter(|transaction| transaction.phase != Phase::Ended)
    }

    pub(super) fn open(&self) -> Option<&Transaction> {
        self.transaction.as_ref().filter(|transaction| transaction.phase == Phase::Open)
    }

    /// Increments the producer epoch. If the epochs are used up or the producer id must not be reused (`is_spent`),
    /// switches to the new id and epoch `fresh` instead.
    pub(super) fn raise_epoch(&mut self, fresh: ProducerEpoch) {
        if std::mem::take(&mut self.is_spent) || self.current.epoch >= LAST_EPOCH {
            self.current = fresh;
        } else {
            self.current.epoch += 1;
        }
    }

    /// The outcome of the producer's transaction, which must already be decided.
    pub(super) fn ended(&self, name: &TransactionalId) -> Option<Ended> {
        let transaction = self.transaction.as_ref()?;
        Some(Ended {
            id: transaction.id,
            scope: transaction.scope,
            owner: transaction.owner.clone(),
            name: (self.holder != Holder::Slot).then(|| name.clone()),
            reason: transaction.reason,
            steps: transaction.steps,
            is_visible: transaction.is_visible,
            durability: transaction.durability,
            key: transaction.key,
            results: transaction.key.map(|_| transaction.results.clone()),
        })
    }

    /// Describes the transactional id. Returns `None` for the coordinator's internal ids.
    pub(super) fn describe_name(&self, name: &TransactionalId) -> Option<NameDescription> {
        let last = self.transaction.as_ref();
        (self.holder != Holder::Slot).then(|| NameDescription {
            name: name.clone(),
            producer: self.current,
            timeout: self.timeout,
            state: last.map(Transaction::state),
            begun_at: last.map(|last| last.id.begun_at),
            partitions: last.iter().flat_map(|last| last.partitions.keys()).map(PartitionRef::name).collect(),
        })
    }

    /// Describes the transaction that is open or ending.
    pub(super) fn describe(&self, name: &TransactionalId, wall: Timestamp) -> Option<TransactionDescription> {
        let transaction = self.unfinished()?;
        let with_records = transaction.partitions.iter().filter(|(of, _)| !of.topic.is_internal());
        Some(TransactionDescription {
            state: transaction.state(),
            credential: transaction.credential.clone(),
            expires_at: self.open().map(|open| open.id.begun_at.after(self.timeout)),
            partitions: with_records
                .map(|(of, written)| TransactionPartition { partition: of.name(), first_offset: written.first_offset })
                .collect(),
            groups: transaction.groups.iter().cloned().collect(),
            ..self.ended(name)?.describe(wall)
        })
    }
}

impl Ended {
    /// The outcome to report for a transaction that was lost in a failover, because the previous coordinator had it
    /// only in memory. Such a transaction counts as aborted.
    pub(super) fn lost(id: TransactionId) -> Self {
        Self {
            id,
            owner: None,
            scope: None,
            name: None,
            reason: Some(AbortReason::CoordinatorChanged),
            steps: 0,
            is_visible: false,
            durability: Durability::Fsync,
            key: None,
            results: None,
        }
    }

    pub(super) fn describe(self, wall: Timestamp) -> TransactionDescription {
        TransactionDescription {
            id: self.id,
            state: self.reason.map_or(TransactionState::Committed, |_| TransactionState::Aborted),
            reason: self.reason,
            transactional_id: self.name,
            caller: self.owner,
            credential: None,
            expires_at: None,
            age: age(self.id.begun_at, wall),
            steps: self.steps,
            partitions: Vec::new(),
            groups: Vec::new(),
        }
    }
}

/// The time from `since` to `wall`; zero if the clock has gone back.
pub(super) fn age(since: Timestamp, wall: Timestamp) -> Duration {
    Duration::from_millis(u64::try_from(wall.millis().saturating_sub(since.millis())).unwrap_or(0))
}

impl Transaction {
    pub(super) fn new(id: TransactionId) -> Self {
        Self {
            id,
            owner: None,
            scope: None,
            credential: None,
            phase: Phase::Open,
            step_deadline: None,
            deadline: None,
            reason: None,
            keeps_epoch: false,
            revocation_round: None,
            partitions: BTreeMap::new(),
            groups: BTreeSet::new(),
            steps: 0,
            writing: None,
            content: 0,
            results: String::new(),
            durability: Durability::Fsync,
            key: None,
            is_visible: false,
        }
    }

    pub(super) fn outcome(&self) -> Outcome {
        self.reason.map_or(Outcome::Commit, |_| Outcome::Abort)
    }

    fn state(&self) -> TransactionState {
        match (self.phase, self.outcome()) {
            (Phase::Open, _) => TransactionState::Open,
            (Phase::Ending, Outcome::Commit) => TransactionState::Committing,
            (Phase::Ending, Outcome::Abort) => TransactionState::Aborting,
            (Phase::Ended, Outcome::Commit) => TransactionState::Committed,
            (Phase::Ended, Outcome::Abort) => TransactionState::Aborted,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let next_results = self.writing.as_ref().filter(|_| !self.id.is_single_request).map_or(0, Write::result_bytes);
        ENTRY_BYTES + (self.partitions.len() + self.groups.len()) * PARTITION_BYTES + self.results.len() + next_results
    }

    /// When the transaction will be aborted: at its own deadline or the current write request's, whichever is earlier.
    pub(super) fn due(&self) -> Option<Instant> {
        let step_deadline = self.step_deadline.filter(|_| self.writing.is_some());
        self.deadline.map(|deadline| step_deadline.unwrap_or(deadline).min(deadline))
    }

    pub(super) fn is_written_by(&self, attempt: u64) -> bool {
        self.writing.as_ref().is_some_and(|write| write.attempt == attempt)
    }

    /// Whether the transaction stays within [`PARTITIONS_MAX`] partitions and groups if `write` is added.
    pub(super) fn has_room_for(&self, write: &Write) -> bool {
        let partitions = self.partitions.keys().chain(write.partitions()).filter(|of| !of.topic.is_internal());
        let groups = self.groups.iter().chain(write.offsets.iter().map(|offsets| &offsets.group));
        BTreeSet::from_iter(partitions).len().max(BTreeSet::from_iter(groups).len()) <= PARTITIONS_MAX
    }

    /// Adds partitions to the transaction. This must happen before the first append to them, so that they receive an
    /// abort marker if the transaction is aborted.
    pub(super) fn add<'p>(&mut self, partitions: impl IntoIterator<Item = &'p PartitionRef>) {
        for of in partitions {
            self.partitions.entry(of.clone()).or_default();
        }
    }

    pub(super) fn begin_step(&mut self, write: Write) {
        self.add(write.partitions());
        self.groups.extend(write.offsets.iter().map(|offsets| offsets.group.clone()));
        self.writing = Some(write);
    }

    pub(super) fn end_step(&mut self, written: Option<WrittenStep>) {
        let Some((write, written)) = self.writing.take().zip(written) else { return };
        for (batch, offsets) in write.batches.into_iter().zip(written.offsets) {
            let participant = self.partitions.entry(batch.of).or_default();
            participant.first_offset.get_or_insert(offsets.start);
            participant.records_end = Some(offsets.end);
            participant.next_sequence = sequence_after(participant.next_sequence, batch.records);
        }

        self.steps += 1;
        self.content = write.content;
        self.results = written.results;
        self.durability = self.durability.weaker(written.durability);
    }

    /// Marks the transaction as ended, and frees the state that is no longer needed.
    pub(super) fn finish(&mut self, is_visible: bool) {
        self.is_visible = is_visible;
        self.phase = Phase::Ended;
        self.partitions.clear();
        self.groups.clear();
        self.key = None;
        self.results = String::new();
    }
}
