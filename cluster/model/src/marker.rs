//! The markers that end a transaction in a partition.

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, Outcome, ProducerEpoch};

/// Tells a partition to end a transaction. It names exactly one, so a late copy ends no other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Marker {
    /// The producer of the transaction's batches.
    pub producer: ProducerEpoch,
    /// The offset of the transaction's first batch, if the producer may use its epoch again. Otherwise the marker is
    /// written with the next epoch, so that the partition refuses late batches.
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

    /// Whether a partition that misses the marker ends the transaction in the same way, by asking its coordinator.
    pub fn may_be_lost(&self) -> bool {
        self.outcome == Outcome::Abort && self.first_offset.is_none()
    }

    /// The producer in the header of the marker's batch.
    pub fn written_as(&self) -> ProducerEpoch {
        let raise = i16::from(self.first_offset.is_none());
        ProducerEpoch { epoch: self.producer.epoch.saturating_add(raise), ..self.producer }
    }
}

/// The result of a [`Marker`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkerReceipt {
    /// Whether this copy of the marker was written.
    pub has_ended: bool,
    /// Whether the last stable offset has reached the offset that the sender has named.
    pub is_visible: bool,
}
