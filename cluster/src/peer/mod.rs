//! Calls between the nodes of a cluster: their encoding ([`message`]), their client, and the [`Transport`] that carries
//! them.

pub mod body;
pub mod client;
pub mod message;
pub(crate) mod replication;

use std::fmt;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidegate_types::NodeId;

/// The address of a node for its peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAddress {
    /// The node. Each message names it too.
    pub node_id: NodeId,
    /// `host:port`.
    pub address: String,
    /// Whether the call is made for a client. There can be thousands of those at once, and they must not delay the
    /// cluster's own.
    pub is_for_client: bool,
}

/// A call without an answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Unreachable {
    /// The node that was called.
    pub node_id: NodeId,
    /// How far the call has come.
    pub failure: CallFailure,
    /// The cause.
    pub reason: String,
}

/// How far a call without an answer has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallFailure {
    /// Nothing listens at the address. The request was not sent.
    Refused,
    /// The program at the address is no node, has another secret, or has no message version in common. The request was
    /// not sent.
    Rejected,
    /// No connection was made, for another reason. The request was not sent.
    NotConnected,
    /// The connection broke. The node may have carried out the request.
    Broken,
}

/// Carries an encoded [`message::PeerRequest`] to a node, and returns its encoded [`message::PeerResponse`].
///
/// Calls to the same node may overtake each other. The caller limits the time. Dropping the future cancels the call.
pub trait Transport: Send + Sync + fmt::Debug {
    /// Makes one call.
    fn call<'a>(&'a self, to: &'a PeerAddress, request: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>>;

    /// Drops the connections to an address at which another node has answered. The next call resolves its name again.
    fn disconnect(&self, _from: &PeerAddress) {}
}

/// The transport of a node without peers. Every call fails.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoPeers;

impl Transport for NoPeers {
    fn call<'a>(&'a self, to: &'a PeerAddress, _: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        let error = Unreachable {
            node_id: to.node_id,
            failure: CallFailure::NotConnected,
            reason: "this node takes no peers".to_owned(),
        };
        Box::pin(std::future::ready(Err(error)))
    }
}
