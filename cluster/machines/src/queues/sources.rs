//! Keeps a queue's sources (the partitions that it reads) in line with the cluster metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_model::metadata::queue::{QueueDefinition, Start};
use tidegate_model::queues::{Queue, SourceId, SourceIndex};
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId};

use super::calls::{SourceRef, SourceRefs};

/// The partitions that a queue reads (its sources).
#[derive(Debug, Default)]
pub(super) struct Sources {
    pub(super) active: BTreeMap<SourceIndex, Source>,
    /// The queue's former partitions whose topics were deleted while this coordinator was running.
    pub(super) retired: BTreeMap<SourceIndex, Source>,
    /// The topics that the queue reads, each with a flag that is true for a dead-letter topic.
    topics: Vec<(Arc<Topic>, bool)>,
}

#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) of: PartitionRef,
    pub(super) has_dead_letters: bool,
    pub(super) has_leader: bool,
    pub(super) is_restoring: bool,
}

impl Source {
    /// Whether the queue may read and deliver this partition's records. False while the topic is being restored from a
    /// backup, because the queue may not know yet which records were already acknowledged.
    pub(super) fn is_readable(&self) -> bool {
        self.has_leader && !self.is_restoring
    }
}

impl Sources {
    /// Makes the queue start reading new partitions and stop reading removed ones. Returns whether anything may have
    /// changed.
    pub(super) fn follow(&mut self, queue: &mut Queue, definition: &QueueDefinition, image: &MetadataImage) -> bool {
        let topics = topics_of(queue, definition, image);
        let address = |(topic, has_dead_letters): &(Arc<Topic>, bool)| (Arc::as_ptr(topic), *has_dead_letters);
        if !topics.is_empty() && topics.iter().map(address).eq(self.topics.iter().map(address)) {
            return false;
        }

        let mut left = BTreeMap::from_iter(queue.state().sources().map(|(index, id)| (id, index)));
        let mut before = std::mem::take(&mut self.active);
        for (topic, has_dead_letters) in &topics {
            let has_dead_letters = *has_dead_letters;
            let count = if has_dead_letters { 1 } else { topic.partitions.len() };
            for (partition, state) in (0..).map(PartitionIndex::new).zip(topic.partitions.iter().take(count)) {
                let id = SourceId { topic: topic.id, partition, has_dead_letters };
                let index = begin(queue, id, left.remove(&id), start_of(definition, id));
                let of = PartitionRef::new(topic, partition);
                self.active.insert(
                    index,
                    Source {
                        of,
                        has_dead_letters,
                        has_leader: state.leader.is_some(),
                        is_restoring: topic.history.is_restoring,
                    },
                );
            }
        }

        for (id, index) in left {
            if queue.state().known_end(index) != Offset::ZERO || queue.state().unread(index).is_some() {
                end(queue, index, by_id(image, id.topic).is_some());
            }
            self.retired.extend(before.remove(&index).map(|source| (index, source)));
        }
        self.topics = topics;
        true
    }

    pub(super) fn index_of(&self, of: &PartitionRef, has_dead_letters: bool) -> Option<SourceIndex> {
        let mut all = self.active.iter();
        all.find(|(_, source)| source.of == *of && source.has_dead_letters == has_dead_letters).map(|(index, _)| *index)
    }

    pub(super) fn reference(&self, queue: &Queue, index: SourceIndex) -> Option<SourceRef> {
        let source = self.active.get(&index)?;
        Some(SourceRef {
            of: source.of.clone(),
            epoch: queue.read_in(index)?,
            has_dead_letters: source.has_dead_letters,
        })
    }

    pub(super) fn references(&self, queue: &Queue, indexes: impl IntoIterator<Item = SourceIndex>) -> SourceRefs {
        let mut references = SourceRefs::new();
        for index in indexes {
            if !references.contains_key(&index) {
                references.extend(self.reference(queue, index).map(|source| (index, source)));
            }
        }
        references
    }
}

/// The existing topics that a queue reads. Former dead-letter topics are included, because they may contain records
/// that an operator has sent back for redelivery.
fn topics_of(queue: &Queue, definition: &QueueDefinition, image: &MetadataImage) -> Vec<(Arc<Topic>, bool)> {
    let settings = &definition.settings;
    let current = settings.dead_letter_topic.as_ref().and_then(|name| image.topic(name.as_str()));
    let stored = queue.state().sources().filter(|(_, id)| id.has_dead_letters).map(|(_, id)| id.topic);
    let earlier = stored.filter(|id| current.is_none_or(|topic| topic.id != *id)).filter_map(|id| by_id(image, id));

    let read = settings.topics.iter().filter_map(|name| image.topic(name.as_str())).map(|topic| (topic, false));
    let all = read.chain(current.into_iter().chain(earlier).map(|topic| (topic, true)));
    all.map(|(topic, has_dead_letters)| (Arc::clone(topic), has_dead_letters)).collect()
}

fn by_id(image: &MetadataImage, id: TopicId) -> Option<&Arc<Topic>> {
    image.topics.values().find(|topic| topic.id == id)
}

fn start_of(definition: &QueueDefinition, id: SourceId) -> Start {
    let starts = definition.starts.get(&id.topic).filter(|_| !id.has_dead_letters);
    starts.and_then(|starts| starts.get(id.partition.get() as usize)).copied().unwrap_or_default()
}

/// Makes the queue read a partition from `start` on, and returns the partition's index within the queue. A partition
/// that the queue already reads keeps its position.
fn begin(queue: &mut Queue, id: SourceId, known: Option<SourceIndex>, start: Start) -> SourceIndex {
    let Some(index) = known else { return queue.add_source(id, start.offset, start.epoch) };
    if !id.has_dead_letters && queue.state().unread(index).is_none() {
        // The source's topic was removed from the queue, and has been added again.
        let _ = queue.seek(index, start.offset, start.epoch);
    }
    index
}

/// Stops reading a source partition. Its unfinished records count as skipped if the topic still exists, and as lost
/// otherwise.
fn end(queue: &mut Queue, index: SourceIndex, exists: bool) {
    // This cannot fail: the index comes from the queue, and a dead-letter source ends only when its topic is deleted.
    let _ = if exists { queue.seek(index, Offset::MAX, LeaderEpoch::ZERO) } else { queue.retire(index) };
}
