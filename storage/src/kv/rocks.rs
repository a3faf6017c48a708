//! Implements the metadata store's key-value engine with RocksDB.

use std::ops::Range;
use std::path::{Path, PathBuf};

use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, DBRawIterator, ErrorKind, LogLevel, Options, ReadOptions,
    WriteOptions,
};

use super::engine::{KvChange, KvEngine, SyncMode, Visitor, WriteBatch};
use crate::Error;

/// The size of a RocksDB memtable, which buffers writes until they are flushed to a table file. RocksDB keeps at most
/// two memtables.
const WRITE_BUFFER_BYTES: usize = 2 << 20;
/// The size of RocksDB's block cache. It is small because the `cluster` crate already keeps the metadata in memory.
const BLOCK_CACHE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct RocksDb {
    path: PathBuf,
    db: DB,
}

impl RocksDb {
    /// Opens or creates the database in the directory `path`.
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        let db = DB::open(&options(), path).map_err(|error| open_error(path, &error))?;
        sync_parent(path)?;
        Ok(Self { path: path.to_owned(), db })
    }

    fn iterator(&self, keys: Range<&[u8]>) -> DBRawIterator<'_> {
        let mut options = ReadOptions::default();
        options.set_iterate_range(keys);
        self.db.raw_iterator_opt(options)
    }
}

impl KvEngine for RocksDb {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.db.get(key).map_err(|error| kv_error(&self.path, &error))
    }

    fn write(&self, WriteBatch(changes): WriteBatch, sync: SyncMode) -> Result<(), Error> {
        let mut batch = rocksdb::WriteBatch::default();
        for change in changes {
            match change {
                KvChange::Put { key, value } => batch.put(key, value),
                KvChange::Delete(key) => batch.delete(key),
                KvChange::DeleteRange(keys) => batch.delete_range(keys.start, keys.end),
            }
        }

        let mut options = WriteOptions::default();
        options.set_sync(sync == SyncMode::Wait);
        self.db.write_opt(batch, &options).map_err(|error| kv_error(&self.path, &error))
    }

    fn scan(&self, keys: Range<&[u8]>, visit: &mut Visitor<'_>) -> Result<(), Error> {
        let mut iterator = self.iterator(keys);
        iterator.seek_to_first();
        while let Some((key, value)) = iterator.item() {
            if !visit(key, value)? {
                return Ok(());
            }
            iterator.next();
        }
        iterator.status().map_err(|error| kv_error(&self.path, &error))
    }

    fn last(&self, keys: Range<&[u8]>, visit: &mut Visitor<'_>) -> Result<(), Error> {
        let mut iterator = self.iterator(keys);
        iterator.seek_to_last();
        if let Some((key, value)) = iterator.item() {
            visit(key, value)?;
        }
        iterator.status().map_err(|error| kv_error(&self.path, &error))
    }
}

fn options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_compression_type(DBCompressionType::None);
    options.set_paranoid_checks(true);
    options.set_track_and_verify_wals_in_manifest(true);
    // RocksDB's defaults need hundreds of MiB, which is too much for an idle node.
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options.set_max_write_buffer_number(2);
    options.set_max_open_files(64);
    options.set_max_background_jobs(2);
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&Cache::new_lru_cache(BLOCK_CACHE_BYTES));
    options.set_block_based_table_factory(&table);
    // All errors are returned, so RocksDB's own log is not needed.
    options.set_log_level(LogLevel::Error);
    options.set_keep_log_file_num(1);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_max_manifest_file_size(1 << 20);
    options
}

/// Syncs the directory that contains the store. RocksDB does not do this.
fn sync_parent(path: &Path) -> Result<(), Error> {
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let flags = rustix::fs::OFlags::RDONLY | rustix::fs::OFlags::DIRECTORY | rustix::fs::OFlags::CLOEXEC;
    let synced = rustix::fs::open(parent, flags, rustix::fs::Mode::empty()).and_then(rustix::fs::fsync);
    synced.map_err(|error| Error::Io { action: "sync directory", path: parent.to_owned(), source: error.into() })
}

fn kv_error(path: &Path, error: &rocksdb::Error) -> Error {
    match error.kind() {
        ErrorKind::Corruption => Error::Corrupt { path: path.to_owned(), position: 0, reason: error.to_string() },
        _ => Error::Kv(format!("{}: {error}", path.display())),
    }
}

fn open_error(path: &Path, error: &rocksdb::Error) -> Error {
    let message = error.to_string();
    // RocksDB has no error kind for a store that is in use.
    if error.kind() == ErrorKind::IOError && message.contains("LOCK") {
        return Error::Directory { path: path.to_owned(), reason: format!("another process has it open ({message})") };
    }
    kv_error(path, error)
}
