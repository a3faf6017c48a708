//! Parses the names in offset and transaction requests. Errors are returned as Kafka error codes.

use indexmap::{IndexMap, IndexSet};
use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages as wire;
use tidegate_cluster::{KafkaMember, KafkaProducer};
use tidegate_types::{GroupId, PartitionIndex, ProducerEpoch, TopicName, TopicPartition, TransactionalId};

pub fn partition(topic: &str, index: i32) -> Result<TopicPartition, i16> {
    match (TopicName::new(topic), u32::try_from(index)) {
        (Ok(topic), Ok(index)) => Ok(TopicPartition { topic, partition: PartitionIndex::new(index) }),
        _ => Err(Kafka::UnknownTopicOrPartition.code()),
    }
}

pub fn group(name: &str) -> Result<GroupId, i16> {
    GroupId::new(name).map_err(|_| Kafka::InvalidGroupId.code())
}

/// Treats an empty string as absent.
pub fn optional(text: Option<&str>) -> Option<String> {
    text.filter(|text| !text.is_empty()).map(str::to_owned)
}

pub fn member(member_id: &str, instance_id: Option<&str>, generation: i32) -> KafkaMember {
    KafkaMember { member_id: member_id.to_owned(), instance_id: optional(instance_id), generation }
}

pub fn transactional_id(name: &str) -> Result<TransactionalId, i16> {
    TransactionalId::new(name).map_err(|_| Kafka::InvalidRequest.code())
}

pub fn producer(name: &str, id: i64, epoch: i16, keeps_epoch: bool) -> Result<KafkaProducer, i16> {
    Ok(KafkaProducer { name: transactional_id(name)?, producer: ProducerEpoch { id, epoch }, keeps_epoch })
}

/// The partitions that a request lists, grouped by topic, without duplicates and in request order.
#[derive(Debug, Default)]
pub struct Partitions(pub IndexMap<wire::TopicName, IndexSet<i32>>);

impl Partitions {
    pub fn asked(topics: impl Iterator<Item = (wire::TopicName, Vec<i32>)>) -> Self {
        let mut all = Self::default();
        topics.for_each(|(name, indexes)| all.0.entry(name).or_default().extend(indexes));
        all
    }

    pub fn found<'p>(partitions: impl Iterator<Item = &'p TopicPartition>) -> Self {
        let name = |at: &TopicPartition| wire::TopicName(crate::errors::text(&at.topic));
        Self::asked(partitions.map(|at| (name(at), vec![at.partition.get().cast_signed()])))
    }

    pub fn parsed(&self) -> impl Iterator<Item = Result<TopicPartition, i16>> {
        self.0.iter().flat_map(|(name, indexes)| indexes.iter().map(move |index| partition(name, *index)))
    }

    /// Builds the per-topic entries of a response.
    pub fn respond<P, T>(
        &self,
        partition: impl Fn(&str, i32) -> P,
        topic: impl Fn(wire::TopicName, Vec<P>) -> T,
    ) -> Vec<T> {
        let respond = |(name, indexes): (&wire::TopicName, &IndexSet<i32>)| {
            topic(name.clone(), indexes.iter().map(|index| partition(name, *index)).collect())
        };
        self.0.iter().map(respond).collect()
    }
}
