//! The calls for Kafka's clients. Their open transactions are recorded, so they outlast a change of the coordinator.

use std::time::Duration;

use tidegate_types::{Offset, Outcome, ProducerEpoch, TransactionalId};

use super::{Decision, Step, Transactions};
use crate::error::{AbortReason, Error, TransactionError};
use crate::forward::PartitionRef;
use crate::security::principal::Principal;
use crate::transactions::calls::{KafkaCall, Reply};
use crate::transactions::state::{ENTRY_BYTES, Holder, PARTITION_BYTES, Phase, Producer};

impl Transactions {
    pub(super) fn answer_kafka(
        &mut self,
        name: &TransactionalId,
        call: KafkaCall,
        step: &mut Step,
    ) -> Result<Decision, Error> {
        let is_ending = |this: &Self| {
            this.producers.get(name).and_then(Producer::unfinished).is_some_and(|it| it.phase == Phase::Ending)
        };
        let is_open = self.producers.get(name).and_then(Producer::open).is_some();
        match call {
            KafkaCall::End { producer, outcome, first_offsets } => {
                self.end(name, producer, outcome, first_offsets, step)?;
            }
            _ if is_ending(self) => return Ok(Reply::Busy.after(name)),
            KafkaCall::Init { .. } if is_open => {
                self.decide(name, Some(AbortReason::Fenced), step);
                return Ok(Reply::Busy.after(name));
            }
            KafkaCall::Init { owner, timeout } => self.init(name, owner, timeout, step)?,
            KafkaCall::Add { producer, partitions } => self.add(name, producer, &partitions, step)?,
        }

        let current = self.producers.get(name).ok_or(TransactionError::NotFound)?.current;
        Ok(Decision { reply: Reply::Producer(current), waits_for: is_ending(self).then(|| name.clone()) })
    }

    fn init(
        &mut self,
        name: &TransactionalId,
        owner: Option<Principal>,
        timeout: Duration,
        step: &mut Step,
    ) -> Result<(), Error> {
        self.check_room_for_name(name, owner.as_ref())?;
        let mut current = self.new_producer();
        if let Some(mut before) = self.producers.take(name) {
            before.raise_epoch(current);
            current = before.current;
        }

        let updated_at = step.wall;
        let producer = Producer { holder: Holder::Kafka, owner, timeout, updated_at, ..Producer::new(current) };
        self.producers.insert(name, Box::new(producer));
        self.record(name, step);
        Ok(())
    }

    fn add(
        &mut self,
        name: &TransactionalId,
        presented: ProducerEpoch,
        partitions: &[PartitionRef],
        step: &mut Step,
    ) -> Result<(), Error> {
        let producer = self.held_by(name, presented)?;
        let owner = producer.owner.clone();
        let bytes = ENTRY_BYTES + partitions.len() * PARTITION_BYTES;
        self.producers.check_room(owner.as_ref(), bytes, producer.open().is_none())?;

        if producer.open().is_none() {
            self.open(name, producer.timeout, step, |transaction| transaction.owner = owner);
        }
        self.change_transaction(name, |open| open.add(partitions));
        self.record(name, step);
        Ok(())
    }

    fn end(
        &mut self,
        name: &TransactionalId,
        presented: ProducerEpoch,
        outcome: Outcome,
        first_offsets: Option<Vec<(PartitionRef, Offset)>>,
        step: &mut Step,
    ) -> Result<(), Error> {
        let producer = self.producers.get(name).filter(|producer| producer.holder == Holder::Kafka);
        match producer.and_then(|producer| producer.transaction.as_ref()) {
            Some(open) if open.phase == Phase::Open => _ = self.held_by(name, presented)?,
            // A repeated call.
            Some(last) if last.id.producer == presented && last.reason != Some(AbortReason::Fenced) => {
                let other = last.reason.map_or(TransactionError::Committed, TransactionError::Aborted);
                let result = if last.outcome() == outcome { Ok(()) } else { Err(other.into()) };
                // A later coordinator may have opened another transaction with this epoch.
                self.confirm(step);
                return result;
            }
            Some(last) if last.phase == Phase::Ending => {
                self.held_by(name, presented)?;
                return Err(TransactionError::Conflict.into());
            }
            // The client does not know whether its transaction has begun. An empty one raises its epoch.
            _ => self.add(name, presented, &[], step)?,
        }

        if let Some(first_offsets) = first_offsets {
            self.change_transaction(name, |open| {
                for (of, first_offset) in first_offsets {
                    open.partitions.entry(of).and_modify(|written| written.first_offset = Some(first_offset));
                }
                open.partitions.retain(|_, written| written.first_offset.is_some());
                open.keeps_epoch = true;
            });
        }
        self.decide(name, (outcome == Outcome::Abort).then_some(AbortReason::Requested), step);
        Ok(())
    }

    /// # Errors
    /// [`Error::ProducerFenced`] unless the name has this id and epoch.
    fn held_by(&self, name: &TransactionalId, presented: ProducerEpoch) -> Result<&Producer, Error> {
        match self.producers.get(name) {
            Some(producer) if producer.holder == Holder::Kafka && producer.current == presented => Ok(producer),
            other => Err(Error::ProducerFenced { current: other.map_or(0, |it| it.current.epoch.into()) }),
        }
    }
}
