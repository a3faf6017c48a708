//! The result of a produce request: the partition, offset and timestamp of each record.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_storage::Isolation;
use tidegate_types::{BatchError, PartitionIndex, StoredBatches};

use crate::gateway::Gateway;
use crate::gateway::cpu::Work;
use crate::stored::append::{AppendReceipt, DuplicateStatus};
use crate::subscription::{FetchLimits, OffsetReset, StartPosition};

/// The partitions and offsets to which a request's records were written.
#[derive(Debug, Clone, Default)]
pub struct ProduceResponse {
    /// The partitions that have records of the request, each once.
    pub partitions: Vec<PartitionResult>,
    /// The partition of each record in the request. Empty if the client sent encoded batches.
    pub records: Vec<RecordPlacement>,
    /// The sequence number that the producer must use next, if it uses sequence numbers.
    pub next_sequence: Option<i32>,
}

/// The result of a produce request in one partition.
#[derive(Debug, Clone)]
pub struct PartitionResult {
    pub partition: PartitionIndex,
    /// The result of the append, with its offsets; `None` with [`Acks::None`](crate::Acks::None).
    pub receipt: Option<AppendReceipt>,
    /// The stored timestamps of the records, in milliseconds, by offset. Filled in only if the request is a retry and
    /// an earlier attempt wrote the records. Records that no longer exist have no entry.
    pub timestamps: BTreeMap<u64, i64>,
}

/// The partition of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordPlacement {
    /// The partition's index in the list of the request's partitions.
    pub part: usize,
    /// The record's timestamp in milliseconds. It does not apply in a `LogAppendTime` topic, where the leader assigns
    /// the timestamp.
    pub timestamp: i64,
}

/// The limits for reading back a retried request's timestamps. The read never waits, because the records are already
/// acknowledged.
const LIMITS: FetchLimits =
    FetchLimits { max_bytes: 1 << 20, min_bytes: 0, max_wait: Duration::ZERO, max_offsets: None };

/// Reads back the stored timestamps for a retried produce request, so that its response matches the first attempt's.
impl Gateway {
    /// Adds the timestamps of records that an earlier request wrote. Records that no longer exist, or cannot be read
    /// now, get none.
    pub async fn add_written_timestamps(&self, topic: &Topic, response: &mut ProduceResponse) {
        for PartitionResult { partition, receipt, timestamps } in &mut response.partitions {
            let Some(receipt) = receipt.as_ref().filter(|receipt| receipt.origin == DuplicateStatus::Replayed) else {
                continue;
            };
            // The reader is large. Without the box it would be part of the future of every produce.
            match Box::pin(read_timestamps(self, topic, *partition, receipt)).await {
                Ok(found) => *timestamps = found,
                Err(error) => {
                    tracing::warn!(
                        topic = %topic.name, %partition, code = %error.code(),
                        "could not read the original timestamps for a retry"
                    );
                }
            }
        }
    }
}

async fn read_timestamps(
    gateway: &Gateway,
    topic: &Topic,
    partition: PartitionIndex,
    receipt: &AppendReceipt,
) -> Result<BTreeMap<u64, i64>, Error> {
    let first = receipt.base_offset.get();
    let last = receipt.last_offset.get();
    // The first records may have been trimmed. An open transaction before them must not hide them.
    let from = StartPosition::Offset(first);
    let mut reader =
        gateway.subscribe_to(topic, partition, from, OffsetReset::Earliest, Isolation::Uncommitted).await?;
    let mut found = BTreeMap::new();
    while let Some(fetched) = reader.next(LIMITS).await?.pop() {
        let work = Work::on_batches(&fetched.batches);
        let next = fetched.next_offset.get();
        found.extend(gateway.compute(work, move || timestamps(&fetched.batches, first, last)).await??);
        if next > last {
            break;
        }
    }
    Ok(found)
}

fn timestamps(batches: &Bytes, first: u64, last: u64) -> Result<Vec<(u64, i64)>, BatchError> {
    let mut found = Vec::new();
    for batch in StoredBatches::new(batches.clone()) {
        let batch = batch?;
        if batch.header.last_offset().get() < first || batch.header.first_offset().get() > last {
            continue;
        }
        for record in &batch.records()? {
            let record = record?;
            if (first..=last).contains(&record.offset.get()) {
                found.push((record.offset.get(), record.timestamp.millis()));
            }
        }
    }
    Ok(found)
}
