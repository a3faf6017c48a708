//! The caller of a gateway: an identity on a connection.
//!
//! Each check uses the current accounts and the current time. What was derived from the accounts is kept until their revision changes.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tidegate_types::Clock;

use super::accounts::Accounts;
use super::acl::{Operation, Operations, Resource, ResourceType};
use super::error::{AccessError, CredentialFault};
use super::identity::{Identity, Method, Subject};
use super::quota::{self, Direction, InFlight, Meter, Meters};
use super::revision::Revision;
use crate::principal::Principal;

/// What a check needs of the node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Context<'c> {
    pub(crate) accounts: &'c Accounts,
    pub(crate) super_users: &'c [Principal],
    pub(crate) meters: &'c Meters,
    pub(crate) clock: &'c dyn Clock,
}

#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) principal: Principal,
    pub(crate) host: Option<IpAddr>,
    /// Whether it needs no credential, and may do everything.
    pub(crate) is_trusted: bool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    identity: Arc<Identity>,
    /// That of the accounts from which `standing` was derived.
    revision: Revision,
    /// `None` if the credential was revoked.
    standing: Option<Standing>,
}

/// What the accounts say about a valid credential.
#[derive(Debug)]
pub(crate) struct Standing {
    subject: Subject,
    meters: Vec<Arc<Meter>>,
    /// The last resource that was checked. One request checks its resource several times.
    last: Option<(ResourceType, String, Operations)>,
}

impl Caller {
    pub(crate) fn new(identity: Identity, host: Option<IpAddr>) -> Self {
        let (principal, is_trusted) = (identity.principal.clone(), identity.method == Method::None);
        let state = Mutex::new(State { identity: Arc::new(identity), revision: Revision::default(), standing: None });
        Self { principal, host: host.map(|host| host.to_canonical()), is_trusted, state }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn identity(&self) -> Arc<Identity> {
        Arc::clone(&self.state().identity)
    }

    /// Replaces the identity by one of the same principal.
    pub(crate) fn renew(&self, identity: Arc<Identity>) {
        *self.state() = State { identity, revision: Revision::default(), standing: None };
    }

    /// Passes the standing of the caller to `then`.
    ///
    /// # Errors
    /// The credential has expired or was revoked.
    pub(crate) fn with_standing<T>(&self, context: Context<'_>, then: impl FnOnce(&mut Standing) -> T) -> Result<T, CredentialFault> {
        let state = &mut *self.state();
        if state.identity.expires_at.is_some_and(|end| end <= context.clock.wall()) {
            return Err(CredentialFault::Expired);
        }
        if !state.revision.is(&context.accounts.revision) {
            (state.revision, state.standing) = (context.accounts.revision.clone(), Standing::new(&state.identity, self.host, context));
        }
        state.standing.as_mut().map(then).ok_or(CredentialFault::Revoked)
    }
}

impl Standing {
    fn new(identity: &Identity, host: Option<IpAddr>, Context { accounts, super_users, meters, clock }: Context<'_>) -> Option<Self> {
        if !accounts.has_origin(&identity.principal, identity.token, identity.password) {
            return None;
        }
        let subject = Subject::new(identity, host, accounts, super_users);
        // The default does not apply to super users, so that it cannot lock them out.
        let quota = accounts.quota(&identity.principal).or_else(|| accounts.quota(&Principal::ANY_USER).filter(|_| !subject.is_super));
        let limited = accounts.lineage(identity.token).filter(|token| !token.rate.is_empty());
        let mut rates: Vec<_> = limited.map(|token| (token.id().to_string(), token.rate)).collect();
        rates.extend(quota.map(|rate| (identity.principal.to_string(), rate)));
        let meters = rates.into_iter().rev().map(|(owner, rate)| meters.of(owner, rate, clock.monotonic())).collect();
        Some(Self { subject, meters, last: None })
    }

    pub(crate) fn is_super(&self) -> bool {
        self.subject.is_super
    }

    pub(crate) fn may(&mut self, accounts: &Accounts, operation: Operation, resource: Resource<'_>) -> bool {
        if let Some((resource_type, name, operations)) = &self.last
            && (*resource_type, name.as_str()) == (resource.resource_type, resource.name)
        {
            return operations.has(operation);
        }
        let operations = self.subject.operations(accounts, resource);
        self.last = Some((resource.resource_type, resource.name.to_owned(), operations));
        operations.has(operation)
    }

    pub(crate) fn reads_all(&self, accounts: &Accounts, prefix: &str) -> bool {
        self.subject.reads_all(accounts, prefix)
    }

    pub(crate) fn writes_any(&self, accounts: &Accounts) -> bool {
        self.subject.writes_any(accounts)
    }

    pub(crate) fn admit(&self, clock: &dyn Clock, holds: bool) -> Result<InFlight, AccessError> {
        if self.meters.is_empty() {
            return Ok(InFlight::default());
        }
        quota::admit(&self.meters, clock.monotonic(), holds)
            .map_err(|(retry_after, quota)| AccessError::QuotaExceeded { quota, retry_after })
    }

    pub(crate) fn hold(&self) -> InFlight {
        quota::hold(&self.meters)
    }

    pub(crate) fn charge(&self, clock: &dyn Clock, direction: Direction, bytes: u64) -> Duration {
        if self.meters.is_empty() { Duration::ZERO } else { quota::charge(&self.meters, clock.monotonic(), direction, bytes) }
    }
}
