//! The worker that sends the records of one queue to its endpoint.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tidegate_cluster::{Error, Gateway, Job, Limit, LimitKind, ReceiveRequest, Received, RecordAck, StallReport};
use tidegate_cluster::{PushAttempt, PushStatus, StallCause};
use tidegate_model::queues::{Push, QueueDefinition};
use tidegate_model::security::Direction;
use tidegate_model::security::quota::QuotaWait;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::connections::{Connection, Connections};
use super::endpoint::{AddressGuard, Endpoint};
use super::flow::{FlowControl, ResponseKind};
use super::message::Message;
use crate::records::write_json::{ValueFormat, ValueShape};
use crate::state::ApiState;

/// A record stays leased (hidden from other workers) for the push request's timeout plus this margin.
const LEASE_MARGIN_MS: u32 = 5_000;
const RECEIVE_WAIT: Duration = Duration::from_secs(20);
const ATTEMPTS_KEPT: usize = 100;
/// How often a queue's webhook sender reports its status and checks for config changes. It also pauses this long after
/// an error.
const TICK: Duration = Duration::from_millis(500);
/// The maximum total size of the candidate records for a trial request while the circuit breaker is open.
const PROBE_CHOICE_BYTES: usize = 16 << 20;
/// If a queue waits longer than this for quota or for a connection, its push status shows the wait.
const LONG_WAIT: Duration = Duration::from_secs(10);
/// How long a stopping pusher waits for its pending fetch of records from the queue.
const LAST_RECEIVE_WAIT: Duration = Duration::from_millis(200);

pub(super) struct Pusher {
    state: ApiState,
    node: Gateway,
    /// The handle for operations that run with the permissions and quota of the queue's user.
    runner: Gateway,
    queue: Arc<QueueDefinition>,
    push: Push,
    /// The endpoint to push to; `None` while its URL is not allowed.
    endpoint: Option<Endpoint>,
    flow: FlowControl,
    connections: Connections,
    connection_wait: Option<ConnectionWait>,
    quota: QuotaWait,
    /// This queue's share of the memory limit for push requests.
    memory: Limit,
    requests: JoinSet<Sent>,
    settling: FuturesUnordered<BoxFuture<'static, ()>>,
    attempts: VecDeque<PushAttempt>,
    /// The error that currently prevents pushing, and the time at which to try again.
    error: Option<(String, Instant)>,
    is_gone: bool,
    stall: StallReport,
}

/// The state of a queue that is waiting to open a webhook connection, because the connection limit is reached.
struct ConnectionWait {
    connection: BoxFuture<'static, Result<Connection, Error>>,
    since: Instant,
}

/// The outcome of a finished push request.
struct Sent {
    jobs: Vec<Job>,
    answer: ResponseKind,
    attempt: PushAttempt,
    connection: Connection,
}

impl Pusher {
    pub(super) fn new(state: ApiState, node: Gateway, queue: Arc<QueueDefinition>, push: Push) -> Self {
        let runner = node.acting_for(&queue);
        Self {
            state,
            connections: Connections::new(runner.limit(LimitKind::PushConnections)),
            memory: runner.limit(LimitKind::Pushes).sub_limit(),
            runner,
            node,
            queue,
            endpoint: None,
            connection_wait: None,
            quota: QuotaWait::default(),
            flow: FlowControl::new(push.concurrency, Instant::now()),
            push,
            requests: JoinSet::new(),
            settling: FuturesUnordered::new(),
            attempts: VecDeque::new(),
            error: None,
            is_gone: false,
            stall: StallReport::new(StallCause::Push),
        }
    }

    /// Pushes until `stop`, and then finishes the requests in flight.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut receiving = None;
        loop {
            let now = Instant::now();
            let may_receive = self.endpoint.is_some() && self.error.as_ref().is_none_or(|(_, end)| *end <= now);
            if receiving.is_none() && self.connection_wait.is_none() && may_receive && self.is_within_quota(now) {
                // A queue without a connection waits for one only when it has a record.
                let available = self.connections.available().max(self.requests.is_empty().into());
                receiving = self.receive(self.flow.room(now).min(available));
            }
            tokio::select! {
                () = stop.cancelled() => break,
                Some(received) = OptionFuture::from(receiving.as_mut()) => {
                    receiving = None;
                    self.begin(received);
                }
                Some(granted) = OptionFuture::from(self.connection_wait.as_mut().map(|wait| &mut wait.connection)) => {
                    self.connection_wait = None;
                    granted.into_iter().for_each(|connection| self.connections.put_back(connection, Instant::now()));
                }
                Some(Ok(sent)) = self.requests.join_next() => self.end(sent),
                Some(()) = self.settling.next() => {}
                () = sleep_until(self.flow.not_before), if self.flow.not_before > now => {}
                _ = ticks.tick() => self.tick().await,
            }
        }

        // Let the pending receive finish. If it were dropped, its records would be stuck until their lease expires.
        self.endpoint = None;
        self.connection_wait = None;
        if let Ok(Some(received)) = timeout(LAST_RECEIVE_WAIT, OptionFuture::from(receiving)).await {
            self.begin(received);
        }
        loop {
            tokio::select! {
                Some(sent) = self.requests.join_next() => sent.into_iter().for_each(|sent| self.end(sent)),
                Some(()) = self.settling.next() => {}
                else => return,
            }
        }
    }

    /// Whether the user's outgoing byte quota allows a push. The check is repeated periodically, because the quota may
    /// be raised.
    fn is_within_quota(&mut self, now: Instant) -> bool {
        self.quota.allows(self.runner.charge(Direction::Out, 0), now)
    }

    /// Fetches records from the queue for the next webhook requests. `room` is the number of requests that may start
    /// now; returns `None` if it is 0. If a request can carry several records, only the records for one request are
    /// fetched at a time. Otherwise, up to `room` records are fetched. While the circuit breaker is open, the
    /// candidates for its trial request are fetched instead.
    fn receive(&self, room: u32) -> Option<BoxFuture<'static, Result<Received, Error>>> {
        let is_batched = self.push.max_records > 1;
        let mut request = ReceiveRequest {
            max_records: if is_batched { self.push.max_records } else { room } as usize,
            lease_ms: Some(self.push.timeout_ms + LEASE_MARGIN_MS),
            max_wait: RECEIVE_WAIT,
            isolates_failures: is_batched,
            memory: Some(self.memory.clone()),
            ..ReceiveRequest::new("push")
        };
        if let Some(max_records) = self.flow.probe_choice() {
            request =
                ReceiveRequest { max_records, max_bytes: PROBE_CHOICE_BYTES, isolates_failures: false, ..request };
        }

        let runner = self.runner.clone();
        let name = self.queue.name.clone();
        (room > 0).then(|| async move { runner.receive(&name, &request, Vec::new()).await }.boxed())
    }

    /// Sends as many of the received records as flow control currently allows.
    fn begin(&mut self, received: Result<Received, Error>) {
        let Received { queue, mut jobs, memory, .. } = match received {
            Ok(received) => received,
            Err(error) => return self.fail(format!("the records cannot be received: {error}")),
        };
        self.error.take_if(|_| self.endpoint.is_some());
        if self.flow.is_breaker_open() && !jobs.is_empty() {
            jobs.sort_by_key(|job| self.flow.waits_since(&job.record.id));
            self.node.give_back(&queue, jobs.drain(1..).map(|job| job.delivery.receipt));
        }

        // The records may have been received under a newer queue definition with a different endpoint.
        let is_current = (queue.id, &queue.settings.push) == (self.queue.id, &self.queue.settings.push);
        let format = ValueFormat { shape: ValueShape::Auto, json_depth: self.state.limits().json_depth };
        let memory = Arc::new(memory);
        while let Some(endpoint) = self.endpoint.clone().filter(|_| is_current && !jobs.is_empty())
            && self.flow.room(Instant::now()) > 0
        {
            let Some(mut connection) = self.connections.take() else {
                let wait = || ConnectionWait { connection: self.connections.wait_for_permit(), since: Instant::now() };
                self.connection_wait = self.requests.is_empty().then(wait);
                break;
            };

            let count = jobs.len().min(self.push.max_records as usize);
            let Ok(message) = Message::of(&self.queue, &jobs[..count], self.node.now(), format, &self.memory) else {
                self.fail("the node has no memory for the next push request".to_owned());
                break;
            };

            self.runner.charge(Direction::Out, message.body.len() as u64);
            let jobs = Vec::from_iter(jobs.drain(..count));
            let node = self.node.clone();
            let queue = Arc::clone(&self.queue);
            let memory = Arc::clone(&memory);
            self.flow.begin();
            self.requests.spawn(async move {
                let (answer, attempt) =
                    endpoint.send(&mut connection.client, &node, message, &queue.signing_keys).await;
                drop(memory);
                Sent { jobs, answer, attempt, connection }
            });
        }
        self.node.give_back(&queue, jobs.iter().map(|job| job.delivery.receipt));
    }

    fn fail(&mut self, detail: String) {
        self.error = Some((detail, Instant::now() + TICK));
    }

    fn end(&mut self, Sent { jobs, answer, attempt, connection }: Sent) {
        self.connections.put_back(connection, Instant::now());
        metrics::counter!("tidegate_queue_pushes_total", "outcome" => answer.outcome()).increment(1);
        let ids = Vec::from_iter(jobs.iter().map(|job| job.record.id.as_str()));
        let ack_types = self.flow.end(&ids, answer, Instant::now());
        self.is_gone |= answer == ResponseKind::Gone;

        let error = (answer != ResponseKind::Delivered).then(|| describe(&attempt));
        let acks = Vec::from_iter(jobs.iter().zip(ack_types).map(|(job, ack_type)| RecordAck {
            receipt: job.delivery.receipt,
            ack_type,
            error: error.clone(),
        }));
        self.attempts.push_front(attempt);
        self.attempts.truncate(ATTEMPTS_KEPT);

        // If the acknowledgement is lost, the record is sent again with the same id.
        let node = self.node.clone();
        let queue = Arc::clone(&self.queue);
        self.settling.push(async move { _ = node.settle_held(&queue, acks).await }.boxed());
    }

    /// Applies changes to the cluster's configs, and reports the push status to the coordinator.
    async fn tick(&mut self) {
        self.connections.expire(Instant::now());

        let guard = AddressGuard::new(&self.state, &self.runner, &self.push.url);
        if self.endpoint.as_ref().is_none_or(|endpoint| guard.as_ref() != Ok(&*endpoint.guard)) {
            let endpoint = async { Endpoint::new(guard?, &self.push).await }.await;
            self.error = None;
            self.endpoint = endpoint.map_err(|detail| self.fail(format!("the URL is refused: {detail}"))).ok();
        }

        let is_breaker_open = self.flow.is_breaker_open();
        let last = self.attempts.front().filter(|_| is_breaker_open);
        let down = last.map(|attempt| format!("the endpoint is down, and gets only probes: {}", describe(attempt)));
        let gone = self.is_gone.then(|| "the endpoint returned 410, so the queue is paused".to_owned());
        let is_paused = self.flow.has_long_pause(Instant::now());
        let paused = is_paused.then(|| "the endpoint has asked for a long pause with Retry-After".to_owned());
        let is_throttled = self.runner.charge(Direction::Out, 0) > LONG_WAIT;
        let throttled = is_throttled.then(|| "the queue's user has used up the quota bytes_out_per_second".to_owned());
        let is_waiting = self.connection_wait.as_ref().is_some_and(|wait| wait.since.elapsed() > LONG_WAIT);
        let waiting = is_waiting.then(|| "other queues use all connections of the node or of the owner".to_owned());
        let stall = gone.or(self.error.clone().map(|(detail, _)| detail)).or(paused).or(down).or(throttled);
        self.stall.set(&self.node, &self.queue, stall.or(waiting)).await;

        let status = PushStatus { is_breaker_open, window: self.flow.window, attempts: self.attempts.clone().into() };
        self.node.report_pushes(&self.queue, status);
        if self.is_gone {
            // After an error, the next tick tries again.
            let _ = self.node.pause_pushes(&self.queue).await;
        }
    }
}

fn describe(attempt: &PushAttempt) -> String {
    let status = || attempt.status.map(|status| format!("the endpoint returned {status}"));
    attempt.error.clone().or_else(status).unwrap_or_default()
}
