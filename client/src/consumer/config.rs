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
    /// At the partition's end when reading started.
    Latest,
    /// Before this offset.
    Offset(u64),
    /// Before the first record with this timestamp or a later one, in milliseconds since 1970. If there was none when
    /// reading started, at the partition's end at that time.
    Timestamp(i64),
}

/// The configuration of a [`Consumer`](super::Consumer). Defaults are in brackets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// Where reading starts in each partition ([`StartPosition::Earliest`]).
    pub from: StartPosition,
    /// Where reading ends in each partition ([`Until::Never`]).
    pub until: Until,
    /// What happens if an offset does not exist any more, or not yet ([`OffsetReset::Error`]).
    pub reset: OffsetReset,
    /// Bytes that are fetched ahead for all partitions together, as compressed (16 MiB). Each partition has an equal
    /// share. A batch that is larger than the share is fetched alone. When partitions are added, responses of the
    /// earlier, larger shares can exceed the limit for a short time.
    pub prefetch_bytes: usize,
    /// How long a request waits in the server for new records (10 s).
    pub max_wait: Duration,
    /// The time limit of a request, without that wait (30 s).
    pub request_timeout: Duration,
    /// The pause before the first retry (100 ms). It doubles with each further retry …
    pub retry_backoff: Duration,
    /// … up to this (1 s). All pauses vary by up to a fifth.
    pub retry_backoff_max: Duration,
    /// The interval of polls for new partitions, if a topic is read completely (30 s).
    pub metadata_max_age: Duration,
    /// How long requests are repeated after temporary errors (`None`: without end).
    pub retry_timeout: Option<Duration>,
    /// Reads the existing records, one partition after the other, without waiting for new ones (false). A partition
    /// without an end is read up to its end at the start. Only the next few partitions are fetched ahead.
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
    /// All partitions, including those that are added later.
    pub(super) is_whole: bool,
    /// Single partitions with their ranges.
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

    /// Reads one partition from its own start.
    #[must_use]
    pub fn partition_from(self, topic: &str, partition: u32, from: StartPosition) -> Self {
        self.add(topic, partition, Span { from: Some(from), until: None })
    }

    /// Reads one partition from its own start to its own end.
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
