//! The frames that a client sends. Each is an object whose `op` names its kind.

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
    /// With the batches of a binary message.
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
    /// The `op` of its frame.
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

    /// # Errors
    /// `invalid-frame`, and as [`parse_json`].
    pub(super) fn parse(message: &Bytes, is_binary: bool) -> Result<Self, ApiError> {
        #[derive(Deserialize)]
        struct Kind {
            op: String,
        }
        let parts = if is_binary { split(message) } else { Some((&message[..], &[][..])) };
        let (json, batches) =
            parts.ok_or_else(|| invalid_frame("a binary message begins with the length of its JSON, in 4 bytes"))?;
        let Kind { op } =
            serde_json::from_slice(json).map_err(|_| invalid_frame("a frame is a JSON object with the text 'op'"))?;
        Ok(match op.as_str() {
            "produce" => Self::Produce(parse_json(json)?, message.slice_ref(batches)),
            _ if !batches.is_empty() => return Err(invalid_frame("only produce has bytes after its JSON")),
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
                return Err(invalid_frame(format!("op is one of {}", OPS.join(", "))).with_some("did_you_mean", meant));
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

/// The first frame, within 5 seconds. The answer is `ready`; other frames can follow without waiting for it.
#[derive(Debug, Deserialize, ToSchema)]
pub struct HelloFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: Option<u64>,
    /// The name of the client's program, for the node's log.
    #[schema(nullable = false)]
    pub(super) client: Option<String>,
    /// A token, an API key or a JWT. It replaces the credential of the handshake. Without that, the frame has at most
    /// 64 KiB.
    #[schema(nullable = false)]
    pub(super) token: Option<String>,
    /// The largest message that the client takes. A record that does not fit is sent as `omitted`.
    #[schema(nullable = false, minimum = 32_768, maximum = 4_194_304, default = 32_768)]
    pub(super) max_message_bytes: Option<usize>,
    /// In the binary protocol: the codecs with which batches may stay compressed (`gzip`, `snappy`, `lz4`, `zstd`).
    #[schema(nullable = false)]
    pub(super) accept: Option<Vec<String>>,
    /// Subscriptions to begin at once.
    #[schema(nullable = false, max_items = 100)]
    pub(super) subs: Option<Vec<SubscribeFrame>>,
}

/// Replaces the socket's credential by another one of the same principal. The answer is `ok`. After an error the old
/// one stays.
#[derive(Debug, Deserialize, ToSchema)]
pub struct AuthFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: Option<u64>,
    /// A token, an API key or a JWT.
    pub(super) token: String,
}

/// What the node may send before the client gives more credit.
#[derive(Debug, Clone, Copy, Default, Deserialize, ToSchema)]
pub(crate) struct LiveCredit {
    /// Records.
    #[schema(nullable = false, default = 256, maximum = 9_007_199_254_740_991_i64)]
    pub(super) records: Option<u64>,
    /// Bytes of encoded records.
    #[schema(nullable = false, default = 262_144, maximum = 9_007_199_254_740_991_i64)]
    pub(super) bytes: Option<u64>,
}

with_filter_fields! {
    schema;
    /// Follows a topic. The answer is `ok` with the first cursor.
    #[derive(Debug, Deserialize, ToSchema)]
    pub struct SubscribeFrame {
        #[serde(default, rename = "op")]
        #[schema(ignore, value_type = String)]
        _op: IgnoredAny,
        /// A number that the answer repeats.
        #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        pub(super) id: Option<u64>,
        /// A number for the subscription that no other one on the socket has.
        pub(super) sub: u32,
        /// The topic.
        pub(super) topic: String,
        /// Only these partitions. The default is all, also those that are added later.
        #[schema(nullable = false)]
        pub(super) partitions: Option<Vec<u32>>,
        #[schema(value_type = LiveStart, required = false)]
        pub(super) from: Option<LiveStart>,
        #[schema(value_type = LiveCredit, required = false)]
        pub(super) credit: Option<LiveCredit>,
        /// The most records in one frame.
        #[schema(nullable = false, minimum = 1)]
        pub(super) max_records: Option<u32>,
        /// The shape of the values, as in `fetchRecords`.
        #[schema(nullable = false, value_type = Option<String>, pattern = "^(auto|json|text|base64)$")]
        pub(super) encoding: Option<ValueShape>,
        ..FilterFields,
    }
}

with_filter_fields! {
    schema;
    /// Joins a consumer group, and follows the partitions of the member. The answer is `ok`, then `assign`.
    #[derive(Debug, Deserialize, ToSchema)]
    pub struct JoinFrame {
        #[serde(default, rename = "op")]
        #[schema(ignore, value_type = String)]
        _op: IgnoredAny,
        /// A number that the answer repeats.
        #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        pub(super) id: Option<u64>,
        /// A number for the subscription that no other one on the socket has.
        pub(super) sub: u32,
        /// The group's name.
        pub(super) group: String,
        /// The member's name, such as a UUID.
        pub(super) member_id: String,
        /// The last cursor that the member has processed, from a socket or a poll. It is committed, and the member
        /// keeps its partitions.
        #[schema(nullable = false)]
        pub(super) cursor: Option<String>,
        /// As in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) topics: Option<Vec<String>>,
        /// As in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) topic_regex: Option<String>,
        /// As in `joinGroup`.
        #[schema(nullable = false, value_type = Option<String>)]
        pub(super) offset_reset: Option<GroupReset>,
        /// As in `joinGroup`.
        #[schema(nullable = false, value_type = Option<String>)]
        pub(super) assignor: Option<AssignorName>,
        /// As in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) rack: Option<String>,
        /// As in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) instance_id: Option<String>,
        /// As in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) takeover: Option<bool>,
        /// As in `joinGroup`.
        #[schema(nullable = false)]
        pub(super) client_id: Option<String>,
        /// How long the member keeps its partitions without a socket, in ms.
        #[schema(nullable = false)]
        pub(super) session_timeout_ms: Option<i32>,
        /// How long the member may process records without an `ack`, in ms.
        #[schema(nullable = false)]
        pub(super) max_poll_interval_ms: Option<i32>,
        #[schema(value_type = LiveCredit, required = false)]
        pub(super) credit: Option<LiveCredit>,
        /// The most records in one frame.
        #[schema(nullable = false, minimum = 1)]
        pub(super) max_records: Option<u32>,
        /// The shape of the values, as in `fetchRecords`.
        #[schema(nullable = false, value_type = Option<String>, pattern = "^(auto|json|text|base64)$")]
        pub(super) encoding: Option<ValueShape>,
        ..FilterFields,
    }
}

/// Adds to the credit of a subscription. It has no answer.
#[derive(Debug, Deserialize, ToSchema)]
pub struct CreditFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// The subscription.
    pub(super) sub: u32,
    /// Records.
    #[schema(nullable = false, default = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) records: Option<u64>,
    /// Bytes of encoded records.
    #[schema(nullable = false, default = 0, maximum = 9_007_199_254_740_991_i64)]
    pub(super) bytes: Option<u64>,
}

/// Commits the offsets of a member up to a cursor. The answer is `acked`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct AckFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: Option<u64>,
    /// The subscription.
    pub(super) sub: u32,
    /// The cursor of the last frame that is processed.
    pub(super) cursor: String,
}

/// Pauses, resumes or ends a subscription. With `unsubscribe`, a member leaves its group. With an `id`, the answer is
/// `ok`.
#[derive(Debug, Deserialize, ToSchema)]
pub struct ControlFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: Option<u64>,
    /// The subscription.
    pub(super) sub: u32,
}

/// Moves a subscription to a topic. Frames after the answer `ok` come from the new position.
#[derive(Debug, Deserialize, ToSchema)]
pub struct SeekFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: Option<u64>,
    /// The subscription.
    pub(super) sub: u32,
    pub(super) to: LiveStart,
}

/// Writes records, as `produceRecords` does. The answer is `produced`. Each partition writes the frames of a socket in
/// order.
#[derive(Debug, Deserialize, ToSchema)]
pub struct ProduceFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// A number that the answer repeats.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) id: u64,
    /// The topic.
    pub(super) topic: String,
    /// The partition of all records. It is required with `producer` and with stored batches.
    #[schema(nullable = false)]
    pub(super) partition: Option<u32>,
    /// A condition, as in `produceToPartition`. It needs a partition.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) expected_offset: Option<u64>,
    /// The records. In the binary protocol, stored batches can follow the frame instead.
    #[schema(nullable = false, value_type = Option<Vec<ProduceRecord>>)]
    pub(super) records: Option<Box<RawValue>>,
    #[schema(value_type = LiveProducer, required = false)]
    pub(super) producer: Option<LiveProducer>,
    /// As the header `Idempotency-Key`.
    #[schema(nullable = false)]
    pub(super) idempotency_key: Option<String>,
    /// As in `produceRecords`.
    #[schema(nullable = false, value_type = Option<String>, pattern = "^(all|leader|none)$")]
    pub(super) acks: Option<AcksName>,
    /// As in `produceRecords`.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) timeout_ms: Option<u64>,
}

/// Numbers the records of a partition, so that a frame can be sent again.
#[derive(Debug, Deserialize, ToSchema)]
pub(crate) struct LiveProducer {
    /// As the header `Producer-Id`.
    pub(super) id: String,
    /// As the header `Producer-Epoch`.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(super) epoch: u64,
    /// As the header `Producer-Seq`.
    pub(super) seq: u32,
}

/// A `ping`, which the node answers with `pong`, or the optional answer to a `ping` of the node.
#[derive(Debug, Deserialize, ToSchema)]
pub struct ClientPingFrame {
    #[serde(default, rename = "op")]
    #[schema(ignore, value_type = String)]
    _op: IgnoredAny,
    /// Any number. The answer repeats it.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) t: Option<i64>,
}
