//! The OpenAPI schemas of records. These types are never instantiated, because records are parsed and written without
//! `serde`.
//!
//! Requests and responses use separate schemas, because responses may gain fields whereas unknown fields in requests
//! are rejected.

use utoipa::ToSchema;

/// A header of a record. If `value` and `base64` are absent, the header has no value.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"name": "trace", "value": "abc"}))]
#[expect(dead_code, reason = "read by hand; the struct is its schema")]
pub(crate) struct RecordHeader {
    /// The header's name.
    name: String,
    /// The value, as text.
    #[schema(nullable = false)]
    value: Option<String>,
    /// The value, as base64, if it is not UTF-8.
    #[schema(nullable = false)]
    base64: Option<String>,
}

/// The records to write. If one is invalid, none is written.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"records": [
    {"key": "u1", "value": {"total": 10}, "headers": [{"name": "trace", "value": "abc"}], "timestamp": 1_763_709_600_000_i64},
    {"key": "u2", "text": "plain utf-8"},
    {"base64": "AAEC"},
    {"key": "u1", "tombstone": true}
]}))]
pub(crate) struct ProduceRequest {
    /// The records, at least one.
    #[schema(min_items = 1, max_items = 10_000)]
    #[expect(dead_code, reason = "read by hand; the struct is its schema")]
    records: Vec<ProduceRecord>,
}

/// A record to write, with exactly one of `value`, `text`, `base64` and `tombstone`.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"key": "u1", "value": {"total": 10}}))]
#[expect(dead_code, reason = "read by hand; the struct is its schema")]
pub(crate) struct ProduceRecord {
    /// The key, as text. If this field is absent, the record has no key. An empty string is a valid key.
    #[schema(nullable = false)]
    key: Option<String>,
    /// The key, as base64, if it is not UTF-8.
    #[schema(nullable = false)]
    key_base64: Option<String>,
    /// The value: any JSON, including `null`. Its bytes are stored exactly as received. If `text`, `base64` or
    /// `tombstone` is present, `null` counts as absent.
    #[schema(value_type = Value, required = false)]
    value: Option<serde_json::Value>,
    /// The value, as text.
    #[schema(nullable = false)]
    text: Option<String>,
    /// The value, as base64.
    #[schema(nullable = false)]
    base64: Option<String>,
    /// `true`: the record has no value, and compaction removes its key.
    #[schema(nullable = false)]
    tombstone: Option<bool>,
    /// The headers, in order. A name can occur more than once.
    #[schema(nullable = false, max_items = 128)]
    headers: Option<Vec<RecordHeader>>,
    /// The timestamp, in ms since 1970-01-01 UTC. The default is the current time.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    timestamp: Option<i64>,
    /// The partition. If it is absent, the key determines the partition.
    #[schema(nullable = false)]
    partition: Option<u32>,
    /// How long queues wait before delivering the record, in ms; at most the topic config `queue.hold.ms`. It is stored
    /// as the header `tg-deliver-at`. Readers other than queues see the record immediately.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    delay_ms: Option<i64>,
    /// An alternative to `delay_ms`: the earliest time at which queues deliver the record, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    deliver_at: Option<i64>,
    /// The record's time to live in queues, in ms, counted from when it becomes due for delivery. It is stored as the
    /// header `tg-expires-at`.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    ttl_ms: Option<i64>,
    /// The record's priority in queues whose order is `priority`. Higher values are delivered first, and the default
    /// is 4. It is stored as the header `tg-priority`.
    #[schema(nullable = false, minimum = 0, maximum = 9)]
    priority: Option<i64>,
    /// Makes the request conditional on the `key_end` of this record's key: the offset after the key's last record, or
    /// 0 if the key has no record or was deleted. If a key has another end before the request, nothing is written and
    /// the response is 409 `key-changed`. The topic needs `key.index`. A request can have at most 1,000 conditions.
    /// Outside a transaction, all its records must go to one partition. `produceStream` rejects this field.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    expected_key_end: Option<u64>,
}

/// Records of one partition, and the offset for the next request.
#[derive(Debug, ToSchema)]
#[schema(example = json!({
    "records": [{"partition": 3, "offset": 1042, "timestamp": 1_763_709_600_000_i64, "key": "u1", "value": {"total": 10}}],
    "next_offset": 1043, "high_watermark": 1060, "last_stable_offset": 1060, "log_start_offset": 12,
    "caught_up": false, "poll_after_ms": 0
}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct FetchResponse {
    /// The records, ordered by offset. Empty if none arrived in time.
    records: Vec<FetchedRecord>,
    /// The offset for the next request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
    /// The high watermark: records below it are acknowledged.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    high_watermark: u64,
    /// The last stable offset, below which no transaction is open. A `read_committed` fetch ends here. Absent while a
    /// new leader's high watermark may still lag behind the acknowledged records; `high_watermark` is then only a lower
    /// bound.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    last_stable_offset: Option<u64>,
    /// The partition's earliest offset.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    log_start_offset: u64,
    /// Whether the client has now read all readable records. Always false while a new leader's high watermark may still
    /// lag behind the acknowledged records.
    caught_up: bool,
    /// Time to wait before the next request, in ms. It is 0 unless the node is stopping.
    poll_after_ms: u32,
    /// With a filter: the number of records scanned.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    scanned_records: Option<u64>,
    /// With a filter: the number of records for which the expression failed, for example because a field is missing.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    filter_errors: Option<u64>,
    /// With a filter: why the scan stopped. `limit`: the page is full. `end`: no records remain. `budget`: the scan
    /// reached its time or byte limit; send the next request to continue.
    #[schema(nullable = false)]
    stopped_by: Option<String>,
}

/// A record returned by a read. It has exactly one of the fields `value`, `text`, `base64` and `tombstone`, or
/// `omitted` if it is too large for a live stream.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"partition": 3, "offset": 1042, "timestamp": 1_763_709_600_000_i64, "key": "u1", "value": {"total": 10}}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct FetchedRecord {
    /// The record's topic, if the request reads several.
    #[schema(nullable = false)]
    topic: Option<String>,
    /// The record's partition.
    partition: u32,
    /// The record's offset.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    offset: u64,
    /// The timestamp, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    timestamp: i64,
    /// The key, as text.
    #[schema(nullable = false)]
    key: Option<String>,
    /// The key, as base64, if it is not UTF-8.
    #[schema(nullable = false)]
    key_base64: Option<String>,
    /// The value, if it is JSON: exactly the bytes that were produced.
    #[schema(value_type = Value, required = false)]
    value: Option<serde_json::Value>,
    /// The value, as text.
    #[schema(nullable = false)]
    text: Option<String>,
    /// The value, as base64.
    #[schema(nullable = false)]
    base64: Option<String>,
    /// `true`: the record has no value.
    #[schema(nullable = false)]
    tombstone: Option<bool>,
    /// The headers, in order.
    #[schema(nullable = false)]
    headers: Option<Vec<FetchedHeader>>,
    #[schema(value_type = OmittedRecord, required = false)]
    omitted: Option<OmittedRecord>,
}

/// In a live stream, this replaces the key, value and headers of a record that is too large for a message.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"bytes": 500_000, "href": "/v1/topics/orders/partitions/3/records/1042"}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct OmittedRecord {
    /// The size of the encoded record.
    bytes: u32,
    /// The path from which to fetch the value (`fetchValue`), relative to the node's URL.
    href: String,
}

/// A header of a stored record. If `value` and `base64` are absent, the header has no value.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"name": "trace", "value": "abc"}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct FetchedHeader {
    /// The header's name.
    name: String,
    /// The value, as text.
    #[schema(nullable = false)]
    value: Option<String>,
    /// The value, as base64, if it is not UTF-8.
    #[schema(nullable = false)]
    base64: Option<String>,
}

/// The OpenAPI schema of a body with arbitrary bytes.
#[derive(Debug, ToSchema)]
#[schema(value_type = String, format = Binary)]
pub(crate) struct RawBytes(#[expect(dead_code, reason = "it is a schema")] Vec<u8>);
