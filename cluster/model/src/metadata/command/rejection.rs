//! The reasons for which the metadata state machine rejects a command.

use serde::{Deserialize, Serialize};
use tidegate_types::{NodeId, PartitionIndex, TopicName};

use crate::metadata::key_index::KeyIndexConflict;
use crate::security::AccountRejection;

/// Why a command was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum CommandRejection {
    /// The cluster already has an id.
    #[error("the cluster already exists")]
    ClusterExists,
    /// The cluster has no id yet.
    #[error(
        "the cluster does not exist yet, because its first bootstrap has not finished; check that all nodes in \
         controller.quorum.voters are running, and retry"
    )]
    ClusterNotFound,
    /// The cluster already has configs. Only `AlterClusterConfig` changes them.
    #[error("the cluster's configs are already initialized")]
    ClusterConfigExists,
    /// Another topic has the name or the id.
    #[error("the topic already exists")]
    TopicExists,
    #[error("there is no such topic")]
    TopicNotFound,
    /// The topic's partition count has changed since the proposing node prepared the command.
    #[error(
        "the topic was changed concurrently and now has {actual} partitions; retry if you still need more partitions"
    )]
    PartitionsChanged {
        /// The current number of partitions.
        actual: u32,
    },
    /// The block of producer ids cannot be reserved, because it does not start at the next free id. Another request has
    /// reserved ids since the proposing node prepared the command.
    #[error(
        "cannot reserve the producer ids, because a concurrent request reserved them first; the next free id is \
         {next}"
    )]
    ProducerIdsClaimed {
        /// The next id.
        next: i64,
    },
    /// The producer name was registered or removed after the command was prepared.
    #[error("the producer name was registered or removed concurrently; retry")]
    ProducerChanged,
    /// The limit on registered producer names has been reached.
    #[error("the user's limit on producer names is reached; remove unused names with `tidegate producer unbind`")]
    TooManyProducers,
    /// A replica is assigned to a node that is not registered.
    #[error("node {node_id} is not registered")]
    UnknownNode { node_id: NodeId },
    /// A partition has no replica or two replicas on one node, or there are no partitions.
    #[error("invalid replica assignment: each partition needs one or more replicas, all on different nodes")]
    BadAssignment,
    /// The node was fenced, unfenced or registered again after the command was prepared.
    #[error("the node's state was changed concurrently; read it again and retry")]
    NodeChanged,
    /// The node cannot be removed, because it still has replicas.
    #[error(
        "node {node_id} has replicas of {partitions} partitions; move them to other nodes first with \
         `tidegate partition move`, and then remove the node"
    )]
    NodeHasReplicas {
        node_id: NodeId,
        /// The number of partitions with a replica on the node.
        partitions: usize,
    },
    /// A node does not support the cluster version.
    #[error("node {node_id} does not support cluster version {version}; run a compatible release on that node")]
    VersionNotSupported { node_id: NodeId, version: u8 },
    /// The command needs a higher cluster version.
    #[error("this change needs cluster version {needed}; run `tidegate cluster upgrade finalize` first")]
    VersionTooLow { needed: u8 },
    /// A partition is being moved.
    #[error(
        "reassignment {id} is already moving one of these partitions; wait for it to finish, or cancel it with \
         DELETE /v1/reassignments/{id}"
    )]
    ReassignmentInProgress {
        /// The id of the reassignment that is moving the partition.
        id: u64,
    },
    #[error("there is no such reassignment")]
    ReassignmentNotFound,
    /// A move cannot be cancelled, because too few of the partition's former replicas have all its records.
    #[error(
        "cannot cancel the move: too few of the former replicas of {topic}-{partition} have all of the partition's \
         records; start the nodes that hold the former replicas, and wait until those replicas are in sync, or let \
         the move finish; if the partition is offline, elect a leader first"
    )]
    CancelLosesRecords { topic: TopicName, partition: PartitionIndex },
    /// The limit on groups with their own configs has been reached.
    #[error(
        "cannot set the group's configs: the limit on groups with their own configs is reached; reset the \
         configs of an unused group"
    )]
    TooManyGroupConfigs,
    /// The queue was created, changed or deleted after the command was prepared.
    #[error("the queue was changed concurrently; read it again and retry")]
    QueueChanged,
    /// The cluster or the owner has reached its limit on queues.
    #[error(
        "the limit on queues would be exceeded (a queue that reads many partitions counts as several queues); delete a \
         queue with `tidegate queue delete`"
    )]
    TooManyQueues,
    /// Another queue has the dead-letter topic.
    #[error("another queue already uses this dead-letter topic; choose a different topic")]
    DeadLetterTopicInUse,
    /// A queue reads the topic, and the new partitions would put the cluster's queues over their combined limit.
    #[error(
        "cannot add partitions: queues read this topic, and the cluster's queues together would then read too many \
         partitions; delete some queues, and retry"
    )]
    TooManyQueuePartitions,
    /// The dead-letter topic of a queue would be compacted, or would have a key index.
    #[error(
        "a queue's dead-letter topic cannot be compacted or have a key index, because it must accept and keep every \
         dead letter; use cleanup.policy=delete and key.index=none for the dead-letter topic"
    )]
    CompactedDeadLetters,
    /// A topic's configs or partitions would conflict with its key index.
    #[error(transparent)]
    KeyIndex(#[from] KeyIndexConflict),
    /// Too many audit events are waiting in the metadata to be written to the audit topic.
    #[error("the audit outbox is full: too many events are waiting to be written to the audit topic")]
    AuditOutboxFull,
    /// A change of the accounts was refused.
    #[error(transparent)]
    Accounts(#[from] AccountRejection),
}
