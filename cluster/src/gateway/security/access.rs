//! Authenticates callers, checks their permissions, and applies their quotas.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use regex_syntax::hir::literal::Extractor;
use tidegate_machines::groups::compile;
use tidegate_model::error::Error;
use tidegate_model::metadata::command::{Command, CommandRejection};
use tidegate_model::security::logins::{Attempt, FailedLogins, Login};
use tidegate_model::security::password::{ScramCredential, ScramMechanism};
use tidegate_model::security::principal::Principal;
use tidegate_model::security::{
    AccessError, AccountChange, AccountRejection, Accounts, CredentialFault, Direction, Identity, InFlight, Operation,
    QuotaKind, RequestKind, Resource, ResourceType, Revision, Token, TokenKind, TokenSecret,
};
use tidegate_types::GroupId;
use tokio::time::{sleep, timeout};

use crate::broker::caller::{Context, Permissions};
use crate::gateway::Gateway;
use crate::gateway::cpu::Work;
use crate::gateway::topics::violation;

/// If an unknown token is at most this many seconds old, the node waits before rejecting the token, because it may not
/// have reached this node's metadata yet. The value includes a margin for clock skew.
const NEW_TOKEN_SECONDS: u64 = 10;
/// How long a request waits for a newly created token to reach this node's metadata.
pub(super) const NEW_TOKEN_WAIT: Duration = Duration::from_secs(1);
/// The wall clock can jump, so a wait for a credential's expiry checks the clock again at this interval.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl Gateway {
    /// Returns a gateway that acts with the permissions of an authenticated caller. `host` is the caller's IP address.
    pub fn on_behalf_of(&self, identity: Identity, host: IpAddr) -> Self {
        Self { broker: self.broker.clone(), caller: self.broker.caller(identity, Some(host)), request: None }
    }

    /// The caller's identity.
    pub fn identity(&self) -> Arc<Identity> {
        self.caller.identity()
    }

    /// The caller's IP address; `None` for a caller that skips permission checks, such as the node itself.
    pub fn host(&self) -> Option<IpAddr> {
        self.caller.host
    }

    /// Whether the caller needs no credential, and may do everything.
    pub fn is_trusted(&self) -> bool {
        self.caller.is_trusted
    }

    /// Re-authenticates: replaces the credential of this gateway and its clones with the credential of `other`.
    ///
    /// # Errors
    /// [`AccessError`] if that credential is not valid or belongs to another principal. Nothing was changed.
    pub fn renew(&self, other: &Self) -> Result<(), Error> {
        other.check_credential()?;
        if other.caller() != self.caller() {
            return Err(AccessError::forbidden(format!(
                "to re-authenticate, the new credential must belong to {} too",
                self.caller()
            ))
            .into());
        }
        self.check_same_record_rules(other)?;
        self.caller.renew(other.identity());
        Ok(())
    }

    /// Verifies an API key or a token, and returns its identity.
    ///
    /// # Errors
    /// [`CredentialFault::Invalid`], also if the secret is a ticket (a credential for one URL path).
    pub async fn verify_token(&self, secret: &TokenSecret) -> Result<Identity, Error> {
        let token = self.find_token(secret).await.filter(|token| token.kind.path().is_none());
        Ok(Identity::of_token(&token.ok_or(CredentialFault::Invalid)?))
    }

    /// Verifies a ticket (a credential passed in a URL) for `path`, and returns its creator's identity. Unless the
    /// ticket is reusable, it can be used only once in the whole cluster.
    ///
    /// # Errors
    /// [`CredentialFault`], or a quorum error.
    pub async fn redeem_ticket(&self, secret: &TokenSecret, path: &str) -> Result<Identity, Error> {
        let ticket = self.find_token(secret).await.ok_or(CredentialFault::Invalid)?;
        match &ticket.kind {
            TokenKind::ReusableTicket { path: own } if own == path => return Ok(Identity::of_token(&ticket)),
            TokenKind::Ticket { redeem_by, .. } if *redeem_by <= self.now() => {
                return Err(CredentialFault::Expired.into());
            }
            TokenKind::Ticket { path: own, .. } if own == path => {}
            _ => return Err(CredentialFault::Invalid.into()),
        }
        match self.broker.propose(Command::Accounts(Box::new(AccountChange::RevokeToken(ticket.id())))).await? {
            Ok(_) => Ok(Identity::of_token(&ticket)),
            Err(CommandRejection::Accounts(AccountRejection::TokenNotFound)) => Err(CredentialFault::Invalid.into()),
            Err(rejection) => Err(Error::Internal(format!("the ticket could not be redeemed: {rejection}"))),
        }
    }

    async fn find_token(&self, secret: &TokenSecret) -> Option<Token> {
        let hash = secret.hash();
        let find = || self.accounts().token_with(&hash).cloned();
        if let found @ Some(_) = find() {
            return found;
        }
        if self.broker.leaders().is_alone() || secret.age_seconds(self.now()) > NEW_TOKEN_SECONDS {
            return None;
        }
        let mut metadata = self.broker.fetch_context().metadata.clone();
        let _ = timeout(NEW_TOKEN_WAIT, metadata.wait_for(|now| now.image.accounts.token_with(&hash).is_some())).await;
        find()
    }

    /// Checks a password. An unknown user gets the same error as a wrong password, after the same time.
    ///
    /// # Errors
    /// [`CredentialFault::Invalid`]; [`AccessError::QuotaExceeded`] after too many failures from `host`;
    /// [`Error::Overloaded`].
    pub async fn verify_password(&self, name: &str, text: &str, host: IpAddr) -> Result<Identity, Error> {
        let (identity, password) = self.password_of(name, None);
        let guess = password.fingerprint(name, text);
        let text = text.to_owned();
        let is_correct = self.check_guess(name, host, guess, move || password.matches(&text)).await?;
        Ok(identity.filter(|_| is_correct).ok_or(CredentialFault::Invalid)?)
    }

    /// The salt and the iteration count with which a SCRAM client must hash its password. An unknown user gets values
    /// like those of a password that the node has hashed.
    pub fn scram_parameters(&self, name: &str, mechanism: ScramMechanism) -> (Vec<u8>, u32) {
        let (_, credential) = self.password_of(name, Some(mechanism));
        (credential.salt, credential.iterations.get())
    }

    /// Checks a client's SCRAM proof over the messages in `signed`. Returns the identity, and the node's signature.
    ///
    /// # Errors
    /// As [`Gateway::verify_password`].
    pub async fn verify_scram(
        &self,
        name: &str,
        mechanism: ScramMechanism,
        signed: &str,
        proof: &[u8],
        host: IpAddr,
    ) -> Result<(Identity, Vec<u8>), Error> {
        let (identity, credential) = self.password_of(name, Some(mechanism));
        let checked = credential.check_proof(signed, proof);
        let matches = checked.is_correct;
        // Check `matches` too, because the same guess may be cached as correct for another user.
        let is_correct = self.check_guess(name, host, checked.fingerprint, move || matches).await? && matches;
        Ok((identity.filter(|_| is_correct).ok_or(CredentialFault::Invalid)?, credential.sign(signed)))
    }

    /// Returns a user's identity, and its credential for `mechanism`, or for any mechanism if that is `None`. A user
    /// without such a credential gets a dummy that nothing matches, with the same salt on all nodes, so that logins do
    /// not reveal which users exist.
    fn password_of(&self, name: &str, mechanism: Option<ScramMechanism>) -> (Option<Identity>, ScramCredential) {
        let salt = self.metadata().image.secret.map(|secret| secret.salt_of(name)).unwrap_or_default();
        let dummy = ScramCredential::unknown(mechanism.unwrap_or(ScramMechanism::Sha256), &salt);

        let accounts = self.accounts();
        let user = Principal::local_user(name).and_then(|principal| accounts.user(&principal));
        let is_wanted = |own: &&ScramCredential| mechanism.is_none_or(|wanted| own.mechanism == wanted);
        let credential = user.and_then(|user| user.password.as_ref()?.credentials().iter().find(is_wanted));
        (user.map(Identity::of_user), credential.cloned().unwrap_or(dummy))
    }

    /// Whether a login attempt is correct. Failed attempts are counted.
    async fn check_guess(
        &self,
        name: &str,
        host: IpAddr,
        guess: [u8; 32],
        matches: impl FnOnce() -> bool + Send + 'static,
    ) -> Result<bool, Error> {
        let login = Login::new(host, Principal::local_user(name));
        let checks = self.broker.password_checks();
        let now = self.broker.fetch_context().clock.monotonic();

        let attempt = checks.logins().attempt(&login, &guess, now);
        let is_correct = match attempt {
            Attempt::Throttled(retry_after) => {
                return Err(AccessError::QuotaExceeded { quota: QuotaKind::FailedLogins, retry_after }.into());
            }
            Attempt::Correct => true,
            Attempt::Unknown => {
                let broker = self.broker.clone();
                let checked = checks.check(login.clone(), move || {
                    let matches = matches();
                    if matches {
                        broker.password_checks().logins().remember(&login, guess, now);
                    }
                    matches
                });
                checked.await.ok_or(Error::Overloaded { what: "password checks" })?
            }
        };
        Ok(is_correct)
    }

    /// The recent failed logins that this node still tracks, with the highest counts first.
    ///
    /// # Errors
    /// [`AccessError`] without `describe` on the cluster.
    pub fn failed_logins(&self) -> Result<Vec<FailedLogins>, Error> {
        let accounts = self.describe_accounts()?;
        let mut failed = self.broker.password_checks().logins().failed(self.broker.fetch_context().clock.monotonic());
        for entry in &mut failed {
            // An unknown name may be a password that was typed into the wrong field.
            entry.users.retain(|user| accounts.user(user).is_some());
        }
        failed.sort_by_key(|entry| std::cmp::Reverse(entry.failures));
        Ok(failed)
    }

    pub(crate) fn accounts(&self) -> Arc<Accounts> {
        self.broker.accounts()
    }

    /// Calls `then` with the caller's permissions. If the caller skips permission checks, returns `trusted` instead.
    pub(super) fn permissions_of<T>(
        &self,
        trusted: T,
        then: impl FnOnce(&mut Permissions, Context<'_>) -> T,
    ) -> Result<T, CredentialFault> {
        if self.is_trusted() {
            return Ok(trusted);
        }
        let context = self.broker.caller_context();
        self.caller.with_permissions(context, |permissions| then(permissions, context))
    }

    /// Checks that the caller's credential is still valid.
    ///
    /// # Errors
    /// [`AccessError::Unauthenticated`] if the caller's credential has expired or was revoked.
    pub fn check_credential(&self) -> Result<(), Error> {
        Ok(self.permissions_of((), |_, _| ())?)
    }

    /// Whether the caller is exempt from ACLs. The scope of its token, if any, still restricts it.
    pub fn is_super_user(&self) -> bool {
        self.permissions_of(true, |permissions, _| permissions.is_super()).unwrap_or(false)
    }

    /// Whether the caller may do an operation now.
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.permissions_of(true, |permissions, _| permissions.may(operation, resource)).unwrap_or(false)
    }

    /// Whether the caller may see cluster-wide statistics, which cover all topics, groups and users.
    pub(crate) fn sees_cluster(&self) -> bool {
        self.may(Operation::Describe, Resource::CLUSTER)
    }

    pub(crate) fn sees_group(&self, group: &GroupId) -> bool {
        self.may(Operation::Describe, Resource::group(group.as_str()))
    }

    /// Whether the caller may describe a topic with this name.
    pub fn sees_topic(&self, name: &str) -> bool {
        self.may(Operation::Describe, Resource::topic(name))
    }

    /// Checks that the caller has permission for `operation` on `resource`.
    ///
    /// # Errors
    /// [`AccessError`] unless the caller may do the operation now.
    pub fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Error> {
        if self.permissions_of(true, |permissions, _| permissions.may(operation, resource))? {
            return Ok(());
        }
        Err(self.lacks_on(operation, resource))
    }

    pub(super) fn lacks_on(&self, operation: Operation, resource: Resource<'_>) -> Error {
        // A name that is too long for any resource is not repeated in full.
        let name: String = resource.name.chars().take(255).collect();
        let what = Resource { name: &name, ..resource }.to_string();
        let name = (resource.resource_type != ResourceType::Cluster).then_some(name);
        self.lacks(operation, resource.resource_type, &what, name)
    }

    fn lacks(&self, operation: Operation, resource_type: ResourceType, what: &str, name: Option<String>) -> Error {
        let identity = self.identity();
        let who = if identity.scope.is_some() { "this token of " } else { "" };
        let has_keys = identity.scope.as_ref().is_some_and(|scope| scope.keys.is_some());
        let hint =
            if has_keys { "; with scope.keys, it can only read and write the keys that a request names" } else { "" };
        let detail = format!("{who}{} lacks the permission '{}' on {what}{hint}", self.caller(), operation.as_str());
        let refusal = AccessError::Forbidden { detail, permission: Some((operation, resource_type)), name };
        self.caller.refusal.lock().insert(refusal).clone().into()
    }

    /// Returns and clears the caller's latest permission denial. A protocol whose responses have a separate error for
    /// each item in the request calls this to obtain the denial for the request's audit event.
    pub fn take_refusal(&self) -> Option<Error> {
        if self.is_trusted() { None } else { self.caller.refusal.lock().take().map(Error::from) }
    }

    /// Checks the permission to read topics.
    ///
    /// # Errors
    /// As [`Gateway::authorize`].
    pub fn authorize_reading<'t>(&self, topics: impl IntoIterator<Item = &'t str>) -> Result<(), Error> {
        topics.into_iter().try_for_each(|topic| self.authorize(Operation::Read, Resource::topic(topic)))
    }

    /// Checks that the caller may read a consumer group, and may read `topics`, the topics of one of its members.
    ///
    /// The error does not say which topic was denied, because the topic names did not come from the caller's request.
    ///
    /// # Errors
    /// As [`Gateway::authorize`].
    pub fn authorize_member<'t>(
        &self,
        group: &GroupId,
        topics: impl IntoIterator<Item = &'t str>,
    ) -> Result<(), Error> {
        self.authorize(Operation::Read, Resource::group(group.as_str()))?;
        if topics.into_iter().all(|topic| self.may(Operation::Read, Resource::topic(topic))) {
            return Ok(());
        }
        self.check_credential()?;
        Err(self.lacks(Operation::Read, ResourceType::Topic, "a topic of the member", None))
    }

    /// Validates a pattern, and checks the permission to read every topic that the pattern could ever match. This is
    /// needed because the coordinator matches patterns later, without checking permissions.
    pub(crate) async fn authorize_pattern(&self, pattern: String) -> Result<(), Error> {
        // Compiling a pattern can take long.
        let read = move || {
            compile(&pattern)
                .map(|_| regex_syntax::parse(&pattern).ok().map(|it| Extractor::new().limit_total(32).extract(&it)))
        };
        let prefixes = self.compute(Work::Heavy, read).await?;
        let prefixes = prefixes.map_err(|error| violation("/topic_regex", "invalid-pattern", error.to_string()))?;
        let covers = |permissions: &mut Permissions, _: Context<'_>| {
            let Some(literals) = prefixes.as_ref().and_then(|prefixes| prefixes.literals()) else {
                return permissions.reads_all("");
            };
            literals.iter().all(|literal| match String::from_utf8_lossy(literal.as_bytes()) {
                name if literal.is_exact() => permissions.may(Operation::Read, Resource::topic(&name)),
                prefix => permissions.reads_all(&prefix),
            })
        };
        match self.permissions_of(true, covers)? {
            true => Ok(()),
            false => {
                Err(self.lacks(Operation::Read, ResourceType::Topic, "all names that topic_regex can match", None))
            }
        }
    }

    /// Checks that the caller may write to some topic, as Kafka does before it assigns a producer id.
    pub(crate) fn authorize_producer(&self) -> Result<(), Error> {
        match self.permissions_of(true, |permissions, _| permissions.writes_any())? {
            true => Ok(()),
            false => Err(self.lacks(Operation::Write, ResourceType::Topic, "any topic", None)),
        }
    }

    /// Counts a request against the caller's quotas. If `holds` is set, the request also counts against the quota on
    /// concurrent requests until the returned guard is dropped.
    ///
    /// # Errors
    /// [`AccessError::QuotaExceeded`], [`AccessError::Unauthenticated`].
    pub fn admit(&self, kind: RequestKind, holds: bool) -> Result<InFlight, Error> {
        Ok(self.permissions_of(Ok(InFlight::default()), |permissions, context| {
            permissions.admit(context.clock, kind, holds)
        })??)
    }

    /// Counts an already admitted request against the caller's quota on concurrent requests, until the returned guard
    /// is dropped.
    pub fn count_in_flight(&self) -> InFlight {
        self.permissions_of(InFlight::default(), |permissions, _| permissions.count_in_flight()).unwrap_or_default()
    }

    /// Charges bytes to the caller's throughput quotas. Returns how long a stream must pause to stay within them.
    pub fn charge(&self, direction: Direction, bytes: u64) -> Duration {
        self.permissions_of(Duration::ZERO, |permissions, context| permissions.charge(context.clock, direction, bytes))
            .unwrap_or_default()
    }

    /// The number of bytes that the caller's quotas allow in `time`. Fractions of a second are ignored.
    pub fn bytes_within(&self, direction: Direction, time: Duration) -> usize {
        self.permissions_of(usize::MAX, |permissions, _| permissions.bytes_within(direction, time)).unwrap_or_default()
    }

    /// The time until the caller's credential expires; `None` if it does not.
    pub fn time_left(&self) -> Option<Duration> {
        let left = self.identity().expires_at?.millis().saturating_sub(self.now().millis());
        Some(Duration::from_millis(u64::try_from(left).unwrap_or(0)))
    }

    /// Whether the accounts (users, ACLs and quotas) are unchanged since `revision` was obtained.
    pub fn has_revision(&self, revision: &Revision) -> bool {
        self.broker.fetch_context().metadata.borrow().image.accounts.revision.is(revision)
    }

    /// Lets a long-running request notice that it must check permissions again. Returns the current revision of the
    /// users and ACLs, and a future. The future completes soon after that revision changes, or when the caller's
    /// credential may have expired.
    pub fn until_permissions_change(&self) -> (Revision, impl Future<Output = ()> + Send + use<>) {
        let mut changes = self.broker.changes().permissions.subscribe();
        let left = self.time_left();
        let changed = async move {
            tokio::select! {
                Ok(()) = changes.changed() => {}
                () = sleep(left.unwrap_or_default().min(EXPIRY_CHECK_INTERVAL)), if left.is_some() => {}
                else => std::future::pending().await,
            }
        };
        (self.accounts().revision.clone(), changed)
    }
}
