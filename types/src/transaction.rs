//! The terms of transactions that logs, coordinators and clients share.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::id::PartitionIndex;
use crate::producer_id::{NAMED_IDS, ProducerSequence, TRANSACTIONAL_IDS};
use crate::time::Timestamp;

/// The lower bits of a transactional producer id are random. The ten bits above them name its coordinator.
const RANDOM_BITS: u32 = 50;

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Readers get all of its records.
    Commit,
    /// Readers get none.
    Abort,
}

/// A producer id with an epoch. In a log, this names a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ProducerEpoch {
    /// The producer id.
    pub id: i64,
    /// The epoch.
    pub epoch: i16,
}

impl ProducerEpoch {
    /// The first epoch of a new producer of this partition of `__transaction_state`, which is below 1,024.
    pub fn first(coordinator: PartitionIndex, random: u64) -> Self {
        let random = random.cast_signed() & ((1 << RANDOM_BITS) - 1);
        Self { id: TRANSACTIONAL_IDS | (i64::from(coordinator.get()) << RANDOM_BITS) | random, epoch: 0 }
    }

    /// The partition of `__transaction_state` that has given out the id; `None` for any other id.
    pub fn coordinator(self) -> Option<PartitionIndex> {
        let id = Some(self.id).filter(|id| (TRANSACTIONAL_IDS..NAMED_IDS).contains(id))?;
        u32::try_from((id - TRANSACTIONAL_IDS) >> RANDOM_BITS).ok().map(PartitionIndex::new)
    }

    /// The stamp of a batch whose first record has this sequence.
    pub const fn with_sequence(self, sequence: i32) -> ProducerSequence {
        ProducerSequence { id: self.id, epoch: self.epoch, sequence }
    }
}

impl From<ProducerSequence> for ProducerEpoch {
    fn from(producer: ProducerSequence) -> Self {
        Self { id: producer.id, epoch: producer.epoch }
    }
}

/// Names one transaction for clients. Its text has 32 hexadecimal digits: 16 of the producer id, 4 of the epoch, and 12
/// of the time. The highest bit of the epoch is `is_single_request`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TransactionId {
    /// When it has begun, by the clock of its coordinator.
    pub begun_at: Timestamp,
    /// The producer of its batches.
    pub producer: ProducerEpoch,
    /// Whether one request begins, writes and commits it. The outcome is then not remembered under this id, so the
    /// transactions of Kafka's clients have this flag too.
    pub is_single_request: bool,
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let epoch = self.producer.epoch | if self.is_single_request { i16::MIN } else { 0 };
        write!(f, "{:016x}{epoch:04x}{:012x}", self.producer.id, self.begun_at.millis())
    }
}

/// A text is not a [`TransactionId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the id of a transaction has 32 hexadecimal digits, as its begin has returned them")]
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

    /// Clients keep these texts, and logs these ids.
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
