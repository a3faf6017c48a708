//! Collects one request's records for one partition into a batch, or into several if the request may be split.

use tidegate_types::limits::{BATCH_HEADER_BYTES, COALESCE_BYTES_MAX};
use tidegate_types::{PartitionIndex, ProducerSequence, RecordSet, RecordSetBuilder};

use super::topic_rules::TopicRules;
use crate::stored::append::Payload;

/// Builds the batches for one partition of a produce request.
#[derive(Debug)]
pub(super) struct Part<'l> {
    pub(super) partition: PartitionIndex,
    /// The completed batches, each with its record count.
    full: Vec<(RecordSet, u32)>,
    /// The batch that is currently being filled.
    pub(super) set: RecordSetBuilder<'l>,
    /// The number of records in the last batch, including invalid ones.
    pub(super) records: u32,
    /// An upper bound on the encoded size of the last batch's records.
    bytes_max: usize,
}

impl<'l> Part<'l> {
    pub(super) fn new(partition: PartitionIndex, set: RecordSetBuilder<'l>) -> Self {
        Self { partition, full: Vec::new(), set, records: 0, bytes_max: 0 }
    }

    /// Starts a new batch if a record of up to `bytes` might not fit into the last one. This uses upper bounds, because
    /// actual encoded sizes depend on the current time and a retry must be split into the same batches.
    pub(super) fn make_room(&mut self, bytes: usize, rules: &TopicRules<'l>) {
        let is_full = usize::try_from(self.records).is_ok_and(|records| records >= rules.limits.records_per_request)
            || BATCH_HEADER_BYTES + self.bytes_max + bytes > rules.batch_bytes_max.min(COALESCE_BYTES_MAX);
        if is_full && self.records > 0 {
            let next = RecordSetBuilder::with_capacity(rules.limits, self.set.len(), self.set.bytes());
            self.full.push((std::mem::replace(&mut self.set, next).finish(), std::mem::take(&mut self.records)));
            self.bytes_max = 0;
        }
        self.bytes_max += bytes;
    }

    /// Whether the records take several batches.
    pub(super) fn is_divided(&self) -> bool {
        !self.full.is_empty()
    }

    /// The number of records of each batch.
    pub(super) fn batches(&self) -> impl Iterator<Item = u32> + '_ {
        self.full.iter().map(|(_, records)| *records).chain([self.records])
    }

    /// Builds the payload to append. `sequences` has one entry for each batch, or is empty.
    pub(super) fn into_payload(self, sequences: &[(ProducerSequence, u32)]) -> Payload {
        let mut sequences = sequences.iter().map(|(producer, _)| *producer);
        if self.full.is_empty() {
            return Payload::Records { set: self.set.finish(), producer: sequences.next() };
        }
        let sets = self.full.into_iter().map(|(set, _)| set).chain([self.set.finish()]);
        Payload::Batches(
            sets.flat_map(|set| Payload::Records { set, producer: sequences.next() }.into_batches()).collect(),
        )
    }
}
