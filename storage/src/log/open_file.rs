//! Opens the active segment's file on demand, and closes it to stay within the node's limit on open files.
//!
//! A file is synced before it is closed, because Linux may forget a failed write-back once nobody has the file open. A
//! log without a permit to keep its file open therefore syncs after every operation that opened it. That is slow, but
//! needs no wait for another log.

use tidegate_types::ErrorCode;

use super::PartitionLog;
use crate::Error;
use crate::segment::ActiveSegment;

impl PartitionLog {
    /// Opens the active segment's file if it is closed.
    ///
    /// # Errors
    /// [`Error::Io`] if the process is out of file descriptors. After any other error, the log rejects writes.
    pub(super) fn open_file(&mut self) -> Result<(), Error> {
        let Some(active) = self.active.as_mut().filter(|active| !active.is_open()) else { return Ok(()) };
        match active.open() {
            Ok(()) => {}
            Err(error) if error.code() == ErrorCode::TooManyOpenFiles => return Err(error),
            Err(error) => return Err(self.poison(&error)),
        }
        self.file_permit = self.disk.open_files.try_acquire();
        Ok(())
    }

    /// Syncs and closes the active segment's file unless the limit on open files has room for it. Call this after each
    /// series of changes. A log that rejects writes keeps its file, because the repair reads from it.
    ///
    /// # Errors
    /// Same as [`PartitionLog::sync`].
    pub fn keep_within_file_limit(&mut self) -> Result<(), Error> {
        if self.file_permit.is_some() || !self.has_open_file() || !self.is_writable() {
            return Ok(());
        }
        self.file_permit = self.disk.open_files.try_acquire();
        if self.file_permit.is_some() { Ok(()) } else { self.close_file() }
    }

    /// Syncs and closes the active segment's file. The next append opens it again.
    ///
    /// # Errors
    /// Same as [`PartitionLog::sync`]. The file then stays open.
    pub fn close_file(&mut self) -> Result<(), Error> {
        if !self.has_open_file() {
            return Ok(());
        }
        self.finish_active()?;
        assert!(self.synced_end == self.log_end && !self.journal.is_unsettled, "a closed file is synced");

        self.active.iter_mut().for_each(|active| active.close(&self.disk));
        self.file_permit = None;
        Ok(())
    }

    fn has_open_file(&self) -> bool {
        self.active.as_ref().is_some_and(ActiveSegment::is_open)
    }
}
