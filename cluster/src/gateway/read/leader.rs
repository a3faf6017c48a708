//! Partitions for readers that find the leader themselves and name its epoch, as Kafka's do. Nothing is forwarded.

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

/// Why this node does not answer for a partition.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LeaderError {
    /// The reader's metadata is older than this node's.
    #[error("the partition has a later leader epoch")]
    OldEpoch,
    /// The reader's metadata is newer than this node's.
    #[error("this node does not know the leader epoch yet")]
    UnknownEpoch,
    /// The answer depends on records that an earlier leader may have acknowledged.
    #[error("the leader has too few replicas to know the end of the log")]
    UnknownEnd,
    /// The topic is deleted, or this node does not know it yet.
    #[error("no topic has this id")]
    UnknownTopicId,
    /// The log does not have the offset.
    #[error("the offset is outside the log")]
    OutOfRange,
    /// Any other reason.
    #[error(transparent)]
    Other(#[from] Error),
}

/// An offset with its leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochOffset {
    /// The offset.
    pub offset: Offset,
    /// `None` if the log does not know it.
    pub epoch: Option<LeaderEpoch>,
    /// The timestamp of its record, after a search by time.
    pub timestamp: Option<Timestamp>,
}

/// A partition that this node leads, at one moment.
#[derive(Debug)]
pub struct LedPartition {
    pub(super) replica: Arc<Partition>,
    pub(super) offsets: PartitionOffsets,
    pub(super) epoch: LeaderEpoch,
    history: Arc<TopicHistory>,
}

impl Gateway {
    /// Finds a partition for questions about its offsets. `epoch` is the leader epoch that the caller knows.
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

    /// `watch` gets the replica before its offsets are taken.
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
        // A replica in an earlier role may lack the records of the leaders since.
        let epoch = current.filter(|_| offsets.role.epoch() == current && offsets.is_serving() && replica.is_open());
        let history = Arc::clone(&topic.history);
        Ok(LedPartition { epoch: epoch.ok_or(Error::LeaderUnavailable)?, replica, offsets, history })
    }
}

impl LedPartition {
    /// Answers `query`; `None` if no record fits.
    ///
    /// # Errors
    /// [`LeaderError::UnknownEnd`], or the disk's.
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

    /// Where the records up to `epoch` end, with the last epoch among them; `None` if `epoch` has not begun.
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
            // The list gets the current epoch with its first record.
            offset: later.first().map_or(self.offsets.role_start, |(_, first)| *first),
            epoch: Some(earlier.last().map_or(epoch, |(last, _)| *last)),
            timestamp: None,
        })
    }

    /// Where the restored records of an epoch of the saved topic end; `None` if the topic is not restored.
    fn saved_epoch_end(&self, epoch: LeaderEpoch) -> Option<EpochOffset> {
        let saved = self.history.sources.first()?.partitions.get(self.replica.id().partition.get() as usize);
        let offset = saved.map_or(Offset::ZERO, |saved| saved.resume_at(Offset::MAX, epoch));
        Some(EpochOffset { offset, epoch: Some(epoch), timestamp: None })
    }

    /// A client checks its position against the end of this epoch, so it must be the one that has the offset.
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
