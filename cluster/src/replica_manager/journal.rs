//! Maintains the node's [journal](tidegate_storage::journal), its write-ahead log. Settling a log syncs the log's own
//! files, after which the journal files that hold the log's records can be reused.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use futures_util::{StreamExt as _, stream};
use tidegate_model::error::Error;
use tidegate_model::tasks::run_blocking;
use tidegate_storage::{JournalStatus, LogKey};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::registry::PartitionRegistry;

/// How many partitions sync their segments concurrently when the write-ahead log cannot accept appends. Syncing
/// segments frees space in the write-ahead log. Normally partitions sync one at a time, so as not to slow down writes
/// to the write-ahead log.
const URGENT_SETTLING_MAX: usize = 8;

/// The longest time for which the write-ahead log keeps a record that has a compaction deadline.
const ERASURE_DELAY_MAX: Duration = Duration::from_hours(12);

/// Returns when the write-ahead log must be erased, given the shortest compaction deadline of its records and the time
/// that was planned so far. Half of the deadline is left for the erasure itself, and for retries.
fn plan_erasure(deadline: Duration, planned: Option<Instant>, now: Instant) -> Instant {
    let latest = now + (deadline / 2).min(ERASURE_DELAY_MAX);
    planned.map_or(latest, |planned| planned.min(latest))
}

impl PartitionRegistry {
    pub(super) async fn maintain_journal(self: Arc<Self>) {
        let work = Arc::new(Notify::new());
        let changed = Arc::new(Notify::new());
        let woken = [Arc::clone(&work), Arc::clone(&changed)];
        self.store.journal().on_work(move || woken.iter().for_each(|woken| woken.notify_one()));

        tokio::join!(self.maintain_files(&work), self.close_for_erasure(&changed, &work));
    }

    /// Closes the write-ahead log whenever it must be erased. This has a loop of its own, because one round of
    /// maintenance can take minutes.
    async fn close_for_erasure(&self, changed: &Notify, work: &Notify) {
        let journal = self.store.journal();
        let mut erase_at = None;
        loop {
            erase_at = journal.deadline().map(|deadline| plan_erasure(deadline, erase_at, Instant::now()));
            tokio::select! {
                biased;
                Some(()) = OptionFuture::from(erase_at.map(sleep_until)) => {
                    tracing::info!("erasing the journal, because it holds records with a compaction deadline");
                    journal.close();
                    work.notify_one();
                    erase_at = None;
                }
                () = changed.notified() => {}
            }
        }
    }

    async fn maintain_files(&self, work: &Notify) {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// A shorter deadline brings the erasure forward, and nothing postpones it.
    #[test]
    fn the_earliest_erasure_is_planned() {
        let now = Instant::now();
        let after = |minutes| now + Duration::from_mins(minutes);
        for (deadline, planned, expected) in [(10, None, 5), (10, Some(2), 2), (10, Some(700), 5), (1 << 40, None, 720)]
        {
            assert_eq!(plan_erasure(Duration::from_mins(deadline), planned.map(after), now), after(expected));
        }
    }
}
