//! Automatic repair, which makes a log writable again after a disk failure, without a restart.
//!
//! The last segment is rewritten (see [`crate::files::suspect_segments`]). The new file must hold all synced records,
//! taken from the old file or the journal; otherwise the log continues to reject writes. As in recovery, later unsynced
//! records are kept as far as complete batches can be read, and the rest is truncated.

use std::sync::Arc;

use tidegate_types::{Moment, Offset};

use super::ProducerFiles;
use super::{PartitionLog, no_active_segment};
use crate::Error;
use crate::files::segment_files::{parse_file_name, remove_if_there};
use crate::files::suspect_segments::RewrittenSegment;
use crate::journal::LogKey;
use crate::journal::replay::{Mode, Target};
use crate::producer_state::ProducerState;
use crate::segment::ActiveSegment;
use crate::segment::batch_scan::{check_next, scan};

impl PartitionLog {
    /// Makes the log writable again after a failed write or sync. The log end offset may move back, but not below
    /// [`PartitionLog::synced_end`], and all remaining records are on disk afterwards. Existing readers keep working.
    /// Also completes a failed truncation. Blocks for as long as it takes to copy a segment.
    ///
    /// # Errors
    /// [`Error::Io`], including when the disk has no space for the copy; [`Error::Corrupt`] if synced records cannot be
    /// read. The log then still accepts no writes.
    pub fn repair(&mut self, now: Moment) -> Result<(), Error> {
        if self.is_writable() {
            return Ok(());
        }
        let io = Arc::clone(&self.disk.io);
        // If no sync has failed, copying the segment is unnecessary but harmless.
        self.disk.suspects.add(io.as_ref(), &self.directory);
        if let Some(active) = &mut self.active {
            active.open()?;
            self.rewrite_active(now)?;
        }
        let reason = self.poisoned.take();
        let finished =
            self.finish_truncation(now).and_then(|()| self.disk.suspects.remove(io.as_ref(), &self.directory));
        if finished.is_err() && self.is_writable() {
            self.poisoned = reason;
        }
        finished?;
        self.save_first_records();
        if self.producer_files.is_outdated {
            self.save_producers();
        }
        tracing::info!(directory = %self.directory.display(), log_end = %self.log_end, "the log accepts writes again");
        Ok(())
    }

    /// Replaces the active segment by a synced copy.
    fn rewrite_active(&mut self, now: Moment) -> Result<(), Error> {
        let io = Arc::clone(&self.disk.io);
        let directory = self.directory.clone();
        let io = io.as_ref();
        let directory = directory.as_path();
        let old = self.active.as_ref().ok_or_else(no_active_segment)?;
        let base = old.shared().base;
        self.remove_later_segments(base)?;
        // The copy may use the disk's reserved space, because the old file is freed once the copy replaces it.
        let copy = RewrittenSegment::copy(io, directory, base, old.file(), old.bytes())?;
        let checked = match (self.check_copy(old, &copy), self.unsettled_key()) {
            // The kernel has dropped records from the page cache whose only durable copy is in the journal.
            (Err(Error::Corrupt { .. }), Some(key)) => {
                self.complete_copy(key, old, &copy).and_then(|()| self.check_copy(old, &copy))
            }
            (checked, _) => checked,
        };
        let checked = checked.and_then(|checked| self.checkpoints.log_start.repeat_failed_write().map(|()| checked));
        let (active, end) = checked.inspect_err(|_| copy.discard(io))?;
        copy.install(io, directory, base)?;
        // A journal frame whose sync failed may contain records that the copy lacks.
        self.void_journal()?;
        self.settled();
        self.continue_with(active, end, now)
    }

    /// Writes the log's batches from the journal (write-ahead log) into the new copy of the active segment, and syncs
    /// the copy.
    fn complete_copy(&self, key: LogKey, old: &ActiveSegment, copy: &RewrittenSegment) -> Result<(), Error> {
        let target = Target::new(old.shared().path.clone(), Arc::clone(&copy.file), old.shared().base, Mode::Complete)?;
        self.disk.journal.replay_into(key, target)?;
        copy.sync()
    }

    /// Truncates the copy of the active segment after its last valid batch. Returns the resulting segment and its end
    /// offset.
    fn check_copy(&self, old: &ActiveSegment, copy: &RewrittenSegment) -> Result<(ActiveSegment, Offset), Error> {
        let base = old.shared().base;
        let path = old.shared().path.clone();
        let mut active =
            ActiveSegment::over(base, path.clone(), Arc::clone(&copy.file), self.config.index_interval_bytes);
        active.shared().arrivals.set(old.shared().arrivals.get());
        // The active segment can be a compacted segment only while a truncation is in progress.
        let may_have_gaps = self.truncation.is_some() && self.has_gaps();
        let mut end = base;
        let damage = scan(copy.file.as_ref(), 0, &mut |_, batch| {
            check_next(&batch.header, end, may_have_gaps)?;
            end = batch.header.last_offset().next();
            active.note(&batch.header);
            Ok(())
        });
        let damage = damage.map_err(Error::io("read the copy of", &path))?;
        if end < self.synced_end {
            let reason = damage.unwrap_or_else(|| {
                format!("the segment ends at offset {end}, but everything below {} was synced", self.synced_end)
            });
            return Err(Error::Corrupt { path, position: active.bytes(), reason });
        }
        if active.bytes() < copy.file.len().map_err(Error::io("read the length of the copy of", &path))? {
            copy.cut(active.bytes())?;
        }
        Ok((active, end))
    }

    /// Removes an empty segment left by a failed roll. The active segment will grow past the empty segment's base
    /// offset, so the two would overlap.
    fn remove_later_segments(&self, active: Offset) -> Result<(), Error> {
        let io = self.disk.io.as_ref();
        for entry in io.list(&self.directory).map_err(Error::io("list", &self.directory))? {
            if parse_file_name(&entry.name).is_some_and(|base| base > active) {
                remove_if_there(io, &self.directory.join(&entry.name))?;
            }
        }
        io.sync_dir(&self.directory).map_err(Error::io("sync directory", &self.directory))
    }

    /// Switches the log to `active`, the rewritten copy of its last segment, which must be synced and have its final
    /// file name.
    fn continue_with(&mut self, active: ActiveSegment, end: Offset, now: Moment) -> Result<(), Error> {
        if end < self.log_end {
            let _files = self.shared.lock_files();
            self.truncate_key_index(end)?;
        }
        let mut segments = Vec::clone(&self.shared.segments.load());
        segments.pop();
        segments.push(Arc::clone(active.shared()));
        self.shared.set_segments(segments);
        self.active = Some(active);
        self.must_reload_producers |= end < self.log_end;
        self.set_ends(end, end);
        if self.epochs.cut_end(end) {
            self.epochs.write(self.disk.io.as_ref(), &self.directory)?;
        }
        if self.must_reload_producers {
            self.reload_producers(true, now)?;
            self.must_reload_producers = false;
        }
        Ok(())
    }

    /// Restores the producer state from disk, as recovery does, after batches were removed from the end of the log. If
    /// `keeps_known` is true, the previous in-memory state of the batches that remain is merged into the result,
    /// because the state files may be unreadable or may never have been saved.
    pub(super) fn reload_producers(&mut self, keeps_known: bool, now: Moment) -> Result<(), Error> {
        let before = std::mem::replace(&mut self.producers, ProducerState::new(self.config.keys, now));
        self.producers.transactions = Arc::clone(&before.transactions);
        let is_set_aside = self.producer_files.is_set_aside;
        self.producer_files = ProducerFiles { is_set_aside, ..ProducerFiles::default() };

        let restored = self.restore_producers(self.has_gaps(), now);
        if keeps_known {
            self.producer_files.is_outdated |= self.producers.adopt(&before, self.log_end);
        }

        let found = std::mem::replace(&mut self.producers, before);
        self.producers.become_like(found);
        restored
    }
}
