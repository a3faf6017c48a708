//! The routes of consumer groups.

mod members;
mod offsets;

use utoipa_axum::router::OpenApiRouter;

use crate::state::ApiState;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().merge(members::router()).merge(offsets::router())
}
