//! One partition: a handle with any number of clones, and a task that owns the log.
//!
//! ```text
//!   reserve, send ──> queue ──> log task ──> disk thread: write, sync
//!   find_duplicate ─────┘           ^                │
//!        reply <── high watermark <─┴────────────────┘
//!   trim, expire, compact ──> with_log ──> log task ──> disk thread ──> files deleted by another thread
//!   readers: watch the high watermark and read the log beside the writer
//! ```
//!
//! | file | subject |
//! |---|---|
//! | [`log_task`], [`log_slot`], [`mailbox`] | the owner of the log, its jobs for disk threads, and its messages |
//! | [`leader`], [`write_batch`] | what is written next, and when appends are answered |
//! | [`role`], [`replication`] | leading or following, and copying the leader's log |
//! | [`markers`] | ending transactions |
//! | [`damage`] | reads that find a damaged replica |
//! | [`context`] | what the partitions of a node share |
//! | [`replication::high_watermark`], [`pending_acks`] | which records are safe, and the appends that wait for that |
//! | [`trim`], [`compaction`], [`directory_tasks`] | removing old records and their files |
//! | [`sync_pacing`] | how often the journal is synced |
//! | [`disk_faults`], [`counts`] | what operators see |

mod compaction;
mod context;
mod counts;
mod damage;
mod directory_tasks;
mod disk_faults;
mod leader;
mod log_slot;
mod log_task;
mod mailbox;
mod markers;
mod pending_acks;
pub(crate) mod replication;
mod role;
mod sync_pacing;
mod trim;
mod write_batch;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use tidegate_model::error::Error;
use tidegate_model::tasks::spawn;
use tidegate_model::verification::{VerificationGuard, VerificationGuards};
use tidegate_storage::producer_state::SharedIdempotencyKeys;
use tidegate_storage::{Compactor, LogReader, PartitionLog};
use tidegate_types::{LeaderEpoch, Limits, Offset, TopicConfig, TopicPartition};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

pub(crate) use self::compaction::CompactionFailure;
pub(crate) use self::context::PartitionContext;
pub(crate) use self::counts::Counts;
pub(crate) use self::damage::Found;
use self::directory_tasks::DirectoryTasks;
use self::log_task::LogTask;
use self::mailbox::{LogJob, Message, Reply, SyncedAppend};
use self::replication::continuity::Continuity;
pub(crate) use self::replication::hand_over::HAND_OVER_MAX;
pub(crate) use self::replication::high_watermark::PartitionOffsets;
pub(crate) use self::replication::in_sync::Proposals;
pub use self::role::RoleChange;
pub(crate) use self::role::{Assignment, OnlineNode};
pub(crate) use self::sync_pacing::SyncPacing;
use crate::faults::Reporter;
use crate::limits::{Limit, LimitKind, Permits};
use crate::stored::append::{
    Acks, Append, AppendReceipt, AppendReply, BatchSequences, Payload, PendingAppend, Redirect,
};

/// The handle of an open partition.
#[derive(Debug)]
pub(crate) struct Partition {
    id: TopicPartition,
    mailbox: mpsc::Sender<Message>,
    /// For appends that are refused if they do not fit.
    queue: QueueLimits,
    /// For appends that wait until they fit. With one limit for both, either kind of client could starve the other.
    in_order_queue: QueueLimits,
    /// Lets one trim or compaction at a time change the list of segments.
    segments: Limit,
    /// Markers have their own limit, so that a partition with too many appends still ends its transactions.
    markers: Limit,
    guards: Mutex<VerificationGuards>,
    stall: Mutex<Option<StableOffsetStall>>,
    config: watch::Sender<TopicConfig>,
    offsets: watch::Receiver<PartitionOffsets>,
    reader: LogReader,
    compactor: Compactor,
    keys: SharedIdempotencyKeys,
    /// Each append that is decided or written from now on is checked against at least this number of the topic's
    /// partitions.
    checked_partitions: AtomicU32,
    context: PartitionContext,
    tasks: DirectoryTasks,
    reporter: Reporter,
    continuity: Mutex<Continuity>,
    latest_role: Mutex<Option<LatestRole>>,
}

/// The limits on the appends that wait for a partition.
#[derive(Debug)]
struct QueueLimits {
    requests: Limit,
    bytes: Limit,
}

impl QueueLimits {
    fn new(limits: &Limits) -> Self {
        Self {
            requests: Limit::new(LimitKind::PartitionRequests, limits.partition_in_flight_requests),
            bytes: Limit::new(LimitKind::PartitionBytes, limits.partition_in_flight_bytes),
        }
    }
}

/// A last stable offset that has kept a commit waiting.
#[derive(Debug)]
struct StableOffsetStall {
    last_stable: Offset,
    since: Instant,
}

#[derive(Debug)]
struct LatestRole {
    role: RoleChange,
    /// As [`Assignment::added_by`].
    added_by: Option<u64>,
    /// Copies the leader's log, if another node leads the partition.
    follower: Option<AbortOnDropHandle<()>>,
}

/// The room for one append in a partition. Taking it in all partitions of a request before the first append is sent
/// makes sure that the request is queued everywhere or nowhere.
#[derive(Debug)]
pub(crate) struct AppendSlot {
    admitted: Permits,
    place: mpsc::OwnedPermit<Message>,
    /// Takes the append if the leadership ends before it is written.
    pub(crate) redirect: Option<Box<dyn Redirect>>,
    /// As [`Append::is_in_order`].
    is_in_order: bool,
    /// As [`Append::known_partitions`].
    pub(crate) known_partitions: Option<u32>,
    /// As [`Append::expected_offset`].
    pub(crate) expected_offset: Option<Offset>,
    /// As [`Append::guard`].
    pub(crate) guard: Option<VerificationGuard>,
}

/// The room in the mailbox for messages besides appends and markers. Few can arrive at once, because trims and
/// compactions take turns on a node.
const MAILBOX_RESERVE: usize = 8;

impl Partition {
    /// Starts the task of a log that has been recovered.
    pub(crate) fn start(
        id: TopicPartition,
        assignment: &Assignment,
        log: PartitionLog,
        config: TopicConfig,
        limits: &Limits,
        context: PartitionContext,
        reporter: Reporter,
    ) -> Arc<Self> {
        let (mailbox, inbox) = mpsc::channel(3 * limits.partition_in_flight_requests + MAILBOX_RESERVE);
        let reader = log.reader();
        let compactor = log.compactor();
        let keys = log.producers().keys().clone();
        let config = watch::Sender::new(config);
        let tasks = DirectoryTasks::new();
        let context = PartitionContext { counts: context.counts.of_topic(&id.topic), ..context };
        let task = LogTask::new(
            id.clone(),
            assignment,
            log,
            config.subscribe(),
            context.clone(),
            reporter.clone(),
            tasks.clone(),
        );
        let offsets = task.offsets();
        spawn(task.run(inbox));
        let partition = Arc::new(Self {
            id,
            mailbox,
            queue: QueueLimits::new(limits),
            in_order_queue: QueueLimits::new(limits),
            segments: Limit::new(LimitKind::Segments, 1),
            markers: Limit::new(LimitKind::Markers, limits.partition_in_flight_requests),
            guards: Mutex::default(),
            stall: Mutex::default(),
            config,
            offsets,
            reader,
            compactor,
            keys,
            checked_partitions: AtomicU32::new(0),
            context,
            tasks,
            reporter,
            continuity: Mutex::default(),
            latest_role: Mutex::default(),
        });
        partition.follow(assignment);
        partition
    }

    pub(crate) fn id(&self) -> &TopicPartition {
        &self.id
    }

    /// The leader epoch.
    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.offsets().role.epoch().unwrap_or(LeaderEpoch::ZERO)
    }

    pub(crate) fn reader(&self) -> &LogReader {
        &self.reader
    }

    pub(crate) fn compactor(&self) -> &Compactor {
        &self.compactor
    }

    /// The idempotency keys that the partition remembers.
    pub(crate) fn keys(&self) -> &SharedIdempotencyKeys {
        &self.keys
    }

    /// The metrics of the partition and its topic.
    pub(crate) fn counts(&self) -> &Counts {
        &self.context.counts
    }

    /// The limits that requests can wait for, or be refused by.
    pub(crate) fn limits(&self) -> [&Limit; 7] {
        let Self { queue, in_order_queue, markers, segments, tasks, .. } = self;
        [
            &queue.requests,
            &queue.bytes,
            &in_order_queue.requests,
            &in_order_queue.bytes,
            markers,
            segments,
            &tasks.delayed,
        ]
    }

    /// The current offsets.
    pub(crate) fn offsets(&self) -> PartitionOffsets {
        *self.offsets.borrow()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.offsets.has_changed().is_ok()
    }

    /// The offsets as they change. The channel also wakes up when the start of the log moves, and is closed together
    /// with the log.
    pub(crate) fn watch(&self) -> watch::Receiver<PartitionOffsets> {
        self.offsets.clone()
    }

    /// Reserves room for an append of `bytes`, in this partition and in the `caller`'s memory.
    ///
    /// # Errors
    /// [`Error::Overloaded`], or [`Error::LeaderUnavailable`] if the partition is closed.
    pub(crate) fn reserve(&self, bytes: usize, caller: &Limit) -> Result<AppendSlot, Error> {
        // The node counts the records until they are written: the client may disconnect before.
        let admitted = vec![
            caller.admit(bytes)?,
            self.queue.bytes.admit(bytes)?,
            self.queue.requests.admit(1)?,
            self.context.appends.admit(1)?,
        ];
        self.slot(admitted.into())
    }

    /// Waits for room for an append that is [in order](Append::is_in_order). The permits of its `request` count its
    /// memory for the node, so the append keeps them until it is written.
    ///
    /// # Errors
    /// As [`Partition::reserve`].
    pub(crate) async fn reserve_in_order(
        &self,
        bytes: usize,
        request: &Arc<Permits>,
        deadline: Instant,
    ) -> Result<AppendSlot, Error> {
        let mut admitted = Permits::within(request);
        admitted.wait(&self.in_order_queue.requests, 1, deadline).await?;
        admitted.wait(&self.in_order_queue.bytes, bytes, deadline).await?;
        admitted.push(self.context.appends.admit(1)?);
        Ok(AppendSlot { is_in_order: true, ..self.slot(admitted)? })
    }

    fn slot(&self, admitted: Permits) -> Result<AppendSlot, Error> {
        let place = self.mailbox.clone().try_reserve_owned().map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Error::Overloaded { what: "the partition's mailbox" },
            mpsc::error::TrySendError::Closed(_) => Error::LeaderUnavailable,
        })?;
        Ok(AppendSlot {
            admitted,
            place,
            redirect: None,
            is_in_order: false,
            known_partitions: None,
            expected_offset: None,
            guard: None,
        })
    }

    /// Looks for an earlier copy of a request with these stamps. The lookup waits in the same queue as appends. So it
    /// also finds a copy that is still being written, and returns when that copy is acknowledged.
    ///
    /// Returns `None` if the partition does not have the whole request.
    ///
    /// # Errors
    /// The errors that an append with these stamps gets. If the write of the copy fails, its error.
    pub(crate) async fn find_duplicate(&self, sequences: BatchSequences) -> Result<Option<AppendReceipt>, Error> {
        let slot = self.slot(
            vec![self.queue.bytes.admit(size_of_val(sequences.as_slice()))?, self.queue.requests.admit(1)?].into(),
        )?;
        let (reply, result) = AppendReply::new(Acks::All, slot.admitted);
        slot.place.send(Message::Append(Append::lookup(sequences, reply)));
        // The partition was closed before the lookup was answered.
        result.await.unwrap_or(Err(Error::WriteTimeout))
    }

    /// The one of the ids of idempotency keys that the partition has. The node's metadata must give the topic at least
    /// `partition_count` partitions. If the result is `None`, it stays so: see [`Error::PartitionsAdded`].
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if the partition is closed, or the key's records are not safe yet.
    pub(crate) async fn find_key(&self, ids: &[i64], partition_count: u32) -> Result<Option<i64>, Error> {
        if self.checked_partitions.load(Ordering::Acquire) < partition_count {
            // A write that was decided before the change may be in progress.
            self.with_log(|_| ()).await?;
            self.checked_partitions.fetch_max(partition_count, Ordering::Release);
        }

        match ids.iter().find_map(|id| self.keys.find(*id)) {
            Some(key) if key.offset >= self.offsets().high_watermark => Err(Error::LeaderUnavailable),
            found => Ok(found.map(|key| key.id)),
        }
    }

    /// Runs `job` with the log, on a disk thread, before the next write. Once the job is queued, it runs also if the
    /// caller stops waiting.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if the partition is closed: the job did not run. [`Error::WriteTimeout`] if the job
    /// panicked.
    pub(crate) async fn with_log<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut PartitionLog) -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.with_log_synced(None, job).await
    }

    /// As [`Partition::with_log`]. With `synced`, the job's records are synced before it returns, and a failed sync is
    /// its error.
    async fn with_log_synced<T: Send + 'static>(
        &self,
        synced: Option<SyncedAppend>,
        job: impl FnOnce(&mut PartitionLog) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, result) = oneshot::channel();
        let run = Box::new(move |log: Option<&mut PartitionLog>| -> Reply {
            let result = log.map(job).ok_or(Error::LeaderUnavailable);
            Box::new(move |synced| _ = sender.send(synced.and(result)))
        });
        self.mailbox.send(Message::Job(LogJob { run, synced })).await.map_err(|_| Error::LeaderUnavailable)?;
        result.await.unwrap_or(Err(Error::WriteTimeout))
    }

    /// Closes the log after all admitted appends are written. Returns its synced end. New appends are refused.
    pub(crate) async fn close(&self) -> Result<Offset, Error> {
        *self.latest_role.lock() = None;
        let (reply, closed) = oneshot::channel();
        self.mailbox.send(Message::Close(reply)).await.map_err(|_| Error::LeaderUnavailable)?;
        closed.await.map_err(|_| Error::LeaderUnavailable)?
    }

    /// Sets the topic's new config. The next write already uses it.
    pub(crate) fn configure(&self, config: TopicConfig) {
        self.config.send_replace(config);
    }
}

impl AppendSlot {
    /// Queues the batches of a coordinator with `acks=all`. It is the only writer, and has checked their producers.
    pub(crate) fn send_unchecked(self, batches: Vec<tidegate_types::RecordBatch>, bytes: usize) -> PendingAppend {
        let (reply, result) = AppendReply::new(Acks::All, self.admitted);
        let append = Append { sequences: Vec::new(), ..Append::new(Payload::Batches(batches), bytes, reply) };
        self.place.send(Message::Append(append));
        PendingAppend::new(result)
    }

    /// Queues an append of `bytes`. From here on it runs to its end, also if the caller stops waiting.
    pub(crate) fn send(self, payload: Payload, bytes: usize, acks: Acks) -> PendingAppend {
        let (reply, result) = AppendReply::new(acks, self.admitted);
        self.place.send(Message::Append(Append {
            redirect: self.redirect,
            is_in_order: self.is_in_order,
            known_partitions: self.known_partitions,
            expected_offset: self.expected_offset,
            guard: self.guard,
            ..Append::new(payload, bytes, reply)
        }));
        PendingAppend::new(result)
    }
}

#[cfg(test)]
mod tests;
