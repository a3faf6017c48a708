//! The leader's side of a replication session: the calls of one other node that wait, and those that are ready.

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
use crate::peer::replication::{EXCHANGE_WAIT_MAX, ReplicaRequest, ReplicaResponse, SessionId};

/// The partition of a call.
pub(super) enum Called {
    Open(Arc<Partition>),
    /// The node is opening a new topic. The follower is told to call again when that is done; the repeated calls for
    /// thousands of partitions would delay it.
    Opening(BoxFuture<'static, ()>),
    Missing,
}

/// A call that can be answered.
#[derive(Debug)]
pub(super) struct Ready {
    pub(super) call: u64,
    pub(super) request: ReplicaRequest,
    /// `None` if the log has to be read for it.
    pub(super) response: Option<ReplicaResponse>,
}

#[derive(Debug, Default)]
struct Calls {
    /// The latest call for each partition.
    open: HashMap<PartitionId, OpenCall>,
    ready: VecDeque<Ready>,
    /// The number of exchanges so far.
    exchanges: u64,
}

#[derive(Debug)]
struct OpenCall {
    call: u64,
    /// Waits for the partition.
    _task: AbortOnDropHandle<()>,
}

/// One session. Dropping it ends its calls.
#[derive(Debug)]
pub(super) struct FetchSession {
    id: SessionId,
    follower: NodeId,
    calls: Mutex<Calls>,
    /// Wakes up the exchange that waits.
    changes: watch::Sender<()>,
}

/// The current session of each follower.
#[derive(Debug, Default)]
pub(super) struct FetchSessions(Mutex<BTreeMap<NodeId, Arc<FetchSession>>>);

impl FetchSessions {
    /// Finds or begins a session; `None` if the follower has a later one.
    pub(super) fn get(&self, follower: NodeId, id: SessionId) -> Option<Arc<FetchSession>> {
        let mut sessions = self.0.lock();
        if sessions.get(&follower).is_none_or(|known| known.id < id) {
            let session = FetchSession { id, follower, calls: Mutex::default(), changes: watch::Sender::new(()) };
            sessions.insert(follower, Arc::new(session));
        }
        sessions.get(&follower).filter(|known| known.id == id).cloned()
    }

    /// Ends all sessions.
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl FetchSession {
    /// Takes a call.
    pub(super) fn add(self: &Arc<Self>, call: u64, request: ReplicaRequest, partition: Called) {
        let session = Arc::downgrade(self);
        let follower = OnlineNode { node: self.follower, online_since: self.id.online_since };
        let mut calls = self.calls.lock();
        let open = calls.open.entry((request.topic, request.partition));
        // Exchanges can overtake each other.
        if matches!(&open, std::collections::hash_map::Entry::Occupied(later) if later.get().call > call) {
            return;
        }
        let task = spawn(async move {
            let response = match partition {
                Called::Open(partition) => {
                    partition.wait_for_follower(follower, request.leader_epoch, request.call).await
                }
                Called::Opening(opened) => {
                    opened.await;
                    Some(ReplicaResponse::NotLeading)
                }
                Called::Missing => Some(ReplicaResponse::NotLeading),
            };
            if let Some(session) = session.upgrade() {
                session.calls.lock().ready.push_back(Ready { call, request, response });
                session.changes.send_replace(());
            }
        });
        open.insert_entry(OpenCall { call, _task: AbortOnDropHandle::new(task) });
    }

    /// Waits until a call is ready, until the next exchange arrives, or for [`EXCHANGE_WAIT_MAX`].
    pub(super) async fn wait(&self) {
        let number = {
            let mut calls = self.calls.lock();
            calls.exchanges += 1;
            calls.exchanges
        };
        self.changes.send_replace(());
        let mut changes = self.changes.subscribe();
        let is_over = |(): &()| {
            let calls = self.calls.lock();
            calls.exchanges != number || !calls.ready.is_empty()
        };
        let _ = timeout(EXCHANGE_WAIT_MAX, changes.wait_for(is_over)).await;
    }

    /// Takes the call that has been ready for the longest time.
    pub(super) fn take(&self) -> Option<Ready> {
        let mut calls = self.calls.lock();
        let ready = calls.ready.pop_front()?;
        let id = (ready.request.topic, ready.request.partition);
        if calls.open.get(&id).is_some_and(|open| open.call == ready.call) {
            calls.open.remove(&id);
        }
        Some(ready)
    }
}
