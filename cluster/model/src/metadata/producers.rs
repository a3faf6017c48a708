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

/// Combines a producer name with its owner into the key under which it is stored, so that different users can use the
/// same producer name.
pub fn stored_name<'n>(owner: &Principal, name: &'n str) -> Cow<'n, str> {
    if *owner == Principal::ANONYMOUS { name.into() } else { format!("{owner} {name}").into() }
}

/// The owner and the name of a [`stored_name`].
pub fn owner_and_name(stored: &str) -> (Principal, &str) {
    let owned = stored.rsplit_once(' ').and_then(|(owner, name)| Some((Principal::parse(owner)?, name)));
    owned.unwrap_or((Principal::ANONYMOUS, stored))
}

/// The producer id and epoch of a registered producer name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    pub producer_id: i64,
    /// The producer's current epoch. Record batches carry its 16-bit form, [`epoch_in_batch`].
    pub epoch: i64,
}

/// The cluster's assigned producer ids and registered producer names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Producers {
    /// How many producer ids the nodes have claimed.
    pub claimed: i64,
    /// The highest epoch of any removed producer name. New names start above it, so that a name that is registered
    /// again never repeats an epoch.
    pub retired_epoch: i64,
    names: BTreeMap<String, Producer>,
    bound_epochs: BoundEpochs,
    /// The number of producer names that each user has registered.
    counts: BTreeMap<Principal, usize>,
}

impl Producers {
    /// The producer id that `name` is bound to.
    pub fn get(&self, name: &str) -> Option<Producer> {
        self.names.get(name).copied()
    }

    /// All registered producer names, in alphabetical order.
    pub fn iter(&self) -> impl Iterator<Item = (&String, Producer)> {
        self.names.iter().map(|(name, producer)| (name, *producer))
    }

    /// The registered producer names after `after`, in alphabetical order. If `owner` is set, lists only that user's
    /// names.
    pub fn list(&self, owner: Option<&Principal>, after: &str) -> impl Iterator<Item = (&String, Producer)> {
        let is_wanted = move |stored: &str| {
            let (its_owner, _) = owner_and_name(stored);
            owner.is_none_or(|owner| *owner == its_owner)
        };
        let later = self.names.range::<str, _>((Excluded(after), Unbounded));
        later.filter(move |(name, _)| is_wanted(name)).map(|(name, producer)| (name, *producer))
    }

    /// The number of registered producer names for each user that has any.
    pub fn counts(&self) -> &BTreeMap<Principal, usize> {
        &self.counts
    }

    fn count_of(&self, owner: &Principal) -> usize {
        self.counts.get(owner).copied().unwrap_or(0)
    }

    /// How many producer names a user may currently have. Without accounts, only the cluster's limit applies.
    pub fn limit_of(&self, owner: &Principal) -> usize {
        let held = self.count_of(owner);
        let free = limits::BOUND_PRODUCERS_MAX.saturating_sub(self.names.len());
        if *owner != Principal::ANONYMOUS { user_limit(held, free) } else { held + free }
    }

    /// The current epochs of the registered producer names, by producer id.
    pub fn bound_epochs(&self) -> &BoundEpochs {
        &self.bound_epochs
    }

    /// The epoch that the producer `name` gets when it next registers. It is higher than all epochs that the name has
    /// had.
    pub fn next_epoch(&self, name: &str) -> i64 {
        let last = self.names.get(name).map_or(self.retired_epoch, |known| known.epoch);
        last.saturating_add(1).max(FIRST_ASSIGNED_EPOCH)
    }

    /// Reserves the next `count` producer ids. `first` is the number of ids reserved so far, as seen by the caller. The
    /// request is rejected if that number is out of date.
    pub fn claim(&mut self, first: i64, count: u32) -> Result<(), CommandRejection> {
        let claimed = self
            .claimed
            .checked_add(i64::from(count))
            .filter(|claimed| first == self.claimed && *claimed <= NUMBERS_MAX);
        self.claimed = claimed.ok_or(CommandRejection::ProducerIdsClaimed { next: self.claimed })?;
        Ok(())
    }

    /// Registers a producer name with its next epoch, which fences all clients that use the name with an earlier epoch.
    ///
    /// The name needs a new producer id every 32,768 epochs, because the epoch in a record batch cannot count higher.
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

    /// Removes a registered producer name.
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

    /// Removes and returns all producer names that a user has registered.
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

/// The two producer ids that batches from a named producer can carry. One is the id assigned when the name was
/// registered. The other is a hash of the name, used by clients that have not registered it.
fn ids(name: &str, producer: Producer, secret: Option<ClusterSecret>) -> impl Iterator<Item = i64> {
    secret.map(|secret| secret.id_of_name(name)).into_iter().chain([producer.producer_id])
}

/// The current epochs of the registered producer names, by producer id. Used to fence batches from older epochs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BoundEpochs(BTreeMap<i64, i64>);

impl BoundEpochs {
    /// Whether this producer id belongs to a registered producer name.
    pub fn contains(&self, producer_id: i64) -> bool {
        self.0.contains_key(&producer_id)
    }

    /// Checks whether a batch's producer is fenced, and if so returns the current epoch of its producer name.
    ///
    /// The producer is fenced if the batch has an older epoch, or if its producer id is the hash of a name that has
    /// since been registered.
    pub fn fence(&self, producer: ProducerSequence) -> Option<i64> {
        let is_unbound = matches!(ProducerId::from_i64(producer.id), Some(ProducerId::Named(_)));
        self.0.get(&producer.id).copied().filter(|bound| is_unbound || producer.epoch < epoch_in_batch(*bound))
    }

    pub fn insert(&mut self, producer_id: i64, epoch: i64) {
        self.0.insert(producer_id, epoch);
    }
}
