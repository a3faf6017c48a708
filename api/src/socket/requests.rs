//! The frames that a WebSocket client sends. Each frame is a JSON object whose `op` field gives its type.

use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use tidegate_types::ErrorCode;
use tidegate_types::suggest::nearest;
use utoipa::ToSchema;

use super::transaction_frames::TransactionRequest;
use super::work::{ReceiveFrame, SettleFrame};
use crate::error::ApiError;
use crate::filter::with_filter_fields;
use crate::live::frames::split;
use crate::live::start::LiveStart;
use crate::produce::submit::AcksName;
use crate::records::schemas::ProduceRecord;
use crate::records::write_json::ValueShape;
use crate::request::parse_json;
use crate::schemas::groups::{AssignorName, GroupReset};

const OPS: [&str; 20] = [
    "hello",
    "auth",
    "subscribe",
    "join",
    "credit",
    "ack",
    "pause",
    "resume",
    "unsubscribe",
    "seek",
    "produce",
    "execute",
    "begin",
    "step",
    "commit",
    "abort",
    "receive",
    "settle",
    "ping",
    "pong",
];

#[derive(Debug)]
pub(super) enum Request {
    Hello(HelloFrame),
    Auth(AuthFrame),
    Subscribe(Box<SubscribeFrame>),
    Join(Box<JoinFrame>),
    Credit(CreditFrame),
    Ack(AckFrame),
    Pause(ControlFrame),
    Resume(ControlFrame),
    Unsubscribe(ControlFrame),
    Seek(SeekFrame),
    /// A `produce` frame, and the record batches that follow it in a binary message.
    Produce(Box<ProduceFrame>, Bytes),
    Transaction(Box<TransactionRequest>),
    Receive(Box<ReceiveFrame>),
    Settle(Box<SettleFrame>),
    Ping(ClientPingFrame),
    Pong,
}

pub(super) fn invalid_frame(detail: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidFrame, detail)
}

impl Request {
    /// The request's type, as given in the frame's `op` field.
    pub(super) fn op(&self) -> &'static str {
        match self {
            Self::Hello(..) => "hello",
            Self::Auth(..) => "auth",
            Self::Subscribe(..) => "subscribe",
            Self::Join(..) => "join",
            Self::Credit(..) => "credit",
            Self::Ack(..) => "ack",
            Self::Pause(..) => "pause",
            Self::Resume(..) => "resume",
            Self::Unsubscribe(..) => "unsubscribe",
            Self::Seek(..) => "seek",
            Self::Produce(..) => "produce",
            Self::Receive(..) => "receive",
            Self::Settle(..) => "settle",
            Self::Ping(..) => "ping",
            Self::Pong => "pong",
            Self::Transaction(request) => match **request {
                TransactionRequest::Execute(_) => "execute",
                TransactionRequest::Begin(_) => "begin",
                TransactionRequest::Step(_) => "step",
                TransactionRequest::Commit(_) => "commit",
                TransactionRequest::Abort(_) => "abort",
            },
        }
    }

    /// Parses a WebSocket message from the client.
    ///
    /// # Errors
    /// `invalid-frame`, and as [`parse_json`].
    pub(super) fn parse(message: &Bytes, is_binary: bool) -> Result<Self, ApiError> {
        #[derive(Deserialize)]
        struct Kind {
            op: String,
        }
        let parts = if is_binary { split(message) } else { Some((&message[..], &[][..])) };
        let (json, batches) =
            parts.ok_or_else(|| invalid_frame("a binary message must start with the 4-byte length of its JSON"))?;
        let Kind { op } =
            serde_json::from_slice(json).map_err(|_| invalid_frame("expected a JSON object with a string 'op'"))?;
        Ok(match op.as_str() {
            "produce" => Self::Produce(parse_json(json)?, message.slice_ref(batches)),
            _ if !batches.is_empty() => return Err(invalid_frame("only produce may have bytes after its JSON")),
            "hello" => Self::Hello(parse_json(json)?),
            "auth" => Self::Auth(parse_json(json)?),
            "subscribe" => Self::Subscribe(parse_json(json)?),
            "join" => Self::Join(parse_json(json)?),
            "credit" => Self::Credit(parse_json(json)?),
            "ack" => Self::Ack(parse_json(json)?),
            "pause" => Self::Pause(parse_json(json)?),
            "resume" => Self::Resume(parse_json(json)?),
            "unsubscribe" => Self::Unsubscribe(parse_json(json)?),
            "seek" => Self::Seek(parse_json(json)?),
            "execute" => Self::Transaction(Box::new(TransactionRequest::Execute(parse_json(json)?))),
            "begin" => Self::Transaction(Box::new(TransactionRequest::Begin(parse_json(json)?))),
            "step" => Self::Transaction(Box::new(TransactionRequest::Step(parse_json(json)?))),
            "commit" => Self::Transaction(Box::new(TransactionRequest::Commit(parse_json(json)?))),
            "abort" => Self::Transaction(Box::new(TransactionRequest::Abort(parse_json(json)?))),
            "receive" => Self::Receive(parse_json(json)?),
            "settle" => Self::Settle(parse_json(json)?),
            "ping" => Self::Ping(parse_json(json)?),
            "pong" => parse_json::<ClientPingFrame>(json).map(|_| Self::Pong)?,
            other => {
                let meant = nearest(&other.chars().take(32).collect::<String>(), OPS);
                return Err(invalid_frame(format!("valid ops: {}", OPS.join(", "))).with_some("did_you_mean", meant));
            }
        })
    }

    pub(super) fn id(&self) -> Option<u64> {
        match self {
            Self::Hello(HelloFrame { id, .. }) | Self::Ack(AckFrame { id, .. }) | Self::Seek(SeekFrame { id, .. }) => {
                *id
            }
            Self::Pause(frame) | Self::Resume(frame) | Self::Unsubscribe(frame) => frame.id,
            Self::Auth(frame) => frame.id,
            Self::Subscribe(frame) => frame.id,
            Self::Join(frame) => frame.id,
            Self::Produce(frame, _) => Some(frame.id),
            Self::Transaction(request) => Some(request.id()),
            Self::Receive(frame) => Some(frame.id),
            Self::Settle(frame) => Some(frame.id),
            Self::Credit(_) | Self::Ping(_) | Self::Pong => None,
        }
    }
}

/// The first frame, which must be sent within 5 seconds. The response is `ready`, but the client can send further
/// frames without waiting for it.
#[derive(Debug, Deserialize, ToSchema)]
pub struct HelloFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: Option<u64>,
    /// The name of the client's program, for the node's log.
    #[schema(nullable = false)]
    pub(super) client: Option<String>,
    /// A token, an API key or a JWT, which replaces the handshake's credential. If the handshake had no credential,
    /// this frame is limited to 64 KiB.
    #[schema(nullable = false)]
    pub(super) token: Option<String>,
    /// The largest message that the client accepts, in bytes. A record that does not fit is sent as `omitted`.
    #[schema(nullable = false, minimum = 32_768, maximum = 4_194_304, default = 32_768)]
    pub(super) max_message_bytes: Option<usize>,
    /// In the binary protocol: the compression codecs that the client can decode (`gzip`, `snappy`, `lz4`, `zstd`). The
    /// node may send batches that use one of these codecs without decompressing them.
    #[schema(nullable = false)]
    pub(super) accept: Option<Vec<String>>,
    /// Subscriptions to begin at once.
    #[schema(nullable = false, max_items = 100)]
    pub(super) subs: Option<Vec<SubscribeFrame>>,
}

/// Replaces the socket's credential with another for the same principal. The response is `ok`. On an error, the old
/// credential remains in effect.
#[derive(Debug, Deserialize, ToSchema)]
pub struct AuthFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: Option<u64>,
    /// A token, an API key or a JWT.
    pub(super) token: String,
}

/// Flow control credit: how much the node may send before the client grants more.
#[derive(Debug, Clone, Copy, Default, Deserialize, ToSchema)]
pub(crate) struct LiveCredit {
    /// The number of records that the node may send.
    #[schema(nullable = false, default = 256, maximum = 9_007_199_254_740_991_i64)]
    pub(super) records: Option<u64>,
    /// The number of bytes of encoded records that the node may send.
    #[schema(nullable = false, default = 262_144, maximum = 9_007_199_254_740_991_i64)]
    pub(super) bytes: Option<u64>,
}

with_filter_fields! {
    schema;
    /// Subscribes to a topic. The response is `ok` with the initial cursor.
    #[derive(Debug, Deserialize, ToSchema)]
    pub struct SubscribeFrame {
        #[serde(default, rename = "op")]
        #[schema(ignore, value_type = String)]
        _op: IgnoredAny,
        /// A request id, which is echoed in the response.
        #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        pub(super) id: Option<u64>,
        /// The subscription number, which the client chooses. It must be unique on the socket.
        pub(super) sub: u32,
        /// The topic.
        pub(super) topic: String,
        /// Only these partitions. The default is all, including partitions added later.
        #[schema(nullable = false)]
        pub(super) partitions: Option<Vec<u32>>,
        /// Whether to read only the partition that `key` hashes to. This misses records whose producer chose another
        /// partition, and records written while the topic had a different number of partitions. Needs `key`, and cannot
        /// be combined with `partitions`.
        #[schema(nullable = false, default = false)]
        pub(super) key_partition_only: Option<bool>,
        #[schema(value_type = LiveStart, required = false)]
        pub(super) from: Option<LiveStart>,
        #[schema(value_type = LiveCredit, required = false)]
        pub(super) credit: Option<LiveCredit>,
        /// The maximum number of records in one frame.
        #[schema(nullable = false, minimum = 1)]
        pub(super) max_records: Option<u32>,
        /// How record values are represented (`auto`, `json`, `text` or `base64`), as in `fetchRecords`.
        #[schema(nullable = false, value_type = Option<String>, pattern = "^(auto|json|text|base64)$")]
        pub(super) encoding: Option<ValueShape>,
        ..FilterFields,
    }
}

with_filter_fields! {
    schema;
    /// Joins a consumer group and streams the member's partitions. The response is `ok`, followed by `assign`.
    #[derive(Debug, Deserialize, ToSchema)]
    pub struct JoinFrame {
        #[serde(default, rename = "op")]
        #[schema(ignore, value_type = String)]
        _op: IgnoredAny,
        /// A request id, which is echoed in the response.
        #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        pub(super) id: Option<u64>,
        /// The subscription number, which the client chooses. It must be unique on the socket.
        pub(super) sub: u32,
        /// The group's name.
        pub(super) group: String,
        /// The member's name, such as a UUID.
        pub(super) member_id: String,
        /// For a member that rejoins: the cursor that follows the last records it processed, whether it received them
        /// over WebSocket or HTTP. The cursor's offsets are committed, and the member keeps its partitions.
        #[schema(nullable = false)]
        pub(super) cursor: Option<String>,
        /// The topics to read, as in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) topics: Option<Vec<String>>,
        /// A regular expression for further topics to read, as in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) topic_regex: Option<String>,
        /// Where the group starts in a topic that it has not read before, as in `joinGroup`.
        #[schema(nullable = false, value_type = Option<String>)]
        pub(super) offset_reset: Option<GroupReset>,
        /// How partitions are assigned to members, as in `joinGroup`.
        #[schema(nullable = false, value_type = Option<String>)]
        pub(super) assignor: Option<AssignorName>,
        /// The client's rack, for rack-aware assignment, as in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) rack: Option<String>,
        /// The id for static membership, which stays the same across restarts, as in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) instance_id: Option<String>,
        /// Whether to replace an active member with the same `instance_id`, as in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) takeover: Option<bool>,
        /// The name of the client application, as in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) client_id: Option<String>,
        /// How long the member keeps its partitions after it disconnects, in ms.
        #[schema(nullable = false)]
        pub(super) session_timeout_ms: Option<i32>,
        /// How long the member may process records without an `ack`, in ms.
        #[schema(nullable = false)]
        pub(super) max_poll_interval_ms: Option<i32>,
        #[schema(value_type = LiveCredit, required = false)]
        pub(super) credit: Option<LiveCredit>,
        /// The maximum number of records in one frame.
        #[schema(nullable = false, minimum = 1)]
        pub(super) max_records: Option<u32>,
        /// How record values are represented (`auto`, `json`, `text` or `base64`), as in `fetchRecords`.
        #[schema(nullable = false, value_type = Option<String>, pattern = "^(auto|json|text|base64)$")]
        pub(super) encoding: Option<ValueShape>,
        ..FilterFields,
    }
}

/// Grants a subscription more flow control credit, so that the node can send more records. There is no response.
#[derive(Debug, Deserialize, ToSchema)]
pub struct CreditFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// The number that the client chose for the subscription.
    pub(super) sub: u32,
    /// The number of additional records that the node may send.
    #[schema(nullable = false, default = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) records: Option<u64>,
    /// The number of additional bytes of encoded records that the node may send.
    #[schema(nullable = false, default = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) bytes: Option<u64>,
}

/// Commits a member's offsets up to a cursor. The response is `acked`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct AckFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: Option<u64>,
    /// The number that the client chose for the subscription.
    pub(super) sub: u32,
    /// The cursor from the last frame that the client has processed. It encodes the offsets to commit.
    pub(super) cursor: String,
}

/// Pauses, resumes or ends a subscription. With `unsubscribe`, a member leaves its group. If the frame has an `id`, the
/// response is `ok`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct ControlFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: Option<u64>,
    /// The number that the client chose for the subscription.
    pub(super) sub: u32,
}

/// Moves a topic subscription to a new position. Frames after the `ok` response come from that position.
#[derive(Debug, Deserialize, ToSchema)]
pub struct SeekFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: Option<u64>,
    /// The number that the client chose for the subscription.
    pub(super) sub: u32,
    pub(super) to: LiveStart,
}

/// Writes records, like `produceRecords`. The response is `produced`. Within each partition, a socket's frames are
/// written in the order sent.
#[derive(Debug, Deserialize, ToSchema)]
pub struct ProduceFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A request id, which is echoed in the response.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The topic.
    pub(super) topic: String,
    /// The partition of all records. It is required with `producer` and with stored batches.
    #[schema(nullable = false)]
    pub(super) partition: Option<u32>,
    /// Makes the write conditional on the partition ending at this offset, as in `produceToPartition`. The request must
    /// name a partition.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) expected_offset: Option<u64>,
    /// The records. In the binary protocol, stored batches can follow the frame instead.
    #[schema(nullable = false, value_type = Option<Vec<ProduceRecord>>)]
    pub(super) records: Option<Box<RawValue>>,
    #[schema(value_type = LiveProducer, required = false)]
    pub(super) producer: Option<LiveProducer>,
    /// A unique value that makes the request safe to retry, like the HTTP header `Idempotency-Key`.
    #[schema(nullable = false)]
    pub(super) idempotency_key: Option<String>,
    /// The acknowledgement to wait for (`all`, `leader` or `none`), as in `produceRecords`.
    #[schema(nullable = false, value_type = Option<String>, pattern = "^(all|leader|none)$")]
    pub(super) acks: Option<AcksName>,
    /// Maximum time to wait for the acknowledgement, in ms.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) timeout_ms: Option<u64>,
}

/// The producer id, epoch and sequence, which make a frame for one partition safe to retry.
#[derive(Debug, Deserialize, ToSchema)]
pub(crate) struct LiveProducer {
    /// The producer's name, like the HTTP header `Producer-Id`.
    pub(super) id: String,
    /// The producer's epoch, like the HTTP header `Producer-Epoch`.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) epoch: u64,
    /// The sequence number of the first record, like the HTTP header `Producer-Seq`.
    pub(super) seq: u32,
}

/// A `ping`, to which the node responds with `pong`, or the client's optional response to the node's `ping`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct ClientPingFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// Any number, which is echoed in the response.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) t: Option<i64>,
}
