//! What one request of a transaction writes, and its results.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::admin::group::GroupOffset;
use crate::error::Error;
use crate::produce::RecordPosition;
use crate::record::NewRecord;
use crate::transport::call::HttpResponse;

/// Records for any topics, the offsets of one group, and the acknowledgements of one queue. Each call that adds records
/// is a part. The `pointer` of a problem names a part by its place, such as `/produce/2`.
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
    records: Vec<NewRecord>,
}

/// The result of one part of a [`Step`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducedPart {
    /// The topic.
    pub topic: String,
    /// The position of each record, in order.
    pub results: Vec<RecordPosition>,
}

impl Step {
    /// Returns a step without parts.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds records for a topic. Each goes to the partition that it names, or to the partition of its key.
    pub fn produce(mut self, topic: &str, records: impl IntoIterator<Item = NewRecord>) -> Self {
        let records = Vec::from_iter(records);
        if !records.is_empty() {
            self.produce.push(Part { topic: topic.to_owned(), partition: None, expected_offset: None, records });
        }
        self
    }

    /// Adds records for one partition, with a condition: no record stands at or after `expected_offset`, and the log
    /// is not shorter. The server refuses a condition without records.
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
            records: Vec::from_iter(records),
        });
        self
    }

    /// Sets offsets of a group without members, in place of those of an earlier call.
    pub fn offsets(mut self, group: &str, offsets: &[GroupOffset]) -> Self {
        self.group = Some(json!({"id": group, "offsets": offsets}));
        self
    }

    /// Acknowledges records of a queue, in place of those of an earlier call. The step fails with `lease-lost` if
    /// another worker has got one of them.
    pub fn acknowledge<'r>(mut self, queue: &str, receipts: impl IntoIterator<Item = &'r str>) -> Self {
        self.queue = Some(json!({"name": queue, "ack": Vec::from_iter(receipts)}));
        self
    }

    pub(crate) const fn has_records(&self) -> bool {
        !self.produce.is_empty()
    }

    /// Results that cannot belong to this step are an error, not an acknowledgement.
    pub(super) fn check(&self, produced: &[ProducedPart], answer: &HttpResponse) -> Result<(), Error> {
        let sent = self.produce.iter().map(|part| (&part.topic, part.records.len()));
        let is_same = sent.eq(produced.iter().map(|part| (&part.topic, part.results.len())));
        if is_same { Ok(()) } else { Err(answer.unexpected("it does not have the offset of each record")) }
    }
}
