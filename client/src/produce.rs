//! Requests that write records as JSON, as JSON lines or as stored batches. Each method sends one request and does not
//! retry it.

use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use tidegate_types::{Offset, StoredBatches};

use crate::batch::MEDIA_TYPE;
use crate::client::Client;
use crate::error::Error;
use crate::record::NewRecord;
use crate::transport::call::{Call, HttpResponse};

/// When the server acknowledges records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acks {
    /// The server responds immediately, without offsets (`acks=0`). The records may still be lost.
    None,
    /// The server responds once the leader has written the records, without waiting for an fsync (`acks=1`).
    Leader,
    /// The server responds once the records are as durable as the topic's configuration requires (`acks=all`).
    #[default]
    All,
}

impl Acks {
    const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Leader => "leader",
            Self::All => "all",
        }
    }
}

/// Options of a produce call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ProduceOptions {
    /// When the server acknowledges.
    pub acks: Acks,
    /// How long the server may take to complete the write; `None` means the server's default.
    pub timeout: Option<Duration>,
}

impl ProduceOptions {
    pub(crate) fn on(self, call: Call) -> Call {
        let acks = Some(self.acks).filter(|acks| *acks != Acks::All).map(Acks::as_str);
        call.query_if("acks", acks).query_if("timeout_ms", self.timeout.map(|t| t.as_millis()))
    }
}

/// The partition, offset and timestamp with which a record was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordPosition {
    pub partition: u32,
    /// The offset in the partition.
    pub offset: u64,
    /// The record's timestamp, in milliseconds since 1970.
    pub timestamp: i64,
}

impl RecordPosition {
    /// The placeholder for an unknown offset. The offset is always unknown with [`Acks::None`]. It can also be unknown
    /// for a retried batch that was already written, because a partition remembers the offsets of only a producer's
    /// last five batches.
    pub const NO_OFFSET: u64 = u64::MAX;
}

/// The result of writing records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Produced {
    /// The position of each record, in order; empty with [`Acks::None`].
    #[serde(default)]
    pub results: Vec<RecordPosition>,
    /// How durable the records were when the server responded: `none` (no guarantee), `leader` (written by the leader),
    /// `replicated` (in the page cache of all in-sync replicas) or `fsync` (synced to disk).
    pub durability: String,
}

/// The result of writing batches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendedBatches {
    /// The offset of the first record. `None` with [`Acks::None`], and for a duplicate whose offset is not known any
    /// more.
    pub base_offset: Option<u64>,
    /// The offset of the last record. `None` with `Acks::None`, and for a duplicate batch whose offsets the partition
    /// no longer remembers.
    pub last_offset: Option<u64>,
    /// How durable the records were when the server responded: `none` (no guarantee), `leader` (written by the leader),
    /// `replicated` (in the page cache of all in-sync replicas) or `fsync` (synced to disk).
    pub durability: String,
    /// Whether the partition had the batch already and wrote nothing.
    #[serde(skip)]
    pub is_duplicate: bool,
}

/// The response header that marks a batch as a duplicate.
const DUPLICATE: &str = "producer-duplicate";

impl AppendedBatches {
    /// Parses the response to a produce request that carried `records` records. Fails if the returned offsets do not
    /// match that count.
    pub(crate) fn read(answer: &HttpResponse, acks: Acks, records: Option<u64>) -> Result<Self, Error> {
        let is_duplicate = answer.headers.get(DUPLICATE).is_some_and(|value| value.as_bytes() == b"true");
        let appended = Self { is_duplicate, ..answer.json()? };
        match appended.contradiction(acks, records) {
            None => Ok(appended),
            Some(reason) => Err(answer.unexpected(&reason)),
        }
    }

    fn contradiction(&self, acks: Acks, records: Option<u64>) -> Option<String> {
        let is_beyond = |offset: Option<u64>| offset.is_some_and(|offset| Offset::new(offset).is_none());
        if is_beyond(self.base_offset) || is_beyond(self.last_offset) {
            return Some("it has an offset beyond 2^53 - 1, the maximum".to_owned());
        }
        match (self.base_offset, self.last_offset) {
            (Some(base), Some(last)) => {
                let written = last.checked_sub(base).map(|distance| distance + 1);
                let is_right = written.is_some() && (records.is_none() || written == records);
                let sent = records.map_or_else(|| "some".to_owned(), |records| records.to_string());
                (!is_right)
                    .then(|| format!("it reports offsets {base} to {last} for {sent} records, which does not match"))
            }
            (None, None) if acks == Acks::None || self.is_duplicate => None,
            _ => Some("it does not have the records' offsets".to_owned()),
        }
    }
}

impl Produced {
    pub(crate) fn read(response: &HttpResponse, acks: Acks, records: usize) -> Result<Self, Error> {
        let produced: Self = response.json()?;
        if produced.results.iter().any(|position| Offset::new(position.offset).is_none()) {
            return Err(response.unexpected("it has an offset beyond 2^53 - 1, the maximum"));
        }
        let count = produced.results.len();
        if count != records && !(acks == Acks::None && count == 0) {
            return Err(response.unexpected(&format!("it has offsets of {count} records, not of {records} as sent")));
        }
        Ok(produced)
    }
}

/// Returns the number of records in `batches`, according to the batch headers. Returns `None` if the batches cannot be
/// parsed. That is not treated as an error here, because the server rejects invalid batches.
fn record_count(batches: &Bytes) -> Option<u64> {
    let mut count = 0_u64;
    for batch in StoredBatches::new(batches.clone()) {
        count = count.checked_add(u64::try_from(batch.ok()?.header.record_count).ok()?)?;
    }
    Some(count)
}

/// The offset of the last record that a streaming produce request wrote to one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastOffset {
    pub partition: u32,
    /// The offset of the last written record.
    pub offset: u64,
}

/// The result of a streaming produce request, whose body has one JSON record per line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducedLines {
    /// The number of written records.
    pub committed_records: u64,
    /// The last written record of each partition.
    #[serde(default)]
    pub last: Vec<LastOffset>,
    /// The line of the request body at which the server stopped, counted from 1, if it did not process the whole body.
    #[serde(default)]
    pub stopped_at_line: Option<u64>,
}

/// The body of a streaming produce request: records encoded as one line of JSON each.
#[derive(Debug, Clone, Default)]
pub struct Lines {
    bytes: Vec<u8>,
}

impl Lines {
    /// Returns a request body with no records.
    pub const fn new() -> Self {
        Self { bytes: Vec::new() }
    }

    /// Appends a record.
    ///
    /// # Errors
    /// [`Error::Input`] if the record cannot be written as JSON, or its JSON value has line breaks. In both cases,
    /// nothing is appended.
    pub fn push(&mut self, record: &NewRecord) -> Result<(), Error> {
        let start = self.bytes.len();
        let written = serde_json::to_writer(&mut self.bytes, record).map_err(|error| Error::Input(error.to_string()));
        // JSON values are preserved byte for byte, so line breaks inside a value cannot be stripped.
        let is_one_line = !self.bytes[start..].iter().any(|byte| matches!(byte, b'\n' | b'\r'));
        let result = match written {
            Ok(()) if !is_one_line => {
                Err(Error::Input("a JSON value with line breaks cannot be sent as a line; remove them".to_owned()))
            }
            other => other,
        };
        if result.is_err() {
            self.bytes.truncate(start);
            return result;
        }
        self.bytes.push(b'\n');
        Ok(())
    }

    /// The size of the request body in bytes.
    pub const fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether the request body has no records.
    pub const fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }
}

#[derive(Serialize)]
struct Envelope<'a> {
    records: &'a [NewRecord],
}

impl Client {
    /// Writes records to a topic. Each record goes to the partition that it specifies, or else to its key's partition.
    /// If any record is invalid, none is written.
    ///
    /// # Errors
    /// After `record-rejected`, `record-too-large` or `topic-not-found`, nothing was written. After `partial-write` or
    /// `write-timeout`, records may have been written. The common request errors also apply. If [`Error::side_effects`]
    /// is `Possible`, a retry can create duplicates.
    pub async fn produce(
        &self,
        topic: &str,
        records: &[NewRecord],
        options: &ProduceOptions,
    ) -> Result<Produced, Error> {
        let call = Call::new(Method::POST, ["topics", topic, "records"]).json(&Envelope { records })?;
        Produced::read(&self.send(&options.on(call)).await?, options.acks, records.len())
    }

    /// Writes records to one partition.
    ///
    /// # Errors
    /// Same as [`Client::produce`], and `partition-not-found`.
    pub async fn produce_to(
        &self,
        topic: &str,
        partition: u32,
        records: &[NewRecord],
        options: &ProduceOptions,
    ) -> Result<Produced, Error> {
        let path = ["topics", topic, "partitions", &partition.to_string(), "records"];
        let call = Call::new(Method::POST, path).json(&Envelope { records })?;
        Produced::read(&self.send(&options.on(call)).await?, options.acks, records.len())
    }

    /// Writes records to one partition, but only if the log has reached `expected_offset` and has no record at or after
    /// that offset.
    ///
    /// Transaction markers and aborted records do not count as records for this check, but they occupy offsets. The
    /// first written record can therefore get an offset higher than `expected_offset`.
    ///
    /// # Errors
    /// Fails with `offset-mismatch`, which includes `records_end`, if the condition is not met. This also happens on a
    /// retry of a successful write whose response was lost. Fails with `transaction-conflict` while the partition has
    /// an open transaction. See also [`Client::produce_to`].
    pub async fn produce_at(
        &self,
        topic: &str,
        partition: u32,
        expected_offset: u64,
        records: &[NewRecord],
        options: &ProduceOptions,
    ) -> Result<Produced, Error> {
        let path = ["topics", topic, "partitions", &partition.to_string(), "records"];
        let call = Call::new(Method::POST, path).query("expected_offset", &expected_offset);
        let call = call.json(&Envelope { records })?;
        Produced::read(&self.send(&options.on(call)).await?, options.acks, records.len())
    }

    /// Writes a stream of records. The server writes the records in parts as they arrive.
    ///
    /// # Errors
    /// If the server stops partway, the error's `extras` contain `committed_records` (the number of records written)
    /// and `line` (the line of the request body at which the server stopped). The common request errors also apply.
    pub async fn produce_lines(
        &self,
        topic: &str,
        lines: Lines,
        options: &ProduceOptions,
    ) -> Result<ProducedLines, Error> {
        let call = Call::new(Method::POST, ["topics", topic, "records", "stream"])
            .body("application/x-ndjson", lines.bytes.into());
        self.send(&options.on(call)).await?.json()
    }

    /// Atomically writes stored batches, as returned by [`crate::batch::encode`], to one partition.
    ///
    /// # Errors
    /// After `corrupt-batch`, `record-rejected` or `record-too-large`, nothing was written. [`Error::BadResponse`] if
    /// the offsets in the response do not match the records. See also [`Client::produce_to`].
    pub async fn produce_batches(
        &self,
        topic: &str,
        partition: u32,
        batches: Bytes,
        options: &ProduceOptions,
    ) -> Result<AppendedBatches, Error> {
        let records = record_count(&batches);
        let call = Call::new(Method::POST, ["topics", topic, "partitions", &partition.to_string(), "batches"])
            .body(MEDIA_TYPE, batches);
        AppendedBatches::read(&self.send(&options.on(call)).await?, options.acks, records)
    }

    /// Copies batches fetched from another log to one partition, preserving their offsets and timestamps. The write is
    /// atomic, and happens only if the partition's log ends at `expected_offset`. Offsets that no batch covers remain
    /// empty. Producer ids are dropped.
    ///
    /// # Errors
    /// Fails with `offset-mismatch` if the log ends elsewhere, for example on a retry of a successful write whose
    /// response was lost. Can also fail with `corrupt-batch`, `record-rejected` or `body-too-large`. See also
    /// [`Client::produce_batches`].
    pub async fn copy_batches(
        &self,
        topic: &str,
        partition: u32,
        expected_offset: u64,
        batches: Bytes,
    ) -> Result<AppendedBatches, Error> {
        let offsets = end_of(&batches).and_then(|end| end.checked_sub(expected_offset));
        let call = Call::new(Method::POST, ["topics", topic, "partitions", &partition.to_string(), "batches"])
            .body(MEDIA_TYPE, batches);
        AppendedBatches::read(&self.send(&call.query("expected_offset", &expected_offset)).await?, Acks::All, offsets)
    }
}

/// Returns the offset after the last batch in `batches`. Returns `None` if the batches cannot be parsed. That is not
/// treated as an error here, because the server rejects invalid batches.
fn end_of(batches: &Bytes) -> Option<u64> {
    let last = StoredBatches::new(batches.clone()).last()?.ok()?;
    Some(last.header.last_offset().get() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Value;
    use serde_json::value::RawValue;

    /// A response whose offsets do not match the sent records is not treated as an acknowledgement.
    #[test]
    fn inconsistent_acknowledgements() {
        let accepts = |base_offset, last_offset, is_duplicate, acks, records| {
            AppendedBatches { base_offset, last_offset, durability: "fsync".to_owned(), is_duplicate }
                .contradiction(acks, records)
                .is_none()
        };
        let is_accepted = |base, last, acks, records| accepts(base, last, false, acks, records);
        for (base, last, wanted) in [
            (None, None, true),
            (Some(7), Some(8), true),
            (Some(7), Some(9), false),
            (Some(7), None, false),
            (None, Some(8), false),
        ] {
            assert_eq!(accepts(base, last, true, Acks::All, Some(2)), wanted, "{base:?} to {last:?}, a duplicate");
        }
        let largest = Offset::MAX.get();
        for (base, last, acks, records, wanted) in [
            (Some(7), Some(7), Acks::All, Some(1), true),
            (Some(7), Some(9), Acks::Leader, Some(3), true),
            (Some(7), Some(9), Acks::All, None, true),
            (Some(largest), Some(largest), Acks::All, Some(1), true),
            (None, None, Acks::None, Some(3), true),
            (None, None, Acks::All, Some(3), false),
            (None, None, Acks::Leader, None, false),
            (Some(7), None, Acks::All, Some(1), false),
            (None, Some(7), Acks::None, Some(1), false),
            (Some(7), Some(9), Acks::All, Some(2), false),
            (Some(9), Some(7), Acks::All, None, false),
            (Some(largest), Some(largest + 1), Acks::All, Some(2), false),
            (Some(u64::MAX), Some(u64::MAX), Acks::None, Some(1), false),
        ] {
            assert_eq!(
                is_accepted(base, last, acks, records),
                wanted,
                "{base:?} to {last:?} for {records:?} with {acks:?}"
            );
        }
    }

    /// A record is one line with the exact bytes of its value. A value with line breaks is rejected.
    #[test]
    fn a_record_is_a_line() {
        let mut lines = Lines::new();
        let json = |text: &str| NewRecord::new(Value::Json(RawValue::from_string(text.to_owned()).unwrap()));
        lines.push(&json(r#"{ "a":"x\ny"}"#)).unwrap();
        assert!(matches!(lines.push(&json("{\n}")), Err(Error::Input(_))));
        lines.push(&NewRecord::text("a\nb")).unwrap();
        let text = String::from_utf8(lines.bytes).unwrap();
        assert_eq!(text, "{\"value\":{ \"a\":\"x\\ny\"}}\n{\"text\":\"a\\nb\"}\n");
    }
}
