//! The batches of transactions, and the markers that end them.
//!
//! A marker is a control batch with one record. Its key is `i16 0`, then `i16 0` for an abort or `i16 1` for a commit.
//! Its value is `i16 0`, then the `i32` epoch of the coordinator. Source: the files of Apache Kafka 4.4.0.

use super::builder::put_record;
use super::header::{BatchHeader, CONTROL_BIT, TRANSACTIONAL_BIT};
use super::record_batch::{RecordBatch, SequencedBatch};
use super::retain::stored;
use super::stored::{RawRecord, StoredBatch};
use crate::limits::BATCH_HEADER_BYTES;
use crate::offset::LeaderEpoch;
use crate::record::{Record, put_bytes};
use crate::time::Timestamp;
use crate::transaction::{Outcome, ProducerEpoch};

impl BatchHeader {
    /// Whether the batch ends a transaction.
    pub fn is_marker(&self) -> bool {
        self.is_control() && self.is_transactional()
    }

    /// The coordinator epoch in a transaction marker; `None` for any other batch. `tail` is the final part of the
    /// batch's bytes, and must be long enough to include all of the batch's records.
    pub fn coordinator_epoch(&self, tail: &[u8]) -> Option<i32> {
        let value = marker_record(self, tail)?.value?;
        Some(i32::from_be_bytes(*value.get(2..)?.first_chunk()?))
    }
}

impl RecordBatch {
    /// The marker that ends the open transaction of a producer.
    pub fn marker(producer: ProducerEpoch, outcome: Outcome, coordinator_epoch: LeaderEpoch, time: Timestamp) -> Self {
        let mut value = [0; 6];
        value[2..].copy_from_slice(&coordinator_epoch.get().to_be_bytes());

        let mut record = Vec::new();
        put_bytes(&mut record, Some(&[0, 0, 0, u8::from(outcome == Outcome::Commit)]));
        put_bytes(&mut record, Some(&value));
        // The number of headers.
        record.push(0);

        let mut bytes = vec![0; BATCH_HEADER_BYTES];
        put_record(&mut bytes, 0, 0, 0, &record);
        let header = BatchHeader {
            attributes: TRANSACTIONAL_BIT | CONTROL_BIT,
            base_timestamp: time.millis(),
            max_timestamp: time.millis(),
            record_count: 1,
            ..BatchHeader::EMPTY
        };
        Self::new(header.with_producer(Some(producer.with_sequence(-1))), bytes)
    }

    /// Whether the batch belongs to a transaction. True for markers too.
    pub fn is_transactional(&self) -> bool {
        self.header.is_transactional()
    }

    /// Whether this is a control batch, such as a commit or abort marker, which has no records for consumers.
    pub fn is_control(&self) -> bool {
        self.header.is_control()
    }
}

impl SequencedBatch {
    /// Whether this transaction marker commits or aborts; `None` for any other batch.
    pub fn outcome(&self) -> Option<Outcome> {
        let [_, body] = self.parts();
        outcome(&self.header, body)
    }
}

impl StoredBatch {
    /// Whether a marker commits or aborts; `None` for any other batch. Does not check the CRC.
    pub fn outcome(&self) -> Option<Outcome> {
        outcome(&self.header, &self.bytes)
    }

    /// The same records as a non-transactional batch. The CRC is recomputed, so the caller must verify the old CRC
    /// first.
    #[must_use]
    pub fn without_transaction(&self) -> Self {
        if !self.header.is_transactional() {
            return self.clone();
        }
        let attributes = self.header.attributes & !TRANSACTIONAL_BIT;
        stored(BatchHeader { attributes, ..self.header }, self.bytes.to_vec())
    }
}

fn marker_record<'b>(header: &BatchHeader, tail: &'b [u8]) -> Option<Record<'b>> {
    if !header.is_marker() {
        return None;
    }
    let mut records = tail.get((tail.len() + BATCH_HEADER_BYTES).checked_sub(header.total_bytes())?..)?;
    RawRecord::take(&mut records).ok()?.into_record(header).ok()
}

fn outcome(header: &BatchHeader, tail: &[u8]) -> Option<Outcome> {
    match marker_record(header, tail)?.key? {
        [_, _, 0, 0, ..] => Some(Outcome::Abort),
        [_, _, 0, 1, ..] => Some(Outcome::Commit),
        _ => None,
    }
}
