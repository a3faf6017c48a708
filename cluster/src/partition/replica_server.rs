//! Answers the followers of a partition that this node leads.

use std::time::Duration;

use tidegate_types::topic_config::Durability;
use tidegate_types::{LeaderEpoch, Offset};
use tokio::time::timeout;

use super::mailbox::Message;
use super::role::{OnlineNode, ReplicaProgress, RoleChange};
use super::{Partition, PartitionOffsets};
use crate::error::Error;
use crate::peer::body::BodyPart;
use crate::peer::replication::{FETCH_BYTES_MAX, KnownOffsets, LogEnds, ReplicaCall, ReplicaResponse};
use crate::subscription::{FileRanges, find};

/// How long a fetch waits for records when there are only new offsets to tell.
const OFFSETS_DELAY: Duration = Duration::from_millis(50);
/// Fewer bytes are read into memory, so that the batches of many partitions share one system call.
const FILE_BYTES_MIN: u64 = 32 << 10;

impl Partition {
    /// Takes a call that `follower` has sent to the leader of `epoch`, and waits until there is something to tell. Returns the response,
    /// or `None` if [`Partition::read_for_follower`] has to make it.
    pub(crate) async fn wait_for_follower(&self, follower: OnlineNode, epoch: LeaderEpoch, call: ReplicaCall) -> Option<ReplicaResponse> {
        // The follower may know of the epoch before this node has begun it.
        let is_source = self.watch().wait_for(|now| now.role.epoch() >= Some(epoch)).await.is_ok_and(|now| now.is_source(epoch));
        if !is_source {
            return Some(ReplicaResponse::NotLeading);
        }
        match call {
            ReplicaCall::EpochEnd { epoch: asked } => Some(self.epoch_end(epoch, asked).await.unwrap_or(ReplicaResponse::Failed)),
            ReplicaCall::Fetch { ends, known } => {
                let reported_in = partition_epoch(&self.marks());
                let progress = ReplicaProgress::Follower { epoch, follower, ends, log_start: known.log_start };
                if self.mailbox.send(Message::Replica(progress)).await.is_err() {
                    return Some(ReplicaResponse::NotLeading);
                }
                self.wait_for_news(epoch, ends, known, reported_in).await
            }
        }
    }

    async fn epoch_end(&self, epoch: LeaderEpoch, asked: LeaderEpoch) -> Result<ReplicaResponse, Error> {
        let offsets = self.watch();
        let found = self.with_log(move |log| {
            // The role does not change while a job uses the log.
            if offsets.borrow().role != (RoleChange::Leading { epoch }) {
                return Ok(None);
            }
            // The log must know where this epoch begins, because the follower's last epoch ends there at the latest.
            log.begin_epoch(epoch)?;
            Ok::<_, Error>(log.epoch_end(asked).map(|(epoch, end)| ReplicaResponse::EpochEnd { epoch, end }))
        });
        Ok(found.await??.unwrap_or(ReplicaResponse::NotLeading))
    }

    /// `reported_in` is the partition epoch from before the follower's report. The leader ignores the report of a node that it does not
    /// know as a replica yet, so a later epoch ends the wait, and the follower reports again.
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
            let will_sync = ends.synced_end < ends.log_end && self.config.borrow().durability == Durability::Fsync;
            will_sync || now.high_watermark.get() > known.high_watermark || self.reader.log_start().get() > known.log_start
        };
        if offsets.wait_for(|now| is_urgent(now) || has_news(now) || partition_epoch(now) != reported_in).await.is_err() {
            return Some(ReplicaResponse::NotLeading);
        }
        let _ = timeout(OFFSETS_DELAY, offsets.wait_for(is_urgent)).await;
        None
    }

    /// Answers a fetch, with stored batches if there are any.
    ///
    /// # Errors
    /// [`Error::Storage`] or [`Error::Internal`] if the log cannot be read.
    pub(crate) async fn read_for_follower(&self, epoch: LeaderEpoch, from: Offset) -> Result<(ReplicaResponse, Option<BodyPart>), Error> {
        let end = self.marks().log_end;
        // Files are read later, while they are sent. A truncation may shorten them before, but never puts other batches into them.
        let found = if self.reader.bytes_from(from) >= FILE_BYTES_MIN {
            let found = find::<FileRanges>(&self.reader, from, end, FETCH_BYTES_MAX).await?;
            if let Some((ranges, _)) = &found {
                // A read that fails while the response is sent would end the calls of all partitions.
                ranges.load().await.map_err(|error| Error::Internal(format!("stored batches cannot be read: {error}")))?;
            }
            found.map(|(ranges, _)| BodyPart::Files(ranges))
        } else {
            find(&self.reader, from, end, FETCH_BYTES_MAX).await?.map(|(bytes, _)| BodyPart::Bytes(bytes))
        };
        // Read after the batches: what a node reads that has become a follower meanwhile comes from another leader.
        let (now, log_start) = (self.marks(), self.reader.log_start());
        Ok(match found {
            _ if !now.is_source(epoch) => (ReplicaResponse::NotLeading, None),
            Some(batches) => (ReplicaResponse::Batches { log_start, high_watermark: now.high_watermark }, Some(batches)),
            None => (ReplicaResponse::Trimmed { log_start }, None),
        })
    }
}

/// `None` if this node has no followers.
fn partition_epoch(offsets: &PartitionOffsets) -> Option<u32> {
    offsets.followers.map(|followers| followers.partition_epoch)
}
