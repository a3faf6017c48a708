//! The errors of this crate: one enum, with a variant for each outcome that a caller may want to tell apart.

mod groups;
mod queues;
mod transactions;

use std::sync::Arc;

use tidegate_types::{BatchError, ErrorCode, GroupId, NodeId, Offset, PartitionIndex, TopicName};

pub use self::groups::{CommitError, MemberError};
pub use self::queues::QueueError;
pub use self::transactions::{AbortReason, TransactionError};
use crate::security::{AccessError, CredentialFault};

/// The cursor was changed, or belongs to another reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the cursor was changed, or belongs to another member or topic")]
pub struct InvalidCursor;

/// One broken rule of a request: which field, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// JSON pointer into the request (`/config/retention.ms`).
    pub pointer: String,
    /// Kebab-case name of the rule.
    pub code: &'static str,
    /// A sentence.
    pub detail: String,
}

/// One thing in which an existing topic or queue is not what `ensure` asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// JSON pointer into the request.
    pub pointer: String,
    /// What was asked for.
    pub wanted: String,
    /// What there is.
    pub actual: String,
}

/// Why an offset has no records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RangeReason {
    /// Before the earliest offset.
    Trimmed,
    /// After the end of the log.
    Future,
}

/// A call that the broker could not answer.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// No such topic.
    #[error("there is no topic '{0}'")]
    TopicNotFound(String),
    /// No such partition.
    #[error("topic '{topic}' has no partition {partition}: it has {partitions}, from 0")]
    PartitionNotFound {
        /// The topic.
        topic: TopicName,
        /// What was asked for.
        partition: PartitionIndex,
        /// How many there are.
        partitions: u32,
    },
    /// The name is taken.
    #[error("topic '{0}' already exists")]
    TopicExists(TopicName),
    /// A restore of the topic has not finished; nothing was written.
    #[error(
        "topic '{0}' is being restored from a backup; if that was interrupted, run `tidegate backup restore` again"
    )]
    TopicRestoring(TopicName),
    /// `ensure` found another topic than it asked for.
    #[error("topic '{topic}' exists and differs in {} of the fields asked for", .differences.len())]
    TopicDiffers {
        /// The topic.
        topic: TopicName,
        /// In what.
        differences: Vec<Difference>,
    },
    /// Values break rules.
    #[error("{}", .0.first().map_or("the request breaks a rule", |v| v.detail.as_str()))]
    Invalid(Vec<Violation>),
    /// A config that does not exist.
    #[error("there is no topic config '{0}'")]
    UnknownConfig(String),
    /// A config of the cluster that does not exist.
    #[error("there is no cluster config '{0}'")]
    UnknownClusterConfig(String),
    /// The position is outside the log.
    #[error("offset {requested} is outside the log: it holds {earliest} up to {latest}")]
    OffsetOutOfRange {
        /// What was asked for.
        requested: u64,
        /// The first offset there is.
        earliest: Offset,
        /// The high watermark.
        latest: Offset,
        /// Which side it is on.
        reason: RangeReason,
    },
    /// The request breaks a rule of the topic, and this partition has no earlier copy of it. Other partitions have one.
    #[error("it breaks a rule of the topic, and was not written before")]
    NotWritten,
    /// A client's batch was refused; nothing was written.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The key was used for other records; nothing was written.
    #[error("the Idempotency-Key was used for another request")]
    IdempotencyKeyReused,
    /// What comes before in the producer's sequence is missing; nothing was written.
    #[error("sequence {received} does not come next: {expected} does")]
    SequenceGap {
        /// What comes next.
        expected: i32,
        /// What came.
        received: i32,
    },
    /// The producer has a later epoch; nothing was written.
    #[error("the producer is at epoch {current} by now")]
    ProducerFenced {
        /// That epoch.
        current: i64,
    },
    /// Copies must keep their offsets, but the log ends at another offset; nothing was written.
    #[error("the partition's log ends at offset {end}, not at {expected}")]
    OffsetMismatch {
        /// Where the copies begin.
        expected: Offset,
        /// Where the log ends.
        end: Offset,
    },
    /// A batch names a producer id that was given to nobody, or with a name; nothing was written.
    #[error(
        "producer id {0} was not given out here: POST /v1/producers gives one, and producers=drop copies batches without"
    )]
    UnknownProducerId(i64),
    /// No room for more; nothing was written.
    #[error("{what}: more is under way than there is room for")]
    Overloaded {
        /// Which bound was met.
        what: &'static str,
    },
    /// A node has no open files left for that many partitions, besides those for connections; nothing was created.
    #[error("node {node} has {have} partitions and takes {most}, so that files stay free for connections")]
    TooManyPartitions {
        /// That node.
        node: NodeId,
        /// How many it has, those included that are being made.
        have: usize,
        /// How many it takes ([`tidegate_types::Limits::partitions`]).
        most: usize,
    },
    /// Another node leads the partition.
    #[error("node {leader} leads the partition")]
    NotLeader {
        /// That node.
        leader: NodeId,
    },
    /// Nobody leads the partition, or its leader is not ready; nothing was written.
    #[error("the partition has no leader ready")]
    LeaderUnavailable,
    /// Fewer replicas are in sync than an acknowledgement needs; nothing was written.
    #[error("{in_sync} of the partition's replicas are in sync, and acks=all needs {needed} (min.insync.replicas)")]
    NotEnoughReplicas {
        /// The replicas that are in sync.
        in_sync: usize,
        /// The minimum.
        needed: usize,
    },
    /// The metadata quorum has no leader that this node reaches; nothing was changed.
    #[error("the cluster has no controller that this node reaches")]
    NoController,
    /// No such node.
    #[error("there is no node {0}")]
    NodeNotFound(NodeId),
    /// No such reassignment.
    #[error("there is no such reassignment")]
    ReassignmentNotFound,
    /// A partition is being moved by the reassignment with this id.
    #[error("reassignment {0} is moving a partition of the request")]
    ReassignmentInProgress(u64),
    /// The state of the cluster does not allow a change; the text says why.
    #[error("{0}")]
    ClusterChangeRefused(String),
    /// The node has lost its standing, so its answers might be out of date; nothing was written.
    #[error("the voters of the cluster do not confirm this node, so it serves no requests")]
    NodeLeaseExpired,
    /// The partition was chosen for a request with an `Idempotency-Key` before partitions were added. It has written
    /// nothing, because a retry may have gone to another partition.
    #[error("partitions were added to the topic while the request was on its way")]
    PartitionsAdded,
    /// The node is stopping; nothing was written.
    #[error("the node is stopping")]
    Draining,
    /// The append was admitted and has not finished in time; it may still happen.
    #[error("the write did not finish in time; it may still happen")]
    WriteTimeout,
    /// The disk failed, or the leadership ended, while the append or the trim was on its way.
    #[error("the partition's leader changed or its disk failed during the call; the change may have been made")]
    WriteOutcomeUnknown,
    /// The disk said no.
    #[error(transparent)]
    Storage(Arc<tidegate_storage::Error>),
    /// A member of a consumer group was refused; nothing was changed.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The offsets of a consumer group were not changed.
    #[error(transparent)]
    Commit(#[from] CommitError),
    /// A transaction or a condition was refused.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// A call to a queue was refused.
    #[error(transparent)]
    Queue(#[from] QueueError),
    /// A queue exists with other settings than were asked for.
    #[error("queue '{queue}' exists and differs in {} of the fields asked for", .differences.len())]
    QueueDiffers {
        /// The queue.
        queue: GroupId,
        /// In what.
        differences: Vec<Difference>,
    },
    /// The cursor of a member cannot be used.
    #[error(transparent)]
    Cursor(#[from] InvalidCursor),
    /// The caller is refused.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// The metadata quorum did not decide in time; it may still do so.
    #[error("the metadata quorum did not answer: {0}")]
    Quorum(String),
    /// The leader of a partition has refused a call, for a reason without fields.
    #[error("{detail}")]
    OnLeader {
        /// The code of the leader's error.
        code: ErrorCode,
        /// Its text.
        detail: String,
    },
    /// A promise of our own was broken.
    #[error("internal: {0}")]
    Internal(String),
}

impl From<tidegate_storage::Error> for Error {
    fn from(error: tidegate_storage::Error) -> Self {
        Self::Storage(Arc::new(error))
    }
}

impl From<CredentialFault> for Error {
    fn from(fault: CredentialFault) -> Self {
        Self::Access(fault.into())
    }
}

impl Error {
    /// Whether a log has lost bytes for good, on this node or on the one that has answered.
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
            Self::TooManyPartitions { .. } => ErrorCode::TooManyOpenFiles,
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
