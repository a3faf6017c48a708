//! Limits the memory that all of a node's partitions use for producer state and idempotency keys. A client cannot get
//! around this limit by writing to many partitions.
//!
//! While the node is below the limit, each partition keeps what its own config allows. Above the limit, each partition
//! that uses more than an equal share of the limit evicts as many bytes as the node has in excess, but never shrinks
//! below that share.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use metrics::Gauge;
use tidegate_storage::ProducerState;
use tokio::time::Instant;

/// The node-wide memory limit for producer state, and its current usage.
#[derive(Debug)]
pub(crate) struct MemoryLimit {
    bytes_max: usize,
    /// How often an idle partition drops its expired producer state and idempotency keys.
    idle_check: Duration,
    bytes_used: AtomicUsize,
    /// The number of partitions that currently hold producer state.
    users: AtomicUsize,
    producers: Gauge,
    keys: Gauge,
    bytes: Gauge,
}

impl MemoryLimit {
    pub(crate) fn new(bytes_max: usize, idle_check: Duration) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            idle_check,
            bytes_used: AtomicUsize::new(0),
            users: AtomicUsize::new(0),
            producers: metrics::gauge!("tidegate_producers"),
            keys: metrics::gauge!("tidegate_idempotency_keys"),
            bytes: metrics::gauge!("tidegate_idempotency_memory_bytes"),
        })
    }

    /// The bytes that all partitions use together.
    #[cfg(test)]
    pub(crate) fn bytes_used(&self) -> usize {
        self.bytes_used.load(Ordering::Relaxed)
    }

    /// How many bytes of producer state a partition may keep, given that it now holds `used` bytes. There is no cap
    /// while the node is within its memory limit.
    ///
    /// If the node is N bytes over its limit, the partition must free N bytes, but never has to shrink below an equal
    /// share. That share is the limit divided by the number of partitions with producer state.
    fn allowed(&self, used: usize) -> usize {
        match self.bytes_used.load(Ordering::Relaxed).saturating_sub(self.bytes_max) {
            0 => usize::MAX,
            excess => used.saturating_sub(excess).max(self.bytes_max / self.users.load(Ordering::Relaxed).max(1)),
        }
    }

    fn change(&self, before: usize, after: usize) {
        // A partition subtracts only what it has added, so the sums never fall below zero.
        self.bytes_used.fetch_add(after, Ordering::Relaxed);
        self.bytes_used.fetch_sub(before, Ordering::Relaxed);
        self.users.fetch_add(usize::from(after > 0), Ordering::Relaxed);
        self.users.fetch_sub(usize::from(before > 0), Ordering::Relaxed);
    }
}

/// One partition's usage of the [`MemoryLimit`].
#[derive(Debug)]
pub(crate) struct MemoryUsage {
    limit: Arc<MemoryLimit>,
    producers: usize,
    keys: usize,
    bytes: usize,
    next_check: Option<Instant>,
}

impl MemoryUsage {
    /// Starts tracking the producer state memory of a newly opened log. The first check against the node's limit is due
    /// immediately, because the state loaded from disk may already exceed it.
    pub(crate) fn new(limit: Arc<MemoryLimit>, state: &ProducerState, now: Instant) -> Self {
        let mut usage = Self { limit, producers: 0, keys: 0, bytes: 0, next_check: None };
        usage.update(state, now);
        usage.next_check = usage.next_check.map(|_| now);
        usage
    }

    /// How many bytes of producer state and idempotency keys this partition may keep.
    pub(crate) fn allowed(&self) -> usize {
        self.limit.allowed(self.bytes)
    }

    /// Records the partition's usage after it has dropped expired entries. An idle partition must call this again at
    /// [`MemoryUsage::next_check`].
    pub(crate) fn update(&mut self, state: &ProducerState, now: Instant) {
        let (producers, keys) = state.counts();
        self.set(producers, keys, state.bytes());
        self.next_check = (self.bytes > 0).then(|| now + self.limit.idle_check);
    }

    /// When an idle partition must next drop expired producer state; `None` if it has none.
    pub(crate) fn next_check(&self) -> Option<Instant> {
        self.next_check
    }

    /// Releases all of the partition's usage when its log is closed.
    pub(crate) fn clear(&mut self) {
        self.set(0, 0, 0);
        self.next_check = None;
    }

    fn set(&mut self, producers: usize, keys: usize, bytes: usize) {
        if (producers, keys) == (self.producers, self.keys) {
            return;
        }
        let change = |before: &mut usize, after: usize| after as f64 - std::mem::replace(before, after) as f64;
        self.limit.change(self.bytes, bytes);
        self.limit.producers.increment(change(&mut self.producers, producers));
        self.limit.keys.increment(change(&mut self.keys, keys));
        self.limit.bytes.increment(change(&mut self.bytes, bytes));
    }
}

impl Drop for MemoryUsage {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Below the limit, no partition evicts anything. Above it, partitions that use more than an equal part evict the
    /// excess.
    #[test]
    fn the_largest_users_shrink() {
        let limit = MemoryLimit::new(1_000, Duration::ZERO);
        for used in [700, 200, 100] {
            limit.change(0, used);
        }
        assert_eq!([700, 200, 100].map(|used| limit.allowed(used)), [usize::MAX; 3]);
        limit.change(100, 250);
        assert_eq!([700, 200, 250].map(|used| limit.allowed(used)), [550, 333, 333]);
        limit.change(250, 900);
        assert_eq!([700, 200, 900].map(|used| limit.allowed(used)), [333, 333, 333]);
        for used in [700, 200, 900] {
            limit.change(used, 0);
        }
        assert_eq!((limit.bytes_used(), limit.users.load(Ordering::Relaxed)), (0, 0));
    }
}
