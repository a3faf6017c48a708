//! Stores and indexes one coordinator's transactional producers, and enforces the per-user limits.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::error::Error;
use tidegate_model::security::principal::Principal;
use tidegate_types::{PartitionIndex, ProducerEpoch, TransactionalId};
use tokio::time::Instant;

use super::calls::OwnerUsage;
use super::state::{ENTRY_BYTES, Holder, Producer};
use crate::coordinator::StateLimit;

/// The memory limit for one coordinator's transactional ids and unfinished transactions.
const BYTES_MAX: usize = 8 << 20;
/// The maximum number of unfinished multi-request transactions per user on one coordinator.
const LONG_MAX: usize = 100;

/// The producers, by transactional id. To keep the indexes consistent, every change removes the producer and inserts it
/// again.
#[derive(Debug, Clone, Default)]
pub(super) struct Producers {
    by_name: BTreeMap<TransactionalId, Box<Producer>>,
    /// The transactional ids, by the producer id and epoch of their last transaction.
    by_producer: BTreeMap<ProducerEpoch, TransactionalId>,
    /// The transactional ids, by the idempotency key of their unfinished transaction.
    by_key: BTreeMap<i64, TransactionalId>,
    deadlines: BTreeSet<(Instant, TransactionalId)>,
    free_slots: BTreeSet<TransactionalId>,
    memory: StateLimit<BYTES_MAX>,
    long_transactions: StateLimit<{ usize::MAX }, LONG_MAX>,
}

/// The amount that a transactional id or an unfinished transaction counts against its owner's limits.
struct Charge<'p> {
    owner: Option<&'p Principal>,
    bytes: usize,
    is_long: bool,
}

fn charges(producer: &Producer) -> impl Iterator<Item = Charge<'_>> {
    let name = Charge { owner: producer.owner.as_ref(), bytes: ENTRY_BYTES, is_long: false };
    let transaction = producer.unfinished().map(|transaction| Charge {
        owner: transaction.owner.as_ref(),
        bytes: transaction.bytes(),
        is_long: !transaction.id.is_single_request,
    });
    (producer.holder != Holder::Slot).then_some(name).into_iter().chain(transaction)
}

impl Producers {
    pub(super) fn get(&self, name: &TransactionalId) -> Option<&Producer> {
        self.by_name.get(name).map(AsRef::as_ref)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&TransactionalId, &Producer)> {
        self.by_name.iter().map(|(name, producer)| (name, producer.as_ref()))
    }

    /// The transactional ids of the producers for which `is_meant` returns true.
    pub(super) fn names(&self, is_meant: impl Fn(&Producer) -> bool) -> Vec<TransactionalId> {
        self.iter().filter(|(_, producer)| is_meant(producer)).map(|(name, _)| name.clone()).collect()
    }

    /// The producer whose last transaction has this id and epoch.
    pub(super) fn with_transaction(&self, producer: ProducerEpoch) -> Option<(&TransactionalId, &Producer)> {
        self.by_producer.get(&producer).and_then(|name| Some((name, self.get(name)?)))
    }

    /// The producer whose unfinished transaction has this idempotency key.
    pub(super) fn with_key(&self, key: i64) -> Option<(&TransactionalId, &Producer)> {
        self.by_key.get(&key).and_then(|name| Some((name, self.get(name)?)))
    }

    pub(super) fn next_deadline(&self) -> Option<&(Instant, TransactionalId)> {
        self.deadlines.first()
    }

    /// Finds an unused internal transactional id, for a transaction whose client did not specify a transactional id.
    /// Internal ids are reused, so that partitions have fewer producers to remember.
    pub(super) fn free_slot(&self, coordinator: PartitionIndex) -> Option<TransactionalId> {
        let names = (self.by_name.len()..).map(|number| TransactionalId::new(&format!("__{coordinator}-{number}")));
        self.free_slots.first().cloned().or_else(|| names.flatten().find(|name| !self.by_name.contains_key(name)))
    }

    pub(super) fn insert(&mut self, name: &TransactionalId, producer: Box<Producer>) {
        if let Some(transaction) = &producer.transaction {
            self.by_producer.insert(transaction.id.producer, name.clone());
            self.by_key.extend(transaction.key.map(|key| (key.id, name.clone())));
            self.deadlines.extend(transaction.due().map(|deadline| (deadline, name.clone())));
        }
        if producer.holder == Holder::Slot && producer.unfinished().is_none() {
            self.free_slots.insert(name.clone());
        }
        for Charge { owner, bytes, is_long } in charges(&producer) {
            self.memory.add(owner, bytes);
            self.long_transactions.add(owner, is_long.into());
        }
        self.by_name.insert(name.clone(), producer);
    }

    pub(super) fn take(&mut self, name: &TransactionalId) -> Option<Box<Producer>> {
        let producer = self.by_name.remove(name)?;
        if let Some(transaction) = &producer.transaction {
            self.by_producer.remove(&transaction.id.producer);
            if let Some(key) = transaction.key {
                self.by_key.remove(&key.id);
            }
            if let Some(deadline) = transaction.due() {
                self.deadlines.remove(&(deadline, name.clone()));
            }
        }
        self.free_slots.remove(name);
        for Charge { owner, bytes, is_long } in charges(&producer) {
            self.memory.remove(owner, bytes);
            self.long_transactions.remove(owner, is_long.into());
        }
        Some(producer)
    }

    /// Changes a producer, if it exists.
    pub(super) fn change(&mut self, name: &TransactionalId, change: impl FnOnce(&mut Producer)) {
        if let Some(mut producer) = self.take(name) {
            change(&mut producer);
            self.insert(name, producer);
        }
    }

    /// Checks that an owner may use `bytes` more memory and, if `is_long` is set, open another multi-request
    /// transaction.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(super) fn check_room(&self, owner: Option<&Principal>, bytes: usize, is_long: bool) -> Result<(), Error> {
        let is_shared = owner.is_some();
        if !self.memory.has_room(owner, bytes, is_shared) {
            let what = if is_shared { "this user's limit on transaction_bytes" } else { "memory for transactions" };
            return Err(Error::Overloaded { what });
        }
        if !self.long_transactions.has_room(owner, is_long.into(), is_shared) {
            return Err(Error::Overloaded { what: "the caller's open transactions" });
        }
        Ok(())
    }

    pub(super) fn usage(&self) -> Vec<OwnerUsage> {
        let usage = |(owner, used): (Option<&Principal>, usize)| {
            Some(OwnerUsage { owner: owner?.clone(), used, limit: self.memory.limit(used, true) })
        };
        self.memory.owners().filter_map(usage).collect()
    }
}
