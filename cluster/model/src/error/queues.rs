//! The errors of queue operations. They are sent between nodes.

use serde::{Deserialize, Serialize};
use tidegate_types::{ErrorCode, GroupId};

/// Why a queue operation was rejected. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueError {
    /// No queue has the name.
    #[error("there is no queue '{0}'")]
    NotFound(GroupId),
    /// The coordinator's metadata lacks the queue.
    #[error(
        "the coordinator does not know the queue, which may have just been created or deleted; if the queue is new, \
         retry shortly"
    )]
    Unknown,
    /// The queue's topics have no record with this id or position.
    #[error("the queue has no job '{0}'; it may have been deleted from its topic")]
    JobNotFound(String),
    /// The name for a queue is already used by a consumer group.
    #[error("'{0}' is the name of a consumer group; choose another name for the queue")]
    NameOfGroup(GroupId),
    /// The name for a consumer group is already used by a queue.
    #[error("'{0}' is the name of a queue; choose another name for the consumer group")]
    NameOfQueue(GroupId),
    /// The receipt, which identifies a delivery to acknowledge, is damaged or belongs to another queue.
    #[error("the receipt is damaged or belongs to another queue; send it exactly as it was received")]
    InvalidReceipt,
    /// The worker's lease on the record has ended.
    #[error("the lease has ended, and the record will be delivered again")]
    LeaseOver,
    /// The record has been leased again, or is being dead-lettered.
    #[error("the lease was lost: the record has been delivered again, or is being dead-lettered")]
    LeaseLost,
    /// The queue is done with the record, for example because it was acknowledged or dead-lettered.
    #[error("the queue has already finished this record, for example because it was acknowledged earlier")]
    Finished,
    /// An earlier record with the same key is unfinished.
    #[error("an earlier record with the same key is unfinished; acknowledge that record first")]
    OutOfOrder,
    /// The record is locked by an open transaction that acknowledges it.
    #[error("the record was acknowledged in an open transaction, and is locked until that transaction ends")]
    InTransaction,
    /// This part of a queue snapshot belongs to an export or import that the coordinator does not know, for example
    /// after a failover. The client must start over.
    #[error(
        "the export or import of the queue's snapshot was interrupted, for example by a failover; start the export or \
         import again from its first part (part 0)"
    )]
    SnapshotInterrupted,
    /// The queue's current state does not allow the operation; the text says why.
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
            Self::JobNotFound(_) => ErrorCode::RecordNotFound,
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
