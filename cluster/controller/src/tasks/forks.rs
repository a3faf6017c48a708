//! Finds out whether members have committed different histories of the metadata.
//!
//! Histories diverge only if a majority of the voters has lost entries. Raft does not expect such a loss, and may not
//! notice it. But each start of a node commits a registration with a random id, so a divergence shows as a registration
//! that one history has and the other lacks.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::metadata::image::VersionedImage;
use tidegate_model::metadata::name_nodes;
use tidegate_types::NodeId;
use uuid::Uuid;

pub(super) const OWN_FORK: &str = "the controller lacks metadata changes that this node has applied; keep this node's \
                         data directory, because it may be the only up-to-date copy";

/// Identifies a node's latest registration in the metadata log. Nodes compare these to detect diverged histories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Registration {
    version: u64,
    process: Uuid,
}

impl Registration {
    pub(super) fn of(image: &MetadataImage, node: NodeId) -> Option<Self> {
        image.nodes.get(&node).map(|node| Self { version: node.broker_epoch, process: node.process.id })
    }

    /// Whether this registration of `node` is missing from the local metadata `own`, although `own` is recent enough to
    /// contain it. If so, the two nodes' metadata logs have diverged.
    pub(super) fn is_missing_in(self, own: &VersionedImage, node: NodeId) -> bool {
        let is_other = |known: Self| known.version <= self.version && known != self;
        own.version >= self.version && Self::of(&own.image, node).is_some_and(is_other)
    }
}

/// The result of comparing metadata histories with a member, based on its last response.
#[derive(Debug, Clone, Copy)]
pub(super) struct Comparison {
    /// The member's registration is missing from this node's metadata.
    pub(super) conflicts: bool,
    /// The member has found that its metadata log has diverged from the controller's, and has stopped replicating so
    /// that its own entries are preserved.
    pub(super) is_forked: bool,
}

#[derive(Debug, Default)]
pub(super) struct Forks(pub(super) BTreeMap<NodeId, Comparison>);

impl Forks {
    pub(super) fn conflicts_with_majority(&self, voters: &[NodeId]) -> bool {
        2 * voters.iter().filter(|voter| self.0.get(voter).is_some_and(|it| it.conflicts)).count() > voters.len()
    }

    pub(super) fn describe(&self) -> Option<String> {
        let nodes =
            BTreeSet::from_iter(self.0.iter().filter(|(_, it)| it.conflicts || it.is_forked).map(|(id, _)| *id));
        (!nodes.is_empty()).then(|| {
            format!("this node lacks changes that {} applied; do not delete any data directory", name_nodes(&nodes))
        })
    }
}
