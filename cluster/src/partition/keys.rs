//! A replica's key index: opening it, and reading a key's records through it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::{Error, KeyError};
use tidegate_model::metadata::image::Topic;
use tidegate_storage::keys::{
    KeyIndex, KeyIndexConfig, KeyIndexResources, KeyList, KeyOffsets, KeyRange, KeyWindow, LookupError, ReadableEnds,
};
use tidegate_storage::{PartitionLog, ReadMode};
use tidegate_types::{Codec, Key, Offset, PartitionIndex, StoredBatch};
use tokio::time::{Instant, timeout_at};

use super::Partition;
use super::damage::Found;
use crate::limits::{Limit, LimitKind};
use crate::stored::keys::{Excerpt, KeyBatches, KeyPosition, KeyRead};
use crate::stored::{Batches as _, ReadOwner, ReadRange, compute_on};

/// How long a read waits for an index that is being opened or is catching up.
const INDEX_WAIT: Duration = Duration::from_secs(2);
/// A read ends after it has searched this many bytes of batches, because each record can be in a large batch.
const SEARCHED_BYTES_MAX: usize = 64 << 20;
/// A read lets other tasks run each time that it has searched this many bytes.
const YIELD_BYTES: usize = 256 << 10;

pub(crate) fn key_index_config(topic: &Topic, partition: PartitionIndex) -> Option<KeyIndexConfig> {
    Some(KeyIndexConfig {
        generation: topic.key_index_generation()?,
        partition,
        partition_count: topic.partition_count(),
        mode: topic.config.key_index,
    })
}

/// Opens a log's key index, if its topic has one. Waits for the disk.
pub(crate) fn open_key_index(
    log: &mut PartitionLog,
    topic: &Topic,
    partition: PartitionIndex,
    resources: &Arc<KeyIndexResources>,
) -> Result<Option<Arc<KeyIndex>>, tidegate_storage::Error> {
    let Some(config) = key_index_config(topic, partition) else { return Ok(None) };
    let index = log.open_key_index(config, resources)?;

    // A lost run may have had a tombstone that an unfinished compaction has removed from the log.
    if index.disk_bytes() > 0 && index.flushed_end() < topic.history.tombstone_horizon(partition) {
        log.remove_key_index()?;
        return log.open_key_index(config, resources).map(Some);
    }
    Ok(Some(index))
}

impl Partition {
    /// The replica's key index, unless it has none or the index must be opened again.
    pub(crate) fn key_index(&self) -> Option<Arc<KeyIndex>> {
        self.key_index.load_full().filter(|index| !index.is_closed())
    }

    /// Opens the key index that `topic` has, or closes it and removes its files if the topic has none.
    ///
    /// # Errors
    /// As [`Partition::with_log`], or a disk error.
    pub(crate) async fn set_key_index(&self, topic: &Arc<Topic>) -> Result<(), Error> {
        if self.key_index.swap(None).is_some_and(|index| index.is_damaged()) {
            metrics::counter!("tidegate_key_index_rebuilds_total").increment(1);
        }

        let resources = Arc::clone(&self.context.key_indexing.resources);
        let topic = Arc::clone(topic);
        let partition = self.id.partition;
        let index = self.with_log(move |log| match open_key_index(log, &topic, partition, &resources)? {
            None => log.remove_key_index().map(|()| None),
            index => Ok(index),
        });
        self.key_index.store(index.await??);
        Ok(())
    }

    /// Runs `work` on a thread that may block, and delays the closing of the partition until it has ended. `work` gets
    /// a flag that is set when the partition is closing.
    ///
    /// # Errors
    /// The error of `work`, or [`Error::LeaderUnavailable`] if the partition is closing.
    pub(crate) async fn in_directory<T: Send + 'static>(
        &self,
        work: impl FnOnce(&AtomicBool) -> Result<T, tidegate_storage::Error> + Send + 'static,
    ) -> Result<T, Error> {
        let stop = self.stop_compaction();
        let done = self.tasks.tracker().spawn_blocking(move || (!stop.load(Ordering::Relaxed)).then(|| work(&stop)));
        Ok(done.await.ok().flatten().ok_or(Error::LeaderUnavailable)??)
    }

    /// Runs `query` on the key index: at once if `first_mode` allows it and the pages are in memory, and otherwise on a
    /// thread for disk reads.
    async fn query_keys<T: Send + 'static>(
        &self,
        first_mode: ReadMode,
        memory: &Limit,
        query: impl Fn(&KeyIndex, ReadMode) -> Result<T, LookupError> + Clone + Send + 'static,
    ) -> Result<(Arc<KeyIndex>, T), Error> {
        let deadline = Instant::now() + INDEX_WAIT;
        let mut progress = self.context.key_indexing.progress.subscribe();
        loop {
            if let Some(index) = self.key_index() {
                let mut result = if first_mode == ReadMode::Cached {
                    query(&index, first_mode)
                } else {
                    Err(LookupError::WouldBlock)
                };
                if matches!(result, Err(LookupError::WouldBlock)) {
                    let index = Arc::clone(&index);
                    let query = query.clone();
                    let read = ReadOwner::Caller(memory.owner_key()).read(move || query(&index, ReadMode::Blocking));
                    result = read.await?;
                }
                match result {
                    Ok(found) => return Ok((index, found)),
                    Err(LookupError::Failed(error)) => return Err(error.into()),
                    Err(LookupError::NotReady | LookupError::WouldBlock) => {}
                }
            }

            if !self.is_open() {
                return Err(Error::LeaderUnavailable);
            }
            if !matches!(timeout_at(deadline, progress.changed()).await, Ok(Ok(()))) {
                return Err(KeyError::Building.into());
            }
        }
    }

    async fn find_key_offsets(&self, read: &KeyRead, memory: &Limit) -> Result<(Arc<KeyIndex>, KeyOffsets), Error> {
        let KeyRead { key, window, max_records, ends, .. } = read.clone();
        let find = move |index: &KeyIndex, mode| index.find(key.as_bytes(), window, max_records, ends, mode);
        self.query_keys(ReadMode::Cached, memory, find).await
    }

    /// Lists one page of the partition's keys.
    ///
    /// # Errors
    /// [`KeyError::Building`]; [`Error::LeaderUnavailable`] if the end of the log is not known; or a disk error.
    pub(crate) async fn list_keys(&self, range: KeyRange, memory: &Limit) -> Result<KeyList, Error> {
        let offsets = self.offsets();
        let ends = offsets.known_end().map(|_| offsets.readable_ends()).ok_or(Error::LeaderUnavailable)?;
        let (_, list) = self.query_keys(ReadMode::Blocking, memory, move |index, _| index.list(&range, ends)).await?;
        Ok(list)
    }

    /// Reads a key's records, which count against `memory`. Returns `None` if records from the requested offset on
    /// have been deleted by retention or a trim.
    ///
    /// # Errors
    /// [`KeyError::Building`]; [`Error::LeaderUnavailable`] if the read should be repeated with the current offsets;
    /// otherwise as [`Partition::read`].
    pub(crate) async fn read_key(&self, read: &KeyRead, memory: &Limit) -> Result<Option<KeyBatches>, Error> {
        metrics::counter!("tidegate_key_reads_total").increment(1);
        let (index, KeyOffsets { offsets, next, readable_end, key_end }) = self.find_key_offsets(read, memory).await?;
        let mut permit = memory.empty_permit();
        let mut batches = Vec::new();
        let mut searched = 0;
        let mut last_found = None;
        let mut found_count = 0;

        let mut left = offsets.as_slice();
        while !left.is_empty() && batches.len() < read.max_bytes && searched < SEARCHED_BYTES_MAX {
            let (excerpt, count, bytes) = self.copy_records(&read.key, left, memory).await?;
            if excerpt.has_other_key {
                index.discard("it lists a record of another key");
                return Err(KeyError::Building.into());
            }
            permit.grow(excerpt.batch.len())?;
            batches.extend_from_slice(&excerpt.batch);
            last_found = excerpt.last.or(last_found);
            found_count += excerpt.count;
            left = &left[count..];

            if (searched + bytes) / YIELD_BYTES > searched / YIELD_BYTES {
                tokio::task::yield_now().await;
            }
            searched += bytes;
        }

        let start = match read.window {
            KeyWindow::From(from) if from < self.reader.log_start() => return Ok(None),
            KeyWindow::From(from) => from,
            KeyWindow::Last => offsets.first().copied().unwrap_or(next),
        };
        let last = offsets.last().copied().filter(|last| left.is_empty() && last.next() == key_end);
        if last.is_some() && last != last_found {
            return Err(Box::pin(self.explain_missing(read, key_end, memory)).await);
        }

        // A history loses records only after its deletion, and a reader must get either all of them or none.
        if index.config().mode.keeps_history() && found_count < offsets.len() - left.len() {
            let current = KeyRead { ends: self.offsets().readable_ends(), ..read.clone() };
            let (_, now) = Box::pin(self.find_key_offsets(&current, memory)).await?;
            if now.offsets.first() != offsets.first() {
                return Err(Error::LeaderUnavailable);
            }
        }

        let end = left.first().copied().unwrap_or(next).max(start);
        let position = KeyPosition { offsets: start..end, readable_end, key_end };
        Ok(Some(KeyBatches { batches: Bytes::from(batches).counted(permit), position }))
    }

    /// Copies the records at `offsets` that are in the batch of the first offset. Also returns how many of the offsets
    /// are done, and the size of the batch.
    async fn copy_records(
        &self,
        key: &Key,
        offsets: &[Offset],
        memory: &Limit,
    ) -> Result<(Excerpt, usize, usize), Error> {
        let range = ReadRange::uncommitted(offsets[0], offsets[0].next(), 1);
        let found = self.read::<Bytes>(range, memory).await?;
        let Some(Found { batches, next, is_verified }) = found.filter(|found| !found.batches.is_empty()) else {
            return Ok((Excerpt::default(), 1, 0));
        };
        if !is_verified {
            self.reader.verify(&batches)?;
        }

        let count = offsets.partition_point(|offset| *offset < next);
        let batch = StoredBatch::parse(&batches)?;
        if batch.header.codec() == Codec::None {
            return Ok((Excerpt::of(&batch, key, &offsets[..count])?, count, batches.len()));
        }
        let key = key.clone();
        let offsets = offsets[..count].to_vec();
        let copy = compute_on(self.context.limits.of(LimitKind::Cores), move || Excerpt::of(&batch, &key, &offsets));
        Ok((Box::pin(copy).await??, count, batches.len().max(YIELD_BYTES)))
    }

    /// Finds out why the log lacks a key's last record. Either the record was replaced or deleted after the read had
    /// begun, or the index is wrong.
    async fn explain_missing(&self, read: &KeyRead, key_end: Offset, memory: &Limit) -> Error {
        let ends = self.offsets().readable_ends();
        let current = KeyRead { window: KeyWindow::Last, max_records: 0, ends, ..read.clone() };
        match self.find_key_offsets(&current, memory).await {
            Ok((index, now)) if now.key_end == key_end => {
                index.discard("it lists a record that the log does not have");
                KeyError::Building.into()
            }
            _ => Error::LeaderUnavailable,
        }
    }
}

impl super::PartitionOffsets {
    pub(crate) fn readable_ends(&self) -> ReadableEnds {
        ReadableEnds { last_stable: self.last_stable, high_watermark: self.high_watermark }
    }
}
