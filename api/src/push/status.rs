//! Tells a queue's coordinator how its pushes are going, and disables an endpoint that is gone or keeps failing.

use std::collections::VecDeque;
use std::time::Duration;

use tidegate_cluster::{Gateway, PushAttempt, PushStatus, StallCause, StallReport};
use tidegate_model::queues::{Push, QueueDefinition};
use tidegate_types::Timestamp;
use tokio::time::{Instant, timeout};

use super::flow::{FlowControl, ResponseKind};

const ATTEMPTS_KEPT: usize = 100;
/// The queue reports a stall when all requests have failed for this long.
const STALL_DELAY: Duration = Duration::from_secs(60);
/// An unchanged status is reported again after this time, because the coordinator forgets it when it reloads.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// How long the pusher waits for the controller or the coordinator. It handles no responses meanwhile.
const CALL_WAIT: Duration = Duration::from_secs(2);

pub(super) struct StatusReport {
    /// The most recent requests, newest first.
    attempts: VecDeque<PushAttempt>,
    next_report: Instant,
    is_gone: bool,
    stall: StallReport,
    /// The start of the failures that was last reported, if any report was made.
    reported: Option<ReportedFailures>,
    /// What the coordinator had stored when this node began to push, once that is known.
    inherited: Option<Option<Timestamp>>,
}

#[derive(Clone, Copy)]
struct ReportedFailures {
    since: Option<Timestamp>,
    /// The coordinator's response, which includes failures from before this node began to push.
    stored: Option<Timestamp>,
}

impl StatusReport {
    pub(super) fn new() -> Self {
        Self {
            attempts: VecDeque::new(),
            next_report: Instant::now(),
            is_gone: false,
            stall: StallReport::new(StallCause::Push),
            reported: None,
            inherited: None,
        }
    }

    pub(super) fn add(&mut self, attempt: PushAttempt, response: ResponseKind) {
        self.is_gone |= response == ResponseKind::Gone;
        self.attempts.push_front(attempt);
        self.attempts.truncate(ATTEMPTS_KEPT);
        self.next_report = Instant::now();
    }

    /// Sends whatever has changed. `obstacle` is a problem on this node that keeps the queue from pushing.
    pub(super) async fn send(
        &mut self,
        node: &Gateway,
        (queue, push): (&QueueDefinition, &Push),
        flow: &FlowControl,
        obstacle: Option<String>,
    ) {
        let now = Instant::now();
        if self.next_report <= now {
            self.next_report = now + REPEAT_INTERVAL;
            let attempts = self.attempts.clone().into();
            node.report_pushes(
                queue,
                PushStatus { is_breaker_open: flow.is_breaker_open(), window: flow.window, attempts },
            );
        }

        let disable_after = push.disable_after_ms.map(|millis| Duration::from_millis(millis.into()));
        let failing_since = self.report_failures(node, queue, flow, disable_after).await;
        let since = |time: Timestamp| jiff::Timestamp::from_second(time.millis() / 1_000).unwrap_or_default();
        let failing = failing_since.map(|time| format!("the endpoint has accepted no record since {}", since(time)));
        let paused = flow.has_long_pause(now).then(|| {
            "the endpoint has asked for a long pause with Retry-After; to end it, pause and resume the queue".to_owned()
        });
        self.stall.set(node, queue, obstacle.or(failing.clone()).or(paused)).await;

        let deadline = failing_since.zip(disable_after).map(|(since, time)| since.after(time));
        // The endpoint may have recovered while the cluster was down.
        let is_overdue =
            flow.failures.is_some() && deadline.is_some_and(|deadline| deadline <= node.clock().bounds().earliest);
        let gone = self.is_gone.then(|| "the endpoint returned 410".to_owned());
        if let Some(reason) = gone.or(failing.filter(|_| is_overdue)) {
            tracing::warn!(queue = %queue.name, "pausing a queue, because {reason}");
            // After an error, the next report tries again.
            let _ = timeout(CALL_WAIT, node.disable_pushes(queue, reason)).await;
        }
    }

    /// Keeps the coordinator's record of the failures up to date. Returns since when the endpoint has been failing, if
    /// that is long enough to report.
    async fn report_failures(
        &mut self,
        node: &Gateway,
        queue: &QueueDefinition,
        flow: &FlowControl,
        disable_after: Option<Duration>,
    ) -> Option<Timestamp> {
        let delay = disable_after.map_or(STALL_DELAY, |time| time.min(STALL_DELAY));
        let since = flow.failing_since(delay, Instant::now());
        if since.is_none() && !flow.has_recovered(Instant::now()) {
            return self.earlier_failures(node, queue).await;
        }

        // A later series of failures must not continue a stored one whose end could not be reported.
        let has_ended =
            self.reported.map_or(flow.has_recovered(Instant::now()), |it| it.since.is_some() && it.since != since);
        let since = since.filter(|_| !has_ended);
        if self.reported.is_none_or(|reported| reported.since != since) {
            let stored = node.report_failing_pushes(queue, since).await.ok()?;
            self.reported = Some(ReportedFailures { since, stored });
        }
        self.reported?.stored
    }

    /// Since when the endpoint was failing before this node began to push. Without it, a restart would end the stall.
    async fn earlier_failures(&mut self, node: &Gateway, queue: &QueueDefinition) -> Option<Timestamp> {
        if self.inherited.is_none() {
            let description = timeout(CALL_WAIT, node.describe_queue(&queue.name)).await.ok()?.ok()?;
            self.inherited = Some(description.pushes_failing_since);
        }
        self.inherited?
    }
}
