//! The messages to the task that owns a partition's log, and what becomes of them when the log is closed.

use tidegate_model::error::Error;
use tidegate_storage::{PartitionLog, WriteMode};
use tidegate_types::{LeaderEpoch, Offset};
use tokio::sync::{mpsc, oneshot};

use super::directory_tasks::DirectoryTasks;
use super::role::{Assignment, ReplicaProgress};
use crate::stored::append::Append;

/// A job that needs the log.
pub(super) struct LogJob {
    /// Gets `None` if the log is closed.
    pub(super) run: Box<RunJob>,
    /// What the job appends, if the log has to be synced after it.
    pub(super) synced: Option<SyncedAppend>,
}

type RunJob = dyn FnOnce(Option<&mut PartitionLog>) -> Reply + Send;

/// Is called after the partition's offsets are updated, with the result of the sync if there was one.
pub(super) type Reply = Box<dyn FnOnce(Result<(), Error>) + Send>;

impl LogJob {
    /// Tells the caller that the log is closed.
    pub(super) fn refuse(self) {
        (self.run)(None)(Ok(()));
    }
}

/// The extent of the batches that a follower appends.
#[derive(Debug, Clone, Copy)]
pub(super) struct SyncedAppend {
    pub(super) first: Offset,
    pub(super) end: Offset,
    pub(super) bytes: u64,
    /// The epoch of the last batch.
    pub(super) epoch: LeaderEpoch,
}

impl SyncedAppend {
    /// Batches that begin before the log's end need a truncation.
    pub(super) fn mode(self, log: &PartitionLog) -> WriteMode {
        if self.first == log.log_end() && log.is_quick_append(self.bytes, self.end, self.epoch) {
            WriteMode::Quick
        } else {
            WriteMode::Plain
        }
    }
}

/// A message to the log task.
pub(super) enum Message {
    Append(Append),
    Job(LogJob),
    /// Takes effect between jobs: the role does not change while a job uses the log.
    Assign(Assignment),
    Replica(ReplicaProgress),
    /// The copying from the leader of this epoch has stopped, or with `None` runs again.
    Interrupted(Option<LeaderEpoch>),
    /// Closes the log after everything before this message. The reply is the synced end of the log.
    Close(oneshot::Sender<Result<Offset, Error>>),
}

impl Message {
    /// Answers a message that arrived after the log was closed.
    fn refuse(self) {
        match self {
            Self::Append(append) => append.turn_away(&Error::LeaderUnavailable),
            Self::Job(job) => job.refuse(),
            Self::Assign(_) | Self::Replica(_) | Self::Interrupted(_) | Self::Close(_) => {}
        }
    }
}

/// Waits for the tasks in the partition's directory. A task may have reserved its place in the inbox before the inbox
/// was closed: its message is refused, because the task waits for the answer.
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
