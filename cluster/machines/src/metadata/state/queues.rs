//! Applies the commands that create, change and delete queue definitions.

use std::sync::Arc;

use tidegate_model::metadata::command::CommandRejection;
use tidegate_model::metadata::image::Topic;
use tidegate_model::metadata::queue::{PARTITIONS_PER_QUEUE, QUEUES_MAX, QueueDefinition, QueueId};
use tidegate_storage::kv::MetadataKey;

use super::{Changes, MetadataState};
use crate::metadata::records;

const POLICY: &str = "cleanup.policy";

/// Compaction would delete dead letters, and a key index would reject those without a key.
fn may_lose_dead_letters(topic: &Topic) -> bool {
    topic.config.cleanup_policy.compact || topic.key_index_generation().is_some()
}

impl MetadataState {
    pub(super) fn put_queue(&mut self, queue: &QueueDefinition, changes: &mut Changes) -> Result<(), CommandRejection> {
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

        let topic = topic.as_ref().and_then(|name| self.image.topic(name.as_str())).cloned();
        if topic.as_ref().is_some_and(|topic| may_lose_dead_letters(topic)) {
            return Err(CommandRejection::CompactedDeadLetters);
        }

        self.insert_queue(queue.clone());
        changes.add(MetadataKey::Queue(queue.name.to_string()));
        if let Some(mut topic) = topic.filter(|topic| !topic.overrides.contains_key(POLICY)) {
            self.protect_dead_letters(Arc::make_mut(&mut topic))?;
            changes.add(MetadataKey::Topic(topic.id));
            self.put_topic(topic);
        }
        Ok(())
    }

    /// Links queues to newly created user accounts. A queue acts with the permissions of a principal, which need not
    /// have an account. Once an account with the principal's name exists, the queue is linked to it, so that deleting
    /// the account stops the queue.
    pub(super) fn bind_queues_to_users(&mut self, changes: &mut Changes) {
        let bound = |queue: &Arc<QueueDefinition>| {
            let unbound = queue.runs_as.as_ref().filter(|it| it.credential.user_since.is_none())?;
            let user = self.image.accounts.user(&unbound.credential.principal)?;
            let mut queue = QueueDefinition { revision: queue.revision + 1, ..QueueDefinition::clone(queue) };
            queue.runs_as.as_mut()?.credential.user_since = Some(user.created_at);
            Some(queue)
        };
        for queue in Vec::from_iter(self.image.queues.values().filter_map(bound)) {
            changes.add(MetadataKey::Queue(queue.name.to_string()));
            self.insert_queue(queue);
        }
    }

    /// Sets an explicit `cleanup.policy` on a dead-letter topic, so that a cluster-wide default cannot turn on
    /// compaction for the topic.
    pub(super) fn protect_dead_letters(&self, topic: &mut Topic) -> Result<(), CommandRejection> {
        let uses_topic = |queue: &Arc<QueueDefinition>| queue.settings.dead_letter_topic.as_ref() == Some(&topic.name);
        if !self.image.queues.values().any(uses_topic) {
            return Ok(());
        }

        let policy = topic.config.cleanup_policy;
        let pinned = if policy.delete || policy.compact { "delete" } else { "" };
        topic.overrides.entry(POLICY.to_owned()).or_insert_with(|| pinned.to_owned());
        topic.config = records::typed(&self.image.topic_defaults, &topic.overrides);
        if may_lose_dead_letters(topic) { Err(CommandRejection::CompactedDeadLetters) } else { Ok(()) }
    }

    /// Checks that adding `added` partitions to a topic keeps the cluster's queues within their limit.
    ///
    /// Each queue counts as 1, plus 1 per 256 partitions that it reads. This check allows a total of twice
    /// `QUEUES_MAX`, so that topics can still grow when no more queues can be created.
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
