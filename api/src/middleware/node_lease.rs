//! The node begins no request, and checks no credential, unless the voters confirm it.

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use tidegate_cluster::Gateway;

use crate::error::ApiError;

/// Paths that tell an operator what is wrong.
const OPEN_PATHS: [&str; 6] = ["/", "/livez", "/readyz", "/metrics", "/v1/cluster", "/v1/cluster/quorum"];
/// The files of the console and of the documentation.
const OPEN_PREFIXES: [&str; 5] = ["/console", "/docs", "/openapi", "/asyncapi", "/tidegate.js"];

/// Whether a request that has arrived while the node was not confirmed has to wait for that.
pub(super) fn needs_lease(request: &Request, gateway: &Gateway) -> bool {
    let path = request.uri().path();
    let is_open = OPEN_PATHS.contains(&path) || OPEN_PREFIXES.iter().any(|prefix| path.starts_with(prefix));
    !is_open && !gateway.is_draining()
}

/// Waits until the node is confirmed.
///
/// # Errors
/// The response if it has lost its standing.
pub(super) async fn check(gateway: Gateway) -> Result<(), Box<Response>> {
    gateway.check_lease().await.map_err(|error| Box::new(ApiError::from(error).into_response()))
}
