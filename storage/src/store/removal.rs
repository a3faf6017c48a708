//! Removes partition directories. Each is first renamed, which takes it out of use, and deleted afterwards.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidegate_types::{TopicId, TopicPartition};
use uuid::Uuid;

use super::Store;
use crate::Error;
use crate::files::segment_files::{DELETED_DIRECTORY, remove_set_aside};
use crate::io::Io;
use crate::journal::LogKey;

/// The directory suffix of a damaged replica that is being re-replicated.
const DAMAGED: &str = "damaged";

/// The files of a log that is no longer used.
#[derive(Debug)]
pub struct RetiredLog {
    io: Arc<dyn Io>,
    path: PathBuf,
}

impl RetiredLog {
    /// Blocks until the files are removed.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn remove(self) -> Result<(), Error> {
        unless_missing(self.io.remove_dir_all(&self.path).map_err(Error::io("remove", &self.path)))
    }
}

impl Store {
    /// Removes the directory of a partition. It is renamed first, so it is no longer used even if removing takes long
    /// or fails. Blocks until it is removed.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn remove_log(&self, tp: &TopicPartition) -> Result<(), Error> {
        let retired = self.retire_log(tp)?;
        self.sync_root()?;
        retired.map_or(Ok(()), RetiredLog::remove)
    }

    /// Renames the partitions' directories for deletion, with one sync. If the caller does not remove them, the next
    /// startup does. A directory that cannot be renamed is left in place.
    ///
    /// # Errors
    /// [`Error::Io`] if the sync fails.
    pub fn retire_logs(&self, partitions: &[TopicPartition]) -> Result<Vec<RetiredLog>, Error> {
        let mut retired = Vec::new();
        for partition in partitions {
            match self.retire_log(partition) {
                Ok(log) => retired.extend(log),
                Err(error) => {
                    tracing::warn!(
                        %partition, %error,
                        "could not remove the partition's files; the next startup removes or reports them"
                    );
                }
            }
        }

        self.sync_root()?;
        Ok(retired)
    }

    /// Renames a partition's directory for deletion, or returns `None` if it does not exist. The caller must sync the
    /// rename.
    fn retire_log(&self, tp: &TopicPartition) -> Result<Option<RetiredLog>, Error> {
        match self.rename_aside(&self.root.join(tp.to_string()), DELETED_DIRECTORY) {
            Ok(path) => Ok(Some(RetiredLog { io: Arc::clone(&self.io), path })),
            Err(error) => unless_missing(Err(error)).map(|()| None),
        }
    }

    /// Discards a damaged, closed replica so that it can be re-replicated. Drops its saved state and renames its
    /// directory, so that [`Store::open_log`] creates an empty log.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn set_aside_damaged(&self, tp: &TopicPartition, topic: TopicId) -> Result<(), Error> {
        // Match by topic id, because the journal does not know the name of a log whose directory is lost.
        self.disk.journal.void(|log, _| log == LogKey { topic, partition: tp.partition })?;
        self.forget(std::slice::from_ref(tp))?;
        unless_missing(self.set_aside(&self.root.join(tp.to_string()), DAMAGED).map(|_| ()))
    }

    /// Removes all directories that [`Store::set_aside_damaged`] has renamed.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn remove_damaged(&self) -> Result<(), Error> {
        remove_set_aside(self.io.as_ref(), &self.root, DAMAGED)
    }

    /// Renames a directory durably, and returns the new path.
    pub(super) fn set_aside(&self, directory: &Path, suffix: &str) -> Result<PathBuf, Error> {
        let aside = self.rename_aside(directory, suffix)?;
        self.sync_root()?;
        Ok(aside)
    }

    fn sync_root(&self) -> Result<(), Error> {
        self.io.sync_dir(&self.root).map_err(Error::io("sync directory", &self.root))
    }

    fn rename_aside(&self, directory: &Path, suffix: &str) -> Result<PathBuf, Error> {
        let name = directory.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        // Shorten a long topic name to fit the file name limit.
        let suffix = format!(".{}-{suffix}", Uuid::new_v4().simple());
        let aside = self.root.join(format!("{}{suffix}", &name[..name.len().min(255 - suffix.len())]));
        self.io.rename(directory, &aside).map_err(Error::io("rename", directory))?;
        Ok(aside)
    }
}

fn unless_missing(result: Result<(), Error>) -> Result<(), Error> {
    match result {
        Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
