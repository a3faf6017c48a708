//! The route that lists the client addresses with recent failed logins.

use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::Query;
use tidegate_api::request::paging::read_limit;
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_model::security::FailedLogins;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(list_failed_logins))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct FailedLoginsQuery {
    /// Maximum number of addresses.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
}

/// The failed logins from one address.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"address": "192.0.2.7", "failures": 10, "throttled": true, "users": ["alice"]}))]
struct FailedLoginsItem {
    /// An IPv4 address, or an IPv6 network such as `2001:db8::/64`.
    address: String,
    /// The number of recent failed logins, plus the attempts that are waiting to be checked. For each user name, the
    /// count decreases by one every six seconds.
    failures: u32,
    /// Whether logins from this address currently get 429 for at least one user name.
    throttled: bool,
    /// The user names tried from this address. Names that match no user are omitted, because they may be passwords.
    users: Vec<String>,
}

impl From<FailedLogins> for FailedLoginsItem {
    fn from(failed: FailedLogins) -> Self {
        Self {
            address: if failed.address.is_ipv6() {
                format!("{}/64", failed.address)
            } else {
                failed.address.to_string()
            },
            failures: failed.failures,
            throttled: failed.is_throttled,
            users: failed.users.iter().map(|user| user.short_name().to_owned()).collect(),
        }
    }
}

/// The addresses with recent failed logins.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct FailedLoginsList {
    /// The client addresses with failed logins, in descending order of their number of failures.
    items: Vec<FailedLoginsItem>,
}

/// List failed logins
///
/// Returns the addresses that recently sent wrong passwords to the responding node. Each node keeps its own counts, for
/// at most a minute.
#[utoipa::path(
    get, path = "/v1/security/failed-logins", operation_id = "listFailedLogins", tag = "security", params(FailedLoginsQuery),
    responses((status = 200, description = "The addresses", body = FailedLoginsList))
)]
async fn list_failed_logins(
    state: ApiState,
    Query(query): Query<FailedLoginsQuery>,
) -> Result<JsonBody<FailedLoginsList>, ApiError> {
    let limit = read_limit(query.limit)?;
    let failed = state.gateway()?.failed_logins()?;
    Ok(JsonBody(FailedLoginsList { items: failed.into_iter().take(limit).map(Into::into).collect() }))
}
