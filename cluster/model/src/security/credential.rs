//! Remembers the credential that has started something, such as a transaction, so that its revocation can end that.

use serde::{Deserialize, Serialize};
use tidegate_types::Timestamp;

use super::accounts::Accounts;
use super::identity::Identity;
use super::password::Salt;
use super::principal::Principal;
use super::token::{Token, TokenId};

/// Identifies a credential, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    pub principal: Principal,
    /// As in [`Identity`].
    pub token: Option<TokenId>,
    pub password: Option<Salt>,
    /// When the user was created, if the cluster has a record of it. A later user with the same name is another one.
    pub user_since: Option<Timestamp>,
    /// From this time on, its token may be missing because it has expired.
    pub removed_at: Option<Timestamp>,
    /// A version of the metadata that has the credential, or its revocation.
    pub version: u64,
}

impl Credential {
    /// `version` is that of `accounts`.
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

    /// Whether `accounts` still have it.
    pub fn exists_in(&self, accounts: &Accounts) -> bool {
        accounts.has_origin(&self.principal, self.token, self.password)
            && accounts.has_user(&self.principal, self.user_since)
    }

    /// Whether it was revoked, or its user deleted, in `accounts` of this `version`. An expiry does not count, because
    /// a client that renews its token continues its work with the new one.
    pub fn is_revoked(&self, accounts: &Accounts, version: u64, now: Timestamp) -> bool {
        let token = self.token.filter(|_| self.removed_at.is_none_or(|at| now < at));
        let exists = accounts.has_origin(&self.principal, token, self.password);
        version >= self.version && !(exists && accounts.has_user(&self.principal, self.user_since))
    }
}
