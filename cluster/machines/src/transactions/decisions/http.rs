//! Handles the transaction calls of HTTP clients. An HTTP client knows only its transaction id, so every transaction
//! gets its own producer epoch.

use std::time::Duration;

use tidegate_model::error::{AbortReason, Error, TransactionError, Violation};
use tidegate_model::security::principal::Principal;
use tidegate_types::{TransactionId, TransactionalId};

use super::{CallBatch, Decision, Transactions, Wakeup};
use crate::transactions::calls::{Access, Begin, Ended, NamedProducer, Reply, RequestKey, Write, WrittenStep};
use crate::transactions::state::{ENTRY_BYTES, Holder, PARTITION_BYTES, PARTITIONS_MAX, Phase, Producer, Transaction};

/// The permissions with which a node reports the result of a transactional write to the coordinator. They give access
/// to any user's transaction, because the client was already authorized when the write started.
const WRITER: Access = Access { caller: None, scope: None, credential: None, reaches_all: true };
/// The timeout for one request (step) of a multi-request transaction.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// What a coordinator knows of a transaction.
enum TransactionLookup<'t> {
    Open {
        name: TransactionalId,
        holder: Holder,
        open: &'t Transaction,
    },
    /// The transaction's commit or abort has been decided. `waits_for` holds its transactional id while the markers are
    /// still being written, so that a reply can wait for them.
    Decided {
        ended: Ended,
        waits_for: Option<TransactionalId>,
    },
}

/// The error to return when a call needs an open transaction but the transaction has ended.
fn refusal(ended: &Ended) -> Error {
    ended.reason.map_or(TransactionError::Committed, TransactionError::Aborted).into()
}

fn outcome(ended: Ended, waits_for: Option<TransactionalId>) -> Decision {
    Decision { reply: Reply::Ended(ended), waits_for }
}

impl Transactions {
    pub(super) fn begin_transaction(&mut self, begin: Begin, batch: &mut CallBatch) -> Result<Decision, Error> {
        let Begin { access: Access { caller: owner, scope, credential, .. }, name, timeout, key, write, follows } =
            begin;
        let attempt = write.as_ref().map(|write| write.attempt);
        if let Some(earlier) = key.map(|key| self.find_key(key, attempt)).transpose()?.flatten() {
            return Ok(earlier);
        }
        if let Some(name) = &name
            && let Some(earlier) = self.clear_name(name, attempt, follows, batch)?
        {
            return Ok(earlier);
        }

        if key.is_some() {
            self.outcomes.keys.check_room(owner.as_ref())?;
        }
        let partitions = write.iter().flat_map(Write::partitions).count();
        self.producers.check_room(owner.as_ref(), ENTRY_BYTES + partitions * PARTITION_BYTES, write.is_none())?;
        let name = name.map(|name| name.id).or_else(|| self.producers.free_slot(self.partition));
        let name = name.ok_or_else(|| Error::Internal("cannot generate an internal transactional id".to_owned()))?;

        let id = self.open(&name, timeout, batch, |transaction| {
            transaction.owner = owner;
            transaction.scope = scope;
            transaction.credential = credential;
            transaction.key = key;
            if let Some(write) = write {
                transaction.id.is_single_request = true;
                transaction.begin_step(write);
            }
        });
        Ok(Reply::Begun(id).now())
    }

    /// Looks up a request's idempotency key. If the key belongs to a committed or unfinished transaction, returns the
    /// reply to send. Returns `None` if the key is unknown.
    pub(super) fn find_key(&self, key: RequestKey, attempt: Option<u64>) -> Result<Option<Decision>, Error> {
        let (ended, waits_for) = match self.producers.with_key(key.id) {
            Some((name, producer)) => match producer.unfinished() {
                Some(open) if attempt.is_some_and(|attempt| open.is_written_by(attempt)) => {
                    return Ok(Some(Reply::Begun(open.id).now()));
                }
                Some(Transaction { phase: Phase::Ending, reason: None, .. }) => {
                    (producer.ended(name), Some(name.clone()))
                }
                _ => return Ok(Some(Reply::Busy.after(name))),
            },
            None => (self.outcomes.with_key(key.id), None),
        };

        match ended {
            Some(ended) if ended.key != Some(key) => Err(Error::IdempotencyKeyReused),
            ended => Ok(ended.map(|ended| outcome(ended, waits_for))),
        }
    }

    /// Checks that a new transaction can start under a transactional id: the producer must not be fenced, and its
    /// previous transaction must have ended. Returns `None` if it can start now, and otherwise the reply to send.
    fn clear_name(
        &mut self,
        name: &NamedProducer,
        attempt: Option<u64>,
        follows: Option<TransactionId>,
        batch: &mut CallBatch,
    ) -> Result<Option<Decision>, Error> {
        let producer = self.producers.get(&name.id);
        match producer.map(|producer| producer.holder) {
            Some(Holder::Http { epoch }) if epoch == name.epoch => {}
            Some(Holder::Http { epoch }) => return Err(Error::ProducerFenced { current: epoch }),
            _ => return Err(Error::ProducerFenced { current: 0 }),
        }

        let last = producer.and_then(|producer| producer.transaction.as_ref()).map(|last| last.id);
        if attempt.is_none() && follows != last {
            return Ok(Some(Reply::LastTransaction { id: last }.now()));
        }

        let Some(earlier) = producer.and_then(Producer::unfinished) else { return Ok(None) };
        let is_long_and_open = earlier.phase == Phase::Open && !earlier.id.is_single_request;
        match attempt {
            Some(attempt) if earlier.is_written_by(attempt) => return Ok(Some(Reply::Begun(earlier.id).now())),
            Some(_) if is_long_and_open => return Err(TransactionError::Conflict.into()),
            // The response to the earlier `Begin` may have been lost.
            None if is_long_and_open => self.decide(&name.id, Some(AbortReason::Fenced), batch),
            _ => {}
        }
        Ok(Some(Reply::Busy.after(&name.id)))
    }

    pub(super) fn begin_step(
        &mut self,
        id: TransactionId,
        access: &Access,
        number: u32,
        write: Write,
        batch: &mut CallBatch,
    ) -> Result<Decision, Error> {
        let (name, open) = match self.find(id, access, batch)? {
            TransactionLookup::Open { holder: Holder::Kafka, .. } => return Err(TransactionError::NotFound.into()),
            TransactionLookup::Open { name, open, .. } => (name, open),
            TransactionLookup::Decided { ended, .. } => return Err(refusal(&ended)),
        };
        if open.writing.is_some() && !open.is_written_by(write.attempt) {
            return Ok(Reply::Busy.after(&name));
        }
        if number.checked_add(1) == Some(open.steps) && write.content == open.content {
            return Ok(Reply::Stepped { results: open.results.clone(), durability: open.durability }.now());
        }
        if number != open.steps {
            return Err(TransactionError::OutOfTurn { expected: open.steps, received: number }.into());
        }
        if !open.has_room_for(&write) {
            let detail = format!("a transaction has at most {PARTITIONS_MAX} partitions and {PARTITIONS_MAX} groups");
            return Err(Error::Invalid(vec![Violation { pointer: "/produce".to_owned(), code: "too-many", detail }]));
        }

        let sequences = write.sequences(|of| open.partitions.get(of).map_or(0, |written| written.next_sequence));
        let time_left = STEP_TIMEOUT.min(open.due().unwrap_or(batch.now) - batch.now);
        if open.writing.is_none() {
            let owner = open.owner.clone();
            let bytes = write.partitions().count() * PARTITION_BYTES + write.result_bytes();
            self.producers.check_room(owner.as_ref(), bytes, false)?;
            self.change_transaction(&name, |open| {
                open.credential.clone_from(&access.credential);
                open.step_deadline = Some(batch.now + STEP_TIMEOUT);
                open.begin_step(write);
            });
        }
        Ok(Reply::Granted { sequences, time_left }.now())
    }

    pub(super) fn end_step(
        &mut self,
        id: TransactionId,
        attempt: u64,
        written: Option<WrittenStep>,
        batch: &mut CallBatch,
    ) -> Result<Decision, Error> {
        match self.find(id, &WRITER, batch)? {
            TransactionLookup::Open { name, open, .. } if open.is_written_by(attempt) => {
                self.change_transaction(&name, |open| open.end_step(written));
                self.woken.extend((!id.is_single_request).then_some(Wakeup { name, is_visible: false }));
            }
            TransactionLookup::Decided { ended, .. } if ended.reason.is_some() => return Err(refusal(&ended)),
            _ => {}
        }
        if id.is_single_request { self.commit(id, &WRITER, 1, batch) } else { Ok(Reply::Done.now()) }
    }

    pub(super) fn fail_step(
        &mut self,
        id: TransactionId,
        is_settled: bool,
        batch: &mut CallBatch,
    ) -> Result<Decision, Error> {
        let TransactionLookup::Open { name, .. } = self.find(id, &WRITER, batch)? else { return Ok(Reply::Done.now()) };
        if is_settled {
            self.change_transaction(&name, |open| open.end_step(None));
        }
        self.decide(&name, Some(AbortReason::StepFailed), batch);
        Ok(Reply::Done.after(&name))
    }

    pub(super) fn commit(
        &mut self,
        id: TransactionId,
        access: &Access,
        steps: u32,
        batch: &mut CallBatch,
    ) -> Result<Decision, Error> {
        match self.find(id, access, batch)? {
            TransactionLookup::Open { holder: Holder::Kafka, .. } => Err(TransactionError::NotFound.into()),
            TransactionLookup::Open { name, open, .. } if open.writing.is_some() => Ok(Reply::Busy.after(&name)),
            TransactionLookup::Open { open, .. } if open.steps != steps => {
                Err(TransactionError::OutOfTurn { expected: open.steps, received: steps }.into())
            }
            TransactionLookup::Open { name, .. } => {
                self.decide(&name, None, batch);
                self.commit(id, access, steps, batch)
            }
            TransactionLookup::Decided { ended, .. } if ended.reason.is_some() || ended.steps != steps => {
                Err(refusal(&ended))
            }
            TransactionLookup::Decided { ended, waits_for } => Ok(outcome(ended, waits_for)),
        }
    }

    pub(super) fn abort(
        &mut self,
        id: TransactionId,
        access: &Access,
        batch: &mut CallBatch,
    ) -> Result<Decision, Error> {
        match self.find(id, access, batch)? {
            TransactionLookup::Open { name, open, .. } => {
                let is_own = access.is_owner(open.owner.as_ref());
                self.decide(
                    &name,
                    Some(if is_own { AbortReason::Requested } else { AbortReason::Administrator }),
                    batch,
                );
                self.abort(id, access, batch)
            }
            TransactionLookup::Decided { ended, .. } if ended.reason.is_none() => Err(refusal(&ended)),
            TransactionLookup::Decided { ended, waits_for } => Ok(outcome(ended, waits_for)),
        }
    }

    pub(super) fn claim(
        &mut self,
        name: &TransactionalId,
        owner: Option<Principal>,
        follows: Option<i64>,
        batch: &mut CallBatch,
    ) -> Result<Decision, Error> {
        let last = match self.producers.get(name).map(|producer| producer.holder) {
            Some(Holder::Http { epoch }) => Some(epoch),
            _ => None,
        };
        if follows != last {
            return Ok(Reply::Holder { epoch: last }.now());
        }

        self.check_room_for_name(name, owner.as_ref())?;
        if self.producers.get(name).and_then(Producer::open).is_some() {
            self.decide(name, Some(AbortReason::Fenced), batch);
        }

        // The epoch is derived from the clock, so it also exceeds the epochs used before the transactional id last
        // expired.
        let mut producer = self.take_or_new(name);
        let epoch = batch.wall.millis().max(last.unwrap_or(0).saturating_add(1));
        // One of Kafka's clients may have used sequences of the current epoch.
        producer.is_spent |= producer.holder == Holder::Kafka;
        producer.holder = Holder::Http { epoch };
        producer.owner = owner;
        producer.updated_at = batch.wall;

        let waits_for = producer.unfinished().map(|_| name.clone());
        self.producers.insert(name, producer);
        self.record(name, batch);
        Ok(Decision { reply: Reply::Claimed { epoch }, waits_for })
    }

    pub(super) fn describe(
        &mut self,
        id: TransactionId,
        access: &Access,
        batch: &mut CallBatch,
    ) -> Result<Decision, Error> {
        let description = match self.find(id, access, batch)? {
            TransactionLookup::Open { name, .. } | TransactionLookup::Decided { waits_for: Some(name), .. } => {
                self.producers.get(&name).and_then(|producer| producer.describe(&name, batch.wall))
            }
            TransactionLookup::Decided { ended, .. } => Some(ended.describe(batch.wall)),
        };
        Ok(Reply::Described(Vec::from_iter(description)).now())
    }

    /// Looks up a transaction for a caller.
    ///
    /// # Errors
    /// [`TransactionError::NotFound`] if the transaction belongs to another caller, or may have been committed and
    /// forgotten.
    fn find(
        &mut self,
        id: TransactionId,
        access: &Access,
        batch: &mut CallBatch,
    ) -> Result<TransactionLookup<'_>, Error> {
        if self.known(id).is_none() {
            self.confirm(batch);
        }

        let found = match self.known(id) {
            Some(found) => Some(found).filter(|found| match found {
                TransactionLookup::Open { open, .. } => access.allows(open.owner.as_ref(), open.scope),
                TransactionLookup::Decided { ended, .. } => access.allows(ended.owner.as_ref(), ended.scope),
            }),
            None if self.outcomes.would_have(id, batch.wall) => {
                Some(TransactionLookup::Decided { ended: Ended::lost(id), waits_for: None })
            }
            None => None,
        };
        Ok(found.ok_or(TransactionError::NotFound)?)
    }

    fn known(&self, id: TransactionId) -> Option<TransactionLookup<'_>> {
        if let Some(ended) = self.outcomes.get(id) {
            return Some(TransactionLookup::Decided { ended: ended.clone(), waits_for: None });
        }

        let (name, producer) = self.producers.with_transaction(id.producer)?;
        let transaction = producer.transaction.as_ref().filter(|transaction| transaction.id == id)?;
        Some(match transaction.phase {
            Phase::Open => TransactionLookup::Open { name: name.clone(), holder: producer.holder, open: transaction },
            Phase::Ending => TransactionLookup::Decided { ended: producer.ended(name)?, waits_for: Some(name.clone()) },
            Phase::Ended => TransactionLookup::Decided { ended: producer.ended(name)?, waits_for: None },
        })
    }
}
