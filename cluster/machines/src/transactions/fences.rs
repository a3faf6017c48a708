//! Which fenced nodes may still answer readers. A node that refuses connections is fenced before its lease has ended,
//! and may be running behind a firewall. No lease is renewed after the fence, or is longer than a session.

use std::collections::BTreeMap;

use tidegate_model::metadata::image::{MetadataImage, NodeState};
use tidegate_types::NodeId;
use tokio::time::Instant;

#[derive(Debug, Clone, Copy)]
struct Fence {
    /// The `since` of the node in the metadata.
    since: u64,
    lease_end: Instant,
}

/// The fenced nodes.
#[derive(Debug, Default)]
pub struct Fences(BTreeMap<NodeId, Fence>);

impl Fences {
    /// Takes the current metadata. A fence counts from the time at which this node first sees it.
    pub fn note(&mut self, image: &MetadataImage, now: Instant) {
        let lease_end = now + image.controller_config.session_timeout;
        let known = std::mem::take(&mut self.0);
        for node in image.nodes.values().filter(|node| node.state == NodeState::Fenced) {
            let fence = known.get(&node.node_id).copied().filter(|fence| fence.since == node.since);
            self.0.insert(node.node_id, fence.unwrap_or(Fence { since: node.since, lease_end }));
        }
    }

    /// Whether one of these nodes is fenced, and may not know it.
    pub fn may_serve(&self, nodes: &[NodeId], now: Instant) -> bool {
        self.0.iter().any(|(node, fence)| now < fence.lease_end && nodes.contains(node))
    }
}
