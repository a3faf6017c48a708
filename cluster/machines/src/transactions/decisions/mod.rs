//! The transaction coordinator's logic for opening, deciding and completing transactions. It has no clock and does no
//! I/O.
//!
//! [`http`] and [`kafka`] handle the calls of the two kinds of client.

mod http;
mod kafka;

use std::time::Duration;

use siphasher::sip::SipHasher13;
use tidegate_model::error::{AbortReason, Error};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::marker::Marker;
use tidegate_model::metadata::image::{MetadataImage, NodeState};
use tidegate_model::security::principal::Principal;
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, TransactionId, TransactionalId};
use tokio::time::Instant;

use super::calls::{Call, OpenInPartition, Reply, Write};
use super::log_record::{self, LogRecord};
use super::outcomes::Outcomes;
use super::producers::Producers;
use super::state::{ENTRY_BYTES, Holder, LastRequest, Phase, Producer, Transaction, age};
use crate::coordinator::wire::WireError;

pub(super) type CallBatch = crate::coordinator::CallBatch<LogRecord>;

/// A transactional id that is unused for this long is deleted, as with Kafka's `transactional.id.expiration.ms`.
const NAME_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3_600);
/// The interval at which expired transactional ids and outcomes are removed.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(10);
/// How long a `CompleteCommit` or `CompleteAbort` record is held back, so that it can share a log write with other
/// records.
const COMPLETION_DELAY: Duration = Duration::from_secs(1);
/// The key of a dummy tombstone record. The coordinator writes this record to check that it still leads its partition:
/// the write fails on a node that is no longer the leader.
const CONFIRMATION_KEY: &str = "__confirmation";

/// The state of one partition of `__transaction_state`.
#[derive(Debug, Clone)]
pub(super) struct Transactions {
    partition: PartitionIndex,
    epoch: LeaderEpoch,
    /// The seed for new producer ids. It is different after every replay.
    seed: u64,
    producers: Producers,
    pub(super) outcomes: Outcomes,
    /// The `CompleteCommit` and `CompleteAbort` records that have not been written yet. Losing them is harmless: the
    /// next coordinator sends the transaction markers again.
    completions: Vec<LogRecord>,
    completions_due: Option<Instant>,
    cleanup_at: Option<Instant>,
    /// The commit or abort markers to send once their decisions are written to the log and acknowledged.
    pub(super) endings: Vec<PendingMarkers>,
    /// The transactional ids whose waiting callers must be woken.
    pub(super) woken: Vec<Wakeup>,
}

/// The commit or abort markers still to be written for a decided transaction.
#[derive(Debug, Clone)]
pub struct PendingMarkers {
    pub id: TransactionId,
    pub reason: Option<AbortReason>,
    pub markers: Vec<AddressedMarker>,
}

#[derive(Debug, Clone)]
pub struct AddressedMarker {
    pub of: PartitionRef,
    pub marker: Marker,
    /// The offset that the partition's last stable offset must reach before `read_committed` consumers see all of the
    /// transaction's records.
    pub visible_at: Option<Offset>,
}

/// Tells waiting callers that a transactional id's current write request or transaction has ended.
#[derive(Debug, Clone)]
pub(super) struct Wakeup {
    pub(super) name: TransactionalId,
    pub(super) is_visible: bool,
}

/// A reply, and when to send it.
#[derive(Debug, Clone)]
pub(super) struct Decision {
    pub(super) reply: Reply,
    /// If set, the reply is delayed until the next [`Wakeup`] for this transactional id, or until a short timeout.
    pub(super) waits_for: Option<TransactionalId>,
}

impl Reply {
    fn now(self) -> Decision {
        Decision { reply: self, waits_for: None }
    }

    fn after(self, name: &TransactionalId) -> Decision {
        Decision { reply: self, waits_for: Some(name.clone()) }
    }

    /// Updates a delayed reply just before it is sent. In an `Ended` reply, sets whether `read_committed` consumers can
    /// now see the transaction.
    pub(super) fn when(mut self, woken: &Wakeup) -> Self {
        if let Self::Ended(ended) = &mut self {
            ended.is_visible = woken.is_visible;
        }
        self
    }
}

impl Transactions {
    pub(super) fn new(partition: PartitionIndex, epoch: LeaderEpoch, seed: u64) -> Self {
        Self {
            partition,
            epoch,
            seed,
            producers: Producers::default(),
            outcomes: Outcomes::default(),
            completions: Vec::new(),
            completions_due: None,
            cleanup_at: None,
            endings: Vec::new(),
            woken: Vec::new(),
        }
    }

    pub(super) fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), WireError> {
        let (name, producer) = log_record::decode(key, value)?;
        let before = self.producers.take(&name).filter(|before| before.unfinished().is_some());
        let Some(mut producer) = producer else { return Ok(()) };

        self.outcomes.note_record(producer.updated_at);

        // Only the decision record contains the idempotency key and the results.
        if let Some(last) = producer.transaction.as_ref().filter(|last| last.phase == Phase::Ended)
            && let Some(mut ended) = before.and_then(|before| before.ended(&name)).filter(|ended| ended.id == last.id)
        {
            ended.is_visible = last.is_visible;
            self.outcomes.add(ended, None);
        }

        // An earlier coordinator may have started a transaction without logging it.
        producer.is_spent = producer.holder != Holder::Kafka;
        self.producers.insert(&name, Box::new(producer));
        Ok(())
    }

    /// Called after the coordinator has replayed its log. Sends the commit or abort markers of decided transactions,
    /// and restores the deadlines of open transactions.
    pub(super) fn begin(&mut self, batch: &mut CallBatch) {
        for name in self.producers.names(|producer| producer.unfinished().is_some()) {
            self.producers.change(&name, |Producer { transaction, timeout, last_request, .. }| {
                *last_request = Some(LastRequest { connection: None, not_after: batch.now });
                if let Some(open) = transaction.as_mut().filter(|it| it.phase == Phase::Open) {
                    open.deadline = Some(batch.now + timeout.saturating_sub(age(open.id.begun_at, batch.earliest)));
                }
            });
            self.send_markers(&name);
        }
        self.outcomes.begin(batch.now);
        self.expire(batch);
    }

    /// Aborts the open transactions that a metadata change has invalidated. A transaction is aborted if its client's
    /// credential was revoked. It is also aborted if the node that is appending its records has been fenced or has
    /// restarted.
    pub(super) fn refresh(&mut self, image: &MetadataImage, batch: &mut CallBatch) {
        let is_gone = |write: &Write| {
            let node = image.nodes.get(&write.node).filter(|node| Some(node.since) > write.online_since);
            write.online_since.is_some()
                && node.is_some_and(|node| matches!(node.state, NodeState::Fenced | NodeState::Online))
        };
        for name in self.producers.names(|it| it.open().and_then(|open| open.writing.as_ref()).is_some_and(is_gone)) {
            self.decide(&name, Some(AbortReason::StepFailed), batch);
        }
        self.abort_revoked(batch);
    }

    fn abort_revoked(&mut self, batch: &mut CallBatch) {
        for name in self.producers.names(|it| batch.is_revoked(it.open().and_then(|open| open.credential.as_ref()))) {
            self.decide(&name, Some(AbortReason::Revoked), batch);
        }
    }

    pub(super) fn answer(&mut self, call: Call, batch: &mut CallBatch) -> Result<Decision, Error> {
        self.expire(batch);
        let decision = match call {
            Call::Begin(begin) => self.begin_transaction(begin, batch),
            Call::FindKey { key } => self.find_key(key, None).map(|found| {
                self.confirm(batch);
                found.unwrap_or(Reply::Done.now())
            }),
            Call::BeginStep { id, access, number, write } => self.begin_step(id, &access, number, write, batch),
            Call::EndStep { id, attempt, written } => self.end_step(id, attempt, written, batch),
            Call::FailStep { id, is_settled } => self.fail_step(id, is_settled, batch),
            Call::Commit { id, access, steps } => self.commit(id, &access, steps, batch),
            Call::Abort { id, access } => self.abort(id, &access, batch),
            Call::Claim { name, owner, follows } => self.claim(&name, owner, follows, batch),
            Call::Kafka { name, call, connection } => {
                let decision = self.answer_kafka(&name, call, connection, batch);
                // A Kafka transaction survives a failover, so a deposed coordinator must not reply.
                if !matches!(decision, Ok(Decision { reply: Reply::Busy | Reply::RevokeGuards { .. }, .. })) {
                    self.confirm(batch);
                }
                decision
            }
            Call::Names { only } => Ok(self.describe_names(only.as_ref()).now()),
            Call::FindOrphans { open } => Ok(self.find_orphans(open, batch).now()),
            Call::Describe { id, access } => self.describe(id, &access, batch),
            Call::List { access } => {
                let is_allowed = |it: &Transaction| access.allows(it.owner.as_ref(), it.scope);
                let all = self.producers.iter().filter(|(_, producer)| producer.unfinished().is_some_and(is_allowed));
                Ok(Reply::Described(all.filter_map(|(name, it)| it.describe(name, batch.wall)).collect()).now())
            }
            Call::Usage => Ok(Reply::Usage(self.producers.usage()).now()),
            Call::Marked { id, is_visible } => {
                self.finish(id, is_visible, batch);
                Ok(Reply::Done.now())
            }
        };

        // The caller may have received its epoch from a newer coordinator.
        if matches!(decision, Err(Error::ProducerFenced { .. })) {
            self.confirm(batch);
        }
        decision
    }

    /// Aborts the transactions that have timed out, and removes expired transactional ids and outcomes.
    pub(super) fn expire(&mut self, batch: &mut CallBatch) {
        self.outcomes.keys.tick(batch.now);
        while let Some((_, name)) = self.producers.next_deadline().filter(|(at, _)| *at <= batch.now).cloned() {
            self.decide(&name, Some(AbortReason::Timeout), batch);
        }
        if self.completions_due.is_some_and(|at| at <= batch.now) {
            self.write_completions(batch);
        }
        if self.cleanup_at > Some(batch.now) {
            return;
        }

        self.cleanup_at = Some(batch.now + CLEANUP_INTERVAL);
        self.outcomes.expire(batch.now);
        // A `Begin` can arrive after its credential has been revoked.
        self.abort_revoked(batch);

        let wall = batch.time_for_ages;
        for name in self.producers.names(|it| it.unfinished().is_none() && age(it.updated_at, wall) > NAME_LIFETIME) {
            self.producers.take(&name);
            self.record(&name, batch);
        }
    }

    pub(super) fn next_check(&self) -> Option<Instant> {
        let deadline = self.producers.next_deadline().map(|(at, _)| *at);
        [deadline, self.completions_due, self.cleanup_at].into_iter().flatten().min()
    }

    fn new_producer(&mut self) -> ProducerEpoch {
        self.seed = self.seed.wrapping_add(1);
        ProducerEpoch::first(self.partition, SipHasher13::new().hash(&self.seed.to_le_bytes()))
    }

    /// Removes and returns a transactional id's producer, or creates a new producer.
    fn take_or_new(&mut self, name: &TransactionalId) -> Box<Producer> {
        self.producers.take(name).unwrap_or_else(|| Box::new(Producer::new(self.new_producer())))
    }

    /// Checks that this transactional id fits within the memory limit of the user `owner`.
    fn check_room_for_name(&self, name: &TransactionalId, owner: Option<&Principal>) -> Result<(), Error> {
        let is_owner = self.producers.get(name).is_some_and(|producer| producer.owner.as_ref() == owner);
        if is_owner { Ok(()) } else { self.producers.check_room(owner, ENTRY_BYTES, false) }
    }

    /// Opens a transaction for a transactional id that has no unfinished one. `prepare` fills in the remaining fields.
    fn open(
        &mut self,
        name: &TransactionalId,
        timeout: Duration,
        batch: &CallBatch,
        prepare: impl FnOnce(&mut Transaction),
    ) -> TransactionId {
        let mut producer = self.take_or_new(name);
        if producer.is_spent {
            producer.raise_epoch(self.new_producer());
        }

        let id = TransactionId { begun_at: batch.wall, producer: producer.current, is_single_request: false };
        let transaction = producer.transaction.insert(Transaction::new(id));
        transaction.deadline = Some(batch.now.checked_add(timeout).unwrap_or(batch.now));
        prepare(transaction);

        let id = transaction.id;
        producer.timeout = timeout;
        producer.replaced = None;
        producer.updated_at = batch.wall;
        self.producers.insert(name, producer);
        id
    }

    fn change_transaction(&mut self, name: &TransactionalId, change: impl FnOnce(&mut Transaction)) {
        self.producers.change(name, |producer| producer.transaction.as_mut().map_or((), change));
    }

    /// Commits a transactional id's open transaction, or aborts it if `reason` is set.
    fn decide(&mut self, name: &TransactionalId, reason: Option<AbortReason>, batch: &mut CallBatch) {
        let fresh = self.new_producer();
        self.producers.change(name, |producer| {
            let Some(transaction) = &mut producer.transaction else { return };
            transaction.phase = Phase::Ending;
            transaction.reason = reason;
            transaction.deadline = None;
            transaction.credential = None;

            // If a write is in flight, switch to a new producer id: a late batch would block this id's next
            // transactions in its partition for a while.
            producer.is_spent = transaction.writing.take().is_some();
            producer.updated_at = batch.wall;
            if !transaction.keeps_epoch {
                producer.raise_epoch(fresh);
            }
        });
        self.record(name, batch);
        self.send_markers(name);
    }

    /// Queues the markers of a transactional id's transaction, if it is decided.
    fn send_markers(&mut self, name: &TransactionalId) {
        let transaction = self.producers.get(name).and_then(Producer::unfinished);
        let Some(transaction) = transaction.filter(|it| it.phase == Phase::Ending) else { return };

        let markers = transaction.partitions.iter().map(|(of, participant)| AddressedMarker {
            of: of.clone(),
            marker: Marker {
                producer: transaction.id.producer,
                first_offset: participant.first_offset.filter(|_| transaction.keeps_epoch),
                outcome: transaction.outcome(),
                coordinator_epoch: self.epoch,
            },
            visible_at: participant.records_end.filter(|_| transaction.reason.is_none()),
        });
        self.endings.push(PendingMarkers {
            id: transaction.id,
            reason: transaction.reason,
            markers: markers.collect(),
        });
    }

    /// Ends a transaction whose markers are delivered.
    fn finish(&mut self, id: TransactionId, is_visible: bool, batch: &CallBatch) {
        let Some((name, producer)) = self.producers.with_transaction(id.producer) else { return };
        let name = name.clone();
        if let Some(mut ended) = producer.ended(&name) {
            ended.is_visible = is_visible;
            self.outcomes.add(ended, Some(batch.now));
        }

        self.producers.change(&name, |producer| {
            producer.updated_at = batch.wall;
            // A partition may still have the aborted transaction open.
            let is_aborted = producer.unfinished().is_some_and(|it| it.reason.is_some());
            producer.is_spent |= is_aborted && !is_visible && producer.holder != Holder::Kafka;
            producer.transaction.iter_mut().for_each(|transaction| transaction.finish(is_visible));
        });
        self.completions.push(log_record::encode(name.as_str(), self.producers.get(&name)));
        self.completions_due.get_or_insert(batch.now + COMPLETION_DELAY);
        self.woken.push(Wakeup { name, is_visible });
    }

    fn find_orphans(&mut self, mut open: Vec<OpenInPartition>, batch: &mut CallBatch) -> Reply {
        open.retain(|open| {
            let known = self.producers.with_transaction(open.producer).and_then(|(_, producer)| producer.unfinished());
            known.is_none_or(|known| known.reason.is_some() || !known.partitions.contains_key(&open.of))
        });
        if !open.is_empty() {
            self.confirm(batch);
        }
        Reply::Orphans { orphans: open, coordinator_epoch: self.epoch }
    }

    /// Writes a transactional id's state to the log.
    fn record(&mut self, name: &TransactionalId, batch: &mut CallBatch) {
        self.write_completions(batch);
        batch.records.push(log_record::encode(name.as_str(), self.producers.get(name)));
    }

    fn write_completions(&mut self, batch: &mut CallBatch) {
        batch.records.append(&mut self.completions);
        self.completions_due = None;
    }

    /// Makes the pending replies wait for a log write, to prove that this node is still the coordinator. A coordinator
    /// that has been replaced cannot complete the write. For example, the reply "transaction unknown" needs this proof,
    /// because a newer coordinator may know the transaction.
    fn confirm(&mut self, batch: &mut CallBatch) {
        self.write_completions(batch);
        if batch.records.is_empty() {
            batch.records.push(log_record::encode(CONFIRMATION_KEY, None));
        }
    }
}
