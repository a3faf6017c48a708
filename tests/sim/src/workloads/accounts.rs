//! Creates, uses and revokes API keys and ACLs through all nodes. Checks that no acknowledged change is lost, that
//! every node enforces it within the session timeout, and that it has exactly one audit event.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_cluster::{Error, Gateway, NewToken, Principal};
use tidegate_model::security::{
    AUDIT_TOPIC, Acl, AuditKind, AuditedRequest, Operation, PatternType, Permission, Resource, ResourceType,
    TokenSecret,
};
use tidegate_types::ErrorCode;
use tokio::time::sleep;
use tracing::debug;

use crate::client::{self, Failure, request, retry};
use crate::os;
use crate::random::{self, one_in, pick};
use crate::world::world;

const SESSION_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
enum Access {
    Key(TokenSecret),
    Acl(Acl),
}

#[derive(Debug, Clone, Copy)]
struct Acknowledgement {
    sent_at: Duration,
    received_at: Duration,
    /// The response's `Metadata-Version`.
    version: u64,
}

/// A key or an ACL whose creation was acknowledged.
#[derive(Debug)]
struct Grant {
    access: Access,
    created: Acknowledgement,
    is_revocation_sent: Cell<bool>,
    revoked: Cell<Option<Acknowledgement>>,
}

enum Outcome {
    Unknown,
    Rejected,
    Applied(Acknowledgement),
}

struct Accounts {
    /// A key that is never revoked, with which the ACLs are tested.
    key: TokenSecret,
    grants: RefCell<Vec<Rc<Grant>>>,
    /// The outcome of each request for a change. Its audit event has its index in this list.
    changes: RefCell<Vec<Outcome>>,
}

fn user() -> Principal {
    Principal::user("alice").unwrap()
}

pub async fn run() {
    let create_user = |gateway: &'static Gateway| async move {
        gateway.put_user(user(), None, None).await?;
        Ok(gateway.create_key(user(), NewToken::default()).await?.1)
    };
    let key = retry("create user", create_user).await.unwrap();
    let accounts = Accounts { key, grants: RefCell::default(), changes: RefCell::default() };

    let pause_max_ms = pick(&[800, 3_000]);
    let administrators = join_all((0..3).map(|_| accounts.administer(pause_max_ms)));
    tokio::join!(administrators, join_all((0..3).map(|_| accounts.use_grants())));

    let last = accounts.create().await;
    accounts.revoke(&last).await;
    accounts.verify_grants();
    accounts.verify_audit().await;
}

impl Accounts {
    async fn administer(&self, pause_max_ms: u64) {
        let pause = || world().finishing.run_until_cancelled(sleep(random::millis(..pause_max_ms)));
        while pause().await.is_some() {
            let grant = self.create().await;
            if !one_in(4) && pause().await.is_some() {
                self.revoke(&grant).await;
            }
        }
    }

    /// Sends one audited request.
    async fn change<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &self,
        handler: impl FnOnce(Gateway) -> F,
    ) -> Result<(T, Acknowledgement), Failure> {
        let id = self.changes.borrow().len();
        self.changes.borrow_mut().push(Outcome::Unknown);
        let audited = AuditedRequest::new(AuditKind::Change, move |_| [("change_id", id)].into_iter().collect());

        let sent_at = os::now();
        let send = |gateway: &'static Gateway| {
            let change = handler(gateway.for_request(Arc::new(audited)));
            async move { Ok((change.await?, gateway.metadata().version)) }
        };
        match request("change accounts", send).await {
            Ok((value, version)) => {
                debug!("account change {id} is acknowledged with version {version}");
                let acknowledgement = Acknowledgement { sent_at, received_at: os::now(), version };
                self.changes.borrow_mut()[id] = Outcome::Applied(acknowledgement);
                Ok((value, acknowledgement))
            }
            Err(failure) => {
                if !failure.may_have_effect() {
                    debug!("account change {id} is rejected with {failure}");
                    self.changes.borrow_mut()[id] = Outcome::Rejected;
                }
                Err(failure)
            }
        }
    }

    /// Each attempt creates a different grant, because a late attempt could otherwise undo a revocation.
    async fn create(&self) -> Rc<Grant> {
        loop {
            match self.change(Access::create).await {
                Ok((access, created)) => {
                    let grant =
                        Grant { access, created, is_revocation_sent: Cell::new(false), revoked: Cell::new(None) };
                    let grant = Rc::new(grant);
                    self.grants.borrow_mut().push(grant.clone());
                    return grant;
                }
                Err(failure) => assert!(failure.is_transient(), "creating a key or an ACL failed with {failure}"),
            }
        }
    }

    async fn revoke(&self, grant: &Grant) {
        grant.is_revocation_sent.set(true);
        let sent_at = os::now();
        let mut may_be_revoked = false;
        while grant.revoked.get().is_none() {
            match self.change(|gateway| grant.access.clone().revoke(gateway)).await {
                Ok(((), acknowledgement)) => grant.revoked.set(Some(acknowledgement)),
                Err(failure) if may_be_revoked && failure.code() == Some(ErrorCode::TokenNotFound) => {
                    debug!("an earlier attempt has revoked the key");
                    grant.revoked.set(Some(Acknowledgement { sent_at, received_at: os::now(), version: u64::MAX }));
                }
                Err(failure) => {
                    assert!(failure.is_transient(), "revoking {grant:?} failed with {failure}");
                    may_be_revoked |= failure.may_have_effect();
                }
            }
        }
    }

    async fn use_grants(&self) {
        while world().is_running() {
            sleep(random::millis(..300)).await;
            let age = random::number(..pick(&[3, 12, 100])) as usize;
            let grant = self.grants.borrow().iter().nth_back(age).cloned();
            if let Some(grant) = grant {
                self.use_grant(&grant).await;
            }
        }
    }

    async fn use_grant(&self, grant: &Grant) {
        let access = grant.access.clone();
        let key = self.key.clone();
        let start = os::now();
        let send = |gateway: &'static Gateway| async move {
            Ok((gateway.node_id(), gateway.metadata().version, access.is_accepted(gateway, &key).await))
        };
        let (node, version, is_accepted) = match request("authenticate", send).await {
            Ok(response) => response,
            Err(failure) => return assert!(failure.is_transient(), "authentication failed with {failure}"),
        };

        let may_miss = |change: Acknowledgement| version < change.version && !self.is_enforced_at(change, start);
        if is_accepted && let Some(revoked) = grant.revoked.get() {
            assert!(may_miss(revoked), "node {node} at version {version} accepts the revoked {grant:?}");
            debug!("node {node} does not know a revocation yet");
        } else if !is_accepted && !grant.is_revocation_sent.get() {
            assert!(may_miss(grant.created), "node {node} at version {version} rejects the valid {grant:?}");
            debug!("node {node} does not know a grant yet");
        }
    }

    /// If the controller fails right after a change, the election is added to the session timeout. A later change shows
    /// that there was a controller again.
    fn is_enforced_at(&self, change: Acknowledgement, time: Duration) -> bool {
        self.changes.borrow().iter().any(|outcome| {
            matches!(outcome, Outcome::Applied(later)
                if later.sent_at >= change.received_at && later.received_at + SESSION_TIMEOUT <= time)
        })
    }

    fn verify_grants(&self) {
        let stored = &world().metadata().accounts;
        for grant in self.grants.borrow().iter() {
            let exists = match &grant.access {
                Access::Key(secret) => stored.token_with(&secret.hash()).is_some(),
                Access::Acl(acl) => stored.acls().contains(acl),
            };
            assert_eq!(exists, grant.revoked.get().is_none(), "the last change of {grant:?} is lost");
        }
    }

    async fn verify_audit(&self) {
        let deadline = os::now() + Duration::from_secs(30);
        while let count @ 1.. = world().metadata().audit_outbox.count(AuditKind::Change) {
            assert!(os::now() < deadline, "{count} audit events stay in the outbox");
            sleep(Duration::from_millis(100)).await;
        }

        let mut audited = BTreeSet::new();
        for record in client::read_all(AUDIT_TOPIC, AuditKind::Change as u32).await {
            let event = str::from_utf8(record.value.as_ref().unwrap()).unwrap();
            let Some((_, id)) = event.trim_end_matches('}').split_once(r#""change_id":"#) else { continue };
            assert!(audited.insert(id.parse::<usize>().unwrap()), "account change {id} has two audit events");
        }

        for (id, outcome) in self.changes.borrow().iter().enumerate() {
            match (outcome, audited.contains(&id)) {
                (Outcome::Applied(_), false) => panic!("account change {id} has no audit event"),
                (Outcome::Rejected, true) => panic!("account change {id} was applied although it was rejected"),
                (Outcome::Unknown, true) => debug!("account change {id} was applied without an acknowledgement"),
                _ => {}
            }
        }
    }
}

impl Access {
    async fn create(gateway: Gateway) -> Result<Self, Error> {
        if one_in(2) {
            return Ok(Self::Key(gateway.create_key(user(), NewToken::default()).await?.1));
        }

        let acl = Acl {
            principal: user(),
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            name: random::number(..).to_string(),
            operation: Operation::Read,
            permission: Permission::Allow,
            host: None,
        };
        gateway.alter_acls(vec![acl.clone()], Vec::new()).await?;
        Ok(Self::Acl(acl))
    }

    async fn revoke(self, gateway: Gateway) -> Result<(), Error> {
        match self {
            Self::Key(secret) => gateway.revoke_token(secret.id()).await.map(drop),
            Self::Acl(acl) => gateway.alter_acls(Vec::new(), vec![acl]).await.map(drop),
        }
    }

    async fn is_accepted(&self, gateway: &Gateway, permanent_key: &TokenSecret) -> bool {
        let secret = if let Self::Key(secret) = self { secret } else { permanent_key };
        let Ok(identity) = gateway.verify_token(secret).await else { return false };

        let caller = gateway.on_behalf_of(identity, Ipv4Addr::LOCALHOST.into());
        match self {
            Self::Key(_) => caller.check_credential().is_ok(),
            Self::Acl(acl) => caller.authorize(acl.operation, Resource::topic(&acl.name)).is_ok(),
        }
    }
}
