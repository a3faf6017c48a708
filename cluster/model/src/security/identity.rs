//! Authenticated identities, and the pure functions that authorize them.
//!
//! A super user may do everything. For any other user, a matching ACL must allow the operation and none may deny it.
//! Internal topics also require `describe` on the cluster. A token's scope restricts the result further.

use std::net::IpAddr;

use tidegate_types::{Timestamp, TopicName};

use super::accounts::Accounts;
use super::acl::{Acl, Operation, Operations, Permission, Resource, ResourceType};
use super::entry::User;
use super::password::PasswordId;
use super::principal::Principal;
use super::scope::{NamePattern, Scope};
use super::token::{Token, TokenId, TokenKind};

/// The kind of a credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// No credential was presented, and none is required.
    None,
    /// An API key, a token, or a ticket (a credential for a single URL path).
    Token,
    /// A user's password.
    Password,
    /// A JSON Web Token of a configured issuer.
    Jwt,
    /// A client certificate.
    Certificate,
}

impl Method {
    /// The authentication method's name in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Token => "token",
            Self::Password => "password",
            Self::Jwt => "jwt",
            Self::Certificate => "certificate",
        }
    }
}

/// The identity that a verified credential establishes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The user.
    pub principal: Principal,
    /// The groups claimed by an external issuer. A local user's groups are instead looked up in the metadata for each
    /// check.
    pub groups: Vec<Principal>,
    /// The kind of the credential.
    pub method: Method,
    /// The token whose revocation invalidates this identity.
    pub token: Option<TokenId>,
    /// The id of the password that was used. Changing the password invalidates this identity.
    pub password: Option<PasswordId>,
    /// When the user was created, so that deleting or recreating the user invalidates this identity. Set only if the
    /// client authenticated with neither a token nor a password.
    pub user_since: Option<Timestamp>,
    /// When the identity expires; `None` if it never does.
    pub expires_at: Option<Timestamp>,
    /// Restricts the identity's permissions; `None` grants all of the user's permissions.
    pub scope: Option<Scope>,
    /// Whether the identity may create tokens.
    pub can_mint: bool,
}

impl Identity {
    /// The identity for a credential that a protocol handler has verified itself. No metadata change invalidates it.
    pub fn new(method: Method, principal: Principal, groups: Vec<Principal>, expires_at: Option<Timestamp>) -> Self {
        Self {
            principal,
            groups,
            method,
            token: None,
            password: None,
            user_since: None,
            expires_at,
            scope: None,
            can_mint: true,
        }
    }

    pub fn of_user(user: &User) -> Self {
        Self {
            password: user.password.as_ref().map(|it| it.id),
            ..Self::new(Method::Password, user.principal.clone(), Vec::new(), None)
        }
    }

    /// The identity for a token. A single-use ticket is deleted when it is used, so its identity is tied to the
    /// credential that created the ticket.
    pub fn of_token(token: &Token) -> Self {
        let id = if matches!(token.kind, TokenKind::Ticket { .. }) { token.parent } else { Some(token.id()) };
        let base = Self::new(Method::Token, token.principal.clone(), token.groups.clone(), token.expires_at);
        Self { token: id, password: token.password, scope: token.scope.clone(), can_mint: token.can_mint, ..base }
    }

    /// The principal that the caller's resource usage counts against; `None` if no credential is required.
    pub fn owner(&self) -> Option<&Principal> {
        (self.method != Method::None).then_some(&self.principal)
    }

    /// The groups claimed by the issuer, and the user's groups in the metadata.
    pub fn all_groups<'a>(&'a self, accounts: &'a Accounts) -> impl Iterator<Item = &'a Principal> {
        self.groups.iter().chain(accounts.user(&self.principal).into_iter().flat_map(|user| &user.groups))
    }
}

/// Why an operation is allowed or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessReason {
    /// The principal, or one of its groups, is a super user.
    SuperUser,
    /// An ACL allows it, and none denies it.
    Allowed,
    /// An ACL denies it.
    Denied,
    /// No ACL allows it.
    NoAcl,
    /// The topic is internal, and the principal may not describe the cluster.
    InternalTopic,
}

/// An authorization decision, and the ACLs that led to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    pub reason: AccessReason,
    /// The ACLs that deny the operation. If none denies it, the ACLs that allow it.
    pub acls: Vec<Acl>,
}

/// The subject of authorization checks: an identity and its client address, resolved against one version of the
/// accounts.
#[derive(Debug)]
pub struct Subject {
    pub is_super: bool,
    /// The principals whose ACLs must be checked: the user, `User:*` and the user's groups, omitting any that have no
    /// ACLs.
    principals: Vec<Principal>,
    host: Option<IpAddr>,
    scope: Option<Scope>,
}

impl Subject {
    pub fn new(identity: &Identity, host: Option<IpAddr>, accounts: &Accounts, super_users: &[Principal]) -> Self {
        let own = || std::iter::once(&identity.principal).chain(identity.all_groups(accounts));
        let has_acls = |principal: &&Principal| accounts.acls().list(Some(principal), None).next().is_some();
        let mut principals: Vec<_> = own().chain([&Principal::ANY_USER]).filter(has_acls).cloned().collect();
        principals.sort_unstable();
        principals.dedup();
        Self {
            is_super: own().any(|principal| super_users.contains(principal)),
            principals,
            host,
            scope: identity.scope.clone(),
        }
    }

    fn applies(&self, acl: &Acl) -> bool {
        acl.host.is_none() || acl.host == self.host
    }

    fn matching<'a>(&self, accounts: &'a Accounts, resource: Resource<'_>, mut visit: impl FnMut(&'a Acl)) {
        for principal in &self.principals {
            accounts.acls().matching(principal, resource, |acl| {
                if self.applies(acl) {
                    visit(acl);
                }
            });
        }
    }

    fn is_hidden(&self, accounts: &Accounts, resource: Resource<'_>) -> bool {
        let is_internal = resource.resource_type == ResourceType::Topic && TopicName::is_reserved(resource.name);
        is_internal && !self.operations(accounts, Resource::CLUSTER).has(Operation::Describe)
    }

    /// The operations that the subject may perform on a resource as a whole.
    pub fn operations(&self, accounts: &Accounts, resource: Resource<'_>) -> Operations {
        self.operations_for_some_keys(accounts, resource) & self.without_key(resource.resource_type)
    }

    /// The operations that `scope.keys` leaves to a request that names no record key.
    pub fn without_key(&self, resource_type: ResourceType) -> Operations {
        match resource_type {
            _ if self.scope.as_ref().is_none_or(|scope| scope.keys.is_none()) => Operations::ALL,
            ResourceType::Topic | ResourceType::Cluster => Operations::implied_by(Operation::Describe),
            ResourceType::Group => Operations::NONE,
            ResourceType::TransactionalId => Operations::ALL,
        }
    }

    /// As [`Subject::operations`], but ignores `scope.keys`.
    pub fn operations_for_some_keys(&self, accounts: &Accounts, resource: Resource<'_>) -> Operations {
        let in_scope = self.scope.as_ref().map_or(Operations::ALL, |scope| scope.operations(resource));
        if self.is_hidden(accounts, resource) {
            return Operations::NONE;
        }
        if self.is_super || in_scope == Operations::NONE {
            return in_scope;
        }
        let mut allowed = Operations::NONE;
        let mut denied = Operations::NONE;
        self.matching(accounts, resource, |acl| match acl.permission {
            Permission::Allow => allowed = allowed | acl.operations(),
            Permission::Deny => denied = denied | acl.operations(),
        });
        allowed & !denied & in_scope
    }

    /// Whether the subject may read every possible topic whose name starts with `prefix`, ignoring internal topics.
    pub fn reads_all(&self, accounts: &Accounts, prefix: &str) -> bool {
        let pattern = NamePattern::Prefix(prefix.to_owned());
        let has_all = |scope: &Scope| {
            scope.keys.is_none()
                && scope.all_operations().has(Operation::Read)
                && scope.topics.iter().any(|own| own.covers(&pattern))
        };
        let counts = |acl: &Acl, permission| {
            acl.permission == permission && self.applies(acl) && acl.operations().has(Operation::Read)
        };
        let mut is_allowed = false;
        let mut is_denied = false;
        for principal in &self.principals {
            accounts.acls().covering(principal, Resource::topic(prefix), |acl| {
                is_allowed |= counts(acl, Permission::Allow);
                is_denied |= counts(acl, Permission::Deny);
            });
            is_denied |=
                accounts.acls().below(principal, Resource::topic(prefix)).any(|acl| counts(acl, Permission::Deny));
        }
        self.scope.as_ref().is_none_or(has_all) && (self.is_super || (is_allowed && !is_denied))
    }

    /// Whether an ACL and the token's scope allow writing to at least one topic. Deny ACLs are ignored.
    pub fn writes_any(&self, accounts: &Accounts) -> bool {
        let allows = |acl: &Acl| {
            acl.permission == Permission::Allow && self.applies(acl) && acl.operations().has(Operation::Write)
        };
        let has_acl = || {
            self.principals.iter().any(|principal| accounts.acls().below(principal, Resource::topic("")).any(allows))
        };
        let is_in_scope = self
            .scope
            .as_ref()
            .is_none_or(|scope| scope.all_operations().has(Operation::Write) && !scope.topics.is_empty());
        is_in_scope && (self.is_super || has_acl())
    }

    /// Explains why the ACLs allow or deny an operation. Restrictions from the token's scope are ignored.
    pub fn explain(&self, accounts: &Accounts, operation: Operation, resource: Resource<'_>) -> Explanation {
        let mut allowing = Vec::new();
        let mut denying = Vec::new();
        self.matching(accounts, resource, |acl| match acl.permission {
            _ if !acl.operations().has(operation) => {}
            Permission::Allow => allowing.push(acl.clone()),
            Permission::Deny => denying.push(acl.clone()),
        });
        let (reason, acls) = match () {
            () if self.is_super => (AccessReason::SuperUser, Vec::new()),
            () if !denying.is_empty() => (AccessReason::Denied, denying),
            () if allowing.is_empty() => (AccessReason::NoAcl, allowing),
            () if self.is_hidden(accounts, resource) => (AccessReason::InternalTopic, allowing),
            () => (AccessReason::Allowed, allowing),
        };
        Explanation { reason, acls }
    }
}
