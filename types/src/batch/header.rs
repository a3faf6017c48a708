//! The header of a batch: the 61 bytes before its records.

use super::error::BatchError;
use crate::compression::Codec;
use crate::limits::{self, BATCH_HEADER_BYTES};
use crate::offset::Offset;
use crate::producer_id::ProducerSequence;

/// The bytes that the field `length` does not count: the base offset and `length` itself.
pub const LENGTH_OVERHEAD: usize = 12;
pub(super) const MAGIC_AT: usize = 16;
pub(super) const CRC_AT: usize = 17;
/// The first byte that the CRC covers.
pub(super) const CRC_START: usize = 21;

const TIMESTAMP_TYPE_BIT: i16 = 1 << 3;
pub(super) const TRANSACTIONAL_BIT: i16 = 1 << 4;
pub(super) const CONTROL_BIT: i16 = 1 << 5;
pub(super) const DELETE_HORIZON_BIT: i16 = 1 << 6;
const KNOWN_BITS: i16 = 0x7f;

/// The header of a Kafka record batch (format version 2). [`BatchHeader::parse`] says which fields are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record, even if compaction has removed that record.
    pub base_offset: i64,
    /// The size of the rest of the batch after this field, in bytes.
    pub length: i32,
    /// Epoch of the leader that wrote the batch.
    pub leader_epoch: i32,
    /// CRC-32C of everything from byte 21 on.
    pub crc: u32,
    /// Bit flags for the compression codec and timestamp type, and for whether the batch is transactional, is a control
    /// batch or has a delete horizon.
    pub attributes: i16,
    /// Last offset − base offset.
    pub last_offset_delta: i32,
    /// The timestamp, in ms, that the records' timestamp deltas are relative to.
    pub base_timestamp: i64,
    /// The largest record timestamp, in ms. With `LogAppendTime`, it is the timestamp of every record in the batch.
    pub max_timestamp: i64,
    /// The id of the idempotent or transactional producer; negative if there is none.
    pub producer_id: i64,
    /// The producer's epoch; negative if the batch has no producer id.
    pub producer_epoch: i16,
    /// The sequence number of the first record; negative if the batch has no producer id.
    pub base_sequence: i32,
    /// The number of records.
    pub record_count: i32,
}

fn be<const N: usize>(buf: &[u8; BATCH_HEADER_BYTES], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&buf[at..at + N]);
    out
}

impl BatchHeader {
    /// The header of a batch without offset, producer, timestamps and records.
    pub(super) const EMPTY: Self = Self {
        base_offset: 0,
        length: 0,
        leader_epoch: 0,
        crc: 0,
        attributes: 0,
        last_offset_delta: 0,
        base_timestamp: -1,
        max_timestamp: -1,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        record_count: 0,
    };

    /// Reads the header at the front of `buf`, which may end before the batch does.
    ///
    /// Checks the magic byte, the bounds of the length, that deltas and counts are not negative, that offsets are below
    /// 2⁵³, and that the codec is known. Does not check the CRC.
    ///
    /// # Errors
    /// [`BatchError::Truncated`] if `buf` has fewer than 61 bytes; else the first check that fails.
    pub fn parse(buf: &[u8]) -> Result<Self, BatchError> {
        let Some(head) = buf.first_chunk::<BATCH_HEADER_BYTES>() else {
            return Err(BatchError::Truncated { needed: BATCH_HEADER_BYTES, have: buf.len() });
        };
        let header = Self {
            base_offset: i64::from_be_bytes(be(head, 0)),
            length: i32::from_be_bytes(be(head, 8)),
            leader_epoch: i32::from_be_bytes(be(head, 12)),
            crc: u32::from_be_bytes(be(head, CRC_AT)),
            attributes: i16::from_be_bytes(be(head, 21)),
            last_offset_delta: i32::from_be_bytes(be(head, 23)),
            base_timestamp: i64::from_be_bytes(be(head, 27)),
            max_timestamp: i64::from_be_bytes(be(head, 35)),
            producer_id: i64::from_be_bytes(be(head, 43)),
            producer_epoch: i16::from_be_bytes(be(head, 51)),
            base_sequence: i32::from_be_bytes(be(head, 53)),
            record_count: i32::from_be_bytes(be(head, 57)),
        };
        if head[MAGIC_AT] != 2 {
            return Err(BatchError::Magic(head[MAGIC_AT]));
        }
        let total = usize::try_from(header.length).ok().and_then(|n| n.checked_add(LENGTH_OVERHEAD));
        if !total.is_some_and(|n| (BATCH_HEADER_BYTES..=limits::BATCH_BYTES_MAX).contains(&n)) {
            return Err(BatchError::Length(header.length));
        }
        if header.last_offset_delta < 0 || header.record_count < 0 {
            return Err(BatchError::Header("a negative count"));
        }
        let last = header.base_offset.checked_add(i64::from(header.last_offset_delta));
        if header.base_offset < 0 || last.and_then(Offset::from_i64).is_none() {
            return Err(BatchError::Header("offsets outside 0 … 2^53-1"));
        }
        if Codec::from_attributes(header.attributes).is_none() {
            return Err(BatchError::Header("an unknown codec"));
        }
        Ok(header)
    }

    /// Completes the batch in `bytes`: writes this header over its first 61 bytes, with the length and the CRC of
    /// `bytes`.
    pub(super) fn write_to(mut self, bytes: &mut [u8]) -> Self {
        assert!(bytes.len() <= limits::BATCH_BYTES_MAX, "a batch is not larger than the request that it comes from");
        self.length = i32::try_from(bytes.len() - LENGTH_OVERHEAD).unwrap_or(i32::MAX);
        bytes[0..8].copy_from_slice(&self.base_offset.to_be_bytes());
        bytes[8..12].copy_from_slice(&self.length.to_be_bytes());
        bytes[12..16].copy_from_slice(&self.leader_epoch.to_be_bytes());
        bytes[MAGIC_AT] = 2;
        bytes[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        bytes[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        bytes[27..35].copy_from_slice(&self.base_timestamp.to_be_bytes());
        bytes[35..43].copy_from_slice(&self.max_timestamp.to_be_bytes());
        bytes[43..51].copy_from_slice(&self.producer_id.to_be_bytes());
        bytes[51..53].copy_from_slice(&self.producer_epoch.to_be_bytes());
        bytes[53..57].copy_from_slice(&self.base_sequence.to_be_bytes());
        bytes[57..61].copy_from_slice(&self.record_count.to_be_bytes());
        self.crc = computed_crc(bytes);
        bytes[CRC_AT..CRC_START].copy_from_slice(&self.crc.to_be_bytes());
        self
    }

    /// The size of the whole batch in bytes, including its header.
    pub fn total_bytes(&self) -> usize {
        // `parse` refuses a negative length.
        usize::try_from(self.length).unwrap_or(0) + LENGTH_OVERHEAD
    }

    /// The batch's base offset: the offset of its first record, even if compaction has removed that record.
    pub fn first_offset(&self) -> Offset {
        Offset::from_i64(self.base_offset).unwrap_or(Offset::ZERO)
    }

    /// The offset of the batch's last record, even if compaction has removed that record.
    pub fn last_offset(&self) -> Offset {
        Offset::from_i64(self.base_offset + i64::from(self.last_offset_delta)).unwrap_or(Offset::MAX)
    }

    /// The batch's producer id, epoch and base sequence; `None` if any of them is negative, as in Kafka.
    pub fn producer(&self) -> Option<ProducerSequence> {
        let producer =
            ProducerSequence { id: self.producer_id, epoch: self.producer_epoch, sequence: self.base_sequence };
        (producer.id >= 0 && producer.epoch >= 0 && producer.sequence >= 0).then_some(producer)
    }

    /// Returns the header with its producer id, epoch and sequence replaced. `None` clears them.
    #[must_use]
    pub(super) fn with_producer(self, producer: Option<ProducerSequence>) -> Self {
        let ProducerSequence { id, epoch, sequence } =
            producer.unwrap_or(ProducerSequence { id: -1, epoch: -1, sequence: -1 });
        Self { producer_id: id, producer_epoch: epoch, base_sequence: sequence, ..self }
    }

    /// The codec of the records.
    pub fn codec(&self) -> Codec {
        Codec::from_attributes(self.attributes).unwrap_or_default()
    }

    /// Whether this is a control batch, such as a transaction's commit or abort marker, which has no records for
    /// consumers.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    /// Whether the timestamp type is `LogAppendTime`, in which case every record has the timestamp `max_timestamp`.
    pub fn is_append_time(&self) -> bool {
        self.attributes & TIMESTAMP_TYPE_BIT != 0
    }

    /// Returns the header with the timestamp type `LogAppendTime`, and `millis` as the timestamp of every record.
    #[must_use]
    pub(super) fn with_append_time(self, millis: i64) -> Self {
        Self { attributes: self.attributes | TIMESTAMP_TYPE_BIT, max_timestamp: millis, ..self }
    }

    /// Rejects a client's batch if its attributes have unknown bits, or flags that only the server may set.
    pub(super) fn check_client_attributes(&self) -> Result<(), BatchError> {
        if self.attributes & !KNOWN_BITS != 0 {
            return Err(BatchError::Header("unknown bits in its attributes"));
        }
        if self.is_control() {
            return Err(BatchError::Rule("control batches can be written only by the node"));
        }
        if self.is_transactional() {
            return Err(BatchError::Rule("the batch belongs to a transaction, and only the node writes such batches"));
        }
        Ok(())
    }
}

/// The CRC-32C of the bytes of a batch that its CRC covers.
pub(super) fn computed_crc(batch: &[u8]) -> u32 {
    crc32c::crc32c(&batch[CRC_START..])
}
