//! The calls with which a follower copies the log of a partition's leader.
//!
//! All calls from one node to another share a session. An [`Exchange`] carries the new calls, and returns the results
//! that are ready. The leader keeps a fetch until it has something to tell, so idle partitions cost no messages.
//!
//! The follower grants credit for batches, so it never has to wait for memory when a response arrives. Results without
//! batches need no credit.
//!
//! A request is JSON. A response has a JSON head, followed by the stored batches of its results.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId};

/// The maximum size of the batches in one response, in bytes. One batch may be larger.
pub(crate) const FETCH_BYTES_MAX: usize = 1 << 20;

/// The longest time for which a leader without results holds an exchange.
pub(crate) const EXCHANGE_WAIT_MAX: Duration = Duration::from_millis(500);

/// The most calls in an exchange, and the most results in its response.
pub(crate) const EXCHANGE_CALLS_MAX: usize = 256;

/// Whom batches are for. Each kind has its own credit and its own part of a response, so that a backlog delays no
/// acknowledgement, and new records do not keep a replica from catching up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Traffic {
    /// A replica that has all records below the high watermark.
    InSync,
    CatchUp,
}

impl Traffic {
    pub(crate) const ALL: [Self; 2] = [Self::InSync, Self::CatchUp];

    /// A response gets no more batches of this kind when they have this size, in bytes.
    pub(crate) const fn response_bytes_max(self) -> usize {
        match self {
            Self::InSync => 8 << 20,
            Self::CatchUp => 2 << 20,
        }
    }
}

/// A value for each [`Traffic`], in the order of its variants.
pub(crate) type ByTraffic<T> = [T; Traffic::ALL.len()];

/// One request of a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exchange {
    pub(crate) session: SessionId,
    /// The new calls, each with a number that its result repeats. A call replaces an earlier one for the same
    /// partition.
    pub(crate) calls: Vec<(u64, ReplicaRequest)>,
    pub(crate) credit: ByTraffic<Credit>,
}

/// The batches that a follower accepts, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Credit {
    /// What it has received in the whole session. A leader that has restarted continues to count from here.
    pub(crate) received: u64,
    /// What the leader may send after that.
    pub(crate) window: u64,
}

/// A session. A greater one replaces a smaller one with all its calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SessionId {
    /// The index of the metadata entry that has put the follower's node online. The leader must know the same one.
    pub(crate) online_since: u64,
    /// Rises after each exchange that has failed.
    pub(crate) number: u64,
}

/// The result of one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CallResult {
    pub(crate) call: u64,
    pub(crate) response: ReplicaResponse,
    /// The size of its batches.
    pub(crate) bytes: usize,
    /// The credit that they have used.
    pub(crate) traffic: Traffic,
}

/// A request to the leader of a partition.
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
    /// Asks where the records of an epoch end in the leader's log.
    EpochEnd { epoch: LeaderEpoch },
    /// Asks for the batches from `log_end` on, and reports how much of the follower's log is synced.
    Fetch {
        ends: LogEnds,
        known: KnownOffsets,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        problem: Option<FollowerProblem>,
        /// The reassignment that was adding this replica when it began to follow.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        added_by: Option<u64>,
    },
    /// Asks for the leader's idempotency keys and producers.
    Producers,
}

/// Why a follower has not stored the last batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FollowerProblem {
    /// Its disk has no space. The leader answers at once, without batches.
    DiskFull,
    /// They were damaged. The leader verifies the next ones before it sends them.
    BadBatch,
    /// A cause that only newer versions know.
    #[serde(other)]
    Unknown,
}

/// The offsets that the leader has last told the follower. A fetch is also answered when they have moved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownOffsets {
    pub(crate) log_start: u64,
    pub(crate) high_watermark: u64,
}

/// The ends of a replica's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogEnds {
    /// The next offset.
    #[serde(deserialize_with = "offset")]
    pub(crate) log_end: Offset,
    /// All records below this offset are on the replica's disk.
    #[serde(deserialize_with = "offset")]
    pub(crate) synced_end: Offset,
}

/// The head of the response to a [`ReplicaRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReplicaResponse {
    /// The largest epoch of the leader's log that is not larger than the requested one, and the offset behind its last
    /// record.
    EpochEnd {
        epoch: LeaderEpoch,
        #[serde(deserialize_with = "offset")]
        end: Offset,
    },
    /// Stored batches follow, or nothing if there are no new records.
    Batches {
        #[serde(deserialize_with = "offset")]
        log_start: Offset,
        #[serde(deserialize_with = "offset")]
        high_watermark: Offset,
        /// The time since the last append to their segment, in ms. It is 0 for batches that are not acknowledged yet.
        #[serde(default, skip_serializing_if = "is_zero")]
        age_ms: u64,
    },
    /// The state of the producers follows, or nothing if the leader's batches tell all of it.
    Producers,
    /// The leader no longer has the requested records.
    Trimmed {
        #[serde(deserialize_with = "offset")]
        log_start: Offset,
    },
    /// The called node does not lead the partition in the requested epoch.
    NotLeading,
    /// The leader cannot use its log.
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
