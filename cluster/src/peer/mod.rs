//! Communication between the nodes of a cluster: the wire format ([`message`]), the client, and the [`Transport`] that
//! carries the requests.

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
    /// The node expected at this address. Every message also carries this id.
    pub node_id: NodeId,
    /// The `host:port` of the node's peer listener.
    pub address: String,
    /// Whether the request is forwarded for a client. There can be thousands of these at once, and they must not delay
    /// the cluster's internal requests.
    pub is_for_client: bool,
}

/// The error for a peer request that got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Unreachable {
    /// The node that was called.
    pub node_id: NodeId,
    /// The stage at which the request failed.
    pub failure: CallFailure,
    pub reason: String,
}

/// The stage at which a peer request failed, which tells whether it may have had an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallFailure {
    /// Nothing listens at the address. The request was not sent.
    Refused,
    /// The program at the address is not a node, has a different secret, or supports no common message version. The
    /// request was not sent.
    Rejected,
    /// Connecting failed for a reason other than `Refused` or `Rejected`. The request was not sent.
    NotConnected,
    /// The connection broke. The node may have carried out the request.
    Broken,
}

/// Carries an encoded [`message::PeerRequest`] to a node, and returns its encoded [`message::PeerResponse`].
///
/// Calls to the same node may overtake each other. The caller limits the time. Dropping the future cancels the call.
pub trait Transport: Send + Sync + fmt::Debug {
    /// Sends one request and returns its response.
    fn call<'a>(&'a self, to: &'a PeerAddress, request: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>>;

    /// Drops the connections to an address at which an unexpected node has responded. The next request resolves the
    /// host name again.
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
            reason: "this node has no peer listener".to_owned(),
        };
        Box::pin(std::future::ready(Err(error)))
    }
}
