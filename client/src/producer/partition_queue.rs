//! The batches of one partition: one open batch, sealed batches in order, and batches in flight.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tidegate_types::SideEffects;

use super::batch::{Batch, BatchPosition, InFlightBatch, OpenBatch};
use super::config::ProducerConfig;
use super::error::ProducerError;
use super::sequence::Sequence;
use crate::error::Error;
use crate::transport::backoff::backoff;

/// The index of a partition's queue in the accumulator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct PartitionKey(pub(super) usize);

#[derive(Debug)]
pub(super) struct PartitionQueue {
    pub(super) topic: Arc<str>,
    pub(super) partition: u32,
    pub(super) open: Option<OpenBatch>,
    /// The batches that accept no more records and wait to be sent. They are sorted oldest first, so that a retried
    /// batch is sent before newer ones.
    pub(super) sealed: VecDeque<Batch>,
    in_flight: Vec<InFlightBatch>,
    /// The serial number for the next batch that is sent to this partition for the first time ([`Batch::send_order`]).
    next_order: u64,
    /// Assigns sequence numbers to the partition's batches, if the producer is idempotent.
    pub(super) sequence: Sequence,
    /// The number of consecutive failed attempts to send to this partition, which determines the retry backoff.
    failures: u32,
    /// The error of the last failure.
    pub(super) last_error: Option<Arc<Error>>,
    /// The end of the retry backoff. No batch is sent to the partition before this time.
    retry_at: Option<Duration>,
    /// The first failed batch, if `stop_at_failure` has stopped the partition. No later batch is sent.
    stopped_at: Option<BatchPosition>,
    /// Whether the partition is blocked by the producer-wide limit on in-flight requests.
    pub(super) waits_for_capacity: bool,
    /// Whether the partition waits for a producer id.
    pub(super) needs_producer_id: bool,
    /// The time at which the accumulator is scheduled to check this partition next.
    pub(super) timer: Option<Duration>,
}

impl PartitionQueue {
    pub(super) fn new(topic: Arc<str>, partition: u32) -> Self {
        Self {
            topic,
            partition,
            open: None,
            sealed: VecDeque::new(),
            in_flight: Vec::new(),
            next_order: 0,
            sequence: Sequence::default(),
            failures: 0,
            last_error: None,
            retry_at: None,
            stopped_at: None,
            waits_for_capacity: false,
            needs_producer_id: false,
            timer: None,
        }
    }

    /// Whether there is no batch to send.
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_none() && self.sealed.is_empty()
    }

    /// Returns the next time at which one of the partition's batches must be sent, closed or expired.
    pub(super) fn next_wake(&self, config: &ProducerConfig) -> Option<Duration> {
        let oldest =
            self.sealed.front().map(|batch| batch.created).or_else(|| self.open.as_ref().map(|open| open.created))?;
        let expiry = oldest.saturating_add(config.delivery_timeout);
        let closing = self.open.as_ref().map_or(expiry, |open| open.closes_at(config));
        if !self.may_send(config) || self.waits_for_capacity || self.needs_producer_id {
            return Some(closing.min(expiry));
        }
        let due = match &self.open {
            _ if !self.sealed.is_empty() => oldest,
            Some(open) => open.created.saturating_add(config.linger),
            None => oldest,
        };
        Some(due.max(self.retry_at.unwrap_or_default()).min(closing).min(expiry))
    }

    /// Whether the partition has a batch to send now. A batch is ready once it is closed to new records or has waited
    /// for `linger`. The result is `false` during a retry backoff, and while the next batch must wait for batches in
    /// flight, for example because `max_in_flight` has been reached.
    pub(super) fn is_ready(&self, now: Duration, config: &ProducerConfig) -> bool {
        let is_due = self.open.as_ref().is_some_and(|open| open.created.saturating_add(config.linger) <= now);
        self.may_send(config) && self.retry_at.is_none_or(|at| at <= now) && (is_due || !self.sealed.is_empty())
    }

    /// Returns whether the partition's next batch must wait for a producer id. As a side effect, this can start a new
    /// producer epoch if a batch has failed or the partition has been idle for five minutes.
    pub(super) fn lacks_producer_id(&mut self, now: Duration) -> bool {
        self.sequence.prepare(now, &self.in_flight, &mut self.sealed)
    }

    /// Removes and returns the next batch to send; `is_ready` must be true. If only the open batch is left, it is
    /// closed and gets its id from `next_id`.
    pub(super) fn take_ready(&mut self, config: &ProducerConfig, next_id: impl FnOnce() -> u64) -> Option<Batch> {
        self.retry_at = None;
        let mut batch = self.sealed.pop_front().or_else(|| self.seal(next_id))?;
        let send_order = *batch.send_order.get_or_insert_with(|| {
            self.next_order += 1;
            self.next_order - 1
        });
        if config.idempotent && batch.producer.is_none() {
            batch.producer = self.sequence.take(batch.deliveries.len());
        }
        let position = batch.position();
        batch.is_oldest = self.in_flight.iter().all(|other| other.position > position);
        batch.waits_for_earlier = false;
        self.in_flight.push(InFlightBatch { send_order, position });
        Some(batch)
    }

    /// Whether another batch may be sent, given the batches in flight. For example, with `max_in_flight` 5, batch 15
    /// must wait until batch 10 is acknowledged or has failed. This limits how many batches can overtake a retry.
    fn may_send(&self, config: &ProducerConfig) -> bool {
        let next = self.sealed.front();
        let is_retry = next.is_some_and(|batch| batch.send_order.is_some());
        let distance =
            self.in_flight.iter().map(|batch| batch.send_order).min().map_or(0, |oldest| self.next_order - oldest);
        self.in_flight.len() < config.max_in_flight
            && (is_retry || distance < config.max_in_flight as u64)
            && (!config.idempotent || self.sequence.may_send(next, &self.in_flight))
    }

    pub(super) fn remove_in_flight(&mut self, batch: &Batch) {
        self.in_flight.retain(|other| other.position != batch.position());
    }

    /// Closes the open batch to new records, and removes it from the queue.
    pub(super) fn seal(&mut self, next_id: impl FnOnce() -> u64) -> Option<Batch> {
        self.open.take().map(|open| open.seal(next_id()))
    }

    /// Removes and returns the oldest closed batch if its `delivery_timeout` has passed.
    pub(super) fn take_expired(&mut self, now: Duration, config: &ProducerConfig) -> Option<Batch> {
        let is_expired = |batch: &Batch| batch.created.saturating_add(config.delivery_timeout) <= now;
        if self.sealed.front().is_some_and(is_expired) { self.sealed.pop_front() } else { None }
    }

    /// Puts a batch back in the queue for a retry, in its original order.
    pub(super) fn requeue(&mut self, batch: Batch) {
        let at = self.sealed.partition_point(|other| other.position() < batch.position());
        self.sealed.insert(at, batch);
    }

    /// Stops the producer from sending this partition any batch that comes after the failed batch at `position`.
    /// Removes those later batches from the queue and returns them.
    pub(super) fn stop(&mut self, position: BatchPosition, next_id: impl FnOnce() -> u64) -> Vec<Batch> {
        self.stopped_at = Some(self.stopped_at.map_or(position, |before| before.min(position)));
        if let Some(open) = self.seal(next_id) {
            self.sealed.push_back(open);
        }
        let first = self.sealed.partition_point(|batch| batch.position() < position);
        self.sealed.split_off(first).into()
    }

    pub(super) fn resume(&mut self) {
        self.stopped_at = None;
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped_at.is_some()
    }

    pub(super) fn is_behind_stop(&self, batch: &Batch) -> bool {
        self.stopped_at.is_some_and(|position| position < batch.position())
    }

    /// The error for a record that is not sent because the partition has stopped.
    pub(super) fn stopped_error(&self, side_effects: SideEffects) -> ProducerError {
        ProducerError::Stopped { topic: Arc::clone(&self.topic), partition: self.partition, side_effects }
    }

    /// Delays the next request after a transient error. `jitter` is a random number in `[0, 1)`.
    pub(super) fn back_off(&mut self, now: Duration, config: &ProducerConfig, jitter: f64) {
        // Several requests that fail at the same time count as one failure.
        if self.retry_at.is_none_or(|at| at <= now) {
            let wait = backoff(config.retry_backoff, config.retry_backoff_max, self.failures, jitter);
            self.failures = self.failures.saturating_add(1);
            self.retry_at = Some(now.saturating_add(wait));
        }
    }

    /// Sends nothing to the partition before `at`. A backoff that already ends later is kept.
    pub(super) fn pause_until(&mut self, at: Duration) {
        self.retry_at = self.retry_at.max(Some(at));
    }

    pub(super) fn reset_failures(&mut self) {
        self.failures = 0;
        self.last_error = None;
    }
}
