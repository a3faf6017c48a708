//! The routes of queues.

mod admin;
mod json;
mod records;
mod work;

use utoipa_axum::router::OpenApiRouter;

use crate::state::ApiState;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().merge(admin::router()).merge(work::router()).merge(records::router())
}
