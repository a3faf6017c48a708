//! Truncates a log: removes records from its end, or all records. A follower does this before it replicates from a
//! leader.
//!
//! [`super::truncate_files`] describes the steps on disk. The log continues in a new segment and never appends to the
//! truncated one, because that segment may have offset gaps, and readers may still be reading its old end.

use std::sync::Arc;

use tidegate_types::{Moment, Offset};

use super::PartitionLog;
use super::truncate_files::{self, KeptSegment, Truncation};
use crate::Error;
use crate::compaction::finish_interrupted;
use crate::files::segment_files::{SWAP, remove_if_there};
use crate::segment::batch_scan::scan;
use crate::segment::index::OffsetIndex;
use crate::segment::manifest::{IndexChecksums, ManifestEntry};
use crate::segment::time_index::TimeIndex;
use crate::segment::{ActiveSegment, Segment};

/// The part of a log that a truncation keeps.
#[derive(Default)]
struct KeptPart {
    /// The segments that the truncation keeps whole. They precede `last`.
    before: Vec<Arc<Segment>>,
    /// The batches that remain of the last segment. `None` if no batch remains.
    last: Option<ActiveSegment>,
}

impl PartitionLog {
    /// Removes all records at or above `end`. If `end` lies within a batch, the whole batch is removed. If the last
    /// leader epoch has no records, that epoch is dropped, even when there are no records to remove.
    ///
    /// Blocks until the truncation is durable and the files are removed. A concurrent read sees the log either before
    /// or after the truncation. A running compaction is cancelled.
    ///
    /// # Errors
    /// [`Error::Io`] if the truncation could not start; the log is unchanged. [`Error::Poisoned`] if it could not be
    /// completed; [`PartitionLog::repair`] or the next startup then completes it.
    pub fn truncate_to(&mut self, end: Offset) -> Result<(), Error> {
        self.check_poison()?;
        if end >= self.log_end {
            let mut epochs = self.epochs.clone();
            if epochs.truncate(self.log_end) {
                epochs.write(self.disk.io.as_ref(), &self.directory)?;
                self.epochs = epochs;
                self.publish_epochs();
            }
            return Ok(());
        }
        // The remaining part of the segment is never written again, so it must be synced now.
        self.sync()?;
        self.finish_replacing()?;
        let (kept, end) = self.kept_below(end)?;

        let kept = if end > self.log_start() { kept } else { KeptPart::default() };
        let last = kept.last.as_ref().map(|last| KeptSegment { base: last.shared().base, bytes: last.bytes() });

        // The state of deleted batches cannot be rebuilt from the log, and the truncation may remove its file.
        self.set_producers_aside(end)?;
        self.truncate(Truncation { end, last }, kept)
    }

    /// Removes all records and all producer state, and restarts the log at offset `start`, which may lie before, within
    /// or after the old log.
    ///
    /// # Errors
    /// Same as [`PartitionLog::truncate_to`].
    pub fn begin_at(&mut self, start: Offset) -> Result<(), Error> {
        self.check_poison()?;
        self.remove_producers_set_aside()?;
        self.truncate(Truncation { end: start, last: None }, KeptPart::default())
    }

    /// Cleans up after an unfinished compaction: a `.log.swap` file gets its final name if the log already uses it, and
    /// is removed otherwise.
    fn finish_replacing(&mut self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        let _files = shared.lock_files();
        let io = Arc::clone(&self.disk.io);
        let entries = io.list(&self.directory).map_err(Error::io("list", &self.directory))?;
        let swaps: Vec<_> = entries.into_iter().filter(|entry| entry.name.ends_with(SWAP)).collect();
        if swaps.is_empty() {
            return Ok(());
        }
        if !self.has_abandoned_swap {
            return finish_interrupted(io.as_ref(), &self.directory);
        }
        // Remove the swap file's manifest entry first, because recovery drops that entry only if the file exists.
        let segments = shared.segments.load_full();
        self.manifest.retain(|entry| {
            segments.iter().any(|segment| segment.base == entry.base && segment.bytes() == entry.bytes)
        });
        self.write_manifest(self.active_entry)?;
        swaps.iter().try_for_each(|swap| remove_if_there(io.as_ref(), &self.directory.join(&swap.name)))?;
        io.sync_dir(&self.directory).map_err(Error::io("sync directory", &self.directory))?;
        self.has_abandoned_swap = false;
        Ok(())
    }

    /// Returns the part of the log whose batches lie entirely below `end`, and that part's end offset.
    fn kept_below(&self, mut end: Offset) -> Result<(KeptPart, Offset), Error> {
        let segments = self.shared.segments.load_full();
        for (place, segment) in segments.iter().enumerate().rev() {
            if segment.base >= end {
                continue;
            }
            let (last, last_end) = self.part_of(segment, end)?;
            if last.bytes() > 0 {
                return Ok((KeptPart { before: segments[..place].to_vec(), last: Some(last) }, last_end));
            }
            end = segment.base;
        }
        Ok((KeptPart::default(), end))
    }

    /// Returns the part of a segment whose batches lie entirely below `end`, with its indexes and its end offset.
    fn part_of(&self, segment: &Segment, end: Offset) -> Result<(ActiveSegment, Offset), Error> {
        let opened = segment.open()?;
        let before = end.since(segment.base);
        // Start reading at the last indexed batch that is kept. A compacted segment is read from its start, because its
        // index does not reflect all timestamps.
        let indexed = if segment.may_have_gaps() { None } else { opened.index.floor(before.saturating_sub(1)) };
        let (index, times) = match indexed {
            Some(entry) => (opened.index.before(u64::from(entry.relative)), opened.times.before(before)),
            None => (OffsetIndex::default(), TimeIndex::default()),
        };
        let known = ManifestEntry {
            base: segment.base,
            end: segment.base,
            bytes: indexed.map_or(0, |entry| u64::from(entry.position)),
            max_timestamp: times.last().map_or(i64::MIN, |latest| latest.timestamp),
            sums: IndexChecksums::NONE,
            arrivals: segment.arrivals.get(),
        };
        let path = segment.path.clone();
        let file = Arc::clone(&opened.file);
        let mut part =
            ActiveSegment::resumed(&known, path, file, (index, times), None, self.config.index_interval_bytes);
        let mut part_end = segment.base;
        let mut is_cut = false;
        let damage = scan(opened.file.as_ref(), part.bytes(), &mut |position, batch| {
            is_cut = batch.header.last_offset() >= end || position >= segment.bytes();
            if is_cut {
                return Err(String::new());
            }
            part.note(&batch.header);
            part_end = batch.header.last_offset().next();
            Ok(())
        });
        match damage.map_err(Error::io("read", &segment.path))? {
            Some(reason) if !is_cut => {
                Err(Error::Corrupt { path: segment.path.clone(), position: part.bytes(), reason })
            }
            _ => Ok((part, part_end)),
        }
    }

    /// Carries out a truncation: records it on disk, updates the log in memory, and then changes the files.
    fn truncate(&mut self, truncation: Truncation, kept: KeptPart) -> Result<(), Error> {
        // Readers of the old segment list must not open the file by its name any more.
        self.open_file()?;
        // A background sync must end first, because its failure would be attributed to the next segment.
        if self.journal.is_unsettled || self.detached_end.is_some() {
            self.sync()?;
        }
        self.void_journal()?;
        let shared = Arc::clone(&self.shared);
        let _files = shared.lock_files();
        self.truncate_key_index(if truncation.last.is_some() { truncation.end } else { Offset::ZERO })?;
        let written = truncation.write(self.disk.io.as_ref(), &self.directory);
        if written.is_err() && truncate_files::forget(self.disk.io.as_ref(), &self.directory).is_ok() {
            return written;
        }
        let KeptPart { before: mut segments, last } = kept;
        // Readers get a sealed segment, identical to the one that the following roll will produce.
        segments.extend(last.as_ref().map(|last| last.seal(&self.disk, truncation.end, None, self.has_gaps())));
        let last_base = last.as_ref().map_or(Offset::ZERO, |last| last.shared().base);
        self.manifest.retain(|entry| entry.base < last_base);
        self.active_entry = None;
        self.recorded_bytes = 0;
        self.saved.records = false;
        self.active = last;
        // The checkpoints must not get an offset that the log on the disk may not have yet.
        self.ends.set(truncation.end.min(self.log_end), truncation.end.min(self.synced_end));
        self.log_end = truncation.end;
        self.synced_end = truncation.end;
        shared.replace_truncated(segments);
        if truncation.last.is_none() {
            shared.set_log_start(truncation.end);
        }
        truncation.truncate_epochs(&mut self.epochs);
        self.publish_epochs();
        self.truncation = Some(truncation);
        let finished = written.and_then(|()| self.finish_steps(truncation, self.now));
        self.poison_unless(finished)
    }

    /// Completes a truncation that failed partway in an earlier attempt.
    pub(super) fn finish_truncation(&mut self, now: Moment) -> Result<(), Error> {
        let Some(truncation) = self.truncation else { return Ok(()) };
        let shared = Arc::clone(&self.shared);
        let _files = shared.lock_files();
        let written = truncation.write(self.disk.io.as_ref(), &self.directory);
        let finished = written.and_then(|()| self.finish_steps(truncation, now));
        self.poison_unless(finished)
    }

    /// Changes the checkpoints and segment files for a truncation that is already recorded on disk (steps 3 to 8 of
    /// [`super::truncate_files`]).
    fn finish_steps(&mut self, truncation: Truncation, now: Moment) -> Result<(), Error> {
        let io = Arc::clone(&self.disk.io);
        // False if an earlier attempt has already created the new segment.
        let is_to_cut = self.active.as_ref().is_none_or(|active| active.shared().base < self.log_end);
        if is_to_cut {
            truncation.remove_later(io.as_ref(), &self.directory, &self.checkpoints)?;
        }
        match &mut self.active {
            // Synced by the roll below.
            Some(active) if is_to_cut => {
                active.cut_to_end().map_err(Error::io("truncate", &active.shared().path.clone()))?
            }
            Some(_) => {}
            None => {
                let next = ActiveSegment::create(
                    io.as_ref(),
                    &self.directory,
                    self.log_end,
                    self.config.index_interval_bytes,
                )?;
                self.shared.set_segments(vec![Arc::clone(next.shared())]);
                self.active = Some(next);
            }
        }
        // Reload before the roll, which may save the producer state.
        self.reload_producers(self.producer_files.is_set_aside, now)?;
        if truncation.last.is_some() && is_to_cut {
            self.roll_with_gaps(self.has_gaps())?;
        }
        truncate_files::forget(io.as_ref(), &self.directory)?;
        self.set_ends(self.log_end, self.synced_end);
        self.truncation = None;

        // Until now, recovery would have repeated the truncation and removed the saved state again.
        self.retire_producers_set_aside();
        Ok(())
    }

    /// Makes the log reject writes if the truncation failed. If the log kept accepting writes, the new records would be
    /// lost when the next startup completes the truncation.
    fn poison_unless(&mut self, finished: Result<(), Error>) -> Result<(), Error> {
        finished.map_err(|error| if self.is_writable() { self.poison(&error) } else { error })
    }
}
