//! Routes for the node's limits, metrics, statistics, API documentation and console.

pub(crate) mod console;
pub(crate) mod docs;
mod limits;
mod metrics;
pub(super) mod stats;

use tidegate_api::state::ApiState;
use utoipa_axum::router::OpenApiRouter;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().merge(docs::router()).merge(stats::router()).merge(limits::router()).merge(metrics::router())
}
