//! A list of recent changes to nodes, topics and configs, for operators. Each node builds it by comparing metadata
//! images, and keeps it only in memory.

use std::collections::VecDeque;

use tidegate_types::{NodeId, Timestamp, TopicName};

use super::image::{MetadataImage, Node, NodeState, Topic};

const CHANGES_MAX: usize = 100;

/// A recent change to a node, a topic or the configs, as shown to operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecentChange {
    /// When this node saw the change.
    pub at: Timestamp,
    /// The kind of change as named in the API, such as `node-down`. These names are stable.
    pub kind: &'static str,
    /// The node that has changed.
    pub node: Option<NodeId>,
    /// The topic that has changed.
    pub topic: Option<TopicName>,
}

/// The changes, the newest first.
#[derive(Debug, Default)]
pub struct RecentChanges(VecDeque<RecentChange>);

impl RecentChanges {
    /// Compares two versions of the metadata, and adds the changes to nodes, topics and cluster configs to the list of
    /// recent changes. Changes to internal topics are left out.
    pub fn note(&mut self, before: &MetadataImage, after: &MetadataImage, at: Timestamp) {
        let mut add = |kind, node, topic: Option<&TopicName>| {
            if !topic.is_some_and(TopicName::is_internal) {
                self.0.truncate(CHANGES_MAX - 1);
                self.0.push_front(RecentChange { at, kind, node, topic: topic.cloned() });
            }
        };

        for (name, topic) in &before.topics {
            if after.topics.get(name).is_none_or(|now| now.id != topic.id) {
                add("topic-deleted", None, Some(name));
            }
        }
        for (name, topic) in &after.topics {
            if let Some(kind) = topic_change(before.topics.get(name).map(AsRef::as_ref), topic) {
                add(kind, None, Some(name));
            }
        }

        if before.config != after.config {
            add("config-changed", None, None);
        }
        for id in before.nodes.keys().filter(|id| !after.nodes.contains_key(id)) {
            add("node-removed", Some(*id), None);
        }
        for (id, node) in &after.nodes {
            if let Some(kind) = node_change(before.nodes.get(id), node) {
                add(kind, Some(*id), None);
            }
        }
    }

    pub fn list(&self) -> Vec<RecentChange> {
        self.0.iter().cloned().collect()
    }
}

fn topic_change(before: Option<&Topic>, after: &Topic) -> Option<&'static str> {
    let Some(before) = before.filter(|before| before.id == after.id) else { return Some("topic-created") };
    (before.overrides != after.overrides || before.partition_count() != after.partition_count())
        .then_some("topic-changed")
}

fn node_change(before: Option<&Node>, after: &Node) -> Option<&'static str> {
    let Some(before) = before else { return Some("node-added") };
    match after.state {
        NodeState::Fenced if before.state != after.state => Some("node-down"),
        NodeState::Stopping if before.state != after.state => Some("node-stopping"),
        NodeState::Online if before.state != after.state || before.since != after.since => Some("node-online"),
        _ if before.is_drained == after.is_drained => None,
        _ => Some(if after.is_drained { "node-drained" } else { "node-undrained" }),
    }
}
