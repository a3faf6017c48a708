//! The task that owns one partition's coordinator state machine. It is the only writer of that partition.
//!
//! ```text
//!   calls ─> queue ─> process as one batch ─> one append ─> high watermark ─> responses, effects
//! ```
//!
//! A response is sent only after the records that it depends on are acknowledged. If an append fails, the state in
//! memory no longer matches the log, so the task reloads it from the log.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_machines::coordinator::{CallBatch, CallResponse, StateMachine, batches};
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

/// The maximum number of requests queued for one coordinator.
const QUEUE_MAX: usize = 20_000;
/// The maximum number of requests that a coordinator processes together and writes in one append.
const BATCH_CALLS: usize = 1_000;
/// A coordinator stops adding requests to one append once they have produced this many records.
const BATCH_RECORDS: usize = 5_000;
/// A coordinator stops adding requests to one append once their records total about this many bytes, because the
/// partition would reject a much larger append. Record types that are always small are not counted.
const BATCH_BYTES: usize = 16 << 20;
/// How long a coordinator waits for an append before it gives up and reloads its state from the log.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a coordinator waits after an error before it reloads its state from the log.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// How long a request waits for the coordinator's response.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// A function that does background work for a coordinator's state machine, such as sending transaction markers. Its
/// result is passed back to the state machine as a request.
pub(super) type RunEffect<M> =
    Arc<dyn Fn(<M as StateMachine>::Effect) -> BoxFuture<'static, <M as StateMachine>::Call> + Send + Sync>;

/// A request that is waiting for the coordinator task.
struct Queued<M: StateMachine> {
    call: M::Call,
    waiter: Option<Waiter<M::Reply>>,
}

struct Waiter<R> {
    answer: oneshot::Sender<Result<CallResponse<R>, Error>>,
    /// Set just before the coordinator processes the request.
    is_begun: Arc<AtomicBool>,
}

impl<R> Waiter<R> {
    /// Marks the request as started, and returns whether its sender is still waiting. If not, the request must change
    /// nothing.
    fn begin(&self) -> bool {
        self.is_begun.store(true, Ordering::SeqCst);
        !self.answer.is_closed()
    }
}

/// The handle for sending requests to one partition's coordinator task.
pub(super) struct CallQueue<M: StateMachine>(mpsc::Sender<Queued<M>>);

impl<M: StateMachine> Clone for CallQueue<M> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<M: StateMachine> CallQueue<M> {
    /// Queues a request for the coordinator. Returns the response once the request's writes to the coordinator's log
    /// are acknowledged.
    pub(super) async fn answer(&self, call: M::Call) -> Result<M::Reply, Error> {
        let (answer, mut result) = oneshot::channel();
        let is_begun = Arc::new(AtomicBool::new(false));
        let waiter = Some(Waiter { answer, is_begun: Arc::clone(&is_begun) });
        self.0.try_send(Queued { call, waiter }).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Error::Overloaded { what: M::QUEUE },
            mpsc::error::TrySendError::Closed(_) => Error::LeaderUnavailable,
        })?;

        let Ok(Ok(answer)) = tokio::time::timeout(CALL_TIMEOUT, &mut result).await else {
            // Once the channel is closed, the task will not start the call.
            result.close();
            return Err(if is_begun.load(Ordering::SeqCst) { Error::WriteTimeout } else { Error::LeaderUnavailable });
        };
        match answer? {
            CallResponse::Now(reply) => Ok(reply),
            CallResponse::Later { reply, at_most, otherwise } => {
                Ok(tokio::time::timeout(at_most, reply).await.ok().and_then(Result::ok).unwrap_or(otherwise))
            }
            CallResponse::After { mut change, at_most, reply } => {
                let _ = tokio::time::timeout(at_most, change.changed()).await;
                Ok(reply)
            }
        }
    }

    /// Queues a coordinator request that needs no response. The request is dropped if the queue is full.
    pub(super) fn notify(&self, call: M::Call) {
        let _ = self.0.try_send(Queued { call, waiter: None });
    }
}

/// Starts the coordinator task for an internal topic partition that this node leads.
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
    /// The metadata that was last given to the state machine.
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
                Ok(()) = self.metadata.changed() => None,
                () = at(self.machine.next_check()) => None,
            };
            is_loaded = self.run_batch(first, &mut queue).await;
        }
    }

    /// Returns the result of a finished side effect, such as sending markers, as a request to the state machine.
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

    /// Processes the waiting requests, writes their state changes to the coordinator's log, and sends the responses.
    /// Returns false if the write failed.
    async fn run_batch(&mut self, first: Option<Queued<M>>, queue: &mut mpsc::Receiver<Queued<M>>) -> bool {
        let image = Arc::clone(&self.metadata.borrow_and_update().image);
        let mut batch = self.begin_batch();
        // Skip the refresh for idle, empty state machines, which are the majority on a node.
        if !Arc::ptr_eq(&image, &self.image) && (first.is_some() || !self.machine.is_empty()) {
            self.image = Arc::clone(&image);
            self.machine.refresh(image, &mut batch);
        }

        let mut responses = Vec::new();
        let mut bytes = 0;
        let mut next = first;
        while let Some(Queued { call, waiter }) = next {
            if waiter.as_ref().is_none_or(Waiter::begin) {
                let before = batch.records.len();
                responses.push((waiter, self.machine.answer(call, &mut batch)));
                bytes += batch.records.iter().skip(before).map(M::large_bytes).sum::<usize>();
            }
            let is_full =
                responses.len() >= BATCH_CALLS || batch.records.len() >= BATCH_RECORDS || bytes >= BATCH_BYTES;
            next = if is_full { None } else { self.next_result().or_else(|| queue.try_recv().ok()) };
        }
        // Expire only after the queue is drained, because a queued call may renew a deadline.
        if queue.is_empty() {
            self.machine.expire(&mut batch);
        }
        self.machine.finish(&mut batch);

        let written = self.write(&batch).await;
        let is_written = written.is_ok();
        if let Err(error) = &written {
            tracing::warn!(partition = %self.partition.id(), %error, "changes of a coordinator were not written; reading the log again");
        }
        for (waiter, answer) in responses {
            if let Some(waiter) = waiter {
                let _ = waiter.answer.send(written.clone().and(answer));
            }
        }
        is_written
    }

    /// Appends the records that a batch of requests has produced, and waits until they are below the high watermark.
    /// They form one append, so the partition cannot reject one record and accept a later one.
    async fn write(&mut self, batch: &CallBatch<M::Record>) -> Result<(), Error> {
        if batch.records.is_empty() {
            return Ok(());
        }

        let batches = batches::encode::<M>(batch, &self.limits)?;
        let bytes = batches.iter().map(RecordBatch::len).sum();
        // A private limit is enough, because only one batch is written at a time. Clients could exhaust the node's
        // limit, and the failed append would make the state machine lose its state.
        let memory = Limit::new(LimitKind::Requests, bytes);
        let append = self.partition.reserve(bytes, &memory)?.send_unchecked(batches, bytes);
        let receipt = append.wait(APPEND_TIMEOUT).await?;
        self.machine.note_written(&batch.records, receipt.base_offset);
        Ok(())
    }

    /// Rebuilds the coordinator's state by replaying its partition's log.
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

    /// Applies the records at `offsets` to the state machine. `bound` says how far the log may be read.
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

    /// Waits until all records of the log are readable, and returns the log end offset. That offset is final, because
    /// this task is the only writer.
    async fn settled_end(&self) -> Result<Offset, Error> {
        // The previous state machine may still have an append queued. The lookup waits until that append has left the
        // queue, and the empty job waits until it is written.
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

/// Sleeps until `time`, or forever if it is `None`.
async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}
