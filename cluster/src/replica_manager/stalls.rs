//! Detects stalled work: lagging replicas that make no progress, and long waits for a resource limit.
//!
//! The checks look only at results, and not at the tasks that do the work, because a stuck task reports nothing.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::metadata::command::PartitionId;
use tidegate_model::metadata::image::{MetadataImage, PartitionState};
use tidegate_types::{Offset, PartitionIndex, TopicPartition};
use tokio::time::Instant;

use super::registry::{PartitionRegistry, Slot};
use crate::faults::FaultKind;
use crate::limits::{Limit, LimitKind, LimitStatus};
use crate::partition::PartitionLimits;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A replica is stalled if it is out of sync and has copied nothing for this time.
const REPLICA_STALL: Duration = Duration::from_secs(60);
/// A resource limit is reported as exhausted once work has waited this long for capacity.
const LONG_WAIT: Duration = Duration::from_secs(30);
/// The health problems that explain why a replica makes no progress. A replica with one of them is not also reported as
/// stalled.
const CAUSES: [FaultKind; 4] =
    [FaultKind::ReplicaDiverged, FaultKind::ReplicaDamaged, FaultKind::PartitionReadOnly, FaultKind::DiskStalled];

/// The last observed log end offset of each out-of-sync replica, used to detect replicas that make no progress.
#[derive(Debug, Default)]
pub(crate) struct Progress(HashMap<PartitionId, LastEnd>);

#[derive(Debug, Clone, Copy)]
struct LastEnd {
    /// The replica's log end offset at the last check; `None` while the log is not open.
    end: Option<Offset>,
    since: Instant,
}

impl PartitionRegistry {
    /// Periodically checks for replicas that make no progress and for exhausted resource limits. This is a separate
    /// task, because the other health checks can block on the disk.
    pub(super) async fn watch_for_stalls(self: Arc<Self>) {
        let mut progress = Progress::default();
        loop {
            self.find_stalls(&mut progress, Instant::now());
            tokio::time::sleep(self.scan_pause(CHECK_INTERVAL)).await;
        }
    }

    /// Raises or clears the health faults for stalled replicas and exhausted resource limits.
    pub(crate) fn find_stalls(&self, progress: &mut Progress, now: Instant) {
        self.find_stalled_replicas(progress, now);

        // A removal takes as long as the disk needs, and no request waits for it.
        let is_exhausted = |(kind, status): &(LimitKind, LimitStatus)| {
            *kind != LimitKind::FileRemovals && status.longest_wait >= LONG_WAIT
        };
        let names =
            Vec::from_iter(self.limit_statuses(now).into_iter().filter(is_exhausted).map(|(it, _)| it.as_str()));
        let detail = || format!("work has waited for more than {} s for {}", LONG_WAIT.as_secs(), names.join(", "));
        self.faults.set(FaultKind::LimitExhausted, (!names.is_empty()).then(detail));
    }

    fn find_stalled_replicas(&self, Progress(behind): &mut Progress, now: Instant) {
        let image = Arc::clone(&self.metadata.borrow().image);
        let before = std::mem::take(behind);
        let mut stalled = Vec::new();
        for (topic, open) in self.topics.load().iter() {
            for (index, state) in (0..).map(PartitionIndex::new).zip(&open.topic.partitions) {
                let end = match open.slots.get(&index) {
                    Some(Slot::Open(partition))
                        if self.should_catch_up(&image, state) && !self.links().is_throttled(partition.id(), now) =>
                    {
                        Some(partition.offsets().log_end)
                    }
                    None if self.is_replica(&open.topic, index) => None,
                    _ => continue,
                };
                if CAUSES.iter().any(|cause| self.faults.has(*cause, *topic, index)) {
                    continue;
                }

                let last = before.get(&(*topic, index)).copied().filter(|last| last.end == end);
                let last = last.unwrap_or(LastEnd { end, since: now });
                behind.insert((*topic, index), last);
                if now - last.since >= REPLICA_STALL {
                    let id = TopicPartition { topic: open.topic.name.clone(), partition: index };
                    stalled.push((self.faults.reporter(*topic, id), (*topic, index), end));
                }
            }
        }

        let detail = |end: &Option<Offset>| match end {
            Some(end) => format!("the replica is out of sync, stuck at offset {end} for more than a minute"),
            None => "the replica has waited more than a minute for the node to open its log".to_owned(),
        };
        let raised = stalled.iter().filter(|(reporter, _, end)| reporter.raise(FaultKind::ReplicaStalled, detail(end)));
        if let partitions @ 1.. = raised.count() {
            tracing::warn!(partitions, "replicas make no progress; the node's health lists them");
        }
        let count = self.faults.retain(FaultKind::ReplicaStalled, &stalled.iter().map(|(_, id, _)| *id).collect());
        metrics::gauge!("tidegate_replicas_stalled").set(count as f64);
    }

    /// Whether this node's replica is out of sync although it should be able to catch up: this node and the leader are
    /// online, and this node's disk is not full.
    fn should_catch_up(&self, image: &MetadataImage, state: &PartitionState) -> bool {
        let me = self.config.node_id;
        let is_online = |node| image.online_since(node).is_some();
        !state.in_sync.contains(&me)
            && state.replicas.contains(&me)
            && is_online(me)
            && state.leader.is_some_and(is_online)
            && self.store.why_full().is_none()
    }

    /// The status of each kind of limit. For a kind with several limits, this reports the usage of the fullest limit
    /// and the total number of waiters.
    fn limit_statuses(&self, now: Instant) -> BTreeMap<LimitKind, LimitStatus> {
        let mut statuses = BTreeMap::<_, LimitStatus>::new();
        let mut add = |limit: &Limit| {
            let LimitStatus { used, size, waiters, longest_wait } = limit.status(now);
            let all = statuses.entry(limit.kind()).or_default();
            if all.size == 0 || used as u128 * all.size as u128 > all.used as u128 * size as u128 {
                all.used = used;
                all.size = size;
            }
            all.waiters += waiters;
            all.longest_wait = all.longest_wait.max(longest_wait);
        };

        self.limits().all().for_each(&mut add);
        Limit::all_with_metrics().iter().for_each(&mut add);
        // Report the sizes even if no partition has used its limits yet.
        PartitionLimits::new(self.context.queue_size).all().into_iter().for_each(&mut add);
        for open in self.topics.load().values() {
            let used = open.slots.values().filter_map(|slot| slot.partition()?.used_limits());
            used.flat_map(PartitionLimits::all).for_each(&mut add);
        }
        statuses
    }

    pub(super) fn set_limit_metrics(&self) {
        for (kind, status) in self.limit_statuses(Instant::now()) {
            let limit = kind.as_str();
            metrics::gauge!("tidegate_limit_used", "limit" => limit).set(status.used as f64);
            metrics::gauge!("tidegate_limit_size", "limit" => limit).set(status.size as f64);
            metrics::gauge!("tidegate_limit_waiters", "limit" => limit).set(status.waiters as f64);
            metrics::gauge!("tidegate_limit_wait_seconds", "limit" => limit).set(status.longest_wait);
        }
    }
}
