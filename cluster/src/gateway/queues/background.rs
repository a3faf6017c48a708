//! The tasks that the node of a queue's coordinator runs for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tidegate_machines::queues::calls::{Call, QueueCall, Reply};
use tidegate_model::error::Error;
use tidegate_model::metadata::queue::{QueueDefinition, QueueId, QueueSettings, RunsAs};
use tidegate_model::security::{Identity, Method};
use tidegate_model::tasks::spawn;
use tokio::time::{interval, sleep};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::settings::QueueChange;
use crate::coordinator::Recipient;
use crate::gateway::Gateway;
use crate::{PushStatus, StallCause};

/// How long a task waits in one call for work.
pub(super) const WORK_WAIT: Duration = Duration::from_secs(10);
/// The pause after an error.
pub(super) const ERROR_PAUSE: Duration = Duration::from_millis(500);
/// An unused chunk stays in memory for one or two of these.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Tells the coordinator of a queue when the error of a task changes.
#[derive(Debug)]
pub struct StallReport {
    cause: StallCause,
    /// What was reported, and when; `None` before the first report.
    reported: Option<(Option<String>, tokio::time::Instant)>,
}

impl StallReport {
    /// The report of the task that has this part of the work.
    pub const fn new(cause: StallCause) -> Self {
        Self { cause, reported: None }
    }

    /// Reports an error, or that there is none. An error is repeated, because a coordinator forgets it when it reloads.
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
    /// Reads the topics and writes the dead letters of the queues that this node coordinates, until it stops. One task
    /// of a node calls this, as the node itself.
    pub fn run_queues(self) -> BoxFuture<'static, ()> {
        let node = self.clone();
        let background = self.clone().for_each_own_queue(CancellationToken::new(), move |queue, stop| {
            let node = node.clone();
            let work = async move { tokio::join!(node.scan_queue(&queue), node.write_dead_letters(&queue)) };
            Some(stop.run_until_cancelled_owned(work).map(drop).boxed())
        });
        let sweeps = async move {
            let mut ticks = interval(SWEEP_INTERVAL);
            loop {
                ticks.tick().await;
                self.broker.chunks().sweep();
            }
        };
        Box::pin(async {
            tokio::select! {
                () = background => {}
                () = sweeps => {}
            }
        })
    }

    /// Runs a task for each queue that this node coordinates. Its token is cancelled when the queue changes, moves or
    /// is deleted, at `end`, and when the node stops. In the last two cases, this returns when all tasks have ended.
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

    /// The gateway with the rights that the dead letters and pushes of a queue need. The caller must be the node.
    #[must_use]
    pub fn acting_for(&self, queue: &QueueDefinition) -> Self {
        let runs_as = queue.runs_as.as_ref().filter(|_| self.is_trusted());
        runs_as.map_or_else(|| self.clone(), |it| self.on_behalf_of(it.identity(), it.host))
    }

    /// The gateway in whose limits and quotas the scans of a queue count. It outlasts the queue's credential, because
    /// workers have their own.
    pub(super) fn accounting_for(&self, queue: &QueueDefinition) -> Self {
        let Some(RunsAs { credential, groups, host, .. }) = queue.runs_as.clone() else { return self.clone() };
        self.on_behalf_of(Identity::new(Method::Token, credential.principal, groups, None), host)
    }

    /// Whether the pushes and dead letters of a queue have stopped, because their credential has ended.
    pub fn has_credential_ended(&self, queue: &QueueDefinition) -> bool {
        let runs_as = queue.runs_as.as_ref().filter(|_| queue.settings.has_destination());
        runs_as.is_some_and(|it| self.on_behalf_of(it.identity(), it.host).check_credential().is_err())
    }

    /// Tells the coordinator how the pushes of a queue fare.
    pub fn report_pushes(&self, queue: &QueueDefinition, status: PushStatus) {
        if let Ok(at) = self.coordinator_of_queue(queue) {
            let call = Call::Queue { id: queue.id, call: Box::new(QueueCall::ReportPush(status)) };
            self.broker.queues().notify(&at, call, Recipient::PresentLeader);
        }
    }

    /// Pauses a queue whose endpoint says that it is gone, unless the queue has got another one. The caller must be the
    /// node.
    ///
    /// # Errors
    /// As [`Gateway::alter_queue`].
    pub async fn pause_pushes(&self, queue: &QueueDefinition) -> Result<(), Error> {
        self.authorize_administrator()?;
        let pause = |now: &QueueSettings| QueueChange {
            is_paused: (now.push == queue.settings.push).then_some(true),
            ..QueueChange::default()
        };
        self.change_queue(&queue.name, pause).await.map(drop)
    }

    /// Calls the coordinator of a queue, if that is on this node. After an error, it pauses.
    pub(super) async fn call_own_queue(&self, queue: &QueueDefinition, call: QueueCall) -> Result<Reply, Error> {
        let call = Call::Queue { id: queue.id, call: Box::new(call) };
        let asked = async { self.broker.queues().call_local(&self.coordinator_of_queue(queue)?, call).await }.await;
        if asked.is_err() {
            sleep(ERROR_PAUSE / 5).await;
        }
        asked
    }
}
