//! The task that owns the groups of one partition of `__consumer_offsets`.
//!
//! ```text
//!   operations ─> queue ─> all that wait are decided ─> one append ─> high watermark ─> answers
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

use crate::append::{Acks, Payload};
use crate::error::Error;
use crate::forward::Log;
use crate::groups::calls::{GroupCall, GroupReply};
use crate::groups::coordinator::{Coordinator, Step};
use crate::groups::log_record::{decode, encode};
use crate::metadata::image::VersionedImage;
use crate::partition::Partition;
use crate::subscription::{FetchContext, FetchLimits, OffsetReset, ReadBound, StartPosition, Subscription};

/// Operations that wait for one coordinator.
const QUEUE_MAX: usize = 20_000;
/// Operations that are decided together.
const STEP_OPERATIONS: usize = 1_000;
/// After this many records, a step takes no more operations.
const STEP_RECORDS: usize = 5_000;
/// The size of a batch, without its last record. Each request of a client fits: after a crash, its offsets are there or
/// not.
const BATCH_BYTES: usize = BATCH_BYTES_MAX - (1 << 20);
/// How long an append may take before the log is read again.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait before the log is read again after an error.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// How long an operation waits for its answer.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(10);

type Answer = Box<dyn FnOnce(Result<(), Error>) + Send>;
/// Decides an operation. Returns `None` if nobody waits for its answer any more; then it has changed nothing.
type Operation = Box<dyn FnOnce(&mut Coordinator, &mut Step) -> Option<Answer> + Send>;

/// The way to the coordinator of one partition.
#[derive(Debug, Clone)]
pub(crate) struct CoordinatorHandle {
    operations: mpsc::Sender<Operation>,
}

impl CoordinatorHandle {
    /// Starts the task of a partition that this node leads.
    pub(crate) fn start(
        partition: Arc<Partition>,
        context: Arc<FetchContext>,
        limits: Limits,
    ) -> (Self, tokio::task::AbortHandle) {
        let (operations, queue) = mpsc::channel(QUEUE_MAX);
        let metadata = context.metadata.clone();
        let task = CoordinatorTask { partition, context, limits, metadata, coordinator: Coordinator::default() };
        (Self { operations }, tokio::spawn(task.run(queue)).abort_handle())
    }

    /// Answers a call when the records that it has made are acknowledged.
    ///
    /// # Errors
    /// The call's own, [`Error::Overloaded`] and [`Error::LeaderUnavailable`]: nothing was changed. After
    /// [`Error::WriteTimeout`] the change may have been made.
    pub(crate) async fn answer(&self, call: GroupCall) -> Result<GroupReply, Error> {
        let GroupCall::News { group, member, call, wait } = call else {
            return self.run(|groups, step| groups.answer(step, call)).await?;
        };
        if let Some(mut news) = self.run(move |groups, _| groups.news(group, member, call)).await? {
            let _ = tokio::time::timeout(wait, news.changed()).await;
        }
        Ok(GroupReply::Done)
    }

    async fn run<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut Coordinator, &mut Step) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, mut result) = oneshot::channel();
        let is_begun = Arc::new(AtomicBool::new(false));
        let begins = Arc::clone(&is_begun);
        let operation: Operation = Box::new(move |coordinator, step| {
            begins.store(true, Ordering::SeqCst);
            if sender.is_closed() {
                return None;
            }
            let result = decide(coordinator, step);
            Some(Box::new(move |written: Result<(), Error>| _ = sender.send(written.map(|()| result))))
        });
        self.operations.try_send(operation).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => {
                Error::Overloaded { what: "requests waiting for the coordinator of the group" }
            }
            mpsc::error::TrySendError::Closed(_) => Error::LeaderUnavailable,
        })?;
        match tokio::time::timeout(OPERATION_TIMEOUT, &mut result).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => {
                // From here on the operation does not begin any more.
                result.close();
                Err(if is_begun.load(Ordering::SeqCst) { Error::WriteTimeout } else { Error::LeaderUnavailable })
            }
        }
    }

    /// Queues an operation without an answer. It is left out if the queue is full.
    pub(crate) fn notify(&self, call: GroupCall) {
        let operation: Operation = Box::new(move |coordinator, step| {
            let _ = coordinator.answer(step, call);
            Some(Box::new(|_| {}))
        });
        // The session timeout has the same effect later.
        let _ = self.operations.try_send(operation);
    }
}

struct CoordinatorTask {
    partition: Arc<Partition>,
    context: Arc<FetchContext>,
    limits: Limits,
    metadata: watch::Receiver<VersionedImage>,
    coordinator: Coordinator,
}

impl CoordinatorTask {
    async fn run(mut self, mut queue: mpsc::Receiver<Operation>) {
        let mut is_loaded = false;
        loop {
            if !is_loaded && let Err(error) = self.load().await {
                tracing::warn!(partition = %self.partition.id(), %error, "the groups of the partition cannot be read; trying again");
                tokio::time::sleep(RETRY_AFTER).await;
                continue;
            }
            let first = tokio::select! {
                operation = queue.recv() => match operation {
                    Some(operation) => Some(operation),
                    None => return,
                },
                _ = self.metadata.changed() => None,
                () = at(self.coordinator.next_check()) => None,
            };
            is_loaded = self.step(first, &mut queue).await;
        }
    }

    fn begin_step(&self) -> Step {
        Step { now: Instant::now(), wall: self.context.clock.wall(), records: Vec::new() }
    }

    /// Decides the operations that wait, writes their records and sends the answers. Returns false if the write failed.
    async fn step(&mut self, first: Option<Operation>, queue: &mut mpsc::Receiver<Operation>) -> bool {
        let mut step = self.begin_step();
        let image = Arc::clone(&self.metadata.borrow_and_update().image);
        // Most coordinators of a node have no groups.
        if !Arc::ptr_eq(&image, &self.coordinator.image) && (first.is_some() || !self.coordinator.groups.is_empty()) {
            self.coordinator.refresh(image, &mut step);
        }
        let mut answers = Vec::new();
        let mut next = first;
        while let Some(operation) = next {
            answers.extend(operation(&mut self.coordinator, &mut step));
            let is_full = answers.len() >= STEP_OPERATIONS || step.records.len() >= STEP_RECORDS;
            next = if is_full { None } else { queue.try_recv().ok() };
        }
        // Afterwards, because the calls of members may have waited.
        if queue.is_empty() {
            self.coordinator.expire(&mut step);
        }
        let written = self.write(&step).await;
        let is_written = written.is_ok();
        if let Err(error) = &written {
            tracing::warn!(partition = %self.partition.id(), %error, "changes of groups were not written; reading the log again");
        }
        for answer in answers {
            answer(written.clone());
        }
        is_written
    }

    /// Appends the records of a step, and waits until the high watermark has passed them. One batch holds all of them,
    /// unless it would be too large.
    async fn write(&self, step: &Step) -> Result<(), Error> {
        let mut pending = Vec::new();
        let mut records = step.records.iter().peekable();
        while records.peek().is_some() {
            let mut set = RecordSetBuilder::with_capacity(&self.limits, step.records.len(), 256);
            while set.bytes() + BATCH_HEADER_BYTES < BATCH_BYTES
                && let Some((group, record)) = records.next()
            {
                let (key, value) = encode(group, record);
                set.push(step.wall, Encoding::Unknown, Some(&key), value.as_deref(), std::iter::empty())
                    .map_err(|error| Error::Internal(format!("a group's record is too large: {error}")))?;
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

    /// Reads the groups from the log.
    async fn load(&mut self) -> Result<(), Error> {
        let end = self.settled_end().await?;
        let from = vec![(Log::Local(Arc::clone(&self.partition)), StartPosition::Earliest)];
        let context = Arc::clone(&self.context);
        let mut log = Subscription::new(context, from, OffsetReset::Earliest, ReadBound::HighWatermark).await?;
        let mut coordinator = Coordinator::default();
        let limits = FetchLimits { max_bytes: 4 << 20, min_bytes: 0, max_wait: Duration::ZERO, max_offsets: None };
        while let Some(fetched) = log.next(limits).await?.pop() {
            for batch in StoredBatches::new(fetched.batches.clone()) {
                let batch = batch?;
                if batch.header.is_control() {
                    continue;
                }
                for record in &batch.records()? {
                    let record = record?;
                    let Some(key) = record.key else { continue };
                    let decoded = decode(key, record.value);
                    let decoded = decoded
                        .map_err(|error| Error::Internal(format!("the record at offset {}: {error}", record.offset)))?;
                    if let Some((group, entry)) = decoded {
                        coordinator.replay(group, &entry, record.timestamp);
                    }
                }
            }
            if fetched.next_offset >= end {
                break;
            }
        }
        let mut step = self.begin_step();
        let image = Arc::clone(&self.metadata.borrow_and_update().image);
        coordinator.begin(image, &mut step);
        self.coordinator = coordinator;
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
