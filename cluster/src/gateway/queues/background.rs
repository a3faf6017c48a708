//! Runs each queue's background tasks on the node that coordinates the queue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tidegate_machines::queues::calls::{Call, QueueCall, Reply};
use tidegate_model::error::Error;
use tidegate_model::metadata::queue::{QueueDefinition, QueueId, RunsAs};
use tidegate_model::security::{Identity, Method};
use tidegate_model::tasks::spawn;
use tidegate_types::Timestamp;
use tokio::time::{interval, sleep};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::unexpected;
use crate::coordinator::Recipient;
use crate::gateway::Gateway;
use crate::{PushStatus, StallCause};

/// How long a queue's background task long-polls the coordinator for work.
pub(super) const WORK_WAIT: Duration = Duration::from_secs(10);
/// How long a queue's background task waits after an error before it retries.
pub(super) const ERROR_PAUSE: Duration = Duration::from_millis(500);
/// The interval between evictions from the cache of records that queues have read. An unused entry is evicted after one
/// or two intervals.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Reports to a queue's coordinator when a background task starts failing, fails differently, or recovers.
#[derive(Debug)]
pub struct StallReport {
    cause: StallCause,
    /// The last reported error, if any, and the time of that report; `None` before the first report.
    reported: Option<(Option<String>, tokio::time::Instant)>,
}

impl StallReport {
    /// Creates a reporter for the task whose errors have this `cause`.
    pub const fn new(cause: StallCause) -> Self {
        Self { cause, reported: None }
    }

    /// Reports a background task's error to the queue's coordinator, or clears it if `detail` is `None`. An unchanged
    /// error is sent again periodically, because the coordinator forgets it when it reloads its state.
    pub async fn set(&mut self, gateway: &Gateway, queue: &QueueDefinition, detail: Option<String>) {
        let known = self.reported.as_ref().filter(|(known, _)| *known == detail);
        if known.is_some_and(|(_, at)| detail.is_none() || at.elapsed() < WORK_WAIT) {
            return;
        }
        if let Some(detail) = detail.as_ref().filter(|_| known.is_none()) {
            tracing::warn!(queue = %queue.name, part = self.cause.as_str(), "a queue is stalled: {detail}");
        }

        let call = QueueCall::Report { cause: self.cause, detail: detail.clone() };
        if gateway.call_own_queue(queue, call).await.is_ok() {
            self.reported = Some((detail, tokio::time::Instant::now()));
        }
    }
}

impl Gateway {
    /// Scans topics and writes dead letters for the queues that this node coordinates, until the node stops. Call this
    /// once per node, with the node's own gateway.
    pub fn run_queues(self) -> BoxFuture<'static, ()> {
        let node = self.clone();
        let background = self.clone().for_each_own_queue(CancellationToken::new(), move |queue, stop| {
            let node = node.clone();
            let work = async move { tokio::join!(node.scan_queue(&queue), node.write_dead_letters(&queue)) };
            Some(stop.run_until_cancelled_owned(work).map(drop).boxed())
        });

        let node = Arc::new(self);
        node.report_gaps_before_retention();
        let sweeps = async move {
            let mut ticks = interval(SWEEP_INTERVAL);
            loop {
                ticks.tick().await;
                node.broker.chunks().sweep();
            }
        };
        Box::pin(async {
            tokio::select! {
                () = background => {}
                () = sweeps => {}
            }
        })
    }

    /// Runs a task for each queue that this node coordinates. A task is cancelled when its queue is changed, deleted or
    /// moved to another coordinator. When `end` fires or the node stops, all tasks are cancelled, and this returns once
    /// they have finished.
    pub async fn for_each_own_queue(
        self,
        end: CancellationToken,
        task_of: impl Fn(Arc<QueueDefinition>, CancellationToken) -> Option<BoxFuture<'static, ()>>,
    ) {
        let tasks = TaskTracker::new();
        let mut running = BTreeMap::<(QueueId, u64), DropGuard>::new();
        let mut metadata = self.broker.fetch_context().metadata.clone();
        while !self.is_draining() && !end.is_cancelled() {
            let image = Arc::clone(&metadata.borrow_and_update().image);
            let mut before = std::mem::take(&mut running);
            for queue in image.queues.values().filter(|queue| self.coordinates(queue)) {
                let version = (queue.id, queue.revision);
                let guard = before.remove(&version).unwrap_or_else(|| {
                    let stop = CancellationToken::new();
                    task_of(Arc::clone(queue), stop.clone()).map(|task| spawn(tasks.track_future(task)));
                    stop.drop_guard()
                });
                running.insert(version, guard);
            }
            drop(before);

            tokio::select! {
                Ok(()) = metadata.changed() => {}
                () = self.until_draining() => {}
                () = end.cancelled() => {}
            }
        }

        drop(running);
        tasks.close();
        tasks.wait().await;
    }

    /// Returns a gateway with the permissions under which a queue pushes records and writes dead letters. Must be
    /// called on the node's own gateway.
    #[must_use]
    pub fn acting_for(&self, queue: &QueueDefinition) -> Self {
        let runs_as = queue.runs_as.as_ref().filter(|_| self.is_trusted());
        runs_as.map_or_else(|| self.clone(), |it| self.on_behalf_of(it.identity(), it.host))
    }

    /// Returns a gateway that counts a queue's background reads against the limits and quotas of the user that the
    /// queue runs as. The gateway keeps working after the queue's stored credential expires.
    pub(super) fn accounting_for(&self, queue: &QueueDefinition) -> Self {
        let Some(RunsAs { credential, groups, host, .. }) = queue.runs_as.clone() else { return self.clone() };
        self.on_behalf_of(Identity::new(Method::Token, credential.principal, groups, None), host)
    }

    /// Whether a queue's pushes and dead-lettering have stopped because its credential expired or was revoked.
    pub fn has_credential_ended(&self, queue: &QueueDefinition) -> bool {
        let runs_as = queue.runs_as.as_ref().filter(|_| queue.settings.has_destination());
        runs_as.is_some_and(|it| self.on_behalf_of(it.identity(), it.host).check_credential().is_err())
    }

    /// Reports the status of a queue's webhook deliveries to its coordinator.
    pub fn report_pushes(&self, queue: &QueueDefinition, status: PushStatus) {
        if let Ok(at) = self.coordinator_of_queue(queue) {
            let call = Call::Queue { id: queue.id, call: Box::new(QueueCall::ReportPush(status)) };
            self.broker.queues().notify(&at, call, Recipient::PresentLeader);
        }
    }

    /// Tells a queue's coordinator since when the push endpoint has accepted no record, or with `None` that it works.
    /// Returns the time that the coordinator has stored, which is earlier if the failures began before a restart.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`], and write errors.
    pub async fn report_failing_pushes(
        &self,
        queue: &QueueDefinition,
        since: Option<Timestamp>,
    ) -> Result<Option<Timestamp>, Error> {
        match self.call_own_queue(queue, QueueCall::PushesFailing { revision: queue.revision, since }).await? {
            Reply::PushesFailing(since) => Ok(since),
            _ => Err(unexpected()),
        }
    }

    /// Sends a request to a queue's coordinator, which must run on this node. Pauses briefly before returning an error.
    pub(super) async fn call_own_queue(&self, queue: &QueueDefinition, call: QueueCall) -> Result<Reply, Error> {
        let call = Call::Queue { id: queue.id, call: Box::new(call) };
        let asked = async { self.broker.queues().call_local(&self.coordinator_of_queue(queue)?, call).await }.await;
        if asked.is_err() {
            sleep(ERROR_PAUSE / 5).await;
        }
        asked
    }
}
