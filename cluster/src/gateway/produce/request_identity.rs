//! Identifies a produce request by an idempotency key or a sequence number, so that a retry creates no duplicates.

use tidegate_model::error::Error;
use tidegate_types::{PartitionIndex, ProducerSequence};

use crate::gateway::Gateway;
use crate::idempotence::{ContentHash, KeyScope, partition_of_producer, producer_of_key, producer_of_name};

/// How a retry of a request is recognised.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum RequestIdentity {
    /// Retries are not recognised, so a retry writes the records again.
    #[default]
    None,
    /// A retry is recognised by the idempotency key that the client chose for this request.
    Key(String),
    /// A retry is recognised by its producer and sequence number, the count of records previously sent to the
    /// partition.
    Sequence {
        /// The producer's name.
        producer: String,
        /// The producer's epoch.
        epoch: i64,
        /// The sequence of the first record.
        sequence: i32,
    },
}

impl RequestIdentity {
    /// Whether the request is not deduplicated, so that a retry would write its records again.
    pub fn is_none(&self) -> bool {
        *self == Self::None
    }

    /// Whether the request has an idempotency key.
    pub fn is_key(&self) -> bool {
        matches!(self, Self::Key(_))
    }
}

/// Builds the producer id, epoch and sequence for a request's records. With an idempotency key, the sequence is a hash
/// of the content, which is computed while the request is read.
#[derive(Debug)]
pub(super) struct RequestProducer {
    producer: ProducerSequence,
    content: Option<ContentHash>,
}

impl RequestProducer {
    /// Creates the deduplication state for a request; `None` if it is not deduplicated. `piece` distinguishes the
    /// appends of a request that is written in several.
    pub(super) fn new(
        gateway: &Gateway,
        scope: KeyScope,
        identity: &RequestIdentity,
        piece: u64,
    ) -> Result<Option<Self>, Error> {
        let image = || gateway.metadata().image;
        let (producer, content) = match identity {
            RequestIdentity::None => return Ok(None),
            RequestIdentity::Key(key) => {
                (producer_of_key(&image(), gateway.caller(), scope, key, piece, 0)?, Some(ContentHash::new(&image())?))
            }
            RequestIdentity::Sequence { producer, epoch, sequence } => {
                (producer_of_name(&image(), &gateway.producer_name(producer), *epoch, *sequence)?, None)
            }
        };
        Ok(Some(Self { producer, content }))
    }

    /// The partition for records without a key.
    pub(super) fn keyless_partition(&self, partition_count: u32) -> PartitionIndex {
        partition_of_producer(self.producer, partition_count)
    }

    /// Adds a field to the hash of the request's content, which must match in a retry with the same idempotency key.
    pub(super) fn add_content(&mut self, field: &[u8]) {
        if let Some(content) = &mut self.content {
            content.field(field);
        }
    }

    /// Hashes the request's content so far together with `field`. With an idempotency key, this hash is stored in place
    /// of the batch's sequence number.
    pub(super) fn content_with(&self, field: &[u8]) -> i32 {
        let mut content = self.content.clone();
        content.iter_mut().for_each(|content| content.field(field));
        content.map_or(self.producer.sequence, ContentHash::finish)
    }

    /// Returns the producer id, epoch and sequence by which partitions recognise a retry of this request.
    pub(super) fn finish(&self) -> ProducerSequence {
        match &self.content {
            Some(content) => ProducerSequence { sequence: content.clone().finish(), ..self.producer },
            None => self.producer,
        }
    }
}
