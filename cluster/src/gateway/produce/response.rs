//! Where the records of a request are.

use std::collections::BTreeMap;

use tidegate_types::PartitionIndex;

use crate::append::AppendReceipt;

/// Where the records of a request are.
#[derive(Debug, Clone, Default)]
pub struct ProduceResponse {
    /// The partitions that have records of the request, each once.
    pub partitions: Vec<PartitionResult>,
    /// For each record of the request, its partition. Empty for stored batches.
    pub records: Vec<RecordPlacement>,
    /// The sequence that the producer's next request has to have, if it numbers its records.
    pub next_sequence: Option<i32>,
}

/// Where the records of a request for one partition are.
#[derive(Debug, Clone)]
pub struct PartitionResult {
    /// The partition.
    pub partition: PartitionIndex,
    /// Its acknowledgement; `None` with [`Acks::None`](crate::Acks::None).
    pub receipt: Option<AppendReceipt>,
    /// If an earlier request wrote the records: their timestamps in milliseconds, by offset. Records that no longer
    /// exist are missing.
    pub timestamps: BTreeMap<u64, i64>,
}

/// The partition of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordPlacement {
    /// The partition's index in the list of the request's partitions.
    pub part: usize,
    /// The record's timestamp in milliseconds, unless the topic replaces it.
    pub timestamp: i64,
}
