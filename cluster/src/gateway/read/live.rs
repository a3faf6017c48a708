//! Operations for long-lived readers, such as streams that follow a topic.

use std::sync::Arc;

use tidegate_model::cursor::{ResumedCursor, TopicCursor};
use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_types::{Offset, PartitionIndex, TopicPartition};

use crate::forward::{Log, is_closed_log};
use crate::gateway::topics::restore::check_restored;
use crate::gateway::{Gateway, Work};
use crate::limits::LimitKind;
use crate::subscription::{LatestOffsets, LogHandle};

/// How many bytes of a log are read at a time when indexing the latest record of each key.
const INDEX_STEP_BYTES: usize = 1 << 20;

impl Gateway {
    /// Decodes a cursor, the token with which a client resumes reading a topic.
    ///
    /// # Errors
    /// [`Error::Cursor`]; [`Error::TopicRestoring`], because the cursor may be valid after the restore;
    /// [`Error::LeaderUnavailable`] if the cursor may refer to a partition that was added after `topic` was looked up.
    pub async fn read_cursor(&self, bytes: &[u8], topic: &Topic) -> Result<ResumedCursor, Error> {
        check_restored(topic)?;
        let resumed = TopicCursor::resume(bytes, topic)?;

        // A reader would drop the position of an unknown partition, and later read that partition from its start.
        if resumed.cursor.positions.iter().any(|at| topic.partition(at.partition).is_none()) {
            let is_confirmed = Box::pin(self.broker.logs().confirm_metadata()).await;
            if !is_confirmed || self.broker.topic(topic.name.as_str())?.partition_count() > topic.partition_count() {
                return Err(Error::LeaderUnavailable);
            }
        }
        Ok(resumed)
    }

    /// Opens a partition's log, on whichever node leads it. Waits for a partition that has just been created. The
    /// handle checks no permissions, so a long-lived reader must use [`Gateway::until_permissions_change`].
    ///
    /// # Errors
    /// [`Error::PartitionNotFound`], [`Error::LeaderUnavailable`], or why the partition is closed.
    pub async fn open_log(&self, topic: &Topic, partition: PartitionIndex) -> Result<LogHandle, Error> {
        self.authorize_reading([topic.name.as_str()])?;
        check_restored(topic)?;
        Ok(LogHandle::new(topic, self.follow(topic, partition).await?, None, Arc::clone(self.broker.fetch_context())))
    }

    pub(super) async fn follow(&self, topic: &Topic, partition: PartitionIndex) -> Result<Log, Error> {
        let id = TopicPartition { topic: topic.name.clone(), partition };
        if let Err(Error::LeaderUnavailable) = self.broker.partitions().leading(topic, partition) {
            self.broker.partitions().wait_for_partition(&id).await;
        }
        Box::pin(self.broker.logs().follow(&id)).await
    }

    /// As [`Gateway::open_log`], but returns a handle immediately even if the partition has no leader or its log is
    /// closed. See [`LogHandle::is_known`].
    ///
    /// # Errors
    /// As [`Gateway::open_log`].
    pub async fn open_or_await_log(&self, topic: &Topic, partition: PartitionIndex) -> Result<LogHandle, Error> {
        self.authorize_reading([topic.name.as_str()])?;
        check_restored(topic)?;
        let name = TopicPartition { topic: topic.name.clone(), partition };
        let mut metadata = self.broker.fetch_context().metadata.clone();
        let offline = async {
            loop {
                if let Some((log, epoch)) = self.broker.logs().await_leader(&name) {
                    return Ok(LogHandle::new(topic, log, Some(epoch), Arc::clone(self.broker.fetch_context())));
                }
                metadata.changed().await.map_err(|_| Error::LeaderUnavailable)?;
            }
        };
        tokio::select! {
            biased;
            opened = offline => opened,
            opened = self.open_log(topic, partition) => match opened {
                Err(error) if is_closed_log(&error) => {
                    let (log, epoch) = self.broker.logs().await_opening(&name)?;
                    Ok(LogHandle::new(topic, log, Some(epoch), Arc::clone(self.broker.fetch_context())))
                }
                opened => opened,
            },
        }
    }

    /// Waits until a topic has more partitions, and returns the updated topic.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`] when it is deleted.
    pub async fn until_grown(&self, topic: &Topic) -> Result<Arc<Topic>, Error> {
        let mut changes = self.broker.changes().topics.subscribe();
        loop {
            let now = self.broker.topic(topic.name.as_str()).ok().filter(|now| now.id == topic.id);
            let now = now.ok_or_else(|| Error::TopicNotFound(topic.name.to_string()))?;
            if now.partition_count() > topic.partition_count() {
                return Ok(now);
            }
            // An error is impossible: the sender belongs to the broker.
            let _ = changes.changed().await;
        }
    }

    /// Indexes the latest record of each key, from `from` up to the last stable offset or until the index is full.
    /// Records without a key are omitted. Returns `None` if records were deleted meanwhile; the caller then checks its
    /// position and retries.
    ///
    /// # Errors
    /// As [`LogHandle::read`]; [`Error::Batch`] for a damaged batch.
    pub async fn latest_offsets(
        &self,
        log: &LogHandle,
        from: Offset,
        with_tombstones: bool,
    ) -> Result<Option<LatestOffsets>, Error> {
        let readable = log.readable()?;
        let mut index = self
            .broker
            .state_indexes()
            .get(log.version(), readable.start, from, self.limit(LimitKind::StateIndexes))
            .await?
            .lock_owned()
            .await;
        let mut has_room = true;
        while has_room && index.end < readable.end {
            let Some((batches, next)) = log.read(index.end, INDEX_STEP_BYTES, self.response_memory()).await? else {
                return Ok(None);
            };
            (has_room, index) =
                self.compute(Work::Heavy, move || index.extend(batches, next).map(|room| (room, index))).await??;
        }
        if !has_room && index.end <= from {
            return Err(Error::Overloaded { what: "indexes of the latest records of keys" });
        }
        let lists = self.limit(LimitKind::KeyLists).clone();
        self.compute(Work::Bytes(index.len() * 64), move || index.offsets(from, with_tombstones, &lists).map(Some))
            .await?
    }
}
