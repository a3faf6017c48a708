//! The producer id, epoch and sequence in a batch header, with which the node recognises retries.
//!
//! ```text
//!   producer id   below 2^53   assigned: a number from the controller's blocks, and 20 bits of a keyed hash of it
//!                 2^60 | …     of transactions: 10 bits name the coordinator, and 50 are random
//!                 2^61 | …     of a producer name that has no assigned id: 61 bits of a keyed hash of the name
//!                 2^62 | …     of an Idempotency-Key: 62 bits of a keyed hash of the key
//!                 negative     none
//!   sequence      counts records, 0 … 2^31-1, then 0 again; with an Idempotency-Key: 31 bits of a hash of the body
//! ```

use serde::{Deserialize, Serialize};

/// The bit that marks producer ids assigned by a transaction coordinator.
pub const TRANSACTIONAL_IDS: i64 = 1 << 60;
/// The bit that is set in a producer id if the id is a hash of a producer name chosen by the client.
pub const NAMED_IDS: i64 = 1 << 61;
/// The bit that is set in a producer id if the id is a hash of an `Idempotency-Key`. Each such id belongs to one
/// request, or to one separately written part of a streamed request.
pub const IDEMPOTENCY_KEY_IDS: i64 = 1 << 62;
/// The number of low bits in a cluster-assigned producer id that serve as a signature. They hold a hash of the id's
/// serial number, keyed with the cluster's secret. This keeps clients from guessing each other's ids, and reveals ids
/// that another cluster assigned.
pub const CHECK_BITS: u32 = 20;
/// The number of producer ids that the cluster can assign. All are below 2⁵³, so that JSON numbers represent them
/// exactly.
pub const NUMBERS_MAX: i64 = (1 << (53 - CHECK_BITS)) - 1;

/// Extracts the serial number from a producer id that the controller assigned.
///
/// Serial numbers start at 1, so a result of 0 or less means that the controller did not assign the id. A positive
/// result does not prove that it did.
pub const fn number_of(id: i64) -> i64 {
    id >> CHECK_BITS
}

/// The largest producer epoch that a batch header can hold. After it, a producer needs a new id.
pub const EPOCH_MAX: i16 = i16::MAX;
/// The first epoch that the cluster assigns to a producer that identifies itself by name.
///
/// Such a producer may also choose its epochs itself. Epochs that it chooses must be below this value, so that they
/// never collide with epochs that the cluster assigns.
pub const FIRST_ASSIGNED_EPOCH: i64 = 1 << 15;

/// Converts the 64-bit epoch of a named producer to the 16-bit epoch in batch headers. The result wraps around every
/// 32,768 epochs, at which point the producer gets a new producer id.
pub const fn epoch_in_batch(epoch: i64) -> i16 {
    (epoch & (FIRST_ASSIGNED_EPOCH - 1)) as i16
}

/// A producer id, classified by its origin. Batches and files store only the number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ProducerId {
    /// An id assigned by the controller or a transaction coordinator, or by another cluster if the batch was copied
    /// from there.
    Assigned(i64),
    /// An id that is a hash of the producer name that the client chose.
    Named(i64),
    /// An id that is a hash of a request's `Idempotency-Key` header.
    IdempotencyKey(i64),
}

impl ProducerId {
    /// The kind of the producer id in a batch or file; `None` if it is negative, which means that there is no producer.
    pub const fn from_i64(id: i64) -> Option<Self> {
        match id {
            ..0 => None,
            0..NAMED_IDS => Some(Self::Assigned(id)),
            NAMED_IDS..IDEMPOTENCY_KEY_IDS => Some(Self::Named(id)),
            IDEMPOTENCY_KEY_IDS.. => Some(Self::IdempotencyKey(id)),
        }
    }

    /// Whether the id is derived from an `Idempotency-Key`. Otherwise the producer uses sequence numbers.
    pub const fn is_idempotency_key(self) -> bool {
        matches!(self, Self::IdempotencyKey(_))
    }
}

/// A producer with its epoch, and the sequence of a batch's first record. No field is negative.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProducerSequence {
    /// The producer id.
    pub id: i64,
    /// The producer's epoch.
    pub epoch: i16,
    /// The sequence of the first record.
    pub sequence: i32,
}

impl ProducerSequence {
    /// Whether the id is derived from an `Idempotency-Key`. Otherwise the producer uses sequence numbers.
    pub const fn is_idempotency_key(self) -> bool {
        matches!(ProducerId::from_i64(self.id), Some(id) if id.is_idempotency_key())
    }

    /// The same producer id and epoch, with the sequence advanced by `records`.
    #[must_use]
    pub fn advanced_by(self, records: u32) -> Self {
        Self { sequence: sequence_after(self.sequence, records), ..self }
    }
}

/// Adds `records` to a producer's sequence number, wrapping from 2³¹−1 to 0.
pub fn sequence_after(sequence: i32, records: u32) -> i32 {
    let sum = sequence.unsigned_abs().wrapping_add(records) & i32::MAX.unsigned_abs();
    sum.cast_signed()
}

/// Returns how far the producer sequence number `sequence` is behind `last`, or `None` if it is ahead. Because sequence
/// numbers wrap around, a distance of 2³⁰ or more counts as ahead.
pub fn sequences_behind(sequence: i32, last: i32) -> Option<u32> {
    let behind = last.wrapping_sub(sequence).cast_unsigned() & i32::MAX.unsigned_abs();
    (behind < 1 << 30).then_some(behind)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sequences wrap around after 2^31 - 1, and their order holds across the wrap.
    #[test]
    fn sequences_wrap_around() {
        for (sequence, records, after) in
            [(0, 0, 0), (0, 5, 5), (i32::MAX, 1, 0), (i32::MAX - 1, 3, 1), (7, i32::MAX.unsigned_abs(), 6)]
        {
            assert_eq!(sequence_after(sequence, records), after, "{sequence} + {records}");
        }
        for (sequence, last, behind) in [
            (5, 5, Some(0)),
            (4, 5, Some(1)),
            (6, 5, None),
            (i32::MAX, 0, Some(1)),
            (i32::MAX - 2, 1, Some(4)),
            (0, i32::MAX, None),
            (1, i32::MAX, None),
        ] {
            assert_eq!(sequences_behind(sequence, last), behind, "{sequence} and {last}");
        }
        let producer = ProducerSequence { id: 3, epoch: 1, sequence: i32::MAX };
        assert_eq!(producer.advanced_by(2), ProducerSequence { sequence: 1, ..producer });
    }

    /// The kind of a producer id follows from its highest bits, up to the last id of each kind.
    #[test]
    fn ids_have_kinds() {
        for (id, kind) in [
            (i64::MIN, None),
            (-1, None),
            (0, Some(ProducerId::Assigned(0))),
            (NAMED_IDS - 1, Some(ProducerId::Assigned(NAMED_IDS - 1))),
            (NAMED_IDS, Some(ProducerId::Named(NAMED_IDS))),
            (IDEMPOTENCY_KEY_IDS - 1, Some(ProducerId::Named(IDEMPOTENCY_KEY_IDS - 1))),
            (IDEMPOTENCY_KEY_IDS, Some(ProducerId::IdempotencyKey(IDEMPOTENCY_KEY_IDS))),
            (i64::MAX, Some(ProducerId::IdempotencyKey(i64::MAX))),
        ] {
            assert_eq!(ProducerId::from_i64(id), kind, "{id}");
        }
    }
}
