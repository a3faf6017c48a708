//! Requests that fetch records (as JSON, as stored batches or as a single value) and look up a partition's offsets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_types::limits::BATCH_DECOMPRESSED_BYTES_MAX;
use tidegate_types::{Offset, StoredBatch, StoredBatches};

use crate::client::Client;
use crate::error::Error;
use crate::record::Record;
use crate::transport::call::{Call, HttpResponse, ResponseLimit};

/// The largest `max_bytes` that a fetch can request. It also limits the response if the fetch sets no `max_bytes`.
const FETCH_BYTES_MAX: u64 = 64 << 20;
/// The maximum size of a record as JSON: six characters for each escaped byte of the value, plus the key and headers.
pub(crate) const JSON_RECORD_BYTES: usize = 6 * BATCH_DECOMPRESSED_BYTES_MAX + (2 << 20);
/// The bytes allowed in a JSON fetch response for everything except the records.
const JSON_AROUND_BYTES: usize = 4 << 10;
/// The maximum size of one response to a filtered fetch, in bytes.
const FILTERED_BYTES: usize = 4 << 20;
const FILTERED_RECORDS: usize = 10_000;

/// Where reading starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StartPosition {
    /// Starts at the partition's earliest record.
    #[default]
    Earliest,
    /// Starts at the last stable offset, so that only new records are read.
    Latest,
    /// Starts at this offset.
    Offset(u64),
    /// Starts at the first record with this timestamp or a later one, in milliseconds since 1970.
    Timestamp(i64),
    /// Starts this number of records before the end of the partition.
    Tail(u64),
}

/// What a fetch does if the requested offset is out of range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OffsetReset {
    /// The fetch fails with an error.
    #[default]
    Error,
    /// Reading starts at the earliest record.
    Earliest,
    /// Reading starts at the last stable offset.
    Latest,
}

/// The parameters of a fetch. `None` means the server's default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Fetch {
    /// Where reading starts.
    pub from: StartPosition,
    /// What to do if the start offset is out of range.
    pub reset: OffsetReset,
    /// The maximum number of records to return.
    pub max_records: Option<u32>,
    /// The maximum number of bytes to return. A single record or batch may exceed it.
    pub max_bytes: Option<u64>,
    /// The server delays its response until this many bytes are available, or until `max_wait` has passed.
    pub min_bytes: Option<u64>,
    /// How long the server may wait for records.
    pub max_wait: Option<Duration>,
}

impl Fetch {
    /// Starts at `offset`, with the server's defaults.
    pub fn from_offset(offset: u64) -> Self {
        Self { from: StartPosition::Offset(offset), ..Self::default() }
    }

    /// Returns the offset at which the response must start. It is known only if the fetch specifies an offset and does
    /// not allow an offset reset.
    pub(crate) fn start(&self) -> Option<u64> {
        match (self.from, self.reset) {
            (StartPosition::Offset(offset), OffsetReset::Error) => Some(offset),
            _ => None,
        }
    }

    fn bytes(&self) -> usize {
        usize::try_from(self.max_bytes.unwrap_or(FETCH_BYTES_MAX)).unwrap_or(usize::MAX)
    }

    /// Adds these parameters to a request for records as JSON, and limits the size of its response.
    pub(crate) fn on_records(&self, call: Call) -> Call {
        let bound = ResponseLimit::Bytes(self.bytes().max(JSON_RECORD_BYTES) + JSON_AROUND_BYTES);
        self.on(call).query_if("max_records", self.max_records).bounded(bound)
    }

    fn on(&self, call: Call) -> Call {
        let call = match self.from {
            StartPosition::Earliest => call.query("at", "earliest"),
            StartPosition::Latest => call.query("at", "latest"),
            StartPosition::Offset(offset) => call.query("offset", &offset),
            StartPosition::Timestamp(millis) => call.query("timestamp", &millis),
            StartPosition::Tail(records) => call.query("tail", &records),
        };
        let reset = match self.reset {
            OffsetReset::Error => None,
            OffsetReset::Earliest => Some("earliest"),
            OffsetReset::Latest => Some("latest"),
        };
        call.query_if("offset_reset", reset)
            .query_if("max_bytes", self.max_bytes)
            .query_if("min_bytes", self.min_bytes)
            .query_if("max_wait_ms", self.max_wait.map(|wait| wait.as_millis()))
    }
}

/// The records that one fetch returned, with the partition's offsets.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct FetchedRecords {
    /// The fetched records in offset order; may be empty.
    pub records: Vec<Record>,
    /// The offset for the next fetch.
    pub next_offset: u64,
    /// The high watermark. Records below it are acknowledged.
    pub high_watermark: u64,
    /// The last stable offset, below which no transaction is open. `None` if the server does not support transactions,
    /// or if the leader does not know this offset yet.
    pub last_stable_offset: Option<u64>,
    /// The partition's log start offset.
    pub log_start_offset: u64,
    /// Whether the fetch reached the end of the partition's readable records.
    pub caught_up: bool,
    /// The recommended pause before the next fetch.
    #[serde(default)]
    pub poll_after_ms: u64,
}

/// Fetched batches.
#[derive(Debug, Clone)]
pub struct FetchedBatches {
    /// Complete batches, one after the other. The first may begin before the requested offset.
    pub bytes: Bytes,
    /// The offset for the next fetch.
    pub next_offset: u64,
    /// The high watermark. Records below it are acknowledged.
    pub high_watermark: u64,
    /// The last stable offset, below which no transaction is open. `None` if the server does not support transactions,
    /// or if the leader does not know this offset yet.
    pub last_stable_offset: Option<u64>,
    /// The partition's log start offset.
    pub log_start_offset: u64,
    /// Whether the client cannot tell where the partition's readable records end. This is the case if the response
    /// neither reports a last stable offset nor says that the fetch reached the end.
    pub(crate) is_end_unknown: bool,
}

impl FetchedRecords {
    /// Parses a JSON fetch response, and checks that its records' offsets increase from `start` and stay below
    /// `next_offset`.
    pub(crate) fn read(response: &HttpResponse, start: Option<u64>) -> Result<Self, Error> {
        let page: Self = response.json()?;
        let mut next = start.unwrap_or(0);
        for record in &page.records {
            if record.offset < next || record.offset >= page.next_offset {
                return Err(
                    response.unexpected(&format!("record offset {} is out of order or out of range", record.offset))
                );
            }
            next = record.offset + 1;
        }
        if page.next_offset < next || Offset::new(page.next_offset).is_none() {
            return Err(response.unexpected(&format!("its next offset {} moves backwards", page.next_offset)));
        }
        Ok(page)
    }
}

impl FetchedBatches {
    /// Parses a binary fetch response, and validates its offsets so that the client neither skips records nor loops.
    ///
    /// The batches must be complete, with offsets that increase from `start`. The `next-offset` header is normally the
    /// offset after the last batch. It may be as high as the last stable offset, because the server skips transaction
    /// markers and aborted records.
    pub(crate) fn read(response: &HttpResponse, start: Option<u64>) -> Result<Self, Error> {
        let last_stable_offset = response.header("last-stable-offset").ok();
        let fetched = Self {
            next_offset: response.header("next-offset")?,
            high_watermark: response.header("high-watermark")?,
            last_stable_offset,
            is_end_unknown: last_stable_offset.is_none() && matches!(response.header("caught-up"), Ok(false)),
            log_start_offset: response.header("log-start-offset")?,
            bytes: response.body.clone(),
        };
        match fetched.contradiction(start) {
            None => Ok(fetched),
            Some(reason) => Err(response.unexpected(&reason)),
        }
    }

    fn contradiction(&self, start: Option<u64>) -> Option<String> {
        let mut rest = self.bytes.clone();
        let mut end = None;
        while !rest.is_empty() {
            let batch = match StoredBatch::parse(&rest) {
                Ok(batch) => batch,
                Err(error) => return Some(format!("its last {} bytes are not a batch: {error}", rest.len())),
            };
            let first = batch.header.first_offset().get();
            let last = batch.header.last_offset().get();
            // The first batch may begin before the requested offset, but must contain it.
            if end.is_some_and(|end| first < end) || end.is_none() && start.is_some_and(|start| last < start) {
                return Some(format!("the batch of offsets {first} to {last} is out of order or out of range"));
            }
            end = Some(last + 1);
            rest = rest.slice(batch.bytes().len()..);
        }

        let passable = if self.is_end_unknown { self.high_watermark } else { self.last_stable_offset.unwrap_or(0) };
        match end.or(start) {
            Some(end) if !(end..=end.max(passable)).contains(&self.next_offset) => {
                Some(format!("it ends before offset {end} but reports the next offset as {}", self.next_offset))
            }
            _ => None,
        }
    }

    /// Returns the batches. Their CRCs are not checked yet: see [`tidegate_types::StoredBatch::verify`].
    pub fn batches(&self) -> StoredBatches {
        StoredBatches::new(self.bytes.clone())
    }
}

/// The value of one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredValue {
    /// The bytes; `None` for a tombstone.
    pub bytes: Option<Bytes>,
    /// The media type; `None` for a tombstone.
    pub content_type: Option<String>,
}

/// The offset to look up in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The partition's log start offset.
    Earliest,
    /// The last stable offset. The query fails with `leader-unavailable` while the partition's leader does not know
    /// that offset yet.
    Latest,
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// The first record with this timestamp or a later one, in milliseconds since 1970.
    Timestamp(i64),
}

/// The offsets of a partition, and the result of an [`OffsetQuery`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offsets {
    pub partition: u32,
    /// The first stored offset.
    pub earliest_offset: u64,
    /// The high watermark: the offset after the last acknowledged record.
    pub latest_offset: u64,
    /// The offset below which all transactions are finished.
    pub last_stable_offset: u64,
    /// The epoch of the leader.
    pub leader_epoch: i32,
    /// The offset that the `OffsetQuery` found; `None` if there was no query, or if no record matches it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The timestamp of the record at `offset`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<i64>,
}

impl Offsets {
    pub(crate) fn read(response: &HttpResponse) -> Result<Self, Error> {
        let offsets: Self = response.json()?;
        let all = [
            Some(offsets.earliest_offset),
            Some(offsets.latest_offset),
            Some(offsets.last_stable_offset),
            offsets.offset,
        ];
        if all.into_iter().flatten().any(|offset| Offset::new(offset).is_none()) {
            return Err(response.unexpected("it has an offset beyond 2^53 - 1, the maximum"));
        }
        Ok(offsets)
    }
}

fn in_partition<'a>(topic: &'a str, partition: &'a str, what: &'a str) -> [&'a str; 5] {
    ["topics", topic, "partitions", partition, what]
}

pub(crate) fn batches_call(topic: &str, partition: u32, fetch: &Fetch) -> Call {
    let call = Call::new(Method::GET, in_partition(topic, &partition.to_string(), "batches"));
    fetch.on(call).bounded(ResponseLimit::Batches(fetch.bytes()))
}

fn records_call(topic: &str, partition: u32, fetch: &Fetch) -> Call {
    fetch.on_records(Call::new(Method::GET, in_partition(topic, &partition.to_string(), "records")))
}

/// Builds a request to find where a partition's last `records` records begin. The client cannot simply subtract
/// `records` from the end offset, because not every offset holds a record.
pub(crate) fn tail_call(topic: &str, partition: u32, records: u64) -> Call {
    let from = StartPosition::Tail(records.min(Offset::MAX.get()));
    records_call(topic, partition, &Fetch { from, max_records: Some(1), max_bytes: Some(1), ..Fetch::default() })
}

/// Parses the response to [`tail_call`] into the offset range that holds the partition's last records.
pub(crate) fn read_tail(response: &HttpResponse) -> Result<Range<u64>, Error> {
    let page = FetchedRecords::read(response, None)?;
    let start = page.records.first().map_or(page.next_offset, |record| record.offset);
    Ok(start..page.last_stable_offset.unwrap_or(page.high_watermark))
}

pub(crate) fn offsets_call(topic: &str, partition: u32, query: Option<OffsetQuery>) -> Call {
    let call = Call::new(Method::GET, in_partition(topic, &partition.to_string(), "offsets"));
    match query {
        None => call,
        Some(OffsetQuery::Earliest) => call.query("at", "earliest"),
        Some(OffsetQuery::Latest) => call.query("at", "latest"),
        Some(OffsetQuery::MaxTimestamp) => call.query("at", "max_timestamp"),
        Some(OffsetQuery::Timestamp(millis)) => call.query("timestamp", &millis),
    }
}

/// The records that match a filter.
#[derive(Debug, Clone, PartialEq)]
pub struct MatchingRecords {
    /// The records that match the filter, in offset order within each partition. May be empty.
    pub records: Vec<Record>,
    /// The offset at which the next filtered fetch should continue, by partition.
    pub next_offsets: BTreeMap<u32, u64>,
    /// Whether the filtered fetch reached the end of the readable records.
    pub is_caught_up: bool,
}

impl Client {
    /// Returns records of one partition. Waits for them if [`Fetch::max_wait`] is set.
    ///
    /// # Errors
    /// Fails with `topic-not-found`, `partition-not-found` or `offset-out-of-range`; [`Error::BadResponse`] for an
    /// inconsistent response. The common request errors also apply.
    pub async fn fetch(&self, topic: &str, partition: u32, fetch: &Fetch) -> Result<FetchedRecords, Error> {
        FetchedRecords::read(&self.send(&records_call(topic, partition, fetch)).await?, fetch.start())
    }

    /// Returns the next records for which the CEL expression `filter` is true. `offsets` maps each partition to read to
    /// the offset at which to start.
    ///
    /// The call waits up to `max_wait` for new records, but any record ends the wait, even one that does not match. The
    /// result can therefore be empty before `max_wait` has passed.
    ///
    /// # Errors
    /// Fails with `validation-failed` for an invalid expression. See also [`Client::fetch`].
    pub async fn fetch_matching(
        &self,
        topic: &str,
        offsets: &BTreeMap<u32, u64>,
        filter: &str,
        max_wait: Duration,
    ) -> Result<MatchingRecords, Error> {
        #[derive(Deserialize)]
        struct Position {
            partition: u32,
            next_offset: u64,
        }
        #[derive(Deserialize)]
        struct Page {
            records: Vec<Record>,
            partitions: Vec<Position>,
            caught_up: bool,
        }

        let start = |(partition, offset)| json!({"topic": topic, "partition": partition, "next_offset": offset});
        let body = json!({
            "partitions": Value::from_iter(offsets.iter().map(start)), "filter": filter,
            "max_wait_ms": max_wait.as_millis(), "max_records": FILTERED_RECORDS, "max_bytes": FILTERED_BYTES,
        });
        let call = Call::new(Method::POST, ["fetch"]).json(&body)?;
        let call = call.bounded(ResponseLimit::Bytes(FILTERED_BYTES + JSON_RECORD_BYTES));
        let limit = self.router().transport().timeout_of(&call) + max_wait;

        let page: Page = self.send(&call.within(limit)).await?.json()?;
        let next_offsets = page.partitions.iter().map(|at| (at.partition, at.next_offset)).collect();
        Ok(MatchingRecords { records: page.records, next_offsets, is_caught_up: page.caught_up })
    }

    /// Returns the last `count` records that match `filter` within a range of a partition's offsets, oldest first.
    ///
    /// # Errors
    /// Same as [`Client::fetch_matching`].
    pub async fn last_matching(
        &self,
        topic: &str,
        (partition, offsets): (u32, Range<u64>),
        filter: &str,
        count: usize,
    ) -> Result<Vec<Record>, Error> {
        #[derive(Deserialize)]
        struct Page {
            records: Vec<Record>,
            ranges: Vec<Value>,
        }

        let mut ranges = vec![json!({"partition": partition, "from_offset": offsets.start, "to_offset": offsets.end})];
        let mut records = Vec::new();
        while records.len() < count && !ranges.is_empty() {
            let most = FILTERED_RECORDS.min(count - records.len());
            let body = json!({"ranges": ranges, "filter": filter, "order": "newest", "max_records": most});
            let call = Call::new(Method::POST, ["topics", topic, "search"]).json(&body)?;
            let limit = ResponseLimit::Bytes(FILTERED_BYTES + JSON_RECORD_BYTES);

            let page: Page = self.send(&call.bounded(limit)).await?.json()?;
            records.extend(page.records);
            ranges = page.ranges;
        }
        records.reverse();
        Ok(records)
    }

    /// Returns the offsets that hold the last `records` records of a partition. The range ends at the last stable
    /// offset. It can span more than `records` offsets, because transaction markers and aborted records also occupy
    /// offsets.
    ///
    /// # Errors
    /// Same as [`Client::fetch`].
    pub async fn tail_offsets(&self, topic: &str, partition: u32, records: u64) -> Result<Range<u64>, Error> {
        self.tail_offsets_matching(topic, partition, records, None, None).await
    }

    /// Like [`Client::tail_offsets`], but counts only the records that have `key` and for which the CEL expression
    /// `filter` is true. The node limits how far it scans back, so the range can hold fewer matches than exist.
    ///
    /// # Errors
    /// Same as [`Client::fetch_matching`].
    pub async fn tail_offsets_matching(
        &self,
        topic: &str,
        partition: u32,
        records: u64,
        key: Option<&str>,
        filter: Option<&str>,
    ) -> Result<Range<u64>, Error> {
        let call = tail_call(topic, partition, records).query_if("key", key).query_if("filter", filter);
        read_tail(&self.send(&call).await?)
    }

    /// Returns stored batches of one partition. [`Fetch::max_records`] has no effect.
    ///
    /// # Errors
    /// Same as [`Client::fetch`].
    pub async fn fetch_batches(&self, topic: &str, partition: u32, fetch: &Fetch) -> Result<FetchedBatches, Error> {
        FetchedBatches::read(&self.send(&batches_call(topic, partition, fetch)).await?, fetch.start())
    }

    /// Returns the value of one record.
    ///
    /// # Errors
    /// Fails with `record-not-found` or `offset-out-of-range`. See also [`Client::fetch`].
    pub async fn fetch_value(&self, topic: &str, partition: u32, offset: u64) -> Result<StoredValue, Error> {
        let partition = partition.to_string();
        let offset = offset.to_string();
        let call =
            Call::new(Method::GET, in_partition(topic, &partition, "records").into_iter().chain([offset.as_str()]));
        let response = self.send(&call.bounded(ResponseLimit::Bytes(BATCH_DECOMPRESSED_BYTES_MAX))).await?;
        if response.status == 204 {
            return Ok(StoredValue { bytes: None, content_type: None });
        }
        let content_type = response.header("content-type").ok();
        Ok(StoredValue { bytes: Some(response.body), content_type })
    }

    /// Returns the offsets of a partition, and the result of a query.
    ///
    /// # Errors
    /// Same as [`Client::fetch`].
    pub async fn offsets(&self, topic: &str, partition: u32, query: Option<OffsetQuery>) -> Result<Offsets, Error> {
        Offsets::read(&self.send(&offsets_call(topic, partition, query)).await?)
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::Codec;

    use super::*;
    use crate::record::NewRecord;

    /// A batch of `records` records from offset `base` on.
    fn batch(base: u64, records: usize) -> Vec<u8> {
        let records: Vec<_> = (0..records).map(|_| NewRecord::text("x").timestamp(1)).collect();
        let mut bytes = crate::batch::encode(&records, Codec::None).unwrap().to_vec();
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes
    }

    fn fetched(bytes: Vec<u8>, next_offset: u64, last_stable_offset: Option<u64>) -> FetchedBatches {
        FetchedBatches {
            bytes: bytes.into(),
            next_offset,
            high_watermark: 100,
            last_stable_offset,
            log_start_offset: 0,
            is_end_unknown: false,
        }
    }

    /// The next offset may skip ahead as far as the last stable offset, but may never move backwards.
    #[test]
    fn passed_offsets_are_stable() {
        let is_accepted = |next| fetched(batch(5, 3), next, Some(20)).contradiction(Some(5)).is_none();
        assert_eq!([7, 8, 20, 21].map(is_accepted), [false, true, true, false]);

        // A leader that does not know its last stable offset reports only its high watermark.
        let unknown = |next| FetchedBatches { is_end_unknown: true, ..fetched(batch(5, 3), next, None) };
        assert_eq!([7, 100, 101].map(|next| unknown(next).contradiction(Some(5)).is_none()), [false, true, false]);
    }

    /// A response is accepted only if its batches are complete, are in order, and end at the next offset.
    #[test]
    fn inconsistent_responses() {
        let two = || [batch(5, 3), batch(8, 2)].concat();
        let is_accepted = |bytes: Vec<u8>, next_offset: u64, start: Option<u64>| {
            fetched(bytes, next_offset, None).contradiction(start).is_none()
        };
        for (what, bytes, next_offset, start, wanted) in [
            ("whole", two(), 10, Some(5), true),
            ("begins before what was asked for", two(), 10, Some(7), true),
            ("a hole before it", two(), 10, Some(2), true),
            ("asked for by time", two(), 10, None, true),
            ("a hole within", [batch(5, 1), batch(9, 1)].concat(), 10, Some(5), true),
            ("nothing there yet", Vec::new(), 5, Some(5), true),
            ("nothing, from a place that was not known", Vec::new(), 77, None, true),
            ("a zero tail", [two(), vec![0; 100]].concat(), 10, Some(5), false),
            ("a short zero tail", [two(), vec![0]].concat(), 10, Some(5), false),
            ("zeros only", vec![0; 1_000], 10, Some(5), false),
            ("left-over bytes", [two(), vec![7; 70]].concat(), 10, Some(5), false),
            ("a cut batch", two()[..two().len() - 1].to_vec(), 10, Some(5), false),
            ("records are missing at the end", two(), 12, Some(5), false),
            ("records beyond the next offset", two(), 9, Some(5), false),
            ("the place does not move", two(), 5, Some(5), false),
            ("all of it lies before what was asked for", two(), 10, Some(10), false),
            ("nothing, and yet further on", Vec::new(), 6, Some(5), false),
            ("nothing, and back", Vec::new(), 4, Some(5), false),
            ("twice the same", [batch(5, 3), batch(5, 3)].concat(), 8, Some(5), false),
            ("backwards", [batch(8, 2), batch(5, 3)].concat(), 8, Some(5), false),
        ] {
            assert_eq!(is_accepted(bytes, next_offset, start), wanted, "{what}");
        }
    }
}
