//! The producer's decisions: which batch a record joins, which batches are sent and when. No tasks, clocks or requests.
//!
//! ```text
//!   append ──> open ──(full, lingered, flushed)──> sealed ──poll──> in flight ──finished──┬─> completed
//!                                                    ^                                    │
//!                                                    └──────── retry, in order ───────────┘
//! ```
//!
//! Every accepted record is completed exactly once: written, failed, or expired
//! `delivery_timeout` after it was accepted. Until then it counts in the buffer. [`super::batch_results`] decides what
//! happens after a response, and [`super::sequence`] assigns sequences.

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

/// Requests in flight for all partitions together.
pub(super) const REQUESTS_MAX: usize = 256;

/// A batch to send now.
#[derive(Debug)]
pub(super) struct ReadyBatch {
    pub(super) key: PartitionKey,
    pub(super) topic: Arc<str>,
    pub(super) partition: u32,
    pub(super) batch: Batch,
    /// The time limit of the request.
    pub(super) timeout: Duration,
}

/// The result of [`Accumulator::append`].
#[derive(Debug)]
pub(super) struct Appended {
    pub(super) delivery: Delivery,
    /// Whether the driver has to poll again.
    pub(super) needs_poll: bool,
    /// Whether the record did not fit into the open batch. Records without a key may go to another partition now.
    pub(super) is_batch_closed: bool,
}

/// The queues of all partitions, their timers and the size of the buffer.
#[derive(Debug)]
pub(super) struct Accumulator {
    pub(super) config: ProducerConfig,
    pub(super) queues: Vec<PartitionQueue>,
    keys: HashMap<Arc<str>, Vec<Option<PartitionKey>>>,
    timers: BTreeSet<(Duration, PartitionKey)>,
    /// Partitions that wait until fewer than [`REQUESTS_MAX`] requests are in flight.
    pub(super) waiting_for_capacity: VecDeque<PartitionKey>,
    /// Batches that are sealed and not completed.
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

    /// Whether the buffer has space for a record of `bytes` in a new batch. An empty buffer accepts any record.
    pub(super) fn has_space(&self, bytes: usize) -> bool {
        let after = self.metrics.buffered_bytes.saturating_add(bytes).saturating_add(BATCH_OVERHEAD);
        self.metrics.buffered_bytes == 0 || after <= self.config.buffer_bytes
    }

    pub(super) fn metrics(&self) -> ProducerMetrics {
        self.metrics
    }

    /// Counts a call that waits for space.
    pub(super) fn count_wait(&mut self) {
        self.metrics.waits_for_room += 1;
    }

    /// Whether every accepted record is completed.
    pub(super) fn is_idle(&self) -> bool {
        self.metrics.buffered_bytes == 0 && self.metrics.requests_in_flight == 0
    }

    /// Returns the key of a partition's queue, and creates the queue if needed.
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

    /// Adds a record of `bytes` to the partition's open batch, which gets at most `max_batch_bytes`. The caller has
    /// checked the space.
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

    /// Sets the timer of a partition to the time at which its queue needs attention.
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

    /// Fails expired batches and returns those to send now.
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

    /// Lets a partition that stopped at a failure accept records again.
    pub(super) fn resume(&mut self, topic: &str, partition: u32) {
        if let Some(key) = self.keys.get(topic).and_then(|keys| keys.get(partition as usize).copied().flatten()) {
            self.queues[key.0].resume();
        }
    }

    /// Seals all open batches, so that they are sent at once. Returns the completions of all accepted records.
    pub(super) fn flush(&mut self) -> Vec<Arc<Completion>> {
        for key in (0..self.queues.len()).map(PartitionKey) {
            if self.seal(key) {
                self.reset_timer(key);
            }
        }
        self.pending.values().cloned().collect()
    }

    /// Seals the partition's open batch. Returns whether there was one.
    pub(super) fn seal(&mut self, key: PartitionKey) -> bool {
        let Some(batch) = self.queues[key.0].seal(|| next(&mut self.next_id)) else { return false };
        self.pending.insert(batch.position(), Arc::clone(batch.deliveries.completion()));
        self.queues[key.0].sealed.push_back(batch);
        true
    }

    /// Stops a partition behind `position`. Returns the batches that will not be sent.
    pub(super) fn stop_behind(&mut self, key: PartitionKey, position: BatchPosition) -> Vec<Batch> {
        self.queues[key.0].stop(position, || next(&mut self.next_id))
    }

    /// Drops everything that is not in flight. Its records are completed with the error `Closed`.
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
