//! Answers the followers of a partition that this node leads.

use std::time::Duration;

use bytes::Bytes;
use tidegate_storage::{ReadMode, ReadResult};
use tidegate_types::LeaderEpoch;
use tidegate_types::topic_config::Durability;
use tokio::time::timeout;

use super::log_task::Message;
use super::role::{OnlineNode, ReplicaProgress, RoleChange};
use super::{Partition, PartitionOffsets};
use crate::error::Error;
use crate::peer::replication::{FETCH_BYTES_MAX, KnownOffsets, LogEnds, ReplicaCall, ReplicaResponse};

/// How long a fetch waits for records when there are only new offsets to tell.
const OFFSETS_DELAY: Duration = Duration::from_millis(50);

impl Partition {
    /// Takes a call that `follower` has sent to the leader of `epoch`, and waits until there is something to tell. Returns the response,
    /// or `None` if [`Partition::read_for_follower`] has to make it.
    pub(crate) async fn wait_for_follower(&self, follower: OnlineNode, epoch: LeaderEpoch, call: ReplicaCall) -> Option<ReplicaResponse> {
        if self.marks().role != (RoleChange::Leading { epoch }) {
            return Some(ReplicaResponse::NotLeading);
        }
        match call {
            ReplicaCall::EpochEnd { epoch: asked } => Some(self.epoch_end(epoch, asked).await.unwrap_or(ReplicaResponse::Failed)),
            ReplicaCall::Fetch { ends, known } => {
                let progress = ReplicaProgress::Follower { epoch, follower, ends };
                if self.mailbox.send(Message::Replica(progress)).await.is_err() {
                    return Some(ReplicaResponse::NotLeading);
                }
                self.wait_for_news(epoch, ends, known).await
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

    async fn wait_for_news(&self, epoch: LeaderEpoch, ends: LogEnds, known: KnownOffsets) -> Option<ReplicaResponse> {
        let mut offsets = self.watch();
        let is_urgent = |now: &PartitionOffsets| now.role != RoleChange::Leading { epoch } || now.log_end > ends.log_end;
        let has_news = |now: &PartitionOffsets| {
            // A follower that syncs after a change of the durability reports that with its next fetch.
            let will_sync = ends.synced_end < ends.log_end && self.config.borrow().durability == Durability::Fsync;
            will_sync || now.high_watermark.get() > known.high_watermark || self.reader.log_start().get() > known.log_start
        };
        if offsets.wait_for(|now| is_urgent(now) || has_news(now)).await.is_err() {
            return Some(ReplicaResponse::NotLeading);
        }
        let _ = timeout(OFFSETS_DELAY, offsets.wait_for(is_urgent)).await;
        None
    }

    /// Answers a fetch. The bytes are stored batches.
    ///
    /// # Errors
    /// [`Error::Storage`] if the log cannot be read.
    pub(crate) async fn read_for_follower(&self, epoch: LeaderEpoch, ends: LogEnds) -> Result<(ReplicaResponse, Bytes), Error> {
        let role = RoleChange::Leading { epoch };
        let (reader, log_end) = (self.reader.clone(), self.marks().log_end);
        let read = move || reader.read(ends.log_end, log_end, FETCH_BYTES_MAX, ReadMode::Blocking);
        let read = tokio::task::spawn_blocking(read).await.map_err(|error| Error::Internal(error.to_string()))??;
        // Read after the batches: what a node reads that has become a follower meanwhile comes from another leader.
        let now = self.marks();
        let log_start = self.reader.log_start();
        Ok(match read {
            _ if now.role != role => (ReplicaResponse::NotLeading, Bytes::new()),
            ReadResult::Batches { bytes, .. } => (ReplicaResponse::Batches { log_start, high_watermark: now.high_watermark }, bytes),
            ReadResult::Trimmed | ReadResult::WouldBlock => (ReplicaResponse::Trimmed { log_start }, Bytes::new()),
        })
    }
}
