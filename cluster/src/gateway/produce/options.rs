//! The options of a produce, and the routing of a request with an `Idempotency-Key`.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::Operation;
use tidegate_types::{Offset, PartitionIndex};

use super::request_identity::RequestIdentity;
use crate::gateway::Gateway;
use crate::idempotence::{KeyScope, producer_of_key};
use crate::stored::append::Acks;

/// What applies to all records of a produce.
#[derive(Debug, Clone, Default)]
pub struct ProduceOptions {
    /// How a retry is recognised.
    pub identity: RequestIdentity,
    /// The number of the first record, if one request is written in several pieces. Each piece has an identity of its
    /// own.
    pub piece: u64,
    /// The number of records that the request can have, if those for one partition may take several batches. They are
    /// still written together. `None` for [`tidegate_types::Limits::records_per_request`] and one batch.
    pub divisible_records: Option<usize>,
    /// The partition of all records.
    pub partition: Option<PartitionIndex>,
    /// The records are written only if `partition` has no record at or after this offset, and has reached it.
    pub expected_offset: Option<Offset>,
    /// The partition of records without a key; `None` lets the gateway choose.
    pub keyless_partition: Option<PartitionIndex>,
    /// The result of [`crate::gateway::Gateway::route`].
    pub routing: Option<KeyRouting>,
    /// When the produce is acknowledged.
    pub acks: Acks,
    /// How long the records wait for a leader on another node; `None` for some seconds.
    pub timeout: Option<Duration>,
    /// Whether later requests may be submitted before this one is answered, and must not be written before it.
    pub is_pipelined: bool,
    /// The size of the request, from which the needed memory is estimated.
    pub request_bytes: usize,
}

/// The numbers of partitions for a request with an `Idempotency-Key` whose partitions the gateway chooses.
#[derive(Debug, Clone, Copy)]
pub struct KeyRouting {
    /// The number that the topic had when the key was looked for.
    pub(super) known: u32,
    /// The number over which the records are spread.
    pub(super) used: u32,
}

impl KeyRouting {
    /// The routing of a request; `None` if it needs none. One that has not looked for its key knows only the topic's
    /// first number.
    pub(super) fn of(topic: &Topic, options: &ProduceOptions) -> Option<Self> {
        let first = topic.growth.first().unwrap_or(topic.partition_count());
        options.routed_key().map(|_| options.routing.unwrap_or(Self { known: first, used: first }))
    }
}

/// The scope of keys whose records are spread over `partitions`. `None` is a request that names its partition.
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

/// Finds the number of partitions with which a request with an `Idempotency-Key` was first written, so that its retry
/// goes the same way.
///
/// After partitions were added, the gateway asks the old partitions for the key. A partition that has answered takes no
/// new request from a gateway that does not know of the change. So a first attempt that is still on its way is either
/// found or refused.
impl Gateway {
    /// Completes the options of a request that may have an `Idempotency-Key` and no partition. It comes before
    /// [`Gateway::produce`].
    ///
    /// # Errors
    /// As [`Gateway::produce`]; [`Error::LeaderUnavailable`] if partitions were added lately, and an old one does not
    /// answer.
    pub async fn route(&self, topic: &Topic, mut options: ProduceOptions) -> Result<ProduceOptions, Error> {
        let Some(key) = options.routed_key() else { return Ok(options) };
        let topic = self.topic_for(Operation::Write, topic.name.as_str())?;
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

    /// The one of the `earlier` numbers of partitions with which a key was written.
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
