//! The routes that show a node: health, limits, rates, documentation and the console.

pub(crate) mod console;
pub(crate) mod docs;
pub(crate) mod health;
mod limits;
mod stats;

use utoipa_axum::router::OpenApiRouter;

use crate::state::ApiState;

pub(super) fn router(render_document: fn() -> String) -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .merge(health::router())
        .merge(docs::router(render_document))
        .merge(stats::router())
        .merge(limits::router())
}
