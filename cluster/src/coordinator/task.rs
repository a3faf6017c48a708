//! The task that owns the state machine of one partition. It is the only writer of that partition.
//!
//! ```text
//!   calls ─> queue ─> all that wait are decided ─> one append ─> high watermark ─> answers
//! ```
//!
//! An answer leaves only when the records that it depends on are acknowledged. If an append fails, the log has another
//! state than the memory, so the task reads the log again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidegate_types::limits::{BATCH_BYTES_MAX, BATCH_HEADER_BYTES};
use tidegate_types::{Encoding, Limits, RecordSetBuilder, StoredBatches};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::machine::{Answer, StateMachine, Step};
use crate::append::{Acks, Payload};
use crate::error::Error;
use crate::forward::Log;
use crate::metadata::image::{MetadataImage, VersionedImage};
use crate::partition::Partition;
use crate::subscription::{FetchContext, FetchLimits, OffsetReset, ReadBound, StartPosition, Subscription};

/// Calls that wait for one coordinator.
const QUEUE_MAX: usize = 20_000;
/// Calls that are decided together.
const STEP_CALLS: usize = 1_000;
/// After this many records, a step takes no more calls.
const STEP_RECORDS: usize = 5_000;
/// The size of a batch, without its last record. Each request of a client fits: after a crash, its records are there or
/// not.
const BATCH_BYTES: usize = BATCH_BYTES_MAX - (1 << 20);
/// How long an append may take before the log is read again.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait before the log is read again after an error.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// How long a call waits for its answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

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
) -> (CallQueue<M>, AbortOnDropHandle<()>) {
    let (sender, queue) = mpsc::channel(QUEUE_MAX);
    let metadata = context.metadata.clone();
    let task = CoordinatorTask { partition, context, limits, metadata, image: Arc::default(), machine: M::default() };
    (CallQueue(sender), AbortOnDropHandle::new(tokio::spawn(task.run(queue))))
}

struct CoordinatorTask<M> {
    partition: Arc<Partition>,
    context: Arc<FetchContext>,
    limits: Limits,
    metadata: watch::Receiver<VersionedImage>,
    /// The metadata that the machine has.
    image: Arc<MetadataImage>,
    machine: M,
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
            let first = tokio::select! {
                call = queue.recv() => match call {
                    Some(call) => Some(call),
                    None => return,
                },
                _ = self.metadata.changed() => None,
                () = at(self.machine.next_check()) => None,
            };
            is_loaded = self.step(first, &mut queue).await;
        }
    }

    fn begin_step(&self) -> Step<M::Record> {
        Step { now: Instant::now(), wall: self.context.clock.wall(), records: Vec::new() }
    }

    /// Decides the calls that wait, writes their records and sends the answers. Returns false if the write failed.
    async fn step(&mut self, first: Option<Queued<M>>, queue: &mut mpsc::Receiver<Queued<M>>) -> bool {
        let mut step = self.begin_step();
        let image = Arc::clone(&self.metadata.borrow_and_update().image);
        // Most machines of a node are empty.
        if !Arc::ptr_eq(&image, &self.image) && (first.is_some() || !self.machine.is_empty()) {
            self.image = Arc::clone(&image);
            self.machine.refresh(image, &mut step);
        }

        let mut answers = Vec::new();
        let mut next = first;
        while let Some(Queued { call, waiter }) = next {
            if waiter.as_ref().is_none_or(Waiter::begin) {
                answers.push((waiter, self.machine.answer(call, &mut step)));
            }
            let is_full = answers.len() >= STEP_CALLS || step.records.len() >= STEP_RECORDS;
            next = if is_full { None } else { queue.try_recv().ok() };
        }
        // Afterwards, because calls that renew a time limit may have waited.
        if queue.is_empty() {
            self.machine.expire(&mut step);
        }

        let written = self.write(&step).await;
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

    /// Appends the records of a step, and waits until the high watermark has passed them. One batch holds all of them,
    /// unless it would be too large.
    async fn write(&self, step: &Step<M::Record>) -> Result<(), Error> {
        let mut pending = Vec::new();
        let mut records = step.records.iter().peekable();
        while records.peek().is_some() {
            let mut set = RecordSetBuilder::with_capacity(&self.limits, step.records.len(), 256);
            while set.bytes() + BATCH_HEADER_BYTES < BATCH_BYTES
                && let Some(record) = records.next()
            {
                let (key, value) = M::encode(record);
                set.push(step.wall, Encoding::Unknown, Some(&key), value.as_deref(), std::iter::empty())
                    .map_err(|error| Error::Internal(format!("a coordinator's record is too large: {error}")))?;
            }
            let set = set.finish();
            let bytes = set.bytes() + BATCH_HEADER_BYTES;
            let slot = self.partition.reserve(bytes, &self.context.in_flight)?;
            pending.push(slot.send(Payload::Records { set, producer: None }, bytes, Acks::All));
        }
        for (place, append) in pending.into_iter().enumerate() {
            // A refused batch does not undo the ones before it.
            append
                .wait(APPEND_TIMEOUT)
                .await
                .map_err(|error| if place > 0 { Error::WriteOutcomeUnknown } else { error })?;
        }
        Ok(())
    }

    /// Reads the state from the log.
    async fn load(&mut self) -> Result<(), Error> {
        let end = self.settled_end().await?;
        let from = vec![(Log::Local(Arc::clone(&self.partition)), StartPosition::Earliest)];
        let context = Arc::clone(&self.context);
        let mut log = Subscription::new(context, from, OffsetReset::Earliest, ReadBound::HighWatermark).await?;
        let mut machine = M::default();
        let limits = FetchLimits { max_bytes: 4 << 20, min_bytes: 0, max_wait: Duration::ZERO, max_offsets: None };
        while let Some(fetched) = log.next(limits).await?.pop() {
            for batch in StoredBatches::new(fetched.batches.clone()) {
                let batch = batch?;
                for record in &batch.records()? {
                    let record = record?;
                    let unreadable =
                        |error| Error::Internal(format!("the record at offset {}: {error}", record.offset));
                    machine.replay(&batch.header, &record).map_err(unreadable)?;
                }
            }
            if fetched.next_offset >= end {
                break;
            }
        }
        let mut step = self.begin_step();
        self.image = Arc::clone(&self.metadata.borrow_and_update().image);
        machine.begin(Arc::clone(&self.image), &mut step);
        self.machine = machine;
        self.write(&step).await
    }

    /// Waits until all records of the log can be read, and returns its end. This task is the only writer.
    async fn settled_end(&self) -> Result<tidegate_types::Offset, Error> {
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
