//! Handles the result of a produce request by completing, retrying or splitting the batch.

use std::sync::Arc;
use std::time::Duration;

use tidegate_types::SideEffects;

use super::accumulator::{Accumulator, REQUESTS_MAX};
use super::batch::Batch;
use super::error::ProducerError;
use super::partition_queue::PartitionKey;
use crate::error::Error;
use crate::identity::ProducerIdentity;
use crate::transport::backoff::backoff;

/// The outcome of a request that the producer has sent.
#[derive(Debug)]
pub(super) enum BatchResult {
    /// The batch was written at this base offset. `None` if acknowledgements are off, or for a duplicate whose offset
    /// the partition no longer remembers.
    Written(Option<u64>),
    /// The request failed with a transient error, so the batch can be retried.
    Retry(Arc<Error>, SideEffects),
    /// The batch is too large for the topic or the server. It may be accepted if it is split in half.
    TooLarge(Arc<Error>),
    /// Nothing was written, because these records are invalid.
    Rejected(Vec<RefusedRecord>, Arc<Error>),
    /// Nothing was written, because the partition is missing earlier sequence numbers. Contains the expected sequence
    /// number, if the server reported it.
    Gap(Option<i32>, Arc<Error>),
    /// Nothing was written, because another producer has started a later epoch of the producer id.
    Fenced(Arc<Error>),
    /// The cluster does not know this producer id, for example because the cluster's data was replaced. The cluster
    /// therefore holds no batch with this id.
    UnknownId(Arc<Error>),
    /// The request failed with a permanent error, so the batch's records fail.
    Failed(Arc<Error>, SideEffects),
}

/// A record that the server has found invalid.
#[derive(Debug, Clone)]
pub(super) struct RefusedRecord {
    /// The record's index in the batch.
    pub(super) index: u32,
    pub(super) error: Arc<Error>,
}

impl Accumulator {
    /// Handles the end of a request. `sent_bytes` is the size of the batch as sent, `jitter` a random number in
    /// `[0, 1)`.
    pub(super) fn finished(
        &mut self,
        now: Duration,
        key: PartitionKey,
        batch: Batch,
        result: BatchResult,
        sent_bytes: usize,
        jitter: f64,
    ) {
        self.metrics.requests_in_flight -= 1;
        let queue = &mut self.queues[key.0];
        queue.remove_in_flight(&batch);
        if !matches!(
            result,
            BatchResult::Retry(..) | BatchResult::Gap(..) | BatchResult::Fenced(_) | BatchResult::UnknownId(_)
        ) {
            queue.reset_failures();
        }
        match result {
            BatchResult::Written(base) => {
                queue.sequence.acknowledged(now);
                self.metrics.batches += 1;
                self.metrics.bytes += sent_bytes as u64;
                self.complete(key, batch, Ok(base));
            }
            BatchResult::Retry(error, side_effects) => self.retry(now, key, batch, error, side_effects, jitter),
            BatchResult::TooLarge(error) => {
                let half = Some(batch.deliveries.len() / 2).filter(|half| *half > 0);
                self.split(key, batch, half.as_slice(), &[], error);
            }
            BatchResult::Rejected(refused, error) => self.reject(key, batch, refused, error),
            BatchResult::Gap(expected, error) => self.gap(now, key, batch, expected, error, jitter),
            BatchResult::Fenced(error) => {
                queue.sequence.lose_id();
                if batch.deliveries.side_effects() == SideEffects::None {
                    self.renumber(now, key, batch, error, jitter);
                } else {
                    self.fail(key, batch, error, SideEffects::Possible);
                }
            }
            BatchResult::UnknownId(error) => {
                queue.sequence.lose_id();
                self.renumber(now, key, batch, error, jitter);
            }
            BatchResult::Failed(error, side_effects) => self.fail(key, batch, error, side_effects),
        }
        self.reset_timer(key);
        while self.metrics.requests_in_flight < REQUESTS_MAX
            && let Some(next) = self.waiting_for_capacity.pop_front()
        {
            self.queues[next.0].waits_for_capacity = false;
            self.reset_timer(next);
        }
    }

    fn retry(
        &mut self,
        now: Duration,
        key: PartitionKey,
        mut batch: Batch,
        error: Arc<Error>,
        side_effects: SideEffects,
        jitter: f64,
    ) {
        self.queues[key.0].back_off(now, &self.config, jitter);
        self.queues[key.0].pause_until(now.saturating_add(error.retry_after()));
        if side_effects == SideEffects::Possible {
            batch.deliveries.set_side_effects(SideEffects::Possible);
            if !self.config.resend_in_doubt {
                self.fail(key, batch, error, SideEffects::Possible);
                return;
            }
        }
        self.requeue_after(now, key, batch, error);
    }

    /// Queues a retry of a batch that the partition rejected because of a gap in the sequence numbers.
    ///
    /// Normally, earlier batches will fill the gap, so the batch is resent unchanged after they complete. The batch
    /// gets a new sequence number only if no earlier batch is left and its old number can never be accepted.
    fn gap(
        &mut self,
        now: Duration,
        key: PartitionKey,
        mut batch: Batch,
        expected: Option<i32>,
        error: Arc<Error>,
        jitter: f64,
    ) {
        let queue = &mut self.queues[key.0];
        if batch.is_oldest {
            if queue.sequence.can_never_be_written(&batch, expected) {
                self.renumber(now, key, batch, error, jitter);
                return;
            }
            queue.back_off(now, &self.config, jitter);
        }
        batch.waits_for_earlier = true;
        self.requeue_after(now, key, batch, error);
    }

    /// Queues the batch to be resent with a new sequence number. This is safe only if the batch was not written with
    /// its old number and never will be.
    fn renumber(&mut self, now: Duration, key: PartitionKey, mut batch: Batch, error: Arc<Error>, jitter: f64) {
        let queue = &mut self.queues[key.0];
        queue.back_off(now, &self.config, jitter);
        queue.sequence.failed(batch.position(), SideEffects::None);
        batch.deliveries.set_side_effects(SideEffects::None);
        self.requeue_after(now, key, batch, error);
    }

    /// Queues the batch for a retry after `error`. If `delivery_timeout` has passed, fails the batch instead.
    fn requeue_after(&mut self, now: Duration, key: PartitionKey, mut batch: Batch, error: Arc<Error>) {
        self.queues[key.0].last_error = Some(Arc::clone(&error));
        batch.last_error = Some(error);
        if batch.created.saturating_add(self.config.delivery_timeout) <= now {
            self.fail_expired(key, batch);
            return;
        }
        self.metrics.retries += 1;
        self.requeue(key, batch);
    }

    /// Fails a batch whose `delivery_timeout` has passed. The failure includes the batch's last request error or, if
    /// the batch was never sent, the error that blocked its partition.
    pub(super) fn fail_expired(&mut self, key: PartitionKey, batch: Batch) {
        let queue = &self.queues[key.0];
        let earlier =
            if queue.needs_producer_id { self.producer_id.last_error.as_ref() } else { queue.last_error.as_ref() };
        let side_effects = batch.deliveries.side_effects();
        let last = batch.last_error.clone().or_else(|| earlier.cloned());
        self.complete_failed(
            key,
            batch,
            ProducerError::Expired { after: self.config.delivery_timeout, side_effects, last },
        );
    }

    /// Requeues a batch at its original position, or fails the batch if `stop_at_failure` is set and the partition has
    /// stopped because an earlier batch failed.
    fn requeue(&mut self, key: PartitionKey, batch: Batch) {
        let queue = &mut self.queues[key.0];
        if queue.is_behind_stop(&batch) {
            let error = queue.stopped_error(batch.deliveries.side_effects());
            self.complete(key, batch, Err(error));
            return;
        }
        self.pending.insert(batch.position(), Arc::clone(batch.deliveries.completion()));
        queue.requeue(batch);
    }

    /// Fails the rejected records, and queues the others again.
    fn reject(&mut self, key: PartitionKey, batch: Batch, mut refused: Vec<RefusedRecord>, error: Arc<Error>) {
        let count = batch.deliveries.len();
        refused.retain(|record| record.index < count);
        refused.sort_by_key(|record| record.index);
        refused.dedup_by_key(|record| record.index);
        if refused.is_empty() {
            self.fail(key, batch, error, SideEffects::None);
            return;
        }
        let mut indexes: Vec<u32> = refused.iter().flat_map(|record| [record.index, record.index + 1]).collect();
        indexes.retain(|at| (1..count).contains(at));
        indexes.dedup();
        self.split(key, batch, &indexes, &refused, error);
    }

    /// Splits a batch into parts, starting a new part at each record index in `indexes`, and queues the parts to be
    /// sent. `refused` lists the records that the server rejected; a part that starts with such a record fails instead
    /// of being queued. If the batch cannot be split, the whole batch fails. `indexes` and `refused` must be sorted by
    /// record index.
    fn split(
        &mut self,
        key: PartitionKey,
        batch: Batch,
        indexes: &[u32],
        refused: &[RefusedRecord],
        error: Arc<Error>,
    ) {
        let start = batch.deliveries.start();
        self.pending.remove(&batch.position());
        if indexes.is_empty() {
            self.refuse(key, batch, refused.first().map_or(error, |record| Arc::clone(&record.error)));
            return;
        }
        match batch.split(indexes) {
            Ok(parts) => {
                self.metrics.splits += 1;
                for part in parts {
                    let own = refused.binary_search_by_key(&(part.deliveries.start() - start), |record| record.index);
                    match own {
                        Ok(own) if !self.queues[key.0].is_behind_stop(&part) => {
                            self.refuse(key, part, Arc::clone(&refused[own].error))
                        }
                        _ => self.requeue(key, part),
                    }
                }
            }
            Err((whole, reason)) => self.fail(key, *whole, Arc::new(Error::Input(reason)), SideEffects::None),
        }
    }

    /// Fails a single-record batch after the server has rejected the record permanently.
    fn refuse(&mut self, key: PartitionKey, record: Batch, error: Arc<Error>) {
        self.queues[key.0].sequence.refused(record.position());
        self.fail(key, record, error, SideEffects::None);
    }

    fn fail(&mut self, key: PartitionKey, batch: Batch, error: Arc<Error>, side_effects: SideEffects) {
        let side_effects =
            if batch.deliveries.side_effects() == SideEffects::Possible { SideEffects::Possible } else { side_effects };
        self.complete_failed(key, batch, ProducerError::Failed { error, side_effects });
    }

    /// Completes a failed batch. With `stop_at_failure`, the batches after it fail, too.
    fn complete_failed(&mut self, key: PartitionKey, batch: Batch, error: ProducerError) {
        let position = batch.position();
        self.complete(key, batch, Err(error));
        if !self.config.stop_at_failure {
            return;
        }
        for behind in self.stop_behind(key, position) {
            let error = self.queues[key.0].stopped_error(behind.deliveries.side_effects());
            self.complete(key, behind, Err(error));
        }
    }

    fn complete(&mut self, key: PartitionKey, batch: Batch, result: Result<Option<u64>, ProducerError>) {
        self.pending.remove(&batch.position());
        self.metrics.buffered_bytes -= batch.bytes + batch.overhead;
        let count = u64::from(batch.deliveries.len());
        match &result {
            Ok(_) => self.metrics.acknowledged_records += count,
            Err(error) => {
                self.metrics.failed_records += count;
                if batch.producer.is_some() {
                    self.queues[key.0].sequence.failed(batch.position(), error.side_effects());
                }
            }
        }
        batch.deliveries.complete(result);
    }
}

/// The methods with which an idempotent producer obtains its producer id.
impl Accumulator {
    /// Whether to request a producer id now: a batch is waiting for one, no request for one is in flight, and any retry
    /// backoff has passed. The caller then sends the request and calls [`Accumulator::producer_id_received`].
    pub(super) fn needs_producer_id(&mut self, now: Duration) -> bool {
        let cache = &mut self.producer_id;
        if cache.is_requested || cache.waiting.is_empty() || cache.retry_at.is_some_and(|at| at > now) {
            return false;
        }
        cache.is_requested = cache.waiting.iter().any(|key| !self.queues[key.0].is_empty());
        if !self.producer_id.is_requested {
            // The waiting batches have expired.
            self.release_waiting();
        }
        self.producer_id.is_requested
    }

    /// Handles the response to a request for a producer id. After a transient error there is another request later;
    /// after any other error all waiting batches fail.
    pub(super) fn producer_id_received(
        &mut self,
        now: Duration,
        response: Result<ProducerIdentity, Error>,
        jitter: f64,
    ) {
        self.producer_id.is_requested = false;
        match response {
            Ok(identity) => {
                self.producer_id.current = Some(identity);
                self.release_waiting();
            }
            Err(error) if error.is_transient() => {
                let wait = backoff(
                    self.config.retry_backoff,
                    self.config.retry_backoff_max,
                    self.producer_id.failures,
                    jitter,
                );
                self.producer_id.failures = self.producer_id.failures.saturating_add(1);
                self.producer_id.retry_at = Some(now.saturating_add(wait.max(error.retry_after())));
                self.producer_id.last_error = Some(Arc::new(error));
            }
            Err(error) => {
                let error = Arc::new(error);
                for key in std::mem::take(&mut self.producer_id.waiting) {
                    self.queues[key.0].needs_producer_id = false;
                    self.fail_all(key, &error);
                    self.reset_timer(key);
                }
                self.release_waiting();
            }
        }
    }

    fn release_waiting(&mut self) {
        let cache = &mut self.producer_id;
        cache.retry_at = None;
        cache.failures = 0;
        cache.last_error = None;
        for key in std::mem::take(&mut cache.waiting) {
            self.queues[key.0].needs_producer_id = false;
            self.reset_timer(key);
        }
    }

    fn fail_all(&mut self, key: PartitionKey, error: &Arc<Error>) {
        self.seal(key);
        while let Some(batch) = self.queues[key.0].sealed.pop_front() {
            self.complete_failed(
                key,
                batch,
                ProducerError::Failed { error: Arc::clone(error), side_effects: SideEffects::None },
            );
        }
    }
}
