//! Reading records and offsets.

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::{Operation, Resource};
use tidegate_storage::Isolation;
use tidegate_types::{PartitionIndex, TopicPartition};

use crate::forward::Log;
use crate::gateway::Gateway;
use crate::gateway::topics::restore::check_restored;
use crate::stored::FileRanges;
use crate::subscription::{
    FetchError, FetchLimits, Fetched, OffsetLookup, OffsetQuery, OffsetReset, ReadBound, StartPosition, Subscription,
    answer,
};

/// One read of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchRequest {
    /// The position at which the read starts.
    pub position: StartPosition,
    /// Where to start instead if `position` is out of range, like Kafka's `auto.offset.reset`.
    pub reset: OffsetReset,
    /// How much to read, and how long to wait for it.
    pub limits: FetchLimits,
    /// Whether the records of open and aborted transactions are read.
    pub isolation: Isolation,
}

impl FetchRequest {
    /// Rejects a fetch while the topic is being restored from a backup. A fetch of one batch at an explicit offset is
    /// allowed, because the restore uses such fetches to compare the log with the backup.
    fn check_restored(self, topic: &Topic) -> Result<(), Error> {
        let is_single = matches!(self.position, StartPosition::Offset(_))
            && self.limits.max_bytes == 1
            && self.reset == OffsetReset::Error;
        if is_single { Ok(()) } else { check_restored(topic) }
    }
}

impl Gateway {
    /// Opens a reader at a position in each of the partitions. `reset` applies whenever the next offset is out of
    /// range.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`], [`Error::PartitionNotFound`], [`Error::OffsetOutOfRange`],
    /// [`Error::LeaderUnavailable`], or a disk error.
    pub async fn subscribe(
        &self,
        from: Vec<(TopicPartition, StartPosition)>,
        reset: OffsetReset,
        bound: ReadBound,
    ) -> Result<Subscription, Error> {
        let from = self.open_all(from).await?;
        Ok(Subscription::new(Arc::clone(self.broker.fetch_context()), self.response_memory(), from, reset, bound)
            .await?)
    }

    async fn open_all(
        &self,
        from: Vec<(TopicPartition, StartPosition)>,
    ) -> Result<Vec<(Log, StartPosition)>, FetchError> {
        self.authorize_reading(from.iter().map(|(id, _)| id.topic.as_str()))
            .map_err(|error| FetchError { partition: None, error })?;
        let logs = self.broker.logs().open(&Vec::from_iter(from.iter().map(|(id, _)| id.clone()))).await;
        let mut opened = Vec::with_capacity(from.len());
        for ((id, position), log) in from.into_iter().zip(logs) {
            let log = async {
                check_restored(&*self.broker.topic(id.topic.as_str())?)?;
                self.broker.logs().for_reader(log?, position.seen()).await
            };
            let log = log.await;
            opened.push((log.map_err(|error| FetchError { partition: Some(id), error })?, position));
        }
        Ok(opened)
    }

    pub(in crate::gateway) async fn open(&self, topic: &Topic, partition: PartitionIndex) -> Result<Log, Error> {
        match self.broker.partitions().leading(topic, partition) {
            Err(Error::NotLeader { .. } | Error::LeaderUnavailable) if !self.broker.leaders().is_alone() => {
                let wanted = [TopicPartition { topic: topic.name.clone(), partition }];
                Box::pin(self.broker.logs().open(&wanted)).await.pop().unwrap_or(Err(Error::LeaderUnavailable))
            }
            local => local.map(Log::Local),
        }
    }

    /// Whether a partition has no leader. Always false if the caller may not read it.
    pub fn is_offline(&self, at: &TopicPartition) -> bool {
        let has_no_leader =
            |topic: Arc<Topic>| topic.partition(at.partition).is_some_and(|state| state.leader.is_none());
        self.broker.topic(at.topic.as_str()).is_ok_and(has_no_leader)
            && self.authorize_reading([at.topic.as_str()]).is_ok()
    }

    /// Whether [`Gateway::fetch_files`] can be used for a partition: this node leads it, or is the only node.
    pub fn has_files(&self, topic: &Topic, partition: PartitionIndex) -> bool {
        self.broker.leaders().is_alone() || self.broker.partitions().leading(topic, partition).is_ok()
    }

    /// Opens a reader for one partition, without checking the caller's permissions.
    pub(crate) async fn subscribe_to(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        position: StartPosition,
        reset: OffsetReset,
        isolation: Isolation,
    ) -> Result<Subscription, Error> {
        let log = self.open(topic, partition).await?;
        let from = vec![(self.broker.logs().for_reader(log, position.seen()).await?, position)];
        Ok(Subscription::new(
            Arc::clone(self.broker.fetch_context()),
            self.response_memory(),
            from,
            reset,
            isolation.into(),
        )
        .await?)
    }

    /// Reads stored batches into memory. The result is empty if none arrive in time or the node is stopping.
    ///
    /// # Errors
    /// As [`Gateway::subscribe`], and [`Error::Overloaded`].
    pub async fn fetch(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        request: FetchRequest,
    ) -> Result<Fetched, Error> {
        let FetchRequest { position, reset, limits, isolation } = request;
        let name = [topic.name.as_str()];
        self.authorize_reading(name)?;
        request.check_restored(topic)?;
        let fetched = self.subscribe_to(topic, partition, position, reset, isolation).await?.fetch_one(limits).await;
        // During the wait, the node lease may have expired or the caller may have lost its permission.
        self.check_lease().await?;
        self.authorize_reading(name).and(fetched)
    }

    /// Reads stored batches from several partitions, waiting once for data in any of them.
    ///
    /// Returns one entry per partition: first the partitions that were read, then an entry without batches for each
    /// remaining partition. `from` must not list a partition twice.
    ///
    /// # Errors
    /// The errors of [`Gateway::subscribe`], and [`Error::Overloaded`]. The [`FetchError`] also has a field for the
    /// partition that failed.
    pub async fn fetch_partitions(
        &self,
        from: Vec<(TopicPartition, StartPosition)>,
        reset: OffsetReset,
        limits: FetchLimits,
        isolation: Isolation,
    ) -> Result<Vec<Fetched>, FetchError> {
        let from = self.open_all(from).await?;
        let context = Arc::clone(self.broker.fetch_context());
        let fetched = Subscription::new(context, self.response_memory(), from, reset, isolation.into())
            .await?
            .begin_by_offsets()
            .fetch_each(limits)
            .await?;
        let allowed = self
            .check_lease()
            .await
            .and_then(|()| self.authorize_reading(fetched.iter().map(|it| it.partition.topic.as_str())));
        allowed.map_err(|error| FetchError { partition: None, error })?;
        Ok(fetched)
    }

    /// As [`Gateway::fetch`], but returns the batches' ranges in the segment files instead of reading them, for
    /// zero-copy sending.
    ///
    /// # Errors
    /// As [`Gateway::subscribe`].
    pub async fn fetch_files(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        request: FetchRequest,
    ) -> Result<Fetched<FileRanges>, Error> {
        let FetchRequest { position, reset, limits, isolation } = request;
        let name = [topic.name.as_str()];
        self.authorize_reading(name)?;
        request.check_restored(topic)?;
        let fetched = self.subscribe_to(topic, partition, position, reset, isolation).await?.fetch_one(limits).await;
        // During the wait, the node lease may have expired or the caller may have lost its permission.
        self.check_lease().await?;
        self.authorize_reading(name).and(fetched)
    }

    /// Returns a partition's offsets and the result of `query`.
    ///
    /// # Errors
    /// As [`Gateway::subscribe`], without [`Error::OffsetOutOfRange`].
    pub async fn offsets(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        query: Option<OffsetQuery>,
    ) -> Result<OffsetLookup, Error> {
        self.authorize(Operation::Describe, Resource::topic(topic.name.as_str()))?;
        if matches!(query, Some(OffsetQuery::Timestamp(_) | OffsetQuery::MaxTimestamp)) && self.has_hidden_records() {
            self.refuse_record_rules("look up timestamps, because its scope may hide the record")?;
        }
        let partition = self.open(topic, partition).await?;
        answer(&partition, query).await.map_err(|error| self.broker.fetch_context().explain(&partition, error))
    }
}
