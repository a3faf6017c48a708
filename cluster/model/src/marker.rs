//! The markers that end a transaction in a partition.

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, Outcome, ProducerEpoch};

/// Tells a partition to commit or abort a transaction. A marker identifies exactly one transaction, so a delayed
/// duplicate cannot end a later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Marker {
    /// The producer of the transaction's batches.
    pub producer: ProducerEpoch,
    /// The offset of the transaction's first batch in the partition. It is set if the producer uses one epoch for
    /// several transactions, to identify which of them the marker ends. If it is `None`, the marker raises the producer
    /// epoch, which fences the transaction's late batches.
    pub first_offset: Option<Offset>,
    pub outcome: Outcome,
    /// The leader epoch of the coordinator.
    pub coordinator_epoch: LeaderEpoch,
}

impl Marker {
    /// Whether the marker ends the transaction that `producer` has begun at `first_offset`.
    pub fn ends(&self, producer: ProducerEpoch, first_offset: Offset) -> bool {
        self.producer == producer && self.first_offset.is_none_or(|meant| meant == first_offset)
    }

    /// Whether the marker can safely be lost, which is true only for an abort that raises the producer epoch. A
    /// partition that misses such a marker asks the coordinator later, and aborts the transaction itself.
    pub fn may_be_lost(&self) -> bool {
        self.outcome == Outcome::Abort && self.first_offset.is_none()
    }

    /// The producer id and epoch to write in the header of the marker's batch.
    pub fn written_as(&self) -> ProducerEpoch {
        let raise = i16::from(self.first_offset.is_none());
        ProducerEpoch { epoch: self.producer.epoch.saturating_add(raise), ..self.producer }
    }
}

/// The result of a [`Marker`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkerReceipt {
    /// Whether the marker ended an open transaction and was written to the log. False for a duplicate.
    pub has_ended: bool,
    /// Whether `read_committed` consumers can see the transaction: the last stable offset has reached the offset that
    /// the marker's sender asked for.
    pub is_visible: bool,
}
