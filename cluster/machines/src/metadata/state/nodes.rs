//! Applies the commands that register, fence, shut down and drain nodes.

use std::collections::BTreeSet;

use tidegate_model::metadata::command::{CommandRejection, PartitionId};
use tidegate_model::metadata::election::{ElectionState, LossRisk};
use tidegate_model::metadata::image::{KafkaAddress, Node, NodeState};
use tidegate_model::metadata::version;
use tidegate_storage::kv::MetadataKey;
use tidegate_types::topic_config::Durability;
use tidegate_types::{LeaderEpoch, NodeId};

use super::{Changes, MetadataState};
use crate::metadata::election::{Effect, mark_at_risk};

/// How much each leader epoch is raised when the cluster is recovered from one surviving node. That node's metadata may
/// be stale, and the new epochs must exceed any that clients have seen.
const RECOVERY_EPOCHS: i32 = 10_000;

impl MetadataState {
    /// Registers a node that has started, and fences its previous process. Its replicas leave the ISR, and are marked
    /// for later leader elections:
    ///
    /// - `Lost` if the data directory is new.
    /// - `MaybeLost` if acknowledged but unsynced writes may be gone.
    /// - `Restarted` in all other cases.
    pub(super) fn register_node(&mut self, node: Node, changes: &mut Changes) -> Result<(), CommandRejection> {
        let node_id = node.node_id;
        let process = &node.process;
        let version = self.image.cluster_version.max(version::FIRST);
        if !process.versions.contains(version) {
            return Err(CommandRejection::VersionNotSupported { node_id, version });
        }
        if !process.roles.broker {
            self.check_no_replicas(node_id)?;
        }
        let previous = self.image.nodes.get(&node_id);
        let previous_process = previous.map(|previous| &previous.process);
        if previous_process.is_some_and(|previous| previous.id == process.id) {
            return Ok(());
        }
        let is_emptied = previous.is_some_and(|previous| previous.directory_id != node.directory_id);
        let may_lack_unsynced = process.may_lack_unsynced(previous_process);
        let is_drained = previous.is_some_and(|previous| previous.is_drained);
        self.put_node(Node { is_drained, ..node });
        changes.keys.insert(MetadataKey::Node(node_id));
        self.settle_replicas_of(node_id, changes, |rules, _, partition| {
            let risk = match rules.config.durability {
                _ if is_emptied => LossRisk::Lost,
                Durability::Replicated if may_lack_unsynced => LossRisk::MaybeLost,
                Durability::Fsync | Durability::Replicated => LossRisk::Restarted,
            };
            mark_at_risk(partition, node_id, risk);
        });
        Ok(())
    }

    pub(super) fn advertise_kafka(
        &mut self,
        node_id: NodeId,
        broker_epoch: u64,
        address: &KafkaAddress,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        self.node_if(node_id, |node| node.broker_epoch == broker_epoch, changes)?.kafka_address = Some(address.clone());
        Ok(())
    }

    pub(super) fn unfence_node(
        &mut self,
        index: u64,
        (node_id, since): (NodeId, u64),
        lost: &[PartitionId],
        failed: &[PartitionId],
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        let node = self.node_if(node_id, |node| node.state == NodeState::Fenced && node.since == since, changes)?;
        node.state = NodeState::Online;
        node.since = index;
        let lost = BTreeSet::from_iter(lost);
        let failed = BTreeSet::from_iter(failed);
        self.settle_replicas_of(node_id, changes, |rules, id, partition| {
            let may_have_lost_power = partition.election.loss_risks.get(&node_id) == Some(&LossRisk::MaybeLost);
            let risk = match rules.config.durability {
                // With this durability, a power failure can cost every replica records, and one of them must still be
                // electable.
                Durability::Replicated if lost.contains(&id) && may_have_lost_power => LossRisk::MaybeLost,
                _ if lost.contains(&id) => LossRisk::Lost,
                _ if !failed.contains(&id) => return,
                // The node's log end report will say that the log cannot be opened.
                _ => LossRisk::Restarted,
            };
            mark_at_risk(partition, node_id, risk);
        });
        Ok(())
    }

    pub(super) fn fence_node(
        &mut self,
        index: u64,
        node_id: NodeId,
        since: u64,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        let node = self.node_if(node_id, |node| node.state != NodeState::Fenced && node.since == since, changes)?;
        node.state = NodeState::Fenced;
        node.since = index;
        changes.effects.push(Effect::Fenced);
        self.settle_replicas_of(node_id, changes, |_, _, _| {});
        Ok(())
    }

    pub(super) fn stop_node(
        &mut self,
        node_id: NodeId,
        broker_epoch: u64,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        let node = self.node_if(
            node_id,
            |node| node.state != NodeState::Fenced && node.broker_epoch == broker_epoch,
            changes,
        )?;
        node.state = NodeState::Stopping;
        self.settle_replicas_of(node_id, changes, |_, _, _| {});
        Ok(())
    }

    pub(super) fn drain_node(
        &mut self,
        node_id: NodeId,
        drained: bool,
        changes: &mut Changes,
    ) -> Result<(), CommandRejection> {
        self.node_if(node_id, |_| true, changes)?.is_drained = drained;
        self.settle_replicas_of(node_id, changes, |_, _, _| {});
        Ok(())
    }

    /// Recovers the cluster from one surviving node. All nodes are fenced, and `node_id` will then lead every partition
    /// of which it has a replica, even if that replica lacks records.
    pub(super) fn recover_from(&mut self, index: u64, node_id: NodeId, changes: &mut Changes) {
        for node in self.image_mut().nodes.values_mut() {
            node.state = NodeState::Fenced;
            node.since = index;
            changes.keys.insert(MetadataKey::Node(node.node_id));
        }

        self.settle_where(
            |_| true,
            changes,
            |_, _, partition| {
                let last_epoch = partition.leader_epoch.get().saturating_add(RECOVERY_EPOCHS);
                partition.leader_epoch = LeaderEpoch::new(last_epoch);
                if partition.replicas.contains(&node_id) {
                    partition.in_sync.clear();
                    partition.eligible = vec![node_id];
                    partition.election = ElectionState::default();
                }
                partition.election.unclean_epoch = Some(LeaderEpoch::new(last_epoch.saturating_add(1)));
            },
        );
    }

    pub(super) fn unregister_node(&mut self, node_id: NodeId) -> Result<MetadataKey, CommandRejection> {
        self.check_no_replicas(node_id)?;
        self.image_mut().nodes.remove(&node_id).ok_or(CommandRejection::UnknownNode { node_id })?;
        Ok(MetadataKey::Node(node_id))
    }

    /// Returns a node for modification, provided that it has not changed since the proposer read the metadata.
    fn node_if(
        &mut self,
        node_id: NodeId,
        is_as_seen: impl Fn(&Node) -> bool,
        changes: &mut Changes,
    ) -> Result<&mut Node, CommandRejection> {
        let node = self.image_mut().nodes.get_mut(&node_id).ok_or(CommandRejection::UnknownNode { node_id })?;
        if !is_as_seen(node) {
            return Err(CommandRejection::NodeChanged);
        }
        changes.keys.insert(MetadataKey::Node(node_id));
        Ok(node)
    }

    fn check_no_replicas(&self, node_id: NodeId) -> Result<(), CommandRejection> {
        match self.image.topics.values().flat_map(|topic| topic.partitions.on_node(node_id)).count() {
            0 => Ok(()),
            partitions => Err(CommandRejection::NodeHasReplicas { node_id, partitions }),
        }
    }
}
