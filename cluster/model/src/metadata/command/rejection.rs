//! Why a command was rejected.

use serde::{Deserialize, Serialize};
use tidegate_types::{NodeId, PartitionIndex, TopicName};

use crate::security::AccountRejection;

/// Why a command was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum CommandRejection {
    /// The cluster already has an id.
    #[error("the cluster exists already")]
    ClusterExists,
    /// The cluster has no id yet.
    #[error("the cluster does not exist yet")]
    ClusterNotFound,
    /// The cluster already has configs. Only `AlterClusterConfig` changes them.
    #[error("the cluster has its configs already")]
    ClusterConfigExists,
    /// Another topic has the name or the id.
    #[error("the topic exists already")]
    TopicExists,
    /// There is no such topic.
    #[error("there is no such topic")]
    TopicNotFound,
    /// The number of partitions differs from what the proposer has seen.
    #[error("the topic has {actual} partitions by now")]
    PartitionsChanged {
        /// The current number of partitions.
        actual: u32,
    },
    /// The next producer id differs from what the proposer has seen.
    #[error("the next producer id is {next} by now")]
    ProducerIdsClaimed {
        /// The next id.
        next: i64,
    },
    /// The binding of the name differs from what the proposer has seen.
    #[error("the producer has changed")]
    ProducerChanged,
    /// The maximum number of names is bound.
    #[error("no more producers can be bound")]
    TooManyProducers,
    /// A replica is assigned to a node that is not registered.
    #[error("node {node_id} is not registered")]
    UnknownNode {
        /// That node.
        node_id: NodeId,
    },
    /// A partition has no replica or two replicas on one node, or there are no partitions.
    #[error("the assignment of replicas is not possible")]
    BadAssignment,
    /// The node was fenced, unfenced or registered again since the proposer has seen it.
    #[error("the state of the node has changed")]
    NodeChanged,
    /// The node has replicas.
    #[error("node {node_id} has replicas of {partitions} partitions; move them to other nodes first")]
    NodeHasReplicas {
        /// The node.
        node_id: NodeId,
        /// The number of its replicas.
        partitions: usize,
    },
    /// A node does not support the cluster version.
    #[error("node {node_id} does not support cluster version {version}")]
    VersionNotSupported {
        /// The node.
        node_id: NodeId,
        /// The version.
        version: u8,
    },
    /// The command needs a higher cluster version.
    #[error("this needs cluster version {needed}; run `tidegate cluster upgrade finalize` first")]
    VersionTooLow {
        /// That version.
        needed: u8,
    },
    /// A partition is being moved.
    #[error("reassignment {id} is moving a partition of the request")]
    ReassignmentInProgress {
        /// The id of that reassignment.
        id: u64,
    },
    /// There is no such reassignment.
    #[error("there is no such reassignment")]
    ReassignmentNotFound,
    /// Only new replicas of a partition have all its records.
    #[error(
        "only the new replicas of {topic}-{partition} have all its records; start one of its former replicas first"
    )]
    CancelLosesRecords {
        /// The topic.
        topic: TopicName,
        /// The partition.
        partition: PartitionIndex,
    },
    /// The maximum number of groups has configs.
    #[error("no more groups can have configs; reset those of a group that is no longer used")]
    TooManyGroupConfigs,
    /// The queue was created, changed or deleted since the proposer has seen the metadata.
    #[error("the queue has changed")]
    QueueChanged,
    /// The cluster, or the owner's share of it, has no room for another queue.
    #[error("no more queues can be created; delete one that is no longer used")]
    TooManyQueues,
    /// Another queue has the dead-letter topic.
    #[error("another queue has this dead-letter topic")]
    DeadLetterTopicInUse,
    /// The queues of a topic have no room for its new partitions.
    #[error("the queues that read this topic would have too many partitions; delete some of them, and retry")]
    TooManyQueuePartitions,
    /// The dead-letter topic of a queue would be compacted.
    #[error("a topic with the dead letters of a queue cannot be compacted, because that would lose some")]
    CompactedDeadLetters,
    /// The audit outbox has no room for the event.
    #[error("the audit outbox is full")]
    AuditOutboxFull,
    /// A change of the accounts was refused.
    #[error(transparent)]
    Accounts(#[from] AccountRejection),
}
