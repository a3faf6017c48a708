//! Keeps the order of a key's records when partitions are added to a topic.
//!
//! Adding partitions moves keys, so a key's later records can be in a partition that the queue has read further than
//! the partition with its earlier records. The queue therefore reads a topic in stages, one for each partition count
//! that the topic has had:
//!
//! 1. It reads each partition up to the end offset that the partition had when further ones were added.
//! 2. Producers learn of the new count late, so it continues in each partition, and stops at the first record whose key
//!    belongs elsewhere under the stage's count.
//! 3. At the first such stop, it looks up the end offsets of all partitions.
//! 4. The next stage begins when each partition has either stopped or reached that offset.
//!
//! The first step works with any partitioner. The others assume Kafka's default partitioner; with another one,
//! partitions stop early and the stage ends at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_machines::queues::calls::{PlannedSource, ScanPlan};
use tidegate_model::metadata::image::Topic;
use tidegate_model::queues::SourceIndex;
use tidegate_types::partitioner::partition_for_key;
use tidegate_types::{Offset, PartitionIndex, TopicId};

use crate::forward::LeaderWait;
use crate::gateway::Gateway;

#[derive(Debug, Default)]
pub(super) struct KeyOrder {
    /// The topics whose stage has completed its first step.
    past_addition: BTreeSet<TopicId>,
    ending: BTreeMap<TopicId, EndingStage>,
}

/// A stage of one partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stage {
    partition: PartitionIndex,
    partition_count: u32,
    /// The partition's end offset when partitions were added.
    pub(super) added_at: Offset,
}

impl Stage {
    /// The stage in which the queue is reading a partition; `None` in the last stage, which never ends.
    pub(super) fn of(topic: &Topic, plan: &ScanPlan, planned: &PlannedSource) -> Option<Self> {
        let partition = planned.source.of.partition;
        let partition_count = stage_of(topic, plan).filter(|_| !planned.source.has_dead_letters)?;
        Some(Self { partition, partition_count, added_at: topic.growth.end(partition_count, partition) })
    }

    /// Whether this record belongs to a later stage.
    pub(super) fn excludes(self, offset: Offset, key: &[u8]) -> bool {
        offset >= self.added_at && partition_for_key(key, self.partition_count) != self.partition
    }
}

#[derive(Debug, Default)]
struct EndingStage {
    stopped_at: BTreeMap<SourceIndex, Offset>,
    /// The end offset of each partition; empty until the leaders of all partitions have responded.
    ends: BTreeMap<PartitionIndex, Offset>,
}

/// The partition count of the stage that the queue is reading; `None` in the last stage, which never ends.
fn stage_of(topic: &Topic, plan: &ScanPlan) -> Option<u32> {
    let count = plan.partition_counts.get(&topic.id).copied().or(topic.growth.first());
    count.filter(|count| *count < topic.partition_count())
}

impl KeyOrder {
    /// Returns those of `topics` whose stage is in its first step. `known_end` returns a partition's end offset.
    pub(super) fn before_addition(
        &mut self,
        topics: impl Iterator<Item = Arc<Topic>>,
        plan: &ScanPlan,
        known_end: impl Fn(SourceIndex) -> Option<Offset>,
    ) -> BTreeMap<TopicId, Arc<Topic>> {
        let mut behind = BTreeMap::new();
        for topic in topics.filter(|topic| stage_of(topic, plan).is_some()) {
            if self.past_addition.contains(&topic.id) {
                continue;
            }

            let added_at = |planned| Stage::of(&topic, plan, planned).map_or(Offset::ZERO, |stage| stage.added_at);
            // A truncated log may end before the offset at which partitions were added.
            let have_arrived = sources_of(plan, topic.id).all(|planned| {
                let end = known_end(planned.index).unwrap_or(Offset::MAX).min(added_at(planned));
                planned.first_unread.is_none_or(|first| first >= end)
            });
            // A partition without a leader is not in the plan. If the queue has read beyond the addition elsewhere, it
            // completed this step while that partition was online.
            let is_known = sources_of(plan, topic.id).count() >= topic.partitions.len()
                || sources_of(plan, topic.id).any(|planned| planned.first_unread > Some(added_at(planned)));

            if have_arrived && is_known {
                self.past_addition.insert(topic.id);
            } else {
                behind.insert(topic.id, topic);
            }
        }
        behind
    }

    pub(super) fn stop(&mut self, planned: &PlannedSource, offset: Offset) {
        self.ending.entry(planned.source.of.id).or_default().stopped_at.insert(planned.index, offset);
    }

    /// Whether the next record of this partition must wait for the next stage.
    pub(super) fn has_stopped(&self, planned: &PlannedSource) -> bool {
        let stop = self.ending.get(&planned.source.of.id).and_then(|stage| stage.stopped_at.get(&planned.index));
        stop.is_some_and(|offset| planned.first_unread == Some(*offset))
    }

    /// Whether a stage cannot end until the lookup of its end offsets is retried.
    pub(super) fn lacks_ends(&self) -> bool {
        self.ending.values().any(|stage| stage.ends.is_empty())
    }

    /// Returns the topics whose stage has ended, each with the partition count of its next stage.
    pub(super) async fn next_stages(&mut self, node: &Gateway, plan: &ScanPlan) -> BTreeMap<TopicId, u32> {
        let mut next = BTreeMap::new();
        for id in Vec::from_iter(self.ending.keys().copied()) {
            let sources = Vec::from_iter(sources_of(plan, id));
            let Some(topic) = sources.first().and_then(|first| node.topic_of(&first.source.of).ok()) else { continue };

            // A partition without a leader is not in the plan.
            if sources.len() < topic.partitions.len() {
                continue;
            }
            if let Some(stage) = self.ending.get_mut(&id).filter(|stage| stage.ends.is_empty()) {
                stage.ends = end_offsets(node, &topic).await.unwrap_or_default();
            }

            let has_reached_end = |planned: &PlannedSource| {
                let end = self.ending[&id].ends.get(&planned.source.of.partition);
                end.is_some_and(|end| planned.first_unread.is_none_or(|first| first >= *end))
            };
            if sources.iter().all(|planned| self.has_stopped(planned) || has_reached_end(planned)) {
                let later = stage_of(&topic, plan).and_then(|count| topic.growth.after(count));
                next.insert(id, later.unwrap_or(topic.partition_count()));
            }
        }
        next
    }
}

fn sources_of(plan: &ScanPlan, topic: TopicId) -> impl Iterator<Item = &PlannedSource> {
    plan.sources.iter().filter(move |planned| planned.source.of.id == topic && !planned.source.has_dead_letters)
}

async fn end_offsets(node: &Gateway, topic: &Topic) -> Option<BTreeMap<PartitionIndex, Offset>> {
    let logs = node.broker.logs().describe(topic.partition_names().collect(), LeaderWait::Brief).await;
    topic.partition_names().map(|name| Some((name.partition, logs.get(&name).ok()?.known_end()?))).collect()
}

#[cfg(test)]
mod tests {
    use tidegate_machines::queues::calls::SourceRef;
    use tidegate_model::log_state::PartitionRef;
    use tidegate_model::metadata::election::ElectionState;
    use tidegate_model::metadata::image::{EarlierCount, Growth, PartitionState};
    use tidegate_types::{LeaderEpoch, Timestamp, TopicConfig, TopicName};
    use uuid::Uuid;

    use super::*;

    fn offset(offset: u64) -> Offset {
        Offset::new(offset).unwrap()
    }

    /// A topic that got its third partition when the first two ended at offset 10.
    fn grown_topic() -> Arc<Topic> {
        let partition = PartitionState {
            replicas: Vec::new(),
            in_sync: Vec::new(),
            leader: None,
            leader_epoch: LeaderEpoch::ZERO,
            partition_epoch: 0,
            eligible: Vec::new(),
            moving: None,
            election: ElectionState::default(),
        };
        let earlier = EarlierCount { partitions: 2, until: Timestamp::from_millis(0), ends: vec![offset(10); 2] };
        Arc::new(Topic {
            id: TopicId::new(Uuid::nil()),
            name: TopicName::new("t").unwrap(),
            partitions: std::iter::repeat_n(Arc::new(partition), 3).collect(),
            replication_factor: 1,
            overrides: BTreeMap::new(),
            config: TopicConfig::default(),
            created_at: Timestamp::from_millis(0),
            growth: Growth::from_iter([earlier]),
            history: Arc::default(),
            owner: None,
        })
    }

    /// Whether the first step continues. `first_unread` has the queue's position in each partition, or `None` if the
    /// partition is offline. All partitions have the same `known_end`.
    fn is_before_addition(first_unread: [Option<u64>; 3], known_end: Option<u64>) -> bool {
        let topic = grown_topic();
        let planned = |index: u32, first: u64| PlannedSource {
            index: SourceIndex(index),
            source: SourceRef {
                of: PartitionRef::new(&topic, PartitionIndex::new(index)),
                epoch: LeaderEpoch::ZERO,
                has_dead_letters: false,
            },
            known_end: offset(first),
            first_unread: Some(offset(first)),
            wanted: None,
        };
        let sources = (0_u32..).zip(first_unread).filter_map(|(index, first)| Some(planned(index, first?)));
        let plan = ScanPlan { sources: sources.collect(), ..ScanPlan::default() };

        let behind = KeyOrder::default().before_addition([topic].into_iter(), &plan, |_| known_end.map(offset));
        !behind.is_empty()
    }

    #[test]
    fn an_offline_partition_holds_back_only_an_unfinished_first_step() {
        assert!(!is_before_addition([Some(10), Some(10), Some(0)], Some(20)));
        assert!(is_before_addition([Some(10), None, Some(0)], Some(20)), "the offline partition may be unread");
        assert!(!is_before_addition([Some(11), None, Some(0)], Some(20)), "the step had ended before the outage");
    }

    #[test]
    fn an_unknown_end_neither_ends_nor_prolongs_the_first_step() {
        assert!(!is_before_addition([Some(10), Some(5), Some(0)], Some(5)), "a truncated log is read to its end");
        assert!(is_before_addition([Some(10), Some(5), Some(0)], None), "earlier records may be unread");
        assert!(!is_before_addition([Some(10), Some(10), Some(0)], None), "all earlier records are read");
    }
}
