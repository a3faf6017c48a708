//! The task that owns the state machine of one partition. It is the only writer of that partition.
//!
//! ```text
//!   calls ─> queue ─> all that wait are decided ─> one append ─> high watermark ─> answers, effects
//! ```
//!
//! An answer leaves only when the records that it depends on are acknowledged. If an append fails, the log has another
//! state than the memory, so the task reads the log again.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_machines::coordinator::{Answer, CallBatch, StateMachine, batches};
use tidegate_model::error::Error;
use tidegate_model::metadata::image::{MetadataImage, VersionedImage};
use tidegate_model::tasks::spawn;
use tidegate_types::{Limits, Offset, RecordBatch, StoredBatches};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use crate::forward::Log;
use crate::limits::{Limit, LimitKind};
use crate::partition::Partition;
use crate::subscription::{FetchContext, FetchLimits, OffsetReset, ReadBound, StartPosition, Subscription};

/// Calls that wait for one coordinator.
const QUEUE_MAX: usize = 20_000;
/// Calls that are decided together.
const BATCH_CALLS: usize = 1_000;
/// After this many records, a step takes no more calls.
const BATCH_RECORDS: usize = 5_000;
/// The same for the bytes of large records. The partition would refuse a much larger append.
const BATCH_BYTES: usize = 16 << 20;
/// How long an append may take before the log is read again.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait before the log is read again after an error.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// How long a call waits for its answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Carries out an effect, and returns the call that reports its result.
pub(super) type RunEffect<M> =
    Arc<dyn Fn(<M as StateMachine>::Effect) -> BoxFuture<'static, <M as StateMachine>::Call> + Send + Sync>;

/// A call in the queue.
struct Queued<M: StateMachine> {
    call: M::Call,
    waiter: Option<Waiter<M::Reply>>,
}

struct Waiter<R> {
    answer: oneshot::Sender<Result<Answer<R>, Error>>,
    /// Set before the call is decided.
    is_begun: Arc<AtomicBool>,
}

impl<R> Waiter<R> {
    /// Returns whether the caller still waits. If not, its call must change nothing.
    fn begin(&self) -> bool {
        self.is_begun.store(true, Ordering::SeqCst);
        !self.answer.is_closed()
    }
}

/// The way to the task of one partition.
pub(super) struct CallQueue<M: StateMachine>(mpsc::Sender<Queued<M>>);

impl<M: StateMachine> Clone for CallQueue<M> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<M: StateMachine> CallQueue<M> {
    /// Answers a call when the records that it has made are acknowledged.
    pub(super) async fn answer(&self, call: M::Call) -> Result<M::Reply, Error> {
        let (answer, mut result) = oneshot::channel();
        let is_begun = Arc::new(AtomicBool::new(false));
        let waiter = Some(Waiter { answer, is_begun: Arc::clone(&is_begun) });
        self.0.try_send(Queued { call, waiter }).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Error::Overloaded { what: M::QUEUE },
            mpsc::error::TrySendError::Closed(_) => Error::LeaderUnavailable,
        })?;

        let Ok(Ok(answer)) = tokio::time::timeout(CALL_TIMEOUT, &mut result).await else {
            // From here on the call does not begin any more.
            result.close();
            return Err(if is_begun.load(Ordering::SeqCst) { Error::WriteTimeout } else { Error::LeaderUnavailable });
        };
        match answer? {
            Answer::Now(reply) => Ok(reply),
            Answer::Later { reply, at_most, otherwise } => {
                Ok(tokio::time::timeout(at_most, reply).await.ok().and_then(Result::ok).unwrap_or(otherwise))
            }
            Answer::After { mut change, at_most, reply } => {
                let _ = tokio::time::timeout(at_most, change.changed()).await;
                Ok(reply)
            }
        }
    }

    /// Queues a call without an answer. It is left out if the queue is full.
    pub(super) fn notify(&self, call: M::Call) {
        let _ = self.0.try_send(Queued { call, waiter: None });
    }
}

/// Starts the task of a partition that this node leads.
pub(super) fn start<M: StateMachine>(
    partition: Arc<Partition>,
    context: Arc<FetchContext>,
    limits: Limits,
    run_effect: RunEffect<M>,
) -> (CallQueue<M>, AbortOnDropHandle<()>) {
    let (sender, queue) = mpsc::channel(QUEUE_MAX);
    let metadata = context.metadata.clone();
    let task = CoordinatorTask {
        partition,
        context,
        limits,
        metadata,
        image: Arc::default(),
        machine: M::default(),
        run_effect,
        effects: JoinSet::new(),
    };
    (CallQueue(sender), AbortOnDropHandle::new(spawn(task.run(queue))))
}

struct CoordinatorTask<M: StateMachine> {
    partition: Arc<Partition>,
    context: Arc<FetchContext>,
    limits: Limits,
    metadata: watch::Receiver<VersionedImage>,
    /// The metadata that the machine has.
    image: Arc<MetadataImage>,
    machine: M,
    run_effect: RunEffect<M>,
    effects: JoinSet<M::Call>,
}

impl<M: StateMachine> CoordinatorTask<M> {
    async fn run(mut self, mut queue: mpsc::Receiver<Queued<M>>) {
        let mut is_loaded = false;
        loop {
            if !is_loaded && let Err(error) = self.load().await {
                tracing::warn!(partition = %self.partition.id(), %error, "the state of a coordinator cannot be read; trying again");
                tokio::time::sleep(RETRY_AFTER).await;
                continue;
            }
            for effect in self.machine.take_effects() {
                self.effects.spawn((self.run_effect)(effect));
            }

            let first = tokio::select! {
                Some(done) = self.effects.join_next() => done.ok().map(|call| Queued { call, waiter: None }),
                call = queue.recv() => match call {
                    Some(call) => Some(call),
                    None => return,
                },
                _ = self.metadata.changed() => None,
                () = at(self.machine.next_check()) => None,
            };
            is_loaded = self.run_batch(first, &mut queue).await;
        }
    }

    /// The result of an effect that has ended.
    fn next_result(&mut self) -> Option<Queued<M>> {
        Some(Queued { call: self.effects.try_join_next()?.ok()?, waiter: None })
    }

    fn begin_batch(&self) -> CallBatch<M::Record> {
        let clock = &self.context.clock;
        let bounds = clock.bounds();
        let metadata = self.metadata.borrow();
        CallBatch {
            earliest: bounds.earliest,
            time_for_ages: clock.time_for_ages(),
            accounts: Some((Arc::clone(&metadata.image.accounts), metadata.version)),
            ..CallBatch::new(Instant::now(), bounds.latest)
        }
    }

    /// Decides the calls that wait, writes their records and sends the answers. Returns false if the write failed.
    async fn run_batch(&mut self, first: Option<Queued<M>>, queue: &mut mpsc::Receiver<Queued<M>>) -> bool {
        let image = Arc::clone(&self.metadata.borrow_and_update().image);
        let mut batch = self.begin_batch();
        // Most machines of a node are empty.
        if !Arc::ptr_eq(&image, &self.image) && (first.is_some() || !self.machine.is_empty()) {
            self.image = Arc::clone(&image);
            self.machine.refresh(image, &mut batch);
        }

        let mut answers = Vec::new();
        let mut bytes = 0;
        let mut next = first;
        while let Some(Queued { call, waiter }) = next {
            if waiter.as_ref().is_none_or(Waiter::begin) {
                let before = batch.records.len();
                answers.push((waiter, self.machine.answer(call, &mut batch)));
                bytes += batch.records.iter().skip(before).map(M::large_bytes).sum::<usize>();
            }
            let is_full = answers.len() >= BATCH_CALLS || batch.records.len() >= BATCH_RECORDS || bytes >= BATCH_BYTES;
            next = if is_full { None } else { self.next_result().or_else(|| queue.try_recv().ok()) };
        }
        // Afterwards, because calls that renew a time limit may have waited.
        if queue.is_empty() {
            self.machine.expire(&mut batch);
        }
        self.machine.finish(&mut batch);

        let written = self.write(&batch).await;
        let is_written = written.is_ok();
        if let Err(error) = &written {
            tracing::warn!(partition = %self.partition.id(), %error, "changes of a coordinator were not written; reading the log again");
        }
        for (waiter, answer) in answers {
            if let Some(waiter) = waiter {
                let _ = waiter.answer.send(written.clone().and(answer));
            }
        }
        is_written
    }

    /// Appends the records of a step, and waits until the high watermark has passed them. They are one append, so the
    /// partition cannot refuse a record and take a later one.
    async fn write(&mut self, batch: &CallBatch<M::Record>) -> Result<(), Error> {
        if batch.records.is_empty() {
            return Ok(());
        }

        let batches = batches::encode::<M>(batch, &self.limits)?;
        let bytes = batches.iter().map(RecordBatch::len).sum();
        // One step is written at a time. Within the node's limit, clients could make the machine lose its state.
        let memory = Limit::new(LimitKind::Requests, bytes);
        let append = self.partition.reserve(bytes, &memory)?.send_unchecked(batches, bytes);
        let receipt = append.wait(APPEND_TIMEOUT).await?;
        self.machine.note_written(&batch.records, receipt.base_offset);
        Ok(())
    }

    /// Reads the state from the log.
    async fn load(&mut self) -> Result<(), Error> {
        self.effects = JoinSet::new();
        let end = self.settled_end().await?;
        let mut machine = M::leading(self.partition.id().partition, self.partition.epoch());
        machine.note_producers(self.partition.with_log(|log| log.producers().epochs()).await?);

        let last_stable = self.partition.offsets().last_stable;
        self.replay(&mut machine, self.partition.reader().log_start()..last_stable, ReadBound::LastStable).await?;
        self.replay(&mut machine, last_stable..end, ReadBound::HighWatermark).await?;

        if M::NEEDS_CURRENT_METADATA && !self.context.logs.confirm_metadata().await {
            return Err(Error::NoController);
        }

        let mut batch = self.begin_batch();
        self.image = Arc::clone(&self.metadata.borrow_and_update().image);
        machine.begin(Arc::clone(&self.image), &mut batch);
        self.machine = machine;
        self.write(&batch).await
    }

    /// Applies the batches at `offsets`, which end at `bound`.
    async fn replay(&self, machine: &mut M, mut offsets: Range<Offset>, bound: ReadBound) -> Result<(), Error> {
        let from = vec![(Log::Local(Arc::clone(&self.partition)), StartPosition::Offset(offsets.start.get()))];
        let mut log =
            Subscription::new(Arc::clone(&self.context), &self.context.memory, from, OffsetReset::Earliest, bound)
                .await?;
        let limits = FetchLimits { max_bytes: 4 << 20, min_bytes: 0, max_wait: Duration::ZERO, max_offsets: None };

        while !offsets.is_empty()
            && let Some(fetched) = log.next(limits).await?.pop()
        {
            for stored in StoredBatches::new(fetched.batches.clone()) {
                batches::replay(machine, &stored?, matches!(bound, ReadBound::LastStable))?;
            }
            offsets.start = fetched.next_offset;
        }
        Ok(())
    }

    /// Waits until all records of the log can be read, and returns its end. This task is the only writer.
    async fn settled_end(&self) -> Result<Offset, Error> {
        // An append of an earlier machine may still be queued. A lookup waits behind it, and a job behind its write.
        self.partition.find_duplicate(Vec::new()).await?;
        self.partition.with_log(|_| ()).await?;

        let mut offsets = self.partition.watch();
        loop {
            let now = *offsets.borrow_and_update();
            if now.high_watermark >= now.log_end {
                return Ok(now.log_end);
            }
            offsets.changed().await.map_err(|_| Error::LeaderUnavailable)?;
        }
    }
}

/// Waits until a time; for ever if there is none.
async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}
