//! Tokens whose scope has rules for single records.
//!
//! | rule | is applied by | is refused by |
//! |---|---|---|
//! | `writes` | each produce of records | stored batches, numbered records |
//! | `filter` | each reader that unpacks records; a queue with the same filter | stored batches, other queues |
//!
//! Neither may set up a queue, because the node writes its dead letters and pushes its records without the token.

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_model::security::{AccessError, Identity, Scope};
use tidegate_types::acl::scoped::ScopeRule;

use crate::gateway::Gateway;
use crate::peer::message::json;

impl Gateway {
    /// The caller's identity, if its scope has a rule for records.
    pub(in crate::gateway) fn bound_identity(&self) -> Option<Arc<Identity>> {
        let identity = (!self.is_trusted()).then(|| self.identity())?;
        identity.scope.as_ref().is_some_and(Scope::binds_records).then_some(identity)
    }

    /// The CEL expression that must be true for each record that the caller gets. The gateway returns stored batches,
    /// so the protocol applies it.
    pub fn read_filter(&self) -> Option<String> {
        self.bound_identity()?.scope.as_ref()?.filter.clone()
    }

    /// Refuses a token with a rule for records. `what` is something to which the node cannot apply the rule.
    ///
    /// # Errors
    /// [`AccessError`].
    pub fn refuse_record_rules(&self, what: &str) -> Result<(), Error> {
        let refusal = || AccessError::forbidden(format!("a token with scope.writes or scope.filter cannot {what}"));
        self.bound_identity().map_or(Ok(()), |_| Err(refusal().into()))
    }

    /// The subscriptions and requests of a connection keep the rules with which they have begun.
    pub(super) fn check_same_record_rules(&self, other: &Self) -> Result<(), Error> {
        if self.record_rules() == other.record_rules() {
            return Ok(());
        }
        Err(AccessError::forbidden("the new credential must have the same scope.writes and scope.filter").into())
    }

    /// An idempotency key or a producer name of the caller. Each scope has its own, so that a page can neither probe
    /// nor use up those of its backend. A renewed token with the same scope keeps them.
    pub(in crate::gateway) fn own_key(&self, key: &str) -> String {
        match &self.identity().scope {
            Some(scope) => format!("{key}\0{}", String::from_utf8_lossy(&json(scope))),
            None => key.to_owned(),
        }
    }

    pub(in crate::gateway) fn has_scope(&self) -> bool {
        !self.is_trusted() && self.identity().scope.is_some()
    }

    /// Refuses a token with a scope unless `rule` says how the operation treats one. Each front end calls this for each
    /// request, so that a new operation is closed to such tokens until somebody has thought about them.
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
        self.bound_identity()?.scope.as_ref().map(|scope| json(&(&scope.writes, &scope.filter)).to_vec())
    }
}
