//! Maintains the key indexes of this node's replicas.
//!
//! One task opens the indexes, lets them catch up with their logs, and flushes their memtables. It works in short
//! steps, because writers and readers may wait for it. Two further tasks merge runs, and one of them takes only small
//! merges, so that the number of runs stays low during a long merge.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tidegate_model::error::Error;
use tidegate_model::metadata::command::PartitionId;
use tidegate_model::metadata::image::Topic;
use tidegate_storage::keys::{KeyIndex, KeyIndexConfig, RemovedRecords};
use tidegate_types::Offset;
use tokio::time::{Instant, sleep, timeout};

use super::registry::{PartitionRegistry, Slot};
use crate::partition::{Partition, key_index_config};

/// How often the indexes are checked, and their metrics updated, if nothing asks for that.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// All memtables are flushed at this interval, so that idle partitions use no memory and restart quickly.
const FLUSH_INTERVAL: Duration = Duration::from_secs(300);
/// How long the keys of records that retention or a trim has deleted can stay in an index's files.
const PURGE_INTERVAL: Duration = Duration::from_secs(3_600);
const SMALL_MERGE_BYTES: u64 = 64 << 20;

/// A replica of a topic that has, or has had, a key index.
pub(crate) struct IndexedReplica {
    pub(crate) topic: Arc<Topic>,
    pub(crate) partition: Arc<Partition>,
}

impl IndexedReplica {
    pub(crate) fn id(&self) -> PartitionId {
        (self.topic.id, self.partition.id().partition)
    }

    fn config(&self) -> Option<KeyIndexConfig> {
        key_index_config(&self.topic, self.partition.id().partition)
    }

    /// The open index, if it is the one that the topic has now.
    pub(crate) fn index(&self) -> Option<Arc<KeyIndex>> {
        self.partition.key_index().filter(|index| Some(index.config()) == self.config())
    }

    fn removed_records(&self) -> RemovedRecords {
        let log_start = self.partition.reader().log_start();
        let compacted_end =
            self.topic.config.cleanup_policy.compact.then(|| self.partition.compactor().compacted_end());
        RemovedRecords {
            log_start,
            compacted_end: compacted_end.filter(|end| *end > log_start).unwrap_or(Offset::ZERO),
            tombstone_horizon: self.topic.history.tombstone_horizon(self.partition.id().partition),
        }
    }
}

/// The offset below which a replica may be compacted: its last stable offset, or the end of its key index's files.
pub(super) fn compactable_end(topic: &Arc<Topic>, partition: &Arc<Partition>) -> Offset {
    let replica = IndexedReplica { topic: Arc::clone(topic), partition: Arc::clone(partition) };
    let indexed_end = replica.config().map(|_| replica.index().map_or(Offset::ZERO, |index| index.flushed_end()));
    partition.offsets().last_stable.min(indexed_end.unwrap_or(Offset::MAX))
}

/// What the maintenance task remembers about replicas between its passes.
#[derive(Default)]
struct Progress {
    /// When to try a replica again whose last step has failed.
    retry_at: BTreeMap<PartitionId, Instant>,
    /// The replicas whose topic has no index any more, and whose files are removed.
    removed: BTreeSet<PartitionId>,
}

impl PartitionRegistry {
    pub(crate) fn indexed_replicas(&self) -> Vec<IndexedReplica> {
        let topics = self.topics.load();
        let indexed = topics.values().filter(|open| open.topic.has_had_key_index());
        let mut replicas = Vec::from_iter(indexed.flat_map(|open| {
            let partitions = open.slots.values().filter_map(Slot::partition).cloned();
            partitions.map(|partition| IndexedReplica { topic: Arc::clone(&open.topic), partition })
        }));
        replicas.sort_by_key(IndexedReplica::id);
        replicas
    }

    /// Is notified when an index has been opened, has caught up a step, or has been flushed.
    pub(crate) fn key_index_progress(&self) -> tokio::sync::watch::Receiver<()> {
        self.context.key_indexing.progress.subscribe()
    }

    pub(super) async fn maintain_key_indexes(self: Arc<Self>) {
        let indexing = &self.context.key_indexing;
        let mut version = self.version.subscribe();
        let mut replicas = self.indexed_replicas();
        let mut progress = Progress::default();
        let mut flush_at = Instant::now() + FLUSH_INTERVAL;
        loop {
            if version.has_changed().unwrap_or(false) {
                version.mark_unchanged();
                replicas = self.indexed_replicas();
                let has_no_index = |it: &IndexedReplica| it.config().is_none();
                let find = |id: &PartitionId| replicas.binary_search_by_key(id, IndexedReplica::id).ok();
                progress.removed.retain(|id| find(id).is_some_and(|place| has_no_index(&replicas[place])));
            }
            let now = Instant::now();
            let flushes_all = now >= flush_at;
            if flushes_all {
                flush_at = now + FLUSH_INTERVAL;
            }
            progress.retry_at.retain(|_, at| *at > now);

            let has_advanced = self.maintain_all(&replicas, &mut progress, flushes_all).await;
            self.set_key_index_metrics(&replicas);
            if has_advanced {
                continue;
            }

            // A frozen memtable waits until its records are acknowledged and their transactions have ended.
            let waiting = replicas.iter().filter(|replica| !progress.retry_at.contains_key(&replica.id()));
            let mut flushable = FuturesUnordered::from_iter(waiting.filter_map(|replica| {
                let end = replica.index()?.frozen_end()?;
                let mut offsets = replica.partition.watch();
                Some(async move { _ = offsets.wait_for(|now| now.last_stable >= end).await })
            }));
            tokio::select! {
                biased;
                () = indexing.wanted.notified() => {}
                Ok(()) = version.changed() => version.mark_changed(),
                Some(()) = flushable.next() => {}
                () = sleep(CHECK_INTERVAL), if !replicas.is_empty() => {}
            }
        }
    }

    /// Takes one step for each replica. Returns whether any has advanced.
    async fn maintain_all(&self, replicas: &[IndexedReplica], progress: &mut Progress, flushes_all: bool) -> bool {
        let mut has_advanced = false;
        for replica in replicas {
            // A node may have thousands of indexed partitions.
            tokio::task::coop::consume_budget().await;
            let id = replica.id();
            if progress.retry_at.contains_key(&id) || progress.removed.contains(&id) {
                continue;
            }

            match self.maintain(replica, flushes_all).await {
                Ok(false) => {}
                Ok(true) => {
                    has_advanced = true;
                    progress.removed.extend(replica.config().is_none().then_some(id));
                    self.context.key_indexing.progress.send_replace(());
                }
                Err(error) => {
                    if !matches!(error, Error::LeaderUnavailable) {
                        tracing::warn!(partition = %replica.partition.id(), %error, "the key index was not updated; the node will retry");
                    }
                    progress.retry_at.insert(id, Instant::now() + CHECK_INTERVAL);
                }
            }
        }
        has_advanced
    }

    async fn maintain(&self, replica: &IndexedReplica, flushes_all: bool) -> Result<bool, Error> {
        let partition = &replica.partition;
        let Some(index) = replica.index() else {
            return partition.set_key_index(&replica.topic).await.map(|()| true);
        };

        if flushes_all
            || index.is_flush_due()
            || (replica.topic.config.cleanup_policy.compact && index.delays_compaction())
        {
            index.freeze();
        }
        let last_stable = partition.offsets().last_stable;
        if index.frozen_end().is_some_and(|end| end <= last_stable) {
            let is_flushing = &self.context.key_indexing.is_flushing;
            is_flushing.send_replace(true);
            let _ended = OnDrop(|| _ = is_flushing.send_replace(false));
            return partition.in_directory(move |_| index.flush(last_stable)).await;
        }

        if index.lag() == 0 {
            return Ok(false);
        }
        partition.in_directory(move |_| index.catch_up()).await.inspect_err(|error| {
            if error.is_damage() && !partition.offsets().is_sole_replica() {
                partition.note_damage(error);
            }
        })
    }

    fn set_key_index_metrics(&self, replicas: &[IndexedReplica]) {
        let indexes = || replicas.iter().filter_map(|replica| replica.partition.key_index());
        let memory_bytes = self.context.key_indexing.resources.memory_bytes();
        metrics::gauge!("tidegate_key_index_memory_bytes").set(memory_bytes as f64);
        metrics::gauge!("tidegate_key_index_disk_bytes").set(indexes().map(|it| it.disk_bytes()).sum::<u64>() as f64);
        metrics::gauge!("tidegate_key_index_lag_offsets").set(indexes().map(|it| it.lag()).sum::<u64>() as f64);
    }

    pub(super) async fn merge_small_runs(self: Arc<Self>) {
        self.merge_runs(SMALL_MERGE_BYTES).await;
    }

    pub(super) async fn merge_any_runs(self: Arc<Self>) {
        self.merge_runs(u64::MAX).await;
    }

    async fn merge_runs(&self, bytes_max: u64) {
        let mut progress = self.key_index_progress();
        let mut purge_at = Instant::now() + PURGE_INTERVAL;
        loop {
            // Compaction and retention also make merges due.
            let _ = timeout(self.config.compaction_backoff, progress.changed()).await;
            let purges = Instant::now() >= purge_at;
            if purges {
                purge_at = Instant::now() + PURGE_INTERVAL;
            }

            let mut has_failed = false;
            for replica in self.indexed_replicas() {
                tokio::task::coop::consume_budget().await;
                let plan = |index: Arc<KeyIndex>| index.plan_merge(replica.removed_records(), purges, bytes_max);
                let Some(merge) = replica.index().and_then(plan) else { continue };
                match replica.partition.in_directory(move |stop| merge.run(stop)).await {
                    Ok(true) => progress.mark_changed(),
                    Ok(false) | Err(Error::LeaderUnavailable) => {}
                    Err(error) => {
                        tracing::warn!(partition = %replica.partition.id(), %error, "the key index's runs were not merged; the node will retry");
                        has_failed = true;
                    }
                }
            }
            if has_failed {
                sleep(self.config.repair_backoff).await;
            }
        }
    }
}

/// Calls a function when it is dropped, so that the function also runs if its task is cancelled.
struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}
