//! Defines the messages to a partition's log task, and rejects them once the log is closed.

use tidegate_model::error::Error;
use tidegate_storage::{PartitionLog, WriteMode};
use tidegate_types::{LeaderEpoch, Offset};
use tokio::sync::{mpsc, oneshot};

use super::directory_tasks::DirectoryTasks;
use super::role::{Assignment, ReplicaProgress};
use crate::stored::append::Append;

/// An operation that needs exclusive access to a partition's log, and runs on a disk thread.
pub(super) struct LogJob {
    /// Called with the log, or with `None` if the log is closed.
    pub(super) run: Box<RunJob>,
    /// The offsets and size of the batches that the job appends; `None` if the log needs no sync afterwards.
    pub(super) synced: Option<SyncedAppend>,
}

type RunJob = dyn FnOnce(Option<&mut PartitionLog>) -> Reply + Send;

/// The callback that completes a job. The callback runs after the partition's offsets are updated, and gets the result
/// of the sync if there was one.
pub(super) type Reply = Box<dyn FnOnce(Result<(), Error>) + Send>;

impl LogJob {
    /// Tells the caller that the log is closed.
    pub(super) fn refuse(self) {
        (self.run)(None)(Ok(()));
    }
}

/// The offset range and size of the batches that a follower appends and then syncs.
#[derive(Debug, Clone, Copy)]
pub(super) struct SyncedAppend {
    pub(super) first: Offset,
    pub(super) end: Offset,
    pub(super) bytes: u64,
    /// The leader epoch of the last batch.
    pub(super) epoch: LeaderEpoch,
}

impl SyncedAppend {
    /// Chooses the thread for a follower's write. A small append at the log end can run directly on the write-ahead
    /// log's thread (`Quick`). Any other write, such as one that first needs a truncation, runs on a pool thread
    /// (`Plain`).
    pub(super) fn mode(self, log: &PartitionLog) -> WriteMode {
        if self.first == log.log_end() && log.is_quick_append(self.bytes, self.end, self.epoch) {
            WriteMode::Quick
        } else {
            WriteMode::Plain
        }
    }
}

/// A message to the task that owns a partition's log. The contents are boxed, because even an idle channel has memory
/// for 32 messages.
pub(super) enum Message {
    Append(Box<Append>),
    Job(Box<LogJob>),
    /// Makes the replica leader or follower, or updates its in-sync replicas. It takes effect between disk operations.
    Assign(Box<Assignment>),
    Replica(Box<ReplicaProgress>),
    /// With `Some(epoch)`, this follower's replication from the leader of that epoch has stopped. With `None`, it has
    /// resumed.
    Interrupted(Option<LeaderEpoch>),
    /// Makes a new leader confirm its in-sync replicas to the controller, even if the partition is idle.
    Confirm,
    /// Closes the log after everything before this message. The reply is the synced end of the log.
    Close(oneshot::Sender<Result<Offset, Error>>),
}

impl Message {
    /// Rejects a message that arrived after the log was closed.
    fn refuse(self) {
        match self {
            Self::Append(append) => append.turn_away(&Error::LeaderUnavailable),
            Self::Job(job) => job.refuse(),
            Self::Assign(_) | Self::Replica(_) | Self::Interrupted(_) | Self::Confirm | Self::Close(_) => {}
        }
    }
}

/// Waits for a closing partition's background compaction and file deletion. Meanwhile, rejects any messages that these
/// tasks still send to `inbox`, because the tasks would otherwise wait forever for a reply.
pub(super) async fn finish_tasks(tasks: &DirectoryTasks, inbox: &mut mpsc::Receiver<Message>) {
    let refuse_late = async {
        while let Some(message) = inbox.recv().await {
            message.refuse();
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = tasks.finish() => {}
        () = refuse_late => {}
    }
}

/// Refuses the messages that have arrived since the log task took the last one.
pub(super) fn refuse(inbox: &mut mpsc::Receiver<Message>) {
    while let Ok(message) = inbox.try_recv() {
        message.refuse();
    }
}
