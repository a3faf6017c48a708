//! The liveness and readiness routes, which also respond while the node is starting or stopping.

use axum::Router;
use axum::extract::RawQuery;
use axum::http::header::{ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFRESH};
use axum::response::IntoResponse;
use axum::routing::{get, options};
use serde::Serialize;
use tidegate_cluster::{ClusterDescription, Error};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::ErrorCode;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::error::ApiError;
use crate::response::json::JsonBody;
use crate::schemas::health::{Health, ReadinessQuery};
use crate::state::ApiState;

const NO_STORE: &str = "no-store";
const METHODS: &str = "GET, HEAD, OPTIONS";

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(get_liveness)).routes(routes!(get_readiness))
}

/// Routes for the default health checks of load balancers: `GET /`, and `OPTIONS` on the health paths. They are not in
/// the OpenAPI document.
pub(crate) fn defaults_of_load_balancers() -> Router<ApiState> {
    Router::new()
        .route("/", get(get_root).options(ask_readiness))
        .route("/livez", options(async || [(ALLOW, METHODS), (CACHE_CONTROL, NO_STORE)]))
        .route("/readyz", options(ask_readiness))
}

/// A page with links to the console and the documentation. It is not a redirect, because many load balancers accept
/// only status 200.
async fn get_root(state: ApiState) -> Result<impl IntoResponse, ApiError> {
    const PAGE: &str = "<!DOCTYPE html>\n<title>Tidegate</title>\n<p>The node is ready. <a href=\"console/\">Its console</a>, <a href=\"docs/\">its API</a></p>\n";
    ready_cluster(&state, false)?;
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CONTENT_SECURITY_POLICY, "default-src 'none'; frame-ancestors 'none'"),
        (CACHE_CONTROL, NO_STORE),
        (REFRESH, "0; url=docs/"),
    ];
    Ok((headers, PAGE))
}

/// The response to `OPTIONS`. Its status shows readiness.
pub(crate) async fn ask_readiness(state: ApiState) -> Result<impl IntoResponse, ApiError> {
    ready_cluster(&state, false)?;
    Ok([(ALLOW, METHODS), (CACHE_CONTROL, NO_STORE)])
}

/// Returns the cluster's description if the node is ready. Otherwise returns an error whose `checks` field names the
/// readiness check that failed.
fn ready_cluster(state: &ApiState, must_be_in_sync: bool) -> Result<ClusterDescription, ApiError> {
    let gateway = state.node().map_err(|error| {
        let check = if error.code() == ErrorCode::Starting { "started" } else { "not-draining" };
        error.with("checks", vec![check])
    })?;
    let cluster = gateway.describe_cluster();
    let readiness = gateway.readiness();
    if !readiness.is_online {
        return Err(ApiError::from(Error::NodeLeaseExpired).with("checks", vec!["node-lease"]));
    }

    let (check, detail) = match readiness.lagging_replicas {
        _ if cluster.controller.is_none() && must_be_in_sync => {
            ("metadata-leader", "the metadata quorum currently has no leader".to_owned())
        }
        lagging @ 1.. if must_be_in_sync => {
            ("in-sync", format!("replicas of this node that are not in sync: {lagging}"))
        }
        _ => return Ok(cluster),
    };
    Err(ApiError::new(ErrorCode::LeaderUnavailable, detail).with("checks", vec![check]))
}

/// The state of the node.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"status": "ready"}))]
struct HealthReport {
    /// The node's status: `alive` from `/livez`, or `ready` from `/readyz`.
    status: &'static str,
    /// Current problems, such as offline partitions or a full disk. Present only with the query parameter `verbose`.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    health: Option<Health>,
}

/// Check that the process is alive
///
/// If the status is not 200, the process has to be restarted.
#[utoipa::path(
    get, path = "/livez", operation_id = "getLiveness", tag = "health",
    responses((status = 200, description = "The process is alive", body = HealthReport, example = json!({"status": "alive"})))
)]
async fn get_liveness() -> impl IntoResponse {
    ([(CACHE_CONTROL, NO_STORE)], JsonBody(HealthReport { status: "alive", health: None }))
}

/// Check that the node accepts requests
///
/// Returns 503 while the node is starting or stopping. Also returns 503 while the node is fenced or has lost contact
/// with a majority of the metadata quorum. `checks` names the failed check. Faults such as an offline partition or a
/// full disk do not cause a 503, because the node still serves all other requests. Use `verbose` to list the faults.
#[utoipa::path(
    get, path = "/readyz", operation_id = "getReadiness", tag = "health", params(ReadinessQuery),
    responses(
        (status = 200, description = "The node accepts requests", body = HealthReport, example = json!({"status": "ready"})),
    )
)]
async fn get_readiness(state: ApiState, RawQuery(query): RawQuery) -> Result<impl IntoResponse, ApiError> {
    let query = ReadinessQuery::read(&query.unwrap_or_default());
    let cluster = ready_cluster(&state, query.demands_in_sync())?;
    if query.is_verbose() {
        // Faults reveal topic names, so listing them needs a permission.
        state.gateway()?.authorize(Operation::Describe, Resource::CLUSTER)?;
    }
    let health = query.is_verbose().then(|| Health::from(&cluster.health));
    Ok(([(CACHE_CONTROL, NO_STORE)], JsonBody(HealthReport { status: "ready", health })))
}
