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

/// The partitions with records of one transaction. It can have as many groups.
pub const PARTITIONS_MAX: usize = 1_000;
/// The last epoch of a transaction. Its markers need the next one.
pub(super) const LAST_EPOCH: i16 = EPOCH_MAX - 1;
/// About the memory of a name, and of a transaction without partitions.
pub(super) const ENTRY_BYTES: usize = 1_024;
/// About the memory of a partition or a group in a transaction.
pub(super) const PARTITION_BYTES: usize = 256;

/// Who uses a transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    /// The coordinator lends it to one transaction without a name after the other.
    Slot,
    /// The HTTP client that has this epoch.
    Http { epoch: i64 },
    /// The one of Kafka's clients that has the producer's epoch.
    Kafka,
}

/// The producer of a transactional id.
#[derive(Debug, Clone)]
pub(super) struct Producer {
    pub(super) holder: Holder,
    /// The user that has claimed the name.
    pub(super) owner: Option<Principal>,
    /// The id and epoch of the open transaction, or of the next one.
    pub(super) current: ProducerEpoch,
    /// Whether batches of `current` may exist that the coordinator does not know. The next transaction needs a new id.
    pub(super) is_spent: bool,
    pub(super) timeout: Duration,
    pub(super) updated_at: Timestamp,
    pub(super) transaction: Option<Transaction>,
    /// What one of Kafka's clients has presented to get `current`, until its next transaction. It may ask again.
    pub(super) replaced: Option<ProducerEpoch>,
    /// It is not recorded.
    pub(super) last_request: Option<LastRequest>,
}

/// The last request with which one of Kafka's clients has begun or extended a transaction.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastRequest {
    /// The number of its connection; `None` if an earlier coordinator has got it.
    pub(super) connection: Option<u64>,
    pub(super) not_after: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Open,
    /// It is decided, and its markers are under way.
    Ending,
    Ended,
}

#[derive(Debug, Clone)]
pub(super) struct Transaction {
    pub(super) id: TransactionId,
    pub(super) owner: Option<Principal>,
    /// As [`super::calls::Access::scope`].
    pub(super) scope: Option<i64>,
    /// That of its last step, until the decision.
    pub(super) credential: Option<Credential>,
    pub(super) phase: Phase,
    /// `None` after the decision, and during the replay.
    pub(super) deadline: Option<Instant>,
    /// When the step that is being written counts as failed. The report of its end may be lost.
    pub(super) step_deadline: Option<Instant>,
    /// `None` unless it is aborted.
    pub(super) reason: Option<AbortReason>,
    /// Whether the next transaction has the same epoch, as with Kafka's clients before KIP-890.
    pub(super) keeps_epoch: bool,
    /// The round in which its partitions are sealed, unless one has asked for a pass since. It is not recorded.
    pub(super) revocation_round: Option<u64>,
    /// Those of `__consumer_offsets` too.
    pub(super) partitions: BTreeMap<PartitionRef, Participant>,
    pub(super) groups: BTreeSet<GroupId>,
    /// The number of the steps that are written.
    pub(super) steps: u32,
    /// The step that is being written.
    pub(super) writing: Option<Write>,
    /// The hash and the results of the last step.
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

    /// Goes on with the next epoch, or with `fresh` if the id is used up.
    pub(super) fn raise_epoch(&mut self, fresh: ProducerEpoch) {
        if std::mem::take(&mut self.is_spent) || self.current.epoch >= LAST_EPOCH {
            self.current = fresh;
        } else {
            self.current.epoch += 1;
        }
    }

    /// The outcome of its transaction, which is decided.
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

    /// `None` for a slot.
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
    /// A transaction that an earlier coordinator had only in its memory.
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

    /// When it is aborted, unless a call comes first.
    pub(super) fn due(&self) -> Option<Instant> {
        let step_deadline = self.step_deadline.filter(|_| self.writing.is_some());
        self.deadline.map(|deadline| step_deadline.unwrap_or(deadline).min(deadline))
    }

    pub(super) fn is_written_by(&self, attempt: u64) -> bool {
        self.writing.as_ref().is_some_and(|write| write.attempt == attempt)
    }

    /// Whether a step keeps within [`PARTITIONS_MAX`].
    pub(super) fn has_room_for(&self, write: &Write) -> bool {
        let partitions = self.partitions.keys().chain(write.partitions()).filter(|of| !of.topic.is_internal());
        let groups = self.groups.iter().chain(write.offsets.iter().map(|offsets| &offsets.group));
        BTreeSet::from_iter(partitions).len().max(BTreeSet::from_iter(groups).len()) <= PARTITIONS_MAX
    }

    /// Adds partitions before their first append, so that an abort reaches them.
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

    /// Drops what only an unfinished transaction needs.
    pub(super) fn finish(&mut self, is_visible: bool) {
        self.is_visible = is_visible;
        self.phase = Phase::Ended;
        self.partitions.clear();
        self.groups.clear();
        self.key = None;
        self.results = String::new();
    }
}
