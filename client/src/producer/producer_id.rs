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
    /// Returns the cached producer id. If it equals `retired`, an id that the calling partition can no longer use,
    /// clears the cache and returns `None`, so that a new id is requested.
    pub(super) fn get(&mut self, retired: Option<i64>) -> Option<ProducerIdentity> {
        self.current = self.current.filter(|identity| Some(identity.producer_id) != retired);
        self.current
    }

    /// Returns when to request a producer id again, if a partition is waiting for one.
    pub(super) fn next_wake(&self) -> Option<Duration> {
        self.retry_at.filter(|_| !self.is_requested && !self.waiting.is_empty())
    }
}
