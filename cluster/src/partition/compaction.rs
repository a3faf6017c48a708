//! Compacts one partition. A dedicated thread reads the log and writes the new segments. The log task then installs
//! them, because only the log task may change the list of segments.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tidegate_storage::{Compacted, CompactionResult, CompactionRun, Removal};
use tidegate_types::ErrorCode;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::Partition;
use super::directory_tasks::REMOVAL_WAIT;
use crate::limits::{LimitKind, Permits};

/// Why a compaction failed.
#[derive(Debug)]
pub(crate) struct CompactionFailure {
    pub(crate) error: tidegate_storage::Error,
    /// Whether another attempt may succeed without a restart.
    pub(crate) is_transient: bool,
}

impl Partition {
    /// The `stop` flag for a [`CompactionRun`]. It is set when the partition is closing.
    pub(crate) fn stop_compaction(&self) -> Arc<AtomicBool> {
        Arc::clone(self.tasks.stop_compaction())
    }

    /// Compacts the log. Once polled, the compaction runs until it completes or the partition is closed.
    ///
    /// Before a compacted segment that omits tombstones replaces the original segments, `announce` is called with the
    /// last tombstone that it omits, so that the other nodes learn of the removal. If `announce` returns false, the
    /// compaction is cancelled.
    pub(crate) async fn compact<F: Future<Output = bool>>(
        self: &Arc<Self>,
        run: CompactionRun,
        announce: impl Fn(Removal) -> F + Send + 'static,
    ) -> Result<CompactionResult, CompactionFailure> {
        let partition = Arc::clone(self);
        let runtime = Handle::current();
        let compact = move || {
            if run.stop.load(Ordering::Relaxed) {
                return Ok(CompactionResult::Cancelled);
            }
            let mut is_installed = true;
            let result = partition.compactor.round(&run, &mut |compacted| {
                if compacted.last_removal.is_some_and(|last| !runtime.block_on(announce(last))) {
                    return Ok(false);
                }
                is_installed = false;
                let has_installed = runtime.block_on(partition.install(compacted))?;
                is_installed = true;
                Ok(has_installed)
            });
            result.map_err(|error| {
                // Only the next start can finish a replacement that was interrupted.
                let is_transient =
                    is_installed && matches!(error.code(), ErrorCode::StorageFull | ErrorCode::TooManyOpenFiles);
                CompactionFailure { error, is_transient }
            })
        };
        self.tasks.tracker().spawn_blocking(compact).await.unwrap_or(Ok(CompactionResult::Cancelled))
    }

    /// Replaces segments by a compacted one, and deletes their files. Returns `false` if the log has changed, or is
    /// being closed.
    async fn install(&self, compacted: Compacted) -> Result<bool, tidegate_storage::Error> {
        let deadline = Instant::now() + REMOVAL_WAIT;
        let mut permits = Permits::default();
        let wait = async {
            permits.wait(self.context.limits.of(LimitKind::FileRemovals), 1, deadline).await?;
            permits.wait(&self.limits().segments, 1, deadline).await
        };
        let Some(Ok(())) = self.tasks.unless_closing(wait).await else { return Ok(false) };

        match self.with_log(move |log| log.install(compacted)).await {
            Ok(Ok(Some(replaced))) => replaced.finish().map(|()| true),
            Ok(Ok(None)) | Err(_) => Ok(false),
            Ok(Err(error)) => Err(error),
        }
    }
}
