//! The producers of one coordinator, with their indexes and the limits of their owners.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::error::Error;
use tidegate_model::security::principal::Principal;
use tidegate_types::{PartitionIndex, ProducerEpoch, TransactionalId};
use tokio::time::Instant;

use super::calls::OwnerUsage;
use super::state::{ENTRY_BYTES, Holder, Producer};
use crate::coordinator::StateLimit;

/// The memory for the names and the unfinished transactions of one coordinator.
const BYTES_MAX: usize = 8 << 20;
/// The unfinished long transactions of one user on one coordinator.
const LONG_MAX: usize = 100;

/// The producers by their names. A change takes a producer out and inserts it again, which keeps the indexes right.
#[derive(Debug, Clone, Default)]
pub(super) struct Producers {
    by_name: BTreeMap<TransactionalId, Box<Producer>>,
    /// By the producer of the last transaction.
    by_producer: BTreeMap<ProducerEpoch, TransactionalId>,
    /// By the key of the unfinished transaction.
    by_key: BTreeMap<i64, TransactionalId>,
    deadlines: BTreeSet<(Instant, TransactionalId)>,
    free_slots: BTreeSet<TransactionalId>,
    memory: StateLimit<BYTES_MAX>,
    long_transactions: StateLimit<{ usize::MAX }, LONG_MAX>,
}

/// What a name or an unfinished transaction counts for its owner.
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

    /// The names of the producers for which `is_meant` holds.
    pub(super) fn names(&self, is_meant: impl Fn(&Producer) -> bool) -> Vec<TransactionalId> {
        self.iter().filter(|(_, producer)| is_meant(producer)).map(|(name, _)| name.clone()).collect()
    }

    /// The producer whose last transaction has this id and epoch.
    pub(super) fn with_transaction(&self, producer: ProducerEpoch) -> Option<(&TransactionalId, &Producer)> {
        self.by_producer.get(&producer).and_then(|name| Some((name, self.get(name)?)))
    }

    /// The producer whose unfinished transaction has this key.
    pub(super) fn with_key(&self, key: i64) -> Option<(&TransactionalId, &Producer)> {
        self.by_key.get(&key).and_then(|name| Some((name, self.get(name)?)))
    }

    pub(super) fn next_deadline(&self) -> Option<&(Instant, TransactionalId)> {
        self.deadlines.first()
    }

    /// A slot without an unfinished transaction. Few slots mean few producers in the memory of the partitions.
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

    /// Checks that an owner can hold `bytes` more, and with `is_long` another long transaction.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(super) fn check_room(&self, owner: Option<&Principal>, bytes: usize, is_long: bool) -> Result<(), Error> {
        let is_shared = owner.is_some();
        if !self.memory.has_room(owner, bytes, is_shared) {
            let what =
                if is_shared { "the caller's share of transaction_bytes" } else { "names and open transactions" };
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
