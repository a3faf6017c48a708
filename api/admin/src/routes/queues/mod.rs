//! Routes that administer the settings, records and dead letters of queues.

mod admin;
mod history;
mod jobs;
mod json;
mod push_json;
mod records;
mod snapshots;
mod topic_name;

use tidegate_api::state::ApiState;
use utoipa_axum::router::OpenApiRouter;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .merge(admin::router())
        .merge(history::router())
        .merge(jobs::router())
        .merge(records::router())
        .merge(snapshots::router())
}
