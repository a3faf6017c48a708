//! The transaction ids and outcomes that logs, coordinators and clients share.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::id::PartitionIndex;
use crate::producer_id::{NAMED_IDS, ProducerSequence, TRANSACTIONAL_IDS};
use crate::time::Timestamp;

/// The number of random low bits in a transactional producer id. The ten bits above them identify its coordinator.
const RANDOM_BITS: u32 = 50;

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Read-committed readers receive all of the transaction's records.
    Commit,
    /// Read-committed readers receive none of the transaction's records.
    Abort,
}

/// A producer id and epoch. Together they identify a transaction's batches in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ProducerEpoch {
    /// The producer id.
    pub id: i64,
    /// The producer epoch. A higher epoch fences lower ones.
    pub epoch: i16,
}

impl ProducerEpoch {
    /// Creates a new transactional producer id, with its first epoch. The id combines bits of `random` with
    /// `coordinator`, the number of the `__transaction_state` partition that manages it, which must be below 1,024.
    pub fn first(coordinator: PartitionIndex, random: u64) -> Self {
        let random = random.cast_signed() & ((1 << RANDOM_BITS) - 1);
        Self { id: TRANSACTIONAL_IDS | (i64::from(coordinator.get()) << RANDOM_BITS) | random, epoch: 0 }
    }

    /// Returns the `__transaction_state` partition whose coordinator assigned this producer id; `None` if the id is not
    /// transactional.
    pub fn coordinator(self) -> Option<PartitionIndex> {
        let id = Some(self.id).filter(|id| (TRANSACTIONAL_IDS..NAMED_IDS).contains(id))?;
        u32::try_from((id - TRANSACTIONAL_IDS) >> RANDOM_BITS).ok().map(PartitionIndex::new)
    }

    /// The producer id, epoch and sequence for a batch whose first record has `sequence`.
    pub const fn with_sequence(self, sequence: i32) -> ProducerSequence {
        ProducerSequence { id: self.id, epoch: self.epoch, sequence }
    }
}

impl From<ProducerSequence> for ProducerEpoch {
    fn from(producer: ProducerSequence) -> Self {
        Self { id: producer.id, epoch: producer.epoch }
    }
}

/// The id by which clients refer to one transaction. It is written as 32 hexadecimal digits: 16 for the producer id, 4
/// for the producer epoch, and 12 for the start time. The epoch's highest bit stores the `is_single_request` flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TransactionId {
    /// When the transaction started, by its coordinator's clock.
    pub begun_at: Timestamp,
    /// The producer id and epoch in the transaction's batches.
    pub producer: ProducerEpoch,
    /// Set if the transaction's outcome is not stored under this id. This applies to transactions that a single request
    /// starts, writes and commits, and also to the transactions of Kafka's clients.
    pub is_single_request: bool,
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let epoch = self.producer.epoch | if self.is_single_request { i16::MIN } else { 0 };
        write!(f, "{:016x}{epoch:04x}{:012x}", self.producer.id, self.begun_at.millis())
    }
}

/// The error for a string that cannot be parsed as a [`TransactionId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a transaction id must be the 32 hexadecimal digits that were returned when the transaction started")]
pub struct InvalidTransactionId;

impl FromStr for TransactionId {
    type Err = InvalidTransactionId;

    fn from_str(text: &str) -> Result<Self, InvalidTransactionId> {
        let parse = || {
            let id = i64::from_str_radix(text.get(..16)?, 16).ok()?;
            let epoch = u16::from_str_radix(text.get(16..20)?, 16).ok()?.cast_signed();
            let millis = i64::from_str_radix(text.get(20..32)?, 16).ok()?;
            let producer = ProducerEpoch { id, epoch: epoch & i16::MAX };
            Some(Self { begun_at: Timestamp::from_millis(millis), producer, is_single_request: epoch < 0 })
        };
        parse().filter(|id| id.to_string() == text).ok_or(InvalidTransactionId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The formats must stay stable, because clients store the strings and logs store the ids.
    #[test]
    fn ids_keep_their_form() {
        let producer = ProducerEpoch { epoch: 7, ..ProducerEpoch::first(PartitionIndex::new(49), u64::MAX) };
        let id = TransactionId { begun_at: Timestamp::from_millis(0x1a2b), producer, is_single_request: true };
        let text = "10c7ffffffffffff8007000000001a2b";

        assert_eq!(id.to_string(), text);
        assert_eq!(text.parse(), Ok(id));
        assert_eq!(producer.coordinator(), Some(PartitionIndex::new(49)));
        assert_eq!(ProducerEpoch { id: 5, epoch: 0 }.coordinator(), None);
        for wrong in ["", &text[1..], &format!("{text}0"), &text.replace("8007", "-007"), &text.replace("f8", "é")] {
            assert_eq!(wrong.parse::<TransactionId>(), Err(InvalidTransactionId), "{wrong}");
        }
    }
}
