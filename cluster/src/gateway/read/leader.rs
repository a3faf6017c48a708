//! Partition access for clients that find the leader themselves and send its epoch, as Kafka clients do. Nothing is
//! forwarded to other nodes.

use std::cmp::Ordering;
use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_model::metadata::history::TopicHistory;
use tidegate_model::metadata::image::Topic;
use tidegate_storage::Isolation;
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

use crate::forward::{Log, Search};
use crate::gateway::Gateway;
use crate::gateway::topics::restore::check_restored;
use crate::partition::{Partition, PartitionOffsets};
use crate::subscription::OffsetQuery;

/// Why this node cannot serve a read of a partition.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LeaderError {
    /// The client sent an older leader epoch than the partition's current one.
    #[error(
        "the request's leader epoch is older than the partition's current leader epoch; refresh the metadata and retry"
    )]
    OldEpoch,
    /// The client sent a leader epoch that this node has not learned of yet.
    #[error("this node does not know the request's leader epoch yet; retry shortly")]
    UnknownEpoch,
    /// This node has just become the leader and does not know the high watermark yet, which it needs to answer the
    /// request.
    #[error("the new leader does not know its high watermark yet, because too few replicas are available; retry later")]
    UnknownEnd,
    /// The topic is deleted, or this node does not know it yet.
    #[error("no topic has this id")]
    UnknownTopicId,
    /// The requested offset is outside the log's offset range.
    #[error("the requested offset is outside the log")]
    OutOfRange,
    /// An error that none of the other variants covers.
    #[error(transparent)]
    Other(#[from] Error),
}

/// An offset with its leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochOffset {
    pub offset: Offset,
    /// The offset's leader epoch; `None` if the log does not know it.
    pub epoch: Option<LeaderEpoch>,
    /// The timestamp of the record at this offset, if the offset was found by a timestamp search.
    pub timestamp: Option<Timestamp>,
}

/// A point-in-time view of a partition that this node leads, used for reads and offset lookups.
#[derive(Debug)]
pub struct LedPartition {
    pub(super) replica: Arc<Partition>,
    pub(super) offsets: PartitionOffsets,
    pub(super) epoch: LeaderEpoch,
    history: Arc<TopicHistory>,
}

impl Gateway {
    /// Finds a partition for offset queries. `epoch` is the leader epoch that the caller knows.
    ///
    /// # Errors
    /// As [`Gateway::topic`]; or this node does not lead the partition in that epoch.
    pub fn led_partition(
        &self,
        topic: &str,
        partition: PartitionIndex,
        epoch: Option<LeaderEpoch>,
    ) -> Result<LedPartition, LeaderError> {
        self.open_led(&*self.topic(topic)?, partition, epoch, |_| ())
    }

    /// Opens a partition that this node leads. The `watch` callback runs before the partition's offsets are read, so
    /// that a watcher that it registers sees every later change to them.
    pub(super) fn open_led(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        known: Option<LeaderEpoch>,
        watch: impl FnOnce(&Arc<Partition>),
    ) -> Result<LedPartition, LeaderError> {
        check_restored(topic)?;
        let current = topic.partition(partition).map(|state| state.leader_epoch);
        match known.zip(current).map(|(known, current)| known.cmp(&current)) {
            Some(Ordering::Less) => return Err(LeaderError::OldEpoch),
            Some(Ordering::Greater) => return Err(LeaderError::UnknownEpoch),
            Some(Ordering::Equal) | None => {}
        }

        let replica = self.broker.partitions().leading(topic, partition)?;
        watch(&replica);
        let offsets = replica.offsets();
        // A replica that is still in an earlier epoch may lack records that later leaders wrote.
        let epoch = current.filter(|_| offsets.role.epoch() == current && offsets.is_serving() && replica.is_open());
        let history = Arc::clone(&topic.history);
        Ok(LedPartition { epoch: epoch.ok_or(Error::LeaderUnavailable)?, replica, offsets, history })
    }
}

impl LedPartition {
    /// Looks up the offset for `query`; `None` if no record matches.
    ///
    /// # Errors
    /// [`LeaderError::UnknownEnd`], or a disk error.
    pub async fn find(&self, query: OffsetQuery, isolation: Isolation) -> Result<Option<EpochOffset>, LeaderError> {
        let end = self.end(isolation);
        let search = match query {
            OffsetQuery::Earliest => return Ok(Some(self.with_epoch(self.replica.reader().log_start(), None))),
            OffsetQuery::Latest => return self.check_end().map(|()| Some(self.with_epoch(end, None))),
            OffsetQuery::MaxTimestamp => self.check_end().map(|()| Search::MaxTimestamp)?,
            OffsetQuery::Timestamp(millis) => Search::Timestamp(millis),
        };

        let found = Log::Local(Arc::clone(&self.replica)).search(search, end).await;
        self.check_unchanged()?;
        match found? {
            Some((offset, timestamp)) => Ok(Some(self.with_epoch(offset, Some(timestamp)))),
            None => self.check_end().map(|()| None),
        }
    }

    /// Answers an `OffsetForLeaderEpoch` query: returns the log's latest leader epoch that does not exceed `epoch`,
    /// with its end offset. `None` if `epoch` has not started.
    pub fn epoch_end(&self, epoch: LeaderEpoch) -> Option<EpochOffset> {
        match epoch.cmp(&self.epoch) {
            Ordering::Greater => return self.saved_epoch_end(epoch),
            Ordering::Equal => return Some(self.with_epoch(self.offsets.log_end, None)),
            Ordering::Less => {}
        }

        let epochs = self.replica.reader().epochs();
        let (earlier, later) = epochs.split_at(epochs.partition_point(|(begun, _)| *begun <= epoch));
        let restored_in = self.history.restored_in.get(self.replica.id().partition.get() as usize);
        if earlier.is_empty()
            && Some(&epoch) < restored_in
            && let Some(saved) = self.saved_epoch_end(epoch)
        {
            return Some(saved);
        }
        Some(EpochOffset {
            // The current epoch is added to the list only when its first record is written.
            offset: later.first().map_or(self.offsets.role_start, |(_, first)| *first),
            epoch: Some(earlier.last().map_or(epoch, |(last, _)| *last)),
            timestamp: None,
        })
    }

    /// For a topic restored from a backup, returns where the leader epoch `epoch` ended in the backed-up log, so that
    /// clients can validate positions from before the restore. `None` if the topic was never restored.
    fn saved_epoch_end(&self, epoch: LeaderEpoch) -> Option<EpochOffset> {
        let saved = self.history.sources.first()?.partitions.get(self.replica.id().partition.get() as usize);
        let offset = saved.map_or(Offset::ZERO, |saved| saved.resume_at(Offset::MAX, epoch));
        Some(EpochOffset { offset, epoch: Some(epoch), timestamp: None })
    }

    /// Pairs an offset with the leader epoch that contains it. Clients validate their position against that epoch's
    /// end.
    pub(super) fn with_epoch(&self, offset: Offset, timestamp: Option<Timestamp>) -> EpochOffset {
        let is_own = offset >= self.offsets.role_start;
        let epoch = if is_own { Some(self.epoch) } else { self.replica.reader().epoch_at(offset) };
        EpochOffset { offset, epoch, timestamp }
    }

    pub(super) fn end(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::Committed => self.offsets.last_stable,
            Isolation::Uncommitted => self.offsets.high_watermark,
        }
    }

    pub(super) fn check_end(&self) -> Result<(), LeaderError> {
        self.offsets.known_end().map(drop).ok_or(LeaderError::UnknownEnd)
    }

    /// Checks after a read that the log was neither closed nor truncated.
    pub(super) fn check_unchanged(&self) -> Result<(), Error> {
        let now = self.replica.offsets();
        let is_same = (now.role, now.repairs) == (self.offsets.role, self.offsets.repairs) && self.replica.is_open();
        if is_same { Ok(()) } else { Err(Error::LeaderUnavailable) }
    }
}
