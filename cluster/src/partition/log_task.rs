//! The task that owns a partition's log. It lends the log to a disk thread for one job at a time: either a write, or a
//! job from [`Partition::with_log`](super::Partition::with_log).
//!
//! While a small write is being synced, new appends accumulate for the next write. After a large write, new appends are
//! written during the sync, unless the partition has followers. Followers copy the records during the leader's sync, so
//! a crash can leave a follower with unacknowledged records that the leader has lost.
//!
//! | settings | on disk when the append is acknowledged |
//! |---|---|
//! | `acks=all`, `durability=fsync` | all records up to its own, in segment or journal, and its directory entry |
//! | `acks=leader`, or `durability=replicated` | nothing: the records are in the page cache |
//!
//! The first sync of a new segment at offset 0 also writes the manifest. If that write fails, the append is still
//! acknowledged. A crash leaves a prefix of the writes. A write that was cut short ends at its last complete batch.
//!
//! [`Leader`] decides what is written. If another node leads the partition, the
//! [`follower`](super::replication::follower) writes to the log by submitting jobs.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::future::OptionFuture;
use tidegate_model::error::Error;
use tidegate_model::metadata::election::LogEnd;
use tidegate_model::metadata::image::NodeState;
use tidegate_storage::{LogConfig, LogReader, PartitionLog, ReadMode};
use tidegate_types::topic_config::Durability;
use tidegate_types::{Key, Moment, NodeId, Offset, TopicConfig, TopicId, TopicPartition};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;

use super::context::PartitionContext;
use super::directory_tasks::DirectoryTasks;
use super::disk_faults::DiskFaults;
use super::leader::{KeyStates, Leader, LeaderContext};
use super::log_slot::{FinishedJob, JobOutcome, LogSlot};
use super::mailbox::{Inbox, LogJob, Message, Receiver};
use super::replication::hand_over::HandOver;
use super::replication::high_watermark::PartitionOffsets;
use super::replication::in_sync::InSyncContext;
use super::role::Assignment;
use super::write_batch::WriteBatch;
use crate::faults::Reporter;
use crate::idempotence::{FirstSequences, MemoryUsage};

/// The number of keys that are looked up for one write. If there are more, the rest waits for the next write.
const KEY_LOOKUPS_MAX: usize = 1_024;
/// More keys than this are looked up on a disk thread, even if their pages are in memory.
const INLINE_LOOKUPS_MAX: usize = 128;

pub(super) struct LogTask {
    id: TopicPartition,
    topic: TopicId,
    context: Arc<PartitionContext>,
    /// Changes only together with the leader's durability, because a write must be synced if the leader waits for that.
    config: Arc<TopicConfig>,
    log: LogSlot,
    reader: LogReader,
    /// Notified when a background sync finishes.
    synced: Arc<Notify>,
    /// Receives the log end after the running job's write and before its sync, so that followers can start copying.
    written: Option<oneshot::Receiver<Offset>>,
    jobs: VecDeque<LogJob>,
    leader: Leader,
    hand_over: HandOver,
    assigned_at: Instant,
    memory: MemoryUsage,
    faults: DiskFaults,
    tasks: DirectoryTasks,
    /// When unsynced records have to be synced (`flush.ms`).
    flush_at: Option<Instant>,
    /// Whether the queued appends wait for the flush of a key index.
    is_delayed: bool,
    offsets: watch::Sender<PartitionOffsets>,
    closing: Vec<oneshot::Sender<Result<Offset, Error>>>,
}

impl Receiver for LogTask {
    /// Runs until the partition is closed, or until only a message can bring more work.
    async fn run(mut self: Box<Self>, mut inbox: Inbox<Self>) {
        self.receive(&inbox);
        loop {
            self.start_next_job();
            let is_busy = matches!(self.log, LogSlot::Busy(_));
            if !is_busy && !self.closing.is_empty() {
                break;
            }

            let review_at = self.review_in_sync();
            let wake_at = match &self.log {
                LogSlot::Idle(log) => {
                    [self.next_wake_up(log), review_at, self.hand_over.deadline()].into_iter().flatten().min()
                }
                LogSlot::Busy(_) => self.stall_at(),
                LogSlot::Lost => None,
            };
            let is_syncing = matches!(&self.log, LogSlot::Idle(log) if log.has_detached_sync());
            // A queued append refers to the node, so a parked task with such an append would be a reference cycle.
            if !is_busy && !is_syncing && wake_at.is_none() && !self.leader.has_work() {
                self.leader.shrink_queues();
                self.jobs.shrink_to_fit();
                let Some(unparked) = inbox.park(self) else { return };
                self = unparked;
            }

            let is_writing = self.written.is_some();
            let is_delayed = self.is_delayed && matches!(self.log, LogSlot::Idle(_));
            tokio::select! {
                biased;
                done = self.log.returned(), if is_busy => self.finish_job(done),
                end = OptionFuture::from(self.written.as_mut()), if is_writing => self.offer(end.and_then(Result::ok)),
                () = self.synced.notified(), if is_syncing => {
                    let done = self.log.take_synced();
                    self.finish_job(done);
                }
                () = self.context.key_indexing.until_flushed(), if is_delayed => {}
                () = inbox.wait(), if self.closing.is_empty() => self.receive(&inbox),
                () = sleep_until(wake_at) => if is_busy { self.faults.stalled() },
            }
        }

        // Do this first to avoid a deadlock: closing waits for compaction, which may be waiting for the log.
        self.leader.refuse_all();
        inbox.close();
        self.close().await;
    }
}

impl LogTask {
    pub(super) fn new(
        id: TopicPartition,
        assignment: &Assignment,
        log: PartitionLog,
        config: Arc<TopicConfig>,
        context: Arc<PartitionContext>,
        reporter: Reporter,
        tasks: DirectoryTasks,
    ) -> Self {
        let mut leader = Leader::new(assignment, config.durability, &log);
        leader.restore(log.saved_high_watermark());

        let memory = MemoryUsage::new(Arc::clone(&context.memory), log.producers(), Instant::now());
        Self {
            faults: DiskFaults::new(reporter, context.repair_backoff),
            offsets: watch::Sender::new(leader.offsets().with_stable_ends(&log.reader())),
            id,
            topic: assignment.topic,
            context,
            config,
            reader: log.reader(),
            log: LogSlot::Idle(Box::new(log)),
            synced: Arc::default(),
            written: None,
            jobs: VecDeque::new(),
            leader,
            hand_over: HandOver::default(),
            assigned_at: Instant::now(),
            memory,
            tasks,
            flush_at: None,
            is_delayed: false,
            closing: Vec::new(),
        }
    }

    /// The offsets of the partition. The channel is closed when the log is closed.
    pub(super) fn offsets(&self) -> watch::Receiver<PartitionOffsets> {
        self.offsets.subscribe()
    }

    pub(super) fn first_sequences(&self) -> FirstSequences {
        self.leader.first_sequences.clone()
    }

    /// Checks whether followers must leave or join the in-sync replicas, and queues the proposal for the controller. An
    /// unchanged set is proposed too if the controller awaits the leader's confirmation, as after an election. Returns
    /// when the next check is due.
    fn review_in_sync(&mut self) -> Option<Instant> {
        let (proposal, review_at) =
            self.leader.review_in_sync(InSyncContext { now: Instant::now, metadata: &self.context.metadata });
        if let Some(proposal) = proposal {
            let epoch_start = proposal.confirmed.map(|end| LogEnd::below(end, &self.reader.epochs()));
            self.context.proposals.add((self.topic, self.id.partition), proposal, epoch_start);
        }
        review_at
    }

    fn is_sole_replica(&self) -> bool {
        self.offsets.borrow().is_sole_replica()
    }

    /// When the running disk operation counts as stalled. A partition without other replicas has no such deadline.
    fn stall_at(&mut self) -> Option<Instant> {
        if self.is_sole_replica() {
            return None;
        }
        self.faults.stall_at(|| Instant::now() + self.context.metadata.borrow().image.controller_config.replica_lag_max)
    }

    /// Handles the messages that have arrived.
    fn receive(&mut self, inbox: &Inbox<Self>) {
        for message in inbox.take() {
            match message {
                Message::Append(append) => self.leader.push(*append),
                Message::Job(job) => self.jobs.push_back(*job),
                Message::Assign(assignment) => self.hand_over.push(*assignment),
                Message::Interrupted(epoch) => self.hand_over.interrupted = epoch,
                Message::Confirm => self.leader.request_confirmation(),
                Message::Configure(config) => self.apply_config(config),
                Message::Replica(progress) => {
                    self.leader.note_progress(*progress);
                    self.update_offsets();
                }
                Message::Close(reply) => {
                    self.tasks.cancel();
                    self.leader.refuse_buffered();
                    self.closing.push(reply);
                }
            }
        }
    }

    fn start_next_job(&mut self) {
        // Do this even while the disk is busy, because the running job may take a long time.
        if let Some(error) = self.hand_over.refusal(&self.leader.offsets()) {
            self.leader.refuse_queue(&error);
            if self.faults.is_stalled() {
                self.update_offsets();
            }
        }
        match std::mem::replace(&mut self.log, LogSlot::Lost) {
            LogSlot::Idle(log) => self.log = self.next_job(log),
            busy @ LogSlot::Busy(_) => self.log = busy,
            LogSlot::Lost => self.refuse_all(),
        }
    }

    /// Lends the log to a disk thread for the next write, sync or other operation, if any is pending.
    fn next_job(&mut self, mut log: Box<PartitionLog>) -> LogSlot {
        let instant = Instant::now();
        self.take_role(instant);
        self.is_delayed = false;
        let is_due = self.next_wake_up(&log).is_some_and(|at| at <= instant);
        if !is_due && self.jobs.is_empty() && !self.leader.has_work() {
            return LogSlot::Idle(log);
        }
        let now = self.context.clock.moment();
        let config = Arc::clone(&self.config);
        log.set_config(LogConfig::from(&*config));
        self.drop_expired_producers(&mut log, now, instant);
        // A log that is being closed is repaired by the next start.
        if self.closing.is_empty() && self.faults.repair_at().is_some_and(|at| at <= instant) {
            self.faults.clear_schedule();
            let repair = move |log: &mut PartitionLog| JobOutcome::Repaired(log.repair(now));
            return LogSlot::submit(&self.context.disk, &self.synced, log, None, repair);
        }
        if let Some(job) = self.jobs.pop_front() {
            let sync = job.synced.map(|append| append.mode(&log));
            let run = |log: &mut PartitionLog| JobOutcome::Job((job.run)(Some(log)));
            return LogSlot::submit(&self.context.disk, &self.synced, log, sync, run);
        }
        let mut write = match self.next_write(&log, now, instant) {
            Ok(write) => Box::new(write),
            Err(keys) => {
                let load = move |log: &mut PartitionLog| {
                    let states = KeyStates::load(log.key_index().map(Arc::as_ref), &keys, ReadMode::Blocking);
                    JobOutcome::Keys(Box::new(states.unwrap_or_default()))
                };
                return LogSlot::submit(&self.context.disk, &self.synced, log, None, load);
            }
        };
        let is_flush_due = self.flush_at.is_some_and(|at| at <= instant);
        // With followers, a stalled sync has to count as a stalled job.
        let may_overlap = config.durability == Durability::Fsync && self.closing.is_empty() && self.is_sole_replica();
        let needs_sync = self.leader.needs_sync() && !(may_overlap && log.is_syncing());
        if write.is_empty() && !(log.is_writable() && (is_flush_due || needs_sync)) {
            return LogSlot::Idle(log);
        }
        let unsynced_records = write.end().since(log.synced_end());
        let sync = config.durability == Durability::Fsync || unsynced_records >= config.flush_records || is_flush_due;
        let counts = self.context.counts.clone();
        // Sync even after a failed write, because earlier records may need it.
        let sync = sync.then(|| write.mode(&log, may_overlap.then_some(&self.synced)));
        let is_awaited = config.durability == Durability::Fsync && !self.is_sole_replica();
        let (sender, written) = is_awaited.then(oneshot::channel).unzip();
        self.written = written;
        LogSlot::submit(&self.context.disk, &self.synced, log, sync, move |log| {
            let result = write.run(log, &counts);
            if let Some(sender) = sender.filter(|_| result.is_ok()) {
                // The task may have ended with its runtime.
                let _ = sender.send(log.log_end());
            }
            JobOutcome::Written(write, result)
        })
    }

    /// Lets the leader plan the next write. If a disk thread must first look up the keys of conditional appends, those
    /// keys are returned as the error.
    fn next_write(&mut self, log: &PartitionLog, now: Moment, instant: Instant) -> Result<WriteBatch, Vec<Key>> {
        let index = log.key_index().map(Arc::as_ref);
        self.is_delayed =
            self.closing.is_empty() && index.is_some_and(|index| self.context.key_indexing.delays_writes(index));
        let image = Arc::clone(&self.context.metadata.borrow().image);
        let topic = image.topic(self.id.topic.as_str());
        let removed_end = topic.map(|topic| topic.history.removed_end(self.id.partition)).unwrap_or_default();
        let context = LeaderContext {
            config: &self.config,
            bound_epochs: image.producers.bound_epochs(),
            partition_count: topic.map_or(0, |topic| topic.partition_count()),
            deleted_end: removed_end.max(self.reader.log_start()),
            key_index: topic.and_then(|topic| topic.key_index_generation()),
            is_delayed: self.is_delayed,
            is_writable: log.is_writable(),
            now: now.wall,
            clock: self.context.clock.as_ref(),
            instant,
            assigned_at: self.assigned_at,
        };

        loop {
            let keys = self.leader.wanted_keys(KEY_LOOKUPS_MAX);
            if !keys.is_empty() && !self.is_delayed {
                let states =
                    (keys.len() <= INLINE_LOOKUPS_MAX).then(|| KeyStates::load(index, &keys, ReadMode::Cached));
                self.leader.key_states = Some(Box::new(states.flatten().ok_or(keys)?));
            }

            // If every append was rejected, further ones may still wait for their keys.
            let write = self.leader.next_write(log, context);
            if !write.is_empty() || self.is_delayed || !self.leader.can_decide() {
                return Ok(write);
            }
        }
    }

    /// Lets the followers copy the records up to `end`, which the leader has written but not yet synced. The high
    /// watermark does not pass these records until the leader's sync has finished.
    fn offer(&mut self, end: Option<Offset>) {
        self.written = None;
        if let Some(end) = end {
            self.leader.note_written(end);
            self.update_offsets();
        }
    }

    fn take_role(&mut self, now: Instant) {
        let is_node_fenced =
            |node| self.context.metadata.borrow().image.nodes.get(&node).is_none_or(|it| it.state == NodeState::Fenced);
        let is_fenced = |leader: Option<NodeId>| match leader {
            Some(leader) => is_node_fenced(leader),
            None => {
                self.leader.is_blocked()
                    || is_node_fenced(self.context.links.node().node_id)
                    || self.leader.awaited().any(is_node_fenced)
            }
        };
        if let Some(assignment) = self.hand_over.take(&self.leader.offsets(), is_fenced, now) {
            self.leader.assign(&assignment);
            self.assigned_at = now;
            self.update_offsets();
        }
    }

    /// Takes the log back from the disk thread, and completes the finished appends and jobs.
    fn finish_job(&mut self, done: Option<FinishedJob>) {
        self.written = None;
        self.leader.key_states = None;
        let Some(FinishedJob { mut log, done, synced }) = done else {
            // The disk thread panicked. What it has written is not known.
            self.log = LogSlot::Lost;
            return;
        };
        let has_detached_failed = log.take_detached_syncs().is_err();
        // First, so that a client whose write has failed finds the reason in the node's health.
        self.faults.check(&log);
        if let JobOutcome::Repaired(result) = &done {
            self.finish_repair(&log, result);
        }
        self.leader.advance(&log);
        self.memory.update(log.producers(), Instant::now());
        // Handle failures before updating the offsets. With `durability=replicated`, the update would acknowledge
        // written records even though their sync has failed.
        let reply = match done {
            JobOutcome::Written(write, written) => {
                if let Some(error) = written.err().or(synced.err().map(|_| Error::WriteOutcomeUnknown)) {
                    self.leader.write_failed(*write, &error, &log);
                }
                None
            }
            JobOutcome::Job(reply) => Some((reply, synced)),
            JobOutcome::Keys(states) => {
                self.leader.key_states = Some(states);
                None
            }
            JobOutcome::Synced | JobOutcome::Repaired(_) => None,
        };
        if has_detached_failed {
            self.leader.sync_failed(&log);
        }
        self.update_offsets();
        if let Some((reply, synced)) = reply {
            reply(synced.map_err(Error::from));
        }
        self.log = LogSlot::Idle(log);
    }

    fn finish_repair(&mut self, log: &PartitionLog, result: &Result<(), tidegate_storage::Error>) {
        self.faults.repaired(log, result);
        if let Err(error) = result {
            tracing::warn!(partition = %self.id, %error, "automatic repair failed, so the partition is still read-only; the node will retry");
        }
        // A failed attempt may already have truncated the log.
        if result.is_ok() || log.log_end() < self.leader.offsets().log_end {
            let lost_records = self.leader.log_repaired(log);
            if lost_records > 0 {
                metrics::counter!("tidegate_recovery_lost_records_total").increment(lost_records);
                tracing::error!(partition = %self.id, log_end = %log.log_end(), lost_records, "records that were readable but not yet synced have been lost");
            }
        }
    }

    fn apply_config(&mut self, config: Arc<TopicConfig>) {
        if let LogSlot::Idle(log) = &mut self.log {
            log.set_config(LogConfig::from(&*config));
        }
        self.leader.set_durability(config.durability);
        self.config = config;
        self.flush_at = None;
        self.update_offsets();
    }

    /// Publishes the offsets, then acknowledges the appends below the high watermark, so that a client can read what it
    /// has written.
    fn update_offsets(&mut self) {
        let mut offsets = self.leader.offsets().with_stable_ends(&self.reader);
        offsets.is_abandoned = self.faults.is_stalled() && self.hand_over.refusal(&offsets).is_some();
        // Notify even if these offsets are unchanged, because the log start may have moved.
        let before = self.offsets.send_replace(offsets);
        offsets.assert_follows(&before);
        if (before.role, before.is_ready(), before.is_complete())
            != (offsets.role, offsets.is_ready(), offsets.is_complete())
        {
            self.context.role_changes.send_modify(|changes| *changes += 1);
        }
        self.leader.release();
        let interval = self.config.flush_interval.filter(|_| offsets.synced_end < offsets.log_end);
        self.flush_at = interval.and_then(|interval| self.flush_at.or_else(|| Instant::now().checked_add(interval)));
    }

    fn drop_expired_producers(&mut self, log: &mut PartitionLog, now: Moment, instant: Instant) {
        log.advance_producers(now, i64::try_from(self.context.producer_expiration.as_millis()).unwrap_or(i64::MAX));
        log.keep_producer_bytes(self.memory.allowed());
        self.memory.update(log.producers(), instant);
    }

    /// When the idle log task must next wake up: to sync the log, to time out an out-of-order append, to attempt a
    /// repair, or to drop expired producer state.
    fn next_wake_up(&self, log: &PartitionLog) -> Option<Instant> {
        let flush_at = self.flush_at.filter(|_| log.is_writable());
        [flush_at, self.leader.next_due(), self.memory.next_check(), self.faults.repair_at()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Fails all waiting appends and jobs, because the log is no longer available (for example after a panic).
    fn refuse_all(&mut self) {
        self.leader.refuse_all();
        self.jobs.drain(..).for_each(LogJob::refuse);
        self.memory.clear();
        self.faults.clear_schedule();
    }

    /// Syncs and closes the log. Afterwards nothing touches the directory, so that another log may use the directory.
    async fn close(&mut self) {
        self.tasks.finish().await;
        self.memory.clear();
        let result = match std::mem::replace(&mut self.log, LogSlot::Lost) {
            LogSlot::Idle(mut log) => {
                // The wall clock may have jumped since the last append.
                log.advance_producers(self.context.clock.moment(), i64::MAX);
                let (sender, closed) = oneshot::channel();
                self.context.disk.submit(move || _ = sender.send(log.close().map_err(Error::from)));
                closed.await.unwrap_or(Err(Error::LeaderUnavailable))
            }
            LogSlot::Busy(_) | LogSlot::Lost => Err(Error::LeaderUnavailable),
        };
        for reply in self.closing.drain(..) {
            let _ = reply.send(result.clone());
        }
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
