//! Encodes and decodes Kafka's `ConsumerProtocolSubscription` and `ConsumerProtocolAssignment`. Later versions of these
//! formats only append fields. Partitions that do not exist are ignored.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_types::limits::GROUP_NAME_CHARACTERS_MAX;
use tidegate_types::{PartitionIndex, TopicName};

use crate::coordinator::wire::{Reader, WireError, Writer};
use crate::groups::assignor::Assignment;
use crate::groups::kafka_calls::AssignedTopic;

/// The maximum number of topics in a subscription. The limit bounds memory usage, because a decoded topic name can take
/// ten times as much memory as its encoding.
const TOPICS_MAX: i32 = 50_000;

/// The subscription that a classic consumer sends as its `JoinGroup` metadata.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ConsumerSubscription {
    pub topics: BTreeSet<TopicName>,
    pub(crate) has_user_data: bool,
    /// The partitions that the member keeps reading while it rejoins.
    pub owned: Assignment,
    pub rack: Option<String>,
}

impl ConsumerSubscription {
    pub fn decode(bytes: &[u8], image: &MetadataImage) -> Result<Self, WireError> {
        let mut fields = Reader::new(bytes);
        let version = fields.i16()?;
        let count = fields.i32()?;
        if count > TOPICS_MAX {
            return Err(WireError::OutOfRange);
        }

        let mut subscription = Self::default();
        for _ in 0..count {
            subscription.topics.extend(TopicName::new(fields.string()?).ok());
        }
        subscription.has_user_data = !fields.bytes()?.is_empty();

        // Some clients declare version 1 but write the fields of version 0.
        if version >= 1 && !fields.is_empty() {
            subscription.owned = partitions(&mut fields, image)?;
        }
        if version >= 3 {
            let _generation = fields.i32()?;
            let rack = fields.nullable_string()?.filter(|rack| (1..=GROUP_NAME_CHARACTERS_MAX).contains(&rack.len()));
            subscription.rack = rack.map(str::to_owned);
        }
        Ok(subscription)
    }
}

/// The assignment of a classic consumer.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerAssignment {
    pub partitions: Assignment,
    pub(crate) has_user_data: bool,
}

impl ConsumerAssignment {
    pub(crate) fn decode(bytes: &[u8], image: &MetadataImage) -> Result<Self, WireError> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }

        let mut fields = Reader::new(bytes);
        let _version = fields.i16()?;
        Ok(Self { partitions: partitions(&mut fields, image)?, has_user_data: !fields.bytes()?.is_empty() })
    }

    /// Writes version 0, which all clients read.
    pub(crate) fn encode(topics: &[AssignedTopic]) -> Bytes {
        let mut fields = Writer::new(0);
        fields.count(topics.len());
        for topic in topics {
            fields.string(topic.name.as_str());
            fields.count(topic.partitions.len());
            topic.partitions.iter().for_each(|partition| fields.i32(partition.get().cast_signed()));
        }
        fields.bytes(&[]);
        fields.finish().into()
    }
}

fn partitions(fields: &mut Reader<'_>, image: &MetadataImage) -> Result<Assignment, WireError> {
    let mut assignment = Assignment::new();
    for _ in 0..fields.i32()? {
        let topic = image.topic(fields.string()?);
        for _ in 0..fields.i32()? {
            let number = fields.i32()?.cast_unsigned();
            if let Some(topic) = topic.filter(|topic| number < topic.partition_count()) {
                assignment.entry(topic.id).or_default().insert(PartitionIndex::new(number));
            }
        }
    }
    Ok(assignment)
}
