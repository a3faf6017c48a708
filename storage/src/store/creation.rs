//! Creates many logs at once. The steps are the same as for a single log, but the logs share the syncs of each step:
//!
//! 1. Create the directory, and write the small files under temporary names.
//! 2. Give `partition.metadata` its final name.
//! 3. Create the first segment, and give `leader-epoch-checkpoint` its final name.
//!
//! After a crash or an error in any step, [`Store::open_log`] completes each log.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

use tidegate_types::{LeaderEpoch, Moment, Offset, PartitionIndex, TopicConfig, TopicId, TopicPartition};

use super::Store;
use crate::Error;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::files::partition_metadata::{METADATA, topic_id_text};
use crate::files::segment_files::file_name;
use crate::io::{FileSystem, temporary_of};
use crate::journal::LogKey;
use crate::log::recovery::{self, RecoveryReport};
use crate::log::{LogConfig, PartitionLog};
use crate::segment::ActiveSegment;

/// A log to create.
#[derive(Debug, Clone)]
pub struct NewLog {
    pub id: TopicPartition,
    /// The leader epoch in which this node leads the partition; `None` for a follower.
    pub epoch: Option<LeaderEpoch>,
}

impl NewLog {
    fn key(&self, topic: TopicId) -> LogKey {
        LogKey { topic, partition: self.id.partition }
    }

    fn epochs(&self) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        if let Some(epoch) = self.epoch {
            epochs.begin(epoch, Offset::ZERO);
        }
        epochs
    }
}

impl Store {
    /// Creates many logs of one topic at once. Instead of syncing each new file, it syncs the whole file system, which
    /// also flushes unrelated files.
    ///
    /// Skips a log that already has a directory, a checkpoint entry or batches in the journal (write-ahead log). Open
    /// such a log with [`Store::open_log`].
    ///
    /// # Errors
    /// [`Error::Io`], including when the file system cannot reliably be synced as a whole.
    pub fn create_logs(
        &self,
        topic: TopicId,
        mut logs: Vec<NewLog>,
        config: &TopicConfig,
        now: Moment,
    ) -> Result<BTreeMap<PartitionIndex, (PartitionLog, RecoveryReport)>, Error> {
        let entries = self.io.list(&self.root).map_err(Error::io("list", &self.root))?;
        let existing: HashSet<_> = entries.into_iter().map(|entry| entry.name).collect();
        logs.retain(|log| !existing.contains(&log.id.to_string()) && !self.has_notes_of(log, topic));
        if logs.is_empty() {
            return Ok(BTreeMap::new());
        }
        let keys: HashSet<_> = logs.iter().map(|log| log.key(topic)).collect();
        self.disk.journal.void(|log, _| keys.contains(&log))?;

        let config = LogConfig::from(config);
        let file_system = self.io.file_system(&self.root).map_err(Error::io("sync the file system of", &self.root))?;
        self.step(file_system.as_ref(), &logs, |log, directory| self.write_small_files(log, directory, topic))?;
        self.step(file_system.as_ref(), &logs, |_, directory| self.give_name(&directory.join(METADATA)))?;
        let segments = self.step(file_system.as_ref(), &logs, |log, directory| {
            if log.epoch.is_some() {
                self.give_name(&directory.join(leader_epochs::FILE))?;
            }
            let path = directory.join(file_name(Offset::ZERO, "log"));
            let file = self.io.create(&path).map_err(Error::io("create", &path))?;
            let mut active = ActiveSegment::over(Offset::ZERO, path, file, config.index_interval_bytes);
            active.close(&self.disk);
            Ok(active)
        })?;

        let open = |(new, active): (&NewLog, ActiveSegment)| {
            let directory = self.directory_of(new);
            let checkpoints = self.checkpoints_of(&new.id);
            let (mut log, report) =
                recovery::empty(&self.disk, &directory, config, active, new.epochs(), checkpoints, now);
            log.set_key(new.key(topic));
            self.log_ends.insert(&new.id, log.ends());
            (new.id.partition, (log, report))
        };
        Ok(logs.iter().zip(segments).map(open).collect())
    }

    /// Whether a checkpoint or the journal (write-ahead log) already has an entry for this partition, in which case the
    /// log is not new.
    fn has_notes_of(&self, log: &NewLog, topic: TopicId) -> bool {
        let checkpoints = [&self.recovery_points, &self.high_watermarks, &self.log_starts, &self.first_dirty];
        checkpoints.iter().any(|checkpoint| checkpoint.find(&log.id).is_some())
            || self.disk.journal.is_unsettled(log.key(topic))
    }

    /// Calls `change` with each log and its directory, and makes the changes durable.
    fn step<T>(
        &self,
        file_system: &dyn FileSystem,
        logs: &[NewLog],
        change: impl Fn(&NewLog, &Path) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        /// The maximum number of logs that are created per sync of the file system. The number is limited because a
        /// sync of the file system delays other syncs, such as the one for a Raft vote.
        const LOGS_PER_SYNC: usize = 256;

        let mut results = Vec::with_capacity(logs.len());
        for chunk in logs.chunks(LOGS_PER_SYNC) {
            for log in chunk {
                results.push(change(log, &self.directory_of(log))?);
            }
            file_system.sync().map_err(Error::io("sync the file system of", &self.root))?;
        }
        Ok(results)
    }

    fn directory_of(&self, log: &NewLog) -> PathBuf {
        self.root.join(log.id.to_string())
    }

    fn write_small_files(&self, log: &NewLog, directory: &Path, topic: TopicId) -> Result<(), Error> {
        let write = |name: &str, text: String| {
            let path = temporary_of(&directory.join(name));
            let file = self.io.create(&path).map_err(Error::io("create", &path))?;
            file.write_all_at(&[text.as_bytes()], 0).map_err(Error::io("write", &path))
        };

        self.io.create_dir_all(directory).map_err(Error::io("create", directory))?;
        write(METADATA, topic_id_text(topic))?;
        if log.epoch.is_some() {
            write(leader_epochs::FILE, log.epochs().to_text())?;
        }
        Ok(())
    }

    fn give_name(&self, path: &Path) -> Result<(), Error> {
        self.io.rename(&temporary_of(path), path).map_err(Error::io("rename", path))
    }
}
