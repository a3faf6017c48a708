//! Re-replicates damaged replicas, and scans the logs for damage in the background.
//!
//! ```text
//!   damaged ─> another replica leads ─> closed ─> given up in the metadata
//!           ─> set aside ─> copied ─> in sync: the old files are removed
//! ```
//!
//! The old files stay until the copy is complete, because the other replicas may be damaged in other places.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::metadata::command::PartitionId;
use tidegate_model::metadata::election::LossRisk;
use tidegate_model::metadata::image::{PartitionState, Topic};
use tidegate_types::{LeaderEpoch, NodeId, TopicId, TopicPartition};
use tokio::time::sleep;

use super::registry::{PartitionRegistry, Slot};
use crate::faults::FaultKind;
use crate::partition::Partition;
use crate::stored::blocking;

/// The number of bytes that the background scan for damage reads at a time.
const SCAN_STEP_BYTES: usize = 1 << 20;

impl PartitionRegistry {
    /// Closes each damaged replica whose partition is led by another node. Returns the closed replicas that cannot be
    /// discarded yet, because the controller may still rely on their records. Each is returned with its partition's
    /// current leader epoch.
    pub(crate) async fn close_damaged(&self) -> Vec<(PartitionId, LeaderEpoch)> {
        let mut closed = Vec::new();
        for id in self.faults.partitions_with(FaultKind::ReplicaDamaged) {
            let _changing = self.changing.lock().await;
            let Some((topic, slot, state)) = self.slot(id) else { continue };
            if state.leader.is_none_or(|leader| leader == self.config.node_id) {
                continue;
            }

            if let Some(partition) = slot.partition() {
                // A former leader is still handing over.
                if partition.offsets().role.refusal().is_none() {
                    continue;
                }
                self.replace_slot(&topic, partition.id().partition, Slot::Failed(Error::LeaderUnavailable)).await;
                // A failed last sync does not matter, since the log is given up.
                let _ = partition.close().await;
                self.closed_in.lock().remove(&id);
            }

            // The replica may have taken part in a later epoch until it was closed.
            let Some((.., state)) = self.slot(id) else { continue };
            let closed_in = *self.closed_in.lock().entry(id).or_insert(state.leader_epoch);
            if !is_given_up(&state, self.config.node_id, closed_in) {
                closed.push((id, state.leader_epoch));
            }
        }
        closed
    }

    /// Replaces each closed, damaged replica with an empty log, once the partition has a leader in a later epoch and
    /// the controller no longer assumes that this replica has the acknowledged records.
    pub(crate) async fn discard(&self) {
        let closed = self.closed_in.lock().clone();
        for (id, closed_in) in closed {
            let _changing = self.changing.lock().await;
            let Some((topic, Slot::Failed(_), state)) = self.slot(id) else {
                self.closed_in.lock().remove(&id);
                continue;
            };
            if !is_given_up(&state, self.config.node_id, closed_in) {
                continue;
            }

            self.until_checkpoint_is_written().await;
            let store = Arc::clone(&self.store);
            let (_, index) = id;
            let name = TopicPartition { topic: topic.name.clone(), partition: index };
            let topic = topic.id;
            let partition = name.clone();
            if let Err(error) = blocking(move || store.set_aside_damaged(&partition, topic)).await {
                tracing::warn!(partition = %name, %error, "the damaged replica was not set aside; the node will try again");
                continue;
            }
            tracing::warn!(partition = %name, "re-replicating the damaged replica");
            metrics::counter!("tidegate_replicas_discarded_total").increment(1);
            self.has_damaged_files.store(true, Ordering::Relaxed);
            self.faults.reporter(topic, name).clear_all();
            self.closed_in.lock().remove(&id);
            self.reopen(id).await;
        }
    }

    /// Removes the files of damaged replicas, if all replicas of this node are in sync.
    pub(crate) async fn remove_damaged_files(&self) {
        let image = Arc::clone(&self.metadata.borrow().image);
        let me = self.config.node_id;
        let is_copying =
            || image.partitions().any(|(.., state)| state.replicas.contains(&me) && !state.in_sync.contains(&me));
        if !self.has_damaged_files.load(Ordering::Relaxed) || is_copying() {
            return;
        }

        self.has_damaged_files.store(false, Ordering::Relaxed);
        let store = Arc::clone(&self.store);
        if let Err(error) = blocking(move || store.remove_damaged()).await {
            tracing::warn!(%error, "the files of damaged replicas were not removed; the next start tries again");
        }
    }

    fn slot(&self, (topic, index): PartitionId) -> Option<(Arc<Topic>, Slot, PartitionState)> {
        let topics = self.topics.load();
        let open = topics.get(&topic)?;
        Some((Arc::clone(&open.topic), open.slots.get(&index)?.clone(), open.topic.partition(index)?.clone()))
    }

    /// Repeatedly scans all logs for damage, one at a time and at a limited rate.
    pub(super) async fn run_scans(self: Arc<Self>) {
        if self.config.scan_bytes_per_second == 0 {
            return;
        }
        loop {
            sleep(self.config.scan_pause).await;
            // Handles would keep removed partitions open for the whole scan.
            let ids: Vec<_> =
                self.all_open().iter().map(|(topic, partition)| (topic.id, partition.id().partition)).collect();
            for (topic, index) in ids {
                if let Some(partition) = self.replica(topic, index) {
                    self.scan(topic, &partition).await;
                }
            }
        }
    }

    /// Verifies the acknowledged records of a log, up to the first damage. The scan stops while the log waits for its
    /// automatic repair, because a failed sync can leave the unsynced records partly written, and the repair removes
    /// those records.
    async fn scan(&self, topic: TopicId, partition: &Partition) {
        let end = partition.offsets().high_watermark;
        let mut next = partition.reader().log_start();
        while next < end && !self.faults.has(FaultKind::PartitionReadOnly, topic, partition.id().partition) {
            let Ok(found) = partition.verify(next, end, SCAN_STEP_BYTES).await else { return };
            let (bytes, after) =
                found.map_or((0, partition.reader().log_start()), |(batches, after)| (batches.len(), after));
            if after <= next {
                return;
            }

            next = after;
            metrics::counter!("tidegate_scan_bytes_total").increment(bytes as u64);
            sleep(Duration::from_secs_f64(bytes as f64 / self.config.scan_bytes_per_second as f64)).await;
        }
    }
}

/// Whether a damaged replica can be discarded. Three conditions must hold:
///
/// - The partition has a leader in a later epoch than `closed_in`, the epoch in which the replica was closed.
/// - The replica is out of sync.
/// - The replica is ineligible for election, or is marked as having lost records.
fn is_given_up(state: &PartitionState, node: NodeId, closed_in: LeaderEpoch) -> bool {
    let is_trusted = state.in_sync.contains(&node)
        || (state.eligible.contains(&node) && state.election.loss_risks.get(&node) != Some(&LossRisk::Lost));
    state.leader.is_some() && state.leader_epoch > closed_in && !is_trusted
}
