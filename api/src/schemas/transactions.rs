//! The requests and the answers of transactions as JSON.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::commits::OffsetItem;
use super::offsets::ProduceResult;
use crate::records::schemas::ProduceRecord;

/// A whole transaction. It has records, a group, a queue, or several of these.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"produce": [{"topic": "invoices", "records": [{"key": "a", "value": 1}]}]}))]
pub(crate) struct ExecuteTransaction {
    /// The records, in parts. All parts together have the limits of one produce, and at most 1,000 partitions.
    #[schema(nullable = false, max_items = 1000)]
    pub(crate) produce: Option<Vec<TransactionPart>>,
    #[schema(value_type = TransactionGroup, required = false)]
    pub(crate) group: Option<TransactionGroup>,
    #[schema(value_type = TransactionQueue, required = false)]
    pub(crate) queue: Option<TransactionQueue>,
    /// The time until the transaction is aborted, in ms; by default 10000. More than 60000 needs a `transactional_id`.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) timeout_ms: Option<u64>,
    /// The name under which the transaction runs. A name has one transaction at a time.
    #[schema(nullable = false, min_length = 1, max_length = 255)]
    pub(crate) transactional_id: Option<String>,
    /// With `transactional_id`: the result of `claimTransactionalId`. An older epoch gets 409 `producer-fenced`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) epoch: Option<i64>,
}

/// How a long transaction begins.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"timeout_ms": 30_000}))]
pub(crate) struct BeginTransaction {
    /// The time until the transaction is aborted, in ms; by default 30000. More than 60000 needs a `transactional_id`.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) timeout_ms: Option<u64>,
    /// The name under which the transaction runs. A name has one transaction at a time.
    #[schema(nullable = false, min_length = 1, max_length = 255)]
    pub(crate) transactional_id: Option<String>,
    /// With `transactional_id`: the result of `claimTransactionalId`. An older epoch gets 409 `producer-fenced`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) epoch: Option<i64>,
}

/// A step of a long transaction. It has records, a group, a queue, or several of these.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"produce": [{"topic": "invoices", "records": [{"key": "a", "value": 1}]}]}))]
pub(crate) struct WriteStep {
    /// The records, in parts. All parts together have the limits of one produce, and at most 1,000 partitions.
    #[schema(nullable = false, max_items = 1000)]
    pub(crate) produce: Option<Vec<TransactionPart>>,
    #[schema(value_type = TransactionGroup, required = false)]
    pub(crate) group: Option<TransactionGroup>,
    #[schema(value_type = TransactionQueue, required = false)]
    pub(crate) queue: Option<TransactionQueue>,
}

/// The end of a long transaction.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"steps": 2}))]
pub(crate) struct CommitTransaction {
    /// The number of the transaction's steps, so that a lost step cannot be left out.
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
    /// A condition: the partition has reached this offset, and has no record at or after it. Markers and aborted
    /// records do not count. Otherwise the answer is 409 `offset-mismatch`.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) expected_offset: Option<u64>,
    /// The records, at least one.
    #[schema(value_type = Vec<ProduceRecord>, min_items = 1, max_items = 10_000)]
    pub(crate) records: Box<RawValue>,
}

/// The records of a queue that a transaction acknowledges. Each must be under its lease, which lasts until the
/// transaction ends. Otherwise the answer is 409 `lease-over` or `lease-lost`, also to a repetition without a key.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"name": "mail", "ack": ["AQAFAGJp3JbXq1xk"]}))]
pub(crate) struct TransactionQueue {
    /// The queue's name.
    pub(crate) name: String,
    /// The receipts. Those of a key are in their order.
    #[schema(min_items = 1, max_items = 10_000)]
    pub(crate) ack: Vec<String>,
}

/// How far a transaction moves a consumer group. A member sends `id`, `member_id` and both cursors. For a group
/// without members, the fields are `id` and `offsets`.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"id": "billing", "member_id": "reader-1", "from_cursor": "AQEAAA", "cursor": "AQEAAQ"}))]
pub(crate) struct TransactionGroup {
    /// The group's name.
    #[schema(nullable = false)]
    pub(crate) id: Option<String>,
    /// The member's name.
    #[schema(nullable = false)]
    pub(crate) member_id: Option<String>,
    /// On a socket, in place of `id` and `member_id`: the subscription of a `join`. The commit counts as its `ack`.
    #[schema(nullable = false)]
    pub(crate) sub: Option<u32>,
    /// Whether a socket has replaced `sub` by the names of its member.
    #[serde(skip)]
    pub(crate) is_of_socket: bool,
    /// The cursor before the processed records. If the group is past it, the answer is 409 `offset-changed`.
    #[schema(nullable = false)]
    pub(crate) from_cursor: Option<String>,
    /// The cursor after the processed records.
    #[schema(nullable = false)]
    pub(crate) cursor: Option<String>,
    /// The offsets. For `expected_next_offset`, a missing offset counts as 0.
    #[schema(nullable = false, max_items = 10_000)]
    pub(crate) offsets: Option<Vec<OffsetItem>>,
}

/// The result of one part of a transaction.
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
    /// Its deadline, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) expires_at: i64,
}

/// A written step. No reader gets its records before the commit.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"produced": [{"topic": "invoices", "results": [{"partition": 1, "offset": 7}]}]}))]
pub(crate) struct StepWritten {
    /// The result of each part.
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
    /// `committed`.
    pub(crate) state: &'static str,
    /// Whether every later read has the records and the offsets. Otherwise they appear later, for example after an
    /// older transaction has ended.
    pub(crate) visible: bool,
    /// The weakest durability of the topics: `replicated` or `fsync`.
    pub(crate) durability: &'static str,
    /// The result of each part of an `execute`. Empty for a long transaction, and for a repeated request whose results
    /// are no longer in memory.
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
    /// `aborted`.
    pub(crate) state: &'static str,
    /// Why it is aborted, as in `getTransaction`. It may have been aborted before the request.
    pub(crate) reason: &'static str,
}
