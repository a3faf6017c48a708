//! Opens all logs at startup and closes them at shutdown. Startup progress is reported in log messages and metrics.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tidegate_model::error::Error;
use tidegate_model::metadata::image::{MetadataImage, Topic, VersionedImage};
use tidegate_model::tasks::spawn;
use tidegate_storage::{LogKey, PreviousShutdown};
use tidegate_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::registry::{PartitionRegistry, Slot, Slots};
use crate::partition::Partition;

/// How often the log recovery metrics are updated during startup.
const METRICS_INTERVAL: Duration = Duration::from_millis(500);
/// The number of metric updates between two log messages about the startup progress.
const INTERVALS_PER_LOG_LINE: u32 = 10;

/// The number of partitions that are closed concurrently.
const CLOSING_MAX: usize = 64;

impl PartitionRegistry {
    /// Opens the partitions that the metadata assigns to this node, and starts their maintenance. A damaged log stops
    /// only its own partition. `stored` is the metadata that the node had when it stopped.
    ///
    /// # Errors
    /// [`Error::Storage`] if the data directory belongs to another cluster, or cannot be read or written.
    pub(crate) async fn start(self: &Arc<Self>, stored: &MetadataImage) -> Result<(), Error> {
        let published = self.metadata.borrow().clone();
        if let Some(cluster_id) = published.image.cluster_id {
            self.store.join_cluster(cluster_id)?;
        }
        self.remove_obsolete(stored, &published.image).await?;
        self.check_directories(&published.image)?;
        self.open_all(&published).await;
        self.check_disk().await;
        self.spawn(Self::follow_metadata);
        self.spawn(Self::follow_assignments);
        self.spawn(Self::write_checkpoints);
        self.spawn(Self::maintain_journal);
        self.spawn(Self::run_retention);
        self.spawn(Self::close_idle_files);
        self.spawn(Self::watch_health);
        self.spawn(Self::watch_for_stalls);
        self.spawn(Self::retry_failed);
        self.spawn(Self::run_scans);
        self.spawn(Self::maintain_key_indexes);
        self.spawn(Self::merge_small_runs);
        self.spawn(Self::merge_any_runs);
        Ok(())
    }

    /// Runs a task until the node stops.
    pub(crate) fn spawn<F>(self: &Arc<Self>, task: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let stopped = self.stopped.clone();
        let run = task(Arc::clone(self));
        spawn(self.background.track_future(async move { _ = stopped.run_until_cancelled(run).await }));
    }

    /// Removes the partitions that were deleted, or moved to other nodes, while this node was down.
    async fn remove_obsolete(&self, stored: &MetadataImage, current: &MetadataImage) -> Result<(), Error> {
        let obsolete = |name: &String| {
            let (topic, index) = name.rsplit_once('-')?;
            let id = TopicPartition {
                topic: TopicName::new(topic).ok()?,
                partition: PartitionIndex::new(index.parse().ok()?),
            };
            // The directory may belong to another topic of the same name.
            let owner = self.store.topic_of(&id)?;
            let is_obsolete = match current.topic(topic).filter(|now| now.id == owner) {
                Some(now) => now.partition(id.partition).is_some() && self.assignment(now, id.partition).is_none(),
                None => {
                    current.deleted_topics.contains(&owner)
                        || stored.topic(topic).is_some_and(|before| before.id == owner)
                }
            };
            is_obsolete.then_some(id)
        };
        let ids: Vec<_> = self.store.partition_directories()?.iter().filter_map(obsolete).collect();
        if !ids.is_empty() {
            tracing::info!(
                partitions = ids.len(),
                "removing partitions that were deleted or moved while the node was down"
            );
            super::removal::remove_now(self.retire_logs(ids).await).await;
        }
        Ok(())
    }

    /// Waits until each open replica has taken its role, leader or follower, from metadata `version` or later.
    pub(crate) async fn wait_for_open_roles(&self, version: u64) {
        self.wait_for_assignments(version).await;
        for (topic, partition) in self.all_open() {
            let Some(assignment) = self.assignment(&topic, partition.id().partition) else { continue };
            // An error means that the partition was closed.
            let _ = partition.watch().wait_for(|now| !assignment.role.is_later_than(now.role)).await;
        }
    }

    /// Warns of partition directories that the metadata does not list. The directories are kept, because an operator
    /// may still need their records.
    fn check_directories(&self, image: &MetadataImage) -> Result<(), Error> {
        let is_known = |name: &str| {
            let (topic, partition) = name.rsplit_once('-')?;
            let partition = PartitionIndex::new(partition.parse().ok()?);
            image.topic(topic)?.partition(partition)
        };
        let topics: BTreeMap<_, _> = image.topics.values().map(|topic| (topic.id, topic)).collect();
        let is_here =
            |log: LogKey| topics.get(&log.topic).is_some_and(|topic| self.assignment(topic, log.partition).is_some());
        if let Err(error) = self.store.retain_in_journal(is_here) {
            tracing::warn!(%error, "the journal still has records of removed partitions");
        }
        self.store.retain_notes(|tp| {
            image.topic(tp.topic.as_str()).is_some_and(|topic| topic.partition(tp.partition).is_some())
        })?;
        for name in self.store.partition_directories()? {
            if is_known(&name).is_none() {
                tracing::warn!(directory = %name, "the metadata knows no such partition; the directory is left alone");
            }
        }
        Ok(())
    }

    async fn open_all(&self, published: &VersionedImage) {
        match self.store.last_stop() {
            PreviousShutdown::Never => {}
            PreviousShutdown::Clean => tracing::info!("the node was stopped cleanly"),
            PreviousShutdown::Killed => {
                tracing::info!("the previous process was killed; all written records are intact")
            }
            PreviousShutdown::MachineDown => {
                tracing::warn!(
                    "the machine went down unexpectedly; unsynced records (durability=replicated) may be lost"
                );
            }
        }
        let start = Instant::now();
        let assigned = |topic: &Arc<Topic>| {
            (0..topic.partition_count()).filter(|n| self.assignment(topic, PartitionIndex::new(*n)).is_some()).count()
        };
        let total = published.image.topics.values().map(assigned).sum();
        self.unopened.store(total, Ordering::Relaxed);
        self.assign(published).await;
        let mut opening = pin!(self.reconcile());
        let mut tick = interval_at(start + METRICS_INTERVAL, METRICS_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut ticks = 0;
        loop {
            tokio::select! {
                () = &mut opening => break,
                _ = tick.tick() => {
                    ticks += 1;
                    let (read_bytes, unopened) = self.set_recovery_metrics();
                    if ticks % INTERVALS_PER_LOG_LINE == 0 {
                        tracing::info!(open = total - unopened, total, read_bytes, seconds = start.elapsed().as_secs(), "opening the logs");
                    }
                }
            }
        }
        let (read_bytes, _) = self.set_recovery_metrics();
        let closed = self.failed().len();
        if total > 0 {
            tracing::info!(partitions = total - closed, closed, read_bytes, duration = ?start.elapsed(), "opened the logs");
        }
    }

    /// Updates the log recovery metrics. Returns the bytes read so far, and the number of partitions left to open.
    fn set_recovery_metrics(&self) -> (u64, usize) {
        let read_bytes = self.store.recovered_bytes();
        let unopened = self.unopened.load(Ordering::Relaxed);
        metrics::counter!("tidegate_recovery_read_bytes_total").absolute(read_bytes);
        metrics::gauge!("tidegate_recovery_partitions_remaining")
            .set(f64::from(u32::try_from(unopened).unwrap_or(u32::MAX)));
        (read_bytes, unopened)
    }

    /// Ends the maintenance, finishes the appends that were admitted, syncs and closes every log, and marks the
    /// shutdown as clean if all of that succeeded.
    pub(crate) async fn stop(&self) {
        self.stopped.cancel();
        self.sessions.clear();
        self.background.close();
        self.background.wait().await;
        let (synced, is_clean) = self.close_all().await;
        let store = &self.store;
        let high_watermarks = self.current_offsets().high_watermarks;
        let saved = store.write_recovery_points(&synced).and_then(|()| store.write_high_watermarks(&high_watermarks));
        let saved = saved.and_then(|()| match self.metadata.borrow().image.nodes.get(&self.config.node_id) {
            Some(node) if is_clean => store.note_clean_stop(node.broker_epoch),
            _ => Ok(()),
        });
        if let Err(error) = saved {
            tracing::warn!(%error, "failed to record the clean shutdown; the next start will treat it as a kill");
        }
    }

    /// Closes all logs. Returns the synced end of each, and whether every partition of this node was closed without an
    /// error.
    async fn close_all(&self) -> (BTreeMap<TopicPartition, Offset>, bool) {
        let _changing = self.changing.lock().await;
        let topics = self.topics.load_full();
        let deleted = std::mem::take(&mut *self.deleted.lock().await);
        let slots = topics.values().map(|open| &open.slots).chain(deleted.iter().map(|deleted| &deleted.slots));
        let partitions = Vec::from_iter(slots.flat_map(Slots::values).filter_map(Slot::partition).cloned());
        let close = |partition: Arc<Partition>| async move {
            match partition.close().await {
                Ok(synced) => Some((partition.id().clone(), synced)),
                Err(error) => {
                    tracing::error!(partition = %partition.id(), %error, "the log was not closed cleanly");
                    None
                }
            }
        };
        let count = partitions.len();
        let synced: BTreeMap<_, _> = stream::iter(partitions)
            .map(close)
            .buffer_unordered(CLOSING_MAX)
            .filter_map(std::future::ready)
            .collect()
            .await;
        let is_clean = synced.len() == count && self.failed().is_empty();
        (synced, is_clean)
    }
}
