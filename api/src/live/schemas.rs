//! The frames that the node sends. Each is an object whose `op` names its kind.

use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::records::schemas::FetchedRecord;
use crate::schemas::groups::{PartitionName, PartitionPosition};
use crate::schemas::offsets::ProduceResult;
use crate::schemas::problem::Problem;

/// The answer to `hello`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "ready")]
pub struct ReadyFrame {
    /// The `id` of the request.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<u64>,
    /// The socket's id in the node's log.
    pub(crate) session: String,
    /// The longest time between two pings of the node, in ms.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) ping_ms: u64,
    pub(crate) limits: LiveLimits,
}

/// The limits of a socket.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LiveLimits {
    /// The size of a message from the client.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) max_frame_bytes: usize,
    /// The size of a message from the node.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) max_message_bytes: usize,
    /// Subscriptions at a time.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) max_subs: usize,
    /// Requests without an answer at a time.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) in_flight: usize,
}

/// A request has succeeded. It is also the first frame of a stream over HTTP.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "ok")]
pub struct OkFrame {
    /// The `id` of the request.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<u64>,
    /// The subscription. Only on a socket.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sub: Option<u32>,
    /// After `subscribe` and `seek`: where the subscription begins.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cursor: Option<String>,
}

/// Records of one partition. With a filter, a frame without records reports progress.
#[derive(Debug, ToSchema)]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub struct RecordsFrame {
    /// The subscription. Only on a socket.
    #[schema(nullable = false)]
    sub: Option<u32>,
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The records, ordered by offset. The binary protocol has this field only for an omitted record.
    records: Vec<FetchedRecord>,
    /// The offset after the records.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
    /// The end of the partition. While a transaction is open, this is its first offset.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    high_watermark: u64,
    /// The position after this frame.
    cursor: String,
    /// The size of the encoded records, which was taken from the credit. Only on a socket.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    bytes: Option<u64>,
    #[schema(value_type = LiveCreditLeft, required = false)]
    credit_left: Option<LiveCreditLeft>,
    /// With a filter: the number of records that it has seen since the last frame, in all partitions.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    scanned_records: Option<u64>,
    /// With a filter: the number of records for which the expression had no result, for example because a field is
    /// missing.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    filter_errors: Option<u64>,
}

/// The credit of a subscription after a frame.
#[derive(Debug, ToSchema)]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct LiveCreditLeft {
    /// Records.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    records: u64,
    /// Bytes.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    bytes: u64,
}

/// The subscription has sent all records that existed at its start, or at its last `seek` or `assign`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "caught_up")]
pub struct CaughtUpFrame {
    /// The subscription. Only on a socket.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sub: Option<u32>,
    /// The position after this frame.
    pub(crate) cursor: String,
}

/// The log has changed in a way that concerns this reader. A client that keeps a map of keys begins again with
/// `at=state`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "gap")]
pub struct GapFrame {
    /// The subscription. Only on a socket.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sub: Option<u32>,
    /// The topic.
    pub(crate) topic: String,
    /// The partition.
    pub(crate) partition: u32,
    /// The offset that was next.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) from: u64,
    /// The offset at which the subscription continues.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) to: u64,
    /// `retention`: the records between were deleted unread, by retention or a trim. `truncation`: `to` is below
    /// `from`, because the log has lost records that were already sent. Other records get their offsets. `compaction`:
    /// tombstones after `from` were removed unread, and `to` equals `from`. Later versions may add reasons.
    #[schema(value_type = String)]
    pub(crate) reason: &'static str,
    /// The position after this frame.
    pub(crate) cursor: String,
}

/// The next record is larger than any credit that the subscription has had. It waits for more.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "credit_needed")]
pub struct CreditNeededFrame {
    /// The subscription.
    pub(crate) sub: u32,
    /// The credit that the record needs.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) bytes: u64,
}

/// The partitions of a member have changed. The client acknowledges the cursor when it has processed all earlier
/// frames. Only then other members get the revoked partitions.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "assign")]
pub struct AssignFrame {
    /// The subscription.
    pub(crate) sub: u32,
    /// The member's epoch.
    pub(crate) epoch: i32,
    /// New partitions. The first frame after a join has all.
    pub(crate) add: Vec<PartitionPosition>,
    /// Partitions of which no more records follow.
    pub(crate) revoke: Vec<PartitionName>,
    /// The time for the `ack`, in ms, if the group waits for it.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deadline_ms: Option<i32>,
    /// The position after this frame.
    pub(crate) cursor: String,
}

/// Offsets are committed. Several `ack` frames without an `id` can share one answer.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "acked")]
pub struct AckedFrame {
    /// The `id` of the request.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<u64>,
    /// The subscription.
    pub(crate) sub: u32,
    /// The committed cursor: that of the `ack`, or of a later one.
    pub(crate) cursor: String,
}

/// All records of a `produce` are written.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "produced")]
pub struct ProducedFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) id: u64,
    /// One result for each record, in the order of the request. For stored batches: the first and the last record.
    pub(crate) results: Vec<ProduceResult>,
    /// `true` if the results continue in the next frame, because they do not fit into one message.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) more: Option<bool>,
    /// The durability that the request waited for: `none`, `leader`, `replicated` or `fsync`.
    #[schema(value_type = String)]
    pub(crate) durability: &'static str,
    /// Whether an earlier request has written the records.
    pub(crate) duplicate: bool,
    /// The producer's next sequence.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_seq: Option<i32>,
}

/// A request has failed, or a subscription has ended. Without `id` and `sub`, a close can follow.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "error")]
pub struct ErrorFrame {
    /// The `id` of the request.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<u64>,
    /// The subscription that has ended, or did not begin.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sub: Option<u32>,
    #[schema(value_type = Problem)]
    pub(crate) problem: Box<RawValue>,
}

/// A sign of life. Pages cannot see the pings of the WebSocket protocol.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "ping")]
pub struct PingFrame {
    /// The node's time, in ms since 1970-01-01 UTC.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) t: i64,
}

/// The answer to a client's `ping`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "pong")]
pub struct PongFrame {
    /// The `t` of the ping.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) t: Option<i64>,
}

/// The node is stopping. The client connects again and continues with its cursors.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "reconnect")]
pub struct ReconnectFrame {
    /// The time to wait before that, in ms.
    pub(crate) after_ms: u32,
    /// `draining`.
    #[schema(value_type = String)]
    pub(crate) reason: &'static str,
}

/// The socket's credential expires soon. The client sends `auth`; otherwise the socket closes with 4401.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "token_expiring")]
pub struct TokenExpiringFrame {
    /// The time that is left, in ms: a minute, or half of the time that the credential had.
    pub(crate) in_ms: u32,
}
