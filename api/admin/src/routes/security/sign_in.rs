//! The route that lists the available sign-in methods.

use serde::Serialize;
use tidegate_api::error::ApiError;
use tidegate_api::request::{NoParameters, Query};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_listener::jwt::IssuerConfig;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(get_sign_in_methods))
}

/// The available sign-in methods, in addition to tokens.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"password": true, "providers": []}))]
struct SignInMethods {
    /// Whether password sign-in is available, which is the case if any user has a password.
    password: bool,
    /// The OpenID providers that the web console can sign in with: those for which `auth.jwt.<name>.console.client.id`
    /// is set.
    providers: Vec<SignInProvider>,
}

/// An OpenID provider. A web page obtains an access token from the provider, using the authorization code flow with
/// PKCE (RFC 7636), and sends that token to `createSession`.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"name": "corp", "issuer": "https://id.example.org", "client_id": "console", "scope": "openid"}))]
struct SignInProvider {
    /// The provider's name in the configuration.
    name: String,
    /// The provider's issuer, which is the base URL for OpenID discovery.
    issuer: String,
    /// The console's client id at the provider.
    client_id: String,
    /// The scopes to ask for, separated by spaces.
    scope: String,
}

impl SignInProvider {
    fn new(config: &IssuerConfig) -> Option<Self> {
        Some(Self {
            name: config.name.clone(),
            issuer: config.issuer.clone(),
            client_id: config.console_client_id.clone()?,
            scope: config.console_scope.clone(),
        })
    }
}

/// List sign-in methods
#[utoipa::path(
    get, path = "/v1/security/sign-in", operation_id = "getSignInMethods", tag = "security",
    responses((status = 200, description = "The sign-in methods", body = SignInMethods))
)]
async fn get_sign_in_methods(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<SignInMethods>, ApiError> {
    let issuers = state.config().issuers.iter().flat_map(|issuers| issuers.configs());
    Ok(JsonBody(SignInMethods {
        password: state.node()?.has_passwords(),
        providers: issuers.filter_map(SignInProvider::new).collect(),
    }))
}
