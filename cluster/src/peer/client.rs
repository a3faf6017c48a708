//! The client that sends requests to one other node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tidegate_types::NodeId;

use super::message::{Kind, MessageError, NodeIdentity, PeerError, PeerRequest, PeerResponse, json};
use super::{CallFailure, PeerAddress, Transport, Unreachable};

/// Why a request to another node failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("the node is not registered or has no peer listener")]
    NoAddress,
    #[error(transparent)]
    Unreachable(#[from] Unreachable),
    #[error("no response within {} ms", .after.as_millis())]
    Timeout { after: Duration },
    #[error("node {node_id}: {refused}")]
    Refused { node_id: NodeId, refused: PeerError },
    #[error(
        "expected node {node_id}, but the response came from a different node, or from one whose data directory was \
         replaced"
    )]
    Stranger { node_id: NodeId, found: NodeId },
    #[error("invalid response: {0}")]
    Message(#[from] MessageError),
    #[error("the response body cannot be read: {0}")]
    Body(String),
}

/// A client that sends requests to one other node of the cluster.
#[derive(Debug, Clone)]
pub struct PeerClient {
    pub transport: Arc<dyn Transport>,
    /// This node's identity, which every request carries as its sender.
    pub from: NodeIdentity,
    /// The target node, with the store id that it is expected to have.
    pub to: NodeIdentity,
    /// The target node's peer address; `None` if it has no peer listener.
    pub address: Option<String>,
}

impl PeerClient {
    /// Sends a request and returns the body of the response.
    pub async fn call(&self, kind: Kind, body: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        let node_id = self.to.node_id;
        let response = self.send(kind, body, timeout).await?;
        if response.from != self.to {
            return Err(CallError::Stranger { node_id, found: response.from.node_id });
        }
        response.result.map_err(|refused| CallError::Refused { node_id, refused })
    }

    /// As [`PeerClient::call`], with JSON in both bodies.
    pub async fn call_json<T: DeserializeOwned>(
        &self,
        kind: Kind,
        body: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, CallError> {
        read(&self.call(kind, json(body), timeout).await?)
    }

    /// Sends a JSON request to whichever node is at the address. Returns that node's identity and its JSON response.
    pub async fn call_any<T: DeserializeOwned>(
        &self,
        kind: Kind,
        body: &impl Serialize,
        timeout: Duration,
    ) -> Result<(NodeIdentity, T), CallError> {
        let PeerResponse { from, result } = self.send(kind, json(body), timeout).await?;
        Ok((from, read(&result.map_err(|refused| CallError::Refused { node_id: from.node_id, refused })?)?))
    }

    async fn send(&self, kind: Kind, body: Bytes, timeout: Duration) -> Result<PeerResponse, CallError> {
        let address = self.address.clone().ok_or(CallError::NoAddress)?;
        let is_for_client = matches!(kind, Kind::Partition | Kind::Group | Kind::Transaction | Kind::Queue);
        let address = PeerAddress { node_id: self.to.node_id, address, is_for_client };
        let request = PeerRequest { kind, from: self.from, to: self.to, body }.encode();
        let response = tokio::time::timeout(timeout, self.transport.call(&address, request)).await;
        let response = PeerResponse::decode(&response.map_err(|_| CallError::Timeout { after: timeout })??)?;

        if response.from.node_id != self.to.node_id {
            self.transport.disconnect(&address);
        }
        Ok(response)
    }
}

impl CallError {
    /// Whether the called node may have carried out the request.
    pub fn may_have_effect(&self) -> bool {
        match self {
            Self::NoAddress | Self::Stranger { .. } => false,
            Self::Refused { refused, .. } => matches!(refused, PeerError::Stopped(_)),
            Self::Unreachable(unreachable) => unreachable.failure == CallFailure::Broken,
            Self::Timeout { .. } | Self::Message(_) | Self::Body(_) => true,
        }
    }
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(body).map_err(|error| CallError::Body(error.to_string()))
}
