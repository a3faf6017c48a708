//! A partition replica on this node. It consists of a shared handle and one task that owns the log. The task
//! exists only while the partition has work.
//!
//! ```text
//!   reserve, send ──> queue ──> log task ──> disk thread: write, sync
//!   find_duplicate ─────┘           ^                │
//!        reply <── high watermark <─┴────────────────┘
//!   trim, expire, compact ──> with_log ──> log task ──> disk thread ──> files deleted by another thread
//!   readers: watch the high watermark and read the log concurrently with the writer
//! ```
//!
//! | file | subject |
//! |---|---|
//! | [`log_task`], [`log_slot`], [`mailbox`] | the owner of the log, its jobs for disk threads, and its messages |
//! | [`leader`], [`write_batch`] | what is written next, and when appends are acknowledged |
//! | [`role`], [`replication`] | leading or following, and copying the leader's log |
//! | [`markers`] | ending transactions |
//! | [`keys`], [`streams`] | reads through the key index; the requests of the Durable Streams protocol |
//! | [`damage`] | reads that find a damaged replica |
//! | [`context`], [`limits`] | what the partitions of a node share, and each partition's own limits |
//! | [`replication::high_watermark`], [`pending_acks`] | which records are safe, and the appends that wait for that |
//! | [`trim`], [`compaction`], [`directory_tasks`] | removing old records and their files |
//! | [`sync_pacing`] | how often the journal is synced |
//! | [`disk_faults`], [`counts`] | health faults and metrics |

mod compaction;
mod context;
mod counts;
mod damage;
mod directory_tasks;
mod disk_faults;
mod keys;
mod leader;
mod limits;
mod log_slot;
mod log_task;
mod mailbox;
mod markers;
mod pending_acks;
pub(crate) mod replication;
mod role;
mod streams;
mod sync_pacing;
mod trim;
mod write_batch;

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use tidegate_model::error::Error;
use tidegate_model::verification::{VerificationGuard, VerificationGuards};
use tidegate_storage::keys::KeyIndex;
use tidegate_storage::producer_state::SharedIdempotencyKeys;
use tidegate_storage::{Compactor, LogReader, PartitionLog};
use tidegate_types::{LeaderEpoch, Offset, TopicConfig, TopicPartition};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

pub(crate) use self::compaction::CompactionFailure;
use self::context::SharedConfig;
pub(crate) use self::context::{KeyIndexing, PartitionContext, TopicContext};
pub(crate) use self::counts::Counts;
pub(crate) use self::damage::Found;
use self::directory_tasks::DirectoryTasks;
pub(crate) use self::keys::{key_index_config, open_key_index};
pub(crate) use self::limits::PartitionLimits;
use self::log_task::LogTask;
use self::mailbox::{LogJob, Mailbox, Message, Reply, SyncedAppend};
use self::replication::continuity::Continuity;
pub(crate) use self::replication::hand_over::HAND_OVER_MAX;
pub(crate) use self::replication::high_watermark::PartitionOffsets;
pub(crate) use self::replication::in_sync::Proposals;
pub use self::role::RoleChange;
pub(crate) use self::role::{Assignment, OnlineNode};
pub(crate) use self::sync_pacing::SyncPacing;
use crate::faults::{FaultKind, Reporter};
use crate::idempotence::FirstSequences;
use crate::limits::{Limit, Permits};
use crate::stored::append::{
    Acks, Append, AppendReceipt, AppendReply, BatchSequences, Conditions, Payload, PendingAppend, Redirect,
};

/// The handle of an open partition.
#[derive(Debug)]
pub(crate) struct Partition {
    id: TopicPartition,
    mailbox: Arc<Mailbox<LogTask>>,
    limits: OnceLock<Box<PartitionLimits>>,
    guards: Mutex<VerificationGuards>,
    stall: Mutex<Option<StableOffsetStall>>,
    config: Arc<SharedConfig>,
    offsets: watch::Receiver<PartitionOffsets>,
    reader: LogReader,
    compactor: Compactor,
    keys: SharedIdempotencyKeys,
    key_index: ArcSwapOption<KeyIndex>,
    first_sequences: FirstSequences,
    /// The highest partition count of the topic that has been passed to an idempotency key lookup (`find_key`). A
    /// lookup with a higher count first waits for the disk write in progress, because that write may have been accepted
    /// before the topic gained partitions, and may contain the key.
    checked_partitions: AtomicU32,
    context: Arc<PartitionContext>,
    tasks: DirectoryTasks,
    reporter: Reporter,
    continuity: Mutex<Continuity>,
    latest_role: Mutex<Option<LatestRole>>,
}

/// The time at which a commit began to wait because an older open transaction holds back the last stable offset.
#[derive(Debug)]
struct StableOffsetStall {
    last_stable: Offset,
    since: Instant,
}

#[derive(Debug)]
struct LatestRole {
    role: RoleChange,
    /// The id of the running reassignment that added this replica, if any; see [`Assignment::added_by`].
    added_by: Option<u64>,
    /// Copies the leader's log, if another node leads the partition.
    follower: Option<AbortOnDropHandle<()>>,
}

/// Queue capacity reserved for one append. A request reserves slots in all its partitions before it sends any append,
/// so that the request is queued either in all of those partitions or in none.
#[derive(Debug)]
pub(crate) struct AppendSlot {
    admitted: Permits,
    mailbox: Arc<Mailbox<LogTask>>,
    /// Forwards the append to the next leader if the leadership ends before it is written.
    pub(crate) redirect: Option<Box<dyn Redirect>>,
    /// Whether the producer's batches always arrive in sequence order; see [`Append::is_in_order`].
    is_in_order: bool,
    /// The topic's partition count when the records were routed; see [`Append::known_partitions`].
    pub(crate) known_partitions: Option<u32>,
    pub(crate) conditions: Conditions,
    /// The verification guard (KIP-890) of a transactional batch; see [`Append::guard`].
    pub(crate) guard: Option<VerificationGuard>,
}

impl Partition {
    /// Starts the task that owns a recovered log, and returns the partition's handle.
    pub(crate) fn start(
        id: TopicPartition,
        assignment: &Assignment,
        log: PartitionLog,
        TopicContext { context, config }: TopicContext,
        reporter: Reporter,
    ) -> Arc<Self> {
        let reader = log.reader();
        let compactor = log.compactor();
        let keys = log.producers().keys().clone();
        let key_index = ArcSwapOption::new(log.key_index().cloned());
        let tasks = DirectoryTasks::new();
        let task = Box::new(LogTask::new(
            id.clone(),
            assignment,
            log,
            Arc::clone(&config),
            Arc::clone(&context),
            reporter.clone(),
            tasks.clone(),
        ));
        let offsets = task.offsets();
        let first_sequences = task.first_sequences();
        let partition = Arc::new(Self {
            id,
            mailbox: Mailbox::start(task),
            limits: OnceLock::new(),
            guards: Mutex::default(),
            stall: Mutex::default(),
            config: Arc::new(SharedConfig::new(config)),
            offsets,
            reader,
            compactor,
            keys,
            key_index,
            first_sequences,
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

    pub(crate) fn first_sequences(&self) -> &FirstSequences {
        &self.first_sequences
    }

    /// The metrics of the partition and its topic.
    pub(crate) fn counts(&self) -> &Counts {
        &self.context.counts
    }

    fn limits(&self) -> &PartitionLimits {
        self.limits.get_or_init(|| Box::new(PartitionLimits::new(self.context.queue_size)))
    }

    /// This partition's resource limits, such as its queue sizes; `None` if they have never been used.
    pub(crate) fn used_limits(&self) -> Option<&PartitionLimits> {
        self.limits.get().map(AsRef::as_ref)
    }

    pub(crate) fn offsets(&self) -> PartitionOffsets {
        *self.offsets.borrow()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.offsets.has_changed().is_ok()
    }

    /// Subscribes to changes of the partition's offsets. The channel is also notified when the log start offset moves,
    /// and is closed together with the log.
    pub(crate) fn watch(&self) -> watch::Receiver<PartitionOffsets> {
        self.offsets.clone()
    }

    /// Reserves capacity for an append of `bytes`, in this partition's queue and in the `caller`'s memory limit.
    ///
    /// # Errors
    /// [`Error::Overloaded`], or [`Error::LeaderUnavailable`] if the partition is closed.
    pub(crate) fn reserve(&self, bytes: usize, caller: &Limit) -> Result<AppendSlot, Error> {
        // The node counts the records until they are written: the client may disconnect before.
        let mut admitted = Vec::with_capacity(4);
        admitted.push(caller.admit(bytes)?);
        self.reserve_after(bytes, admitted.into())
    }

    /// As [`Partition::reserve`], for an append whose memory is already counted by `admitted`.
    fn reserve_after(&self, bytes: usize, mut admitted: Permits) -> Result<AppendSlot, Error> {
        admitted.push(self.limits().queue.bytes.admit(bytes)?);
        admitted.push(self.limits().queue.requests.admit(1)?);
        admitted.push(self.context.appends.admit(1)?);
        self.slot(admitted)
    }

    /// Waits for queue capacity for an append that is [in order](Append::is_in_order). The append keeps the `request`'s
    /// permits until it is written, because the permits account for the append's memory on the node.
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
        admitted.wait(&self.limits().in_order_queue.requests, 1, deadline).await?;
        admitted.wait(&self.limits().in_order_queue.bytes, bytes, deadline).await?;
        admitted.push(self.context.appends.admit(1)?);
        Ok(AppendSlot { is_in_order: true, ..self.slot(admitted)? })
    }

    fn slot(&self, admitted: Permits) -> Result<AppendSlot, Error> {
        if self.mailbox.is_closed() {
            return Err(Error::LeaderUnavailable);
        }
        Ok(AppendSlot {
            admitted,
            mailbox: Arc::clone(&self.mailbox),
            redirect: None,
            is_in_order: false,
            known_partitions: None,
            conditions: Conditions::default(),
            guard: None,
        })
    }

    /// Checks whether a request with these producer sequences has already been appended, and returns its receipt. The
    /// lookup goes through the append queue, so it also finds a request that is still being written. In that case, the
    /// lookup returns once that request is acknowledged.
    ///
    /// Returns `None` if the partition does not have the whole request.
    ///
    /// # Errors
    /// The errors that an append with these sequences would get, or the error with which the earlier request's write
    /// failed.
    pub(crate) async fn find_duplicate(&self, sequences: BatchSequences) -> Result<Option<AppendReceipt>, Error> {
        let slot = self.slot(
            vec![
                self.limits().queue.bytes.admit(size_of_val(sequences.as_slice()))?,
                self.limits().queue.requests.admit(1)?,
            ]
            .into(),
        )?;
        let (reply, result) = AppendReply::new(Acks::All, slot.admitted);
        slot.mailbox.send(Message::Append(Append::lookup(sequences, reply).into()));
        // The partition was closed before the lookup completed.
        result.await.unwrap_or(Err(Error::WriteTimeout))
    }

    /// Searches this partition for any of the idempotency key ids in `ids`, and returns the id that it finds. This
    /// node's metadata must already show `partition_count` partitions for the topic.
    ///
    /// After the search, a delayed produce request that chose its partition when the topic had fewer than
    /// `partition_count` partitions is rejected with [`Error::PartitionsAdded`]. Such a request therefore cannot add a
    /// key that the search did not find.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if the partition is closed, or the key's records are not acknowledged yet. Also if
    /// the key was not found but another replica that could still be elected may have its records.
    pub(crate) async fn find_key(&self, ids: &[i64], partition_count: u32) -> Result<Option<i64>, Error> {
        if self.checked_partitions.load(Ordering::Acquire) < partition_count {
            // A write that was decided before the change may be in progress.
            self.with_log_counted(|_| ()).await?;
            self.checked_partitions.fetch_max(partition_count, Ordering::Release);
        }

        match ids.iter().find_map(|id| self.keys.find(*id)) {
            Some(key) if key.offset >= self.offsets().high_watermark => Err(Error::LeaderUnavailable),
            None if !self.has_all_surviving_records() => {
                self.mailbox.send(Message::Confirm);
                Err(Error::LeaderUnavailable)
            }
            found => Ok(found.map(|key| key.id)),
        }
    }

    /// Whether this replica leads, and no replica with records that it lacks can win a clean election. A failed log
    /// does not qualify, because its repair removes records that the followers may have.
    fn has_all_surviving_records(&self) -> bool {
        let has_failed = self.reporter.has(FaultKind::PartitionReadOnly);
        let offsets = self.offsets();
        let image = &self.context.metadata.borrow().image;
        let state = image.topic(self.id.topic.as_str()).and_then(|topic| topic.partition(self.id.partition));

        let is_leading = state.is_some_and(|state| offsets.role == RoleChange::Leading { epoch: state.leader_epoch });
        offsets.is_sole_replica() || (is_leading && offsets.is_confirmed && !has_failed)
    }

    /// Runs `job` with the log, on a disk thread, before the next write. Once the job is queued, it runs even if the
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

    /// Like [`Partition::with_log`], but counts `job` as a queued request until it has run. Use this if the caller may
    /// stop waiting and try again, because its jobs would otherwise pile up behind a stalled disk.
    ///
    /// # Errors
    /// Also [`Error::Overloaded`].
    pub(crate) async fn with_log_counted<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut PartitionLog) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let permit = self.limits().queue.requests.admit(1)?;
        let counted = move |log: &mut PartitionLog| {
            let _permit = permit;
            job(log)
        };
        self.with_log(counted).await
    }

    /// Runs `job` with the log on a disk thread, like [`Partition::with_log`]. If `synced` is set, also syncs the
    /// records that the job appended, and fails if that sync fails.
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
        let job = Box::new(LogJob { run, synced });
        self.mailbox.send(Message::Job(job));
        result.await.unwrap_or(Err(Error::WriteTimeout))
    }

    /// Rejects new appends, writes the queued ones, and closes the log. Returns the offset up to which it is synced.
    pub(crate) async fn close(&self) -> Result<Offset, Error> {
        *self.latest_role.lock() = None;
        let (reply, closed) = oneshot::channel();
        self.mailbox.send(Message::Close(reply));
        closed.await.map_err(|_| Error::LeaderUnavailable)?
    }

    /// Sets the topic's new config. Appends that are queued from now on already use it.
    pub(crate) fn configure(&self, config: Arc<TopicConfig>) {
        self.config.set(Arc::clone(&config));
        self.mailbox.send(Message::Configure(config));
    }
}

impl Drop for Partition {
    /// Closes the log, unless [`Partition::close`] has done that.
    fn drop(&mut self) {
        self.mailbox.send(Message::Close(oneshot::channel().0));
    }
}

impl AppendSlot {
    /// Queues a coordinator's batches with `acks=all` and without producer checks. The coordinator is the partition's
    /// only writer, and has already checked the producers.
    pub(crate) fn send_unchecked(self, batches: Vec<tidegate_types::RecordBatch>, bytes: usize) -> PendingAppend {
        let (reply, result) = AppendReply::new(Acks::All, self.admitted);
        let append = Append { sequences: Vec::new(), ..Append::new(Payload::Batches(batches), bytes, reply) };
        self.mailbox.send(Message::Append(append.into()));
        PendingAppend::new(result)
    }

    /// Queues an append of `bytes`. From then on, the append runs to completion even if the caller stops waiting.
    pub(crate) fn send(self, payload: Payload, bytes: usize, acks: Acks) -> PendingAppend {
        let (reply, result) = AppendReply::new(acks, self.admitted);
        self.mailbox.send(Message::Append(Box::new(Append {
            redirect: self.redirect,
            is_in_order: self.is_in_order,
            known_partitions: self.known_partitions,
            conditions: self.conditions,
            guard: self.guard,
            ..Append::new(payload, bytes, reply)
        })));
        PendingAppend::new(result)
    }
}

#[cfg(test)]
mod tests;
