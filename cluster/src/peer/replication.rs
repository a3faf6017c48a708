//! The replication protocol, with which a follower copies the log of a partition's leader.
//!
//! A call is a request about one partition. All calls from one node to another share a session. An [`Exchange`] carries
//! the new calls, and its response returns the results that are ready. The leader keeps a fetch waiting until there is
//! something new to return, so idle partitions cause no messages.
//!
//! For flow control, the follower grants credit, the number of batch bytes that the leader may send. The follower
//! therefore never waits for memory when a response arrives. Results without batches need no credit.
//!
//! A request is JSON. A response has a JSON head, followed by the stored batches of its results.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId};

/// The maximum size of the batches in one response, in bytes. One batch may be larger.
pub(crate) const FETCH_BYTES_MAX: usize = 1 << 20;

/// How long the leader holds a follower's replication request when it has nothing to return.
pub(crate) const EXCHANGE_WAIT_MAX: Duration = Duration::from_millis(500);

/// The maximum number of partition requests in one replication request, and of results in its response.
pub(crate) const EXCHANGE_CALLS_MAX: usize = 256;

/// The class of replication traffic: for an in-sync replica, or for one that is catching up. Each class has its own
/// flow-control window and its own space in a response, so that neither can starve the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Traffic {
    /// A replica that has all records below the high watermark.
    InSync,
    CatchUp,
}

impl Traffic {
    pub(crate) const ALL: [Self; 2] = [Self::InSync, Self::CatchUp];

    /// The size limit for this traffic class (in sync or catching up) in one replication response. Once it is reached,
    /// no more batches of the class are added.
    pub(crate) const fn response_bytes_max(self) -> usize {
        match self {
            Self::InSync => 8 << 20,
            Self::CatchUp => 2 << 20,
        }
    }
}

/// A value for each [`Traffic`], in the order of its variants.
pub(crate) type ByTraffic<T> = [T; Traffic::ALL.len()];

/// One replication request from a follower node to a leader node. It bundles the requests for many partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exchange {
    pub(crate) session: SessionId,
    /// The new per-partition requests, each with a correlation id that its result repeats. A request replaces an
    /// earlier one for the same partition.
    pub(crate) calls: Vec<(u64, ReplicaRequest)>,
    pub(crate) credit: ByTraffic<Credit>,
}

/// Flow-control credit: how many bytes of batches the follower can accept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Credit {
    /// The number of bytes of batches that the follower has received in this replication session. If the leader's own
    /// count of sent bytes is lower, as after a restart, the leader raises its count to this value.
    pub(crate) received: u64,
    /// The bytes that the leader may send beyond `received`.
    pub(crate) window: u64,
}

/// Identifies a replication session between a follower node and a leader node. A session with a greater id replaces the
/// previous session and cancels its pending requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SessionId {
    /// The index of the metadata entry that put the follower's node online. The index must match the one in the
    /// leader's metadata.
    pub(crate) online_since: u64,
    /// A counter that the follower increments to start a new session after a replication request has failed.
    pub(crate) number: u64,
}

/// The result for one partition within the leader's response to a replication request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CallResult {
    pub(crate) call: u64,
    pub(crate) response: ReplicaResponse,
    /// The size of this result's batches.
    pub(crate) bytes: usize,
    /// Whether the batches count against the flow-control window for in-sync replicas or the window for lagging
    /// replicas.
    pub(crate) traffic: Traffic,
}

/// A follower's request to the leader about one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicaRequest {
    pub(crate) topic: TopicId,
    pub(crate) partition: PartitionIndex,
    /// The epoch of the leader that the follower wants to copy.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) call: ReplicaCall,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReplicaCall {
    /// Asks for the end offset of a leader epoch in the leader's log, like Kafka's `OffsetForLeaderEpoch`.
    EpochEnd { epoch: LeaderEpoch },
    /// Asks for the batches from `log_end` on, and reports how much of the follower's log is synced.
    Fetch {
        ends: LogEnds,
        known: KnownOffsets,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        problem: Option<FollowerProblem>,
        /// The reassignment that was adding this replica when the replica began to follow the leader.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        added_by: Option<u64>,
    },
    /// Asks for the leader's idempotency keys and producer state.
    Producers,
}

/// Why a follower has not stored the last batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FollowerProblem {
    /// The follower's disk is full. The leader responds immediately, without batches.
    DiskFull,
    /// The batches were damaged. The leader verifies the next batches before it sends them.
    BadBatch,
    /// A cause that only newer versions know.
    #[serde(other)]
    Unknown,
}

/// The leader's offsets as last reported to the follower. A waiting fetch also returns when they change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownOffsets {
    pub(crate) log_start: u64,
    pub(crate) high_watermark: u64,
}

/// How far a replica's log is written, and how far it is synced to disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogEnds {
    /// The offset that the next record in the replica's log will get.
    #[serde(deserialize_with = "offset")]
    pub(crate) log_end: Offset,
    /// All records below this offset are on the replica's disk.
    #[serde(deserialize_with = "offset")]
    pub(crate) synced_end: Offset,
}

/// The leader's response to a [`ReplicaRequest`], without the record batches that may follow it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReplicaResponse {
    /// The latest epoch in the leader's log that does not exceed the requested epoch, and its end offset. The follower
    /// uses them to truncate its log, as with Kafka's `OffsetForLeaderEpoch`.
    EpochEnd {
        epoch: LeaderEpoch,
        #[serde(deserialize_with = "offset")]
        end: Offset,
        /// The leader's log start offset. The leader does not know the epochs of the offsets below it.
        #[serde(deserialize_with = "offset")]
        log_start: Offset,
    },
    /// Stored batches follow, or nothing if there are no new records.
    Batches {
        #[serde(deserialize_with = "offset")]
        log_start: Offset,
        #[serde(deserialize_with = "offset")]
        high_watermark: Offset,
        /// The time since the last append to the batches' segment, in ms. It is 0 for unacknowledged batches.
        #[serde(default, skip_serializing_if = "is_zero")]
        age_ms: u64,
    },
    /// The producer state follows. It is empty if the follower can rebuild all of it from the leader's batches.
    Producers,
    /// The requested offset is below the leader's log start offset.
    Trimmed {
        #[serde(deserialize_with = "offset")]
        log_start: Offset,
    },
    /// The called node does not lead the partition in the requested epoch.
    NotLeading,
    /// The leader could not serve the request because of an error in its own log.
    Failed,
}

const fn is_zero(value: &u64) -> bool {
    *value == 0
}

fn offset<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Offset, D::Error> {
    Offset::new(u64::deserialize(deserializer)?).ok_or_else(|| serde::de::Error::custom("the offset is too large"))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// The encoding does not change, and offsets that no log can have are refused.
    #[test]
    fn requests_keep_their_encoding() {
        let ends = LogEnds { log_end: Offset::new(7).unwrap(), synced_end: Offset::new(5).unwrap() };
        let request = ReplicaRequest {
            topic: TopicId::new(Uuid::from_u128(1)),
            partition: PartitionIndex::new(2),
            leader_epoch: LeaderEpoch::new(3),
            call: ReplicaCall::Fetch { ends, known: KnownOffsets::default(), problem: None, added_by: None },
        };
        let json = r#"{"topic":"00000000-0000-0000-0000-000000000001","partition":2,"leader_epoch":3,"call":{"fetch":{"ends":{"log_end":7,"synced_end":5},"known":{"log_start":0,"high_watermark":0}}}}"#;
        assert_eq!(serde_json::to_string(&request).unwrap(), json);
        assert_eq!(serde_json::from_str::<ReplicaRequest>(json).unwrap(), request);
        assert!(serde_json::from_str::<ReplicaRequest>(&json.replace('7', "9007199254740992")).is_err());
    }
}
