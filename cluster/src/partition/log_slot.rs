//! Tracks who currently owns a partition's log: the log task, or a disk thread that has borrowed it for one job.

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_storage::{DiskPool, PartitionLog, WriteMode};
use tokio::sync::{Notify, oneshot};

use super::leader::KeyStates;
use super::mailbox::Reply;
use super::write_batch::WriteBatch;

/// The result of one operation that a disk thread has run on a partition's log.
pub(super) enum JobOutcome {
    Written(Box<WriteBatch>, Result<(), Error>),
    Job(Reply),
    /// The keys of conditional appends were looked up.
    Keys(Box<KeyStates>),
    /// A background sync, which ran concurrently with later writes, has finished.
    Synced,
    Repaired(Result<(), tidegate_storage::Error>),
}

/// What a disk thread returns after an operation: the log that it borrowed, and the operation's results.
pub(super) struct FinishedJob {
    pub(super) log: Box<PartitionLog>,
    pub(super) done: JobOutcome,
    /// The result of the sync after the job, if there was one.
    pub(super) synced: Result<(), tidegate_storage::Error>,
}

pub(super) enum LogSlot {
    Idle(Box<PartitionLog>),
    /// A disk thread has borrowed the log, and will return it through this channel.
    Busy(oneshot::Receiver<FinishedJob>),
    /// The log is no longer available, because a disk thread panicked or the partition was closed.
    Lost,
}

impl LogSlot {
    /// Gives the log to a disk thread. With `sync`, the log is synced after the job. Without it, a background
    /// sync may follow the job, and `synced` is notified when that sync finishes.
    pub(super) fn submit(
        disk: &DiskPool,
        synced: &Arc<Notify>,
        log: Box<PartitionLog>,
        sync: Option<WriteMode>,
        job: impl FnOnce(&mut PartitionLog) -> JobOutcome + Send + 'static,
    ) -> Self {
        let (sender, returned) = oneshot::channel();
        // If the task has ended with its runtime, the log is closed here.
        let send = move |log, (done, closed): (_, Result<(), _>), synced| {
            drop(sender.send(FinishedJob { log, done, synced: closed.and(synced) }));
        };
        let job = move |log: &mut PartitionLog| (job(log), log.keep_within_file_limit());
        match sync {
            Some(mode) => disk.write_and_sync(log, mode, job, send),
            None => {
                let synced = Arc::clone(synced);
                disk.write(log, move || synced.notify_one(), job, move |log, done| send(log, done, Ok(())));
            }
        }
        Self::Busy(returned)
    }

    /// Wraps the idle log as a finished job, so that a completed background sync is handled like any disk operation.
    pub(super) fn take_synced(&mut self) -> Option<FinishedJob> {
        let Self::Idle(log) = std::mem::replace(self, Self::Lost) else { return None };
        Some(FinishedJob { log, done: JobOutcome::Synced, synced: Ok(()) })
    }

    /// Waits until the disk thread returns the log; `None` if the thread panicked.
    pub(super) async fn returned(&mut self) -> Option<FinishedJob> {
        match self {
            Self::Busy(returned) => returned.await.ok(),
            Self::Idle(_) | Self::Lost => std::future::pending().await,
        }
    }
}
