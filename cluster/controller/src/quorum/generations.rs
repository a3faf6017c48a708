//! Stamps show that the store of a voter is an older copy, also if the metadata has not changed since that copy was
//! made.
//!
//! A running voter saves a higher stamp at each heartbeat interval, and tells it to the others only when it is on its
//! disk. They save it with their own. So no crash leaves a store with a lower stamp than the one that another store has
//! for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidegate_machines::metadata::codec;
use tidegate_model::metadata::quorum::QuorumError;
use tidegate_storage::kv::KvStore;
use uuid::Uuid;

use super::log_store::{Failure, blocking};

/// A moment in the life of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StoreGeneration {
    /// The registration of the process that has saved the stamp. An older copy gets a new one only when it has caught
    /// up.
    pub(super) broker_epoch: u64,
    /// The number of stamps that this process has saved before.
    pub(super) count: u64,
}

/// The last known stamp of each store, by its id.
pub(super) type StoreGenerations = BTreeMap<Uuid, StoreGeneration>;

/// Keeps stamps from occupying a slow disk. One stalled write does not count, because a snapshot of the machine causes
/// one.
#[derive(Debug, Default)]
pub(crate) struct GenerationPacing {
    last_write: Duration,
}

impl GenerationPacing {
    /// The pause after a write of this duration: `interval`, or 20 times the shorter of the last two writes.
    pub(crate) fn pause_after(&mut self, write: Duration, interval: Duration) -> Duration {
        let before = std::mem::replace(&mut self.last_write, write);
        interval.max(20 * write.min(before))
    }
}

/// The stamps of one node.
pub(crate) struct GenerationTracker {
    kv: Arc<KvStore>,
    state: Mutex<State>,
}

struct State {
    known: StoreGenerations,
    /// The last stamp that this process has saved.
    own: Option<StoreGeneration>,
}

impl GenerationTracker {
    pub(super) async fn load(kv: Arc<KvStore>) -> Result<Self, Failure> {
        let saved = blocking(&kv, KvStore::generations).await?;
        let known = saved.map(|bytes| codec::decode("the stamps", &bytes)).transpose()?.unwrap_or_default();
        Ok(Self { kv, state: Mutex::new(State { known, own: None }) })
    }

    /// The stamp to tell the other voters; `None` until this process has saved one.
    pub(crate) fn own(&self) -> Option<StoreGeneration> {
        self.state.lock().own
    }

    pub(super) fn known(&self) -> StoreGenerations {
        self.state.lock().known.clone()
    }

    /// Notes the stamp that another store has told. The next [`GenerationTracker::renew`] saves it.
    pub(crate) fn note(&self, store_id: Uuid, generation: StoreGeneration) {
        self.state.lock().known.insert(store_id, generation);
    }

    /// Saves the next stamp of this store, and the known ones of `members`. Only one call may run at a time.
    ///
    /// # Errors
    /// [`QuorumError::Stopped`] if the store cannot be written.
    pub(crate) async fn renew(&self, broker_epoch: u64, members: &BTreeSet<Uuid>) -> Result<(), QuorumError> {
        let store_id = self.kv.store_id();
        let next = StoreGeneration { broker_epoch, count: self.own().map_or(0, |own| own.count + 1) };
        self.state.lock().known.retain(|store, _| members.contains(store));

        let mut generations = self.known();
        generations.insert(store_id, next);
        let saved = blocking(&self.kv, move |kv| kv.save_generations(&codec::encode(&generations))).await;
        saved.map_err(|failure| QuorumError::Stopped(failure.to_string()))?;

        let mut state = self.state.lock();
        state.known.insert(store_id, next);
        state.own = Some(next);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_that_stays_slow_gets_fewer_generations() {
        let mut pace = GenerationPacing::default();
        let pause =
            |write_ms| pace.pause_after(Duration::from_millis(write_ms), Duration::from_millis(500)).as_millis();
        assert_eq!([1, 30_000, 1, 1_000, 1_500, 1].map(pause), [500, 500, 500, 500, 20_000, 500]);
    }
}
