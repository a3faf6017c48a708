//! The interface between the metadata store and the key-value engine under it. A node uses RocksDB, and the simulator
//! uses a map that loses unsynced writes.

use std::fmt::Debug;
use std::ops::Range;

use crate::Error;

/// Receives a key and its value during a scan, and returns whether the scan continues.
pub type Visitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<bool, Error> + 'a;

/// An ordered, durable map of byte strings. All methods block, and fail with [`Error::Kv`] or [`Error::Corrupt`].
pub trait KvEngine: Send + Sync + Debug {
    /// Returns the key's value, if the key exists.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error>;

    /// Applies all changes of the batch atomically. If a write survives a crash, all earlier writes do too.
    fn write(&self, batch: WriteBatch, sync: SyncMode) -> Result<(), Error>;

    /// Passes the entries in `keys` to `visit` in ascending order.
    fn scan(&self, keys: Range<&[u8]>, visit: &mut Visitor<'_>) -> Result<(), Error>;

    /// Passes the entry with the highest key in `keys` to `visit`, if there is one.
    fn last(&self, keys: Range<&[u8]>, visit: &mut Visitor<'_>) -> Result<(), Error>;
}

/// Whether a write waits for the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncMode {
    /// The write waits until it is synced to disk, so it and all earlier writes survive a crash.
    Wait,
    /// The write does not wait for a disk sync, so a machine crash can lose it. If it is lost, all later writes are
    /// lost too.
    Later,
}

/// One change in a [`WriteBatch`].
#[derive(Debug, Clone)]
pub enum KvChange {
    Put { key: Vec<u8>, value: Vec<u8> },
    Delete(Vec<u8>),
    DeleteRange(Range<Vec<u8>>),
}

/// A list of changes that are applied in order and atomically: either all of them take effect, or none.
#[derive(Debug, Clone, Default)]
pub struct WriteBatch(pub Vec<KvChange>);

impl WriteBatch {
    pub(super) fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.0.push(KvChange::Put { key: key.as_ref().to_vec(), value: value.as_ref().to_vec() });
    }

    pub(super) fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.0.push(KvChange::Delete(key.as_ref().to_vec()));
    }

    pub(super) fn delete_range(&mut self, first: impl AsRef<[u8]>, end: impl AsRef<[u8]>) {
        self.0.push(KvChange::DeleteRange(first.as_ref().to_vec()..end.as_ref().to_vec()));
    }
}
