//! Stores the Raft log: its entries, the vote, and the committed and purged positions.
//!
//! ```text
//!   last purged │ first entry … last entry │      without gaps
//! ```

use std::ops::Range;

use super::keys::{self, KeyKind};
use super::{KvStore, SyncMode, WriteBatch};
use crate::Error;

/// An entry of the Raft log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecord {
    pub index: u64,
    /// The serialized Raft entry. Only the `cluster` crate interprets these bytes.
    pub value: Vec<u8>,
}

impl KvStore {
    /// Appends entries to the Raft log, and syncs them to disk.
    ///
    /// # Errors
    /// [`Error::Kv`]. Whether the entries reached the disk is then unknown until the store is reopened.
    pub fn append_entries(&self, entries: &[LogRecord]) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        for entry in entries {
            batch.put(keys::log_entry(entry.index), &entry.value);
        }
        self.write(batch, SyncMode::Wait)
    }

    /// Reads the Raft log entries with an index in `range`: at most `bytes_max` bytes, but at least one entry if there
    /// is any.
    ///
    /// # Errors
    /// [`Error::Kv`] or [`Error::Corrupt`].
    pub fn read_entries(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogRecord>, Error> {
        let mut entries = Vec::new();
        let mut room = bytes_max;
        self.scan(&keys::log_entry(range.start), &keys::log_entry(range.end.max(range.start)), |key, value| {
            if !entries.is_empty() && value.len() > room {
                return Ok(false);
            }
            room = room.saturating_sub(value.len());
            entries.push(LogRecord { index: self.index_of(key)?, value: value.to_vec() });
            Ok(true)
        })?;
        Ok(entries)
    }

    /// Reads the last entry of the Raft log, if there is one.
    ///
    /// # Errors
    /// [`Error::Kv`] or [`Error::Corrupt`].
    pub fn last_entry(&self) -> Result<Option<LogRecord>, Error> {
        let mut last = None;
        let mut keep = |key: &[u8], value: &[u8]| {
            last = Some(LogRecord { index: self.index_of(key)?, value: value.to_vec() });
            Ok(false)
        };
        self.with_db(|db| db.last(&KeyKind::LogEntry.only()[..]..&keys::LOG_END[..], &mut keep))?;
        Ok(last)
    }

    /// Removes all Raft log entries from index `first` on, and syncs the change to disk.
    ///
    /// Without the sync, a crash could bring the removed entries back, and they would conflict with the entries that
    /// replace them.
    ///
    /// # Errors
    /// [`Error::Kv`].
    pub fn truncate_entries(&self, first: u64) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        batch.delete_range(keys::log_entry(first).as_slice(), keys::LOG_END.as_slice());
        self.write(batch, SyncMode::Wait)
    }

    /// Removes all Raft log entries up to and including `last`, and saves `last_purged` in the same write.
    ///
    /// # Errors
    /// [`Error::Kv`].
    pub fn purge_entries(&self, last: u64, last_purged: &[u8]) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        let end = match last.checked_add(1) {
            Some(next) => keys::log_entry(next).to_vec(),
            None => keys::LOG_END.to_vec(),
        };
        batch.delete_range(keys::log_entry(0), end);
        batch.put(KeyKind::LastPurged.only(), last_purged);
        self.write(batch, SyncMode::Wait)
    }

    /// Reads the position of the last purged Raft log entry, which [`KvStore::purge_entries`] saved.
    ///
    /// # Errors
    /// [`Error::Kv`] or [`Error::Corrupt`].
    pub fn last_purged(&self) -> Result<Option<Vec<u8>>, Error> {
        self.get(&KeyKind::LastPurged.only())
    }

    /// Saves the Raft vote, and syncs it to disk. A node that forgets its vote could vote twice.
    ///
    /// # Errors
    /// [`Error::Kv`].
    pub fn save_vote(&self, vote: &[u8]) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        batch.put(KeyKind::Vote.only(), vote);
        self.write(batch, SyncMode::Wait)
    }

    /// Reads the saved Raft vote.
    ///
    /// # Errors
    /// [`Error::Kv`] or [`Error::Corrupt`].
    pub fn vote(&self) -> Result<Option<Vec<u8>>, Error> {
        self.get(&KeyKind::Vote.only())
    }

    /// Saves the store generations, and syncs them to disk.
    ///
    /// A store generation is a counter that a node keeps incrementing on disk, so that the other voters can detect that
    /// its metadata store was restored from an older copy.
    ///
    /// # Errors
    /// [`Error::Kv`].
    pub fn save_generations(&self, generations: &[u8]) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        batch.put(KeyKind::StoreGenerations.only(), generations);
        self.write(batch, SyncMode::Wait)
    }

    /// Reads the saved store generations. A store generation is a counter that a node keeps incrementing on disk, so
    /// that the other voters can detect that its metadata store was restored from an older copy.
    ///
    /// # Errors
    /// [`Error::Kv`] or [`Error::Corrupt`].
    pub fn generations(&self) -> Result<Option<Vec<u8>>, Error> {
        self.get(&KeyKind::StoreGenerations.only())
    }

    /// Saves the position of the last committed Raft entry, or removes it if `committed` is `None`. The saved position
    /// only makes the next startup faster, so the write is not synced.
    ///
    /// # Errors
    /// [`Error::Kv`].
    pub fn save_committed(&self, committed: Option<&[u8]>) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        match committed {
            Some(committed) => batch.put(KeyKind::Committed.only(), committed),
            None => batch.delete(KeyKind::Committed.only()),
        }
        self.write(batch, SyncMode::Later)
    }

    /// Reads the position of the last committed Raft entry, which [`KvStore::save_committed`] saved.
    ///
    /// # Errors
    /// [`Error::Kv`] or [`Error::Corrupt`].
    pub fn committed(&self) -> Result<Option<Vec<u8>>, Error> {
        self.get(&KeyKind::Committed.only())
    }

    /// Rejects a Raft log with gaps. Raft assumes that all entries before the last one exist.
    pub(super) fn check_log_is_contiguous(&self) -> Result<(), Error> {
        let mut previous: Option<u64> = None;
        self.scan(&KeyKind::LogEntry.only(), &keys::LOG_END, |key, _| {
            let index = self.index_of(key)?;
            match previous {
                Some(before) if before.checked_add(1) != Some(index) => {
                    Err(self.corrupt(format!("the Raft log skips from entry {before} to entry {index}")))
                }
                _ => {
                    previous = Some(index);
                    Ok(true)
                }
            }
        })
    }

    fn index_of(&self, key: &[u8]) -> Result<u64, Error> {
        keys::log_index(key).ok_or_else(|| self.corrupt(format!("{key:?} is not a valid Raft log key")))
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::NodeId;
    use uuid::Uuid;

    use super::*;

    fn open(directory: &tempfile::TempDir) -> Result<KvStore, Error> {
        KvStore::open(&directory.path().join("metadata"), NodeId::new(1), Uuid::from_u128(7))
    }

    fn entries(indexes: Range<u64>) -> Vec<LogRecord> {
        indexes.map(|index| LogRecord { index, value: format!("entry {index}").into_bytes() }).collect()
    }

    fn indexes(entries: &[LogRecord]) -> Vec<u64> {
        entries.iter().map(|entry| entry.index).collect()
    }

    /// Truncating and purging remove exactly the given entries, even after the store is opened again.
    #[test]
    fn the_log_is_cut_where_it_is_told() {
        let directory = tempfile::tempdir().unwrap();
        let store = open(&directory).unwrap();
        assert_eq!(store.last_entry().unwrap(), None);
        store.append_entries(&entries(0..300)).unwrap();
        store.truncate_entries(280).unwrap();
        store.purge_entries(255, b"255").unwrap();
        let check = |store: &KvStore| {
            assert_eq!(indexes(&store.read_entries(0..u64::MAX, usize::MAX).unwrap()), (256..280).collect::<Vec<_>>());
            assert_eq!(indexes(&store.read_entries(250..258, usize::MAX).unwrap()), [256, 257]);
            assert_eq!(store.read_entries(Range { start: 9, end: 3 }, usize::MAX).unwrap(), []);
            assert_eq!(store.last_entry().unwrap(), entries(279..280).pop());
            assert_eq!(store.last_purged().unwrap().as_deref(), Some(&b"255"[..]));
        };
        check(&store);
        drop(store);
        check(&open(&directory).unwrap());
    }

    /// A read returns as many entries as fit, and at least one if there is any.
    #[test]
    fn reads_are_bounded_in_bytes() {
        let directory = tempfile::tempdir().unwrap();
        let store = open(&directory).unwrap();
        store.append_entries(&entries(0..9)).unwrap();
        assert_eq!(indexes(&store.read_entries(0..9, 0).unwrap()), [0]);
        assert_eq!(indexes(&store.read_entries(2..9, 3 * "entry 2".len()).unwrap()), [2, 3, 4]);
    }

    /// Vote and committed position are read as they were written, even after the store is opened again.
    #[test]
    fn what_raft_must_remember_is_remembered() {
        let directory = tempfile::tempdir().unwrap();
        let store = open(&directory).unwrap();
        assert_eq!((store.vote().unwrap(), store.committed().unwrap()), (None, None));
        store.save_vote(b"first").unwrap();
        store.save_vote(b"second").unwrap();
        store.save_committed(Some(b"third")).unwrap();
        drop(store);
        let store = open(&directory).unwrap();
        assert_eq!(store.vote().unwrap().as_deref(), Some(&b"second"[..]));
        assert_eq!(store.committed().unwrap().as_deref(), Some(&b"third"[..]));
        store.save_committed(None).unwrap();
        assert_eq!(store.committed().unwrap(), None);
    }

    /// A log with a gap is rejected when it is opened.
    #[test]
    fn a_hole_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let store = open(&directory).unwrap();
        store.append_entries(&entries(0..3)).unwrap();
        store.append_entries(&entries(4..5)).unwrap();
        drop(store);
        let error = open(&directory).unwrap_err();
        assert!(
            matches!(&error, Error::Corrupt { reason, .. } if reason.contains("from entry 2 to entry 4")),
            "{error}"
        );
    }
}
