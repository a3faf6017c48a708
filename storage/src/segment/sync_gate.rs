//! The syncs of an active segment's file, which the log's writer and other threads start.
//!
//! Linux reports a failed write-back to only one of two concurrent syncs of an open file. So the syncs run one after
//! the other, and after a failure none succeeds.

use parking_lot::Mutex;
use tidegate_types::Offset;

use crate::io::File;

/// A place in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentEnd {
    /// The offset after the batches.
    pub(crate) offset: Offset,
    /// Their size.
    pub(crate) bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct SyncGate {
    /// Held during a sync.
    syncing: Mutex<()>,
    /// Never held during I/O.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// What the next sync is asked to cover.
    requested: Option<SegmentEnd>,
    /// The last request that a sync has covered.
    synced: Option<SegmentEnd>,
    /// Whether a thread calls [`SyncGate::sync_requested`] until there is no request.
    has_runner: bool,
    failure: Option<String>,
}

impl SyncGate {
    /// Asks for a sync up to `end`, which is written. Returns true if the caller has to call
    /// [`SyncGate::sync_requested`] until that returns false; otherwise another thread does.
    pub(crate) fn request(&self, end: SegmentEnd) -> bool {
        let mut state = self.state.lock();
        state.requested = Some(end);
        !std::mem::replace(&mut state.has_runner, true)
    }

    /// Waits for the running sync, and syncs the file.
    pub(crate) fn sync(&self, file: &dyn File) -> std::io::Result<()> {
        self.sync_as(file, false).map(drop)
    }

    /// As [`SyncGate::sync`], if there is a request that no sync has taken. Returns whether it has synced the file.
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

    /// The last request that a sync has covered, or the error of a sync. Does not block.
    pub(crate) fn progress(&self) -> std::io::Result<Option<SegmentEnd>> {
        let state = self.state.lock();
        state.failure.clone().map_or(Ok(state.synced), |failure| Err(std::io::Error::other(failure)))
    }
}
