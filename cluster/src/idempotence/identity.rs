//! Derives a producer id, epoch and sequence from an idempotency key or a producer name. These values are stored in the
//! logs, so a retry must get the same values on every node and in every release.

use std::fmt;

use tidegate_model::error::{Error, Violation};
use tidegate_model::metadata::image::{ClusterSecret, MetadataImage};
use tidegate_model::security::principal::Principal;
use tidegate_types::producer_id::{FIRST_ASSIGNED_EPOCH, IDEMPOTENCY_KEY_IDS, epoch_in_batch};
use tidegate_types::{PartitionIndex, ProducerSequence, TopicId};
use twox_hash::XxHash3_64;

/// A keyed hash of a request's content (XXH3). It distinguishes a retry from another request with the same key.
#[derive(Clone)]
pub struct ContentHash(u64);

impl ContentHash {
    /// Starts a new hash, seeded from the cluster's secret.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if the cluster has no secret yet.
    pub(crate) fn new(image: &MetadataImage) -> Result<Self, Error> {
        Ok(Self(secret(image)?.content_seed()))
    }

    /// Adds a field. The hash so far is used as the seed, so field boundaries affect the result.
    pub fn field(&mut self, bytes: &[u8]) {
        self.0 = XxHash3_64::oneshot_with_seed(self.0, bytes);
    }

    /// Returns the upper 31 bits of the hash, which are stored as the batch's sequence number.
    pub fn finish(self) -> i32 {
        i32::try_from(self.0 >> 33).unwrap_or(i32::MAX)
    }
}

impl fmt::Debug for ContentHash {
    /// Keeps the seed, a part of the secret, out of logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ContentHash(…)")
    }
}

fn secret(image: &MetadataImage) -> Result<ClusterSecret, Error> {
    image.secret.ok_or(Error::LeaderUnavailable)
}

/// The scope of an `Idempotency-Key`. The same key in another topic identifies a different request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyScope {
    pub(crate) topic: TopicId,
    /// The partition count with which the request was routed; `None` for the count with which the topic was created.
    /// The count is part of the key's scope so that a retry can find out which count the first attempt used.
    pub(crate) partitions: Option<u32>,
}

/// Derives the producer id, epoch and sequence by which a request with an `Idempotency-Key` is deduplicated. A request
/// can be written in several parts: `piece` is the part's number, and `content` is its [`ContentHash`].
///
/// # Errors
/// [`Error::LeaderUnavailable`] if the cluster has no secret yet.
pub(crate) fn producer_of_key(
    image: &MetadataImage,
    principal: &Principal,
    scope: KeyScope,
    key: &str,
    piece: u64,
    content: i32,
) -> Result<ProducerSequence, Error> {
    let topic = scope.topic.get();
    let partitions = scope.partitions.unwrap_or(0).to_be_bytes();
    let fields = [principal.name().as_bytes(), topic.as_bytes(), key.as_bytes(), &piece.to_be_bytes(), &partitions];
    let fields = if scope.partitions.is_some() { &fields[..] } else { &fields[..4] };
    Ok(ProducerSequence { id: secret(image)?.derive_id(IDEMPOTENCY_KEY_IDS, fields), epoch: 0, sequence: content })
}

/// Derives the producer id, epoch and sequence for records from a producer that identifies itself by name.
///
/// # Errors
/// [`Error::ProducerFenced`] if the name is registered with a later epoch; [`Error::Invalid`] if the epoch was not
/// assigned; [`Error::LeaderUnavailable`] if the cluster has no secret yet.
pub(crate) fn producer_of_name(
    image: &MetadataImage,
    name: &str,
    epoch: i64,
    sequence: i32,
) -> Result<ProducerSequence, Error> {
    let id = match image.producers.get(name) {
        None if epoch < FIRST_ASSIGNED_EPOCH => secret(image)?.id_of_name(name),
        Some(bound) if epoch == bound.epoch => bound.producer_id,
        Some(bound) if epoch < bound.epoch => return Err(Error::ProducerFenced { current: bound.epoch }),
        _ => {
            let detail = format!(
                "this epoch was not assigned to the producer; an epoch of {FIRST_ASSIGNED_EPOCH} or higher must be \
                 requested with PUT /v1/producers/{{name}}"
            );
            return Err(Error::Invalid(vec![Violation {
                pointer: "Producer-Epoch".to_owned(),
                code: "epoch-not-given",
                detail,
            }]));
        }
    };
    Ok(ProducerSequence { id, epoch: epoch_in_batch(epoch), sequence })
}

/// Chooses the partition for keyless records of an idempotent request, so that a retry goes to the same partition.
pub(crate) fn partition_of_producer(producer: ProducerSequence, partition_count: u32) -> PartitionIndex {
    let hash = (producer.id & (IDEMPOTENCY_KEY_IDS - 1)).cast_unsigned();
    PartitionIndex::new(u32::try_from(hash % u64::from(partition_count.max(1))).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::idempotence::producer_ids::id_of_number;

    /// Ids and hashes are equal to those in existing logs. The expected values come from other implementations of both
    /// hashes.
    #[test]
    fn hashes_never_change() {
        let mut bytes = [0; 32];
        (0..).zip(&mut bytes).for_each(|(n, byte)| *byte = n);
        let secret = ClusterSecret::new(bytes);
        let image = MetadataImage { secret: Some(secret), ..MetadataImage::default() };
        let scope = KeyScope { topic: TopicId::new(uuid::Uuid::from_u128(7)), partitions: None };
        let id_of_key = |piece| producer_of_key(&image, &Principal::ANONYMOUS, scope, "k", piece, 0).unwrap().id;
        let ids = [3_528_772_265_397_908_704, 6_597_072_189_154_371_190, 5_676_814_576_746_476_022];
        assert_eq!([secret.id_of_name("meter-7"), id_of_key(0), id_of_key(1)], ids);
        let content = |fields: &[&[u8]]| {
            let mut hash = ContentHash::new(&image).unwrap();
            fields.iter().for_each(|field| hash.field(field));
            hash.finish()
        };
        assert_eq!(
            [content(&[b"ab"]), content(&[b"a", b"b"]), content(&[&[7; 100_000]])],
            [1_639_377_544, 226_992_121, 1_076_785_600]
        );
        assert_ne!(
            id_of_number(&secret, 5),
            id_of_number(&ClusterSecret::new([0; 32]), 5),
            "another cluster has other ids"
        );
    }
}
