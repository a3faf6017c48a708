//! Routes that administer the settings, records and dead letters of queues.

mod admin;
mod json;
mod records;
mod snapshots;

use tidegate_api::state::ApiState;
use utoipa_axum::router::OpenApiRouter;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().merge(admin::router()).merge(records::router()).merge(snapshots::router())
}
