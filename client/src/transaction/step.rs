//! Builds a step, which is everything that one request adds to a transaction, and validates the step's results.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::admin::group::GroupOffset;
use crate::error::Error;
use crate::produce::RecordPosition;
use crate::record::{ConditionalRecord, NewRecord};
use crate::transport::call::HttpResponse;

/// The writes that one request adds to a transaction: records for any topics, one group's offsets, and one queue's
/// acknowledgements.
///
/// If the server rejects records, the error's `pointer` says which ones. For example, `/produce/2` means the records of
/// the third `produce` or `produce_at` call.
#[derive(Debug, Clone, Default, Serialize)]
#[must_use]
pub struct Step {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    produce: Vec<Part>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) group: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<Value>,
}

#[derive(Debug, Clone, Serialize)]
struct Part {
    topic: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expected_offset: Option<u64>,
    records: Vec<ConditionalRecord>,
}

/// The positions of the records that one `produce` or `produce_at` call added to a [`Step`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducedPart {
    pub topic: String,
    /// The position of each record, in order.
    pub results: Vec<RecordPosition>,
}

fn unconditional(records: impl IntoIterator<Item = NewRecord>) -> Vec<ConditionalRecord> {
    records.into_iter().map(|record| ConditionalRecord { record, expected_key_end: None }).collect()
}

impl Step {
    /// Returns a step with no records, offsets or acknowledgements.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds records for a topic. Each goes to the partition that it names, or to the partition of its key.
    pub fn produce(mut self, topic: &str, records: impl IntoIterator<Item = NewRecord>) -> Self {
        let records = unconditional(records);
        if !records.is_empty() {
            self.produce.push(Part { topic: topic.to_owned(), partition: None, expected_offset: None, records });
        }
        self
    }

    /// Adds records for one partition, on the condition that the log has reached `expected_offset` and has no record at
    /// or after that offset. `records` must not be empty, or the server rejects the request.
    pub fn produce_at(
        mut self,
        topic: &str,
        partition: u32,
        expected_offset: u64,
        records: impl IntoIterator<Item = NewRecord>,
    ) -> Self {
        self.produce.push(Part {
            topic: topic.to_owned(),
            partition: Some(partition),
            expected_offset: Some(expected_offset),
            records: unconditional(records),
        });
        self
    }

    /// Adds records for one key of a topic with a key index, on the condition that the key's `key_end` is still
    /// `expected_key_end`. Otherwise the step fails with `key-changed`. `records` must not be empty, or the server
    /// rejects the request.
    pub fn append_to_key(
        mut self,
        topic: &str,
        key: &[u8],
        expected_key_end: u64,
        records: impl IntoIterator<Item = NewRecord>,
    ) -> Self {
        let records = ConditionalRecord::of_key(&Bytes::copy_from_slice(key), Some(expected_key_end), records);
        self.produce.push(Part { topic: topic.to_owned(), partition: None, expected_offset: None, records });
        self
    }

    /// Sets the offsets to commit for a group that has no members. Replaces any offsets set earlier in this step.
    pub fn offsets(mut self, group: &str, offsets: &[GroupOffset]) -> Self {
        self.group = Some(json!({"id": group, "offsets": offsets}));
        self
    }

    /// Sets the queue records to acknowledge, replacing any set earlier in this step. The step fails with `lease-lost`
    /// if one of the records has been delivered to another worker.
    pub fn acknowledge<'r>(mut self, queue: &str, receipts: impl IntoIterator<Item = &'r str>) -> Self {
        self.queue = Some(json!({"name": queue, "ack": Vec::from_iter(receipts)}));
        self
    }

    pub(crate) const fn has_records(&self) -> bool {
        !self.produce.is_empty()
    }

    /// Checks that the response has a partition and offset for each record that was sent, so that an incomplete
    /// response is not reported as a successful write.
    pub(super) fn check(&self, produced: &[ProducedPart], response: &HttpResponse) -> Result<(), Error> {
        let sent = self.produce.iter().map(|part| (&part.topic, part.records.len()));
        let is_same = sent.eq(produced.iter().map(|part| (&part.topic, part.results.len())));
        if is_same { Ok(()) } else { Err(response.unexpected("it does not have the offset of each record")) }
    }
}
