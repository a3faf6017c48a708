//! Answers the exchanges of the nodes that follow partitions of this node.

use std::sync::Arc;

use bytes::Bytes;

use super::registry::PartitionRegistry;
use super::session::Ready;
use crate::partition::Partition;
use crate::peer::message::{self, PeerError, PeerRequest, PeerResponse, parse};
use crate::peer::replication::{
    CallResult, EXCHANGE_BYTES_MAX, EXCHANGE_CALLS_MAX, Exchange, ReplicaCall, ReplicaRequest, ReplicaResponse,
};

impl PartitionRegistry {
    /// Answers an exchange.
    pub(crate) async fn answer_peer(&self, request: &PeerRequest) -> PeerResponse {
        PeerResponse { from: self.context.links.node(), result: self.exchange(request).await }
    }

    async fn exchange(&self, request: &PeerRequest) -> Result<Bytes, PeerError> {
        if request.to != self.context.links.node() {
            return Err(PeerError::NotMe);
        }
        let (follower, image) = (request.from.node_id, Arc::clone(&self.metadata.borrow().image));
        // A node whose data directory was replaced has lost the records that it reported before.
        if image.nodes.get(&follower).map(|node| node.directory_id) != Some(request.from.store_id) {
            return Err(PeerError::UnknownStore);
        }
        let Exchange { session, calls } = parse(&request.body)?;
        if calls.len() > EXCHANGE_CALLS_MAX {
            return Err(PeerError::Malformed(format!("an exchange has at most {EXCHANGE_CALLS_MAX} calls")));
        }
        if image.online_since(follower) != Some(session.online_since) || self.stopped.is_cancelled() {
            return Err(PeerError::OldSession);
        }
        let session = self.sessions.get(follower, session).ok_or(PeerError::OldSession)?;
        calls.into_iter().for_each(|(call, request)| session.add(call, request, self.find(&request)));
        session.wait().await;
        let (mut results, mut batches) = (Vec::new(), Vec::new());
        while results.len() < EXCHANGE_CALLS_MAX && batches.len() < EXCHANGE_BYTES_MAX {
            let Some(ready) = session.take() else { break };
            let (response, stored) = self.respond(&ready).await;
            results.push(CallResult { call: ready.call, response, bytes: stored.len() });
            batches.extend_from_slice(&stored);
        }
        Ok(message::frame(&results, &batches))
    }

    async fn respond(&self, ready: &Ready) -> (ReplicaResponse, Bytes) {
        match (ready.response, ready.request.call, self.find(&ready.request)) {
            (None, ReplicaCall::Fetch { ends, .. }, Some(partition)) => {
                let read = partition.read_for_follower(ready.request.leader_epoch, ends).await;
                read.unwrap_or((ReplicaResponse::Failed, Bytes::new()))
            }
            (response, ..) => (response.unwrap_or(ReplicaResponse::NotLeading), Bytes::new()),
        }
    }

    fn find(&self, request: &ReplicaRequest) -> Option<Arc<Partition>> {
        self.replica(request.topic, request.partition)
    }
}
