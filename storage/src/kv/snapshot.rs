//! Stores the latest metadata snapshot. A node receives it if the Raft log entries it needs have been purged.

use super::keys::KeyKind;
use super::{KvStore, SyncMode, WriteBatch};
use crate::Error;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredSnapshot {
    /// The Raft log index after the last entry included in the snapshot; 0 if it contains none.
    pub end_index: u64,
    /// The serialized header that identifies the snapshot. Only the `cluster` crate interprets it.
    pub header: Vec<u8>,
    /// The serialized cluster metadata.
    pub data: Vec<u8>,
}

pub(super) fn put(batch: &mut WriteBatch, snapshot: &StoredSnapshot) {
    let header = [&snapshot.end_index.to_be_bytes(), snapshot.header.as_slice()].concat();
    batch.put(KeyKind::SnapshotHeader.only(), header);
    batch.put(KeyKind::SnapshotData.only(), &snapshot.data);
}

impl KvStore {
    /// Stores a Raft snapshot in place of the previous one. Returns false and stores nothing if the stored snapshot is
    /// newer.
    ///
    /// The write is not synced. This is safe because a crash that loses it also loses all later writes, including the
    /// purge of the Raft log entries that the snapshot covers.
    ///
    /// # Errors
    /// [`Error::Kv`] or [`Error::Corrupt`].
    pub fn save_snapshot(&self, snapshot: &StoredSnapshot) -> Result<bool, Error> {
        let _one_at_a_time = self.snapshot_lock.lock();
        if self.snapshot_header()?.is_some_and(|(end_index, _)| end_index > snapshot.end_index) {
            return Ok(false);
        }
        let mut batch = WriteBatch::default();
        put(&mut batch, snapshot);
        self.write(batch, SyncMode::Later)?;
        Ok(true)
    }

    /// The stored snapshot.
    ///
    /// # Errors
    /// [`Error::Kv`] or [`Error::Corrupt`].
    pub fn snapshot(&self) -> Result<Option<StoredSnapshot>, Error> {
        let Some((end_index, header)) = self.snapshot_header()? else {
            return Ok(None);
        };
        match self.get(&KeyKind::SnapshotData.only())? {
            Some(data) => Ok(Some(StoredSnapshot { end_index, header, data })),
            None => Err(self.corrupt("the snapshot has a header and no data".to_owned())),
        }
    }

    fn snapshot_header(&self) -> Result<Option<(u64, Vec<u8>)>, Error> {
        let Some(stored) = self.get(&KeyKind::SnapshotHeader.only())? else {
            return Ok(None);
        };
        match stored.split_first_chunk::<8>() {
            Some((end_index, header)) => Ok(Some((u64::from_be_bytes(*end_index), header.to_vec()))),
            None => Err(self.corrupt("the snapshot's header is too short".to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::NodeId;
    use uuid::Uuid;

    use super::*;

    /// Only the newest snapshot is kept, even if an older one is finished later.
    #[test]
    fn the_newest_snapshot_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let store = KvStore::open(&directory.path().join("metadata"), NodeId::new(1), Uuid::from_u128(7)).unwrap();
        let snapshot = |end_index: u64| StoredSnapshot {
            end_index,
            header: vec![1, 2],
            data: vec![u8::try_from(end_index).unwrap(); 3 << 20],
        };
        assert_eq!(store.snapshot().unwrap(), None);
        assert!(store.save_snapshot(&snapshot(0)).unwrap());
        assert!(store.save_snapshot(&snapshot(5)).unwrap());
        assert!(!store.save_snapshot(&snapshot(4)).unwrap());
        assert_eq!(store.snapshot().unwrap(), Some(snapshot(5)));
        assert!(store.save_snapshot(&snapshot(5)).unwrap());
    }
}
