//! In-memory indexes from each key to the offset of its latest record. An index is built when a reader first needs it,
//! and later readers only extend it.
//!
//! An index that reaches its memory limit covers only part of the log. The reader then processes the log part by part,
//! and can receive a key once per part.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_model::error::Error;
use tidegate_types::{BatchError, Offset, StoredBatches};

use super::log_handle::LogVersion;
use crate::limits::{Limit, Permit};

/// The memory limit in bytes for one index from record keys to their latest offsets.
const INDEX_BYTES: usize = 64 << 20;
/// The maximum number of offsets returned at a time, because a slow reader holds the list for a long time.
const LIST_OFFSETS_MAX: usize = 1 << 16;
/// The memory of an entry, excluding its key and including the hash table's unused slots.
const ENTRY_BYTES: usize = 80;

/// The offsets of each key's latest record within one offset range of a log.
#[derive(Debug)]
pub struct LatestOffsets {
    /// The records' offsets, in ascending order.
    pub offsets: Vec<Offset>,
    /// The exclusive end of the offset range that this list covers.
    pub end: Offset,
    /// How far the log was indexed: below this offset, each listed record is the latest one with its key.
    pub indexed_end: Offset,
    _memory: Permit,
}

type SharedIndex = Arc<tokio::sync::Mutex<StateIndex>>;

/// A node's in-memory indexes from each record key to the offset of its latest record.
#[derive(Debug, Default)]
pub(crate) struct StateIndexes {
    /// For each log, the cached index that starts at the log start.
    kept: Mutex<HashMap<LogVersion, SharedIndex>>,
}

impl StateIndexes {
    /// Returns an index that covers the records from offset `from`, or can be extended to cover them. A new index
    /// counts against the `memory` limit until it is dropped.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(crate) async fn get(
        &self,
        log: LogVersion,
        log_start: Offset,
        from: Offset,
        memory: &Limit,
    ) -> Result<SharedIndex, Error> {
        let new =
            |start| Ok::<_, Error>(Arc::new(tokio::sync::Mutex::new(StateIndex::new(start, INDEX_BYTES, memory)?)));
        let shared = {
            let mut kept = self.kept.lock();
            let is_crowded = || memory.whole().used() > memory.whole().size() / 2;
            if is_crowded() {
                kept.retain(|version, index| *version == log || Arc::strong_count(index) > 1 || !is_crowded());
            }
            Arc::clone(kept.entry(log).or_insert(new(log_start)?))
        };
        let mut index = shared.lock().await;
        if index.end <= log_start {
            *index = StateIndex::new(log_start, INDEX_BYTES, memory)?;
        }
        if from < index.end || from == index.start { Ok(Arc::clone(&shared)) } else { new(from) }
    }
}

/// Maps each record key to the offset of its latest record in the offset range `start..end`.
#[derive(Debug)]
pub(crate) struct StateIndex {
    start: Offset,
    pub(crate) end: Offset,
    latest: HashMap<Box<[u8]>, LatestRecord>,
    memory: Permit,
    bytes_max: usize,
}

#[derive(Debug)]
struct LatestRecord {
    offset: Offset,
    is_tombstone: bool,
}

impl StateIndex {
    fn new(start: Offset, bytes_max: usize, memory: &Limit) -> Result<Self, Error> {
        Ok(Self { start, end: start, latest: HashMap::new(), memory: memory.admit(size_of::<Self>())?, bytes_max })
    }

    /// Adds the batches of the offset range `end..next`. Returns false if the index became full before reaching `next`.
    ///
    /// # Errors
    /// A batch is damaged. The index ends before the damage.
    pub(crate) fn extend(&mut self, batches: Bytes, next: Offset) -> Result<bool, BatchError> {
        for batch in StoredBatches::new(batches) {
            let batch = batch?;
            batch.verify()?;
            for record in batch.records()?.iter().filter(|_| !batch.header.is_control()) {
                let record = record?;
                let Some(key) = record.key.filter(|_| record.offset >= self.end) else { continue };
                let entry = LatestRecord { offset: record.offset, is_tombstone: record.value.is_none() };
                if let Some(known) = self.latest.get_mut(key) {
                    *known = entry;
                } else if self.memory.amount() < self.bytes_max && self.memory.grow(key.len() + ENTRY_BYTES).is_ok() {
                    self.latest.insert(key.into(), entry);
                } else {
                    return Ok(false);
                }
                self.end = record.offset.next();
            }
        }
        self.end = next;
        Ok(true)
    }

    /// The number of keys.
    pub(crate) fn len(&self) -> usize {
        self.latest.len()
    }

    /// Lists the offset of each key's latest record in ascending order, omitting offsets below `from`. The list has at
    /// most [`LIST_OFFSETS_MAX`] entries, and its memory counts against the `lists` limit.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(crate) fn offsets(&self, from: Offset, with_tombstones: bool, lists: &Limit) -> Result<LatestOffsets, Error> {
        let wanted =
            self.latest.values().filter(|record| record.offset >= from && (with_tombstones || !record.is_tombstone));
        let mut offsets: Vec<_> = wanted.map(|record| record.offset).collect();
        offsets.sort_unstable();
        let end = offsets.get(LIST_OFFSETS_MAX).copied().unwrap_or(self.end);
        offsets.truncate(LIST_OFFSETS_MAX);
        offsets.shrink_to_fit();
        Ok(LatestOffsets { _memory: lists.admit(size_of_val(&*offsets))?, offsets, end, indexed_end: self.end })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use tidegate_types::batch::BatchBase;
    use tidegate_types::record::Headers;
    use tidegate_types::{Encoding, Record, Timestamp};

    use super::*;
    use crate::limits::LimitKind;

    proptest! {
        /// However small an index is, applying the latest records part by part gives the same state as applying every
        /// record.
        #[test]
        fn parts_give_the_same_state(
            log in prop::collection::vec((0..8_u8, any::<bool>()), 1..60),
            keys_max in 1..10_usize,
        ) {
            let timestamp = Timestamp::from_millis(0);
            let offset = |n: usize| Offset::new(n as u64).unwrap();
            let excerpt = BatchBase { base_offset: Offset::ZERO, base_timestamp: timestamp };
            let mut encoded = vec![];
            let mut batch = vec![];
            for (n, (key, is_set)) in log.iter().enumerate() {
                let key = Some(std::slice::from_ref(key));
                let value = is_set.then_some(&b"v"[..]);
                let headers = Headers::default();
                let record = Record { offset: offset(n), timestamp, encoding: Encoding::Text, key, value, headers };
                excerpt.put_record(&mut encoded, &record);
            }
            excerpt.put_batch(&mut batch, &encoded, (0..log.len()).map(|n| (offset(n), timestamp)));
            let memory = Limit::new(LimitKind::Requests, usize::MAX);
            let mut next = Offset::ZERO;
            let mut sent = Vec::new();
            while next < offset(log.len()) {
                let bytes_max = size_of::<StateIndex>() + keys_max * ENTRY_BYTES;
                let mut index = StateIndex::new(next, bytes_max, &memory).unwrap();
                index.extend(batch.clone().into(), offset(log.len())).unwrap();
                prop_assert!(index.len() <= keys_max);
                let latest = index.offsets(next, next > Offset::ZERO, &memory).unwrap();
                sent.extend(latest.offsets.iter().map(|offset| usize::try_from(offset.get()).unwrap()));
                next = latest.end;
            }
            let state = |offsets: Vec<usize>| {
                let last: BTreeMap<u8, usize> = offsets.into_iter().map(|n| (log[n].0, n)).collect();
                last.into_values().filter(|n| log[*n].1).collect::<Vec<_>>()
            };
            let expected = state((0..log.len()).collect());
            prop_assert!(keys_max < 8 || sent.len() == expected.len());
            prop_assert_eq!(state(sent), expected);
            prop_assert_eq!(memory.used(), 0);
        }
    }
}
