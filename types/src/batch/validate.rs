//! Validates the format of a batch that a client sent.

use super::error::BatchError;
use super::header::{BatchHeader, DELETE_HORIZON_BIT, TRANSACTIONAL_BIT};
use super::record_batch::RecordBatch;
use super::stored::{RawRecord, StoredBatch};
use crate::limits::BATCH_HEADER_BYTES;
use crate::producer_id::ProducerId;
use crate::record::{Encoding, Record};
use crate::transaction::ProducerEpoch;

/// Maximum number of rejected records that an error lists.
const REFUSED_MAX: usize = 1_000;

impl RecordBatch {
    /// Validates a client's batch: its CRC, its lengths, and that the offset deltas count up from 0. `check` is called
    /// for each decompressed record and may reject it. The producer id is removed from the result unless
    /// `keeps_producer` is set.
    ///
    /// As in Kafka:
    /// - A negative producer id means that there is no producer. The epoch and sequence are then ignored.
    /// - The base timestamp need not be the first record's timestamp.
    /// - The header's maximum timestamp is recomputed from the records.
    ///
    /// # Errors
    /// The first error in the format; or [`BatchError::Refused`] with at most 1,000 records that break rules.
    pub fn validate(
        batch: &StoredBatch,
        keeps_producer: bool,
        check: impl FnMut(&Record<'_>) -> Result<(), &'static str>,
    ) -> Result<Self, BatchError> {
        Self::validate_in(None, batch, keeps_producer, check)
    }

    /// Validates a client's batch, like [`RecordBatch::validate`]. If `transaction` names a producer, the batch must
    /// also be transactional and come from that producer.
    ///
    /// # Errors
    /// Same as [`RecordBatch::validate`].
    pub fn validate_in(
        transaction: Option<ProducerEpoch>,
        batch: &StoredBatch,
        keeps_producer: bool,
        mut check: impl FnMut(&Record<'_>) -> Result<(), &'static str>,
    ) -> Result<Self, BatchError> {
        let header = batch.header;
        batch.verify()?;
        match transaction {
            None => check_client_header(&header)?,
            Some(_) if header.is_transactional() && header.producer().map(ProducerEpoch::from) == transaction => {
                check_client_header(&BatchHeader { attributes: header.attributes & !TRANSACTIONAL_BIT, ..header })?;
            }
            Some(_) => return Err(BatchError::Rule("the batches of a request must belong to one transaction")),
        }
        if keeps_producer {
            check_producer(&header)?;
        }
        header.codec().check_framing(&batch.bytes[BATCH_HEADER_BYTES..])?;
        let records = batch.records()?;
        let mut rest = records.data.as_ref();
        let mut index = 0;
        let mut max_timestamp = i64::MIN;
        let mut refused = Vec::new();
        while !rest.is_empty() && refused.len() < REFUSED_MAX {
            let malformed = |reason| BatchError::Record { index, reason };
            let raw = RawRecord::take(&mut rest).map_err(malformed)?;
            if usize::try_from(raw.offset_delta).ok() != Some(index) {
                return Err(malformed("its offset delta is not its place in the batch"));
            }
            let attributes = check_attributes(raw.attributes);
            let record = raw.into_record(&header).map_err(malformed)?;
            let checked = attributes.and_then(|()| check(&record));
            refused.extend(checked.err().map(|reason| (index, reason)));
            max_timestamp = max_timestamp.max(record.timestamp.millis());
            index += 1;
        }
        if !refused.is_empty() {
            return Err(BatchError::Refused(refused));
        }
        if usize::try_from(header.record_count).ok() != Some(index) {
            return Err(BatchError::Header("the record count is not the number of records"));
        }
        let valid = Self { header, bytes: batch.bytes.clone(), keeps_offset: false }.with_max_timestamp(max_timestamp);
        Ok(if keeps_producer { valid } else { valid.without_producer() })
    }
}

/// Rejects batch headers that a client may not send. For example, the batch must not be empty or compacted, and must
/// not have a reserved producer id.
fn check_client_header(header: &BatchHeader) -> Result<(), BatchError> {
    header.check_client_attributes()?;
    if header.attributes & DELETE_HORIZON_BIT != 0 {
        return Err(BatchError::Rule("a delete horizon can be set only by compaction"));
    }
    if header.record_count == 0 {
        return Err(BatchError::Rule("the batch has no records"));
    }
    if header.record_count.checked_sub(1) != Some(header.last_offset_delta) {
        return Err(BatchError::Header("the record count is not the last offset delta + 1"));
    }
    Ok(())
}

fn check_producer(header: &BatchHeader) -> Result<(), BatchError> {
    match ProducerId::from_i64(header.producer_id) {
        None => Ok(()),
        Some(ProducerId::Named(_) | ProducerId::IdempotencyKey(_)) => {
            Err(BatchError::Rule("producer ids from 2^61 on are reserved for the node"))
        }
        Some(ProducerId::Assigned(_)) if header.producer().is_some() => Ok(()),
        Some(ProducerId::Assigned(_)) => Err(BatchError::Header("a producer id needs an epoch and a sequence")),
    }
}

/// Rejects a record whose attributes byte has an undefined bit set.
pub(super) fn check_attributes(attributes: u8) -> Result<(), &'static str> {
    if attributes & !Encoding::MASK == 0 { Ok(()) } else { Err("the record has unknown bits in its attributes") }
}
