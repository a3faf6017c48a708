//! Maintains the node's [journal](tidegate_storage::journal), its write-ahead log. Settling a log syncs the log's own
//! files, after which the journal files that hold the log's records can be reused.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use tidegate_model::error::Error;
use tidegate_model::tasks::run_blocking;
use tidegate_storage::{JournalStatus, LogKey};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::registry::PartitionRegistry;

/// How many partitions sync their segments concurrently when the write-ahead log cannot accept appends. Syncing
/// segments frees space in the write-ahead log. Normally partitions sync one at a time, so as not to slow down writes
/// to the write-ahead log.
const URGENT_SETTLING_MAX: usize = 8;

impl PartitionRegistry {
    pub(super) async fn maintain_journal(self: Arc<Self>) {
        let work = Arc::new(Notify::new());
        let woken = Arc::clone(&work);
        self.store.journal().on_work(move || woken.notify_one());
        loop {
            let store = Arc::clone(&self.store);
            let bytes = self.config.journal_bytes;
            let maintain = run_blocking(move || store.maintain_journal(bytes));
            let (maintained, settled) = tokio::join!(maintain, self.settle_due());
            if let Ok(Err(error)) = maintained {
                tracing::warn!(%error, "the journal lacks a file or a checkpoint; partitions may have to sync their own files");
                sleep(self.config.repair_backoff).await;
            } else if settled == 0 {
                tokio::select! {
                    () = work.notified() => {}
                    // A partition that is being opened cannot be found yet.
                    () = sleep(self.config.repair_backoff), if !self.store.journal().due().is_empty() => {}
                }
            }
        }
    }

    pub(crate) fn journal_status(&self) -> JournalStatus {
        self.store.journal().status()
    }

    /// Syncs the partition logs whose records prevent the reuse of the write-ahead log's files. Returns how many it
    /// synced.
    async fn settle_due(&self) -> usize {
        let mut due = self.store.journal().due().into_iter();
        let mut settled = 0;
        while self.journal_status().is_accepting
            && let Some(log) = due.next()
        {
            settled += usize::from(self.settle(log).await);
        }
        let urgent = stream::iter(due).map(|log| self.settle(log)).buffer_unordered(URGENT_SETTLING_MAX);
        settled + urgent.filter(|is_settled| std::future::ready(*is_settled)).count().await
    }

    /// Syncs one partition's segment files, so that its records are no longer needed in the write-ahead log. Returns
    /// whether that succeeded.
    async fn settle(&self, log: LogKey) -> bool {
        let Some(partition) = self.replica(log.topic, log.partition) else { return false };
        let counts = self.context.counts.clone();
        let synced = partition.with_log(move |log| {
            let start = Instant::now();
            log.sync().map(|()| counts.synced(start.elapsed())).map_err(Error::from)
        });
        synced.await.flatten().is_ok()
    }
}
