//! The frames of transactions, in both directions.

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

/// As `executeTransaction`. The answer is `committed`. A socket carries out the frames of transactions one after the
/// other.
#[derive(Debug, Deserialize, ToSchema)]
pub struct ExecuteFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The records, in parts. All parts together have the limits of one produce, and at most 1,000 partitions.
    #[schema(nullable = false, max_items = 1000)]
    pub(super) produce: Option<Vec<TransactionPart>>,
    #[schema(value_type = TransactionGroup, required = false)]
    pub(super) group: Option<TransactionGroup>,
    #[schema(value_type = TransactionQueue, required = false)]
    pub(super) queue: Option<TransactionQueue>,
    /// The time until the transaction is aborted, in ms; by default 10000. More than 60000 needs a `transactional_id`.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    pub(super) timeout_ms: Option<u64>,
    /// The name under which the transaction runs. A name has one transaction at a time.
    #[schema(nullable = false, min_length = 1, max_length = 255)]
    pub(super) transactional_id: Option<String>,
    /// With `transactional_id`: the result of `claimTransactionalId`. An older epoch gets 409 `producer-fenced`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) epoch: Option<i64>,
    /// As the header `Idempotency-Key`.
    #[schema(nullable = false)]
    pub(super) idempotency_key: Option<String>,
}

/// As `beginTransaction`. The answer is `begun`. If the socket ends, the transaction is aborted.
#[derive(Debug, Deserialize, ToSchema)]
pub struct BeginFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The time until the transaction is aborted, in ms; by default 30000. More than 60000 needs a `transactional_id`.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    pub(super) timeout_ms: Option<u64>,
    /// The name under which the transaction runs. A name has one transaction at a time.
    #[schema(nullable = false, min_length = 1, max_length = 255)]
    pub(super) transactional_id: Option<String>,
    /// With `transactional_id`: the result of `claimTransactionalId`. An older epoch gets 409 `producer-fenced`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) epoch: Option<i64>,
}

/// As `writeTransactionStep`. The answer is `stepped`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct StepFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
    /// The step's number, counted from 0.
    pub(super) step: u32,
    /// The records, in parts. All parts together have the limits of one produce, and at most 1,000 partitions.
    #[schema(nullable = false, max_items = 1000)]
    pub(super) produce: Option<Vec<TransactionPart>>,
    #[schema(value_type = TransactionGroup, required = false)]
    pub(super) group: Option<TransactionGroup>,
    #[schema(value_type = TransactionQueue, required = false)]
    pub(super) queue: Option<TransactionQueue>,
}

/// As `commitTransaction`. The answer is `committed`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct CommitFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
    /// The number of the transaction's steps, so that a lost step cannot be left out.
    pub(super) steps: u32,
}

/// As `abortTransaction`. The answer is `aborted`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct AbortFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
}

/// A transaction is open.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "begun")]
pub struct BegunFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
    /// Its deadline, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) expires_at: i64,
}

/// A step is written.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "stepped")]
pub struct SteppedFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The result of each part.
    pub(super) produced: Vec<ProducedPart>,
    /// `true` if the results continue in the next frame, because they do not fit into one message. A part can be
    /// divided between frames.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) more: Option<bool>,
}

/// A transaction is committed.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "committed")]
pub struct CommittedFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
    /// `committed`.
    pub(super) state: &'static str,
    /// Whether every later read has the records and the offsets. Otherwise they appear later, for example after an
    /// older transaction has ended.
    pub(super) visible: bool,
    /// The weakest durability of the topics: `replicated` or `fsync`.
    pub(super) durability: &'static str,
    /// The result of each part of an `execute`. Empty for a long transaction, and for a duplicate whose results are no
    /// longer in memory.
    pub(super) produced: Vec<ProducedPart>,
    /// `true` if the results continue in the next frame, because they do not fit into one message. A part can be
    /// divided between frames.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) more: Option<bool>,
    /// Whether an earlier request with the same key has committed it.
    pub(super) duplicate: bool,
}

/// A transaction is aborted.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "aborted")]
pub struct AbortedFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The transaction's id.
    pub(super) transaction_id: String,
    /// `aborted`.
    pub(super) state: &'static str,
    /// Why it is aborted, as in `getTransaction`. It may have been aborted before the request.
    pub(super) reason: &'static str,
}
