//! Tracks which fenced nodes may still be serving readers.
//!
//! A node that refuses connections is fenced before its node lease expires, but it may still be running behind a
//! firewall. A lease is never renewed after the node is fenced, and lasts at most one session timeout.

use std::collections::BTreeMap;

use tidegate_model::metadata::image::{MetadataImage, NodeState};
use tidegate_types::NodeId;
use tokio::time::Instant;

#[derive(Debug, Clone, Copy)]
struct Fence {
    /// The index of the metadata entry that put the node into the fenced state.
    since: u64,
    lease_end: Instant,
}

/// Tracks how long each fenced node may still be serving readers.
#[derive(Debug, Default)]
pub struct Fences(BTreeMap<NodeId, Fence>);

impl Fences {
    /// Updates the list of fenced nodes from the metadata.
    ///
    /// A fenced node may keep serving clients until its node lease expires. The lease is assumed to end one session
    /// timeout after the local node first learns of the fencing.
    pub fn note(&mut self, image: &MetadataImage, now: Instant) {
        let lease_end = now + image.controller_config.session_timeout;
        let known = std::mem::take(&mut self.0);
        for node in image.nodes.values().filter(|node| node.state == NodeState::Fenced) {
            let fence = known.get(&node.node_id).copied().filter(|fence| fence.since == node.since);
            self.0.insert(node.node_id, fence.unwrap_or(Fence { since: node.since, lease_end }));
        }
    }

    /// Whether any of these nodes is fenced but may still be serving clients, because its node lease may not have
    /// expired.
    pub fn may_serve(&self, nodes: &[NodeId], now: Instant) -> bool {
        self.0.iter().any(|(node, fence)| now < fence.lease_end && nodes.contains(node))
    }
}
