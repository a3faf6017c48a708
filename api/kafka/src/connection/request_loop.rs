//! Reads one connection's requests, applies them in order, and responds in the same order.
//!
//! Produce requests are pipelined: once a produce is queued at its partitions, the next request is read during the disk
//! sync. Any other request waits for the earlier produce requests, and runs alone.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture, maybe_done};
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt as _, StreamExt as _};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;
use tidegate_cluster::{Error, Gateway, LimitKind, Permits};
use tidegate_listener::accept::ConnectionGuard;
use tidegate_listener::stream::Stream;
use tidegate_model::security::{AccessError, Direction, InFlight, RequestKind};
use tidegate_types::acl::scoped::{Protocol, ScopeRule};
use tokio::time::{Instant, sleep, sleep_until};

use super::closed::Closed;
use super::frames::{Frame, Frames, MEMORY_TIMEOUT};
use super::meters::Meters;
use super::sender::{ResponseHeader, Sender};
use crate::config::KafkaConfig;
use crate::context::{Connection, Context};
use crate::errors::message;
use crate::records::{self, FetchState};
use crate::sasl::Login;
use crate::versions;
use crate::wire::{Body, Request, WireError};

/// How long a client has to log in after its connection is accepted.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a connection may be idle before it is closed. Java's clients close their idle connections earlier, after
/// nine minutes.
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);
/// Maximum number of unacknowledged produce requests on one connection.
const PIPELINED_MAX: usize = 64;
/// The size up to which a request, such as a heartbeat, may take free memory ahead of requests that are already waiting
/// for memory. `Produce` requests never do.
const SMALL_REQUEST_BYTES: usize = 16 << 10;
/// A response up to this size is sent without reserving memory for it.
const SMALL_RESPONSE_BYTES: usize = 64 << 10;

struct Response {
    header: ResponseHeader,
    /// The response body; `None` for a produce with `acks=0`, which gets no response.
    body: Option<Result<Body, WireError>>,
    /// The request's memory and quota reservations; `None` for a request that arrives before the login.
    admitted: Option<Admitted>,
}

impl Response {
    fn to(request: &Request, body: Result<Body, WireError>) -> Self {
        Self { header: header_for(request), body: Some(body), admitted: None }
    }
}

/// The memory and quota reservations that a request holds until its response is sent.
struct Admitted {
    memory: Arc<Permits>,
    _in_flight: InFlight,
    /// How long the client should wait before its next request.
    pause: Duration,
}

pub(super) struct RequestLoop<'c> {
    config: &'c KafkaConfig,
    meters: &'c Meters,
    connection: &'c Arc<Connection>,
    stream: Stream,
    frames: Frames<'c>,
    sender: Sender,
    login: Login<'c>,
    /// The context of a `SaslHandshake` request of version 0, until its login ends. After that version, the SASL
    /// messages in both directions are bare frames without a header.
    bare_login: Option<Context>,
    fetches: FetchState,
    produces: FuturesOrdered<BoxFuture<'c, Response>>,
}

impl<'c> RequestLoop<'c> {
    pub(super) fn new(
        config: &'c KafkaConfig,
        meters: &'c Meters,
        connection: &'c Arc<Connection>,
        stream: Stream,
    ) -> Self {
        Self {
            config,
            meters,
            connection,
            stream,
            frames: Frames::new(config),
            sender: Sender::new(),
            login: Login::new(config, &connection.client),
            bare_login: None,
            fetches: FetchState::default(),
            produces: FuturesOrdered::new(),
        }
    }

    pub(super) async fn run(&mut self, mut guard: ConnectionGuard) -> Result<(), Closed> {
        let mut shutdown = pin!(guard.shutdown());
        let is_known = self.login.caller().is_some() || self.connection.client.subject.is_some();
        let mut idle =
            pin!(sleep_until(self.connection.accepted_at + if is_known { IDLE_TIMEOUT } else { LOGIN_TIMEOUT }));

        let end = loop {
            let may_read = self.produces.len() < PIPELINED_MAX;
            tokio::select! {
                biased;
                Some(response) = self.produces.next() => self.respond(response).await?,
                _ = &mut shutdown => break Closed::Quietly,
                () = &mut idle => break Closed::Quietly,
                frame = self.frames.next(&mut self.stream, self.login.caller()), if may_read => match frame {
                    Ok(frame) => self.take(frame).await?,
                    Err(closed) => break closed,
                },
            }
            if self.login.caller().is_some() {
                idle.as_mut().reset(Instant::now() + IDLE_TIMEOUT);
            }
        };

        // The client may have half-closed the connection, and still be reading.
        let _ = self.finish_produces().await;
        Err(end)
    }

    async fn take(&mut self, frame: Frame) -> Result<(), Closed> {
        let begun_at = Instant::now();
        if let Some(handshake) = self.bare_login.take() {
            return Box::pin(self.log_in_bare(handshake, &frame.bytes)).await;
        }

        let request = match Request::of(&frame.bytes) {
            Err(WireError::NewerClient { correlation_id }) => {
                self.finish_produces().await?;
                let header = ResponseHeader { correlation_id, has_tags: false };
                let body = Some(Body::of(&versions::for_newer_client(), 0));
                return self.respond(Response { header, body, admitted: None }).await;
            }
            request => request?,
        };
        self.config.gateway.check_lease().await?;
        if request.key == ApiKey::Produce {
            return self.produce(&request, frame, begun_at).await;
        }

        self.finish_produces().await?;
        let length = frame.bytes.len();
        let limit = self.config.limits.body_bytes;
        if length > limit {
            return Err(Closed::Because(format!(
                "a {:?} request has {length} bytes, and the limit is {limit}",
                request.key
            )));
        }

        let version = request.version;
        let response = match request.key {
            ApiKey::ApiVersions => Response::to(&request, Body::of(&versions::api_versions(), version)),
            ApiKey::SaslHandshake => {
                let mechanism = request.decode::<SaslHandshakeRequest>()?.mechanism;
                let response = self.login.handshake(&mechanism);
                // The client id is a slice of the frame, and would keep the frame alive after its permit is released.
                let context = || Context { client_id: StrBytes::default(), ..self.context(&request) };
                self.bare_login = (version == 0 && response.error_code == 0).then(context);
                Response::to(&request, Body::of(&response, version))
            }
            ApiKey::SaslAuthenticate => {
                Response::to(&request, Body::of(&Box::pin(self.log_in(&request)).await?, version))
            }
            _ => self.handle(&request, frame).await?,
        };
        self.meters.record(request.key, begun_at);
        self.respond(response).await
    }

    async fn log_in(&mut self, request: &Request) -> Result<SaslAuthenticateResponse, Closed> {
        let error = match self.login.step(&request.decode::<SaslAuthenticateRequest>()?.auth_bytes).await {
            Ok(response) => return Ok(response),
            // Clients give up after an authentication error, but reconnect if the connection is closed.
            Err(error) if error.code().is_retryable() => return Err(error.into()),
            Err(error) => error,
        };
        if self.config.requires_credentials {
            self.context(request).audit_refusal("SaslAuthenticate", &error);
        }

        let refusal = SaslAuthenticateResponse::default()
            .with_error_code(ResponseError::SaslAuthenticationFailed.code())
            .with_error_message(message(&error));
        self.respond(Response::to(request, Body::of(&refusal, request.version))).await?;
        Err(error.into())
    }

    /// Processes a SASL message that came without a header. The response has no field for an error, so a failed login
    /// only closes the connection, as in Kafka.
    async fn log_in_bare(&mut self, handshake: Context, message: &[u8]) -> Result<(), Closed> {
        self.config.gateway.check_lease().await?;
        let response = self.login.step(message).await.inspect_err(|error| {
            if !error.code().is_retryable() {
                handshake.audit_refusal("SaslHandshake", error);
            }
        })?;

        self.bare_login = self.login.is_in_progress().then_some(handshake);
        self.sender.send_bare(&mut self.stream, &response.auth_bytes).await
    }

    async fn produce(&mut self, request: &Request, frame: Frame, begun_at: Instant) -> Result<(), Closed> {
        let (context, admitted) = self.admit(request, frame).await?;
        let produce = request.decode_produce()?;
        let is_answered = produce.acks != 0;
        let acknowledged = self.while_responding(records::produce(&context, produce, &admitted.memory)).await?;
        audit_missing_permission(&context, request);

        let header = header_for(request);
        let version = request.version;
        let meters = self.meters;
        self.produces.push_back(Box::pin(async move {
            let response = acknowledged.await.with_throttle_time_ms(millis(admitted.pause));
            meters.record(ApiKey::Produce, begun_at);
            // The request's memory permit also covers the response, which has one entry per requested partition.
            Response {
                header,
                body: is_answered.then(|| Body::of_produce(&response, version)),
                admitted: Some(admitted),
            }
        }));
        Ok(())
    }

    async fn handle(&mut self, request: &Request, frame: Frame) -> Result<Response, Closed> {
        let (context, mut admitted) = self.admit(request, frame).await?;
        let mut body = self.run_handler(&context, request).await?;
        if Sender::memory_for(&body) > SMALL_RESPONSE_BYTES {
            let mut memory = Permits::within(&admitted.memory);
            body = Box::pin(self.count_response(&context, request, body, &mut memory)).await?;
            admitted.memory = Arc::new(memory);
        }
        audit_missing_permission(&context, request);

        let caller = &context.gateway;
        // The node lease or the credential may have expired while the handler waited.
        caller.check_lease().await?;
        caller.check_credential()?;

        let pause = caller.charge(Direction::Out, body.len());
        if request.key == ApiKey::Fetch && !pause.is_zero() {
            body.set_first_field(millis(pause));
        }
        Ok(Response { admitted: Some(admitted), ..Response::to(request, Ok(body)) })
    }

    async fn run_handler(&mut self, context: &Context, request: &Request) -> Result<Body, Closed> {
        let _permit = if copies_coordinator_state(request.key) {
            Some(context.gateway.description_permit().await?)
        } else {
            None
        };
        let handled = if request.key == ApiKey::Fetch {
            records::fetch(context, &mut self.fetches, request.decode()?).map(Ok).boxed()
        } else {
            (self.config.dispatch)(context, request)?
        };

        let may_wait_long =
            matches!(request.key, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup);
        tokio::select! {
            biased;
            body = handled => Ok(body?),
            closed = self.frames.until_closed(&mut self.stream), if may_wait_long => Err(closed),
        }
    }

    /// Reserves memory for a large response. If none is available, what happens depends on the request:
    ///
    /// - A `Fetch` waits for memory. Its batches stay on disk in the meantime.
    /// - Any other read-only request discards its response, waits for memory, and is executed again.
    /// - A request that has changed something responds at once. Its response is charged to the memory limit that admits
    ///   further requests of the same kind.
    async fn count_response(
        &mut self,
        context: &Context,
        request: &Request,
        body: Body,
        memory: &mut Permits,
    ) -> Result<Body, Closed> {
        let limit = context.gateway.limit(LimitKind::KafkaResponses);
        let bytes = Sender::memory_for(&body);
        if memory.wait(limit, bytes, Instant::now()).await.is_ok() {
            return Ok(body);
        }

        let is_fetch = request.key == ApiKey::Fetch;
        if !is_fetch && !is_query(request.key) {
            // The request has already taken effect, so charge its response to the limit that admits further requests of
            // the same kind.
            let kind = match request.key {
                ApiKey::ShareFetch => LimitKind::Responses,
                key if waits_for_members(key) => LimitKind::KafkaJoins,
                _ => LimitKind::KafkaRequests,
            };
            memory.push(context.gateway.limit(kind).overdraw(bytes));
            return Ok(body);
        }

        // The batches of a fetch are still in their files.
        let kept = Some(body).filter(|_| is_fetch);
        tokio::select! {
            waited = memory.wait(limit, bytes, Instant::now() + MEMORY_TIMEOUT) => waited?,
            closed = self.frames.until_closed(&mut self.stream) => return Err(closed),
        }
        let body = match kept {
            Some(body) => body,
            None => self.run_handler(context, request).await?,
        };
        memory.push(limit.overdraw(Sender::memory_for(&body).saturating_sub(bytes)));
        Ok(body)
    }

    /// Checks the caller's credential, waits until the caller's quota admits the request, and then reserves the memory
    /// that the decoded request needs.
    async fn admit(&mut self, request: &Request, frame: Frame) -> Result<(Context, Admitted), Closed> {
        let checked = self.login.check().await;
        let context = self.context(request);
        if let Err(error) = checked {
            context.audit_refusal(&format!("{:?}", request.key), &error);
            return Err(match self.login.caller() {
                Some(_) => error.into(),
                None => Closed::because("it has not logged in; this node needs SASL or a client certificate"),
            });
        }

        let caller = &context.gateway;
        // An error here closes the connection, so explicitly refused operations are left to their handlers, which can
        // return an error code.
        let rule = || ScopeRule::of(Protocol::Kafka, &format!("{:?}", request.key)).and(Some(ScopeRule::WithinScope));
        caller.require_scope_rule(rule)?;

        // A large frame holds memory, so it must not wait indefinitely.
        let deadline = (frame.uncounted == 0).then(|| Instant::now() + MEMORY_TIMEOUT);
        let in_flight = self.wait_for_quota(caller, request.key, deadline).await?;
        let pause = caller.charge(Direction::In, frame.bytes.len() as u64);

        let mut memory = frame.memory;
        let limit = caller.limit(LimitKind::KafkaRequests);
        let bytes = frame.uncounted + request.decoded_bytes;
        let may_overtake = request.key != ApiKey::Produce && bytes <= SMALL_REQUEST_BYTES;
        if waits_for_members(request.key) {
            // Release the permits held so far, because the other members' requests need the same limits.
            memory = vec![caller.limit(LimitKind::KafkaJoins).admit(frame.bytes.len() + request.decoded_bytes)?].into();
        } else if may_overtake && let Ok(permit) = limit.admit(bytes) {
            memory.push(permit);
        } else {
            self.while_responding(memory.wait(limit, bytes, Instant::now() + MEMORY_TIMEOUT)).await??;
        }
        Ok((context, Admitted { memory: Arc::new(memory), _in_flight: in_flight, pause }))
    }

    /// Delays a request until the caller's quota admits it, because not all clients obey `throttle_time_ms`.
    async fn wait_for_quota(
        &mut self,
        caller: &Gateway,
        key: ApiKey,
        deadline: Option<Instant>,
    ) -> Result<InFlight, Closed> {
        let kind = if is_awaited_by_others(key) { RequestKind::Ending } else { RequestKind::Ordinary };
        let holds = !waits_for_members(key);
        if let Ok(admitted) = caller.admit(kind, holds) {
            return Ok(admitted);
        }

        loop {
            // An administrator may raise the quota.
            let (_, permissions_changed) = caller.until_permissions_change();
            let pause = match caller.admit(kind, holds) {
                Err(Error::Access(AccessError::QuotaExceeded { retry_after, .. })) => retry_after,
                admitted => return Ok(admitted?),
            };
            tokio::select! {
                Some(response) = self.produces.next() => self.respond(response).await?,
                () = sleep(pause) => {}
                Some(()) = OptionFuture::from(deadline.map(sleep_until)) => {
                    return Err(Closed::because("a large request has waited too long for its user's quota"));
                }
                () = permissions_changed => {}
                () = caller.until_draining() => return Err(Closed::Quietly),
            }
            caller.check_lease().await?;
        }
    }

    /// Builds the context that is passed to a request's handler. The context has the logged-in user's permissions, or
    /// the node's own if nobody has logged in.
    fn context(&self, request: &Request) -> Context {
        Context {
            gateway: self.login.caller().unwrap_or(&self.config.gateway).clone(),
            version: request.version,
            correlation_id: request.correlation_id,
            client_id: request.client_id.clone(),
            connection: Arc::clone(self.connection),
        }
    }

    /// Runs `work` while sending the responses to earlier produce requests, because `work` may need the memory that
    /// those requests hold.
    async fn while_responding<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Closed> {
        let mut work = pin!(maybe_done(work));
        loop {
            let response = tokio::select! {
                biased;
                () = &mut work => return Ok(work.take_output().expect("the work is done")),
                Some(response) = self.produces.next() => response,
            };

            // Keep polling `work` while a slow client reads, because `work` may hold a CPU permit.
            let mut responding = pin!(self.respond(response));
            tokio::select! {
                biased;
                sent = &mut responding => sent?,
                () = &mut work => responding.await?,
            }
        }
    }

    async fn finish_produces(&mut self) -> Result<(), Closed> {
        while let Some(response) = self.produces.next().await {
            self.respond(response).await?;
        }
        Ok(())
    }

    /// Sends a response. If the same disk sync completed other produce requests, their responses are sent as well.
    async fn respond(&mut self, first: Response) -> Result<(), Closed> {
        let mut next = Some(first);
        while let Some(Response { header, body, admitted: _until_sent }) = next {
            if let Some(reason) = self.connection.closing.get() {
                return Err(Closed::because(reason));
            }
            if let Some(body) = body {
                let files = self.login.caller().unwrap_or(&self.config.gateway).limit(LimitKind::ResponseFiles);
                self.sender.send(&mut self.stream, header, body?, files).await?;
            }
            next = self.produces.next().now_or_never().flatten();
        }
        self.sender.flush(&mut self.stream).await
    }
}

/// Whether this is `JoinGroup` or `SyncGroup`, whose response waits for the group's other members.
fn waits_for_members(key: ApiKey) -> bool {
    matches!(key, ApiKey::JoinGroup | ApiKey::SyncGroup)
}

/// Whether throttling this request could make a transaction or a group member time out.
fn is_awaited_by_others(key: ApiKey) -> bool {
    use ApiKey::*;
    matches!(
        key,
        FindCoordinator
            | JoinGroup
            | SyncGroup
            | Heartbeat
            | ConsumerGroupHeartbeat
            | LeaveGroup
            | OffsetFetch
            | OffsetCommit
            | TxnOffsetCommit
            | EndTxn
            | ShareGroupHeartbeat
            | ShareAcknowledge
    )
}

fn copies_coordinator_state(key: ApiKey) -> bool {
    use ApiKey::*;
    matches!(
        key,
        DescribeGroups
            | ConsumerGroupDescribe
            | ListGroups
            | OffsetFetch
            | ShareGroupDescribe
            | DescribeShareGroupOffsets
            | DescribeTransactions
            | ListTransactions
    )
}

/// Whether a request changes nothing, and can therefore safely be executed twice.
fn is_query(key: ApiKey) -> bool {
    use ApiKey::*;
    copies_coordinator_state(key)
        || matches!(
            key,
            Metadata
                | DescribeCluster
                | DescribeTopicPartitions
                | FindCoordinator
                | DescribeProducers
                | DescribeConfigs
                | ListConfigResources
                | DescribeAcls
                | ListPartitionReassignments
                | DescribeLogDirs
                | DescribeClientQuotas
                | DescribeUserScramCredentials
                | ListOffsets
                | OffsetForLeaderEpoch
        )
}

fn header_for(request: &Request) -> ResponseHeader {
    let has_tags = request.key.response_header_version(request.version) >= 1;
    ResponseHeader { correlation_id: request.correlation_id, has_tags }
}

fn audit_missing_permission(context: &Context, request: &Request) {
    if let Some(error) = context.gateway.take_refusal() {
        context.audit_refusal(&format!("{:?}", request.key), &error);
    }
}

fn millis(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}
