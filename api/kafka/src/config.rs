//! The settings of the listener.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_cluster::{Gateway, Limit};
use tidegate_listener::jwt::Issuers;
use tidegate_listener::tls::Tls;
use tidegate_types::limits::Limits;

use crate::context::Context;
use crate::wire::{Body, Request, WireError};

/// Decodes a request that the connection does not handle itself. The future returns the body of the response.
pub type Dispatch = for<'c> fn(&'c Context, &Request) -> Result<BoxFuture<'c, Result<Body, WireError>>, WireError>;

/// What the listener needs of its node.
#[derive(Debug)]
pub struct KafkaConfig {
    /// The handlers of all requests but Produce, Fetch and the login.
    pub dispatch: Dispatch,
    /// The gateway of a client without a credential, on a node that needs none.
    pub gateway: Gateway,
    /// Whether a client has to log in, or have a certificate.
    pub requires_credentials: bool,
    /// The identity providers whose tokens are accepted.
    pub issuers: Option<Arc<Issuers>>,
    /// `None` for plain connections.
    pub tls: Option<Tls>,
    /// The node's address for HTTP. The log names it when a client has mistaken the port.
    pub http_address: String,
    /// The limit on connections, which the listener for HTTP shares.
    pub connections: Limit,
    /// `body_bytes` limits a frame, unless it is a produce.
    pub limits: Limits,
    /// How long requests may take to finish when the node stops.
    pub drain_timeout: Duration,
}
