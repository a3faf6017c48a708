//! Producer ids that the cluster has assigned, and the producer names that are bound to them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use tidegate_types::producer_id::{FIRST_ASSIGNED_EPOCH, NUMBERS_MAX, epoch_in_batch, number_of};
use tidegate_types::{ProducerId, ProducerSequence, limits};

use super::command::CommandRejection;
use super::secret::ClusterSecret;
use crate::security::principal::Principal;
use crate::user_limit::user_limit;

/// The name of a producer in the metadata and in the hash of its id. Each principal has its own names. Names have no
/// spaces.
pub fn stored_name<'n>(owner: &Principal, name: &'n str) -> Cow<'n, str> {
    if *owner == Principal::ANONYMOUS { name.into() } else { format!("{owner} {name}").into() }
}

/// The owner and the name of a [`stored_name`].
pub fn owner_and_name(stored: &str) -> (Principal, &str) {
    let owned = stored.rsplit_once(' ').and_then(|(owner, name)| Some((Principal::parse(owner)?, name)));
    owned.unwrap_or((Principal::ANONYMOUS, stored))
}

/// The producer id that a name is bound to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    /// The id.
    pub producer_id: i64,
    /// The current epoch of the name. Batches contain its [`epoch_in_batch`].
    pub epoch: i64,
}

/// All assigned producer ids and bound names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Producers {
    /// How many producer ids the nodes have claimed.
    pub claimed: i64,
    /// The highest epoch of the names that were unbound. New bindings begin above it, because such a name may be bound
    /// again.
    pub retired_epoch: i64,
    names: BTreeMap<String, Producer>,
    bound_epochs: BoundEpochs,
    /// The number of names of each owner.
    counts: BTreeMap<Principal, usize>,
}

impl Producers {
    /// The producer id that `name` is bound to.
    pub fn get(&self, name: &str) -> Option<Producer> {
        self.names.get(name).copied()
    }

    /// All bound names, in alphabetical order.
    pub fn iter(&self) -> impl Iterator<Item = (&String, Producer)> {
        self.names.iter().map(|(name, producer)| (name, *producer))
    }

    /// The bound names after `after`, in alphabetical order; with an owner, only its own.
    pub fn list(&self, owner: Option<&Principal>, after: &str) -> impl Iterator<Item = (&String, Producer)> {
        let is_wanted = move |stored: &str| {
            let (its_owner, _) = owner_and_name(stored);
            owner.is_none_or(|owner| *owner == its_owner)
        };
        let later = self.names.range::<str, _>((Excluded(after), Unbounded));
        later.filter(move |(name, _)| is_wanted(name)).map(|(name, producer)| (name, *producer))
    }

    /// The number of names of each owner that has any.
    pub fn counts(&self) -> &BTreeMap<Principal, usize> {
        &self.counts
    }

    fn count_of(&self, owner: &Principal) -> usize {
        self.counts.get(owner).copied().unwrap_or(0)
    }

    /// How many names an owner may have now. Without accounts, it may take all.
    pub fn limit_of(&self, owner: &Principal) -> usize {
        let held = self.count_of(owner);
        let free = limits::BOUND_PRODUCERS_MAX.saturating_sub(self.names.len());
        if *owner != Principal::ANONYMOUS { user_limit(held, free) } else { held + free }
    }

    /// The epochs of the bound names, by producer id.
    pub fn bound_epochs(&self) -> &BoundEpochs {
        &self.bound_epochs
    }

    /// The epoch for the next binding of `name`. It is higher than all epochs that the name has had.
    pub fn next_epoch(&self, name: &str) -> i64 {
        let last = self.names.get(name).map_or(self.retired_epoch, |known| known.epoch);
        last.saturating_add(1).max(FIRST_ASSIGNED_EPOCH)
    }

    /// Claims the next `count` producer ids. `first` is the number of claimed ids that the caller knows of.
    pub fn claim(&mut self, first: i64, count: u32) -> Result<(), CommandRejection> {
        let claimed = self
            .claimed
            .checked_add(i64::from(count))
            .filter(|claimed| first == self.claimed && *claimed <= NUMBERS_MAX);
        self.claimed = claimed.ok_or(CommandRejection::ProducerIdsClaimed { next: self.claimed })?;
        Ok(())
    }

    /// Begins the next epoch of a name, which fences all clients that use an earlier one. After 32,768 epochs the name
    /// needs another id.
    pub fn bind(
        &mut self,
        name: &str,
        producer: Producer,
        secret: Option<ClusterSecret>,
    ) -> Result<(), CommandRejection> {
        let known = self.names.get(name);
        let is_allowed = match known.filter(|_| epoch_in_batch(producer.epoch) != 0) {
            Some(known) => known.producer_id == producer.producer_id,
            None => {
                let is_claimed = (1..=self.claimed).contains(&number_of(producer.producer_id));
                is_claimed && !self.bound_epochs.contains(producer.producer_id)
            }
        };
        if producer.epoch != self.next_epoch(name) || !is_allowed {
            return Err(CommandRejection::ProducerChanged);
        }
        let (owner, _) = owner_and_name(name);
        if known.is_none() && self.count_of(&owner) >= self.limit_of(&owner) {
            return Err(CommandRejection::TooManyProducers);
        }
        self.remove(name, secret);
        self.insert(name, producer, secret);
        Ok(())
    }

    /// Removes the binding of a name.
    pub fn unbind(
        &mut self,
        name: &str,
        retired_epoch: i64,
        secret: Option<ClusterSecret>,
    ) -> Result<(), CommandRejection> {
        let known = self.names.get(name).ok_or(CommandRejection::ProducerChanged)?;
        if retired_epoch < known.epoch.max(self.retired_epoch) {
            return Err(CommandRejection::ProducerChanged);
        }
        self.remove(name, secret);
        self.retired_epoch = retired_epoch;
        Ok(())
    }

    /// Removes all bindings of an owner, and returns their names.
    pub fn unbind_all(&mut self, owner: &Principal, secret: Option<ClusterSecret>) -> Vec<String> {
        let owned: BTreeMap<_, _> =
            self.list(Some(owner), "").map(|(name, producer)| (name.clone(), producer)).collect();
        for (name, producer) in &owned {
            self.remove(name, secret);
            self.retired_epoch = self.retired_epoch.max(producer.epoch);
        }
        owned.into_keys().collect()
    }

    pub fn insert(&mut self, name: &str, producer: Producer, secret: Option<ClusterSecret>) {
        let (owner, _) = owner_and_name(name);
        *self.counts.entry(owner).or_default() += 1;
        self.names.insert(name.to_owned(), producer);
        for id in ids(name, producer, secret) {
            self.bound_epochs.insert(id, producer.epoch);
        }
    }

    fn remove(&mut self, name: &str, secret: Option<ClusterSecret>) {
        let Some(producer) = self.names.remove(name) else { return };
        let (owner, _) = owner_and_name(name);
        match self.count_of(&owner) - 1 {
            0 => self.counts.remove(&owner),
            rest => self.counts.insert(owner, rest),
        };
        for id in ids(name, producer, secret) {
            self.bound_epochs.0.remove(&id);
        }
    }
}

/// The ids that a client may use for a bound name: the assigned id, and the id that is derived from the name, which the
/// binding fences.
fn ids(name: &str, producer: Producer, secret: Option<ClusterSecret>) -> impl Iterator<Item = i64> {
    secret.map(|secret| secret.id_of_name(name)).into_iter().chain([producer.producer_id])
}

/// The epochs of bound names, by the producer ids in batches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BoundEpochs(BTreeMap<i64, i64>);

impl BoundEpochs {
    /// Whether a name is bound to this id.
    pub fn contains(&self, producer_id: i64) -> bool {
        self.0.contains_key(&producer_id)
    }

    /// The current epoch of the name, if it is later than that of the stamp.
    pub fn fence(&self, producer: ProducerSequence) -> Option<i64> {
        let is_unbound = matches!(ProducerId::from_i64(producer.id), Some(ProducerId::Named(_)));
        self.0.get(&producer.id).copied().filter(|bound| is_unbound || producer.epoch < epoch_in_batch(*bound))
    }

    pub fn insert(&mut self, producer_id: i64, epoch: i64) {
        self.0.insert(producer_id, epoch);
    }
}
