//! Routes that administer users, their API keys and their quotas.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::paging::{end_page, read_limit, wrong_page_token};
use tidegate_api::request::{Json, NoParameters, Query, UserPath, require_range};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{Error, Principal};
use tidegate_model::security::{AccessError, TokenSecret, User};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::requests::{CreateToken, Rate, read_principal};
use super::responses::Revocation;
use super::responses::{RateDetail, TokenDetail};
use super::tokens::created;

const GROUPS_MAX: usize = 64;
/// The longest lifetime that can be requested for an API key: ten years.
const KEY_LIFETIME_MAX_MS: u64 = 3_650 * 86_400_000;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(list_users))
        .routes(routes!(get_user, put_user, delete_user))
        .routes(routes!(create_key))
        .routes(routes!(list_quotas, set_quota))
}

/// A user that is stored in the cluster. Users who authenticate through an identity provider or with a certificate do
/// not have to be stored in the cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "name": "alice", "principal": "User:alice", "groups": ["ops"], "has_password": true, "created_at": 1_798_000_000_000_i64
}))]
struct UserDetail {
    /// The user's name.
    name: String,
    /// The name that identifies the user in ACLs and quotas.
    principal: String,
    /// The groups that the user belongs to. ACLs refer to them as `Group:NAME`.
    groups: Vec<String>,
    /// Whether the user can sign in with a password.
    has_password: bool,
    /// When the user was created, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    created_at: i64,
}

impl From<&User> for UserDetail {
    fn from(user: &User) -> Self {
        Self {
            name: user.principal.short_name().to_owned(),
            principal: user.principal.to_string(),
            groups: user.groups.iter().map(|group| group.short_name().to_owned()).collect(),
            has_password: user.password.is_some(),
            created_at: user.created_at.millis(),
        }
    }
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ListUsersQuery {
    /// Maximum number of users in the page.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
    /// The `next_page_token` of the previous page.
    #[param(nullable = false)]
    page_token: Option<String>,
}

/// A page of users, ordered by name.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct UserPage {
    /// The users of this page.
    items: Vec<UserDetail>,
    /// The token for the next page; absent on the last page.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
}

/// List users
#[utoipa::path(
    get, path = "/v1/security/users", operation_id = "listUsers", tag = "security", params(ListUsersQuery),
    responses((status = 200, description = "A page of users", body = UserPage))
)]
async fn list_users(state: ApiState, Query(query): Query<ListUsersQuery>) -> Result<JsonBody<UserPage>, ApiError> {
    let accounts = state.gateway()?.describe_accounts()?;
    let limit = read_limit(query.limit)?;
    let after = query.page_token.map(|name| Principal::local_user(&name).ok_or_else(wrong_page_token)).transpose()?;
    let mut items: Vec<_> = accounts.users(after).take(limit + 1).map(UserDetail::from).collect();
    let next_page_token = end_page(&mut items, limit, |last| last.name.clone());
    Ok(JsonBody(UserPage { items, next_page_token }))
}

fn existing(path: &UserPath) -> Result<Principal, Error> {
    Ok(Principal::local_user(&path.user).ok_or(AccessError::UserNotFound)?)
}

/// Describe a user
#[utoipa::path(
    get, path = "/v1/security/users/{user}", operation_id = "getUser", tag = "security", params(UserPath),
    responses((status = 200, description = "The user", body = UserDetail))
)]
async fn get_user(state: ApiState, path: UserPath, _: Query<NoParameters>) -> Result<JsonBody<UserDetail>, ApiError> {
    let accounts = state.gateway()?.describe_accounts()?;
    Ok(JsonBody(accounts.user(&existing(&path)?).ok_or(Error::Access(AccessError::UserNotFound))?.into()))
}

/// A user's settings. Omitted fields keep their values.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({"groups": ["ops"]}))]
struct PutUser {
    /// The password, 8 to 1,024 bytes. Setting it revokes the tokens and sessions that were created with the old
    /// password. API keys stay valid.
    #[schema(nullable = false, min_length = 8, max_length = 1024, format = Password)]
    password: Option<String>,
    /// The groups that the user belongs to.
    #[schema(nullable = false, max_items = 64)]
    groups: Option<Vec<String>>,
}

/// Create or change a user
///
/// A new user has no permissions until ACLs grant them.
#[utoipa::path(
    put, path = "/v1/security/users/{user}", operation_id = "putUser", tag = "security", params(UserPath), request_body = PutUser,
    responses(
        (status = 200, description = "The user was changed", body = UserDetail),
        (status = 201, description = "The user was created", body = UserDetail),
    )
)]
async fn put_user(
    state: ApiState,
    path: UserPath,
    _: Query<NoParameters>,
    body: Json<PutUser>,
) -> Result<Response, ApiError> {
    let detail = "a user's name must be 1 to 64 letters, digits, '.', '_', '@' or '-', and not ANONYMOUS";
    let principal = Principal::local_user(&path.user).ok_or_else(|| ApiError::invalid("/user", "user-name", detail))?;
    let PutUser { password, groups } = body.value;
    if password.as_ref().is_some_and(|text| !(8..=1_024).contains(&text.len()) || TokenSecret::parse(text).is_some()) {
        return Err(ApiError::invalid(
            "/password",
            "password",
            "a password must be 8 to 1024 bytes, and must not have the format of a token",
        ));
    }
    require_range("/groups", groups.as_ref().map_or(0, Vec::len), 0, GROUPS_MAX)?;
    let wrong = || {
        ApiError::invalid(
            "/groups",
            "group-name",
            "a group's name must have 1 to 512 bytes and no control characters, and cannot be '*'",
        )
    };
    let groups =
        groups.map(|names| names.iter().map(|name| Principal::group(name).ok_or_else(wrong)).collect()).transpose()?;
    let (user, is_new) = state.gateway()?.put_user(principal, groups, password).await?;
    Ok((if is_new { StatusCode::CREATED } else { StatusCode::OK }, body.ignored, JsonBody(UserDetail::from(&user)))
        .into_response())
}

/// Delete a user
///
/// Also removes the user's keys, tokens, ACLs, quota and producer names, so that a later user with the same name
/// inherits no permissions.
#[utoipa::path(
    delete, path = "/v1/security/users/{user}", operation_id = "deleteUser", tag = "security", params(UserPath),
    responses((status = 200, description = "The user is deleted", body = Revocation))
)]
async fn delete_user(
    state: ApiState,
    path: UserPath,
    _: Query<NoParameters>,
) -> Result<JsonBody<Revocation>, ApiError> {
    Ok(JsonBody(state.gateway()?.delete_user(existing(&path)?).await?.into()))
}

/// Create an API key
///
/// The key has its user's permissions, or a subset of them. Its secret is shown only once. Every request creates
/// another key.
#[utoipa::path(
    post, path = "/v1/security/users/{user}/keys", operation_id = "createKey", tag = "security", params(UserPath),
    request_body = CreateToken, responses((status = 201, description = "The key, with its secret", body = TokenDetail))
)]
async fn create_key(
    state: ApiState,
    path: UserPath,
    _: Query<NoParameters>,
    body: Json<CreateToken>,
) -> Result<Response, ApiError> {
    let (key, secret) =
        state.gateway()?.create_key(existing(&path)?, body.value.read(None, KEY_LIFETIME_MAX_MS)?).await?;
    Ok((body.ignored, created(&key, Some(&secret))).into_response())
}

/// A user's rate limits, which apply to all of the user's credentials combined.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"principal": "User:alice", "rate": {"requests_per_second": 100}}))]
struct Quota {
    /// `User:NAME`, or `User:*` for the default quota. The default applies to each user that has no quota of its own
    /// and is not a super user.
    principal: String,
    rate: Rate,
}

/// A user's quota (rate limits).
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"principal": "User:alice", "rate": {"requests_per_second": 100}}))]
struct QuotaDetail {
    /// The user that the quota applies to: `User:NAME`, or `User:*` for the default quota.
    principal: String,
    rate: RateDetail,
}

/// All quotas, ordered by principal.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct QuotaList {
    /// The quotas.
    items: Vec<QuotaDetail>,
}

/// List quotas
#[utoipa::path(
    get, path = "/v1/security/quotas", operation_id = "listQuotas", tag = "security",
    responses((status = 200, description = "All quotas", body = QuotaList))
)]
async fn list_quotas(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<QuotaList>, ApiError> {
    let accounts = state.gateway()?.describe_accounts()?;
    let items =
        accounts.quotas().map(|(principal, rate)| QuotaDetail { principal: principal.to_string(), rate: rate.into() });
    Ok(JsonBody(QuotaList { items: items.collect() }))
}

/// Set a quota
///
/// Replaces a principal's quota; an empty `rate` removes it. A request that exceeds the quota is rejected immediately
/// with 429 `quota-exceeded`. Streams and subscriptions are throttled instead.
#[utoipa::path(
    put, path = "/v1/security/quotas", operation_id = "setQuota", tag = "security", request_body = Quota,
    responses((status = 200, description = "The quota", body = QuotaDetail))
)]
async fn set_quota(state: ApiState, _: Query<NoParameters>, body: Json<Quota>) -> Result<Response, ApiError> {
    let principal = read_principal(&body.value.principal, "/principal")?;
    if principal.is_group() {
        return Err(ApiError::invalid("/principal", "principal", "only users have quotas; use User:NAME or User:*"));
    }
    let rate = body.value.rate.read()?;
    state.gateway()?.set_quota(principal, rate).await?;
    Ok((body.ignored, JsonBody(QuotaDetail { principal: body.value.principal, rate: (&rate).into() })).into_response())
}
