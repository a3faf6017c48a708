//! The routes that administer consumer groups and their offsets.

pub(super) mod admin;
mod offsets;

use tidegate_api::state::ApiState;
use utoipa_axum::router::OpenApiRouter;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().merge(admin::router()).merge(offsets::router())
}
