//! Copies the log of a partition's leader for as long as the leader's epoch lasts.
//!
//! ```text
//!   last epoch ──> leader: where does it end? ──> truncate ──> fetch ──> append, sync ─┐
//!                                                               ^────── log ends ──────┘
//! ```
//!
//! The truncation removes records that an earlier leader wrote and did not replicate. Each fetch reports the ends of this log, so the
//! leader can move its high watermark. Small appends of all partitions share a sync of the journal.

use std::convert::Infallible;
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use tidegate_storage::PartitionLog;
use tidegate_types::batch::StoredBatches;
use tidegate_types::topic_config::Durability;
use tidegate_types::{BatchError, LeaderEpoch, NodeId, Offset, SequencedBatch, TopicId};
use tokio_util::task::AbortOnDropHandle;

use super::mailbox::{Message, SyncedAppend};
use super::role::{Assignment, ReplicaProgress, RoleChange};
use super::{Partition, PartitionOffsets};
use crate::error::Error;
use crate::peer::link::{Interrupted, Link, Received};
use crate::peer::replication::{KnownOffsets, LogEnds, ReplicaCall, ReplicaRequest, ReplicaResponse};

/// The first pause after a failed call.
const BACKOFF_MIN: Duration = Duration::from_millis(20);

/// The longest pause after a failed call, and the pause after an error of this node's log.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Why copying has stopped. It begins again after a pause.
#[derive(Debug, thiserror::Error)]
enum FollowError {
    #[error(transparent)]
    Call(#[from] Interrupted),
    #[error("the node does not lead the partition in this epoch")]
    NotLeading,
    #[error("a batch from the leader is damaged: {0}")]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Log(#[from] Error),
    #[error("the partition is closed")]
    Closed,
}

impl Partition {
    /// Gives the partition another role, or its leader other in-sync replicas. An assignment of an older epoch changes nothing.
    pub(crate) async fn set_role(self: &Arc<Self>, assignment: Assignment) {
        // A partition that was closed needs no role.
        let _ = self.mailbox.send(Message::Assign(assignment.clone())).await;
        self.follow(&assignment);
    }

    /// Starts to copy the log of the assigned leader when the role has begun. The copying from an earlier leader goes on until then.
    pub(super) fn follow(self: &Arc<Self>, assignment: &Assignment) {
        let mut current = self.follower.lock().unwrap_or_else(PoisonError::into_inner);
        if !current.as_ref().is_none_or(|(role, _)| assignment.role.is_later_than(*role)) {
            return;
        }
        let follower = match assignment.role {
            RoleChange::Following { leader: Some(leader), epoch } => {
                let (partition, link) = (Arc::downgrade(self), self.context.links.to(leader));
                Some(Follower { partition, topic: assignment.topic, leader, epoch, link })
            }
            _ => None,
        };
        let (earlier, role, mut offsets) = (current.take().and_then(|(_, task)| task), assignment.role, self.watch());
        let task = (earlier.is_some() || follower.is_some()).then(|| {
            AbortOnDropHandle::new(tokio::spawn(async move {
                // An error means that the partition is closed.
                let _ = offsets.wait_for(|now| !role.is_later_than(now.role)).await;
                drop(earlier);
                if let Some(follower) = follower {
                    follower.run().await;
                }
            }))
        });
        *current = Some((assignment.role, task));
    }
}

/// The follower of one leader in one epoch.
#[derive(Debug)]
struct Follower {
    /// Weak, because a partition is closed when its last handle is dropped.
    partition: Weak<Partition>,
    topic: TopicId,
    leader: NodeId,
    epoch: LeaderEpoch,
    link: Link,
}

impl Follower {
    /// Copies the leader's log until the partition is closed. The caller aborts the task when the role changes.
    async fn run(self) {
        let mut backoff = BACKOFF_MIN;
        loop {
            let Err(error) = self.copy(&mut backoff).await;
            tracing::debug!(leader = %self.leader, %error, "copying the leader's log was interrupted");
            // After one lost message the leader can still hand over.
            if backoff > BACKOFF_MIN || !matches!(error, FollowError::Call(_)) {
                // The next attempt finds out whether the partition is closed.
                let _ = self.tell(Message::Interrupted(Some(self.epoch))).await;
            }
            tokio::time::sleep(match error {
                FollowError::Closed => return,
                FollowError::Log(_) => BACKOFF_MAX,
                _ => backoff,
            })
            .await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }

    /// Returns when an error occurs.
    async fn copy(&self, backoff: &mut Duration) -> Result<Infallible, FollowError> {
        self.truncate().await?;
        self.tell(Message::Interrupted(None)).await?;
        let mut known = KnownOffsets::default();
        loop {
            self.fetch(&mut known).await?;
            *backoff = BACKOFF_MIN;
        }
    }

    /// Removes the records that the leader does not have.
    async fn truncate(&self) -> Result<(), FollowError> {
        let mut epoch = self.with_log(None, |log| Ok(log.last_epoch())).await?.unwrap_or(self.epoch);
        loop {
            let ReplicaResponse::EpochEnd { epoch: found, end } = self.call(ReplicaCall::EpochEnd { epoch }).await?.response else {
                return Err(FollowError::NotLeading);
            };
            match self.with_log(None, move |log| log.truncate_to_epoch_end((found, end))).await? {
                Some(earlier) => epoch = earlier,
                None => return Ok(()),
            }
        }
    }

    /// Copies the next batches.
    async fn fetch(&self, known: &mut KnownOffsets) -> Result<(), FollowError> {
        let PartitionOffsets { log_end, synced_end, role, .. } = self.partition()?.marks();
        // The log may have the records of a later epoch, which this leader must not count.
        if role.epoch() != Some(self.epoch) {
            return Err(FollowError::NotLeading);
        }
        let received = self.call(ReplicaCall::Fetch { ends: LogEnds { log_end, synced_end }, known: *known }).await?;
        match received.response {
            ReplicaResponse::Batches { log_start, high_watermark } => {
                let bytes = received.batches.len();
                if bytes > 0 {
                    self.append(received.batches).await?;
                    metrics::counter!("tidegate_replication_bytes_total").increment(bytes as u64);
                }
                drop(received.memory);
                *known = KnownOffsets { log_start: log_start.get(), high_watermark: high_watermark.get() };
                self.follow_offsets(log_start, high_watermark).await?;
                let pause = self.partition().map(|partition| partition.context.links.throttle(partition.id(), bytes))?;
                pause.await;
                Ok(())
            }
            ReplicaResponse::Trimmed { log_start } => self.with_log(None, move |log| log.begin_at(log_start)).await,
            ReplicaResponse::EpochEnd { .. } | ReplicaResponse::NotLeading | ReplicaResponse::Failed => Err(FollowError::NotLeading),
        }
    }

    async fn append(&self, stored: Bytes) -> Result<(), FollowError> {
        let batches = StoredBatches::new(stored).map(|batch| batch.and_then(|batch| SequencedBatch::from_stored(&batch)));
        let batches = batches.collect::<Result<Vec<_>, BatchError>>()?;
        let syncs = self.partition()?.config.borrow().durability == Durability::Fsync;
        let synced = batches.first().zip(batches.last()).filter(|_| syncs).map(|(first, last)| SyncedAppend {
            first: first.header.first_offset(),
            end: last.header.last_offset().checked_add(1).unwrap_or(Offset::MAX),
            bytes: batches.iter().map(|batch| batch.len() as u64).sum(),
            epoch: LeaderEpoch::new(last.header.leader_epoch),
        });
        self.with_log(synced, move |log| log.append_replicated(&batches)).await
    }

    /// Takes the leader's high watermark, and removes the records that the leader has removed.
    async fn follow_offsets(&self, log_start: Offset, high_watermark: Offset) -> Result<(), FollowError> {
        let partition = self.partition()?;
        let progress = ReplicaProgress::Leader { epoch: self.epoch, log_start, high_watermark };
        self.tell(Message::Replica(progress)).await?;
        if log_start > partition.reader.log_start() {
            let turn = Arc::clone(&partition.context.trims).acquire_owned().await.map_err(|_| FollowError::Closed)?;
            partition.trim(log_start.get(), turn).await?;
            self.tell(Message::Replica(progress)).await?;
        }
        Ok(())
    }

    async fn tell(&self, message: Message) -> Result<(), FollowError> {
        self.partition()?.mailbox.send(message).await.map_err(|_| FollowError::Closed)
    }

    fn partition(&self) -> Result<Arc<Partition>, FollowError> {
        self.partition.upgrade().ok_or(FollowError::Closed)
    }

    /// Runs `job` on the log, unless the partition has got another role.
    async fn with_log<T: Send + 'static>(
        &self,
        synced: Option<SyncedAppend>,
        job: impl FnOnce(&mut PartitionLog) -> Result<T, tidegate_storage::Error> + Send + 'static,
    ) -> Result<T, FollowError> {
        let partition = self.partition()?;
        let (offsets, epoch) = (partition.watch(), self.epoch);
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
