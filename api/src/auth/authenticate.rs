//! Authenticates HTTP requests: decodes the credential, has it verified, and turns a failure into an error response.

use axum::http::Uri;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tidegate_cluster::Gateway;
use tidegate_listener::auth::{self, AuthError, Credential};
use tidegate_listener::client::Client;
use tidegate_listener::jwt::JwtError;
use tidegate_model::security::{CredentialFault, SignedTicket, TokenSecret};
use tidegate_types::ErrorCode;

use super::credential::{HttpCredential, user_and_password};
use super::signed_target::signed_target;
use crate::error::ApiError;
use crate::query;
use crate::state::ApiState;

/// Verifies a credential. Returns a `Gateway`, the handle for all node operations, with the caller's permissions.
///
/// # Errors
/// 401 `unauthenticated`; 429 `quota-exceeded` after wrong passwords; 503 if verification is temporarily unavailable.
pub(crate) async fn authenticate(
    state: &ApiState,
    client: &Client,
    credential: HttpCredential<'_>,
) -> Result<Gateway, ApiError> {
    let node = state.node_of_admitted()?;
    let issuers = state.config().issuers.as_deref();
    let verified = match credential {
        HttpCredential::Bearer(text) | HttpCredential::Cookie(text) => {
            let decoded = decode_token(text);
            auth::authenticate(node, issuers, client, Credential::Token(decoded.as_deref().unwrap_or(text))).await
        }
        HttpCredential::Basic(encoded) => {
            let (user, password) = user_and_password(encoded).ok_or(CredentialFault::Invalid)?;
            auth::authenticate(node, issuers, client, Credential::Password { user: &user, password: &password }).await
        }
        HttpCredential::Certificate(subject) => {
            auth::authenticate(node, issuers, client, Credential::Certificate(subject)).await
        }
    };
    verified.map_err(problem)
}

/// Authenticates a request for `uri` by its ticket, a short-lived credential in the URL. Returns a `Gateway` with the
/// permissions of the user who created the ticket.
///
/// # Errors
/// 401 `unauthenticated`, also if a token is passed instead of a ticket; errors from the metadata quorum.
pub(crate) async fn redeem(state: &ApiState, client: &Client, ticket: &str, uri: &Uri) -> Result<Gateway, ApiError> {
    let node = state.node()?;
    let identity = if let Some(signed) = SignedTicket::parse(ticket) {
        let target = signed_target(uri.path(), uri.query().unwrap_or_default()).ok_or(CredentialFault::Invalid)?;
        node.verify_signed_ticket(&signed, &target).await?
    } else {
        // A stored ticket is bound only to its path, and this parameter changes which key a path names.
        let names_same_key = matches!(query::value(uri.query().unwrap_or_default(), "key_encoding"), Ok(None));
        let secret = TokenSecret::parse(ticket).filter(|_| names_same_key).ok_or(CredentialFault::Invalid)?;
        node.redeem_ticket(&secret, uri.path()).await?
    };
    let caller = node.on_behalf_of(identity, client.address);
    caller.check_credential()?;
    Ok(caller)
}

/// Decodes a token that the client has encoded as base64url, which is Kubernetes' convention for passing a token in a
/// WebSocket subprotocol. Returns `None` if `text` is an unencoded token or cannot be decoded.
fn decode_token(text: &str) -> Option<String> {
    if text.starts_with("tg_") || text.contains('.') {
        return None;
    }
    String::from_utf8(URL_SAFE_NO_PAD.decode(text).ok()?).ok()
}

fn problem(error: AuthError) -> ApiError {
    match error {
        AuthError::Cluster(error) => error.into(),
        AuthError::Jwt(JwtError::Invalid(reason)) => {
            ApiError::from(CredentialFault::Invalid).rephrased(|_| reason.to_owned())
        }
        AuthError::Jwt(JwtError::Expired) => CredentialFault::Expired.into(),
        AuthError::Jwt(JwtError::Unavailable) => ApiError::new(
            ErrorCode::IssuerUnavailable,
            "the token's issuer is not responding, or too many tokens await verification; retry later",
        ),
    }
}
