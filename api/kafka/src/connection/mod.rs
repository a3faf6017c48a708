//! Accepts connections, and gives each its own task.

mod closed;
mod frames;
mod meters;
mod request_loop;
mod sender;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_listener::accept::{self, ConnectionGuard, ListenerConfig, ShutdownStage};
use tidegate_listener::client::Client;
use tidegate_listener::refusal_log::RefusalLog;
use tidegate_listener::stream::Stream;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

use self::closed::Closed;
use self::meters::Meters;
use self::request_loop::{LOGIN_TIMEOUT, RequestLoop};
use crate::config::KafkaConfig;
use crate::context::Connection;

struct Server {
    config: KafkaConfig,
    meters: Meters,
    refusals: RefusalLog,
    missing_topics: Arc<RefusalLog>,
}

/// Serves Kafka's protocol until `shutdown` completes and the requests in progress have finished.
pub async fn serve(listener: TcpListener, config: KafkaConfig, shutdown: impl Future<Output = ()>) {
    let limits = ListenerConfig {
        connections: config.connections.clone(),
        refusal: None,
        open: metrics::gauge!("tidegate_kafka_connections"),
        refused: metrics::counter!("tidegate_connections_refused_total"),
        linger: Duration::ZERO,
        drain_timeout: config.drain_timeout,
    };
    let server = Arc::new(Server {
        config,
        meters: Meters::new(),
        refusals: RefusalLog::default(),
        missing_topics: Arc::default(),
    });
    let accepted = AtomicU64::new(0);

    let begin = |stream, guard| Arc::clone(&server).begin(stream, accepted.fetch_add(1, Ordering::Relaxed), guard);
    accept::run(listener, &limits, shutdown, begin).await;
}

impl Server {
    fn begin(self: Arc<Self>, stream: TcpStream, number: u64, mut guard: ConnectionGuard) -> BoxFuture<'static, ()> {
        let accepted_at = Instant::now();
        Box::pin(async move {
            let Ok(address) = stream.peer_addr() else { return };
            let served = tokio::select! {
                biased;
                served = Box::pin(self.serve_requests(stream, number, accepted_at, guard.clone())) => served,
                () = async { while guard.shutdown().await < ShutdownStage::Aborting {} } => Ok(()),
            };

            if let Err(Closed::Because(reason)) = served {
                metrics::counter!("tidegate_kafka_connections_closed_total").increment(1);
                self.refusals.warn(&format!("the connection of the Kafka client {} is closed: {reason}", address.ip()));
            }
        })
    }

    async fn serve_requests(
        &self,
        stream: TcpStream,
        number: u64,
        accepted_at: Instant,
        guard: ConnectionGuard,
    ) -> Result<(), Closed> {
        let handshake = timeout(LOGIN_TIMEOUT, Stream::accept(stream, self.config.tls.as_ref(), String::new)).await;
        let stream = handshake.unwrap_or(Ok(None)).map_err(|error| Closed::Because(error.to_string()))?;
        let stream = stream.ok_or(Closed::Quietly)?;

        let client = Client::of(&stream)?;
        let connection = Arc::new(Connection {
            client,
            missing_topics: Arc::clone(&self.missing_topics),
            number,
            accepted_at,
            closing: OnceLock::new(),
            share_session: Default::default(),
        });
        RequestLoop::new(&self.config, &self.meters, &connection, stream).run(guard).await
    }
}
