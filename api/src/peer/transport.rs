//! The [`Transport`] over HTTP: a pool of proved connections to each address. A connection carries one call at a time.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::http::header::HOST;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, Uri};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tidegate_cluster::peer::{CallFailure, PeerAddress, Transport, Unreachable};
use tidegate_types::NodeId;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout};

use super::handshake::{self, HANDSHAKE_TIMEOUT, IDLE_MAX, MESSAGE_BYTES_MAX, PROOF_HEADER, PeerSecret, Side, VERSIONS};

/// Idle connections that are kept for one address.
const IDLE_CONNECTIONS_MAX: usize = 8;
/// Connections that are being made to one address.
const CONNECTING_MAX: usize = 8;
/// The size of the largest response in a handshake, in bytes.
const PROBLEM_BYTES_MAX: usize = 4_096;

type Connection = SendRequest<Full<Bytes>>;
type Failed = (CallFailure, String);

/// The connections to one address.
#[derive(Debug)]
struct Pool {
    /// Each with the time at which it became idle, the latest last.
    idle: Mutex<Vec<(Connection, Instant)>>,
    connecting: Arc<Semaphore>,
}

/// Calls the peer listeners of other nodes.
#[derive(Debug)]
pub struct HttpTransport {
    secret: PeerSecret,
    routes: BTreeMap<NodeId, String>,
    pools: Mutex<HashMap<String, Arc<Pool>>>,
}

impl HttpTransport {
    /// `routes` are addresses (`host:port`) that are called instead of those of the nodes.
    pub fn new(secret: PeerSecret, routes: BTreeMap<NodeId, String>) -> Self {
        Self { secret, routes, pools: Mutex::default() }
    }

    async fn send(&self, address: &str, message: Bytes) -> Result<Bytes, Failed> {
        let (pool, mut request) = (self.pool(address), post(handshake::CALL, HeaderMap::new(), message));
        loop {
            let (mut connection, is_new) = match pool.take() {
                Some(connection) => (connection, false),
                None => (self.connect(&pool, address).await?, true),
            };
            // If the connection is closed, sending fails and returns the request.
            let _ = connection.ready().await;
            match connection.try_send_request(request).await {
                Ok(response) => {
                    let (_, body) = read(response, MESSAGE_BYTES_MAX).await?;
                    pool.put(connection);
                    return Ok(body);
                }
                Err(mut error) => match error.take_message() {
                    Some(unsent) if !is_new => request = unsent,
                    _ => return Err(broken(error.into_error())),
                },
            }
        }
    }

    /// Makes a connection. If the caller stops waiting, the connection goes to the pool: on a slow network, a handshake can take longer
    /// than the timeout of a call.
    async fn connect(&self, pool: &Arc<Pool>, address: &str) -> Result<Connection, Failed> {
        let late = || (CallFailure::NotConnected, format!("no connection within {} s", HANDSHAKE_TIMEOUT.as_secs()));
        let permit = Arc::clone(&pool.connecting).acquire_owned().await;
        let (pool, secret, address, (sender, connected)) = (Arc::clone(pool), self.secret.clone(), address.to_owned(), oneshot::channel());
        tokio::spawn(async move {
            let result = timeout(HANDSHAKE_TIMEOUT, Box::pin(open(&address, &secret))).await;
            if let Err(Ok(connection)) = sender.send(result.unwrap_or_else(|_| Err(late()))) {
                pool.put(connection);
            }
            drop(permit);
        });
        connected.await.unwrap_or_else(|_| Err(late()))
    }

    fn pool(&self, address: &str) -> Arc<Pool> {
        let mut pools = lock(&self.pools);
        if let Some(pool) = pools.get(address) {
            return Arc::clone(pool);
        }
        // Addresses come from operators and from nodes that want to join, so pools that are not in use must not gather.
        pools.retain(|_, pool| Arc::strong_count(pool) > 1 || lock(&pool.idle).iter().any(|(_, since)| since.elapsed() < IDLE_MAX));
        let pool = Arc::new(Pool { idle: Mutex::default(), connecting: Arc::new(Semaphore::new(CONNECTING_MAX)) });
        pools.insert(address.to_owned(), Arc::clone(&pool));
        pool
    }
}

impl Transport for HttpTransport {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        Box::pin(async move {
            let sent = self.send(self.routes.get(&to.node_id).unwrap_or(&to.address), request).await;
            sent.map_err(|(failure, reason)| Unreachable { node_id: to.node_id, failure, reason })
        })
    }
}

impl Pool {
    fn take(&self) -> Option<Connection> {
        let mut idle = lock(&self.idle);
        idle.retain(|(connection, since)| !connection.is_closed() && since.elapsed() < IDLE_MAX);
        idle.pop().map(|(connection, _)| connection)
    }

    fn put(&self, connection: Connection) {
        let mut idle = lock(&self.idle);
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push((connection, Instant::now()));
        }
    }
}

/// Connects, and checks the versions and the secret of the other node.
async fn open(address: &str, secret: &PeerSecret) -> Result<Connection, Failed> {
    let stream = TcpStream::connect(address).await.map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => (CallFailure::Refused, "the connection was refused".to_owned()),
        _ => (CallFailure::NotConnected, error.to_string()),
    })?;
    // If the socket refuses the option, its first write fails as well.
    let _ = stream.set_nodelay(true);
    let (mut connection, driver) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|error| (CallFailure::NotConnected, error.to_string()))?;
    // It ends when `connection` is dropped.
    tokio::spawn(driver);
    let rejected = |reason: &str| (CallFailure::Rejected, reason.to_owned());
    let (nonce, hello) = handshake::hello();
    let hello = step(&mut connection, handshake::HELLO, hello).await?;
    let hello = handshake::read_hello(&hello).filter(|(versions, _)| VERSIONS.highest_common(*versions).is_some());
    let nonces = [nonce, hello.ok_or_else(|| rejected("this is no peer listener with a common message version"))?.1];
    let proof =
        step(&mut connection, handshake::PROOF, HeaderMap::from_iter([(PROOF_HEADER, secret.prove(Side::Caller, &nonces))])).await?;
    if secret.is_proved(Side::Listener, &nonces, &proof) {
        Ok(connection)
    } else {
        Err(rejected("the listener does not have cluster.secret"))
    }
}

/// One request of the handshake. Returns the headers of its response.
async fn step(connection: &mut Connection, path: &'static str, headers: HeaderMap) -> Result<HeaderMap, Failed> {
    let answered = async {
        connection.ready().await.map_err(broken)?;
        read(connection.send_request(post(path, headers, Bytes::new())).await.map_err(broken)?, PROBLEM_BYTES_MAX).await
    };
    match answered.await {
        Ok((headers, _)) => Ok(headers),
        Err((CallFailure::Broken, reason)) => Err((CallFailure::NotConnected, reason)),
        Err(failed) => Err(failed),
    }
}

fn post(path: &'static str, headers: HeaderMap, body: Bytes) -> Request<Full<Bytes>> {
    let mut request = Request::new(Full::new(body));
    (*request.method_mut(), *request.uri_mut(), *request.headers_mut()) = (Method::POST, Uri::from_static(path), headers);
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
    let problem = serde_json::from_slice::<serde_json::Value>(&body).ok().filter(|problem| problem.get("code").is_none());
    let detail = problem.as_ref().and_then(|problem| problem["detail"].as_str());
    let failure = if head.status.is_client_error() { CallFailure::Rejected } else { CallFailure::Broken };
    Err((failure, detail.map_or_else(|| format!("this is no peer listener: it answers with status {}", head.status), str::to_owned)))
}

fn broken(error: impl std::fmt::Display) -> Failed {
    (CallFailure::Broken, error.to_string())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
