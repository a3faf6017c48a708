//! Serves the node's Prometheus metrics, which are available even while the node starts and stops.

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::IntoResponse;
use tidegate_api::state::ApiState;
use tidegate_cluster::GroupStats;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// Maximum number of (group, topic) pairs that get their own series, because Prometheus keeps all series in memory.
const LISTED_GROUPS_MAX: usize = 1_000;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(get_metrics))
}

/// Metrics in Prometheus' text format.
#[derive(Debug, ToSchema)]
#[schema(value_type = String)]
struct MetricsText(());

/// Get the node's metrics
///
/// Returns all metrics in Prometheus' text format.
#[utoipa::path(
    get, path = "/metrics", operation_id = "getMetrics", tag = "health",
    responses((status = 200, description = "The metrics", body = MetricsText, content_type = "text/plain"))
)]
async fn get_metrics(state: ApiState) -> impl IntoResponse {
    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8"), (CACHE_CONTROL, "no-store")], render(&state).await)
}

async fn render(state: &ApiState) -> String {
    let Some(render) = &state.config().metrics else { return String::new() };
    let Some(gateway) = state.started() else { return render(None, &GroupStats::default(), &[]) };

    let groups = gateway.group_stats(LISTED_GROUPS_MAX).await;
    let queues = gateway.list_queues(|queue| gateway.coordinates(queue)).await;
    render(Some(gateway), &groups, &queues)
}
