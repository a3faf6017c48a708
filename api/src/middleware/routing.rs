//! Handles the request headers for cluster-aware clients: `Metadata-Version` and `Route`.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName};
use tidegate_cluster::Gateway;
use tidegate_types::{ErrorCode, PartitionIndex};

use crate::error::ApiError;
use crate::headers::{ROUTE, has_any, is_direct};
use crate::state::ApiState;

/// In a response, the node's metadata version. In a request, the version that the node must reach before it handles the
/// request.
const METADATA_VERSION: HeaderName = HeaderName::from_static("metadata-version");
static ROUTING_HEADERS: [HeaderName; 2] = [METADATA_VERSION, ROUTE];

/// The preconditions set by `Metadata-Version` and `Route`.
#[derive(Debug)]
pub(super) struct RoutingHeaders {
    version: Option<u64>,
    /// With `Route: direct`, the partition that this node must lead to accept the request.
    led: Option<PathPartition>,
}

#[derive(Debug)]
struct PathPartition {
    topic: String,
    partition: PartitionIndex,
}

impl RoutingHeaders {
    /// Parses `Metadata-Version` and `Route`; `None` if they set no precondition. `template` is the route's path.
    ///
    /// # Errors
    /// 400 `malformed-header`.
    pub(super) fn of(request: &Request, template: Option<&str>) -> Result<Option<Self>, ApiError> {
        let headers = request.headers();
        if !has_any(headers, &ROUTING_HEADERS) {
            return Ok(None);
        }
        let version = headers.get(METADATA_VERSION).map(|value| value.to_str().ok().and_then(|text| text.parse().ok()));
        let version = version
            .map(|read| read.ok_or_else(|| ApiError::malformed_header("Metadata-Version", "it is not a number")));
        let routing = Self {
            version: version.transpose()?,
            led: is_direct(headers).then(|| partition_in_path(request.uri().path(), template?)).flatten(),
        };
        Ok((routing.version.is_some() || routing.led.is_some()).then_some(routing))
    }

    /// Waits until this node's metadata has reached the version in the `Metadata-Version` header. Returns at once if
    /// the node is still starting.
    ///
    /// # Errors
    /// 503 `leader-unavailable` if the node does not get the version in time.
    pub(super) async fn catch_up(&self, state: &ApiState) -> Result<(), ApiError> {
        let Some(gateway) = state.started() else { return Ok(()) };
        if let Some(version) = self.version
            && !gateway.catch_up(version).await
        {
            return Err(ApiError::new(
                ErrorCode::LeaderUnavailable,
                format!("this node does not have metadata version {version} yet (header Metadata-Version); retry"),
            ));
        }
        Ok(())
    }

    /// With `Route: direct`, checks that this node leads the requested partition.
    ///
    /// # Errors
    /// 421 `not-leader`.
    pub(super) fn check_leader(&self, gateway: Option<&Gateway>) -> Result<(), ApiError> {
        let Some((led, gateway)) = self.led.as_ref().zip(gateway) else { return Ok(()) };
        Ok(gateway.check_leader(&led.topic, led.partition)?)
    }
}

/// Adds the `Metadata-Version` header to a response. A single-node cluster omits the header.
pub(super) fn add_version(headers: &mut HeaderMap, state: &ApiState) {
    if let Some(version) = state.started().and_then(Gateway::shared_version) {
        headers.insert(METADATA_VERSION, version.into());
    }
}

fn partition_in_path(path: &str, template: &str) -> Option<PathPartition> {
    let part =
        |name: &str| template.split('/').zip(path.split('/')).find(|(part, _)| *part == name).map(|(_, value)| value);
    Some(PathPartition {
        topic: part("{topic}")?.to_owned(),
        partition: PartitionIndex::new(part("{partition}")?.parse().ok()?),
    })
}
