//! Verifies credentials.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tidegate_cluster::security::{CredentialFault, Identity, Method, TokenSecret};
use tidegate_cluster::{Gateway, Principal};
use tidegate_types::ErrorCode;

use super::credential::{Credential, user_and_password};
use super::jwt::JwtError;
use crate::connection::Client;
use crate::error::ApiError;
use crate::state::ApiState;

/// Verifies a credential, and returns the gateway of its caller.
///
/// # Errors
/// 401 `unauthenticated`; 429 `quota-exceeded` after wrong passwords; 503 if it cannot be verified now.
pub(crate) async fn authenticate(
    state: &ApiState,
    client: &Client,
    credential: Credential<'_>,
) -> Result<Gateway, ApiError> {
    let node = state.node_of_admitted()?;
    let identity = match credential {
        Credential::Bearer(text) | Credential::Cookie(text) => of_bearer(state, text).await?,
        Credential::Basic(encoded) => {
            let (user, password) = user_and_password(encoded).ok_or(CredentialFault::Invalid)?;
            // Some tools have a field for only one of the two.
            match TokenSecret::parse(if password.is_empty() { &user } else { &password }) {
                Some(secret) => node.verify_token(&secret).await?,
                None => node.verify_password(&user, &password, client.address).await?,
            }
        }
        Credential::Certificate(subject) => Identity::new(
            Method::Certificate,
            Principal::user(subject).ok_or(CredentialFault::Invalid)?,
            Vec::new(),
            client.certificate_end,
        ),
    };
    caller(node, identity, client)
}

/// Uses a ticket for `path`, and returns the gateway of the caller that has made it.
///
/// # Errors
/// 401 `unauthenticated`, also for a token in the place of a ticket; the errors of the metadata quorum.
pub(crate) async fn redeem(state: &ApiState, client: &Client, ticket: &str, path: &str) -> Result<Gateway, ApiError> {
    let node = state.node()?;
    let secret = TokenSecret::parse(ticket).ok_or(CredentialFault::Invalid)?;
    caller(node, node.redeem_ticket(&secret, path).await?, client)
}

fn caller(node: &Gateway, identity: Identity, client: &Client) -> Result<Gateway, ApiError> {
    let gateway = node.on_behalf_of(identity, client.address);
    gateway.check_credential()?;
    Ok(gateway)
}

/// A token may also be given as base64url, which is Kubernetes' convention for subprotocols.
async fn of_bearer(state: &ApiState, text: &str) -> Result<Identity, ApiError> {
    let is_plain = text.starts_with("tg_") || text.contains('.');
    let decoded =
        Some(text).filter(|_| !is_plain).and_then(|text| String::from_utf8(URL_SAFE_NO_PAD.decode(text).ok()?).ok());
    let text = decoded.as_deref().unwrap_or(text);
    match TokenSecret::parse(text) {
        Some(secret) => Ok(state.node_of_admitted()?.verify_token(&secret).await?),
        None => of_jwt(state, text).await,
    }
}

async fn of_jwt(state: &ApiState, text: &str) -> Result<Identity, ApiError> {
    let issuers = state.config().issuers.as_ref().filter(|_| text.contains('.')).ok_or(CredentialFault::Invalid)?;
    let verified = issuers.verify(text).await.map_err(|error| match error {
        JwtError::Invalid(reason) => ApiError::from(CredentialFault::Invalid).rephrased(|_| reason.to_owned()),
        JwtError::Expired => CredentialFault::Expired.into(),
        JwtError::Unavailable => ApiError::new(
            ErrorCode::IssuerUnavailable,
            "the token's issuer does not answer, or too many tokens wait for their check",
        ),
    })?;
    let groups: Option<Vec<_>> = verified.groups.iter().map(|group| Principal::group(group)).collect();
    let (principal, groups) = Principal::user(&verified.name).zip(groups).ok_or(CredentialFault::Invalid)?;
    Ok(Identity::new(Method::Jwt, principal, groups, Some(verified.expires_at)))
}
