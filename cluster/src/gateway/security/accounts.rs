//! Reads and changes users, tokens, ACLs and quotas.
//!
//! When a change returns, it is synced to the Raft log on a majority of the voters. After a quorum error, the change
//! may still be applied. A token can then exist although nobody received its secret, and it remains until it expires or
//! is revoked.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::metadata::command::CommandRejection;
use tidegate_model::security::identity::Subject;
use tidegate_model::security::password::{Password, ScramChange};
use tidegate_model::security::principal::Principal;
use tidegate_model::security::{
    AUDIT_TOPIC, AccessError, AccountChange, AccountRejection, Accounts, Acl, AuditKind, AuditedRequest,
    CredentialFault, Explanation, Identity, Operation, Rate, Resource, Scope, Token, TokenId, TokenKind, TokenSecret,
    User,
};
use tidegate_types::Timestamp;

use super::revocation::Revoked;
use crate::gateway::Gateway;
use crate::gateway::topics::violation;

/// How long a single-use ticket (a credential passed in a URL) is valid.
const TICKET_LIFETIME: Duration = Duration::from_secs(30);
/// The maximum lifetime of a reusable ticket (a credential passed in a URL) whose creator authenticated with a JWT or
/// certificate. The limit is needed because those credentials cannot be revoked.
const UNREVOKED_TICKET_LIFETIME: Duration = Duration::from_secs(30 * 86_400);

/// The properties of a new API key or token.
#[derive(Debug, Clone, Default)]
pub struct NewToken {
    /// A human-readable name for the token.
    pub name: Option<String>,
    /// How long the token is valid; `None` for the longest lifetime allowed.
    pub lifetime: Option<Duration>,
    /// The token's scope; `None` for the widest scope allowed.
    pub scope: Option<Scope>,
    /// The token's rate limits.
    pub rate: Rate,
    /// Whether the token may create (mint) further tokens. By default, only a token without a scope may.
    pub can_mint: Option<bool>,
}

/// A credential that is passed in a URL and authenticates any number of requests to one path.
#[derive(Debug, Clone)]
pub struct ReusableTicket {
    /// The secret to put into the URL.
    pub secret: TokenSecret,
    /// When the ticket expires, which is no later than the credential that created it.
    pub expires_at: Timestamp,
    /// Whether the ticket was newly created rather than reused.
    pub is_new: bool,
}

fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| Error::Internal(format!("cannot get random bytes: {error}")))?;
    Ok(bytes)
}

pub(super) fn later(now: Timestamp, by: Duration) -> Timestamp {
    Timestamp::from_millis(now.millis().saturating_add(i64::try_from(by.as_millis()).unwrap_or(i64::MAX)))
}

impl NewToken {
    fn key(self, principal: Principal, secret: &TokenSecret, now: Timestamp) -> Token {
        Token {
            hash: secret.hash(),
            kind: TokenKind::Key,
            principal,
            groups: Vec::new(),
            name: self.name,
            parent: None,
            password: None,
            created_at: now,
            expires_at: self.lifetime.map(|lifetime| later(now, lifetime)),
            can_mint: self.can_mint.unwrap_or(self.scope.is_none()),
            scope: self.scope,
            rate: self.rate,
        }
    }

    /// Builds a token on behalf of `origin`, the identity that requests it. The token expires no later than `origin`.
    /// Before the call, check that the requested scope lies within the scope of `origin`, so that the token gets no
    /// more permissions than `origin` has.
    fn minted_by(self, origin: &Identity, secret: &TokenSecret, now: Timestamp) -> Token {
        let own = Self { scope: self.scope.or_else(|| origin.scope.clone()), ..self }.key(
            origin.principal.clone(),
            secret,
            now,
        );
        let expires_at = own.expires_at.into_iter().chain(origin.expires_at).min();
        Token {
            kind: TokenKind::Token,
            groups: origin.groups.clone(),
            parent: origin.token,
            password: origin.password,
            expires_at,
            ..own
        }
    }
}

impl Gateway {
    /// Returns all users, tokens, ACLs and quotas. The result contains hashes of secrets, which must not be shown to
    /// clients.
    ///
    /// # Errors
    /// [`AccessError`] without `describe` on the cluster.
    pub fn describe_accounts(&self) -> Result<Arc<Accounts>, Error> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        Ok(self.accounts())
    }

    /// Whether any user has a password. This query needs no permission.
    pub fn has_passwords(&self) -> bool {
        self.accounts().users(None).any(|user| user.password.is_some())
    }

    /// The user groups (`Group:` principals) to which the caller belongs.
    pub fn groups_of_caller(&self) -> Vec<Principal> {
        self.identity().all_groups(&self.accounts()).cloned().collect()
    }

    /// Checks the permission to change accounts. Scoped tokens are rejected, because they could create an unscoped key.
    ///
    /// # Errors
    /// [`AccessError`].
    pub fn authorize_administrator(&self) -> Result<(), Error> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        match self.identity().scope {
            Some(_) => {
                Err(AccessError::forbidden("this administrative operation needs a credential without a scope").into())
            }
            None => Ok(()),
        }
    }

    pub(crate) async fn change_accounts(&self, change: AccountChange) -> Result<(), Error> {
        let rejection = match self.propose_audited(change).await? {
            Ok(_) => return Ok(()),
            Err(CommandRejection::Accounts(rejection)) => rejection,
            Err(other) => return Err(Error::ClusterChangeRefused(other.to_string())),
        };
        Err(match rejection {
            AccountRejection::UserNotFound => AccessError::UserNotFound.into(),
            AccountRejection::TokenNotFound => AccessError::TokenNotFound.into(),
            AccountRejection::OriginRevoked => CredentialFault::Revoked.into(),
            AccountRejection::UserExists | AccountRejection::TokenExists => {
                Error::ClusterChangeRefused(rejection.to_string())
            }
            AccountRejection::ImportedBefore => violation("/export_id", "imported-before", rejection.to_string()),
            AccountRejection::ImportHasGap => violation("/first", "out-of-range", rejection.to_string()),
            AccountRejection::TooManyGenerations | AccountRejection::TooManyTokens | AccountRejection::TooMany => {
                violation("", "too-many", rejection.to_string())
            }
        })
    }

    /// Creates or changes a user; `None` leaves a field unchanged. Returns the user, and whether it is new.
    ///
    /// # Errors
    /// [`AccessError`], [`Error::Invalid`] for too many users, [`Error::Overloaded`], or a quorum error.
    pub async fn put_user(
        &self,
        principal: Principal,
        groups: Option<Vec<Principal>>,
        password: Option<String>,
    ) -> Result<(User, bool), Error> {
        self.authorize_administrator()?;
        let id = random()?;
        let is_new = self.accounts().user(&principal).is_none();
        let password = match password {
            Some(text) => {
                let hashed =
                    self.broker.password_checks().hash(self.caller().clone(), move || Password::new(&text, id));
                Some(hashed.await.ok_or(Error::Overloaded { what: "password checks" })?)
            }
            None => None,
        };
        self.change_accounts(AccountChange::PutUser {
            principal: principal.clone(),
            groups,
            password,
            now: self.now(),
        })
        .await?;
        Ok((self.accounts().user(&principal).cloned().ok_or(AccessError::UserNotFound)?, is_new))
    }

    /// Sets or deletes a user's SCRAM credentials. Setting a credential creates the user if it is missing.
    ///
    /// # Errors
    /// [`AccessError`], [`Error::Invalid`] for too many users, or a quorum error.
    pub async fn alter_scram_credentials(&self, principal: Principal, change: ScramChange) -> Result<(), Error> {
        self.authorize_administrator()?;
        self.change_accounts(AccountChange::AlterScram { principal, change, new_id: random()?, now: self.now() }).await
    }

    /// Deletes a user with its tokens, ACLs and quota.
    ///
    /// # Errors
    /// [`AccessError`], or a quorum error.
    pub async fn delete_user(&self, principal: Principal) -> Result<Revoked, Error> {
        self.authorize_administrator()?;
        self.revoke(AccountChange::DeleteUser(principal)).await
    }

    /// Generates a random secret for a new API key or token.
    ///
    /// # Errors
    /// [`Error::Internal`] if the system has no random bytes.
    pub fn new_secret(&self) -> Result<TokenSecret, Error> {
        Ok(TokenSecret::new(self.now(), random()?))
    }

    /// Registers `secret` as an API key of [`Principal::ADMIN`], and creates that user if it is missing.
    ///
    /// If `is_first` is true and the user already exists, nothing is changed. Returns whether `secret` is now a valid
    /// key.
    ///
    /// # Errors
    /// [`AccessError`], [`Error::ClusterChangeRefused`] if the cluster version is too low, or a quorum error.
    pub async fn create_admin(&self, secret: &TokenSecret, is_first: bool) -> Result<bool, Error> {
        self.authorize_administrator()?;
        let key = NewToken { name: Some("admin.token".to_owned()), ..NewToken::default() }.key(
            Principal::ADMIN,
            secret,
            self.now(),
        );

        // A cluster's first key is not audited, because that would create the audit topic during bootstrap.
        let is_bootstrap = is_first && self.broker.topic(AUDIT_TOPIC).is_err();
        let id = key.id().to_string();
        let fields = serde_json::json!({"operation": "createAdmin", "outcome": "ok", "principal": self.caller(), "created_token_id": id});
        let request = Arc::new(AuditedRequest::new(AuditKind::Change, move |_| fields.clone()));
        let gateway = if is_bootstrap { self.clone() } else { self.for_request(request) };

        match gateway.propose_audited(AccountChange::CreateAdmin { key, is_first }).await? {
            Ok(_) | Err(CommandRejection::Accounts(_)) => Ok(self.accounts().token_with(&secret.hash()).is_some()),
            Err(other) => Err(Error::ClusterChangeRefused(other.to_string())),
        }
    }

    /// Makes an API key for a user.
    ///
    /// # Errors
    /// [`AccessError`], or a quorum error.
    pub async fn create_key(&self, user: Principal, new: NewToken) -> Result<(Token, TokenSecret), Error> {
        self.authorize_administrator()?;
        let secret = self.new_secret()?;
        self.store_token(new.key(user, &secret, self.now()), secret).await
    }

    /// Mints a token with some or all of the caller's permissions. It expires no later than the caller's credential.
    ///
    /// # Errors
    /// [`AccessError`], also for a wider scope than the caller's; [`Error::Invalid`] for too many tokens; a quorum
    /// error.
    pub async fn create_token(&self, new: NewToken) -> Result<(Token, TokenSecret), Error> {
        self.check_credential()?;
        let origin = self.identity();
        let secret = self.new_secret()?;
        if !origin.can_mint {
            return Err(AccessError::forbidden("this token cannot mint tokens: it was created without can_mint").into());
        }
        if let Some(field) =
            origin.scope.as_ref().zip(new.scope.as_ref()).and_then(|(own, wanted)| own.exceeded_by(wanted))
        {
            return Err(AccessError::forbidden(format!(
                "a token cannot mint a token with a wider scope than its own; narrow scope.{field}"
            ))
            .into());
        }
        self.store_token(new.minted_by(&origin, &secret, self.now()), secret).await
    }

    /// Creates a ticket that authenticates one request to `path` as the caller. Also returns its expiry time.
    ///
    /// # Errors
    /// [`AccessError`], [`Error::Invalid`] for too many tickets, or a quorum error.
    pub async fn create_ticket(&self, path: String) -> Result<(Timestamp, TokenSecret), Error> {
        self.check_credential()?;
        let secret = self.new_secret()?;
        let now = self.now();
        let token = NewToken { can_mint: Some(false), ..NewToken::default() }.minted_by(&self.identity(), &secret, now);
        let redeem_by = token.expires_at.into_iter().fold(later(now, TICKET_LIFETIME), Timestamp::min);

        // A single-use ticket stands for just one request, so its creation is not audited.
        let unaudited = Self { request: None, ..self.clone() };
        Ok((
            redeem_by,
            unaudited.store_token(Token { kind: TokenKind::Ticket { path, redeem_by }, ..token }, secret).await?.1,
        ))
    }

    /// Creates a ticket (a credential passed in a URL) that authenticates any number of requests to `path`. It expires
    /// no later than the caller's credential.
    ///
    /// `presented` is the secret of the caller's token. If that token may not create other tokens (`can_mint` is false)
    /// and already has a ticket for `path`, the existing ticket is returned. Such a token is allowed only a few
    /// tickets, and a web page that requests one on every reload would otherwise use them up.
    ///
    /// # Errors
    /// As [`Gateway::create_ticket`]; [`Error::Invalid`] for a credential that never expires.
    pub async fn create_reusable_ticket(
        &self,
        path: String,
        presented: Option<TokenSecret>,
    ) -> Result<ReusableTicket, Error> {
        self.check_credential()?;
        let origin = self.identity();
        let Some(expires_at) = origin.expires_at else {
            return Err(violation(
                "/reusable",
                "endless",
                "a reusable ticket requires a credential that expires; mint a token and request the ticket with it"
                    .to_owned(),
            ));
        };

        let parent = presented.filter(|secret| !origin.can_mint && origin.token == Some(secret.id()));
        if let Some(secret) = parent.as_ref().and_then(|parent| self.earlier_ticket(parent, &path)) {
            return Ok(ReusableTicket { secret, expires_at, is_new: false });
        }

        let now = self.now();
        let secret = parent.as_ref().map_or_else(|| self.new_secret(), |parent| Ok(parent.ticket_for(&path, now)))?;
        let lifetime = origin.token.is_none().then_some(UNREVOKED_TICKET_LIFETIME);
        let new = NewToken { name: Some(path.clone()), can_mint: Some(false), lifetime, ..NewToken::default() };
        let token = new.minted_by(&origin, &secret, now);
        let expires_at = token.expires_at.unwrap_or(expires_at);
        match self.store_token(Token { kind: TokenKind::ReusableTicket { path: path.clone() }, ..token }, secret).await
        {
            Ok((_, secret)) => Ok(ReusableTicket { secret, expires_at, is_new: true }),
            Err(error) => {
                // Concurrent requests of the same token may have made the ticket.
                let secret = parent.and_then(|parent| self.earlier_ticket(&parent, &path)).ok_or(error)?;
                Ok(ReusableTicket { secret, expires_at, is_new: false })
            }
        }
    }

    fn earlier_ticket(&self, parent: &TokenSecret, path: &str) -> Option<TokenSecret> {
        let accounts = self.accounts();
        let mut tickets = accounts.children(parent.id()).filter_map(|id| accounts.token(id));
        tickets.find_map(|ticket| {
            Some(parent.ticket_for(path, ticket.created_at)).filter(|secret| secret.hash() == ticket.hash)
        })
    }

    async fn store_token(&self, token: Token, secret: TokenSecret) -> Result<(Token, TokenSecret), Error> {
        let is_time_sure = token.created_at <= self.clock().bounds().earliest;
        let create = if is_time_sure { AccountChange::CreateToken } else { AccountChange::CreateTokenOnly };
        self.change_accounts(create(token.clone())).await?;
        Ok((token, secret))
    }

    /// Whether the caller owns a token. An unscoped caller owns all of its principal's tokens; a scoped caller owns
    /// only its own token and the tokens minted from it.
    fn owns(&self, accounts: &Accounts, identity: &Identity, token: &Token) -> bool {
        let is_descendant = || accounts.lineage(Some(token.id())).any(|it| Some(it.id()) == identity.token);
        token.principal == *self.caller() && (identity.scope.is_none() || is_descendant())
    }

    /// Lists up to `limit` unexpired keys and tokens with ids after `after`. Only the caller's own are listed, unless
    /// it has `describe` on the cluster.
    ///
    /// # Errors
    /// [`AccessError::Unauthenticated`].
    pub fn list_tokens(
        &self,
        principal: Option<&Principal>,
        after: Option<TokenId>,
        limit: usize,
    ) -> Result<Vec<Token>, Error> {
        self.check_credential()?;
        let accounts = self.accounts();
        let identity = self.identity();
        let now = self.now();
        let sees_all = self.may(Operation::Describe, Resource::CLUSTER);
        if !sees_all && principal.is_some_and(|principal| principal != self.caller()) {
            return Ok(Vec::new());
        }
        let is_listed = |token: &&Token| {
            let is_current =
                !matches!(token.kind, TokenKind::Ticket { .. }) && token.expires_at.is_none_or(|end| end > now);
            is_current && (sees_all || self.owns(&accounts, &identity, token))
        };
        Ok(accounts
            .tokens(if sees_all { principal } else { Some(self.caller()) }, after)
            .filter(is_listed)
            .take(limit)
            .cloned()
            .collect())
    }

    /// Revokes a token and all tokens minted from it. Only an administrator may revoke another user's token.
    ///
    /// # Errors
    /// [`AccessError::TokenNotFound`], also for a token of somebody else; a quorum error.
    pub async fn revoke_token(&self, id: TokenId) -> Result<Revoked, Error> {
        self.check_credential()?;
        let accounts = self.accounts();
        let is_own = accounts.token(id).is_some_and(|token| self.owns(&accounts, &self.identity(), token));
        if !is_own && self.authorize_administrator().is_err() {
            return Err(AccessError::TokenNotFound.into());
        }
        self.revoke(AccountChange::RevokeToken(id)).await
    }

    /// Removes and adds ACLs atomically. Returns the ACLs that were actually added and removed, judged by this node's
    /// metadata before the change.
    ///
    /// # Errors
    /// [`AccessError`], [`Error::Invalid`] for too many ACLs, or a quorum error.
    pub async fn alter_acls(&self, mut add: Vec<Acl>, mut remove: Vec<Acl>) -> Result<(Vec<Acl>, Vec<Acl>), Error> {
        self.authorize_administrator()?;
        for acls in [&mut add, &mut remove] {
            acls.sort_unstable();
            acls.dedup();
        }
        let before = self.accounts();
        self.change_accounts(AccountChange::AlterAcls { add: add.clone(), remove: remove.clone() }).await?;
        remove.retain(|acl| before.acls().contains(acl) && add.binary_search(acl).is_err());
        add.retain(|acl| !before.acls().contains(acl));
        Ok((add, remove))
    }

    /// Reports whether the ACLs allow an identity to perform an operation, and why. Without a `host`, ACLs that are
    /// restricted to one address do not apply.
    ///
    /// # Errors
    /// [`AccessError`] without `describe` on the cluster.
    pub fn explain(
        &self,
        who: &Identity,
        host: Option<IpAddr>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<Explanation, Error> {
        let accounts = self.describe_accounts()?;
        Ok(Subject::new(who, host, &accounts, &self.broker.config().super_users)
            .explain(&accounts, operation, resource))
    }

    /// Sets the quota of a user, or the default with [`Principal::ANY_USER`]. An empty rate removes the quota.
    ///
    /// # Errors
    /// [`AccessError`], [`Error::Invalid`] for too many quotas, or a quorum error.
    pub async fn set_quota(&self, principal: Principal, rate: Rate) -> Result<(), Error> {
        self.authorize_administrator()?;
        self.change_accounts(AccountChange::SetQuota(principal, rate)).await
    }
}
