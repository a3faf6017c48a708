//! Finds out whether members have committed different histories of the metadata.
//!
//! That happens only if a majority of the voters has lost entries. Raft does not expect it, and may not notice it. But
//! each start of a node commits a registration with a random id, which the other history lacks.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::metadata::image::VersionedImage;
use tidegate_model::metadata::name_nodes;
use tidegate_types::NodeId;
use uuid::Uuid;

pub(super) const OWN_FORK: &str = "the controller lacks changes of the metadata that this node has applied; keep its \
                                   data directory, which may be the only current one";

/// The last registration of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Registration {
    version: u64,
    process: Uuid,
}

impl Registration {
    pub(super) fn of(image: &MetadataImage, node: NodeId) -> Option<Self> {
        image.nodes.get(&node).map(|node| Self { version: node.broker_epoch, process: node.process.id })
    }

    /// Whether `own` is past this registration of `node`, and has not applied it.
    pub(super) fn is_missing_in(self, own: &VersionedImage, node: NodeId) -> bool {
        let is_other = |known: Self| known.version <= self.version && known != self;
        own.version >= self.version && Self::of(&own.image, node).is_some_and(is_other)
    }
}

/// What the last response of a member has shown.
#[derive(Debug, Clone, Copy)]
pub(super) struct Comparison {
    /// Its registration is missing in this node's metadata.
    pub(super) conflicts: bool,
    /// It has stopped following the controller, to keep its own history.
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
