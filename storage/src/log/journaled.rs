//! Makes a log's small appends durable through the shared [journal](crate::journal) instead of syncing its segment.

use tidegate_types::{LeaderEpoch, Offset};

use super::{MANIFEST_INTERVAL_BYTES, PartitionLog};
use crate::Error;
use crate::journal::{Entry, GROUP_BYTES_MAX, Group, LogKey};

impl PartitionLog {
    pub(crate) fn set_key(&mut self, key: LogKey) {
        self.journal.key = Some(key);
    }

    /// Returns the log's id in the journal (write-ahead log) if the journal may have records that are not yet synced in
    /// the log's segment.
    pub(super) fn unsettled_key(&self) -> Option<LogKey> {
        self.journal.key.filter(|_| self.journal.is_unsettled)
    }

    /// Whether an append of `bytes` bytes can be made durable through the journal (write-ahead log) instead of by
    /// syncing the segment.
    pub(super) fn fits_journal(&self, bytes: u64) -> bool {
        let is_contiguous = self.synced_end == self.log_end || !self.journal.staged.is_empty();
        // When a manifest entry is due, the segment itself must be synced.
        let is_plain = |bytes_before: u64| bytes_before + bytes < self.recorded_bytes + MANIFEST_INTERVAL_BYTES;
        self.config.syncs_each_append
            && self.config.uses_journal()
            && self.journal.staged_bytes + bytes < GROUP_BYTES_MAX
            && is_contiguous
            && self.disk.journal.is_accepting()
            && self.active.as_ref().is_some_and(|active| !active.has_unsynced_cut() && is_plain(active.bytes()))
    }

    /// Whether an append of about `bytes` bytes, ending at offset `end`, is cheap. A cheap append can be made durable
    /// through the journal (write-ahead log), and needs no file to be opened, and no segment roll, new leader epoch or
    /// checkpoint write.
    pub fn is_quick_append(&self, bytes: u64, end: Offset, epoch: LeaderEpoch) -> bool {
        self.saved.existence
            && self.file_permit.is_some()
            && self.fits_journal(bytes)
            && self.epochs.latest() == Some(epoch)
            && !self.needs_roll(bytes, end)
    }

    /// Whether the log has unsynced records and the journal (write-ahead log) can make all of them durable.
    pub fn waits_for_journal(&self) -> bool {
        self.is_writable() && !self.journal.staged.is_empty()
    }

    fn group(&self) -> Option<Group<'_>> {
        let segment = self.active.as_ref().filter(|_| self.waits_for_journal())?;
        // A background sync may have covered the first of the staged batches meanwhile.
        let first = self.journal.staged[0].header.first_offset();
        assert!(first <= self.synced_end, "the journal gets all of a log's unsynced records");

        let bytes = self.journal.staged_bytes;
        let entry = Entry {
            log: self.journal.key?,
            segment: segment.shared().base,
            position: segment.bytes() - bytes,
            first,
            end: self.log_end,
            bytes: u32::try_from(bytes).ok()?,
        };
        Some(Group {
            entry,
            batches: &self.journal.staged,
            directory: &self.directory,
            deadline: self.config.compaction_deadline,
        })
    }

    /// Makes the appended records of `logs` durable, using one journal (write-ahead log) sync per 4 MiB. All logs must
    /// be in the same data directory. Returns the number of syncs. If a log's [`PartitionLog::synced_end`] is still
    /// below its end offset afterwards, call [`PartitionLog::sync`] on it.
    pub fn sync_in_journal<'a>(logs: impl IntoIterator<Item = &'a mut Self>) -> u32 {
        let mut logs: Vec<_> = logs.into_iter().filter(|log| log.group().is_some()).collect();
        logs.iter_mut().for_each(|log| log.journal.is_unsettled = true);
        let groups: Vec<_> = logs.iter().filter_map(|log| log.group()).collect();
        let mut durable = 0;
        let mut syncs = 0;
        while let Some(count) =
            logs.get(durable).map(|log| log.disk.journal.commit(&groups[durable..])).filter(|count| *count > 0)
        {
            durable += count;
            syncs += 1;
        }
        logs[..durable].iter_mut().for_each(|log| log.set_ends(log.log_end, log.log_end));
        syncs
    }

    /// Records that the active segment is synced, so that the log no longer needs its batches in the journal.
    pub(super) fn settled(&mut self) {
        if let Some(key) = self.unsettled_key() {
            self.disk.journal.settled(key);
        }
        self.journal.is_unsettled = false;
    }

    /// Makes recovery ignore this log's batches in the journal (write-ahead log), so that truncated records cannot
    /// reappear. The active segment must be synced.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(super) fn void_journal(&self) -> Result<(), Error> {
        self.disk.journal.void(|log, _| Some(log) == self.journal.key)
    }
}
