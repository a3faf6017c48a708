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

impl MetadataState {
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
        for topic in self.image_mut().topics.values_mut() {
            let seconds = now.millis().saturating_sub(topic.created_at.millis()).max(0) / 1_000;
            let age = LeaderEpoch::new(i32::try_from(seconds).unwrap_or(i32::MAX).min(AGE_SECONDS_MAX));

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
