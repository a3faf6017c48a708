//! Routes for the caller's own identity and credentials: tokens, tickets and the session cookie.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::http::header::{CACHE_CONTROL, ORIGIN, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_api::auth::audit::{CreatedToken, NothingChanged};
use tidegate_api::auth::credential::{HttpCredential, cookie};
use tidegate_api::auth::signed_target::signed_target;
use tidegate_api::error::ApiError;
use tidegate_api::request::paging::{end_page, read_limit, wrong_page_token};
use tidegate_api::request::{Json, NoParameters, Query, TokenPath, require_range};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{Error, NewToken};
use tidegate_listener::client::Client;
use tidegate_model::security::{AccessError, Token, TokenId, TokenSecret};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::requests::{CreateToken, read_principal};
use super::responses::Revocation;
use super::responses::{ScopeDetail, TokenDetail};

const LIFETIME_DEFAULT_MS: u64 = 600_000;
const LIFETIME_MAX_MS: u64 = 30 * 86_400_000;
const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3_600);
const TICKET_PATH_BYTES_MAX: usize = 1_024;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(get_caller))
        .routes(routes!(create_token, list_tokens))
        .routes(routes!(revoke_token))
        .routes(routes!(create_ticket))
        .routes(routes!(create_session, delete_session))
}

/// The caller of a request.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"principal": "User:alice", "groups": ["Group:ops"], "method": "password", "super_user": false}))]
struct CallerDetail {
    /// The caller's principal.
    principal: String,
    /// The groups that the caller belongs to.
    groups: Vec<String>,
    /// How the caller authenticated: `token`, `password`, `jwt`, `certificate`, or `none` if the node requires no
    /// credentials.
    method: &'static str,
    /// Whether the caller bypasses ACLs. A token's scope still applies.
    super_user: bool,
    /// The id of the token or API key with which the caller authenticated.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    token_id: Option<String>,
    /// When the caller's credential expires, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<i64>,
    #[schema(value_type = ScopeDetail, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    scope: Option<ScopeDetail>,
}

/// Describe the caller
#[utoipa::path(
    get, path = "/v1/security/whoami", operation_id = "getCaller", tag = "security",
    responses((status = 200, description = "The caller", body = CallerDetail))
)]
async fn get_caller(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<CallerDetail>, ApiError> {
    let gateway = state.gateway()?;
    let identity = gateway.identity();
    Ok(JsonBody(CallerDetail {
        principal: identity.principal.to_string(),
        groups: gateway.groups_of_caller().iter().map(ToString::to_string).collect(),
        method: identity.method.as_str(),
        super_user: gateway.is_super_user(),
        token_id: identity.token.map(|id| id.to_string()),
        expires_at: identity.expires_at.map(|end| end.millis()),
        scope: identity.scope.as_ref().map(Into::into),
    }))
}

/// The response with a new token.
pub(crate) fn created(token: &Token, secret: Option<&TokenSecret>) -> impl IntoResponse + use<> {
    (
        StatusCode::CREATED,
        [(CACHE_CONTROL, "no-store")],
        Extension(CreatedToken(token.id())),
        JsonBody(TokenDetail::new(token, secret)),
    )
}

/// Mint a token
///
/// The new token belongs to the caller's principal and can do no more than the caller: its scope must be a subset of
/// the caller's, it expires no later, and its traffic also counts against the caller's rate limits. Revoking the
/// caller's token also revokes the new token. Every request creates another token.
#[utoipa::path(
    post, path = "/v1/security/tokens", operation_id = "createToken", tag = "security", request_body = CreateToken,
    responses((status = 201, description = "The token, with its secret", body = TokenDetail))
)]
async fn create_token(state: ApiState, _: Query<NoParameters>, body: Json<CreateToken>) -> Result<Response, ApiError> {
    let (token, secret) =
        state.gateway()?.create_token(body.value.read(Some(LIFETIME_DEFAULT_MS), LIFETIME_MAX_MS)?).await?;
    Ok((body.ignored, created(&token, Some(&secret))).into_response())
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ListTokensQuery {
    /// List only the tokens of this principal.
    #[param(nullable = false)]
    principal: Option<String>,
    /// Maximum number of tokens in the page.
    #[param(nullable = false, minimum = 1, maximum = 1000, default = 100)]
    limit: Option<u32>,
    /// The `next_page_token` of the previous page.
    #[param(nullable = false)]
    page_token: Option<String>,
}

/// A page of tokens and keys, ordered by id.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": []}))]
struct TokenPage {
    /// The tokens of this page.
    items: Vec<TokenDetail>,
    /// The token for the next page; absent on the last page.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
}

/// List tokens and keys
///
/// Returns the caller's own tokens and keys, or those of all users if the caller has `describe` on the cluster. Expired
/// tokens and keys are omitted.
#[utoipa::path(
    get, path = "/v1/security/tokens", operation_id = "listTokens", tag = "security", params(ListTokensQuery),
    responses((status = 200, description = "A page of tokens", body = TokenPage))
)]
async fn list_tokens(state: ApiState, Query(query): Query<ListTokensQuery>) -> Result<JsonBody<TokenPage>, ApiError> {
    let limit = read_limit(query.limit)?;
    let principal = query.principal.map(|text| read_principal(&text, "?principal")).transpose()?;
    let after = query.page_token.map(|text| TokenId::parse(&text).ok_or_else(wrong_page_token)).transpose()?;
    let mut tokens = state.gateway()?.list_tokens(principal.as_ref(), after, limit + 1)?;
    let next_page_token = end_page(&mut tokens, limit, |last| last.id().to_string());
    Ok(JsonBody(TokenPage {
        items: tokens.iter().map(|token| TokenDetail::new(token, None)).collect(),
        next_page_token,
    }))
}

/// Revoke a token or a key
///
/// Also revokes all tokens that were minted with this token or key, and closes the sockets and streams that use any of
/// the revoked credentials. A caller can revoke its own tokens; an administrator can revoke any token.
#[utoipa::path(
    delete, path = "/v1/security/tokens/{token_id}", operation_id = "revokeToken", tag = "security", params(TokenPath),
    responses((status = 200, description = "The token is revoked", body = Revocation))
)]
async fn revoke_token(
    state: ApiState,
    path: TokenPath,
    _: Query<NoParameters>,
) -> Result<JsonBody<Revocation>, ApiError> {
    Ok(JsonBody(state.gateway()?.revoke_token(path.token_id).await?.into()))
}

/// A request for a ticket, which is a credential that can be put in the URL of a GET request to one path.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"path": "/v1/topics/flights/stream"}))]
struct CreateTicket {
    /// The URL path for which the ticket is valid, as the node receives it and without a query string. A signed
    /// ticket's path can have the query parameters `key` and `key_encoding`.
    #[schema(max_length = 1024, pattern = "^/[!-~]*$")]
    path: String,
    /// Whether the ticket can be used any number of times until the caller's credential expires. An `EventSource` needs
    /// this to reconnect. The path must start with `/v1/topics/`, and the credential must have an expiry time.
    #[serde(default)]
    reusable: bool,
    /// Whether the ticket is signed instead of stored. It can then be used any number of times to read one key, at
    /// `…/keys/{key}`, `…/keys/{key}/records` or `…/stream?key=…`. The credential must be a token or an API key.
    #[serde(default)]
    signed: bool,
    /// The lifetime of a signed ticket in ms; by default 10 minutes. The ticket never outlives its credential.
    #[schema(nullable = false, minimum = 1, maximum = 2_592_000_000_i64)]
    expires_in_ms: Option<u64>,
}

/// A credential that can be put in the URL of a GET request to one path.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"ticket": "tg_…", "expires_at": 1_798_000_030_000_i64}))]
struct Ticket {
    /// The value for the query parameter `ticket`.
    ticket: String,
    /// When the ticket expires, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    expires_at: i64,
}

/// Get a ticket
///
/// A ticket is the only kind of credential that is accepted in a URL. Sent as `?ticket=…` to any node within 30
/// seconds, it authenticates one GET request to one path as the caller. The stream or socket that it opens lasts as
/// long as the caller's credential.
///
/// A `reusable` ticket works until the caller's credential expires or is revoked. It can be listed and revoked like a
/// token.
///
/// A `signed` ticket reads one key until it expires or the caller's token is revoked. It is stored nowhere, so it is
/// cheap to create, but it cannot be listed or revoked by itself.
#[utoipa::path(
    post, path = "/v1/security/tickets", operation_id = "createTicket", tag = "security", request_body = CreateTicket,
    responses((status = 201, description = "The ticket", body = Ticket))
)]
async fn create_ticket(
    state: ApiState,
    headers: HeaderMap,
    _: Query<NoParameters>,
    body: Json<CreateTicket>,
) -> Result<Response, ApiError> {
    let CreateTicket { path, reusable, signed, expires_in_ms } = body.value;
    if !path.starts_with('/')
        || path.len() > TICKET_PATH_BYTES_MAX
        || !path.bytes().all(|byte| byte.is_ascii_graphic() && (signed || byte != b'?'))
    {
        return Err(ApiError::invalid(
            "/path",
            "path",
            "a path must start with '/', and have at most 1024 visible ASCII characters and no query",
        ));
    }
    if signed {
        let ticket = JsonBody(sign_ticket(&state, &path, expires_in_ms.unwrap_or(LIFETIME_DEFAULT_MS))?);
        let unchanged = Extension(NothingChanged);
        return Ok(
            (StatusCode::CREATED, body.ignored, unchanged, [(CACHE_CONTROL, "no-store")], ticket).into_response()
        );
    }
    if expires_in_ms.is_some() {
        return Err(ApiError::invalid("/expires_in_ms", "not-allowed", "only a signed ticket can have expires_in_ms"));
    }
    // A reusable ticket for `/v1/ws` would grant all of the caller's permissions.
    if reusable && !path.starts_with("/v1/topics/") {
        return Err(ApiError::invalid(
            "/path",
            "path",
            "a reusable ticket requires a path below /v1/topics/; on a WebSocket, send the token in `hello`",
        ));
    }

    let gateway = state.gateway()?;
    let mut created = None;
    let (end, secret) = if reusable {
        let ticket = gateway.create_reusable_ticket(path, presented_token(&state, &headers)).await?;
        created = ticket.is_new.then(|| Extension(CreatedToken(ticket.secret.id())));
        (ticket.expires_at, ticket.secret)
    } else {
        gateway.create_ticket(path).await?
    };

    let unchanged = created.is_none().then_some(Extension(NothingChanged));
    let ticket = Ticket { ticket: secret.reveal().to_owned(), expires_at: end.millis() };
    Ok((StatusCode::CREATED, body.ignored, created, unchanged, [(CACHE_CONTROL, "no-store")], JsonBody(ticket))
        .into_response())
}

fn sign_ticket(state: &ApiState, url: &str, lifetime_ms: u64) -> Result<Ticket, ApiError> {
    require_range("/expires_in_ms", lifetime_ms, 1, LIFETIME_MAX_MS)?;
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let Some(target) = signed_target(path, query) else {
        let detail = "a signed ticket requires the path /v1/topics/TOPIC/keys/KEY, /v1/topics/TOPIC/keys/KEY/records, \
                      /v1/topics/TOPIC/stream?key=KEY, /v1/topics/TOPIC/streams/NAME or /v1/stream/NAME";
        return Err(ApiError::invalid("/path", "path", detail));
    };
    let ticket = state.gateway()?.sign_ticket(&target, Duration::from_millis(lifetime_ms))?;
    Ok(Ticket { ticket: ticket.reveal(), expires_at: ticket.expires_at.millis() })
}

fn presented_token(state: &ApiState, headers: &HeaderMap) -> Option<TokenSecret> {
    match HttpCredential::of(headers, &state.config().auth.as_ref()?.cookie_name, None).ok()? {
        HttpCredential::Bearer(text) | HttpCredential::Cookie(text) => TokenSecret::parse(text),
        HttpCredential::Basic(_) | HttpCredential::Certificate(_) => None,
    }
}

/// Returns the header that sets the session cookie with the given lifetime, or nothing if the node requires no
/// credentials.
fn set_cookie(
    state: &ApiState,
    client: &Client,
    headers: &HeaderMap,
    value: &str,
    seconds: i64,
) -> Option<[(axum::http::HeaderName, String); 1]> {
    // Behind a proxy, only the page's origin says that the browser uses TLS.
    let is_secure = client.is_tls || headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
    let name = &state.config().auth.as_ref()?.cookie_name;
    let secure = if is_secure { "; Secure" } else { "" };
    Some([(SET_COOKIE, format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}"))])
}

/// Sign in a browser
///
/// Mints a token that lasts at most 12 hours, and stores it in a cookie that scripts cannot read. The cookie is
/// accepted only from the node's own pages and from the origins in `auth.cookie.origins`.
#[utoipa::path(
    post, path = "/v1/security/session", operation_id = "createSession", tag = "security",
    responses((status = 201, description = "The token, without its secret", body = TokenDetail))
)]
async fn create_session(
    state: ApiState,
    Extension(client): Extension<Arc<Client>>,
    headers: HeaderMap,
    _: Query<NoParameters>,
) -> Result<Response, ApiError> {
    let new = NewToken { name: Some("session".to_owned()), lifetime: Some(SESSION_LIFETIME), ..NewToken::default() };
    let (token, secret) = state.gateway()?.create_token(new).await?;
    let seconds = token.expires_at.map_or(0, |end| (end.millis() - token.created_at.millis()) / 1_000 + 1);
    Ok((set_cookie(&state, &client, &headers, secret.reveal(), seconds), created(&token, None)).into_response())
}

/// Sign out a browser
///
/// Revokes the token in the cookie, and removes the cookie.
#[utoipa::path(
    delete, path = "/v1/security/session", operation_id = "deleteSession", tag = "security",
    responses((status = 204, description = "The browser is signed out"))
)]
async fn delete_session(
    state: ApiState,
    Extension(client): Extension<Arc<Client>>,
    headers: HeaderMap,
    _: Query<NoParameters>,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    if let Some(secret) =
        state.config().auth.as_ref().and_then(|auth| TokenSecret::parse(cookie(&headers, &auth.cookie_name)?))
    {
        match gateway.revoke_token(secret.id()).await {
            Ok(_) | Err(Error::Access(AccessError::TokenNotFound)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok((StatusCode::NO_CONTENT, set_cookie(&state, &client, &headers, "", 0), ()).into_response())
}
