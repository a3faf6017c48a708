//! The errors of a produce request.

use tidegate_model::error::Error;
use tidegate_types::{BatchError, ErrorCode, PartitionIndex};

use super::response::RecordPlacement;
use super::topic_rules::RecordErrors;
use crate::stored::append::AppendReceipt;

/// Why a produce failed. Unless the variant says otherwise, nothing was written.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProduceError {
    /// Some records failed validation.
    #[error("{0}")]
    Records(RecordErrors),
    /// Some records in a batch that the client encoded itself failed validation.
    #[error("{}", stored_detail(errors))]
    StoredRecords {
        /// The index of the batch in the request.
        batch: usize,
        /// The errors, by the records' indexes in the batch.
        errors: RecordErrors,
    },
    /// The request has no records.
    #[error("at least one record is needed in a produce request")]
    Empty,
    /// The request has more records, or more client-encoded batches, than the limit.
    #[error("a request can have at most {limit} {what}; split it into several requests")]
    TooMany {
        /// What the request has too many of: `records` or `batches`.
        what: &'static str,
        /// The maximum per request, [`tidegate_types::Limits::records_per_request`].
        limit: usize,
    },
    /// A batch would exceed the topic's `max.message.bytes`, and its records cannot be split into several batches.
    #[error("{} takes {actual} bytes, more than max.message.bytes = {limit}", too_large_subject(*index))]
    TooLarge {
        /// The index of the record, if one record is too large by itself.
        index: Option<usize>,
        /// A lower bound on the size of the batch.
        actual: usize,
        /// The topic's `max.message.bytes`.
        limit: usize,
    },
    /// A record names a partition that the topic does not have.
    #[error("{error}")]
    PartitionNotFound {
        /// The index of the record.
        index: usize,
        /// The underlying [`Error::PartitionNotFound`].
        error: Error,
    },
    /// A client-encoded batch is corrupt, too large, or of a kind that clients must not write.
    #[error("{error}")]
    Batch {
        /// The index of the batch in the request.
        batch: usize,
        error: BatchError,
    },
    /// The decompressed batches exceed the maximum request size.
    #[error("the batches decompress to more than {limit} bytes; send less data in one request")]
    DecompressedTooLarge {
        /// The maximum request size, [`tidegate_types::Limits::body_bytes`].
        limit: usize,
    },
    /// The records of a request take more memory than a partition can queue.
    #[error("the records take more than {limit} bytes when they are encoded: send fewer in one request")]
    RecordsTooLarge {
        /// The bytes that a partition can queue, [`tidegate_types::Limits::partition_in_flight_bytes`].
        limit: usize,
    },
    /// Batches that keep their original offsets, as in a restore, are out of order: they overlap, or do not follow the
    /// request's expected offset.
    #[error("{0}")]
    CopiesOutOfPlace(BatchError),
    /// The request uses two deduplication methods at once: a batch's producer id and an `Idempotency-Key`.
    #[error("a batch with a producer id cannot be sent with an Idempotency-Key; remove one of the two")]
    TwoIdentities,
    /// The request as a whole failed. [`Error::code`] tells whether something may have been written.
    #[error(transparent)]
    Refused(#[from] Error),
    /// Some partitions acknowledged their records and others did not.
    #[error("{} of {} partitions did not acknowledge their records", .0.failed().count(), .0.partitions.len())]
    Partial(PartialWrite),
}

/// The result of each partition of a request that was not written completely.
#[derive(Debug, Clone)]
pub struct PartialWrite {
    /// The result of each partition.
    pub partitions: Vec<(PartitionIndex, Result<AppendReceipt, Error>)>,
    /// For each record of the request, its partition.
    pub records: Vec<RecordPlacement>,
}

impl PartialWrite {
    /// The errors of the partitions that did not acknowledge their records.
    pub fn failed(&self) -> impl Iterator<Item = &Error> {
        self.partitions.iter().filter_map(|(_, result)| result.as_ref().err())
    }
}

impl ProduceError {
    /// The code that a client sees.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Records(_) | Self::StoredRecords { .. } => ErrorCode::RecordRejected,
            Self::Empty | Self::TooMany { .. } | Self::CopiesOutOfPlace(_) => ErrorCode::ValidationFailed,
            Self::TooLarge { .. } => ErrorCode::RecordTooLarge,
            Self::Batch { error, .. } => error.code(),
            Self::DecompressedTooLarge { .. } | Self::RecordsTooLarge { .. } => ErrorCode::BodyTooLarge,
            Self::TwoIdentities => ErrorCode::MalformedHeader,
            Self::PartitionNotFound { error, .. } | Self::Refused(error) => error.code(),
            Self::Partial(_) => ErrorCode::PartialWrite,
        }
    }
}

fn stored_detail(errors: &RecordErrors) -> String {
    let first =
        errors.listed.first().map(|error| format!("record {}: {}", error.index, error.detail)).unwrap_or_default();
    if errors.count > 1 { format!("{} records are invalid; the first error: {first}", errors.count) } else { first }
}

fn too_large_subject(index: Option<usize>) -> String {
    index.map_or_else(|| "the batch for one partition".to_owned(), |index| format!("record {index}"))
}
