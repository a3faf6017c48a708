//! Detached syncs, which sync the active segment on another thread while the log accepts further appends.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{MANIFEST_INTERVAL_BYTES, PartitionLog};
use crate::Error;
use crate::segment::cache::OpenSegment;
use crate::segment::disk::Disk;
use crate::segment::torn_tail::UNSYNCED_BYTES_MAX;
use crate::segment::{SegmentEnd, SyncGate};

/// The fewest unsynced bytes that are synced ahead of a roll, unless a quarter of a segment is less.
const EARLY_SYNC_BYTES_MIN: u64 = 1 << 20;

/// A job that syncs a log's active segment in the background. The caller of [`PartitionLog::detach_sync`] must make
/// sure that the returned job is run, because later sync requests rely on this job instead of creating another.
#[derive(Debug)]
#[must_use = "the log waits for this sync"]
pub(crate) struct DetachedSync {
    disk: Disk,
    directory: PathBuf,
    segment: Arc<OpenSegment>,
    gate: Arc<SyncGate>,
}

impl DetachedSync {
    /// Syncs repeatedly until no sync request is pending. After each sync, calls `on_end` with its duration, or with
    /// `None` if it failed.
    pub(crate) fn run(self, mut on_end: impl FnMut(Option<Duration>)) {
        loop {
            let start = Instant::now();
            match self.gate.sync_requested(self.segment.file.as_ref()) {
                Ok(true) => on_end(Some(start.elapsed())),
                Ok(false) => return,
                Err(_) => {
                    self.disk.suspects.add(self.disk.io.as_ref(), &self.directory);
                    return on_end(None);
                }
            }
        }
    }
}

impl PartitionLog {
    /// Whether the log's next sync can run in the background while appends continue. The log must be writable and have
    /// unsynced records.
    ///
    /// Returns false if the sync must also update `segment-checkpoint`, the list of synced segments, because that
    /// update needs a fully synced log.
    pub(crate) fn can_detach_sync(&self) -> bool {
        let is_plain =
            self.active.as_ref().is_some_and(|active| active.bytes() < self.recorded_bytes + MANIFEST_INTERVAL_BYTES);
        self.is_writable() && self.synced_end < self.log_end && is_plain && !self.has_unsaved_first_records()
    }

    /// Whether a log that does not sync each append should start a background sync, so that its next roll has little
    /// left to sync. Appends wait during a roll, and syncing a whole segment can take seconds.
    ///
    /// A sync is due when the segment has more unsynced bytes than free space, which happens each time that the free
    /// space halves. It therefore ends before the roll if the disk is faster than the producers.
    pub(crate) fn should_sync_before_roll(&self) -> bool {
        let Some(active) = self.active.as_ref().filter(|_| self.synced_end < self.log_end) else { return false };
        let unsynced_bytes = active.bytes().saturating_sub(self.synced_bytes);
        let free_bytes = self.config.segment_bytes.saturating_sub(active.bytes());
        let bytes_min = EARLY_SYNC_BYTES_MIN.min(self.config.segment_bytes / 4);

        !self.config.syncs_each_append
            && self.is_writable()
            && self.detached_end.is_none()
            && unsynced_bytes >= free_bytes.max(bytes_min)
    }

    /// Requests a background sync of all appended records. Returns `None` if an earlier [`DetachedSync`] is still
    /// running and will cover them.
    pub(crate) fn detach_sync(&mut self) -> Option<DetachedSync> {
        let active = self.active.as_ref()?;
        self.detached_end = Some(self.log_end);
        let is_new = active.gate().request(SegmentEnd { offset: self.log_end, bytes: active.bytes() });
        let segment = Arc::clone(active.opened());
        let gate = Arc::clone(active.gate());
        is_new.then(|| DetachedSync { disk: self.disk.clone(), directory: self.directory.clone(), segment, gate })
    }

    /// Whether a pending background sync covers all records appended so far.
    pub fn is_syncing(&self) -> bool {
        self.is_writable() && self.detached_end == Some(self.log_end)
    }

    /// Whether [`PartitionLog::take_detached_syncs`] has yet to collect the result of a background sync.
    pub fn has_detached_sync(&self) -> bool {
        self.is_writable() && self.detached_end.is_some()
    }

    /// Advances [`PartitionLog::synced_end`] to reflect the background syncs that have finished. Does not block.
    ///
    /// # Errors
    /// [`Error::Poisoned`] if a background sync has failed.
    pub fn take_detached_syncs(&mut self) -> Result<(), Error> {
        let Some(active) = self.active.as_ref().filter(|_| self.has_detached_sync()) else {
            return Ok(());
        };
        match active.gate().progress() {
            Ok(Some(end)) if end.offset > self.synced_end => {
                self.set_ends(self.log_end, end.offset);
                self.synced_bytes = end.bytes;
            }
            Ok(_) => {}
            // The thread that ran the sync writes the `sync-failed` marker.
            Err(source) => {
                return Err(self.close_to_writes(&Error::Io {
                    action: "sync",
                    path: active.shared().path.clone(),
                    source,
                }));
            }
        }
        Ok(())
    }

    /// Syncs the log if a background sync is pending and appending `incoming_bytes` would leave more than
    /// `UNSYNCED_BYTES_MAX` bytes unsynced. The limit is needed because a crash can leave all unsynced bytes
    /// incompletely written, and recovery treats damage longer than the limit as corruption instead of truncating it.
    /// Recovery has no such limit for a log that does not sync each append.
    pub(super) fn bound_unsynced(&mut self, incoming_bytes: u64) -> Result<(), Error> {
        let bytes = self.active.as_ref().map_or(0, |active| active.bytes()) + incoming_bytes;
        let is_bounded = self.config.syncs_each_append && self.detached_end.is_some();
        if is_bounded && bytes.saturating_sub(self.synced_bytes) > UNSYNCED_BYTES_MAX { self.sync() } else { Ok(()) }
    }
}
