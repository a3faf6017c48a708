//! What users hold of the pools that they share, and their producer names.

use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::paging::{end_page, read_limit, wrong_page_token};
use tidegate_api::request::{Query, is_producer_name};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::requests::read_principal;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(list_usage)).routes(routes!(list_producer_names, unbind_producer_names))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct UsageQuery {
    /// Only what this user holds: `User:NAME`.
    #[param(nullable = false)]
    principal: Option<String>,
    /// Maximum number of items.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
}

/// What one user holds of one pool.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"principal": "User:alice", "resource": "producer_names", "used": 12, "limit": 7500}))]
struct UsageItem {
    /// The user. `User:ANONYMOUS` has what was stored without an owner.
    principal: String,
    /// The pool; its name ends with its unit. Of the cluster: `producer_names`, `token_bytes`. Of the coordinator or
    /// node on which the user is nearest to its limit: `group_bytes`, `replicas`. Of the node that answers: the limits
    /// that the metric `tidegate_limit_used` lists, such as `request_bytes`, `response_bytes` and `push_connections`.
    /// Later versions may add pools.
    #[schema(value_type = String)]
    resource: &'static str,
    /// What the user holds.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    used: usize,
    /// What it may hold now. The limit falls when others take from the pool, so it can be below `used`.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    limit: usize,
}

/// What users hold.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct UsageList {
    /// The items that are nearest to their limit, the nearest first.
    items: Vec<UsageItem>,
}

/// List what users hold
///
/// Returns each user's part of the pools that all users share. If the state of some groups cannot be read, the request
/// fails.
#[utoipa::path(
    get, path = "/v1/security/usage", operation_id = "listUsage", tag = "security", params(UsageQuery),
    responses((status = 200, description = "What users hold", body = UsageList))
)]
async fn list_usage(state: ApiState, Query(query): Query<UsageQuery>) -> Result<JsonBody<UsageList>, ApiError> {
    let owner = query.principal.map(|text| read_principal(&text, "?principal")).transpose()?;
    let limit = read_limit(query.limit)?;

    let all = state.gateway()?.usage().await?;
    let wanted = all.into_iter().filter(|it| owner.as_ref().is_none_or(|owner| it.owner == *owner)).take(limit);
    let items = wanted.map(|it| UsageItem {
        principal: it.owner.to_string(),
        resource: it.resource,
        used: it.used,
        limit: it.limit,
    });
    Ok(JsonBody(UsageList { items: items.collect() }))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ProducerNamesQuery {
    /// Only the names of this user: `User:NAME`.
    #[param(nullable = false)]
    principal: Option<String>,
    /// Maximum number of names in the page.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
    /// The `next_page_token` of the previous page.
    #[param(nullable = false)]
    page_token: Option<String>,
}

/// A name that `bindProducer` has bound.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"principal": "User:alice", "name": "meter-7", "epoch": 32768}))]
struct ProducerName {
    /// Its user; `User:ANONYMOUS` if it was bound without accounts.
    principal: String,
    /// The name.
    name: String,
    /// Its current epoch.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    epoch: i64,
}

/// A page of producer names.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct ProducerNamePage {
    /// The names of this page. Those of one user are in alphabetical order.
    items: Vec<ProducerName>,
    /// The token for the next page; absent on the last page.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
}

/// List the producer names of all users
#[utoipa::path(
    get, path = "/v1/security/producers", operation_id = "listProducerNames", tag = "security", params(ProducerNamesQuery),
    responses((status = 200, description = "A page of names", body = ProducerNamePage))
)]
async fn list_producer_names(
    state: ApiState,
    Query(query): Query<ProducerNamesQuery>,
) -> Result<JsonBody<ProducerNamePage>, ApiError> {
    let owner = query.principal.map(|text| read_principal(&text, "?principal")).transpose()?;
    let limit = read_limit(query.limit)?;
    let after = URL_SAFE_NO_PAD.decode(query.page_token.unwrap_or_default()).map_err(|_| wrong_page_token())?;
    let after = String::from_utf8(after).map_err(|_| wrong_page_token())?;

    let mut names = state.gateway()?.list_producers(owner.as_ref(), &after, limit + 1)?;
    let next_page_token = end_page(&mut names, limit, |last| URL_SAFE_NO_PAD.encode(last.place()));
    let items =
        names.into_iter().map(|it| ProducerName { principal: it.owner.to_string(), name: it.name, epoch: it.epoch });
    Ok(JsonBody(ProducerNamePage { items: items.collect(), next_page_token }))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct UnbindQuery {
    /// The user: `User:NAME`.
    #[param(example = "User:alice")]
    principal: String,
    /// The name. Without it, all names of the user are unbound.
    #[param(nullable = false, min_length = 1, max_length = 128)]
    name: Option<String>,
}

/// Unbind producer names of any user
///
/// Has the effect of `unbindProducer`: a producer that still uses an assigned epoch is refused until it binds its name
/// again.
#[utoipa::path(
    delete, path = "/v1/security/producers", operation_id = "unbindProducerNames", tag = "security", params(UnbindQuery),
    responses((status = 204, description = "The names have no assigned id"))
)]
async fn unbind_producer_names(state: ApiState, Query(query): Query<UnbindQuery>) -> Result<StatusCode, ApiError> {
    let owner = read_principal(&query.principal, "?principal")?;
    if query.name.as_ref().is_some_and(|name| !is_producer_name(name.as_bytes())) {
        return Err(ApiError::invalid(
            "?name",
            "producer-name",
            "a producer's name is 1 to 128 visible ASCII characters",
        ));
    }
    state.gateway()?.unbind_producers(owner, query.name.as_deref()).await?;
    Ok(StatusCode::NO_CONTENT)
}
