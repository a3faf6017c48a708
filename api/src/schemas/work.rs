//! The JSON types for receiving and settling queue records, shared by the HTTP routes and the WebSocket frames.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_cluster::{ReceiveRequest, RecordAck};
use tidegate_model::queues::{AckType, Outcome};
use tidegate_types::Limits;
use utoipa::ToSchema;

use crate::error::ApiError;
use crate::records::schemas::{FetchedHeader, OmittedRecord};
use crate::records::write_json::{ValueFormat, ValueShape};
use crate::request::require_range;

/// How long a worker waits for queue records by default. It is below 30 seconds, because most proxies allow a request
/// at least that long before they time it out.
const MAX_WAIT_MS_DEFAULT: u64 = 25_000;
const MAX_BYTES_DEFAULT: usize = 1 << 20;
/// The maximum length of a receipt, the token that a worker sends to acknowledge a queue record. The response repeats
/// each receipt that the worker sent, cut to this length.
const RECEIPT_BYTES_MAX: usize = 64;

/// Declares a request type with the common fields for receiving queue records. It replaces `#[serde(flatten)]`, which
/// would hide unknown fields from the check that rejects them.
macro_rules! with_receive_fields {
    ($(#[$($attribute:tt)*])* $visibility:vis struct $name:ident { $($own_fields:tt)* }) => {
        $(#[$($attribute)*])*
        $visibility struct $name {
            $($own_fields)*
            /// Maximum number of records.
            #[schema(nullable = false, minimum = 1, maximum = 10_000, default = 1)]
            max_records: Option<usize>,
            /// Maximum total size of the records' keys, values and headers, in bytes. The first record is returned even
            /// if it is larger.
            #[schema(nullable = false, minimum = 1, maximum = 67_108_864, default = 1_048_576)]
            max_bytes: Option<usize>,
            /// Maximum time to wait for a record, in ms.
            #[schema(nullable = false, minimum = 0, maximum = 55_000, default = 25_000)]
            max_wait_ms: Option<u64>,
            /// The lease duration in ms. Overrides the queue's setting.
            #[schema(nullable = false, minimum = 100, maximum = 43_200_000)]
            lease_ms: Option<u32>,
            /// For queues whose order is `key`: the maximum number of records with the same key to return. They must be
            /// acknowledged in order.
            #[schema(nullable = false, minimum = 1, maximum = 100, default = 1)]
            per_key: Option<usize>,
            /// The worker's name, which is shown to operators with the records that it has leased.
            #[schema(nullable = false, max_length = 128)]
            worker: Option<String>,
            /// How values are represented, as in `fetchRecords`.
            #[schema(value_type = Option<String>, nullable = false, default = "auto", pattern = "^(auto|json|text|base64)$")]
            encoding: Option<$crate::records::write_json::ValueShape>,
            /// The receipts (delivery tokens) of processed records to acknowledge first. This saves a separate request.
            #[schema(nullable = false, max_items = 10_000)]
            ack: Option<Vec<String>>,
        }

        impl $name {
            /// Moves the common fields for receiving queue records out of this request.
            pub(crate) fn take_receive(&mut self) -> $crate::schemas::work::ReceiveFields {
                let Self { max_records, max_bytes, max_wait_ms, lease_ms, per_key, encoding, .. } = *self;
                let worker = self.worker.take();
                let ack = self.ack.take().unwrap_or_default();
                $crate::schemas::work::ReceiveFields {
                    max_records, max_bytes, max_wait_ms, lease_ms, per_key, worker, encoding, ack,
                }
            }
        }
    };
}
pub(crate) use with_receive_fields;

/// Declares a request type with the common fields for acknowledging queue records, like [`with_receive_fields`].
macro_rules! with_ack_fields {
    ($(#[$($attribute:tt)*])* $visibility:vis struct $name:ident { $($own_fields:tt)* }) => {
        $(#[$($attribute)*])*
        $visibility struct $name {
            $($own_fields)*
            /// The receipts of successfully processed records.
            #[schema(nullable = false, max_items = 10_000)]
            ack: Option<Vec<String>>,
            /// Records that failed. They are redelivered after their backoff, or become dead letters.
            #[schema(nullable = false, max_items = 10_000)]
            nack: Option<Vec<NackItem>>,
            /// Records that can never succeed. They become dead letters at once.
            #[schema(nullable = false, max_items = 10_000)]
            reject: Option<Vec<RejectItem>>,
            /// Records that need more time. Their leases restart now.
            #[schema(nullable = false, max_items = 10_000)]
            extend: Option<Vec<ExtendItem>>,
            /// The receipts of unprocessed records. They become available again immediately, and no failure is counted.
            #[schema(nullable = false, max_items = 10_000)]
            release: Option<Vec<String>>,
        }

        impl $name {
            /// Takes the acknowledgements out of the request, in field order.
            $visibility fn take_acks(&mut self) -> Vec<tidegate_cluster::RecordAck> {
                use tidegate_model::queues::AckType;
                use $crate::schemas::work::acks;

                let mut all = acks(self.ack.take().unwrap_or_default(), AckType::Ack);
                all.extend(self.nack.take().into_iter().flatten().map(Into::into));
                all.extend(self.reject.take().into_iter().flatten().map(Into::into));
                all.extend(self.extend.take().into_iter().flatten().map(Into::into));
                all.extend(acks(self.release.take().unwrap_or_default(), AckType::Release));
                all
            }
        }
    };
}
pub(crate) use with_ack_fields;

/// A worker's request for queue records, before validation.
#[derive(Debug, Default)]
pub(crate) struct ReceiveFields {
    pub(crate) max_records: Option<usize>,
    pub(crate) max_bytes: Option<usize>,
    pub(crate) max_wait_ms: Option<u64>,
    pub(crate) lease_ms: Option<u32>,
    pub(crate) per_key: Option<usize>,
    pub(crate) worker: Option<String>,
    pub(crate) encoding: Option<ValueShape>,
    pub(crate) ack: Vec<String>,
}

/// A worker's validated request for queue records.
#[derive(Debug)]
pub(crate) struct Receive {
    pub(crate) request: ReceiveRequest,
    pub(crate) acks: Vec<RecordAck>,
    pub(crate) format: ValueFormat,
}

impl ReceiveFields {
    /// Validates a worker's request for queue records. `key` is its idempotency key. `place` prefixes field names in
    /// errors: `?` for a query, `/` for JSON.
    ///
    /// # Errors
    /// 422 `validation-failed`.
    pub(crate) fn check(self, key: Option<String>, limits: &Limits, place: char) -> Result<Receive, ApiError> {
        let max_wait_ms = self.max_wait_ms.unwrap_or(MAX_WAIT_MS_DEFAULT.min(limits.max_wait_ms));
        let max_bytes = self.max_bytes.unwrap_or(MAX_BYTES_DEFAULT.min(limits.max_bytes));
        require_range(if place == '?' { "?max_wait_ms" } else { "/max_wait_ms" }, max_wait_ms, 0, limits.max_wait_ms)?;
        require_range("/max_bytes", max_bytes, 1, limits.max_bytes)?;

        let request = ReceiveRequest {
            key,
            max_records: self.max_records.unwrap_or(1),
            max_bytes,
            per_key: self.per_key.unwrap_or(1),
            lease_ms: self.lease_ms,
            max_wait: Duration::from_millis(max_wait_ms),
            ..ReceiveRequest::new(self.worker.unwrap_or_default())
        };
        let format = ValueFormat { shape: self.encoding.unwrap_or_default(), json_depth: limits.json_depth };
        Ok(Receive { request, acks: acks(self.ack, AckType::Ack), format })
    }
}

pub(crate) fn acks(receipts: Vec<String>, ack_type: AckType) -> Vec<RecordAck> {
    receipts.into_iter().map(|receipt| RecordAck { receipt, ack_type, error: None }).collect()
}

/// A negative acknowledgement: the worker failed to process this queue record.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"receipt": "AQAFAGJp3JbXq1xk", "delay_ms": 5000, "error": "the mail server is busy"}))]
pub(crate) struct NackItem {
    /// The receipt that came with the queue record, which identifies this delivery.
    receipt: String,
    /// The delay before the next delivery, in ms. Overrides the queue's backoff.
    #[schema(nullable = false, minimum = 0, maximum = 2_592_000_000_i64)]
    delay_ms: Option<u64>,
    /// Why processing failed. The queue keeps the first 128 bytes.
    #[schema(nullable = false)]
    error: Option<String>,
}

impl From<NackItem> for RecordAck {
    fn from(NackItem { receipt, delay_ms, error }: NackItem) -> Self {
        Self { receipt, ack_type: AckType::Nack { delay_ms }, error }
    }
}

/// A rejection: this queue record can never be processed, so it becomes a dead letter without further retries.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"receipt": "AQAFAGJp3JbXq1xk", "error": "no such address"}))]
pub(crate) struct RejectItem {
    /// The receipt that came with the queue record, which identifies this delivery.
    receipt: String,
    /// Why the record was rejected. The first 128 bytes are stored with the dead letter.
    #[schema(nullable = false)]
    error: Option<String>,
}

impl From<RejectItem> for RecordAck {
    fn from(RejectItem { receipt, error }: RejectItem) -> Self {
        Self { receipt, ack_type: AckType::Reject, error }
    }
}

/// A request to extend a queue record's lease, because the worker needs more time.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"receipt": "AQAFAGJp3JbXq1xk"}))]
pub(crate) struct ExtendItem {
    /// The receipt that came with the queue record, which identifies this delivery.
    receipt: String,
    /// The new lease duration, in ms. The default is the lease's current duration.
    #[schema(nullable = false, minimum = 100, maximum = 43_200_000)]
    lease_ms: Option<u32>,
}

impl From<ExtendItem> for RecordAck {
    fn from(ExtendItem { receipt, lease_ms }: ExtendItem) -> Self {
        Self { receipt, ack_type: AckType::Extend { lease_ms }, error: None }
    }
}

/// The result of one acknowledgement.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"receipt": "AQAFAGJp3JbXq1xk", "outcome": "ok"}))]
pub(crate) struct AckResult {
    /// The receipt from the request, which identifies the delivery that this result is for.
    receipt: String,
    /// `ok`: the acknowledgement was applied. All other outcomes change nothing. `finished`: the record was already
    /// finished, for example by an earlier `ack`. `lease-over`: the lease has ended and the record will be redelivered.
    /// `lease-lost`: another worker has received the record, or it is being dead-lettered. `out-of-order`: an earlier
    /// record with the same key is unfinished. `in-transaction`: an open transaction is acknowledging the record.
    /// `invalid-receipt`: the receipt is not valid.
    #[schema(value_type = String)]
    outcome: &'static str,
}

/// The receipts (delivery tokens) that a worker has acknowledged, kept so that each result can repeat its receipt.
#[derive(Debug)]
pub(crate) struct EchoedReceipts(Vec<String>);

impl EchoedReceipts {
    pub(crate) fn of(acks: &[RecordAck]) -> Self {
        let start = |text: &str| text[..text.floor_char_boundary(RECEIPT_BYTES_MAX)].replace(char::is_control, "?");
        Self(acks.iter().map(|ack| start(&ack.receipt)).collect())
    }

    pub(crate) fn results(self, outcomes: &[Outcome]) -> Vec<AckResult> {
        let Self(receipts) = self;
        let result = |(receipt, outcome): (String, &Outcome)| AckResult { receipt, outcome: outcome.as_str() };
        receipts.into_iter().zip(outcomes).map(result).collect()
    }
}

/// A record of a queue. It has exactly one of the fields `value`, `text`, `base64`, `tombstone` and `omitted`;
/// `omitted` occurs only on a WebSocket. A dead letter is shown with the topic, partition, offset, timestamp and id of
/// the original record that failed.
#[derive(Debug, ToSchema)]
#[schema(example = json!({
    "topic": "orders", "partition": 3, "offset": 1042, "timestamp": 1_763_709_600_000_i64, "key": "u1", "value": {"total": 10},
    "id": "5c1e0b7a9d3f2e41-3-1042", "receipt": "AQAFAGJp3JbXq1xk", "delivery": 1
}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub struct QueuedRecord {
    /// The record's topic.
    topic: String,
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
    /// The record's id, which is the same in every delivery from this queue. Workers can use it to detect redeliveries.
    id: String,
    /// The token with which the worker acknowledges this record, through any node. Present only in a delivery.
    #[schema(nullable = false)]
    receipt: Option<String>,
    /// In a delivery: the attempt number, which is the record's failure count plus one.
    #[schema(nullable = false, minimum = 1)]
    delivery: Option<u32>,
    /// When peeking: the record's state, which is `ready`, `blocked`, `delayed`, `leased`, `dead_lettering` or `dead`.
    #[schema(nullable = false)]
    state: Option<String>,
    /// When peeking at unfinished records: the number of failed deliveries.
    #[schema(nullable = false)]
    failures: Option<u32>,
    /// When peeking at unfinished records: the last error that a worker reported.
    #[schema(nullable = false)]
    error: Option<String>,
    /// When peeking at leased records: the name of the worker that holds the lease.
    #[schema(nullable = false)]
    worker: Option<String>,
    /// When peeking at delayed records: the end of the delay or backoff, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    due_at: Option<i64>,
    /// When peeking at dead letters: the offset in the dead-letter topic, which is used to redrive or discard the
    /// record.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    dead_letter_offset: Option<u64>,
    /// When peeking at dead letters: when the record was dead-lettered, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    dead_at: Option<i64>,
}
