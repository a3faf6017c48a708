//! Assigns producer ids, and binds producer names to them.

use std::borrow::Cow;

use tidegate_model::error::Error;
use tidegate_model::metadata::command::Command;
use tidegate_model::metadata::image::{owner_and_name, stored_name};
use tidegate_model::security::principal::Principal;
use tidegate_model::security::{AccessError, Operation, QuotaKind, Resource};

use crate::gateway::Gateway;
use crate::idempotence::ProducerIdentity;

/// A producer name that is registered (bound) to a producer id. This struct does not include the id, because only the
/// user that registered the name may know the id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundName {
    /// The user that registered the producer name; [`Principal::ANONYMOUS`] if authentication is off.
    pub owner: Principal,
    pub name: String,
    /// The producer's current epoch.
    pub epoch: i64,
}

impl BoundName {
    /// This name's pagination key in [`Gateway::list_producers`].
    pub fn place(&self) -> String {
        stored_name(&self.owner, &self.name).into_owned()
    }
}

impl Gateway {
    /// Assigns a new producer id that is not registered under a producer name.
    ///
    /// # Errors
    /// [`AccessError::QuotaExceeded`] if the caller has requested too many producer ids; [`Error::Quorum`].
    pub async fn init_producer(&self) -> Result<ProducerIdentity, Error> {
        self.admit_producer()?;
        Ok(ProducerIdentity { producer_id: self.broker.producer_ids().assign().await?, epoch: 0 })
    }

    /// Assigns a producer id to a producer name, unless the name already has one. Also bumps the producer's epoch,
    /// which fences writes with earlier epochs.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the caller has too many names; otherwise as [`Gateway::init_producer`].
    pub async fn bind_producer(&self, name: &str) -> Result<ProducerIdentity, Error> {
        self.authorize_names()?;
        self.admit_producer()?;
        self.broker.producer_ids().bind(&self.producer_name(name)).await
    }

    /// Deletes the mapping from a producer name to its producer id. Returns whether it existed.
    ///
    /// # Errors
    /// [`Error::Quorum`].
    pub async fn unbind_producer(&self, name: &str) -> Result<bool, Error> {
        self.authorize_names()?;
        self.broker.producer_ids().unbind(&self.producer_name(name)).await
    }

    /// Lists up to `limit` registered producer names after the [pagination key](BoundName::place) `after`, optionally
    /// for one owner.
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

    /// Deletes the mapping to a producer id for one of `owner`'s producer names, or for all of them if `name` is
    /// `None`. An unknown name is ignored.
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

    /// Forbids scoped tokens to manage producer names, because registering a name fences the other producers with that
    /// name. The fence applies in all topics, even those outside the token's scope.
    fn authorize_names(&self) -> Result<(), Error> {
        self.authorize_producer()?;
        match self.identity().scope {
            Some(_) => Err(AccessError::forbidden("a token with a scope cannot bind or unbind producer names").into()),
            None => Ok(()),
        }
    }

    /// Checks the permission to get a producer id, and counts the id against the caller's quota.
    fn admit_producer(&self) -> Result<(), Error> {
        self.authorize_producer()?;
        if self.is_trusted() {
            return Ok(());
        }
        let counted = self.caller.user_limits.count_producer_id(self.broker.fetch_context().clock.monotonic());
        counted.map_err(|retry_after| AccessError::QuotaExceeded { quota: QuotaKind::NewProducers, retry_after }.into())
    }

    /// Qualifies a producer name with the caller, because each user has its own namespace. See [`stored_name`].
    pub(super) fn producer_name<'n>(&self, name: &'n str) -> Cow<'n, str> {
        if self.is_trusted() { name.into() } else { stored_name(self.caller(), name) }
    }
}
