//! The wire format of messages between nodes. A message has a small JSON head, which both releases in a rolling upgrade
//! can read, and a body whose format depends on the kind of request.
//!
//! ```text
//!   version (1 byte, = 2) │ length of the head (4, big-endian) │ head (JSON) │ body
//! ```
//!
//! Unknown fields are ignored. An unknown kind of request is rejected with [`PeerError::UnknownKind`]. The head
//! identifies the sender and the receiver by node id and store id, so a node whose store was emptied or replaced counts
//! as a different node.

use bytes::{BufMut, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidegate_types::NodeId;
use uuid::Uuid;

/// The version of the protocol between nodes, which they compare when they connect. Version 1 was used by incompatible
/// development builds, which must not join a cluster.
pub const VERSION: u8 = 2;
/// The maximum size of a message's JSON header. A header contains only a few ids, so a longer one must be damaged.
const HEAD_BYTES_MAX: usize = 64 << 10;
const PREFIX_BYTES: usize = 1 + 4;

/// Why a message cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The message is shorter than its length field says.
    #[error("the message from another node is truncated")]
    Truncated,
    /// The message has an unknown version.
    #[error(
        "the message from another node has protocol version {0}, but the receiving node supports only version {VERSION}"
    )]
    Version(u8),
    /// The length of the message's JSON header, given in bytes, exceeds the maximum.
    #[error("cannot decode another node's message: its header of {0} bytes is too long")]
    HeadTooLong(usize),
    /// The message's JSON header is malformed.
    #[error("the header of another node's message cannot be read: {0}")]
    Head(String),
}

/// Identifies a node by its node id and the id of its on-disk store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentity {
    pub node_id: NodeId,
    /// The id of the node's on-disk data. Raft requests use the metadata store's id, and partition requests use the
    /// data directory's id.
    pub store_id: Uuid,
}

impl NodeIdentity {
    /// A wildcard receiver, for a request that any node may handle. `node_id` is the node expected at the address, if
    /// known.
    pub fn any(node_id: Option<NodeId>) -> Self {
        Self { node_id: node_id.unwrap_or(NodeId::new(u64::MAX)), store_id: Uuid::nil() }
    }
}

/// The type of a request between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A voter of the metadata quorum asks whether it would get a vote. This changes no state.
    RaftPreVote,
    /// A candidate of the metadata quorum asks for a vote.
    RaftVote,
    /// The leader of the metadata quorum sends entries or a heartbeat.
    RaftAppend,
    /// The leader of the metadata quorum sends a part of a snapshot.
    RaftSnapshot,
    /// The leader of the metadata quorum signals that it is alive. The response does not wait for the disk.
    RaftKeepAlive,
    /// A read barrier: a node asks the metadata quorum's leader for the index of the last committed entry, so that it
    /// can wait until its own metadata is current.
    Barrier,
    /// A node asks another node for its metadata version, to renew the lease that allows it to serve clients.
    NodeLease,
    /// A node submits a metadata change to the leader of the metadata quorum.
    Propose,
    /// A node asks for the identity of the node that listens at an address.
    Hello,
    /// A node asks to be a member of the cluster.
    Join,
    /// A node tells the controller that it is alive.
    Heartbeat,
    /// A node forwards to the controller an operator's request to add, remove or replace a node.
    ChangeMembers,
    /// A node asks for records of the partitions that it follows and that the called node leads.
    Replicate,
    /// A node forwards a client's request to a partition's leader.
    Partition,
    /// A node forwards a client's request to a group coordinator.
    Group,
    /// A request to a transaction coordinator.
    Transaction,
    /// A node asks the controller how far each node has replicated the metadata log.
    Progress,
    /// A request to a queue coordinator.
    Queue,
    /// A request type that only newer releases know.
    #[serde(other)]
    Unknown,
}

/// A request to another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerRequest {
    pub kind: Kind,
    /// The sending node.
    pub from: NodeIdentity,
    /// The receiving node.
    pub to: NodeIdentity,
    /// The body. Its format depends on the kind.
    pub body: Bytes,
}

/// Why a node rejected another node's request. The request had no effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum PeerError {
    /// The request names another node, or a store that this node no longer has.
    #[error("the request is addressed to a different node, or to this node before its data directory was replaced")]
    NotMe,
    /// The sender's store id differs from the id in the metadata, because its data was emptied or replaced.
    #[error(
        "the cluster does not recognize the calling node: the node is not a member, or has lost its data directory; \
         after such a loss, run `tidegate cluster replace NODE`"
    )]
    UnknownStore,
    /// The replication session has been superseded, or the receiver's metadata does not show the sender as online.
    #[error(
        "the request was rejected for one of these reasons: its replication session is stale, the receiving node does \
         not consider the sending node online, or the receiving node is stopping"
    )]
    OldSession,
    /// The receiving node does not know this request type.
    #[error("unknown request kind; the receiving node may run an older release")]
    UnknownKind,
    /// The body is malformed.
    #[error("the receiving node rejected the request, because the body cannot be read: {0}")]
    Malformed(String),
    /// The node is stopping, or its store has failed.
    #[error("the node is stopping or has failed: {0}")]
    Stopped(String),
}

/// The response to a [`PeerRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerResponse {
    /// The responding node.
    pub from: NodeIdentity,
    /// The response body, whose format depends on the request type, or the reason why the request was rejected.
    pub result: Result<Bytes, PeerError>,
}

#[derive(Serialize, Deserialize)]
struct RequestHead {
    kind: Kind,
    from: NodeIdentity,
    to: NodeIdentity,
}

#[derive(Serialize, Deserialize)]
struct ResponseHead {
    from: NodeIdentity,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    refused: Option<PeerError>,
}

impl PeerRequest {
    /// Encodes the message.
    pub fn encode(&self) -> Bytes {
        frame(&RequestHead { kind: self.kind, from: self.from, to: self.to }, &self.body)
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// [`MessageError`].
    pub fn decode(message: &Bytes) -> Result<Self, MessageError> {
        let (head, body): (RequestHead, _) = unframe(message)?;
        Ok(Self { kind: head.kind, from: head.from, to: head.to, body })
    }
}

impl PeerResponse {
    /// Encodes the message.
    pub fn encode(&self) -> Bytes {
        match &self.result {
            Ok(body) => frame(&ResponseHead { from: self.from, refused: None }, body),
            Err(refused) => frame(&ResponseHead { from: self.from, refused: Some(refused.clone()) }, &[]),
        }
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// [`MessageError`].
    pub fn decode(message: &Bytes) -> Result<Self, MessageError> {
        let (head, body): (ResponseHead, _) = unframe(message)?;
        Ok(Self { from: head.from, result: head.refused.map_or(Ok(body), Err) })
    }
}

/// Encodes a value as the JSON body of a request or response.
pub fn json<T: Serialize>(value: &T) -> Bytes {
    match serde_json::to_vec(value) {
        Ok(bytes) => bytes.into(),
        Err(error) => unreachable!("memory takes every byte, and keys are numbers or strings: {error}"),
    }
}

/// Decodes the body of a request.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, PeerError> {
    serde_json::from_slice(body).map_err(|error| PeerError::Malformed(error.to_string()))
}

/// Encodes a message from a JSON header and a body. Bodies with a header of their own are encoded this way too.
pub fn frame<T: Serialize>(head: &T, body: &[u8]) -> Bytes {
    let head = json(head);
    let mut message = BytesMut::with_capacity(PREFIX_BYTES + head.len() + body.len());
    message.put_u8(VERSION);
    message.put_u32(u32::try_from(head.len()).unwrap_or(u32::MAX));
    message.extend_from_slice(&head);
    message.extend_from_slice(body);
    message.freeze()
}

/// Splits a message that [`frame`] encoded into its JSON header and its body.
pub fn unframe<T: DeserializeOwned>(message: &Bytes) -> Result<(T, Bytes), MessageError> {
    let version = *message.first().ok_or(MessageError::Truncated)?;
    if version != VERSION {
        return Err(MessageError::Version(version));
    }
    let length = message[1..].first_chunk::<4>().ok_or(MessageError::Truncated)?;
    let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
    if length > HEAD_BYTES_MAX {
        return Err(MessageError::HeadTooLong(length));
    }
    let end = PREFIX_BYTES + length;
    let head = message.get(PREFIX_BYTES..end).ok_or(MessageError::Truncated)?;
    let head = serde_json::from_slice(head).map_err(|error| MessageError::Head(error.to_string()))?;
    Ok((head, message.slice(end..)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn node(n: u8) -> NodeIdentity {
        NodeIdentity { node_id: NodeId::new(u64::from(n)), store_id: Uuid::from_u128(u128::from(n)) }
    }

    fn request() -> PeerRequest {
        PeerRequest { kind: Kind::RaftVote, from: node(1), to: node(2), body: Bytes::from_static(b"body") }
    }

    /// Requests and responses survive encoding and decoding.
    #[test]
    fn messages_arrive_as_sent() {
        let request = request();
        assert_eq!(PeerRequest::decode(&request.encode()), Ok(request));
        for result in [
            Ok(Bytes::from_static(b"body")),
            Ok(Bytes::new()),
            Err(PeerError::NotMe),
            Err(PeerError::Malformed("so".to_owned())),
        ] {
            let response = PeerResponse { from: node(2), result };
            assert_eq!(PeerResponse::decode(&response.encode()), Ok(response));
        }
    }

    /// The encoding does not change.
    #[test]
    fn a_request_keeps_its_bytes() {
        let head = br#"{"kind":"raft_vote","from":{"node_id":1,"store_id":"00000000-0000-0000-0000-000000000001"},"to":{"node_id":2,"store_id":"00000000-0000-0000-0000-000000000002"}}"#;
        let expected = [&[2, 0, 0, 0, u8::try_from(head.len()).unwrap()], head.as_slice(), b"body"].concat();
        assert_eq!(request().encode(), expected);
    }

    /// Fields of newer versions are ignored, and their kinds of call are decoded as unknown.
    #[test]
    fn newer_nodes_are_understood() {
        let newer = br#"{"kind":"raft_transfer_leader","hops":3,"from":{"node_id":1,"store_id":"00000000-0000-0000-0000-000000000001","zone":"b"},"to":{"node_id":2,"store_id":"00000000-0000-0000-0000-000000000002"}}"#;
        let message = Bytes::from([&[2, 0, 0, 0, u8::try_from(newer.len()).unwrap()], newer.as_slice()].concat());
        let decoded = PeerRequest::decode(&message).unwrap();
        assert_eq!((decoded.kind, decoded.from, decoded.to), (Kind::Unknown, node(1), node(2)));
    }

    /// A message with a wrong length or a malformed head is refused before any memory is allocated for it.
    #[test]
    fn lying_messages_are_refused() {
        let message = request().encode();
        for end in 0..message.len() - 4 {
            assert!(PeerRequest::decode(&message.slice(..end)).is_err(), "cut at {end}");
        }
        let lie = |prefix: [u8; 5]| PeerRequest::decode(&Bytes::from([&prefix, &message[5..]].concat()));
        assert_eq!(lie([3, 0, 0, 0, 1]), Err(MessageError::Version(3)));
        assert_eq!(lie([2, 255, 255, 255, 255]), Err(MessageError::HeadTooLong(0xffff_ffff)));
        assert!(matches!(lie([2, 0, 0, 0, 3]), Err(MessageError::Head(_))));
    }

    proptest! {
        /// Decoding arbitrary bytes never panics.
        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>) {
            let bytes = Bytes::from(bytes);
            let _ = PeerRequest::decode(&bytes);
            let _ = PeerResponse::decode(&bytes);
        }
    }
}
