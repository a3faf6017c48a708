//! Stores the cluster metadata that results from applying the Raft log. Each object has its own key, so a change writes
//! only the affected objects.

use super::keys::{self, KeyKind, MetadataKey};
use super::snapshot::StoredSnapshot;
use super::{KvStore, SyncMode, WriteBatch, snapshot};
use crate::Error;

/// The metadata changes that result from applying one or more Raft log entries. They are written atomically.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetadataBatch {
    /// The metadata entries to insert or overwrite.
    pub puts: Vec<(MetadataKey, Vec<u8>)>,
    /// The keys of the metadata entries to delete.
    pub deletes: Vec<MetadataKey>,
    /// The encoded position of the last Raft log entry that these changes include.
    pub applied: Vec<u8>,
}

impl MetadataBatch {
    fn add_to(self, batch: &mut WriteBatch) {
        for key in self.deletes {
            batch.delete(key.encode());
        }
        for (key, value) in self.puts {
            batch.put(key.encode(), value);
        }
        batch.put(KeyKind::Applied.only(), self.applied);
    }
}

impl KvStore {
    /// Applies a batch of metadata changes: first the deletes, then the puts.
    ///
    /// The write is not synced. If a crash loses it, the node applies the changes again from the Raft log.
    ///
    /// # Errors
    /// [`Error::Kv`].
    pub fn write_metadata(&self, changes: MetadataBatch) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        changes.add_to(&mut batch);
        self.write(batch, SyncMode::Later)
    }

    /// Installs a Raft snapshot in one write: stores the snapshot `from`, and replaces all metadata with `state`. The
    /// write is synced, because after a crash this node could not rebuild the new state from its own Raft log.
    ///
    /// # Errors
    /// [`Error::Kv`].
    pub fn replace_metadata(&self, state: MetadataBatch, from: &StoredSnapshot) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        for (first, end) in keys::METADATA {
            batch.delete_range(first, end);
        }
        state.add_to(&mut batch);
        snapshot::put(&mut batch, from);
        let _one_at_a_time = self.snapshot_lock.lock();
        self.write(batch, SyncMode::Wait)
    }

    /// The position up to which the Raft log has been applied to the metadata; `None` if no entry was ever applied.
    ///
    /// # Errors
    /// [`Error::Kv`] or [`Error::Corrupt`].
    pub fn applied(&self) -> Result<Option<Vec<u8>>, Error> {
        self.get(&KeyKind::Applied.only())
    }

    /// All metadata, ordered by key.
    ///
    /// # Errors
    /// [`Error::Kv`] or [`Error::Corrupt`].
    pub fn metadata(&self) -> Result<Vec<(MetadataKey, Vec<u8>)>, Error> {
        let mut records = Vec::new();
        for (first, end) in keys::METADATA {
            self.scan(&first, &end, |key, value| {
                let key = MetadataKey::decode(key)
                    .ok_or_else(|| self.corrupt(format!("{key:?} is not a valid metadata key")))?;
                records.push((key, value.to_vec()));
                Ok(true)
            })?;
        }
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::{NodeId, TopicId};
    use uuid::Uuid;

    use super::*;

    fn open(directory: &tempfile::TempDir) -> KvStore {
        KvStore::open(&directory.path().join("metadata"), NodeId::new(1), Uuid::from_u128(7)).unwrap()
    }

    fn put(key: MetadataKey, value: &str) -> (MetadataKey, Vec<u8>) {
        (key, value.as_bytes().to_vec())
    }

    /// A change affects only its own keys. Replacing the metadata removes all old keys.
    #[test]
    fn the_state_is_what_was_written_last() {
        let directory = tempfile::tempdir().unwrap();
        let store = open(&directory);
        let node = MetadataKey::Node(NodeId::new(1));
        let topic = |n| MetadataKey::Topic(TopicId::new(Uuid::from_u128(n)));
        let named = || put(MetadataKey::Producer("meter-7".to_owned()), "p");
        let first = vec![
            put(MetadataKey::Cluster, "c"),
            put(node.clone(), "n"),
            put(topic(1), "t1"),
            put(topic(2), "t2"),
            named(),
        ];
        store.write_metadata(MetadataBatch { puts: first, deletes: vec![], applied: b"4".to_vec() }).unwrap();
        store
            .write_metadata(MetadataBatch {
                puts: vec![put(topic(2), "t2'")],
                deletes: vec![topic(1)],
                applied: b"5".to_vec(),
            })
            .unwrap();
        drop(store);
        let store = open(&directory);
        assert_eq!(
            store.metadata().unwrap(),
            [put(MetadataKey::Cluster, "c"), put(node, "n"), put(topic(2), "t2'"), named()]
        );
        assert_eq!(store.applied().unwrap().as_deref(), Some(&b"5"[..]));

        store.save_vote(b"vote").unwrap();
        let snapshot = StoredSnapshot { end_index: 10, header: b"h".to_vec(), data: b"d".to_vec() };
        let state = MetadataBatch { puts: vec![put(topic(3), "t3")], deletes: vec![], applied: b"9".to_vec() };
        store.replace_metadata(state, &snapshot).unwrap();
        assert_eq!(store.metadata().unwrap(), [put(topic(3), "t3")]);
        assert_eq!(store.applied().unwrap().as_deref(), Some(&b"9"[..]));
        assert_eq!(store.snapshot().unwrap(), Some(snapshot));
        assert_eq!(store.vote().unwrap().as_deref(), Some(&b"vote"[..]));
    }
}
