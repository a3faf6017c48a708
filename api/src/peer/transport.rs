//! Implements [`Transport`] over HTTP, with authenticated connections to each peer address.
//!
//! Cluster-internal requests use a pool of HTTP/1.1 connections, each with one request at a time, so that a heartbeat
//! between nodes never waits behind records. All requests forwarded for clients share one HTTP/2 connection.

use std::collections::{BTreeMap, HashMap};
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::HOST;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, Uri};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tidegate_cluster::peer::{CallFailure, PeerAddress, Transport, Unreachable};
use tidegate_cluster::{Limit, LimitKind, Permits};
use tidegate_listener::lookup::lookup;
use tidegate_listener::tls::Tls;
use tidegate_model::tasks::spawn;
use tidegate_types::NodeId;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use tokio_util::either::Either;

use super::handshake::{
    self, FRAME_BYTES, HANDSHAKE_TIMEOUT, IDLE_MAX, MESSAGE_BYTES_MAX, PROOF_HEADER, PeerSecret, Side, VERSIONS,
    WINDOW_BYTES,
};

/// The maximum number of idle connections kept for one address.
const IDLE_CONNECTIONS_MAX: usize = 8;
/// The maximum number of concurrent connection attempts to one address.
const CONNECTING_MAX: usize = 8;
/// The maximum number of concurrent DNS lookups for one address.
const LOOKUPS_MAX: usize = 2;
/// The timeout for connecting to a node in order to forward a client's request. It is shorter than the time needed to
/// fence an unresponsive node. If the node does not accept the connection, the request therefore fails with this
/// timeout before the node is fenced, and the caller knows that the request was never sent and can be retried.
const SHARED_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The size of the largest response in a handshake, in bytes.
const PROBLEM_BYTES_MAX: usize = 4_096;

/// Why a request got no response.
struct Failed {
    failure: CallFailure,
    reason: String,
}

type Call = Request<Full<Bytes>>;
type Shared = http2::SendRequest<Full<Bytes>>;

#[derive(Debug)]
enum Connection {
    Own(http1::SendRequest<Full<Bytes>>),
    Shared(Shared),
}

impl Connection {
    /// Sends a request. If the connection was already closed, the error hands the request back.
    async fn send(&mut self, mut request: Call) -> Result<Response<Incoming>, TrySendError<Call>> {
        match self {
            Self::Own(connection) => {
                let _ = connection.ready().await;
                connection.try_send_request(request).await
            }
            Self::Shared(connection) => {
                let uri = Uri::builder()
                    .scheme("http")
                    .authority(handshake::HOST)
                    .path_and_query(request.uri().path())
                    .build();
                *request.uri_mut() = uri.unwrap_or_default();
                connection.try_send_request(request).await
            }
        }
    }

    fn is_closed(&self) -> bool {
        match self {
            Self::Own(connection) => connection.is_closed(),
            Self::Shared(connection) => connection.is_closed(),
        }
    }
}

#[derive(Debug)]
struct IdleConnection {
    connection: Connection,
    since: Instant,
}

/// The connections to one address.
#[derive(Debug)]
struct Pool {
    /// The idle connections, with the most recently used one last.
    idle: Mutex<Vec<IdleConnection>>,
    connecting: Limit,
    lookups: Limit,
    /// The HTTP/2 connection that all forwarded client requests share. The lock is held while connecting.
    shared: tokio::sync::Mutex<Option<Shared>>,
}

/// The destination of a request.
#[derive(Debug, Clone, Copy)]
struct Target<'a> {
    /// The address to connect to, which differs from the advertised address if an override is configured.
    route: &'a str,
    /// The node's advertised address. The node's certificate must be valid for this host.
    address: &'a str,
}

/// Sends requests to the peer listeners of other nodes.
#[derive(Debug)]
pub struct HttpTransport {
    secret: PeerSecret,
    tls: Option<Tls>,
    routes: BTreeMap<NodeId, String>,
    pools: Mutex<HashMap<String, Arc<Pool>>>,
}

impl HttpTransport {
    /// `routes` overrides the address (`host:port`) at which each listed node is contacted.
    pub fn new(secret: PeerSecret, routes: BTreeMap<NodeId, String>) -> Self {
        Self { secret, tls: None, routes, pools: Mutex::default() }
    }

    /// Enables TLS for all connections if `tls` is `Some`.
    #[must_use]
    pub fn with_tls(self, tls: Option<Tls>) -> Self {
        Self { tls, ..self }
    }

    async fn send(&self, to: Target<'_>, message: Bytes, is_shared: bool) -> Result<Bytes, Failed> {
        let pool = self.pool(to.route);
        let mut request = post(handshake::CALL, HeaderMap::new(), message);
        loop {
            let (mut connection, is_new) = if is_shared {
                // No retry here, because the caller retries requests that were not sent.
                (timeout(SHARED_TIMEOUT, self.shared(&pool, to)).await.map_err(|_| late())??, true)
            } else if let Some(connection) = pool.take() {
                (connection, false)
            } else {
                (self.connect(&pool, to).await?, true)
            };
            match connection.send(request).await {
                Ok(response) => {
                    let (_, body) = read(response, MESSAGE_BYTES_MAX).await?;
                    pool.put(connection);
                    return Ok(body);
                }
                Err(mut error) => match error.take_message() {
                    Some(unsent) if !is_new => request = unsent,
                    Some(_) => {
                        return Err(Failed {
                            failure: CallFailure::NotConnected,
                            reason: error.into_error().to_string(),
                        });
                    }
                    None => return Err(broken(error.into_error())),
                },
            }
        }
    }

    async fn shared(&self, pool: &Pool, to: Target<'_>) -> Result<Connection, Failed> {
        let mut shared = pool.shared.lock().await;
        if let Some(connection) = shared.as_ref().filter(|connection| !connection.is_closed()) {
            return Ok(Connection::Shared(connection.clone()));
        }
        let connection = Box::pin(open(to, pool, &self.secret, self.tls.as_ref(), true)).await?;
        if let Connection::Shared(connection) = &connection {
            *shared = Some(connection.clone());
        }
        Ok(connection)
    }

    /// Opens a connection to another node. If the request that needs it times out first, connecting continues and the
    /// connection goes to the pool. A later request can then use the connection, which helps on a slow network.
    async fn connect(&self, pool: &Arc<Pool>, to: Target<'_>) -> Result<Connection, Failed> {
        let mut permit = Permits::default();
        permit.wait(&pool.connecting, 1, Instant::now() + HANDSHAKE_TIMEOUT).await.map_err(|_| late())?;

        let pool = Arc::clone(pool);
        let secret = self.secret.clone();
        let tls = self.tls.clone();
        let (sender, connected) = oneshot::channel();
        let route = to.route.to_owned();
        let address = to.address.to_owned();
        spawn(async move {
            let to = Target { route: &route, address: &address };
            let result = timeout(HANDSHAKE_TIMEOUT, Box::pin(open(to, &pool, &secret, tls.as_ref(), false))).await;
            if let Err(Ok(connection)) = sender.send(result.unwrap_or_else(|_| Err(late()))) {
                pool.put(connection);
            }
            drop(permit);
        });
        connected.await.unwrap_or_else(|_| Err(late()))
    }

    fn pool(&self, address: &str) -> Arc<Pool> {
        let mut pools = self.pools.lock();
        if let Some(pool) = pools.get(address) {
            return Arc::clone(pool);
        }
        // Remove unused pools. Addresses come from operators and joining nodes, so they could accumulate without limit.
        pools.retain(|_, pool| {
            Arc::strong_count(pool) > 1 || pool.idle.lock().iter().any(|idle| idle.since.elapsed() < IDLE_MAX)
        });
        let pool = Arc::new(Pool {
            idle: Mutex::default(),
            shared: tokio::sync::Mutex::default(),
            connecting: Limit::new(LimitKind::PeerConnects, CONNECTING_MAX).with_metrics(),
            lookups: Limit::new(LimitKind::Lookups, LOOKUPS_MAX).with_metrics(),
        });
        pools.insert(address.to_owned(), Arc::clone(&pool));
        pool
    }
}

impl Transport for HttpTransport {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        Box::pin(async move {
            let target = Target { route: self.routes.get(&to.node_id).unwrap_or(&to.address), address: &to.address };
            let sent = self.send(target, request, to.is_for_client).await;
            sent.map_err(|Failed { failure, reason }| Unreachable { node_id: to.node_id, failure, reason })
        })
    }

    fn disconnect(&self, from: &PeerAddress) {
        self.pools.lock().remove(self.routes.get(&from.node_id).unwrap_or(&from.address));
    }
}

impl Pool {
    fn take(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|idle| !idle.connection.is_closed() && idle.since.elapsed() < IDLE_MAX);
        idle.pop().map(|idle| idle.connection)
    }

    fn put(&self, connection: Connection) {
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_CONNECTIONS_MAX && matches!(connection, Connection::Own(_)) {
            idle.push(IdleConnection { connection, since: Instant::now() });
        }
    }
}

/// Connects, and checks the certificate, the versions and the secret of the other node.
async fn open(
    to: Target<'_>,
    pool: &Pool,
    secret: &PeerSecret,
    tls: Option<&Tls>,
    is_shared: bool,
) -> Result<Connection, Failed> {
    let connected = async { TcpStream::connect(&*lookup(to.route, &pool.lookups).await?).await };
    let stream = connected.await.map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => {
            Failed { failure: CallFailure::Refused, reason: "the connection was refused".to_owned() }
        }
        _ => Failed { failure: CallFailure::NotConnected, reason: error.to_string() },
    })?;
    // If the socket refuses the option, its first write fails as well.
    let _ = stream.set_nodelay(true);
    let stream = match tls {
        Some(tls) => Either::Left(tls.connect(stream, to.address).await.map_err(|error| not_connected(&error))?),
        None => Either::Right(stream),
    };
    let mut connection = begin(stream, is_shared).await.map_err(|error| not_connected(&error))?;
    let rejected = |reason: &str| Failed { failure: CallFailure::Rejected, reason: reason.to_owned() };
    let (nonce, hello) = handshake::hello();
    let hello = step(&mut connection, handshake::HELLO, hello).await?;
    let hello = handshake::read_hello(&hello).filter(|(versions, _)| VERSIONS.highest_common(*versions).is_some());
    let nonces = [nonce, hello.ok_or_else(|| rejected("not a peer listener, or no common message version"))?.1];
    let proof = step(
        &mut connection,
        handshake::PROOF,
        HeaderMap::from_iter([(PROOF_HEADER, secret.prove(Side::Caller, &nonces))]),
    )
    .await?;
    if secret.is_proved(Side::Listener, &nonces, &proof) {
        Ok(connection)
    } else {
        Err(rejected("the listener did not prove that it knows cluster.secret"))
    }
}

/// Starts HTTP on a stream. The connection's task ends when the connection is dropped.
async fn begin(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    is_shared: bool,
) -> hyper::Result<Connection> {
    let stream = TokioIo::new(stream);
    if !is_shared {
        let (connection, driver) = http1::handshake(stream).await?;
        spawn(async { _ = driver.await });
        return Ok(Connection::Own(connection));
    }
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .keep_alive_interval(HANDSHAKE_TIMEOUT)
        .keep_alive_timeout(HANDSHAKE_TIMEOUT)
        .keep_alive_while_idle(true);
    builder
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES);
    let (connection, driver) = builder.max_local_error_reset_streams(None).handshake(stream).await?;
    spawn(async { _ = driver.await });
    Ok(Connection::Shared(connection))
}

/// Sends one request of the handshake between nodes, and returns the response's headers.
async fn step(connection: &mut Connection, path: &'static str, headers: HeaderMap) -> Result<HeaderMap, Failed> {
    let answered = async {
        let response = connection
            .send(post(path, headers, Bytes::new()))
            .await
            .map_err(|error| not_connected(&error.into_error()))?;
        read(response, PROBLEM_BYTES_MAX).await
    };
    match answered.await {
        Ok((headers, _)) => Ok(headers),
        Err(Failed { failure: CallFailure::Broken, reason }) => {
            Err(Failed { failure: CallFailure::NotConnected, reason })
        }
        Err(failed) => Err(failed),
    }
}

fn post(path: &'static str, headers: HeaderMap, body: Bytes) -> Request<Full<Bytes>> {
    let mut request = Request::new(Full::new(body));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = Uri::from_static(path);
    *request.headers_mut() = headers;
    request.headers_mut().insert(HOST, HeaderValue::from_static(handshake::HOST));
    request
}

/// The headers and the body of a successful response.
async fn read(response: Response<Incoming>, bytes_max: usize) -> Result<(HeaderMap, Bytes), Failed> {
    let (head, body) = response.into_parts();
    let body = Limited::new(body, bytes_max).collect().await.map_err(broken)?.to_bytes();
    if head.status.is_success() {
        return Ok((head.headers, body));
    }
    // Only the problems of the client listener have a code.
    let problem =
        serde_json::from_slice::<serde_json::Value>(&body).ok().filter(|problem| problem.get("code").is_none());
    let detail = problem.as_ref().and_then(|problem| problem["detail"].as_str());
    let failure = if head.status.is_client_error() { CallFailure::Rejected } else { CallFailure::Broken };
    Err(Failed {
        failure,
        reason: detail
            .map_or_else(|| format!("this is not a peer listener: it returned status {}", head.status), str::to_owned),
    })
}

/// Classifies an error from a failed handshake: a TLS error means that the connection was rejected, and any other error
/// that no connection was made. A TLS error can also occur while reading the first response, because with TLS 1.3 a
/// node learns only then that its certificate was rejected.
fn not_connected(error: &(dyn Error + 'static)) -> Failed {
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    match causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidMessage(_)) => Failed {
            failure: CallFailure::Rejected,
            reason: "the listener does not speak TLS, but this node does".to_owned(),
        },
        Some(error @ rustls::Error::AlertReceived(_)) => {
            Failed { failure: CallFailure::Rejected, reason: format!("the listener refuses this node's TLS: {error}") }
        }
        Some(error) => {
            Failed { failure: CallFailure::Rejected, reason: format!("this node refuses the listener's TLS: {error}") }
        }
        None => Failed { failure: CallFailure::NotConnected, reason: error.to_string() },
    }
}

fn late() -> Failed {
    Failed { failure: CallFailure::NotConnected, reason: "the connection attempt timed out".to_owned() }
}

fn broken(error: impl std::fmt::Display) -> Failed {
    Failed { failure: CallFailure::Broken, reason: error.to_string() }
}
