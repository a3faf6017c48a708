//! The runtime of the group, transaction and queue coordinators. For each partition that this node leads in a
//! coordinator's internal topic, it runs a [`StateMachine`]. Calls from any node are routed to that state machine.

mod task;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde_json::value::RawValue;
use tidegate_machines::coordinator::{Message, StateMachine};
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::tasks::spawn;
use tidegate_types::{ErrorCode, Limits, PartitionIndex, TopicName};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use self::task::{CallQueue, RunEffect};
use crate::forward::{LeaderAndEpoch, Leaders, Retry, reply, unreadable_reply};
use crate::partition::RoleChange;
use crate::peer::message::{Kind, PeerError, PeerRequest};
use crate::replica_manager::PartitionRegistry;
use crate::subscription::FetchContext;

/// How long a request waits for a coordinator to start after this node has become the leader of the coordinator's
/// partition.
const TASK_WAIT: Duration = Duration::from_secs(5);

/// The coordinators of one kind (groups, transactions or queues), one per partition of their internal topic.
pub(crate) struct Coordinators<M: StateMachine> {
    /// The message type with which requests for these coordinators are forwarded between nodes.
    kind: Kind,
    leaders: Arc<Leaders>,
    context: Arc<FetchContext>,
    tasks: watch::Sender<BTreeMap<PartitionIndex, Task<M>>>,
    /// Starts and stops the coordinator tasks as leadership changes.
    supervisor: AbortOnDropHandle<()>,
}

struct Task<M: StateMachine> {
    queue: CallQueue<M>,
    handle: AbortOnDropHandle<()>,
}

/// Whether a one-way message to a coordinator is retried on the new node if the coordinator moves.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Recipient {
    PresentLeader,
    AnyLeader,
}

impl<M: StateMachine> Coordinators<M> {
    /// Starts a supervisor that runs a coordinator task for each partition while this node leads it.
    pub(crate) fn start(
        kind: Kind,
        registry: &Arc<PartitionRegistry>,
        context: &Arc<FetchContext>,
        limits: &Limits,
        run_effect: impl Fn(M::Effect) -> BoxFuture<'static, M::Call> + Send + Sync + 'static,
    ) -> Result<Arc<Self>, Error> {
        let name = TopicName::new(M::TOPIC.name).map_err(|error| Error::Internal(error.to_string()))?;
        let tasks = watch::Sender::new(BTreeMap::new());
        let supervisor = supervise(
            name,
            tasks.clone(),
            Arc::clone(registry),
            Arc::clone(context),
            limits.clone(),
            Arc::new(run_effect),
        );
        let supervisor = AbortOnDropHandle::new(spawn(supervisor));
        Ok(Arc::new(Self {
            kind,
            leaders: Arc::clone(&context.leaders),
            context: Arc::clone(context),
            tasks,
            supervisor,
        }))
    }

    /// Stops all coordinator tasks of this kind on this node.
    pub(crate) fn stop(&self) {
        self.supervisor.abort();
        self.tasks.borrow().values().for_each(|task| task.handle.abort());
    }

    /// Whether this node runs the coordinator for the internal topic partition `at`, according to the metadata.
    pub(crate) fn is_local(&self, at: &PartitionRef) -> bool {
        self.leaders.of(at).is_ok_and(|leader| self.leaders.is_me(leader.node))
    }

    /// Sends a request to the coordinator that runs on the leader of partition `at`, and returns its response. If the
    /// partition has no leader, waits for an election.
    ///
    /// # Errors
    /// If the state machine rejects the request, or the error is [`Error::Overloaded`] or [`Error::LeaderUnavailable`],
    /// the request has changed nothing. After a write error such as [`Error::WriteTimeout`], the request may have taken
    /// effect.
    pub(crate) async fn call(&self, at: &PartitionRef, call: M::Call) -> Result<M::Reply, Error> {
        if self.leaders.is_alone() {
            return self.call_once(at, call).await;
        }

        let mut retry = Retry::new();
        let mut may_be_done = false;
        loop {
            let leader = self.leaders.of(at).ok();
            match self.call_once(at, call.clone()).await {
                Err(Error::LeaderUnavailable | Error::NotLeader { .. }) => {}
                Err(Error::WriteTimeout | Error::WriteOutcomeUnknown) if M::is_repeatable(&call) => may_be_done = true,
                Err(error) if may_be_stale(&error) && !Box::pin(self.still_leads(at, leader)).await => {}
                result => return result,
            }
            if !retry.again(&self.leaders).await {
                return Err(if may_be_done { Error::WriteTimeout } else { Error::LeaderUnavailable });
            }
        }
    }

    /// Whether the controller confirms that `leader` has not been replaced.
    async fn still_leads(&self, at: &PartitionRef, leader: Option<LeaderAndEpoch>) -> bool {
        self.context.logs.confirm_metadata().await && self.leaders.of(at).ok() == leader
    }

    /// Like [`Coordinators::call`], but makes a single attempt to reach the coordinator, without retries.
    pub(crate) async fn call_once(&self, at: &PartitionRef, call: M::Call) -> Result<M::Reply, Error> {
        let leader = self.leaders.of(at)?;
        if self.leaders.is_me(leader.node) {
            return self.call_local(at, call).await;
        }

        let reply = self.leaders.call_coordinator(at, leader, self.kind, &call.to_json()).await?;
        M::Reply::from_json(reply.json()).map_err(unreadable_reply)
    }

    /// Sends a request to a coordinator without waiting for its response. The request may be lost.
    pub(crate) fn notify(self: &Arc<Self>, at: &PartitionRef, call: M::Call, recipient: Recipient) {
        if !self.is_local(at) {
            let this = Arc::clone(self);
            let at = at.clone();
            spawn(async move {
                let _ = match recipient {
                    Recipient::PresentLeader => this.call_once(&at, call).await,
                    Recipient::AnyLeader => this.call(&at, call).await,
                };
            });
        } else if let Some(task) = self.tasks.borrow().get(&at.partition) {
            task.queue.notify(call);
        }
    }

    /// Handles a coordinator request that another node has forwarded. The request is never forwarded again.
    pub(crate) async fn handle_peer_request(&self, request: &PeerRequest) -> Result<Bytes, PeerError> {
        let ((at, call), _): ((PartitionRef, Box<RawValue>), _) = self.leaders.receive(request).await?;
        let call =
            M::Call::from_json(call.get().as_bytes()).map_err(|error| PeerError::Malformed(error.to_string()))?;

        Ok(reply(self.call_local(&at, call).await.map(|reply| reply.to_json())))
    }

    /// Makes one attempt to send a request to a coordinator, which must run on this node.
    pub(crate) async fn call_local(&self, at: &PartitionRef, call: M::Call) -> Result<M::Reply, Error> {
        if self.leaders.is_stopping() || !self.leaders.is_me(self.leaders.of(at)?.node) {
            return Err(Error::LeaderUnavailable);
        }

        let mut tasks = self.tasks.subscribe();
        let started = tasks.wait_for(|tasks| tasks.contains_key(&at.partition));
        let queue = match tokio::time::timeout(TASK_WAIT, started).await {
            Ok(Ok(tasks)) => tasks[&at.partition].queue.clone(),
            Ok(Err(_)) | Err(_) => return Err(Error::LeaderUnavailable),
        };
        queue.answer(call).await
    }
}

/// Whether a coordinator that has already been replaced could return this error wrongly, because its state is out of
/// date. The caller must rule that out before it passes the error on, because a client that gets such an error does not
/// retry, but abandons its group membership or its transaction.
fn may_be_stale(error: &Error) -> bool {
    use ErrorCode::*;
    matches!(error.code(), UnknownMember | FencedMemberEpoch | OffsetChanged | TransactionNotFound | SequenceGap)
}

/// Runs one coordinator task for each partition that this node leads in the internal topic `name`.
async fn supervise<M: StateMachine>(
    name: TopicName,
    tasks: watch::Sender<BTreeMap<PartitionIndex, Task<M>>>,
    registry: Arc<PartitionRegistry>,
    context: Arc<FetchContext>,
    limits: Limits,
    run_effect: RunEffect<M>,
) {
    let mut roles = registry.role_changes(&name);
    loop {
        let (index, role) = roles.next().await;
        let mut earlier = None;
        tasks.send_modify(|tasks| earlier = tasks.remove(&index));
        if let Some(Task { handle, .. }) = earlier {
            // Wait for the old task to exit: it may be about to queue an append, which the next state machine must
            // replay.
            handle.abort();
            let _ = handle.await;
        }

        let topic = context.metadata.borrow().image.topic(name.as_str()).cloned();
        let is_leading = matches!(role, RoleChange::Leading { .. });
        if let Some(partition) = topic.filter(|_| is_leading).and_then(|topic| registry.get(topic.id, index).ok()) {
            let (queue, handle) = task::start(partition, Arc::clone(&context), limits.clone(), Arc::clone(&run_effect));
            tasks.send_modify(|tasks| drop(tasks.insert(index, Task { queue, handle })));
        }
    }
}

impl<M: StateMachine> fmt::Debug for Coordinators<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Coordinators").field("topic", &M::TOPIC.name).finish_non_exhaustive()
    }
}
