//! Runs one queue on its coordinator: handles the queue's calls, and tracks the workers and tasks that wait for it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidegate_model::error::{Error, QueueError};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::metadata::queue::{QueueDefinition, Start};
pub(crate) use tidegate_model::queues::{AckType, Outcome, Receipt};
use tidegate_model::queues::{Counts, Receive, SourceIndex};
pub(crate) use tidegate_model::queues::{Limit, Now, Queue};
pub(crate) use tidegate_model::queues::{RecordState, SORTED_RECORDS_MAX};
use tidegate_model::security::Credential;
use tidegate_types::Timestamp;
use tokio::sync::oneshot;

use super::calls::{
    AcquireRequest, DeadLetterBatch, Description, LossReport, NO_MEMORY, PlannedSource, Position, PushStatus,
    QueueCall, Reply, ScanPlan, ScanResults, Settlement, Stall, StallCause, Summary, WorkReply,
};
use super::log::LogRecord;
use super::members::Members;
use super::snapshots::Snapshots;
use super::sources::{Source, Sources};
use crate::coordinator::{CallBatch, CallResponse};

/// The maximum number of receive requests that wait on one queue.
const WORKERS_MAX: usize = 10_000;
/// The estimated memory for each partition that a queue reads, summed over the metadata, the coordinator and the
/// scanner.
const SOURCE_BYTES: usize = 1 << 10;
/// The maximum number of dead letters in one reply.
const DEAD_LETTERS_MAX: usize = 256;
/// How many record keys a queue's description lists, starting with the key that has the most unfinished records.
const KEYS_SHOWN: usize = 10;
/// The interval between checks for expired records and timed-out members.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// How long a request waits for its reply if the reply is already computed and is held back only until the coordinator
/// has written to its log. This timeout is a fallback, and expires only if the coordinator task has stopped.
const READY_WAIT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct HostedQueue {
    pub(super) definition: Arc<QueueDefinition>,
    pub(super) queue: Queue,
    pub(super) sources: Sources,
    snapshots: Snapshots,
    /// The version of the plan that tells the scanner task which offsets to read. It changes whenever that plan may be
    /// out of date.
    generation: u64,
    workers: VecDeque<Worker>,
    scanner: Option<Scanner>,
    dead_letter_writer: Option<oneshot::Sender<Reply>>,
    /// The replies to send once the queue's latest changes are written to the log and acknowledged.
    outbox: Vec<PendingReply>,
    /// Deliveries that could not be sent because the worker had stopped waiting.
    abandoned: Vec<Receipt>,
    /// The worker's credential for each lease that this coordinator has granted, so that the lease can be ended if the
    /// credential is revoked.
    credentials: BTreeMap<u64, Credential>,
    members: Members,
    errors: BTreeMap<StallCause, String>,
    push: Option<PushStatus>,
    next_sweep: Instant,
    /// When [`HostedQueue::expire`] must next check for timeouts.
    pub(super) next_check: Instant,
}

/// A receive request that is waiting for records.
#[derive(Debug)]
struct Worker {
    sender: oneshot::Sender<Reply>,
    acquire: AcquireRequest,
    outcomes: Vec<Outcome>,
}

/// A long poll from the task that reads the queue's partitions. The task is waiting to be told what to read next.
#[derive(Debug)]
struct Scanner {
    sender: oneshot::Sender<Reply>,
    generation: u64,
    /// The partitions that are not being read, because the queue has reached a read-ahead, memory or in-flight limit.
    paused: Vec<SourceIndex>,
}

#[derive(Debug)]
struct PendingReply {
    sender: oneshot::Sender<Reply>,
    reply: Reply,
}

impl HostedQueue {
    /// Starts running a queue on this coordinator. `generation` is the initial version of the plan that says which
    /// offsets to read next. This version must differ from those that earlier coordinators used.
    pub(super) fn new(definition: Arc<QueueDefinition>, queue: Queue, generation: u64, now: Instant) -> Self {
        Self {
            definition,
            queue,
            sources: Sources::default(),
            snapshots: Snapshots::default(),
            generation,
            workers: VecDeque::new(),
            scanner: None,
            dead_letter_writer: None,
            outbox: Vec::new(),
            abandoned: Vec::new(),
            credentials: BTreeMap::new(),
            members: Members::default(),
            errors: BTreeMap::new(),
            push: None,
            next_sweep: now,
            next_check: now,
        }
    }

    /// Must be called before each batch of requests to the queue. Sets the queue's clock, and takes back records that
    /// were leased but never sent because the worker had stopped waiting.
    pub(super) fn prepare(&mut self, now: Now) {
        self.queue.set_time(now);
        for receipt in std::mem::take(&mut self.abandoned) {
            self.queue.settle(receipt, AckType::Unsent, None);
        }
    }

    pub(super) fn refresh(&mut self, definition: &Arc<QueueDefinition>, image: &MetadataImage) {
        let url = |definition: &QueueDefinition| definition.settings.push.as_ref().map(|push| push.url.clone());
        let is_changed = self.definition.revision != definition.revision;
        if definition.settings.rules.is_paused || (is_changed && url(definition) != url(&self.definition)) {
            self.queue.set_pushes_failing_since(None);
        }

        self.definition = Arc::clone(definition);
        let was_paused = self.queue.rules.is_paused;
        self.queue.set_rules(definition.settings.rules);
        if self.sources.follow(&mut self.queue, definition, image) || was_paused != self.queue.rules.is_paused {
            self.replan();
        }
        if definition.settings.push.is_none() {
            self.push = None;
        }
        if definition.settings.push.is_none() || definition.settings.rules.is_paused {
            self.errors.remove(&StallCause::Push);
        }
    }

    /// Appends the queue's unwritten changes to `records`, which the coordinator writes to its log next.
    pub(super) fn store(&mut self, records: &mut Vec<LogRecord>) {
        records.extend(LogRecord::changes(self.definition.id, &self.queue.take_events()));
    }

    /// Estimates, for rate limiting, the cost of a peek, an export or another request that walks through the queue's
    /// records. The unit is entries visited. Returns 0 for requests that are not rate limited.
    pub(super) fn visits(&self, call: &QueueCall) -> usize {
        let Counts { ready, blocked, delayed, leased, dead_lettering } = self.queue.state().counts();
        let fifos_and_timers = ready + delayed + leased + dead_lettering;
        match call {
            // This query sorts the entries, which takes ten times as long.
            QueueCall::Unfinished { .. } => 10 * (fifos_and_timers + blocked).min(SORTED_RECORDS_MAX),
            QueueCall::Export(part) if part.index == 0 => 10 * fifos_and_timers + blocked,
            QueueCall::Import(part) if part.id.index == 0 => part.sources.len() * fifos_and_timers,
            QueueCall::Describe | QueueCall::Peek { .. } | QueueCall::EndBackoffs(_) => fifos_and_timers,
            QueueCall::Job { action: None, .. } => fifos_and_timers + blocked,
            // A change makes several passes.
            QueueCall::Job { action: Some(_), .. } => 4 * (fifos_and_timers + blocked),
            _ => 0,
        }
    }

    /// Handles a request to this queue. Transactional acknowledgements ([`QueueCall::Lock`]) must not be passed here,
    /// because the coordinator handles them itself.
    pub(super) fn answer(&mut self, call: QueueCall, image: &MetadataImage) -> Result<CallResponse<Reply>, Error> {
        let reply = match call {
            QueueCall::Work { settlements, acquire } => return self.work(&settlements, acquire),
            QueueCall::Scan { generation, results, paused, wait } => {
                return Ok(self.scan(generation, results, paused, wait));
            }
            QueueCall::DeadLetter { ends, reported, from, wait } => {
                ends.into_iter().for_each(|(serial, end)| self.queue.finish_dead_letter(serial, end));
                reported.iter().for_each(|(source, loss)| self.queue.loss_reported(*source, loss));
                return Ok(self.next_dead_letters(from, wait));
            }
            QueueCall::Describe => Reply::Describe(Box::new(Description {
                summary: self.summary(),
                longest_keys: self.queue.state().longest_keys(KEYS_SHOWN),
                push: self.push.clone(),
                pushes_failing_since: self.queue.state().pushes_failing_since(),
                members: self.members.all().cloned().collect(),
            })),
            QueueCall::Peek { state, keys, most } => self.peek(state, keys, most),
            QueueCall::Needed => {
                let lowest = self.queue.state().lowest_needed().into_iter();
                let named =
                    lowest.filter_map(|(index, from)| Some((self.sources.active.get(&index)?.of.clone(), from)));
                Reply::Needed(named.collect())
            }
            QueueCall::Unfinished { most } => Reply::Unfinished(self.positions(most)),
            QueueCall::Export(id) => Reply::Export(self.snapshots.export(&self.queue, &self.sources, id)?),
            QueueCall::Import(_) if self.errors.get(&StallCause::Scan).is_some_and(|detail| detail == NO_MEMORY) => {
                return Err(Error::Overloaded { what: "the node's memory for queues" });
            }
            QueueCall::Import(part) => {
                self.replan();
                self.snapshots.import(&mut self.queue, &self.sources, part).map(|()| Reply::Done)?
            }
            QueueCall::Seek { positions } => self.seek(positions).map(|()| Reply::Done)?,
            QueueCall::Choose { log, offsets, choice } => self.choose(&log, &offsets, choice)?,
            QueueCall::Job { log, offset, action } => self.job(&log, offset, action)?,
            QueueCall::EndBackoffs(end) => Reply::Count(self.queue.end_backoffs(end)),
            QueueCall::SkipGaps { log, gaps } => self.skip_gaps(&log, &gaps)?,
            QueueCall::PushesFailing { revision, since } => self.note_failing_pushes(revision, since)?,
            QueueCall::Heartbeat(beat) => {
                let topics = &self.definition.settings.topics;
                Reply::Heartbeat(self.members.beat(beat, topics, image, self.queue.now.instant)?)
            }
            QueueCall::Report { cause, detail } => {
                self.errors.remove(&cause);
                self.errors.extend(detail.map(|detail| (cause, detail)));
                Reply::Done
            }
            QueueCall::ReportPush(status) => {
                self.push = Some(status);
                Reply::Done
            }
            QueueCall::Lock { .. } => return Err(Error::Internal("Lock was sent to the wrong handler".to_owned())),
        };
        Ok(CallResponse::Now(reply))
    }

    /// Checks that the receipts (ids of deliveries) refer to leases that this coordinator knows.
    ///
    /// # Errors
    /// A receipt was issued by a newer coordinator. This coordinator has therefore been replaced, and would wrongly
    /// report the record as finished.
    pub(super) fn check_receipts(&self, mut receipts: impl Iterator<Item = Receipt>) -> Result<(), Error> {
        let are_known = receipts.all(|receipt| self.queue.state().has_granted(receipt.lease));
        if are_known { Ok(()) } else { Err(Error::LeaderUnavailable) }
    }

    fn work(
        &mut self,
        settlements: &[Settlement],
        acquire: Option<AcquireRequest>,
    ) -> Result<CallResponse<Reply>, Error> {
        self.check_receipts(settlements.iter().map(|it| it.receipt))?;
        if acquire.is_some() && self.workers.len() >= WORKERS_MAX {
            self.workers.retain(|worker| !worker.sender.is_closed());
            if self.workers.len() >= WORKERS_MAX {
                return Err(Error::Overloaded { what: "receive requests waiting on the queue" });
            }
        }

        let settle = |it: &Settlement| self.queue.settle(it.receipt, it.ack_type, it.error.as_deref());
        let outcomes = Vec::from_iter(settlements.iter().map(settle));
        let otherwise = Reply::Work(WorkReply { outcomes: outcomes.clone(), ..WorkReply::default() });
        let Some(acquire) = acquire else { return Ok(CallResponse::Now(otherwise)) };

        let (sender, reply) = oneshot::channel();
        let wait = acquire.wait;
        match self.lease(Worker { sender, acquire, outcomes }) {
            None => Ok(CallResponse::Later { reply, at_most: READY_WAIT, otherwise }),
            Some(worker) if wait.is_zero() => {
                self.end_waits(worker.acquire.request);
                Ok(CallResponse::Now(otherwise))
            }
            Some(worker) => {
                self.workers.push_back(worker);
                Ok(CallResponse::Later { reply, at_most: wait, otherwise })
            }
        }
    }

    /// Ends the waiting attempts of a request. A worker that stops repeats its last request without a wait, to learn
    /// whether it holds records. A record that was leased to an earlier attempt after that would lose a delivery.
    fn end_waits(&mut self, request: u128) {
        while let Some(place) = self.workers.iter().position(|worker| worker.acquire.request == request)
            && let Some(Worker { sender, outcomes, .. }) = self.workers.remove(place)
        {
            let reply = Reply::Work(WorkReply { outcomes, is_ended: true, ..WorkReply::default() });
            self.outbox.push(PendingReply { sender, reply });
        }
    }

    /// Leases records to a worker whose receive request is waiting. Returns `None` if the worker was served, and gives
    /// `worker` back if no records are available.
    ///
    /// If retries of that request are waiting too, they all get the same records, because the client may be listening
    /// on any of them.
    fn lease(&mut self, worker: Worker) -> Option<Worker> {
        let request = worker.acquire.request;
        let unserved = self.serve(worker);
        while unserved.is_none()
            && let Some(place) = self.workers.iter().position(|other| other.acquire.request == request)
        {
            self.workers.remove(place).filter(|other| !other.sender.is_closed()).and_then(|other| self.serve(other));
        }
        unserved
    }

    fn serve(&mut self, worker: Worker) -> Option<Worker> {
        let AcquireRequest { request, max_records, per_key, lease_ms, only, .. } = worker.acquire;
        let holder = &worker.acquire.holder;
        let may_use = |index| {
            self.sources.active.get(&index).is_some_and(|source| {
                let asked = worker.acquire.partitions.as_ref().filter(|_| !source.has_dead_letters);
                source.is_readable() && asked.is_none_or(|asked| asked.contains(&(source.of.id, source.of.partition)))
            })
        };
        let receive = Receive { holder, request: Some(request), max_records, per_key, lease_ms, only };
        let grant = self.queue.receive(receive, may_use);
        if grant.is_empty() {
            return Some(worker);
        }

        self.credentials.extend(worker.acquire.credential.map(|credential| (grant[0].receipt.lease, credential)));
        let sources = self.sources.references(&self.queue, grant.iter().map(|it| it.receipt.address.source));
        let reply = Reply::Work(WorkReply { outcomes: worker.outcomes, grant, sources, is_ended: false });
        self.outbox.push(PendingReply { sender: worker.sender, reply });
        None
    }

    fn scan(
        &mut self,
        generation: Option<u64>,
        results: ScanResults,
        paused: Vec<SourceIndex>,
        wait: Duration,
    ) -> CallResponse<Reply> {
        if generation != Some(self.generation) {
            return CallResponse::Now(Reply::Scan(Some(self.plan())));
        }
        if results.is_empty() {
            let (sender, reply) = oneshot::channel();
            self.scanner = Some(Scanner { sender, generation: self.generation, paused });
            return CallResponse::Later { reply, at_most: wait, otherwise: Reply::Scan(None) };
        }

        let changed = BTreeSet::from_iter(results.sources().chain(paused));

        // The scanner's offsets for the order of keys are invalid after a truncation.
        let needs_new_plan = !results.truncated.is_empty() || !results.partition_counts.is_empty();

        // A rejected scan result changes nothing, and the next plan tells the scanner where to continue.
        for (source, Start { offset, epoch }) in results.truncated {
            let _ = self.queue.truncate(source, offset, epoch);
        }
        if !results.starts.is_empty() {
            let _ = self.queue.trim(&results.starts);
        }
        for scan in results.scans {
            let _ = self.queue.scan(scan);
        }
        for (&topic, &partitions) in &results.partition_counts {
            self.queue.set_partition_count(topic, Some(partitions));
        }
        if needs_new_plan {
            self.replan();
        }

        // The work for one record must not grow with the number of partitions.
        let is_partial = self.queue.has_room() && !needs_new_plan;
        let plan = if is_partial { self.plan_of(changed, true) } else { self.plan() };
        CallResponse::Now(Reply::Scan(Some(plan)))
    }

    /// Lists the offsets to read next in the queue's partitions. A paused queue reads nothing.
    fn plan(&self) -> ScanPlan {
        self.plan_of(self.sources.active.keys().copied(), false)
    }

    fn plan_of(&self, indexes: impl IntoIterator<Item = SourceIndex>, is_partial: bool) -> ScanPlan {
        let is_online = |index: &SourceIndex| self.sources.active.get(index).is_some_and(Source::is_readable);
        let online = indexes.into_iter().filter(|index| is_online(index) && !self.queue.rules.is_paused);
        let sources = online.filter_map(|index| {
            let source = self.sources.reference(&self.queue, index)?;
            let known_end = self.queue.state().known_end(index);
            let first_unread = self.queue.state().unread(index).map(|offsets| offsets.start);
            Some(PlannedSource { index, source, known_end, first_unread, wanted: self.queue.wanted(index) })
        });

        let memory = self.queue.state().memory() + self.snapshots.memory() + self.sources.active.len() * SOURCE_BYTES;
        let partition_counts = self.queue.state().partition_counts().clone();
        ScanPlan { generation: self.generation, sources: sources.collect(), is_partial, memory, partition_counts }
    }

    pub(super) fn replan(&mut self) {
        self.generation = self.generation.wrapping_add(1);
    }

    fn next_dead_letters(&mut self, from: u64, wait: Duration) -> CallResponse<Reply> {
        if let Some(batch) = self.dead_letter_batch(from) {
            return CallResponse::Now(Reply::DeadLetter(batch));
        }
        let (sender, reply) = oneshot::channel();
        self.dead_letter_writer = Some(sender);
        CallResponse::Later { reply, at_most: wait, otherwise: Reply::DeadLetter(DeadLetterBatch::default()) }
    }

    /// The next records to copy to the dead-letter topic, and the lost records to report there; `None` if there are
    /// neither. No record is copied while the queue is paused or the record's topic is being restored.
    fn dead_letter_batch(&self, from: u64) -> Option<DeadLetterBatch> {
        // A restore leaves a queue paused if an operator has to check its user.
        let is_readable =
            |index| !self.queue.rules.is_paused && self.sources.active.get(&index).is_some_and(Source::is_readable);
        // Wrap around, so that a dead letter that cannot be written does not block later ones.
        let in_turn = self.queue.dead_letters(from..).chain(self.queue.dead_letters(..from));
        let letters =
            Vec::from_iter(in_turn.filter(|letter| is_readable(letter.address.source)).take(DEAD_LETTERS_MAX));

        let losses = Vec::from_iter(self.queue.losses().take(DEAD_LETTERS_MAX).map(|(source, id, loss)| {
            let known = self.sources.active.get(&source).or_else(|| self.sources.retired.get(&source));
            let topic = known.map(|known| known.of.topic.clone());
            LossReport { source, topic, partition: id.partition, loss: loss.clone() }
        }));
        let sources = self.sources.references(&self.queue, letters.iter().map(|letter| letter.address.source));
        (!letters.is_empty() || !losses.is_empty()).then_some(DeadLetterBatch { letters, losses, sources })
    }

    fn peek(&self, wanted: Option<RecordState>, keys: Option<Vec<NonZeroU64>>, most: usize) -> Reply {
        let state = self.queue.state();
        let records = match keys {
            Some(keys) => {
                let all = keys.into_iter().flat_map(|key| state.records_of_key(key).take(most));
                all.filter(|record| wanted.is_none_or(|wanted| record.state == wanted)).take(most).collect()
            }
            None => state.records_in(wanted.unwrap_or(RecordState::Ready), most),
        };
        let sources = self.sources.references(&self.queue, records.iter().map(|record| record.address.source));
        Reply::Peek { records, sources }
    }

    fn positions(&self, most: usize) -> Vec<Position> {
        let unfinished = self.queue.state().unfinished(most.div_ceil(self.sources.active.len().max(1)));
        let position = |(index, open)| {
            let source = self.sources.reference(&self.queue, index)?;
            let next = Start { offset: self.queue.state().known_end(index), epoch: source.epoch };
            Some(Position { of: source.of, next, open })
        };
        unfinished.into_iter().filter_map(position).collect()
    }

    fn seek(&mut self, positions: Vec<Position>) -> Result<(), Error> {
        let topics = self.sources.active.iter().filter(|(_, source)| !source.has_dead_letters);
        let known = BTreeMap::from_iter(topics.map(|(index, source)| (&source.of, *index)));
        let indexes = Option::<Vec<_>>::from_iter(positions.iter().map(|position| known.get(&position.of).copied()));

        for (index, Position { next, open, .. }) in indexes.ok_or(Error::LeaderUnavailable)?.into_iter().zip(positions)
        {
            self.queue.seek(index, next.offset, next.epoch).map_err(QueueError::from)?;
            open.into_iter().for_each(|offsets| self.queue.reopen(index, offsets));
        }
        self.replan();
        Ok(())
    }

    fn note_failing_pushes(&mut self, revision: u64, since: Option<Timestamp>) -> Result<Reply, Error> {
        if revision != self.definition.revision {
            return Err(Error::LeaderUnavailable);
        }
        let since = since.map(|since| self.queue.state().pushes_failing_since().unwrap_or(since).min(since));
        self.queue.set_pushes_failing_since(since);
        Ok(Reply::PushesFailing(since))
    }

    pub(super) fn summary(&self) -> Summary {
        let state = self.queue.state();
        let limits = self.queue.stalls().map(|limit| Stall { cause: StallCause::Limit, detail: explain(limit).into() });
        let errors = self.errors.iter().map(|(cause, detail)| Stall { cause: *cause, detail: detail.clone() });
        let offline = self.sources.active.values().find(|source| !source.is_readable()).map(|source| Stall {
            cause: StallCause::Scan,
            detail: format!(
                "the partition {} {}",
                source.of.name(),
                if source.is_restoring { "is being restored" } else { "has no leader" }
            ),
        });
        Summary {
            id: self.definition.id,
            counts: state.counts(),
            totals: state.totals().clone(),
            stalls: limits.chain(errors).chain(offline).collect(),
            waiting_workers: self.workers.iter().filter(|worker| !worker.sender.is_closed()).count(),
            members: self.members.all().len(),
            next_ready: state.next_ready(),
            sources: self.sources.references(&self.queue, self.sources.active.keys().copied()),
            marks: self.sources.active.keys().map(|index| (*index, state.marks(*index).collect())).collect(),
        }
    }

    /// Handles the queue's expired timeouts.
    pub(super) fn expire(&mut self, batch: &CallBatch<LogRecord>) {
        let now = self.queue.now.instant;
        self.queue.end_leases();
        self.queue.wake();
        if self.next_sweep <= now {
            self.next_sweep = now + SWEEP_INTERVAL;
            self.workers.retain(|worker| !worker.sender.is_closed());
            self.queue.expire_records();
            self.members.expire(now);
            self.release_revoked(batch);
            self.snapshots.expire(now);
        }
    }

    fn release_revoked(&mut self, batch: &CallBatch<LogRecord>) {
        self.credentials.retain(|&lease, credential| {
            if batch.is_revoked(Some(credential)) {
                for address in Vec::from_iter(self.queue.state().leased(lease)) {
                    self.queue.settle(Receipt { address, lease }, AckType::Release, None);
                }
            }
            self.queue.state().leased(lease).next().is_some()
        });
    }

    /// Runs at the end of each batch of requests. Leases records to waiting workers, and prepares replies for the tasks
    /// that read the queue's topics and write its dead letters.
    pub(super) fn finish(&mut self, records: &mut Vec<LogRecord>) {
        self.store(records);
        let mut passed = Vec::new();
        let mut without_records = BTreeSet::new();
        while let Some(worker) = self.workers.pop_front_if(|_| self.queue.state().counts().ready > 0) {
            let unserved = match &worker.acquire.partitions {
                _ if worker.sender.is_closed() => None,
                Some(asked) if asked.is_subset(&without_records) => Some(worker),
                _ => self.lease(worker).inspect(|it| without_records.extend(it.acquire.partitions.iter().flatten())),
            };
            self.store(records);
            // If a worker that accepts any record gets nothing, neither will the others.
            let is_last =
                unserved.as_ref().is_some_and(|it| it.acquire.partitions.is_none() && it.acquire.only.is_none());
            passed.extend(unserved);
            if is_last {
                break;
            }
        }
        passed.into_iter().rev().for_each(|worker| self.workers.push_front(worker));

        let has_work = |it: &mut Scanner| {
            it.generation != self.generation || it.paused.iter().any(|index| self.queue.wanted(*index).is_some())
        };
        if let Some(Scanner { sender, .. }) = self.scanner.take_if(has_work) {
            self.outbox.push(PendingReply { sender, reply: Reply::Scan(Some(self.plan())) });
        }
        if let Some(dead_letter_batch) = self.dead_letter_writer.as_ref().and_then(|_| self.dead_letter_batch(0))
            && let Some(sender) = self.dead_letter_writer.take()
        {
            self.outbox.push(PendingReply { sender, reply: Reply::DeadLetter(dead_letter_batch) });
        }
        self.next_check = self.queue.next_check().map_or(self.next_sweep, |check| check.min(self.next_sweep));
    }

    /// Sends the replies that were held back until the queue's changes were written to the log and acknowledged.
    pub(super) fn send(&mut self) {
        for PendingReply { sender, reply } in self.outbox.drain(..) {
            if let Err(Reply::Work(WorkReply { grant, .. })) = sender.send(reply) {
                self.abandoned.extend(grant.iter().map(|delivery| delivery.receipt));
                self.next_check = self.queue.now.instant;
            }
        }
    }
}

fn explain(limit: Limit) -> &'static str {
    match limit {
        Limit::WaitingBytes => "undelivered records fill the queue's memory limit, so no more records are read",
        Limit::Leased => "the limit on leased records is reached; delivery resumes when some leases end",
        Limit::InFlight => {
            "too many records are leased, awaiting a retry or being dead-lettered, so no new records are delivered; \
             to make room, retry or dead-letter the records that are in backoff"
        }
    }
}
