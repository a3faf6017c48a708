//! The commands about nodes: registration, fencing, controlled shutdown, draining.

use std::collections::BTreeSet;

use tidegate_storage::kv::MetadataKey;
use tidegate_types::NodeId;
use tidegate_types::topic_config::Durability;

use super::{Changes, MetadataState};
use crate::metadata::command::{CommandRejection, PartitionId};
use crate::metadata::election::{Doubt, Effect, disqualify};
use crate::metadata::image::{Node, NodeState};
use crate::metadata::version;

impl MetadataState {
    /// Registers a process of a node, and fences the previous one. The node stays eligible for its partitions unless it can have lost
    /// acknowledged records of them.
    pub(super) fn register_node(&mut self, node: Node, changes: &mut Changes) -> Result<(), CommandRejection> {
        let (node_id, version) = (node.node_id, self.image.cluster_version);
        let Some(process) = node.process.clone().filter(|_| version >= version::NODES) else {
            self.put_node(node);
            changes.keys.insert(MetadataKey::Node(node_id));
            return Ok(());
        };
        if !process.versions.contains(version) {
            return Err(CommandRejection::VersionNotSupported { node_id, version });
        }
        if !process.roles.broker {
            self.check_no_replicas(node_id)?;
        }
        let previous = self.image.nodes.get(&node_id);
        let previous_process = previous.and_then(|previous| previous.process.as_ref());
        if previous_process.is_some_and(|previous| previous.id == process.id) {
            return Ok(());
        }
        let is_emptied = previous.is_some_and(|previous| previous.directory_id != node.directory_id);
        let may_lack_unsynced = process.may_lack_unsynced(previous_process);
        let is_drained = previous.is_some_and(|previous| previous.is_drained);
        self.put_node(Node { state: NodeState::Fenced, since: node.broker_epoch, is_drained, ..node });
        changes.keys.insert(MetadataKey::Node(node_id));
        self.settle_all(changes, |config, _, partition| {
            if is_emptied {
                disqualify(partition, node_id, Doubt::Lost);
            } else if may_lack_unsynced && config.durability == Durability::Replicated {
                disqualify(partition, node_id, Doubt::Unsure);
            }
        });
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
        (node.state, node.since) = (NodeState::Online, index);
        let (lost, failed) = (BTreeSet::from_iter(lost), BTreeSet::from_iter(failed));
        self.settle_all(changes, |config, id, partition| {
            // With `durability=replicated`, each replica may lose records in a power cut, and one of them has to lead again.
            if lost.contains(&id) && config.durability == Durability::Fsync {
                disqualify(partition, node_id, Doubt::Lost);
            } else if lost.contains(&id) || failed.contains(&id) {
                disqualify(partition, node_id, Doubt::Unsure);
            }
        });
        Ok(())
    }

    pub(super) fn fence_node(&mut self, index: u64, node_id: NodeId, since: u64, changes: &mut Changes) -> Result<(), CommandRejection> {
        let node = self.node_if(node_id, |node| node.state != NodeState::Fenced && node.since == since, changes)?;
        (node.state, node.since) = (NodeState::Fenced, index);
        changes.effects.push(Effect::Fenced);
        self.settle_all(changes, |_, _, _| {});
        Ok(())
    }

    pub(super) fn stop_node(&mut self, node_id: NodeId, broker_epoch: u64, changes: &mut Changes) -> Result<(), CommandRejection> {
        let node = self.node_if(node_id, |node| node.state != NodeState::Fenced && node.broker_epoch == broker_epoch, changes)?;
        node.state = NodeState::Stopping;
        self.settle_all(changes, |_, _, _| {});
        Ok(())
    }

    pub(super) fn drain_node(&mut self, node_id: NodeId, drained: bool, changes: &mut Changes) -> Result<(), CommandRejection> {
        self.node_if(node_id, |_| true, changes)?.is_drained = drained;
        self.settle_all(changes, |_, _, _| {});
        Ok(())
    }

    pub(super) fn unregister_node(&mut self, node_id: NodeId) -> Result<MetadataKey, CommandRejection> {
        self.check_no_replicas(node_id)?;
        self.image_mut().nodes.remove(&node_id).ok_or(CommandRejection::UnknownNode { node_id })?;
        Ok(MetadataKey::Node(node_id))
    }

    /// A node that is to be changed, if it is as the proposer has seen it.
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
        match self.image.partitions().filter(|(.., partition)| partition.replicas.contains(&node_id)).count() {
            0 => Ok(()),
            partitions => Err(CommandRejection::NodeHasReplicas { node_id, partitions }),
        }
    }
}
