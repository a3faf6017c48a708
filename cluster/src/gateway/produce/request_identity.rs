//! How a retry of a request is recognised.

use tidegate_model::error::Error;
use tidegate_types::{PartitionIndex, ProducerSequence};

use crate::gateway::Gateway;
use crate::idempotence::{ContentHash, KeyScope, partition_of_producer, producer_of_key, producer_of_name};

/// How a retry of a request is recognised.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum RequestIdentity {
    /// It is not: a retry is written again.
    #[default]
    None,
    /// By a key that the client chose for this request.
    Key(String),
    /// By the producer, and the number of records that it has sent to the partition before.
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
    /// Whether a retry is written again.
    pub fn is_none(&self) -> bool {
        *self == Self::None
    }

    /// Whether the client chose a key for the request.
    pub fn is_key(&self) -> bool {
        matches!(self, Self::Key(_))
    }
}

/// The stamp of the records of a request. That of a request with a key depends on its content, which is added while the
/// request is read.
#[derive(Debug)]
pub(super) struct RequestProducer {
    producer: ProducerSequence,
    content: Option<ContentHash>,
}

impl RequestProducer {
    /// The stamp of the piece `piece` of a request, without content; `None` for a request without an identity.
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

    /// Adds a field of the content that a retry must repeat.
    pub(super) fn add_content(&mut self, field: &[u8]) {
        if let Some(content) = &mut self.content {
            content.field(field);
        }
    }

    /// The content so far and `field`, as the sequence of a stamp.
    pub(super) fn content_with(&self, field: &[u8]) -> i32 {
        let mut content = self.content.clone();
        content.iter_mut().for_each(|content| content.field(field));
        content.map_or(self.producer.sequence, ContentHash::finish)
    }

    /// The stamp with the content so far.
    pub(super) fn finish(&self) -> ProducerSequence {
        match &self.content {
            Some(content) => ProducerSequence { sequence: content.clone().finish(), ..self.producer },
            None => self.producer,
        }
    }
}
