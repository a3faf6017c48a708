//! The two forms of a batch on the write path: before and after the log assigns its offsets.

use bytes::Bytes;

use super::error::BatchError;
use super::header::BatchHeader;
use super::stored::{Records, StoredBatch};
use crate::compression::Codec;
use crate::limits::{self, BATCH_HEADER_BYTES};
use crate::offset::{LeaderEpoch, Offset};
use crate::producer_id::ProducerSequence;
use crate::time::Timestamp;

/// The number of bytes at the start of a batch that the log sets on append: base offset, length and leader epoch.
const SEQUENCED_BYTES: usize = 16;

/// A batch that was fully validated or was built by the node, but has not yet been assigned its offsets in the log.
#[derive(Debug, Clone)]
pub struct RecordBatch {
    pub(super) header: BatchHeader,
    pub(super) bytes: Bytes,
    /// Whether this is a copy from another log, which keeps its offset, timestamps and codec.
    pub(super) keeps_offset: bool,
}

impl RecordBatch {
    /// Creates a batch by writing `header` over the first 61 bytes of `bytes`. The remaining bytes are the encoded
    /// records.
    pub(super) fn new(header: BatchHeader, mut bytes: Vec<u8>) -> Self {
        let header = header.write_to(&mut bytes);
        Self { header, bytes: bytes.into(), keeps_offset: false }
    }

    /// Wraps a batch that another node of the cluster has already validated or built. Set `keeps_offset` for a batch
    /// that is restored from another log and must keep its original offsets.
    ///
    /// # Errors
    /// [`BatchError::Crc`] if the batch does not match its CRC.
    pub fn from_peer(batch: &StoredBatch, keeps_offset: bool) -> Result<Self, BatchError> {
        batch.verify()?;
        Ok(Self { header: batch.header, bytes: batch.bytes.clone(), keeps_offset })
    }

    /// The number of records.
    pub fn record_count(&self) -> u64 {
        u64::from(self.header.record_count.unsigned_abs())
    }

    /// Size in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Always false: a batch has at least its header.
    pub fn is_empty(&self) -> bool {
        false
    }

    /// The largest timestamp of the records.
    pub fn max_timestamp(&self) -> Timestamp {
        Timestamp::from_millis(self.header.max_timestamp)
    }

    /// The codec of the records.
    pub fn codec(&self) -> Codec {
        self.header.codec()
    }

    /// The records, decompressed if the batch is compressed. Their offsets count from 0.
    ///
    /// # Errors
    /// As [`StoredBatch::records`].
    pub fn records(&self) -> Result<Records, BatchError> {
        Records::decode(BatchHeader { base_offset: 0, ..self.header }, self.bytes.slice(BATCH_HEADER_BYTES..))
    }

    /// The producer of the batch, if the header names one.
    pub fn producer(&self) -> Option<ProducerSequence> {
        self.header.producer()
    }

    /// Returns the batch with its producer id, epoch and sequence set to `producer`.
    #[must_use]
    pub fn with_producer(self, producer: ProducerSequence) -> Self {
        Self::new(self.header.with_producer(Some(producer)), self.bytes.into())
    }

    /// Returns the batch with its producer id, epoch and sequence cleared.
    #[must_use]
    pub fn without_producer(self) -> Self {
        let header = self.header.with_producer(None);
        self.with_header(header)
    }

    /// The same records, with `millis` as the largest timestamp in the header.
    #[must_use]
    pub(super) fn with_max_timestamp(self, millis: i64) -> Self {
        let header = BatchHeader { max_timestamp: millis, ..self.header };
        self.with_header(header)
    }

    fn with_header(self, header: BatchHeader) -> Self {
        if header == self.header {
            self
        } else {
            Self { keeps_offset: self.keeps_offset, ..Self::new(header, self.bytes.into()) }
        }
    }

    /// Returns the batch compressed with `codec`. The batch is returned unchanged if it would become larger than
    /// `bytes_max`, was copied from another log, or is a transaction marker.
    ///
    /// # Errors
    /// The codec fails.
    pub fn recompress(self, codec: Codec, bytes_max: usize) -> std::io::Result<Self> {
        if self.keeps_offset || self.header.is_control() || self.header.codec() == codec {
            return Ok(self);
        }
        let stored = StoredBatch { header: self.header, bytes: self.bytes.clone() };
        let records = stored.records().map_err(std::io::Error::other)?;
        let compressed = codec.compress(&records.data)?;
        if BATCH_HEADER_BYTES + compressed.len() > bytes_max.min(limits::BATCH_BYTES_MAX) {
            return Ok(self);
        }
        let mut bytes = Vec::with_capacity(BATCH_HEADER_BYTES + compressed.len());
        bytes.extend_from_slice(&self.bytes[..BATCH_HEADER_BYTES]);
        bytes.extend_from_slice(&compressed);
        let attributes = (self.header.attributes & !0b111) | i16::from(codec as u8);
        Ok(Self::new(BatchHeader { attributes, ..self.header }, bytes))
    }

    /// The same records with the append time `now` as their timestamps (`message.timestamp.type=LogAppendTime`). A
    /// batch copied from another log keeps its timestamps.
    #[must_use]
    pub fn with_append_time(self, now: Timestamp) -> Self {
        if self.keeps_offset { self } else { Self::new(self.header.with_append_time(now.millis()), self.bytes.into()) }
    }

    /// The batch in the form that a client sends. The offset and the leader epoch are zero, or whatever the client
    /// sent.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// Sets the offset of the first record and the leader epoch. `None` if the last offset would be beyond
    /// [`Offset::MAX`].
    pub fn sequence(self, base: Offset, epoch: LeaderEpoch) -> Option<SequencedBatch> {
        base.checked_add(u64::from(self.header.last_offset_delta.unsigned_abs()))?;
        let header = BatchHeader { base_offset: base.to_i64(), leader_epoch: epoch.get(), ..self.header };
        let mut head = [0; SEQUENCED_BYTES];
        head[0..8].copy_from_slice(&header.base_offset.to_be_bytes());
        head[8..12].copy_from_slice(&header.length.to_be_bytes());
        head[12..16].copy_from_slice(&header.leader_epoch.to_be_bytes());
        Some(SequencedBatch { header, head, body: self.bytes.slice(SEQUENCED_BYTES..) })
    }
}

/// A batch that has been assigned its offsets and leader epoch, and is ready to be written to the log.
#[derive(Debug, Clone)]
pub struct SequencedBatch {
    /// The batch's header, with offsets and leader epoch.
    pub header: BatchHeader,
    head: [u8; SEQUENCED_BYTES],
    body: Bytes,
}

impl SequencedBatch {
    /// The batch's bytes in two consecutive parts. The split lets the log set the offsets without copying the records.
    pub fn parts(&self) -> [&[u8]; 2] {
        [&self.head, &self.body]
    }

    /// Size in bytes.
    pub fn len(&self) -> usize {
        SEQUENCED_BYTES + self.body.len()
    }

    /// Always false: a batch has at least its header.
    pub fn is_empty(&self) -> bool {
        false
    }

    /// The records, decompressed if the batch is compressed.
    ///
    /// # Errors
    /// As [`StoredBatch::records`].
    pub fn records(&self) -> Result<Records, BatchError> {
        Records::decode(self.header, self.body.slice(BATCH_HEADER_BYTES - SEQUENCED_BYTES..))
    }

    /// Takes a batch that has its offsets already, as a follower gets it from its leader.
    ///
    /// # Errors
    /// [`BatchError::Crc`] if the bytes are not those that were written.
    pub fn from_stored(batch: &StoredBatch) -> Result<Self, BatchError> {
        batch.verify()?;
        let mut head = [0; SEQUENCED_BYTES];
        head.copy_from_slice(&batch.bytes[..SEQUENCED_BYTES]);
        Ok(Self { header: batch.header, head, body: batch.bytes.slice(SEQUENCED_BYTES..) })
    }
}
