//! Why a call to a queue is refused. These errors cross to other nodes.

use serde::{Deserialize, Serialize};
use tidegate_types::{ErrorCode, GroupId};

/// Why a call to a queue was refused. It has changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueError {
    /// No queue has the name.
    #[error("there is no queue '{0}'")]
    NotFound(GroupId),
    /// The coordinator's metadata lacks the queue.
    #[error("the coordinator does not know the queue")]
    Unknown,
    /// A consumer group was to become a queue.
    #[error("'{0}' is the name of a consumer group")]
    NameOfGroup(GroupId),
    /// A queue was to become a consumer group.
    #[error("'{0}' is the name of a queue")]
    NameOfQueue(GroupId),
    /// The receipt is damaged, or belongs to another queue.
    #[error("the receipt was changed, or belongs to another queue")]
    InvalidReceipt,
    /// The lease has ended.
    #[error("the lease has ended, and the record is delivered again")]
    LeaseOver,
    /// The record is under a later lease, or dying.
    #[error("another worker has got the record, or it becomes a dead letter")]
    LeaseLost,
    /// The record has ended.
    #[error("the record is finished already")]
    Finished,
    /// An earlier record of the key is open.
    #[error("an earlier record of the key is still open")]
    OutOfOrder,
    /// The record is locked.
    #[error("an open transaction acknowledges the record")]
    InTransaction,
    /// The part of a snapshot follows none that the coordinator knows.
    #[error("the transfer of the snapshot was interrupted; start again with part 0")]
    SnapshotInterrupted,
    /// The state of the queue does not allow the call; the text says why.
    #[error("{0}")]
    Refused(String),
    /// The stored state cannot be read; the text says why.
    #[error("{0}; delete the queue and create it again")]
    Broken(String),
}

impl QueueError {
    pub(super) const fn code(&self) -> ErrorCode {
        match self {
            Self::NotFound(_) | Self::Unknown => ErrorCode::QueueNotFound,
            Self::NameOfGroup(_) | Self::NameOfQueue(_) => ErrorCode::NameInUse,
            Self::InvalidReceipt => ErrorCode::InvalidReceipt,
            Self::SnapshotInterrupted => ErrorCode::SnapshotInterrupted,
            Self::LeaseOver => ErrorCode::LeaseOver,
            Self::LeaseLost | Self::Finished => ErrorCode::LeaseLost,
            Self::OutOfOrder => ErrorCode::OutOfOrder,
            Self::InTransaction => ErrorCode::TransactionConflict,
            Self::Refused(_) => ErrorCode::ValidationFailed,
            Self::Broken(_) => ErrorCode::CorruptLog,
        }
    }
}
