//! Routes that report each user's usage of shared resources, and that list and unbind users' producer names.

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
    /// Return only this user's usage: `User:NAME`.
    #[param(nullable = false)]
    principal: Option<String>,
    /// Maximum number of items.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
}

/// One user's usage of one resource.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"principal": "User:alice", "resource": "producer_names", "used": 12, "limit": 7500}))]
struct UsageItem {
    /// The user. Anything that was stored without an owner is attributed to `User:ANONYMOUS`.
    principal: String,
    /// The name of the limited resource. Later versions may add resources.
    ///
    /// Where usage is measured depends on the resource. `producer_names` and `token_bytes` are counted across the
    /// cluster. `group_bytes` is counted per coordinator and `replicas` per node; the response shows the usage on the
    /// coordinator or node where the user is closest to its limit. The others, such as `request_bytes`,
    /// `response_bytes` and `push_connections`, are counted on the responding node.
    #[schema(value_type = String)]
    resource: &'static str,
    /// How much of the resource the user holds.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    used: usize,
    /// The user's current limit. It decreases as other users consume the resource, so it can be below `used`.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    limit: usize,
}

/// Resource usage by user.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct UsageList {
    /// One entry for each user and resource, starting with the entry that is closest to its limit.
    items: Vec<UsageItem>,
}

/// List resource usage by user
///
/// Returns how much of each shared resource each user holds. If the state of some groups cannot be read, the request
/// fails.
#[utoipa::path(
    get, path = "/v1/security/usage", operation_id = "listUsage", tag = "security", params(UsageQuery),
    responses((status = 200, description = "Resource usage by user", body = UsageList))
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
    /// List only the producer names of this user: `User:NAME`.
    #[param(nullable = false)]
    principal: Option<String>,
    /// Maximum number of names in the page.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
    /// The `next_page_token` of the previous page.
    #[param(nullable = false)]
    page_token: Option<String>,
}

/// A producer name to which `bindProducer` has assigned a producer id.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"principal": "User:alice", "name": "meter-7", "epoch": 32768}))]
struct ProducerName {
    /// The user that owns the producer name; `User:ANONYMOUS` if the name got its producer id while authentication was
    /// disabled.
    principal: String,
    /// The producer's name.
    name: String,
    /// The producer's current epoch.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    epoch: i64,
}

/// A page of producer names.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct ProducerNamePage {
    /// The names in this page. Each user's names are in alphabetical order.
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
    /// The user that owns the producer names: `User:NAME`.
    #[param(example = "User:alice")]
    principal: String,
    /// The producer name whose assigned producer id is removed. If it is omitted, the ids of all the user's producer
    /// names are removed.
    #[param(nullable = false, min_length = 1, max_length = 128)]
    name: Option<String>,
}

/// Unbind producer names of any user
///
/// Removes the producer ids that `bindProducer` assigned to a user's producer names, as `unbindProducer` does. A
/// producer that still uses an assigned epoch is rejected until it calls `bindProducer` again.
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
            "a producer's name must be 1 to 128 visible ASCII characters",
        ));
    }
    state.gateway()?.unbind_producers(owner, query.name.as_deref()).await?;
    Ok(StatusCode::NO_CONTENT)
}
