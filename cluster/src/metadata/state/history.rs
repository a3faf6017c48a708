//! The commands that let readers notice a change of a topic's past.

use std::sync::Arc;

use tidegate_storage::kv::MetadataKey;
use tidegate_types::{LeaderEpoch, Timestamp, TopicId};

use super::{Changes, MetadataState};
use crate::metadata::command::CommandRejection;
use crate::metadata::history::HistoryChange;
use crate::metadata::image::Topic;

/// 34 years. A clock that is far ahead leaves half of all epochs.
const AGE_SECONDS_MAX: i32 = i32::MAX / 2;
/// The start of 2026, before which no topic was created.
const FIRST_CREATION: Timestamp = Timestamp::from_millis(1_767_225_600_000);

/// The seconds from `since` to `now`, as an epoch.
fn age(since: Timestamp, now: Timestamp) -> LeaderEpoch {
    let seconds = now.millis().saturating_sub(since.millis()).max(0) / 1_000;
    LeaderEpoch::new(i32::try_from(seconds).unwrap_or(i32::MAX).min(AGE_SECONDS_MAX))
}

impl MetadataState {
    /// Makes a new topic the target of a restore. Its epochs begin above those of the saved topic, because Kafka's
    /// clients ignore metadata with a known id and a lower epoch.
    pub(super) fn begin_as_restored(&mut self, mut topic: Topic, saved_id: TopicId) -> Result<(), CommandRejection> {
        if self.image.has_kafka() {
            let first = age(FIRST_CREATION, topic.created_at);
            topic.partitions.iter_mut().for_each(|partition| partition.leader_epoch = first);
        }

        let id = topic.id;
        self.put_topic(Arc::new(topic));
        self.alter_history(id, &HistoryChange::BeginRestore { saved_id }).map(drop)
    }

    pub(super) fn alter_history(
        &mut self,
        id: TopicId,
        change: &HistoryChange,
    ) -> Result<MetadataKey, CommandRejection> {
        let mut topic = Topic::clone(self.topic(id).ok_or(CommandRejection::TopicNotFound)?);
        let history = Arc::make_mut(&mut topic.history);

        match change {
            HistoryChange::BeginRestore { saved_id } => {
                history.is_restoring = true;
                if self.image.topic_by_id(*saved_id).is_none() {
                    history.kept_id = Some(*saved_id);
                }
            }
            HistoryChange::FinishRestore(saved) if history.is_restoring => {
                history.is_restoring = false;
                history.sources = saved.logs.iter().filter(|log| log.id != id).cloned().collect();
                history.restored_in = topic.partitions.iter().map(|partition| partition.leader_epoch).collect();
                for (partition, removed) in &saved.removed {
                    history.raise_floor(*partition, removed.tombstone_floor).holes.clone_from(&removed.holes);
                }
            }
            HistoryChange::FinishRestore(_) => {}
            HistoryChange::RemoveTombstones { partition, last } => history.remove_tombstones(*partition, *last),
        }

        self.put_topic(Arc::new(topic));
        Ok(MetadataKey::Topic(id))
    }

    pub(super) fn age_leader_epochs(&mut self, now: Timestamp, changes: &mut Changes) {
        let has_kafka = self.image.has_kafka();
        for topic in self.image_mut().topics.values_mut() {
            let is_restored = has_kafka && topic.history.kept_id.is_some();
            let age = age(if is_restored { FIRST_CREATION } else { topic.created_at }, now);

            for partition in &mut Arc::make_mut(topic).partitions {
                // A recovery has announced the next epoch already.
                let is_announced = partition.evidence.unclean_epoch > Some(partition.leader_epoch);
                if partition.leader.is_none() && !is_announced {
                    partition.leader_epoch = partition.leader_epoch.max(age);
                }
            }
            changes.add(MetadataKey::Topic(topic.id));
        }
    }
}
