//! Beginning a new segment, and `segment-checkpoint`: the manifest of the segments that the next start need not read.

use std::sync::Arc;

use tidegate_types::{ErrorCode, Offset};

use super::{PartitionLog, no_active_segment};
use crate::Error;
use crate::segment::ActiveSegment;
use crate::segment::manifest::{self, ManifestEntry};

impl PartitionLog {
    pub(super) fn roll_if_needed(&mut self, incoming_bytes: u64, end: Offset) -> Result<(), Error> {
        if self.needs_roll(incoming_bytes, end) { self.roll() } else { Ok(()) }
    }

    /// Whether an append of `incoming_bytes` bytes up to the offset `end` has to begin a new segment.
    pub(super) fn needs_roll(&self, incoming_bytes: u64, end: Offset) -> bool {
        let Some(active) = &self.active else { return false };
        let size = active.bytes();
        let base = active.shared().base;
        let is_too_large = size + incoming_bytes > self.config.segment_bytes;
        // Positions and relative offsets in Kafka's indexes have 31 bits.
        let is_too_far = end.since(base) > u64::from(i32::MAX.unsigned_abs());
        let is_too_old = active.age_at(self.now.wall.millis()) > self.config.segment_ms;
        size > 0 && (is_too_large || is_too_far || is_too_old || active.has_full_index(self.config.index_bytes))
    }

    /// Begins a new segment unless the active one is empty, so that its records can be compacted or deleted.
    ///
    /// # Errors
    /// As [`PartitionLog::append`].
    pub fn seal_active(&mut self) -> Result<(), Error> {
        self.check_poison()?;
        if self.active.as_ref().is_some_and(|active| active.bytes() > 0) { self.roll() } else { Ok(()) }
    }

    /// Begins a new segment at the log's end. The old segment is synced before the new one exists, so only the last
    /// segment can have a torn write.
    ///
    /// # Errors
    /// [`Error::Io`] if the disk is full, or the process has no file handle left. The old segment then stays the active
    /// one.
    pub(super) fn roll(&mut self) -> Result<(), Error> {
        self.roll_with_gaps(false)
    }

    /// As [`PartitionLog::roll`]. `may_have_gaps` says whether offsets may be missing in the segment that ends.
    pub(super) fn roll_with_gaps(&mut self, may_have_gaps: bool) -> Result<(), Error> {
        self.finish_active()?;
        let active = self.active.as_ref().ok_or_else(no_active_segment)?;
        let entry = match active.write_indexes(self.disk.io.as_ref(), self.log_end) {
            Ok(entry) => Some(entry),
            Err(error) => {
                // Missing indexes are built again from the segment.
                tracing::warn!(%error, "the indexes of a segment were not written");
                None
            }
        };
        let sealed = active.seal(&self.disk, self.log_end, entry.as_ref(), may_have_gaps);
        self.save_producers_at_roll();
        let next = match ActiveSegment::create(
            self.disk.io.as_ref(),
            &self.directory,
            self.log_end,
            self.config.index_interval_bytes,
        ) {
            Ok(next) => next,
            Err(error) if matches!(error.code(), ErrorCode::StorageFull | ErrorCode::TooManyOpenFiles) => {
                return Err(error);
            }
            Err(error) => return Err(self.poison(&error)),
        };
        let mut segments = Vec::clone(&self.shared.segments.load());
        segments.pop();
        segments.extend([sealed, Arc::clone(next.shared())]);
        self.shared.segments.store(Arc::new(segments));
        self.active = Some(next);
        self.manifest.extend(entry);
        self.recorded_bytes = 0;
        if let Err(error) = self.write_manifest(None) {
            tracing::warn!(%error, "the manifest lacks a segment; the next start reads this segment");
        }
        Ok(())
    }

    /// Cuts the active segment to its batches and syncs it. The file of a sealed segment ends with its last batch.
    pub(super) fn finish_active(&mut self) -> Result<(), Error> {
        self.check_poison()?;
        let active = self.active.as_mut().ok_or_else(no_active_segment)?;
        if !active.is_prepared() && !active.has_unsynced_cut() {
            return self.sync();
        }
        if let Err(source) = active.cut_to_end() {
            let path = active.shared().path.clone();
            return Err(self.poison(&Error::Io { action: "truncate", path, source }));
        }
        self.sync_active()
    }

    /// Adds the active segment, all of which is synced, to the manifest. If this fails, the next start reads more.
    pub(super) fn record_active(&mut self) {
        let Some(active) = &self.active else { return };
        // Also after a failure, so that the next sync does not try again.
        self.recorded_bytes = active.bytes();
        let entry = active.write_indexes(self.disk.io.as_ref(), self.log_end);
        self.save_grown_producers();
        if let Err(error) = entry.and_then(|entry| self.write_manifest(Some(entry))) {
            tracing::warn!(%error, "the manifest was not written; the next start reads more of the log");
        }
    }

    /// Writes the manifest again.
    pub(crate) fn rewrite_manifest(&mut self) {
        if let Err(error) = self.write_manifest(self.active_entry) {
            tracing::warn!(%error, "the manifest was not written; the next start reads more of the log");
        }
    }

    /// Replaces the manifest by the entries of the sealed segments that the log still has, and `active`.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(super) fn write_manifest(&mut self, active: Option<ManifestEntry>) -> Result<(), Error> {
        self.active_entry = active;
        let first = self.shared.segments.load().first().map_or(Offset::ZERO, |first| first.base);
        self.manifest.retain(|sealed| sealed.base >= first);
        let all: Vec<_> = self.manifest.iter().copied().chain(active).collect();
        manifest::write(self.disk.io.as_ref(), &self.directory, &all)
    }
}
