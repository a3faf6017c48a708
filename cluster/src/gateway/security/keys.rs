//! Authorizes requests that name record keys.
//!
//! For a token with `scope.keys`, [`Gateway::authorize`] denies everything on a topic except `describe`. Such a token
//! can therefore read and write only through code that calls the functions of this module, and a new operation denies
//! it by default.

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::{AccessError, NamePattern, Operation, Resource, Scope};

use crate::gateway::Gateway;

impl Gateway {
    /// Checks that the caller may read, write or delete one key of a topic. Deleting a key means writing a tombstone,
    /// so it needs `write` on the topic. A token with `scope.keys` also needs the action `delete`.
    ///
    /// # Errors
    /// [`Error::Access`].
    pub fn authorize_key(&self, operation: Operation, topic: &str, key: &[u8]) -> Result<(), Error> {
        let is_tombstone = operation == Operation::Delete;
        self.authorize_some_keys(if is_tombstone { Operation::Write } else { operation }, topic)?;
        let identity = self.bound_identity();
        let Some(scope) = identity.as_ref().and_then(|identity| identity.scope.as_ref()) else { return Ok(()) };
        Ok(scope.check_key(Some(key), is_tombstone)?)
    }

    /// As [`Gateway::authorize_key`] for a stream, to whose messages a token's `writes` and `filter` cannot be applied.
    pub(in crate::gateway) fn authorize_stream(
        &self,
        operation: Operation,
        topic: &str,
        name: &[u8],
    ) -> Result<(), Error> {
        self.authorize_key(operation, topic, name)?;
        let has_rules = |scope: &Scope| scope.writes.is_some() || scope.filter.is_some();
        if self.bound_identity().is_some_and(|identity| identity.scope.as_ref().is_some_and(has_rules)) {
            let detail = "a token with scope.writes or scope.filter cannot use streams; use scope.keys";
            return Err(AccessError::forbidden(detail).into());
        }
        Ok(())
    }

    /// Checks that the caller may read a topic's keys, and returns the keys that it may list; `None` for all keys.
    pub(crate) fn listable_keys(&self, topic: &str) -> Result<Option<Vec<NamePattern>>, Error> {
        self.authorize_some_keys(Operation::Read, topic)?;
        Ok(self.bound_identity().and_then(|identity| identity.scope.as_ref()?.keys.clone()))
    }

    /// As [`Gateway::authorize`] for a topic, but a token with `scope.keys` may also pass for `read` and `write`. This
    /// check rejects a request early. It is not sufficient: each of the request's keys must be checked too.
    ///
    /// # Errors
    /// [`Error::Access`].
    pub fn authorize_some_keys(&self, operation: Operation, topic: &str) -> Result<(), Error> {
        if self.permissions_of(true, |permissions, _| permissions.may_for_some_keys(operation, topic))? {
            return Ok(());
        }
        Err(self.lacks_on(operation, Resource::topic(topic)))
    }

    /// Finds a topic for a produce that checks the key of each record.
    pub(in crate::gateway) fn topic_for_records(&self, name: &str) -> Result<Arc<Topic>, Error> {
        self.authorize_some_keys(Operation::Write, name)?;
        self.broker.topic(name)
    }
}
