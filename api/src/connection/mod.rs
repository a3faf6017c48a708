//! Serves HTTP/1.1 and HTTP/2 connections, with or without TLS.
//!
//! ```text
//!   accepted ─ TLS handshake, if any ─ first bytes ─┬─ "PRI" ─ HTTP/2 (ALPN or prior knowledge)
//!                                                   └─ else ── HTTP/1.1 (upgradable)
//! ```
//!
//! Slow connections are closed. [`Limits::head_timeout_ms`] limits the handshake and the request head,
//! [`crate::request`] limits the body, and [`IDLE_TIMEOUT`] limits the time without traffic, including between requests
//! and after an upgrade. A body may pause for longer only if its handler allows that; TCP keep-alive then checks that
//! the client is still reachable.
//!
//! Hyper itself rejects a request head that is not HTTP, or is more than twice the size limit, with a bare 400, 414
//! or 431. A head between the limit and twice the limit reaches the middleware, which returns a problem response.

mod activity;
mod placeholders;
mod service;
mod socket;

use std::io;
use std::ops::ControlFlow;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tidegate_cluster::{Limit, LimitKind};
use tidegate_listener::accept::{ConnectionGuard, ShutdownStage};
use tidegate_listener::client::Client;
use tidegate_listener::stream::Stream;
use tidegate_listener::tls::Tls;
use tidegate_types::Limits;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use self::activity::Activity;
pub(crate) use self::activity::{IdleAllowed, RequestConnection};
pub(crate) use self::placeholders::{PlaceholderBody, SendfileQueue};
use self::service::HttpService;
pub(crate) use self::service::Shortcut;
use self::socket::Socket;
use crate::headers::EVENT_STREAM;
use crate::response::stored_batches::sendfile_bytes;
use crate::state::WaitingBodies;

/// A connection without traffic for this long is closed: between requests, or because its client stopped reading. This
/// is longer than any request may wait for new records.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// The start of the HTTP/2 preface. Three bytes are enough to distinguish it from every HTTP/1 method.
const H2_PREFACE_START: &[u8] = b"PRI";
/// The maximum number of concurrent requests on one HTTP/2 connection.
const H2_STREAMS_MAX: u32 = 256;
const H2_STREAM_WINDOW_BYTES: u32 = 1 << 20;
const H2_CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
const H2_WAITING_BODIES_MAX: usize = (H2_CONNECTION_WINDOW_BYTES / H2_STREAM_WINDOW_BYTES) as usize - 1;
const H2_SEND_BUFFER_BYTES: usize = 512 << 10;
const H2_PING_INTERVAL: Duration = Duration::from_secs(30);
const H2_PING_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum size of hyper's buffer for an HTTP/1.1 connection is the size limit for request headers plus this many
/// bytes. The buffer is kept small because, with hyper's default of 400 KiB, ten thousand connections could use 4 GB.
const BUFFER_BYTES_MORE: usize = 8 << 10;

/// The maximum number of headers in an HTTP/1.1 request: enough for record headers plus the usual HTTP headers. Hyper
/// reserves memory for all of them.
const HEADERS_MAX: usize = 256;

/// The response to a connection beyond the connection limit. It is not a reply to any request, so it has no request id.
const TOO_MANY: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\nretry-after: 1\r\ncontent-type: application/problem+json\r\n\
content-length: 213\r\n\r\n{\"type\":\"https://tidegate.dev/problems/overloaded\",\"title\":\"Overloaded\",\"status\":503,\
\"detail\":\"the node has no room for another connection\",\"code\":\"overloaded\",\"retryable\":true,\"side_effects\":\"none\",\"instance\":\"\"}";

/// The body of the response to plain HTTP on a listener with TLS.
const USE_HTTPS: &str = "This port speaks TLS: use https:// instead of http://.\n";

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The response for a connection beyond the connection limit. An `EventSource` gets no response, because it reconnects
/// after a dropped connection but not after a 503.
pub(crate) fn refusal(first_bytes: &[u8]) -> &'static [u8] {
    let asks_for_events =
        first_bytes.starts_with(b"GET ") && memchr::memmem::find(first_bytes, EVENT_STREAM.as_bytes()).is_some();
    if asks_for_events { b"" } else { TOO_MANY }
}

/// The response to plain HTTP on a listener with TLS.
pub(crate) fn tls_required(body: &str) -> String {
    let head = "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain";
    format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// Serves the connections of one listener.
pub(crate) struct HttpServer {
    app: Router,
    shortcut: Shortcut,
    tls: Option<Tls>,
    head_timeout: Duration,
    idle_timeout: Duration,
    http1: http1::Builder,
    http2: http2::Builder<TokioExecutor>,
}

impl HttpServer {
    pub(crate) fn new(app: Router, limits: &Limits) -> Self {
        // Heads up to twice the limit reach the middleware, which rejects them with a problem response.
        let head_bytes_max = limits.head_bytes.saturating_mul(2);
        let mut http1 = http1::Builder::new();
        http1
            .timer(TokioTimer::new())
            .header_read_timeout(None)
            .max_header_size(head_bytes_max)
            .max_headers(HEADERS_MAX);
        // The socket recognizes placeholders by their address, so hyper must not copy them into its own buffer.
        http1.writev(true);
        http1.max_buf_size(head_bytes_max.saturating_add(BUFFER_BYTES_MORE));
        let mut http2 = http2::Builder::new(TokioExecutor::new());
        http2
            .timer(TokioTimer::new())
            .max_concurrent_streams(H2_STREAMS_MAX)
            .max_header_list_size(u32::try_from(head_bytes_max).unwrap_or(u32::MAX))
            .initial_stream_window_size(H2_STREAM_WINDOW_BYTES)
            .initial_connection_window_size(H2_CONNECTION_WINDOW_BYTES)
            .max_send_buf_size(H2_SEND_BUFFER_BYTES)
            .keep_alive_interval(H2_PING_INTERVAL)
            .keep_alive_timeout(H2_PING_TIMEOUT);
        let head_timeout = Duration::from_millis(limits.head_timeout_ms);
        Self {
            app,
            shortcut: Arc::new(|request, _| ControlFlow::Continue(request)),
            tls: None,
            head_timeout,
            idle_timeout: IDLE_TIMEOUT,
            http1,
            http2,
        }
    }

    /// Installs `shortcut`, a fast path that can handle a request before it reaches the router.
    pub(crate) fn with_shortcut(self, shortcut: Shortcut) -> Self {
        Self { shortcut, ..self }
    }

    /// Enables TLS for all connections if `tls` is `Some`.
    pub(crate) fn with_tls(self, tls: Option<Tls>) -> Self {
        Self { tls, ..self }
    }

    /// Serves one connection until it closes.
    pub(crate) async fn serve(&self, stream: TcpStream, guard: ConnectionGuard) {
        // Errors of a connection are caused by its client: it disconnected, was too slow, or sent no HTTP.
        if let Err(error) = self.try_serve(stream, guard).await {
            tracing::debug!(%error, "connection ended");
        }
    }

    /// Performs the TLS handshake, if any, and reads the first bytes. Returns `None` if the client disconnected.
    async fn begin(&self, stream: TcpStream) -> io::Result<Option<(Stream, Bytes)>> {
        let accepted = Stream::accept(stream, self.tls.as_ref(), || tls_required(USE_HTTPS)).await;
        let Some(mut stream) =
            accepted.inspect_err(|_| metrics::counter!("tidegate_tls_handshake_failures_total").increment(1))?
        else {
            return Ok(None);
        };
        let prefix = first_bytes(&mut stream).await?;
        Ok((!prefix.is_empty()).then_some((stream, prefix)))
    }

    async fn try_serve(&self, stream: TcpStream, mut guard: ConnectionGuard) -> Result<(), BoxError> {
        // Boxing keeps the task small, which matters because the task lives as long as the connection.
        let begun = tokio::select! {
            begun = Box::pin(tokio::time::timeout(self.head_timeout, self.begin(stream))) => begun??,
            _ = guard.shutdown() => return Ok(()), // There is no request yet.
        };
        let Some((stream, prefix)) = begun else { return Ok(()) };
        let client = Arc::new(Client::of(&stream)?);
        let activity = Arc::new(Activity::new(self.idle_timeout));
        let connection = self.connect(stream, prefix, client, &activity, &guard);
        drive(connection, &activity, guard).await
    }

    /// Starts HTTP/1.1 or HTTP/2 on the connection, depending on its first bytes.
    fn connect(
        &self,
        stream: Stream,
        prefix: Bytes,
        client: Arc<Client>,
        activity: &Arc<Activity>,
        guard: &ConnectionGuard,
    ) -> Pin<Box<dyn Connection>> {
        let is_http2 = prefix.starts_with(H2_PREFACE_START);
        let head_timeout = (!is_http2).then_some(self.head_timeout);
        let mut socket = Socket::new(stream, prefix, guard.clone(), Arc::clone(activity), head_timeout);
        let app = self.app.clone();
        let shortcut = Arc::clone(&self.shortcut);
        let service = HttpService {
            app,
            shortcut,
            client,
            activity: Arc::clone(activity),
            guard: guard.clone(),
            sendfile_queue: None,
            waiting_bodies: is_http2
                .then(|| WaitingBodies(Limit::new(LimitKind::WaitingBodies, H2_WAITING_BODIES_MAX))),
        };
        if is_http2 {
            Box::pin(self.http2.serve_connection(socket, service))
        } else {
            let service = HttpService { sendfile_queue: socket.enable_sendfile(sendfile_bytes), ..service };
            Box::pin(self.http1.serve_connection(socket, service).with_upgrades())
        }
    }
}

/// Returns a socket without timeouts, and its `sendfile` queue. A TLS socket has no such queue.
pub(crate) fn sendfile_socket(
    stream: Stream,
    guard: ConnectionGuard,
    counter: fn() -> metrics::Counter,
) -> (impl hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static, Option<Arc<SendfileQueue>>) {
    let mut socket = Socket::new(stream, Bytes::new(), guard, Arc::new(Activity::new(IDLE_TIMEOUT)), None);
    let queue = socket.enable_sendfile(counter);
    (socket, queue)
}

/// Reads enough bytes to detect the protocol. The result is empty if the client disconnected.
async fn first_bytes(stream: &mut Stream) -> io::Result<Bytes> {
    let mut first = [0; 24];
    let mut length = 0;
    loop {
        let read = stream.read(&mut first[length..]).await?;
        length += read;
        let is_known = length >= H2_PREFACE_START.len() || !H2_PREFACE_START.starts_with(&first[..length]);
        if is_known || read == 0 {
            return Ok(Bytes::copy_from_slice(&first[..length]));
        }
    }
}

/// A connection that can finish its requests and then close.
trait Connection: Future<Output = Result<(), hyper::Error>> + Send {
    fn finish(self: Pin<&mut Self>);
}

impl Connection for http1::UpgradeableConnection<Socket, HttpService> {
    fn finish(self: Pin<&mut Self>) {
        self.graceful_shutdown();
    }
}

impl Connection for http2::Connection<Socket, HttpService, TokioExecutor> {
    fn finish(self: Pin<&mut Self>) {
        self.graceful_shutdown();
    }
}

/// Serves a connection until it ends, is upgraded, is idle for too long, or is cut off by a shutdown.
async fn drive(
    mut connection: Pin<Box<dyn Connection>>,
    activity: &Activity,
    mut guard: ConnectionGuard,
) -> Result<(), BoxError> {
    let mut idle = pin!(activity.idle());
    loop {
        let interruption = async {
            tokio::select! {
                () = idle.as_mut() => Err("nothing moved"),
                stage = guard.shutdown() => if stage == ShutdownStage::Aborting { Err("cut off by the stop") } else { Ok(()) },
            }
        };
        // `FuturesUnordered` polls the future only when that future is woken. This avoids needless polls, each of which
        // takes a lock that all connections share.
        let mut interruption = FuturesUnordered::from_iter([interruption]);
        tokio::select! {
            ended = connection.as_mut() => return Ok(ended?),
            Some(may_finish) = interruption.next() => may_finish?,
        }
        connection.as_mut().finish();
    }
}

#[cfg(test)]
mod tests;
