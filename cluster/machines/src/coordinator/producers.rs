//! The producers whose transactions write to the partition of a coordinator: what each has open, and which of its
//! epochs have ended.

use std::collections::{BTreeSet, HashMap};

use tidegate_model::error::{AbortReason, TransactionError};
use tidegate_model::marker::Marker;
use tidegate_model::verification::{KafkaProducer, VerificationGuard, VerificationGuards};
use tidegate_types::producer_id::sequence_after;
use tidegate_types::{GroupId, LeaderEpoch, Offset, ProducerEpoch, ProducerSequence, Timestamp};

/// The epoch of a producer is remembered at least until this many others have ended a transaction.
const EPOCHS_MAX: usize = 14_000;

/// A transaction that has records in the log, and no marker.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OpenTransaction {
    epoch: i16,
    last_step: u32,
    next_sequence: i32,
    /// The offset of its first batch; `None` until that batch is acknowledged.
    first_offset: Option<Offset>,
    /// The time of its last batch.
    pub(crate) written_at: Timestamp,
    /// The consumer groups in which it has offsets.
    pub groups: BTreeSet<GroupId>,
}

/// The producers of one partition, by id.
#[derive(Debug, Default)]
pub struct Producers {
    pub open: HashMap<i64, OpenTransaction>,
    /// The lowest epoch that may still write. When this map is full, it replaces `older_epochs`.
    epochs: HashMap<i64, i16>,
    older_epochs: HashMap<i64, i16>,
    /// Kafka's clients may use an epoch again, so these take the place of `epochs` for them.
    guards: VerificationGuards,
}

impl Producers {
    /// Begins with the epochs that the partition knows. The log lacks those whose markers compaction has removed.
    pub(crate) fn with_epochs(known: Vec<ProducerEpoch>) -> Self {
        Self { older_epochs: known.into_iter().map(|it| (it.id, it.epoch)).collect(), ..Self::default() }
    }

    /// Whether the step with this number has yet to be written.
    ///
    /// # Errors
    /// Its transaction has ended, or its producer has another one open.
    pub fn is_new(&self, producer: ProducerEpoch, number: u32) -> Result<bool, TransactionError> {
        if producer.epoch < self.lowest_epoch(producer.id) {
            // After a commit, nobody waits for this answer.
            return Err(TransactionError::Aborted(AbortReason::StepFailed));
        }
        match self.open.get(&producer.id) {
            Some(open) if open.epoch != producer.epoch => Err(TransactionError::Conflict),
            open => Ok(open.is_none_or(|open| number > open.last_step)),
        }
    }

    /// The pass of a client. Each leader epoch has its own machine, and passes end with that.
    pub fn guard(&mut self, client: &KafkaProducer) -> VerificationGuard {
        self.guards.take(client, LeaderEpoch::ZERO)
    }

    /// # Errors
    /// The pass is revoked, or its producer has another transaction open.
    pub(crate) fn check_guard(&self, guard: &VerificationGuard) -> Result<(), TransactionError> {
        let ProducerEpoch { id, epoch } = guard.holder().producer;
        let is_free = self.open.get(&id).is_none_or(|open| open.epoch == epoch);
        if is_free && guard.is_valid() { Ok(()) } else { Err(TransactionError::Conflict) }
    }

    /// Revokes the passes of a producer, and returns the first offset of its open transaction.
    ///
    /// # Errors
    /// Its first batch is not acknowledged yet.
    pub fn revoke_guards(&mut self, producer: ProducerEpoch) -> Result<Option<Offset>, TransactionError> {
        self.guards.revoke(producer);
        let open = self.open.get(&producer.id).filter(|open| open.epoch == producer.epoch);
        open.map(|open| open.first_offset.ok_or(TransactionError::Conflict)).transpose()
    }

    /// Notes `count` records of the step with this number. Returns the stamp of the first.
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

    /// Takes the transaction that a marker names, if it is open. Later steps of its epoch are refused in either case,
    /// because an abort can overtake them.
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
