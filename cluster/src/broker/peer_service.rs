//! Answers the calls of other nodes: passes each to the part of this node that it concerns.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::broker::Broker;
use crate::membership::controller::ControllerHandle;
use crate::peer::body::PeerBody;
use crate::peer::message::{Kind, MessageError, PeerError, PeerRequest, PeerResponse};

/// What the peer listener calls. Calls about the metadata are answered while the broker starts.
#[derive(Debug)]
pub struct PeerService {
    controller: Arc<dyn ControllerHandle>,
    broker: OnceLock<Broker>,
}

impl PeerService {
    /// The service of a node whose broker has not started yet.
    pub fn new(controller: Arc<dyn ControllerHandle>) -> Arc<Self> {
        Arc::new(Self { controller, broker: OnceLock::new() })
    }

    /// Answers calls about partitions too from now on. Only the first call has an effect.
    pub fn set_broker(&self, broker: &Broker) {
        self.broker.get_or_init(|| broker.clone());
    }

    /// Answers an encoded request with an encoded response.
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
            (Kind::Replicate, Some(broker)) => return Ok(broker.answer_peer(&request).await),
            (Kind::Partition | Kind::Group | Kind::Transaction | Kind::Queue, Some(broker)) => {
                Box::pin(broker.answer_for_client(&request)).await
            }
            // The caller expects the store of the partitions, which is not open yet.
            (Kind::Replicate | Kind::Partition | Kind::Group | Kind::Transaction | Kind::Queue, None) => {
                PeerResponse { from, result: Err(PeerError::NotMe) }
            }
            _ => PeerResponse { from, result: Arc::clone(&self.controller).answer(&request).await },
        };
        Ok(response.encode().into())
    }
}
