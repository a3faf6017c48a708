//! Dispatches each request from another node to the component that handles it.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::broker::Broker;
use crate::membership::controller::ControllerHandle;
use crate::peer::body::PeerBody;
use crate::peer::message::{Kind, MessageError, PeerError, PeerRequest, PeerResponse};

/// The request handler of the peer listener. It serves metadata requests even while the broker is starting.
#[derive(Debug)]
pub struct PeerService {
    controller: Arc<dyn ControllerHandle>,
    broker: OnceLock<Broker>,
}

impl PeerService {
    /// Creates the handler for requests from other nodes. It serves only metadata requests until `set_broker` is
    /// called.
    pub fn new(controller: Arc<dyn ControllerHandle>) -> Arc<Self> {
        Arc::new(Self { controller, broker: OnceLock::new() })
    }

    /// Starts serving requests about partitions as well. Only the first call has an effect.
    pub fn set_broker(&self, broker: &Broker) {
        self.broker.get_or_init(|| broker.clone());
    }

    /// Handles an encoded request and returns the encoded response.
    ///
    /// # Errors
    /// [`MessageError`] if the request cannot be decoded.
    pub fn answer<'a>(&'a self, request: &'a Bytes) -> BoxFuture<'a, Result<PeerBody, MessageError>> {
        Box::pin(self.dispatch(request))
    }

    async fn dispatch(&self, request: &Bytes) -> Result<PeerBody, MessageError> {
        let request = PeerRequest::decode(request)?;
        let from = self.controller.identity();
        let response = match (request.kind, self.broker.get()) {
            (Kind::Replicate, Some(broker)) => return Ok(broker.handle_peer_request(&request).await),
            (Kind::Partition | Kind::Group | Kind::Transaction | Kind::Queue, Some(broker)) => {
                Box::pin(broker.handle_forwarded_request(&request)).await
            }
            // The request is addressed to the partition store, which is not open yet.
            (Kind::Replicate | Kind::Partition | Kind::Group | Kind::Transaction | Kind::Queue, None) => {
                PeerResponse { from, result: Err(PeerError::NotMe) }
            }
            _ => PeerResponse { from, result: Arc::clone(&self.controller).answer(&request).await },
        };
        Ok(response.encode().into())
    }
}
