use axum::extract::Request;
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderValue, StatusCode};
use axum::routing::{get, post};
use http_body_util::BodyExt;
use tidegate_cluster::{Limit, LimitKind};
use tidegate_listener::accept::{self, ListenerConfig};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::*;

/// A listener with routes of a test. It stops when the sender is dropped.
async fn start(app: Router, idle_timeout: Duration) -> (std::net::SocketAddr, oneshot::Sender<()>, JoinHandle<()>) {
    let server = Arc::new(HttpServer { idle_timeout, ..HttpServer::new(app, &Limits::default()) });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = oneshot::channel::<()>();
    let served = tokio::spawn(async move {
        let linger = Duration::from_millis(10);
        let drain_timeout = Duration::from_millis(50);
        let config = ListenerConfig {
            open: metrics::Gauge::noop(),
            refused: metrics::Counter::noop(),
            connections: Limit::new(LimitKind::Connections, 1),
            refusal: Some(refusal),
            linger,
            drain_timeout,
        };
        let serve = |stream, guard| {
            let server = Arc::clone(&server);
            async move { server.serve(stream, guard).await }
        };
        accept::run(listener, &config, async { drop(stopped.await) }, serve).await;
    });
    (address, stop, served)
}

/// A connection without traffic is closed, unless the handler that reads its body allows the pause.
#[tokio::test]
async fn idle_connections_are_closed_unless_allowed() {
    for is_allowed in [true, false] {
        let read = async move |request: Request| {
            let _idle = request
                .extensions()
                .get::<RequestConnection>()
                .filter(|_| is_allowed)
                .cloned()
                .map(RequestConnection::allow_idle);
            request.into_body().collect().await.map_or(StatusCode::BAD_REQUEST, |_| StatusCode::OK)
        };
        let (address, _stop, _served) = start(Router::new().route("/", post(read)), Duration::from_millis(20)).await;
        let mut client = TcpStream::connect(address).await.unwrap();
        client
            .write_all(b"POST / HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: 2\r\n\r\na")
            .await
            .unwrap();
        tokio::time::sleep(Duration::from_millis(200)).await;
        let _ = client.write_all(b"b").await;
        let mut response = Vec::new();
        let _ = client.read_to_end(&mut response).await;
        assert_eq!(response.starts_with(b"HTTP/1.1 200"), is_allowed, "{}", String::from_utf8_lossy(&response));
    }
}

/// Upgrades a connection to a protocol that returns each byte. Its task reports the first stage of a shutdown, then
/// goes on until it is cut off.
async fn upgrade(
    mut request: Request,
    stages: mpsc::UnboundedSender<ShutdownStage>,
) -> impl axum::response::IntoResponse {
    let mut guard = request.extensions_mut().remove::<ConnectionGuard>().unwrap();
    tokio::spawn(async move {
        let mut socket = hyper_util::rt::TokioIo::new(hyper::upgrade::on(request).await.unwrap());
        let mut shutdown = Some(Box::pin(async move { guard.shutdown().await }));
        loop {
            tokio::select! {
                read = socket.read_u8() => match read {
                    Ok(byte) => socket.write_all(&[byte]).await.unwrap(),
                    Err(_) => return,
                },
                stage = async { shutdown.as_mut().unwrap().await }, if shutdown.is_some() => {
                    stages.send(stage).unwrap();
                    shutdown = None;
                }
            }
        }
    });
    (
        StatusCode::SWITCHING_PROTOCOLS,
        [(UPGRADE, HeaderValue::from_static("echo")), (CONNECTION, HeaderValue::from_static("upgrade"))],
    )
}

async fn upgraded(address: std::net::SocketAddr) -> TcpStream {
    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: echo\r\n\r\n").await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_u8().await.unwrap());
    }
    assert!(head.starts_with(b"HTTP/1.1 101"), "{}", String::from_utf8_lossy(&head));
    client
}

/// An upgraded connection counts as a connection. Its handler is told of a shutdown, and the connection is closed at
/// the end even if the handler does not close it.
#[tokio::test]
async fn upgraded_connections_stay_within_the_limits() {
    let (sender, mut stages) = mpsc::unbounded_channel();
    let app = Router::new().route("/", get(move |request| upgrade(request, sender)));
    let (address, stop, served) = start(app, IDLE_TIMEOUT).await;
    let mut client = upgraded(address).await;
    client.write_u8(7).await.unwrap();
    assert_eq!(client.read_u8().await.unwrap(), 7);
    let mut refused = Vec::new();
    let _ = TcpStream::connect(address).await.unwrap().read_to_end(&mut refused).await;
    assert!(refused.starts_with(b"HTTP/1.1 503"), "it is the only connection that may be open");
    drop(stop);
    assert_eq!(stages.recv().await, Some(ShutdownStage::Finishing));
    served.await.unwrap();
    assert!(client.read_u8().await.is_err(), "it is closed");
}

/// An upgraded connection without traffic is closed.
#[tokio::test]
async fn idle_upgraded_connections_are_closed() {
    let (sender, _stages) = mpsc::unbounded_channel();
    let app = Router::new().route("/", get(move |request| upgrade(request, sender)));
    let (address, _stop, _served) = start(app, Duration::from_millis(100)).await;
    assert!(upgraded(address).await.read_u8().await.is_err());
}
