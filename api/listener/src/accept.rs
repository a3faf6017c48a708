//! Accepts TCP connections, limits their number, and closes them on shutdown, independently of the protocol.
//!
//! ```text
//!   shutdown ─ linger ─ Finishing: idle connections close ─ drain timeout ─ Aborting: all others close
//! ```

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use metrics::{Counter, Gauge};
use socket2::{SockRef, TcpKeepalive};
use tidegate_cluster::{Limit, LimitKind, Permit};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Notify, watch};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// Length of the kernel's accept queue. If the queue is full, the kernel resets connections, and their clients cannot
/// know whether a request was processed. The kernel may impose a lower limit (`net.core.somaxconn`).
const BACKLOG: u32 = 4_096;
/// Idle time before the first TCP keep-alive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// Interval between TCP keep-alive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// A connection is closed after this many unanswered TCP keep-alive probes. An unreachable client is thus disconnected
/// two minutes after its last byte arrived.
const KEEPALIVE_PROBES: u32 = 4;
/// How long to pause accepting connections when the process runs out of file handles. The pause ends early if a
/// connection closes.
const EXHAUSTED_PAUSE: Duration = Duration::from_millis(100);
/// Once the connection limit is reached, up to this many extra connections are kept open so that they can be sent an
/// error response. Further connections are closed immediately.
const REFUSING_MAX: usize = 32;
const REFUSAL_WAIT: Duration = Duration::from_secs(1);
const REFUSAL_READ_BYTES: usize = 16 << 10;

/// Chooses the response to a connection that exceeds the connection limit, based on the first bytes from the client.
pub type Refusal = fn(&[u8]) -> &'static [u8];

/// Binds a TCP listener with a large accept backlog.
///
/// # Errors
/// Operating system errors, for example if the host name does not resolve or the port is in use.
pub async fn listen(host: &str, port: u16) -> io::Result<TcpListener> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    for address in tokio::net::lookup_host((host, port)).await? {
        match listen_at(address) {
            Ok(listener) => return Ok(listener),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn listen_at(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // Otherwise the port stays in use for a minute after a restart.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Limits of a listener.
#[derive(Debug)]
pub struct ListenerConfig {
    /// The limit on concurrent connections. Several listeners can share it.
    pub connections: Limit,
    /// The response to connections over the limit. With `None`, they are closed immediately.
    pub refusal: Option<Refusal>,
    /// Counts the open connections.
    pub open: Gauge,
    /// Counts the connections beyond the limit.
    pub refused: Counter,
    /// How long idle connections stay open after a shutdown has begun.
    pub linger: Duration,
    /// How long connections may take to finish after `linger` has elapsed.
    pub drain_timeout: Duration,
}

/// The stage that a shutdown has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShutdownStage {
    Serving,
    /// Idle connections close at once, and busy connections close after finishing their work.
    Finishing,
    /// All connections close at once.
    Aborting,
}

/// One connection's slot in the connection limit. The connection counts as open until all clones are dropped, so
/// whatever keeps the socket open must hold a clone.
#[derive(Debug, Clone)]
pub struct ConnectionGuard {
    _slot: Arc<Slot>,
    stages: watch::Receiver<ShutdownStage>,
    /// The last stage that [`ConnectionGuard::shutdown`] has returned.
    seen: ShutdownStage,
}

impl ConnectionGuard {
    /// Waits until the listener's shutdown reaches a stage that this method has not returned before, and returns it.
    pub async fn shutdown(&mut self) -> ShutdownStage {
        let seen = self.seen;
        // The sender outlives all guards; without it there would be nothing left to serve.
        self.seen = self.stages.wait_for(|stage| *stage > seen).await.map_or(ShutdownStage::Aborting, |stage| *stage);
        self.seen
    }
}

#[derive(Debug)]
struct Slot {
    _permit: Permit,
    _token: TaskTrackerToken,
    ended: Arc<Notify>,
    open: Gauge,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.open.decrement(1.0);
        self.ended.notify_one();
    }
}

/// Accepts connections and spawns `serve` for each, until `shutdown` completes. Then returns as soon as no connection
/// is open.
pub async fn run<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    config: &ListenerConfig,
    shutdown: impl Future<Output = ()>,
    serve: impl Fn(TcpStream, ConnectionGuard) -> F,
) {
    let (stage, stages) = watch::channel(ShutdownStage::Serving);
    let acceptor = Acceptor {
        serve,
        refusal: config.refusal,
        refusing: Limit::new(LimitKind::RefusedConnections, REFUSING_MAX).with_metrics(),
        slots: config.connections.clone(),
        ended: Arc::new(Notify::new()),
        tracker: TaskTracker::new(),
        stages,
        open: config.open.clone(),
        refused: config.refused.clone(),
    };
    let mut shutdown = pin!(shutdown);
    loop {
        tokio::select! {
            () = &mut shutdown => break,
            accepted = listener.accept() => acceptor.take(accepted).await,
        }
    }
    // The system has accepted these connections already, and their clients wait for a response.
    while let Poll::Ready(Ok(accepted)) = poll_fn(|context| Poll::Ready(listener.poll_accept(context))).await {
        acceptor.take(Ok(accepted)).await;
    }
    drop(listener);
    let tracker = &acceptor.tracker;
    tracker.close();
    if tokio::time::timeout(config.linger, tracker.wait()).await.is_ok() {
        return;
    }
    stage.send_replace(ShutdownStage::Finishing);
    if tokio::time::timeout(config.drain_timeout, tracker.wait()).await.is_ok() {
        return;
    }
    tracing::warn!(connections = tracker.len(), "cut off connections with unfinished requests");
    stage.send_replace(ShutdownStage::Aborting);
    tracker.wait().await;
}

struct Acceptor<S> {
    serve: S,
    refusal: Option<Refusal>,
    refusing: Limit,
    slots: Limit,
    /// Notified when a connection ends, which frees a file handle.
    ended: Arc<Notify>,
    /// Tracks open connections.
    tracker: TaskTracker,
    stages: watch::Receiver<ShutdownStage>,
    open: Gauge,
    refused: Counter,
}

impl<F: Future<Output = ()> + Send + 'static, S: Fn(TcpStream, ConnectionGuard) -> F> Acceptor<S> {
    async fn take(&self, accepted: io::Result<(TcpStream, SocketAddr)>) {
        match accepted {
            Ok((stream, _)) => self.begin(stream),
            Err(error) if is_of_one_connection(&error) => {
                tracing::debug!(%error, "a connection closed before it was accepted")
            }
            Err(error) => {
                // No handles or no memory: the next accept would fail at once.
                tracing::warn!(%error, "cannot accept connections");
                let _ = tokio::time::timeout(EXHAUSTED_PAUSE, self.ended.notified()).await;
            }
        }
    }

    fn begin(&self, stream: TcpStream) {
        let Ok(permit) = self.slots.admit(1) else {
            self.refused.increment(1);
            if let Some((refusal, permit)) = self.refusal.zip(self.refusing.admit(1).ok()) {
                tokio::spawn(refuse(stream, refusal, permit));
            }
            return;
        };
        // Disable Nagle's algorithm, because responses are small and clients wait for them. Errors can be ignored: if
        // the socket rejects an option, its first read fails as well.
        let _ = stream.set_nodelay(true);
        let keepalive = TcpKeepalive::new()
            .with_time(KEEPALIVE_IDLE)
            .with_interval(KEEPALIVE_INTERVAL)
            .with_retries(KEEPALIVE_PROBES);
        let _ = SockRef::from(&stream).set_tcp_keepalive(&keepalive);
        self.open.increment(1.0);
        let slot = Slot {
            _permit: permit,
            _token: self.tracker.token(),
            ended: Arc::clone(&self.ended),
            open: self.open.clone(),
        };
        let guard =
            ConnectionGuard { _slot: Arc::new(slot), stages: self.stages.clone(), seen: ShutdownStage::Serving };
        tokio::spawn((self.serve)(stream, guard));
    }
}

fn is_of_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionRefused
    )
}

/// Sends the error response to a connection over the limit, dropping whatever the socket cannot accept immediately.
async fn refuse(mut stream: TcpStream, refusal: Refusal, _permit: Permit) {
    let mut first = Vec::with_capacity(REFUSAL_READ_BYTES);
    let _ = tokio::time::timeout(REFUSAL_WAIT, stream.read_buf(&mut first)).await;

    if let Ok(mut stream) = stream.into_std() {
        let _ = io::Write::write(&mut stream, refusal(&first));
    }
}
