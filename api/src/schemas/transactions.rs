//! The JSON request and response types for transactions.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::commits::OffsetItem;
use super::offsets::ProduceResult;
use crate::records::schemas::ProduceRecord;

/// A transaction in a single request. It contains records, group offsets, queue acknowledgements, or a combination.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"produce": [{"topic": "invoices", "records": [{"key": "a", "value": 1}]}]}))]
pub(crate) struct ExecuteTransaction {
    /// The records, grouped into parts that each have one topic. Together, the parts must stay within the limits of one
    /// produce request and write to at most 1,000 partitions.
    #[schema(nullable = false, max_items = 1000)]
    pub(crate) produce: Option<Vec<TransactionPart>>,
    #[schema(value_type = TransactionGroup, required = false)]
    pub(crate) group: Option<TransactionGroup>,
    #[schema(value_type = TransactionQueue, required = false)]
    pub(crate) queue: Option<TransactionQueue>,
    /// The time until the transaction is aborted, in ms; by default 10000. More than 60000 needs a `transactional_id`.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) timeout_ms: Option<u64>,
    /// The transactional id to use. Each id can have one open transaction at a time.
    #[schema(nullable = false, min_length = 1, max_length = 255)]
    pub(crate) transactional_id: Option<String>,
    /// With `transactional_id`: the epoch returned by `claimTransactionalId`. An older epoch is rejected with 409
    /// `producer-fenced`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) epoch: Option<i64>,
}

/// The options of a long transaction, which spans several requests.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"timeout_ms": 30_000}))]
pub(crate) struct BeginTransaction {
    /// The time until the transaction is aborted, in ms; by default 30000. More than 60000 needs a `transactional_id`.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) timeout_ms: Option<u64>,
    /// The transactional id to use. Each id can have one open transaction at a time.
    #[schema(nullable = false, min_length = 1, max_length = 255)]
    pub(crate) transactional_id: Option<String>,
    /// With `transactional_id`: the epoch returned by `claimTransactionalId`. An older epoch is rejected with 409
    /// `producer-fenced`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) epoch: Option<i64>,
}

/// One write request (step) of a multi-request transaction, with any of records, group offsets and queue
/// acknowledgements.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"produce": [{"topic": "invoices", "records": [{"key": "a", "value": 1}]}]}))]
pub(crate) struct WriteStep {
    /// The records, grouped into parts that each have one topic. Together, the parts must stay within the limits of one
    /// produce request and write to at most 1,000 partitions.
    #[schema(nullable = false, max_items = 1000)]
    pub(crate) produce: Option<Vec<TransactionPart>>,
    #[schema(value_type = TransactionGroup, required = false)]
    pub(crate) group: Option<TransactionGroup>,
    #[schema(value_type = TransactionQueue, required = false)]
    pub(crate) queue: Option<TransactionQueue>,
}

/// A request to commit a transaction that spans several requests.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"steps": 2}))]
pub(crate) struct CommitTransaction {
    /// The number of write requests (steps) sent in this transaction. The commit fails if one of them was lost.
    pub(crate) steps: u32,
}

/// The records of a transaction for one topic. Several parts can have the same topic.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topic": "invoices", "records": [{"key": "a", "value": 1}]}))]
pub(crate) struct TransactionPart {
    /// The topic.
    pub(crate) topic: String,
    /// The partition of all records. It is required with `expected_offset`.
    #[schema(nullable = false)]
    pub(crate) partition: Option<u32>,
    /// Makes the write conditional: the partition must have reached this offset and have no record at or after it,
    /// ignoring transaction markers and aborted records. Otherwise the response is 409 `offset-mismatch`.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) expected_offset: Option<u64>,
    /// The records, at least one.
    #[schema(value_type = Vec<ProduceRecord>, min_items = 1, max_items = 10_000)]
    pub(crate) records: Box<RawValue>,
}

/// The queue records that a transaction acknowledges. Their leases are extended until the transaction ends. If a record
/// is no longer leased to the worker, the response is 409 `lease-over` or `lease-lost`. The same error is returned if a
/// transaction that has already committed is retried without an idempotency key.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"name": "mail", "ack": ["AQAFAGJp3JbXq1xk"]}))]
pub(crate) struct TransactionQueue {
    /// The queue's name.
    pub(crate) name: String,
    /// The receipts that came with the queue records to acknowledge. List records with the same key in delivery order.
    #[schema(min_items = 1, max_items = 10_000)]
    pub(crate) ack: Vec<String>,
}

/// The consumer group offsets that a transaction commits. A group member sends `id`, `member_id`, `from_cursor` and
/// `cursor`. For a group without members, send `id` and `offsets`.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"id": "billing", "member_id": "reader-1", "from_cursor": "AQEAAA", "cursor": "AQEAAQ"}))]
pub(crate) struct TransactionGroup {
    /// The group's name.
    #[schema(nullable = false)]
    pub(crate) id: Option<String>,
    /// The member's name.
    #[schema(nullable = false)]
    pub(crate) member_id: Option<String>,
    /// On a WebSocket, identifies the group member by the subscription number of its `join` frame, instead of `id` and
    /// `member_id`. Committing the transaction then also counts as the member's `ack` frame.
    #[schema(nullable = false)]
    pub(crate) sub: Option<u32>,
    /// Whether `id` and `member_id` were filled in from a WebSocket subscription number (`sub`), not sent by the
    /// client.
    #[serde(skip)]
    pub(crate) is_of_socket: bool,
    /// The member's cursor (its positions) before the records that this transaction processed. If the group has
    /// committed past it, the response is 409 `offset-changed`.
    #[schema(nullable = false)]
    pub(crate) from_cursor: Option<String>,
    /// The member's cursor (its positions) after the processed records. The transaction commits these offsets.
    #[schema(nullable = false)]
    pub(crate) cursor: Option<String>,
    /// The offsets to commit. When an entry's `expected_next_offset` is checked, a partition without a committed offset
    /// is treated as being at offset 0.
    #[schema(nullable = false, max_items = 10_000)]
    pub(crate) offsets: Option<Vec<OffsetItem>>,
}

/// The offsets written for one entry of a transaction's `produce` list.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "invoices", "results": [{"partition": 1, "offset": 7}]}))]
pub(crate) struct ProducedPart {
    /// The topic.
    pub(crate) topic: String,
    /// One result for each record, in the order of the request.
    pub(crate) results: Vec<ProduceResult>,
}

/// An open transaction.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"transaction_id": "10c7f3a95e21b04d0007019aa4f05c3a", "expires_at": 1_763_709_630_000_i64}))]
pub(crate) struct TransactionBegun {
    /// The transaction's id.
    pub(crate) transaction_id: String,
    /// The transaction's deadline, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) expires_at: i64,
}

/// The response to one write request (step) of an open transaction. Its records become visible only after the commit.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"produced": [{"topic": "invoices", "results": [{"partition": 1, "offset": 7}]}]}))]
pub(crate) struct StepWritten {
    /// The offsets written for each entry of the request's `produce` list.
    pub(crate) produced: Vec<ProducedPart>,
}

/// A committed transaction.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "transaction_id": "10c7f3a95e21b04d0007019aa4f05c3a", "state": "committed", "visible": true, "durability": "fsync",
    "produced": [{"topic": "invoices", "results": [{"partition": 1, "offset": 7}]}]
}))]
pub(crate) struct TransactionCommitted {
    /// The transaction's id.
    pub(crate) transaction_id: String,
    /// The transaction's state, which is always `committed`.
    pub(crate) state: &'static str,
    /// Whether the records and offsets are already visible to every read. If not, they become visible later, for
    /// example when an older transaction ends.
    pub(crate) visible: bool,
    /// The weakest durability among the topics that the transaction wrote to: `replicated` or `fsync`.
    pub(crate) durability: &'static str,
    /// The offsets written for each entry of the request's `produce` list. Empty for a multi-request transaction, and
    /// for a retry whose original results are no longer in memory.
    pub(crate) produced: Vec<ProducedPart>,
}

/// An aborted transaction.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "transaction_id": "10c7f3a95e21b04d0007019aa4f05c3a", "state": "aborted", "reason": "requested"
}))]
pub(crate) struct TransactionAborted {
    /// The transaction's id.
    pub(crate) transaction_id: String,
    /// The transaction's state, which is always `aborted`.
    pub(crate) state: &'static str,
    /// Why the transaction was aborted, as in `getTransaction`. It may have been aborted before this request.
    pub(crate) reason: &'static str,
}
