//! The commands that change the definitions of queues.

use std::sync::Arc;

use tidegate_model::metadata::command::CommandRejection;
use tidegate_model::metadata::image::Topic;
use tidegate_model::metadata::queue::{PARTITIONS_PER_QUEUE, QUEUES_MAX, QueueDefinition, QueueId};
use tidegate_storage::kv::MetadataKey;

use super::MetadataState;

impl MetadataState {
    pub(super) fn put_queue(&mut self, queue: &QueueDefinition) -> Result<MetadataKey, CommandRejection> {
        let follows = match self.image.queues.get(&queue.name) {
            Some(known) => known.id == queue.id && known.revision.checked_add(1) == Some(queue.revision),
            None => queue.revision == 0,
        };
        if !follows {
            return Err(CommandRejection::QueueChanged);
        }

        let (held, limit) = self.image.queue_usage(queue.owner.as_ref());
        let before = self.image.queues.get(&queue.name).map_or(0, |known| self.image.queue_weight(known));
        let added = self.image.queue_weight(queue).saturating_sub(before);
        if added > 0 && held + added > limit {
            return Err(CommandRejection::TooManyQueues);
        }
        let topic = &queue.settings.dead_letter_topic;
        let mut others = self.image.queues.values().filter(|other| other.name != queue.name);
        if topic.is_some() && others.any(|other| other.settings.dead_letter_topic == *topic) {
            return Err(CommandRejection::DeadLetterTopicInUse);
        }

        self.insert_queue(queue.clone());
        Ok(MetadataKey::Queue(queue.name.to_string()))
    }

    /// Checks that the queues of a topic have room for its `added` partitions. They may grow to twice the limit for new
    /// queues, so that a cluster with many queues can still enlarge its topics.
    pub(super) fn check_growth_of_queues(&self, topic: &Topic, added: usize) -> Result<(), CommandRejection> {
        let queues = || self.image.queues.values();
        let readers = queues().filter(|queue| queue.settings.topics.contains(&topic.name)).count();
        let weight = || queues().map(|queue| self.image.queue_weight(queue)).sum::<usize>();
        if readers > 0 && weight() + readers * added / PARTITIONS_PER_QUEUE > 2 * QUEUES_MAX {
            return Err(CommandRejection::TooManyQueuePartitions);
        }
        Ok(())
    }

    pub(super) fn delete_queue(&mut self, id: QueueId) -> Result<MetadataKey, CommandRejection> {
        let queue = self.image.queues.values().find(|queue| queue.id == id).ok_or(CommandRejection::QueueChanged)?;
        let name = queue.name.clone();
        Arc::make_mut(&mut self.image_mut().queues).remove(&name);
        Ok(MetadataKey::Queue(name.to_string()))
    }

    pub(super) fn insert_queue(&mut self, queue: QueueDefinition) {
        Arc::make_mut(&mut self.image_mut().queues).insert(queue.name.clone(), Arc::new(queue));
    }
}
