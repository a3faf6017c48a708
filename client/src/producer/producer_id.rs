//! Caches the producer id, and tracks the partitions that are waiting for one.

use std::sync::Arc;
use std::time::Duration;

use super::partition_queue::PartitionKey;
use crate::error::Error;
use crate::identity::ProducerIdentity;

#[derive(Debug, Default)]
pub(super) struct ProducerIdCache {
    pub(super) current: Option<ProducerIdentity>,
    pub(super) waiting: Vec<PartitionKey>,
    /// Whether a request for a producer id is in flight.
    pub(super) is_requested: bool,
    /// The earliest time at which a failed request for a producer id is retried.
    pub(super) retry_at: Option<Duration>,
    pub(super) failures: u32,
    /// The error of the last request.
    pub(super) last_error: Option<Arc<Error>>,
}

impl ProducerIdCache {
    /// Returns the cached producer id, if there is one. `retired` is an id that the caller can no longer use, for
    /// example because it was fenced. If the cached id equals `retired`, the cache is cleared and `None` is returned.
    pub(super) fn get(&mut self, retired: Option<i64>) -> Option<ProducerIdentity> {
        self.current = self.current.filter(|identity| Some(identity.producer_id) != retired);
        self.current
    }

    /// Returns the time at which to retry a failed request for a producer id. Returns `None` if a request is already in
    /// flight or no partition is waiting for an id.
    pub(super) fn next_wake(&self) -> Option<Duration> {
        self.retry_at.filter(|_| !self.is_requested && !self.waiting.is_empty())
    }
}
