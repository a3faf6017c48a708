//! Reads a stream in pages, and waits for its next messages. A reader continues across elections, and keeps its stream
//! from expiring.

use std::sync::Arc;

use tidegate_model::error::{Error, StreamError};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::Operation;
use tidegate_model::streams::{Action, Event, Messages, StreamState, offset_after};
use tidegate_storage::keys::KeyWindow;
use tidegate_types::{Offset, Record, StoredBatch, StoredBatches, StreamOffset};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::upkeep::Keeper;
use super::{RETRY_TIME, StreamAddress};
use crate::forward::{Log, Retry};
use crate::gateway::Gateway;
use crate::limits::{LimitKind, Permit};
use crate::partition::PartitionOffsets;
use crate::stored::keys::{KeyBatches, KeySelection};
use crate::stored::streams::last_state;
use crate::subscription::KeyWatch;
use crate::subscription::fetch_wait::FetchWait;

/// A page ends with the batch that takes its records beyond this size.
const PAGE_BYTES: usize = 1 << 20;
/// What a waiting reader is charged, in bytes: its name, its state and its registration.
const READER_BYTES: usize = 4 << 10;
/// Where a reader starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamStart {
    Beginning,
    End,
    After(StreamOffset),
}

/// The next messages of a stream.
#[derive(Debug)]
pub struct StreamPage {
    pub messages: Messages,
    /// Where the next page starts.
    pub next: StreamOffset,
    /// Whether the stream has no further messages now.
    pub is_up_to_date: bool,
    /// Whether the stream will never have further messages.
    pub is_closed: bool,
}

/// A position in a stream, on behalf of one caller.
#[derive(Debug)]
pub struct StreamReader {
    gateway: Gateway,
    address: StreamAddress,
    /// Where the reader resumes if it has to open the stream again.
    start: StreamStart,
    /// A live reader's share of the memory for subscriptions.
    live: Option<Permit>,
    keeper: Option<Keeper>,
    open: OpenStream,
}

/// A stream in one generation of its partition's log.
#[derive(Debug)]
struct OpenStream {
    topic: Arc<Topic>,
    log: Log,
    watch: Option<(KeyWatch, watch::Receiver<PartitionOffsets>)>,
    /// The latest state that the reader has seen, and the offset after its record.
    state: StreamState,
    state_end: Offset,
    /// The position after the messages that were returned; `None` before the stream's first record has been read.
    position: Option<StreamOffset>,
    /// The first log offset that has not been read.
    unread: Offset,
    /// Whether the stream may have been written since `state`.
    is_woken: bool,
}

impl Gateway {
    /// Returns a stream's state. This does not count as a use of the stream.
    ///
    /// # Errors
    /// As [`Gateway::open_stream`].
    pub async fn describe_stream(&self, address: &StreamAddress) -> Result<StreamState, Error> {
        Ok(self.open_with_retries(address, StreamStart::End, Action::Expire, false).await?.state)
    }

    /// Opens a stream for reading, and renews its TTL. Only a reader that `is_live` can wait for messages.
    ///
    /// # Errors
    /// [`StreamError::NotFound`], [`StreamError::OffsetGone`], as [`Gateway::stream_topic`], or the error of a read by
    /// key that persists during all retries.
    pub async fn open_stream(
        &self,
        address: StreamAddress,
        start: StreamStart,
        is_live: bool,
    ) -> Result<StreamReader, Error> {
        let live = is_live.then(|| self.limit(LimitKind::Subscriptions).admit(READER_BYTES)).transpose()?;
        let open = self.open_with_retries(&address, start, Action::Renew, is_live).await?;
        let start = open.position.map_or(start, StreamStart::After);
        let keeper = is_live.then(|| Keeper::start(self, &address, &open.topic, &open.state)).flatten();
        Ok(StreamReader { gateway: self.clone(), address, start, live, keeper, open })
    }

    async fn open_with_retries(
        &self,
        address: &StreamAddress,
        start: StreamStart,
        upkeep: Action,
        is_live: bool,
    ) -> Result<OpenStream, Error> {
        let deadline = Instant::now() + RETRY_TIME;
        let mut retry = Retry::new();
        let open = loop {
            match self.open_once(address, start, is_live).await {
                Err(error) if self.pause_for_retry(&error, &mut retry, deadline).await => {}
                opened => break opened?,
            }
        };

        self.keep_up(address, &open.topic, &open.state, upkeep).await?;
        Ok(open)
    }

    async fn open_once(&self, address: &StreamAddress, start: StreamStart, is_live: bool) -> Result<OpenStream, Error> {
        self.check_lease().await?;
        let topic = self.stream_topic(Operation::Read, address)?;
        let of = PartitionRef::new(&topic, address.name.key().partition(topic.partition_count()));
        let log = self.open(&topic, of.partition).await?;
        let epoch = log.epoch();

        let opened = self.find_start(topic, log, address, start, is_live).await;
        if matches!(opened, Err(Error::Stream(_))) {
            self.confirm_leader(&of, epoch).await?;
        }
        opened
    }

    async fn find_start(
        &self,
        topic: Arc<Topic>,
        log: Log,
        address: &StreamAddress,
        start: StreamStart,
        is_live: bool,
    ) -> Result<OpenStream, Error> {
        let watch = is_live.then(|| self.watch_key(&log, address.name.key())).map(|watch| {
            let changes = watch.changes();
            (watch, changes)
        });

        let last = self.read_stream_key(&log, address, KeyWindow::Last, 1).await?;
        let state = last_state(&last)?.ok_or(StreamError::NotFound)?;
        let state_end = last.position.key_end;
        drop(last);
        let position = match start {
            StreamStart::Beginning => None,
            StreamStart::End => Some(state.end),
            StreamStart::After(offset) if offset == state.end => Some(offset),
            StreamStart::After(offset) => Some(self.check_offset(&log, address, &state, offset).await?),
        };

        let unread = position.map_or(state.created, |position| position.next);
        Ok(OpenStream { topic, log, watch, state, state_end, position, unread, is_woken: false })
    }

    /// Checks that the stream has the record after which `offset` was issued.
    async fn check_offset(
        &self,
        log: &Log,
        address: &StreamAddress,
        state: &StreamState,
        offset: StreamOffset,
    ) -> Result<StreamOffset, Error> {
        if offset.next <= state.created || offset.next >= state.end.next {
            return Err(StreamError::OffsetGone.into());
        }

        let found = self.read_stream_key(log, address, KeyWindow::From(offset.next.saturating_sub(1)), 1).await?;
        let records = (!found.batches.is_empty()).then(|| StoredBatch::parse(&found.batches)?.records()).transpose()?;
        let first = records.iter().flatten().next().transpose()?;
        first.map(|record| offset_after(&record)).filter(|own| *own == offset).ok_or(StreamError::OffsetGone.into())
    }

    async fn read_stream_key(
        &self,
        log: &Log,
        address: &StreamAddress,
        window: KeyWindow,
        max_records: u64,
    ) -> Result<KeyBatches, Error> {
        let selection = KeySelection::new(window, max_records, PAGE_BYTES);
        let found = log.read_key(address.name.key(), selection, self.broker.leaders(), self.response_memory()).await;
        let found = found.map_err(|error| self.broker.fetch_context().explain(log, error))?;
        found.map(|(batches, _)| batches).ok_or(StreamError::OffsetGone.into())
    }
}

impl StreamReader {
    /// The latest state that the reader has seen.
    pub fn state(&self) -> &StreamState {
        &self.open.state
    }

    /// Returns the next page. If a live reader is up to date, it first waits until the stream gets messages or is
    /// closed, until `deadline`, or until the node begins to stop.
    ///
    /// # Errors
    /// As [`Gateway::open_stream`]. A stream that was deleted meanwhile is not found, even if it was created again.
    pub async fn next(&mut self, deadline: Instant) -> Result<StreamPage, Error> {
        let mut retry = Retry::new();
        let mut retry_until = None;
        loop {
            let error = match self.next_once(deadline).await {
                Err(error) => error,
                page => return page,
            };
            let retry_until = *retry_until.get_or_insert_with(|| Instant::now() + RETRY_TIME);
            if !self.gateway.pause_for_retry(&error, &mut retry, retry_until).await {
                return Err(error);
            }

            let reopen = self.gateway.open_with_retries(&self.address, self.start, Action::Renew, self.live.is_some());
            let open = Box::pin(reopen).await?;
            if open.state.created != self.open.state.created {
                return Err(StreamError::NotFound.into());
            }
            self.open = open;
        }
    }

    async fn next_once(&mut self, deadline: Instant) -> Result<StreamPage, Error> {
        loop {
            // During a wait, the node lease may have expired or the caller may have lost its permission.
            self.gateway.check_lease().await?;
            self.gateway.stream_topic(Operation::Read, &self.address)?;

            let page = self.read_page().await?;
            self.keeper.iter().for_each(|keeper| keeper.note(&self.open.state));
            let is_over = self.live.is_none() || Instant::now() >= deadline || self.gateway.is_draining();
            if !page.messages.is_empty() || page.is_closed || is_over {
                self.start = StreamStart::After(page.next);
                self.gateway.count_read(
                    &self.open.topic,
                    page.messages.len() as u64,
                    page.messages.encoded().len() as u64,
                );
                return Ok(page);
            }
            if page.is_up_to_date {
                self.wait(deadline).await?;
            }
        }
    }

    async fn read_page(&mut self) -> Result<StreamPage, Error> {
        let open = &mut self.open;
        let mut messages = Messages::default();
        if open.position == Some(open.state.end) {
            open.unread = open.unread.max(open.state_end);
        }
        if open.position != Some(open.state.end) || open.is_woken {
            let window = KeyWindow::From(open.unread);
            let KeyBatches { batches, position } =
                self.gateway.read_stream_key(&open.log, &self.address, window, u64::MAX).await?;
            if position.key_end == Offset::ZERO {
                return Err(StreamError::NotFound.into());
            }
            for batch in StoredBatches::new(batches) {
                batch?.records()?.iter().try_for_each(|record| open.note(&record?, &mut messages))?;
            }
            open.unread = position.offsets.end;
            open.is_woken = open.unread < position.key_end;
        }

        // Compaction has removed the stream's first record, and the tombstone after it.
        let next = open.position.ok_or(StreamError::NotFound)?;
        if next != open.state.end && !open.is_woken {
            return Err(Error::Internal("the stream lacks the last message that its state names".to_owned()));
        }
        let is_up_to_date = !open.is_woken;
        Ok(StreamPage { messages, next, is_up_to_date, is_closed: next == open.state.end && open.state.is_closed })
    }

    /// Waits until the stream may have changed, or until `until`.
    async fn wait(&mut self, until: Instant) -> Result<(), Error> {
        let context = self.gateway.broker.fetch_context();
        let Some((_, changes)) = &mut self.open.watch else { return Ok(()) };

        let _waiting = FetchWait::begin();
        tokio::select! {
            biased;
            () = context.draining.cancelled() => Ok(()),
            () = context.node_lease.until_expired_is(true) => Err(Error::NodeLeaseExpired),
            changed = changes.changed() => {
                self.open.is_woken = true;
                changed.map_err(|_| Error::LeaderUnavailable)
            }
            () = sleep_until(until) => Ok(()),
        }
    }
}

impl OpenStream {
    /// Advances past the stream's next record, and adds its message to `messages`.
    fn note(&mut self, record: &Record<'_>, messages: &mut Messages) -> Result<(), Error> {
        let event = Event::of(record);
        let is_own = event != Some(Event::Create) || record.offset == self.state.created;
        let value = record.value.filter(|_| is_own).ok_or(StreamError::NotFound)?;
        if event.is_none() {
            messages.push(value);
        }
        if record.offset >= self.state_end
            && let Some(state) = StreamState::of(record)
        {
            self.state = state;
            self.state_end = record.offset.next();
        }

        // The events after the last message do not move the stream's end.
        if event.is_none() || record.offset < self.state.end.next {
            self.position = Some(offset_after(record));
        }
        Ok(())
    }
}
