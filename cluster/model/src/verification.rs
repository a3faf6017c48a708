//! Transaction verification (KIP-890): a partition accepts a Kafka client's transactional writes only while the
//! coordinator has that partition in the open transaction.
//!
//! ```text
//!   take a guard ──> ask the coordinator ──> confirm the guard ──> write, write, …
//!        └──────────── a marker or the coordinator revokes the guard ─────────┘
//! ```
//!
//! The guard is created before the coordinator is asked, so a marker revokes the guard even if the marker arrives
//! before the coordinator's response.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tidegate_types::{LeaderEpoch, ProducerEpoch, TransactionalId};

/// The maximum number of verification guards (KIP-890) that a partition caches for later writes. Without a cached
/// guard, the transaction is verified with the coordinator again.
const KEPT_MAX: usize = 1_024;

/// The identity of a transactional Kafka producer, as given in a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaProducer {
    pub producer: ProducerEpoch,
    /// The transactional id. Permissions are checked against this id, because the producer id is visible to every
    /// reader.
    pub name: TransactionalId,
    /// Whether the producer keeps its epoch and sequence numbers from one transaction to the next, as clients did
    /// before KIP-890.
    pub keeps_epoch: bool,
}

/// Lets one producer write to one partition, until its transaction or the leader epoch ends.
#[derive(Debug, Clone)]
pub struct VerificationGuard(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    holder: KafkaProducer,
    leader_epoch: LeaderEpoch,
    is_confirmed: AtomicBool,
    is_revoked: AtomicBool,
}

impl VerificationGuard {
    pub fn holder(&self) -> &KafkaProducer {
        &self.0.holder
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.0.leader_epoch
    }

    /// Records the coordinator's confirmation that the partition belongs to the producer's open transaction.
    pub fn confirm(&self) {
        self.0.is_confirmed.store(true, Ordering::SeqCst);
    }

    pub fn is_valid(&self) -> bool {
        self.0.is_confirmed.load(Ordering::SeqCst) && !self.0.is_revoked.load(Ordering::SeqCst)
    }

    fn revoke(&self) {
        self.0.is_revoked.store(true, Ordering::SeqCst);
    }
}

/// The verification guards of one partition. Dropping this value revokes them all.
#[derive(Debug, Default)]
pub struct VerificationGuards(Vec<VerificationGuard>);

impl VerificationGuards {
    /// Returns the producer's verification guard. A newly created guard has yet to be confirmed by the transaction
    /// coordinator.
    pub fn take(&mut self, holder: &KafkaProducer, leader_epoch: LeaderEpoch) -> VerificationGuard {
        let is_current = |guard: &VerificationGuard| guard.leader_epoch() == leader_epoch;
        if let Some(known) = self.0.iter().find(|guard| guard.holder() == holder && is_current(guard)) {
            return known.clone();
        }

        // A guard that a request is using must not be evicted, so that a marker can still revoke it.
        let has_room = self.0.len() < KEPT_MAX;
        self.0.retain(|guard| Arc::strong_count(&guard.0) > 1 || (has_room && guard.is_valid() && is_current(guard)));

        let holder = holder.clone();
        let shared = Shared { holder, leader_epoch, is_confirmed: false.into(), is_revoked: false.into() };
        let guard = VerificationGuard(Arc::new(shared));
        self.0.push(guard.clone());
        guard
    }

    /// Revokes a producer id's verification guards, up to and including the producer epoch in `ended`.
    pub fn revoke(&mut self, ended: ProducerEpoch) {
        let is_ended = |producer: ProducerEpoch| producer.id == ended.id && producer.epoch <= ended.epoch;
        self.0.extract_if(.., |guard| is_ended(guard.holder().producer)).for_each(|guard| guard.revoke());
    }
}

impl Drop for VerificationGuards {
    fn drop(&mut self) {
        self.0.iter().for_each(VerificationGuard::revoke);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(name: &str, id: i64) -> KafkaProducer {
        let name = TransactionalId::new(name).unwrap();
        KafkaProducer { producer: ProducerEpoch { id, epoch: 1 }, name, keeps_epoch: true }
    }

    /// More producers than the cache can hold arrive between the verification request and its response.
    #[test]
    fn a_marker_that_overtakes_the_response_revokes_the_guard() {
        let mut guards = VerificationGuards::default();
        let asking = guards.take(&holder("a", 0), LeaderEpoch::ZERO);
        (1..1_100).for_each(|id| guards.take(&holder("b", id), LeaderEpoch::ZERO).confirm());
        assert!(guards.0.len() <= KEPT_MAX);

        guards.revoke(asking.holder().producer);
        asking.confirm();
        assert!(!asking.is_valid());
    }

    #[test]
    fn a_guard_serves_one_name_and_one_leader() {
        let mut guards = VerificationGuards::default();
        guards.take(&holder("a", 0), LeaderEpoch::ZERO).confirm();
        guards.revoke(ProducerEpoch { id: 0, epoch: 0 });

        let taken = [("b", 0), ("a", 0), ("a", 1)];
        let taken = taken.map(|(name, epoch)| guards.take(&holder(name, 0), LeaderEpoch::new(epoch)));
        assert_eq!(taken.each_ref().map(VerificationGuard::is_valid), [false, true, false]);
        drop(guards);
        assert!(!taken[1].is_valid());
    }
}
