//! The door of the node: it begins no request, and checks no credential, unless the voters confirm it.

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use tidegate_cluster::Gateway;

use crate::error::ApiError;
use crate::routes::follow::reconnect_later;

/// Paths that tell an operator what is wrong.
const OPEN_PATHS: [&str; 6] = ["/", "/livez", "/readyz", "/metrics", "/v1/cluster", "/v1/cluster/quorum"];
/// The files of the console and of the documentation.
const OPEN_PREFIXES: [&str; 4] = ["/console", "/docs", "/openapi", "/asyncapi"];

/// A request that has arrived while the node was not confirmed.
pub(super) struct Doubted {
    gateway: Gateway,
    /// The refusal for a client that gives up for good after an error.
    reconnect: Option<Response>,
}

impl Doubted {
    /// `None` if the request needs no confirmation.
    pub(super) fn of(request: &Request, gateway: &Gateway) -> Option<Box<Self>> {
        let path = request.uri().path();
        let is_open = OPEN_PATHS.contains(&path) || OPEN_PREFIXES.iter().any(|prefix| path.starts_with(prefix));
        (!is_open && !gateway.is_draining()).then(|| Box::new(Self { gateway: gateway.clone(), reconnect: reconnect_later(request) }))
    }

    /// Waits until the node is confirmed.
    ///
    /// # Errors
    /// The response if it has lost its standing.
    pub(super) async fn wait(self: Box<Self>) -> Result<(), Box<Response>> {
        let Self { gateway, reconnect } = *self;
        gateway.confirm().await.map_err(|error| Box::new(reconnect.unwrap_or_else(|| ApiError::from(error).into_response())))
    }
}
