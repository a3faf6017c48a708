//! The configuration of a consumer, and its builder.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::client::Client;
use crate::fetch::{OffsetReset, StartPosition};

/// Where reading a partition ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Until {
    /// Never: the consumer waits for new records.
    #[default]
    Never,
    /// Stops at the last stable offset that the partition had when reading started.
    Latest,
    /// Stops before this offset.
    Offset(u64),
    /// Stops before the first record with this timestamp or a later one, in milliseconds since 1970. If there was no
    /// such record when reading started, stops at the last stable offset that the partition had then.
    Timestamp(i64),
}

/// The configuration of a [`Consumer`](super::Consumer). Defaults are in parentheses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// Where reading starts in each partition ([`StartPosition::Earliest`]).
    pub from: StartPosition,
    /// Where reading ends in each partition ([`Until::Never`]).
    pub until: Until,
    /// What to do if an offset is out of range ([`OffsetReset::Error`]).
    pub reset: OffsetReset,
    /// The limit on prefetched data, in compressed bytes (default: 16 MiB). It is divided equally among the partitions.
    /// A batch that is larger than its partition's portion is still fetched. The limit can also be exceeded briefly
    /// after partitions are added.
    pub prefetch_bytes: usize,
    /// How long a request waits in the server for new records (10 s).
    pub max_wait: Duration,
    /// The request timeout, not counting `max_wait` (30 s).
    pub request_timeout: Duration,
    /// The delay before the first retry (100 ms). It doubles with each further retry.
    pub retry_backoff: Duration,
    /// The maximum delay between retries (1 s). Every delay varies randomly by up to 20%.
    pub retry_backoff_max: Duration,
    /// How often to check for new partitions when reading a whole topic (30 s).
    pub metadata_max_age: Duration,
    /// How long to keep retrying after transient errors (`None`, which means forever).
    pub retry_timeout: Option<Duration>,
    /// Whether to read the existing records one partition after another, and then stop (default: `false`). Unless
    /// another end is configured, each partition ends at the last stable offset that it had when reading started. Up to
    /// four partitions are prefetched at a time.
    pub snapshot: bool,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            from: StartPosition::Earliest,
            until: Until::Never,
            reset: OffsetReset::Error,
            prefetch_bytes: 16 << 20,
            max_wait: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::from_secs(1),
            metadata_max_age: Duration::from_secs(30),
            retry_timeout: None,
            snapshot: false,
        }
    }
}

/// The partitions of a topic that are read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Selection {
    /// Whether to read all of the topic's partitions, including any that are added later.
    pub(super) is_whole: bool,
    /// The individually selected partitions, each with the positions at which reading starts and ends.
    pub(super) named: BTreeMap<u32, Span>,
}

/// Where reading a partition starts and ends. `None` means the consumer's configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Span {
    pub(super) from: Option<StartPosition>,
    pub(super) until: Option<Until>,
}

/// Configures a [`Consumer`](super::Consumer). Returned by [`Client::consumer`].
#[derive(Debug, Clone)]
pub struct ConsumerBuilder {
    pub(super) client: Client,
    pub(super) topics: BTreeMap<String, Selection>,
    pub(super) config: ConsumerConfig,
}

macro_rules! setters {
    ($($name:ident: $type:ty,)*) => {
        impl ConsumerBuilder {
            $(
                #[doc = concat!("Sets [`ConsumerConfig::", stringify!($name), "`].")]
                #[must_use]
                pub const fn $name(mut self, $name: $type) -> Self {
                    self.config.$name = $name;
                    self
                }
            )*
        }
    };
}

setters! {
    from: StartPosition,
    until: Until,
    reset: OffsetReset,
    prefetch_bytes: usize,
    max_wait: Duration,
    request_timeout: Duration,
    retry_backoff: Duration,
    retry_backoff_max: Duration,
    metadata_max_age: Duration,
    retry_timeout: Option<Duration>,
    snapshot: bool,
}

impl ConsumerBuilder {
    /// Reads all partitions of a topic. Partitions that are added later are read from their first record.
    #[must_use]
    pub fn topic(mut self, topic: &str) -> Self {
        self.topics.entry(topic.to_owned()).or_default().is_whole = true;
        self
    }

    /// Reads one partition.
    #[must_use]
    pub fn partition(self, topic: &str, partition: u32) -> Self {
        self.add(topic, partition, Span::default())
    }

    /// Reads one partition, starting at `from` instead of the configured start.
    #[must_use]
    pub fn partition_from(self, topic: &str, partition: u32, from: StartPosition) -> Self {
        self.add(topic, partition, Span { from: Some(from), until: None })
    }

    /// Reads one partition between `from` and `until` instead of the configured range.
    #[must_use]
    pub fn partition_between(self, topic: &str, partition: u32, from: StartPosition, until: Until) -> Self {
        self.add(topic, partition, Span { from: Some(from), until: Some(until) })
    }

    fn add(mut self, topic: &str, partition: u32, span: Span) -> Self {
        self.topics.entry(topic.to_owned()).or_default().named.insert(partition, span);
        self
    }

    /// Sets the whole configuration.
    #[must_use]
    pub const fn config(mut self, config: ConsumerConfig) -> Self {
        self.config = config;
        self
    }
}

impl Client {
    /// Returns a builder for a consumer.
    pub fn consumer(&self) -> ConsumerBuilder {
        ConsumerBuilder { client: self.clone(), topics: BTreeMap::new(), config: ConsumerConfig::default() }
    }
}
