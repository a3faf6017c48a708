//! Verifies stored batches and decompresses their records, within the node's memory limit.

use tidegate_cluster::expression::TooExpensive;
use tidegate_cluster::{Error, Limit, Permit};
use tidegate_types::batch::{BatchError, Records};
use tidegate_types::{Codec, ErrorCode, Offset, PartitionIndex, StoredBatch};

use crate::error::ApiError;

/// Why the records of a stored batch cannot be returned.
#[derive(Debug)]
pub(crate) enum DecompressError {
    /// The batch is damaged.
    Corrupt(BatchError),
    /// The node has no memory left for the records.
    Overloaded(Error),
    /// Evaluating the filter on a record exceeded the cost limit.
    Filter(TooExpensive),
}

impl From<TooExpensive> for DecompressError {
    fn from(error: TooExpensive) -> Self {
        Self::Filter(error)
    }
}

impl From<BatchError> for DecompressError {
    fn from(error: BatchError) -> Self {
        Self::Corrupt(error)
    }
}

impl From<Error> for DecompressError {
    fn from(error: Error) -> Self {
        Self::Overloaded(error)
    }
}

impl DecompressError {
    /// Converts this error to a response: 500 `corrupt-log`, which names the batch at `offset` (or the first batch
    /// after it), 503 `overloaded`, or 422 `filter-too-expensive`.
    pub(crate) fn into_problem(self, partition: PartitionIndex, offset: Offset) -> ApiError {
        let error = match self {
            Self::Corrupt(error) => error,
            Self::Overloaded(error) => return error.into(),
            Self::Filter(TooExpensive(offset)) => {
                let detail = format!(
                    "partition {partition}: evaluating the filter is too expensive for the record at offset \
                     {offset}; simplify the filter expression"
                );
                return ApiError::new(ErrorCode::FilterTooExpensive, detail)
                    .with("partition", partition.get())
                    .with("offset", offset.get());
            }
        };
        let detail = format!("partition {partition}: the batch at offset {offset} cannot be read: {error}");
        let problem = ApiError::new(ErrorCode::CorruptLog, &detail)
            .with("partition", partition.get())
            .with("offset", offset.get());
        problem.logging(detail)
    }
}

/// Verifies a batch and decompresses its records. The permit reserves the memory for the decompressed records;
/// uncompressed batches need none.
pub(crate) fn decompress(batch: &StoredBatch, admission: &Limit) -> Result<(Records, Permit), DecompressError> {
    batch.verify()?;
    decompress_verified(batch, admission)
}

/// As [`decompress`], for a batch whose CRC is checked already.
pub(super) fn decompress_verified(
    batch: &StoredBatch,
    admission: &Limit,
) -> Result<(Records, Permit), DecompressError> {
    let records = batch.records()?;
    let decompressed = if batch.header.codec() == Codec::None { 0 } else { records.decompressed_bytes() };
    Ok((records, admission.admit(decompressed)?))
}
