//! The WebSocket request and response frames for transactions.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tidegate_model::security::RequestKind;
use utoipa::ToSchema;

use crate::schemas::transactions::{ProducedPart, TransactionGroup, TransactionPart, TransactionQueue};

#[derive(Debug)]
pub(super) enum TransactionRequest {
    Execute(ExecuteFrame),
    Begin(BeginFrame),
    Step(StepFrame),
    Commit(CommitFrame),
    Abort(AbortFrame),
}

impl TransactionRequest {
    pub(super) fn kind(&self) -> RequestKind {
        if matches!(self, Self::Commit(_) | Self::Abort(_)) { RequestKind::Ending } else { RequestKind::Ordinary }
    }

    pub(super) fn id(&self) -> u64 {
        match self {
            Self::Execute(frame) => frame.id,
            Self::Begin(frame) => frame.id,
            Self::Step(frame) => frame.id,
            Self::Commit(frame) => frame.id,
            Self::Abort(frame) => frame.id,
        }
    }
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum TransactionResponse {
    Begun(BegunFrame),
    Stepped(SteppedFrame),
    Committed(CommittedFrame),
    Aborted(AbortedFrame),
}

/// Writes and commits a transaction in one request, like `executeTransaction`. The response is `committed`. A socket
/// executes its transaction frames one at a time.
#[derive(Debug, Deserialize, ToSchema)]
pub struct ExecuteFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The records, grouped into parts that each have one topic. Together, the parts must stay within the limits of one
    /// produce request and write to at most 1,000 partitions.
    #[schema(nullable = false, max_items = 1000)]
    pub(super) produce: Option<Vec<TransactionPart>>,
    #[schema(value_type = TransactionGroup, required = false)]
    pub(super) group: Option<TransactionGroup>,
    #[schema(value_type = TransactionQueue, required = false)]
    pub(super) queue: Option<TransactionQueue>,
    /// The time until the transaction is aborted, in ms; by default 10000. More than 60000 needs a `transactional_id`.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    pub(super) timeout_ms: Option<u64>,
    /// The transactional id to use. Each id can have one open transaction at a time.
    #[schema(nullable = false, min_length = 1, max_length = 255)]
    pub(super) transactional_id: Option<String>,
    /// With `transactional_id`: the epoch returned by `claimTransactionalId`. An older epoch is rejected with 409
    /// `producer-fenced`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) epoch: Option<i64>,
    /// A unique value that makes the request safe to retry, like the HTTP header `Idempotency-Key`.
    #[schema(nullable = false)]
    pub(super) idempotency_key: Option<String>,
}

/// Begins a multi-request transaction, like `beginTransaction`. The response is `begun`. If the socket closes, the
/// transaction is aborted.
#[derive(Debug, Deserialize, ToSchema)]
pub struct BeginFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The time until the transaction is aborted, in ms; by default 30000. More than 60000 needs a `transactional_id`.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    pub(super) timeout_ms: Option<u64>,
    /// The transactional id to use. Each id can have one open transaction at a time.
    #[schema(nullable = false, min_length = 1, max_length = 255)]
    pub(super) transactional_id: Option<String>,
    /// With `transactional_id`: the epoch returned by `claimTransactionalId`. An older epoch is rejected with 409
    /// `producer-fenced`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) epoch: Option<i64>,
}

/// Writes to an open transaction, like `writeTransactionStep`. The response is `stepped`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct StepFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
    /// The number of this write request (step) within the transaction, counted from 0.
    pub(super) step: u32,
    /// The records, grouped into parts that each have one topic. Together, the parts must stay within the limits of one
    /// produce request and write to at most 1,000 partitions.
    #[schema(nullable = false, max_items = 1000)]
    pub(super) produce: Option<Vec<TransactionPart>>,
    #[schema(value_type = TransactionGroup, required = false)]
    pub(super) group: Option<TransactionGroup>,
    #[schema(value_type = TransactionQueue, required = false)]
    pub(super) queue: Option<TransactionQueue>,
}

/// Commits an open transaction, like `commitTransaction`. The response is `committed`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct CommitFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
    /// The number of write requests (steps) sent in this transaction. The commit fails if one of them was lost.
    pub(super) steps: u32,
}

/// Aborts an open transaction, like `abortTransaction`. The response is `aborted`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct AbortFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
}

/// Confirms that a transaction is open.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "begun")]
pub struct BegunFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
    /// The transaction's deadline, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) expires_at: i64,
}

/// Confirms that a `step` frame was written to its open transaction.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "stepped")]
pub struct SteppedFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The offsets written for each entry of the request's `produce` list.
    pub(super) produced: Vec<ProducedPart>,
    /// `true` if the results continue in the next frame, because they do not fit into one message. One entry of
    /// `produced` can be split between frames.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) more: Option<bool>,
}

/// Confirms that a transaction was committed.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "committed")]
pub struct CommittedFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
    /// The transaction's state, which is always `committed`.
    pub(super) state: &'static str,
    /// Whether the records and offsets are already visible to every read. If not, they become visible later, for
    /// example when an older transaction ends.
    pub(super) visible: bool,
    /// The weakest durability among the topics that the transaction wrote to: `replicated` or `fsync`.
    pub(super) durability: &'static str,
    /// The offsets written for each entry of the request's `produce` list. Empty for a multi-request transaction, and
    /// for a retry whose original results are no longer in memory.
    pub(super) produced: Vec<ProducedPart>,
    /// `true` if the results continue in the next frame, because they do not fit into one message. One entry of
    /// `produced` can be split between frames.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) more: Option<bool>,
    /// Whether an earlier request with the same idempotency key had already committed the transaction.
    pub(super) duplicate: bool,
}

/// Confirms that a transaction was aborted.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "aborted")]
pub struct AbortedFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
    /// The transaction's state, which is always `aborted`.
    pub(super) state: &'static str,
    /// Why the transaction was aborted, as in `getTransaction`. It may have been aborted before this request.
    pub(super) reason: &'static str,
}
