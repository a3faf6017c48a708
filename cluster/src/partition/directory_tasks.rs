//! Tasks that work in a partition's directory beside its log task: deletion of files, and compaction.
//!
//! Closing the partition waits for them, because another log may then take over the directory. The next start deletes
//! files that were left.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidegate_storage::RemovedSegments;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The most deletions of one partition that wait for `file.delete.delay.ms`. Further files are deleted at once: the
/// delay only gives operators time to look at them.
const DELAYED_MAX: usize = 64;

/// The tasks of one partition. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct DirectoryTasks {
    tracker: TaskTracker,
    closing: CancellationToken,
    stop_compaction: Arc<AtomicBool>,
    delayed: Arc<Semaphore>,
}

impl DirectoryTasks {
    pub(super) fn new() -> Self {
        let delayed = Arc::new(Semaphore::new(DELAYED_MAX));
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

    /// Deletes files after `delay`. `turn` is the permit to delete files on this node. It is not held during the delay.
    pub(super) async fn delete(&self, files: RemovedSegments, delay: Duration, mut turn: OwnedSemaphorePermit) {
        if files.is_empty() {
            return;
        }
        if !delay.is_zero()
            && let Ok(_delayed) = self.delayed.try_acquire()
        {
            let turns = Arc::clone(turn.semaphore());
            drop(turn);
            let next_turn = async {
                tokio::time::sleep(delay).await;
                turns.acquire_owned().await
            };
            let Some(Ok(next)) = self.closing.run_until_cancelled(next_turn).await else { return };
            turn = next;
        }
        let delete = move || {
            let result = files.remove();
            drop(turn);
            result
        };
        if let Ok(Err(error)) = self.tracker.spawn_blocking(delete).await {
            tracing::warn!(%error, "files of deleted segments were not removed; the next start removes them");
        }
    }
}
