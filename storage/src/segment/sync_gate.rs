//! Serializes the syncs of an active segment's file, which both the log's writer and background threads can start.
//!
//! If two syncs of the same open file run concurrently, Linux reports a failed write-back to only one of them. The
//! syncs therefore run one at a time, and after one fails, all later syncs fail too.

use parking_lot::Mutex;
use tidegate_types::Offset;

use crate::io::File;

/// The end of a segment at some moment, as both an offset and a size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentEnd {
    /// The offset after the last batch.
    pub(crate) offset: Offset,
    /// The total size of the batches.
    pub(crate) bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct SyncGate {
    /// Held during a sync, so that only one sync of the file runs at a time.
    syncing: Mutex<()>,
    /// The requested and completed syncs. This lock is never held during I/O.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The point up to which the next sync must make the segment durable.
    requested: Option<SegmentEnd>,
    /// The latest requested point up to which the segment has been synced.
    synced: Option<SegmentEnd>,
    /// Whether a thread has already taken on the job of running the requested syncs. That thread continues until no
    /// request is pending.
    has_runner: bool,
    failure: Option<String>,
}

impl SyncGate {
    /// Requests a sync of the segment up to `end`, which must already be written. Returns false if another thread is
    /// running the syncs and will handle the request. Returns true if the caller must run them, by calling
    /// [`SyncGate::sync_requested`] until no request is left.
    pub(crate) fn request(&self, end: SegmentEnd) -> bool {
        let mut state = self.state.lock();
        state.requested = Some(end);
        !std::mem::replace(&mut state.has_runner, true)
    }

    /// Waits for any sync of the file that is in progress, and then syncs the file.
    pub(crate) fn sync(&self, file: &dyn File) -> std::io::Result<()> {
        self.sync_as(file, false).map(drop)
    }

    /// Like [`SyncGate::sync`], but syncs only if a request is pending. Returns whether it synced the file.
    pub(crate) fn sync_requested(&self, file: &dyn File) -> std::io::Result<bool> {
        self.sync_as(file, true)
    }

    fn sync_as(&self, file: &dyn File, is_runner: bool) -> std::io::Result<bool> {
        let _alone = self.syncing.lock();
        let mut state = self.state.lock();
        let requested = state.requested.take();
        if is_runner && requested.is_none() {
            state.has_runner = false;
            return Ok(false);
        }
        drop(state);
        self.progress()?;
        let synced = file.sync_data();
        let mut state = self.state.lock();
        match &synced {
            Ok(()) => state.synced = requested.or(state.synced),
            Err(error) => state.failure = Some(error.to_string()),
        }
        synced.map(|()| true)
    }

    /// Returns the latest requested point up to which the segment has been synced, or the error if a sync failed. Does
    /// not block.
    pub(crate) fn progress(&self) -> std::io::Result<Option<SegmentEnd>> {
        let state = self.state.lock();
        state.failure.clone().map_or(Ok(state.synced), |failure| Err(std::io::Error::other(failure)))
    }
}
