//! What a worker's answer does, and how a record ends.
//!
//! | the record is | ack | each other verdict |
//! |---|---|---|
//! | under this lease | `Ok` | `Ok` |
//! | past this lease, not leased again, not dying | `Ok` | `LeaseOver` |
//! | under or past a later lease, or dying | `LeaseLost` | `LeaseLost` |
//! | finished | `Finished` | `Finished` |
//! | acknowledged by an open transaction | `InTransaction` | `InTransaction` |
//!
//! Only `Ok` changes something, so each verdict can be repeated.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::{Range, RangeBounds};

use serde::{Deserialize, Serialize};
use tidegate_types::{Offset, Timestamp};

use super::event::Event;
use super::queue::{ENDS_MAX, Queue, shortened};
use super::terms::{Address, DeadReason, End, Loss, SourceId, SourceIndex, Stage};
use crate::error::QueueError;

/// Names one delivery of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The record.
    pub address: Address,
    /// The number of the lease. A queue never uses one again.
    pub lease: u64,
}

/// What becomes of a delivered record. A record that goes back takes the later records of its key with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AckType {
    /// It is done.
    Ack,
    /// It has failed.
    Nack {
        /// Replaces the backoff.
        delay_ms: Option<u64>,
    },
    /// It becomes a dead letter at once.
    Reject,
    /// Its lease runs from now on.
    Extend {
        /// Replaces the length of the lease.
        lease_ms: Option<u32>,
    },
    /// It goes back without a failure.
    Release,
    /// A node has not passed it on. It is released, unless the repetition of the request may have got it too.
    Unsent,
    /// It goes back without a failure, and waits.
    Postpone {
        /// The time to wait.
        delay_ms: u32,
    },
    /// The node that reads it has found it removed by compaction.
    Compacted,
    /// That node has found it deleted.
    Lost,
}

/// The result of a verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It has taken effect.
    Ok,
    /// The lease has ended.
    LeaseOver,
    /// Another worker has got the record, or it becomes a dead letter.
    LeaseLost,
    /// The record has ended.
    Finished,
    /// An earlier record of its key is still open.
    OutOfOrder,
    /// An open transaction acknowledges the record.
    InTransaction,
    /// The receipt is damaged, or belongs to another queue.
    InvalidReceipt,
}

impl Outcome {
    /// The name that clients see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::LeaseOver => "lease-over",
            Self::LeaseLost => "lease-lost",
            Self::Finished => "finished",
            Self::OutOfOrder => "out-of-order",
            Self::InTransaction => "in-transaction",
            Self::InvalidReceipt => "invalid-receipt",
        }
    }

    /// The error of a call that needs the outcome [`Outcome::Ok`].
    pub const fn error(self) -> Option<QueueError> {
        match self {
            Self::Ok => None,
            Self::LeaseOver => Some(QueueError::LeaseOver),
            Self::LeaseLost => Some(QueueError::LeaseLost),
            Self::Finished => Some(QueueError::Finished),
            Self::OutOfOrder => Some(QueueError::OutOfOrder),
            Self::InTransaction => Some(QueueError::InTransaction),
            Self::InvalidReceipt => Some(QueueError::InvalidReceipt),
        }
    }
}

/// A record that has to be copied to the dead-letter topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter {
    /// The record.
    pub address: Address,
    /// Identifies the copy, also after a failover. The address does not: after a seek, a record can die again.
    pub serial: u64,
    /// Why it dies.
    pub reason: DeadReason,
    /// How often it has failed.
    pub failures: u32,
    /// What a worker has said last.
    pub error: Option<Box<str>>,
}

impl Queue {
    /// Takes a verdict. `error` is the reason of a failure. The records of a key are settled in their order.
    pub fn settle(&mut self, receipt: Receipt, ack_type: AckType, error: Option<&str>) -> Outcome {
        let address = receipt.address;
        let length_ms = match self.lease_length(receipt) {
            Ok(length_ms) => length_ms,
            Err(Outcome::LeaseOver) if ack_type == AckType::Ack => 0,
            Err(outcome) => return outcome,
        };
        if matches!(ack_type, AckType::Ack | AckType::Nack { .. } | AckType::Reject) && !self.is_next(address) {
            return Outcome::OutOfOrder;
        }

        match ack_type {
            AckType::Ack => self.finish(address, End::Acknowledged),
            AckType::Nack { delay_ms } => {
                self.emit(Event::Failed { address, is_timeout: false, error: error.map(shortened) });
                self.retry(address, delay_ms);
            }
            AckType::Reject => {
                self.emit(Event::Failed { address, is_timeout: false, error: error.map(shortened) });
                self.take_back(address, Stage::DeadLettering { reason: DeadReason::Rejected });
            }
            AckType::Extend { lease_ms } => {
                self.emit(Event::Moved { address, stage: Stage::Leased { length_ms: lease_ms.unwrap_or(length_ms) } });
            }
            // A later record of a key has to wait for the first one anyway.
            AckType::Postpone { delay_ms } if self.is_next(address) => self.delay(address, delay_ms.into()),
            AckType::Unsent if self.is_shared(receipt.lease) => return Outcome::LeaseLost,
            AckType::Release | AckType::Unsent | AckType::Postpone { .. } => self.take_back(address, Stage::Ready),
            AckType::Compacted => self.finish(address, End::Compacted),
            AckType::Lost => self.finish(address, End::Lost),
        }
        Outcome::Ok
    }

    /// Acknowledges records in the transaction of a producer: all of them, or none. Until [`Queue::unlock`], their
    /// leases do not end, and no verdict changes them. The call can be repeated.
    ///
    /// # Errors
    /// Why the first such receipt is not under its lease, or not in its turn.
    pub fn lock(&mut self, receipts: &[Receipt], producer_id: i64) -> Result<(), Outcome> {
        let mut chosen = BTreeSet::new();
        let is_own = |address: &Address| self.state.locks.get(address) == Some(&producer_id);
        for receipt in receipts {
            match self.lease_length(*receipt) {
                Err(Outcome::InTransaction) if is_own(&receipt.address) => continue,
                other => other?,
            };

            let in_flight = &self.state.in_flight[&receipt.address];
            let held = self.state.fifos.held(in_flight.fifo, 0).map(|held| held.address);
            let mut earlier = held.take_while(|address| in_flight.fifo.is_key() && *address != receipt.address);
            if !earlier.all(|address| chosen.contains(&address) || is_own(&address)) {
                return Err(Outcome::OutOfOrder);
            }
            chosen.insert(receipt.address);
        }

        chosen.into_iter().for_each(|address| self.emit(Event::Locked { address, producer_id: Some(producer_id) }));
        Ok(())
    }

    /// Ends the transaction of a producer. After an abort, its records are under their leases again.
    pub fn unlock(&mut self, producer_id: i64, is_committed: bool) {
        let locked = self.state.locks.iter().filter(|(_, id)| **id == producer_id);
        for address in Vec::from_iter(locked.map(|(address, _)| *address)) {
            if is_committed {
                self.finish(address, End::Acknowledged);
            } else {
                self.emit(Event::Locked { address, producer_id: None });
            }
        }
    }

    /// The length of a receipt's lease, if its record is under that lease and free for a verdict.
    fn lease_length(&self, Receipt { address, lease }: Receipt) -> Result<u32, Outcome> {
        let in_flight = self.state.in_flight.get(&address).ok_or(Outcome::Finished)?;
        match in_flight.stage {
            _ if in_flight.lease != Some(lease) => Err(Outcome::LeaseLost),
            Stage::DeadLettering { .. } => Err(Outcome::LeaseLost),
            Stage::Ready | Stage::Delayed { .. } => Err(Outcome::LeaseOver),
            Stage::Leased { .. } if self.state.locks.contains_key(&address) => Err(Outcome::InTransaction),
            Stage::Leased { length_ms } => Ok(length_ms),
        }
    }

    /// Ends leases that have run out. Only the first record of a key gets a failure.
    pub fn end_leases(&mut self) {
        for _ in 0..ENDS_MAX {
            let Some(deadline) = self.deadlines.first().filter(|first| first.at <= self.now.instant) else { return };
            let address = deadline.address;
            if self.is_next(address) {
                self.emit(Event::Failed { address, is_timeout: true, error: None });
                self.retry(address, None);
            } else {
                self.take_back(address, Stage::Ready);
            }
        }
    }

    /// The records that wait for their copies. Each blocks its key until [`Queue::finish_dead_letter`], unless its
    /// header is invalid.
    /// A copy may begin only when the events so far are stored: otherwise another record can get its serial.
    pub fn dead_letters(&self, serials: impl RangeBounds<u64>) -> impl Iterator<Item = DeadLetter> {
        self.state.dead_lettering.range(serials).filter_map(|(&serial, &address)| {
            let in_flight = &self.state.in_flight[&address];
            let Stage::DeadLettering { reason } = in_flight.stage else { return None };
            Some(DeadLetter { address, serial, reason, failures: in_flight.failures, error: in_flight.error.clone() })
        })
    }

    /// Ends a dying record: its copy is acknowledged, or its log no longer has it. The call can be repeated.
    pub fn finish_dead_letter(&mut self, serial: u64, end: End) {
        if let Some(&address) = self.state.dead_lettering.get(&serial) {
            self.finish(address, end);
        }
    }

    /// The losses that need a dead letter.
    pub fn losses(&self) -> impl Iterator<Item = (SourceIndex, SourceId, &Loss)> {
        let sources = self.state.sources().zip(&self.state.sources);
        sources.map(|((index, id), source)| (index, id, &source.loss)).filter(|(.., loss)| !loss.numbers.is_empty())
    }

    /// Notes that a dead letter has reported a loss. More may have been lost meanwhile. The call can be repeated.
    pub fn loss_reported(&mut self, source: SourceIndex, reported: &Loss) {
        let Some(Loss { offsets, numbers }) = self.state.sources.get(source.place()).map(|it| it.loss.clone()) else {
            return;
        };
        if numbers.start < reported.numbers.end {
            let numbers = reported.numbers.end.min(numbers.end)..numbers.end;
            self.emit(Event::Unreported { source, loss: Loss { offsets, numbers } });
        }
    }

    pub(super) fn finish(&mut self, address: Address, end: End) {
        self.emit(Event::Finished { address, end });
        if end == End::Lost {
            self.note_loss(address.source, address.offset..address.offset.next(), 1);
        }
    }

    pub(super) fn note_loss(&mut self, source: SourceIndex, offsets: Range<Offset>, count: u64) {
        if count == 0 {
            return;
        }
        let earlier = &self.state.sources[source.place()].loss;
        let numbers = earlier.numbers.start..earlier.numbers.end.saturating_add(count);
        let both = offsets.start.min(earlier.offsets.start)..offsets.end.max(earlier.offsets.end);
        let offsets = if earlier.numbers.is_empty() { offsets } else { both };
        self.emit(Event::Unreported { source, loss: Loss { offsets, numbers } });
    }

    /// Whether no earlier record of its key is open.
    fn is_next(&self, address: Address) -> bool {
        let fifo = self.state.in_flight[&address].fifo;
        !fifo.is_key() || self.state.fifos.held(fifo, 0).next().is_some_and(|first| first.address == address)
    }

    /// Decides what follows a failure.
    fn retry(&mut self, address: Address, delay_ms: Option<u64>) {
        let in_flight = &self.state.in_flight[&address];
        if self.rules.max_deliveries.is_some_and(|most| in_flight.failures >= most) {
            return self.take_back(address, Stage::DeadLettering { reason: DeadReason::Failures });
        }

        let mut chance = DefaultHasher::new();
        (self.seed, in_flight.serial, in_flight.failures).hash(&mut chance);
        let delay_ms = delay_ms.unwrap_or_else(|| self.rules.backoff.delay_ms(in_flight.failures, chance.finish()));
        self.delay(address, delay_ms);
    }

    fn delay(&mut self, address: Address, delay_ms: u64) {
        let due = Timestamp::from_millis(self.now.wall.millis().saturating_add_unsigned(delay_ms));
        self.take_back(address, if delay_ms == 0 { Stage::Ready } else { Stage::Delayed { due } });
    }

    /// Ends the lease of a record, and those of the later records of its key.
    fn take_back(&mut self, address: Address, stage: Stage) {
        let in_flight = &self.state.in_flight[&address];
        if in_flight.fifo.is_key() {
            let later = self.state.fifos.held(in_flight.fifo, in_flight.serial + 1).take_while(|held| !held.is_ready);
            for held in Vec::from_iter(later) {
                self.emit(Event::Moved { address: held.address, stage: Stage::Ready });
            }
        }
        self.emit(Event::Moved { address, stage });
    }
}
