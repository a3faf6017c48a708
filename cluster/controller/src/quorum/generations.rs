//! Detects that a voter's store was restored from an older copy, even if the metadata has not changed since the copy
//! was made.
//!
//! A running voter raises a counter on its disk, the store generation, at each heartbeat interval. It announces the new
//! value only after saving it, and the other voters save that value along with their own generations. After a crash, a
//! store's generation is therefore never lower than the value that the other voters have recorded. Only an older copy
//! has a lower generation.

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

/// A counter that a voter periodically increments in its metadata store and announces to the other voters. If the store
/// is later restored from an older copy, its counter is lower than the announced value, which reveals the restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StoreGeneration {
    /// The broker epoch of the process that saved this counter. Store generations are ordered by this epoch first, and
    /// then by `count`. Merely restarting a node does not raise the epoch and make an outdated store look current,
    /// because a node gets a new broker epoch only after its metadata has caught up.
    pub(super) broker_epoch: u64,
    /// A counter that the process increments each time it saves the store generation. The counter orders the
    /// generations within one broker epoch.
    pub(super) count: u64,
}

/// The last known generation counter of each voter's metadata store, by store id.
pub(super) type StoreGenerations = BTreeMap<Uuid, StoreGeneration>;

/// Chooses the pause between writes of the store generation, a counter that each voter saves periodically. The pause
/// grows after two slow writes in a row, so that these writes do not keep a slow disk busy.
#[derive(Debug, Default)]
pub(crate) struct GenerationPacing {
    last_write: Duration,
}

impl GenerationPacing {
    /// How long to wait before saving the store generation again, after a save that took `write`. The pause is 20 times
    /// the shorter of the last two writes, and at least `interval`.
    pub(crate) fn pause_after(&mut self, write: Duration, interval: Duration) -> Duration {
        let before = std::mem::replace(&mut self.last_write, write);
        interval.max(20 * write.min(before))
    }
}

/// Tracks the generation counters of this node's and its peers' metadata stores, which reveal a store that was restored
/// from an older copy.
pub(crate) struct GenerationTracker {
    kv: Arc<KvStore>,
    state: Mutex<State>,
}

struct State {
    known: StoreGenerations,
    /// This node's store generation, as last written to disk by this process.
    own: Option<StoreGeneration>,
}

impl GenerationTracker {
    pub(super) async fn load(kv: Arc<KvStore>) -> Result<Self, Failure> {
        let saved = blocking(&kv, KvStore::generations).await?;
        let known = saved.map(|bytes| codec::decode("the store generations", &bytes)).transpose()?.unwrap_or_default();
        Ok(Self { kv, state: Mutex::new(State { known, own: None }) })
    }

    /// This node's store generation, which it announces so that the other voters can later detect a store restored from
    /// an older copy. `None` until this process has saved a generation.
    pub(crate) fn own(&self) -> Option<StoreGeneration> {
        self.state.lock().own
    }

    pub(super) fn known(&self) -> StoreGenerations {
        self.state.lock().known.clone()
    }

    /// Remembers the generation counter that another voter has announced for its metadata store. The next
    /// [`GenerationTracker::renew`] writes it to disk.
    pub(crate) fn note(&self, store_id: Uuid, generation: StoreGeneration) {
        self.state.lock().known.insert(store_id, generation);
    }

    /// Increments this node's store generation counter, and writes it to disk together with the last known counters of
    /// the stores in `members`. Calls must not overlap.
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
