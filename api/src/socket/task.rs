//! The event loop of one WebSocket. Each round reads the client's frames, collects the subscriptions' frames, and then
//! writes once.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::Version;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use serde::Serialize;
use tidegate_cluster::{Gateway, Permit};
use tidegate_listener::client::Client;
use tidegate_model::security::RequestKind;
use tidegate_types::ErrorCode;
use tokio::time::{Instant, Sleep, sleep};

use super::access::SocketAccess;
use super::frame_queue::{FrameQueue, FrameResult, MemberMove};
use super::produce::{self, Produced, Producing};
use super::protocol::{Flow, IN_FLIGHT_MAX, ProtocolState, Refusal, SUBSCRIPTIONS_MAX, SocketSubscription};
use super::requests::{AckFrame, HelloFrame, Request, SeekFrame, invalid_frame};
use super::subscribe::SocketSettings;
use super::transact::{Change, FrameOutput};
use super::wire::{Received, SocketEnd, Wire};
use super::work::{WorkFuture, WorkResult, Worker};
use crate::error::ApiError;
use crate::live::cache::{LiveCache, admit_message};
use crate::live::feed::{Effect, Feed};
use crate::live::frames;
use crate::live::reader::Round;
use crate::live::schemas::{
    AckedFrame, CreditNeededFrame, ErrorFrame, LiveLimits, OkFrame, PingFrame, PongFrame, ReadyFrame, ReconnectFrame,
    TokenExpiringFrame,
};
use crate::state::ApiState;

const HELLO_TIME: Duration = Duration::from_secs(5);
const PING_MS: u64 = 20_000;
/// The maximum number of client messages that the event loop handles before it writes its output.
const ROUND_MESSAGES: usize = 64;

struct Task {
    wire: Wire,
    settings: SocketSettings,
    /// The node's own `Gateway`, used only for the clock and for shutdown. Requests use the caller's `Gateway`, which
    /// is in `settings`.
    gateway: Gateway,
    access: SocketAccess,
    /// The id of the request that opened the socket.
    id: String,
    protocol: ProtocolState<Box<Feed>>,
    producing: FuturesUnordered<Producing>,
    working: FuturesUnordered<WorkFuture>,
    /// Pending acknowledgements of queue records. Quotas never delay them, because the worker's leases on the records
    /// could expire.
    settling: FuturesUnordered<WorkFuture>,
    frame_queue: FrameQueue,
    /// The timer for the client's initial `hello` frame. After that frame, the timer is reused for the next ping.
    timer: Pin<Box<Sleep>>,
    /// Reserves memory for the messages that are being written.
    sending: Option<Permit>,
}

/// Serves a socket until it closes.
pub(crate) async fn serve(
    mut wire: Wire,
    state: ApiState,
    cache: Arc<LiveCache>,
    client: Arc<Client>,
    id: String,
    is_binary: bool,
) {
    // The handshake was accepted, so the node has started.
    let Some(gateway) = state.started().cloned() else { return };
    wire.set_caller(state.gateway_of_admitted().ok());
    let settings = SocketSettings::new(state, cache, is_binary);
    let timer = Box::pin(sleep(HELLO_TIME));
    let access = SocketAccess::new(client);
    let protocol = ProtocolState::new();
    let producing = FuturesUnordered::new();
    let working = FuturesUnordered::new();
    let settling = FuturesUnordered::new();
    let frame_queue = FrameQueue::default();
    let mut task = Task {
        wire,
        settings,
        gateway,
        access,
        id,
        protocol,
        producing,
        working,
        settling,
        frame_queue,
        timer,
        sending: None,
    };
    let Err(end) = task.run().await;
    tracing::debug!(request_id = task.id, ?end, "the socket ends");
    // Rare steps are boxed, so that an idle socket does not hold their memory.
    Box::pin(task.finish(end)).await;
}

impl Task {
    async fn run(&mut self) -> Result<Infallible, SocketEnd> {
        let gateway = self.gateway.clone();
        let mut draining = pin!(gateway.until_draining());
        let mut lease_expired = pin!(gateway.until_lease_expires());
        loop {
            let mut messages = 0;
            while let Some(received) = poll_fn(|context| match draining.as_mut().poll(context) {
                Poll::Ready(()) => Poll::Ready(Err(SocketEnd::DRAINING)),
                Poll::Pending if lease_expired.as_mut().poll(context).is_ready() => {
                    Poll::Ready(Err(SocketEnd::LEASE_EXPIRED))
                }
                Poll::Pending => self.poll_round(context, messages),
            })
            .await?
            {
                messages += 1;
                Box::pin(self.receive(received)).await?;
            }
            let is_busy = !self.wire.has_room() || messages >= ROUND_MESSAGES;
            let caller = self.settings.state.gateway_of_admitted().unwrap_or(&self.gateway);
            self.sending = admit_message(caller, self.wire.queued_bytes(), Version::HTTP_11).ok();
            if self.sending.is_none() {
                self.wire.discard();
                return Err(SocketEnd::OVERLOADED);
            }
            self.access.sent(self.wire.queued_bytes());
            self.wire.flush().await?;
            self.sending = None;
            if is_busy {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Polls for the client's next message. Returns `None` when it is time to flush the output: no further message has
    /// arrived, `ROUND_MESSAGES` have been handled, or the output buffer is full.
    fn poll_round(&mut self, context: &mut Context<'_>, messages: usize) -> Poll<Result<Option<Received>, SocketEnd>> {
        self.poll_access(context)?;
        let has_room = messages < ROUND_MESSAGES && self.wire.has_room();
        if has_room && let Poll::Ready(received) = self.wire.poll_receive(context) {
            return Poll::Ready(received.map(Some));
        }
        if self.timer.as_mut().poll(context).is_ready() {
            if !self.protocol.is_greeted {
                return Poll::Ready(Err(SocketEnd::SLOW));
            }
            self.wire.queue_ping();
            self.send(&PingFrame { t: self.gateway.now().millis() });
            let at = self.next_ping();
            self.timer.as_mut().reset(at);
        }
        while self.wire.has_room()
            && let Poll::Ready(Some(produced)) = self.producing.poll_next_unpin(context)
        {
            self.answer_produce(produced);
        }
        while self.wire.has_room()
            && let Poll::Ready(Some(answered)) = self.frame_queue.poll_next(context, &self.settings, &mut self.protocol)
        {
            self.answer_transaction(answered);
        }
        while self.wire.has_room()
            && let Poll::Ready(Some(settled)) = self.settling.poll_next_unpin(context)
        {
            self.answer_worker(settled);
        }
        if self.access.may_send(context) {
            while self.wire.has_room()
                && let Poll::Ready(Some(worked)) = self.working.poll_next_unpin(context)
            {
                self.answer_worker(worked);
            }
            self.poll_feeds(context)?;
        }
        if messages > 0 || self.wire.queued_bytes() > 0 { Poll::Ready(Ok(None)) } else { Poll::Pending }
    }

    /// Closes the socket if its credential is no longer valid, and ends subscriptions that have lost their permission.
    fn poll_access(&mut self, context: &mut Context<'_>) -> Result<(), SocketEnd> {
        let is_due = self.access.poll_permissions(context).map_err(|error| self.violation(None, &error))?;
        while is_due
            && let Some((place, error)) = self
                .protocol
                .subscriptions
                .iter()
                .enumerate()
                .find_map(|(n, it)| Some((n, it.feed.check_permissions().err()?)))
        {
            let Some(subscription) = self.protocol.subscriptions.remove(place) else { break };
            self.end_subscription(subscription, &error)?;
        }
        if let Some(left) = self.access.poll_warning(context) {
            self.send(&TokenExpiringFrame { in_ms: u32::try_from(left.as_millis()).unwrap_or(u32::MAX) });
        }
        Ok(())
    }

    /// The time of the next ping. A socket with group members is pinged at least once per group heartbeat interval,
    /// because the pong shows that the client is alive.
    fn next_ping(&mut self) -> Instant {
        let intervals = self.protocol.subscriptions.iter_mut().filter_map(|it| Some(it.feed.member()?.interval()));
        Instant::now() + intervals.fold(Duration::from_millis(PING_MS), Duration::min)
    }

    /// Queues frames from the subscriptions round-robin, until the output buffer is full or none has a frame.
    fn poll_feeds(&mut self, context: &mut Context<'_>) -> Result<(), SocketEnd> {
        for _ in 0..self.protocol.subscriptions.len() {
            let Some(mut subscription) = self.protocol.subscriptions.pop_front_if(|_| self.wire.has_room()) else {
                break;
            };
            match self.poll_feed(context, &mut subscription) {
                Ok(()) => self.protocol.subscriptions.push_back(subscription),
                Err(error) => self.end_subscription(subscription, &error)?,
            }
        }
        Ok(())
    }

    fn poll_feed(
        &mut self,
        context: &mut Context<'_>,
        SocketSubscription { number, flow, feed }: &mut SocketSubscription<Box<Feed>>,
    ) -> Result<(), ApiError> {
        let mut round = Round::default();
        while self.wire.has_room()
            && let Poll::Ready(frame) = feed.poll_frame(context, flow.allowed(), &mut round)?
        {
            match frame.effect {
                Effect::Starved(bytes) => {
                    if flow.wait_for(bytes) {
                        self.send(&CreditNeededFrame { sub: *number, bytes });
                    }
                    continue;
                }
                Effect::Spent(cost) => flow.spend(cost),
                Effect::Answered(id) => _ = self.protocol.in_flight.remove(&id),
                // After a gap or a new assignment the next record differs, so reset the credit that it needs.
                Effect::None | Effect::CaughtUp => _ = flow.wait_for(0),
            }
            self.wire.queue(&frame.bytes, self.settings.is_binary);
        }
        Ok(())
    }

    /// Sends the error that ended a subscription. The errors `unauthenticated`, `forbidden`, `fenced-member-epoch` and
    /// `topic-not-found` also close the socket, unless it has another subscription or a pending request.
    fn end_subscription(
        &mut self,
        mut subscription: SocketSubscription<Box<Feed>>,
        error: &ApiError,
    ) -> Result<(), SocketEnd> {
        self.fail_acks(&mut subscription.feed, error);
        self.send_error(None, Some(subscription.number), error);
        match error.code() {
            _ if !self.protocol.subscriptions.is_empty() || !self.producing.is_empty() => Ok(()),
            _ if !self.working.is_empty() || !self.settling.is_empty() || !self.frame_queue.is_idle() => Ok(()),
            code @ ErrorCode::Unauthenticated => Err(SocketEnd::Close(4401, code)),
            code @ ErrorCode::Forbidden => Err(SocketEnd::Close(4403, code)),
            code @ ErrorCode::FencedMemberEpoch => Err(SocketEnd::Close(4409, code)),
            code @ ErrorCode::TopicNotFound => Err(SocketEnd::Close(4410, code)),
            _ => Ok(()),
        }
    }

    fn fail_acks(&mut self, feed: &mut Feed, error: &ApiError) {
        for id in feed.member().map(|member| member.unanswered()).unwrap_or_default() {
            self.protocol.in_flight.remove(&id);
            self.send_error(Some(id), None, error);
        }
    }

    async fn receive(&mut self, received: Received) -> Result<(), SocketEnd> {
        self.protocol
            .subscriptions
            .iter_mut()
            .filter_map(|it| it.feed.member())
            .for_each(|member| member.heard(Instant::now()));
        let Received::Data { bytes, is_binary } = received else { return Ok(()) };
        let request = match is_binary == self.settings.is_binary {
            true => Request::parse(&bytes, is_binary),
            false => {
                Err(invalid_frame("use text messages with tidegate.v1.json, and binary messages with tidegate.v1.bin"))
            }
        };
        let mut bytes = bytes.len();
        let mut requests = vec![request.map_err(|error| self.violation(None, &error))?];
        while let Some(mut request) = requests.pop() {
            if !requests.is_empty() {
                // Each subscription of `hello` may compile a filter.
                tokio::task::yield_now().await;
            }
            let (id, sub) = match &request {
                Request::Subscribe(frame) => (frame.id, Some(frame.sub)),
                Request::Join(frame) => (frame.id, Some(frame.sub)),
                other => (other.id(), None),
            };
            let moved = match &mut request {
                Request::Transaction(request) => MemberMove::resolve(request, &mut self.protocol),
                _ => None,
            };
            match self.carry_out(request, moved.as_ref(), std::mem::take(&mut bytes), &mut requests).await {
                Ok(()) => {}
                Err(Refusal::Failure(error)) => {
                    if let Some(moved) = moved {
                        moved.settle(&mut self.protocol, Err(&error));
                    }
                    self.send_error(id, sub, &error);
                }
                Err(Refusal::Violation(error)) => return Err(self.violation(id, &error)),
            }
        }
        Ok(())
    }

    /// Checks a request of size `bytes` against the scope of the caller's token, and charges it to the caller's quota.
    fn admit(&self, request: &Request, bytes: usize) -> Result<(), ApiError> {
        self.access.require_scope_rule(request.op())?;
        if matches!(request, Request::Subscribe(_) | Request::Join(_) | Request::Seek(_) | Request::Produce(..)) {
            self.access.admit(RequestKind::Ordinary, bytes)?;
        }
        Ok(())
    }

    /// Executes a client's request of size `bytes`. If it contains further requests, such as the subscriptions in a
    /// `hello` frame, they are pushed onto the stack `later` to be executed next.
    async fn carry_out(
        &mut self,
        request: Request,
        moved: Option<&MemberMove>,
        bytes: usize,
        later: &mut Vec<Request>,
    ) -> Result<(), Refusal> {
        self.gateway.check_lease().await.map_err(|error| Refusal::Violation(error.into()))?;
        self.protocol.admit(&request)?;
        self.admit(&request, bytes)?;
        let id = request.id();
        match request {
            Request::Hello(hello) => {
                Box::pin(self.greet(&hello)).await.map_err(Refusal::Violation)?;
                later.extend(hello.subs.into_iter().flatten().rev().map(|frame| Request::Subscribe(Box::new(frame))));
            }
            Request::Auth(frame) => {
                Box::pin(self.access.renew(&self.settings.state, &frame.token)).await?;
                self.send(&OkFrame { id, sub: None, cursor: None });
            }
            Request::Subscribe(frame) => {
                let number = frame.sub;
                let flow = Flow::new(frame.credit)?;
                let mut feed = Box::new(Box::pin(self.settings.subscribe(*frame)).await?);
                self.send(&OkFrame { id, sub: Some(number), cursor: Some(feed.cursor(false)) });
                self.protocol.subscriptions.push_back(SocketSubscription { number, flow, feed });
            }
            Request::Join(frame) => {
                let number = frame.sub;
                let flow = Flow::new(frame.credit)?;
                let feed = Box::new(Box::pin(self.settings.join(*frame)).await?);
                self.send(&OkFrame { id, sub: Some(number), cursor: None });
                self.protocol.subscriptions.push_back(SocketSubscription { number, flow, feed });
                let at = self.next_ping().min(self.timer.deadline());
                self.timer.as_mut().reset(at);
            }
            Request::Seek(frame) => Box::pin(self.seek(id, frame)).await?,
            Request::Ack(frame) => self.ack(frame)?,
            Request::Transaction(request) => {
                self.access.admit(request.kind(), bytes)?;
                let memory = self.settings.state.gateway()?.request_memory().admit(bytes).map_err(ApiError::from)?;
                self.frame_queue.push(request, moved.cloned(), memory);
                self.protocol.in_flight.extend(id);
            }
            Request::Produce(frame, batches) => {
                let producing = produce::submit(&self.settings, *frame, batches).await?;
                self.producing.push(producing);
                self.protocol.in_flight.extend(id);
            }
            Request::Receive(frame) => {
                let id = frame.id;
                self.working.push(self.worker(RequestKind::Ordinary, bytes)?.receive(&self.settings.state, *frame)?);
                self.protocol.in_flight.insert(id);
            }
            Request::Settle(frame) => {
                let id = frame.id;
                self.settling.push(self.worker(RequestKind::Ending, bytes)?.settle(*frame)?);
                self.protocol.in_flight.insert(id);
            }
            Request::Unsubscribe(frame) => {
                Box::pin(self.unsubscribe(frame.sub, true)).await?;
                self.confirm(id, frame.sub);
            }
            Request::Pause(frame) | Request::Resume(frame) => self.confirm(id, frame.sub),
            Request::Ping(ping) => self.send(&PongFrame { t: ping.t }),
            Request::Credit(_) | Request::Pong => {}
        }
        Ok(())
    }

    async fn seek(&mut self, id: Option<u64>, frame: SeekFrame) -> Result<(), Refusal> {
        let subscription = self.protocol.get(frame.sub)?;
        subscription.feed.seek(frame.to).await?;
        subscription.flow.wait_for(0);

        let cursor = Some(subscription.feed.cursor(false));
        self.send(&OkFrame { id, sub: Some(frame.sub), cursor });
        Ok(())
    }

    /// Checks the limits for a queue worker's request of size `bytes`, and returns the state needed to execute it.
    fn worker(&self, kind: RequestKind, bytes: usize) -> Result<Worker, ApiError> {
        self.access.admit(kind, bytes)?;
        let SocketSettings { state, is_binary, max_message_bytes, .. } = &self.settings;
        Worker::new(state, *is_binary, *max_message_bytes, bytes)
    }

    fn ack(&mut self, frame: AckFrame) -> Result<(), ApiError> {
        self.frame_queue.check_ack(frame.sub)?;
        let Some(member) = self.protocol.get(frame.sub)?.feed.member() else {
            let detail = "only a group member can ack; for a topic subscription, store the cursor in the client";
            return Err(ApiError::invalid("/sub", "not-a-member", detail));
        };

        member.ack(frame.id, frame.cursor)?;
        self.protocol.in_flight.extend(frame.id);
        Ok(())
    }

    async fn greet(&mut self, hello: &HelloFrame) -> Result<(), ApiError> {
        self.settings.state = self.access.greet(&self.settings.state, hello.token.as_deref()).await?;
        self.wire.set_caller(self.settings.state.gateway_of_admitted().ok());
        self.settings.agree(hello)?;
        tracing::debug!(request_id = self.id, client = hello.client, "hello");
        let max_frame_bytes = self.wire.received_bytes_max;
        let max_message_bytes = self.settings.max_message_bytes;
        let limits =
            LiveLimits { max_frame_bytes, max_message_bytes, max_subs: SUBSCRIPTIONS_MAX, in_flight: IN_FLIGHT_MAX };
        self.send(&ReadyFrame { id: hello.id, session: self.id.clone(), ping_ms: PING_MS, limits });
        self.timer.as_mut().reset(Instant::now() + Duration::from_millis(PING_MS));
        Ok(())
    }

    /// Ends a subscription, if it still exists. If the subscription is a consumer group member, the offsets that the
    /// client has acknowledged are committed, and with `leaves` the member also leaves its group.
    async fn unsubscribe(&mut self, sub: u32, leaves: bool) -> Result<(), ApiError> {
        let Some(mut feed) = self.protocol.remove(sub) else { return Ok(()) };
        let Some(member) = feed.member() else { return Ok(()) };
        for (id, cursor) in member.finish(leaves).await.inspect_err(|error| self.fail_acks(&mut feed, error))? {
            self.protocol.in_flight.remove(&id);
            self.send(&AckedFrame { id: Some(id), sub, cursor });
        }
        Ok(())
    }

    fn answer_produce(&mut self, Produced { id, result }: Produced) {
        self.protocol.in_flight.remove(&id);
        match result {
            Ok(frames) => frames.iter().for_each(|frame| self.send(frame)),
            Err(error) => self.send_error(Some(id), None, &error),
        }
    }

    fn answer_worker(&mut self, WorkResult { id, result }: WorkResult) {
        self.protocol.in_flight.remove(&id);
        match result {
            Ok(messages) => messages.iter().for_each(|message| self.wire.queue(message, self.settings.is_binary)),
            Err(error) => self.send_error(Some(id), None, &error),
        }
    }

    fn answer_transaction(&mut self, FrameResult { id, result }: FrameResult) {
        self.protocol.in_flight.remove(&id);
        match result {
            Ok(FrameOutput { frames, change }) => {
                if let Change::Aborted { id, is_audited: true } = change {
                    self.access.audit_abort(&self.gateway, &self.id, id);
                }
                frames.iter().for_each(|frame| self.send(frame));
            }
            Err(error) => self.send_error(Some(id), None, &error),
        }
    }

    /// Aborts the socket's open transactions. It first waits for the running transaction request, because that request
    /// may begin a new transaction.
    async fn end_transactions(&mut self) {
        for answered in self.frame_queue.close(&self.settings, &mut self.protocol).await {
            self.answer_transaction(answered);
        }
        if let Ok(caller) = self.settings.state.gateway_of_admitted() {
            std::mem::take(&mut self.frame_queue).abort_open(caller).await;
        }
    }

    /// Ends the subscriptions and closes the socket. If the node is stopping, queued produce requests are answered
    /// first.
    async fn finish(mut self, end: SocketEnd) {
        // With an expired node lease, no coordinator is reachable. The client commits through another node.
        if end != SocketEnd::LEASE_EXPIRED {
            self.end_transactions().await;
        }
        while let Some(number) =
            self.protocol.subscriptions.front().map(|it| it.number).filter(|_| end != SocketEnd::LEASE_EXPIRED)
        {
            // Any `ack` with an id has already been sent the error.
            let _ = self.unsubscribe(number, false).await;
        }
        if end == SocketEnd::DRAINING {
            while let Some(produced) = self.producing.next().await {
                self.answer_produce(produced);
            }
            self.working.extend(std::mem::take(&mut self.settling));
            while let Some(worked) = self.working.next().await {
                self.answer_worker(worked);
            }
            self.send(&ReconnectFrame { after_ms: 1_000, reason: "draining" });
        }
        self.producing.clear();
        self.working.clear();
        self.settling.clear();
        self.wire.close(end).await;
    }

    fn send(&mut self, frame: &impl Serialize) {
        self.wire.queue(&frames::encode(frame, self.settings.is_binary), self.settings.is_binary);
    }

    fn confirm(&mut self, id: Option<u64>, sub: u32) {
        if id.is_some() {
            self.send(&OkFrame { id, sub: Some(sub), cursor: None });
        }
    }

    fn send_error(&mut self, id: Option<u64>, sub: Option<u32>, error: &ApiError) {
        self.access.audit(&self.settings.state, &self.id, error);
        self.send(&ErrorFrame { id, sub, ..frames::error(error, &self.id, "/v1/ws") });
    }

    fn violation(&mut self, id: Option<u64>, error: &ApiError) -> SocketEnd {
        // Omit the id of a request in flight, or the error would imply that that request wrote nothing.
        self.send_error(id.filter(|id| !self.protocol.in_flight.contains(id)), None, error);
        match error.code() {
            code @ ErrorCode::Unauthenticated => SocketEnd::Close(4401, code),
            code if code.is_retryable() => SocketEnd::Close(1013, code),
            code => SocketEnd::Close(4400, code),
        }
    }
}
