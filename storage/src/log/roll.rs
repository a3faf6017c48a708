//! Rolls the log to a new segment, and updates the manifest (`segment-checkpoint`), which lists the segments that
//! recovery does not need to read.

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

    /// Whether the log must roll before an append of `incoming_bytes` bytes that ends at offset `end`. An empty segment
    /// never rolls. Any other segment rolls if the append would make it larger than `segment.bytes`, if an offset
    /// relative to its base offset would not fit into 31 bits, if it is older than `segment.ms`, or if one of its
    /// indexes is full.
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

    /// Rolls the log, so that the active segment's records can be compacted or deleted. Does nothing if the active
    /// segment is empty.
    ///
    /// # Errors
    /// Same as [`PartitionLog::append`].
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

    /// Like [`PartitionLog::roll`]. `may_have_gaps` says whether the segment being sealed may have offset gaps.
    pub(super) fn roll_with_gaps(&mut self, may_have_gaps: bool) -> Result<(), Error> {
        self.finish_active()?;
        self.open_file()?;
        assert!(self.synced_end == self.log_end, "only the last segment can have unsynced records");
        assert!(self.unsettled_key().is_none(), "a sealed segment does not depend on the journal");

        let active = self.active.as_ref().ok_or_else(no_active_segment)?;
        let entry = match active.write_indexes(self.disk.io.as_ref(), self.log_end) {
            Ok(entry) => Some(entry),
            Err(error) => {
                // Missing indexes are rebuilt from the segment.
                tracing::warn!(%error, "could not write a segment's indexes; they will be rebuilt when needed");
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
        self.shared.set_segments(segments);
        self.active = Some(next);
        self.manifest.extend(entry);
        self.recorded_bytes = 0;
        if let Err(error) = self.write_manifest(None) {
            tracing::warn!(%error, "could not update segment-checkpoint; the next startup scans this segment");
        }
        Ok(())
    }

    /// Truncates the active segment after its last batch and syncs it, because a sealed segment must end with a batch.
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

    /// Lists the active segment, which must be fully synced, in `segment-checkpoint`, so that recovery need not scan
    /// it. A failure only makes the next recovery read more.
    pub(super) fn record_active(&mut self) {
        let Some(active) = &self.active else { return };
        // Set even if the write fails, so that the next sync does not retry it.
        self.recorded_bytes = active.bytes();
        let entry = active.write_indexes(self.disk.io.as_ref(), self.log_end);
        self.save_grown_producers();
        if let Err(error) = entry.and_then(|entry| self.write_manifest(Some(entry))) {
            tracing::warn!(%error, "could not write segment-checkpoint; the next startup scans more of the log");
        }
    }

    pub(crate) fn rewrite_manifest(&mut self) {
        if let Err(error) = self.write_manifest(self.active_entry) {
            tracing::warn!(%error, "could not write segment-checkpoint; the next startup scans more of the log");
        }
    }

    /// Rewrites `segment-checkpoint` with an entry for each remaining sealed segment, and `active` for the active
    /// segment.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(super) fn write_manifest(&mut self, active: Option<ManifestEntry>) -> Result<(), Error> {
        assert!(active.is_none_or(|entry| entry.end <= self.synced_end), "the manifest lists only synced records");

        self.active_entry = active;
        let first = self.shared.segments.load().first().map_or(Offset::ZERO, |first| first.base);
        self.manifest.retain(|sealed| sealed.base >= first);
        let all: Vec<_> = self.manifest.iter().copied().chain(active).collect();
        manifest::write(self.disk.io.as_ref(), &self.directory, &all)
    }
}
