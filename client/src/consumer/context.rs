//! State that all fetchers of a consumer share: the client, the configuration, the limits and the counters.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::config::ConsumerConfig;
use crate::client::Client;
use crate::error::Error;

/// The maximum number of buffered fetch responses per partition. With two, one can be read while the next arrives.
pub(super) const RESPONSES_MAX: usize = 2;
/// The largest `max_bytes` of a request.
const FETCH_BYTES_MAX: usize = 8 << 20;
/// The maximum number of concurrent fetch requests for all partitions together. A consumer with more partitions than
/// this cannot long-poll each one, so it polls their end offsets to find new records.
pub(super) const REQUESTS_MAX: usize = 256;
/// How many partitions are fetched at once when the consumer reads partitions one after another
/// (`ConsumerConfig::snapshot`). This includes the current partition.
pub(super) const SNAPSHOT_WINDOW: usize = 4;
/// The longest `max_wait_ms` of a request.
const MAX_WAIT: Duration = Duration::from_secs(55);

#[derive(Debug)]
pub(super) struct FetcherContext {
    pub(super) client: Client,
    pub(super) config: ConsumerConfig,
    /// The number of partitions that share `prefetch_bytes`.
    pub(super) partitions: AtomicUsize,
    pub(super) requests: Semaphore,
    pub(super) counts: Counts,
    /// The most recent error that caused a retry.
    pub(super) last_retry: Mutex<Option<String>>,
}

/// The counters behind [`super::ConsumerMetrics`].
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) requests: AtomicU64,
    pub(super) bytes: AtomicU64,
    pub(super) retries: AtomicU64,
    pub(super) resets: AtomicU64,
    pub(super) buffered_bytes: AtomicUsize,
}

impl FetcherContext {
    pub(super) fn new(client: Client, config: ConsumerConfig) -> Self {
        let partitions = AtomicUsize::new(0);
        let requests = Semaphore::new(REQUESTS_MAX);
        Self { client, config, partitions, requests, counts: Counts::default(), last_retry: Mutex::default() }
    }

    /// The `max_bytes` of one request, so that all buffered responses together stay within `prefetch_bytes`.
    pub(super) fn fetch_bytes(&self) -> usize {
        let partitions = self.partitions.load(Ordering::Relaxed);
        let concurrent = if self.config.snapshot { partitions.min(SNAPSHOT_WINDOW) } else { partitions };
        let responses = concurrent.max(1) * RESPONSES_MAX;
        (self.config.prefetch_bytes / responses).clamp(1, FETCH_BYTES_MAX)
    }

    /// How long a request may wait in the server for records.
    pub(super) fn max_wait(&self) -> Duration {
        if self.config.snapshot || self.is_crowded() { Duration::ZERO } else { self.config.max_wait.min(MAX_WAIT) }
    }

    /// Whether the consumer reads more than 256 partitions (`REQUESTS_MAX`), which is too many to keep a long-poll
    /// request open for each.
    pub(super) fn is_crowded(&self) -> bool {
        !self.config.snapshot && self.partitions.load(Ordering::Relaxed) > REQUESTS_MAX
    }

    /// Counts a retry after `error`.
    pub(super) fn record_retry(&self, error: &Error) {
        *self.last_retry.lock() = Some(error.to_string());
        self.counts.retries.fetch_add(1, Ordering::Relaxed);
    }
}
