//! The `Store` methods that maintain the data directory's [journal](crate::journal).

use std::path::Path;

use super::Store;
use crate::Error;
use crate::journal::{Journal, LogKey};

impl Store {
    /// The data directory's journal (write-ahead log). It accepts appends only after [`Store::maintain_journal`] has
    /// been called.
    pub fn journal(&self) -> &Journal {
        &self.disk.journal
    }

    /// Sets up a journal (write-ahead log) of at most `bytes` bytes, and frees the journal files that no log depends
    /// on. Removes the files of an empty journal, and creates no new ones if `bytes` is 0. Call this at startup, and
    /// after syncing the logs that [`Journal::due`] returns. Blocks while it creates a file.
    ///
    /// # Errors
    /// [`Error::Io`], including when the disk has no space for a file. Logs sync their own segments until a later call
    /// succeeds.
    pub fn maintain_journal(&self, bytes: u64) -> Result<(), Error> {
        self.disk.journal.maintain(bytes, |file_bytes| self.disk.free_space.check_spare(file_bytes))
    }

    /// Discards the journal's records for all logs for which `is_known` returns false. Call this at startup, before any
    /// log is opened.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn retain_in_journal(&self, is_known: impl Fn(LogKey) -> bool) -> Result<(), Error> {
        for log in self.disk.journal.due().into_iter().filter(|log| !is_known(*log)) {
            tracing::warn!(
                topic_id = %log.topic, partition = %log.partition,
                "discarding the journal's records of an unknown partition"
            );
        }
        self.disk.journal.void(|log, _| !is_known(log))
    }

    /// Prepares a log for opening. An existing log gets its records from the journal (write-ahead log). If the log is
    /// new, the journal's records from any earlier log of the same partition are discarded.
    pub(super) fn settle_before_opening(&self, key: LogKey, directory: &Path) -> Result<(), Error> {
        if self.disk.journal.is_unsettled(key) {
            self.disk.journal.replay_log(key, directory)
        } else if self.holds_segments(directory)? {
            Ok(())
        } else {
            self.disk.journal.void(|log, _| log == key)
        }
    }
}
