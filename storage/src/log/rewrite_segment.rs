//! How a log takes writes again after its disk has failed, without a restart.
//!
//! The last segment is rewritten (see [`crate::files::suspect_segments`]). The new file must hold all synced records,
//! from the old file or from the journal; otherwise the log stays closed to writes.
//! Unsynced records behind them are kept as far as complete batches can be read, as at a start. The rest is cut.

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
    /// Makes a poisoned log take writes again. Its end may be earlier than before, but not earlier than
    /// [`PartitionLog::synced_end`]. All records up to the new end are on the disk. Readers continue. Also finishes a
    /// truncation that has failed. Blocks for as long as it takes to copy a segment.
    ///
    /// # Errors
    /// [`Error::Io`], also if the disk has no space for the copy; [`Error::Corrupt`] if synced records cannot be read.
    /// The log then still takes no writes.
    pub fn repair(&mut self, now: Moment) -> Result<(), Error> {
        if self.is_writable() {
            return Ok(());
        }
        let io = Arc::clone(&self.disk.io);
        // If no sync has failed, the copy is not needed, but correct.
        self.disk.suspects.add(io.as_ref(), &self.directory);
        if self.active.is_some() {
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
        tracing::info!(directory = %self.directory.display(), log_end = %self.log_end, "the log takes writes again");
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
        // The copy may use the space that is kept free of records: the old file goes when the copy has its name.
        let copy = RewrittenSegment::copy(io, directory, base, old.file(), old.bytes())?;
        let checked = match (self.check_copy(old, &copy), self.unsettled_key()) {
            // The system has dropped records that only the journal has on the disk.
            (Err(Error::Corrupt { .. }), Some(key)) => {
                self.complete_copy(key, old, &copy).and_then(|()| self.check_copy(old, &copy))
            }
            (checked, _) => checked,
        };
        let checked = checked.and_then(|checked| self.checkpoints.log_start.repeat_failed_write().map(|()| checked));
        let (active, end) = checked.inspect_err(|_| copy.discard(io))?;
        copy.install(io, directory, base)?;
        // A frame whose sync has failed may have records that the copy has not.
        self.void_journal()?;
        self.settled();
        self.continue_with(active, end, now)
    }

    /// Writes the log's groups from the journal into the copy, and syncs it.
    fn complete_copy(&self, key: LogKey, old: &ActiveSegment, copy: &RewrittenSegment) -> Result<(), Error> {
        let target = Target::new(old.shared().path.clone(), Arc::clone(&copy.file), old.shared().base, Mode::Complete)?;
        self.disk.journal.replay_into(key, target)?;
        copy.sync()
    }

    /// Cuts the copy of the active segment after its last good batch. Returns it as a segment, and its end.
    fn check_copy(&self, old: &ActiveSegment, copy: &RewrittenSegment) -> Result<(ActiveSegment, Offset), Error> {
        let base = old.shared().base;
        let path = old.shared().path.clone();
        let mut active =
            ActiveSegment::over(base, path.clone(), Arc::clone(&copy.file), self.config.index_interval_bytes);
        active.shared().arrivals.set(old.shared().arrivals.get());
        // Only the segment that a truncation has cut may be a compacted one.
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
                format!("it ends at offset {end}, but everything below {} was synced", self.synced_end)
            });
            return Err(Error::Corrupt { path, position: active.bytes(), reason });
        }
        if active.bytes() < copy.file.len().map_err(Error::io("read the length of the copy of", &path))? {
            copy.cut(active.bytes())?;
        }
        Ok((active, end))
    }

    /// Removes a segment that a roll had created when the disk failed. It is empty, and the log continues past its base
    /// offset.
    fn remove_later_segments(&self, active: Offset) -> Result<(), Error> {
        let io = self.disk.io.as_ref();
        for entry in io.list(&self.directory).map_err(Error::io("list", &self.directory))? {
            if parse_file_name(&entry.name).is_some_and(|base| base > active) {
                remove_if_there(io, &self.directory.join(&entry.name))?;
            }
        }
        io.sync_dir(&self.directory).map_err(Error::io("sync directory", &self.directory))
    }

    /// Makes `active`, which is synced and has its final name, the last segment.
    fn continue_with(&mut self, active: ActiveSegment, end: Offset, now: Moment) -> Result<(), Error> {
        let mut segments = Vec::clone(&self.shared.segments.load());
        segments.pop();
        segments.push(Arc::clone(active.shared()));
        self.shared.segments.store(Arc::new(segments));
        self.active = Some(active);
        self.must_reload_producers |= end < self.log_end;
        self.set_ends(end, end);
        if self.epochs.cut_end(end) {
            self.epochs.write(self.disk.io.as_ref(), &self.directory)?;
        }
        if self.must_reload_producers {
            self.reload_producers(now)?;
            self.must_reload_producers = false;
        }
        Ok(())
    }

    /// Restores the state of the producers from the disk, as a start does, because some of their batches are no longer
    /// in the log.
    pub(super) fn reload_producers(&mut self, now: Moment) -> Result<(), Error> {
        let before = std::mem::replace(&mut self.producers, ProducerState::new(self.config.keys, now));
        self.producers.transactions = Arc::clone(&before.transactions);
        self.producer_files = ProducerFiles::default();
        let restored = self.restore_producers(self.has_gaps(), now);
        let found = std::mem::replace(&mut self.producers, before);
        self.producers.become_like(found);
        restored
    }
}
