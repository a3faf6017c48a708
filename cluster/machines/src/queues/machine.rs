//! The state machine of a queue coordinator: manages the queues of one `__queue_state` partition, and the transactions
//! that acknowledge their records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::{Error, QueueError};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::marker::Marker;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::metadata::queue::{QueueDefinition, QueueId};
pub(crate) use tidegate_model::queues::InvalidEvent;
use tidegate_model::queues::JobAction;
use tidegate_model::queues::{Now, Queue, QueueLimits, Receipt, State};
use tidegate_types::{BatchHeader, LeaderEpoch, Offset, Outcome, PartitionIndex, ProducerEpoch, Record};
use tokio::time::Instant;
use uuid::Uuid;

use super::calls::{Call, QueueCall, Reply, Stall, StallCause, Summary};
use super::hosted::HostedQueue;
use super::log::{self, Checkpoints, LogRecord, Replay};
use super::query_limiter::QueryLimiter;
use crate::coordinator::wire::WireError;
use crate::coordinator::{BatchKind, CallResponse, InternalTopic, Producers, StateMachine};
use crate::json_messages;

/// The topic with the state of all queues.
pub const QUEUES_TOPIC: &str = "__queue_state";

/// The longest that a busy coordinator postpones the expiry of a worker's lease. The coordinator handles waiting
/// requests first, because they may acknowledge the leased records.
const OVERDUE_MAX: Duration = Duration::from_secs(1);

pub(super) type CallBatch = crate::coordinator::CallBatch<LogRecord>;

#[derive(Debug, Default)]
pub struct QueueCoordinator {
    partition: u32,
    image: Arc<MetadataImage>,
    replay: Replay,
    queues: BTreeMap<QueueId, HostedQueue>,
    /// The queues whose state cannot be restored from the coordinator's log. Until these queues are deleted, the
    /// coordinator writes no checkpoints, so that the log is kept.
    broken: BTreeMap<QueueId, InvalidEvent>,
    /// The queues that the current batch of requests has used, and that may therefore have changes to write.
    touched: BTreeSet<QueueId>,
    producers: Producers,
    checkpoints: Checkpoints,
    trims: Vec<Trim>,
    query_limiter: QueryLimiter,
    /// When the coordinator last processed a batch of calls.
    last_batch: Option<Instant>,
}

/// Deletes the start of a partition of [`QUEUES_TOPIC`].
#[derive(Debug, Clone, Copy)]
pub struct Trim {
    pub partition: PartitionIndex,
    pub before: Offset,
}

json_messages!(Call, Reply);

impl StateMachine for QueueCoordinator {
    /// The internal topic `__queue_state`. Its records may be deleted only after a checkpoint has replaced them. The
    /// configs are therefore set explicitly, so that cluster-wide topic defaults, such as a retention limit, do not
    /// apply.
    const TOPIC: InternalTopic = InternalTopic {
        name: QUEUES_TOPIC,
        partitions: 16,
        config: &[
            ("cleanup.policy", "delete"),
            ("durability", "fsync"),
            ("retention.bytes", "-1"),
            ("retention.ms", "-1"),
            ("segment.bytes", "16777216"),
            ("unclean.leader.election.enable", "false"),
        ],
    };
    const QUEUE: &'static str = "requests waiting for the coordinator of the queue";
    /// Current metadata is required, because the machine treats a queue or topic as deleted if the metadata lacks it.
    const NEEDS_CURRENT_METADATA: bool = true;

    type Call = Call;
    type Reply = Reply;
    type Record = LogRecord;
    type Effect = Trim;

    fn leading(partition: PartitionIndex, _: LeaderEpoch) -> Self {
        Self { partition: partition.get(), ..Self::default() }
    }

    fn encode(record: &LogRecord) -> (Vec<u8>, Option<Vec<u8>>) {
        record.encode()
    }

    fn large_bytes(record: &LogRecord) -> usize {
        record.bytes()
    }

    fn batch_kind(record: &LogRecord) -> BatchKind {
        match *record {
            LogRecord::Plain { .. } => BatchKind::Plain,
            LogRecord::Transaction { producer_sequence, .. } => BatchKind::Transactional(producer_sequence),
            LogRecord::Marker { marker, timestamp } => BatchKind::Marker { marker, timestamp },
        }
    }

    fn note_written(&mut self, records: &[LogRecord], first: Offset) {
        self.checkpoints.note_all(first, records);
        let offsets = std::iter::successors(Some(first), |offset| Some(offset.next()));
        for (record, offset) in records.iter().zip(offsets) {
            if let LogRecord::Transaction { producer_sequence, .. } = *record {
                self.producers.note_offset(producer_sequence.into(), offset);
            }
        }
    }

    fn note_producers(&mut self, producers: Vec<ProducerEpoch>) {
        self.producers = Producers::with_epochs(producers);
    }

    fn replay(&mut self, batch: &BatchHeader, record: &Record<'_>) -> Result<(), WireError> {
        let value = record.value.unwrap_or_default();
        self.checkpoints.note(record.offset, value.len());

        if batch.is_control() {
            self.producers.open.remove(&batch.producer_id);
        } else if batch.is_transactional() {
            // The transaction step may be retried. The retry finds its records either locked or, after a crash, still
            // unlocked.
            let producer = ProducerEpoch { id: batch.producer_id, epoch: batch.producer_epoch };
            self.producers.note_records(producer, 0, None, 1, record.timestamp);
            self.producers.note_offset(producer, batch.first_offset());
        } else {
            self.replay.apply(record.key.unwrap_or_default(), value)?;
        }
        Ok(())
    }

    fn begin(&mut self, image: Arc<MetadataImage>, batch: &mut CallBatch) {
        self.checkpoints.state_bytes = image.queues.values().map(|queue| self.replay.checkpoint_bytes(queue.id)).sum();
        self.refresh(image, batch);
        self.replay = Replay::default();
        self.finish(batch);
    }

    fn refresh(&mut self, image: Arc<MetadataImage>, batch: &mut CallBatch) {
        let partitions = image.topic(QUEUES_TOPIC).map_or(1, |topic| topic.partition_count());
        let own = image.queues.values().filter(|queue| queue.name.partition(partitions) == self.partition);
        let own = BTreeMap::from_iter(own.map(|queue| (queue.id, queue)));
        self.queues.retain(|id, _| own.contains_key(id));
        self.broken.retain(|id, _| own.contains_key(id));

        for (id, definition) in own {
            if !self.queues.contains_key(&id) && !self.broken.contains_key(&id) {
                self.add(definition, batch);
            }
            if let Ok(hosted) = self.touch(id, batch) {
                hosted.refresh(definition, &image);
                hosted.store(&mut batch.records);
            }
        }
        self.image = image;
    }

    fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    fn answer(&mut self, call: Call, batch: &mut CallBatch) -> Result<CallResponse<Reply>, Error> {
        match call {
            Call::Queue { id, call } => self.answer_queue(id, *call, batch),
            Call::Summaries => {
                let broken = self.broken.iter().map(|(id, error)| summary_of_broken(*id, *error));
                Ok(CallResponse::Now(Reply::Summaries(
                    self.queues.values().map(HostedQueue::summary).chain(broken).collect(),
                )))
            }
            Call::EndTransaction { marker } => {
                Ok(CallResponse::Now(Reply::TransactionEnded(self.end_transaction(marker, batch))))
            }
            Call::Trimmed => Ok(CallResponse::Now(Reply::Done)),
        }
    }

    fn take_effects(&mut self) -> Vec<Trim> {
        for id in std::mem::take(&mut self.touched) {
            self.queues.get_mut(&id).into_iter().for_each(HostedQueue::send);
        }
        std::mem::take(&mut self.trims)
    }

    /// Whether a request is safe to retry. All are, except a seek and a resend: repeating them would redeliver the
    /// records that were acknowledged since the first attempt.
    fn is_repeatable(call: &Call) -> bool {
        let Call::Queue { call, .. } = call else { return true };
        !matches!(**call, QueueCall::Seek { .. } | QueueCall::Job { action: Some(JobAction::Resend), .. })
    }

    fn expire(&mut self, batch: &mut CallBatch) {
        self.expire_overdue(Duration::ZERO, batch);
    }

    fn finish(&mut self, batch: &mut CallBatch) {
        // The task calls `expire` only when no call is waiting, which may never happen under load.
        self.expire_overdue(OVERDUE_MAX, batch);
        self.last_batch = Some(batch.now);
        for id in &self.touched {
            self.queues.get_mut(id).into_iter().for_each(|hosted| hosted.finish(&mut batch.records));
        }

        if self.has_checkpoint_work() {
            let state_of = |id| self.queues.get(&id).map(|hosted| hosted.queue.state());
            let before = self.checkpoints.go_on(self.queues.keys().copied(), state_of, &mut batch.records);
            self.trims.extend(before.map(|before| Trim { partition: PartitionIndex::new(self.partition), before }));
        }
    }

    fn next_check(&self) -> Option<Instant> {
        let checkpoint = self.last_batch.filter(|_| self.has_checkpoint_work());
        checkpoint.or_else(|| self.queues.values().map(|hosted| hosted.next_check.into()).min())
    }
}

impl QueueCoordinator {
    /// The `__queue_state` partition whose leader coordinates a queue; `None` if that topic does not exist.
    pub fn partition_of(image: &MetadataImage, queue: &QueueDefinition) -> Option<PartitionRef> {
        let topic = image.topic(QUEUES_TOPIC)?;
        Some(PartitionRef::new(topic, PartitionIndex::new(queue.name.partition(topic.partition_count()))))
    }

    fn expire_overdue(&mut self, by: Duration, batch: &CallBatch) {
        let due = self.queues.iter().filter(|(_, hosted)| hosted.next_check + by <= batch.now.into_std());
        for id in Vec::from_iter(due.map(|(id, _)| *id)) {
            self.touch(id, batch).into_iter().for_each(|hosted| hosted.expire(batch));
        }
    }

    fn has_checkpoint_work(&self) -> bool {
        self.broken.is_empty() && self.checkpoints.is_due()
    }

    /// Starts hosting a queue, with its state from the log or with an empty state.
    fn add(&mut self, definition: &Arc<QueueDefinition>, batch: &mut CallBatch) {
        let id = definition.id;
        let state = match self.replay.take(id) {
            Some(Ok(state)) => state,
            Some(Err(error)) => {
                tracing::error!(queue = %definition.name, %error, "the queue stops, because its state cannot be read");
                self.broken.insert(id, error);
                return;
            }
            None => {
                batch.records.extend(log::checkpoint(id, &State::default()));
                State::default()
            }
        };

        let (seed, generation) = Uuid::new_v4().as_u64_pair();
        let queue = Queue::new(state, definition.settings.rules, QueueLimits::default(), now_of(batch), seed);
        self.queues.insert(id, HostedQueue::new(Arc::clone(definition), queue, generation, batch.now.into_std()));
    }

    /// Looks up a queue, updates its clock, and notes that it may have changes to write at the end of this batch of
    /// requests.
    fn touch(&mut self, id: QueueId, batch: &CallBatch) -> Result<&mut HostedQueue, QueueError> {
        let Some(hosted) = self.queues.get_mut(&id) else {
            return Err(self
                .broken
                .get(&id)
                .map_or(QueueError::Unknown, |error| QueueError::Broken(error.to_string())));
        };
        if self.touched.insert(id) {
            hosted.prepare(now_of(batch));
        }
        Ok(hosted)
    }

    fn answer_queue(
        &mut self,
        id: QueueId,
        call: QueueCall,
        batch: &mut CallBatch,
    ) -> Result<CallResponse<Reply>, Error> {
        if let QueueCall::Lock { producer, number, receipts } = &call {
            return self.lock(id, (*producer, *number), receipts, batch).map(|()| CallResponse::Now(Reply::Done));
        }
        let visits = self.queues.get(&id).map_or(0, |hosted| hosted.visits(&call));
        self.query_limiter.admit(visits, batch.now)?;
        if matches!(call, QueueCall::Job { action: Some(_), .. } | QueueCall::EndBackoffs(_)) {
            self.checkpoints.note_slow_change(visits);
        }

        let image = Arc::clone(&self.image);
        let hosted = self.touch(id, batch)?;
        let answer = hosted.answer(call, &image);
        hosted.store(&mut batch.records);
        answer
    }

    /// Locks the queue records that a transaction acknowledges, until the transaction ends.
    ///
    /// The transaction is first opened in the coordinator's log, and the locks are written afterwards. A crash
    /// therefore cannot leave a lock that no transaction marker will release.
    fn lock(
        &mut self,
        id: QueueId,
        (producer, number): (ProducerEpoch, u32),
        receipts: &[Receipt],
        batch: &mut CallBatch,
    ) -> Result<(), Error> {
        self.producers.is_new(producer, number)?;
        let hosted = self.touch(id, batch)?;
        hosted.check_receipts(receipts.iter().copied())?;
        hosted.store(&mut batch.records);
        hosted.queue.lock(receipts, producer.id).map_err(|outcome| outcome.error().unwrap_or(QueueError::Finished))?;

        let locks = LogRecord::changes(id, &hosted.queue.take_events());
        let producer_sequence = self.producers.note_records(producer, number, None, 1, batch.wall);
        batch.records.extend([LogRecord::Transaction { queue: id, producer_sequence }].into_iter().chain(locks));
        Ok(())
    }

    /// Releases a transaction's locks, and returns whether the transaction was open. The marker is written last, so
    /// that a crash cannot leave a lock without an open transaction.
    fn end_transaction(&mut self, marker: Marker, batch: &mut CallBatch) -> bool {
        let Some(open) = self.producers.end(marker) else { return false };
        let with_locks = self.queues.iter().filter(|(_, hosted)| hosted.queue.state().has_locks());
        for id in Vec::from_iter(with_locks.map(|(id, _)| *id)) {
            if let Ok(hosted) = self.touch(id, batch) {
                hosted.queue.unlock(marker.producer.id, marker.outcome == Outcome::Commit);
                hosted.store(&mut batch.records);
            }
        }
        batch.records.push(LogRecord::Marker { marker, timestamp: open.written_at });
        true
    }
}

fn now_of(batch: &CallBatch) -> Now {
    Now { instant: batch.now.into_std(), wall: batch.earliest }
}

fn summary_of_broken(id: QueueId, error: InvalidEvent) -> Summary {
    let detail = QueueError::Broken(error.to_string()).to_string();
    Summary {
        id,
        counts: Default::default(),
        totals: BTreeMap::new(),
        stalls: vec![Stall { cause: StallCause::State, detail }],
        waiting_workers: 0,
        members: 0,
        next_ready: Vec::new(),
        sources: BTreeMap::new(),
        marks: BTreeMap::new(),
    }
}
