//! Monitors this node's health: the faults of its partitions, and the free space on its disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::metadata::command::PartitionId;
use tidegate_model::metadata::image::{NodeState, PartitionState};
use tidegate_model::tasks::run_blocking;
use tidegate_storage::io::DiskSpace;
use tidegate_types::LeaderEpoch;

use super::lag::ReplicaLag;
use super::registry::PartitionRegistry;
use crate::faults::{Fault, FaultKind};
use crate::partition::RoleChange;

/// The interval at which the free disk space is measured, and the shortest at which the metrics are set.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The faults of a log that is damaged or has failed.
const BROKEN: [FaultKind; 3] = [FaultKind::PartitionOffline, FaultKind::PartitionReadOnly, FaultKind::ReplicaDamaged];

impl PartitionRegistry {
    /// Lists this node's health problems, such as a failed log or a full disk. Also lists partitions anywhere in the
    /// cluster that have no leader or too few in-sync replicas.
    pub(crate) fn list_faults(&self) -> Vec<Fault> {
        // The last write may have found the disk full after the last measurement.
        self.faults.set(FaultKind::DiskFull, self.store.why_full());
        let image = Arc::clone(&self.metadata.borrow().image);
        self.faults.set_shown_by(&image);
        self.faults.list(&image, self.config.node_id)
    }

    /// The free and total disk space at the last measurement.
    pub(crate) fn disk_space(&self) -> Option<DiskSpace> {
        *self.disk_space.lock()
    }

    /// The partitions whose leadership this node should resign, each with its leader epoch. A leader whose log is
    /// damaged or has failed resigns if another replica is in sync. A leader whose disk is full or stalled resigns if
    /// `min.insync.replicas` is met without that leader. A leader that has already stepped down locally is always
    /// listed.
    ///
    /// `scanned` lets the next call skip the scan of all partitions, if this one finds nothing and no role changes.
    pub(crate) fn resignations(&self, scanned: &mut Option<u64>) -> Vec<(PartitionId, LeaderEpoch)> {
        let is_full = self.store.why_full().is_some();
        let role_changes = *self.context.role_changes.borrow();
        let has_faults = self.faults.has_any(|kind| BROKEN.contains(&kind) || kind == FaultKind::DiskStalled);
        if *scanned == Some(role_changes) && !is_full && !has_faults {
            return Vec::new();
        }

        let mut resignations = Vec::new();
        for (id, open) in self.topics.load().iter() {
            for (index, slot) in &open.slots {
                let Some(state) =
                    open.topic.partition(*index).filter(|state| state.leader == Some(self.config.node_id))
                else {
                    continue;
                };
                let resigned = RoleChange::Following { leader: None, epoch: state.leader_epoch };
                let has_resigned = slot.partition().is_some_and(|partition| partition.offsets().role == resigned);
                let has_fault = |kind| self.faults.has(kind, *id, *index);
                // A log on a stalled or full disk is still complete, so resign only if the other replicas meet the
                // minimum.
                let is_spared = state.in_sync.len() > state.in_sync_min(&open.topic.config)
                    && (is_full || has_fault(FaultKind::DiskStalled));
                let is_broken = || BROKEN.into_iter().any(has_fault);
                if has_resigned || is_spared || (state.in_sync.len() > 1 && is_broken()) {
                    resignations.push(((*id, *index), state.leader_epoch));
                }
            }
        }
        *scanned = resignations.is_empty().then_some(role_changes);
        resignations
    }

    pub(super) async fn watch_health(self: Arc<Self>) {
        let mut lag = ReplicaLag::default();
        loop {
            self.set_lag_metrics(&mut lag);
            let next_scan = tokio::time::Instant::now() + self.scan_pause(CHECK_INTERVAL);
            while tokio::time::Instant::now() < next_scan {
                tokio::time::sleep(CHECK_INTERVAL).await;
                self.measure_disk().await;
            }
            self.set_health_metrics();
        }
    }

    fn set_lag_metrics(&self, lag: &mut ReplicaLag) {
        let topics = self.topics.load();
        let slots = topics.iter().flat_map(|(id, open)| open.slots.iter().map(|(index, slot)| ((*id, *index), slot)));
        let ends = slots.filter_map(|(id, slot)| {
            let offsets = slot.partition()?.offsets();
            Some((id, offsets.log_end, offsets.followers?.slowest_end))
        });
        let (records, time) = lag.sample(ends, tokio::time::Instant::now());
        metrics::gauge!("tidegate_replica_lag_max_records").set(records as f64);
        metrics::gauge!("tidegate_replica_lag_max_seconds").set(time);
    }

    /// The data directory.
    pub(crate) fn directory(&self) -> &Path {
        self.store.root()
    }

    /// Measures the free disk space and sets the metrics. `None` if it cannot be measured.
    pub(crate) async fn check_disk(&self) -> Option<DiskSpace> {
        let space = self.measure_disk().await;
        self.set_health_metrics();
        space
    }

    async fn measure_disk(&self) -> Option<DiskSpace> {
        let store = Arc::clone(&self.store);
        let directory = self.store.root().display().to_string();
        let measured = run_blocking(move || store.check_room()).await;
        if let Ok(Ok(space)) = measured {
            *self.disk_space.lock() = Some(space);
            metrics::gauge!("tidegate_disk_free_bytes", "directory" => directory.clone()).set(space.free as f64);
            metrics::gauge!("tidegate_disk_total_bytes", "directory" => directory).set(space.total as f64);
        } else {
            tracing::debug!(directory, ?measured, "the free disk space could not be measured");
        }
        self.faults.set(FaultKind::DiskFull, self.store.why_full());
        measured.ok()?.ok()
    }

    /// Updates the partition and disk-full metrics to match what `/v1/cluster` reports.
    pub(crate) fn set_health_metrics(&self) {
        self.set_limit_metrics();
        metrics::gauge!("tidegate_disk_full").set(f64::from(u8::from(self.store.why_full().is_some())));
        let journal = self.journal_status();
        metrics::gauge!("tidegate_journal_accepting").set(f64::from(u8::from(journal.is_accepting)));
        metrics::gauge!("tidegate_journal_used_bytes").set(journal.used_bytes as f64);
        let image = Arc::clone(&self.metadata.borrow().image);
        self.faults.set_shown_by(&image);
        for (availability, partitions) in self.faults.count(&image) {
            metrics::gauge!("tidegate_partitions", "state" => availability.as_str()).set(partitions as f64);
        }
        for state in [NodeState::Online, NodeState::Fenced, NodeState::Stopping] {
            let nodes = image.nodes.values().filter(|node| node.state == state).count();
            metrics::gauge!("tidegate_cluster_nodes", "state" => state.as_str()).set(nodes as f64);
        }
        let count = |is_counted: fn(&PartitionState) -> bool| {
            image.partitions().filter(|(.., state)| is_counted(state)).count() as f64
        };
        let short = image
            .partitions()
            .filter(|(topic, _, state)| state.in_sync.len() < state.in_sync_min(&topic.config))
            .count();
        metrics::gauge!("tidegate_cluster_under_min_isr_partitions").set(short as f64);
        let is_at_min = |state: &PartitionState, min| state.in_sync.len() == min && state.is_under_replicated();
        let at_min =
            image.partitions().filter(|(topic, _, state)| is_at_min(state, state.in_sync_min(&topic.config))).count();
        metrics::gauge!("tidegate_cluster_at_min_isr_partitions").set(at_min as f64);
        metrics::gauge!("tidegate_cluster_offline_partitions").set(count(|partition| partition.leader.is_none()));
        metrics::gauge!("tidegate_cluster_under_replicated_partitions").set(count(PartitionState::is_under_replicated));
        let below_default = image.topics_below_default_replication().count();
        metrics::gauge!("tidegate_cluster_topics_below_default_replication").set(below_default as f64);
    }
}
