//! Producer ids, and the names that are bound to them.

use std::borrow::Cow;

use tidegate_model::error::Error;
use tidegate_model::metadata::command::Command;
use tidegate_model::metadata::image::{owner_and_name, stored_name};
use tidegate_model::security::principal::Principal;
use tidegate_model::security::{AccessError, Operation, QuotaKind, Resource};

use crate::gateway::Gateway;
use crate::idempotence::ProducerIdentity;

/// A bound producer name. It lacks the producer id, because that is a secret of the owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundName {
    /// The user that has bound it; [`Principal::ANONYMOUS`] without accounts.
    pub owner: Principal,
    /// The name.
    pub name: String,
    /// Its current epoch.
    pub epoch: i64,
}

impl BoundName {
    /// Its place in [`Gateway::list_producers`].
    pub fn place(&self) -> String {
        stored_name(&self.owner, &self.name).into_owned()
    }
}

impl Gateway {
    /// Assigns a producer id without a name.
    ///
    /// # Errors
    /// [`AccessError::QuotaExceeded`] after too many ids; [`Error::Quorum`].
    pub async fn init_producer(&self) -> Result<ProducerIdentity, Error> {
        self.admit_producer()?;
        Ok(ProducerIdentity { producer_id: self.broker.producer_ids().assign().await?, epoch: 0 })
    }

    /// Binds a producer's name to an id, if it has none, and begins its next epoch. Writes under earlier epochs are
    /// refused from then on.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the caller has too many names; else as [`Gateway::init_producer`].
    pub async fn bind_producer(&self, name: &str) -> Result<ProducerIdentity, Error> {
        self.authorize_names()?;
        self.admit_producer()?;
        self.broker.producer_ids().bind(&self.producer_name(name)).await
    }

    /// Removes the binding of a producer's name. Returns whether there was one.
    ///
    /// # Errors
    /// [`Error::Quorum`].
    pub async fn unbind_producer(&self, name: &str) -> Result<bool, Error> {
        self.authorize_names()?;
        self.broker.producer_ids().unbind(&self.producer_name(name)).await
    }

    /// At most `limit` bound names after the [place](BoundName::place) `after`; with an owner, only its own.
    ///
    /// # Errors
    /// [`AccessError`] without `describe` on the cluster.
    pub fn list_producers(
        &self,
        owner: Option<&Principal>,
        after: &str,
        limit: usize,
    ) -> Result<Vec<BoundName>, Error> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        let image = self.metadata().image;
        let names = image.producers.list(owner, after).take(limit).map(|(stored, producer)| {
            let (owner, name) = owner_and_name(stored);
            BoundName { owner, name: name.to_owned(), epoch: producer.epoch }
        });
        Ok(names.collect())
    }

    /// Removes the binding of one name of any owner or, without a name, of all its names. A name that is not bound is
    /// no error.
    ///
    /// # Errors
    /// [`AccessError`] unless the caller is an administrator; [`Error::Quorum`].
    pub async fn unbind_producers(&self, owner: Principal, name: Option<&str>) -> Result<(), Error> {
        self.authorize_administrator()?;
        if let Some(name) = name {
            // Another node may have just bound the name.
            self.broker.quorum().barrier().await?;
            return self.broker.producer_ids().unbind(&stored_name(&owner, name)).await.map(drop);
        }
        let result = self.broker.propose(Command::UnbindProducers { owner }).await?;
        result.map(drop).map_err(|rejection| Error::ClusterChangeRefused(rejection.to_string()))
    }

    /// A name fences its user's producers in all topics, so also in those outside a scope.
    fn authorize_names(&self) -> Result<(), Error> {
        self.authorize_producer()?;
        match self.identity().scope {
            Some(_) => Err(AccessError::forbidden("a token with a scope cannot bind or unbind producer names").into()),
            None => Ok(()),
        }
    }

    /// Checks the right to get a producer id, and counts one.
    fn admit_producer(&self) -> Result<(), Error> {
        self.authorize_producer()?;
        if self.is_trusted() {
            return Ok(());
        }
        let counted = self.caller.user_limits.count_producer_id(self.broker.fetch_context().clock.monotonic());
        counted.map_err(|retry_after| AccessError::QuotaExceeded { quota: QuotaKind::NewProducers, retry_after }.into())
    }

    /// The [`stored_name`] of one of the caller's producers.
    pub(super) fn producer_name<'n>(&self, name: &'n str) -> Cow<'n, str> {
        if self.is_trusted() { name.into() } else { stored_name(self.caller(), name) }
    }
}
