//! The replay and the maintenance of the data directory's [journal](crate::journal).

use std::path::Path;
use std::sync::Arc;

use super::Store;
use crate::Error;
use crate::files::checkpoint::OffsetCheckpoint;
use crate::files::directory_identity::{DirectoryIdentity, JOURNAL_FORMAT, write_identity};
use crate::files::shutdown_marker;
use crate::files::suspect_segments::SuspectSegments;
use crate::io::Io;
use crate::journal::{Journal, LogKey};

/// Opens and replays the journal of a directory with the format version `format`, before the marker of a clean shutdown
/// is removed.
pub(super) fn recover(
    io: &Arc<dyn Io>,
    root: &Path,
    format: u32,
    suspects: &Arc<SuspectSegments>,
    recovery_points: &OffsetCheckpoint,
) -> Result<Journal, Error> {
    if format >= JOURNAL_FORMAT && shutdown_marker::is_clean(io.as_ref(), root) {
        // The journal is empty, so a copy of the directory may leave it out.
        Journal::create(io.as_ref(), root)?;
    }
    let journal = Journal::open(Arc::clone(io), root, format >= JOURNAL_FORMAT, Arc::clone(suspects))?;
    let mut ends = journal.replay_all(root)?;
    // Recovery then refuses damage before the replayed records, instead of cutting it as an incomplete write.
    ends.retain(|tp, end| *end > recovery_points.get(tp));
    if !ends.is_empty()
        && let Err(error) = recovery_points.set(ends)
    {
        tracing::warn!(%error, "the recovery points were not raised to the ends of the replayed records");
    }
    journal.finish_replay();
    Ok(journal)
}

impl Store {
    /// The journal. It takes appends after [`Store::maintain_journal`].
    pub fn journal(&self) -> &Journal {
        &self.disk.journal
    }

    /// Gives the directory a journal of at most `bytes` bytes, and frees the files whose logs are settled. With 0 it
    /// removes the files of an empty journal. Call this at the start, and after the logs of [`Journal::due`] are
    /// settled. Blocks while it creates a file.
    ///
    /// The first journal raises the directory's format version: earlier programs then refuse the directory.
    ///
    /// # Errors
    /// [`Error::Io`], also if the disk has no room for a file. Logs sync their own segments until a later call
    /// succeeds.
    pub fn maintain_journal(&self, bytes: u64) -> Result<(), Error> {
        if bytes > 0 {
            let mut identity = self.identity.lock();
            if identity.format < JOURNAL_FORMAT {
                Journal::create(self.io.as_ref(), &self.root)?;
                let raised = DirectoryIdentity { format: JOURNAL_FORMAT, ..*identity };
                write_identity(self.io.as_ref(), &self.root, &raised)?;
                *identity = raised;
            }
        }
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
