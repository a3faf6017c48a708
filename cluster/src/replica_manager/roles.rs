//! Reports the roles of a topic's partitions on this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_types::{PartitionIndex, TopicId, TopicName};
use tokio::sync::watch;

use super::registry::PartitionRegistry;
use crate::partition::{PartitionOffsets, RoleChange};

/// A stream that reports when this node becomes leader or follower of a topic's partitions.
///
/// Only the latest role of each partition is reported, so nothing queues up if the caller is slow. A partition is
/// reported as [`Leading`](RoleChange::Leading) once all records that an earlier leader has acknowledged can be read.
#[derive(Debug)]
pub struct RoleChanges {
    registry: Arc<PartitionRegistry>,
    topic: TopicName,
    /// The last role (leader or follower) reported for each partition. The key has the topic id, because a deleted
    /// topic's name can be reused.
    reported: BTreeMap<(TopicId, PartitionIndex), RoleChange>,
    changes: watch::Receiver<u64>,
}

impl PartitionRegistry {
    /// Watches which of a topic's partitions this node leads or follows. The topic need not exist yet.
    pub(crate) fn role_changes(self: &Arc<Self>, topic: &TopicName) -> RoleChanges {
        let changes = self.context.role_changes.subscribe();
        RoleChanges { registry: Arc::clone(self), topic: topic.clone(), reported: BTreeMap::new(), changes }
    }

    /// Returns a counter that rises when new metadata has been applied, or a replica has become leader or follower.
    pub(crate) fn any_role_change(&self) -> watch::Receiver<u64> {
        self.context.role_changes.subscribe()
    }

    fn offsets_of(&self, topic: &TopicName) -> BTreeMap<(TopicId, PartitionIndex), PartitionOffsets> {
        let topics = self.topics.load();
        let slots = topics.iter().filter(|(_, open)| open.topic.name == *topic);
        let slots = slots.flat_map(|(id, open)| open.slots.iter().map(|(index, slot)| ((*id, *index), slot)));
        slots.filter_map(|(key, slot)| Some((key, slot.partition()?.offsets()))).collect()
    }
}

impl RoleChanges {
    /// Waits for the next leadership change, and returns the partition with this node's new role in it.
    pub async fn next(&mut self) -> (PartitionIndex, RoleChange) {
        loop {
            self.changes.mark_unchanged();
            let current = self.registry.offsets_of(&self.topic);
            if let Some((topic, index)) = self.reported.keys().find(|key| !current.contains_key(key)).copied() {
                self.reported.remove(&(topic, index));
                return (index, RoleChange::Removed);
            }
            let is_new =
                |(key, now): &(_, PartitionOffsets)| now.is_complete() && self.reported.get(key) != Some(&now.role);
            if let Some(((topic, index), now)) = current.into_iter().find(is_new) {
                self.reported.insert((topic, index), now.role);
                return (index, now.role);
            }
            // This cannot fail, because the sender is owned by the registry.
            let _ = self.changes.changed().await;
        }
    }
}
