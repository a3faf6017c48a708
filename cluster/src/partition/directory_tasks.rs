//! Tasks that work in a partition's directory beside its log task: deletion of files, and compaction.
//!
//! Closing the partition waits for them, because another log may then take over the directory. The next start deletes
//! files that were left.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidegate_storage::RemovedSegments;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::limits::{Limit, LimitKind, Permits};

/// The most deletions of one partition that wait for `file.delete.delay.ms`. Further files are deleted at once: the
/// delay only gives operators time to look at them.
const DELAYED_MAX: usize = 64;
/// How long a removal of files waits for those of other partitions.
pub(super) const REMOVAL_WAIT: Duration = Duration::from_secs(3_600);

/// The tasks of one partition. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct DirectoryTasks {
    tracker: TaskTracker,
    closing: CancellationToken,
    stop_compaction: Arc<AtomicBool>,
    pub(super) delayed: Limit,
}

impl DirectoryTasks {
    pub(super) fn new() -> Self {
        let delayed = Limit::new(LimitKind::DelayedRemovals, DELAYED_MAX);
        Self {
            tracker: TaskTracker::new(),
            closing: CancellationToken::new(),
            stop_compaction: Arc::default(),
            delayed,
        }
    }

    /// The tracker that each of these tasks has to be spawned with.
    pub(super) fn tracker(&self) -> &TaskTracker {
        &self.tracker
    }

    /// Set when compaction has to end soon.
    pub(super) fn stop_compaction(&self) -> &Arc<AtomicBool> {
        &self.stop_compaction
    }

    /// Runs `wait` until the partition is being closed.
    pub(super) async fn unless_closing<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        self.closing.run_until_cancelled(wait).await
    }

    /// Ends compaction, and gives up deletions that still wait for their delay.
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

    /// Deletes files after `delay`, in turn with the other `removals` of the node.
    pub(super) async fn delete(&self, files: RemovedSegments, delay: Duration, removals: &Limit) {
        if files.is_empty() {
            return;
        }
        if !delay.is_zero()
            && let Ok(_delayed) = self.delayed.admit(1)
            && self.unless_closing(sleep(delay)).await.is_none()
        {
            return;
        }

        // The permit only spares the disk, so the files are deleted without it if the wait ends otherwise.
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
