//! The worker that sends the records of one queue to its endpoint.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tidegate_cluster::{Error, Gateway, Job, Limit, LimitKind, PushAttempt, ReceiveRequest, Received, RecordAck};
use tidegate_model::queues::{Attempt, Delivery, Push, QueueDefinition, QueueRules};
use tidegate_model::security::Direction;
use tidegate_model::security::quota::QuotaWait;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::attempts::AttemptLog;
use super::connections::{Connection, Connections};
use super::endpoint::{AddressGuard, Endpoint};
use super::flow::{FlowControl, Request, ResponseKind};
use super::message::Message;
use super::status::StatusReport;
use crate::records::write_json::{ValueFormat, ValueShape};
use crate::state::ApiState;

/// A record stays leased (hidden from other workers) for the push request's timeout plus this margin.
const LEASE_MARGIN_MS: u32 = 5_000;
const RECEIVE_WAIT: Duration = Duration::from_secs(20);
/// How often a queue's webhook sender reports its status and checks for config changes. It also pauses this long after
/// an error.
const TICK: Duration = Duration::from_millis(500);
/// If a queue waits longer than this for quota or for a connection, its push status shows the wait.
const LONG_WAIT: Duration = Duration::from_secs(10);
/// How long a stopping pusher waits for its pending fetch of records from the queue.
const LAST_RECEIVE_WAIT: Duration = Duration::from_millis(200);

type Receiving = BoxFuture<'static, Result<Received, Error>>;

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
    attempt_log: Option<AttemptLog>,
    /// The error that currently prevents pushing, and the time at which to try again.
    error: Option<(String, Instant)>,
    status: StatusReport,
}

/// The state of a queue that is waiting to open a webhook connection, because the connection limit is reached.
struct ConnectionWait {
    connection: BoxFuture<'static, Result<Connection, Error>>,
    since: Instant,
}

/// The outcome of a finished push request.
struct Sent {
    jobs: Vec<Job>,
    request: Request,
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
            attempt_log: AttemptLog::start(&runner, &push),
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
            error: None,
            status: StatusReport::new(),
        }
    }

    /// Pushes until `stop`, and then finishes the requests in flight.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // First attempts and retries are received separately, so that neither has to wait for the other.
        let mut first_attempts = None;
        let mut retries = None;
        loop {
            let now = Instant::now();
            let may_receive = self.endpoint.is_some() && self.error.as_ref().is_none_or(|(_, end)| *end <= now);
            if self.connection_wait.is_none() && may_receive && self.is_within_quota(now) {
                first_attempts = first_attempts.or_else(|| self.receive(Attempt::First, now));
                retries = retries.or_else(|| self.receive(Attempt::Retry, now));
            }
            tokio::select! {
                () = stop.cancelled() => break,
                Some(received) = OptionFuture::from(first_attempts.as_mut()) => {
                    first_attempts = None;
                    self.begin(Attempt::First, received);
                }
                Some(received) = OptionFuture::from(retries.as_mut()) => {
                    retries = None;
                    self.begin(Attempt::Retry, received);
                }
                Some(granted) = OptionFuture::from(self.connection_wait.as_mut().map(|wait| &mut wait.connection)) => {
                    self.connection_wait = None;
                    granted.into_iter().for_each(|connection| self.connections.put_back(connection, Instant::now()));
                }
                Some(Ok(sent)) = self.requests.join_next() => self.end(sent),
                Some(()) = self.settling.next() => {}
                Some(()) = OptionFuture::from(self.flow.next_change(now).map(sleep_until)) => {}
                _ = ticks.tick() => self.tick().await,
            }
        }
        self.finish([first_attempts, retries].into_iter().flatten().collect()).await;
    }

    async fn finish(mut self, receiving: Vec<Receiving>) {
        // Let the pending receives finish. If they were dropped, their records would be stuck until the lease expires.
        let pending = Vec::from_iter(receiving.into_iter().map(|pending| timeout(LAST_RECEIVE_WAIT, pending)));
        for Received { queue, jobs, .. } in join_all(pending).await.into_iter().flatten().flatten() {
            self.node.give_back(&queue, jobs.iter().map(|job| job.delivery.receipt));
        }

        self.connection_wait = None;
        loop {
            tokio::select! {
                Some(sent) = self.requests.join_next() => sent.into_iter().for_each(|sent| self.end(sent)),
                Some(()) = self.settling.next() => {}
                else => break,
            }
        }
        OptionFuture::from(self.attempt_log.map(AttemptLog::close)).await;
    }

    /// How many more requests of this kind may start now.
    fn room(&self, attempt: Attempt, now: Instant) -> u32 {
        let in_log = self.attempt_log.as_ref().map_or(u32::MAX, |log| log.room().saturating_sub(self.flow.requests));
        self.flow.room(attempt, now).min(in_log)
    }

    /// Whether the user's outgoing byte quota allows a push. The check is repeated periodically, because the quota may
    /// be raised.
    fn is_within_quota(&mut self, now: Instant) -> bool {
        self.quota.allows(self.runner.charge(Direction::Out, 0), now)
    }

    /// Fetches records from the queue for the requests that may start now; `None` if there are none. If a request can
    /// carry several records, only the records for one request are fetched at a time.
    fn receive(&self, attempt: Attempt, now: Instant) -> Option<Receiving> {
        // A queue without a connection waits for one only when it has a record.
        let room = self.room(attempt, now).min(self.connections.available().max(self.requests.is_empty().into()));
        if room == 0 {
            return None;
        }

        let per_request = self.records_per_request(attempt);
        let request = ReceiveRequest {
            max_records: if per_request > 1 { per_request } else { room as usize },
            lease_ms: Some(self.push.timeout_ms + LEASE_MARGIN_MS),
            max_wait: RECEIVE_WAIT,
            only: Some(attempt),
            memory: Some(self.memory.clone()),
            ..ReceiveRequest::new("push")
        };
        let runner = self.runner.clone();
        let name = self.queue.name.clone();
        Some(async move { runner.receive(&name, &request, Vec::new()).await }.boxed())
    }

    /// Retries are sent individually, because a request succeeds or fails as a whole.
    fn records_per_request(&self, attempt: Attempt) -> usize {
        if attempt == Attempt::First { self.push.max_records as usize } else { 1 }
    }

    /// Sends as many of the received records as flow control currently allows.
    fn begin(&mut self, attempt: Attempt, received: Result<Received, Error>) {
        let Received { queue, mut jobs, memory, .. } = match received {
            Ok(received) => received,
            Err(error) => return self.fail(format!("the records cannot be received: {error}")),
        };
        self.error.take_if(|_| self.endpoint.is_some());

        // The records may have been received under a newer queue definition with a different endpoint.
        let is_current = (queue.id, &queue.settings.push) == (self.queue.id, &self.queue.settings.push);
        let format = ValueFormat { shape: ValueShape::Auto, json_depth: self.state.limits().json_depth };
        let memory = Arc::new(memory);
        while let Some(endpoint) = self.endpoint.clone().filter(|_| is_current && !jobs.is_empty())
            && self.room(attempt, Instant::now()) > 0
        {
            let Some(mut connection) = self.connections.take() else {
                let wait = || ConnectionWait { connection: self.connections.wait_for_permit(), since: Instant::now() };
                self.connection_wait = self.connection_wait.take().or_else(|| self.requests.is_empty().then(wait));
                break;
            };

            let count = jobs.len().min(self.records_per_request(attempt));
            let Ok(message) = Message::of(&self.queue, &jobs[..count], self.node.now(), format, &self.memory) else {
                self.fail("the node has no memory for the next push request".to_owned());
                break;
            };

            self.runner.charge(Direction::Out, message.body.len() as u64);
            let jobs = Vec::from_iter(jobs.drain(..count));
            let node = self.node.clone();
            let queue = Arc::clone(&self.queue);
            let memory = Arc::clone(&memory);
            let Delivery { number, tried_at, postponements, .. } = jobs[0].delivery;
            let backoff = longest_backoff(&self.queue.settings.rules, number);
            let request = Request { started: node.now(), records: count, tried_at, postponements, backoff };
            self.flow.begin(&request, Instant::now());
            self.requests.spawn(async move {
                let (answer, attempt) =
                    endpoint.send(&mut connection.client, &node, message, &queue.signing_keys).await;
                drop(memory);
                Sent { jobs, request, answer, attempt, connection }
            });
        }
        self.node.give_back(&queue, jobs.iter().map(|job| job.delivery.receipt));
    }

    fn fail(&mut self, detail: String) {
        self.error = Some((detail, Instant::now() + TICK));
    }

    fn end(&mut self, Sent { jobs, request, answer, attempt, connection }: Sent) {
        self.connections.put_back(connection, Instant::now());
        metrics::counter!("tidegate_queue_pushes_total", "outcome" => answer.outcome()).increment(1);
        let ack_type = self.flow.end(&request, answer, Instant::now());

        let error = (answer != ResponseKind::Delivered).then(|| describe(&attempt));
        let acks = Vec::from_iter(jobs.iter().map(|job| RecordAck {
            receipt: job.delivery.receipt,
            ack_type,
            error: error.clone(),
        }));
        self.attempt_log.iter().for_each(|log| log.add(&self.queue, &attempt, answer.outcome(), &jobs));
        self.status.add(attempt, answer);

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

        let is_throttled = self.runner.charge(Direction::Out, 0) > LONG_WAIT;
        let throttled = is_throttled.then(|| "the queue's user has used up the quota bytes_out_per_second".to_owned());
        let is_waiting = self.connection_wait.as_ref().is_some_and(|wait| wait.since.elapsed() > LONG_WAIT);
        let waiting = is_waiting.then(|| "other queues use all connections of the node or of the owner".to_owned());
        let unwritten = self.attempt_log.as_ref().and_then(AttemptLog::error);
        let obstacle = self.error.clone().map(|(detail, _)| detail).or(unwritten).or(throttled).or(waiting);

        self.flow.expire(Instant::now());
        self.status.send(&self.node, (&self.queue, &self.push), &self.flow, obstacle).await;
    }
}

/// How long a record can wait after this many `failures`, including the jitter; zero if it is dead-lettered instead.
fn longest_backoff(rules: &QueueRules, failures: u32) -> Duration {
    let is_last = rules.max_deliveries.is_some_and(|most| failures >= most);
    Duration::from_millis(if is_last { 0 } else { rules.backoff.delay_ms(failures, 0) * 6 / 5 })
}

fn describe(attempt: &PushAttempt) -> String {
    let status = || attempt.status.map(|status| format!("the endpoint returned {status}"));
    attempt.error.clone().or_else(status).unwrap_or_default()
}
