//! Applies role and config changes from the metadata to the open partitions.
//!
//! A failover has to wait until these changes are applied, so this module never waits for the disk. Opening and closing
//! logs is the work of [`reconcile`](super::reconcile), which may be several versions of the metadata behind.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tidegate_model::metadata::command::PartitionId;
use tidegate_model::metadata::image::{Topic, VersionedImage};
use tidegate_types::{PartitionIndex, TopicId, TopicPartition};

use super::registry::{OpenTopic, OpenTopics, PartitionRegistry, Slots, TopicSlots};
use crate::partition::Assignment;

impl PartitionRegistry {
    /// Applies each new version of the metadata.
    pub(super) async fn follow_metadata(self: Arc<Self>) {
        let mut metadata = self.metadata.clone();
        while metadata.changed().await.is_ok() {
            let published = metadata.borrow_and_update().clone();
            self.assign(&published).await;
        }
    }

    /// Applies leadership and config changes to the open partitions. Deleted topics are removed from the registry, so
    /// that no request finds their logs.
    pub(super) async fn assign(&self, published: &VersionedImage) {
        let mut deleted = self.deleted.lock().await;
        let before = self.topics.load_full();
        let image = &published.image;
        let mut gone = Vec::new();
        for OpenTopic { topic, slots, .. } in before.values().map(Arc::as_ref) {
            if image.topics.get(&topic.name).is_none_or(|now| now.id != topic.id) {
                self.context.counts.forget(&topic.name);
                gone.push(TopicSlots { topic: Arc::clone(topic), slots: slots.clone() });
            }
        }

        // Small topics come first, so that their failover does not wait behind a large topic.
        let mut topics = Vec::from_iter(image.topics.values());
        topics.sort_by_key(|topic| topic.partition_count());

        let mut after = OpenTopics::new();
        for topic in topics {
            let open = match before.get(&topic.id) {
                Some(open) if Arc::ptr_eq(&open.topic, topic) => Arc::clone(open),
                Some(open) => {
                    self.update(&open.slots, &open.topic, topic).await;
                    self.entry(topic, open.slots.clone(), Some(open))
                }
                None => self.entry(topic, Slots::new(), None),
            };
            after.insert(topic.id, open);
        }
        deleted.extend(gone);
        self.publish(after);
        self.assigned.send_replace(published.version);
    }

    /// Adds newly opened partitions to the registry, replacing existing entries, and applies any leadership change that
    /// happened while they were being opened. The caller must hold the `changing` lock.
    pub(super) async fn insert(&self, opened: Vec<TopicSlots>) {
        let mut deleted = self.deleted.lock().await;
        let mut topics = OpenTopics::clone(&self.topics.load());
        for new in opened {
            let Some(open) = topics.get_mut(&new.topic.id) else {
                match deleted.iter_mut().find(|known| known.topic.id == new.topic.id) {
                    Some(known) => known.slots.extend(new.slots),
                    None => deleted.push(new),
                }
                continue;
            };
            self.update(&new.slots, &new.topic, &open.topic).await;
            let slots = open.slots.clone().into_iter().chain(new.slots).collect();
            *open = self.entry(&open.topic, slots, Some(open));
        }
        self.publish(topics);
        self.version.send_modify(|_| ());
    }

    /// Removes the replicas that were reassigned to other nodes (`moved`) from the registry, and returns them. A
    /// replica that has since been assigned back to this node stays. The caller must hold the `changing` lock.
    pub(super) async fn take_moved(&self, topic: TopicId, moved: &Slots) -> Slots {
        let _deleted = self.deleted.lock().await;
        let mut topics = OpenTopics::clone(&self.topics.load());
        let Some(open) = topics.get_mut(&topic) else { return Slots::new() };

        let mut slots = open.slots.clone();
        let taken = slots.extract_if(|index, _| moved.contains_key(index) && !self.is_replica(&open.topic, *index));
        let taken = taken.collect();
        *open = self.entry(&open.topic, slots, Some(open));
        self.publish(topics);
        taken
    }

    /// Whether this node leads or follows a partition, and with which other replicas; `None` if it has no replica.
    pub(super) fn assignment(&self, topic: &Topic, index: PartitionIndex) -> Option<Assignment> {
        Assignment::of(topic, index, self.config.node_id)
    }

    pub(super) fn is_replica(&self, topic: &Topic, index: PartitionIndex) -> bool {
        topic.partition(index).is_some_and(|state| state.replicas.contains(&self.config.node_id))
    }

    /// Whether this node has yet to open its replica of a partition.
    pub(super) fn lacks(&self, open: &OpenTopic, index: PartitionIndex) -> bool {
        self.is_replica(&open.topic, index) && !open.slots.contains_key(&index)
    }

    /// Waits until the open partitions have been sent the leadership changes of metadata `version` or a later version.
    pub(super) async fn wait_for_assignments(&self, version: u64) {
        // This cannot fail, because the sender is owned by `self`.
        let _ = self.assigned.subscribe().wait_for(|current| *current >= version).await;
    }

    /// Waits until a partition reflects the current metadata. This waits for the disk only if the replica is not open
    /// yet.
    pub(crate) async fn wait_for_partition(&self, id: &TopicPartition) {
        let VersionedImage { version, image, .. } = self.metadata.borrow().clone();
        self.wait_for_assignments(version).await;

        let open = image.topic(id.topic.as_str()).and_then(|topic| self.topics.load().get(&topic.id).cloned());
        if let Some(open) = open.filter(|open| self.lacks(open, id.partition)) {
            self.wait_for_replica((open.topic.id, id.partition), version).await;
        }
    }

    /// Waits until the given replica is open, or until the node has opened and closed all logs for metadata `version`.
    pub(super) async fn wait_for_replica(&self, (topic, index): PartitionId, version: u64) {
        let is_done = |current: &u64| *current >= version || self.replica(topic, index).is_some();
        // This cannot fail, because the sender is owned by `self`.
        let _ = self.version.subscribe().wait_for(is_done).await;
    }

    /// Sends a topic's open partitions the leadership and config changes between its metadata `before` and `now`.
    async fn update(&self, slots: &Slots, before: &Topic, now: &Topic) {
        let new_config = (before.config != now.config).then(|| Arc::new(now.config.clone()));
        for (index, partition) in slots.iter().filter_map(|(index, slot)| Some((*index, slot.partition()?))) {
            // A topic may have thousands of partitions.
            tokio::task::coop::consume_budget().await;
            if let Some(config) = &new_config {
                partition.configure(Arc::clone(config));
            }
            if let Some(assignment) = self.assignment(now, index) {
                if self.assignment(before, index).as_ref() != Some(&assignment) {
                    partition.set_role(&assignment);
                }
            } else if let Some(last) = Assignment::as_replica(now, index, self.config.node_id) {
                partition.retire(last);
            }
        }
    }

    fn entry(&self, topic: &Arc<Topic>, slots: Slots, before: Option<&OpenTopic>) -> Arc<OpenTopic> {
        let mut indexes = (0..topic.partition_count()).map(PartitionIndex::new);
        Arc::new(OpenTopic {
            is_reconciled: indexes.all(|index| self.is_replica(topic, index) == slots.contains_key(&index)),
            topic: Arc::clone(topic),
            slots,
            counts: self.context.counts.of_topic(&topic.name),
            keyless_records: AtomicU32::new(before.map_or(0, |open| open.keyless_records.load(Ordering::Relaxed))),
        })
    }

    /// Replaces the map of open topics. The caller must hold the `deleted` lock.
    fn publish(&self, topics: OpenTopics) {
        self.topics.store(Arc::new(topics));
        self.context.role_changes.send_modify(|changes| *changes += 1);
    }
}
