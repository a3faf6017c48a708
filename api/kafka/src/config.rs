//! The settings of the Kafka listener.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_cluster::{Gateway, Limit};
use tidegate_listener::jwt::Issuers;
use tidegate_listener::tls::Tls;
use tidegate_types::limits::Limits;

use crate::context::Context;
use crate::wire::{Body, Request, WireError};

/// A function that decodes a Kafka request and starts its handler. The returned future yields the response body.
pub type Dispatch = for<'c> fn(&'c Context, &Request) -> Result<BoxFuture<'c, Result<Body, WireError>>, WireError>;

/// The settings and node services that the Kafka listener needs.
#[derive(Debug)]
pub struct KafkaConfig {
    /// The function that handles all requests except `Produce`, `Fetch` and the login requests.
    pub dispatch: Dispatch,
    /// The handle that runs the requests of a client that has not logged in, if the node requires no credentials.
    pub gateway: Gateway,
    /// Whether clients must authenticate, either by a SASL login or with a client certificate.
    pub requires_credentials: bool,
    /// The identity providers whose tokens are accepted.
    pub issuers: Option<Arc<Issuers>>,
    /// The listener's TLS settings; `None` for plaintext connections.
    pub tls: Option<Tls>,
    /// The node's HTTP address. It is logged when a client sends HTTP to the Kafka port.
    pub http_address: String,
    /// The limit on open connections, shared with the HTTP listener.
    pub connections: Limit,
    /// The node's limits. `body_bytes` limits the size of every Kafka request except `Produce`.
    pub limits: Limits,
    /// How long requests may take to finish when the node stops.
    pub drain_timeout: Duration,
}
