//! The commands about partitions: in-sync replicas, requested elections, reassignments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_storage::kv::MetadataKey;
use tidegate_types::{LeaderEpoch, NodeId, PartitionIndex, TopicConfig, TopicId, TopicPartition};

use super::{Changes, MetadataState};
use crate::metadata::command::{CommandRejection, InSyncChange, PartitionId, RequestedElection};
use crate::metadata::election::{Doubt, Effect, Rules, disqualify, join_in_sync, leave_in_sync, set_replicas};
use crate::metadata::image::{PartitionMove, PartitionState, Reassignment, Topic};
use crate::metadata::version;

/// Reassignments that have ended and are remembered.
const ENDED_REASSIGNMENTS_MAX: usize = 100;

impl MetadataState {
    /// The state of new partitions with these replicas.
    pub(super) fn new_partitions(
        &self,
        assignments: &[Vec<NodeId>],
        config: &TopicConfig,
    ) -> Result<Vec<PartitionState>, CommandRejection> {
        if assignments.is_empty() {
            return Err(CommandRejection::BadAssignment);
        }
        let rules = Rules { nodes: &self.image.nodes, config };
        assignments.iter().map(|replicas| self.check_replicas(replicas).map(|()| rules.new_partition(replicas))).collect()
    }

    fn check_replicas(&self, replicas: &[NodeId]) -> Result<(), CommandRejection> {
        if let Some(unknown) = replicas.iter().find(|node_id| !self.image.nodes.get(node_id).is_some_and(|node| node.roles().broker)) {
            return Err(CommandRejection::UnknownNode { node_id: *unknown });
        }
        if replicas.is_empty() || BTreeSet::from_iter(replicas).len() != replicas.len() {
            return Err(CommandRejection::BadAssignment);
        }
        Ok(())
    }

    pub(super) fn alter_in_sync(&mut self, wanted: &[InSyncChange], changes: &mut Changes) {
        let image = Arc::clone(&self.image);
        for (id, wanted) in by_topic(wanted.iter().map(|change| (change.partition, change))) {
            self.settle_topic(id, changes, |index, partition| {
                let change = wanted.get(&index).filter(|change| change.partition_epoch == partition.partition_epoch)?;
                let leader = partition.leader?;
                // Also if nothing else changes: the leader waits for a new epoch, and a delayed copy of the command must have no effect.
                partition.partition_epoch += 1;
                leave_in_sync(partition, |node| node != leader && change.leaving.contains(&node));
                for (node, _) in change.joining.iter().filter(|(node, since)| image.online_since(*node) == Some(*since)) {
                    join_in_sync(partition, *node);
                }
                None
            });
        }
    }

    /// A leader that resigns is elected again only if no other replica is known to be complete. It then has a new epoch.
    pub(super) fn resign(&mut self, partitions: &[(PartitionId, LeaderEpoch)], changes: &mut Changes) {
        for (id, epochs) in by_topic(partitions.iter().copied()) {
            self.settle_topic(id, changes, |index, partition| {
                let leader = partition.leader.take_if(|_| epochs.get(&index) == Some(&partition.leader_epoch))?;
                disqualify(partition, leader, Doubt::Unsure);
                None
            });
        }
    }

    pub(super) fn elect_leaders(&mut self, kind: RequestedElection, partitions: Option<&[PartitionId]>, changes: &mut Changes) {
        let wanted = partitions.map(BTreeSet::from_iter);
        for id in self.topic_ids() {
            self.settle_topic(id, changes, |index, _| wanted.as_ref().is_none_or(|wanted| wanted.contains(&(id, index))).then_some(kind));
        }
    }

    pub(super) fn reassign(
        &mut self,
        reassignment: u64,
        moves: &[(PartitionId, Vec<NodeId>)],
        throttle: Option<u64>,
        changes: &mut Changes,
    ) -> Result<MetadataKey, CommandRejection> {
        for ((id, index), target) in moves {
            let partition = self.topic(*id).and_then(|topic| topic.partition(*index)).ok_or(CommandRejection::TopicNotFound)?;
            if let Some(moving) = &partition.moving {
                return Err(CommandRejection::ReassignmentInProgress { id: moving.reassignment });
            }
            self.check_replicas(target)?;
        }
        let mut partition_count = 0;
        for (id, targets) in by_topic(moves.iter().map(|(partition, target)| (*partition, target))) {
            partition_count += targets.len();
            self.settle_topic(id, changes, |index, partition| {
                let (origin, target) = (partition.replicas.clone(), Vec::clone(targets.get(&index)?));
                partition.replicas.extend(target.iter().filter(|node| !origin.contains(node)));
                partition.moving = Some(Box::new(PartitionMove { reassignment, origin, target }));
                None
            });
        }
        let running: BTreeSet<_> = self.image.partitions().filter_map(|(.., state)| Some(state.moving.as_ref()?.reassignment)).collect();
        let reassignments = &mut self.image_mut().reassignments;
        reassignments.insert(reassignment, Reassignment { partition_count, throttle, is_cancelled: false });
        let forgotten: Vec<_> =
            reassignments.keys().rev().filter(|id| !running.contains(id)).skip(ENDED_REASSIGNMENTS_MAX).copied().collect();
        reassignments.retain(|id, _| !forgotten.contains(id));
        Ok(MetadataKey::Cluster)
    }

    pub(super) fn cancel_reassignment(&mut self, id: u64, changes: &mut Changes) -> Result<MetadataKey, CommandRejection> {
        let is_moved = |partition: &PartitionState| partition.moving.as_ref().is_some_and(|moving| moving.reassignment == id);
        let mut is_running = false;
        for (topic, index, partition) in self.image.partitions().filter(|(.., partition)| is_moved(partition)) {
            is_running = true;
            let complete: Vec<_> = partition.in_sync.iter().chain(&partition.eligible).collect();
            if !complete.is_empty() && !complete.iter().any(|node| partition.settled_replicas().contains(node)) {
                return Err(CommandRejection::CancelLosesRecords { topic: topic.name.clone(), partition: index });
            }
        }
        self.image_mut().reassignments.get_mut(&id).ok_or(CommandRejection::ReassignmentNotFound)?.is_cancelled |= is_running;
        self.settle_all(changes, |_, _, partition| {
            if let Some(moving) = partition.moving.take_if(|moving| moving.reassignment == id) {
                set_replicas(partition, moving.origin);
            }
        });
        Ok(MetadataKey::Cluster)
    }

    /// Calls `edit` for each partition of the cluster, and then applies the rules to it.
    pub(super) fn settle_all(&mut self, changes: &mut Changes, mut edit: impl FnMut(&TopicConfig, PartitionId, &mut PartitionState)) {
        for topic in self.image.topics.values().cloned().collect::<Vec<_>>() {
            self.settle_topic(topic.id, changes, |index, partition| {
                edit(&topic.config, (topic.id, index), partition);
                None
            });
        }
    }

    /// Calls `edit` for each partition of a topic, and then applies the rules to it, with the election that `edit` asks for. Each
    /// partition that has changed gets a new partition epoch. Cluster version 1 has no such rules.
    pub(super) fn settle_topic(
        &mut self,
        id: TopicId,
        changes: &mut Changes,
        mut edit: impl FnMut(PartitionIndex, &mut PartitionState) -> Option<RequestedElection>,
    ) {
        let Some(before) = self.topic(id).filter(|_| self.image.cluster_version >= version::NODES) else { return };
        let rules = Rules { nodes: &self.image.nodes, config: &before.config };
        let mut partitions = before.partitions.clone();
        for ((index, partition), before_edit) in (0..).map(PartitionIndex::new).zip(&mut partitions).zip(&before.partitions) {
            let requested = edit(index, partition);
            if let (Some(kind), Some(leader)) = (rules.settle(partition, requested), partition.leader) {
                changes.effects.push(Effect::Elected {
                    partition: TopicPartition { topic: before.name.clone(), partition: index },
                    leader,
                    kind,
                });
            }
            if partition != before_edit {
                partition.partition_epoch = before_edit.partition_epoch + 1;
                changes.effects.extend(in_sync_effects(&before_edit.in_sync, &partition.in_sync));
            }
        }
        if partitions != before.partitions {
            let fewest = partitions.iter().map(|partition| partition.settled_replicas().len()).min().unwrap_or(1);
            let replication_factor = u16::try_from(fewest).unwrap_or(u16::MAX);
            let Topic { name, overrides, config, created_at, .. } = &**before;
            let (name, overrides, config, created_at) = (name.clone(), overrides.clone(), config.clone(), *created_at);
            self.put_topic(Arc::new(Topic { id, name, partitions, replication_factor, overrides, config, created_at }));
            changes.keys.insert(MetadataKey::Topic(id));
        }
    }

    fn topic_ids(&self) -> Vec<TopicId> {
        self.names.keys().copied().collect()
    }
}

fn in_sync_effects(before: &[NodeId], after: &[NodeId]) -> impl Iterator<Item = Effect> {
    let missing = |from: &[NodeId], nodes: &[NodeId]| Some(nodes.iter().filter(|node| !from.contains(node)).count()).filter(|n| *n > 0);
    missing(after, before).map(Effect::InSyncShrunk).into_iter().chain(missing(before, after).map(Effect::InSyncExpanded))
}

/// Groups values by topic and partition. The last value of a partition wins.
fn by_topic<T>(values: impl Iterator<Item = (PartitionId, T)>) -> BTreeMap<TopicId, BTreeMap<PartitionIndex, T>> {
    let mut topics = BTreeMap::<_, BTreeMap<_, _>>::new();
    for ((topic, index), value) in values {
        topics.entry(topic).or_default().insert(index, value);
    }
    topics
}
