//! The errors of transactions and conditional appends. They are sent between nodes.

use serde::{Deserialize, Serialize};
use tidegate_types::{ErrorCode, Offset};

/// Why a transaction was aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AbortReason {
    /// The client requested the abort, or its socket closed.
    Requested,
    /// The transaction timed out.
    Timeout,
    /// The transactional id was claimed by another client, or was used to start another transaction.
    Fenced,
    /// One of the transaction's requests failed after its first append.
    StepFailed,
    /// An administrator aborted the transaction.
    Administrator,
    /// The transaction coordinator moved or restarted.
    CoordinatorChanged,
    /// The client's credential was revoked, or its user was deleted.
    Revoked,
}

impl AbortReason {
    /// All reasons. `__transaction_state` stores indexes into this list, so new reasons must be added at the end.
    pub const ALL: [Self; 7] = [
        Self::Requested,
        Self::Timeout,
        Self::Fenced,
        Self::StepFailed,
        Self::Administrator,
        Self::CoordinatorChanged,
        Self::Revoked,
    ];

    /// The reason's name in API responses and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Requested => "requested",
            Self::Timeout => "timeout",
            Self::Fenced => "fenced",
            Self::StepFailed => "step_failed",
            Self::Administrator => "administrator",
            Self::CoordinatorChanged => "coordinator_changed",
            Self::Revoked => "revoked",
        }
    }
}

/// Why a transactional request was rejected. The request committed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionError {
    /// The transaction belongs to another caller, or the coordinator no longer remembers it.
    #[error(
        "transaction not found: the id is unknown, belongs to another caller, or ended so long ago that its outcome \
         was discarded"
    )]
    NotFound,
    /// The transaction is aborted.
    #[error("the transaction is aborted ({})", .0.as_str())]
    Aborted(AbortReason),
    /// The transaction is committed.
    #[error("the transaction is already committed")]
    Committed,
    /// The request conflicts with another transaction that is still open. It can be retried after that transaction
    /// ends.
    #[error(
        "the request cannot be carried out yet: either another transaction is still unfinished, or the server cannot \
         yet verify or end this request's own transaction; retry the request"
    )]
    Conflict,
    /// The Kafka client has no open transaction, or has not added the partition to its transaction.
    #[error("the producer has no open transaction, or has not added the partition to its open transaction")]
    NotOpen,
    /// An `EndTxn` arrived on a connection that is older than the transaction, so it may be a delayed duplicate from an
    /// earlier transaction.
    #[error(
        "EndTxn was rejected because it arrived on an old connection, not the one that carried the producer's latest \
         request, and so may be a delayed duplicate from an earlier transaction; retry on a new connection"
    )]
    OldConnection,
    /// A transaction's write requests (steps) are numbered, and this one is neither the next nor a retry of the last.
    /// Also returned if a commit states the wrong number of steps.
    #[error(
        "the transaction's write requests (steps) are out of order: the next step is {expected}, not {received}; \
         only the latest step can be retried, with the same content"
    )]
    OutOfTurn {
        /// The expected step number, which is the number of write requests that the transaction has completed.
        expected: u32,
        /// The step number that the request carried.
        received: u32,
    },
    /// A conditional append failed: there is a record at or after the expected offset, or the log ends before that
    /// offset.
    #[error(
        "the conditional append failed: the partition's records end at offset {records_end}, not at the expected \
         offset {expected}"
    )]
    ConditionFailed {
        /// The offset that the request expected.
        expected: Offset,
        /// The offset after the partition's last record, ignoring the records of aborted transactions.
        records_end: Offset,
    },
}

impl TransactionError {
    pub(super) const fn code(self) -> ErrorCode {
        match self {
            Self::NotFound | Self::NotOpen => ErrorCode::TransactionNotFound,
            Self::Aborted(_) => ErrorCode::TransactionAborted,
            Self::Committed => ErrorCode::TransactionCommitted,
            Self::Conflict | Self::OldConnection => ErrorCode::TransactionConflict,
            Self::OutOfTurn { .. } => ErrorCode::SequenceGap,
            Self::ConditionFailed { .. } => ErrorCode::OffsetMismatch,
        }
    }
}
