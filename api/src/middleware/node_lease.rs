//! Enforces the node lease. The node starts no request and checks no credential unless its lease is valid. The lease
//! stays valid only while a majority of the voters keep renewing it.

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use tidegate_cluster::Gateway;

use crate::error::ApiError;

/// Paths that are served even if the metadata quorum stops renewing the node's lease, so that operators can diagnose
/// the node.
const OPEN_PATHS: [&str; 6] = ["/", "/livez", "/readyz", "/metrics", "/v1/cluster", "/v1/cluster/quorum"];
/// The path prefixes of the console and the documentation, which are served even if the node's lease has expired.
const OPEN_PREFIXES: [&str; 5] = ["/console", "/docs", "/openapi", "/asyncapi", "/tidegate.js"];

/// Whether the request requires a valid node lease, the metadata quorum's time-limited permission to serve clients. The
/// paths in `OPEN_PATHS` and `OPEN_PREFIXES` need none. During shutdown, no request does.
pub(super) fn needs_lease(request: &Request, gateway: &Gateway) -> bool {
    let path = request.uri().path();
    let is_open = OPEN_PATHS.contains(&path) || OPEN_PREFIXES.iter().any(|prefix| path.starts_with(prefix));
    !is_open && !gateway.is_draining()
}

/// Waits until the node has a valid lease, the metadata quorum's time-limited permission to serve clients.
///
/// # Errors
/// The response to send if the lease has expired.
pub(super) async fn check(gateway: Gateway) -> Result<(), Box<Response>> {
    gateway.check_lease().await.map_err(|error| Box::new(ApiError::from(error).into_response()))
}
