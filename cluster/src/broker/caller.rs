//! The authenticated identity of a client connection, and its cached permissions.
//!
//! Every permission check uses the current accounts and the current time. Permissions derived from the accounts are
//! cached until the accounts' revision changes.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_model::metadata::image::VersionedImage;
use tidegate_model::security::accounts::Accounts;
use tidegate_model::security::acl::{Operation, Operations, Resource, ResourceType};
use tidegate_model::security::error::{AccessError, CredentialFault};
use tidegate_model::security::identity::{Identity, Method, Subject};
use tidegate_model::security::principal::Principal;
use tidegate_model::security::quota::{self, Direction, InFlight, MeterChain, Meters, RequestKind};
use tidegate_model::security::revision::Revision;
use tidegate_types::Clock;
use tokio::sync::watch;

use crate::limits::UserLimits;

/// The node state that a permission check needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Context<'c> {
    pub(crate) super_users: &'c [Principal],
    pub(crate) meters: &'c Meters,
    pub(crate) clock: &'c dyn Clock,
}

#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) principal: Principal,
    pub(crate) host: Option<IpAddr>,
    /// Whether permission checks are skipped for this client, which then needs no credential.
    pub(crate) is_trusted: bool,
    pub(crate) user_limits: Arc<UserLimits>,
    /// The most recent permission error of this caller.
    pub(crate) refusal: Mutex<Option<AccessError>>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    identity: Arc<Identity>,
    /// Detects whether the metadata has changed since the last permission check. It takes no lock, because one request
    /// makes several checks.
    metadata: watch::Receiver<VersionedImage>,
    /// The revision of the cluster's users, API keys and ACLs from which `permissions` was computed.
    revision: Revision,
    /// The client's cached permissions; `None` if its credential was revoked.
    permissions: Option<Permissions>,
}

/// The permissions and settings of a client with a valid credential, derived from the cluster's users and ACLs.
#[derive(Debug)]
pub(crate) struct Permissions {
    subject: Subject,
    /// The ACLs at the revision from which these permissions were derived.
    acls: Accounts,
    meters: MeterChain,
    /// The last resource whose permissions were checked. It is cached because one request checks its resource several
    /// times.
    last: Option<CheckedResource>,
}

#[derive(Debug)]
struct CheckedResource {
    resource_type: ResourceType,
    name: String,
    /// The operations that are allowed for at least some keys.
    operations: Operations,
}

impl Caller {
    pub(crate) fn new(
        identity: Identity,
        host: Option<IpAddr>,
        user_limits: Arc<UserLimits>,
        mut metadata: watch::Receiver<VersionedImage>,
    ) -> Self {
        metadata.mark_changed();
        let principal = identity.principal.clone();
        let is_trusted = identity.method == Method::None;
        let state = Mutex::new(State {
            identity: Arc::new(identity),
            metadata,
            revision: Revision::default(),
            permissions: None,
        });
        Self {
            principal,
            host: host.map(|host| host.to_canonical()),
            is_trusted,
            user_limits,
            refusal: Mutex::default(),
            state,
        }
    }

    pub(crate) fn identity(&self) -> Arc<Identity> {
        Arc::clone(&self.state.lock().identity)
    }

    /// Replaces the identity with a newer identity of the same principal.
    pub(crate) fn renew(&self, identity: Arc<Identity>) {
        let mut state = self.state.lock();
        state.identity = identity;
        state.revision = Revision::default();
        state.metadata.mark_changed();
    }

    /// Calls `then` with the caller's current permissions.
    ///
    /// # Errors
    /// The credential has expired or was revoked.
    pub(crate) fn with_permissions<T>(
        &self,
        context: Context<'_>,
        then: impl FnOnce(&mut Permissions) -> T,
    ) -> Result<T, CredentialFault> {
        let state = &mut *self.state.lock();
        if state.identity.expires_at.is_some_and(|end| end <= context.clock.wall()) {
            return Err(CredentialFault::Expired);
        }
        if state.metadata.has_changed().unwrap_or(true) {
            state.refresh(self.host, context);
        }
        state.permissions.as_mut().map(then).ok_or(CredentialFault::Revoked)
    }
}

impl State {
    /// Recomputes the client's cached permissions if the cluster's accounts (users, API keys and ACLs) have changed.
    #[cold]
    fn refresh(&mut self, host: Option<IpAddr>, context: Context<'_>) {
        let accounts = Arc::clone(&self.metadata.borrow_and_update().image.accounts);
        if !self.revision.is(&accounts.revision) {
            self.revision = accounts.revision.clone();
            self.permissions = Permissions::new(&self.identity, host, &accounts, context);
        }
    }
}

impl Permissions {
    fn new(identity: &Identity, host: Option<IpAddr>, accounts: &Accounts, context: Context<'_>) -> Option<Self> {
        let Context { super_users, meters, clock } = context;
        if !accounts.has_origin(&identity.principal, identity.token, identity.password)
            || !accounts.has_user(&identity.principal, identity.user_since)
        {
            return None;
        }
        let subject = Subject::new(identity, host, accounts, super_users);
        // The default quota does not apply to super users, so that it cannot lock them out.
        let quota = accounts
            .quota(&identity.principal)
            .or_else(|| accounts.quota(&Principal::ANY_USER).filter(|_| !subject.is_super));
        let limited = accounts.lineage(identity.token).filter(|token| !token.rate.is_empty());
        let mut rates: Vec<_> = limited.map(|token| (token.id().to_string(), token.rate)).collect();
        rates.extend(quota.map(|rate| (identity.principal.to_string(), rate)));
        let meters = rates.into_iter().rev().map(|(owner, rate)| meters.of(owner, rate, clock.monotonic())).collect();
        Some(Self { subject, acls: accounts.only_acls(), meters, last: None })
    }

    pub(crate) fn is_super(&self) -> bool {
        self.subject.is_super
    }

    pub(crate) fn may(&mut self, operation: Operation, resource: Resource<'_>) -> bool {
        self.subject.without_key(resource.resource_type).has(operation) && self.allows(operation, resource)
    }

    /// Whether the caller may do an operation on a topic, provided that its scope allows the request's keys.
    pub(crate) fn may_for_some_keys(&mut self, operation: Operation, topic: &str) -> bool {
        match operation {
            Operation::Read | Operation::Write => self.allows(operation, Resource::topic(topic)),
            _ => self.may(operation, Resource::topic(topic)),
        }
    }

    fn allows(&mut self, operation: Operation, resource: Resource<'_>) -> bool {
        if let Some(CheckedResource { resource_type, name, operations }) = &self.last
            && (*resource_type, name.as_str()) == (resource.resource_type, resource.name)
        {
            return operations.has(operation);
        }
        let operations = self.subject.operations_for_some_keys(&self.acls, resource);
        self.last =
            Some(CheckedResource { resource_type: resource.resource_type, name: resource.name.to_owned(), operations });
        operations.has(operation)
    }

    pub(crate) fn reads_all(&self, prefix: &str) -> bool {
        self.subject.reads_all(&self.acls, prefix)
    }

    pub(crate) fn writes_any(&self) -> bool {
        self.subject.writes_any(&self.acls)
    }

    pub(crate) fn admit(&self, clock: &dyn Clock, kind: RequestKind, holds: bool) -> Result<InFlight, AccessError> {
        if self.meters.is_empty() {
            return Ok(InFlight::default());
        }
        quota::admit(&self.meters, clock.monotonic(), kind, holds)
            .map_err(|quota::Refusal { retry_after, quota }| AccessError::QuotaExceeded { quota, retry_after })
    }

    pub(crate) fn count_in_flight(&self) -> InFlight {
        quota::count_in_flight(&self.meters)
    }

    pub(crate) fn bytes_within(&self, direction: Direction, time: Duration) -> usize {
        quota::bytes_within(&self.meters, direction, time)
    }

    pub(crate) fn charge(&self, clock: &dyn Clock, direction: Direction, bytes: u64) -> Duration {
        if self.meters.is_empty() {
            Duration::ZERO
        } else {
            quota::charge(&self.meters, clock.monotonic(), direction, bytes)
        }
    }
}
