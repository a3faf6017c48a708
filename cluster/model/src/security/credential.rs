//! Identifies the credential that started long-running work, such as a transaction, so that revoking the credential can
//! end the work.

use serde::{Deserialize, Serialize};
use tidegate_types::Timestamp;

use super::accounts::Accounts;
use super::identity::Identity;
use super::password::PasswordId;
use super::principal::Principal;
use super::token::{Token, TokenId};

/// Identifies a credential, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    pub principal: Principal,
    /// The token whose revocation invalidates this credential, as in [`Identity`].
    pub token: Option<TokenId>,
    pub password: Option<PasswordId>,
    /// When the user was created, if the user is stored in the metadata. The time distinguishes the user from a later
    /// one with the same name.
    pub user_since: Option<Timestamp>,
    /// The time from which the token may be deleted from the metadata because it has expired. If the token is missing
    /// after this time, that does not prove that it was revoked.
    pub removed_at: Option<Timestamp>,
    /// The metadata version at which the credential was seen. A node with older metadata may not know the credential
    /// yet, and must not conclude that it was revoked.
    pub version: u64,
}

impl Credential {
    /// Returns the credential behind `identity`. `version` is the metadata version of `accounts`.
    pub fn of(identity: &Identity, accounts: &Accounts, version: u64) -> Self {
        Self {
            principal: identity.principal.clone(),
            token: identity.token,
            password: identity.password,
            user_since: accounts.user(&identity.principal).map(|user| user.created_at),
            removed_at: identity.token.and_then(|id| accounts.token(id)).and_then(Token::removed_at),
            version,
        }
    }

    /// Whether the credential still exists in `accounts`.
    pub fn exists_in(&self, accounts: &Accounts) -> bool {
        accounts.has_origin(&self.principal, self.token, self.password)
            && accounts.has_user(&self.principal, self.user_since)
    }

    /// Whether the credential has been revoked, or its user deleted, according to `accounts` at metadata version
    /// `version`. Expiry does not count, because a client that renews its token continues its work with the new token.
    pub fn is_revoked(&self, accounts: &Accounts, version: u64, now: Timestamp) -> bool {
        let token = self.token.filter(|_| self.removed_at.is_none_or(|at| now < at));
        let exists = accounts.has_origin(&self.principal, token, self.password);
        version >= self.version && !(exists && accounts.has_user(&self.principal, self.user_since))
    }
}
