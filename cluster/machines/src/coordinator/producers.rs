//! Tracks the transactional producers that write to a coordinator's partition: each producer's open transaction, and
//! the lowest epoch that may still write.

use std::collections::{BTreeSet, HashMap};

use tidegate_model::error::{AbortReason, TransactionError};
use tidegate_model::marker::Marker;
use tidegate_model::verification::{KafkaProducer, VerificationGuard, VerificationGuards};
use tidegate_types::producer_id::sequence_after;
use tidegate_types::{GroupId, LeaderEpoch, Offset, ProducerEpoch, ProducerSequence, Timestamp};

/// Bounds the memory used to remember producers' fenced epochs. After a producer ends a transaction, its late writes
/// are rejected at least until about `EPOCHS_MAX` other producers have ended their transactions.
const EPOCHS_MAX: usize = 14_000;

/// A transaction that has records in the log but no commit or abort marker yet.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OpenTransaction {
    epoch: i16,
    last_step: u32,
    next_sequence: i32,
    /// The offset of the transaction's first record batch; `None` until that batch is acknowledged.
    first_offset: Option<Offset>,
    /// The time of the transaction's last record batch.
    pub(crate) written_at: Timestamp,
    /// The consumer groups for which the transaction has written offsets.
    pub groups: BTreeSet<GroupId>,
}

/// The producers of one partition, by id.
#[derive(Debug, Default)]
pub struct Producers {
    pub open: HashMap<i64, OpenTransaction>,
    /// For each producer id, the lowest epoch that may still write. To bound memory, this map is moved to
    /// `older_epochs` when it reaches `EPOCHS_MAX` entries, and the previous `older_epochs` is dropped.
    epochs: HashMap<i64, i16>,
    older_epochs: HashMap<i64, i16>,
    /// The verification guards (KIP-890) that allow Kafka producers to write in their open transactions. Producer
    /// epochs alone cannot reject a write that arrives after its transaction has ended, because a Kafka client may use
    /// one epoch for several transactions.
    guards: VerificationGuards,
}

impl Producers {
    /// Creates the state from `known`, the producer epochs in the partition's producer state. Replaying the log alone
    /// would miss an epoch if compaction has removed the transaction marker that recorded the epoch.
    pub(crate) fn with_epochs(known: Vec<ProducerEpoch>) -> Self {
        Self { older_epochs: known.into_iter().map(|it| (it.id, it.epoch)).collect(), ..Self::default() }
    }

    /// Whether a transactional write is new, rather than a retry of one that is already in the log. A transaction
    /// numbers its write requests consecutively, and `number` is this request's number.
    ///
    /// # Errors
    /// The transaction has ended, or the producer has another open transaction.
    pub fn is_new(&self, producer: ProducerEpoch, number: u32) -> Result<bool, TransactionError> {
        if producer.epoch < self.lowest_epoch(producer.id) {
            // If the transaction was committed, no caller is waiting for this reply.
            return Err(TransactionError::Aborted(AbortReason::StepFailed));
        }
        match self.open.get(&producer.id) {
            Some(open) if open.epoch != producer.epoch => Err(TransactionError::Conflict),
            open => Ok(open.is_none_or(|open| number > open.last_step)),
        }
    }

    /// Returns a Kafka producer's verification guard (KIP-890), which it needs for transactional writes to this
    /// partition. A leader change invalidates the guard.
    pub fn guard(&mut self, client: &KafkaProducer) -> VerificationGuard {
        self.guards.take(client, LeaderEpoch::ZERO)
    }

    /// Checks that a Kafka producer's verification guard (KIP-890) still allows it to write.
    ///
    /// # Errors
    /// The guard has been revoked, or its producer has another open transaction.
    pub(crate) fn check_guard(&self, guard: &VerificationGuard) -> Result<(), TransactionError> {
        let ProducerEpoch { id, epoch } = guard.holder().producer;
        let is_free = self.open.get(&id).is_none_or(|open| open.epoch == epoch);
        if is_free && guard.is_valid() { Ok(()) } else { Err(TransactionError::Conflict) }
    }

    /// Blocks a producer's further transactional writes by revoking its verification guards (KIP-890). Returns the
    /// first offset of its open transaction, if any.
    ///
    /// # Errors
    /// The transaction's first batch has not been acknowledged yet.
    pub fn revoke_guards(&mut self, producer: ProducerEpoch) -> Result<Option<Offset>, TransactionError> {
        self.guards.revoke(producer);
        let open = self.open.get(&producer.id).filter(|open| open.epoch == producer.epoch);
        open.map(|open| open.first_offset.ok_or(TransactionError::Conflict)).transpose()
    }

    /// Notes that a transaction writes `count` records, and reserves their sequence numbers. `number` is the position
    /// of this write request within the transaction. Returns the producer id, epoch and sequence of the first record.
    pub(crate) fn note_records(
        &mut self,
        producer: ProducerEpoch,
        number: u32,
        group: Option<&GroupId>,
        count: usize,
        written_at: Timestamp,
    ) -> ProducerSequence {
        let open = self.open.entry(producer.id).or_default();
        open.epoch = producer.epoch;
        open.last_step = number;
        open.written_at = written_at;
        open.groups.extend(group.cloned());

        let sequence = open.next_sequence;
        open.next_sequence = sequence_after(sequence, u32::try_from(count).unwrap_or(u32::MAX));
        producer.with_sequence(sequence)
    }

    /// Notes where a record of a transaction is in the log.
    pub(crate) fn note_offset(&mut self, producer: ProducerEpoch, offset: Offset) {
        if let Some(open) = self.open.get_mut(&producer.id).filter(|open| open.epoch == producer.epoch) {
            open.first_offset.get_or_insert(offset);
        }
    }

    /// Removes and returns the transaction that `marker` ends, if it is open. Either way, later writes in the marker's
    /// producer epoch are rejected, because an abort marker can arrive before the writes that it aborts.
    pub fn end(&mut self, marker: Marker) -> Option<OpenTransaction> {
        let ProducerEpoch { id, epoch } = marker.producer;
        self.guards.revoke(marker.producer);
        self.epochs.insert(id, epoch.saturating_add(1).max(self.lowest_epoch(id)));
        if self.epochs.len() >= EPOCHS_MAX {
            self.older_epochs = std::mem::take(&mut self.epochs);
        }

        let open = self.open.get(&id)?;
        let is_meant = marker.ends(ProducerEpoch { id, epoch: open.epoch }, open.first_offset.unwrap_or(Offset::MAX));
        if is_meant { self.open.remove(&id) } else { None }
    }

    fn lowest_epoch(&self, id: i64) -> i16 {
        self.epochs.get(&id).or_else(|| self.older_epochs.get(&id)).copied().unwrap_or(0)
    }
}
