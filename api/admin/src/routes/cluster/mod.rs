//! Routes that administer nodes, cluster configs, the metadata quorum and replicas.

mod config;
mod elections;
mod members;
mod nodes;
mod quorum;
mod reassignments;

use tidegate_api::state::ApiState;
use utoipa_axum::router::OpenApiRouter;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .merge(nodes::router())
        .merge(config::router())
        .merge(members::router())
        .merge(quorum::router())
        .merge(reassignments::router())
        .merge(elections::router())
}
