//! Applies the commands that record restores and removed tombstones, and that keep leader epochs from being reused.
//! Readers rely on that history and on the epochs to detect that a log has changed.

use std::sync::Arc;

use tidegate_model::metadata::command::CommandRejection;
use tidegate_model::metadata::history::HistoryChange;
use tidegate_model::metadata::image::Topic;
use tidegate_model::metadata::key_index::settle_configs;
use tidegate_storage::kv::MetadataKey;
use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{LeaderEpoch, Timestamp, TopicId};

use super::{Changes, MetadataState, set_leader_epochs};
use crate::metadata::records;

/// The upper limit for a leader epoch that is computed from the clock, as a number of elapsed seconds. The limit, about
/// 34 years, is half of the range of epochs, so that a clock that is far ahead cannot use up the other half.
const AGE_SECONDS_MAX: i32 = i32::MAX / 2;
/// The start of 2026, before which no topic was created. A restored topic's first leader epoch is at least the number
/// of seconds since this time, so that the epoch exceeds those of the original topic.
const FIRST_CREATION: Timestamp = Timestamp::from_millis(1_767_225_600_000);

/// Derives a leader epoch from the clock: the number of seconds from `since` to `now`.
fn age(since: Timestamp, now: Timestamp) -> LeaderEpoch {
    let seconds = now.millis().saturating_sub(since.millis()).max(0) / 1_000;
    LeaderEpoch::new(i32::try_from(seconds).unwrap_or(i32::MAX).min(AGE_SECONDS_MAX))
}

impl MetadataState {
    /// A new topic's first leader epoch. It is above the epochs of a deleted topic with the same name, and above those
    /// of the topic being restored. A lower epoch would not work, because Kafka clients ignore metadata that lowers the
    /// epoch of a known topic id.
    pub(super) fn first_epoch(&self, topic: &Topic, is_restored: bool) -> LeaderEpoch {
        let after_deleted = self.image.retired_names.first_epoch(&topic.name);
        if is_restored {
            return after_deleted.max(age(FIRST_CREATION, topic.created_at));
        }
        after_deleted
    }

    /// Derives a new or changed topic's config from its overrides, and starts or ends its key index. `before` is the
    /// topic's `key.index` before the change, and `None` for a new topic.
    pub(super) fn configure_topic(
        &self,
        topic: &mut Topic,
        before: Option<KeyIndexMode>,
        adds_partitions: bool,
    ) -> Result<(), CommandRejection> {
        settle_configs(&mut topic.overrides, before, adds_partitions)?;
        topic.config = records::typed(&self.image.topic_defaults, &topic.overrides);
        if topic.config.key_index == before.unwrap_or(KeyIndexMode::None) {
            return Ok(());
        }

        let has_index = topic.config.key_index != KeyIndexMode::None;
        let unchecked = if has_index && before.is_some() { topic.partition_count() } else { 0 };
        let state = &mut Arc::make_mut(&mut topic.history).key_index;
        state.generation = state.generation.saturating_add(has_index.into());
        state.check_again(unchecked);
        Ok(())
    }

    pub(super) fn alter_history(
        &mut self,
        id: TopicId,
        change: &HistoryChange,
    ) -> Result<MetadataKey, CommandRejection> {
        let mut topic = Topic::clone(self.topic(id).ok_or(CommandRejection::TopicNotFound)?);
        let indexed_partitions = topic.key_index_generation().map_or(0, |_| topic.partition_count());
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
                // The backup may have records that are older than its key index.
                history.key_index.check_again(indexed_partitions);
                history.sources = saved.logs.iter().filter(|log| log.id != id).cloned().collect();
                history.restored_in = topic.partitions.iter().map(|partition| partition.leader_epoch).collect();
                for (partition, removed) in &saved.removed {
                    history.raise_horizon(*partition, removed.tombstone_horizon).holes.clone_from(&removed.holes);
                }
                if saved.growth.first().is_some() {
                    topic.growth.clone_from(&saved.growth);
                }
            }
            HistoryChange::FinishRestore(_) => {}
            HistoryChange::RemoveTombstones { partition, last } => history.remove_tombstones(*partition, *last),
            HistoryChange::CheckKeys { generation, found } => history.key_index.note_checks(*generation, found),
        }

        self.put_topic(Arc::new(topic));
        Ok(MetadataKey::Topic(id))
    }

    pub(super) fn age_leader_epochs(&mut self, now: Timestamp, changes: &mut Changes) {
        for topic in self.image_mut().topics.values_mut() {
            let is_restored = topic.history.kept_id.is_some();
            let own_age = topic.history.first_epoch.get().saturating_add(age(topic.created_at, now).get());
            let saved_age = if is_restored { age(FIRST_CREATION, now) } else { LeaderEpoch::ZERO };
            let age = saved_age.max(LeaderEpoch::new(own_age.min(AGE_SECONDS_MAX)));

            set_leader_epochs(topic, changes, |partition| {
                // Skip a partition whose next epoch a cluster recovery has already reserved for an unclean election.
                let is_announced = partition.election.unclean_epoch > Some(partition.leader_epoch);
                (partition.leader.is_none() && !is_announced).then_some(partition.leader_epoch.max(age))
            });
        }
    }
}
