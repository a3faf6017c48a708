//! The leader's side of a replication session. It tracks which of a follower node's calls are still waiting, and which
//! are ready for a response.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tidegate_model::metadata::command::PartitionId;
use tidegate_model::tasks::spawn;
use tidegate_types::NodeId;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::partition::{OnlineNode, Partition};
use crate::peer::body::BodyPart;
use crate::peer::replication::{
    ByTraffic, Credit, EXCHANGE_WAIT_MAX, ReplicaCall, ReplicaRequest, ReplicaResponse, SessionId, Traffic,
};

/// The maximum number of background reads per session, including finished reads whose results are not sent yet.
const BACKGROUND_READS_MAX: usize = 4;

/// Whether the partition that a follower asks for is open on this node, is still being opened, or is missing.
pub(super) enum TargetPartition {
    Open(Arc<Partition>),
    /// The node is still opening new logs. The follower is not told to retry until those logs are open, because retries
    /// for thousands of partitions would slow the opening down.
    Opening(BoxFuture<'static, ()>),
    Missing,
}

/// A follower's request for one partition. The request has finished waiting, so the leader can respond to it.
#[derive(Debug)]
pub(super) struct Ready {
    pub(super) call: u64,
    pub(super) request: ReplicaRequest,
    /// The response for the follower; `None` if it still has to be read from the log.
    pub(super) response: Option<ReplicaResponse>,
    pub(super) batches: Option<BodyPart>,
    pub(super) traffic: Traffic,
}

#[derive(Debug, Default)]
struct Calls {
    /// The follower's latest request for each partition.
    open: HashMap<PartitionId, OpenCall>,
    /// The requests whose response is ready. They carry no batches, so flow control does not apply to them.
    answered: VecDeque<Ready>,
    unread: ByTraffic<PendingReads>,
    /// The number of replication requests that this session has received.
    exchanges: u64,
}

/// The follower's requests in one [`Traffic`] class (in sync or catching up) that need a read from the log.
#[derive(Debug, Default)]
struct PendingReads {
    calls: VecDeque<Ready>,
    /// The number of reads that run in the background.
    running: usize,
    /// The results of finished background reads.
    finished: VecDeque<Ready>,
    sent_bytes: u64,
    credit: u64,
}

impl PendingReads {
    fn can_send(&self) -> bool {
        let can_read = !self.calls.is_empty() && self.running < BACKGROUND_READS_MAX;
        (can_read || !self.finished.is_empty()) && self.sent_bytes < self.credit
    }

    /// Takes the next request to serve. Requests whose log read has finished come first, so that no new read starts
    /// while the results of finished reads still hold memory.
    fn pop(&mut self) -> Option<Ready> {
        self.finished.pop_front().or_else(|| self.calls.pop_front())
    }
}

#[derive(Debug)]
struct OpenCall {
    call: u64,
    /// The task that waits until the partition has something to return for this request.
    _task: AbortOnDropHandle<()>,
}

/// The leader's side of a replication session with one follower node. Dropping it cancels the waiting requests.
#[derive(Debug)]
pub(super) struct FetchSession {
    id: SessionId,
    follower: NodeId,
    calls: Mutex<Calls>,
    /// Wakes the follower's waiting replication request when a result is ready or a newer request arrives.
    changes: watch::Sender<()>,
}

/// The current session of each follower.
#[derive(Debug, Default)]
pub(super) struct FetchSessions(Mutex<BTreeMap<NodeId, Arc<FetchSession>>>);

impl FetchSessions {
    /// Finds or starts a session. Returns `None` if the follower already has a newer session.
    pub(super) fn get(&self, follower: NodeId, id: SessionId) -> Option<Arc<FetchSession>> {
        let mut sessions = self.0.lock();
        if sessions.get(&follower).is_none_or(|known| known.id < id) {
            let session = FetchSession { id, follower, calls: Mutex::default(), changes: watch::Sender::new(()) };
            sessions.insert(follower, Arc::new(session));
        }
        sessions.get(&follower).filter(|known| known.id == id).cloned()
    }

    /// Ends the replication sessions of all followers.
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl FetchSession {
    /// Adds a follower's request for one partition to the session, replacing its earlier request for that partition.
    /// `call` is the correlation id.
    pub(super) fn add(self: &Arc<Self>, call: u64, request: ReplicaRequest, partition: TargetPartition) {
        let session = Arc::downgrade(self);
        let follower = OnlineNode { node: self.follower, online_since: self.id.online_since };
        let mut calls = self.calls.lock();
        let open = calls.open.entry((request.topic, request.partition));
        // Exchanges can overtake each other.
        if matches!(&open, std::collections::hash_map::Entry::Occupied(later) if later.get().call > call) {
            return;
        }
        let task = spawn(async move {
            let mut traffic = Traffic::CatchUp;
            let response = match partition {
                TargetPartition::Open(partition) => {
                    let response = partition.wait_for_follower(follower, request.leader_epoch, request.call).await;
                    if let ReplicaCall::Fetch { ends, .. } = request.call
                        && ends.log_end >= partition.offsets().high_watermark
                    {
                        traffic = Traffic::InSync;
                    }
                    response
                }
                TargetPartition::Opening(opened) => {
                    opened.await;
                    Some(ReplicaResponse::NotLeading)
                }
                TargetPartition::Missing => Some(ReplicaResponse::NotLeading),
            };
            if let Some(session) = session.upgrade() {
                let mut calls = session.calls.lock();
                let queue = match response {
                    Some(_) => &mut calls.answered,
                    None => &mut calls.unread[traffic as usize].calls,
                };
                queue.push_back(Ready { call, request, response, batches: None, traffic });
                drop(calls);
                session.changes.send_replace(());
            }
        });
        open.insert_entry(OpenCall { call, _task: AbortOnDropHandle::new(task) });
    }

    /// Applies the flow-control credit from a follower's request. Then waits until a result can be sent or the
    /// follower's next request arrives, for at most [`EXCHANGE_WAIT_MAX`].
    pub(super) async fn wait(&self, credit: ByTraffic<Credit>) {
        let number = {
            let mut calls = self.calls.lock();
            for (unread, credit) in calls.unread.iter_mut().zip(credit) {
                unread.sent_bytes = unread.sent_bytes.max(credit.received);
                unread.credit = unread.credit.max(credit.received.saturating_add(credit.window));
            }
            calls.exchanges += 1;
            calls.exchanges
        };
        self.changes.send_replace(());
        let mut changes = self.changes.subscribe();
        let is_over = |(): &()| {
            let calls = self.calls.lock();
            calls.exchanges != number || !calls.answered.is_empty() || calls.unread.iter().any(PendingReads::can_send)
        };
        let _ = timeout(EXCHANGE_WAIT_MAX, changes.wait_for(is_over)).await;
    }

    /// Runs a lagging follower's log read in a background task, so that it does not delay the current replication
    /// response. A later response carries the result.
    pub(super) fn finish_in_background(self: &Arc<Self>, read: BoxFuture<'static, Ready>) {
        self.calls.lock().unread[Traffic::CatchUp as usize].running += 1;
        let session = Arc::downgrade(self);
        spawn(async move {
            let ready = read.await;
            let Some(session) = session.upgrade() else { return };

            let mut calls = session.calls.lock();
            let unread = &mut calls.unread[Traffic::CatchUp as usize];
            unread.running -= 1;
            unread.finished.push_back(ready);
            drop(calls);
            session.changes.send_replace(());
        });
    }

    /// Counts `bytes` of sent batches against the follower's flow-control window.
    pub(super) fn note_sent(&self, traffic: Traffic, bytes: usize) {
        let unread = &mut self.calls.lock().unread[traffic as usize];
        unread.sent_bytes = unread.sent_bytes.saturating_add(bytes as u64);
    }

    /// Takes the next partition result to add to a response that already holds `bytes` of batches.
    pub(super) fn take(&self, bytes: ByTraffic<usize>) -> Option<Ready> {
        let mut calls = self.calls.lock();
        // Only the last result may be oversized, because two could exceed the size of a message.
        let has_room = bytes.iter().sum::<usize>() < Traffic::ALL.map(Traffic::response_bytes_max).iter().sum();
        let fits = |traffic: &Traffic| {
            has_room
                && bytes[*traffic as usize] < traffic.response_bytes_max()
                && calls.unread[*traffic as usize].can_send()
        };
        // Serve a replica that is catching up first, because in-sync replicas could otherwise fill every response.
        let order = match bytes {
            [0, 0] => [Traffic::CatchUp, Traffic::InSync],
            _ => Traffic::ALL,
        };
        let ready = match order.into_iter().find(fits).filter(|_| calls.answered.is_empty()) {
            Some(traffic) => calls.unread[traffic as usize].pop(),
            None => calls.answered.pop_front(),
        }?;

        let id = (ready.request.topic, ready.request.partition);
        if calls.open.get(&id).is_some_and(|open| open.call == ready.call) {
            calls.open.remove(&id);
        }
        Some(ready)
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::{LeaderEpoch, PartitionIndex, TopicId};

    use super::*;

    const MIB: usize = 1 << 20;

    /// Each kind has a backlog of calls for 1 MiB, and a call without batches has arrived last. The leader has
    /// restarted, so it has not counted what the follower has received before.
    #[tokio::test]
    async fn each_traffic_has_its_credit_and_its_part_of_a_response() {
        let request = ReplicaRequest {
            topic: TopicId::new(uuid::Uuid::nil()),
            partition: PartitionIndex::new(0),
            leader_epoch: LeaderEpoch::ZERO,
            call: ReplicaCall::Producers,
        };
        for (credit_mib, expected_mib) in [([0, 0], [0, 0]), ([3, 0], [3, 0]), ([0, 99], [0, 2]), ([99, 99], [8, 2])] {
            let id = SessionId { online_since: 0, number: 0 };
            let session = FetchSessions::default().get(NodeId::new(1), id).unwrap();
            let mut calls = Calls::default();
            for traffic in Traffic::ALL {
                let backlog =
                    (0..20).map(|call| Ready { call, request, response: None, batches: None, traffic }).collect();
                calls.unread[traffic as usize].calls = backlog;
            }
            let response = Some(ReplicaResponse::NotLeading);
            calls.answered.push_back(Ready { call: 20, request, response, batches: None, traffic: Traffic::CatchUp });
            *session.calls.lock() = calls;
            session.wait(credit_mib.map(|mib| Credit { received: 1 << 30, window: (mib * MIB) as u64 })).await;

            let mut bytes = ByTraffic::default();
            assert_eq!(session.take(bytes).unwrap().response, response);
            assert!(session.take([0, 32 * MIB]).is_none(), "nothing follows an oversized result");
            while let Some(Ready { traffic, .. }) = session.take(bytes) {
                bytes[traffic as usize] += MIB;
                session.note_sent(traffic, MIB);
            }
            assert_eq!(bytes.map(|bytes| bytes / MIB), expected_mib, "{credit_mib:?}");
        }
    }
}
