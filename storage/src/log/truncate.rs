//! Removing records from the end of a log, or all of them: what a follower does before it copies the leader's log.
//!
//! The steps on the disk are those of [`super::truncate_files`]. The truncated segment never becomes the active one
//! again. The log continues in a new segment, since the truncated one may have gaps, and readers may still read its old
//! end.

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
    /// Segments before `last`.
    before: Vec<Arc<Segment>>,
    /// The batches that remain of the last segment. `None` if no batch remains.
    last: Option<ActiveSegment>,
}

impl PartitionLog {
    /// Removes all records from `end` on. Batches are never split: if `end` lies within a batch, the whole batch goes.
    /// If no record remains, the log is as after [`PartitionLog::begin_at`]. With `end` at or behind the log's end, no
    /// record goes, but an epoch without records at the log's end does.
    ///
    /// When this returns, the truncation is durable and [`PartitionLog::log_end`] is the new end. Readers that still
    /// read removed records either get them or find the log as it is now. A running compaction is cancelled. Blocks for
    /// as long as it takes to remove the files.
    ///
    /// # Errors
    /// [`Error::Io`] if the truncation could not begin; the log is as it was. [`Error::Poisoned`] if it could not be
    /// finished: then [`PartitionLog::repair`] finishes it, or the next start.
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
        // What remains is never written again, so it must be on the disk.
        self.sync()?;
        self.finish_replacing()?;
        let (kept, end) = self.kept_below(end)?;
        match &kept.last {
            Some(last) if end > self.log_start() => {
                let last = KeptSegment { base: last.shared().base, bytes: last.bytes() };
                self.truncate(Truncation { end, last: Some(last) }, kept)
            }
            _ => self.begin_at(end),
        }
    }

    /// Removes all records. The log is empty afterwards, and its next offset is `start`, which may lie before, within
    /// or behind the log.
    ///
    /// # Errors
    /// As [`PartitionLog::truncate_to`].
    pub fn begin_at(&mut self, start: Offset) -> Result<(), Error> {
        self.check_poison()?;
        self.truncate(Truncation { end: start, last: None }, KeptPart::default())
    }

    /// Makes sure that all segments of the log have their final names: gives it to a compacted segment that the log
    /// uses already, and removes one that it does not use.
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
        // Before the file goes: with the file, the next start removes the entry that describes it.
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

    /// The whole batches below `end`, and the offset behind them.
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

    /// The batches of a segment that end before `end`, with their indexes, and the offset behind them.
    fn part_of(&self, segment: &Segment, end: Offset) -> Result<(ActiveSegment, Offset), Error> {
        let opened = segment.open()?;
        let before = end.since(segment.base);
        // Reading begins at the last indexed batch that remains. The timestamps of a compacted segment are not all in
        // its index.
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

    /// Begins a truncation on the disk and in memory, and finishes it.
    fn truncate(&mut self, truncation: Truncation, kept: KeptPart) -> Result<(), Error> {
        if self.journal.is_unsettled {
            self.sync()?;
        }
        self.void_journal()?;
        let shared = Arc::clone(&self.shared);
        let _files = shared.lock_files();
        let written = truncation.write(self.disk.io.as_ref(), &self.directory);
        if written.is_err() && truncate_files::forget(self.disk.io.as_ref(), &self.directory).is_ok() {
            return written;
        }
        let KeptPart { before: mut segments, last } = kept;
        // Readers get the sealed segment. It is the same as the one that the log seals when it begins the next.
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

    /// Finishes a truncation that has failed before.
    pub(super) fn finish_truncation(&mut self, now: Moment) -> Result<(), Error> {
        let Some(truncation) = self.truncation else { return Ok(()) };
        let shared = Arc::clone(&self.shared);
        let _files = shared.lock_files();
        let written = truncation.write(self.disk.io.as_ref(), &self.directory);
        let finished = written.and_then(|()| self.finish_steps(truncation, now));
        self.poison_unless(finished)
    }

    /// Steps 3 to 8 of [`super::truncate_files`].
    fn finish_steps(&mut self, truncation: Truncation, now: Moment) -> Result<(), Error> {
        let io = Arc::clone(&self.disk.io);
        // False if an earlier attempt has come as far as the new segment.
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
                self.shared.segments.store(Arc::new(vec![Arc::clone(next.shared())]));
                self.active = Some(next);
            }
        }
        // Before the roll, which may save the state of the producers.
        self.reload_producers(now)?;
        if truncation.last.is_some() && is_to_cut {
            self.roll_with_gaps(self.has_gaps())?;
        }
        truncate_files::forget(io.as_ref(), &self.directory)?;
        self.set_ends(self.log_end, self.synced_end);
        self.truncation = None;
        Ok(())
    }

    /// A log whose truncation is not finished must take no records: the next start would remove them.
    fn poison_unless(&mut self, finished: Result<(), Error>) -> Result<(), Error> {
        finished.map_err(|error| if self.is_writable() { self.poison(&error) } else { error })
    }
}
