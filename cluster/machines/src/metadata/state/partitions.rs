//! Applies the commands that change partitions: ISR changes, requested elections and reassignments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_model::metadata::command::{CommandRejection, InSyncChange, LogReport, PartitionId, RequestedElection};
use tidegate_model::metadata::election::{INTACT_REPLICAS_MIN, LossRisk};
use tidegate_model::metadata::image::{MetadataImage, Node, PartitionMove, PartitionState, Reassignment, Topic};
use tidegate_storage::kv::MetadataKey;
use tidegate_types::{LeaderEpoch, NodeId, PartitionIndex, TopicConfig, TopicId, TopicPartition};

use super::{Changes, MetadataState};
use crate::metadata::election::{
    Effect, ElectionKind, Rules, elect, finish_move, join_in_sync, leave_in_sync, mark_at_risk, set_replicas,
};

/// The number of finished reassignments that are remembered.
const ENDED_REASSIGNMENTS_MAX: usize = 100;

impl MetadataState {
    /// Builds the initial state of a topic's new partitions. `assignments` lists the replica nodes of each partition.
    pub(super) fn new_partitions(
        &self,
        assignments: &[Vec<NodeId>],
        topic: &Topic,
    ) -> Result<Vec<Arc<PartitionState>>, CommandRejection> {
        if assignments.is_empty() {
            return Err(CommandRejection::BadAssignment);
        }
        let rules = self.rules(&topic.config);
        let new =
            |replicas| PartitionState { leader_epoch: topic.history.first_epoch, ..rules.new_partition(replicas) };
        assignments.iter().map(|replicas| self.check_replicas(replicas).map(|()| Arc::new(new(replicas)))).collect()
    }

    fn rules<'a>(&'a self, config: &'a TopicConfig) -> Rules<'a> {
        Rules { nodes: &self.image.nodes, config }
    }

    fn check_replicas(&self, replicas: &[NodeId]) -> Result<(), CommandRejection> {
        if let Some(unknown) =
            replicas.iter().find(|node_id| !self.image.nodes.get(node_id).is_some_and(|node| node.roles().broker))
        {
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
            self.settle_topic(id, wanted.keys().copied(), changes, |rules, index, partition| {
                let change = wanted.get(&index).filter(|change| change.partition_epoch == partition.partition_epoch)?;
                let leader = partition.leader?;
                // Raise the epoch even if nothing else changes: the leader waits for a new epoch, and a delayed
                // duplicate of the command must have no effect.
                partition.partition_epoch += 1;
                leave_in_sync(partition, |node| node != leader && change.leaving.contains(&node));
                for (node, _) in change.joining.iter().filter(|(node, since)| image.online_since(*node) == Some(*since))
                {
                    join_in_sync(partition, *node);
                }
                change.epoch_start.into_iter().for_each(|log_end| rules.confirm(partition, log_end));
                finish_move(partition);
                None
            });
        }
    }

    /// Handles the resignation of leaders. A leader that resigns is re-elected, in a new epoch, only if no other
    /// replica is known to have all acknowledged records.
    pub(super) fn resign(&mut self, partitions: &[(PartitionId, LeaderEpoch)], changes: &mut Changes) {
        for (id, epochs) in by_topic(partitions.iter().copied()) {
            self.settle_topic(id, epochs.keys().copied(), changes, |_, index, partition| {
                let leader = partition.leader.take_if(|_| epochs.get(&index) == Some(&partition.leader_epoch))?;
                mark_at_risk(partition, leader, LossRisk::MaybeLost);
                None
            });
        }
    }

    /// Stores where a node's logs end, so that leaders can be elected for leaderless partitions. The node must have
    /// stayed online since metadata version `since`. A report is ignored if its partition has had a leader in the
    /// meantime.
    pub(super) fn report_logs(&mut self, node_id: NodeId, since: u64, logs: &[LogReport], changes: &mut Changes) {
        if self.image.online_since(node_id) != Some(since) {
            return;
        }

        for (id, logs) in by_topic(logs.iter().map(|log| (log.partition, log))) {
            self.settle_topic(id, logs.keys().copied(), changes, |_, index, partition| {
                let log = logs.get(&index).filter(|log| log.leader_epoch == partition.leader_epoch)?;
                partition.election.reports.insert(node_id, log.log_end);
                None
            });
        }
    }

    /// Marks a node's damaged replicas as lost and starts a new leader epoch. The new epoch invalidates the replica's
    /// earlier fetches, so no leader relies on the offsets that the replica reported.
    pub(super) fn discard_replicas(
        &mut self,
        node_id: NodeId,
        partitions: &[(PartitionId, LeaderEpoch)],
        changes: &mut Changes,
    ) {
        for (id, epochs) in by_topic(partitions.iter().copied()) {
            self.settle_topic(id, epochs.keys().copied(), changes, |_, index, partition| {
                let has_other = partition.in_sync.iter().any(|node| *node != node_id);
                let leader =
                    partition.leader.filter(|_| has_other && epochs.get(&index) == Some(&partition.leader_epoch))?;

                mark_at_risk(partition, node_id, LossRisk::Lost);
                if leader != node_id {
                    elect(partition, leader, ElectionKind::Offline);
                }
                None
            });
        }
    }

    pub(super) fn accept_loss(&mut self, partitions: &[(PartitionId, LeaderEpoch)], changes: &mut Changes) {
        for (id, epochs) in by_topic(partitions.iter().copied()) {
            self.settle_topic(id, epochs.keys().copied(), changes, |_, index, partition| {
                let leader = partition.leader.filter(|_| epochs.get(&index) == Some(&partition.leader_epoch))?;
                elect(partition, leader, ElectionKind::Unclean);
                None
            });
        }
    }

    pub(super) fn elect_leaders(
        &mut self,
        kind: RequestedElection,
        partitions: Option<&[PartitionId]>,
        changes: &mut Changes,
    ) {
        if let Some(partitions) = partitions {
            for (id, wanted) in by_topic(partitions.iter().map(|partition| (*partition, kind))) {
                self.settle_topic(id, wanted.into_keys(), changes, |_, _, _| Some(kind));
            }
        } else {
            self.settle_topics(|topic| indexes_where(topic, |_| true), changes, |_, _, _| Some(kind));
        }
    }

    pub(super) fn reassign(
        &mut self,
        reassignment: u64,
        moves: &[(PartitionId, Vec<NodeId>)],
        throttle: Option<u64>,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        for ((id, index), target) in moves {
            let partition =
                self.topic(*id).and_then(|topic| topic.partition(*index)).ok_or(CommandRejection::TopicNotFound)?;
            if let Some(moving) = &partition.moving {
                return Err(CommandRejection::ReassignmentInProgress { id: moving.reassignment });
            }
            self.check_replicas(target)?;
        }
        let mut partition_count = 0;
        for (id, targets) in by_topic(moves.iter().map(|(partition, target)| (*partition, target))) {
            partition_count += targets.len();
            self.settle_topic(id, targets.keys().copied(), changes, |_, index, partition| {
                let origin = partition.replicas.clone();
                let target = Vec::clone(targets.get(&index)?);
                partition.replicas.extend(target.iter().filter(|node| !origin.contains(node)));
                partition.moving = Some(Box::new(PartitionMove { reassignment, origin, target }));
                finish_move(partition);
                None
            });
        }
        let running: BTreeSet<_> =
            self.image.partitions().filter_map(|(.., state)| Some(state.moving.as_ref()?.reassignment)).collect();
        let reassignments = &mut self.image_mut().reassignments;
        reassignments.insert(reassignment, Reassignment { partition_count, throttle, is_cancelled: false });
        let forgotten: Vec<_> = reassignments
            .keys()
            .rev()
            .filter(|id| !running.contains(id))
            .skip(ENDED_REASSIGNMENTS_MAX)
            .copied()
            .collect();
        reassignments.retain(|id, _| !forgotten.contains(id));
        changes.add(MetadataKey::Cluster);
        Ok(())
    }

    pub(super) fn cancel_reassignment(&mut self, id: u64, changes: &mut Changes) -> Result<(), CommandRejection> {
        if !self.image.reassignments.contains_key(&id) {
            return Err(CommandRejection::ReassignmentNotFound);
        }
        self.cancel_moves(|_, moving| moving.reassignment == id, changes)
    }

    /// Cancels the partition moves that `is_meant` selects. If any of them cannot be cancelled, none is.
    pub(super) fn cancel_moves(
        &mut self,
        is_meant: impl Fn(PartitionId, &PartitionMove) -> bool,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        let mut cancelled = BTreeSet::new();
        for (topic, index, partition) in self.image.partitions() {
            let Some(moving) = partition.moving.as_deref().filter(|it| is_meant((topic.id, index), it)) else {
                continue;
            };
            if !is_safe_to_cancel(partition, &moving.origin) {
                return Err(CommandRejection::CancelLosesRecords { topic: topic.name.clone(), partition: index });
            }
            cancelled.insert(moving.reassignment);
        }

        for (id, reassignment) in &mut self.image_mut().reassignments {
            reassignment.is_cancelled |= cancelled.contains(id);
        }
        self.settle_where(
            |partition| partition.moving.is_some(),
            changes,
            |rules, id, partition| {
                if let Some(moving) = partition.moving.take_if(|moving| is_meant(id, moving)) {
                    let replicas = replicas_after_cancellation(rules, partition, moving.origin);
                    set_replicas(partition, replicas);
                }
            },
        );
        changes.add(MetadataKey::Cluster);
        Ok(())
    }

    /// Settles the partitions that have a replica on a node. A change of the node cannot affect any other partition,
    /// because the election rules look only at the nodes of a partition's replicas.
    pub(super) fn settle_replicas_of(
        &mut self,
        node_id: NodeId,
        changes: &mut Changes,
        mut edit: impl FnMut(&Rules<'_>, PartitionId, &mut PartitionState),
    ) {
        let select = |topic: &Topic| Vec::from_iter(topic.partitions.on_node(node_id));
        self.settle_topics(select, changes, |rules, id, partition| {
            edit(rules, id, partition);
            None
        });
    }

    /// Calls `edit` for every partition that `is_meant` selects, and then applies the election rules to the partition.
    pub(super) fn settle_where(
        &mut self,
        is_meant: impl Fn(&PartitionState) -> bool,
        changes: &mut Changes,
        mut edit: impl FnMut(&Rules<'_>, PartitionId, &mut PartitionState),
    ) {
        let select = |topic: &Topic| indexes_where(topic, &is_meant);
        self.settle_topics(select, changes, |rules, id, partition| {
            edit(rules, id, partition);
            None
        });
    }

    /// Calls [`settle`] for each topic, with the partitions that `select` returns.
    fn settle_topics(
        &mut self,
        select: impl Fn(&Topic) -> Vec<PartitionIndex>,
        changes: &mut Changes,
        mut edit: impl FnMut(&Rules<'_>, PartitionId, &mut PartitionState) -> Option<RequestedElection>,
    ) {
        let MetadataImage { nodes, topics, .. } = self.image_mut();
        for topic in topics.values_mut() {
            let id = topic.id;
            let indexes = select(topic);
            settle(nodes, topic, indexes, changes, |rules, index, partition| edit(rules, (id, index), partition));
        }
    }

    /// Calls [`settle`] for one topic, if the topic exists.
    pub(super) fn settle_topic(
        &mut self,
        id: TopicId,
        indexes: impl IntoIterator<Item = PartitionIndex>,
        changes: &mut Changes,
        edit: impl FnMut(&Rules<'_>, PartitionIndex, &mut PartitionState) -> Option<RequestedElection>,
    ) {
        let Some(name) = self.names.get(&id) else { return };
        let MetadataImage { nodes, topics, .. } = Arc::make_mut(&mut self.image);
        if let Some(topic) = topics.get_mut(name) {
            settle(nodes, topic, indexes, changes, edit);
        }
    }
}

/// Calls `edit` for each of these distinct partitions of a topic, and then applies the election rules, including any
/// election that `edit` requests. Every changed partition gets a new partition epoch. The topic is copied only if a
/// partition changes.
///
/// The other partitions need no visit, because every command settles the partitions that it can affect, and applying
/// the rules a second time changes nothing.
fn settle(
    nodes: &BTreeMap<NodeId, Node>,
    topic: &mut Arc<Topic>,
    indexes: impl IntoIterator<Item = PartitionIndex>,
    changes: &mut Changes,
    mut edit: impl FnMut(&Rules<'_>, PartitionIndex, &mut PartitionState) -> Option<RequestedElection>,
) {
    let rules = Rules { nodes, config: &topic.config };
    let mut replaced = Vec::new();
    for index in indexes {
        let Some(before) = topic.partition(index) else { continue };
        let mut partition = before.clone();
        let requested = edit(&rules, index, &mut partition);
        let is_accepted_loss = partition.election.unclean_epoch == Some(partition.leader_epoch)
            && partition.leader_epoch != before.leader_epoch;
        let kind = rules.settle(&mut partition, requested).or(is_accepted_loss.then_some(ElectionKind::Unclean));
        if let (Some(kind), Some(leader)) = (kind, partition.leader) {
            changes.effects.push(Effect::Elected {
                partition: TopicPartition { topic: topic.name.clone(), partition: index },
                leader,
                kind,
            });
        }
        if partition != *before {
            partition.partition_epoch = before.partition_epoch + 1;
            changes.effects.extend(in_sync_effects(&before.in_sync, &partition.in_sync));
            changes.add(MetadataKey::Partition(topic.id, index));
            replaced.push((index, partition));
        }
    }
    if replaced.is_empty() {
        return;
    }

    let topic = Arc::make_mut(topic);
    topic.partitions.replace(replaced);

    let replication_factor = u16::try_from(topic.partitions.fewest_replicas()).unwrap_or(u16::MAX);
    if replication_factor != topic.replication_factor {
        topic.replication_factor = replication_factor;
        changes.add(MetadataKey::Topic(topic.id));
    }
}

/// The partitions of a topic that `is_meant` selects.
fn indexes_where(topic: &Topic, is_meant: impl Fn(&PartitionState) -> bool) -> Vec<PartitionIndex> {
    let partitions = (0..).map(PartitionIndex::new).zip(&topic.partitions);
    partitions.filter_map(|(index, partition)| is_meant(partition).then_some(index)).collect()
}

/// Whether a move can be cancelled without losing acknowledged records. Cancelling deletes the new replicas, or all
/// but one of them, so an `origin` replica must be in sync, or two must be eligible to lead and not suspected of data
/// loss. Two are needed because the disk of one may have been restored from an older copy. One is enough if no new
/// replica is in sync or eligible, because the new replicas then have no complete log to offer.
fn is_safe_to_cancel(partition: &PartitionState, origin: &[NodeId]) -> bool {
    let is_kept = |node: &NodeId| origin.contains(node);
    let kept_eligible = intact_eligible(partition).filter(is_kept).count();
    let drops_complete_log = !partition.in_sync.iter().chain(&partition.eligible).all(is_kept);
    let needed = if drops_complete_log { INTACT_REPLICAS_MIN } else { partition.eligible.len().min(1) };

    partition.in_sync.iter().any(is_kept) || kept_eligible >= needed
}

/// Returns the replicas that remain when a move is cancelled. These are the `origin` replicas, unless only one of them
/// has all acknowledged records. A new replica with all records then replaces an `origin` replica that lacks some, so
/// that the records survive the loss of one disk. Rejecting the cancellation instead would block the partition's
/// reassignment forever if that `origin` replica's node never returns.
fn replicas_after_cancellation(rules: &Rules<'_>, partition: &PartitionState, mut origin: Vec<NodeId>) -> Vec<NodeId> {
    let complete = partition.in_sync.iter().copied().chain(intact_eligible(partition));
    let (kept, new): (Vec<_>, Vec<_>) = complete.partition(|node| origin.contains(node));

    let behind = origin.iter_mut().filter(|node| !kept.contains(node)).min_by_key(|node| rules.is_online(**node));
    if kept.len() < INTACT_REPLICAS_MIN
        && let (Some(behind), Some(new)) = (behind, new.first())
    {
        *behind = *new;
    }
    origin
}

/// The eligible replicas that are not suspected of having lost records.
fn intact_eligible(partition: &PartitionState) -> impl Iterator<Item = NodeId> {
    let is_intact = |node: &NodeId| partition.election.loss_risks.get(node).is_none_or(|it| *it == LossRisk::Restarted);
    partition.eligible.iter().copied().filter(is_intact)
}

fn in_sync_effects(before: &[NodeId], after: &[NodeId]) -> impl Iterator<Item = Effect> {
    let missing = |from: &[NodeId], nodes: &[NodeId]| {
        Some(nodes.iter().filter(|node| !from.contains(node)).count()).filter(|n| *n > 0)
    };
    missing(after, before)
        .map(Effect::InSyncShrunk)
        .into_iter()
        .chain(missing(before, after).map(Effect::InSyncExpanded))
}

/// Groups values by topic and partition. The last value of a partition wins.
fn by_topic<T>(values: impl Iterator<Item = (PartitionId, T)>) -> BTreeMap<TopicId, BTreeMap<PartitionIndex, T>> {
    let mut topics = BTreeMap::<_, BTreeMap<_, _>>::new();
    for ((topic, index), value) in values {
        topics.entry(topic).or_default().insert(index, value);
    }
    topics
}
