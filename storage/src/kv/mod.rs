//! The RocksDB store for the Raft log, the vote, the cluster metadata and its snapshot. Topic records are never stored
//! here.
//!
//! When a synced write returns, it survives a crash. All writes share one write-ahead log, so if a write survives, all
//! earlier ones do too. This crate stores bytes; the crate `cluster` defines their meaning.
//!
//! | file | subject | synced |
//! |---|---|---|
//! | `engine.rs`, `rocks.rs` | the key-value interface, and RocksDB behind it | |
//! | `keys.rs` | the keys | |
//! | `raft_log.rs` | entries, vote, committed, last purged | all but committed |
//! | `metadata.rs` | the applied metadata | no: the log has the changes |
//! | `snapshot.rs` | all metadata in one piece | when it is installed |

mod engine;
mod keys;
mod metadata;
mod raft_log;
mod rocks;
mod snapshot;

use std::path::{Path, PathBuf};

use parking_lot::{Mutex, RwLock};
use tidegate_types::NodeId;
use uuid::Uuid;

use crate::Error;
use keys::KeyKind;
use rocks::RocksDb;

pub use engine::{KvChange, KvEngine, SyncMode, Visitor, WriteBatch};
pub use keys::MetadataKey;
pub use metadata::MetadataBatch;
pub use raft_log::LogRecord;
pub use snapshot::StoredSnapshot;

const FORMAT_VERSION: u8 = 1;

/// The RocksDB store for the Raft log and the cluster metadata. Its methods block, and synced writes wait for the disk.
#[derive(Debug)]
pub struct KvStore {
    path: PathBuf,
    store_id: Uuid,
    node_id: NodeId,
    /// The open database. `None` after [`KvStore::close`], which is the only method that takes the write lock.
    db: RwLock<Option<Box<dyn KvEngine>>>,
    /// Held while the stored snapshot is compared and replaced.
    snapshot_lock: Mutex<()>,
}

impl KvStore {
    /// Opens the store at `path`, or creates it with `new_store_id` as its id. The parent directory must exist.
    ///
    /// # Errors
    /// [`Error::Directory`] if the store belongs to another node, has another version or is in use; [`Error::Corrupt`]
    /// or [`Error::Kv`] if it cannot be read.
    pub fn open(path: &Path, node_id: NodeId, new_store_id: Uuid) -> Result<Self, Error> {
        Self::with_engine(Box::new(RocksDb::open(path)?), path, node_id, new_store_id)
    }

    /// Like [`KvStore::open`], with an engine other than RocksDB. `path` is used only in error messages.
    ///
    /// # Errors
    /// As [`KvStore::open`].
    pub fn with_engine(db: Box<dyn KvEngine>, path: &Path, node_id: NodeId, new_store_id: Uuid) -> Result<Self, Error> {
        let store_id = match db.get(&KeyKind::Identity.only())? {
            Some(identity) => check_identity(path, &identity, node_id)?,
            None => {
                create_identity(&*db, path, node_id, new_store_id)?;
                new_store_id
            }
        };
        let store =
            Self { path: path.to_owned(), store_id, node_id, db: RwLock::new(Some(db)), snapshot_lock: Mutex::new(()) };
        store.check_log_is_contiguous()?;
        Ok(store)
    }

    /// A random id, set when the store is created. An emptied or replaced store therefore has another id.
    pub fn store_id(&self) -> Uuid {
        self.store_id
    }

    /// Changes the metadata store's id, so that nodes which know the old id treat the store as replaced.
    ///
    /// # Errors
    /// [`Error::Kv`].
    pub fn set_store_id(&mut self, store_id: Uuid) -> Result<(), Error> {
        self.with_db(|db| write_identity(db, self.node_id, store_id))?;
        self.store_id = store_id;
        Ok(())
    }

    /// The node that has created the store.
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// Closes the RocksDB database, so that a new `KvStore` can open the same directory. Any later read or write
    /// through this `KvStore` returns an error.
    pub fn close(&self) {
        let db = self.db.write().take();
        drop(db);
    }

    fn with_db<T>(&self, work: impl FnOnce(&dyn KvEngine) -> Result<T, Error>) -> Result<T, Error> {
        let guard = self.db.read();
        match guard.as_deref() {
            Some(db) => work(db),
            None => Err(Error::Kv("the store is closed".to_owned())),
        }
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.with_db(|db| db.get(key))
    }

    fn write(&self, batch: WriteBatch, sync: SyncMode) -> Result<(), Error> {
        self.with_db(|db| db.write(batch, sync))
    }

    /// Passes the entries in `[from, to)` to `take`, in order, until it returns false.
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        mut take: impl FnMut(&[u8], &[u8]) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        self.with_db(|db| db.scan(from..to, &mut take))
    }

    fn corrupt(&self, reason: String) -> Error {
        corrupt(&self.path, reason)
    }
}

fn check_identity(path: &Path, identity: &[u8], node_id: NodeId) -> Result<Uuid, Error> {
    let Some((version, rest)) = identity.split_first() else {
        return Err(corrupt(path, "the store's identity entry is empty".to_owned()));
    };
    if *version != FORMAT_VERSION {
        let reason = format!("its metadata has format version {version}; this program reads version {FORMAT_VERSION}");
        return Err(Error::Directory { path: path.to_owned(), reason });
    }
    let (Some(store_id), Some(owner)) = (rest.first_chunk::<16>(), rest.last_chunk::<8>()) else {
        return Err(corrupt(path, "the store's identity entry is too short".to_owned()));
    };
    let owner = NodeId::new(u64::from_be_bytes(*owner));
    if rest.len() != 16 + 8 {
        return Err(corrupt(path, format!("the store's identity entry has {} bytes, not 25", identity.len())));
    }
    if owner != node_id {
        let reason = format!(
            "it belongs to node {owner}, not to node {node_id}; start with node id {owner}, or give node {node_id} a directory of its own"
        );
        return Err(Error::Directory { path: path.to_owned(), reason });
    }
    Ok(Uuid::from_bytes(*store_id))
}

fn create_identity(db: &dyn KvEngine, path: &Path, node_id: NodeId, store_id: Uuid) -> Result<(), Error> {
    // Only an empty store is new. If it has a vote but no id, data is lost.
    let all_keys: std::ops::Range<&[u8]> = &[0]..&[u8::MAX];
    db.scan(all_keys, &mut |_, _| Err(corrupt(path, "the store's identity is missing".to_owned())))?;
    write_identity(db, node_id, store_id)
}

fn write_identity(db: &dyn KvEngine, node_id: NodeId, store_id: Uuid) -> Result<(), Error> {
    let mut batch = WriteBatch::default();
    let identity = [&[FORMAT_VERSION][..], store_id.as_bytes(), &node_id.get().to_be_bytes()].concat();
    batch.put(KeyKind::Identity.only(), identity);
    db.write(batch, SyncMode::Wait)
}

fn corrupt(path: &Path, reason: String) -> Error {
    Error::Corrupt { path: path.to_owned(), position: 0, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::new(1);
    const ID: Uuid = Uuid::from_u128(7);

    /// A store keeps its id, even if it is later opened with a different `new_store_id`.
    #[test]
    fn the_store_id_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("metadata");
        assert_eq!(KvStore::open(&path, NODE, ID).unwrap().store_id(), ID);
        assert_eq!(KvStore::open(&path, NODE, Uuid::from_u128(8)).unwrap().store_id(), ID);
    }

    /// A node cannot open another node's store, because the store holds the other node's Raft vote.
    #[test]
    fn another_nodes_store_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("metadata");
        drop(KvStore::open(&path, NODE, ID).unwrap());
        let error = KvStore::open(&path, NodeId::new(2), ID).unwrap_err();
        assert!(
            matches!(&error, Error::Directory { reason, .. } if reason.contains("belongs to node 1, not to node 2")),
            "{error}"
        );
    }

    /// A store can be opened only once at a time, and again after `close`.
    #[test]
    fn a_store_is_open_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("metadata");
        let store = KvStore::open(&path, NODE, ID).unwrap();
        let error = KvStore::open(&path, NODE, ID).unwrap_err();
        assert!(matches!(&error, Error::Directory { reason, .. } if reason.contains("another process")), "{error}");
        store.close();
        assert!(matches!(store.vote(), Err(Error::Kv(_))));
        assert!(KvStore::open(&path, NODE, ID).is_ok());
    }

    /// A store with an unknown version or a lost id is rejected.
    #[test]
    fn what_cannot_be_read_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("metadata");
        let tamper = |identity: Option<&[u8]>| {
            let store = KvStore::open(&path, NODE, ID).unwrap();
            let mut batch = WriteBatch::default();
            batch.put(KeyKind::Vote.only(), b"vote");
            match identity {
                Some(identity) => batch.put(KeyKind::Identity.only(), identity),
                None => batch.delete(KeyKind::Identity.only()),
            }
            store.write(batch, SyncMode::Wait).unwrap();
        };
        let valid = [&[FORMAT_VERSION][..], ID.as_bytes(), &1u64.to_be_bytes()].concat();
        let restore = || {
            write_identity(&RocksDb::open(&path).unwrap(), NODE, ID).unwrap();
        };
        let newer = [&[FORMAT_VERSION + 1][..], &valid[1..]].concat();
        tamper(Some(&newer));
        assert!(matches!(KvStore::open(&path, NODE, ID), Err(Error::Directory { .. })));
        for broken in [None, Some(&[][..]), Some(&valid[..24]), Some(&[FORMAT_VERSION])] {
            restore();
            tamper(broken);
            assert!(matches!(KvStore::open(&path, NODE, ID), Err(Error::Corrupt { .. })), "{broken:?}");
        }
        restore();
        assert!(KvStore::open(&path, NODE, ID).is_ok());
    }
}
