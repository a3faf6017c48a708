//! Verifies tokens, passwords and certificates. Each protocol extracts these credentials from its own messages.

use tidegate_cluster::{Error, Gateway, Principal};
use tidegate_model::security::{CredentialFault, Identity, Method, TokenSecret};

use crate::client::Client;
use crate::jwt::{Issuers, JwtError};

/// What a client presents to prove who it is.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "a credential must not reach a log")]
pub enum Credential<'a> {
    /// A token issued by the cluster, or a JWT.
    Token(&'a str),
    /// A user name and a password. A cluster token may be sent as the password, or as the user name if the password is
    /// empty.
    Password { user: &'a str, password: &'a str },
    /// The subject of the client's verified certificate.
    Certificate(&'a str),
}

/// Why a credential is not accepted.
#[derive(Debug)]
pub enum AuthError {
    /// The cluster refuses the credential, or cannot verify it now.
    Cluster(Error),
    /// A JWT is refused, or its issuer is unavailable.
    Jwt(JwtError),
}

impl From<Error> for AuthError {
    fn from(error: Error) -> Self {
        Self::Cluster(error)
    }
}

impl From<CredentialFault> for AuthError {
    fn from(fault: CredentialFault) -> Self {
        Self::Cluster(fault.into())
    }
}

/// Verifies a credential, and returns a gateway that acts with its user's permissions. `node` is the node's own
/// gateway, which skips permission checks.
///
/// # Errors
/// The credential is wrong or no longer valid, the client sent too many wrong passwords, or no check is possible now.
pub async fn authenticate(
    node: &Gateway,
    issuers: Option<&Issuers>,
    client: &Client,
    credential: Credential<'_>,
) -> Result<Gateway, AuthError> {
    let identity = match credential {
        Credential::Token(text) => match TokenSecret::parse(text) {
            Some(secret) => node.verify_token(&secret).await?,
            None => verify_jwt(issuers, text).await?,
        },
        Credential::Password { user, password } => {
            // Some tools have only a user field or only a password field.
            match TokenSecret::parse(if password.is_empty() { user } else { password }) {
                Some(secret) => node.verify_token(&secret).await?,
                None => node.verify_password(user, password, client.address).await?,
            }
        }
        Credential::Certificate(subject) => {
            let principal = Principal::user(subject).ok_or(CredentialFault::Invalid)?;
            Identity::new(Method::Certificate, principal, Vec::new(), client.certificate_end)
        }
    };

    let caller = node.on_behalf_of(identity, client.address);
    caller.check_credential()?;
    Ok(caller)
}

async fn verify_jwt(issuers: Option<&Issuers>, text: &str) -> Result<Identity, AuthError> {
    let issuers = issuers.filter(|_| text.contains('.')).ok_or(CredentialFault::Invalid)?;
    let verified = issuers.verify(text).await.map_err(AuthError::Jwt)?;

    let principal = Principal::user(&verified.name).ok_or(CredentialFault::Invalid)?;
    let groups: Option<Vec<_>> = verified.groups.iter().map(|group| Principal::group(group)).collect();
    let groups = groups.ok_or(CredentialFault::Invalid)?;
    let identity = Identity::new(Method::Jwt, principal, groups, Some(verified.expires_at));
    Ok(Identity { scope: verified.scope, ..identity })
}
