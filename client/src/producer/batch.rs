//! The producer's batches. An open batch collects records. A sealed batch is encoded once, and every attempt with the
//! same producer id, epoch and sequence sends the same bytes.

use std::sync::LazyLock;
use std::time::Duration;

use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::record::Header as BorrowedHeader;
use tidegate_types::{
    BatchBuilder, Codec, Limits, ProducerSequence, RecordBatch, RecordSet, RecordSetBuilder, StoredBatches, Timestamp,
};

use super::config::ProducerConfig;
use super::delivery::DeliveryHandle;
use super::error::ProducerError;
use crate::batch::encoding;
use crate::record::NewRecord;

static LIMITS: LazyLock<Limits> = LazyLock::new(Limits::default);
/// The largest size of a record's fields before its key, as [`RecordSet::bytes`] counts them.
const RECORD_OVERHEAD: usize = 21;
/// The bytes charged to the buffer for each batch, in addition to its records.
pub(super) const BATCH_OVERHEAD: usize = 1 << 10;

/// A batch that cannot be sent yet keeps accepting records for `delivery_timeout` divided by this number (7.5 s with
/// the default timeout), or for `linger` if that is longer. The limit is needed because all records in a batch expire
/// together with the first, so a record added much later would have too little time to be delivered.
const OPEN_TIME_DIVISOR: u32 = 16;

/// A sort key that keeps a partition's batches in the order in which their records were produced, even after a split.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BatchPosition {
    pub(super) batch_id: u64,
    /// The index of the first record within the original batch, before any split.
    pub(super) first_record: u32,
}

/// The size that [`RecordSet::bytes`] will count for `record`. It is an upper bound on the record's encoded size.
pub(super) fn record_bytes(record: &NewRecord) -> usize {
    let headers = record
        .headers
        .iter()
        .map(|h| prefixed(h.name.len()) + h.value.as_ref().map_or(1, |value| prefixed(value.len())));
    let key = record.key.as_ref().map_or(1, |key| prefixed(key.len()));
    let value = record.value.as_bytes().map_or(1, |value| prefixed(value.len()));
    RECORD_OVERHEAD + key + value + varint(record.headers.len()) + headers.sum::<usize>()
}

/// The size of a batch with `records` bytes of records.
pub(super) const fn batch_bytes(records: usize) -> usize {
    BATCH_HEADER_BYTES + records
}

const fn prefixed(length: usize) -> usize {
    varint(length) + length
}

/// The size of a zig-zag variable-length integer.
const fn varint(number: usize) -> usize {
    let bits = usize::BITS - ((number << 1) | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

/// A batch that accepts records.
#[derive(Debug)]
pub(super) struct OpenBatch {
    set: RecordSetBuilder<'static>,
    pub(super) deliveries: DeliveryHandle,
    pub(super) bytes: usize,
    pub(super) created: Duration,
}

impl OpenBatch {
    pub(super) fn new(partition: u32, now: Duration) -> Self {
        // The capacity stays within `BATCH_OVERHEAD`, because there may be many small batches.
        let set = RecordSetBuilder::with_capacity(&LIMITS, 8, 256);
        Self { set, deliveries: DeliveryHandle::new(partition), bytes: 0, created: now }
    }

    /// Adds a record whose size is `bytes`. Returns its index in the batch.
    pub(super) fn push(&mut self, record: &NewRecord, timestamp: i64, bytes: usize) -> Result<u32, ProducerError> {
        let headers = record.headers.iter().map(|h| BorrowedHeader { name: &h.name, value: h.value.as_deref() });
        self.set
            .push(
                Timestamp::from_millis(timestamp),
                encoding(&record.value),
                record.key.as_deref(),
                record.value.as_bytes(),
                headers,
            )
            .map_err(|error| ProducerError::Input(error.to_string()))?;
        self.bytes += bytes;
        Ok(self.deliveries.add())
    }

    /// Returns the time at which the batch stops accepting records, even if the batch cannot be sent yet. All records
    /// in a batch expire together with the first record, so a record added later would get too little of
    /// `delivery_timeout`.
    pub(super) fn closes_at(&self, config: &ProducerConfig) -> Duration {
        self.created.saturating_add(config.linger.max(config.delivery_timeout / OPEN_TIME_DIVISOR))
    }

    /// Closes the batch to further records.
    pub(super) fn seal(self, id: u64) -> Batch {
        self.deliveries.seal();
        Batch {
            id,
            body: Body::Records(self.set.finish()),
            bytes: self.bytes,
            created: self.created,
            overhead: BATCH_OVERHEAD,
            send_order: None,
            producer: None,
            is_oldest: false,
            waits_for_earlier: false,
            deliveries: self.deliveries,
            last_error: None,
        }
    }
}

/// A batch that accepts no more records.
#[derive(Debug)]
pub(super) struct Batch {
    /// The batch's serial number in this producer. If the batch is split, all its parts keep the number.
    pub(super) id: u64,
    pub(super) body: Body,
    /// The bytes charged to the buffer for the records.
    pub(super) bytes: usize,
    /// When the batch's first record was added. `delivery_timeout` counts from this time.
    pub(super) created: Duration,
    /// The bytes charged to the buffer in addition to the records.
    pub(super) overhead: usize,
    /// A number that orders a partition's batches by when they were first sent; `None` until this batch is sent. If the
    /// batch is split, all its parts keep this number.
    pub(super) send_order: Option<u64>,
    /// The producer id, epoch and sequence, assigned when the batch is first sent.
    pub(super) producer: Option<ProducerSequence>,
    /// Whether this was the partition's oldest unfinished batch when it was last sent. If the server reports a sequence
    /// gap for such a batch, waiting for earlier batches cannot close the gap.
    pub(super) is_oldest: bool,
    /// Whether the server reported a sequence gap before this batch. The batch is resent once all earlier batches
    /// complete.
    pub(super) waits_for_earlier: bool,
    pub(super) deliveries: DeliveryHandle,
    /// The error of the last request.
    pub(super) last_error: Option<std::sync::Arc<crate::error::Error>>,
}

/// The records of a batch.
#[derive(Debug, Clone)]
pub(super) enum Body {
    /// Records that have not been encoded yet.
    Records(RecordSet),
    /// The encoded batch, exactly as it is sent to the server.
    Encoded(RecordBatch),
}

impl Body {
    /// The size of the encoded batch in bytes, or 0 if the records have not been encoded yet.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Records(_) => 0,
            Self::Encoded(batch) => batch.len(),
        }
    }

    /// A placeholder without records.
    pub(super) fn empty() -> Self {
        Self::Records(RecordSetBuilder::with_capacity(&LIMITS, 0, 0).finish())
    }

    /// Returns the records as a batch that is compressed with `codec` and carries the id, epoch and sequence in
    /// `producer`. An already encoded batch is reused.
    pub(super) fn encode(self, codec: Codec, producer: Option<ProducerSequence>) -> Result<RecordBatch, String> {
        match (self, producer) {
            (Self::Encoded(batch), Some(producer)) if batch.producer() != Some(producer) => {
                Ok(batch.with_producer(producer))
            }
            (Self::Encoded(batch), _) => Ok(batch),
            (Self::Records(set), producer) => {
                let mut builder = BatchBuilder::with_capacity(set.bytes());
                builder.push(&set);
                drop(set);
                let batch = match producer {
                    Some(producer) => builder.finish_for(producer),
                    None => builder.finish(),
                };
                batch.recompress(codec, usize::MAX).map_err(|error| error.to_string())
            }
        }
    }

    /// Splits the records before each of `indexes`.
    fn split(&self, indexes: &[u32]) -> Result<Vec<RecordSet>, String> {
        let bytes = self.clone().encode(Codec::None, None)?.into_bytes();
        let capacity = bytes.len() / (indexes.len() + 1);
        let mut parts: Vec<_> =
            (0..=indexes.len()).map(|_| RecordSetBuilder::with_capacity(&LIMITS, 0, capacity)).collect();
        let batch = StoredBatches::new(bytes).next().ok_or("an empty batch")?.map_err(|error| error.to_string())?;
        for (index, record) in (0_u32..).zip(&batch.records().map_err(|error| error.to_string())?) {
            let record = record.map_err(|error| error.to_string())?;
            let headers: Vec<_> = record.headers.iter().collect();
            parts[indexes.partition_point(|at| *at <= index)]
                .push(record.timestamp, record.encoding, record.key, record.value, headers.into_iter())
                .map_err(|error| error.to_string())?;
        }
        Ok(parts.into_iter().map(RecordSetBuilder::finish).collect())
    }
}

impl Batch {
    /// Splits the batch before the records at `indexes`, which are sorted and within the batch.
    ///
    /// # Errors
    /// Returns the unsplit batch if its encoded bytes cannot be decoded.
    pub(super) fn split(self, indexes: &[u32]) -> Result<Vec<Self>, (Box<Self>, String)> {
        let sets = match self.body.split(indexes) {
            Ok(sets) => sets,
            Err(reason) => return Err((Box::new(self), reason)),
        };
        let mut rest = self.deliveries;
        let mut overhead = self.overhead;
        let mut producer = self.producer;
        let mut parts = Vec::with_capacity(sets.len());
        for set in sets {
            let others = rest.split_off(u32::try_from(set.len()).unwrap_or(u32::MAX));
            let deliveries = std::mem::replace(&mut rest, others);
            let bytes = set.bytes();
            let body = Body::Records(set);
            // Each record keeps its sequence.
            let own = producer;
            producer = producer.map(|producer| producer.advanced_by(deliveries.len()));
            parts.push(Self {
                id: self.id,
                body,
                bytes,
                created: self.created,
                overhead: std::mem::take(&mut overhead),
                send_order: self.send_order,
                producer: own,
                is_oldest: false,
                waits_for_earlier: self.waits_for_earlier,
                deliveries,
                last_error: self.last_error.clone(),
            });
        }
        Ok(parts)
    }

    pub(super) fn position(&self) -> BatchPosition {
        BatchPosition { batch_id: self.id, first_record: self.deliveries.start() }
    }
}

/// A batch whose request has no response yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct InFlightBatch {
    pub(super) send_order: u64,
    pub(super) position: BatchPosition,
}
