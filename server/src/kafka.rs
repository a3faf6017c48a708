//! Binds and serves the node's port for Kafka clients.

use std::convert::Infallible;
use std::io::ErrorKind;

use tidegate_api::{ApiState, listen};
use tidegate_cluster::{Gateway, KafkaAddress};
use tidegate_kafka::KafkaConfig;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::config::{Address, KafkaListener};
use crate::start::{StartError, advertised_address};

/// The listening socket for Kafka clients, which is bound but serves no requests yet.
#[derive(Debug)]
pub(crate) struct KafkaPort {
    listener: TcpListener,
    pub(crate) advertised: KafkaAddress,
}

impl KafkaPort {
    pub(crate) fn bound(&self) -> Option<std::net::SocketAddr> {
        self.listener.local_addr().ok()
    }

    /// Binds the Kafka listener. Returns `None` if the node has none, or if the listener has the default port and that
    /// port is already in use.
    pub(crate) async fn bind(config: Option<&KafkaListener>) -> Result<Option<Self>, StartError> {
        let Some(KafkaListener { address, advertised, is_default }) = config else { return Ok(None) };
        let refuse = |source| StartError::Listen { address: address.clone(), source };
        let listener = match listen(&address.host, address.port).await {
            Err(error) if *is_default && error.kind() == ErrorKind::AddrInUse => {
                tracing::warn!(
                    "{address} is in use, so the node serves no Kafka clients; choose another port with --kafka-listen"
                );
                return Ok(None);
            }
            bound => bound.map_err(refuse)?,
        };

        let bound = listener.local_addr().map_err(refuse)?;
        let Address { host, port } = advertised_address(advertised.as_ref(), address, bound);
        tracing::info!(address = %bound, "the port for Kafka's clients is open");
        Ok(Some(Self { listener, advertised: KafkaAddress { host, port } }))
    }

    /// Closes each new Kafka connection while the node is starting, so that the client tries another node instead of
    /// waiting.
    pub(crate) async fn refuse_clients(port: Option<&Self>) -> Infallible {
        if let Some(port) = port {
            // After an error, connections wait in the system's queue.
            while port.listener.accept().await.is_ok() {}
        }
        std::future::pending().await
    }

    /// Starts serving Kafka clients with the same accounts, TLS settings and limits as the HTTP listener. The task ends
    /// when the node shuts down.
    pub(crate) fn serve(self, gateway: Gateway, http: &ApiState, http_address: String) -> JoinHandle<()> {
        let shared = http.config();
        let config = KafkaConfig {
            dispatch: tidegate_kafka_handlers::dispatch,
            gateway: gateway.clone(),
            requires_credentials: shared.auth.is_some(),
            issuers: shared.issuers.clone(),
            tls: shared.tls.clone(),
            http_address,
            connections: http.connection_limit(),
            limits: shared.limits.clone(),
            drain_timeout: shared.drain_timeout,
        };
        tokio::spawn(tidegate_kafka::serve(self.listener, config, async move { gateway.until_draining().await }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A port that is in use fails the start only if it was configured.
    #[tokio::test]
    async fn only_the_default_port_is_optional() {
        let address = Address { host: "127.0.0.1".to_owned(), port: 0 };
        let mut config = KafkaListener { address, advertised: None, is_default: true };
        let first = KafkaPort::bind(Some(&config)).await.unwrap().unwrap();

        config.address.port = first.advertised.port;
        assert!(KafkaPort::bind(Some(&config)).await.unwrap().is_none());

        config.is_default = false;
        assert!(matches!(KafkaPort::bind(Some(&config)).await, Err(StartError::Listen { .. })));
    }
}
