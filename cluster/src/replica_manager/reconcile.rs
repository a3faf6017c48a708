//! Opens, closes and removes logs, so that this node has exactly the replicas that the metadata assigns to it.
//!
//! Opening a log reads it, and removing a log deletes its files, so both run on blocking threads. Meanwhile, the open
//! partitions continue to receive [role changes](super::assignments).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use tidegate_model::error::Error;
use tidegate_model::metadata::command::PartitionId;
use tidegate_model::metadata::image::Topic;
use tidegate_model::tasks::{Running, run_blocking, spawn};
use tidegate_storage::{NewLog, PartitionLog, RecoveryReport, RetiredLog};
use tidegate_types::{PartitionIndex, TopicPartition};

use super::registry::{OpenTopic, PartitionRegistry, Slot, Slots, TopicSlots};
use super::removal::remove_slowly;
use crate::faults::FaultKind;
use crate::partition::{Assignment, Partition, RoleChange, TopicContext, open_key_index};
use crate::stored::blocking;

/// The number of logs that a running node creates or closes concurrently. This work mostly waits for syncs, and needs
/// little CPU time.
const AT_ONCE_MAX: usize = 32;
/// When a topic has at least this many new logs, the whole file system is synced instead of each log.
const CREATED_TOGETHER_MIN: usize = 256;

/// An opened log and the report of its recovery, from which a partition is started.
type OpenLog = (PartitionLog, RecoveryReport);

/// Whether a log is opened for the first time, or after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Attempt {
    First,
    Later,
}

impl PartitionRegistry {
    /// Opens and removes logs to match each new metadata version, after that version's leadership changes have been
    /// applied.
    pub(super) async fn follow_assignments(self: Arc<Self>) {
        let mut assigned = self.assigned.subscribe();
        loop {
            self.reconcile().await;
            // This cannot fail, because the sender is owned by `self`.
            let _ = assigned.changed().await;
        }
    }

    /// Removes the logs of deleted topics and of moved replicas, and opens new ones.
    pub(super) async fn reconcile(&self) {
        let _changing = self.changing.lock().await;
        let mut pending = self.deleted.lock().await;
        let deleted = std::mem::take(&mut *pending);
        let version = *self.assigned.borrow();
        let mut changed = Vec::from_iter(self.topics.load().values().filter(|open| !open.is_reconciled).cloned());
        drop(pending);

        // Remove deleted topics first, because a new topic with the same name uses the same directories.
        for TopicSlots { topic, slots } in deleted {
            let retired = self.retire_partitions(&topic, &slots).await;
            self.deletions.begin(topic.id, retired);
            self.faults.forget(topic.id);
            // Logs that were opened after the deletion have got new counters.
            if self.topics.load().values().all(|open| open.topic.name != topic.name) {
                self.context.counts.forget(&topic.name);
            }
        }

        changed.sort_by(|a, b| a.topic.name.cmp(&b.topic.name));
        let is_starting = self.is_starting();
        let mut opened = Vec::new();
        for open in changed {
            self.remove_moved(&open).await;
            opened.push(TopicSlots { slots: self.open_missing(&open).await, topic: Arc::clone(&open.topic) });
            // Publish these replicas now, because they may be elected while the next topic is opened. At startup, all
            // topics are published together, to avoid copying the map for each.
            if !is_starting {
                self.insert(std::mem::take(&mut opened)).await;
            }
        }
        if !opened.is_empty() {
            self.insert(opened).await;
        }
        self.version.send_replace(version);
    }

    fn is_starting(&self) -> bool {
        self.unopened.load(Ordering::Relaxed) > 0
    }

    /// Removes the replicas that were reassigned to other nodes. A leader stays open until it has transferred its
    /// leadership, because its followers still fetch from it.
    async fn remove_moved(&self, OpenTopic { topic, slots, .. }: &OpenTopic) {
        let mut moved = slots.clone();
        moved.retain(|index, _| !self.is_replica(topic, *index));
        if moved.is_empty() {
            return;
        }

        let hand_overs = moved.iter().filter_map(|(index, slot)| {
            Some(slot.partition()?.until_retired(Assignment::as_replica(topic, *index, self.config.node_id)?.role))
        });
        join_all(Vec::from_iter(hand_overs)).await;

        let moved = self.take_moved(topic.id, &moved).await;
        let retired = self.retire_partitions(topic, &moved).await;
        spawn(remove_slowly(retired, Arc::clone(&self.removing)));
    }

    async fn open_missing(&self, open: &OpenTopic) -> Slots {
        let topic = &open.topic;
        let missing = (0..topic.partition_count()).map(PartitionIndex::new).filter(|index| self.lacks(open, *index));
        let new = Vec::from_iter(missing.filter_map(|index| Some((index, self.assignment(topic, index)?))));

        let is_starting = self.is_starting();
        let mut created = self.create_together(topic, &new).await;
        let context = &self.context.for_topic(&topic.name, &topic.config);
        let mut opening = stream::iter(new)
            .map(|(index, assignment)| {
                let log = created.remove(&index);
                let slot = self.open_partition(topic, context, index, assignment, log, Attempt::First);
                async move { (index, slot.await) }
            })
            .buffer_unordered(if is_starting { self.config.recovery_threads.max(1) } else { AT_ONCE_MAX });
        let mut slots = Slots::new();
        let mut opened = Vec::new();
        while let Some((index, slot)) = opening.next().await {
            opened.extend(slot.partition().map(|partition| partition.id().clone()));
            let _ =
                self.unopened.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |unopened| unopened.checked_sub(1));
            slots.insert(index, slot);
        }
        self.note_logs(opened).await;
        slots
    }

    /// Creates the new logs of a large topic in bulk. Any logs that this function does not return, for example after an
    /// error, are opened one by one.
    async fn create_together(
        &self,
        topic: &Arc<Topic>,
        new: &[(PartitionIndex, Assignment)],
    ) -> BTreeMap<PartitionIndex, OpenLog> {
        if new.len() < CREATED_TOGETHER_MIN {
            return BTreeMap::new();
        }

        let new_log = |(index, assignment): &(PartitionIndex, Assignment)| NewLog {
            id: TopicPartition { topic: topic.name.clone(), partition: *index },
            epoch: if let RoleChange::Leading { epoch } = assignment.role { Some(epoch) } else { None },
        };
        let logs = new.iter().map(new_log).collect();
        let store = Arc::clone(&self.store);
        let topic = Arc::clone(topic);
        let now = self.context.clock.moment();
        let created = blocking(move || store.create_logs(topic.id, logs, &topic.config, now)).await;
        created.inspect_err(|error| tracing::info!(%error, "new logs are created one by one")).unwrap_or_default()
    }

    /// Adds the new logs to the high watermark checkpoint file with one write, so that the first append to each log
    /// does not have to rewrite the whole file.
    async fn note_logs(&self, opened: Vec<TopicPartition>) {
        if opened.is_empty() {
            return;
        }

        let store = Arc::clone(&self.store);
        if let Err(error) = blocking(move || store.note_logs(&opened)).await {
            tracing::warn!(%error, "failed to checkpoint new logs; the first append to each will retry");
        }
    }

    async fn open_partition(
        &self,
        topic: &Arc<Topic>,
        context: &TopicContext,
        index: PartitionIndex,
        assignment: Assignment,
        created: Option<OpenLog>,
        attempt: Attempt,
    ) -> Slot {
        let id = TopicPartition { topic: topic.name.clone(), partition: index };
        let result = match created {
            Some(log) => Ok(Ok(log)),
            None => self.open_log(topic, id.clone(), assignment.role).await,
        };
        let reporter = self.faults.reporter(topic.id, id.clone());
        let has_other_leader = matches!(assignment.role, RoleChange::Following { leader: Some(_), .. });
        match result {
            // Lost records are reported to the controller only at startup. Unless another node leads, keep the log
            // closed, because the controller would assume that it is complete.
            Ok(Ok((_, report))) if attempt == Attempt::Later && report.lost_records > 0 && !has_other_leader => {
                let error = Error::Internal(format!(
                    "{} records of {id} are lost; restart the node so that it reports the loss to the controller",
                    report.lost_records
                ));
                reporter.raise(FaultKind::PartitionOffline, error.to_string());
                Slot::Failed(error)
            }
            Ok(Ok((log, report))) => {
                metrics::counter!("tidegate_recovery_truncated_bytes_total").increment(report.cut_bytes);
                metrics::counter!("tidegate_recovery_lost_records_total").increment(report.lost_records);
                if let Some(lost) = self.unreported_losses().as_mut().filter(|_| report.lost_records > 0) {
                    lost.push((topic.id, index));
                }
                tracing::debug!(partition = %id, ?report, "opened");
                reporter.clear(FaultKind::PartitionOffline);
                if report.has_unsure_epochs && !assignment.followers.is_empty() {
                    reporter
                        .raise(FaultKind::ReplicaDamaged, "the compacted log has lost its leader epochs".to_owned());
                }
                Slot::Open(Partition::start(id, &assignment, log, context.clone(), reporter))
            }
            Ok(Err(error)) => {
                if reporter.raise(FaultKind::PartitionOffline, error.to_string()) {
                    tracing::error!(partition = %id, %error, "the partition stays closed; the node will try again");
                }
                let error = Error::from(error);
                if error.is_damage() && !assignment.followers.is_empty() {
                    reporter.raise(FaultKind::ReplicaDamaged, error.to_string());
                }
                Slot::Failed(error)
            }
            Err(error) => {
                let error = Error::Internal(format!("opening {id} was interrupted: {error}"));
                reporter.raise(FaultKind::PartitionOffline, error.to_string());
                Slot::Failed(error)
            }
        }
    }

    /// Opens and recovers a log on a thread that may block.
    fn open_log(
        &self,
        topic: &Arc<Topic>,
        id: TopicPartition,
        role: RoleChange,
    ) -> Running<Result<OpenLog, tidegate_storage::Error>> {
        let store = Arc::clone(&self.store);
        let topic = Arc::clone(topic);
        let clock = Arc::clone(&self.context.clock);
        let image = Arc::clone(&self.metadata.borrow().image);
        let resources = Arc::clone(&self.context.key_indexing.resources);
        let open = move || {
            // A failed deletion has left the offsets of an earlier topic with this name.
            if store.topic_of(&id).is_some_and(|owner| owner != topic.id && image.deleted_topics.contains(&owner)) {
                store.forget(std::slice::from_ref(&id))?;
            }
            let (mut log, report) = store.open_log(&id, topic.id, &topic.config, clock.moment())?;
            // Later epochs are saved with their first write. So a start needs no sync for each partition, and works on
            // a full disk.
            if let (RoleChange::Leading { epoch }, None) = (role, log.last_epoch()) {
                log.begin_epoch(epoch)?;
            }
            // A new topic then accepts conditional appends at once. After a failure, the index is opened later.
            let _ = open_key_index(&mut log, &topic, id.partition, &resources);
            Ok((log, report))
        };
        run_blocking(open)
    }

    /// Periodically retries the partitions that could not be opened, because the cause may have been transient, or an
    /// operator may have repaired the files.
    pub(super) async fn retry_failed(self: Arc<Self>) {
        loop {
            tokio::time::sleep(self.config.repair_backoff).await;
            self.reopen_failed().await;
        }
    }

    /// Tries once to open each partition that could not be opened, one after the other.
    pub(crate) async fn reopen_failed(&self) {
        for id in self.failed() {
            let _changing = self.changing.lock().await;
            self.reopen(id).await;
        }
    }

    /// Tries again to open a partition that failed to open. Does nothing if it is already open or was deleted. The
    /// caller must hold the `changing` lock.
    pub(super) async fn reopen(&self, (id, index): PartitionId) {
        let topics = self.topics.load_full();
        let Some(known) = topics.get(&id).filter(|known| matches!(known.slots.get(&index), Some(Slot::Failed(_))))
        else {
            return;
        };
        let Some(assignment) = self.assignment(&known.topic, index) else { return };

        let context = self.context.for_topic(&known.topic.name, &known.topic.config);
        let slot = self.open_partition(&known.topic, &context, index, assignment, None, Attempt::Later).await;
        if slot.partition().is_some() {
            tracing::info!(topic = %known.topic.name, partition = %index, "the partition is open again");
        }
        self.replace_slot(&known.topic, index, slot).await;
    }

    /// Replaces one partition's entry in the registry. `topic` is the topic metadata from which the entry was created.
    /// The caller must hold the `changing` lock.
    pub(super) async fn replace_slot(&self, topic: &Arc<Topic>, index: PartitionIndex, slot: Slot) {
        self.insert(vec![TopicSlots { topic: Arc::clone(topic), slots: Slots::from([(index, slot)]) }]).await;
    }

    /// Closes partitions that were deleted or moved to other nodes, and renames their directories so that they can be
    /// deleted.
    async fn retire_partitions(&self, topic: &Topic, slots: &Slots) -> Vec<RetiredLog> {
        let ids: Vec<_> =
            slots.keys().map(|index| TopicPartition { topic: topic.name.clone(), partition: *index }).collect();
        let open = Vec::from_iter(slots.values().filter_map(Slot::partition).cloned());
        // A failed last sync does not matter, since the log is removed. Two at a time leave the disk to other work.
        stream::iter(open).for_each_concurrent(2, |partition| async move { drop(partition.close().await) }).await;

        for id in &ids {
            self.faults.reporter(topic.id, id.clone()).clear_all();
        }
        self.retire_logs(ids).await
    }

    /// Removes the checkpoint entries of closed partitions, and renames their directories so that they can be deleted.
    pub(super) async fn retire_logs(&self, ids: Vec<TopicPartition>) -> Vec<RetiredLog> {
        self.until_checkpoint_is_written().await;

        // A new topic of the same name must not find the old recovery points and log starts. No entry is added once the
        // log is closed.
        if let Err(error) = self.forget(ids.clone(), false).await {
            // Keep the directories: they let the next topic with this name detect that the leftover entries are not its
            // own.
            tracing::warn!(%error, "the checkpoint entries of removed partitions were not removed, so their empty directories stay");
            // Removing the logs may free the disk space that the checkpoints need.
            if self.forget(ids.clone(), true).await.is_err() {
                return Vec::new();
            }
        }

        let store = Arc::clone(&self.store);
        blocking(move || store.retire_logs(&ids)).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "the files of partitions were not removed; the next start removes or reports them");
            Vec::new()
        })
    }

    /// Removes the checkpoint entries of removed partitions. With `empty_logs`, their logs are emptied first.
    async fn forget(&self, ids: Vec<TopicPartition>, empty_logs: bool) -> Result<(), Error> {
        let store = Arc::clone(&self.store);
        let forget = move || {
            if empty_logs {
                ids.iter().try_for_each(|id| store.empty_log(id))?;
            }
            store.forget(&ids)
        };
        match run_blocking(forget).await {
            Ok(forgotten) => Ok(forgotten?),
            Err(error) => Err(Error::Internal(error.to_string())),
        }
    }
}
