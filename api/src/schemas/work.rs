//! Receiving and settling the records of a queue, as JSON. Routes and frames share these types.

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

/// How long a receive waits, unless the request says. Most proxies end requests after 30 seconds or more.
const MAX_WAIT_MS_DEFAULT: u64 = 25_000;
const MAX_BYTES_DEFAULT: usize = 1 << 20;
/// No receipt is longer, and a result repeats no more of another text.
const RECEIPT_BYTES_MAX: usize = 64;

/// Declares a request type with the fields of a receive after its own. `#[serde(flatten)]` would hide unknown fields
/// from the check that refuses them.
macro_rules! with_receive_fields {
    ($(#[$($attribute:tt)*])* $visibility:vis struct $name:ident { $($own_fields:tt)* }) => {
        $(#[$($attribute)*])*
        $visibility struct $name {
            $($own_fields)*
            /// Maximum number of records.
            #[schema(nullable = false, minimum = 1, maximum = 10_000, default = 1)]
            max_records: Option<usize>,
            /// Maximum size of their keys, values and headers, in bytes. The first record is returned even if it is
            /// larger.
            #[schema(nullable = false, minimum = 1, maximum = 67_108_864, default = 1_048_576)]
            max_bytes: Option<usize>,
            /// Maximum time to wait for a record, in ms.
            #[schema(nullable = false, minimum = 0, maximum = 55_000, default = 25_000)]
            max_wait_ms: Option<u64>,
            /// The length of the lease in ms, in place of the queue's.
            #[schema(nullable = false, minimum = 100, maximum = 43_200_000)]
            lease_ms: Option<u32>,
            /// With the order `key`: maximum number of records of one key. They have to be settled in their order.
            #[schema(nullable = false, minimum = 1, maximum = 100, default = 1)]
            per_key: Option<usize>,
            /// The worker's name, which operators see with its records.
            #[schema(nullable = false, max_length = 128)]
            worker: Option<String>,
            /// The shape of the values, as in `fetchRecords`.
            #[schema(value_type = Option<String>, nullable = false, default = "auto", pattern = "^(auto|json|text|base64)$")]
            encoding: Option<$crate::records::write_json::ValueShape>,
            /// Receipts to acknowledge first. This saves a request and a write.
            #[schema(nullable = false, max_items = 10_000)]
            ack: Option<Vec<String>>,
        }

        impl $name {
            /// Takes the fields of the receive out of the request.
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

/// As [`with_receive_fields`], for verdicts.
macro_rules! with_ack_fields {
    ($(#[$($attribute:tt)*])* $visibility:vis struct $name:ident { $($own_fields:tt)* }) => {
        $(#[$($attribute)*])*
        $visibility struct $name {
            $($own_fields)*
            /// The receipts of records that are done.
            #[schema(nullable = false, max_items = 10_000)]
            ack: Option<Vec<String>>,
            /// Records that have failed. They return after their backoff, or become dead letters.
            #[schema(nullable = false, max_items = 10_000)]
            nack: Option<Vec<NackItem>>,
            /// Records that can never succeed. They become dead letters at once.
            #[schema(nullable = false, max_items = 10_000)]
            reject: Option<Vec<RejectItem>>,
            /// Records that need more time. Their leases run from now on.
            #[schema(nullable = false, max_items = 10_000)]
            extend: Option<Vec<ExtendItem>>,
            /// The receipts of records that were not touched. They return at once, without a failure.
            #[schema(nullable = false, max_items = 10_000)]
            release: Option<Vec<String>>,
        }

        impl $name {
            /// Takes the verdicts out of the request, in the order of its fields.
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

/// A receive as a request states it.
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

/// A checked receive.
#[derive(Debug)]
pub(crate) struct Receive {
    pub(crate) request: ReceiveRequest,
    pub(crate) acks: Vec<RecordAck>,
    pub(crate) format: ValueFormat,
}

impl ReceiveFields {
    /// `key` is the request's idempotency key. `place` begins the pointers of errors: `?` for a query, `/` for JSON.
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

/// A record that has failed.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"receipt": "AQAFAGJp3JbXq1xk", "delay_ms": 5000, "error": "the mail server is busy"}))]
pub(crate) struct NackItem {
    /// The receipt of the delivery.
    receipt: String,
    /// The time until the next delivery in ms, in place of the queue's backoff.
    #[schema(nullable = false, minimum = 0, maximum = 2_592_000_000_i64)]
    delay_ms: Option<u64>,
    /// The reason. The queue keeps the first 128 bytes.
    #[schema(nullable = false)]
    error: Option<String>,
}

impl From<NackItem> for RecordAck {
    fn from(NackItem { receipt, delay_ms, error }: NackItem) -> Self {
        Self { receipt, ack_type: AckType::Nack { delay_ms }, error }
    }
}

/// A record that can never succeed.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"receipt": "AQAFAGJp3JbXq1xk", "error": "no such address"}))]
pub(crate) struct RejectItem {
    /// The receipt of the delivery.
    receipt: String,
    /// The reason. The dead letter has the first 128 bytes.
    #[schema(nullable = false)]
    error: Option<String>,
}

impl From<RejectItem> for RecordAck {
    fn from(RejectItem { receipt, error }: RejectItem) -> Self {
        Self { receipt, ack_type: AckType::Reject, error }
    }
}

/// A record that needs more time.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"receipt": "AQAFAGJp3JbXq1xk"}))]
pub(crate) struct ExtendItem {
    /// The receipt of the delivery.
    receipt: String,
    /// The new length of the lease in ms. By default it keeps its length.
    #[schema(nullable = false, minimum = 100, maximum = 43_200_000)]
    lease_ms: Option<u32>,
}

impl From<ExtendItem> for RecordAck {
    fn from(ExtendItem { receipt, lease_ms }: ExtendItem) -> Self {
        Self { receipt, ack_type: AckType::Extend { lease_ms }, error: None }
    }
}

/// What a verdict has done.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"receipt": "AQAFAGJp3JbXq1xk", "outcome": "ok"}))]
pub(crate) struct AckResult {
    /// The receipt.
    receipt: String,
    /// Only `ok` has changed something. `finished`: the record has ended, as after a repeated `ack`. `lease-over`: the
    /// record is delivered again. `lease-lost`: another worker has got it, or it becomes a dead letter. `out-of-order`:
    /// an earlier record of its key is open. `in-transaction`: an open transaction acknowledges it. `invalid-receipt`.
    #[schema(value_type = String)]
    outcome: &'static str,
}

/// The receipts of a request, for its results.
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

/// A record of a queue, with exactly one of `value`, `text`, `base64`, `tombstone` and, on a socket, `omitted`. A dead
/// letter appears with the topic, partition, offset, timestamp and id of its original.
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
    /// The same in each delivery of the record by this queue. A worker can recognise a repeated delivery by it.
    id: String,
    /// In a delivery: what the worker answers with, through any node.
    #[schema(nullable = false)]
    receipt: Option<String>,
    /// In a delivery: one more than the record's failures.
    #[schema(nullable = false, minimum = 1)]
    delivery: Option<u32>,
    /// In a look: `ready`, `blocked`, `delayed`, `leased`, `dead_lettering` or `dead`.
    #[schema(nullable = false)]
    state: Option<String>,
    /// In a look at open records: how often it has failed.
    #[schema(nullable = false)]
    failures: Option<u32>,
    /// In a look at open records: what a worker has said last.
    #[schema(nullable = false)]
    error: Option<String>,
    /// In a look at leased records: the name of its worker.
    #[schema(nullable = false)]
    worker: Option<String>,
    /// In a look at timed records: the end of its delay or backoff, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    due_at: Option<i64>,
    /// In a look at dead letters: its offset in the dead-letter topic, for a redrive or a discard.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    dead_letter_offset: Option<u64>,
}
