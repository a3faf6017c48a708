//! Tracks the background tasks that work in a partition's directory alongside the log task: file deletion and
//! compaction.
//!
//! Closing the partition waits for these tasks, because another log may then take over the directory. Leftover files
//! are deleted at the next startup.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidegate_storage::RemovedSegments;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::limits::{Limit, Permits};

/// How long a file removal waits for other partitions' removals to finish. After that, it proceeds anyway.
pub(super) const REMOVAL_WAIT: Duration = Duration::from_secs(3_600);

/// Tracks one partition's background file deletion and compaction, so that closing the partition can wait for them.
/// Clones share the same state.
#[derive(Debug, Clone)]
pub(super) struct DirectoryTasks {
    tracker: TaskTracker,
    closing: CancellationToken,
    stop_compaction: Arc<AtomicBool>,
}

impl DirectoryTasks {
    pub(super) fn new() -> Self {
        Self { tracker: TaskTracker::new(), closing: CancellationToken::new(), stop_compaction: Arc::default() }
    }

    /// The tracker on which file deletion and compaction must be spawned, so that closing the partition waits for them.
    pub(super) fn tracker(&self) -> &TaskTracker {
        &self.tracker
    }

    /// The flag that tells a running compaction to stop because the partition is closing.
    pub(super) fn stop_compaction(&self) -> &Arc<AtomicBool> {
        &self.stop_compaction
    }

    /// Awaits `wait`, or returns `None` if the partition starts closing first.
    pub(super) async fn unless_closing<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        self.closing.run_until_cancelled(wait).await
    }

    /// Stops the running compaction, and cancels the file deletions that are still waiting for `file.delete.delay.ms`
    /// to pass.
    pub(super) fn cancel(&self) {
        self.stop_compaction.store(true, Ordering::Relaxed);
        self.closing.cancel();
    }

    /// Waits until no task works in the directory any more.
    pub(super) async fn finish(&self) {
        self.cancel();
        self.tracker.close();
        self.tracker.wait().await;
    }

    /// Deletes segment files after `delay`. `delayed` limits the number of the partition's deletions that wait, and
    /// `removals` the number of concurrent deletions on the node.
    pub(super) async fn delete(&self, files: RemovedSegments, delay: Duration, delayed: &Limit, removals: &Limit) {
        if files.is_empty() {
            return;
        }
        if !delay.is_zero()
            && let Ok(_delayed) = delayed.admit(1)
            && self.unless_closing(sleep(delay)).await.is_none()
        {
            return;
        }

        // The permit only reduces disk load, so the files are deleted even if it cannot be acquired.
        let mut permits = Permits::default();
        let _ = self.unless_closing(permits.wait(removals, 1, Instant::now() + REMOVAL_WAIT)).await;
        let delete = move || {
            let result = files.remove();
            drop(permits);
            result
        };
        if let Ok(Err(error)) = self.tracker.spawn_blocking(delete).await {
            tracing::warn!(%error, "files of deleted segments were not removed; the next start removes them");
        }
    }
}
