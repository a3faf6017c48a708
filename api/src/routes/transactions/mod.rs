//! The routes of transactions.

mod describe;
mod write;

use utoipa_axum::router::OpenApiRouter;

use crate::state::ApiState;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().merge(write::router()).merge(describe::router())
}
