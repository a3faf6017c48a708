//! Writes queue records as JSON. Each is a fetched record plus queue-specific fields.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use bytes::Bytes;
use serde::Serialize;
use tidegate_cluster::{Error, Job, Limit, Permit, QueueRecord};
use tidegate_types::Encoding;

use super::write_json::{RecordWriter, ValueFormat};
use super::write_value::{self, FoundRecord};
use crate::headers::number_value;

/// An upper bound on the size of a record's queue-specific fields, in bytes.
const FIELD_BYTES: usize = 256;

const ID: HeaderName = HeaderName::from_static("record-id");
const TOPIC: HeaderName = HeaderName::from_static("record-topic");
const PARTITION: HeaderName = HeaderName::from_static("record-partition");
const OFFSET: HeaderName = HeaderName::from_static("record-offset");
const DELIVERY: HeaderName = HeaderName::from_static("delivery");

/// The extra JSON fields of a record that a queue delivers to a worker, such as the receipt for acknowledging it.
#[derive(Debug)]
pub(crate) struct DeliveryFields<'j> {
    id: &'j str,
    receipt: Option<&'j str>,
    delivery: u32,
}

impl<'j> DeliveryFields<'j> {
    pub(crate) fn of(job: &'j Job) -> Self {
        Self { id: &job.record.id, receipt: Some(&job.receipt), delivery: job.delivery.number }
    }

    pub(crate) fn without_receipt(job: &'j Job) -> Self {
        Self { receipt: None, ..Self::of(job) }
    }
}

/// Extra JSON fields to append to a record.
pub trait MoreFields {
    /// Writes a comma and the fields, and closes the object.
    fn put(&self, out: &mut Vec<u8>);
}

impl<T: Serialize> MoreFields for T {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend(further_fields(self));
    }
}

/// Writes the record id and the receipt without JSON escaping, because they contain no special characters.
impl MoreFields for DeliveryFields<'_> {
    fn put(&self, out: &mut Vec<u8>) {
        let mut number = itoa::Buffer::new();
        let receipt = self.receipt.map_or(["", ""], |receipt| [r#"","receipt":""#, receipt]);
        let delivery = [r#"","delivery":"#, number.format(self.delivery), "}"];
        for text in [r#","id":""#, self.id].into_iter().chain(receipt).chain(delivery) {
            out.extend_from_slice(text.as_bytes());
        }
    }
}

/// Builds a JSON document that contains an array of queue records.
#[derive(Debug)]
pub struct JobWriter {
    out: Vec<u8>,
    writer: RecordWriter,
    /// The position in the output at which the array of records begins.
    start: usize,
}

impl JobWriter {
    /// Starts the output with `head`, the JSON before the first record. Memory is reserved from the limit `admission`.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub fn new<'r>(
        head: &[u8],
        records: impl Iterator<Item = &'r QueueRecord>,
        format: ValueFormat,
        admission: &Limit,
    ) -> Result<Self, Error> {
        let estimates = records.map(|record| record.record.get().content_bytes() + FIELD_BYTES);
        let capacity = head.len() + estimates.sum::<usize>() + 2 * FIELD_BYTES;
        let writer = RecordWriter::new(format, usize::MAX, admission.admit(capacity)?);

        let mut out = Vec::with_capacity(capacity);
        out.extend_from_slice(head);
        Ok(Self { out, writer, start: head.len() })
    }

    /// Adds a record with the extra fields of `more`, which must not be empty.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub fn push(&mut self, record: &QueueRecord, more: &impl MoreFields) -> Result<(), Error> {
        self.begin(record);
        self.writer.write(&mut self.out, &record.record.get())?;
        self.add_fields(more);
        Ok(())
    }

    /// Like [`JobWriter::push`], but for an oversized record, whose value and headers are left out.
    pub(crate) fn push_omitted(&mut self, record: &QueueRecord, more: &impl MoreFields, bytes: usize) {
        self.begin(record);
        self.writer.write_omitted(&mut self.out, &record.record.get(), &record.partition, bytes);
        self.add_fields(more);
    }

    /// Removes and returns the list elements written so far.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        self.out.split_off(self.start)
    }

    /// Closes the array of records and appends `tail`. Returns the JSON and its memory reservation.
    pub fn finish(mut self, tail: &[u8]) -> (Vec<u8>, Permit) {
        self.out.push(b']');
        self.out.extend_from_slice(tail);
        (self.out, self.writer.into_permit())
    }

    fn begin(&mut self, QueueRecord { partition: at, .. }: &QueueRecord) {
        if self.out.len() > self.start {
            self.out.push(b',');
        }
        self.writer.begin_partition(Some(&at.topic), at.partition, Encoding::Unknown);
    }

    fn add_fields(&mut self, more: &impl MoreFields) {
        self.out.pop();
        more.put(&mut self.out);
    }
}

/// Serializes an object's fields with a leading comma, for appending after a list. The object must not be empty.
pub(crate) fn further_fields(object: &impl Serialize) -> Vec<u8> {
    let mut text = serde_json::to_vec(object).unwrap_or_default();
    text.first_mut().into_iter().for_each(|brace| *brace = b',');
    text
}

/// The value of a delivered record as a body, and the headers that describe it.
pub(crate) fn raw_value(job: &Job) -> (HeaderMap, Bytes) {
    let QueueRecord { id, partition: at, record, .. } = &job.record;
    let record = record.get();
    let found = FoundRecord::from(&record);

    let mut headers = write_value::headers(&found);
    for (name, text) in [(ID, id.as_str()), (TOPIC, at.topic.as_str())] {
        headers.extend(HeaderValue::from_str(text).ok().map(|value| (name, value)));
    }
    headers.insert(PARTITION, number_value(at.partition.get()));
    headers.insert(OFFSET, number_value(record.offset.get()));
    headers.insert(DELIVERY, number_value(job.delivery.number));
    (headers, found.value.unwrap_or_default())
}
