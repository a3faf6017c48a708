//! The options of a produce, and the routing of a request with an `Idempotency-Key`.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_types::{Offset, PartitionIndex};

use super::request_identity::RequestIdentity;
use crate::gateway::Gateway;
use crate::idempotence::{KeyScope, producer_of_key};
use crate::stored::append::Acks;

/// Options that apply to all records of a produce request.
#[derive(Debug, Clone, Default)]
pub struct ProduceOptions {
    /// The idempotency key or sequence number by which a retry of the request is recognised.
    pub identity: RequestIdentity,
    /// For a streamed request that is written in several appends, the index of this append's first record. Each append
    /// is deduplicated separately.
    pub piece: u64,
    /// If set, the request may have up to this many records, and may be split into several batches per partition. If
    /// `None`, the limit is [`tidegate_types::Limits::records_per_request`], and each partition gets one batch.
    pub divisible_records: Option<usize>,
    /// The partition to which all records are written, if the request names one.
    pub partition: Option<PartitionIndex>,
    /// Makes the write conditional: the log of `partition` must have reached this offset, and have no record at or
    /// after it.
    pub expected_offset: Option<Offset>,
    /// The partition of records without a key; `None` lets the gateway choose.
    pub keyless_partition: Option<PartitionIndex>,
    /// The partition count with which to route records, so that a retry reaches the same partitions.
    /// [`crate::gateway::Gateway::route`] fills it in.
    pub routing: Option<KeyRouting>,
    /// When the produce is acknowledged.
    pub acks: Acks,
    /// How long the records wait for a leader on another node; `None` uses a default of a few seconds.
    pub timeout: Option<Duration>,
    /// Whether later requests may be submitted before this one is answered, and must not be written before it.
    pub is_pipelined: bool,
    /// The size of the request, from which the needed memory is estimated.
    pub request_bytes: usize,
}

/// Lets a retry with an `Idempotency-Key` reach the same partitions as the first attempt, even if partitions were added
/// in between.
#[derive(Debug, Clone, Copy)]
pub struct KeyRouting {
    /// The topic's partition count when the idempotency key was looked up.
    pub(super) known: u32,
    /// The partition count used to assign records to partitions. A retry uses the count of its first attempt.
    pub(super) used: u32,
}

impl KeyRouting {
    /// Determines over how many partitions a request with an idempotency key spreads its records. Uses
    /// `options.routing` if it is set, and otherwise the partition count with which the topic was created. Returns
    /// `None` if the request has no idempotency key or names its partition.
    pub(super) fn of(topic: &Topic, options: &ProduceOptions) -> Option<Self> {
        let first = topic.growth.first().unwrap_or(topic.partition_count());
        options.routed_key().map(|_| options.routing.unwrap_or(Self { known: first, used: first }))
    }
}

/// Returns the namespace in which a request's idempotency key is looked up. `partitions` is the partition count used to
/// route the request's records, or `None` if the request names its partition.
pub(super) fn key_scope(topic: &Topic, partitions: Option<u32>) -> KeyScope {
    KeyScope {
        topic: topic.id,
        partitions: partitions.filter(|count| topic.growth.first().is_some_and(|first| first != *count)),
    }
}

impl ProduceOptions {
    fn routed_key(&self) -> Option<&str> {
        match &self.identity {
            RequestIdentity::Key(key) if self.partition.is_none() => Some(key),
            _ => None,
        }
    }
}

/// Sends a retry with an `Idempotency-Key` to the same partitions as its first attempt, even if partitions were added
/// in between.
///
/// The gateway looks up the key in the old partitions to learn which partition count the first attempt used. After this
/// lookup, those partitions reject new requests that use the old count, so a delayed first attempt cannot create
/// duplicates.
impl Gateway {
    /// Sets `options.routing` so that a retry reaches the same partitions as its first attempt, even if partitions were
    /// added. This applies to requests that have an `Idempotency-Key` and name no partition. Call this before
    /// [`Gateway::produce`].
    ///
    /// # Errors
    /// As [`Gateway::produce`]; [`Error::LeaderUnavailable`] if partitions were added recently and an old partition
    /// does not respond.
    pub async fn route(&self, topic: &Topic, mut options: ProduceOptions) -> Result<ProduceOptions, Error> {
        let Some(key) = options.routed_key() else { return Ok(options) };
        let topic = self.topic_for_records(topic.name.as_str())?;
        let known = topic.partition_count();
        let earlier = Vec::from_iter(topic.growth.recent(self.clock().bounds().earliest, topic.config.key_window_ms));

        let first_used = if earlier.is_empty() {
            None
        } else {
            Box::pin(self.find_key(&topic, &earlier, &self.own_key(key), options.piece)).await?
        };
        options.routing = Some(KeyRouting { known, used: first_used.unwrap_or(known) });
        Ok(options)
    }

    /// Looks for an earlier request with this idempotency key, and returns how many partitions the topic had at that
    /// time. `earlier` lists the topic's previous partition counts.
    async fn find_key(&self, topic: &Topic, earlier: &[u32], key: &str, piece: u64) -> Result<Option<u32>, Error> {
        let image = self.metadata().image;
        let id_with =
            |count: &u32| Ok(producer_of_key(&image, self.caller(), key_scope(topic, Some(*count)), key, piece, 0)?.id);
        let ids = earlier.iter().map(id_with).collect::<Result<Vec<_>, Error>>()?;
        let old_partitions = (0..earlier.iter().copied().max().unwrap_or(0)).map(PartitionIndex::new).collect();

        let found = self.broker.leaders().find_key(topic, old_partitions, &ids).await?;
        Ok(ids.iter().zip(earlier).find(|(id, _)| Some(**id) == found).map(|(_, count)| *count))
    }
}
