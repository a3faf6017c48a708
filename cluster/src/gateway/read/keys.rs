//! Reads by key, in topics that have a key index.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::{NamePattern, Operation};
use tidegate_storage::keys::{KeyList, KeyRange, KeyWindow};
use tidegate_types::{Key, Offset, PartitionIndex};
use tokio::time::{Instant, sleep_until};

use super::fetch::FetchRequest;
use crate::forward::{Log, PartitionCall};
use crate::gateway::Gateway;
use crate::gateway::topics::restore::check_restored;
use crate::limits::LimitKind;
use crate::stored::keys::{KEY_RECORDS_MAX, KeyBatches, KeySelection};
use crate::subscription::fetch_wait::FetchWait;
use crate::subscription::{Fetched, KeyWatch, LogHandle, ReadBound, StartPosition, for_key, resolve};

/// The number of partitions that one listing asks at a time.
const LISTED_PARTITIONS_MAX: usize = 8;

/// Some records of one key.
#[derive(Debug, Clone)]
pub struct KeyRecords {
    /// Uncompressed batches that have only the key's records.
    pub fetched: Fetched,
    /// The offset after the key's last readable record; 0 if there is none, or if that record is a tombstone.
    pub key_end: Offset,
}

impl Gateway {
    /// Checks that the caller may read a key now, and returns the key's partition.
    fn readable_key(&self, topic: &Topic, key: &Key) -> Result<PartitionIndex, Error> {
        self.authorize_key(Operation::Read, topic.name.as_str(), key.as_bytes())?;
        check_restored(topic)?;
        topic.check_key_index()?;
        Ok(key.partition(topic.partition_count()))
    }

    pub(in crate::gateway) fn watch_key(&self, log: &Log, key: &Key) -> KeyWatch {
        let cores = self.broker.limits().of(LimitKind::Cores);
        self.broker.key_watches().watch(log, key, self.broker.fetch_context(), cores)
    }

    /// Reads a key's committed and non-transactional records. `max_offsets` limits the number of records, and
    /// [`StartPosition::Tail`] counts the key's records. The result is empty if no record arrives within `max_wait`.
    ///
    /// # Errors
    /// [`Error::Key`], otherwise as [`Gateway::fetch`].
    pub async fn fetch_key(&self, topic: &Topic, key: &Key, request: FetchRequest) -> Result<KeyRecords, Error> {
        let partition = self.readable_key(topic, key)?;
        let log = self.open(topic, partition).await?;
        let log = self.broker.logs().for_reader(log, request.position.seen()).await?;
        let records = self.poll_key(&log, key, request).await;

        // During the wait, the node lease may have expired or the caller may have lost its permission.
        self.check_lease().await?;
        self.authorize_key(Operation::Read, topic.name.as_str(), key.as_bytes())?;
        records.map_err(|error| self.broker.fetch_context().explain(&log, error))
    }

    /// Repeats a read of a key whenever the key changes, until the read has records or its time is over.
    async fn poll_key(&self, log: &Log, key: &Key, mut request: FetchRequest) -> Result<KeyRecords, Error> {
        let context = self.broker.fetch_context();
        let deadline = Instant::now() + request.limits.max_wait;
        let watch = (!request.limits.max_wait.is_zero()).then(|| self.watch_key(log, key));
        let mut changes = watch.as_ref().map(KeyWatch::changes);
        let mut is_last = false;
        loop {
            let records = self.read_key(log, key, request).await?;
            let Fetched { next_offset, batches_end, high_watermark, .. } = records.fetched;
            let is_waiting = records.fetched.batches.is_empty() && next_offset >= batches_end && !is_last;
            let Some((watch, changes)) = watch.as_ref().zip(changes.as_mut()).filter(|_| is_waiting) else {
                return Ok(records);
            };

            watch.note_readable(batches_end, high_watermark);
            let _waiting = FetchWait::begin();
            tokio::select! {
                biased;
                () = context.draining.cancelled() => return Ok(records),
                () = context.node_lease.until_expired_is(true) => return Err(Error::NodeLeaseExpired),
                () = sleep_until(deadline) => is_last = true,
                changed = changes.changed() => changed.map_err(|_| Error::LeaderUnavailable)?,
            }
            request.position = StartPosition::Offset(watch.skip(next_offset).get());
        }
    }

    async fn read_key(&self, log: &Log, key: &Key, request: FetchRequest) -> Result<KeyRecords, Error> {
        let max_records = request.limits.max_offsets.unwrap_or(u64::MAX);
        let max_bytes = request.limits.max_bytes;
        let read = |selection| log.read_key(key, selection, self.broker.leaders(), self.response_memory());
        let (position, bound) = for_key(request.position);
        loop {
            let from = |from| KeySelection::new(KeyWindow::From(from), max_records, max_bytes);
            let selection = match position {
                StartPosition::Tail(last) if last <= max_records => KeySelection::new(KeyWindow::Last, last, max_bytes),
                StartPosition::Tail(last) => {
                    let found = Box::pin(read(KeySelection::new(KeyWindow::Last, last, 0))).await?;
                    from(found.map_or(Offset::ZERO, |(found, _)| found.position.offsets.start))
                }
                position => from(resolve(log, position, request.reset, bound, self.now()).await?),
            };
            // If a trim has overtaken the read, the position is resolved again.
            let Some((KeyBatches { batches, position }, offsets)) = read(selection).await? else { continue };

            let fetched = Fetched {
                partition: log.id().clone(),
                start: position.offsets.start,
                batches,
                is_verified: true,
                next_offset: position.offsets.end,
                high_watermark: offsets.high_watermark,
                last_stable: offsets.last_stable,
                batches_end: position.readable_end,
                bound: ReadBound::LastStable,
                is_end_known: true,
                log_start: log.log_start(),
                leader_epoch: log.epoch(),
            };
            return Ok(KeyRecords { fetched, key_end: position.key_end });
        }
    }

    /// Opens a key's partition like [`Gateway::open_log`]. The handle reads only that key's records, and reports a
    /// change only if the key may have a new record.
    ///
    /// # Errors
    /// [`Error::Key`], otherwise as [`Gateway::open_log`].
    pub async fn open_key_log(&self, topic: &Topic, key: &Key) -> Result<LogHandle, Error> {
        let partition = self.readable_key(topic, key)?;
        let log = self.follow(topic, partition).await?;
        log.offsets().known_end().ok_or(Error::LeaderUnavailable)?;

        let watch = self.watch_key(&log, key);
        Ok(LogHandle::new(topic, log, None, Arc::clone(self.broker.fetch_context())).with_key(watch))
    }

    /// Lists up to `limit` of the keys that start with `prefix` and come after `after`, in the order of their bytes.
    /// Deleted keys, and keys that the caller may not read, are left out. A page may be short although more follow.
    ///
    /// # Errors
    /// [`Error::Key`], [`Error::Access`], [`Error::LeaderUnavailable`], or a disk error.
    pub async fn list_keys(
        &self,
        topic: &Topic,
        prefix: &[u8],
        after: Option<Key>,
        limit: usize,
    ) -> Result<KeyList, Error> {
        let allowed =
            self.listable_keys(topic.name.as_str())?.unwrap_or_else(|| vec![NamePattern::Prefix(String::new())]);
        check_restored(topic)?;
        topic.check_key_index()?;
        let limit = limit.clamp(1, KEY_RECORDS_MAX);
        let _memory = self.response_memory().admit(2 * limit * Key::BYTES_MAX)?;

        let mut list = KeyList::default();
        for pattern in &allowed {
            let own = pattern.text().as_bytes();
            let range = |prefix: &[u8], limit| KeyRange {
                prefix: prefix.to_vec(),
                after: after.clone(),
                written_before: Offset::MAX,
                limit,
            };
            match (pattern, Key::new(own)) {
                (NamePattern::Prefix(_), _) if own.starts_with(prefix) || prefix.starts_with(own) => {
                    let range = range(own.max(prefix), limit);
                    let partitions = (0..topic.partition_count()).map(PartitionIndex::new);
                    let pages =
                        Vec::from_iter(partitions.map(|partition| self.list_partition(topic, partition, &range)));
                    let mut pages = stream::iter(pages).buffer_unordered(LISTED_PARTITIONS_MAX);
                    while let Some(page) = pages.next().await {
                        list.merge(page?, limit);
                    }
                }
                (NamePattern::Name(_), Ok(key)) if own.starts_with(prefix) && Some(&key) > after.as_ref() => {
                    // A key comes first among the keys that start with it.
                    let mut page =
                        self.list_partition(topic, key.partition(topic.partition_count()), &range(own, 1)).await?;
                    page.keys.retain(|listed| listed.key == key);
                    list.merge(KeyList { keys: page.keys, next: None }, limit);
                }
                _ => {}
            }
        }
        Ok(list)
    }

    async fn list_partition(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        range: &KeyRange,
    ) -> Result<KeyList, Error> {
        if let Ok(local) = self.broker.partitions().leading(topic, partition) {
            return local.list_keys(range.clone(), self.response_memory()).await;
        }
        let of = PartitionRef::new(topic, partition);
        Box::pin(self.broker.leaders().call(
            &of,
            PartitionCall::ListKeys { of: of.clone(), range: range.clone() },
            true,
        ))
        .await
    }
}
