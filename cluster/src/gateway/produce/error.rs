//! Why a produce failed.

use tidegate_model::error::Error;
use tidegate_types::{BatchError, ErrorCode, PartitionIndex};

use super::response::RecordPlacement;
use super::topic_rules::RecordErrors;
use crate::stored::append::AppendReceipt;

/// Why a produce failed. Unless the variant says otherwise, nothing was written.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProduceError {
    /// Records break rules.
    #[error("{0}")]
    Records(RecordErrors),
    /// Records of a stored batch break rules.
    #[error("{}", stored_detail(errors))]
    StoredRecords {
        /// The index of the batch in the request.
        batch: usize,
        /// The errors, by the records' indexes in the batch.
        errors: RecordErrors,
    },
    /// The request has no records.
    #[error("at least one record is needed")]
    Empty,
    /// The request has more records, or more stored batches, than the limit.
    #[error("a request has at most {limit} {what}")]
    TooMany {
        /// `records` or `batches`.
        what: &'static str,
        /// [`tidegate_types::Limits::records_per_request`].
        limit: usize,
    },
    /// Records that have to be in one batch exceed the topic's `max.message.bytes`.
    #[error("{} takes {actual} bytes, more than max.message.bytes = {limit}", too_large_subject(*index))]
    TooLarge {
        /// The index of the record, if one record is too large by itself.
        index: Option<usize>,
        /// The size of the batch, at least.
        actual: usize,
        /// The topic's `max.message.bytes`.
        limit: usize,
    },
    /// A record names a partition that the topic does not have.
    #[error("{error}")]
    PartitionNotFound {
        /// The index of the record.
        index: usize,
        /// [`Error::PartitionNotFound`].
        error: Error,
    },
    /// A stored batch is damaged, too large, or of a kind that clients must not write.
    #[error("{error}")]
    Batch {
        /// The index of the batch in the request.
        batch: usize,
        /// The cause.
        error: BatchError,
    },
    /// The stored batches unpack to more than a request may have.
    #[error("the batches unpack to more than {limit} bytes")]
    DecompressedTooLarge {
        /// [`tidegate_types::Limits::body_bytes`].
        limit: usize,
    },
    /// The records of a request take more memory than a partition can queue.
    #[error("the records take more than {limit} bytes when they are encoded: send fewer in one request")]
    RecordsTooLarge {
        /// [`tidegate_types::Limits::partition_in_flight_bytes`].
        limit: usize,
    },
    /// The copies do not follow the expected offset, or overlap.
    #[error("{0}")]
    CopiesOutOfPlace(BatchError),
    /// A stored batch has a producer id, but the request has an `Idempotency-Key`.
    #[error("the batch has a producer id, which says the same: drop it, or the key")]
    TwoIdentities,
    /// The request as a whole failed. [`Error::code`] tells whether something may have been written.
    #[error(transparent)]
    Refused(#[from] Error),
    /// Some partitions have confirmed their records and others have not.
    #[error("{} of {} partitions failed to confirm their records", .0.failed().count(), .0.partitions.len())]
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
    /// The errors of the partitions that have not confirmed their records.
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
    if errors.count > 1 { format!("{} records break rules; the first: {first}", errors.count) } else { first }
}

fn too_large_subject(index: Option<usize>) -> String {
    index.map_or_else(|| "what is to be one batch".to_owned(), |index| format!("record {index}"))
}
