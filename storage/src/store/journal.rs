//! The maintenance of the data directory's [journal](crate::journal).

use std::path::Path;

use super::Store;
use crate::Error;
use crate::journal::{Journal, LogKey};

impl Store {
    /// The journal. It takes appends after [`Store::maintain_journal`].
    pub fn journal(&self) -> &Journal {
        &self.disk.journal
    }

    /// Gives the directory a journal of at most `bytes` bytes, and frees the files whose logs are settled. With 0 it
    /// removes the files of an empty journal. Call this at the start, and after the logs of [`Journal::due`] are
    /// settled. Blocks while it creates a file.
    ///
    /// # Errors
    /// [`Error::Io`], also if the disk has no room for a file. Logs sync their own segments until a later call
    /// succeeds.
    pub fn maintain_journal(&self, bytes: u64) -> Result<(), Error> {
        self.disk.journal.maintain(bytes, |file_bytes| self.disk.free_space.check_spare(file_bytes))
    }

    /// Gives up the records in the journal of logs for which `is_known` returns false. Call this at the start, before
    /// any log is opened.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn retain_in_journal(&self, is_known: impl Fn(LogKey) -> bool) -> Result<(), Error> {
        for log in self.disk.journal.due().into_iter().filter(|log| !is_known(*log)) {
            tracing::warn!(topic_id = %log.topic, partition = %log.partition, "the journal gives up the records of an unknown partition");
        }
        self.disk.journal.void(|log, _| !is_known(log))
    }

    /// Makes sure that a log has its records from the journal, and that a new log gets none of an earlier one.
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
