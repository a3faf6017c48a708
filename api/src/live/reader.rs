//! Reads a subscription's partitions round-robin. A reader keeps a position in each partition and buffers no records.

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tidegate_cluster::{Error, Gap, Gateway, LatestOffsets, LogChanges, LogHandle, LogPosition};
use tidegate_types::{Codec, Offset};
use tokio::time::{Sleep, sleep_until};

use super::cache::{LiveCache, Source};
use super::chunk::{Chunk, Credit, Entry, Format, Run, Selection};
use super::job::{Job, pause_on_overload};
use super::part::PartitionReader;
use super::snapshot::{Snapshot, SnapshotStep, Window};
use super::start::LogStart;
use crate::error::ApiError;
use crate::filter::{Filter, FilterCounts};

/// The minimum interval between frames without records. Such frames advance a subscriber's position while its filter
/// matches nothing.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum bytes of records in a frame, unless a single record is larger.
const FRAME_BYTES: u64 = 256 << 10;

/// A subscription's record format and filter, and the handles through which it reads the logs.
#[derive(Clone)]
pub(crate) struct ReadOptions {
    pub(crate) gateway: Gateway,
    pub(crate) cache: Arc<LiveCache>,
    pub(crate) format: Format,
    pub(crate) filter: Option<Arc<Filter>>,
    /// The compression codecs that the client accepts. Batches that use these codecs can be sent as stored.
    pub(crate) accepted: Vec<Codec>,
}

/// The next thing that a reader has to report to its client.
pub(super) enum Event {
    Records(Delivery),
    Gap(Gap),
    /// The reader has reached the end offsets that the partitions had when it started.
    CaughtUp,
    /// The reader is blocked until the client's flow control credit reaches the next record's size, given in bytes.
    Starved(u64),
}

/// The records of one frame.
pub(super) struct Delivery {
    /// The index of the records' partition within the subscription, as passed to [`Reader::log`].
    pub(super) part: usize,
    pub(super) runs: Vec<ChunkRun>,
    /// A record that is too large for any frame, and is sent as a stub. The frame then has no other records.
    pub(super) omitted: Option<Omitted>,
    pub(super) cost: Credit,
    pub(super) next: Offset,
    pub(super) last_stable: Offset,
    /// How many records the filter has evaluated since the previous frame; `None` without a filter.
    pub(super) tally: Option<FilterCounts>,
}

/// Remembers which offsets of a log were last found to be readable. Frames that are sent in the same socket write reuse
/// this result instead of querying the log again.
#[derive(Default)]
pub(crate) struct Round(Option<CheckedChunk>);

/// Encoded records whose `offsets` were just verified to be readable, so the next frame can skip that check.
struct CheckedChunk {
    source: Arc<Source>,
    chunk: Arc<Chunk>,
    offsets: Range<Offset>,
    last_stable: Offset,
}

/// Consecutive records selected for a frame (`run`), and the buffer that holds their encoded bytes (`chunk`).
pub(super) struct ChunkRun {
    pub(super) chunk: Arc<Chunk>,
    pub(super) run: Run,
}

#[derive(Clone, Copy)]
pub(super) struct Omitted {
    pub(super) entry: Entry,
    pub(super) bytes: u64,
}

/// A partition in which the filter has skipped records. The client has not yet been sent its new position in this
/// partition.
struct PendingProgress {
    part: usize,
    /// Fires [`PROGRESS_INTERVAL`] after the previous frame. The client is then sent its new position, in a frame
    /// without records.
    timer: Pin<Box<Sleep>>,
}

impl PendingProgress {
    fn new(part: usize, reported_at: Instant) -> Self {
        Self { part, timer: Box::pin(sleep_until((reported_at + PROGRESS_INTERVAL).into())) }
    }
}

/// The result of reading a partition's log in the background for a subscription.
enum Loaded {
    Chunk(Arc<Chunk>),
    Index(LatestOffsets),
}

pub(super) struct Reader {
    pub(super) options: ReadOptions,
    parts: Vec<PartitionReader>,
    changes: LogChanges,
    /// Partitions that may have unread records. The first is read next.
    queue: VecDeque<usize>,
    snapshot: Option<Snapshot>,
    /// The index of the first partition that may not have caught up yet; `None` once all have.
    behind: Option<usize>,
    job: Job<Option<Loaded>>,
    tally: FilterCounts,
    reported_at: Instant,
    unreported: Option<PendingProgress>,
}

impl Reader {
    pub(super) fn new(options: ReadOptions, logs: Vec<LogStart>, snapshot: Option<Snapshot>) -> Result<Self, ApiError> {
        let mut reader = Self {
            options,
            parts: Vec::new(),
            changes: LogChanges::default(),
            queue: VecDeque::new(),
            snapshot,
            behind: Some(0),
            job: Job::Idle,
            tally: FilterCounts::default(),
            reported_at: Instant::now(),
            unreported: None,
        };
        logs.into_iter().try_for_each(|start| reader.add(start))?;
        Ok(reader)
    }

    pub(super) fn add(&mut self, start: LogStart) -> Result<(), ApiError> {
        // A shared source may have its own handle to the log. Only the source's handle stays open.
        let part = PartitionReader::new(self.source(start.log.clone(), None), start)?;
        self.changes.add(self.parts.len(), &part.source.log);
        self.queue.push_back(self.parts.len());
        self.parts.push(part);
        Ok(())
    }

    fn source(&self, log: LogHandle, only: Option<Arc<LatestOffsets>>) -> Arc<Source> {
        self.options
            .cache
            .source(log, Selection { format: self.options.format, filter: self.options.filter.clone(), only })
    }

    pub(super) fn log(&self, part: usize) -> &LogHandle {
        &self.parts[part].source.log
    }

    pub(super) fn positions(&self) -> impl ExactSizeIterator<Item = LogPosition> {
        self.parts.iter().map(PartitionReader::position)
    }

    /// Returns the current position in one partition as a `LogStart`, so that a new reader can continue where this
    /// reader stopped.
    pub(super) fn restart(&self, part: usize) -> LogStart {
        self.parts[part].restart()
    }

    pub(super) fn is_in_state(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Polls for the next event to send to the client. Records must fit the flow control `credit` and the `room` bytes
    /// of one frame. While the client has no credit, no log is read or watched.
    pub(super) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        credit: Credit,
        room: u64,
        Round(checked): &mut Round,
    ) -> Poll<Result<Event, ApiError>> {
        if let Some(index) = self.queue.front().copied().filter(|_| credit.records > 0)
            && let Some(known) = checked.as_ref().filter(|known| self.goes_on_in(index, known))
        {
            let event = self.take(index, Arc::clone(&known.chunk), credit, room, known.last_stable);
            return Self::or_yield(event, context);
        }

        *checked = None;
        loop {
            let chunk = ready!(self.poll_job(context))?;
            if chunk.is_none()
                && let Some(event) = self.catch_up()?
            {
                return Poll::Ready(Ok(event));
            }
            if self.snapshot.is_none() && credit.records > 0 {
                self.queue_changed(context)?;
            }
            let Some(index) = self.snapshot.as_ref().map(|it| it.part).or(self.queue.front().copied()) else {
                return self.poll_progress(context, credit);
            };
            let part = &mut self.parts[index];
            if !part.is_placed()? {
                self.skip_turn();
                continue;
            }
            let readable = part.source.log.readable()?;
            if chunk.is_none() && part.skip_other_keys() {
                self.unreported.get_or_insert_with(|| PendingProgress::new(index, self.reported_at));
            }
            let has_values = self.snapshot.as_ref().is_none_or(|snapshot| snapshot.has_values(part.next));
            // A reader without credit gets one gap when it continues, not one for each deletion.
            if credit.records > 0
                && let Some(gap) = part.take_gap(readable.start, has_values)?
            {
                return Poll::Ready(Ok(Event::Gap(gap)));
            }
            // A reader without credit does not load the snapshot's list of offsets.
            let needs_credit = part.next < readable.start || credit.records == 0 && part.next < part.target;
            if !needs_credit && !self.prepare_snapshot() {
                continue;
            }
            if credit.records == 0 {
                return Poll::Pending;
            }
            if self.parts[index].next >= readable.end {
                self.end_turn(readable.end);
            } else if let Some(chunk) = chunk.or_else(|| self.source_of(index).cached(self.parts[index].next)) {
                let PartitionReader { source, next, .. } = &self.parts[index];
                *checked = self.snapshot.is_none().then(|| CheckedChunk {
                    source: Arc::clone(source),
                    offsets: *next..chunk.next.min(readable.end),
                    chunk: Arc::clone(&chunk),
                    last_stable: readable.end,
                });
                return Self::or_yield(self.take(index, chunk, credit, room, readable.end), context);
            } else if self.snapshot.is_none() && self.log(index).is_offline() {
                self.skip_turn();
            } else {
                self.load(index);
            }
        }
    }

    /// Whether the partition's next record is in `checked`, a range that is already known to be readable. Always false
    /// until the reader has caught up, because the client may have to be sent `CaughtUp` before that record.
    fn goes_on_in(&self, part: usize, checked: &CheckedChunk) -> bool {
        let PartitionReader { source, next, .. } = &self.parts[part];
        self.behind.is_none() && Arc::ptr_eq(source, &checked.source) && checked.offsets.contains(next)
    }

    /// Yields to the runtime if there is no event, so that a filter that matches nothing cannot monopolize the thread.
    fn or_yield(event: Option<Event>, context: &Context<'_>) -> Poll<Result<Event, ApiError>> {
        if event.is_none() {
            context.waker().wake_by_ref();
        }
        event.map_or(Poll::Pending, |event| Poll::Ready(Ok(event)))
    }

    /// Starts loading a partition's next records. If the partition loses its leader meanwhile, reading continues in the
    /// other partitions.
    fn load(&mut self, part: usize) {
        let source = Arc::clone(self.source_of(part));
        let gateway = self.options.gateway.clone();
        let next = self.parts[part].next;
        let may_skip = self.snapshot.is_none();
        self.job = Job::start(async move {
            tokio::select! {
                biased;
                loaded = source.load(&gateway, next) => Ok(pause_on_overload(loaded).await?.map(Loaded::Chunk)),
                () = source.log.until_offline(), if may_skip => Ok(None),
            }
        });
    }

    /// Removes the current partition from the round-robin order until its log changes.
    fn skip_turn(&mut self) {
        if let Some(index) = self.queue.pop_front() {
            self.parts[index].is_queued = false;
        }
    }

    /// When no more records arrive, emits a frame without records to advance the client past the records that the
    /// filter skipped.
    fn poll_progress(&mut self, context: &mut Context<'_>, credit: Credit) -> Poll<Result<Event, ApiError>> {
        let Some(PendingProgress { part, timer }) = self.unreported.as_mut().filter(|_| credit.records > 0) else {
            return Poll::Pending;
        };
        ready!(timer.as_mut().poll(context));
        let part = *part;
        Poll::Ready(Ok(Event::Records(self.delivery(part, self.log(part).readable()?.end))))
    }

    fn poll_job(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Arc<Chunk>>, ApiError>> {
        match ready!(self.job.poll(context))?.flatten() {
            Some(Loaded::Chunk(chunk)) => return Poll::Ready(Ok(Some(chunk))),
            Some(Loaded::Index(latest)) => {
                self.snapshot = self.snapshot.take().map(|mut snapshot| {
                    let part = &mut self.parts[snapshot.part];
                    if !snapshot.has_values(part.next) && part.source.log.has_tombstone_horizon() {
                        part.tombstone_horizon = part.tombstone_horizon.max(latest.indexed_end);
                    }

                    let latest = Arc::new(latest);
                    let source = self.source(self.log(snapshot.part).clone(), Some(Arc::clone(&latest)));
                    snapshot.window = Some(Window { latest, source, found: 0 });
                    snapshot
                });
            }
            None => {}
        }
        Poll::Ready(Ok(None))
    }

    /// Reports [`Event::CaughtUp`] once every partition has been read up to the end offset that it had when the reader
    /// started. Also ends the snapshot phase, which sends the latest record of each key, after the last partition.
    fn catch_up(&mut self) -> Result<Option<Event>, ApiError> {
        self.snapshot.take_if(|snapshot| snapshot.part == self.parts.len());
        let Some(behind) = self.behind.as_mut().filter(|_| self.snapshot.is_none()) else { return Ok(None) };
        *behind += self.parts[*behind..]
            .iter_mut()
            .map(PartitionReader::is_caught_up)
            .take_while(|is_caught_up| *is_caught_up)
            .count();
        if *behind < self.parts.len() {
            return Ok(None);
        }
        if self.options.filter.is_some() && self.tally.scanned > 0 {
            return Ok(Some(Event::Records(self.delivery(0, self.log(0).readable()?.end))));
        }
        self.behind = None;
        Ok(Some(Event::CaughtUp))
    }

    fn queue_changed(&mut self, context: &mut Context<'_>) -> Result<(), ApiError> {
        // Bounded, because partitions may change all the time.
        for _ in 0..self.parts.len() {
            let Poll::Ready((index, is_closed)) = self.changes.poll_next(context) else { break };
            if is_closed {
                return Err(self.log(index).explain(Error::LeaderUnavailable).into());
            }
            if !std::mem::replace(&mut self.parts[index].is_queued, true) {
                self.queue.push_back(index);
            }
        }
        Ok(())
    }

    /// Returns whether the next record can be read now. This is always true except in the snapshot phase, in which a
    /// subscription sends the latest record of each key.
    ///
    /// In that phase, returns false once the current partition is finished. Also returns false after starting a
    /// background scan for the keys' latest offsets, which must complete first.
    fn prepare_snapshot(&mut self) -> bool {
        let Some(snapshot) = &mut self.snapshot else { return true };
        let part = &mut self.parts[snapshot.part];
        let step = snapshot.step(&mut part.next, part.target);
        if let SnapshotStep::Index { with_tombstones } = step {
            let gateway = self.options.gateway.clone();
            let log = part.source.log.clone();
            let from = part.next;
            self.job = Job::start(async move {
                let latest = gateway.latest_offsets(&log, from, with_tombstones).await.map_err(ApiError::from);
                Ok(pause_on_overload(latest).await?.map(Loaded::Index))
            });
        }
        matches!(step, SnapshotStep::Read)
    }

    fn source_of(&self, part: usize) -> &Arc<Source> {
        self.snapshot
            .as_ref()
            .and_then(|snapshot| snapshot.window.as_ref())
            .map_or(&self.parts[part].source, |window| &window.source)
    }

    /// Moves the current partition to the back of the round-robin order, or out of that order if the partition has been
    /// read up to `last_stable`.
    fn end_turn(&mut self, last_stable: Offset) {
        if self.snapshot.is_none()
            && let Some(index) = self.queue.pop_front()
        {
            let part = &mut self.parts[index];
            part.is_queued = part.next < last_stable;
            self.queue.extend(part.is_queued.then_some(index));
        }
    }

    /// Fills one frame with encoded records, from `first` and then from the cache. Returns `None` if there is nothing
    /// to send yet.
    fn take(
        &mut self,
        index: usize,
        first: Arc<Chunk>,
        credit: Credit,
        room: u64,
        last_stable: Offset,
    ) -> Option<Event> {
        let mut runs = Vec::new();
        let mut omitted = None;
        let mut cost = Credit::default();
        let mut starved = None;
        let mut following = Some(first);
        let scanned_before = self.tally.scanned;
        let mut bytes_max = room.min(credit.bytes).min(FRAME_BYTES);
        while let Some(chunk) = following.take() {
            let next = &mut self.parts[index].next;
            let left = Credit { records: credit.records - cost.records, bytes: bytes_max - cost.bytes };
            let run = chunk.select(*next, left, &self.options.accepted);
            if let Some(entry) = chunk.entries.get(run.entries.start).copied().filter(|_| run.entries.is_empty()) {
                // The next record does not fit.
                match chunk.bytes(run.entries.start, &entry) {
                    _ if cost.records > 0 => {}
                    bytes if bytes > room => {
                        chunk.advance(run.entries.start..run.entries.start + 1, next, &mut self.tally);
                        omitted = Some(Omitted { entry, bytes });
                        cost.records = 1;
                    }
                    bytes if bytes > credit.bytes => starved = Some(Event::Starved(bytes)),
                    bytes => {
                        bytes_max = bytes;
                        following = Some(chunk);
                    }
                }
                continue;
            }
            chunk.advance(run.entries.clone(), next, &mut self.tally);
            cost = Credit { records: cost.records + run.cost.records, bytes: cost.bytes + run.cost.bytes };
            if *next < last_stable && cost.records < credit.records {
                following = self.source_of(index).cached(self.parts[index].next);
            }
            runs.extend((run.cost.records > 0).then_some(ChunkRun { chunk, run }));
        }
        if let Some(window) = self.snapshot.as_mut().and_then(|snapshot| snapshot.window.as_mut()) {
            window.found += self.tally.scanned - scanned_before;
        }
        if starved.is_some() {
            // The partition stays first in the queue. Otherwise small records from other partitions could use up the
            // credit forever.
            return starved;
        }
        self.end_turn(last_stable);
        if cost.records == 0 && (self.tally.scanned == 0 || self.reported_at.elapsed() < PROGRESS_INTERVAL) {
            if self.tally.scanned > 0 {
                self.unreported.get_or_insert_with(|| PendingProgress::new(index, self.reported_at));
            }
            return None;
        }
        self.log(index).count_read(cost.records, cost.bytes);
        Some(Event::Records(Delivery { runs, omitted, cost, ..self.delivery(index, last_stable) }))
    }

    /// Creates the contents of a frame with the partition's position and filter statistics, but no records.
    fn delivery(&mut self, part: usize, last_stable: Offset) -> Delivery {
        let tally = Some(std::mem::take(&mut self.tally)).filter(|_| self.options.filter.is_some());
        let next = self.parts[part].next;
        if tally.is_some() {
            self.reported_at = Instant::now();
            self.unreported = None;
        }
        Delivery {
            part,
            runs: Vec::new(),
            omitted: None,
            cost: Credit::default(),
            next,
            last_stable: last_stable.max(next),
            tally,
        }
    }
}
