//! The operations of the Durable Streams protocol (`docs/decisions/durable-streams.md`).
//!
//! The protocol's clients give up or lose data after a single 503. Every operation therefore retries on its own, for
//! longer than a failover takes.

pub(super) mod read;
mod upkeep;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::{Error, StreamError};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::{Direction, Operation};
use tidegate_model::streams::{Action, Messages, StreamReply, StreamRequest};
use tidegate_types::topic_config::{KEY_INDEX, KeyIndexMode};
use tidegate_types::{BatchError, ErrorCode, LeaderEpoch, ProducerSequence, SideEffects, StreamName, TopicName};
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use super::topics::restore::check_restored;
use super::{Gateway, NewTopic};
use crate::forward::Retry;
use crate::idempotence::{KeyScope, producer_of_key};
use crate::limits::Permits;
use crate::stored::streams::{StreamAttempt, admit_request};

/// The topic of the streams whose URLs name no topic.
pub const DEFAULT_STREAM_TOPIC: &str = "streams";
/// The least number of partitions of that topic, because none can be added later.
const DEFAULT_PARTITIONS_MIN: u32 = 4;
/// How long an operation is retried. Many proxies end a request after 30 s.
const RETRY_TIME: Duration = Duration::from_secs(25);

/// Identifies a stream.
#[derive(Debug, Clone)]
pub struct StreamAddress {
    pub topic: TopicName,
    pub name: StreamName,
}

/// An attempt whose response was lost, so that it may have been written or may still be on its way.
#[derive(Debug, Clone, Copy)]
struct LostAttempt {
    first_sent: Instant,
    last_epoch: LeaderEpoch,
}

impl Gateway {
    /// Checks that the caller may read, write or delete a stream, and returns its topic.
    ///
    /// # Errors
    /// [`Error::Access`]; only then [`Error::TopicNotFound`], [`Error::TopicRestoring`] or [`StreamError::NoStreams`].
    pub fn stream_topic(&self, operation: Operation, address: &StreamAddress) -> Result<Arc<Topic>, Error> {
        self.authorize_stream(operation, address.topic.as_str(), address.name.key().as_bytes())?;
        let topic = self.broker.topic(address.topic.as_str())?;
        if topic.config.key_index != KeyIndexMode::Streams {
            return Err(StreamError::NoStreams.into());
        }
        check_restored(&topic).map(|()| topic)
    }

    /// Creates a topic for streams, with the defaults. Returns false if another request has just created it.
    ///
    /// # Errors
    /// As [`Gateway::create_topic`].
    pub async fn create_stream_topic(&self, name: TopicName) -> Result<bool, Error> {
        let partitions = Some(self.metadata().image.default_partitions().max(DEFAULT_PARTITIONS_MIN));
        let config = BTreeMap::from([(KEY_INDEX.to_owned(), "streams".to_owned())]);
        match self.create_topic(NewTopic { name, partitions, replication_factor: None, config }).await {
            Err(Error::TopicExists(_)) => Ok(false),
            created => created.map(|_| true),
        }
    }

    /// Creates, appends to, closes or deletes a stream. Returns when the result is replicated, as with `acks=all`.
    ///
    /// # Errors
    /// [`Error::Stream`]; [`Error::Batch`] if the messages are too large; as [`Gateway::stream_topic`]; or the error of
    /// an append that persists during all retries. Only after [`Error::WriteTimeout`] may the request have had effect.
    pub async fn write_stream(
        &self,
        address: &StreamAddress,
        action: Action,
        messages: Messages,
    ) -> Result<StreamReply, Error> {
        let operation = if action == Action::Delete { Operation::Delete } else { Operation::Write };
        let topic = self.stream_topic(operation, address)?;
        let request = StreamRequest { name: address.name.clone(), action, timestamp: self.now(), messages };
        let actual = request.batch_bytes();
        let limit = topic.config.batch_bytes_max;
        if actual > limit && !request.messages.is_empty() {
            return Err(BatchError::TooLarge { actual, limit }.into());
        }

        // The front end has charged the body, but each further message also stores the name.
        if let repeated @ 1.. = request.messages.len().saturating_sub(1) * address.name.key().as_bytes().len() {
            self.charge(Direction::In, repeated as u64);
        }

        // Without another node there is no failover, and batches without an idempotency key can be shared.
        let id = if self.broker.leaders().is_alone() { None } else { Some(self.attempt_id(&topic)?) };
        self.submit_to_stream(&topic, request, id, RETRY_TIME).await
    }

    /// A new idempotency key, which no client knows.
    fn attempt_id(&self, topic: &Topic) -> Result<ProducerSequence, Error> {
        let scope = KeyScope { topic: topic.id, partitions: None };
        let mut text = Uuid::encode_buffer();
        let key = Uuid::new_v4().simple().encode_lower(&mut text);
        producer_of_key(&self.metadata().image, self.caller(), scope, key, 0, 0)
    }

    /// Sends a request to its stream's leader until the result is certain, or `time` is over.
    async fn submit_to_stream(
        &self,
        topic: &Topic,
        request: StreamRequest,
        id: Option<ProducerSequence>,
        time: Duration,
    ) -> Result<StreamReply, Error> {
        let of = PartitionRef::new(topic, request.name.key().partition(topic.partition_count()));
        let is_upkeep = request.is_upkeep();
        let is_idempotent = is_upkeep || request.producer().is_some();
        let memory = admit_request(&request, self.request_memory())?;
        let request = Arc::new(request);
        let deadline = Instant::now() + time;
        let mut retry = Retry::new();
        let mut lost = None::<LostAttempt>;
        loop {
            let unsure = lost.filter(|_| !is_idempotent);
            let unsure_ms = unsure.map(|lost| i64::try_from(lost.first_sent.elapsed().as_millis()).unwrap_or(i64::MAX));
            let attempt = StreamAttempt { request: Arc::clone(&request), id, unsure_ms };
            let first_sent = lost.map_or_else(Instant::now, |lost| lost.first_sent);
            let mut epoch = LeaderEpoch::ZERO;
            let error = match self.attempt_stream(&of, attempt, &memory, &mut epoch, deadline).await {
                Ok(reply) => return Ok(reply),
                // The client fills a gap, and then sends the same sequence again.
                Err(error @ Error::Stream(StreamError::Gap { .. })) => return Err(error),
                // A lost attempt can still reach the leader of its own epoch.
                Err(error @ Error::Stream(_)) if lost.is_none_or(|lost| lost.last_epoch < epoch) => return Err(error),
                Err(error) => error,
            };

            if error.code().side_effects() == SideEffects::Possible && !is_upkeep {
                lost = Some(LostAttempt { first_sent, last_epoch: epoch });
            }
            // A read must not wait for replicas that only its renewal needs.
            let is_useless = is_upkeep && matches!(error, Error::NotEnoughReplicas { .. });
            let is_safe = lost.is_none() || is_idempotent || id.is_some();
            if is_useless || !is_safe || !self.pause_for_retry(&error, &mut retry, deadline).await {
                return Err(if lost.is_some() { Error::WriteTimeout } else { error });
            }
        }
    }

    /// Makes one attempt, and sets `epoch` to the contacted leader's epoch.
    async fn attempt_stream(
        &self,
        of: &PartitionRef,
        attempt: StreamAttempt,
        memory: &Arc<Permits>,
        epoch: &mut LeaderEpoch,
        deadline: Instant,
    ) -> Result<StreamReply, Error> {
        if self.is_draining() {
            return Err(Error::Draining);
        }
        self.check_lease().await?;
        let leaders = self.broker.leaders();
        let leader = leaders.of(of)?;
        *epoch = leader.epoch;

        let is_upkeep = attempt.request.is_upkeep();
        let result = leaders.write_stream(of, leader, attempt, memory, deadline).await;

        let is_unwritten = match &result {
            Ok(reply) => !reply.is_written && !is_upkeep,
            Err(error) => matches!(error, Error::Stream(_)),
        };
        if is_unwritten {
            self.confirm_leader(of, leader.epoch).await?;
        }
        result
    }

    /// Checks that the leader of `epoch` has not been replaced. A replaced leader lacks its successor's records, so it
    /// could wrongly report that a stream, an offset or a sequence does not exist, and clients do not retry after that.
    async fn confirm_leader(&self, of: &PartitionRef, epoch: LeaderEpoch) -> Result<(), Error> {
        let is_current = Box::pin(self.broker.logs().confirm_metadata()).await;
        if is_current && self.broker.leaders().of(of)?.epoch == epoch { Ok(()) } else { Err(Error::LeaderUnavailable) }
    }

    /// Waits before the next attempt. Returns false if there is to be none.
    async fn pause_for_retry(&self, error: &Error, retry: &mut Retry, deadline: Instant) -> bool {
        use ErrorCode as E;
        let is_transient = match error.code() {
            E::LeaderUnavailable | E::NotLeader | E::NodeLeaseExpired | E::NotEnoughReplicas | E::WriteTimeout => true,
            E::IndexBuilding | E::Overloaded => true,
            // A leader with a faulty disk resigns.
            E::StorageFailed | E::StorageFull | E::TooManyOpenFiles | E::CorruptLog => {
                !self.broker.leaders().is_alone()
            }
            _ => false,
        };
        if !is_transient || self.is_draining() {
            return false;
        }
        let _ = Box::pin(timeout_at(deadline, retry.pause(self.broker.leaders()))).await;
        Instant::now() < deadline
    }
}
