//! Enforces token scopes that restrict which individual records a caller may write or read.
//!
//! | rule | is applied by | is refused by |
//! |---|---|---|
//! | `writes` | each produce of records | stored batches, records with sequence numbers |
//! | `filter` | each reader that decodes records; a queue with the same filter | stored batches, other queues |
//! | `keys` | each produce of records; reads of a key | everything that names no key |
//!
//! A token with any of these rules may not set up a queue, because the node writes dead letters and pushes records
//! without applying the token's rules.

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_model::security::{AccessError, Identity, Scope};
use tidegate_types::acl::scoped::ScopeRule;

use crate::gateway::Gateway;
use crate::peer::message::json;

impl Gateway {
    /// The caller's identity, if its token restricts individual records with `writes`, `filter` or `keys`.
    pub(in crate::gateway) fn bound_identity(&self) -> Option<Arc<Identity>> {
        let identity = (!self.is_trusted()).then(|| self.identity())?;
        identity.scope.as_ref().is_some_and(Scope::binds_records).then_some(identity)
    }

    /// The token's `scope.filter`: a CEL expression that every record sent to the caller must satisfy. The protocol
    /// layer must apply the filter, because the gateway returns batches undecoded.
    pub fn read_filter(&self) -> Option<String> {
        self.bound_identity()?.scope.as_ref()?.filter.clone()
    }

    /// Whether `scope.filter` or `scope.keys` hides some records from the caller.
    pub(in crate::gateway) fn has_hidden_records(&self) -> bool {
        let hides = |scope: &Scope| scope.filter.is_some() || scope.keys.is_some();
        self.bound_identity().is_some_and(|identity| identity.scope.as_ref().is_some_and(hides))
    }

    /// Rejects a token with `scope.writes`, `scope.filter` or `scope.keys`, for an operation that cannot enforce these
    /// per-record rules. `what` names the operation in the error.
    ///
    /// # Errors
    /// [`AccessError`].
    pub fn refuse_record_rules(&self, what: &str) -> Result<(), Error> {
        let refusal =
            || AccessError::forbidden(format!("a token with scope.keys, scope.writes or scope.filter cannot {what}"));
        self.bound_identity().map_or(Ok(()), |_| Err(refusal().into()))
    }

    /// Checks that a renewed credential has the same `writes`, `filter` and `keys`, because running subscriptions and
    /// requests keep the rules that they started with.
    pub(super) fn check_same_record_rules(&self, other: &Self) -> Result<(), Error> {
        if self.record_rules() == other.record_rules() {
            return Ok(());
        }
        Err(AccessError::forbidden(
            "to re-authenticate, the new credential must have the same scope.keys, scope.writes and scope.filter",
        )
        .into())
    }

    /// Appends the scope (the restrictions) of the caller's token, if any, to an idempotency key or producer name, so
    /// that each scope has its own namespace. For example, a browser with a scoped token cannot detect or collide with
    /// the keys of a backend service that runs as the same user. A renewed token with the same scope stays in the same
    /// namespace.
    pub(in crate::gateway) fn own_key(&self, key: &str) -> String {
        match &self.identity().scope {
            Some(scope) => format!("{key}\0{}", String::from_utf8_lossy(&json(scope))),
            None => key.to_owned(),
        }
    }

    pub(in crate::gateway) fn has_scope(&self) -> bool {
        !self.is_trusted() && self.identity().scope.is_some()
    }

    /// Rejects a scoped (restricted) token if the operation has not declared how it enforces scopes, that is, if `rule`
    /// returns `None`. Every request passes this check, so a new operation denies scoped tokens by default.
    ///
    /// # Errors
    /// [`Error::Access`].
    pub fn require_scope_rule(&self, rule: impl FnOnce() -> Option<ScopeRule>) -> Result<(), Error> {
        if self.has_scope() && matches!(rule(), None | Some(ScopeRule::Refused)) {
            return Err(AccessError::forbidden("a token with a scope cannot use this operation").into());
        }
        Ok(())
    }

    fn record_rules(&self) -> Option<Vec<u8>> {
        let identity = self.bound_identity()?;
        let scope = identity.scope.as_ref()?;
        // A running produce also keeps its permission to write tombstones.
        let keys = scope.keys.as_ref().map(|keys| (keys, scope.allows_tombstones()));
        Some(json(&(&scope.writes, &scope.filter, keys)).to_vec())
    }
}
