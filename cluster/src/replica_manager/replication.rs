//! Answers the exchanges of the nodes that follow partitions of this node.

use std::sync::Arc;

use super::registry::PartitionRegistry;
use super::session::{Called, Ready};
use crate::partition::Partition;
use crate::peer::body::{BodyPart, PeerBody};
use crate::peer::message::{self, PeerError, PeerRequest, PeerResponse, parse};
use crate::peer::replication::{
    ByTraffic, CallResult, EXCHANGE_CALLS_MAX, Exchange, ReplicaCall, ReplicaRequest, ReplicaResponse,
};

impl PartitionRegistry {
    /// Answers an exchange.
    pub(crate) async fn answer_peer(&self, request: &PeerRequest) -> PeerBody {
        let (result, batches) = match self.exchange(request).await {
            Ok((results, batches)) => (Ok(message::frame(&results, &[])), batches),
            Err(error) => (Err(error), Vec::new()),
        };
        let head = PeerResponse { from: self.context.links.node(), result }.encode();
        PeerBody(std::iter::once(BodyPart::Bytes(head)).chain(batches).collect())
    }

    async fn exchange(&self, request: &PeerRequest) -> Result<(Vec<CallResult>, Vec<BodyPart>), PeerError> {
        if request.to != self.context.links.node() {
            return Err(PeerError::NotMe);
        }
        let follower = request.from.node_id;
        let image = Arc::clone(&self.metadata.borrow().image);
        // A node whose data directory was replaced has lost the records that it reported before.
        if image.nodes.get(&follower).map(|node| node.directory_id) != Some(request.from.store_id) {
            return Err(PeerError::UnknownStore);
        }
        let Exchange { session, calls, credit } = parse(&request.body)?;
        if calls.len() > EXCHANGE_CALLS_MAX {
            return Err(PeerError::Malformed(format!("an exchange has at most {EXCHANGE_CALLS_MAX} calls")));
        }
        if image.online_since(follower) != Some(session.online_since) || self.stopped.is_cancelled() {
            return Err(PeerError::OldSession);
        }
        let session = self.sessions.get(follower, session).ok_or(PeerError::OldSession)?;
        calls.into_iter().for_each(|(call, request)| session.add(call, request, self.called(&request)));
        session.wait(credit).await;

        let mut results = Vec::new();
        let mut batches = Vec::new();
        let mut total = ByTraffic::default();
        while results.len() < EXCHANGE_CALLS_MAX {
            let Some(ready) = session.take(total) else { break };
            let (response, stored) = self.respond(&ready).await;
            let bytes = stored.as_ref().map_or(0, |stored| usize::try_from(stored.bytes()).unwrap_or(usize::MAX));
            results.push(CallResult { call: ready.call, response, bytes, traffic: ready.traffic });
            batches.extend(stored.filter(|_| bytes > 0).inspect(count_sent));
            total[ready.traffic as usize] += bytes;
            session.note_sent(ready.traffic, bytes);
        }
        Ok((results, batches))
    }

    async fn respond(&self, ready: &Ready) -> (ReplicaResponse, Option<BodyPart>) {
        match (ready.response, ready.request.call, self.find(&ready.request)) {
            (None, ReplicaCall::Fetch { ends, trouble, .. }, Some(partition)) => partition
                .read_for_follower(ready.request.leader_epoch, ends.log_end, trouble)
                .await
                .unwrap_or((ReplicaResponse::Failed, None)),
            (None, ReplicaCall::Producers, Some(partition)) => partition
                .producers_for_follower(ready.request.leader_epoch)
                .await
                .unwrap_or((ReplicaResponse::Failed, None)),
            (response, ..) => (response.unwrap_or(ReplicaResponse::NotLeading), None),
        }
    }

    fn called(&self, request: &ReplicaRequest) -> Called {
        if let Some(partition) = self.find(request) {
            return Called::Open(partition);
        }
        if self.topics.load().get(&request.topic).is_some_and(|open| !self.lacks(open, request.partition)) {
            return Called::Missing;
        }

        let known = self.metadata.borrow().version;
        let mut applied = self.version.subscribe();
        Called::Opening(Box::pin(async move {
            // An error means that the node has stopped.
            let _ = applied.wait_for(|version| *version >= known).await;
        }))
    }

    fn find(&self, request: &ReplicaRequest) -> Option<Arc<Partition>> {
        self.replica(request.topic, request.partition)
    }
}

/// Counts batches in memory. The connection counts those that it sends from files.
fn count_sent(batches: &BodyPart) {
    if let BodyPart::Bytes(bytes) = batches {
        metrics::counter!("tidegate_replication_sent_bytes_total", "path" => "copy").increment(bytes.len() as u64);
    }
}
