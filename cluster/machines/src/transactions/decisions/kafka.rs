//! Handles the transaction calls of Kafka clients. Their open transactions are written to the log, so they survive a
//! change of coordinator.

use std::time::Duration;

use tidegate_model::error::{AbortReason, Error, TransactionError, Violation};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::security::Credential;
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, Outcome, ProducerEpoch, TransactionalId};

use super::{CallBatch, Decision, Transactions};
use crate::transactions::calls::{ClientConnection, GuardsRevoked, KafkaCall, Reply};
use crate::transactions::state::{ENTRY_BYTES, Holder, LastRequest, PARTITION_BYTES, Phase, Producer, Transaction};

/// The maximum number of partitions in one transaction. The list must fit into one record.
const PARTITIONS_MAX: usize = 10_000;

impl Producer {
    /// Returns the Kafka client's last transaction, if that transaction ran under the producer id and epoch in
    /// `presented` and its commit or abort has been decided. Returns `None` otherwise, and also if the client has been
    /// fenced.
    fn decided_as(&self, presented: ProducerEpoch) -> Option<&Transaction> {
        let last = self.transaction.as_ref().filter(|last| last.phase != Phase::Open && last.id.producer == presented);
        last.filter(|last| self.holder == Holder::Kafka && last.reason != Some(AbortReason::Fenced))
    }

    fn fenced(&self) -> Error {
        Error::ProducerFenced { current: self.current.epoch.into() }
    }
}

impl Transactions {
    pub(super) fn answer_kafka(
        &mut self,
        name: &TransactionalId,
        call: KafkaCall,
        connection: Option<ClientConnection>,
        batch: &mut CallBatch,
    ) -> Result<Decision, Error> {
        match call {
            KafkaCall::End { producer, outcome, keeps_epoch, .. }
                if self.has_ended(name, producer, outcome, keeps_epoch)? => {}
            _ if self.is_ending(name) => return Ok(Reply::Busy.after(name)),
            KafkaCall::Init { owner, timeout, presented } => return self.init(name, owner, timeout, presented, batch),
            KafkaCall::Add { producer, partitions, group, credential } => {
                self.add(name, producer, &partitions, group, credential, batch)?;
                let request = connection.map(|it| LastRequest { connection: Some(it.number), not_after: batch.now });
                self.producers.change(name, |producer| producer.last_request = request.or(producer.last_request));
            }
            KafkaCall::Verify { producer, partitions } => {
                let has_all = |open: &&Transaction| partitions.iter().all(|of| open.partitions.contains_key(of));
                self.held_by(name, producer)?.open().filter(has_all).ok_or(TransactionError::NotOpen)?;
                self.change_transaction(name, |open| open.revocation_round = None);
            }
            KafkaCall::End { producer, outcome, keeps_epoch, revoked } => {
                match self.held_by(name, producer)?.open() {
                    Some(_) => {}
                    // The client does not know whether its transaction has started. Aborting an empty transaction
                    // raises its epoch.
                    None if outcome == Outcome::Abort && !keeps_epoch => {
                        self.add(name, producer, &[], None, None, batch)?
                    }
                    None => return Err(TransactionError::NotOpen.into()),
                }
                if keeps_epoch && let Some(revoke) = self.keep_epoch(name, revoked, connection)? {
                    return Ok(revoke.now());
                }
                self.decide(name, (outcome == Outcome::Abort).then_some(AbortReason::Requested), batch);
            }
        }

        let current = self.producers.get(name).ok_or(TransactionError::NotFound)?.current;
        Ok(Decision { reply: Reply::Producer(current), waits_for: self.is_ending(name).then(|| name.clone()) })
    }

    pub(super) fn describe_names(&self, only: Option<&TransactionalId>) -> Reply {
        Reply::Names(match only {
            Some(name) => Vec::from_iter(self.producers.get(name).and_then(|producer| producer.describe_name(name))),
            None => self.producers.iter().filter_map(|(name, producer)| producer.describe_name(name)).collect(),
        })
    }

    fn is_ending(&self, name: &TransactionalId) -> bool {
        self.producers.get(name).and_then(Producer::unfinished).is_some_and(|it| it.phase == Phase::Ending)
    }

    fn init(
        &mut self,
        name: &TransactionalId,
        owner: Option<Principal>,
        timeout: Duration,
        presented: Option<ProducerEpoch>,
        batch: &mut CallBatch,
    ) -> Result<Decision, Error> {
        let before = self.producers.get(name);
        match before.zip(presented) {
            None => {}
            Some((before, _)) if before.holder != Holder::Kafka => return Err(before.fenced()),
            Some((before, _)) if before.replaced == presented => return Ok(Reply::Producer(before.current).now()),
            Some((before, own)) if before.current == own || before.decided_as(own).is_some() => {}
            Some((before, _)) => return Err(before.fenced()),
        }

        self.check_room_for_name(name, owner.as_ref())?;
        if before.and_then(Producer::open).is_some() {
            self.decide(name, Some(presented.map_or(AbortReason::Fenced, |_| AbortReason::Requested)), batch);
            return Ok(Reply::Busy.after(name));
        }

        let mut current = self.new_producer();
        if let Some(mut before) = self.producers.take(name) {
            before.raise_epoch(current);
            current = before.current;
        }

        let updated_at = batch.wall;
        let holder = Holder::Kafka;
        let producer = Producer { holder, owner, timeout, updated_at, replaced: presented, ..Producer::new(current) };
        self.producers.insert(name, Box::new(producer));
        self.record(name, batch);
        Ok(Reply::Producer(current).now())
    }

    fn add(
        &mut self,
        name: &TransactionalId,
        presented: ProducerEpoch,
        partitions: &[PartitionRef],
        group: Option<GroupId>,
        credential: Option<Credential>,
        batch: &mut CallBatch,
    ) -> Result<(), Error> {
        let producer = self.held_by(name, presented)?;
        let open = producer.open();
        let new = partitions.iter().filter(|of| open.is_none_or(|open| !open.partitions.contains_key(of))).count();
        if open.map_or(0, |open| open.partitions.len()) + new > PARTITIONS_MAX {
            let detail = format!("a transaction has at most {PARTITIONS_MAX} partitions");
            return Err(Error::Invalid(vec![Violation { pointer: "/topics".to_owned(), code: "too-many", detail }]));
        }

        let owner = producer.owner.clone();
        let entries = new + usize::from(group.is_some());
        let bytes = open.map_or(ENTRY_BYTES, |_| 0) + entries * PARTITION_BYTES;
        self.producers.check_room(owner.as_ref(), bytes, false)?;

        let begins = open.is_none();
        if begins {
            self.open(name, producer.timeout, batch, |transaction| {
                transaction.owner = owner;
                // Do not remember the outcome: it would displace outcomes that HTTP clients ask for.
                transaction.id.is_single_request = true;
            });
        }
        self.change_transaction(name, |open| {
            open.add(partitions);
            open.groups.extend(group);
            open.credential = credential;
            open.revocation_round = None;
        });
        // The record lists all partitions, so it can be much larger than the request.
        if begins || new > 0 {
            self.record(name, batch);
        }
        Ok(())
    }

    /// Whether an `EndTxn` is a retry for a transaction that is already decided.
    ///
    /// # Errors
    /// The transaction was decided with the opposite outcome.
    fn has_ended(
        &self,
        name: &TransactionalId,
        presented: ProducerEpoch,
        outcome: Outcome,
        keeps_epoch: bool,
    ) -> Result<bool, TransactionError> {
        let last = self.producers.get(name).and_then(|producer| producer.decided_as(presented));
        match last.filter(|last| last.keeps_epoch == keeps_epoch) {
            Some(last) if last.outcome() != outcome => {
                Err(last.reason.map_or(TransactionError::Committed, TransactionError::Aborted))
            }
            last => Ok(last.is_some()),
        }
    }

    /// Prepares an `EndTxn` for a client that keeps its producer epoch across transactions. Each partition must first
    /// block the transaction's late writes and report where the transaction starts. Returns [`Reply::RevokeGuards`] to
    /// ask for these steps, or `None` once `revoked` confirms that they are done.
    fn keep_epoch(
        &mut self,
        name: &TransactionalId,
        revoked: Option<GuardsRevoked>,
        connection: Option<ClientConnection>,
    ) -> Result<Option<Reply>, TransactionError> {
        // Detect a delayed duplicate of an earlier `EndTxn`: it arrives on an older connection that has carried no
        // later request.
        if let Some((last, connection)) = self.producers.get(name).and_then(|it| it.last_request).zip(connection)
            && last.connection != Some(connection.number)
            && connection.accepted_at <= last.not_after
        {
            return Err(TransactionError::OldConnection);
        }

        self.seed = self.seed.wrapping_add(1);
        let fresh = self.seed;
        let mut revoke = None;
        self.change_transaction(name, |open| {
            let round = *open.revocation_round.get_or_insert(fresh);
            let Some(revoked) = revoked.filter(|revoked| revoked.round == round) else {
                revoke = Some(Reply::RevokeGuards { round, partitions: open.partitions.keys().cloned().collect() });
                return;
            };

            for (of, first_offset) in revoked.first_offsets {
                open.partitions.entry(of).and_modify(|written| written.first_offset = Some(first_offset));
            }
            open.partitions.retain(|_, written| written.first_offset.is_some());
            open.keeps_epoch = true;
        });
        Ok(revoke)
    }

    /// Returns a transactional id's producer, after checking the producer id and epoch that the client sent.
    ///
    /// # Errors
    /// [`TransactionError::NotFound`] if the transactional id has a different producer id; [`Error::ProducerFenced`].
    fn held_by(&self, name: &TransactionalId, presented: ProducerEpoch) -> Result<&Producer, Error> {
        match self.producers.get(name) {
            Some(producer) if producer.holder != Holder::Kafka => Err(producer.fenced()),
            Some(producer) if producer.current == presented => Ok(producer),
            Some(producer) if producer.current.id == presented.id => Err(producer.fenced()),
            _ => Err(TransactionError::NotFound.into()),
        }
    }
}
