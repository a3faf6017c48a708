//! The follower task, which replicates a partition's log from its leader for the duration of one leader epoch.
//!
//! ```text
//!   last epoch ──> leader: where does it end? ──> truncate ──> fetch ──> append, sync ─┐
//!                                                               ^────── log ends ──────┘
//! ```
//!
//! The truncation removes records that an earlier leader wrote and did not replicate. Each fetch reports the ends of
//! this log, so the leader can move its high watermark. Small appends of all partitions share a sync of the journal.
//!
//! Records below the high watermark were acknowledged. A follower keeps them, whatever its leader says, unless an
//! unclean election has discarded them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_model::metadata::election::LogEnd;
use tidegate_model::tasks::spawn;
use tidegate_storage::PartitionLog;
use tidegate_types::batch::StoredBatches;
use tidegate_types::topic_config::Durability;
use tidegate_types::{BatchError, LeaderEpoch, NodeId, Offset, SequencedBatch, TopicId};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::continuity::lacks_records;
use super::kept_records::{LastEpochs, count_truncation};
use super::link::{Interrupted, Link, Received, ThrottlePermit};
use crate::faults::FaultKind;
use crate::limits::LimitKind;
use crate::partition::mailbox::{Message, SyncedAppend};
use crate::partition::role::{Assignment, ReplicaProgress, RoleChange};
use crate::partition::{LatestRole, Partition, PartitionOffsets};
use crate::peer::replication::{FollowerProblem, KnownOffsets, LogEnds, ReplicaCall, ReplicaRequest, ReplicaResponse};

/// The initial backoff after a failed request to the leader.
const BACKOFF_MIN: Duration = Duration::from_millis(20);

/// The maximum backoff after a failed request to the leader, and the backoff after an error in the local log.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// How long a replica may take to transfer its leadership after a reassignment has removed it. The time is short,
/// because the node opens no logs meanwhile.
const RETIREMENT_MAX: Duration = Duration::from_secs(1);

/// Partitions delete old records one at a time. A follower waits this long for its turn, and then retries.
const TRIM_WAIT: Duration = Duration::from_secs(60);

/// Why replication was interrupted. The follower retries after a pause.
#[derive(Debug, thiserror::Error)]
enum FollowError {
    #[error(transparent)]
    Call(#[from] Interrupted),
    #[error(
        "cannot replicate: the node that this replica follows is not the partition's leader in the current leader \
         epoch, or sent no usable response"
    )]
    NotLeading,
    #[error("a batch from the leader is damaged: {0}")]
    Batch(#[from] BatchError),
    #[error(
        "a batch from the leader is damaged: it claims leader epoch {0}, but that epoch had not begun at the batch's \
         offset"
    )]
    Epoch(i32),
    #[error(
        "cannot replicate: the leader lacks the acknowledged records from offset {from} up to {high_watermark}; this \
         replica does not truncate its log to match the leader's, because those records would be lost"
    )]
    Diverged { from: Offset, high_watermark: Offset },
    #[error(
        "the replica fetch was abandoned, because an automatic repair removed records from the end of this replica's \
         log after the fetch was sent"
    )]
    Shortened,
    #[error("the replica is damaged, and waits to be discarded")]
    Damaged,
    #[error(transparent)]
    Log(#[from] Error),
    #[error("the partition is closed")]
    Closed,
}

impl Partition {
    /// Makes the replica leader or follower, or updates its in-sync replicas. Assignments from older epochs are
    /// ignored.
    pub(crate) fn set_role(self: &Arc<Self>, assignment: &Assignment) {
        self.mailbox.send(Message::Assign(assignment.clone().into()));
        self.follow(assignment);
    }

    /// Tells this node's replica who the new leader is, after a reassignment has removed the replica from the
    /// partition. If the replica was the leader, it can then hand over its leadership. It does not start following the
    /// new leader.
    pub(crate) fn retire(&self, last: Assignment) {
        self.mailbox.send(Message::Assign(last.into()));
    }

    /// After a reassignment removes this replica, waits until the replica has [handed over](super::hand_over) its
    /// leadership and can be closed.
    pub(crate) async fn until_retired(&self, last: RoleChange) {
        let mut offsets = self.watch();
        // An error means that the partition is closed.
        let _ = tokio::time::timeout(RETIREMENT_MAX, offsets.wait_for(|now| !last.is_later_than(now.role))).await;
    }

    /// Starts replicating from the assigned leader once the leader change takes effect. Until then, replication from
    /// the previous leader continues.
    pub(crate) fn follow(self: &Arc<Self>, assignment: &Assignment) {
        let mut current = self.latest_role.lock();
        // A replica that was removed and added again has to tell its leader that it has kept its log.
        let added_by = assignment.added_by(self.context.links.node().node_id);
        let is_new = |latest: &LatestRole| {
            assignment.role.is_later_than(latest.role) || (assignment.role == latest.role && added_by > latest.added_by)
        };
        if !current.as_ref().is_none_or(is_new) {
            return;
        }
        let follower = match assignment.role {
            RoleChange::Following { leader: Some(leader), epoch } => {
                let partition = Arc::downgrade(self);
                let link = self.context.links.to(leader);
                let lacks_producers = AtomicBool::new(false);
                Some(Follower { partition, topic: assignment.topic, leader, epoch, added_by, link, lacks_producers })
            }
            _ => None,
        };
        let earlier = current.take().and_then(|latest| latest.follower);
        let role = assignment.role;
        let mut offsets = self.watch();
        let task = (earlier.is_some() || follower.is_some()).then(|| {
            AbortOnDropHandle::new(spawn(async move {
                // An error means that the partition is closed.
                let _ = offsets.wait_for(|now| !role.is_later_than(now.role)).await;
                drop(earlier);
                if let Some(follower) = follower {
                    follower.run().await;
                }
            }))
        });
        *current = Some(LatestRole { role, added_by, follower: task });
        self.reporter.clear(FaultKind::ReplicaDiverged);
    }
}

/// The state of the task that replicates a partition from its leader during one leader epoch.
#[derive(Debug)]
struct Follower {
    /// The local replica. The reference is weak, because a partition is closed when its last handle is dropped.
    partition: Weak<Partition>,
    topic: TopicId,
    leader: NodeId,
    epoch: LeaderEpoch,
    added_by: Option<u64>,
    link: Link,
    /// Whether the producer state must be copied from the leader again, because this replica may have skipped batches
    /// that the leader has deleted or compacted. The flag is set before the local log is changed, so that an error
    /// during the change cannot leave it unset.
    lacks_producers: AtomicBool,
}

impl Follower {
    /// Copies the leader's log until the partition is closed. The caller aborts the task when the leadership changes.
    async fn run(self) {
        let mut backoff = BACKOFF_MIN;
        let mut problem = None;
        let mut has_begun = false;
        loop {
            let Err(error) = self.copy(&mut backoff, &mut has_begun, problem).await;
            tracing::debug!(leader = %self.leader, %error, "copying the leader's log was interrupted");
            problem = self.report(&error);

            // Do not report a single lost message as an interruption, because the leader can still hand over.
            if backoff > BACKOFF_MIN || !matches!(error, FollowError::Call(_)) {
                // The next attempt finds out whether the partition is closed.
                let _ = self.tell(Message::Interrupted(Some(self.epoch)));
            }
            tokio::time::sleep(match error {
                FollowError::Closed => return,
                FollowError::Log(_) | FollowError::Diverged { .. } | FollowError::Damaged => BACKOFF_MAX,
                _ => backoff,
            })
            .await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }

    /// Adds a replication `error` to this node's health report if it indicates a problem with the replica. Returns the
    /// problem to tell the leader about, such as a damaged batch.
    fn report(&self, error: &FollowError) -> Option<FollowerProblem> {
        let partition = self.partition().ok()?;
        match error {
            FollowError::Batch(_) | FollowError::Epoch(_) => return Some(FollowerProblem::BadBatch),
            FollowError::Log(Error::Storage(error))
                if matches!(**error, tidegate_storage::Error::OutOfSequence { .. }) =>
            {
                return Some(FollowerProblem::BadBatch);
            }
            FollowError::Log(error) => partition.note_damage(error),
            FollowError::Diverged { .. } if partition.reporter.raise(FaultKind::ReplicaDiverged, error.to_string()) => {
                tracing::error!(partition = %partition.id(), leader = %self.leader, "{error}");
            }
            FollowError::Diverged { .. }
            | FollowError::Call(_)
            | FollowError::NotLeading
            | FollowError::Shortened
            | FollowError::Damaged
            | FollowError::Closed => {}
        }
        None
    }

    /// Replicates from the leader until an error occurs.
    async fn copy(
        &self,
        backoff: &mut Duration,
        has_begun: &mut bool,
        mut problem: Option<FollowerProblem>,
    ) -> Result<Infallible, FollowError> {
        self.truncate().await?;
        self.partition()?.reporter.clear(FaultKind::ReplicaDiverged);
        self.tell(Message::Interrupted(None))?;
        let mut permit = if *has_begun { None } else { self.acquire_permit().await? };

        let mut known = KnownOffsets::default();
        self.lacks_producers.fetch_or(self.partition()?.is_out_of_sync(), Ordering::Relaxed);
        loop {
            // Copy the producer state now, because the next fetch may make this replica join the in-sync replicas.
            let has_caught_up = self.partition()?.offsets().log_end.get() >= known.high_watermark;
            if has_caught_up && self.lacks_producers.load(Ordering::Relaxed) {
                self.copy_producers().await?;
                self.lacks_producers.store(false, Ordering::Relaxed);
            }

            // A fetch would put the replica back in sync. It could then be elected again before it is discarded.
            if self.partition()?.is_out_of_sync() && self.partition()?.reporter.has(FaultKind::ReplicaDamaged) {
                return Err(FollowError::Damaged);
            }

            let is_full = self.partition()?.reporter.is_disk_full();
            let reported = if is_full { Some(FollowerProblem::DiskFull) } else { problem.take() };
            self.fetch(&mut known, reported, &mut permit).await?;
            *has_begun = permit.is_none();
            *backoff = BACKOFF_MIN;
            if is_full {
                tokio::time::sleep(BACKOFF_MAX).await;
            }
        }
    }

    /// Waits for this replica's turn to make its first fetch in a throttled reassignment. Returns `None` without
    /// waiting if there is no throttle or nothing to copy.
    async fn acquire_permit(&self) -> Result<Option<ThrottlePermit>, FollowError> {
        let permit = self.partition().map(|partition| partition.context.links.permit(partition.id()))?;
        let Some(permit) = permit else { return Ok(None) };

        let (_, leader_end) = self.epoch_end(self.epoch).await?;
        let is_behind = self.partition()?.offsets().log_end < leader_end;
        Ok(if is_behind { Some(permit.await) } else { None })
    }

    /// Removes the records that the leader does not have.
    async fn truncate(&self) -> Result<(), FollowError> {
        let current = self.epoch;
        let verified_epochs = move |log: &mut PartitionLog| {
            log.verify_epochs_at(log.log_end())?;
            Ok(LastEpochs::of(&log.reader().epochs(), log.log_end(), current))
        };
        let last = self.with_log(None, verified_epochs).await?;
        let kept_below = self.partition()?.kept_below(last.begun);

        let mut epoch = last.written.or(last.begun).unwrap_or(current);
        loop {
            let response = self.call(ReplicaCall::EpochEnd { epoch }).await?.response;
            let ReplicaResponse::EpochEnd { epoch: found, end, log_start } = response else {
                return Err(FollowError::NotLeading);
            };
            let id = self.partition()?.id().clone();
            let truncate = move |log: &mut PartitionLog| {
                let from = log.truncation_point((found, end));
                if from < log.log_end() {
                    log.verify_epochs_at(from)?;
                }
                if from < kept_below {
                    return Ok(Err(FollowError::Diverged { from, high_watermark: kept_below }));
                }

                let before = log.log_end();
                let earlier = log.truncate_to_epoch_end((found, end))?;
                count_truncation(&id, before, log.log_end());
                Ok(Ok(earlier))
            };
            match self.with_log(None, truncate).await?? {
                Some(earlier) => epoch = earlier,
                None if self.partition()?.has_unverifiable_records(log_start) => {
                    return self.begin_at(log_start).await;
                }
                None => return Ok(()),
            }
        }
    }

    /// Fetches the idempotency keys and producer state for batches that the leader has deleted or compacted.
    async fn copy_producers(&self) -> Result<(), FollowError> {
        let Received { response, batches: state, memory: _memory } = self.call(ReplicaCall::Producers).await?;
        let is_taken = match response {
            ReplicaResponse::Producers => {
                state.is_empty() || self.with_log(None, move |log| log.import_producers(&state)).await?
            }
            _ => false,
        };
        if is_taken { Ok(()) } else { Err(FollowError::NotLeading) }
    }

    /// Copies the next batches. The throttle permit is released once the batches are counted against the throttle.
    async fn fetch(
        &self,
        known: &mut KnownOffsets,
        problem: Option<FollowerProblem>,
        permit: &mut Option<ThrottlePermit>,
    ) -> Result<(), FollowError> {
        let PartitionOffsets { log_end, synced_end, role, .. } = self.partition()?.offsets();
        // The log may have the records of a later epoch, which this leader must not count.
        if role.epoch() != Some(self.epoch) {
            return Err(FollowError::NotLeading);
        }

        if self.partition()?.may_have_deleted_values() {
            let log_start = self.partition()?.reader.log_start();
            return self.begin_again(log_start).await;
        }

        let ends = LogEnds { log_end, synced_end };
        let fetch = ReplicaCall::Fetch { ends, known: *known, problem, added_by: self.added_by };
        let mut offsets = self.partition()?.watch();
        let shortened = async { offsets.wait_for(|now| now.log_end < log_end).await.is_ok() };
        let received = tokio::select! {
            biased;
            received = self.call(fetch) => received?,
            // The leader of an idle partition would never respond.
            true = shortened => return Err(FollowError::Shortened),
        };
        let (log_start, high_watermark, age_ms) = match received.response {
            ReplicaResponse::Batches { log_start, high_watermark, age_ms } => (log_start, high_watermark, age_ms),
            ReplicaResponse::Trimmed { log_start } => {
                return self.begin_at(log_start).await;
            }
            ReplicaResponse::EpochEnd { .. }
            | ReplicaResponse::Producers
            | ReplicaResponse::NotLeading
            | ReplicaResponse::Failed => {
                return Err(FollowError::NotLeading);
            }
        };
        let bytes = received.batches.len();
        let batches = self.parse(received.batches)?;
        let has_gaps = lacks_records(batches.iter().map(|batch| &batch.header), log_end, high_watermark);
        self.lacks_producers.fetch_or(has_gaps, Ordering::Relaxed);
        if !self.partition()?.note_fetch(self.epoch, high_watermark) && has_gaps {
            return self.begin_again(log_start).await;
        }

        if has_gaps && self.go_back_for_gap(batches.clone()).await? {
            return Ok(());
        }

        if bytes > 0 {
            self.check_last_epoch(&batches, high_watermark).await?;
            let batches = if has_gaps { self.with_epoch_ends(batches, log_end).await? } else { batches };
            self.append(log_end, batches, age_ms).await?;
            metrics::counter!("tidegate_replication_bytes_total").increment(bytes as u64);
        }
        drop(received.memory);
        *known = KnownOffsets { log_start: log_start.get(), high_watermark: high_watermark.get() };
        self.follow_offsets(log_start, high_watermark).await?;

        // Do not throttle a replica that has reached the high watermark, because acknowledgements may wait for it.
        let old_bytes = if log_end < high_watermark { bytes } else { 0 };
        let pause = self.partition().map(|partition| partition.context.links.throttle(partition.id(), old_bytes))?;
        *permit = None;
        pause.await;
        Ok(())
    }

    /// Guards against missing a transaction marker that the leader has compacted away. If the fetched `batches` skip
    /// offsets while this replica has open transactions, the marker may have been in the gap. The log is then truncated
    /// to before those transactions, so that they are fetched again. Returns whether the log was truncated.
    async fn go_back_for_gap(&self, batches: Vec<SequencedBatch>) -> Result<bool, FollowError> {
        self.with_log(None, move |log| log.go_back_for_gap(&batches)).await
    }

    /// Removes all records, so that the log is re-replicated.
    async fn begin_again(&self, log_start: Offset) -> Result<(), FollowError> {
        tracing::warn!(partition = %self.partition()?.id(), "the replica may lack tombstones; re-replicating it");
        metrics::counter!("tidegate_replicas_discarded_total").increment(1);
        self.begin_at(log_start).await
    }

    /// Removes all records and the producer state, and continues at the leader's log start offset.
    async fn begin_at(&self, log_start: Offset) -> Result<(), FollowError> {
        self.lacks_producers.store(true, Ordering::Relaxed);
        self.with_log(None, move |log| log.begin_at(log_start)).await
    }

    /// Checks the last fetched batch's leader epoch for corruption, because the CRC does not cover that field. If the
    /// batch starts a new epoch below the high watermark, this asks the leader where that epoch starts, and fails on a
    /// mismatch.
    async fn check_last_epoch(&self, batches: &[SequencedBatch], high_watermark: Offset) -> Result<(), FollowError> {
        let mut headers = batches.iter().rev().map(|batch| &batch.header);
        let Some(last) = headers.next().filter(|last| last.last_offset() < high_watermark) else { return Ok(()) };
        let own =
            LogEnd::below(last.first_offset(), &self.partition()?.reader.epochs()).epoch.map_or(0, LeaderEpoch::get);
        if last.leader_epoch <= headers.next().map_or(own, |before| before.leader_epoch).max(0) {
            return Ok(());
        }

        let (_, begins_at) = self.epoch_end(LeaderEpoch::new(last.leader_epoch - 1)).await?;
        if begins_at > last.last_offset() { Err(FollowError::Epoch(last.leader_epoch)) } else { Ok(()) }
    }

    /// Inserts an empty batch wherever compaction has removed the last records of a leader epoch. This preserves the
    /// epoch's end offset, which this replica must report correctly if it becomes the leader.
    async fn with_epoch_ends(
        &self,
        batches: Vec<SequencedBatch>,
        mut end: Offset,
    ) -> Result<Vec<SequencedBatch>, FollowError> {
        let mut last_epoch = LogEnd::below(end, &self.partition()?.reader.epochs()).epoch.map_or(0, LeaderEpoch::get);
        let mut all = Vec::with_capacity(batches.len());
        for batch in batches {
            // Epochs are queried from newest to oldest. If several end at the same offset, the oldest wins, because it
            // contains the records before that offset.
            let mut ends = BTreeMap::new();
            let mut later = batch.header.leader_epoch;
            while batch.header.first_offset() > end && later > last_epoch {
                let (epoch, epoch_end) = self.epoch_end(LeaderEpoch::new(later - 1)).await?;
                if epoch_end <= end || epoch_end > batch.header.first_offset() || epoch.get() >= later {
                    break;
                }
                ends.insert(epoch_end.saturating_sub(1), epoch);
                later = epoch.get();
            }

            all.extend(
                ends.into_iter().filter_map(|(last, epoch)| SequencedBatch::without_records(last, last, epoch, None)),
            );
            end = batch.header.last_offset().checked_add(1).unwrap_or(Offset::MAX);
            last_epoch = batch.header.leader_epoch;
            all.push(batch);
        }
        Ok(all)
    }

    async fn epoch_end(&self, epoch: LeaderEpoch) -> Result<(LeaderEpoch, Offset), FollowError> {
        match self.call(ReplicaCall::EpochEnd { epoch }).await?.response {
            ReplicaResponse::EpochEnd { epoch, end, .. } => Ok((epoch, end)),
            _ => Err(FollowError::NotLeading),
        }
    }

    fn parse(&self, stored: Bytes) -> Result<Vec<SequencedBatch>, FollowError> {
        let batches =
            StoredBatches::new(stored).map(|batch| batch.and_then(|batch| SequencedBatch::from_stored(&batch)));
        let batches = batches.collect::<Result<Vec<_>, BatchError>>()?;
        // No CRC covers the epoch.
        match batches.iter().map(|batch| batch.header.leader_epoch).find(|epoch| *epoch > self.epoch.get()) {
            Some(epoch) => Err(FollowError::Epoch(epoch)),
            None => Ok(batches),
        }
    }

    /// Appends the batches that were fetched at offset `from`. If the log no longer ends there, the batches are
    /// dropped, because the missing offsets would be mistaken for a gap left by compaction.
    async fn append(&self, from: Offset, batches: Vec<SequencedBatch>, age_ms: u64) -> Result<(), FollowError> {
        let syncs = self.partition()?.config.get().durability == Durability::Fsync;
        let synced = batches.first().zip(batches.last()).filter(|_| syncs).map(|(first, last)| SyncedAppend {
            first: first.header.first_offset(),
            end: last.header.last_offset().checked_add(1).unwrap_or(Offset::MAX),
            bytes: batches.iter().map(|batch| batch.len() as u64).sum(),
            epoch: LeaderEpoch::new(last.header.leader_epoch),
        });
        let append = move |log: &mut PartitionLog| {
            if log.log_end() == from {
                log.append_aged(&batches, age_ms).map(Ok)
            } else {
                Ok(Err(FollowError::Shortened))
            }
        };
        self.with_log(synced, append).await?
    }

    /// Adopts the leader's high watermark, and deletes the local records below the leader's log start offset.
    async fn follow_offsets(&self, log_start: Offset, high_watermark: Offset) -> Result<(), FollowError> {
        let partition = self.partition()?;
        let progress = ReplicaProgress::Leader { epoch: self.epoch, log_start, high_watermark };
        self.tell(Message::Replica(progress.into()))?;
        if log_start > partition.reader.log_start() {
            let context = &partition.context;
            let trims =
                if partition.is_out_of_sync() { context.limits.of(LimitKind::Trims) } else { &context.urgent_trims };
            let permits = Box::pin(partition.trim_permits(trims, Instant::now() + TRIM_WAIT)).await?;
            partition.trim(log_start.get(), permits).await?;
            self.tell(Message::Replica(progress.into()))?;
        }
        Ok(())
    }

    fn tell(&self, message: Message) -> Result<(), FollowError> {
        self.partition()?.mailbox.send(message).then_some(()).ok_or(FollowError::Closed)
    }

    fn partition(&self) -> Result<Arc<Partition>, FollowError> {
        self.partition.upgrade().ok_or(FollowError::Closed)
    }

    /// Runs `job` on the local log. If the leader epoch has changed since this follower started, returns an error
    /// without running it.
    async fn with_log<T: Send + 'static>(
        &self,
        synced: Option<SyncedAppend>,
        job: impl FnOnce(&mut PartitionLog) -> Result<T, tidegate_storage::Error> + Send + 'static,
    ) -> Result<T, FollowError> {
        let partition = self.partition()?;
        let offsets = partition.watch();
        let epoch = self.epoch;
        let guarded = move |log: &mut PartitionLog| {
            // The role does not change while a job uses the log.
            let is_current = offsets.borrow().role.epoch() == Some(epoch);
            if is_current { job(log).map_err(FollowError::from_storage) } else { Err(FollowError::NotLeading) }
        };
        partition.with_log_synced(synced, guarded).await?
    }

    async fn call(&self, call: ReplicaCall) -> Result<Received, FollowError> {
        let partition = self.partition()?.id().partition;
        Ok(self.link.call(ReplicaRequest { topic: self.topic, partition, leader_epoch: self.epoch, call }).await?)
    }
}

impl FollowError {
    fn from_storage(error: tidegate_storage::Error) -> Self {
        Self::Log(error.into())
    }
}
