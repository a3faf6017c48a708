//! The follower's side of replication sessions. This node has one session with each node that it replicates from.
//!
//! An exchange is one request and its response, and carries the calls for many partitions. A session keeps one exchange
//! waiting at the leader. New calls are sent in a second exchange, which makes the leader respond to the first. If an
//! exchange fails, results may be lost, so all calls fail and a new session starts.
//!
//! A session waits only for its leader. A follower may hold received batches while it makes another call, because that
//! call's result needs no flow-control credit.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tidegate_model::metadata::image::VersionedImage;
use tidegate_model::tasks::spawn;
use tidegate_types::{NodeId, TopicPartition};
use tokio::sync::{OwnedMutexGuard, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use crate::limits::{Limit, LimitKind, Permit};
use crate::peer::Transport;
use crate::peer::client::{CallError, PeerClient};
use crate::peer::message::{self, Kind, NodeIdentity, json};
use crate::peer::replication::{
    ByTraffic, CallResult, Credit, EXCHANGE_CALLS_MAX, EXCHANGE_WAIT_MAX, Exchange, ReplicaRequest, ReplicaResponse,
    SessionId,
};

/// The timeout of one replication request from a follower node to a leader.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10).saturating_add(EXCHANGE_WAIT_MAX);
/// The pause before a follower starts a new replication session after the previous one has failed.
const SESSION_PAUSE: Duration = Duration::from_millis(50);
/// Sets the minimum flow-control window, which is how many fetched but unwritten bytes this node accepts from one
/// leader. The minimum is this node's total limit on such bytes divided by this number.
const WINDOWS_MAX: usize = 48;

/// The error for a follower's request whose replication session ended before the leader responded.
#[derive(Debug, thiserror::Error)]
#[error("the replication session with the leader has ended")]
pub(super) struct Interrupted;

/// The leader's response to a follower's request for one partition.
#[derive(Debug)]
pub(super) struct Received {
    pub(super) response: ReplicaResponse,
    /// The fetched record batches, as stored in the leader's log.
    pub(super) batches: Bytes,
    /// Counts the batches against the flow-control window for their leader. Drop the permit once the batches are
    /// written.
    pub(super) memory: Permit,
}

#[derive(Debug)]
struct Call {
    request: ReplicaRequest,
    reply: oneshot::Sender<Received>,
}

/// The handle for sending replication requests to one leader node.
#[derive(Debug, Clone)]
pub(super) struct Link(mpsc::Sender<Call>);

impl Link {
    /// Sends a follower's request to the leader and waits for the response. A fetch returns only when the leader has
    /// new records or offsets.
    pub(super) async fn call(&self, request: ReplicaRequest) -> Result<Received, Interrupted> {
        let (reply, result) = oneshot::channel();
        self.0.send(Call { request, reply }).await.map_err(|_| Interrupted)?;
        result.await.map_err(|_| Interrupted)
    }
}

/// The state shared by all of this node's replication sessions.
#[derive(Debug, Clone)]
struct Shared {
    transport: Arc<dyn Transport>,
    /// This node, with the id of its data directory.
    node: NodeIdentity,
    metadata: watch::Receiver<VersionedImage>,
    /// The node's limits on bytes that are received but not yet written, for in-sync replicas and for replicas that are
    /// catching up. Each limit is divided equally into one flow-control window per leader. The last batches received
    /// may exceed a window.
    unwritten_bytes_max: ByTraffic<usize>,
}

/// Counts the bytes that were fetched from one leader but not yet written, for flow control. The count carries over to
/// the next replication session.
type UnwrittenBytes = ByTraffic<Limit>;

/// The follower's side of a replication session with one leader node.
struct Session<'s> {
    waiting: HashMap<u64, oneshot::Sender<Received>>,
    received_bytes: ByTraffic<u64>,
    unwritten: &'s UnwrittenBytes,
}

impl Session<'_> {
    /// How many more bytes this session's leader may send, for each traffic class. The memory for batches that are
    /// fetched but not yet written is divided among all the leader nodes that this node fetches from; `leaders` is
    /// their number.
    fn credit(&self, leaders: usize) -> ByTraffic<Credit> {
        let window_min = self.unwritten.iter().map(Limit::size).sum::<usize>() / WINDOWS_MAX;
        std::array::from_fn(|traffic| {
            let window = window_min.max(self.unwritten[traffic].size() / leaders.max(1));
            let free = window.saturating_sub(self.unwritten[traffic].used());
            Credit { received: self.received_bytes[traffic], window: free as u64 }
        })
    }

    /// Passes each partition's result in the leader's response to the follower task that is waiting for it.
    fn deliver(&mut self, response: &Bytes) -> Result<(), CallError> {
        let (results, mut rest): (Vec<CallResult>, _) = message::unframe(response)?;
        if results.is_empty() {
            // Forget calls that were cancelled by a role change.
            self.waiting.retain(|_, reply| !reply.is_closed());
        }

        for CallResult { call, response, bytes, traffic } in results {
            if bytes > rest.len() {
                return Err(CallError::Body("a partition's batches extend past the end of the response".to_owned()));
            }

            let memory = self.unwritten[traffic as usize].overdraw(bytes);
            let batches = rest.split_to(bytes);
            self.received_bytes[traffic as usize] += bytes as u64;

            if let Some(reply) = self.waiting.remove(&call) {
                // The call may have been cancelled by a role change.
                let _ = reply.send(Received { response, batches, memory });
            }
        }
        Ok(())
    }
}

/// This node's replication sessions, one for each leader node that it fetches from.
#[derive(Debug)]
pub(crate) struct Links {
    shared: Shared,
    links: Mutex<BTreeMap<NodeId, OpenLink>>,
    /// The rate limiter of each throttled reassignment, keyed by reassignment id.
    throttles: Mutex<BTreeMap<u64, Arc<ThrottleState>>>,
}

/// This node's rate limiter for one throttled reassignment.
#[derive(Debug)]
struct ThrottleState {
    /// When the next throttled fetch may start. Each fetch moves this time forward by its size divided by the
    /// throttle's rate.
    until: Mutex<Instant>,
    /// Makes the new replicas of a throttled reassignment do their first fetch one at a time.
    first_fetch: Arc<tokio::sync::Mutex<()>>,
}

/// Allows one replica of a throttled reassignment to do its first fetch. Drop it once the batches are counted against
/// the throttle.
#[derive(Debug)]
pub(super) struct ThrottlePermit {
    _first_fetch: OwnedMutexGuard<()>,
    _pace: Arc<ThrottleState>,
}

#[derive(Debug)]
struct OpenLink {
    link: Link,
    _task: AbortOnDropHandle<()>,
}

impl Links {
    /// Returns a client for individual requests to a node, outside its replication session.
    pub(crate) fn client(&self, node: NodeId) -> Result<PeerClient, CallError> {
        self.shared.client(node)
    }

    pub(crate) fn new(
        transport: Arc<dyn Transport>,
        node: NodeIdentity,
        metadata: watch::Receiver<VersionedImage>,
        replication_bytes: usize,
    ) -> Arc<Self> {
        let unwritten_bytes_max = [replication_bytes / 3 * 2, replication_bytes / 3];
        let shared = Shared { transport, node, metadata, unwritten_bytes_max };
        Arc::new(Self { shared, links: Mutex::default(), throttles: Mutex::default() })
    }

    /// This node, with the id of its data directory.
    pub(crate) fn node(&self) -> NodeIdentity {
        self.shared.node
    }

    /// Returns the handle for sending replication requests to `leader`.
    pub(super) fn to(&self, leader: NodeId) -> Link {
        let start = || {
            let (sender, calls) = mpsc::channel(EXCHANGE_CALLS_MAX);
            let task = spawn(self.shared.clone().run(leader, calls));
            OpenLink { link: Link(sender), _task: AbortOnDropHandle::new(task) }
        };
        self.links.lock().entry(leader).or_insert_with(start).link.clone()
    }

    /// Returns a future that waits for a replica's turn to make its first fetch in a throttled reassignment; `None` if
    /// the replica is not throttled. Without the wait, all of the reassignment's replicas would get their first batches
    /// at once.
    pub(super) fn permit(&self, id: &TopicPartition) -> Option<impl Future<Output = ThrottlePermit> + use<>> {
        let (pace, _) = self.throttle_state_of(id)?;
        Some(async move {
            let first_fetch = Arc::clone(&pace.first_fetch).lock_owned().await;
            let until = *pace.until.lock();
            sleep_until(until).await;
            ThrottlePermit { _first_fetch: first_fetch, _pace: pace }
        })
    }

    /// Counts `bytes` against a reassignment's throttle, and returns the pause that keeps the replica within its rate.
    pub(super) fn throttle(&self, id: &TopicPartition, bytes: usize) -> impl Future<Output = ()> + use<> {
        let until = self.throttle_state_of(id).filter(|_| bytes > 0).map(|(pace, rate)| {
            let mut until = pace.until.lock();
            *until = Instant::now().max(*until) + Duration::from_secs_f64(bytes as f64 / rate as f64);
            *until
        });
        async move {
            if let Some(until) = until {
                sleep_until(until).await;
            }
        }
    }

    /// Whether the throttle of a reassignment keeps a replica from fetching at `now`.
    pub(crate) fn is_throttled(&self, id: &TopicPartition, now: Instant) -> bool {
        self.throttle_state_of(id).is_some_and(|(pace, _)| *pace.until.lock() > now.max(Instant::now()))
    }

    /// The throttle state and its rate in bytes per second, if a throttled reassignment is filling this node's replica
    /// of the partition.
    fn throttle_state_of(&self, id: &TopicPartition) -> Option<(Arc<ThrottleState>, u64)> {
        let image = &self.shared.metadata.borrow().image;
        let me = self.shared.node.node_id;
        let state = image.topic(id.topic.as_str())?.partition(id.partition)?;
        let moving = state.moving.as_ref().filter(|it| !it.origin.contains(&me) && !state.in_sync.contains(&me))?;
        let rate = image.throttle_of(moving.reassignment)?.max(1);

        let now = Instant::now();
        let mut throttles = self.throttles.lock();
        throttles.retain(|_, pace| Arc::strong_count(pace) > 1 || *pace.until.lock() > now);
        let new = || Arc::new(ThrottleState { until: Mutex::new(now), first_fetch: Arc::default() });
        Some((Arc::clone(throttles.entry(moving.reassignment).or_insert_with(new)), rate))
    }
}

impl Shared {
    /// Keeps a replication session with `leader` running while this node is online, starting a new one after a failure.
    async fn run(mut self, leader: NodeId, mut calls: mpsc::Receiver<Call>) {
        let me = self.node.node_id;
        let unwritten = self.unwritten_bytes_max.map(|size| Limit::new(LimitKind::Replication, size).with_metrics());
        let mut last_period = None;
        for number in 0.. {
            let online = self
                .metadata
                .wait_for(|now| now.image.online_since(me).is_some())
                .await
                .map(|now| now.image.online_since(me));
            let Ok(Some(online_since)) = online else { return };
            if last_period.replace(online_since).is_some_and(|last| last != online_since) {
                // Drop the queued calls, which do not reflect what happened while the node was offline.
                while calls.try_recv().is_ok() {}
            }

            match self.session(leader, SessionId { online_since, number }, &unwritten, &mut calls).await {
                Ok(()) => return,
                Err(error) => tracing::debug!(%leader, %error, "the replication session has ended"),
            }
            sleep(SESSION_PAUSE).await;
        }
    }

    /// Runs one replication session with a leader until it fails. Returns `Ok` if this node's followers will send no
    /// more requests.
    async fn session(
        &self,
        leader: NodeId,
        id: SessionId,
        unwritten: &UnwrittenBytes,
        inbox: &mut mpsc::Receiver<Call>,
    ) -> Result<(), CallError> {
        let mut session = Session { waiting: HashMap::new(), received_bytes: ByTraffic::default(), unwritten };
        let mut exchanges = FuturesUnordered::new();
        let mut numbers = 0..;
        loop {
            let mut new = Vec::new();
            tokio::select! {
                count = inbox.recv_many(&mut new, EXCHANGE_CALLS_MAX), if exchanges.len() < 2 => if count == 0 {
                    return Ok(());
                },
                Some(response) = exchanges.next() => session.deliver(&response?)?,
            }
            let number = |(Call { request, reply }, number): (Call, u64)| {
                session.waiting.insert(number, reply);
                (number, request)
            };
            let calls: Vec<_> =
                new.into_iter().filter(|call| !call.reply.is_closed()).zip(&mut numbers).map(number).collect();
            if !calls.is_empty() || (exchanges.is_empty() && !session.waiting.is_empty()) {
                let client = self.client(leader)?;
                let leaders = self.metadata.borrow().image.nodes.len().saturating_sub(1);
                let body = json(&Exchange { session: id, calls, credit: session.credit(leaders) });
                exchanges.push(async move { client.call(Kind::Replicate, body, EXCHANGE_TIMEOUT).await });
            }
        }
    }

    /// The client for the current address of a node.
    fn client(&self, node: NodeId) -> Result<PeerClient, CallError> {
        let published = self.metadata.borrow();
        let node = published.image.nodes.get(&node).ok_or(CallError::NoAddress)?;
        let to = NodeIdentity { node_id: node.node_id, store_id: node.directory_id };
        Ok(PeerClient {
            transport: Arc::clone(&self.transport),
            from: self.node,
            to,
            address: node.peer_address.clone(),
        })
    }
}

#[cfg(test)]
impl Links {
    /// Creates the replication state for a cluster that has no other nodes.
    pub(crate) fn none() -> Arc<Self> {
        let node = NodeIdentity { node_id: NodeId::new(1), store_id: uuid::Uuid::nil() };
        Self::new(Arc::new(crate::peer::NoPeers), node, watch::channel(VersionedImage::default()).1, 0)
    }
}
