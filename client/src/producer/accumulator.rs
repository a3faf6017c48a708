//! Collects the producer's records into batches, and decides when to send each batch. This is a pure state machine: it
//! has no tasks, reads no clock and sends no requests.
//!
//! ```text
//!   append ──> open ──(full, lingered, flushed)──> sealed ──poll──> in flight ──finished──┬─> completed
//!                                                    ^                                    │
//!                                                    └──────── retry, in order ───────────┘
//! ```
//!
//! Every accepted record is completed exactly once: written, failed, or expired `delivery_timeout` after it was
//! accepted. Until then it counts towards the buffer. [`super::batch_results`] decides what happens after a response,
//! and [`super::sequence`] assigns sequences.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tidegate_types::SideEffects;

use super::batch::{BATCH_OVERHEAD, Batch, BatchPosition, OpenBatch, batch_bytes};
use super::config::ProducerConfig;
use super::delivery::{Completion, Delivery};
use super::error::ProducerError;
use super::metrics::ProducerMetrics;
use super::partition_queue::{PartitionKey, PartitionQueue};
use super::producer_id::ProducerIdCache;
use crate::record::NewRecord;

/// The maximum number of in-flight requests for all partitions together.
pub(super) const REQUESTS_MAX: usize = 256;

/// A batch to send now.
#[derive(Debug)]
pub(super) struct ReadyBatch {
    pub(super) key: PartitionKey,
    pub(super) topic: Arc<str>,
    pub(super) partition: u32,
    pub(super) batch: Batch,
    /// The timeout of the request.
    pub(super) timeout: Duration,
}

/// The result of [`Accumulator::append`].
#[derive(Debug)]
pub(super) struct Appended {
    pub(super) delivery: Delivery,
    /// Whether the producer's background task must be woken to check for batches to send.
    pub(super) needs_poll: bool,
    /// Whether the partition's current batch was closed because the record did not fit. The sticky partitioner can then
    /// switch to another partition for records without a key.
    pub(super) is_batch_closed: bool,
}

/// Buffers the producer's records in batches for each partition, and decides when each batch is sent or expires.
#[derive(Debug)]
pub(super) struct Accumulator {
    pub(super) config: ProducerConfig,
    pub(super) queues: Vec<PartitionQueue>,
    keys: HashMap<Arc<str>, Vec<Option<PartitionKey>>>,
    timers: BTreeSet<(Duration, PartitionKey)>,
    /// The partitions whose next batch cannot be sent yet, because [`REQUESTS_MAX`] requests are already in flight.
    pub(super) waiting_for_capacity: VecDeque<PartitionKey>,
    /// The results that `flush` waits for: one for each batch that is closed to new records but not yet acknowledged or
    /// failed.
    pub(super) pending: BTreeMap<BatchPosition, Arc<Completion>>,
    pub(super) producer_id: ProducerIdCache,
    next_id: u64,
    pub(super) metrics: ProducerMetrics,
}

impl Accumulator {
    pub(super) fn new(config: ProducerConfig) -> Self {
        Self {
            config,
            queues: Vec::new(),
            keys: HashMap::new(),
            timers: BTreeSet::new(),
            waiting_for_capacity: VecDeque::new(),
            pending: BTreeMap::new(),
            producer_id: ProducerIdCache::default(),
            next_id: 0,
            metrics: ProducerMetrics::default(),
        }
    }

    /// Whether the buffer has space for a record of size `bytes`, plus the overhead of a new batch in case the record
    /// needs one. An empty buffer accepts a record of any size.
    pub(super) fn has_space(&self, bytes: usize) -> bool {
        let after = self.metrics.buffered_bytes.saturating_add(bytes).saturating_add(BATCH_OVERHEAD);
        self.metrics.buffered_bytes == 0 || after <= self.config.buffer_bytes
    }

    pub(super) fn metrics(&self) -> ProducerMetrics {
        self.metrics
    }

    /// Records in the metrics that a send had to wait for buffer space.
    pub(super) fn count_wait(&mut self) {
        self.metrics.waits_for_room += 1;
    }

    /// Whether every accepted record has been acknowledged or has failed.
    pub(super) fn is_idle(&self) -> bool {
        self.metrics.buffered_bytes == 0 && self.metrics.requests_in_flight == 0
    }

    /// Returns the index of the queue that holds a partition's batches, and creates the queue on first use.
    pub(super) fn key_of(&mut self, topic: &Arc<str>, partition: u32) -> PartitionKey {
        let known = self.keys.get(topic).and_then(|keys| keys.get(partition as usize).copied().flatten());
        known.unwrap_or_else(|| {
            let key = PartitionKey(self.queues.len());
            self.queues.push(PartitionQueue::new(Arc::clone(topic), partition));
            let keys = self.keys.entry(Arc::clone(topic)).or_default();
            keys.resize(keys.len().max(partition as usize + 1), None);
            keys[partition as usize] = Some(key);
            key
        })
    }

    /// Adds a record of size `bytes` to the partition's open batch, which may grow to `max_batch_bytes`. The caller
    /// must have checked that the buffer has space.
    pub(super) fn append(
        &mut self,
        now: impl FnOnce() -> Duration,
        key: PartitionKey,
        record: &NewRecord,
        timestamp: i64,
        bytes: usize,
        max_batch_bytes: usize,
    ) -> Result<Appended, ProducerError> {
        let limit = self.config.batch_bytes.min(max_batch_bytes);
        let queue = &self.queues[key.0];
        if queue.is_stopped() {
            return Err(queue.stopped_error(SideEffects::None));
        }
        let is_full = queue.open.as_ref().is_some_and(|open| batch_bytes(open.bytes + bytes) > limit);
        if is_full {
            self.seal(key);
        }
        let queue = &mut self.queues[key.0];
        let is_new = queue.open.is_none();
        let open = queue.open.get_or_insert_with(|| OpenBatch::new(queue.partition, now()));
        let index = match open.push(record, timestamp, bytes) {
            Ok(index) => index,
            Err(error) => {
                if is_new {
                    queue.open = None;
                }
                self.reset_timer(key);
                return Err(error);
            }
        };
        let delivery = Delivery { completion: Arc::clone(open.deliveries.completion()), index, timestamp };
        self.metrics.records += 1;
        self.metrics.buffered_bytes += bytes + if is_new { BATCH_OVERHEAD } else { 0 };
        if is_new {
            self.reset_timer(key);
        }
        Ok(Appended { delivery, needs_poll: is_new, is_batch_closed: is_full })
    }

    /// Sets a partition's timer to the next time at which one of its batches must be sent, closed or expired.
    pub(super) fn reset_timer(&mut self, key: PartitionKey) {
        let queue = &mut self.queues[key.0];
        let next_at = queue.next_wake(&self.config);
        if next_at == queue.timer {
            return;
        }
        if let Some(old) = queue.timer {
            self.timers.remove(&(old, key));
        }
        queue.timer = next_at;
        if let Some(new) = next_at {
            self.timers.insert((new, key));
        }
    }

    /// Fails the batches that have expired, and returns the batches that are ready to send.
    pub(super) fn poll(&mut self, now: Duration) -> Vec<ReadyBatch> {
        let mut sendings = Vec::new();
        while let Some((_, key)) = self.timers.first().copied().filter(|(at, _)| *at <= now) {
            self.expire(key, now);
            self.send_from(key, now, &mut sendings);
            let before = self.queues[key.0].timer;
            self.reset_timer(key);
            assert!(
                self.queues[key.0].timer != before || before.is_none_or(|at| at > now),
                "a polled partition has a later timer"
            );
        }
        sendings
    }

    fn expire(&mut self, key: PartitionKey, now: Duration) {
        if self.queues[key.0].open.as_ref().is_some_and(|open| open.closes_at(&self.config) <= now) {
            self.seal(key);
        }
        while let Some(batch) = self.queues[key.0].take_expired(now, &self.config) {
            self.fail_expired(key, batch);
        }
    }

    fn send_from(&mut self, key: PartitionKey, now: Duration, sendings: &mut Vec<ReadyBatch>) {
        loop {
            let queue = &mut self.queues[key.0];
            if self.metrics.requests_in_flight >= REQUESTS_MAX {
                if !queue.is_empty() && !queue.waits_for_capacity {
                    queue.waits_for_capacity = true;
                    self.waiting_for_capacity.push_back(key);
                }
                return;
            }
            if !queue.is_ready(now, &self.config) {
                return;
            }
            if self.config.idempotent && queue.lacks_producer_id(now) {
                let Some(identity) = self.producer_id.get(queue.sequence.retired_id()) else {
                    if !std::mem::replace(&mut queue.needs_producer_id, true) {
                        self.producer_id.waiting.push(key);
                    }
                    return;
                };
                queue.sequence.begin(identity);
            }
            let Some(batch) = queue.take_ready(&self.config, || next(&mut self.next_id)) else { return };
            self.metrics.requests += 1;
            self.metrics.requests_in_flight += 1;
            self.pending.insert(batch.position(), Arc::clone(batch.deliveries.completion()));
            let remaining = batch.created.saturating_add(self.config.delivery_timeout).saturating_sub(now);
            let topic = Arc::clone(&queue.topic);
            let partition = queue.partition;
            sendings.push(ReadyBatch {
                key,
                topic,
                partition,
                batch,
                timeout: remaining.min(self.config.request_timeout),
            });
        }
    }

    /// When to call [`Accumulator::poll`] next, if nothing else happens.
    pub(super) fn next_wake(&self) -> Option<Duration> {
        let timer = self.timers.first().map(|(at, _)| *at);
        timer.into_iter().chain(self.producer_id.next_wake()).min()
    }

    /// Lets the producer accept records for a stopped partition again. If `stop_at_failure` is set, a partition is
    /// stopped when one of its records fails.
    pub(super) fn resume(&mut self, topic: &str, partition: u32) {
        if let Some(key) = self.keys.get(topic).and_then(|keys| keys.get(partition as usize).copied().flatten()) {
            self.queues[key.0].resume();
        }
    }

    /// Closes all open batches, so that they are sent at once. Returns handles for awaiting the results of all accepted
    /// records.
    pub(super) fn flush(&mut self) -> Vec<Arc<Completion>> {
        for key in (0..self.queues.len()).map(PartitionKey) {
            if self.seal(key) {
                self.reset_timer(key);
            }
        }
        self.pending.values().cloned().collect()
    }

    /// Closes the partition's open batch to new records. Returns whether there was an open batch.
    pub(super) fn seal(&mut self, key: PartitionKey) -> bool {
        let Some(batch) = self.queues[key.0].seal(|| next(&mut self.next_id)) else { return false };
        self.pending.insert(batch.position(), Arc::clone(batch.deliveries.completion()));
        self.queues[key.0].sealed.push_back(batch);
        true
    }

    /// Stops sending to a partition because the batch at `position` has failed. Returns the later batches, which will
    /// not be sent.
    pub(super) fn stop_behind(&mut self, key: PartitionKey, position: BatchPosition) -> Vec<Batch> {
        self.queues[key.0].stop(position, || next(&mut self.next_id))
    }

    /// Drops all batches that are not in flight. Their records fail with the error `Closed`.
    pub(super) fn clear(&mut self) {
        self.timers.clear();
        self.pending.clear();
        self.queues.clear();
        self.keys.clear();
        self.waiting_for_capacity.clear();
        self.producer_id.waiting.clear();
    }
}

fn next(id: &mut u64) -> u64 {
    *id += 1;
    *id
}
