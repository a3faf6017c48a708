//! Manages a node's data directory, and opens and creates the partition logs in it. The layout is:
//!
//! ```text
//! <data>/.lock                              locked while a node runs
//!        meta.properties                    format version; node, directory and cluster ids
//!        .kafka_cleanshutdown, boot-id      how the previous run ended
//!        recovery-point-offset-checkpoint   the synced end of each log
//!        replication-offset-checkpoint      the high watermark of each partition
//!        log-start-offset-checkpoint        the log start of each log
//!        cleaner-offset-checkpoint          the first offset of each log that is not compacted
//!        journal/                           checkpoint, 0 to 3: small appends that their segments may lack
//!        metadata/                          RocksDB
//!        <topic>-<partition>/               as in Kafka: .log, .index, .timeindex, partition.metadata; also
//!                                           segment-checkpoint, and sync-failed after a failed sync
//!        <topic>-<partition>.<hex>-delete/  of a deleted topic; will be removed
//!        <topic>-<partition>.<hex>-damaged/ of a damaged replica, until it is re-replicated
//!        <topic>-<partition>.repair-<time>/ original files saved by a repair
//!        <topic>-<partition>.<hex>-stray/   of another topic with the same name; the operator decides
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use tidegate_types::topic_config::Durability;
use tidegate_types::{ClusterId, Limits, Moment, NodeId, Offset, TopicConfig, TopicId, TopicPartition};
use uuid::Uuid;

use crate::Error;
use crate::files::checkpoint::{
    CheckpointEntry, FIRST_DIRTY, HIGH_WATERMARK, LOG_START, LogCheckpoints, OffsetCheckpoint, RECOVERY_POINT,
};
use crate::files::directory_identity::{lock_root, read_identity, refuse, write_identity};
use crate::files::partition_metadata::{METADATA, parse_topic_id, partition_ids, partition_of, write_topic_id};
use crate::files::segment_files::SWAP;
use crate::files::segment_files::{DELETED_DIRECTORY, remove_set_aside};
use crate::files::shutdown_marker::{self, PreviousShutdown};
use crate::io::{DiskSpace, Io, Lock, read_small};
use crate::journal::{Journal, LogKey};
use crate::log::ends::{AllLogEnds, LogEnds};
use crate::log::recovery::{self, RecoveryReport};
use crate::log::{LogConfig, PartitionLog};
use crate::segment::cache::SegmentCache;
use crate::segment::disk::{Disk, FreeSpaceGuard};
use crate::segment::file_limit::FileLimit;
use crate::segment::torn_tail::UNSYNCED_BYTES_MAX;

pub(crate) mod creation;
pub mod disk_pool;
mod journal;
pub(crate) mod removal;
mod replay;

pub use crate::files::directory_identity::DirectoryIdentity;

/// An open data directory.
#[derive(Debug)]
pub struct Store {
    io: Arc<dyn Io>,
    root: PathBuf,
    identity: Mutex<DirectoryIdentity>,
    last_stop: PreviousShutdown,
    recovery_points: Arc<OffsetCheckpoint>,
    high_watermarks: Arc<OffsetCheckpoint>,
    log_starts: Arc<OffsetCheckpoint>,
    first_dirty: Arc<OffsetCheckpoint>,
    log_ends: AllLogEnds,
    disk: Disk,
    _lock: Box<dyn Lock>,
}

impl Store {
    /// Locks the directory for this process, and creates it if it does not exist. A new directory gets the id
    /// `new_directory_id`. Blocks until the journal is replayed.
    ///
    /// # Errors
    /// [`Error::Directory`] if another process uses the directory, or if it belongs to another node or has another
    /// format version; [`Error::Io`], [`Error::Corrupt`].
    pub fn open(io: Arc<dyn Io>, root: &Path, node_id: NodeId, new_directory_id: Uuid) -> Result<Self, Error> {
        io.create_dir_all(root).map_err(Error::io("create", root))?;
        let lock = lock_root(io.as_ref(), root)?;
        let found = read_identity(io.as_ref(), root)?;
        let is_new = found.is_none();
        let identity = match found {
            Some(found) if found.node_id != node_id => {
                return Err(refuse(root, &format!("it belongs to node {}, not to node {node_id}", found.node_id)));
            }
            Some(found) => found,
            None => {
                // Create the journal first, because a directory with `meta.properties` but no journal counts as
                // damaged.
                Journal::create(io.as_ref(), root)?;
                let identity = DirectoryIdentity { node_id, directory_id: new_directory_id, cluster_id: None };
                write_identity(io.as_ref(), root, &identity)?;
                identity
            }
        };
        // The directory must survive a crash, even if an earlier process has created it and was killed before its sync.
        io.sync_dir(root).map_err(Error::io("sync directory", root))?;
        if let Some(parent) = root.parent() {
            let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
            io.sync_dir(parent).map_err(Error::io("sync directory", parent))?;
        }
        remove_set_aside(io.as_ref(), root, DELETED_DIRECTORY)?;
        let recovery_points = Arc::new(OffsetCheckpoint::open(Arc::clone(&io), root.join(RECOVERY_POINT))?);
        let suspects = Arc::default();
        let journal = Arc::new(replay::recover(&io, root, &suspects, &recovery_points)?);
        let last_stop = shutdown_marker::begin(io.as_ref(), root, is_new)?;
        let high_watermarks = Arc::new(OffsetCheckpoint::open_or_begin(Arc::clone(&io), root.join(HIGH_WATERMARK))?);
        let log_starts = Arc::new(OffsetCheckpoint::open(Arc::clone(&io), root.join(LOG_START))?);
        let first_dirty = Arc::new(OffsetCheckpoint::open_or_reset(Arc::clone(&io), root.join(FIRST_DIRTY))?);
        let free_space = Arc::new(FreeSpaceGuard::new(Arc::clone(&io), root, 0));
        let cache = Arc::new(SegmentCache::new(Limits::default().cached_files));
        let open_files = FileLimit::new(usize::MAX);
        let recovered = Arc::default();
        let disk = Disk { io: Arc::clone(&io), cache, open_files, free_space, recovered, suspects, journal };
        let identity = Mutex::new(identity);
        Ok(Self {
            io,
            root: root.to_owned(),
            identity,
            last_stop,
            recovery_points,
            high_watermarks,
            log_starts,
            first_dirty,
            log_ends: AllLogEnds::default(),
            disk,
            _lock: lock,
        })
    }

    /// Keeps `bytes` bytes of disk space free, or a sixteenth of the disk if that is less. Records may not use this
    /// reserve, because operations that free disk space must first write a little data themselves.
    #[must_use]
    pub fn keeping_free(mut self, bytes: u64) -> Self {
        self.disk.free_space = Arc::new(FreeSpaceGuard::new(Arc::clone(&self.io), &self.root, bytes));
        self
    }

    /// Applies the limits on open segment files; see [`PartitionLog::keep_within_file_limit`]. Call this before any log
    /// is opened.
    #[must_use]
    pub fn keeping_open(mut self, limits: &Limits) -> Self {
        self.disk.open_files = FileLimit::new(limits.partition_files);
        self.disk.cache = Arc::new(SegmentCache::new(limits.cached_files));
        self
    }

    /// The number of logs that keep their active segment open.
    pub fn open_files(&self) -> usize {
        self.disk.open_files.used()
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Measures the free space, and updates whether records are accepted. May wait for the disk.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn check_room(&self) -> Result<DiskSpace, Error> {
        self.disk.free_space.check()
    }

    /// Returns an explanation if records are being rejected because the disk is full, as of the last write or
    /// [`Store::check_room`].
    pub fn why_full(&self) -> Option<String> {
        self.disk.free_space.why_full()
    }

    /// The directory of the metadata's RocksDB.
    pub fn metadata_path(&self) -> PathBuf {
        self.root.join("metadata")
    }

    /// The ids of the node, the directory and the cluster.
    pub fn identity(&self) -> DirectoryIdentity {
        *self.identity.lock()
    }

    /// Saves the cluster's id when the node joins its first cluster.
    ///
    /// # Errors
    /// [`Error::Directory`] if the directory belongs to another cluster; [`Error::Io`].
    pub fn join_cluster(&self, cluster_id: ClusterId) -> Result<(), Error> {
        let mut identity = self.identity.lock();
        match identity.cluster_id {
            Some(known) if known == cluster_id => Ok(()),
            Some(known) => Err(refuse(&self.root, &format!("it belongs to cluster {known}, not to {cluster_id}"))),
            None => {
                let joined = DirectoryIdentity { cluster_id: Some(cluster_id), ..*identity };
                write_identity(self.io.as_ref(), &self.root, &joined)?;
                *identity = joined;
                Ok(())
            }
        }
    }

    /// Opens the log of a partition, and creates it if it does not exist. Blocks until the log is recovered.
    ///
    /// If the partition's directory belongs to an earlier topic with the same name, that directory is renamed and kept,
    /// and a new one is created. If a producer's last write time was not saved, `now` is used in its place.
    ///
    /// # Errors
    /// [`Error::Corrupt`] with path and position if the log is damaged; [`Error::Io`].
    pub fn open_log(
        &self,
        tp: &TopicPartition,
        topic: TopicId,
        config: &TopicConfig,
        now: Moment,
    ) -> Result<(PartitionLog, RecoveryReport), Error> {
        let directory = self.root.join(tp.to_string());
        let key = LogKey { topic, partition: tp.partition };
        self.settle_before_opening(key, &directory)?;
        self.note_lost_segments(tp, topic, &directory)?;

        let identity_path = directory.join(METADATA);
        let known = read_small(self.io.as_ref(), &identity_path).map_err(Error::io("read", &identity_path))?;
        match known.map(|bytes| parse_topic_id(&bytes)) {
            Some(Some(found)) if found == topic => {
                // An interrupted creation may not have synced this file's name, which must be durable before any
                // segment.
                if !self.holds_segments(&directory)? {
                    self.io.sync_dir(&directory).map_err(Error::io("sync directory", &directory))?;
                }
            }
            Some(Some(found)) => {
                // Keep the high watermark. If it was not removed by a topic deletion, then `partition.metadata` is
                // damaged, and the log's records must be reported as lost.
                self.retain_log_notes(|other| other != tp)?;
                // The directory is kept: damage in this small file must not delete a log.
                let aside = self.set_aside(&directory, "stray")?;
                tracing::error!(
                    directory = %aside.display(), topic_id = %found,
                    "the partition directory has another topic's id, so it was moved aside"
                );
                self.make_log_directory(&directory, topic)?;
            }
            Some(None) => {
                return Err(Error::Corrupt {
                    path: identity_path,
                    position: 0,
                    reason: "no valid topic id found".to_owned(),
                });
            }
            None if self.holds_segments(&directory)? => {
                let reason = "the file is missing, although the partition has segments".to_owned();
                return Err(Error::Corrupt { path: identity_path, position: 0, reason });
            }
            None => self.make_log_directory(&directory, topic)?,
        }
        let unsynced_bytes_max = match config.durability {
            Durability::Fsync => Some(UNSYNCED_BYTES_MAX),
            Durability::Replicated => None,
        };
        let checkpoints = self.checkpoints_of(tp);
        let (mut log, mut report) =
            recovery::open(&self.disk, &directory, LogConfig::from(config), unsynced_bytes_max, checkpoints, now)?;
        log.set_key(key);
        self.log_ends.insert(tp, log.ends());

        // Half of the limit stays free for the logs that are written.
        if self.open_files() < self.disk.open_files.max / 2 { log.keep_within_file_limit() } else { log.close_file() }?;
        report.lost_records = self.high_watermarks.get(tp).since(report.log_end);
        if report.lost_records > 0 {
            tracing::error!(partition = %tp, log_end = %report.log_end, records = report.lost_records, "records that were readable are lost");
        }
        Ok((log, report))
    }

    fn checkpoints_of(&self, tp: &TopicPartition) -> LogCheckpoints {
        LogCheckpoints {
            recovery_point: CheckpointEntry::new(&self.recovery_points, tp),
            high_watermark: CheckpointEntry::new(&self.high_watermarks, tp),
            log_start: CheckpointEntry::new(&self.log_starts, tp),
            first_dirty: CheckpointEntry::new(&self.first_dirty, tp),
        }
    }

    /// Adds new logs to the high watermark checkpoint, so that recovery can tell a log that lost its files from one
    /// that never existed. This takes one write for all `logs`; without this call, each log writes the checkpoint
    /// before its first append.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn note_logs(&self, logs: &[TopicPartition]) -> Result<(), Error> {
        self.high_watermarks.raise(logs, Offset::ZERO)
    }

    /// Makes recovery report data loss for a log whose segment files are all gone and whose saved high watermark is 0.
    /// Such a log may have received records after that value was saved. But recovery reports a loss only when a log
    /// ends below its saved high watermark, and no log ends below 0, so this method raises the saved value to 1.
    fn note_lost_segments(&self, tp: &TopicPartition, topic: TopicId, directory: &Path) -> Result<(), Error> {
        let is_foreign = || self.topic_of(tp).is_some_and(|found| found != topic);
        if self.high_watermarks.find(tp) != Some(Offset::ZERO) || (self.holds_segments(directory)? && !is_foreign()) {
            return Ok(());
        }

        tracing::error!(partition = %tp, "the log's segments are missing; the number of lost records is unknown");
        self.high_watermarks.raise(std::slice::from_ref(tp), Offset::ZERO.checked_add(1).unwrap_or(Offset::MAX))
    }

    /// Removes all files of a partition except `partition.metadata`. Blocks until they are removed.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn empty_log(&self, tp: &TopicPartition) -> Result<(), Error> {
        let directory = self.root.join(tp.to_string());
        for entry in self.io.list(&directory).map_err(Error::io("list", &directory))? {
            if !entry.is_dir && entry.name != METADATA {
                let path = directory.join(entry.name);
                self.io.remove_file(&path).map_err(Error::io("remove", &path))?;
            }
        }
        self.io.sync_dir(&directory).map_err(Error::io("sync directory", &directory))
    }

    /// The names of all partition directories, including those of partitions that are not in the metadata.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn partition_directories(&self) -> Result<Vec<String>, Error> {
        let entries = self.io.list(&self.root).map_err(Error::io("list", &self.root))?;
        let is_partition =
            |name: &str| name.rsplit_once('-').is_some_and(|(topic, n)| !topic.is_empty() && n.parse::<u32>().is_ok());
        Ok(entries
            .into_iter()
            .filter(|entry| entry.is_dir && is_partition(&entry.name))
            .map(|entry| entry.name)
            .collect())
    }

    /// The topic id stored in a partition's directory; `None` if the directory is missing or the id cannot be read.
    pub fn topic_of(&self, tp: &TopicPartition) -> Option<TopicId> {
        partition_ids(self.io.as_ref(), &self.root.join(tp.to_string())).map(|(topic, _)| topic)
    }

    /// The id of the machine's current boot, if the system has one.
    pub fn boot_id(&self) -> Option<String> {
        self.io.boot_id()
    }

    /// Saves the logs' recovery points. The next startup rejects a log that is damaged below its recovery point or ends
    /// before it.
    ///
    /// All other partitions keep their recovery points, including partitions that could not be opened.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn write_recovery_points(&self, synced: &BTreeMap<TopicPartition, Offset>) -> Result<(), Error> {
        self.recovery_points.set(self.log_ends.bounded(synced, LogEnds::synced))
    }

    /// Bytes that recovery has read so far.
    pub fn recovered_bytes(&self) -> u64 {
        self.disk.recovered.load(Ordering::Relaxed)
    }

    /// How the node's previous run ended.
    pub fn last_stop(&self) -> PreviousShutdown {
        self.last_stop
    }

    /// Empties the journal (write-ahead log) and writes the clean shutdown marker. If some records are still durable
    /// only in the journal, does neither, so that the next startup replays those records. This must be the last call on
    /// the store.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn note_clean_stop(&self, broker_epoch: u64) -> Result<(), Error> {
        if self.disk.journal.stop()? {
            shutdown_marker::end(self.io.as_ref(), &self.root, broker_epoch)
        } else {
            Ok(())
        }
    }

    /// Saves the high watermarks. Recovery compares them with the logs, and reports lost records.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn write_high_watermarks(&self, readable: &BTreeMap<TopicPartition, Offset>) -> Result<(), Error> {
        self.high_watermarks.set(self.log_ends.bounded(readable, LogEnds::written))
    }

    /// Removes the partitions' entries in the data directory's checkpoint files, before their files are removed. A new
    /// topic with the same name then starts empty.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn forget(&self, gone: &[TopicPartition]) -> Result<(), Error> {
        let gone = BTreeSet::from_iter(gone);
        self.retain_notes(|tp| !gone.contains(tp))
    }

    /// Removes the checkpoint entries and journal records of all partitions for which `is_known` returns false.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn retain_notes(&self, is_known: impl Fn(&TopicPartition) -> bool) -> Result<(), Error> {
        self.retain_log_notes(&is_known)?;
        self.high_watermarks.retain(is_known)
    }

    /// Removes the checkpoint entries and journal (write-ahead log) records of the partitions for which `is_known`
    /// returns false. Unlike [`Store::retain_notes`], keeps their high watermarks.
    fn retain_log_notes(&self, is_known: impl Fn(&TopicPartition) -> bool) -> Result<(), Error> {
        self.disk.journal.void(|_, directory| directory.and_then(partition_of).is_some_and(|tp| !is_known(&tp)))?;
        self.log_ends.retain(&is_known);
        self.recovery_points.retain(&is_known)?;
        self.log_starts.retain(&is_known)?;
        self.first_dirty.retain(is_known)
    }

    fn holds_segments(&self, directory: &Path) -> Result<bool, Error> {
        match self.io.list(directory) {
            Ok(entries) => Ok(entries.iter().any(|entry| entry.name.ends_with(".log") || entry.name.ends_with(SWAP))),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(Error::io("list", directory)(error)),
        }
    }

    fn make_log_directory(&self, directory: &Path, topic: TopicId) -> Result<(), Error> {
        self.io.create_dir_all(directory).map_err(Error::io("create", directory))?;
        self.io.sync_dir(&self.root).map_err(Error::io("sync directory", &self.root))?;
        write_topic_id(self.io.as_ref(), directory, topic)
    }
}

#[cfg(test)]
mod tests;
