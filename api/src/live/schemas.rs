//! The frames that the node sends on live streams. Each frame is a JSON object whose `op` field gives its type.

use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::records::schemas::FetchedRecord;
use crate::schemas::groups::{PartitionName, PartitionPosition};
use crate::schemas::offsets::ProduceResult;
use crate::schemas::problem::Problem;

/// The node's response to `hello`, the client's first frame on a WebSocket.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "ready")]
pub struct ReadyFrame {
    /// The `id` of the request.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<u64>,
    /// The id that identifies this WebSocket in the node's log messages.
    pub(crate) session: String,
    /// The maximum interval between the node's pings, in ms.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) ping_ms: u64,
    pub(crate) limits: LiveLimits,
}

/// The limits of a socket.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LiveLimits {
    /// The maximum size of a message from the client, in bytes.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) max_frame_bytes: usize,
    /// The maximum size of a message from the node, in bytes.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) max_message_bytes: usize,
    /// The maximum number of concurrent subscriptions.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) max_subs: usize,
    /// The maximum number of requests that may await a response.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) in_flight: usize,
}

/// Reports that a request succeeded. This is also the first frame of a stream over HTTP.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "ok")]
pub struct OkFrame {
    /// The `id` of the request.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<u64>,
    /// The number that the client chose for the subscription. WebSocket only.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sub: Option<u32>,
    /// The position at which the subscription starts. Present in the response to `subscribe` and `seek`.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cursor: Option<String>,
}

/// A message with records from one partition. A filtered subscription may get one without records, which only advances
/// its position past the records that did not match.
#[derive(Debug, ToSchema)]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub struct RecordsFrame {
    /// The number that the client chose for the subscription. WebSocket only.
    #[schema(nullable = false)]
    sub: Option<u32>,
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The records, ordered by offset. The binary protocol sends record batches instead, and uses this field only for
    /// the stub of a record that is too large to send.
    records: Vec<FetchedRecord>,
    /// The offset after the records.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
    /// The partition's last stable offset. It equals the high watermark unless a transaction is open.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    high_watermark: u64,
    /// The cursor for resuming after this frame.
    cursor: String,
    /// The size of the encoded records, which was deducted from the flow control credit. WebSocket only.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    bytes: Option<u64>,
    #[schema(value_type = LiveCreditLeft, required = false)]
    credit_left: Option<LiveCreditLeft>,
    /// With a filter: the number of records scanned since the previous frame, across all partitions.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    scanned_records: Option<u64>,
    /// With a filter: the number of records for which the expression failed, for example because a field is missing.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    filter_errors: Option<u64>,
}

/// The flow control credit that a subscription has left after a frame.
#[derive(Debug, ToSchema)]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct LiveCreditLeft {
    /// The number of records that the node may still send.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    records: u64,
    /// The number of bytes that the node may still send.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    bytes: u64,
}

/// The subscription has sent all records that existed at its start, or at its last `seek` or `assign`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "caught_up")]
pub struct CaughtUpFrame {
    /// The number that the client chose for the subscription. WebSocket only.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sub: Option<u32>,
    /// The cursor for resuming after this frame.
    pub(crate) cursor: String,
}

/// Reports that retention, truncation or compaction removed records that affect this subscription. A client that keeps
/// the latest value of each key should start over with `at=state`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "gap")]
pub struct GapFrame {
    /// The number that the client chose for the subscription. WebSocket only.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sub: Option<u32>,
    /// The topic.
    pub(crate) topic: String,
    /// The partition.
    pub(crate) partition: u32,
    /// The offset that the subscription would have read next.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) from: u64,
    /// The offset at which the subscription continues.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) to: u64,
    /// The cause of the gap. `retention`: retention or a trim deleted the records between `from` and `to` before they
    /// were read. `truncation`: the log lost records that were already sent, so `to` is below `from` and new records
    /// reuse those offsets. `compaction`: tombstones after `from` were removed before they were read, and `to` equals
    /// `from`. Later versions may add reasons.
    #[schema(value_type = String)]
    pub(crate) reason: &'static str,
    /// The cursor for resuming after this frame.
    pub(crate) cursor: String,
}

/// Tells the client that the next record is larger than the highest flow control credit that the subscription has had
/// so far. Delivery waits until the client grants more bytes with a `credit` frame.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "credit_needed")]
pub struct CreditNeededFrame {
    /// The number that the client chose for the subscription.
    pub(crate) sub: u32,
    /// The flow control credit that is needed to send the next record, in bytes.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) bytes: u64,
}

/// The member's assignment has changed. Acknowledge this frame's cursor after processing all earlier frames; only then
/// are the revoked partitions given to other members.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "assign")]
pub struct AssignFrame {
    /// The number that the client chose for the subscription.
    pub(crate) sub: u32,
    /// The member's epoch.
    pub(crate) epoch: i32,
    /// Newly assigned partitions. The first frame after a join lists the whole assignment.
    pub(crate) add: Vec<PartitionPosition>,
    /// Revoked partitions. No more records are sent from them.
    pub(crate) revoke: Vec<PartitionName>,
    /// The time within which the client must send `ack`, in ms. Present only if the group is waiting for the `ack`.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deadline_ms: Option<i32>,
    /// The cursor for resuming after this frame.
    pub(crate) cursor: String,
}

/// Confirms that offsets were committed. Several `ack` frames without an `id` can share one response.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "acked")]
pub struct AckedFrame {
    /// The `id` of the request.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<u64>,
    /// The number that the client chose for the subscription.
    pub(crate) sub: u32,
    /// The committed cursor, which comes from this `ack` or a later one.
    pub(crate) cursor: String,
}

/// Confirms that all records of a `produce` were written.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "produced")]
pub struct ProducedFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) id: u64,
    /// One result for each record, in the order of the request. If the client sent binary record batches, only the
    /// first and the last record have a result.
    pub(crate) results: Vec<ProduceResult>,
    /// `true` if the results continue in the next frame, because they do not fit into one message.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) more: Option<bool>,
    /// The durability that the request waited for: `none`, `leader`, `replicated` or `fsync`.
    #[schema(value_type = String)]
    pub(crate) durability: &'static str,
    /// Whether this was a retry whose records an earlier request had already written.
    pub(crate) duplicate: bool,
    /// The producer's next sequence.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_seq: Option<i32>,
}

/// Reports that a request failed or a subscription ended. If both `id` and `sub` are absent, the node may close the
/// connection next.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "error")]
pub struct ErrorFrame {
    /// The `id` of the request.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<u64>,
    /// The subscription that ended or could not be started.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sub: Option<u32>,
    #[schema(value_type = Problem)]
    pub(crate) problem: Box<RawValue>,
}

/// A keep-alive. It is a frame of its own because web pages cannot see WebSocket protocol pings.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "ping")]
pub struct PingFrame {
    /// The node's time, in ms since 1970-01-01 UTC.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) t: i64,
}

/// The response to a client's `ping`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "pong")]
pub struct PongFrame {
    /// The value `t` from the client's `ping`, echoed unchanged.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) t: Option<i64>,
}

/// The node is shutting down. Reconnect and resume from the last cursors.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "reconnect")]
pub struct ReconnectFrame {
    /// The time to wait before reconnecting, in ms.
    pub(crate) after_ms: u32,
    /// Why the client should reconnect: `draining`, which means that the node is shutting down.
    #[schema(value_type = String)]
    pub(crate) reason: &'static str,
}

/// The socket's credential expires soon. Send `auth` with a new token, or the socket closes with code 4401.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "token_expiring")]
pub struct TokenExpiringFrame {
    /// The time until the credential expires, in ms. The node normally sends this frame one minute before expiry. If
    /// the credential had less than two minutes left when the client presented it, the frame is sent when half of that
    /// time has passed.
    pub(crate) in_ms: u32,
}
