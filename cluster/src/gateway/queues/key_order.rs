//! Keeps the order of a key's records when partitions are added to a topic.
//!
//! Adding partitions moves keys, so a key's later records can be in a partition that the queue has read further than
//! the partition with its earlier records. The queue therefore reads a topic in stages, one for each partition count
//! that the topic has had:
//!
//! 1. In each partition, it stops at the first record whose key belongs elsewhere under the stage's count.
//! 2. At the first such stop, it looks up the end offsets of all partitions.
//! 3. The next stage begins when each partition has either stopped or reached that offset.
//!
//! This assumes Kafka's default partitioner. With another one, partitions stop early and each stage ends at once.
//! A key that two additions have moved away and back again cannot be told from one that has stayed, so its newest
//! records can be read too early.

use std::collections::BTreeMap;

use tidegate_machines::queues::calls::{PlannedSource, ScanPlan};
use tidegate_model::metadata::image::Topic;
use tidegate_model::queues::SourceIndex;
use tidegate_types::{Offset, PartitionIndex, TopicId};

use crate::forward::LeaderWait;
use crate::gateway::Gateway;

/// The stages that are ending, by topic.
#[derive(Debug, Default)]
pub(super) struct KeyOrder(BTreeMap<TopicId, EndingStage>);

#[derive(Debug, Default)]
struct EndingStage {
    stopped_at: BTreeMap<SourceIndex, Offset>,
    /// The end offset of each partition; empty until the leaders of all partitions have responded.
    ends: BTreeMap<PartitionIndex, Offset>,
}

/// The partition count of the stage that the queue is reading; `None` in the last stage, which never ends.
pub(super) fn stage_of(topic: &Topic, plan: &ScanPlan) -> Option<u32> {
    let count = plan.partition_counts.get(&topic.id).copied().or(topic.growth.first());
    count.filter(|count| *count < topic.partition_count())
}

impl KeyOrder {
    pub(super) fn stop(&mut self, planned: &PlannedSource, offset: Offset) {
        let Self(stages) = self;
        stages.entry(planned.source.of.id).or_default().stopped_at.insert(planned.index, offset);
    }

    /// Whether the next record of this partition must wait for the next stage.
    pub(super) fn has_stopped(&self, planned: &PlannedSource) -> bool {
        let Self(stages) = self;
        let stop = stages.get(&planned.source.of.id).and_then(|stage| stage.stopped_at.get(&planned.index));
        stop.is_some_and(|offset| planned.first_unread == Some(*offset))
    }

    /// Whether a stage cannot end until the lookup of its end offsets is retried.
    pub(super) fn lacks_ends(&self) -> bool {
        let Self(stages) = self;
        stages.values().any(|stage| stage.ends.is_empty())
    }

    /// Returns the topics whose stage has ended, each with the partition count of its next stage.
    pub(super) async fn next_stages(&mut self, node: &Gateway, plan: &ScanPlan) -> BTreeMap<TopicId, u32> {
        let mut next = BTreeMap::new();
        for id in Vec::from_iter(self.0.keys().copied()) {
            let sources = plan.sources.iter().filter(|it| it.source.of.id == id && !it.source.has_dead_letters);
            let sources = Vec::from_iter(sources);
            let Some(topic) = sources.first().and_then(|first| node.topic_of(&first.source.of).ok()) else { continue };

            // A partition without a leader is not in the plan.
            if sources.len() < topic.partitions.len() {
                continue;
            }
            if let Some(stage) = self.0.get_mut(&id).filter(|stage| stage.ends.is_empty()) {
                stage.ends = end_offsets(node, &topic).await.unwrap_or_default();
            }

            let has_reached_end = |planned: &PlannedSource| {
                let end = self.0[&id].ends.get(&planned.source.of.partition);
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

async fn end_offsets(node: &Gateway, topic: &Topic) -> Option<BTreeMap<PartitionIndex, Offset>> {
    let logs = node.broker.logs().describe(topic.partition_names().collect(), LeaderWait::Brief).await;
    topic.partition_names().map(|name| Some((name.partition, logs.get(&name).ok()?.known_end()?))).collect()
}
