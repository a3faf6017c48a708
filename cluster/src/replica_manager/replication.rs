//! Handles replication requests (exchanges) from the nodes that follow partitions led by this node.

use std::sync::Arc;

use futures_util::FutureExt as _;

use super::registry::PartitionRegistry;
use super::session::{Ready, TargetPartition};
use crate::partition::Partition;
use crate::peer::body::{BodyPart, PeerBody};
use crate::peer::message::{self, PeerError, PeerRequest, PeerResponse, parse};
use crate::peer::replication::{
    ByTraffic, CallResult, EXCHANGE_CALLS_MAX, Exchange, ReplicaCall, ReplicaRequest, ReplicaResponse, Traffic,
};

impl PartitionRegistry {
    /// Handles one replication request from a follower node.
    pub(crate) async fn handle_peer_request(self: &Arc<Self>, request: &PeerRequest) -> PeerBody {
        let (result, batches) = match self.exchange(request).await {
            Ok((results, batches)) => (Ok(message::frame(&results, &[])), batches),
            Err(error) => (Err(error), Vec::new()),
        };
        let head = PeerResponse { from: self.context.links.node(), result }.encode();
        PeerBody(std::iter::once(BodyPart::Bytes(head)).chain(batches).collect())
    }

    async fn exchange(self: &Arc<Self>, request: &PeerRequest) -> Result<(Vec<CallResult>, Vec<BodyPart>), PeerError> {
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
            return Err(PeerError::Malformed(format!("a replica fetch has over {EXCHANGE_CALLS_MAX} partitions")));
        }
        if image.online_since(follower) != Some(session.online_since) || self.stopped.is_cancelled() {
            return Err(PeerError::OldSession);
        }
        let session = self.sessions.get(follower, session).ok_or(PeerError::OldSession)?;
        calls.into_iter().for_each(|(call, request)| session.add(call, request, self.target_partition(&request)));
        session.wait(credit).await;

        let mut results = Vec::new();
        let mut batches = Vec::new();
        let mut total = ByTraffic::default();
        while results.len() < EXCHANGE_CALLS_MAX {
            let Some(ready) = session.take(total) else { break };
            let traffic = ready.traffic;
            let reading = read(self.find(&ready.request), ready);
            let Ready { call, response, batches: stored, .. } = if traffic == Traffic::InSync {
                reading.await
            } else {
                // Old records may have to come from the disk, and the other results must not wait for that.
                let mut reading = reading.boxed();
                let Some(ready) = (&mut reading).now_or_never() else {
                    session.finish_in_background(reading);
                    continue;
                };
                ready
            };

            let response = response.unwrap_or(ReplicaResponse::NotLeading);
            let bytes = stored.as_ref().map_or(0, |stored| usize::try_from(stored.bytes()).unwrap_or(usize::MAX));
            results.push(CallResult { call, response, bytes, traffic });
            batches.extend(stored.filter(|_| bytes > 0).inspect(count_sent));
            total[traffic as usize] += bytes;
            session.note_sent(traffic, bytes);
        }
        Ok((results, batches))
    }

    fn target_partition(self: &Arc<Self>, request: &ReplicaRequest) -> TargetPartition {
        if let Some(partition) = self.find(request) {
            return TargetPartition::Open(partition);
        }
        if self.topics.load().get(&request.topic).is_some_and(|open| !self.lacks(open, request.partition)) {
            return TargetPartition::Missing;
        }

        let known = self.metadata.borrow().version;
        let registry = Arc::clone(self);
        let id = (request.topic, request.partition);
        TargetPartition::Opening(Box::pin(async move { registry.wait_for_replica(id, known).await }))
    }

    fn find(&self, request: &ReplicaRequest) -> Option<Arc<Partition>> {
        self.replica(request.topic, request.partition)
    }
}

/// Reads the batches or producer state that a follower's request needs, and stores the response in `ready`. Returns
/// `ready` unchanged if it already has a response or the partition is gone.
async fn read(partition: Option<Arc<Partition>>, ready: Ready) -> Ready {
    let epoch = ready.request.leader_epoch;
    let result = match (ready.response, ready.request.call, partition) {
        (None, ReplicaCall::Fetch { ends, problem, .. }, Some(partition)) => {
            partition.read_for_follower(epoch, ends.log_end, problem).await
        }
        (None, ReplicaCall::Producers, Some(partition)) => partition.producers_for_follower(epoch).await,
        _ => return ready,
    };
    let (response, batches) = result.unwrap_or((ReplicaResponse::Failed, None));
    Ready { response: Some(response), batches, ..ready }
}

/// Adds batches that are sent from memory to the metrics. The connection counts the batches that it sends from files.
fn count_sent(batches: &BodyPart) {
    if let BodyPart::Bytes(bytes) = batches {
        metrics::counter!("tidegate_replication_sent_bytes_total", "path" => "copy").increment(bytes.len() as u64);
    }
}
