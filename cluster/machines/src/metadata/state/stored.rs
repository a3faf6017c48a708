//! Converts the metadata state to and from stored records and snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_model::metadata::version;
use tidegate_model::security::AuditOutbox;
use tidegate_storage::kv::MetadataKey;
use tidegate_types::{PartitionIndex, TopicId};

use super::{MetadataState, partition_keys};
use crate::metadata::codec::{self, CodecError};
use crate::metadata::records::{self, NodeRecord, PartitionRecord, ProducerRecord, StateRecord, TopicRecord};

impl MetadataState {
    /// Encodes the metadata entry to store under `key`; `None` if the entry does not exist.
    pub fn record(&self, key: &MetadataKey) -> Option<Vec<u8>> {
        match key {
            MetadataKey::Cluster => {
                records::cluster_record(&self.image).map(|record| codec::encode_as(record.version, &record))
            }
            MetadataKey::Node(id) => self.image.nodes.get(id).map(|node| codec::encode(&NodeRecord::from(node))),
            MetadataKey::Topic(id) => self.topic(*id).map(|topic| codec::encode(&TopicRecord::from(topic.as_ref()))),
            MetadataKey::Producer(name) => {
                self.image.producers.get(name).map(|producer| codec::encode(&ProducerRecord::of(name, producer)))
            }
            MetadataKey::Account(key) if AuditOutbox::is_key(key) => {
                self.image.audit_outbox.record(key).map(codec::encode)
            }
            MetadataKey::Account(key) => self.image.accounts.record(key).map(|record| codec::encode(&record)),
            MetadataKey::Queue(name) => self.image.queues.get(name.as_str()).map(codec::encode),
            MetadataKey::Partition(id, index) => partition_record(self.topic(*id)?, *index),
        }
    }

    /// The storage keys of all metadata entries.
    pub fn keys(&self) -> Vec<MetadataKey> {
        let cluster = self.image.cluster_id.map(|_| MetadataKey::Cluster);
        let nodes = self.image.nodes.keys().copied().map(MetadataKey::Node);
        let producers = self.image.producers.iter().map(|(name, _)| MetadataKey::Producer(name.clone()));
        let topics = self.names.keys().copied().map(MetadataKey::Topic);
        let accounts = self.image.accounts.keys().map(MetadataKey::Account);
        let events = self.image.audit_outbox.all().map(|waiting| MetadataKey::Account(waiting.key()));
        let queues = self.image.queues.keys().map(|name| MetadataKey::Queue(name.to_string()));
        let partitions =
            self.image.topics.values().flat_map(|topic| partition_keys(topic.id, 0..topic.partition_count()));
        let others = producers.chain(accounts).chain(events).chain(queues).chain(partitions);
        cluster.into_iter().chain(nodes).chain(topics).chain(others).collect()
    }

    /// Restores the state from its records.
    ///
    /// # Errors
    /// [`CodecError`] if a record is damaged or comes from a newer version, or if the partition records do not match
    /// the topic records.
    pub fn from_records(stored: &[(MetadataKey, Vec<u8>)]) -> Result<Self, CodecError> {
        let mut partitions = BTreeMap::<TopicId, BTreeMap<PartitionIndex, &[u8]>>::new();
        for (key, record) in stored {
            if let MetadataKey::Partition(id, index) = key {
                partitions.entry(*id).or_default().insert(*index, record.as_slice());
            }
        }

        let mut state = Self::default();
        for (key, record) in stored {
            match key {
                MetadataKey::Cluster => state.restore_cluster(&codec::decode("the cluster's record", record)?),
                MetadataKey::Node(_) => {
                    let record: NodeRecord = codec::decode("a node's record", record)?;
                    state.put_node(record.into());
                }
                MetadataKey::Topic(id) => {
                    let record: TopicRecord = codec::decode("a topic's record", record)?;
                    let own = decode_partitions(&record, &partitions.remove(id).unwrap_or_default())?;
                    state.restore_topic(record, own)?;
                }
                MetadataKey::Partition(..) => {}
                MetadataKey::Producer(_) => {
                    let record: ProducerRecord = codec::decode("a producer's record", record)?;
                    state.put_producer(&record);
                }
                MetadataKey::Account(key) if AuditOutbox::is_key(key) => {
                    state.image_mut().audit_outbox.insert(codec::decode("an audit event's record", record)?);
                }
                MetadataKey::Account(_) => Arc::make_mut(&mut state.image_mut().accounts)
                    .restore(codec::decode("an account's record", record)?),
                MetadataKey::Queue(_) => state.insert_queue(codec::decode("a queue's record", record)?),
            }
        }
        match partitions.keys().next() {
            Some(id) => Err(mismatch(format!("there are partition records for the unknown topic id {id}"))),
            None => Ok(state),
        }
    }

    fn restore_topic(&mut self, topic: TopicRecord, partitions: Vec<PartitionRecord>) -> Result<(), CodecError> {
        let TopicRecord { name, partition_count, .. } = &topic;
        let record_count = partitions.len();
        if record_count != *partition_count as usize {
            return Err(mismatch(format!(
                "topic '{name}' has {partition_count} partitions, but {record_count} records"
            )));
        }
        let topic = topic.topic(partitions, &self.image.topic_defaults);
        self.put_topic(Arc::new(topic));
        Ok(())
    }

    /// Encodes an image as a snapshot.
    pub fn snapshot_of(image: &MetadataImage) -> Vec<u8> {
        codec::encode_as(image.cluster_version.max(version::FIRST), &StateRecord::of(image))
    }

    /// Restores the state from a snapshot that [`MetadataState::snapshot_of`] has made.
    ///
    /// # Errors
    /// [`CodecError`] if the snapshot is damaged or comes from a newer version.
    pub fn from_snapshot(snapshot: &[u8]) -> Result<Self, CodecError> {
        let record: StateRecord = codec::decode("a metadata snapshot", snapshot)?;
        let mut state = Self::default();
        if let Some(cluster) = &record.cluster {
            state.restore_cluster(cluster);
        }
        for node in record.nodes {
            state.put_node(node.into());
        }
        for stored in record.topics {
            state.restore_topic(stored.topic, stored.partitions)?;
        }
        for producer in &record.producers {
            state.put_producer(producer);
        }
        for queue in record.queues {
            state.insert_queue(queue);
        }
        for waiting in record.audit_outbox {
            state.image_mut().audit_outbox.insert(waiting);
        }
        for account in record.accounts {
            Arc::make_mut(&mut state.image_mut().accounts).restore(account);
        }
        Ok(state)
    }
}

/// Encodes the record of a partition; `None` if the topic has no such partition.
pub(super) fn partition_record(topic: &Topic, index: PartitionIndex) -> Option<Vec<u8>> {
    topic.partition(index).map(|partition| codec::encode(&PartitionRecord::from(partition)))
}

/// Decodes the partition records of a topic. Fails if their indexes have a gap.
fn decode_partitions(
    topic: &TopicRecord,
    stored: &BTreeMap<PartitionIndex, &[u8]>,
) -> Result<Vec<PartitionRecord>, CodecError> {
    let mut partitions = Vec::with_capacity(stored.len());
    for (expected, (index, record)) in (0_u32..).zip(stored) {
        if index.get() != expected {
            return Err(mismatch(format!("partition {expected} of topic '{}' has no record", topic.name)));
        }
        partitions.push(codec::decode("a partition's record", record)?);
    }
    Ok(partitions)
}

fn mismatch(reason: String) -> CodecError {
    CodecError::Malformed { what: "the metadata", reason }
}
