//! Serves replication requests from the followers of a partition that this node leads.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_types::topic_config::Durability;
use tidegate_types::{LeaderEpoch, Offset};
use tokio::time::timeout;

use crate::limits::LimitKind;
use crate::partition::mailbox::Message;
use crate::partition::role::{FollowerReport, OnlineNode, ReplicaProgress, RoleChange};
use crate::partition::{Partition, PartitionOffsets};
use crate::peer::body::BodyPart;
use crate::peer::replication::{FETCH_BYTES_MAX, FollowerProblem, KnownOffsets, LogEnds, ReplicaCall, ReplicaResponse};
use crate::stored::{FileRanges, ReadRange, find};

/// How long a fetch keeps waiting for records when the response would contain only updated offsets.
const OFFSETS_DELAY: Duration = Duration::from_millis(50);
/// If a follower is fewer than this many bytes behind, its batches are read into memory instead of being sent with
/// `sendfile`, so that the batches of many partitions share one system call.
const FILE_BYTES_MIN: u64 = 32 << 10;
/// The maximum size of the producer state sent to a follower, enough for two million idempotency keys.
const PRODUCERS_BYTES_MAX: usize = 48 << 20;

impl Partition {
    /// Handles a follower's request on the leader of `epoch`, and waits until there is something to return. Returns
    /// `None` if the response needs batches or producer state. The caller then builds it with
    /// [`Partition::read_for_follower`] or [`Partition::producers_for_follower`].
    pub(crate) async fn wait_for_follower(
        &self,
        follower: OnlineNode,
        epoch: LeaderEpoch,
        call: ReplicaCall,
    ) -> Option<ReplicaResponse> {
        // The follower may know of the epoch before this node has begun it.
        let is_source =
            self.watch().wait_for(|now| now.role.epoch() >= Some(epoch)).await.is_ok_and(|now| now.is_source(epoch));
        if !is_source {
            return Some(ReplicaResponse::NotLeading);
        }
        match call {
            ReplicaCall::EpochEnd { epoch: asked } => {
                Some(self.epoch_end(epoch, asked).await.unwrap_or(ReplicaResponse::Failed))
            }
            ReplicaCall::Producers => None,
            ReplicaCall::Fetch { ends, known, problem, added_by } => {
                let reported_in = partition_epoch(&self.offsets());
                let is_full = problem == Some(FollowerProblem::DiskFull);
                let report = FollowerReport { ends, log_start: known.log_start, is_full, added_by };
                let progress = ReplicaProgress::Follower { epoch, follower, report };
                if !self.mailbox.send(Message::Replica(progress.into())) {
                    return Some(ReplicaResponse::NotLeading);
                }
                if report.is_full {
                    return None;
                }
                self.wait_for_news(epoch, ends, known, reported_in).await
            }
        }
    }

    async fn epoch_end(&self, epoch: LeaderEpoch, asked: LeaderEpoch) -> Result<ReplicaResponse, Error> {
        let offsets = self.watch();
        let unclean_epoch = self.unclean_epoch();
        let found = self.with_log(move |log| {
            // The role does not change while a job uses the log.
            if offsets.borrow().role != (RoleChange::Leading { epoch }) {
                return Ok(None);
            }
            // An epoch is usually saved with its first record, so that a failover needs no sync for an idle partition.
            // Save it now if `kept_below` must learn that an unclean election is over, or if the epoch list contains a
            // future epoch, which is damage.
            if !(unclean_epoch..=Some(epoch)).contains(&log.last_epoch()) {
                log.begin_epoch(epoch)?;
            }
            let Some((epoch, end)) = log.epoch_end_as_leader(epoch, asked) else { return Ok(None) };
            log.verify_epochs_at(end)?;
            Ok::<_, Error>(Some(ReplicaResponse::EpochEnd { epoch, end, log_start: log.log_start() }))
        });
        Ok(found.await?.inspect_err(|error| self.note_damage(error))?.unwrap_or(ReplicaResponse::NotLeading))
    }

    /// Holds a follower's fetch until the leader has new records or offsets.
    ///
    /// The wait also ends when the leader's partition epoch differs from `reported_in`, the partition epoch in which
    /// the follower's progress report arrived. The follower then fetches again, which repeats its report. This matters
    /// because the leader ignores a report from a node that it does not yet know to be a replica.
    async fn wait_for_news(
        &self,
        epoch: LeaderEpoch,
        ends: LogEnds,
        known: KnownOffsets,
        reported_in: Option<u32>,
    ) -> Option<ReplicaResponse> {
        let mut offsets = self.watch();
        let is_urgent = |now: &PartitionOffsets| !now.is_source(epoch) || now.log_end > ends.log_end;
        let has_news = |now: &PartitionOffsets| {
            // A follower that syncs after a change of the durability reports that with its next fetch.
            let will_sync = ends.synced_end < ends.log_end && self.config.get().durability == Durability::Fsync;
            will_sync
                || now.high_watermark.get() > known.high_watermark
                || self.reader.log_start().get() > known.log_start
        };
        if offsets.wait_for(|now| is_urgent(now) || has_news(now) || partition_epoch(now) != reported_in).await.is_err()
        {
            return Some(ReplicaResponse::NotLeading);
        }
        let _ = timeout(OFFSETS_DELAY, offsets.wait_for(is_urgent)).await;
        None
    }

    /// Builds the response to a follower's fetch, with stored batches if there are any.
    ///
    /// # Errors
    /// [`Error::Storage`] or [`Error::Internal`] if the log cannot be read.
    pub(crate) async fn read_for_follower(
        &self,
        epoch: LeaderEpoch,
        from: Offset,
        problem: Option<FollowerProblem>,
    ) -> Result<(ReplicaResponse, Option<BodyPart>), Error> {
        let found = self.batches_for_follower(from, problem).await.inspect_err(|error| self.note_damage(error))?;
        // Check the role after the read. If this node has become a follower, the batches may come from another leader.
        let now = self.offsets();
        let log_start = self.reader.log_start();
        Ok(match found {
            _ if !now.is_source(epoch) => (ReplicaResponse::NotLeading, None),
            Some((batches, next)) => {
                let arrival =
                    (from < now.high_watermark).then(|| self.reader.last_arrival(next.saturating_sub(1))).flatten();
                let age_ms = arrival.and_then(|arrival| {
                    u64::try_from(self.context.clock.moment().wall.millis() - arrival.millis()).ok()
                });
                (
                    ReplicaResponse::Batches {
                        log_start,
                        high_watermark: now.high_watermark,
                        age_ms: age_ms.unwrap_or(0),
                    },
                    Some(batches),
                )
            }
            None => (ReplicaResponse::Trimmed { log_start }, None),
        })
    }

    /// Encodes the leader's producer state and idempotency keys for a follower ([`ReplicaCall::Producers`]).
    ///
    /// # Errors
    /// As [`Partition::with_log`].
    pub(crate) async fn producers_for_follower(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<(ReplicaResponse, Option<BodyPart>), Error> {
        let state = self.with_log(|log| log.export_producers()).await?;
        if !self.offsets().is_source(epoch) {
            return Ok((ReplicaResponse::NotLeading, None));
        }
        if state.len() > PRODUCERS_BYTES_MAX {
            tracing::warn!(partition = %self.id, "too many idempotency keys to send to a follower; it will know only the keys in the batches that it copies");
            return Ok((ReplicaResponse::Producers, None));
        }
        Ok((ReplicaResponse::Producers, Some(BodyPart::Bytes(state.into()))))
    }

    /// Reads the batches for a follower's fetch, and returns them with the next offset; `None` if `from` was deleted.
    async fn batches_for_follower(
        &self,
        from: Offset,
        problem: Option<FollowerProblem>,
    ) -> Result<Option<(BodyPart, Offset)>, Error> {
        let end = if problem == Some(FollowerProblem::DiskFull) { from } else { self.offsets().log_end };
        if problem == Some(FollowerProblem::BadBatch) {
            return Ok(self
                .verify(from, end, FETCH_BYTES_MAX)
                .await?
                .map(|(bytes, next)| (BodyPart::Bytes(bytes), next)));
        }
        let range = ReadRange::uncommitted(from, end, FETCH_BYTES_MAX);
        let copy = async || Ok(find(&self.reader, range).await?.map(|(bytes, next)| (BodyPart::Bytes(bytes), next)));
        if from >= end || self.reader.bytes_from(from) < FILE_BYTES_MIN {
            return copy().await;
        }

        // Files are read later, while they are sent. A truncation may shorten them before, but never puts other batches
        // into them.
        let Some((mut ranges, next)) = find::<FileRanges>(&self.reader, range).await? else {
            return Ok(None);
        };
        // All followers together get the same part of the limit as one user.
        if ranges.count_files(&self.context.limits.of(LimitKind::ResponseFiles).class_limit(0)).is_err() {
            drop(ranges);
            return copy().await;
        }

        // A read that fails while the response is sent would end the calls of all partitions.
        ranges.load().await.map_err(|error| Error::Internal(format!("stored batches cannot be read: {error}")))?;
        Ok(Some((BodyPart::Files(ranges), next)))
    }
}

/// The partition epoch that the leader last saw; `None` unless this node leads the partition and has followers.
fn partition_epoch(offsets: &PartitionOffsets) -> Option<u32> {
    offsets.followers.map(|followers| followers.partition_epoch)
}
