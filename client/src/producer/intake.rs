//! Accepts records into the producer: chooses each record's partition and adds the record to an open batch. Waits first
//! if the topic's metadata is not cached or the buffer is full.

use std::sync::Arc;

use tidegate_types::{Clock, SideEffects};

use super::batch::{batch_bytes, record_bytes};
use super::delivery::Delivery;
use super::error::ProducerError;
use super::shared::Shared;
use crate::error::Error;
use crate::partitioner::PartitionChoice;
use crate::record::NewRecord;
use crate::transport::backoff::{backoff, deadline};
use crate::transport::routing::TopicRoute;

/// The result of one attempt to add a record to the producer's buffer.
#[derive(Debug)]
pub(super) enum Attempt {
    Accepted(Delivery),
    /// The topic's metadata is not cached, or the cached metadata does not list the partition.
    UnknownPartition(Option<Arc<TopicRoute>>),
    BufferFull,
}

impl Shared {
    pub(super) async fn accept(
        self: &Arc<Self>,
        topic: &str,
        partition: Option<u32>,
        record: NewRecord,
    ) -> Result<Delivery, ProducerError> {
        let bytes = record_bytes(&record);
        match self.try_accept(topic, partition, &record, bytes, false)? {
            Attempt::Accepted(delivery) => Ok(delivery),
            Attempt::UnknownPartition(_) | Attempt::BufferFull => {
                // Boxed, because this future is large and seldom needed.
                Box::pin(self.accept_waiting(topic, partition, record, bytes)).await
            }
        }
    }

    /// Adds a record to the buffer, first waiting for the topic's metadata and for buffer space. Waiting `send` calls
    /// get space in arrival order.
    async fn accept_waiting(
        self: &Arc<Self>,
        topic: &str,
        partition: Option<u32>,
        record: NewRecord,
        bytes: usize,
    ) -> Result<Delivery, ProducerError> {
        let deadline = deadline(self.config.max_block);
        let mut failures = 0;
        let mut permit: Option<BufferPermit<'_>> = None;
        loop {
            let space = self.space.notified();
            tokio::pin!(space);
            space.as_mut().enable();
            match self.try_accept(topic, partition, &record, bytes, permit.is_some())? {
                Attempt::Accepted(delivery) => return Ok(delivery),
                Attempt::UnknownPartition(route) => {
                    // Release the permit, so that other senders do not wait for this metadata request.
                    permit = None;
                    self.refresh_until(topic, partition, route, deadline, &mut failures).await?;
                }
                Attempt::BufferFull => {
                    let full = |_| ProducerError::BufferFull(self.config.max_block);
                    if permit.is_none() {
                        permit = Some(tokio::time::timeout_at(deadline, BufferPermit::wait(self)).await.map_err(full)?);
                        continue;
                    }
                    tokio::time::timeout_at(deadline, space).await.map_err(full)?;
                }
            }
        }
    }

    pub(super) fn try_accept(
        self: &Arc<Self>,
        name: &str,
        partition: Option<u32>,
        record: &NewRecord,
        bytes: usize,
        has_permit: bool,
    ) -> Result<Attempt, ProducerError> {
        let timestamp = record.timestamp.unwrap_or_else(|| self.clock.wall().millis());
        if timestamp < 0 {
            return Err(ProducerError::Input(format!("invalid record: the timestamp {timestamp} is before 1970")));
        }
        let mut guard = self.lock();
        let state = &mut *guard;
        if state.is_closed {
            return Err(ProducerError::Closed { side_effects: SideEffects::None });
        }
        let Some(topic) = state.topics.get_mut(name) else { return Ok(Attempt::UnknownPartition(None)) };
        let limit = topic.route.max_batch_bytes;
        if batch_bytes(bytes) > limit {
            return Err(ProducerError::TooLarge { actual: batch_bytes(bytes), limit });
        }
        if !state.accumulator.has_space(bytes) || (state.waiting > 0 && !has_permit) {
            return Ok(Attempt::BufferFull);
        }
        let partitions = topic.route.partitions();
        let chosen = partition.unwrap_or_else(|| {
            let choice = PartitionChoice {
                topic: name,
                partitions,
                sticky: topic.sticky,
                count: topic.count,
                random: fastrand::u64(..),
            };
            self.config.partitioner.partition(record, &choice)
        });
        if chosen >= partitions {
            if partition.is_some() {
                return Ok(Attempt::UnknownPartition(Some(Arc::clone(&topic.route))));
            }
            return Err(ProducerError::Input(format!(
                "the partitioner chose partition {chosen} of {partitions}, which does not exist"
            )));
        }
        let partition = chosen;
        let key = *topic.keys[partition as usize]
            .get_or_insert_with(|| state.accumulator.key_of(&topic.route.name, partition));
        let appended = state.accumulator.append(|| self.now(), key, record, timestamp, bytes, limit)?;
        topic.count = topic.count.wrapping_add(1);
        if appended.is_batch_closed && partition == topic.sticky {
            topic.change_sticky();
        }
        let is_old =
            appended.needs_poll && !topic.is_refreshing && topic.route.learned.elapsed() > self.config.metadata_max_age;
        if is_old {
            topic.is_refreshing = true;
            let shared = Arc::clone(self);
            let route = Arc::clone(&topic.route);
            self.runtime.spawn(async move { shared.refresh(route).await });
        }
        drop(guard);
        if appended.needs_poll {
            self.work.notify_one();
        }
        Ok(Attempt::Accepted(appended.delivery))
    }

    /// Requests a topic's metadata once. After a transient error, backs off before returning, so that the caller can
    /// retry immediately.
    async fn refresh_until(
        &self,
        topic: &str,
        partition: Option<u32>,
        old: Option<Arc<TopicRoute>>,
        deadline: tokio::time::Instant,
        failures: &mut u32,
    ) -> Result<(), ProducerError> {
        let refresh = async {
            match &old {
                None => self.client.router().route(topic).await,
                Some(old) => self.client.router().refresh(topic, Some(old)).await,
            }
        };
        let refreshed =
            tokio::time::timeout_at(deadline, refresh).await.unwrap_or(Err(Error::Timeout(self.config.max_block)));
        match refreshed {
            Ok(route) => {
                let partitions = route.partitions();
                self.lock().set_route(route);
                match partition.filter(|partition| *partition >= partitions) {
                    None => Ok(()),
                    Some(missing) => Err(ProducerError::Input(format!(
                        "topic '{topic}' has {partitions} partitions, so there is no partition {missing}"
                    ))),
                }
            }
            Err(error) if error.is_transient() && tokio::time::Instant::now() < deadline => {
                let pause =
                    backoff(self.config.retry_backoff, self.config.retry_backoff_max, *failures, fastrand::f64());
                *failures += 1;
                tokio::time::sleep_until(
                    crate::transport::backoff::deadline(pause.max(error.retry_after())).min(deadline),
                )
                .await;
                Ok(())
            }
            Err(error) => Err(ProducerError::Unroutable { topic: topic.into(), reason: Arc::new(error) }),
        }
    }

    /// Refreshes a topic's metadata to discover new partitions. After an error, the next batch triggers another
    /// refresh.
    async fn refresh(&self, route: Arc<TopicRoute>) {
        let refreshed = self.client.router().refresh(&route.name, Some(&route)).await;
        let mut state = self.lock();
        if let Ok(refreshed) = refreshed {
            state.set_route(refreshed);
        }
        if let Some(topic) = state.topics.get_mut(&route.name) {
            topic.is_refreshing = false;
        }
    }
}

/// Entitles one waiting `send` call to the next free space in the producer's buffer. Dropping the permit passes it to
/// the next waiting call.
struct BufferPermit<'s> {
    _waiting: Waiting<'s>,
    _guard: tokio::sync::MutexGuard<'s, ()>,
}

impl<'s> BufferPermit<'s> {
    async fn wait(shared: &'s Shared) -> Self {
        {
            let mut state = shared.lock();
            state.waiting += 1;
            state.accumulator.count_wait();
        }
        let _waiting = Waiting(shared);
        Self { _waiting, _guard: shared.permit.lock().await }
    }
}

/// Counts a `send` call as waiting for buffer space until its record is accepted or the call is cancelled.
struct Waiting<'s>(&'s Shared);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.lock().waiting -= 1;
    }
}
