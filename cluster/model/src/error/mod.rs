//! The error type of broker operations: one enum, with a variant for each failure that a caller may need to
//! distinguish.

mod groups;
mod keys;
mod queues;
mod streams;
mod transactions;

use std::sync::Arc;

use tidegate_types::{BatchError, ErrorCode, GroupId, NodeId, Offset, PartitionIndex, TopicName};

pub use self::groups::{CommitError, MemberError};
pub use self::keys::KeyError;
pub use self::queues::QueueError;
pub use self::streams::StreamError;
pub use self::transactions::{AbortReason, TransactionError};
use crate::security::{AccessError, CredentialFault};

/// The cursor (the encoded read position) that a client sent was changed, or belongs to another reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the cursor is damaged or belongs to another member or topic; send it exactly as it was received")]
pub struct InvalidCursor;

/// A validation failure in one field of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// JSON pointer into the request (`/config/retention.ms`).
    pub pointer: String,
    /// Kebab-case name of the rule.
    pub code: &'static str,
    /// A human-readable explanation.
    pub detail: String,
}

/// A setting that differs between an existing topic or queue and a create-if-missing request for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// JSON pointer into the request.
    pub pointer: String,
    /// The requested value.
    pub wanted: String,
    /// The existing value.
    pub actual: String,
}

/// Why an offset is out of range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RangeReason {
    /// Below the log start offset.
    Trimmed,
    /// After the end of the log.
    Future,
}

/// Why the broker could not complete a request.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error("there is no topic '{0}'")]
    TopicNotFound(String),
    #[error("topic '{topic}' has no partition {partition}: it has {partitions}, numbered from 0")]
    PartitionNotFound {
        topic: TopicName,
        partition: PartitionIndex,
        /// The topic's number of partitions.
        partitions: u32,
    },
    /// The name is taken.
    #[error("topic '{0}' already exists")]
    TopicExists(TopicName),
    /// A restore of the topic has not finished; nothing was written.
    #[error(
        "topic '{0}' is being restored from a backup; if the restore was interrupted, run `tidegate backup restore` \
         again"
    )]
    TopicRestoring(TopicName),
    /// A create-if-missing request found that the topic exists with different settings.
    #[error("topic '{topic}' exists and differs in {} of the requested settings", .differences.len())]
    TopicDiffers { topic: TopicName, differences: Vec<Difference> },
    /// The request failed validation.
    #[error("{}", .0.first().map_or("the request is invalid", |v| v.detail.as_str()))]
    Invalid(Vec<Violation>),
    /// A config that does not exist.
    #[error("there is no topic config '{0}'")]
    UnknownConfig(String),
    /// A config of the cluster that does not exist.
    #[error("there is no cluster config '{0}'")]
    UnknownClusterConfig(String),
    /// The position is outside the log.
    #[error("offset {requested} is outside the log, which starts at {earliest} and ends at {latest}")]
    OffsetOutOfRange {
        requested: u64,
        /// The log start offset.
        earliest: Offset,
        /// The high watermark.
        latest: Offset,
        /// Whether the offset is before the start of the log or after its end.
        reason: RangeReason,
    },
    /// The records for this partition were not written. The first attempt of the produce request wrote only to other
    /// partitions, and this retry was rejected because it no longer passes the topic's validation.
    #[error(
        "the records for this partition were not written: this produce request is a retry that no longer passes the \
         topic's validation, and its first attempt wrote only to other partitions"
    )]
    NotWritten,
    /// A client's record batch was rejected; nothing was written.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The idempotency key was already used for different records; nothing was written.
    #[error("the Idempotency-Key was used for another request; use a new key for different content")]
    IdempotencyKeyReused,
    /// Earlier sequence numbers of this producer are missing; nothing was written.
    #[error("expected sequence {expected} but received {received}; send the missing records first")]
    SequenceGap { expected: i32, received: i32 },
    /// The request's producer epoch is older than the current epoch, or for an HTTP transaction, differs from it;
    /// nothing was written.
    #[error("the producer was fenced: its current epoch is {current}")]
    ProducerFenced {
        /// The producer's current epoch.
        current: i64,
    },
    /// Copied batches must keep their offsets, but the log ends at a different offset; nothing was written.
    #[error(
        "cannot append the batches at their original offsets: the partition's log ends at offset {end}, not at the \
         expected offset {expected}"
    )]
    OffsetMismatch {
        /// The first offset of the copied batches.
        expected: Offset,
        /// Where the log ends.
        end: Offset,
    },
    /// A batch's producer id was never assigned by the cluster, or is bound to a producer name; nothing was written.
    #[error(
        "producer id {0} cannot be used, because this cluster did not assign it or it belongs to a named producer; \
         get an id with POST /v1/producers. To copy batches from another cluster, use producers=drop"
    )]
    UnknownProducerId(i64),
    /// A resource limit has been reached; nothing was written.
    #[error("a capacity limit has been reached ({what}); retry later")]
    Overloaded {
        /// The resource whose limit was reached.
        what: &'static str,
    },
    /// Creating the partitions would exceed a node's limit; nothing was created.
    #[error(
        "node {node} has {have} partitions and allows at most {most}; use fewer partitions, or raise limit.partitions"
    )]
    TooManyPartitions {
        node: NodeId,
        /// The node's number of partitions, including those being created.
        have: usize,
        /// The node's partition limit ([`tidegate_types::Limits::partitions`]).
        most: usize,
    },
    /// Another node leads the partition.
    #[error("this node is not the leader; node {leader} leads the partition")]
    NotLeader { leader: NodeId },
    /// Nobody leads the partition, or its leader is not ready; nothing was written.
    #[error("the partition has no leader that is ready; retry shortly")]
    LeaderUnavailable,
    /// Fewer replicas are in sync than an acknowledgement needs; nothing was written.
    #[error(
        "{in_sync} of the partition's replicas are in sync, and acks=all needs {needed} (min.insync.replicas); retry \
         when more replicas are in sync"
    )]
    NotEnoughReplicas {
        /// The replicas that are in sync.
        in_sync: usize,
        /// The number of in-sync replicas that is required.
        needed: usize,
    },
    /// This node cannot reach a leader of the metadata quorum; nothing was changed.
    #[error("there is no controller that this node can reach; check that a majority of the voters is up, and retry")]
    NoController,
    #[error("there is no node {0}")]
    NodeNotFound(NodeId),
    #[error("there is no such reassignment")]
    ReassignmentNotFound,
    /// One of the requested partitions is already being moved. Contains the id of the reassignment that is moving it.
    #[error(
        "reassignment {0} is already moving one of these partitions; wait for it to finish, or cancel it with \
         DELETE /v1/reassignments/{0}"
    )]
    ReassignmentInProgress(u64),
    /// The state of the cluster does not allow a change; the text says why.
    #[error("{0}")]
    ClusterChangeRefused(String),
    /// A majority of the metadata voters has not renewed this node's lease in time, so its responses could be stale;
    /// nothing was written.
    #[error("this node cannot serve requests, because the voters have not renewed its node lease; try another node")]
    NodeLeaseExpired,
    /// The topic got more partitions while a produce request with an `Idempotency-Key` was in progress. Nothing was
    /// written, because a retry could be routed to a different partition and create a duplicate.
    #[error("partitions were added to the topic during the request; retry with the same Idempotency-Key")]
    PartitionsAdded,
    /// The node is stopping; nothing was written.
    #[error("the node is stopping")]
    Draining,
    /// The append was accepted, but did not finish before the timeout. The records may still be written.
    #[error(
        "the write timed out, but may still complete; a retry can create duplicates unless the write is idempotent"
    )]
    WriteTimeout,
    /// The disk failed or the leader changed while records were being appended, or deleted from the log's start. The
    /// operation may or may not have taken effect.
    #[error(
        "the partition's leader changed or its disk failed during the request, so the request may or may not have \
         taken effect"
    )]
    WriteOutcomeUnknown,
    /// A storage operation failed.
    #[error(transparent)]
    Storage(Arc<tidegate_storage::Error>),
    /// A member of a consumer group was refused; nothing was changed.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The offsets of a consumer group were not changed.
    #[error(transparent)]
    Commit(#[from] CommitError),
    /// A transactional request or a conditional append was rejected.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// A read by key or a write that is conditional on a key was rejected.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A request of the Durable Streams protocol was rejected.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// A queue operation was rejected.
    #[error(transparent)]
    Queue(#[from] QueueError),
    /// A queue exists with different settings than were requested.
    #[error("queue '{queue}' exists and differs in {} of the requested settings", .differences.len())]
    QueueDiffers { queue: GroupId, differences: Vec<Difference> },
    /// The cursor (the encoded read position) that a client sent is damaged or belongs to another reader.
    #[error(transparent)]
    Cursor(#[from] InvalidCursor),
    /// The request failed authentication, authorization or a quota check.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// A request to the metadata quorum timed out or was interrupted. The change may still be applied.
    #[error("a request to the metadata quorum did not complete: {0}")]
    Quorum(String),
    /// An error from a partition's leader, of which only the code and the message were forwarded.
    #[error("{detail}")]
    OnLeader {
        /// The code of the leader's error.
        code: ErrorCode,
        /// The message of the leader's error.
        detail: String,
    },
    /// An internal invariant was violated.
    #[error("internal: {0}")]
    Internal(String),
}

impl From<tidegate_storage::Error> for Error {
    fn from(error: tidegate_storage::Error) -> Self {
        match error {
            tidegate_storage::Error::Closed => Self::LeaderUnavailable,
            error => Self::Storage(Arc::new(error)),
        }
    }
}

impl From<CredentialFault> for Error {
    fn from(fault: CredentialFault) -> Self {
        Self::Access(fault.into())
    }
}

impl Error {
    /// Whether the error means that a log has permanently lost data, on this node or on the node that returned the
    /// error.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Storage(error) => error.is_damage() || error.is_missing(),
            Self::OnLeader { code, .. } => matches!(code, ErrorCode::CorruptLog | ErrorCode::StorageFailed),
            _ => false,
        }
    }

    /// The code that a client sees.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::TopicNotFound(_) => ErrorCode::TopicNotFound,
            Self::PartitionNotFound { .. } => ErrorCode::PartitionNotFound,
            Self::TopicExists(_) => ErrorCode::TopicAlreadyExists,
            Self::TopicRestoring(_) => ErrorCode::TopicRestoring,
            Self::TopicDiffers { .. } => ErrorCode::TopicDiffers,
            Self::Invalid(_) => ErrorCode::ValidationFailed,
            Self::UnknownConfig(_) | Self::UnknownClusterConfig(_) => ErrorCode::UnknownConfig,
            Self::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::Batch(error) => error.code(),
            Self::NotWritten => ErrorCode::RecordRejected,
            Self::IdempotencyKeyReused => ErrorCode::IdempotencyKeyReused,
            Self::SequenceGap { .. } => ErrorCode::SequenceGap,
            Self::ProducerFenced { .. } => ErrorCode::ProducerFenced,
            Self::OffsetMismatch { .. } => ErrorCode::OffsetMismatch,
            Self::UnknownProducerId(_) => ErrorCode::UnknownProducerId,
            Self::Overloaded { .. } => ErrorCode::Overloaded,
            Self::TooManyPartitions { .. } => ErrorCode::TooManyPartitions,
            Self::NotLeader { .. } => ErrorCode::NotLeader,
            Self::LeaderUnavailable | Self::NoController | Self::PartitionsAdded => ErrorCode::LeaderUnavailable,
            Self::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
            Self::NodeNotFound(_) => ErrorCode::NodeNotFound,
            Self::ReassignmentNotFound => ErrorCode::ReassignmentNotFound,
            Self::ReassignmentInProgress(_) => ErrorCode::ReassignmentInProgress,
            Self::ClusterChangeRefused(_) => ErrorCode::ClusterChangeRefused,
            Self::NodeLeaseExpired => ErrorCode::NodeLeaseExpired,
            Self::Draining => ErrorCode::Draining,
            Self::WriteTimeout | Self::WriteOutcomeUnknown => ErrorCode::WriteTimeout,
            Self::Storage(error) => error.code(),
            Self::Member(error) | Self::Commit(CommitError::Member(error)) => error.code(),
            Self::Commit(CommitError::GroupNotFound(_)) => ErrorCode::GroupNotFound,
            Self::Commit(CommitError::GroupNotEmpty { .. } | CommitError::TopicInUse(_)) => ErrorCode::GroupNotEmpty,
            Self::Commit(CommitError::OffsetChanged { .. }) => ErrorCode::OffsetChanged,
            Self::Commit(CommitError::NotAssigned { .. }) => ErrorCode::PartitionNotAssigned,
            Self::Transaction(error) => error.code(),
            Self::Key(error) => error.code(),
            Self::Stream(error) => error.code(),
            Self::Queue(error) => error.code(),
            Self::QueueDiffers { .. } => ErrorCode::QueueDiffers,
            Self::Cursor(_) => ErrorCode::InvalidCursor,
            Self::Access(error) => error.code(),
            Self::Quorum(_) => ErrorCode::MetadataUnavailable,
            Self::OnLeader { code, .. } => *code,
            Self::Internal(_) => ErrorCode::Internal,
        }
    }
}
