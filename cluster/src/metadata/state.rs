//! Applies commands to the metadata. The result depends only on the state and the command: no clock, no randomness, no I/O. All nodes
//! that apply the same log therefore have the same state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_storage::kv::MetadataKey;
use tidegate_types::{LeaderEpoch, NodeId, TopicId, TopicName, cluster_config};

use super::codec::{self, CodecError};
use super::command::{Command, CommandRejection, CommandResult};
use super::image::{MetadataImage, Node, PartitionState, Producer, Topic};
use super::records::{self, ClusterRecord, NodeRecord, ProducerRecord, StateRecord, TopicRecord};

/// The metadata after the entries that were applied so far.
///
/// Readers share the image. A change copies it, but not the topics that stay as they are.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MetadataState {
    image: Arc<MetadataImage>,
    names: BTreeMap<TopicId, TopicName>,
}

/// The result of a command, and the records that it has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "what has changed must be stored"]
pub struct Applied {
    /// The result for the proposer.
    pub outcome: CommandResult,
    /// The keys whose [`MetadataState::record`] has changed.
    pub changed: Vec<MetadataKey>,
}

impl MetadataState {
    /// The current image.
    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    /// Applies the command of entry `index`. A rejected command changes nothing.
    pub fn apply(&mut self, index: u64, command: &Command) -> Applied {
        match self.try_apply(index, command) {
            Ok(changed) => Applied { outcome: CommandResult::Done { version: index }, changed },
            Err(refusal) => Applied { outcome: CommandResult::Refused(refusal), changed: Vec::new() },
        }
    }

    fn try_apply(&mut self, index: u64, command: &Command) -> Result<Vec<MetadataKey>, CommandRejection> {
        let changed = match command {
            Command::InitCluster { cluster_id, secret } => self.init_cluster(&ClusterRecord {
                cluster_id: *cluster_id,
                secret: *secret,
                claimed_producers: 0,
                retired_epoch: 0,
                config: None,
            }),
            Command::RegisterNode { node_id, client_address, peer_address, rack, directory_id } => Ok(self.register_node(Node {
                node_id: *node_id,
                client_address: client_address.clone(),
                peer_address: peer_address.clone(),
                rack: rack.clone(),
                directory_id: *directory_id,
                broker_epoch: index,
            })),
            Command::RaiseLeaderEpochs { leader, above } => return Ok(self.raise_leader_epochs(*leader, *above)),
            Command::CreateTopic { id, name, created_at, assignments, replication_factor, overrides } => {
                let partitions = self.new_partitions(assignments)?;
                self.create_topic(Topic {
                    id: *id,
                    name: name.clone(),
                    partitions,
                    replication_factor: *replication_factor,
                    overrides: overrides.clone(),
                    config: records::typed(&self.image.topic_defaults, overrides),
                    created_at: *created_at,
                })
            }
            Command::AlterTopic { id, partition_count, added, set, unset } => self.alter_topic(*id, |state, topic| {
                if !added.is_empty() && topic.partition_count() != *partition_count {
                    return Err(CommandRejection::PartitionsChanged { actual: topic.partition_count() });
                }
                if !added.is_empty() {
                    topic.partitions.extend(state.new_partitions(added)?);
                }
                change(&mut topic.overrides, set, unset);
                topic.config = records::typed(&state.image.topic_defaults, &topic.overrides);
                Ok(())
            }),
            Command::DeleteTopic { id } => self.delete_topic(*id),
            Command::ClaimProducerIds { first, count } => self.claim_producer_ids(*first, *count),
            Command::BindProducer { name, producer_id, epoch } => {
                self.bind_producer(name, Producer { producer_id: *producer_id, epoch: *epoch })
            }
            Command::UnbindProducer { name, retired_epoch } => return self.unbind_producer(name, *retired_epoch),
            Command::SeedClusterConfig { config } => self.seed_cluster_config(config),
            Command::AlterClusterConfig { set, unset } => self.alter_cluster_config(set, unset),
        };
        changed.map(|changed| vec![changed])
    }

    fn init_cluster(&mut self, cluster: &ClusterRecord) -> Result<MetadataKey, CommandRejection> {
        if self.image.cluster_id.is_some() {
            return Err(CommandRejection::ClusterExists);
        }
        self.restore_cluster(cluster);
        Ok(MetadataKey::Cluster)
    }

    fn seed_cluster_config(&mut self, config: &BTreeMap<String, String>) -> Result<MetadataKey, CommandRejection> {
        if self.image.config.is_some() {
            return Err(CommandRejection::ClusterConfigExists);
        }
        self.alter_cluster_config(config, &BTreeSet::new())
    }

    fn alter_cluster_config(&mut self, set: &BTreeMap<String, String>, unset: &BTreeSet<String>) -> Result<MetadataKey, CommandRejection> {
        if self.image.cluster_id.is_none() {
            return Err(CommandRejection::ClusterNotFound);
        }
        let mut config = self.image.config.clone().unwrap_or_default();
        change(&mut config, set, unset);
        self.configure(Some(config));
        Ok(MetadataKey::Cluster)
    }

    /// Replaces the cluster's configs and recomputes the typed configs of all topics. Topics whose configs do not change stay shared.
    fn configure(&mut self, config: Option<BTreeMap<String, String>>) {
        let image = self.image_mut();
        image.topic_defaults = config.as_ref().map(cluster_config::topic_defaults).unwrap_or_default();
        image.config = config;
        for topic in image.topics.values_mut() {
            let config = records::typed(&image.topic_defaults, &topic.overrides);
            if config != topic.config {
                Arc::make_mut(topic).config = config;
            }
        }
    }

    fn register_node(&mut self, node: Node) -> MetadataKey {
        let key = MetadataKey::Node(node.node_id);
        self.image_mut().nodes.insert(node.node_id, node);
        key
    }

    fn raise_leader_epochs(&mut self, leader: NodeId, above: LeaderEpoch) -> Vec<MetadataKey> {
        let is_led = |partition: &PartitionState| partition.leader == Some(leader);
        let mut changed = Vec::new();
        for topic in self.image_mut().topics.values_mut().filter(|topic| topic.partitions.iter().any(is_led)) {
            for partition in Arc::make_mut(topic).partitions.iter_mut().filter(|partition| is_led(partition)) {
                partition.leader_epoch = LeaderEpoch::new(partition.leader_epoch.max(above).get().saturating_add(1));
            }
            changed.push(MetadataKey::Topic(topic.id));
        }
        changed
    }

    fn create_topic(&mut self, topic: Topic) -> Result<MetadataKey, CommandRejection> {
        // The id is checked too, because a command that was sent twice must not create two topics.
        if self.image.topics.contains_key(&topic.name) || self.names.contains_key(&topic.id) {
            return Err(CommandRejection::TopicExists);
        }
        let key = MetadataKey::Topic(topic.id);
        self.put_topic(Arc::new(topic));
        Ok(key)
    }

    fn alter_topic(
        &mut self,
        id: TopicId,
        change: impl FnOnce(&Self, &mut Topic) -> Result<(), CommandRejection>,
    ) -> Result<MetadataKey, CommandRejection> {
        let mut topic = Topic::clone(self.topic(id).ok_or(CommandRejection::TopicNotFound)?);
        change(self, &mut topic)?;
        self.put_topic(Arc::new(topic));
        Ok(MetadataKey::Topic(id))
    }

    fn delete_topic(&mut self, id: TopicId) -> Result<MetadataKey, CommandRejection> {
        let name = self.names.remove(&id).ok_or(CommandRejection::TopicNotFound)?;
        self.image_mut().topics.remove(&name);
        Ok(MetadataKey::Topic(id))
    }

    fn claim_producer_ids(&mut self, first: i64, count: u32) -> Result<MetadataKey, CommandRejection> {
        if self.image.cluster_id.is_none() {
            return Err(CommandRejection::ProducerIdsClaimed { next: 0 });
        }
        self.image_mut().producers.claim(first, count)?;
        Ok(MetadataKey::Cluster)
    }

    fn bind_producer(&mut self, name: &str, producer: Producer) -> Result<MetadataKey, CommandRejection> {
        let image = self.image_mut();
        image.producers.bind(name, producer, image.secret)?;
        Ok(MetadataKey::Producer(name.to_owned()))
    }

    fn unbind_producer(&mut self, name: &str, retired_epoch: i64) -> Result<Vec<MetadataKey>, CommandRejection> {
        let image = self.image_mut();
        image.producers.unbind(name, retired_epoch, image.secret)?;
        Ok(vec![MetadataKey::Producer(name.to_owned()), MetadataKey::Cluster])
    }

    fn put_producer(&mut self, record: &ProducerRecord) {
        let image = self.image_mut();
        image.producers.insert(&record.name, record.producer(), image.secret);
    }

    /// The state of new partitions with these replicas. They are empty, so all replicas are in sync, and the first one leads.
    fn new_partitions(&self, assignments: &[Vec<NodeId>]) -> Result<Vec<PartitionState>, CommandRejection> {
        if assignments.is_empty() {
            return Err(CommandRejection::BadAssignment);
        }
        assignments.iter().map(|replicas| self.new_partition(replicas)).collect()
    }

    fn new_partition(&self, replicas: &[NodeId]) -> Result<PartitionState, CommandRejection> {
        if let Some(unknown) = replicas.iter().find(|node_id| !self.image.nodes.contains_key(node_id)) {
            return Err(CommandRejection::UnknownNode { node_id: *unknown });
        }
        let distinct: BTreeSet<_> = replicas.iter().collect();
        if replicas.is_empty() || distinct.len() != replicas.len() {
            return Err(CommandRejection::BadAssignment);
        }
        Ok(PartitionState {
            replicas: replicas.to_vec(),
            in_sync: replicas.to_vec(),
            leader: replicas.first().copied(),
            leader_epoch: LeaderEpoch::ZERO,
        })
    }

    fn topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.image.topics.get(self.names.get(&id)?)
    }

    fn put_topic(&mut self, topic: Arc<Topic>) {
        self.names.insert(topic.id, topic.name.clone());
        self.image_mut().topics.insert(topic.name.clone(), topic);
    }

    fn restore_cluster(&mut self, cluster: &ClusterRecord) {
        let image = self.image_mut();
        image.cluster_id = Some(cluster.cluster_id);
        image.secret = Some(cluster.secret);
        image.producers.claimed = cluster.claimed_producers;
        image.producers.retired_epoch = cluster.retired_epoch;
        self.configure(cluster.config.clone());
    }

    fn image_mut(&mut self) -> &mut MetadataImage {
        Arc::make_mut(&mut self.image)
    }
}

/// The stored form.
impl MetadataState {
    /// The record of `key`; `None` if there is none.
    pub fn record(&self, key: &MetadataKey) -> Option<Vec<u8>> {
        match key {
            MetadataKey::Cluster => records::cluster_record(&self.image).map(|record| codec::encode(&record)),
            MetadataKey::Node(id) => self.image.nodes.get(id).map(|node| codec::encode(&NodeRecord::from(node))),
            MetadataKey::Topic(id) => self.topic(*id).map(|topic| codec::encode(&TopicRecord::from(topic.as_ref()))),
            MetadataKey::Producer(name) => {
                self.image.producers.get(name).map(|producer| codec::encode(&ProducerRecord::of(name, producer)))
            }
        }
    }

    /// All keys that have a record.
    pub fn keys(&self) -> Vec<MetadataKey> {
        let cluster = self.image.cluster_id.map(|_| MetadataKey::Cluster);
        let nodes = self.image.nodes.keys().copied().map(MetadataKey::Node);
        let producers = self.image.producers.iter().map(|(name, _)| MetadataKey::Producer(name.clone()));
        cluster.into_iter().chain(nodes).chain(self.names.keys().copied().map(MetadataKey::Topic)).chain(producers).collect()
    }

    /// Restores the state from its records.
    ///
    /// # Errors
    /// [`CodecError`] if a record is damaged or comes from a newer version.
    pub fn from_records(stored: &[(MetadataKey, Vec<u8>)]) -> Result<Self, CodecError> {
        let mut state = Self::default();
        for (key, record) in stored {
            match key {
                MetadataKey::Cluster => state.restore_cluster(&codec::decode("the cluster's record", record)?),
                MetadataKey::Node(_) => {
                    let record: NodeRecord = codec::decode("a node's record", record)?;
                    state.register_node(record.into());
                }
                MetadataKey::Topic(_) => {
                    let record: TopicRecord = codec::decode("a topic's record", record)?;
                    state.put_topic(Arc::new(record.topic(&state.image.topic_defaults)));
                }
                MetadataKey::Producer(_) => {
                    let record: ProducerRecord = codec::decode("a producer's record", record)?;
                    state.put_producer(&record);
                }
            }
        }
        Ok(state)
    }

    /// Encodes an image as a snapshot.
    pub fn snapshot_of(image: &MetadataImage) -> Vec<u8> {
        codec::encode(&StateRecord::of(image))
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
            state.register_node(node.into());
        }
        for topic in record.topics {
            state.put_topic(Arc::new(topic.topic(&state.image.topic_defaults)));
        }
        for producer in &record.producers {
            state.put_producer(producer);
        }
        Ok(state)
    }
}

fn change(configs: &mut BTreeMap<String, String>, set: &BTreeMap<String, String>, unset: &BTreeSet<String>) {
    configs.retain(|name, _| !unset.contains(name));
    configs.extend(set.clone());
}

#[cfg(test)]
mod tests;
