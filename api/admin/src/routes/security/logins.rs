//! The addresses that have sent wrong passwords.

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

/// The wrong passwords from one address.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"address": "192.0.2.7", "failures": 10, "throttled": true, "users": ["alice"]}))]
struct FailedLoginsItem {
    /// An IPv4 address, or an IPv6 network such as `2001:db8::/64`.
    address: String,
    /// The wrong passwords that still count, and those that wait for their check. For each name, one is forgotten in
    /// six seconds.
    failures: u32,
    /// Whether it gets 429 now for some name.
    throttled: bool,
    /// The users that it has tried. Names of no user are left out, because they may be passwords.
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

/// Addresses with wrong passwords.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct FailedLoginsList {
    /// The addresses, the one with the most failures first.
    items: Vec<FailedLoginsItem>,
}

/// List failed logins
///
/// Returns the addresses whose wrong passwords still count on the node that answers. Each node counts for itself, for a
/// minute at most.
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
