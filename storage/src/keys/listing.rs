//! Lists the keys of an index in sorted order, one page at a time.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};
use tidegate_types::{Key, Offset};

use super::KeyIndex;
use super::entry::Entry;
use super::run::{LookupError, next_key};
use super::snapshot::{ReadableEnds, Snapshot};
use crate::reader::ReadMode;

/// A page ends after this many keys, even if few of them are listed, so that one request takes bounded time.
const SCANNED_KEYS_MAX: usize = 50_000;
/// The number of keys that are compared while a memtable is locked against appends.
const SLOTS_PER_LOCK: usize = 4_096;

/// Selects the keys to list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    pub prefix: Vec<u8>,
    /// Only later keys are listed.
    pub after: Option<Key>,
    /// Only keys whose last record is below this offset are listed.
    pub written_before: Offset,
    /// The maximum number of keys. It must be at least 1.
    pub limit: usize,
}

impl KeyRange {
    fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix) && self.after.as_ref().is_none_or(|after| key > after.as_bytes())
    }
}

/// A key whose last readable record is not a tombstone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedKey {
    pub key: Key,
    /// The offset after the key's last readable record.
    pub key_end: Offset,
}

/// One page of keys, in the order of their bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyList {
    pub keys: Vec<ListedKey>,
    /// The key after which the next page starts; `None` if this is the last page.
    pub next: Option<Key>,
}

impl KeyList {
    /// Combines two pages that start at the same key, but come from different partitions or prefixes.
    pub fn merge(&mut self, other: Self, limit: usize) {
        self.keys.extend(other.keys);
        self.keys.sort_by(|a, b| a.key.cmp(&b.key));
        self.keys.dedup_by(|a, b| a.key == b.key);

        let last = (self.keys.len() > limit).then(|| self.keys[limit - 1].key.clone());
        self.next = [self.next.take(), other.next, last].into_iter().flatten().min();
        self.keys.retain(|listed| self.next.as_ref().is_none_or(|next| listed.key <= *next));
    }
}

impl KeyIndex {
    /// Lists one page of the keys in `range`. Waits for the disk.
    ///
    /// # Errors
    /// [`LookupError`].
    pub fn list(&self, range: &KeyRange, ends: ReadableEnds) -> Result<KeyList, LookupError> {
        let mut page = self.query(ends, ReadMode::Blocking, |snapshot| list(snapshot, range))?;
        page.keys.retain(|listed| self.config.stream_of_producer(listed.key.as_bytes()).is_none());
        Ok(page)
    }
}

fn list(snapshot: &Snapshot, range: &KeyRange) -> Result<KeyList, LookupError> {
    let mut recent = first_recent_keys(snapshot, range);
    // The memtables may have further keys after this one.
    let last_known = recent.last().filter(|_| recent.len() > range.limit).cloned();

    let start = range.after.as_ref().map_or(&[][..], Key::as_bytes).max(&range.prefix);
    let runs = snapshot.tables.runs.iter().map(|run| run.seek(start, Offset::ZERO, ReadMode::Blocking));
    let mut cursors = runs.collect::<Result<Vec<_>, _>>()?;

    let mut list = KeyList::default();
    let mut key = Vec::new();
    for _ in 0..SCANNED_KEYS_MAX {
        let is_in_runs = next_key(&cursors, &mut key);
        match recent.first() {
            Some(first) if !is_in_runs || *first <= key => key = recent.pop_first().unwrap_or_default(),
            _ if !is_in_runs || !key.starts_with(&range.prefix) => return Ok(list),
            _ => {}
        }

        let mut last = None;
        for cursor in &mut cursors {
            last = cursor.skip_key(&key)?.or(last);
        }
        let _ = snapshot.visit_memtables(&key, snapshot.readable_end(&key), |entry, _| {
            last = Some(entry);
            ControlFlow::Break(())
        });

        let key_end = last.map_or(Offset::ZERO, Entry::key_end);
        if key_end > snapshot.log_start && key_end <= range.written_before && range.contains(&key) {
            list.keys.extend(Key::new(&key).ok().map(|key| ListedKey { key, key_end }));
        }
        if list.keys.len() >= range.limit || last_known.as_ref() == Some(&key) {
            break;
        }
    }

    let has_more = |key: &[u8]| key.starts_with(&range.prefix);
    let is_unfinished = last_known.is_some()
        || !recent.is_empty()
        || cursors.iter().any(|it| it.item().is_some_and(|it| has_more(it.key)));
    list.next = Key::new(&key).ok().filter(|_| is_unfinished);
    Ok(list)
}

/// Finds the first keys in `range` that the memtables have: one more than the limit, if there are that many.
fn first_recent_keys(snapshot: &Snapshot, range: &KeyRange) -> BTreeSet<Vec<u8>> {
    let mut first = BTreeSet::<Vec<u8>>::new();
    for table in snapshot.tables.memtables().filter(|table| table.read().offsets.start < range.written_before) {
        let slots = table.read().slots();
        for start in (0..slots).step_by(SLOTS_PER_LOCK) {
            let table = table.read();
            for key in (start..slots.min(start + SLOTS_PER_LOCK)).map(|slot| table.key(slot)) {
                let is_late = first.len() > range.limit && first.last().is_some_and(|last| key >= &last[..]);
                if !is_late && range.contains(key) && first.insert(key.to_vec()) && first.len() > range.limit + 1 {
                    first.pop_last();
                }
            }
        }
    }
    first
}
