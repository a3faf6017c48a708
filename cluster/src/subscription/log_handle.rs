//! A read handle for one partition's log, for readers that track their own position and share fetched data with each
//! other.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use tidegate_model::cursor::LogPosition;
use tidegate_model::error::{Error, InvalidCursor, KeyError};
use tidegate_model::log_state::{Generation, Seen};
use tidegate_model::metadata::history::TopicHistory;
use tidegate_model::metadata::image::Topic;
use tidegate_storage::Isolation;
use tidegate_storage::keys::KeyWindow;
use tidegate_types::{BatchHeader, Encoding, Key, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

use super::changes::PartitionChanges;
use super::context::FetchContext;
use super::fetched::ReadBound;
use super::key_watch::KeyWatch;
use super::position::{OffsetReset, StartPosition, for_key, resolve};
use crate::forward::Log;
use crate::limits::Limit;
use crate::partition::Found;
use crate::stored::ReadRange;
use crate::stored::keys::{KeyBatches, KeyPosition, KeySelection};

/// The maximum number of records that one read of a key returns.
const KEY_RECORDS: u64 = 1_000;

/// A cache key for data read from a log. Within one version, the record at an offset never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LogVersion {
    topic: TopicId,
    partition: PartitionIndex,
    epoch: LeaderEpoch,
    repairs: u32,
    /// The offset after the last tombstone that compaction has removed. It is part of the cache key, because data read
    /// earlier may contain the deleted values.
    tombstone_horizon: Offset,
    /// The number of holes, which are offset ranges that a restored backup did not contain.
    holes: usize,
    /// How far the reader may read. It is part of the cache key, so that isolation levels share no cached data.
    bound: ReadBound,
}

/// A read handle for a partition's log. The handle becomes invalid after any change that may have replaced readable
/// records, such as a log truncation. Cheap to clone.
#[derive(Debug, Clone)]
pub struct LogHandle {
    partition: Log,
    context: Arc<FetchContext>,
    version: LogVersion,
    /// The topic's metadata about restores and removed tombstones, as of when this handle was opened.
    history: Arc<TopicHistory>,
    /// The last leader's epoch, if the partition had no leader when the log was opened.
    opened_after: Option<LeaderEpoch>,
    /// Set if the handle reads only the records of one key. Such a handle and its clones serve one reader.
    key: Option<Arc<KeyWatch>>,
}

impl LogHandle {
    pub(crate) fn new(
        topic: &Topic,
        partition: Log,
        opened_after: Option<LeaderEpoch>,
        context: Arc<FetchContext>,
    ) -> Self {
        let Generation { epoch, repairs } =
            partition.generation().unwrap_or(Generation { epoch: partition.epoch(), repairs: u32::MAX });
        let index = partition.id().partition;
        let history = Arc::clone(&topic.history);
        let holes = history.holes(index, Offset::ZERO).len();
        let version = LogVersion {
            topic: topic.id,
            partition: index,
            epoch,
            repairs,
            tombstone_horizon: history.tombstone_horizon(index),
            holes,
            bound: ReadBound::LastStable,
        };
        Self { partition, context, version, history, opened_after, key: None }
    }

    pub(crate) fn with_key(self, watch: KeyWatch) -> Self {
        Self { key: Some(Arc::new(watch)), ..self }
    }

    /// The key whose records the handle reads, if it does not read all records.
    pub fn key(&self) -> Option<&Key> {
        self.key.as_deref().map(KeyWatch::key)
    }

    /// Returns the first offset from `next` on that may hold a record for this handle. An idle reader of a key stays
    /// ahead of retention and compaction in this way, without reading anything.
    pub fn skip_other_keys(&self, next: Offset) -> Offset {
        self.key.as_ref().map_or(next, |watch| watch.skip(next))
    }

    /// Whether the handle's key has a record below `offset`. If so, a reader at `offset` has missed no tombstone,
    /// because compaction removes a key's earlier records before its tombstone. False for a handle without a key.
    ///
    /// # Errors
    /// As [`LogHandle::read`].
    pub async fn has_key_before(&self, offset: Offset) -> Result<bool, Error> {
        let Some(watch) = &self.key else { return Ok(false) };
        let first = KeySelection::new(KeyWindow::From(self.partition.log_start()), 1, 1);
        let found = self.read_key(watch, first, &self.context.memory).await?;
        let header = found.and_then(|found| BatchHeader::parse(&found.batches).ok());
        Ok(header.is_some_and(|header| header.first_offset() < offset))
    }

    /// The offset of the key's last record, or its readable end if the key has no value.
    ///
    /// # Errors
    /// As [`LogHandle::read`]; [`KeyError::NoIndex`] for a handle without a key.
    pub async fn resolve_value(&self) -> Result<Offset, Error> {
        let KeyPosition { key_end, readable_end, .. } = self.key_tail(0).await?;
        Ok(if key_end == Offset::ZERO { readable_end } else { key_end.saturating_sub(1) })
    }

    async fn key_tail(&self, count: u64) -> Result<KeyPosition, Error> {
        let watch = self.key.as_ref().ok_or(KeyError::NoIndex)?;
        let found = self.read_key(watch, KeySelection::new(KeyWindow::Last, count, 0), &self.context.memory).await?;
        Ok(found.ok_or(Error::LeaderUnavailable)?.position)
    }

    async fn read_key(
        &self,
        watch: &KeyWatch,
        selection: KeySelection,
        memory: &Limit,
    ) -> Result<Option<KeyBatches>, Error> {
        self.readable()?;
        let found = Box::pin(self.partition.read_key(watch.key(), selection, &self.context.leaders, memory)).await;
        Ok(found.map_err(|error| self.explain(error))?.map(|(found, offsets)| {
            watch.note_readable(found.position.readable_end, offsets.high_watermark);
            found
        }))
    }

    /// Sets the handle's isolation level. By default, a handle reads only committed records.
    #[must_use]
    pub fn with_isolation(mut self, isolation: Isolation) -> Self {
        self.version.bound = isolation.into();
        self
    }

    pub fn id(&self) -> &TopicPartition {
        self.partition.id()
    }

    pub fn version(&self) -> LogVersion {
        self.version
    }

    /// Whether a leader has reported the log's offsets. Until then the log appears empty, and no position can be looked
    /// up in it.
    pub fn is_known(&self) -> bool {
        self.opened_after.is_none_or(|epoch| self.partition.epoch() > epoch)
    }

    /// Whether the partition has no leader. Watchers of the log are notified when it has a leader again.
    pub fn is_offline(&self) -> bool {
        self.partition.is_offline_in(&self.context.metadata.borrow().image)
    }

    /// Waits until the partition has no leader.
    pub async fn until_offline(&self) {
        if self.context.metadata.clone().wait_for(|now| self.partition.is_offline_in(&now.image)).await.is_err() {
            std::future::pending().await
        }
    }

    /// Combines `next_offset` with the leader epoch into a position from which a reader can resume.
    pub fn position(&self, next_offset: Offset) -> LogPosition {
        // A routed log adopts a new epoch only if no records were lost.
        let epoch = if let Log::Routed(_) = self.partition { self.partition.epoch() } else { self.version.epoch };
        let LogVersion { topic, partition, tombstone_horizon, .. } = self.version;
        LogPosition { topic, partition, next_offset, epoch, tombstone_horizon }
    }

    /// The offset after the last tombstone that compaction has removed. After each read, a reader compares this offset
    /// with its own position, to detect missed deletions.
    ///
    /// # Errors
    /// [`Error::TopicRestoring`] during a restore, or if a restore has created offset gaps after this handle was
    /// opened.
    pub fn tombstone_horizon(&self) -> Result<Offset, Error> {
        let image = &self.context.metadata.borrow().image;
        let topic = image.topic(self.id().topic.as_str()).filter(|topic| topic.id == self.version.topic);
        let history = topic.map_or(&self.history, |topic| &topic.history);

        if history.is_restoring || history.holes(self.version.partition, Offset::ZERO).len() != self.version.holes {
            return Err(Error::TopicRestoring(self.id().topic.clone()));
        }
        Ok(history.tombstone_horizon(self.version.partition))
    }

    /// Whether the topic is compacted, so that tombstones can be removed and [`LogHandle::tombstone_horizon`] can rise.
    pub fn has_tombstone_horizon(&self) -> bool {
        let image = &self.context.metadata.borrow().image;
        image.topic(self.id().topic.as_str()).is_some_and(|topic| topic.config.cleanup_policy.compact)
    }

    /// The topic's current `value.encoding`.
    pub fn value_encoding(&self) -> Encoding {
        self.context.metadata.borrow().image.value_encoding(&self.id().topic)
    }

    /// If `offset` lies in a range that a restored backup lacked, returns the end of that range, otherwise `offset`.
    pub fn after_hole(&self, offset: Offset) -> Offset {
        let hole = self.history.holes(self.version.partition, offset).first();
        hole.filter(|hole| hole.start <= offset).map_or(offset, |hole| hole.end)
    }

    /// The offset at which a reader resumes. It is below the reader's position if the log has since been truncated.
    ///
    /// # Errors
    /// If the position has a newer leader epoch than this node knows: [`Error::LeaderUnavailable`] if another node
    /// could know that epoch, and [`Error::Cursor`] otherwise.
    pub fn resume_at(&self, position: LogPosition) -> Result<Offset, Error> {
        if self.partition.is_behind(Seen::Epoch(position.epoch)) {
            self.readable()?;
            return Err(if matches!(self.partition, Log::Routed(_)) {
                Error::LeaderUnavailable
            } else {
                InvalidCursor.into()
            });
        }

        // Such a reader has asked for `latest` while the partition had no leader.
        let is_at_latest = position.next_offset == Offset::MAX;
        let next = if is_at_latest { self.partition.offsets().latest_start } else { position.next_offset };
        Ok(self.partition.resume_at(next, Some(position.epoch)))
    }

    /// The offsets that can be read: from the log start to the last stable offset, or for uncommitted records to the
    /// high watermark. For a key, they end where the key is known to have nothing more to read.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if the log's version has changed since this handle was opened.
    pub fn readable(&self) -> Result<Range<Offset>, Error> {
        let start = self.partition.log_start();
        let offsets = self.partition.offsets();
        if self.partition.generation() != Some(Generation { epoch: self.version.epoch, repairs: self.version.repairs })
        {
            return Err(self.explain(Error::LeaderUnavailable));
        }
        Ok(start..self.key.as_ref().map_or(self.version.bound.end(offsets), |watch| watch.end()))
    }

    /// The end of [`LogHandle::readable`]. `None` while a new leader has not established its high watermark, because
    /// acknowledged records may then lie beyond it.
    pub fn known_end(&self) -> Option<Offset> {
        let offsets = self.partition.offsets();
        offsets.known_end().map(|_| self.version.bound.end(offsets))
    }

    /// The offset that `position` means now. An offset below the log start stays as it is, so that the reader can
    /// report the gap.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] for an offset after the log's end; [`Error::LeaderUnavailable`] if the result
    /// depends on a high watermark that the leader has not established yet; or a disk error.
    pub async fn resolve(&self, position: StartPosition) -> Result<Offset, Error> {
        self.readable()?;
        let (position, bound) = if self.key.is_some() { for_key(position) } else { (position, self.version.bound) };
        if let (Some(_), StartPosition::Tail(count)) = (&self.key, position) {
            return Ok(self.key_tail(count).await?.offsets.start);
        }
        match resolve(&self.partition, position, OffsetReset::Error, bound, self.context.clock.wall()).await {
            Err(Error::OffsetOutOfRange { requested, earliest, .. }) if requested < earliest.get() => {
                Ok(Offset::new(requested).unwrap_or(earliest))
            }
            resolved => resolved.map_err(|error| self.explain(error)),
        }
    }

    /// Reads up to `max_bytes` of acknowledged batches, but at least one, and returns them with the next offset; `None`
    /// if `from` has been deleted. A read stops at an offset gap left by a restore. Aborted batches are omitted, so the
    /// result may be empty. The batches count against the `memory` limit until they are dropped.
    ///
    /// # Errors
    /// [`Error::Overloaded`], [`Error::TopicNotFound`], [`Error::LeaderUnavailable`], or a disk error.
    pub async fn read(&self, from: Offset, max_bytes: usize, memory: &Limit) -> Result<Option<(Bytes, Offset)>, Error> {
        let hole = self.history.holes(self.version.partition, from).iter().find(|hole| hole.start > from);
        let end = self.readable()?.end.min(hole.map_or(Offset::MAX, |hole| hole.start));
        if let Some(watch) = &self.key {
            let found = self.read_key(watch, KeySelection::new(KeyWindow::From(from), KEY_RECORDS, max_bytes), memory);
            let before_hole = |next: Offset| hole.map_or(next, |hole| next.min(hole.start));
            return Ok(found.await?.map(|found| (found.batches, before_hole(found.position.offsets.end))));
        }
        let range = ReadRange { from, to: end, max_bytes, isolation: self.version.bound.isolation() };
        let found = self.partition.read::<Bytes>(range, &self.context.leaders, memory).await;
        Ok(found.map_err(|error| self.explain(error))?.map(|Found { batches, next, .. }| (batches, next)))
    }

    /// Counts records and bytes that were sent to a reader.
    pub fn count_read(&self, records: u64, bytes: u64) {
        self.partition.count_read(records, bytes);
    }

    /// Replaces `error` by [`Error::TopicNotFound`] if the topic was deleted, even if a new topic has the same name.
    pub fn explain(&self, error: Error) -> Error {
        let name = self.id().topic.as_str();
        let exists =
            self.context.metadata.borrow().image.topic(name).is_some_and(|topic| topic.id == self.version.topic);
        if exists { self.context.explain(&self.partition, error) } else { Error::TopicNotFound(name.to_owned()) }
    }
}

/// Reports which of many logs have changed.
#[derive(Debug, Default)]
pub struct LogChanges(PartitionChanges);

impl LogChanges {
    /// Reports changes of `log` under `index` from now on.
    pub fn add(&mut self, index: usize, log: &LogHandle) {
        self.0.add_channel(index, log.key.as_ref().map_or_else(|| log.partition.watch(), |watch| watch.changes()));
    }

    /// Starts reporting changes of `log` under `index`, like [`LogChanges::add`].
    pub(crate) fn add_log(&mut self, index: usize, log: &Log) {
        self.0.add(index, log);
    }

    /// Returns the next changed log like [`LogChanges::poll_next`], or `None` instead of waiting.
    pub(crate) fn next_now(&mut self) -> Option<(usize, bool)> {
        self.0.next_now().map(|change| (change.index, change.is_closed))
    }

    /// The index of the next log that has changed, and whether it was closed.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<(usize, bool)> {
        pin!(self.0.next()).poll(context).map(|change| (change.index, change.is_closed))
    }
}
