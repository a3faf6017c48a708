//! Delivers messages to a partition's log task, and rejects them once the log is closed.
//!
//! A log task that has nothing to wait for *parks*: it leaves its state in the mailbox and ends, so that an idle
//! partition needs no memory for a task. The next message starts a new task with that state.
//!
//! The mailbox has no limit of its own. Appends, markers and the jobs of clients hold permits until they have run. The
//! task handles all other messages as they arrive, even while the disk is busy.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Poll, Waker};

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tidegate_model::error::Error;
use tidegate_storage::{PartitionLog, WriteMode};
use tidegate_types::{LeaderEpoch, Offset, TopicConfig};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::coop::cooperative;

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

/// A message to the task that owns a partition's log.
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
    /// The topic's config has changed.
    Configure(Arc<TopicConfig>),
    /// Closes the log after everything before this message. The reply is the synced end of the log.
    Close(oneshot::Sender<Result<Offset, Error>>),
}

impl Message {
    /// Rejects a message that arrived after the log was closed.
    pub(super) fn refuse(self) {
        match self {
            Self::Append(append) => append.turn_away(&Error::LeaderUnavailable),
            Self::Job(job) => job.refuse(),
            Self::Assign(_)
            | Self::Replica(_)
            | Self::Interrupted(_)
            | Self::Confirm
            | Self::Configure(_)
            | Self::Close(_) => {}
        }
    }
}

/// The queue of messages for one partition, whose log task is the receiver `R`.
pub(super) struct Mailbox<R> {
    /// The runtime that runs the receiver. A message may be sent from any thread.
    runtime: Handle,
    state: Mutex<State<R>>,
}

/// The owner of a mailbox's messages.
pub(super) trait Receiver: Send + Sized + 'static {
    /// Handles messages until it parks with [`Inbox::park`], or drops `inbox`, which closes the mailbox.
    fn run(self: Box<Self>, inbox: Inbox<Self>) -> impl Future<Output = ()> + Send;
}

struct State<R> {
    messages: VecDeque<Message>,
    phase: Phase<R>,
}

enum Phase<R> {
    /// No task runs, and no message is queued.
    Parked(Box<R>),
    /// A task runs. The waker is set while the task waits for a message.
    Running(Option<Waker>),
    Closed,
}

impl<R> std::fmt::Debug for Mailbox<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mailbox").finish_non_exhaustive()
    }
}

impl<R: Receiver> Mailbox<R> {
    /// Creates a mailbox and runs its receiver on the current runtime.
    pub(super) fn start(receiver: Box<R>) -> Arc<Self> {
        let state = State { messages: VecDeque::new(), phase: Phase::Running(None) };
        let mailbox = Arc::new(Self { runtime: Handle::current(), state: Mutex::new(state) });
        mailbox.spawn(receiver);
        mailbox
    }

    fn spawn(self: &Arc<Self>, receiver: Box<R>) {
        let inbox = Inbox { mailbox: Arc::clone(self), is_parked: false };
        self.runtime.spawn(receiver.run(inbox).boxed());
    }

    /// Queues a message. Returns `false`, and [rejects](Message::refuse) the message, if the mailbox is closed.
    pub(super) fn send(self: &Arc<Self>, message: Message) -> bool {
        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Closed) {
            drop(state);
            message.refuse();
            return false;
        }
        state.messages.push_back(message);
        let before = std::mem::replace(&mut state.phase, Phase::Running(None));
        drop(state);

        match before {
            Phase::Parked(receiver) => self.spawn(receiver),
            Phase::Running(Some(waker)) => waker.wake(),
            Phase::Running(None) | Phase::Closed => {}
        }
        true
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Closed)
    }

    #[cfg(test)]
    pub(super) fn is_parked(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Parked(_))
    }
}

/// The running task's end of a mailbox. Dropping it closes the mailbox.
pub(super) struct Inbox<R> {
    mailbox: Arc<Mailbox<R>>,
    is_parked: bool,
}

impl<R> Inbox<R> {
    /// Waits until a message has arrived.
    pub(super) async fn wait(&self) {
        let has_message = std::future::poll_fn(|context| {
            let mut state = self.mailbox.state.lock();
            if !state.messages.is_empty() {
                return Poll::Ready(());
            }
            state.phase = Phase::Running(Some(context.waker().clone()));
            Poll::Pending
        });
        cooperative(has_message).await;
    }

    /// Takes all messages that have arrived.
    pub(super) fn take(&self) -> VecDeque<Message> {
        std::mem::take(&mut self.mailbox.state.lock().messages)
    }

    /// Leaves `receiver` in the mailbox until the next message. The task must then end. Returns `receiver` instead if a
    /// message has already arrived.
    pub(super) fn park(&mut self, receiver: Box<R>) -> Option<Box<R>> {
        let mut state = self.mailbox.state.lock();
        if !state.messages.is_empty() {
            return Some(receiver);
        }

        state.phase = Phase::Parked(receiver);
        self.is_parked = true;
        None
    }

    /// Rejects the queued messages and closes the mailbox. The mailbox stays open until it is empty, because a rejected
    /// append is forwarded to the next leader, and a later append must not overtake it.
    pub(super) fn close(self) {
        loop {
            self.take().into_iter().for_each(Message::refuse);

            let mut state = self.mailbox.state.lock();
            if state.messages.is_empty() {
                state.phase = Phase::Closed;
                return;
            }
        }
    }
}

impl<R> Drop for Inbox<R> {
    /// Drops the queued messages if the task has panicked or has ended with its runtime.
    fn drop(&mut self) {
        if !self.is_parked {
            let closed = State { messages: VecDeque::new(), phase: Phase::Closed };
            // The messages are dropped after the lock is released.
            let _before = std::mem::replace(&mut *self.mailbox.state.lock(), closed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    /// Records the epochs of the messages that it gets, and parks as often as it can.
    struct Recorder(Vec<i32>);

    impl Receiver for Recorder {
        async fn run(mut self: Box<Self>, mut inbox: Inbox<Self>) {
            while let Some(unparked) = inbox.park(self) {
                self = unparked;
                inbox.wait().await;
                for message in inbox.take() {
                    match message {
                        Message::Interrupted(epoch) => self.0.extend(epoch.map(LeaderEpoch::get)),
                        Message::Close(reply) => {
                            assert!(self.0.is_sorted(), "messages arrive in order");
                            inbox.close();
                            return drop(reply.send(Ok(Offset::new(self.0.len() as u64).unwrap())));
                        }
                        _ => panic!("the test ends the task"),
                    }
                }
            }
        }
    }

    /// The sender races with a receiver that parks on another thread.
    #[tokio::test(flavor = "multi_thread")]
    async fn no_message_is_lost_or_reordered_while_the_receiver_parks() {
        let mailbox = Mailbox::start(Box::new(Recorder(Vec::new())));
        let (reply, received) = oneshot::channel();
        let sender = Arc::clone(&mailbox);
        let sending = tokio::task::spawn_blocking(move || {
            for epoch in 0..20_000 {
                assert!(sender.send(Message::Interrupted(Some(LeaderEpoch::new(epoch)))));
                std::thread::yield_now();
            }
            sender.send(Message::Close(reply));
        });

        // The deadline starts after the last message, because each yield takes milliseconds on a busy machine.
        sending.await.unwrap();
        let received = timeout(LONG, received).await.expect("the last message is never received");
        assert_eq!(received.unwrap().unwrap().get(), 20_000);
        assert!(!mailbox.send(Message::Confirm));
    }

    #[tokio::test]
    async fn a_panic_closes_the_mailbox_and_ends_all_waits() {
        let mailbox = Mailbox::start(Box::new(Recorder(Vec::new())));
        let (reply, closed) = oneshot::channel();
        assert!(mailbox.send(Message::Confirm) && mailbox.send(Message::Close(reply)));

        assert!(timeout(LONG, closed).await.expect("the wait never ends").is_err());
        assert!(!mailbox.send(Message::Confirm));
    }
}
