//! Scans a queue's sources (the partitions that it reads) in rounds, and reports new records to the queue's
//! coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tidegate_machines::queues::calls::{NO_MEMORY, PlannedSource, QueueCall, Reply, ScanPlan, ScanResults};
use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_model::metadata::queue::{Order, QueueDefinition, Start};
use tidegate_model::queues::{DeadReason, Priority, Scan, ScannedRecord, SourceIndex};
use tidegate_model::security::Direction;
use tidegate_model::security::quota::QuotaWait;
use tidegate_types::record::schedule::Schedule;
use tidegate_types::{LeaderEpoch, Offset, Record, Timestamp, TopicId};
use tokio::time::{Instant, timeout};

use super::background::{ERROR_PAUSE, StallReport, WORK_WAIT};
use super::key_hash;
use super::key_order::{KeyOrder, Stage};
use super::read::{end_since, header, text_header};
use crate::StallCause;
use crate::expression::Expression;
use crate::forward::LeaderWait;
use crate::gateway::{Gateway, Work};
use crate::limits::{LimitKind, Permit};
use crate::subscription::chunks::Chunk;
use crate::subscription::{LogChanges, LogHandle};

/// The maximum number of bytes that a queue reads in one pass over its partitions when it looks for new records.
const ROUND_BYTES: usize = 4 << 20;
const ROUND_RECORDS: usize = 20_000;
const ROUND_SOURCES: usize = 64;
/// The maximum time spent evaluating a queue's filter in one pass over its partitions.
const FILTER_TIME: Duration = Duration::from_millis(100);
/// The timeout for reading one partition, so that a slow partition does not hold up the queue's other partitions.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The clock skew tolerated when checking a record's delivery delay against its limit, because the node that accepted
/// the record used its own clock.
const CLOCK_SKEW_MS: i64 = 60_000;
const NO_QUOTA: &str = "the queue's user has used up the quota bytes_out_per_second, which also counts skipped records";
/// How long a queue stops reading new records when its owner's read quota is used up. The pause leaves quota for the
/// owner's own requests. Records that the queue's filter skips count against the quota.
const QUOTA_PAUSE: Duration = Duration::from_secs(4);
/// If the scan waits longer than this for its owner's read quota, the queue is reported as stalled.
const LONG_QUOTA_WAIT: Duration = Duration::from_secs(10);

struct Scanner<'s> {
    node: &'s Gateway,
    /// A gateway that acts as the queue's owner, so that the scan counts against that user's limits.
    owner: Gateway,
    queue: &'s QueueDefinition,
    filter: Option<Arc<Expression>>,
    logs: BTreeMap<SourceIndex, OpenLog>,
    /// Tracks which logs have changed. The mutex is never contended. It exists only so that concurrent partition reads
    /// can share a reference to the scanner.
    changes: Mutex<LogChanges>,
    /// The partitions that could not be read, each with its error and the time of the next attempt.
    failed: BTreeMap<SourceIndex, (String, Instant)>,
    /// The partitions that may have changed since the scanner last checked them.
    unchecked: BTreeSet<SourceIndex>,
    /// The time at which all of the queue's partitions are checked again, changed or not.
    next_full_check: Instant,
    /// The partition that the scanner's next pass starts with, so that partitions take turns.
    turn: SourceIndex,
    /// The version of the coordinator's last list of offsets to read. If the version changes, the coordinator has
    /// ignored or lost the scanner's last results, which must be sent again.
    generation: Option<u64>,
    /// Counts the queue's state against the memory limit.
    held: Option<Permit>,
    /// Whether the memory limit allows the queue's state to grow.
    has_room: bool,
    quota: QuotaWait,
    /// Scanning pauses until this time, to leave quota for the owner's own requests.
    resumes_at: Instant,
    /// Whether the scanner's last pass left records unread because of the queue owner's read quota.
    is_throttled: bool,
    key_order: KeyOrder,
}

struct OpenLog {
    log: LogHandle,
    /// The log start offset that was last reported to the queue's coordinator.
    start: Offset,
}

/// Records that were read, and are not filtered yet.
struct Read {
    topic: Arc<Topic>,
    planned: PlannedSource,
    offsets: Range<Offset>,
    epoch: LeaderEpoch,
    /// If set, the scan stops at the first record that belongs to a later stage.
    stage: Option<Stage>,
    chunk: Arc<Chunk>,
    /// Counts the records in `chunk` against the memory limit until they are filtered, even if the cache evicts them
    /// first.
    _memory: Permit,
}

impl Gateway {
    /// Reads new records from a queue's partitions and reports them to its coordinator, until the future is dropped.
    pub(super) async fn scan_queue(&self, queue: &QueueDefinition) {
        let owner = self.accounting_for(queue);
        let mut report = StallReport::new(StallCause::Scan);
        let source = queue.settings.filter.clone();
        let mut filter_memory = owner.limit(LimitKind::Queues).empty_permit();
        let filter = loop {
            let source = source.clone();
            let compiled = owner.compute(Work::Heavy, move || source.as_deref().map(Expression::compile)).await;
            let detail = match compiled.map_err(|error| error.to_string()).and_then(Option::transpose) {
                Ok(filter) if filter_memory.grow(filter.as_ref().map_or(0, Expression::memory)).is_ok() => {
                    break filter.map(Arc::new);
                }
                Ok(_) => NO_MEMORY.to_owned(),
                Err(detail) => format!("the filter is invalid: {detail}"),
            };
            report.set(self, queue, Some(detail)).await;
            tokio::time::sleep(WORK_WAIT).await;
        };

        let mut scanner = Scanner {
            node: self,
            owner,
            queue,
            filter,
            logs: BTreeMap::new(),
            changes: Mutex::default(),
            failed: BTreeMap::new(),
            unchecked: BTreeSet::new(),
            next_full_check: Instant::now(),
            turn: SourceIndex::default(),
            generation: None,
            held: None,
            has_room: true,
            quota: QuotaWait::default(),
            resumes_at: Instant::now(),
            is_throttled: false,
            key_order: KeyOrder::default(),
        };
        let mut plan = None;
        loop {
            plan = Box::pin(scanner.round(plan)).await;
            let failure = scanner.failed.values().next().map(|(detail, _)| detail.clone());
            let is_short = plan.as_ref().is_some_and(|plan| !scanner.count_memory(plan));
            let waits_long = scanner.is_throttled && scanner.owner.charge(Direction::Out, 0) > LONG_QUOTA_WAIT;
            let detail = is_short.then_some(NO_MEMORY).or(waits_long.then_some(NO_QUOTA)).map(str::to_owned);
            report.set(self, queue, detail.or(failure)).await;
        }
    }
}

impl Scanner<'_> {
    /// Runs one scan round: reports new records to the coordinator, or waits for a log to change. Returns which offsets
    /// to read next, or `None` if the coordinator must be asked for them.
    async fn round(&mut self, plan: Option<ScanPlan>) -> Option<ScanPlan> {
        let Some(plan) = plan else {
            return self.report(None, ScanResults::default()).await;
        };
        if self.generation.replace(plan.generation) != Some(plan.generation) {
            // The coordinator has ignored or lost what it was told last.
            self.logs.values_mut().for_each(|open| open.start = Offset::ZERO);
            self.key_order = KeyOrder::default();
        }

        for _ in 0..plan.sources.len() {
            let Some((index, is_closed)) = self.changes.get_mut().next_now() else { break };
            self.note_change(index, is_closed);
        }
        if self.needs_retry(&plan) || self.next_full_check <= Instant::now() {
            self.open_logs(&plan).await;
            self.unchecked = plan.sources.iter().map(|source| source.index).collect();
            self.next_full_check = Instant::now() + WORK_WAIT;
        }

        let mut results = self.poll_sources(&plan).await;
        results.partition_counts = self.key_order.next_stages(self.node, &plan).await;
        if self.is_replaced() {
            // The records may have been written after the filter was changed. This task is about to be cancelled.
            return std::future::pending().await;
        }
        if !results.is_empty() {
            let next = self.report(Some(plan), results).await;
            self.generation.take_if(|_| next.is_none());
            return next;
        }

        let must_retry = self.needs_retry(&plan) || self.is_throttled || self.key_order.lacks_ends();
        let wait = if must_retry { ERROR_PAUSE } else { WORK_WAIT };
        let call = QueueCall::Scan { generation: Some(plan.generation), results, paused: paused(&plan), wait };
        tokio::select! {
            reply = self.node.call_own_queue(self.queue, call) => match reply {
                Ok(Reply::Scan(Some(next))) => self.merge(plan, next),
                _ => None,
            },
            (index, is_closed) = std::future::poll_fn(|context| self.changes.get_mut().poll_next(context)) => {
                self.note_change(index, is_closed);
                Some(plan)
            }
        }
    }

    async fn report(&mut self, plan: Option<ScanPlan>, results: ScanResults) -> Option<ScanPlan> {
        let generation = plan.as_ref().map(|plan| plan.generation);
        let plan = plan.unwrap_or_default();
        let call = QueueCall::Scan { generation, results, paused: paused(&plan), wait: Duration::ZERO };
        match self.node.call_own_queue(self.queue, call).await {
            Ok(Reply::Scan(Some(next))) => self.merge(plan, next),
            _ => None,
        }
    }

    /// Updates `plan`, which lists the offsets to read in each partition, with `next`, the latest update from the
    /// queue's coordinator. The scanner's next pass checks the partitions listed in `next`. Returns `None` if `next` is
    /// a partial update that names a partition missing from `plan`.
    fn merge(&mut self, mut plan: ScanPlan, next: ScanPlan) -> Option<ScanPlan> {
        if !next.is_partial {
            self.next_full_check = Instant::now();
            return Some(next);
        }

        for planned in next.sources {
            let position = plan.position(planned.index)?;
            self.unchecked.insert(planned.index);
            plan.sources[position] = planned;
        }
        Some(ScanPlan { memory: next.memory, ..plan })
    }

    fn is_replaced(&self) -> bool {
        let metadata = self.node.broker.fetch_context().metadata.borrow();
        metadata.image.queues.get(&self.queue.name).is_some_and(|now| now.revision > self.queue.revision)
    }

    fn needs_retry(&self, plan: &ScanPlan) -> bool {
        !self.failed.is_empty() || !self.has_room || self.logs.len() < plan.sources.len()
    }

    fn note_change(&mut self, index: usize, is_closed: bool) {
        let Ok(index) = u32::try_from(index).map(SourceIndex) else { return };
        self.unchecked.insert(index);
        if is_closed || self.logs.get(&index).is_some_and(|open| open.log.readable().is_err()) {
            self.logs.remove(&index);
        }
    }

    /// Counts the queue's state against the memory limit. Returns whether it fits.
    fn count_memory(&mut self, plan: &ScanPlan) -> bool {
        let memory_limit = self.owner.limit(LimitKind::Queues);
        self.held.take();
        // The state stays in memory even if it does not fit, so reserve whatever is left.
        let left = memory_limit.free();
        self.held = memory_limit.admit(plan.memory.min(left)).ok();
        if !self.has_room {
            // Records were left unread while memory was short.
            self.next_full_check = Instant::now();
        }
        self.has_room = self.held.is_some() && plan.memory < left;
        self.has_room
    }

    fn fail(&mut self, planned: &PlannedSource, error: &Error) {
        let detail = format!("the partition {} cannot be read: {error}", planned.source.of.name());
        self.failed.insert(planned.index, (detail, Instant::now() + ERROR_PAUSE));
        self.logs.remove(&planned.index);
    }

    /// Opens the logs of the planned partitions that are not open yet, or whose handles are no longer readable.
    async fn open_logs(&mut self, plan: &ScanPlan) {
        let planned = BTreeSet::from_iter(plan.sources.iter().map(|source| source.index));
        self.logs.retain(|index, open| planned.contains(index) && open.log.readable().is_ok());
        self.failed.retain(|index, _| planned.contains(index));

        let is_due = |index| self.failed.get(&index).is_none_or(|(_, next_attempt)| *next_attempt <= Instant::now());
        let missing =
            plan.sources.iter().filter(|source| !self.logs.contains_key(&source.index) && is_due(source.index));
        let missing = Vec::from_iter(missing);
        if missing.is_empty() {
            return;
        }

        let broker = &self.node.broker;
        let names = missing.iter().map(|planned| planned.source.of.name()).collect();
        let states = broker.logs().describe(names, LeaderWait::Brief).await;
        for planned in missing {
            let opened = self.node.topic_of(&planned.source.of).and_then(|topic| {
                let log = broker.logs().described(&planned.source.of.name(), &states)?;
                Ok(LogHandle::new(&topic, log, None, Arc::clone(broker.fetch_context())))
            });
            match opened {
                Ok(log) => _ = self.logs.insert(planned.index, OpenLog { log, start: Offset::ZERO }),
                Err(error) => self.fail(planned, &error),
            }
        }

        let mut changes = LogChanges::default();
        self.logs.iter().for_each(|(SourceIndex(index), open)| changes.add(*index as usize, &open.log));
        self.changes = Mutex::new(changes);
    }

    /// Checks the queue's partitions for changes and reads new records. If a log changed other than by appends, for
    /// example by truncation, only that change is reported, and reading resumes in the next round.
    async fn poll_sources(&mut self, plan: &ScanPlan) -> ScanResults {
        let mut results = ScanResults::default();
        let mut unread = Vec::new();
        let unchecked = std::mem::take(&mut self.unchecked);
        for planned in unchecked.into_iter().filter_map(|index| Some(&plan.sources[plan.position(index)?])) {
            match self.compare(planned, &mut results) {
                Ok(Some(offsets)) if self.has_room && !self.key_order.has_stopped(planned) => {
                    unread.push((planned, offsets))
                }
                Ok(_) if self.logs.contains_key(&planned.index) => _ = self.failed.remove(&planned.index),
                Ok(_) => {}
                Err(error) => self.fail(planned, &error),
            }
        }

        self.unchecked.extend(unread.iter().map(|(planned, _)| planned.index));

        let before_addition = self.topics_before_addition(plan);
        unread.retain_mut(|(planned, offsets)| {
            let stage = before_addition.get(&planned.source.of.id).and_then(|topic| Stage::of(topic, plan, planned));
            offsets.end = stage.map_or(offsets.end, |stage| stage.added_at.min(offsets.end));
            !offsets.is_empty()
        });

        let needs_quota = self.filter.is_some() && !unread.is_empty();
        self.is_throttled = needs_quota
            && (Instant::now() < self.resumes_at
                || !self.quota.allows(self.owner.charge(Direction::Out, 0), Instant::now()));
        if self.is_throttled {
            return results;
        }

        let first = unread.partition_point(|(planned, _)| planned.index < self.turn);
        unread.rotate_left(first);
        self.turn = unread.get(ROUND_SOURCES).map_or(self.turn, |(planned, _)| planned.index);
        unread.truncate(ROUND_SOURCES);

        let bytes = ROUND_BYTES / unread.len().max(2);
        let reads = unread.iter().map(|(planned, offsets)| self.read(plan, planned, offsets.clone(), bytes));
        let mut all = Vec::new();
        for ((planned, _), read) in unread.iter().zip(join_all(Vec::from_iter(reads)).await) {
            match read {
                Ok(read) => {
                    self.failed.remove(&planned.index);
                    all.extend(read);
                }
                Err(error) => self.fail(planned, &error),
            }
        }
        results.scans = self.scans_of(all).await;
        results
    }

    /// The topics in which the queue must first read all records from before partitions were added.
    fn topics_before_addition(&mut self, plan: &ScanPlan) -> BTreeMap<TopicId, Arc<Topic>> {
        let settings = &self.queue.settings;
        let names = settings.topics.iter().filter(|_| settings.rules.order == Order::Key);
        let topics = names.filter_map(|name| self.node.broker.topic(name.as_str()).ok());
        self.key_order.before_addition(topics, plan, |index| self.logs.get(&index)?.log.known_end())
    }

    /// Filters the records that were read, and returns the scans that make progress.
    async fn scans_of(&mut self, reads: Vec<Read>) -> Vec<Scan> {
        let sources = Vec::from_iter(reads.iter().map(|read| (read.planned.clone(), read.chunk.offsets.end)));
        let scans = self.judge(reads).await.unwrap_or_default();

        let now = self.node.now();
        for ((scan, has_stopped), (planned, end)) in scans.iter().zip(sources) {
            if *has_stopped {
                self.key_order.stop(&planned, scan.offsets.end);
            }
            let is_delayed = !scan.records.is_empty() && scan.records.iter().all(|record| record.due > Some(now));
            if let Some(open) = self.logs.get(&scan.source).filter(|_| is_delayed && scan.offsets.end == end) {
                self.node.broker.chunks().forget(open.log.version(), end);
            }
        }
        scans.into_iter().map(|(scan, _)| scan).filter(|scan| !scan.offsets.is_empty()).collect()
    }

    /// If a log has changed other than by appends, for example by truncation, adds that change to `results`. If it has
    /// only grown, returns the offsets to read.
    fn compare(&mut self, planned: &PlannedSource, results: &mut ScanResults) -> Result<Option<Range<Offset>>, Error> {
        let Some(OpenLog { log, start }) = self.logs.get_mut(&planned.index) else { return Ok(None) };
        let readable = log.readable()?;
        if let Some(offset) = end_since(log, &planned.source, planned.known_end)? {
            results.truncated.push((planned.index, Start { offset, epoch: log.position(offset).epoch }));
            return Ok(None);
        }
        if readable.start > *start {
            *start = readable.start;
            results.starts.insert(planned.index, readable.start);
            return Ok(None);
        }
        let wanted = planned.wanted.as_ref().map(|wanted| wanted.start..wanted.end.min(readable.end));
        Ok(wanted.filter(|offsets| !offsets.is_empty()))
    }

    /// Reads a partition's records at `offsets`; `None` if they were deleted meanwhile.
    async fn read(
        &self,
        plan: &ScanPlan,
        planned: &PlannedSource,
        offsets: Range<Offset>,
        bytes: usize,
    ) -> Result<Option<Read>, Error> {
        let OpenLog { log, .. } = &self.logs[&planned.index];
        let epoch = log.position(offsets.start).epoch;
        let topic = self.node.topic_of(&planned.source.of)?;

        let chunk = timeout(READ_TIMEOUT, self.owner.chunk_at(log, offsets.start, bytes)).await;
        let Some(chunk) = chunk.unwrap_or(Err(Error::LeaderUnavailable))? else { return Ok(None) };
        let offsets = offsets.start..offsets.end.min(chunk.offsets.end);
        let memory = self.owner.limit(LimitKind::Queues).admit(if self.filter.is_some() { chunk.bytes } else { 0 })?;
        let stage = Stage::of(&topic, plan, planned);
        Ok(Some(Read { topic, planned: planned.clone(), offsets, epoch, stage, chunk, _memory: memory }))
    }

    async fn judge(&mut self, reads: Vec<Read>) -> Result<Vec<(Scan, bool)>, Error> {
        let bytes_per_second = self.owner.bytes_within(Direction::Out, Duration::from_secs(1));
        let judge = Classifier {
            is_ordered_by_key: self.queue.settings.rules.order == Order::Key,
            filter: self.filter.clone(),
            now: self.node.clock().bounds().latest,
            skipped_bytes_max: bytes_per_second,
            records_max: ROUND_RECORDS / reads.len().max(1),
            filter_time: FILTER_TIME / u32::try_from(reads.len().max(1)).unwrap_or(u32::MAX),
        };
        let work = if judge.filter.is_some() && !reads.is_empty() { Work::Heavy } else { Work::Bytes(0) };
        let scan_all = move || {
            let mut skipped_bytes = 0;
            (reads.iter().map(|read| judge.scan(read, &mut skipped_bytes)).collect(), skipped_bytes)
        };
        let (scans, skipped_bytes) = self.owner.compute(work, scan_all).await?;

        // Only skipped records count against the quota here. The others count when they are delivered.
        if skipped_bytes > 0 && !self.owner.charge(Direction::Out, skipped_bytes as u64).is_zero() {
            self.resumes_at = Instant::now() + QUOTA_PAUSE;
        }
        Ok(scans)
    }
}

/// The partitions from which the queue's coordinator currently wants no more records.
fn paused(plan: &ScanPlan) -> Vec<SourceIndex> {
    plan.sources.iter().filter(|source| source.wanted.is_none()).map(|source| source.index).collect()
}

/// Applies a queue's filter to scanned records, and extracts the fields that the coordinator needs.
struct Classifier {
    is_ordered_by_key: bool,
    filter: Option<Arc<Expression>>,
    now: Timestamp,
    /// The maximum number of bytes that the queue's filter may skip in one pass over all partitions.
    skipped_bytes_max: usize,
    /// The maximum number of records examined per partition in one pass of the scanner.
    records_max: usize,
    filter_time: Duration,
}

impl Classifier {
    /// Returns the scan, and whether it has stopped at a record from a later stage ([`key_order`](super::key_order)).
    fn scan(&self, read: &Read, skipped_bytes: &mut usize) -> (Scan, bool) {
        let mut scan =
            Scan { source: read.planned.index, offsets: read.offsets.clone(), epoch: read.epoch, records: Vec::new() };
        let begun = Instant::now();
        let records = read.chunk.records_from(read.offsets.start).take_while(|it| it.offset < read.offsets.end);
        for (count, record) in records.enumerate() {
            let is_late = count > 0 && self.filter.is_some() && begun.elapsed() > self.filter_time;
            if count == self.records_max || is_late || (count > 0 && *skipped_bytes >= self.skipped_bytes_max) {
                scan.offsets.end = record.offset;
                break;
            }
            let has_moved = |(key, stage): (&[u8], Stage)| stage.excludes(record.offset, key);
            match self.record(read, &record) {
                Some(scanned) if scanned.key.is_some() && record.key.zip(read.stage).is_some_and(has_moved) => {
                    scan.offsets.end = record.offset;
                    return (scan, true);
                }
                Some(scanned) => scan.records.push(scanned),
                None => *skipped_bytes += record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len),
            }
        }
        (scan, false)
    }

    /// Extracts the fields that the queue's coordinator needs from a record. Returns `None` if the record does not
    /// match the queue's filter, or is a dead letter that only reports lost records.
    fn record(&self, read: &Read, record: &Record<'_>) -> Option<ScannedRecord> {
        let mut topic = read.topic.name.as_str();
        let mut dead_reason = None;
        if read.planned.source.has_dead_letters {
            topic = text_header(record, header::TOPIC).unwrap_or(topic);
            if text_header(record, header::REASON) == Some(header::LOST) {
                return None;
            }
        } else if let Some(filter) = &self.filter {
            match filter.evaluate(read.planned.source.of.partition, record) {
                Ok(Some(true)) => {}
                Ok(_) => return None,
                Err(_) => dead_reason = Some(DeadReason::FilterTooExpensive),
            }
        }

        let latest = self.now.millis().saturating_add(read.topic.config.queue_hold_ms).saturating_add(CLOCK_SKEW_MS);
        let is_held = |schedule: &Schedule| schedule.deliver_at.is_none_or(|due| due.millis() <= latest);
        let schedule = Schedule::of(record.headers).ok().filter(is_held);
        let Schedule { deliver_at, expires_at, priority } = schedule.unwrap_or_default();
        Some(ScannedRecord {
            offset: record.offset,
            key: record.key.filter(|_| self.is_ordered_by_key).map(|key| key_hash(topic, key)),
            priority: priority.and_then(Priority::new).unwrap_or(Priority::DEFAULT),
            due: deliver_at,
            expires: expires_at,
            dead_reason: dead_reason.or(schedule.is_none().then_some(DeadReason::InvalidHeader)),
        })
    }
}
