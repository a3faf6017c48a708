//! Applies commands to the metadata. The result depends only on the state and the command: no clock, no randomness, no
//! I/O. All nodes that apply the same log therefore have the same state.
//!
//! This is the controller's state machine. A command changes nodes, topics or configs; then the rules of
//! [`election`](super::election) give each partition concerned its in-sync replicas and its leader.

mod audit;
mod history;
mod nodes;
mod partitions;
mod queues;
mod record_sum;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use tidegate_model::metadata::command::{Command, CommandRejection, CommandResult};
use tidegate_model::metadata::history::HistoryChange;
use tidegate_model::metadata::image::{
    ClusterSecret, Growth, MetadataImage, Node, PartitionList, PartitionState, Producer, Topic,
};
use tidegate_model::security::AccountChange;
use tidegate_model::security::principal::Principal;
use tidegate_storage::kv::MetadataKey;
use tidegate_types::cluster_config::ControllerConfig;
use tidegate_types::time::TimeBounds;
use tidegate_types::{
    ClusterId, LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, TopicId, TopicName, cluster_config,
};

pub use self::record_sum::RecordSum;
use super::election::Effect;
use super::records::{self, ClusterRecord, ProducerRecord};

/// The number of deleted topic ids that are remembered, so that a node that was down can remove their directories.
const DELETED_TOPICS_MAX: usize = 1_000;
/// The maximum number of groups with their own configs. All of them are stored in one record.
const GROUP_CONFIGS_MAX: usize = 1_000;

/// The metadata after all log entries applied so far.
///
/// The image is shared with readers and copied on write. Unchanged topics and partitions are not copied, and
/// cloning the state copies nothing.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MetadataState {
    image: Arc<MetadataImage>,
    names: Arc<BTreeMap<TopicId, TopicName>>,
}

/// What a command has changed so far.
#[derive(Debug, Default)]
struct Changes {
    keys: BTreeSet<MetadataKey>,
    effects: Vec<Effect>,
}

impl Changes {
    fn add(&mut self, key: MetadataKey) {
        self.keys.insert(key);
    }
}

/// The result of a command, and the records that it has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "what has changed must be stored"]
pub struct Applied {
    /// The result to return to the node that proposed the command.
    pub outcome: CommandResult,
    /// The keys whose [`MetadataState::record`] has changed.
    pub changed: Vec<MetadataKey>,
    /// The elections, fencing and ISR changes that the command caused.
    pub effects: Vec<Effect>,
}

impl MetadataState {
    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    /// Applies the command of entry `index`. A rejected command changes nothing.
    pub fn apply(&mut self, index: u64, command: &Command) -> Applied {
        let mut changes = Changes::default();
        let outcome = match self.try_apply(index, command, &mut changes) {
            Ok(()) => CommandResult::Done { version: index },
            Err(rejection) => CommandResult::Refused(rejection),
        };
        Applied { outcome, changed: changes.keys.into_iter().collect(), effects: changes.effects }
    }

    fn try_apply(&mut self, index: u64, command: &Command, changes: &mut Changes) -> Result<(), CommandRejection> {
        use Command as Cmd;

        match command {
            Cmd::InitCluster { cluster_id, secret, version } => {
                changes.add(self.init_cluster(*cluster_id, *secret, *version)?)
            }
            Cmd::FinalizeVersion { version } => changes.add(self.finalize_version(*version)?),
            Cmd::SeedClusterConfig { config } => self.seed_cluster_config(config, changes)?,
            Cmd::AlterClusterConfig { set, unset } => self.reconfigure(set, unset, changes)?,
            Cmd::RegisterNode { node_id, client_address, peer_address, rack, directory_id, process } => {
                let node = Node {
                    peer_address: peer_address.clone(),
                    rack: rack.clone(),
                    ..Node::new(*node_id, client_address.clone(), *directory_id, index, process.clone())
                };
                self.register_node(node, changes)?;
            }
            Cmd::AdvertiseKafka { node_id, broker_epoch, address } => {
                self.advertise_kafka(*node_id, *broker_epoch, address, changes)?
            }
            Cmd::UnfenceNode { node_id, since, lost, failed } => {
                self.unfence_node(index, (*node_id, *since), lost, failed, changes)?
            }
            Cmd::FenceNode { node_id, since } => self.fence_node(index, *node_id, *since, changes)?,
            Cmd::StopNode { node_id, broker_epoch } => self.stop_node(*node_id, *broker_epoch, changes)?,
            Cmd::DrainNode { node_id, drained } => self.drain_node(*node_id, *drained, changes)?,
            Cmd::UnregisterNode { node_id } => changes.add(self.unregister_node(*node_id)?),
            Cmd::RecoverFrom { node_id } => self.recover_from(index, *node_id, changes),
            Cmd::RaiseLeaderEpochs { leader, above } => self.raise_leader_epochs(*leader, *above, changes),
            Cmd::CreateTopic { id, name, created_at, assignments, replication_factor, overrides, saved_id, owner } => {
                let topic = self.new_topic(*id, name, *created_at, overrides);
                let topic = Topic { replication_factor: *replication_factor, owner: owner.clone(), ..topic };
                self.create_topic(topic, assignments, *saved_id, changes)?;
            }
            Cmd::AlterHistory { id, change } => changes.add(self.alter_history(*id, change)?),
            Cmd::AgeLeaderEpochs { now } => self.age_leader_epochs(*now, changes),
            Cmd::AlterTopic { id, partition_count, added, added_at, ends, set, unset } => {
                self.alter_topic(*id, *partition_count, (added, *added_at, ends), (set, unset), changes)?
            }
            Cmd::DeleteTopic { id } => self.delete_topic(*id, changes)?,
            Cmd::AlterInSync { changes: wanted } => self.alter_in_sync(wanted, changes),
            Cmd::Resign { partitions } => self.resign(partitions, changes),
            Cmd::ReportLogs { node_id, since, logs } => self.report_logs(*node_id, *since, logs, changes),
            Cmd::DiscardReplicas { node_id, partitions } => self.discard_replicas(*node_id, partitions, changes),
            Cmd::AcceptLoss { partitions } => self.accept_loss(partitions, changes),
            Cmd::ElectLeaders { kind, partitions } => self.elect_leaders(*kind, partitions.as_deref(), changes),
            Cmd::Reassign { moves, throttle } => self.reassign(index, moves, *throttle, changes)?,
            Cmd::CancelReassignment { id } => self.cancel_reassignment(*id, changes)?,
            Cmd::CancelMoves { partitions } => self.cancel_moves(|id, _| partitions.contains(&id), changes)?,
            Cmd::AlterGroupConfig { group, config } => changes.add(self.alter_group_config(group, config)?),
            Cmd::ClaimProducerIds { first, count } => changes.add(self.claim_producer_ids(*first, *count)?),
            Cmd::BindProducer { name, producer_id, epoch } => {
                changes.add(self.bind_producer(name, *producer_id, *epoch)?)
            }
            Cmd::UnbindProducers { owner } => self.unbind_producers(owner, changes),
            Cmd::UnbindProducer { name, retired_epoch } => self.unbind_producer(name, *retired_epoch, changes)?,
            Cmd::Accounts(change) => self.change_accounts(change, changes)?,
            Cmd::AuditedAccounts { change, event } => self.change_audited(index, change, event, changes)?,
            Cmd::AuditWritten { kind, through } => self.remove_written(*kind, *through, changes),
            Cmd::PutQueue(queue) => self.put_queue(queue, changes)?,
            Cmd::DeleteQueue { id } => changes.add(self.delete_queue(*id)?),
        }
        Ok(())
    }

    fn init_cluster(
        &mut self,
        cluster_id: ClusterId,
        secret: ClusterSecret,
        version: u8,
    ) -> Result<MetadataKey, CommandRejection> {
        if self.image.cluster_id.is_some() {
            return Err(CommandRejection::ClusterExists);
        }
        let image = self.image_mut();
        image.cluster_id = Some(cluster_id);
        image.secret = Some(secret);
        image.cluster_version = version;
        Ok(MetadataKey::Cluster)
    }

    fn finalize_version(&mut self, version: u8) -> Result<MetadataKey, CommandRejection> {
        if let Some(node) = self.image.nodes.values().find(|node| !node.versions().contains(version)) {
            return Err(CommandRejection::VersionNotSupported { node_id: node.node_id, version });
        }
        let image = self.image_mut();
        image.cluster_version = image.cluster_version.max(version);
        Ok(MetadataKey::Cluster)
    }

    fn seed_cluster_config(
        &mut self,
        config: &BTreeMap<String, String>,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        if self.image.config.is_some() {
            return Err(CommandRejection::ClusterConfigExists);
        }
        self.reconfigure(config, &BTreeSet::new(), changes)
    }

    /// Changes the cluster-wide configs. Then applies the election rules to every partition, because the new configs
    /// can cause a change of leader.
    fn reconfigure(
        &mut self,
        set: &BTreeMap<String, String>,
        unset: &BTreeSet<String>,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        if self.image.cluster_id.is_none() {
            return Err(CommandRejection::ClusterNotFound);
        }
        let mut config = self.image.config.clone().unwrap_or_default();
        change(&mut config, set, unset);
        self.configure(Some(config));
        changes.add(MetadataKey::Cluster);
        self.settle_where(|_| true, changes, |_, _, _| {});
        Ok(())
    }

    /// Replaces the cluster's configs and recomputes each topic's effective configs. A topic whose configs do not
    /// change is not copied.
    fn configure(&mut self, config: Option<BTreeMap<String, String>>) {
        let image = self.image_mut();
        image.topic_defaults = config.as_ref().map(cluster_config::topic_defaults).unwrap_or_default();
        image.controller_config = config.as_ref().map(ControllerConfig::of).unwrap_or_default();
        image.config = config;
        for topic in image.topics.values_mut() {
            let config = records::typed(&image.topic_defaults, &topic.overrides);
            if config != topic.config {
                Arc::make_mut(topic).config = config;
            }
        }
    }

    fn alter_group_config(
        &mut self,
        group: &str,
        change: &BTreeMap<String, Option<String>>,
    ) -> Result<MetadataKey, CommandRejection> {
        let mut all = BTreeMap::clone(&self.image.group_configs);
        let config = all.entry(group.to_owned()).or_default();
        config.retain(|name, _| !change.contains_key(name));
        config.extend(change.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))));

        all.retain(|_, config| !config.is_empty());
        if all.len() > GROUP_CONFIGS_MAX {
            return Err(CommandRejection::TooManyGroupConfigs);
        }
        self.image_mut().group_configs = Arc::new(all);
        Ok(MetadataKey::Cluster)
    }

    fn put_node(&mut self, node: Node) {
        self.image_mut().nodes.insert(node.node_id, node);
    }

    fn raise_leader_epochs(&mut self, leader: NodeId, above: LeaderEpoch, changes: &mut Changes) {
        for topic in self.image_mut().topics.values_mut() {
            set_leader_epochs(topic, changes, |partition| {
                let raised = LeaderEpoch::new(partition.leader_epoch.max(above).get().saturating_add(1));
                (partition.leader == Some(leader)).then_some(raised)
            });
        }
    }

    /// Builds a topic's metadata, still without partitions.
    fn new_topic(
        &self,
        id: TopicId,
        name: &TopicName,
        created_at: Timestamp,
        overrides: &BTreeMap<String, String>,
    ) -> Topic {
        Topic {
            id,
            name: name.clone(),
            partitions: PartitionList::default(),
            replication_factor: 0,
            overrides: overrides.clone(),
            config: records::typed(&self.image.topic_defaults, overrides),
            created_at,
            growth: Growth::default(),
            history: Arc::default(),
            owner: None,
        }
    }

    fn create_topic(
        &mut self,
        mut topic: Topic,
        assignments: &[Vec<NodeId>],
        saved_id: Option<TopicId>,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        Arc::make_mut(&mut topic.history).first_epoch = self.first_epoch(&topic, saved_id.is_some());
        topic.partitions = self.new_partitions(assignments, &topic)?.into_iter().collect();
        // The id is checked too, because a command that was sent twice must not create two topics.
        if self.image.topics.contains_key(&topic.name) || self.names.contains_key(&topic.id) {
            return Err(CommandRejection::TopicExists);
        }
        self.check_growth_of_queues(&topic, assignments.len())?;
        self.configure_topic(&mut topic, None, false)?;
        self.protect_dead_letters(&mut topic)?;

        let id = topic.id;
        changes.add(MetadataKey::Topic(id));
        changes.keys.extend(partition_keys(id, 0..topic.partition_count()));
        self.put_topic(Arc::new(topic));
        if let Some(saved_id) = saved_id {
            self.alter_history(id, &HistoryChange::BeginRestore { saved_id })?;
        }
        Ok(())
    }

    fn alter_topic(
        &mut self,
        id: TopicId,
        partition_count: u32,
        (added, added_at, ends): (&[Vec<NodeId>], Option<TimeBounds>, &[Offset]),
        (set, unset): (&BTreeMap<String, String>, &BTreeSet<String>),
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        let mut topic = Topic::clone(self.topic(id).ok_or(CommandRejection::TopicNotFound)?);
        change(&mut topic.overrides, set, unset);
        let before = Some(topic.config.key_index);
        self.configure_topic(&mut topic, before, !added.is_empty())?;
        self.protect_dead_letters(&mut topic)?;
        if !added.is_empty() {
            if topic.partition_count() != partition_count {
                return Err(CommandRejection::PartitionsChanged { actual: topic.partition_count() });
            }
            self.check_growth_of_queues(&topic, added.len())?;
            let new = self.new_partitions(added, &topic)?;
            topic.partitions = topic.partitions.iter().cloned().chain(new).collect();
            changes.keys.extend(partition_keys(id, partition_count..topic.partition_count()));
            if let Some(now) = added_at {
                topic.growth.note(partition_count, now, ends.to_vec());
            }
        }

        let indexes = (0..topic.partition_count()).map(PartitionIndex::new);
        changes.add(MetadataKey::Topic(id));
        self.put_topic(Arc::new(topic));
        self.settle_topic(id, indexes, changes, |_, _, _| None);
        Ok(())
    }

    fn delete_topic(&mut self, id: TopicId, changes: &mut Changes) -> Result<(), CommandRejection> {
        let name = Arc::make_mut(&mut self.names).remove(&id).ok_or(CommandRejection::TopicNotFound)?;
        let image = self.image_mut();
        if let Some(topic) = image.topics.remove(&name) {
            Arc::make_mut(&mut image.public_ids).remove(&topic.public_id());
            changes.keys.extend(partition_keys(id, 0..topic.partition_count()));
            let last_epoch = topic.partitions.iter().map(|partition| partition.leader_epoch).max();
            Arc::make_mut(&mut image.retired_names).retire(name, last_epoch.unwrap_or_default());
        }
        image.deleted_topics.drain(..image.deleted_topics.len().saturating_sub(DELETED_TOPICS_MAX - 1));
        image.deleted_topics.push_back(id);
        changes.keys.extend([MetadataKey::Topic(id), MetadataKey::Cluster]);
        Ok(())
    }

    fn claim_producer_ids(&mut self, first: i64, count: u32) -> Result<MetadataKey, CommandRejection> {
        if self.image.cluster_id.is_none() {
            return Err(CommandRejection::ProducerIdsClaimed { next: 0 });
        }
        self.image_mut().producers.claim(first, count)?;
        Ok(MetadataKey::Cluster)
    }

    fn bind_producer(&mut self, name: &str, producer_id: i64, epoch: i64) -> Result<MetadataKey, CommandRejection> {
        let image = self.image_mut();
        image.producers.bind(name, Producer { producer_id, epoch }, image.secret)?;
        Ok(MetadataKey::Producer(name.to_owned()))
    }

    fn unbind_producer(
        &mut self,
        name: &str,
        retired_epoch: i64,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        let image = self.image_mut();
        image.producers.unbind(name, retired_epoch, image.secret)?;
        changes.keys.extend([MetadataKey::Producer(name.to_owned()), MetadataKey::Cluster]);
        Ok(())
    }

    fn unbind_producers(&mut self, owner: &Principal, changes: &mut Changes) {
        let image = self.image_mut();
        for name in image.producers.unbind_all(owner, image.secret) {
            changes.keys.extend([MetadataKey::Producer(name), MetadataKey::Cluster]);
        }
    }

    fn change_accounts(&mut self, change: &AccountChange, changes: &mut Changes) -> Result<(), CommandRejection> {
        let (accounts, keys) = self.image.accounts.apply(change)?;
        self.image_mut().accounts = Arc::new(accounts);
        changes.keys.extend(keys.into_iter().map(MetadataKey::Account));

        if matches!(change, AccountChange::PutUser { .. } | AccountChange::AlterScram { .. } | AccountChange::Import(_))
        {
            self.bind_queues_to_users(changes);
        }
        if let AccountChange::DeleteUser(user) = change {
            self.unbind_producers(user, changes);
        }
        Ok(())
    }

    fn put_producer(&mut self, record: &ProducerRecord) {
        let image = self.image_mut();
        image.producers.insert(&record.name, record.producer(), image.secret);
    }

    fn topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.image.topics.get(self.names.get(&id)?)
    }

    fn put_topic(&mut self, topic: Arc<Topic>) {
        if !self.names.contains_key(&topic.id) {
            Arc::make_mut(&mut self.names).insert(topic.id, topic.name.clone());
        }
        let image = self.image_mut();
        let id_before = image.topics.get(&topic.name).map(|before| before.public_id());

        if id_before != Some(topic.public_id()) {
            let ids = Arc::make_mut(&mut image.public_ids);
            if let Some(id) = id_before {
                ids.remove(&id);
            }
            ids.insert(topic.public_id(), topic.name.clone());
        }
        image.topics.insert(topic.name.clone(), topic);
    }

    fn restore_cluster(&mut self, cluster: &ClusterRecord) {
        let image = self.image_mut();
        image.cluster_id = Some(cluster.cluster_id);
        image.secret = Some(cluster.secret);
        image.producers.claimed = cluster.claimed_producers;
        image.producers.retired_epoch = cluster.retired_epoch;
        image.cluster_version = cluster.version;
        image.reassignments = cluster.reassignments.clone();
        image.deleted_topics = cluster.deleted_topics.clone();
        image.retired_names = Arc::clone(&cluster.retired_names);
        image.group_configs = Arc::new(cluster.group_configs.clone());
        self.configure(cluster.config.clone());
    }

    fn image_mut(&mut self) -> &mut MetadataImage {
        Arc::make_mut(&mut self.image)
    }
}

fn partition_keys(id: TopicId, indexes: Range<u32>) -> impl Iterator<Item = MetadataKey> {
    indexes.map(move |index| MetadataKey::Partition(id, PartitionIndex::new(index)))
}

/// Gives each partition the leader epoch that `epoch_of` returns, if any. Copies only what changes.
fn set_leader_epochs(
    topic: &mut Arc<Topic>,
    changes: &mut Changes,
    epoch_of: impl Fn(&PartitionState) -> Option<LeaderEpoch>,
) {
    let mut replaced = Vec::new();
    for (index, partition) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
        if let Some(leader_epoch) = epoch_of(partition).filter(|epoch| *epoch != partition.leader_epoch) {
            replaced.push((index, PartitionState { leader_epoch, ..PartitionState::clone(partition) }));
            changes.add(MetadataKey::Partition(topic.id, index));
        }
    }

    if !replaced.is_empty() {
        Arc::make_mut(topic).partitions.replace(replaced);
    }
}

fn change(configs: &mut BTreeMap<String, String>, set: &BTreeMap<String, String>, unset: &BTreeSet<String>) {
    configs.retain(|name, _| !unset.contains(name));
    configs.extend(set.clone());
}

#[cfg(test)]
mod tests;
