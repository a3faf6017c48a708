//! Chooses the partition of each record of a request.

use tidegate_model::metadata::image::Topic;
use tidegate_types::{PartitionIndex, partitioner};

use super::topic_rules::{NewRecord, RecordError, RecordField, RecordRule};
use crate::gateway::Gateway;

/// Assigns one request's records to partitions.
#[derive(Debug)]
pub(super) struct Partitioner {
    /// The partition that the request names: all its records belong there.
    fixed: Option<PartitionIndex>,
    /// The partition of records without a key. It is chosen once for a request, so that these records stay together.
    keyless: Option<PartitionIndex>,
    /// The number of partitions over which the keys of records are spread.
    partition_count: u32,
}

impl Partitioner {
    pub(super) fn new(fixed: Option<PartitionIndex>, keyless: Option<PartitionIndex>, partition_count: u32) -> Self {
        Self { fixed, keyless, partition_count }
    }

    /// Chooses a record's partition: the partition that the request names, else the one that the record names, else by
    /// the record's key. Does not check that the partition exists.
    pub(super) fn partition_of(
        &mut self,
        gateway: &Gateway,
        topic: &Topic,
        record: &NewRecord<'_>,
    ) -> Result<PartitionIndex, RecordError> {
        match (self.fixed, record.partition, record.key) {
            // A partition that the topic does not have is refused by `Produce::push`.
            (Some(fixed), Some(named), _) if named != fixed && topic.partition(named).is_some() => {
                let detail = "the record's partition differs from the partition in the URL path";
                Err(RecordError::new(RecordField::Partition, RecordRule::PartitionDiffers, detail))
            }
            (_, Some(partition), _) | (Some(partition), None, _) => Ok(partition),
            (None, None, Some(key)) => Ok(partitioner::partition_for_key(key, self.partition_count)),
            (None, None, None) => Ok(*self.keyless.get_or_insert_with(|| gateway.keyless_partition(topic))),
        }
    }
}

impl Gateway {
    /// The partition for the next records without a key. It changes every 256 calls.
    pub fn keyless_partition(&self, topic: &Topic) -> PartitionIndex {
        self.broker.partitions().sticky(topic)
    }
}
