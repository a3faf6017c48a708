//! The peer listener, which authenticates other nodes and passes their messages to the [`PeerService`].

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{CONNECTION, CONTENT_TYPE, HOST};
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use tidegate_cluster::broker::peer_service::PeerService;
use tidegate_cluster::peer::body::BodyPart;
use tidegate_cluster::{Limit, LimitKind};
use tidegate_listener::accept::{self, ConnectionGuard, ListenerConfig};
use tidegate_listener::stream::Stream;
use tidegate_listener::tls::Tls;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::body::PeerResponseBody;
use super::handshake::{
    self, FRAME_BYTES, HANDSHAKE_TIMEOUT, IDLE_MAX, MESSAGE_BYTES_MAX, Nonces, PROOF_HEADER, PeerSecret, Side,
    VERSIONS, WINDOW_BYTES,
};
use crate::connection::{SendfileQueue, sendfile_socket, tls_required};

/// The maximum number of open connections from other nodes. Each other node needs about five.
const CONNECTIONS_MAX: usize = 1_024;
/// The maximum number of concurrent requests on one HTTP/2 connection.
const STREAMS_MAX: u32 = 100_000;
/// The timeout for receiving a message.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The response body for a caller that connects without TLS. The calling node reports the `detail`.
const USE_TLS: &str = "{\"detail\":\"this peer listener needs TLS: set tls.peer.certificate.file, tls.peer.key.file and tls.peer.ca.file\"}\n";

type HttpResponse = Response<PeerResponseBody>;

/// Serves other nodes until `shutdown` completes, and then aborts the requests in progress.
pub fn serve(
    listener: TcpListener,
    secret: PeerSecret,
    tls: Option<Tls>,
    service: Arc<PeerService>,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, ()> {
    let config = ListenerConfig {
        connections: Limit::new(LimitKind::Connections, CONNECTIONS_MAX).with_metrics(),
        refusal: None,
        open: metrics::Gauge::noop(),
        refused: metrics::counter!("tidegate_peer_refusals_total"),
        linger: Duration::ZERO,
        drain_timeout: Duration::from_secs(1),
    };
    Box::pin(async move {
        let connection = || Connection {
            secret: secret.clone(),
            service: Arc::clone(&service),
            stage: Mutex::new(Stage::New),
            files: None,
        };
        accept::run(listener, &config, shutdown, |stream, guard| connection().accept(stream, tls.clone(), guard)).await;
    })
}

/// The progress of a connection's handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    New,
    Greeted(Nonces),
    Proved,
    Refused,
}

struct Connection {
    secret: PeerSecret,
    service: Arc<PeerService>,
    stage: Mutex<Stage>,
    /// The queue of file ranges to send with `sendfile`; `None` if the connection cannot use `sendfile`.
    files: Option<Arc<SendfileQueue>>,
}

impl Connection {
    async fn accept(self, stream: TcpStream, tls: Option<Tls>, mut guard: ConnectionGuard) {
        let handshake = Stream::accept(stream, tls.as_ref(), || tls_required(USE_TLS));
        let accepted = tokio::select! {
            accepted = timeout(HANDSHAKE_TIMEOUT, handshake) => accepted,
            _ = guard.shutdown() => return,
        };
        match accepted.unwrap_or_else(|late| Err(late.into())) {
            Ok(Some(stream)) => self.serve(stream, guard).await,
            Ok(None) => {}
            Err(error) => {
                tracing::debug!(%error, "the TLS handshake of a peer connection failed");
                metrics::counter!("tidegate_peer_refusals_total").increment(1);
            }
        }
    }

    async fn serve(self, stream: Stream, mut guard: ConnectionGuard) {
        let sent_bytes = || metrics::counter!("tidegate_replication_sent_bytes_total", "path" => "sendfile");
        let (socket, files) = sendfile_socket(stream, guard.clone(), sent_bytes);
        let this = Arc::new(Self { files, ..self });
        let service = service_fn(|request| {
            let this = Arc::clone(&this);
            async move { Ok::<_, Infallible>(this.answer(request).await) }
        });
        let mut builder = auto::Builder::new(TokioExecutor::new());
        // The socket recognizes placeholders by their address, so hyper must not copy them into its own buffer.
        builder.http1().timer(TokioTimer::new()).header_read_timeout(2 * IDLE_MAX).writev(true);
        let mut shared = builder.http2();
        shared.timer(TokioTimer::new()).keep_alive_interval(IDLE_MAX).keep_alive_timeout(IDLE_MAX);
        shared
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES);
        // Each client long poll can have a peer request open, and cancels that request when the poll ends.
        shared
            .max_concurrent_streams(STREAMS_MAX)
            .max_pending_accept_reset_streams(STREAMS_MAX as usize)
            .max_local_error_reset_streams(None);
        let served = builder.serve_connection(socket, service);
        let is_late = async {
            tokio::time::sleep(HANDSHAKE_TIMEOUT).await;
            *this.stage.lock() != Stage::Proved
        };
        tokio::select! {
            _ = served => {}
            true = is_late => metrics::counter!("tidegate_peer_refusals_total").increment(1),
            _ = guard.shutdown() => {}
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> HttpResponse {
        let is_of_node =
            request.method() == Method::POST && request.headers().get(HOST).is_some_and(|host| host == handshake::HOST);
        let stage = *self.stage.lock();
        match (is_of_node, request.uri().path(), stage) {
            (true, handshake::CALL, Stage::Proved) => Box::pin(self.call(request)).await,
            (true, handshake::HELLO, Stage::New) => self.hello(request.headers()),
            (true, handshake::PROOF, Stage::Greeted(nonces)) => self.proof(&nonces, request.headers()),
            _ => refuse(
                StatusCode::FORBIDDEN,
                "this is the peer listener of a Tidegate node; clients use the node's client listener",
            ),
        }
    }

    fn hello(&self, headers: &HeaderMap) -> HttpResponse {
        let Some((versions, callers_nonce)) = handshake::read_hello(headers) else {
            return refuse(
                StatusCode::BAD_REQUEST,
                "inter-node handshake failed: a hello needs the headers Tidegate-Peer-Versions and Tidegate-Nonce",
            );
        };
        if VERSIONS.highest_common(versions).is_none() {
            let detail = format!(
                "the nodes have no protocol version in common: the caller has the message versions {versions} and \
                 the called node {VERSIONS}; upgrade the older one"
            );
            return refuse(StatusCode::CONFLICT, &detail);
        }
        let (nonce, headers) = handshake::hello();
        *self.stage.lock() = Stage::Greeted([callers_nonce, nonce]);
        accept(headers)
    }

    fn proof(&self, nonces: &Nonces, headers: &HeaderMap) -> HttpResponse {
        if !self.secret.is_proved(Side::Caller, nonces, headers) {
            *self.stage.lock() = Stage::Refused;
            return refuse(StatusCode::FORBIDDEN, "the nodes have different values of cluster.secret");
        }
        *self.stage.lock() = Stage::Proved;
        accept(HeaderMap::from_iter([(PROOF_HEADER, self.secret.prove(Side::Listener, nonces))]))
    }

    async fn call(&self, request: Request<Incoming>) -> HttpResponse {
        // Cluster-internal requests, including replication, use HTTP/1.1.
        let is_own = request.version() == Version::HTTP_11;
        let body = request.into_body();
        let Ok(Ok(message)) = timeout(MESSAGE_TIMEOUT, Limited::new(body, MESSAGE_BYTES_MAX).collect()).await else {
            return refuse(StatusCode::BAD_REQUEST, "the inter-node message is too large or incomplete");
        };
        let response = match self.service.answer(&message.to_bytes()).await {
            Ok(response) => response,
            Err(error) => return refuse(StatusCode::BAD_REQUEST, &error.to_string()),
        };
        if is_own && self.files.is_none() {
            for part in response.0.iter().filter(|part| matches!(part, BodyPart::Files(_))) {
                metrics::counter!("tidegate_replication_sent_bytes_total", "path" => "copy").increment(part.bytes());
            }
        }
        match PeerResponseBody::new(response, self.files.as_ref().filter(|_| is_own)).await {
            Ok(body) => Response::new(body),
            Err(error) => refuse(StatusCode::INTERNAL_SERVER_ERROR, &format!("stored batches cannot be read: {error}")),
        }
    }
}

fn accept(headers: HeaderMap) -> HttpResponse {
    let mut response = HttpResponse::default();
    *response.headers_mut() = headers;
    response
}

/// Builds an error response (RFC 9457) that closes the connection.
fn refuse(status: StatusCode, detail: &str) -> HttpResponse {
    metrics::counter!("tidegate_peer_refusals_total").increment(1);
    let problem = serde_json::json!({"title": status.canonical_reason(), "status": status.as_u16(), "detail": detail});
    let mut response = Response::new(Bytes::from(format!("{problem}\n")).into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}
