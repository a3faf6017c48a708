//! A consumer that reads partitions in order from any position, with prefetching and without a consumer group. The
//! server does not store its position.
//!
//! ```no_run
//! # use tidegate_client::{Client, Until};
//! # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
//! let mut consumer = client.consumer().topic("hello").until(Until::Latest).build().await?;
//! while let Some(batch) = consumer.next().await? {
//!     for record in batch.iter() {
//!         println!("{}/{}: {:?}", batch.partition, record.offset, record.value);
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! - Within a partition, each record is returned once and in order. There is no order between partitions.
//! - Memory is bounded: at most `prefetch_bytes` of compressed data are buffered. A batch that is larger than its
//!   partition's portion of that limit is fetched on its own. One batch at a time is decompressed, to 32 MiB at most.
//! - After a transient error the request is retried ([`ConsumerMetrics::retries`]). Any other error is returned once by
//!   [`Consumer::next`], after the records before it, and stops its partition until a [`Consumer::seek`].
//! - No record is skipped. An incomplete or damaged response is [`Error::BadResponse`], and none of its records is
//!   returned.
//! - Dropping the consumer cancels its requests.
//!
//! A program can store [`Consumer::position`] with its results, and start there the next time.
//!
//! | module | subject |
//! |---|---|
//! | `config` | the configuration and its builder |
//! | `context` | state that all fetchers share |
//! | `fetcher` | the task that fetches one partition |
//! | `end_offsets` | polls for new partitions and new records |
//! | `reader` | a partition's position and its buffered responses |
//! | `batch` | the returned records |

mod batch;
mod config;
mod context;
mod end_offsets;
mod fetcher;
mod reader;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use batch::ConsumedBatch;
pub use config::{ConsumerBuilder, ConsumerConfig, Until};

use config::{Selection, Span};
use context::{FetcherContext, REQUESTS_MAX, SNAPSHOT_WINDOW};
use end_offsets::{EndOffsets, poll_end_offsets, poll_partitions};
use fetcher::{Assignment, EventKind, Fetcher, FetcherCommand, FetcherEvent};
use reader::Reader;

use crate::client::Client;
use crate::error::Error;
use crate::fetch::StartPosition;
use crate::transport::backoff::deadline;
use crate::transport::routing::TopicRoute;

/// The error that made the consumer stop reading a partition.
#[derive(Debug, thiserror::Error)]
#[error("partition {partition} of topic '{topic}': {error}")]
pub struct ConsumerError {
    pub topic: Arc<str>,
    pub partition: u32,
    pub error: Error,
}

/// A snapshot of a consumer's metrics. Counters count from the consumer's creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ConsumerMetrics {
    /// The number of partitions that the consumer reads.
    pub partitions: usize,
    /// The number of records returned to the application.
    pub records: u64,
    /// The number of batches returned to the application.
    pub batches: u64,
    /// Bytes fetched, before decompression.
    pub bytes: u64,
    /// The number of requests sent.
    pub requests: u64,
    /// Requests that failed and were retried.
    pub retries: u64,
    /// How often a fetch offset was out of range and was reset according to [`ConsumerConfig::reset`].
    pub resets: u64,
    /// The number of prefetched bytes that the application has not received yet.
    pub buffered_bytes: usize,
}

/// Reads records from selected partitions, without a consumer group. [`Client::consumer`] returns a builder for it.
#[derive(Debug)]
pub struct Consumer {
    context: Arc<FetcherContext>,
    readers: Vec<Reader>,
    /// Maps a topic and partition to the index of its reader in `readers`.
    ids: HashMap<Arc<str>, BTreeMap<u32, usize>>,
    events: mpsc::UnboundedReceiver<FetcherEvent>,
    event_sender: mpsc::UnboundedSender<FetcherEvent>,
    /// Receives a topic's new metadata when partitions are added to the topic.
    routes: mpsc::Receiver<Arc<TopicRoute>>,
    /// The indexes of the partition readers that have buffered fetch responses, in the order in which the responses
    /// arrived.
    ready: VecDeque<usize>,
    /// The index of the current partition's reader, if partitions are read one after another
    /// (`ConsumerConfig::snapshot`).
    current: usize,
    end_offsets: Arc<EndOffsets>,
    /// The fetcher and polling tasks. They stop when the consumer is dropped.
    tasks: JoinSet<()>,
    records: u64,
    batches: u64,
}

impl Consumer {
    async fn start(client: Client, topics: BTreeMap<String, Selection>, config: ConsumerConfig) -> Result<Self, Error> {
        let deadline = deadline(config.request_timeout);
        let (event_sender, events) = mpsc::unbounded_channel();
        let (route_sender, routes) = mpsc::channel(1);
        let mut consumer = Self {
            context: Arc::new(FetcherContext::new(client, config)),
            readers: Vec::new(),
            ids: HashMap::new(),
            events,
            event_sender,
            routes,
            ready: VecDeque::new(),
            current: 0,
            end_offsets: Arc::default(),
            tasks: JoinSet::new(),
            records: 0,
            batches: 0,
        };
        let mut whole = Vec::new();
        let mut partitions = Vec::new();
        for (topic, selection) in topics {
            let route = consumer.route(&topic, deadline).await?;
            let count = route.partitions();
            if let Some(missing) = selection.named.keys().find(|partition| **partition >= count) {
                return Err(Error::Input(format!(
                    "topic '{topic}' has {count} partitions, so there is no partition {missing}"
                )));
            }
            let selected = (0..count).filter(|partition| selection.is_whole || selection.named.contains_key(partition));
            partitions.extend(selected.map(|partition| {
                (Arc::clone(&route.name), partition, selection.named.get(&partition).copied().unwrap_or_default())
            }));
            if selection.is_whole && !consumer.context.config.snapshot {
                whole.push(route);
            }
        }
        // Set the partition count first, because it determines the size of the first requests.
        consumer.context.partitions.store(partitions.len(), Ordering::Relaxed);
        for (topic, partition, span) in partitions {
            consumer.add(&topic, partition, span);
        }
        // A consumer with an end reads only the partitions that exist now.
        if consumer.context.config.until == Until::Never && !whole.is_empty() {
            consumer.tasks.spawn(poll_partitions(Arc::clone(&consumer.context), whole, route_sender));
        }
        consumer.wait_for_start(deadline).await?;
        Ok(consumer)
    }

    /// Fetches a topic's current partitions and leaders, retrying until `deadline`.
    async fn route(&self, topic: &str, deadline: Instant) -> Result<Arc<TopicRoute>, Error> {
        loop {
            // The topic may have more partitions than the known route.
            let router = self.context.client.router();
            let known = router.known(topic);
            let refreshed = tokio::time::timeout_at(deadline, router.refresh(topic, known.as_ref())).await;
            let pause = |error: &Error| self.context.config.retry_backoff.max(error.retry_after());
            match refreshed.unwrap_or(Err(Error::Timeout(self.context.config.request_timeout))) {
                Err(error) if error.is_transient() && crate::transport::backoff::deadline(pause(&error)) < deadline => {
                    tokio::time::sleep(pause(&error)).await;
                }
                other => return other,
            }
        }
    }

    fn add(&mut self, topic: &Arc<str>, partition: u32, span: Span) {
        let id = self.readers.len();
        let config = &self.context.config;
        let from = span.from.unwrap_or(config.from);
        let until = span.until.unwrap_or(config.until);
        let is_paused = config.snapshot && id >= SNAPSHOT_WINDOW;
        let command = FetcherCommand { generation: 0, from, is_paused, is_stopped: false };
        let (commands, receiver) = watch::channel(command);
        self.readers.push(Reader::new(Arc::clone(topic), partition, commands));
        self.ids.entry(Arc::clone(topic)).or_default().insert(partition, id);
        self.context.partitions.fetch_max(self.readers.len(), Ordering::Relaxed);
        let assignment = Assignment {
            reader: id,
            topic: Arc::clone(topic),
            partition,
            until,
            end_offset: self.end_offsets.watch(topic, partition),
        };
        let fetcher = Fetcher::new(Arc::clone(&self.context), assignment, self.event_sender.clone());
        self.tasks.spawn(fetcher.run(receiver));
        if !self.context.config.snapshot && self.readers.len() == REQUESTS_MAX + 1 {
            self.tasks.spawn(poll_end_offsets(Arc::clone(&self.context), Arc::clone(&self.end_offsets)));
        }
    }

    /// Waits until every partition's start offset is resolved, so that no record written after this call is missed.
    async fn wait_for_start(&mut self, deadline: Instant) -> Result<(), Error> {
        let started = if self.context.config.snapshot { SNAPSHOT_WINDOW } else { self.readers.len() };
        while self.readers.iter().take(started).any(|reader| !reader.is_started()) {
            let timeout = |_| Error::Timeout(self.context.config.request_timeout);
            let event = tokio::time::timeout_at(deadline, self.events.recv()).await.map_err(timeout)?;
            let Some(event) = event else { continue };
            let id = event.reader;
            self.handle(event);
            let reader = &mut self.readers[id];
            if !self.context.config.snapshot
                && reader.position().is_none()
                && let Some(error) = reader.take_failure()
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Waits for the next records of any partition. Returns `None` when every partition has reached its end
    /// ([`ConsumerConfig::until`]) or has stopped. The call can be cancelled.
    ///
    /// # Errors
    /// Returns a [`ConsumerError`] once for each partition that the consumer can no longer read. This happens if the
    /// offset is out of range and is not reset (see [`ConsumerConfig::reset`]), the topic was deleted, a response is
    /// damaged, or the server rejects the request. The next call continues with the other partitions.
    pub async fn next(&mut self) -> Result<Option<ConsumedBatch>, ConsumerError> {
        loop {
            while let Some(id) = self.first_ready() {
                match self.readers[id].next_batch() {
                    Ok(Some(batch)) => {
                        self.records += batch.len() as u64;
                        self.batches += 1;
                        return Ok(Some(batch));
                    }
                    Ok(None) => drop(self.ready.pop_front()),
                    Err(error) => {
                        self.ready.pop_front();
                        return Err(self.stopped(id, error));
                    }
                }
            }
            if self.next_partition() {
                continue;
            }
            if self.readers.iter().all(Reader::is_over) {
                return Ok(None);
            }
            tokio::select! {
                Some(event) = self.events.recv() => self.handle(event),
                Some(route) = self.routes.recv() => self.add_new(&route),
                else => return Ok(None),
            }
        }
    }

    /// Moves on to the next partition if the current one is finished, and returns whether it did. Applies only to a
    /// consumer that reads partitions one after another (`ConsumerConfig::snapshot`).
    fn next_partition(&mut self) -> bool {
        let before = self.current;
        while self.context.config.snapshot && self.readers.get(self.current).is_some_and(Reader::is_over) {
            self.current += 1;
            if let Some(next) = self.readers.get(self.current + SNAPSHOT_WINDOW - 1) {
                next.pause(false);
            }
        }
        self.current != before
    }

    /// Returns the index of the partition reader whose buffered records the application receives next.
    fn first_ready(&self) -> Option<usize> {
        if self.context.config.snapshot {
            Some(self.current).filter(|id| self.readers.get(*id).is_some_and(|r| r.buffered() > 0))
        } else {
            self.ready.front().copied()
        }
    }

    fn stopped(&self, id: usize, error: Error) -> ConsumerError {
        let reader = &self.readers[id];
        ConsumerError { topic: Arc::clone(&reader.topic), partition: reader.partition, error }
    }

    fn handle(&mut self, event: FetcherEvent) {
        let reader = &mut self.readers[event.reader];
        if event.generation != reader.generation() {
            return; // It was sent before a seek.
        }
        let is_ready = match event.kind {
            EventKind::Started { position, end } => {
                reader.started(position, end);
                false
            }
            EventKind::Finished { position } => {
                reader.finished(position);
                false
            }
            EventKind::Fetched(chunk) => reader.push(chunk),
            EventKind::Failed(error) => reader.fail(error),
        };
        if is_ready && !self.context.config.snapshot {
            self.ready.push_back(event.reader);
        }
    }

    /// Adds a topic's new partitions. They are read from their first record.
    fn add_new(&mut self, route: &TopicRoute) {
        for partition in 0..route.partitions() {
            let is_known = self.ids.get(&route.name).is_some_and(|partitions| partitions.contains_key(&partition));
            if !is_known {
                self.add(&route.name, partition, Span { from: Some(StartPosition::Earliest), until: None });
            }
        }
    }

    fn reader(&self, topic: &str, partition: u32) -> Result<usize, Error> {
        let id = self.ids.get(topic).and_then(|partitions| partitions.get(&partition)).copied();
        id.ok_or_else(|| Error::Input(format!("partition {partition} of topic '{topic}' is not read by this consumer")))
    }

    /// The most recent error that caused a retry. Watch [`ConsumerMetrics::retries`] to tell whether the error is new.
    pub fn last_retry(&self) -> Option<String> {
        self.context.last_retry.lock().clone()
    }

    /// Returns a snapshot of the consumer's metrics.
    pub fn metrics(&self) -> ConsumerMetrics {
        let counts = &self.context.counts;
        ConsumerMetrics {
            partitions: self.readers.len(),
            records: self.records,
            batches: self.batches,
            bytes: counts.bytes.load(Ordering::Relaxed),
            requests: counts.requests.load(Ordering::Relaxed),
            retries: counts.retries.load(Ordering::Relaxed),
            resets: counts.resets.load(Ordering::Relaxed),
            buffered_bytes: counts.buffered_bytes.load(Ordering::Relaxed),
        }
    }

    /// The partitions that are read, as topic and index.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, u32)> {
        self.readers.iter().map(|reader| (reader.topic.as_ref(), reader.partition))
    }

    /// Returns the offset after the last record that this consumer returned from the partition.
    ///
    /// Returns `None` if the consumer does not read the partition. Also returns `None` briefly after a
    /// [`Consumer::seek`] or for a new partition, until the start offset has been looked up.
    pub fn position(&self, topic: &str, partition: u32) -> Option<u64> {
        self.reader(topic, partition).ok().and_then(|id| self.readers[id].position())
    }

    /// Moves a partition's position to `to`. This also restarts a partition that has stopped.
    ///
    /// # Errors
    /// [`Error::Input`] if this consumer does not read the partition.
    pub fn seek(&mut self, topic: &str, partition: u32, to: StartPosition) -> Result<(), Error> {
        let id = self.reader(topic, partition)?;
        self.readers[id].seek(to);
        self.ready.retain(|ready| *ready != id);
        Ok(())
    }

    /// Stops a partition: none of its records is fetched or returned until a [`Consumer::seek`].
    ///
    /// # Errors
    /// [`Error::Input`] if this consumer does not read the partition.
    pub fn finish(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let id = self.reader(topic, partition)?;
        self.readers[id].stop_fetching();
        self.ready.retain(|ready| *ready != id);
        Ok(())
    }

    /// Pauses a partition: none of its records is returned until [`Consumer::resume`]. Buffered responses are kept.
    ///
    /// # Errors
    /// [`Error::Input`] if this consumer does not read the partition.
    pub fn pause(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let id = self.reader(topic, partition)?;
        self.readers[id].pause(true);
        self.ready.retain(|ready| *ready != id);
        Ok(())
    }

    /// Resumes a paused partition.
    ///
    /// # Errors
    /// [`Error::Input`] if this consumer does not read the partition.
    pub fn resume(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let id = self.reader(topic, partition)?;
        self.readers[id].pause(false);
        self.ready.retain(|ready| *ready != id);
        self.ready.extend(std::iter::repeat_n(id, self.readers[id].buffered()));
        Ok(())
    }
}

impl ConsumerBuilder {
    /// Starts the consumer. Its tasks run on the current runtime and stop when the consumer is dropped.
    ///
    /// # Errors
    /// [`Error::Input`] if no topic is selected, a selected partition does not exist, or `prefetch_bytes`,
    /// `request_timeout` or `metadata_max_age` is zero. Fails with `topic-not-found` if a topic does not exist.
    /// Transient errors are retried, and are returned once `request_timeout` has passed.
    pub async fn build(self) -> Result<Consumer, Error> {
        if self.topics.is_empty() {
            return Err(Error::Input(
                "a consumer needs a topic; call `topic` or `partition` on its builder".to_owned(),
            ));
        }
        if self.config.prefetch_bytes == 0
            || self.config.request_timeout.is_zero()
            || self.config.metadata_max_age.is_zero()
        {
            return Err(Error::Input(
                "a consumer needs prefetch_bytes, request_timeout and metadata_max_age above 0".to_owned(),
            ));
        }
        Consumer::start(self.client, self.topics, self.config).await
    }
}
