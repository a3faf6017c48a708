//! Why a transaction, or a condition on an append, is refused. These errors cross to other nodes.

use serde::{Deserialize, Serialize};
use tidegate_types::{ErrorCode, Offset};

/// Why a transaction was aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AbortReason {
    /// Its caller has asked for it, or its socket has ended.
    Requested,
    /// Its deadline has passed.
    Timeout,
    /// Its name has got a new holder, or has begun another transaction.
    Fenced,
    /// One of its steps has failed after the first append.
    StepFailed,
    /// An administrator has aborted it.
    Administrator,
    /// Its coordinator has moved or restarted.
    CoordinatorChanged,
    /// Its credential was revoked, or its user deleted.
    Revoked,
}

impl AbortReason {
    /// All reasons. `__transaction_state` has their places in this list, so new ones come last.
    pub const ALL: [Self; 7] = [
        Self::Requested,
        Self::Timeout,
        Self::Fenced,
        Self::StepFailed,
        Self::Administrator,
        Self::CoordinatorChanged,
        Self::Revoked,
    ];

    /// The name for clients and metrics.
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

/// Why a call was refused. It has committed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionError {
    /// The transaction belongs to another caller, or is forgotten.
    #[error("the caller has no such transaction, or its outcome is forgotten")]
    NotFound,
    /// The transaction is aborted.
    #[error("the transaction is aborted ({})", .0.as_str())]
    Aborted(AbortReason),
    /// The transaction is committed.
    #[error("the transaction is committed")]
    Committed,
    /// The result depends on an open transaction.
    #[error("the result depends on another transaction, which is still open")]
    Conflict,
    /// One of Kafka's clients has no open transaction, or has not added the partition to it.
    #[error("the producer has no open transaction for this request")]
    NotOpen,
    /// The end of a transaction may be a late copy of an earlier end, because it has come on an old connection.
    #[error("the end of a transaction has come on a connection that is older than the transaction")]
    OldConnection,
    /// A step is neither the next one nor a copy of the last one, or a commit counts other steps.
    #[error(
        "the next step of the transaction is {expected}, not {received}; only an unchanged last step can be repeated"
    )]
    OutOfTurn {
        /// The number of the steps that are written.
        expected: u32,
        /// The number in the request.
        received: u32,
    },
    /// A record stands at or after the expected offset, or the log is shorter.
    #[error("the partition's records end at offset {records_end}, not at {expected}")]
    ConditionFailed {
        /// The offset of the condition.
        expected: Offset,
        /// The offset after the last record that is not aborted.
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
