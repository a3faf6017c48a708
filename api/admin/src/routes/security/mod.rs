//! Routes that administer users, tokens, ACLs and quotas.

mod acls;
mod backup;
mod logins;
mod requests;
mod responses;
mod sign_in;
mod tokens;
mod usage;
mod users;

use tidegate_api::state::ApiState;
use utoipa_axum::router::OpenApiRouter;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .merge(backup::router())
        .merge(tokens::router())
        .merge(usage::router())
        .merge(users::router())
        .merge(logins::router())
        .merge(sign_in::router())
        .merge(acls::router())
}
