//! Applies workers' acknowledgements and lease expiries, and finishes records.
//!
//! The result of an acknowledgement depends on the record's state:
//!
//! | the record is | ack | any other acknowledgement type |
//! |---|---|---|
//! | under this lease | `Ok` | `Ok` |
//! | past this lease, not leased again, not being dead-lettered | `Ok` | `LeaseOver` |
//! | under or past a later lease, or being dead-lettered | `LeaseLost` | `LeaseLost` |
//! | finished | `Finished` | `Finished` |
//! | acknowledged by an open transaction | `InTransaction` | `InTransaction` |
//!
//! Only `Ok` changes the state, so every acknowledgement is safe to retry.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::{Range, RangeBounds};

use serde::{Deserialize, Serialize};
use tidegate_types::{Offset, Timestamp};

use super::event::Event;
use super::queue::{ENDS_MAX, Queue, shortened};
use super::terms::{Address, DeadReason, End, Loss, Position, SourceId, SourceIndex, Stage};
use crate::error::QueueError;

/// Identifies one delivery of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub address: Address,
    /// The lease number, which a queue never reuses.
    pub lease: u64,
}

/// What to do with a delivered record. When a record returns to the queue, later leased records with the same key
/// return too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AckType {
    /// The record was processed successfully.
    Ack,
    /// Processing failed.
    Nack {
        /// The delay before the next delivery, instead of the queue's backoff.
        delay_ms: Option<u64>,
    },
    /// Dead-letter the record immediately.
    Reject,
    /// Restart the lease timeout.
    Extend {
        /// The new length of the lease; `None` keeps the current length.
        lease_ms: Option<u32>,
    },
    /// Return the record to the queue without counting a failure.
    Release,
    /// The node leased the record but could not send it to the worker, so the record returns to the queue. As an
    /// exception, the record stays leased if the response to a retry of the same receive request may have delivered it
    /// to the worker.
    Unsent,
    /// Return the record to the queue after a delay, without counting a failure.
    Postpone {
        /// The delay before the next delivery.
        delay_ms: u32,
    },
    /// The node that tried to read the record found that compaction had removed it.
    Compacted,
    /// The node that tried to read the record found that it had been deleted.
    Lost,
}

/// The result of an acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The acknowledgement was applied.
    Ok,
    /// The worker's lease on the record has ended.
    LeaseOver,
    /// The record has been leased again, or is being dead-lettered.
    LeaseLost,
    /// The queue is done with the record, for example because it was acknowledged or dead-lettered.
    Finished,
    /// An earlier record with the same key is unfinished.
    OutOfOrder,
    /// The record is locked by an open transaction that acknowledges it.
    InTransaction,
    /// The receipt, which identifies the delivery, is damaged or belongs to another queue.
    InvalidReceipt,
}

impl Outcome {
    /// The outcome's name in API responses.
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

    /// The error that corresponds to this outcome; `None` for [`Outcome::Ok`].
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
    pub address: Address,
    /// Identifies the dead letter, even across a failover. Its partition and offset are not enough, because a record
    /// can be dead-lettered again after a seek.
    pub serial: u64,
    pub reason: DeadReason,
    /// The number of failed deliveries.
    pub failures: u32,
    /// The last error that a worker reported.
    pub error: Option<Box<str>>,
}

impl Queue {
    /// Applies an acknowledgement. `error` is the worker's reason for a failure. Records with the same key must be
    /// settled in order.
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
                self.emit(Event::Failed { address, at: self.now.wall, is_timeout: false, error: error.map(shortened) });
                self.retry(address, delay_ms);
            }
            AckType::Reject => {
                self.emit(Event::Failed { address, at: self.now.wall, is_timeout: false, error: error.map(shortened) });
                self.take_back(address, Stage::DeadLettering { reason: DeadReason::Rejected });
            }
            AckType::Extend { lease_ms } => {
                self.emit(Event::Moved { address, stage: Stage::Leased { length_ms: lease_ms.unwrap_or(length_ms) } });
            }
            // A later record of a key has to wait for the first one anyway.
            AckType::Postpone { delay_ms } if self.is_next(address) => {
                self.emit(Event::Postponed { address, at: self.now.wall, error: error.map(shortened) });
                self.delay(address, delay_ms.into(), false);
            }
            AckType::Unsent if self.is_shared(receipt.lease) => return Outcome::LeaseLost,
            AckType::Release | AckType::Unsent | AckType::Postpone { .. } => self.take_back(address, Stage::Ready),
            AckType::Compacted => self.finish(address, End::Compacted),
            AckType::Lost => self.finish(address, End::Lost),
        }
        Outcome::Ok
    }

    /// Acknowledges records in a producer's transaction, either all or none. Until [`Queue::unlock`], their leases do
    /// not expire and other acknowledgements cannot change them. The call is safe to retry.
    ///
    /// # Errors
    /// The outcome of the first receipt whose lease is no longer valid, or that is out of order for its key.
    pub fn lock(&mut self, receipts: &[Receipt], producer_id: i64) -> Result<(), Outcome> {
        let mut chosen = BTreeSet::new();
        let is_own = |address: &Address| self.state.locks.get(address) == Some(&producer_id);
        for receipt in receipts {
            match self.lease_length(*receipt) {
                Err(Outcome::InTransaction) if is_own(&receipt.address) => continue,
                other => other?,
            };

            let in_flight = &self.state.in_flight[&receipt.address];
            let held = self.state.fifos.held(in_flight.fifo, Position::FRONT).map(|held| held.address);
            let mut earlier = held.take_while(|address| in_flight.fifo.is_key() && *address != receipt.address);
            if !earlier.all(|address| chosen.contains(&address) || is_own(&address)) {
                return Err(Outcome::OutOfOrder);
            }
            chosen.insert(receipt.address);
        }

        chosen.into_iter().for_each(|address| self.emit(Event::Locked { address, producer_id: Some(producer_id) }));
        Ok(())
    }

    /// Ends a producer's transaction. A commit finishes the records that it acknowledged; after an abort, they stay
    /// leased to their workers.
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

    /// The length of a receipt's lease, if the record is still under that lease and not locked by a transaction.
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

    /// Ends expired leases, which counts as a failed delivery. If several records with the same key were leased in
    /// order, only the first is charged with the failure.
    pub fn end_leases(&mut self) {
        for _ in 0..ENDS_MAX {
            let Some(deadline) = self.deadlines.first().filter(|first| first.at <= self.now.instant) else { return };
            let address = deadline.address;
            if self.is_next(address) {
                self.emit(Event::Failed { address, at: self.now.wall, is_timeout: true, error: None });
                self.retry(address, None);
            } else {
                self.take_back(address, Stage::Ready);
            }
        }
    }

    /// The records waiting to be copied to the dead-letter topic, within a range of the serial numbers that identify
    /// them. Call [`Queue::finish_dead_letter`] after copying each, because until that call the record can block later
    /// records with the same key.
    ///
    /// Store the queue's pending events before copying. If the events were lost in a crash, another record could get
    /// the same serial number.
    pub fn dead_letters(&self, serials: impl RangeBounds<u64>) -> impl Iterator<Item = DeadLetter> {
        self.state.dead_lettering.range(serials).filter_map(|(&serial, &address)| {
            let in_flight = &self.state.in_flight[&address];
            let Stage::DeadLettering { reason } = in_flight.stage else { return None };
            Some(DeadLetter { address, serial, reason, failures: in_flight.failures, error: in_flight.error.clone() })
        })
    }

    /// Finishes a record that is being dead-lettered, once its copy is acknowledged or the original is found to be
    /// gone. The call is safe to retry.
    pub fn finish_dead_letter(&mut self, serial: u64, end: End) {
        if let Some(&address) = self.state.dead_lettering.get(&serial) {
            self.finish(address, end);
        }
    }

    /// The ranges of lost records that have not been reported in the dead-letter topic yet.
    pub fn losses(&self) -> impl Iterator<Item = (SourceIndex, SourceId, &Loss)> {
        let sources = self.state.sources().zip(&self.state.sources);
        sources.map(|((index, id), source)| (index, id, &source.loss)).filter(|(.., loss)| !loss.numbers.is_empty())
    }

    /// Notes that a report of lost records has been written to the dead-letter topic. Records lost since then remain
    /// unreported. The call is safe to retry.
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

    /// Whether all earlier records with this record's key are finished.
    fn is_next(&self, address: Address) -> bool {
        let fifo = self.state.in_flight[&address].fifo;
        let first = || self.state.fifos.held(fifo, Position::FRONT).next();
        !fifo.is_key() || first().is_some_and(|first| first.address == address)
    }

    /// Schedules a failed record for redelivery, or dead-letters it if it has failed `max_deliveries` times.
    fn retry(&mut self, address: Address, delay_ms: Option<u64>) {
        let in_flight = &self.state.in_flight[&address];
        if self.rules.max_deliveries.is_some_and(|most| in_flight.failures >= most) {
            return self.take_back(address, Stage::DeadLettering { reason: DeadReason::Failures });
        }

        let mut chance = DefaultHasher::new();
        (self.seed, in_flight.serial, in_flight.failures).hash(&mut chance);
        let backoff_ms = self.rules.backoff.delay_ms(in_flight.failures, chance.finish());
        self.delay(address, delay_ms.unwrap_or(backoff_ms), delay_ms.is_none());
    }

    fn delay(&mut self, address: Address, delay_ms: u64, is_backoff: bool) {
        let due = Timestamp::from_millis(self.now.wall.millis().saturating_add_unsigned(delay_ms));
        self.take_back(address, if delay_ms == 0 { Stage::Ready } else { Stage::Delayed { due, is_backoff } });

        // A record that was deleted during its lease would block its key until the end of the delay.
        if delay_ms > 0 && address.offset < self.state.sources[address.source.place()].start {
            self.finish(address, End::Lost);
        }
    }

    /// Ends a record's lease and moves the record to `stage`. If the record is ordered by key, later leased records
    /// with the same key return to the queue too.
    fn take_back(&mut self, address: Address, stage: Stage) {
        let in_flight = &self.state.in_flight[&address];
        if in_flight.fifo.is_key() {
            let later =
                self.state.fifos.held(in_flight.fifo, in_flight.position()).skip(1).take_while(|held| !held.is_ready);
            for held in Vec::from_iter(later) {
                self.emit(Event::Moved { address: held.address, stage: Stage::Ready });
            }
        }
        self.emit(Event::Moved { address, stage });
    }
}
