//! Fetches one partition: finds the first offset, fetches ahead while the buffer has space, and retries after transient
//! errors.
//!
//! ```text
//!   position known? ──no──> ask for offsets ──> Started
//!      │                                           │
//!      v                                           v
//!   end reached? ──yes──> Finished      buffer space? ──> fetch from the position ──> Chunk ──> advance the position
//! ```
//!
//! If there are too many partitions to long-poll each one, a fetcher at the end of its partition waits until
//! [`super::end_offsets`] sees new records.
//!
//! The position moves only after a complete response. A lost response therefore neither skips nor duplicates records.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidegate_types::{ErrorCode, StoredBatches};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::Instant;

use super::config::Until;
use super::context::{FetcherContext, RESPONSES_MAX};
use super::end_offsets::EndOffset;
use crate::error::Error;
use crate::fetch::{
    Fetch, FetchedBatches, OffsetQuery, OffsetReset, Offsets, StartPosition, batches_call, offsets_call, read_tail,
    tail_call,
};
use crate::transport::backoff::backoff;
use crate::transport::call::Call;

/// The minimum interval between fetches that return no records.
const EMPTY_FETCH_INTERVAL: Duration = Duration::from_millis(100);

/// The consumer's instructions to a fetcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FetcherCommand {
    /// A counter that increases with each seek, so that responses fetched before the seek can be discarded.
    pub(super) generation: u64,
    /// The position at which to start fetching: the initial position, or the target of the last seek.
    pub(super) from: StartPosition,
    pub(super) is_paused: bool,
    /// Whether fetching is stopped until the next seek, for example because the last response could not be decoded.
    pub(super) is_stopped: bool,
}

/// A message from a partition's fetcher task to its consumer.
///
/// The channel cannot grow without limit, because each fetcher has at most [`RESPONSES_MAX`] fetch responses in the
/// channel, plus one other message for each command from the consumer.
#[derive(Debug)]
pub(super) struct FetcherEvent {
    pub(super) reader: usize,
    pub(super) generation: u64,
    pub(super) kind: EventKind,
}

#[derive(Debug)]
pub(super) enum EventKind {
    /// The fetcher has resolved the offsets at which reading starts and ends.
    Started {
        position: u64,
        end: u64,
    },
    Fetched(Chunk),
    /// The fetcher has reached the offset at which it was configured to stop.
    Finished {
        position: u64,
    },
    /// The fetcher has stopped after an error.
    Failed(Error),
}

/// One fetch response. Its bytes count towards the prefetch buffer until it is dropped.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) batches: StoredBatches,
    /// The offset of the first record that the application has not received yet.
    pub(super) position: u64,
    /// The offset at which the next response starts.
    pub(super) next_offset: u64,
    pub(super) high_watermark: u64,
    _buffer: BufferSpace,
}

/// The space reserved for one response in the prefetch buffer.
#[derive(Debug)]
struct BufferSpace {
    context: Arc<FetcherContext>,
    bytes: usize,
    _permit: OwnedSemaphorePermit,
}

impl Drop for BufferSpace {
    fn drop(&mut self) {
        self.context.counts.buffered_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The partition that a fetcher reads, and where it must stop reading.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) reader: usize,
    pub(super) topic: Arc<str>,
    pub(super) partition: u32,
    pub(super) until: Until,
    pub(super) end_offset: watch::Receiver<EndOffset>,
}

#[derive(Debug)]
pub(super) struct Fetcher {
    context: Arc<FetcherContext>,
    reader: usize,
    topic: Arc<str>,
    partition: u32,
    events: mpsc::UnboundedSender<FetcherEvent>,
    /// Limits prefetching. The semaphore has one permit for each further fetch response that may be buffered for this
    /// partition.
    space: Arc<Semaphore>,
    generation: u64,
    state: State,
    until: Until,
    /// The offset at which reading stops (exclusive), once it is known.
    end: Option<u64>,
    failures: u32,
    failing_since: Option<Instant>,
    /// The partition's periodically polled end offset. A consumer with more than 256 partitions uses it to detect new
    /// records, instead of long-polling each partition.
    end_offset: watch::Receiver<EndOffset>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The fetcher still has to look up the offset of this start position.
    Starting(StartPosition),
    /// Fetching continues at this offset.
    Reading(u64),
    /// The fetcher has reached its end or failed, and has told the consumer.
    Stopped,
}

impl Fetcher {
    pub(super) fn new(
        context: Arc<FetcherContext>,
        assignment: Assignment,
        events: mpsc::UnboundedSender<FetcherEvent>,
    ) -> Self {
        let Assignment { reader, topic, partition, until, end_offset } = assignment;
        let space = Arc::new(Semaphore::new(RESPONSES_MAX));
        let state = State::Stopped;
        let generation = 0;
        let end = None;
        let failures = 0;
        let failing_since = None;
        Self {
            context,
            reader,
            topic,
            partition,
            events,
            space,
            generation,
            state,
            until,
            end,
            failures,
            failing_since,
            end_offset,
        }
    }

    /// Runs until the consumer is dropped.
    pub(super) async fn run(mut self, mut commands: watch::Receiver<FetcherCommand>) {
        let mut command = *commands.borrow_and_update();
        self.begin(command);
        loop {
            tokio::select! {
                changed = commands.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    // The cancelled request has not moved the position.
                    command = *commands.borrow_and_update();
                    if command.generation != self.generation {
                        self.begin(command);
                    }
                }
                () = self.step(), if !command.is_paused && !command.is_stopped && self.state != State::Stopped => {}
            }
        }
    }

    fn begin(&mut self, command: FetcherCommand) {
        self.generation = command.generation;
        self.state = State::Starting(command.from);
        self.failures = 0;
        self.failing_since = None;
    }

    fn send(&self, kind: EventKind) {
        // If the consumer was dropped, this task is about to end.
        let _ = self.events.send(FetcherEvent { reader: self.reader, generation: self.generation, kind });
    }

    /// Sends one request, or waits before the next one. Can be cancelled at any `await`.
    async fn step(&mut self) {
        let result = match self.state {
            State::Starting(from) => self.start(from).await,
            State::Reading(position) if self.end.is_some_and(|end| position >= end) => {
                self.state = State::Stopped;
                self.send(EventKind::Finished { position });
                return;
            }
            State::Reading(position) => self.fetch(position).await,
            State::Stopped => return,
        };
        match result {
            Ok(()) => (self.failures, self.failing_since) = (0, None),
            Err(error) => self.failed(error).await,
        }
    }

    async fn failed(&mut self, error: Error) {
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        if error.is_transient() && self.context.config.retry_timeout.is_none_or(|limit| since.elapsed() < limit) {
            let config = &self.context.config;
            let wait = backoff(config.retry_backoff, config.retry_backoff_max, self.failures, fastrand::f64());
            self.failures = self.failures.saturating_add(1);
            self.context.record_retry(&error);
            tokio::time::sleep(wait.max(error.retry_after())).await;
            return;
        }
        let is_out_of_range =
            error.problem().and_then(|problem| problem.known_code()) == Some(ErrorCode::OffsetOutOfRange);
        let reset = match self.context.config.reset {
            OffsetReset::Earliest if is_out_of_range => StartPosition::Earliest,
            OffsetReset::Latest if is_out_of_range => StartPosition::Latest,
            OffsetReset::Error | OffsetReset::Earliest | OffsetReset::Latest => {
                self.state = State::Stopped;
                self.send(EventKind::Failed(error));
                return;
            }
        };
        self.context.counts.resets.fetch_add(1, Ordering::Relaxed);
        self.state = State::Starting(reset);
    }

    async fn request<T>(
        &self,
        call: Call,
        wait: Duration,
        read: impl FnOnce(crate::transport::call::HttpResponse) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.context.counts.requests.fetch_add(1, Ordering::Relaxed);
        let call = call.within(self.context.config.request_timeout.saturating_add(wait));
        read(self.context.client.router().send_to_replica(&self.topic, self.partition, &call).await?)
    }

    async fn offsets(&self, query: Option<OffsetQuery>) -> Result<Offsets, Error> {
        let call = offsets_call(&self.topic, self.partition, query);
        self.request(call, Duration::ZERO, |response| Offsets::read(&response)).await
    }

    /// Resolves the start offset. On the first call, also resolves the offset at which reading ends.
    async fn start(&mut self, from: StartPosition) -> Result<(), Error> {
        let context = Arc::clone(&self.context);
        let _request = context.requests.acquire().await;
        let end = match (self.end, self.until) {
            (Some(end), _) => end,
            (None, Until::Never) if self.context.config.snapshot => {
                self.offsets(Some(OffsetQuery::Latest)).await?.last_stable_offset
            }
            (None, Until::Never) => u64::MAX,
            (None, Until::Offset(end)) => end,
            (None, Until::Latest) => self.offsets(Some(OffsetQuery::Latest)).await?.last_stable_offset,
            (None, Until::Timestamp(millis)) => {
                let offsets = self.offsets(Some(OffsetQuery::Timestamp(millis))).await?;
                offsets.offset.unwrap_or(offsets.last_stable_offset)
            }
        };
        self.end = Some(end);
        let position = match from {
            StartPosition::Offset(offset) => offset,
            StartPosition::Earliest => self.offsets(Some(OffsetQuery::Earliest)).await?.earliest_offset,
            StartPosition::Latest => self.offsets(Some(OffsetQuery::Latest)).await?.last_stable_offset,
            StartPosition::Timestamp(millis) => {
                let offsets = self.offsets(Some(OffsetQuery::Timestamp(millis))).await?;
                offsets.offset.unwrap_or(offsets.last_stable_offset)
            }
            StartPosition::Tail(records) => {
                let call = tail_call(&self.topic, self.partition, records);
                self.request(call, Duration::ZERO, |response| read_tail(&response)).await?.start
            }
        };
        self.state = State::Reading(position);
        self.send(EventKind::Started { position, end });
        Ok(())
    }

    async fn fetch(&mut self, position: u64) -> Result<(), Error> {
        let Ok(permit) = Arc::clone(&self.space).acquire_owned().await else { return Ok(()) };
        let context = Arc::clone(&self.context);
        if context.is_crowded() && self.end_offset.wait_for(|end| end.may_have_more(position)).await.is_err() {
            return Ok(()); // The consumer was dropped.
        }
        let request = context.requests.acquire().await;
        // With these ends, every offset to read already exists, so do not long-poll. If only transaction markers
        // remained, the server would wait for a new record.
        let is_end_written = matches!(self.until, Until::Latest | Until::Timestamp(_));
        let max_wait = if is_end_written { Duration::ZERO } else { context.max_wait() };
        let fetch = Fetch {
            max_bytes: Some(context.fetch_bytes() as u64),
            max_wait: Some(max_wait).filter(|wait| !wait.is_zero()),
            ..Fetch::from_offset(position)
        };
        let start = Instant::now();
        let read = |response| FetchedBatches::read(&response, Some(position));
        let fetched = self.request(batches_call(&self.topic, self.partition, &fetch), max_wait, read).await?;
        drop(request);
        // The response may extend past the offset at which reading ends.
        self.state = State::Reading(fetched.next_offset.min(self.end.unwrap_or(u64::MAX)));
        let bytes = fetched.bytes.len();
        if fetched.next_offset == position {
            if context.config.snapshot {
                let end = fetched.last_stable_offset.unwrap_or(fetched.high_watermark);
                return self.finish_snapshot(position, if fetched.is_end_unknown { position } else { end }).await;
            }
            // A server that is stopping responds at once although no record has arrived.
            if start.elapsed() < EMPTY_FETCH_INTERVAL {
                tokio::time::sleep(EMPTY_FETCH_INTERVAL).await;
            }
            return Ok(());
        }
        context.counts.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        context.counts.buffered_bytes.fetch_add(bytes, Ordering::Relaxed);
        let buffer = BufferSpace { context, bytes, _permit: permit };
        let next_offset = fetched.next_offset;
        let high_watermark = fetched.high_watermark;
        self.send(EventKind::Fetched(Chunk {
            batches: fetched.batches(),
            position,
            next_offset,
            high_watermark,
            _buffer: buffer,
        }));
        Ok(())
    }

    /// Decides whether an empty fetch response means that the partition has been read to its end. Used by consumers
    /// that read only existing records (`ConsumerConfig::snapshot`).
    ///
    /// Reading stops if the leader confirms that `position` has reached the last stable offset. Fails if the empty
    /// response reported an `end` beyond `position`, because such a response should have contained records.
    async fn finish_snapshot(&mut self, position: u64, end: u64) -> Result<(), Error> {
        if end > position {
            let reason =
                format!("it has no records from offset {position}, although the partition has records up to {end}");
            return Err(Error::BadResponse { call: "a fetch of batches".to_owned(), reason });
        }

        // A new leader's high watermark can lag behind the true end. Such a leader rejects this query, so the snapshot
        // cannot end early.
        let context = Arc::clone(&self.context);
        let _request = context.requests.acquire().await;
        if self.offsets(Some(OffsetQuery::Latest)).await?.last_stable_offset > position {
            return Ok(());
        }
        self.state = State::Stopped;
        self.send(EventKind::Finished { position });
        Ok(())
    }
}
